//! Smoke test for zebu and each Java release: each must start, report that it is serving clients, stop on request, and
//! start again on its existing data directory. Also creates the class archives that speed up JVMs in later steps.

use anyhow::{Result, ensure};

use crate::harness::context::{Context, Tally};
use crate::harness::parallel::side_by_side;
use zebu_testkit::java::JavaVersion;
use zebu_testkit::process;
use zebu_testkit::server::{Product, Server, ServerConfig};

/// The servers that a suite can start.
const PRODUCTS: [Product; 5] = [
    Product::Zebu,
    Product::Java(JavaVersion::Debian38),
    Product::Java(JavaVersion::Maven38),
    Product::Java(JavaVersion::Maven39),
    Product::Java(JavaVersion::Maven395),
];

/// Runs the smoke test as a step of `cargo xtask test`, with one result for zebu and one per Java release.
///
/// # Errors
/// Never. Every error counts as a failed check.
pub fn run(context: &Context) -> Result<Tally> {
    let results = side_by_side(2, &PRODUCTS, |_, product| lives(context, *product));
    let mut tally = Tally::default();
    for (product, result) in PRODUCTS.iter().zip(results) {
        match result {
            Ok(()) => tally.passed += 1,
            Err(error) => {
                context.announce(&format!("{}: {error:#}", product.name()));
                tally.failed += 1;
            }
        }
    }
    Ok(tally)
}

/// Starts the server three times on the same directory: first with no data, then after SIGTERM, and finally after
/// SIGKILL.
fn lives(context: &Context, product: Product) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let config = ServerConfig::new()?;
    let start = || Server::start(context.workspace(), product, dir.path(), &config);
    let mut first = config.clone();
    if let Product::Java(version) = product {
        let archive = version.class_archive(context.workspace());
        let flag = format!("-XX:ArchiveClassesAtExit={}", archive.display());
        first.java.jvm_flags.push(flag);
    }
    let server = Server::start(context.workspace(), product, dir.path(), &first)?;
    let answer = process::four_letter_word(server.address(), "srvr")?;
    ensure!(answer.contains("Mode: standalone"), "srvr says {answer}");
    context.say(&format!(
        "{}: {}",
        product.name(),
        answer.lines().next().unwrap_or_default()
    ));
    server.stop()?;
    start()?.kill()?;
    start()?.stop()?;
    Ok(())
}
