//! Java ZooKeeper's offline tools, reimplemented for the scripts in `bin` with the same options, output and exit codes.

mod log_toolkit;
mod new_file;
mod snapshot_comparer;
mod snapshot_formatter;
mod snapshot_summary;

use std::ffi::OsString;
use std::io::{BufRead, Write};

use clap::Parser;

use super::InspectError;
use log_toolkit::LogToolkit;
use snapshot_comparer::SnapshotComparer;
use snapshot_summary::SnapshotSummary;

/// Java ZooKeeper's exit code for invalid arguments or the wrong type of file.
const INVALID_INVOCATION: u8 = 2;

/// The tools, under the names of their classes.
#[derive(Parser)]
#[command(no_binary_name = true, disable_help_subcommand = true)]
enum Tool {
    #[command(name = "TxnLogToolkit")]
    Log(LogToolkit),
    #[command(name = "SnapshotComparer")]
    Comparer(SnapshotComparer),
    #[command(name = "SnapshotRecursiveSummary")]
    Summary(SnapshotSummary),
}

/// Runs a tool and returns its exit code. `words` holds the tool's Java class name and arguments. Answers to prompts
/// are read from `input`.
///
/// # Errors
/// If the tool fails without printing the reason itself.
pub(super) fn run(words: &[OsString], input: &mut dyn BufRead, out: &mut dyn Write) -> Result<u8, InspectError> {
    if let [name, words @ ..] = words
        && name == "SnapshotFormatter"
    {
        return snapshot_formatter::run(words, out);
    }
    match Tool::try_parse_from(words) {
        Ok(Tool::Log(toolkit)) => toolkit.run(input, out),
        Ok(Tool::Comparer(comparer)) => comparer.run(input, out).map(|()| 0),
        Ok(Tool::Summary(summary)) => summary.run(out).map(|()| 0),
        Err(error) => {
            // Ignore any error from printing the message, because the exit code also reports the failure.
            let _ = error.print();
            let is_log = words.first().is_some_and(|name| name == "TxnLogToolkit");
            Ok(match error.exit_code() {
                0 => 0,
                _ if is_log => 1,
                _ => INVALID_INVOCATION,
            })
        }
    }
}
