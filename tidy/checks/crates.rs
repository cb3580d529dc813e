//! The allowed dependencies between crates.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use crate::expect_none;
use crate::tree::{self, Package};

/// Every workspace crate and the crates that it may depend on, as in `ARCHITECTURE.md`. A new crate or dependency is a
/// design decision: change this table and that file together. A crate uses only those before it.
const EDGES: &[(&str, &[&str])] = &[
    ("zebu-seeds", &[]),
    ("zebu-proto", &[]),
    ("zebu-tree", &["zebu-proto"]),
    ("zebu-zab", &["zebu-proto"]),
    ("zebu-node", &["zebu-proto", "zebu-tree"]),
    ("zebu-member", &["zebu-proto", "zebu-tree", "zebu-zab", "zebu-node"]),
    ("zebu-store", &["zebu-proto"]),
    ("zebu-recovery", &["zebu-proto", "zebu-tree", "zebu-zab", "zebu-store"]),
    ("zebu-tls", &["zebu-proto"]),
    ("zebu-sasl", &["zebu-proto"]),
    ("zebu-http", &["zebu-tls"]),
    ("zebu-testkit", &["zebu-tls"]),
    ("zebu-client", &["zebu-proto", "zebu-tree", "zebu-tls", "zebu-sasl"]),
    ("zebu-load", &["zebu-proto", "zebu-tls", "zebu-client"]),
    (
        "zebu-config",
        &["zebu-proto", "zebu-tree", "zebu-store", "zebu-tls", "zebu-sasl"],
    ),
    ("zebu-link", &["zebu-proto", "zebu-tls", "zebu-sasl", "zebu-config"]),
    (
        "zebu-backup",
        &[
            "zebu-proto",
            "zebu-tree",
            "zebu-zab",
            "zebu-store",
            "zebu-recovery",
            "zebu-http",
            "zebu-client",
            "zebu-config",
            "zebu-link",
        ],
    ),
    (
        "zebu-server",
        &[
            "zebu-tls",
            "zebu-sasl",
            "zebu-http",
            "zebu-client",
            "zebu-config",
            "zebu-link",
            "zebu-proto",
            "zebu-tree",
            "zebu-zab",
            "zebu-node",
            "zebu-member",
            "zebu-store",
            "zebu-recovery",
        ],
    ),
    (
        "zebu-cli",
        &[
            "zebu-proto",
            "zebu-store",
            "zebu-tls",
            "zebu-sasl",
            "zebu-tree",
            "zebu-backup",
            "zebu-client",
            "zebu-load",
            "zebu-server",
        ],
    ),
    (
        "zebu-sim",
        &[
            "zebu-proto",
            "zebu-tree",
            "zebu-zab",
            "zebu-node",
            "zebu-member",
            "zebu-store",
            "zebu-recovery",
        ],
    ),
    ("zebu-bench", &["zebu-proto", "zebu-tls", "zebu-client", "zebu-load"]),
    ("zebu-examples", &["zebu-server"]),
    (
        "zebu-fuzz-targets",
        &[
            "zebu-proto",
            "zebu-tree",
            "zebu-zab",
            "zebu-node",
            "zebu-store",
            "zebu-recovery",
            "zebu-tls",
            "zebu-sasl",
            "zebu-server",
        ],
    ),
    ("zebu-fuzz", &["zebu-fuzz-targets"]),
    ("zebu-tidy", &[]),
    ("xtask", &["zebu-testkit"]),
];

/// Returns the dependencies that `EDGES` does not allow, including test-only ones. If a test in crate A needs crate B
/// and that dependency is forbidden, move the test to B. Any test may use the testkit and `zebu-seeds`.
fn forbidden_edges(packages: &[Package]) -> Vec<String> {
    let mut findings = Vec::new();
    for package in packages {
        let Some((_, allowed)) = EDGES.iter().find(|(name, _)| *name == package.name) else {
            findings.push(format!("{}: not in the table of crates", package.name));
            continue;
        };
        for dependency in package.dependencies.iter().filter(|dependency| dependency.ours) {
            if dependency.for_tests && ["zebu-testkit", "zebu-seeds"].contains(&&*dependency.name) {
                continue;
            }
            // A crate may depend on itself to enable a feature for its tests.
            if dependency.name != package.name && !allowed.contains(&&*dependency.name) {
                findings.push(format!("{} may not use {}", package.name, dependency.name));
            }
        }
    }
    findings
}

#[test]
fn crates_use_only_what_they_may() {
    expect_none(&forbidden_edges(&tree::packages()));
}

#[test]
fn crates_are_listed_in_the_order_of_their_dependencies() {
    for (at, (name, allowed)) in EDGES.iter().enumerate() {
        for used in *allowed {
            assert!(
                EDGES[..at].iter().any(|(earlier, _)| earlier == used),
                "{name} is listed before {used}"
            );
        }
    }
}

#[test]
fn a_forbidden_edge_is_found() {
    let mut packages = tree::packages();
    let proto = packages
        .iter_mut()
        .find(|package| package.name == "zebu-proto")
        .unwrap();
    proto.dependencies.push(tree::Dependency {
        name: "zebu-tree".to_owned(),
        for_tests: false,
        default_features: true,
        features: Vec::new(),
        ours: true,
    });
    assert_eq!(forbidden_edges(&packages), ["zebu-proto may not use zebu-tree"]);
}

#[test]
fn every_crate_takes_the_lints_of_the_workspace() {
    let mut findings = Vec::new();
    for package in tree::packages() {
        // Skip the fuzz package. It is a separate workspace, so it cannot inherit this workspace's lints.
        if package.name == "zebu-fuzz" {
            continue;
        }
        let manifest = fs::read_to_string(package.folder.join("Cargo.toml")).unwrap();
        if !manifest.contains("[lints]\nworkspace = true\n") {
            findings.push(format!(
                "{}: the manifest has no `[lints] workspace = true`",
                package.name
            ));
        }
    }
    expect_none(&findings);
}

#[test]
fn every_crate_folder_has_the_name_of_its_crate() {
    let crates = tree::root().join("crates");
    let mut findings = Vec::new();
    for package in tree::packages() {
        if package.folder.starts_with(&crates) && package.folder != crates.join(&package.name) {
            findings.push(format!("{} lies in {}", package.name, tree::shown(&package.folder)));
        }
    }
    expect_none(&findings);
}

#[test]
fn the_architecture_names_every_crate_folder() {
    let text = fs::read_to_string(tree::root().join("ARCHITECTURE.md")).expect("ARCHITECTURE.md");
    let mut findings = Vec::new();
    for package in tree::packages() {
        let path = package.folder.strip_prefix(tree::root()).unwrap();
        // Find the folder name that `ARCHITECTURE.md` must mention: `a` for a package in `crates/a/b` or in `a/b`.
        let path = path.strip_prefix("crates").unwrap_or(path);
        let folder = path.components().next().unwrap().as_os_str().to_str().unwrap();
        let named = [format!("`{folder}`"), format!("`{folder}/`"), format!("/{folder}")];
        if !named.iter().any(|name| text.contains(name)) {
            findings.push(format!(
                "ARCHITECTURE.md says nothing about {}",
                tree::shown(&package.folder)
            ));
        }
    }
    expect_none(&findings);
}

#[test]
fn shipped_program_inherits_no_setting_that_only_shortens_the_build() {
    let manifest = fs::read_to_string(tree::root().join("Cargo.toml")).unwrap();
    let profiles = &manifest.parse::<toml::Table>().unwrap()["profile"];
    let mut findings = Vec::new();
    for (name, inherited) in profiles["release"]["package"].as_table().unwrap() {
        for (key, best) in [("opt-level", 3), ("codegen-units", 1)] {
            let own = profiles["shipped"]["package"].get(name).and_then(|own| own.get(key));
            let value = own.or(inherited.get(key));
            if value.is_some_and(|value| value.as_integer() != Some(best)) {
                findings.push(format!("[profile.shipped.package] needs {name}.{key} = {best}"));
            }
        }
    }
    expect_none(&findings);
}

#[test]
fn plain_build_compiles_only_the_program_and_plain_test_covers_it() {
    // Returns each crate with its features.
    let built = |arguments: &str| -> BTreeSet<String> {
        let mut command = Command::new(env!("CARGO"));
        command.args([
            "tree",
            "--locked",
            "--edges=normal,build",
            "--prefix=none",
            "--format={lib} [{f}]",
        ]);
        let lines = tree::cargo(command.args(arguments.split_whitespace()).current_dir(tree::root()));
        let lines = lines.lines().filter(|line| !line.is_empty());
        lines.map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
    };
    let (plain, mut program) = (built(""), built("--package zebu-cli"));
    program.insert("zebu_sim []".to_owned());
    expect_none(&Vec::from_iter(plain.symmetric_difference(&program).cloned()));
    let is_for_tests = |line: &&String| line.contains("faults") || line.contains("sim-disk");
    expect_none(&Vec::from_iter(plain.iter().filter(is_for_tests).cloned()));

    let members = built("--depth 0");
    let untested = program
        .iter()
        .filter(|line| line.starts_with("zebu_") && !members.contains(*line));
    expect_none(&Vec::from_iter(
        untested.map(|line| format!("{line}: not a default member")),
    ));
}
