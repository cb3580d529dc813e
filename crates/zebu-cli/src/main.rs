//! The `zebu` command-line program.

mod activity;
mod allocator;
mod backup;
mod check_config;
mod date;
mod doctor;
mod ensemble;
mod exit_codes;
mod health;
mod inspect;
mod log;
mod manual;
mod options;
mod past;
mod pod;
mod protection;
mod purge;
mod scripting;
mod serve;
mod shell;
mod size;
mod status;

use std::process::ExitCode;
use std::sync::LazyLock;

use clap::{Parser, Subcommand};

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
    Health(health::Health),
    Serve(serve::Serve),
    CheckConfig(check_config::CheckConfig),
    Doctor(doctor::Doctor),
    Inspect(inspect::Inspect),
    #[command(subcommand, hide = true)]
    Pod(pod::Pod),
    Purge(purge::Purge),
    Shell(shell::Shell),
    Status(status::Status),
    Word(status::Word),
    #[command(flatten)]
    Activity(activity::Command),
    #[command(flatten)]
    Backup(backup::Command),
    #[command(flatten)]
    Ensemble(ensemble::Command),
    #[command(flatten)]
    Manual(manual::Command),
    #[command(flatten)]
    Past(past::Command),
    #[command(flatten)]
    Scripting(scripting::Command),
}

fn main() -> ExitCode {
    match Cli::parse().command {
        Command::Health(health) => health.run(),
        Command::Serve(serve) => serve.run(),
        Command::CheckConfig(check) => check.run(),
        Command::Doctor(doctor) => doctor.run(),
        Command::Inspect(inspect) => inspect.run(),
        Command::Pod(pod) => pod.run(),
        Command::Purge(purge) => purge.run(),
        Command::Shell(shell) => shell.run(),
        Command::Status(status) => status.run(),
        Command::Activity(command) => command.run(),
        Command::Backup(command) => command.run(),
        Command::Ensemble(command) => command.run(),
        Command::Manual(command) => command.run(),
        Command::Past(command) => command.run(),
        Command::Scripting(command) => command.run(),
        Command::Word(word) => word.run(),
    }
}
