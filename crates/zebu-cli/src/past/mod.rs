//! Commands that go back in time.

pub(crate) mod history;
mod options;
pub(crate) mod restore;

use std::fmt::Display;
use std::io::{self, Write};
use std::process::ExitCode;

use serde_json::json;

use crate::exit_codes::Failure;
use crate::inspect::one_line;
pub(crate) use options::Browse;

/// Commands that go back in time.
#[derive(clap::Subcommand)]
pub(crate) enum Command {
    History(history::History),
    Restore(Box<restore::Restore>),
}

impl Command {
    /// Runs the command.
    pub(crate) fn run(self) -> ExitCode {
        let (result, is_json) = match self {
            Self::History(history) => (history.run(), history.json),
            Self::Restore(restore) => (restore.run(), restore.json),
        };
        let Err(failure) = result else { return ExitCode::SUCCESS };
        match is_json {
            true => note(json!({ "error": { "message": failure.text } })),
            false => note(format_args!("error: {}", failure.text)),
        }
        ExitCode::from(failure.code)
    }
}

/// Prints a line on standard error. If that fails, there is nowhere to report it.
fn note(text: impl Display) {
    let _ = writeln!(io::stderr(), "{}", one_line(&text.to_string()));
}

fn failed(error: impl Display) -> Failure {
    Failure {
        code: 1,
        text: error.to_string(),
    }
}

/// Judges the result of printing. The reader may close the pipe early, as `head` does.
fn printed(result: io::Result<()>) -> Result<(), Failure> {
    match result {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(failed(format_args!("cannot write the output: {error}")))
        }
        _ => Ok(()),
    }
}
