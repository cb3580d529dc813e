//! Runs the lines of a script, and sends simple commands without waiting for the replies to earlier ones.
//!
//! Results and errors appear in the order of the lines. A script stops if its output fails, so a write is not sent before the
//! reads above it have been printed: it may destroy what they read. That also lets a read be repeated after a lost connection.
//!
//! A script goes on after one write without an answer, as in zkCli, but not after several.

use std::collections::HashSet;
use std::iter;
use std::process::ExitCode;

use zebu_client::{ClientError, Pipeline, QuotaTops, subtree};
use zebu_proto::path;

use super::command::{Command, Parsed};
use super::context::Context;
use super::error::ShellError;
use super::run::Flow;
use super::single;
use super::sink::{Format, Sink};
use super::{report, words, zk_cli};
use crate::common::interrupt::{self, Deferral};
use crate::common::json::note;

/// A line of this length fits into any useful `jute.maxbuffer`.
const SHORT_LINE_BYTES: usize = 1024;

/// A command whose request is in the pipeline.
struct Queued {
    line_number: usize,
    parsed: Parsed,
    /// Whether success prints something.
    prints: bool,
    /// Its entry in [`Window::reprotected`].
    reprotected: Option<String>,
}

/// The commands whose results are outstanding.
struct Window {
    pipeline: Pipeline<Queued>,
    /// Whether a read must be printed before the next write is sent.
    has_read: bool,
    /// Whether a command will be the first to print, and so show whether the output works.
    tries_output: bool,
    /// The line of a write whose answer was lost.
    in_doubt: Option<usize>,
    /// The znodes that get a new ACL or are deleted. Until that is committed, a Java server checks writes against the old ACL.
    reprotected: HashSet<String>,
    /// After Ctrl-C, the writes in flight still report their results.
    deferral: Option<Deferral>,
}

impl Window {
    /// Sends no more, and returns the line of the last write that has gone out.
    fn last_sent_write(mut self) -> Option<usize> {
        self.pipeline.withdraw();
        let sent = iter::from_fn(|| self.pipeline.pop())
            .filter(|(_, reply)| !matches!(reply, Err(ClientError::NotConnected(_))));
        let writes = sent.filter(|(queued, _)| single::is_write(&queued.parsed.command));
        writes.last().map(|(queued, _)| queued.line_number)
    }
}

/// One run of a script.
pub(super) struct Runner<'a> {
    context: Context,
    sink: Sink<'a>,
    window: Option<Window>,
    /// Whether a command has printed its result.
    has_printed: bool,
    /// A longer line runs alone. A Java server closes the connection if a request is too large, and its neighbours would be lost.
    accepted_line_bytes: usize,
    /// Read when first needed, and again after each command that may have changed a quota.
    quotas: Option<QuotaTops>,
    /// The last line whose result is known.
    finished_line: usize,
    last_code: u8,
    has_failed: bool,
}

impl<'a> Runner<'a> {
    pub(super) const fn new(context: Context, sink: Sink<'a>) -> Self {
        Self {
            context,
            sink,
            window: None,
            has_printed: false,
            accepted_line_bytes: SHORT_LINE_BYTES,
            quotas: None,
            finished_line: 0,
            last_code: 0,
            has_failed: false,
        }
    }

    /// Runs a command, or only sends it.
    ///
    /// # Errors
    /// If the script must stop. A command that merely fails is reported.
    pub(super) fn take(&mut self, line: &[u8], line_number: usize) -> Result<Flow, ShellError> {
        if line.trim_ascii().is_empty() {
            return Ok(Flow::Go);
        }
        let Some(parsed) = self.parse_if_simple(line) else {
            self.catch_up()?;
            let result = self.context.run_line(line, &mut self.sink);
            if result.is_ok() {
                self.accepted_line_bytes = self.accepted_line_bytes.max(line.len());
            }
            self.quotas = None;
            return self.account(line_number, result);
        };
        let target = single::written_path(&parsed.command).map(|path| self.context.chroot().full(path));
        let is_write = target.is_some();
        if target
            .as_ref()
            .is_some_and(|path| self.must_wait(&parsed.command, path))
        {
            self.catch_up()?;
        }
        while (self.window.as_ref()).is_some_and(|window| !window.pipeline.has_room() || interrupt::is_pending()) {
            self.finish_oldest()?;
        }
        let client = self.context.client()?;
        let window = self.window.get_or_insert_with(|| Window {
            pipeline: Pipeline::new(client),
            has_read: false,
            tries_output: false,
            in_doubt: None,
            reprotected: HashSet::new(),
            deferral: None,
        });
        if is_write && !window.pipeline.is_empty() {
            window.deferral.get_or_insert_with(Deferral::begin);
        }
        let prints = self.sink.format() == Format::Json || !is_silent(&parsed.command);
        window.has_read |= !is_write;
        window.tries_output |= prints && !self.has_printed;
        let reprotected = target.filter(|_| matches!(parsed.command, Command::SetAcl { .. } | Command::Delete { .. }));
        window.reprotected.extend(reprotected.clone());
        let command = parsed.command.clone();
        if let Some(request) = single::request(&command, self.context.chroot()) {
            window.pipeline.push(
                Queued {
                    line_number,
                    parsed,
                    prints,
                    reprotected,
                },
                &request,
            );
        }
        self.context.remember(line);
        Ok(Flow::Go)
    }

    /// Returns whether results are outstanding.
    pub(super) const fn is_behind(&self) -> bool {
        self.window.is_some()
    }

    /// Prints all outstanding results.
    ///
    /// # Errors
    /// If the script must stop.
    pub(super) fn catch_up(&mut self) -> Result<(), ShellError> {
        while self.is_behind() {
            self.finish_oldest()?;
        }
        Ok(())
    }

    /// Ends the session, and returns the script's exit code.
    pub(super) fn leave(mut self) -> ExitCode {
        zk_cli::leave(&mut self.context, self.sink.format());
        ExitCode::from(match self.sink.format() {
            Format::ZkCli => self.last_code,
            Format::Text | Format::Json => self.has_failed.into(),
        })
    }

    /// Returns whether a write to this znode could have another result if it did not wait for the outstanding ones.
    fn must_wait(&mut self, command: &Command, path: &str) -> bool {
        let (Some(window), Ok(client)) = (&self.window, self.context.client()) else {
            return false;
        };
        let is_reprotected = |path| window.reprotected.contains(path);
        // When a script runs a second time, all its creates fail and print nothing. They destroy nothing either.
        let may_be_repeated = self.has_failed && matches!(command, Command::Create { .. });
        window.has_read
            || window.tries_output && !may_be_repeated
            || [path, path::event_parent(path)].into_iter().any(is_reprotected)
            || self
                .quotas
                .get_or_insert_with(|| QuotaTops::read(client))
                .may_cover(path)
    }

    /// Returns a command that may be sent ahead. With a watch, events would appear at other places among the results.
    fn parse_if_simple(&self, line: &[u8]) -> Option<Parsed> {
        let (format, client) = (self.sink.format(), self.context.client().ok()?);
        if format == Format::ZkCli || line.len() > self.accepted_line_bytes || client.has_watches() {
            return None;
        }
        let parsed = Command::read(&words::split(line).ok()?, format.surplus()).ok()??;
        let sets_watch = matches!(
            parsed.command,
            Command::Get { watch: true, .. } | Command::Ls { watch: true, .. } | Command::Stat { watch: true, .. }
        );
        let target = single::written_path(&parsed.command).map(|path| self.context.chroot().full(path));
        let may_set_quota = target.is_some_and(|path| subtree::is_reserved(&path));
        let is_simple =
            !sets_watch && !may_set_quota && single::request(&parsed.command, self.context.chroot()).is_some();
        is_simple.then_some(parsed)
    }

    fn finish_oldest(&mut self) -> Result<(), ShellError> {
        let Some(window) = &mut self.window else {
            return Ok(());
        };
        if interrupt::is_pending() {
            window.pipeline.withdraw();
        }
        if let Some((queued, reply)) = window.pipeline.pop() {
            let is_write = single::is_write(&queued.parsed.command);
            // Only reads can follow a read.
            window.deferral.take_if(|_| !is_write);
            if let Some(path) = &queued.reprotected {
                window.reprotected.remove(path);
            }
            let reply = match reply {
                Err(ClientError::NotConnected(_)) => None,
                Err(ClientError::ConnectionLost(_)) if !is_write => None,
                reply => Some(reply),
            };
            if is_write && matches!(&reply, Some(Err(error)) if error.is_in_doubt()) {
                if let Some(first) = window.in_doubt.replace(queued.line_number) {
                    let last = self.window.take().and_then(Window::last_sent_write);
                    self.context.close();
                    return Err(ShellError::InDoubt(first, last.unwrap_or(queued.line_number)));
                }
                note(format!("line {} may or may not have taken effect", queued.line_number));
            }
            if reply.is_some() || !interrupt::is_pending() {
                let result = self.context.run_parsed(queued.parsed, reply, &mut self.sink);
                self.has_printed |= queued.prints && result.is_ok();
                self.account(queued.line_number, result)
                    .inspect_err(|_| self.abandon())?;
            }
        }
        if self.window.take_if(|window| window.pipeline.is_empty()).is_some() && interrupt::is_pending() {
            self.context.close();
            note(format!("the script has stopped after line {}", self.finished_line));
            return Err(ShellError::Interrupted);
        }
        Ok(())
    }

    /// Names the writes that were on their way when the output failed.
    fn abandon(&mut self) {
        let Some(Window { mut pipeline, .. }) = self.window.take() else {
            return;
        };
        pipeline.withdraw();
        while let Some((
            Queued {
                line_number, parsed, ..
            },
            reply,
        )) = pipeline.pop()
        {
            match reply {
                _ if !single::is_write(&parsed.command) => {}
                Ok(_) => note(format!("line {line_number} has taken effect too")),
                Err(error) if error.is_in_doubt() => note(format!("line {line_number} may have taken effect too")),
                Err(_) => {}
            }
        }
    }

    /// Reports a failed command, unless the script must stop because of it.
    fn account(&mut self, line_number: usize, result: Result<Flow, ShellError>) -> Result<Flow, ShellError> {
        self.finished_line = line_number;
        match result {
            Ok(Flow::Quit) => return Ok(Flow::Quit),
            Ok(Flow::Go) => self.last_code = 0,
            // Like zkCli, run the remaining commands even if the reader has closed the pipe, as in `zkCli.sh <
            // commands.txt | head`. A script that stopped there would be half done, with exit code 0.
            Err(error) if error.is_broken_pipe() => self.last_code = 0,
            Err(error @ (ShellError::Output(_) | ShellError::Interrupted)) => return Err(error),
            Err(error) => {
                self.last_code = zk_cli::exit_code(&error, self.sink.format());
                self.has_failed = true;
                let is_unsent = matches!(
                    error,
                    ShellError::Client {
                        error: ClientError::NotConnected(_),
                        ..
                    }
                );
                if is_unsent && self.sink.format() != Format::ZkCli {
                    note(format!("line {line_number} has found no server"));
                }
                report(&error, self.sink.format());
            }
        }
        Ok(Flow::Go)
    }
}

/// Returns whether a command prints no text when it succeeds.
const fn is_silent(command: &Command) -> bool {
    matches!(
        command,
        Command::Delete { .. } | Command::Set { stat: false, .. } | Command::SetAcl { stat: false, .. }
    )
}
