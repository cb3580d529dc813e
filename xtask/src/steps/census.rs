//! Compares the simulator's outcomes for directories with different pasts with the counts in its README.

use std::fs;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::harness::cargo;
use crate::harness::context::{Context, Tally};

const CAMPAIGN: &str = "run --release --locked -p zebu-sim -F simulator --bin campaign -- --directories --seeds 70000";
const README: &str = "crates/zebu-sim/README.md";

/// Both tables list the outcomes in the same order.
pub(super) fn run(context: &Context) -> Result<Tally> {
    let output = context.run(Command::new(cargo::program()).args(CAMPAIGN.split(' ')))?;
    let table = output.split_once("\noutcome ").context("the counts are missing")?.1;
    context.announce(&format!("outcome {table}"));
    let counted = Vec::from_iter(table.lines().skip(1).map(|row| numbers(row.split(' '))));
    let readme = fs::read_to_string(context.workspace().root().join(README))?;
    let rows = readme
        .lines()
        .skip_while(|line| !line.starts_with("| Outcome | Trials |"));
    let rows = rows.take_while(|line| !line.is_empty()).skip(2);
    let recorded = rows.map(|row| numbers(row.split('|')));
    // The columns are: trials, those in which Java has all, the unmended ones, and those that are worse than with Java.
    ensure!(
        counted.iter().all(|row| row.get(3) == Some(&0)),
        "in some trials, zebu does worse than Java"
    );
    ensure!(
        recorded.eq(counted.iter().map(|row| row[..2].to_vec())),
        "the counts differ from those in {README}: explain the difference, and record them there"
    );
    Ok(Tally::ONE_PASSED)
}

/// Returns the cells that are numbers.
fn numbers<'a>(cells: impl Iterator<Item = &'a str>) -> Vec<u64> {
    Vec::from_iter(cells.filter_map(|cell| cell.trim().replace(',', "").parse().ok()))
}
