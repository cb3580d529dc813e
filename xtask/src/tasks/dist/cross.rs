//! Compiles zebu for other systems. Zig is the C compiler and linker, because it can link against any release of glibc.
//!
//! Releases use glibc rather than musl: names are then resolved as by the system's other programs, and `memcpy` and
//! `memcmp` are those of an ordinary build.

use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use super::release::{Arch, GLIBC_MINOR};
use crate::harness::context::Context;
use crate::harness::install;

const ZIG: [&str; 2] = ["cargo-zigbuild==0.25.1", "ziglang==0.17.1"];
/// Takes precedence over `RUSTFLAGS`, and allows spaces in paths.
const RUSTFLAGS: &str = "CARGO_ENCODED_RUSTFLAGS";

/// Compiles the program of a release, and returns its path. rustc gets `flags` for all crates, dependencies included.
pub(super) fn build(context: &Context, arch: Arch, flags: &[&str]) -> Result<PathBuf> {
    let target = arch.target();
    let folder = context.workspace().target().join("cross").join(arch.machine());
    context.announce(&format!("compiling for {target}, which takes minutes"));
    context.run(
        cargo(context, "rustc", &target, &folder)?
            .args(["--package=zebu-cli", "--bin=zebu"])
            .envs((!flags.is_empty()).then(|| (RUSTFLAGS, rustflags_with(flags))))
            .arg(format!("--target={target}.2.{GLIBC_MINOR}"))
            .arg("--profile=shipped"),
    )?;
    Ok(folder.join(target).join("shipped/zebu"))
}

/// Appends `flags` to those in the environment.
fn rustflags_with(flags: &[&str]) -> String {
    const SEPARATOR: &str = "\x1f";
    let plain = || env::var("RUSTFLAGS").unwrap_or_default().replace(' ', SEPARATOR);
    let given = env::var(RUSTFLAGS).unwrap_or_else(|_| plain());
    let given = given.split(SEPARATOR).filter(|flag| !flag.is_empty());
    Vec::from_iter(given.chain(flags.iter().copied())).join(SEPARATOR)
}

/// Runs clippy on the whole workspace for macOS, tests included.
pub(crate) fn check_macos(context: &Context) -> Result<()> {
    let target = "aarch64-apple-darwin";
    let folder = context.workspace().target().join("cross/macos");
    // The C code of mimalloc needs a header of Apple's SDK, so its build script is left out.
    let without_mimalloc = format!("--config=target.{target}.mimalloc.rustc-link-lib=[]");
    let mut clippy = cargo(context, "clippy", target, &folder)?;
    clippy.args([
        "--workspace",
        "--all-targets",
        "--keep-going",
        "--target",
        target,
        &without_mimalloc,
    ]);
    context.run(clippy.args(["--", "-D", "warnings"])).map(drop)
}

fn cargo(context: &Context, verb: &str, target: &str, folder: &Path) -> Result<Command> {
    let zig = install::pypi(context, &ZIG)?;
    let mut command = Command::new(zig.join("cargo-zigbuild"));
    command.args([verb, "--locked", "--target-dir"]).arg(folder);
    command.env("PATH", path_with([zig])?);
    let library = context.run(Command::new("rustc").args(["--print=target-libdir", "--target", target]))?;
    if !Path::new(library.trim_end()).is_dir() {
        context.announce(&format!("Rust's library for {target}, from rustup"));
        context.run(Command::new("rustup").args(["target", "add", target]))?;
    }
    Ok(command)
}

/// Returns `PATH` with `folders` in front.
pub(crate) fn path_with(folders: impl IntoIterator<Item = PathBuf>) -> Result<std::ffi::OsString> {
    let path = env::var_os("PATH").unwrap_or_default();
    Ok(env::join_paths(folders.into_iter().chain(env::split_paths(&path)))?)
}
