//! Determines the build date shown by the four-letter words: `SOURCE_DATE_EPOCH` if set, otherwise the commit date,
//! otherwise the current time.

use std::env;
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

fn main() {
    // Rerun this script when the sources change. Do not watch the Git history, or every commit would trigger a rebuild.
    println!("cargo::rerun-if-changed=src");
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed=SOURCE_DATE_EPOCH");
    let seconds = seconds_of(env::var("SOURCE_DATE_EPOCH").ok())
        .or_else(commit_seconds)
        .unwrap_or_else(now_seconds);
    println!("cargo::rustc-env=ZEBU_SOURCE_SECONDS={seconds}");
}

fn seconds_of(text: Option<String>) -> Option<u64> {
    text?.trim().parse().ok()
}

/// Returns the date of the current commit, or `None` if Git is unavailable or does not track this file. The second
/// check avoids using an unrelated commit date when a source archive is unpacked inside another repository.
fn commit_seconds() -> Option<u64> {
    git(&["log", "-1", "--format=%ct", "--", "build.rs"]).filter(|known| !known.is_empty())?;
    seconds_of(git(&["log", "-1", "--format=%ct"]))
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git")
        .args(["-c", "log.showSignature=false"])
        .args(arguments)
        .output()
        .ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}

fn now_seconds() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_secs())
}
