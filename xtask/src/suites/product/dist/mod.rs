//! `cargo xtask dist-test`. The scenarios are the scripts in `dist/tests`.

mod registry;
mod systemd;

use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::harness::cargo;
use crate::harness::context::{Context, Tally};
use crate::harness::install::{self, Need};
use crate::harness::tools::CARGO_DENY;
use crate::tasks::dist::release::GLIBC_MINOR;
use crate::tasks::dist::training::{self, Extent};
use crate::tasks::dist::{Arch, Binary, Kind, Programs, cross, files, or_all, tools};

const KINDS: [Kind; 5] = [Kind::Binary, Kind::Deb, Kind::Rpm, Kind::Wheel, Kind::Manual];
const PYTHON: [&str; 4] = ["kazoo==2.11.0", "mypy==2.5.0", "pytest==9.2.0", "ruff==0.17.9"];

/// Options of `cargo xtask dist-test`.
#[derive(clap::Args)]
pub struct Options {
    /// What to test (default: everything)
    parts: Vec<Part>,
    #[command(flatten)]
    programs: Programs,
}

/// A part of the suite.
#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Part {
    /// shellcheck, ruff, mypy and actionlint
    Lint,
    /// Licences, sources and banned crates among the dependencies
    Dependencies,
    /// Known vulnerabilities of the dependencies (downloads RustSec's database from GitHub)
    Advisories,
    /// The Debian package serves from a temporary folder
    Deb,
    /// Archive, RPM package and wheel serve from a temporary folder, and the manual is complete
    Unpacked,
    /// The program gets through a brief form of the training for its profile
    Training,
    /// `cargo xtask publish` signs and pushes to a registry on loopback
    Publish,
    /// The programs serve with glibc 2.17; that of the other architecture in an emulator
    OldGlibc,
    /// Installation, upgrade and removal in containers with systemd (needs root)
    Systemd,
    /// Clippy finds nothing in the workspace when it is compiled for macOS
    Macos,
    /// `cargo package`, and `cargo install` from the last commit
    Crates,
}

/// Runs `cargo xtask dist-test`.
///
/// # Errors
/// When a tool cannot be installed, or an artifact cannot be built.
pub fn run(context: &Context, options: &Options) -> Result<Tally> {
    let (parts, programs) = (or_all(&options.parts), &options.programs);
    let (trees, out) = (files::scratch(context)?, files::scratch(context)?);
    let out = out.path();
    let mut binaries = Vec::new();
    let needs_all = |part: &Part| matches!(part, Part::Unpacked | Part::Training | Part::OldGlibc | Part::Systemd);
    let kinds: &[Kind] = match parts.iter().any(needs_all) {
        true => &KINDS,
        false if parts.contains(&Part::Deb) => &[Kind::Deb],
        false => &[],
    };
    if !kinds.is_empty() {
        install::debian(context, &tools(kinds))?;
        binaries = programs.stage(context, trees.path())?;
        kinds.iter().try_for_each(|kind| kind.build(context, &binaries, out))?;
        files::write_checksums(context, out)?;
    }
    let mut tally = Tally::default();
    let mut check = |name: &str, outcome: Result<()>| match outcome {
        Ok(()) => {
            tally.passed += 1;
            context.announce(&format!("{name}: passed"));
        }
        Err(error) => {
            tally.failed += 1;
            context.announce(&format!("{name}: {error:#}"));
        }
    };
    for part in parts {
        match part {
            Part::Lint => check("linters", lint(context)),
            Part::Dependencies => check("dependencies", deny(context, &["licenses", "bans", "sources"])),
            Part::Advisories => check("advisories", deny(context, &["advisories"])),
            Part::Deb => check("deb", scenario(context, out, "unpacked.sh", &["deb".as_ref()])),
            Part::Unpacked => {
                check("rpm", scenario(context, out, "unpacked.sh", &["rpm".as_ref()]));
                for script in ["archive.sh", "wheel.sh", "manual.sh"] {
                    check(script, scenario(context, out, script, &[]));
                }
            }
            Part::Training => {
                for binary in binaries.iter().filter(|binary| binary.arch == Arch::HOST) {
                    check(
                        "training",
                        training::run(context, &binary.program(), trees.path(), Extent::Brief),
                    );
                }
            }
            Part::Publish => check("publish", registry::check(context)),
            Part::OldGlibc => {
                for binary in &binaries {
                    check(
                        &format!("old glibc on {}", binary.arch.machine()),
                        old_glibc(context, binary, out),
                    );
                }
            }
            Part::Systemd => {
                let system = systemd::System::prepare(context, &binaries, out)?;
                for script in systemd::SCENARIOS {
                    check(&format!("{script} in a container"), system.run(script));
                }
            }
            Part::Macos => check("clippy for macOS", cross::check_macos(context)),
            Part::Crates => check("crates", crates(context)),
        }
    }
    Ok(tally)
}

fn lint(context: &Context) -> Result<()> {
    install::install(context, &[Need::Shellcheck])?;
    let path = cross::path_with([install::pypi(context, &PYTHON)?])?;
    for line in [
        "shellcheck --external-sources $(grep -rlE '^(#!/|# shellcheck shell)' .ci bin dist/deb dist/linux dist/tests interop/surroundings)",
        "ruff check --no-cache dist/python dist/tests",
        "ruff format --no-cache --check dist/python dist/tests",
        "mypy --strict --cache-dir=/dev/null dist/python/zebu",
    ] {
        context.run(Command::new("sh").args(["-c", line]).env("PATH", &path))?;
    }
    let actionlint = install::ACTIONLINT.install(context)?;
    context
        .run(
            Command::new(actionlint)
                .args(["findings", "nightly", "release", "test"].map(|name| format!(".github/workflows/{name}.yml"))),
        )
        .map(drop)
}

/// Runs checks of `cargo deny` by the rules in `deny.toml`.
fn deny(context: &Context, checks: &[&str]) -> Result<()> {
    let mut command = Command::new(CARGO_DENY.install(context)?);
    command.args(["--locked", "check", "--hide-inclusion-graph"]);
    context.run(command.args(checks)).map(drop)
}

/// Runs a scenario on this machine, outside of the checkout.
fn scenario(context: &Context, out: &Path, script: &str, arguments: &[&OsStr]) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut command = Command::new("timeout");
    command
        .arg("10m")
        .arg(context.workspace().root().join("dist/tests").join(script))
        .args(arguments)
        .env_clear()
        .env("PATH", cross::path_with([install::pypi(context, &PYTHON)?])?)
        .env("DIST", out);
    context.run(command.current_dir(&folder)).map(drop)
}

fn old_glibc(context: &Context, binary: &Binary, out: &Path) -> Result<()> {
    let minor = binary.glibc_minor(context)?;
    ensure!(minor == GLIBC_MINOR, "the program needs glibc 2.{minor}");
    let machine = binary.arch.machine();
    if binary.arch != Arch::HOST {
        install::debian(context, &[(&format!("qemu-{machine}"), "qemu-user")])?;
    }
    let package = format!("sysroot_linux-{}=2.{minor}", machine.trim_start_matches("x86_"));
    let sysroot = install::conda(context, &[&package])?.with_file_name(format!("{machine}-conda-linux-gnu/sysroot"));
    scenario(context, out, "old-glibc.sh", &[machine.as_ref(), sysroot.as_ref()])
}

fn crates(context: &Context) -> Result<()> {
    // Cargo takes a crate of a registry to be unchanging, so a folder of an earlier run would hide changes.
    let target = files::scratch(context)?;
    let cargo = |arguments: &[&str]| {
        let mut command = Command::new(cargo::program());
        command
            .args(arguments)
            .args(["--locked", "--target-dir"])
            .arg(target.path());
        // A packaged crate does not have the workspace's profiles.
        command.env("CARGO_PROFILE_DEV_DEBUG", "false");
        command
    };
    context.run(&mut cargo(&["package", "--workspace", "--allow-dirty"]))?;
    let root = tempfile::tempdir()?;
    let url = format!("file://{}", context.workspace().root().display());
    context.run(
        cargo(&["install", "--debug", "--git", &url, "zebu-cli"])
            .arg("--root")
            .arg(root.path()),
    )?;
    scenario(context, root.path(), "installed.sh", &[])
}
