//! Runs the recipes of the manual and the programs in `examples`, and checks other Python code with ruff and mypy.
//!
//! `interop/recipes/README.md` describes the faults that the recipes go through.

use std::ffi::OsStr;
use std::path::{self, PathBuf};
use std::process::Command;

use anyhow::Result;
use zebu_testkit::java::{self, JavaOptions, JavaVersion};
use zebu_testkit::server::Product;
use zebu_testkit::{ports, zebu};

use crate::harness::cargo;
use crate::harness::context::{Context, Tally};
use crate::harness::install::{self, Need};
use crate::harness::launch::Suite;
use crate::harness::surroundings::{Site, Surroundings};

/// The Python code for ruff, except that of `interop/recipes`, which checks itself together with the pages.
const LINTED: &str = "interop/common interop/kernel interop/lock interop/restore interop/clickhouse interop/passwords interop/console/editing.py interop/console/client.py interop/console/daily.py interop/console/truth.py interop/console/marionette.py interop/drivers/kazoo interop/kazoo/locked_down.py dist/book";

/// Runs all checks, as a step of `cargo xtask test`.
///
/// # Errors
/// When a program cannot be built or started.
pub fn run(context: &Context) -> Result<Tally> {
    let workspace = context.workspace();
    build(context)?;
    let linters = install::pypi(context, install::LINTERS)?;
    let mut commands = Vec::new();
    for (linter, options, files) in [
        ("ruff", "check --no-cache", LINTED),
        ("ruff", "format --no-cache --check", LINTED),
        (
            "mypy",
            "--cache-dir=/dev/null --config-file=interop/recipes/mypy.ini",
            "interop/kernel interop/lock interop/drivers/kazoo interop/kazoo/locked_down.py dist/book",
        ),
        (
            "mypy",
            "--cache-dir=/dev/null --config-file=interop/clickhouse/mypy.ini",
            "interop/clickhouse",
        ),
        (
            "mypy",
            "--cache-dir=/dev/null --config-file=interop/passwords/mypy.ini --exclude=/(test_|conftest)",
            "interop/passwords",
        ),
    ] {
        let mut command = Command::new(linters.join(linter));
        command.args(options.split(' ')).args(files.split(' '));
        commands.push(command);
    }
    commands.push(Command::new(workspace.target().join("debug/embedded")));
    commands.push(recipes(context, Product::Zebu)?);

    let mut tally = Tally::default();
    for mut command in commands {
        let (success, _) = context.run_for_result(&mut command)?;
        if !success {
            context.announce(&format!("failed: {}", zebu_testkit::process::describe(&command)));
        }
        tally = tally.plus(Tally::of(success));
    }
    Ok(tally)
}

/// What the recipes need.
pub const NEEDS: &[Need] = &[Need::Java, Need::Maven, Need::Go, Need::PythonLinters];

/// Options of `cargo xtask recipes`.
#[derive(clap::Args)]
pub struct Options {
    /// What lies between clients and servers
    #[arg(long, value_enum, default_value_t)]
    surroundings: Surroundings,
    /// Run on Java 3.9 instead, as a control
    #[arg(long)]
    java: bool,
    /// Take the recipes from this copy of `docs`
    #[arg(long, value_name = "FOLDER")]
    manual: Option<PathBuf>,
}

impl Suite for Options {
    const NAME: &str = "recipes";

    fn needs(&self) -> Vec<Need> {
        let mut needs = self.surroundings.needs(NEEDS);
        needs.extend(self.java.then_some(Need::MavenZooKeeper));
        needs
    }

    fn is_isolated(&self) -> bool {
        self.surroundings == Surroundings::Far
    }

    /// Nothing can be downloaded in the namespaces.
    fn prepare(&self, context: &Context) -> Result<()> {
        build(context)?;
        context
            .run(recipes(context, Product::Zebu)?.arg("--only-build"))
            .map(drop)
    }

    fn run(&self, context: &Context) -> Result<Tally> {
        let site = Site::enter(context, self.surroundings)?;
        let product = if self.java {
            Product::Java(JavaVersion::Maven39)
        } else {
            Product::Zebu
        };
        let mut command = recipes(context, product)?;
        if let Some(manual) = &self.manual {
            command.arg("--manual").arg(path::absolute(manual)?);
        }
        let (has_passed, output) = context.run_for_result(command.arg("--only-trials").envs(site.environment()))?;
        context.announce(&output);
        Ok(Tally::of(has_passed))
    }
}

fn build(context: &Context) -> Result<()> {
    // With `--workspace` and any test, libraries have the same features as in the step `unit`, so nothing is compiled twice.
    let build = "build --workspace --locked --bin recipes --bin embedded --test api";
    context
        .run(Command::new(cargo::program()).args(build.split(' ')))
        .map(drop)
}

fn recipes(context: &Context, product: Product) -> Result<Command> {
    let workspace = context.workspace();
    let server = match product {
        Product::Zebu => zebu::serve_command(workspace, &[])?,
        Product::Java(version) => java::command(workspace, version, &JavaOptions::default(), java::SERVER_MAIN)?,
    };
    let words = Vec::from_iter([server.get_program()].into_iter().chain(server.get_args()));
    let modules = [workspace.root().join("dist/python"), workspace.interop_source("common")];
    let mut command = Command::new(install::pypi(context, install::PYTEST)?.join("python"));
    command
        .arg("-u")
        .arg(workspace.interop_source("recipes").join("run.py"))
        .arg(workspace.target().join("debug/recipes"))
        .arg(workspace.interop_target("recipes"))
        .env("FIRST_PORT", ports::free_ports(9)?.to_string())
        .env("SERVER_COMMAND", words.join(OsStr::new("\n")))
        .env("PYTHONPATH", std::env::join_paths(modules)?)
        .env("ZEBU", workspace.zebu_binary());
    Ok(command)
}
