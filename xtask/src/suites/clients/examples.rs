//! Runs the programs in `examples`, and checks the Python code among them with ruff and mypy.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;

use crate::harness::context::{Context, Tally};
use zebu_testkit::workspace::Workspace;

/// The versions are pinned because newer releases may report more problems.
const LINTERS: [&str; 2] = ["ruff==0.17.8", "mypy==2.5.0"];

/// Runs all checks, as a step of `cargo xtask test`. Each example checks its own result.
///
/// # Errors
/// When a program cannot be built or started.
pub fn run(context: &Context) -> Result<Tally> {
    let workspace = context.workspace();
    // With `--workspace`, libraries have the same features as in the step `unit`, so nothing is compiled twice.
    context.run(Command::new(env!("CARGO")).args(["build", "--workspace", "--locked", "--example", "leader"]))?;
    let linters = venv(workspace).join("bin");
    let examples = workspace.root().join("examples");
    let mut tally = Tally::default();
    for (program, arguments) in [
        (linters.join("ruff"), "check --no-cache examples interop/restore"),
        (
            linters.join("ruff"),
            "format --no-cache --check examples interop/restore",
        ),
        (
            linters.join("mypy"),
            "--cache-dir=/dev/null --config-file=examples/mypy.ini examples",
        ),
        (examples.join("configuration/run"), ""),
        (workspace.target().join("debug/examples/leader"), ""),
        (examples.join("synchronization/run"), ""),
    ] {
        let mut command = Command::new(&program);
        command
            .args(arguments.split_whitespace())
            .env("ZEBU", workspace.zebu_binary());
        let (success, _) = context.run_for_result(&mut command)?;
        if success {
            tally.passed += 1;
        } else {
            tally.failed += 1;
            context.announce(&format!("failed: {} {arguments}", program.display()));
        }
    }
    Ok(tally)
}

/// Returns whether ruff and mypy are installed.
pub(crate) fn is_installed(workspace: &Workspace) -> bool {
    ["bin/ruff", "bin/mypy"]
        .iter()
        .all(|program| venv(workspace).join(program).exists())
}

/// Creates a Python environment with ruff and mypy. The examples download their own libraries.
///
/// # Errors
/// When Python cannot create the environment, or pip cannot download a package.
pub(crate) fn install(context: &Context) -> Result<()> {
    let venv = venv(context.workspace());
    context.announce(&format!("ruff and mypy, into {}", venv.display()));
    context.run(Command::new("python3").args(["-m", "venv", "--clear"]).arg(&venv))?;
    let pip = ["install", "--disable-pip-version-check", "--no-compile"];
    context.run(Command::new(venv.join("bin/pip")).args(pip).args(LINTERS))?;
    Ok(())
}

/// The folder is named after the versions, so a change of [`LINTERS`] causes a new installation.
fn venv(workspace: &Workspace) -> PathBuf {
    workspace.interop_target(&LINTERS.join("-").replace("==", "-"))
}
