//! Determines the commit that `zebu --version` shows: `ZEBU_COMMIT` if set, otherwise Git's `HEAD`, otherwise `unknown`.
//!
//! No crate depends on this one, so a new commit rebuilds only the command.

use std::env;
use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed=ZEBU_COMMIT");
    let given = env::var("ZEBU_COMMIT").ok().filter(|commit| !commit.is_empty());
    let commit = given.or_else(watch_head).unwrap_or_else(|| "unknown".to_owned());
    println!("cargo::rustc-env=ZEBU_SOURCE_COMMIT={commit}");
}

/// Returns the current commit, and makes Cargo run this script again when the commit changes.
fn watch_head() -> Option<String> {
    // A source archive may have been unpacked inside an unrelated repository.
    git(&["ls-files", "--error-unmatch", "Cargo.toml"])?;
    for name in ["HEAD", "refs/heads", "reftable"] {
        let path = git(&["rev-parse", "--git-path", name])?;
        // Cargo treats a missing path as changed in every build.
        if Path::new(&path).exists() {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "--short=12", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}
