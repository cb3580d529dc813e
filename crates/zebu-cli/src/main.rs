//! The `zebu` command-line program.

mod allocator;
mod commands;
mod common;
#[cfg(test)]
mod tests;

use std::process::ExitCode;
use std::sync::LazyLock;

use clap::{Parser, Subcommand};

use commands::{
    activity, backup, bench, check_config, doctor, ensemble, enter, health, inspect, manual, past, pod, purge, repair,
    scripting, serve, shell, status, word,
};

/// What `--version` prints after the program's name. Scripts read the first line.
static LONG_VERSION: LazyLock<String> = LazyLock::new(|| {
    let reported = zebu_server::version();
    let release = reported.split('-').next().unwrap_or_default();
    let (version, commit) = (env!("CARGO_PKG_VERSION"), env!("ZEBU_SOURCE_COMMIT"));
    format!("{version}\ncommit {commit}\nbehaves like Apache ZooKeeper {release}")
});

/// A ZooKeeper-compatible coordination service that needs no JVM.
#[derive(Parser)]
#[command(version, long_version = LONG_VERSION.as_str(), about, long_about = None, arg_required_else_help = true)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    Serve(serve::Serve),
    Shell(shell::Shell),
    Status(status::Status),
    Health(health::Health),
    Doctor(doctor::Doctor),
    CheckConfig(check_config::CheckConfig),
    #[command(flatten)]
    Activity(activity::Command),
    #[command(flatten)]
    Ensemble(ensemble::Command),
    #[command(flatten)]
    Backup(backup::Command),
    #[command(flatten)]
    Past(past::Command),
    #[command(flatten)]
    Scripting(scripting::Command),
    Bench(bench::Bench),
    Inspect(inspect::Inspect),
    Purge(purge::Purge),
    Repair(repair::Repair),
    Word(word::Word),
    #[command(flatten)]
    Manual(manual::Command),
    #[command(subcommand, hide = true)]
    Pod(pod::Pod),
    #[command(hide = true)]
    Enter(enter::Enter),
}

fn main() -> ExitCode {
    match Cli::parse().command {
        Command::Serve(command) => command.run(),
        Command::Shell(command) => command.run(),
        Command::Status(command) => command.run(),
        Command::Health(command) => command.run(),
        Command::Doctor(command) => command.run(),
        Command::CheckConfig(command) => command.run(),
        Command::Activity(command) => command.run(),
        Command::Ensemble(command) => command.run(),
        Command::Backup(command) => command.run(),
        Command::Past(command) => command.run(),
        Command::Scripting(command) => command.run(),
        Command::Bench(command) => command.run(),
        Command::Inspect(command) => command.run(),
        Command::Purge(command) => command.run(),
        Command::Repair(command) => command.run(),
        Command::Word(command) => command.run(),
        Command::Manual(command) => command.run(),
        Command::Pod(command) => command.run(),
        Command::Enter(command) => command.run(),
    }
}
