//! Runs commands from a pipe or a file.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::process::ExitCode;
use std::sync::Arc;

use encoding_rs::Encoding;
use encoding_rs_io::DecodeReaderBytesBuilder;
use jiff::tz::TimeZone;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use zebu_client::Servers;
use zebu_proto::text::NotText;

use super::ahead::Runner;
use super::context::{Announce, Context, Settings};
use super::error::ShellError;
use super::run::Flow;
use super::script::Script;
use super::sink::{Format, Sink};
use super::{events, notices, output, zk_cli};
use crate::common::locale;
use crate::common::size::size;

/// Runs every line, even if an earlier one failed. The exit code is 1 if any line failed.
///
/// With `Format::ZkCli`, only the last command determines the exit code, as in zkCli. Scripts written
/// for zkCli rely on earlier failures being ignored. For example, a script may try to create a node that already exists
/// and still expect exit code 0.
///
/// `has_arrived` says whether `lines` can be read without waiting.
///
/// # Errors
/// If lines cannot be read, results cannot be written, or the session's thread cannot be started.
pub(super) fn run(
    settings: Settings,
    servers: Servers,
    format: Format,
    lines: &mut dyn BufRead,
    has_arrived: &dyn Fn() -> bool,
) -> Result<ExitCode, ShellError> {
    // Quoting or Base64 makes a value longer, but at most twice as long.
    let bytes_max = settings.frame_bytes_max.saturating_mul(2);
    let context = Context::open(settings, servers, announce(format))?;
    let mut out = output(format);
    let runner = RefCell::new(Runner::new(context, Sink::new(format, TimeZone::system(), &mut *out)));
    let stop = Cell::new(None);
    // The writer of the commands may wait for their results.
    let before_read = || match runner.borrow_mut() {
        mut runner if runner.is_behind() && !has_arrived() => runner.catch_up().map_err(|error| stop.set(Some(error))),
        _ => Ok(()),
    };
    let input = ShortLines {
        input: Announced(lines, &before_read),
        bytes_max,
        bytes: 0,
    };
    let result = run_lines(BufReader::new(input), format, &runner);
    let mut runner = runner.into_inner();
    stop.take().map_or(Ok(()), Err)?;
    runner.catch_up()?;
    result.map(|()| runner.leave())
}

fn run_lines(mut lines: impl BufRead, format: Format, runner: &RefCell<Runner<'_>>) -> Result<(), ShellError> {
    // A byte-order mark names the encoding, whatever the locale is.
    let has_mark = Encoding::for_bom(lines.fill_buf().map_err(ShellError::Input)?).is_some();
    let (input, line) = (decoded(&mut lines).map_err(ShellError::Input)?, VecDeque::new());
    let lines: Box<dyn BufRead> = match has_mark {
        true => Box::new(input),
        false => Box::new(BufReader::new(Typed { input, line })),
    };
    let mut script = Script::new(lines, format.surplus());
    while let Some(line) = script.next_command()?
        && runner.borrow_mut().take(&line, script.line_number())? == Flow::Go
    {}
    Ok(())
}

/// Returns whether a read of standard input would not wait.
pub(super) fn has_input_arrived() -> bool {
    let input = io::stdin();
    let mut polled = [PollFd::new(&input, PollFlags::IN)];
    poll(&mut polled, Some(&Timespec::default())).is_ok()
        && polled[0].revents().intersects(PollFlags::IN | PollFlags::HUP)
}

/// Calls a function before each read, and fails if that does.
struct Announced<'a, R>(R, &'a dyn Fn() -> Result<(), ()>);

impl<R: Read> Read for Announced<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.1().map_err(|()| io::ErrorKind::Other)?;
        self.0.read(buffer)
    }
}

/// Refuses a line that is too long to be a command, before it fills the memory.
struct ShortLines<R> {
    input: R,
    bytes_max: usize,
    /// The length of the current line so far.
    bytes: usize,
}

impl<R: Read> Read for ShortLines<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.input.read(buffer)?;
        let last = memchr::memrchr2(b'\r', b'\n', &buffer[..count]);
        self.bytes = last.map_or(self.bytes + count, |at| count - at);
        match self.bytes > self.bytes_max {
            true => Err(io::Error::other(format!(
                "a line is longer than {}; is this a file of commands?",
                size(self.bytes_max as u64)
            ))),
            false => Ok(count),
        }
    }
}

/// Converts a file of commands that has a byte-order mark, or ends its lines with CR alone. Other input passes unchanged,
/// because znode data may be binary, and line by line, because its writer may wait for each result.
fn decoded(input: impl Read) -> io::Result<impl BufRead> {
    let mut input = BufReader::new(
        DecodeReaderBytesBuilder::new()
            .utf8_passthru(true)
            .strip_bom(true)
            .build(input),
    );
    let mut head = Vec::new();
    input.read_until(b'\n', &mut head)?;
    if head.iter().take(2).any(|byte| *byte == 0) {
        return Err(io::Error::other(NotText));
    }
    if !head.ends_with(b"\n") {
        head.iter_mut()
            .filter(|byte| **byte == b'\r')
            .for_each(|byte| *byte = b'\n');
    }
    Ok(Cursor::new(head).chain(input))
}

/// Converts each line from the locale's encoding. That comes before the search for quotes, because a character in GBK can end
/// with the byte of a backslash.
struct Typed<R> {
    input: R,
    line: VecDeque<u8>,
}

impl<R: BufRead> Read for Typed<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.line.is_empty() {
            let mut line = Vec::new();
            self.input.read_until(b'\n', &mut line)?;
            self.line = locale::typed(&line).map_err(io::Error::other)?.into_owned().into();
        }
        self.line.read(buffer)
    }
}

/// Returns a callback that prints watch events between command results, as zkCli does. With `Format::ZkCli`, the
/// callback also prints connection state changes.
fn announce(format: Format) -> Announce {
    if format == Format::ZkCli {
        return zk_cli::announce();
    }
    Arc::new(move |event, chroot| {
        if matches!(event, zebu_client::Event::State(_)) {
            return;
        }
        notices::print(events::shown(event, chroot, format));
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_read_as_editors_save_them() {
        for mut input in [
            "\u{feff}a\nb\n".as_bytes(),
            b"a\rb\r",
            b"\xff\xfea\0\n\0b\0\n\0",
            b"a\nb\n",
        ] {
            assert_eq!(io::read_to_string(decoded(&mut input).unwrap()).unwrap(), "a\nb\n");
        }
    }
}
