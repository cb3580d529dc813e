//! Smoke test for zebu, Java 3.8.0 and Java 3.9: each must start, report that it is serving clients, stop on request,
//! and start again on its existing data directory.

use anyhow::{Result, ensure};

use crate::context::{Context, Tally};
use zebu_testkit::java::JavaVersion;
use zebu_testkit::process;
use zebu_testkit::server::{Product, Server, ServerConfig};

/// The servers that a suite can start.
const PRODUCTS: [Product; 3] = [
    Product::Zebu,
    Product::Java(JavaVersion::Debian38),
    Product::Java(JavaVersion::Maven39),
];

/// Runs the smoke test as a step of `cargo xtask test`, with one result for zebu and one per Java release.
///
/// # Errors
/// Never. Every error counts as a failed check.
pub fn run(context: &Context) -> Result<Tally> {
    let mut tally = Tally::default();
    for product in PRODUCTS {
        match lives(context, product) {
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
    let server = start()?;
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
