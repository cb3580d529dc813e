//! Runs the zebu server as a child process.

use std::process::Command;

use anyhow::{Result, bail};

use crate::workspace::Workspace;

/// Returns a command that runs `zebu serve` from the release build. The caller appends the configuration file.
///
/// # Errors
/// If there is no release build.
pub fn serve_command(workspace: &Workspace, properties: &[(String, String)]) -> Result<Command> {
    let binary = workspace.zebu_binary();
    if !binary.exists() {
        bail!("{} is missing: run `cargo build --release` first", binary.display());
    }
    let mut command = Command::new(binary);
    command.arg("serve");
    for (name, value) in properties {
        command.arg("-D").arg(format!("{name}={value}"));
    }
    // JVM flags from the caller's environment must not affect a server under test.
    command.env_remove("SERVER_JVMFLAGS");
    Ok(command)
}
