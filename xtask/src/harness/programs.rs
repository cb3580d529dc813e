//! Compiles the Java programs of the suites.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use zebu_testkit::java::{FAST_START, JavaVersion};

use crate::harness::context::Context;

/// Returns a compiler command that writes to the folder `classes`. The caller adds the class path and the sources.
pub(crate) fn command(classes: &Path) -> Result<Command> {
    fs::create_dir_all(classes).with_context(|| format!("cannot make {}", classes.display()))?;
    let mut javac = Command::new("javac");
    javac.args(FAST_START.map(|flag| format!("-J{flag}")));
    javac.args(["-nowarn", "-proc:none", "-d"]).arg(classes);
    Ok(javac)
}

/// Compiles `sources` against a ZooKeeper release, into the build folder called `name`. Returns that folder.
pub(crate) fn compile(context: &Context, version: JavaVersion, name: &str, sources: &[PathBuf]) -> Result<PathBuf> {
    let classes = context.workspace().interop_target(name);
    let libraries = version.class_path(context.workspace())?;
    context.run(command(&classes)?.arg("-cp").arg(libraries).args(sources))?;
    Ok(classes)
}
