//! Runs commands from a pipe or a file, one per line.

use std::io::{self, BufRead, Write};
use std::process::ExitCode;
use std::sync::Arc;

use jiff::tz::TimeZone;

use super::client::Servers;
use super::context::{Announce, Context, Settings};
use super::error::ShellError;
use super::run::Flow;
use super::sink::{Format, Sink};
use super::{events, output, report, zk_cli};

/// Runs every line, even if an earlier one failed. The exit code is 1 if any line failed.
///
/// With `Format::ZkCli` or after `quit`, only the last command determines the exit code, as in zkCli. Scripts written
/// for zkCli rely on earlier failures being ignored. For example, a script may try to create a node that already exists
/// and still expect exit code 0.
///
/// # Errors
/// If lines cannot be read, results cannot be written, or the session's thread cannot be started.
pub(super) fn run(
    settings: Settings,
    servers: Servers,
    format: Format,
    lines: &mut dyn BufRead,
) -> Result<ExitCode, ShellError> {
    let mut context = Context::open(settings, servers, announce(format))?;
    let mut out = output();
    let mut sink = Sink::new(format, TimeZone::system(), &mut *out);
    let mut last_code = 0;
    let mut has_failed = false;
    let mut has_quit = false;
    let mut line = Vec::new();
    while read_line(lines, &mut line)? {
        match context.run_line(&line, &mut sink) {
            Ok(Flow::Go) if line.trim_ascii().is_empty() => {}
            Ok(Flow::Go) => last_code = 0,
            Ok(Flow::Quit) => {
                has_quit = true;
                break;
            }
            // Like zkCli, run the remaining commands even if the reader has closed the pipe, as in `zkCli.sh <
            // commands.txt | head`.
            Err(error) if format == Format::ZkCli && error.is_broken_pipe() => last_code = 0,
            Err(error @ ShellError::Output(_)) => return Err(error),
            Err(error) => {
                last_code = zk_cli::exit_code(&error, format);
                has_failed = true;
                report(&error, format);
            }
        }
    }
    zk_cli::leave(&mut context, format);
    let counts_last_only = has_quit || format == Format::ZkCli;
    Ok(ExitCode::from(if counts_last_only {
        last_code
    } else {
        has_failed.into()
    }))
}

/// Reads the next line and removes its line ending. Returns `false` at the end of the input.
fn read_line(lines: &mut dyn BufRead, line: &mut Vec<u8>) -> Result<bool, ShellError> {
    line.clear();
    let count = lines.read_until(b'\n', line).map_err(ShellError::Input)?;
    if line.pop_if(|last| *last == b'\n').is_some() {
        line.pop_if(|last| *last == b'\r');
    }
    Ok(count > 0)
}

/// Returns a callback that prints watch events between command results, as zkCli does. With `Format::ZkCli`, the
/// callback also prints connection state changes.
fn announce(format: Format) -> Announce {
    if format == Format::ZkCli {
        return zk_cli::announce();
    }
    Arc::new(move |event, chroot| {
        if matches!(event, super::client::Event::State(_)) {
            return;
        }
        // Ignore write errors. If the output stream is closed, the next command will report that.
        let _ = writeln!(io::stdout(), "{}", events::shown(event, chroot, format));
    })
}
