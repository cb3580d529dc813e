//! Writes the result of a command to standard output.

use std::io::{self, Write as _};
use std::process::ExitCode;

use super::exit_codes::{Failure, fail};

/// Judges the result of printing, and returns whether somebody still reads. A reader may close the pipe early, as `head`
/// does, so that is no failure.
pub(crate) fn printed(result: io::Result<()>) -> Result<bool, Failure> {
    match result {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(Failure::of_server(format!("cannot write the output: {error}"))),
    }
}

/// Prints a line, and returns what [`printed`] does.
pub(crate) fn print(line: impl std::fmt::Display) -> Result<bool, Failure> {
    printed(writeln!(io::stdout(), "{line}"))
}

/// Prints the whole result of a command. Returns `code`, unless the result is lost.
pub(crate) fn conclude(result: &[u8], code: impl Into<ExitCode>) -> ExitCode {
    let mut out = io::stdout().lock();
    match printed(out.write_all(result).and_then(|()| out.flush())) {
        Ok(_) => code.into(),
        Err(failure) => fail(failure.code, failure.text),
    }
}
