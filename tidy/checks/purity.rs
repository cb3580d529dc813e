//! Checks that the pure crates stay pure: they must not access files, sockets, clocks or randomness.
//!
//! With `#![no_std]`, such access is a compile error in the crates' own code. These checks ensure that the attribute is
//! still present, that no code uses `std` by name, and that no dependency enables `std` through its features.

use std::path::{Path, PathBuf};
use std::process::Command;

use proc_macro2::{TokenStream, TokenTree};
use quote::ToTokens as _;
use serde_json::Value;
use syn::visit_mut::VisitMut as _;

use zebu_testkit::workspace::Workspace;

use crate::tree::{self, Package};
use crate::{expect_none, modules};

/// The "pure" crates, which must not perform I/O. Names of crates that do not exist are ignored.
const PURE: [&str; 5] = ["zebu-proto", "zebu-tree", "zebu-zab", "zebu-node", "zebu-member"];

fn pure_packages() -> Vec<Package> {
    tree::packages()
        .into_iter()
        .filter(|package| PURE.contains(&&*package.name))
        .collect()
}

fn library(package: &Package) -> PathBuf {
    package.folder.join("src/lib.rs")
}

#[test]
fn rules_and_links_of_a_member_name_neither_member_nor_outside() {
    let source = tree::root().join("crates/zebu-member/src");
    let mut findings = Vec::new();
    for folder in ["rules", "links"] {
        for file in modules::reached_from(&source.join(folder).join("mod.rs"), modules::Tests::Out) {
            let text = std::fs::read_to_string(&file).unwrap();
            let mut words = text.split(|letter: char| !letter.is_alphanumeric());
            let name = words.find(|word| ["Member", "Outside"].contains(word));
            findings.extend(name.map(|name| format!("{}: names {name}", tree::shown(&file))));
        }
    }
    expect_none(&findings);
}

#[test]
fn pure_crates_are_no_std() {
    let mut findings = Vec::new();
    for package in pure_packages() {
        let attributes = tree::parse(&library(&package)).attrs;
        if !attributes.iter().any(|attribute| attribute.path().is_ident("no_std")) {
            findings.push(format!("{}: lib.rs has no `#![no_std]`", package.name));
        }
    }
    expect_none(&findings);
}

#[test]
fn pure_crates_do_not_name_std_outside_of_tests() {
    let mut findings = Vec::new();
    for package in pure_packages() {
        let reached = modules::reached_from(&library(&package), modules::Tests::Out);
        // Most files need not be parsed.
        let may_name_std = |file: &PathBuf| std::fs::read_to_string(file).unwrap().contains("std");
        for file in reached.into_iter().filter(may_name_std) {
            for line in lines_with_std(tree::parse(&file)) {
                findings.push(format!("{}:{line}: names std", tree::shown(&file)));
            }
        }
    }
    expect_none(&findings);
}

#[test]
fn dependencies_of_pure_crates_are_declared_without_std() {
    let mut findings = Vec::new();
    for package in pure_packages() {
        for dependency in package
            .dependencies
            .iter()
            .filter(|dependency| !dependency.for_tests && !dependency.ours)
        {
            if dependency.default_features {
                findings.push(format!(
                    "{}: default features of {} are on",
                    package.name, dependency.name
                ));
            }
            if dependency.features.iter().any(|feature| feature == "std") {
                findings.push(format!(
                    "{}: the feature std of {} is on",
                    package.name, dependency.name
                ));
            }
        }
    }
    expect_none(&findings);
}

/// Builds the I/O-free crates without default features, and checks that every compiled library is `no_std`.
#[test]
#[ignore = "long form: compiles the pure crates again"]
fn pure_crates_build_without_default_features_and_without_std_below_them() {
    let mut findings = Vec::new();
    for artifact in compiled() {
        if artifact.features.iter().any(|feature| feature == "std") {
            findings.push(format!("{} is built with its feature std", artifact.name));
        }
        if !says_no_std(&artifact.root) {
            findings.push(format!("{} is not a no_std library", artifact.name));
        }
    }
    expect_none(&findings);
}

/// A library that cargo compiled: one of the I/O-free crates in `PURE`, or a dependency of one.
struct Artifact {
    name: String,
    /// Path of the library's `lib.rs`.
    root: PathBuf,
    features: Vec<String>,
}

fn compiled() -> Vec<Artifact> {
    let host = host();
    let mut command = Command::new(env!("CARGO"));
    command
        .args(["check", "--lib", "--no-default-features", "--message-format", "json"])
        .current_dir(tree::root());
    for package in pure_packages() {
        command.args(["--package", &package.name]);
    }
    // With `--target`, cargo puts proc macros and build scripts in a separate folder, so they can be filtered out.
    command.args(["--target", &host]);
    // Use a separate target folder: this test runs inside a cargo process that may hold the lock on the usual one.
    let target = Workspace::locate().target().join("tidy");
    let output = tree::cargo(command.arg("--target-dir").arg(target));
    output
        .lines()
        .filter_map(|line| artifact(&serde_json::from_str(line).unwrap(), &host))
        .collect()
}

/// Parses a JSON message from cargo. Returns `None` unless it reports a library built for the target platform.
fn artifact(message: &Value, host: &str) -> Option<Artifact> {
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let list = |value: &Value| value.as_array().unwrap().iter().map(text).collect::<Vec<_>>();
    if message["reason"] != "compiler-artifact" {
        return None;
    }
    let files = list(&message["filenames"]);
    let for_host = !files
        .iter()
        .any(|file| Path::new(file).components().any(|part| part.as_os_str() == host));
    let is_library = list(&message["target"]["kind"])
        .iter()
        .any(|kind| kind == "lib" || kind == "rlib");
    (is_library && !for_host).then(|| Artifact {
        name: text(&message["target"]["name"]),
        root: text(&message["target"]["src_path"]).into(),
        features: list(&message["features"]),
    })
}

/// Returns the target triple of the current machine.
fn host() -> String {
    let version = tree::cargo(Command::new(env!("CARGO")).args(["--version", "--verbose"]));
    let line = version.lines().find_map(|line| line.strip_prefix("host: "));
    line.unwrap().to_owned()
}

/// Returns whether a library declares `no_std`, either unconditionally or depending on a feature.
fn says_no_std(root: &Path) -> bool {
    let attributes = tree::parse(root).attrs;
    attributes
        .iter()
        .any(|attribute| attribute.to_token_stream().to_string().contains("no_std"))
}

/// Returns the line numbers where non-test code uses the name `std`.
fn lines_with_std(mut file: syn::File) -> Vec<usize> {
    modules::WithoutTests.visit_file_mut(&mut file);
    let mut lines = Vec::new();
    find_std(file.to_token_stream(), &mut lines);
    lines.dedup();
    lines
}

fn find_std(tokens: TokenStream, lines: &mut Vec<usize>) {
    for token in tokens {
        match token {
            TokenTree::Group(group) => find_std(group.stream(), lines),
            TokenTree::Ident(name) if name == "std" => lines.push(name.span().start().line),
            TokenTree::Ident(_) | TokenTree::Punct(_) | TokenTree::Literal(_) => {}
        }
    }
}

#[test]
fn std_is_found_outside_of_tests_only() {
    let text = "\
#![no_std]
//! std::fs in a comment is nothing
extern crate alloc;
#[cfg(test)]
extern crate std;
fn a() -> &'static str { \"std::fs\" }
fn b() { let _ = vec![std::mem::size_of::<u8>()]; }
#[cfg(test)]
mod tests { use std::fs; }
";
    assert_eq!(lines_with_std(syn::parse_file(text).unwrap()), [7]);
}
