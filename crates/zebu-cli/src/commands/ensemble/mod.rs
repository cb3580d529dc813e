//! Commands that change a running ensemble: `move-leader`, `drain`, `member` and `session`.
//!
//! Each takes a `survey` of the servers, refuses a step that the ensemble cannot afford, asks for the step, and waits
//! for its effect. All can be repeated: what is already so is a success, but a session that does not exist is an error.
//! They use only client ports.

mod drain;
mod leader;
mod member;
mod operator;
pub(crate) mod session;
mod survey;

use std::process::ExitCode;

use zebu_client::ensemble::printable;

use self::operator::{Done, Operator, Options};
use crate::common::exit_codes::{self, Failure};
use crate::common::json;
use crate::common::output;

/// The exit codes of `zebu move-leader`, `zebu drain` and `zebu member`.
pub(crate) const CODES: [(u8, &str); 3] = [
    (0, "the command succeeded, or there was nothing to change"),
    (
        1,
        "the request was refused or timed out, or clients lost their connections",
    ),
    exit_codes::INVALID_ARGUMENTS,
];

/// Commands that change a running ensemble.
#[derive(clap::Subcommand)]
pub(crate) enum Command {
    MoveLeader(leader::MoveLeader),
    Drain(drain::Drain),
    Member(member::Members),
    Session(session::Sessions),
}

impl Command {
    /// Runs the command.
    pub(crate) fn run(self) -> ExitCode {
        match &self {
            Self::MoveLeader(command) => report(&command.options, |operator| command.run(operator)),
            Self::Drain(command) => report(&command.options, |operator| command.run(operator)),
            Self::Session(command) => report(&command.options, |operator| command.run(operator)),
            Self::Member(command) => report(&command.options, |operator| command.run(operator)),
        }
    }
}

/// Does the work, and prints its result. A result that names something as `missing` is a failure too.
fn report(options: &Options, work: impl FnOnce(&mut Operator) -> Result<Done, Failure>) -> ExitCode {
    let result = Operator::new(options).and_then(|mut operator| {
        let done = work(&mut operator)?;
        match options.json {
            true => output::print(json::escaped(format_args!("{:#}", done.json)))?,
            false => output::print(printable(done.text.trim_end()))?,
        };
        match done.json["missing"][0].as_str() {
            Some(why) => Err(Failure::of_server(format!("the list is incomplete: {why}"))),
            None => Ok(()),
        }
    });
    result.map_or_else(|failure| fail(&failure), |()| ExitCode::SUCCESS)
}

/// Prints a failure. In JSON, scripts for these commands expect `error` to be a text, not an object.
pub(crate) fn fail(failure: &Failure) -> ExitCode {
    if !json::is_requested() {
        return exit_codes::fail(failure.code, printable(&failure.text));
    }
    json::print_error(&failure.text.as_str().into());
    failure.code.into()
}
