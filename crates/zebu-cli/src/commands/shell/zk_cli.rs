//! Supports zkCli.sh's options and output format, so that scripts written for it keep working.
//!
//! Source: `org.apache.zookeeper.ZooKeeperMain`.

use std::collections::VecDeque;
use std::ffi::OsString;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use zebu_client::{Event, SessionState};

use super::Shell;
use super::command::UsageError;
use super::context::{Announce, Context};
use super::error::ShellError;
use super::events;
use super::sink::Format;
use crate::common::options;

/// zkCli's exit code for an unknown command. Unix shells use the same code.
const COMMAND_NOT_FOUND: u8 = 127;

impl Shell {
    /// Removes zkCli's options from the start of the command and applies them. The argument parser does not recognize
    /// them, because they are long options with a single dash.
    ///
    /// # Errors
    /// If an option is missing its value, or is repeated.
    pub(super) fn take_zk_cli_options(&mut self) -> Result<(), ShellError> {
        if self.zkcli {
            self.protection.java_flags = true;
        }
        let mut words = VecDeque::from(std::mem::take(&mut self.command));
        let mut given = [
            ("server", self.server.servers.is_some()),
            ("timeout", self.timeout.is_some()),
            ("client-configuration", self.protection.client_configuration.is_some()),
        ];
        while let Some(option) = words.front().and_then(|word| word.to_str()) {
            // In zkCli the last value counts, and wrappers rely on that to set a default.
            if let Some((name, is_given)) = given
                .iter_mut()
                .find(|(name, _)| option.strip_prefix('-') == Some(name))
                && std::mem::replace(is_given, true)
                && !self.zkcli
            {
                return Err(UsageError::Repeated(name).into());
            }
            match option {
                "-r" => self.read_only = true,
                "-waitforconnection" => self.wait_for_connection = true,
                "-server" => self.server.servers = Some(value_of(&mut words, "server", "HOST:PORT")?),
                "-timeout" => self.timeout = Some(milliseconds(&value_of(&mut words, "timeout", "MS")?)?),
                "-client-configuration" => {
                    let path = value_of(&mut words, "client-configuration", "FILE")?;
                    self.protection.client_configuration = Some(path.into());
                }
                // Like zkCli, ignore unknown options.
                _ if self.zkcli && option.starts_with('-') => {
                    let _ = writeln!(io::stderr(), "ignored the unknown option {option}");
                }
                _ => break,
            }
            words.pop_front();
        }
        self.command = words.into();
        Ok(())
    }

    /// Prints the same greeting as zkCli, because scripts that parse the output skip a fixed number of lines at the
    /// start.
    pub(super) fn greet(&self, out: &mut dyn Write) -> io::Result<()> {
        writeln!(out, "Connecting to {}", self.server.or_local(&self.protection).text)?;
        if self.command.is_empty() {
            writeln!(out, "Welcome to ZooKeeper!\nJLine support is disabled")?;
        }
        out.flush()
    }
}

/// Removes and returns the value of `option`. The option is the first word in `words`, and its value is the second.
fn value_of(words: &mut VecDeque<OsString>, option: &'static str, value: &'static str) -> Result<String, UsageError> {
    let command = "zebu shell";
    let found = words
        .remove(1)
        .ok_or(UsageError::OptionValue { command, option, value })?;
    found
        .into_string()
        .map_err(|found| UsageError::Encoding(found.to_string_lossy().into_owned()))
}

fn milliseconds(text: &str) -> Result<u32, UsageError> {
    options::timeout_ms(options::SESSION_MS_MAX)(text).map_err(|_| UsageError::Number {
        name: "timeout",
        text: text.to_owned(),
        least: 1,
        most: i32::MAX.into(),
    })
}

/// Returns a callback that prints watch events and connection state changes.
///
/// The callback skips a session's initial "connected" event. That event must appear before any command output, so the
/// thread that runs the commands prints it (see [`Context::first_connection`]).
pub(super) fn announce() -> Announce {
    let is_lost = AtomicBool::new(false);
    Arc::new(move |event, chroot| {
        let was_lost = match event {
            Event::State(SessionState::Connected | SessionState::ConnectedReadOnly) => {
                is_lost.swap(false, Ordering::Relaxed)
            }
            Event::State(state) => {
                is_lost.store(*state == SessionState::Connecting, Ordering::Relaxed);
                true
            }
            Event::Watch { .. } | Event::Removed(..) => true,
        };
        if was_lost {
            super::notices::print(events::shown(event, chroot, Format::ZkCli));
        }
    })
}

/// Cleans up after the last command. Normally this closes the session, but with `Format::ZkCli` it only stops printing
/// events.
///
/// zkCli disconnects silently without closing its session, unless the user runs `quit` or `close`. Its ephemeral nodes
/// and locks therefore remain until the session expires.
pub(super) fn leave(context: &mut Context, format: Format) {
    match format {
        Format::ZkCli => context.show_events(false),
        Format::Text | Format::Json => context.close(),
    }
    super::notices::wait();
}

/// Returns the exit code for a failed command.
pub(super) const fn exit_code(error: &ShellError, format: Format) -> u8 {
    match (format, error) {
        (
            Format::ZkCli,
            ShellError::Usage {
                error: UsageError::Command(_) | UsageError::Put(_),
                ..
            },
        ) => COMMAND_NOT_FOUND,
        // If there is no quota, zkCli prints a message but does not fail. Scripts rely on this when they remove quotas
        // that may not exist.
        (Format::ZkCli, ShellError::NoQuota(_)) => 0,
        _ => 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_codes_match_zk_cli() {
        let unknown = ShellError::from(UsageError::Command("rmr".into()));
        for (error, code) in [
            (unknown, COMMAND_NOT_FOUND),
            (ShellError::NoQuota("/a".into()), 0),
            (ShellError::NotConnected, 1),
        ] {
            assert_eq!(exit_code(&error, Format::ZkCli), code, "{error}");
            assert_eq!(exit_code(&error, Format::Text), 1, "{error}");
        }
    }
}
