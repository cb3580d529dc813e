//! Commands that go back in time.

pub(crate) mod history;
pub(crate) mod restore;

use std::io;
use std::process::ExitCode;

use crate::common::exit_codes::{Failure, fail};
use crate::common::interrupt;
use crate::common::output;
use crate::common::text::one_line;

/// Commands that go back in time.
#[derive(clap::Subcommand)]
pub(crate) enum Command {
    History(history::History),
    Restore(Box<restore::Restore>),
}

impl Command {
    /// Runs the command.
    pub(crate) fn run(self) -> ExitCode {
        let result = match self {
            Self::History(history) => history.run(),
            Self::Restore(restore) => restore.run(),
        };
        let code = result.map_or_else(
            |failure| fail(failure.code, one_line(&failure.text)),
            |()| ExitCode::SUCCESS,
        );
        interrupt::deliver();
        code
    }
}

fn printed(result: io::Result<()>) -> Result<(), Failure> {
    output::printed(result).map(drop)
}
