//! Checks the names in `historical-bugs.md`.
#![allow(clippy::unwrap_used, reason = "a test may")]

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use zebu_sim::Bug;

const PAGE: &str = include_str!("../historical-bugs.md");

/// Collects the names of the functions that follow a test attribute in the Rust files below `path`.
fn collect_tests(path: &Path, tests: &mut BTreeSet<String>) {
    if path.is_dir() {
        for entry in fs::read_dir(path).unwrap() {
            collect_tests(&entry.unwrap().path(), tests);
        }
    } else if path.extension().is_some_and(|extension| extension == "rs") {
        let text = fs::read_to_string(path).unwrap();
        let names = text.split("test]").skip(1);
        let names = names.filter_map(|rest| rest.split_once("fn ")?.1.split_once('('));
        tests.extend(names.map(|(name, _)| name.to_owned()));
    }
}

fn quoted(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

/// Returns the cells in one column of the table below `heading`.
fn column(heading: &str, index: usize) -> Vec<&'static str> {
    let lines = PAGE.split_once(heading).unwrap().1.lines();
    let rows = lines.skip_while(|line| !line.starts_with("|---")).skip(1);
    let rows = rows.take_while(|line| line.starts_with('|'));
    rows.map(|row| row.split('|').nth(index + 1).unwrap()).collect()
}

#[test]
fn every_known_bug_names_a_switch_or_a_test_that_exists() {
    let mut names = BTreeSet::from(Bug::ALL.map(|bug| format!("{bug:?}")));
    for switch in &names {
        assert!(quoted(PAGE).any(|name| name == switch), "the page lacks {switch}");
    }
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    collect_tests(&root.join("crates"), &mut names);
    let of_java = column("## Bugs of Apache ZooKeeper", 3);
    assert_eq!(of_java.len(), 36);
    for cell in of_java.into_iter().chain(column("## Other switches", 1)) {
        let exist: Vec<_> = quoted(cell).map(|name| names.contains(name)).collect();
        assert!(!exist.is_empty() && !exist.contains(&false), "{cell}: {exist:?}");
    }
    for path in quoted(PAGE).filter(|name| name.starts_with("crates/")) {
        assert!(root.join(path).exists(), "{path}");
    }
}
