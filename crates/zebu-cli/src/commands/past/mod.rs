//! Commands that go back in time.

pub(crate) mod history;
pub(crate) mod restore;

use std::io;
use std::process::ExitCode;

use serde_json::json;

use crate::common::exit_codes::Failure;
use crate::common::source::{failed, note};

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

/// Judges the result of printing. The reader may close the pipe early, as `head` does.
fn printed(result: io::Result<()>) -> Result<(), Failure> {
    match result {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(failed(format_args!("cannot write the output: {error}")))
        }
        _ => Ok(()),
    }
}
