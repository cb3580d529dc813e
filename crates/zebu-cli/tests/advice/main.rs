//! Runs the scripts in `tests/advice`, which follow advice to delete, override or restore as an operator would.
//!
//! They need Python, curl, OpenSSL, iproute2 and namespaces, so `cargo test` runs them only with `--test advice`.

#![allow(clippy::unwrap_used, reason = "a test that fails says where")]

#[allow(dead_code, reason = "the other tests use the rest")]
#[path = "../it/terminal.rs"]
mod terminal;

use std::fs;
use std::os::unix::process::CommandExt as _;

use zebu_testkit::ports;
use zebu_testkit::workspace::Workspace;

use crate::terminal::Terminal;

/// Runs each function of the script whose name begins with `test_`, as the argument of `wrapper`.
fn follow(script: &str, wrapper: &str) {
    let workspace = Workspace::locate();
    let folder = workspace.root().join("crates/zebu-cli/tests/advice");
    let text = fs::read_to_string(folder.join(script)).unwrap();
    let tests = text
        .lines()
        .filter_map(|line| line.strip_prefix("test_")?.strip_suffix("() {"));
    assert!(tests.clone().count() > 0);
    let failures = String::from_iter(tests.filter_map(|test| {
        let terminal = Terminal::new("");
        let mut bash = terminal.command(&format!(
            r#"{wrapper} bash -c '. "$SCRIPTS/common.sh"; . "$SCRIPTS/{script}"; test_{test}'"#
        ));
        bash.env("SCRIPTS", &folder).env("PROJECT", workspace.root());
        // Some scripts pause a server. In an orphaned group that they share, another script's `zebu lock` would wake it.
        bash.process_group(0);
        let output = bash
            .env("PORT", ports::free_ports(9).unwrap().to_string())
            .output()
            .unwrap();
        (!output.status.success()).then(|| format!("{test}: {}\n", String::from_utf8_lossy(&output.stderr)))
    }));
    assert!(failures.is_empty(), "{failures}");
}

#[test]
fn advice_about_znodes_is_safe() {
    follow("nodes.sh", "");
}

#[test]
fn advice_about_files_is_safe() {
    follow("files.sh", "");
}

#[test]
fn advice_about_copied_directories_is_safe() {
    follow("copies.sh", "");
}

#[test]
fn advice_about_members_is_safe() {
    follow("members.sh", "");
}

#[test]
fn advice_about_the_admin_server_and_memory_is_safe() {
    follow("admin.sh", "");
}

#[test]
fn advice_about_volumes_and_pods_is_safe() {
    follow(
        "volumes.sh",
        "unshare --map-root-user --mount --net --pid --fork --mount-proc",
    );
}
