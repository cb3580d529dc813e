//! Sends the same requests to zebu and to Java servers. Any difference in the replies must have a documented reason.
//!
//! Each driver in `interop/drivers` is a client program with fixed scenarios. It prints one canonical line per
//! operation or event, so the output for a given product is deterministic. This step runs all drivers against fresh
//! servers: zebu, the newest Java 3.9 and Debian's Java 3.8.0. It then compares zebu's output with that of each Java
//! server. Every line printed by only one side must be listed in `interop/differences.toml`, with a reason. Unused
//! entries also fail the step, so the list stays current.
//!
//! Start reading at [`run`]. [`drivers`] builds and starts the client programs, and [`differences`] compares their
//! output.

mod differences;
mod drivers;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};

use crate::harness::context::{Context, Tally};
use crate::harness::parallel::side_by_side;
use zebu_testkit::java::JavaVersion;
use zebu_testkit::server::Product;

use differences::{Difference, Differences};
use drivers::Driver;

/// The server under test, whose replies are compared with those of the Java servers.
const SUBJECT: Product = Product::Zebu;
/// The Java releases whose replies are considered correct, unless `interop/differences.toml` says otherwise.
const REFERENCES: [JavaVersion; 2] = [JavaVersion::Maven39, JavaVersion::Debian38];
/// Maximum number of lines to print per scenario. The files in the log folder contain all differences.
const LINES_SHOWN_MAX: usize = 12;

/// The output lines of each test scenario, keyed by the names of the client program and the scenario.
type Answers = BTreeMap<(String, String), Vec<String>>;

/// Runs every client program against zebu and Java and compares the output, as a step of `cargo xtask test`.
///
/// # Errors
/// When a program cannot be built or run, a server does not start, or the list of differences cannot be read.
pub fn run(context: &Context) -> Result<Tally> {
    let list = context.workspace().root().join("interop/differences.toml");
    let text = fs::read_to_string(&list).with_context(|| format!("cannot read {}", list.display()))?;
    let known = Differences::parse(&text)?;
    let drivers = drivers::build_all(context)?;
    let folder = context.workspace().logs().join("differential");
    let products: Vec<Product> = REFERENCES.into_iter().map(Product::Java).chain([SUBJECT]).collect();
    // Test zebu and the Java releases in parallel, because the client programs spend most of their time waiting.
    let answers = side_by_side(products.len(), &products, |_, product| {
        ask(context, &drivers, *product, &folder)
    });
    let mut answers = answers.into_iter().collect::<Result<Vec<_>>>()?;
    let subject = answers.pop().context("no answers")?;
    let mut tally = Tally::default();
    for (version, reference) in REFERENCES.into_iter().zip(&answers) {
        tally = tally.plus(judge(context, version, reference, &subject, &known, &folder)?);
    }
    for unused in known.unused() {
        context.announce(&format!("differences.toml: no longer needed: {unused}"));
        tally.failed += 1;
    }
    Ok(tally)
}

/// Runs all drivers against one product.
fn ask(context: &Context, drivers: &[Driver], product: Product, folder: &Path) -> Result<Answers> {
    let folder = folder.join(product.name());
    fs::create_dir_all(&folder).with_context(|| format!("cannot make {}", folder.display()))?;
    // Each client program gets its own servers. Run only two at once, so that CPU load does not delay events.
    let answers = side_by_side(2, drivers, |_, driver| {
        let mut answers = Answers::new();
        for profile in driver.profiles() {
            context.say(&format!("{} asks {} ({profile})", driver.name(), product.name()));
            let text = driver.ask(context.workspace(), product, profile)?;
            let file = folder.join(format!("{}-{profile}.txt", driver.name()));
            fs::write(&file, &text).with_context(|| format!("cannot write {}", file.display()))?;
            for (scenario, lines) in scenarios(&text) {
                answers.insert((driver.name().to_owned(), scenario), lines);
            }
        }
        anyhow::Ok(answers)
    });
    let answers = answers.into_iter().collect::<Result<Vec<_>>>()?;
    Ok(answers.into_iter().flatten().collect())
}

/// Splits a client program's output into scenarios. Each begins with a line `### NAME`.
fn scenarios(text: &str) -> Vec<(String, Vec<String>)> {
    let mut parts: Vec<(String, Vec<String>)> = Vec::new();
    for line in text.lines() {
        if let Some(name) = line.strip_prefix("### ") {
            parts.push((name.to_owned(), Vec::new()));
        } else if let Some((_, lines)) = parts.last_mut() {
            lines.push(line.to_owned());
        }
    }
    parts
}

/// Compares zebu's output with a Java server's output. Each test scenario counts as one check.
fn judge(
    context: &Context,
    version: JavaVersion,
    reference: &Answers,
    subject: &Answers,
    known: &Differences,
    folder: &Path,
) -> Result<Tally> {
    let mut tally = Tally::default();
    let mut report = String::new();
    let names: std::collections::BTreeSet<_> = reference.keys().chain(subject.keys()).collect();
    for name in names {
        let (driver, scenario) = name;
        let empty = Vec::new();
        let theirs = reference.get(name).unwrap_or(&empty);
        let ours = subject.get(name).unwrap_or(&empty);
        let found = differences::between(theirs, ours);
        let unlisted: Vec<&Difference> = found
            .iter()
            .filter(|difference| !known.cover(version, driver, scenario, difference))
            .collect();
        for difference in &found {
            report.push_str(&format!("{driver} {scenario}: {difference}\n"));
        }
        // Fail the check if the scenario failed on the Java server, because there is no valid output to compare with.
        let broken = theirs.is_empty() || theirs.iter().any(|line| line.starts_with("!!"));
        if broken {
            context.announce(&format!("{driver} {scenario}: broken on Java {}", version.number()));
        }
        if broken || !unlisted.is_empty() {
            tally.failed += 1;
            announce(context, version, driver, scenario, &unlisted);
        } else {
            tally.passed += 1;
        }
    }
    let file = folder.join(format!("differences-{}.txt", version.number()));
    fs::write(&file, report).with_context(|| format!("cannot write {}", file.display()))?;
    Ok(tally)
}

fn announce(context: &Context, version: JavaVersion, driver: &str, scenario: &str, unlisted: &[&Difference]) {
    if unlisted.is_empty() {
        return;
    }
    context.announce(&format!("{driver} {scenario}: not as Java {}:", version.number()));
    for difference in unlisted.iter().take(LINES_SHOWN_MAX) {
        context.announce(&format!("  {difference}"));
    }
    if let Some(more) = unlisted.len().checked_sub(LINES_SHOWN_MAX).filter(|more| *more > 0) {
        context.announce(&format!("  and {more} more lines"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_is_cut_into_scenarios() {
        let parts = scenarios("noise\n### a\none\ntwo\n### b\n### c\nthree\n");
        let names: Vec<&str> = parts.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(names, ["a", "b", "c"]);
        assert_eq!(parts[0].1, ["one", "two"]);
        assert!(parts[1].1.is_empty());
    }

    #[test]
    fn the_list_of_differences_can_be_read() {
        let list = zebu_testkit::workspace::Workspace::locate()
            .root()
            .join("interop/differences.toml");
        Differences::parse(&fs::read_to_string(list).unwrap()).unwrap();
    }
}
