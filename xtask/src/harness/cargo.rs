//! Finds the cargo with which suites and tasks build.

use std::env;
use std::ffi::OsString;
use std::process::Command;

/// Returns the cargo that has started xtask, or else the one in `PATH`.
///
/// The cargo that compiled xtask will not do. Unless rustup starts it, nothing fixes the toolchain, and rustup picks one
/// for each dependency from the `rust-toolchain.toml` that some of them ship.
pub(crate) fn program() -> OsString {
    env::var_os("CARGO").unwrap_or_else(|| "cargo".into())
}

/// Returns a command that runs cargo at the lowest priority, so that other steps are not slowed down.
pub(crate) fn in_spare_time() -> Command {
    let mut command = Command::new("nice");
    command.args(["-n", "19"]).arg(program());
    command
}
