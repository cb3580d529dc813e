//! The `zebu` command-line program.

mod allocator;
mod commands;
mod common;
#[cfg(test)]
mod tests;

use std::process::ExitCode;
use std::sync::LazyLock;

use clap::error::ErrorKind;
use clap::{ArgMatches, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use zebu_client::{Servers, ServersError, acl};

use commands::{
    activity, backup, bench, check_config, doctor, ensemble, enter, health, inspect, manual, nodes, past, pod, purge,
    repair, scripting, serve, shell, status, word,
};
use common::{arguments, exit_codes, help, json, memory, text};

/// What `--version` prints after the program's name. Scripts read the first line.
static LONG_VERSION: LazyLock<String> = LazyLock::new(|| {
    let reported = zebu_server::version();
    let release = reported.split('-').next().unwrap_or_default();
    let (version, commit) = (env!("CARGO_PKG_VERSION"), env!("ZEBU_SOURCE_COMMIT"));
    format!("{version}\ncommit {commit}\nbehaves like Apache ZooKeeper {release}")
});

/// The commands, in the order of the help.
const GROUPS: &help::Groups = &[
    ("Run a server", &["serve", "check-config"]),
    (
        "Read and change znodes",
        &["shell", "get", "put", "ls", "rm", "lock", "watch"],
    ),
    (
        "Check servers",
        &["status", "health", "doctor", "top", "who", "word", "bench"],
    ),
    ("Operate an ensemble", &["move-leader", "drain", "member", "session"]),
    (
        "Back up, restore and repair",
        &["backup", "history", "restore", "inspect", "purge", "repair"],
    ),
    ("Get help", &["completions", "man"]),
];

/// zebu is a ZooKeeper-compatible server that needs no JVM, with a shell and tools.
#[derive(Parser)]
#[command(name = "zebu", version, long_version = LONG_VERSION.as_str(), arg_required_else_help = true)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    Serve(serve::Serve),
    Shell(shell::Shell),
    #[command(flatten)]
    Nodes(nodes::Command),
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
    zebu_server::set_memory_relief(allocator::relieve);
    let code = parse().map_or_else(|error| refuse(&error), run);
    json::print_notes();
    code
}

fn parse() -> Result<Command, clap::Error> {
    // The command is always the first word.
    let name = std::env::args_os().nth(1).unwrap_or_default();
    let program = parser_with(&name.to_string_lossy());
    let named = program.find_subcommand(name).cloned();
    let matches = program.try_get_matches().map_err(with_layout)?;
    arguments::check(clap::Command::new("zebu").subcommands(named), std::env::args_os())?;
    let mut levels = std::iter::successors(Some(&matches), |level| Some(level.subcommand()?.1));
    if levels.any(|level: &ArgMatches| matches!(level.try_get_one("json"), Ok(Some(true)))) {
        json::request();
    }
    Ok(Cli::from_arg_matches(&matches)?.command)
}

/// Returns a parser that knows the command `name`. Building the parser of all commands would be half the work of those
/// that scripts call in a loop.
fn parser_with(name: &str) -> clap::Command {
    let program = clap::Command::new("zebu");
    if nodes::Command::has_subcommand(name) {
        nodes::Command::augment_subcommands(program)
    } else if scripting::Command::has_subcommand(name) {
        scripting::Command::augment_subcommands(program)
    } else {
        Cli::command()
    }
}

/// Replaces a page of the help with the one that is laid out. The layout takes longer than most commands, so it is made
/// only when a page is shown.
fn with_layout(error: clap::Error) -> clap::Error {
    let is_help = |error: &clap::Error| {
        matches!(
            error.kind(),
            ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
        )
    };
    if !is_help(&error) {
        return error;
    }
    let page = help::laid_out(Cli::command(), GROUPS).try_get_matches().err();
    // The second run can fail in another way if an option names a pipe, which the first run has read.
    page.filter(is_help).unwrap_or(error)
}

/// Prints the help or the version, or why the arguments are invalid.
fn refuse(error: &clap::Error) -> ExitCode {
    let words = Vec::from_iter(std::env::args_os().skip(1).take_while(|word| word != "--"));
    let misplaced = shell::command_line(&Vec::from_iter(std::env::args_os().skip(1)))
        .filter(|_| error.kind() == ErrorKind::InvalidSubcommand)
        .map(|line| format!("this is a command of the shell; run: {}\n", text::one_line(&line)))
        .map(|text| clap::Error::raw(ErrorKind::InvalidSubcommand, text));
    let error = misplaced.as_ref().unwrap_or(error);
    // The parser repeats a word that it cannot place.
    let is_secret =
        |word: &String| acl::has_secret(word) || word.contains(':') && Servers::parse(word) == Err(ServersError::Url);
    let secrets = words
        .iter()
        .map(|word| word.to_string_lossy().into_owned())
        .filter(is_secret);
    let shown = secrets.fold(error.to_string(), |text, word| text.replace(&word, "..."));
    let hidden =
        (shown != error.to_string()).then(|| clap::Error::raw(error.kind(), shown.trim_start_matches("error: ")));
    let error = hidden.as_ref().filter(|_| error.use_stderr()).unwrap_or(error);
    if !error.use_stderr() || !words.iter().any(|word| word == "--json") {
        error.exit();
    }
    json::request();
    let text = error.to_string();
    let lines = text.lines().take_while(|line| !line.is_empty()).map(str::trim);
    let text = Vec::from_iter(lines).join(" ").trim_start_matches("error: ").to_owned();
    match ensemble::Command::has_subcommand(&words[0].to_string_lossy()) {
        true => ensemble::fail(&exit_codes::Failure::of_arguments(text)),
        false => exit_codes::fail(exit_codes::INVALID_ARGUMENTS.0, text),
    }
}

fn run(command: Command) -> ExitCode {
    if !matches!(command, Command::Serve(_)) {
        allocator::allow_huge_pages();
        memory::refuse_when_exhausted();
    }
    if matches!(command, Command::Shell(_) | Command::Past(_) | Command::Inspect(_)) {
        memory::watch_control_group();
    }
    match command {
        Command::Serve(command) => command.run(),
        Command::Shell(command) => command.run(),
        Command::Nodes(command) => command.run(),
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
