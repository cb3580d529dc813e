//! Command exit codes, as listed in `--help` and `docs/exit-codes.md`.

use std::fmt::{Display, Write as _};
use std::io::{self, Write as _};
use std::process::ExitCode;

use zebu_client::ServersError;

use crate::common::json;
use crate::common::protection::ProtectionError;
use crate::common::text::visible_text;

/// A command's exit codes and their meanings.
pub(crate) type Codes = [(u8, &'static str)];

/// Exit code that clap, the argument parser, uses for invalid arguments.
pub(crate) const INVALID_ARGUMENTS: (u8, &str) = (2, "invalid arguments");

/// Why a command failed.
#[derive(Debug)]
pub(crate) struct Failure {
    /// The exit code.
    pub(crate) code: u8,
    pub(crate) text: String,
}

impl Failure {
    /// A server cannot be reached, or does not answer as expected.
    pub(crate) fn of_server(text: String) -> Self {
        Self { code: 1, text }
    }

    /// The command was called with invalid arguments.
    pub(crate) fn of_arguments(text: String) -> Self {
        let code = INVALID_ARGUMENTS.0;
        Self { code, text }
    }
}

impl From<ServersError> for Failure {
    fn from(error: ServersError) -> Self {
        Self::of_arguments(error.to_string())
    }
}

impl From<ProtectionError> for Failure {
    fn from(error: ProtectionError) -> Self {
        match error.is_refused_login() {
            true => Self::of_server(error.to_string()),
            false => Self::of_arguments(error.to_string()),
        }
    }
}

/// Prints why a command has failed, and returns its exit code. That code is right even if nobody reads the message.
pub(crate) fn fail(code: u8, why: impl Display) -> ExitCode {
    match json::is_requested() {
        true => json::print_error(&serde_json::json!({ "message": why.to_string() })),
        false => _ = writeln!(io::stderr(), "error: {}", visible_text(&why.to_string())),
    }
    ExitCode::from(code)
}

/// Builds the closing section of a command's `--help` output: `text`, followed by the list of exit codes.
pub(crate) fn help(text: &str, codes: &Codes) -> String {
    let mut help = format!("{text}\n\nExit codes:");
    for (code, meaning) in codes {
        // Writing to a string cannot fail.
        let _ = write!(help, "\n  {code:<3} {meaning}");
    }
    help
}
