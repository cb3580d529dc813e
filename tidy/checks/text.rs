//! Checks project files for forbidden text and incorrect line endings.

use std::fs;

use crate::expect_none;
use crate::tree;

/// Path fragments that are specific to one machine.
const MACHINE_PATHS: [&str; 5] = [
    concat!("/ro", "ot/"),
    concat!("/ho", "me/"),
    concat!("/wo", "rk/"),
    concat!("/Us", "ers/"),
    concat!("bash", "_jobs"),
];

/// Package registry host names. No file may contain them, because users who build the project configure their own
/// registry.
const REGISTRIES: [&str; 9] = [
    concat!("crates", ".io"),
    concat!("pypi", ".org"),
    concat!("python", "hosted.org"),
    concat!("repo", ".maven.apache.org"),
    concat!("repo1", ".maven.org"),
    concat!("registry.npm", "js.org"),
    concat!("proxy", ".golang.org"),
    concat!("deb.debian", ".org"),
    concat!("static.rust", "-lang.org"),
];

/// Markers of unfinished work. Ideas belong in the issue tracker, and incomplete work is not merged.
const UNFINISHED: [&str; 5] = [
    concat!("TO", "DO"),
    concat!("FIX", "ME"),
    concat!("XX", "X:"),
    concat!("to", "do!("),
    concat!("unimple", "mented!("),
];

/// The attribute that leaves a test out, and the beginning of its only permitted form.
const IGNORED: &str = concat!("#[ig", "nore");
const LONG_FORM: &str = concat!("#[ig", "nore = \"long form: ");

/// Returns the contents of a text file, or `None` for a binary file.
fn text_of(file: &std::path::Path) -> Option<String> {
    let bytes = fs::read(tree::root().join(file)).unwrap();
    if bytes.contains(&0) {
        return None;
    }
    String::from_utf8(bytes).ok()
}

/// Returns every line of the project's text files that contains one of `needles`.
fn lines_with(needles: &[&str]) -> Vec<String> {
    findings(|line| {
        Some(format!(
            "holds {}",
            needles.iter().find(|needle| line.contains(**needle))?
        ))
    })
}

/// Returns what `objection` says about the lines of the project's text files, except for cargo's lock files.
fn findings(objection: impl Fn(&str) -> Option<String>) -> Vec<String> {
    let mut findings = Vec::new();
    for file in tree::files() {
        // Skip `Cargo.lock`. Cargo writes its registry's URL there, which would fail the check for registry hosts.
        if file.file_name().is_some_and(|name| name == "Cargo.lock") {
            continue;
        }
        let Some(text) = text_of(&file) else { continue };
        for (number, line) in text.lines().enumerate() {
            findings.extend(objection(line).map(|what| format!("{}:{}: {what}", file.display(), number + 1)));
        }
    }
    findings
}

#[test]
fn no_file_names_a_path_of_one_machine() {
    expect_none(&lines_with(&MACHINE_PATHS));
}

#[test]
fn no_file_names_a_registry_host() {
    expect_none(&lines_with(&REGISTRIES));
}

#[test]
fn nothing_is_left_unfinished() {
    expect_none(&lines_with(&UNFINISHED));
}

/// CI runs the long form with `--include-ignored`, so the attribute cannot switch a test off.
#[test]
fn only_tests_of_the_long_form_are_ignored() {
    let is_unexplained = |line: &str| line.matches(IGNORED).count() > line.matches(LONG_FORM).count();
    expect_none(&findings(|line| {
        is_unexplained(line).then(|| format!("write {LONG_FORM}REASON\"]"))
    }));
}

#[test]
fn text_files_end_with_one_newline_and_have_unix_line_ends() {
    let mut findings = Vec::new();
    for file in tree::files() {
        // Skip test data and fuzz corpora. These files may happen to look like text, but must not be changed.
        let recorded = file
            .components()
            .any(|part| part.as_os_str() == "testdata" || part.as_os_str() == "corpus");
        let Some(text) = text_of(&file).filter(|text| !recorded && !text.is_empty()) else {
            continue;
        };
        if !text.ends_with('\n') || text.ends_with("\n\n") {
            findings.push(format!("{}: does not end with exactly one newline", file.display()));
        }
        if text.contains('\r') {
            findings.push(format!("{}: has a carriage return", file.display()));
        }
    }
    expect_none(&findings);
}
