//! The `zebu` command-line program.

mod allocator;
mod check_config;
mod date;
mod doctor;
mod exit_codes;
mod health;
mod inspect;
mod log;
mod options;
mod purge;
mod serve;
mod shell;
mod size;
mod status;

use std::process::ExitCode;

use clap::{Args, FromArgMatches, Parser, Subcommand};

/// A ZooKeeper-compatible coordination service that needs no JVM.
#[derive(Parser)]
#[command(version, about, long_about = None, arg_required_else_help = true)]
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
    Purge(purge::Purge),
    Shell(shell::Shell),
    Status(status::Status),
    Word(status::Word),
}

/// A fast path for parsing `zebu serve`, which saves startup time by not building parsers for the other subcommands.
/// Returns `None` if the full parser is needed: for other subcommands, help requests and invalid arguments.
fn parse_serve() -> Option<serve::Serve> {
    let mut arguments = std::env::args_os().skip(1).peekable();
    if arguments.peek()? != "serve" {
        return None;
    }
    let parser = serve::Serve::augment_args(clap::Command::new("serve"));
    serve::Serve::from_arg_matches(&parser.try_get_matches_from(arguments).ok()?).ok()
}

fn main() -> ExitCode {
    match parse_serve().map_or_else(|| Cli::parse().command, Command::Serve) {
        Command::Health(health) => health.run(),
        Command::Serve(serve) => serve.run(),
        Command::CheckConfig(check) => check.run(),
        Command::Doctor(doctor) => doctor.run(),
        Command::Inspect(inspect) => inspect.run(),
        Command::Purge(purge) => purge.run(),
        Command::Shell(shell) => shell.run(),
        Command::Status(status) => status.run(),
        Command::Word(word) => word.run(),
    }
}
