//! Tests commands against an in-process server. Each test runs command lines and checks their output.

mod commands;
mod completion;
mod json;
mod parse;
mod session;
mod trees;

use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use jiff::tz::TimeZone;
use zebu_client::{Event, Protection, Servers};
use zebu_server::{Config, Server};

use super::context::{Context, Settings};
use super::error::ShellError;
use super::events;
use super::sink::{Format, Sink};

/// How long to wait for an event. This is far longer than any test needs.
const PATIENCE: Duration = Duration::from_secs(30);

const SETTINGS: Settings = Settings {
    timeout: Duration::from_secs(10),
    read_only: false,
    frame_bytes_max: 1 << 20,
    wait_for_connection: false,
    protection: Protection { tls: None, login: None },
    digest: None,
    frozen: None,
};

/// A server dedicated to one test.
struct TestServer {
    server: Server,
    _dir: tempfile::TempDir,
}

impl TestServer {
    fn start() -> Self {
        Self::start_with(|_| {})
    }

    fn start_with(configure: impl FnOnce(&mut Config)) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut config = Config::for_test(dir.path());
        config.znodes.extended_types = true;
        configure(&mut config);
        Self {
            server: Server::start(config).unwrap(),
            _dir: dir,
        }
    }

    fn shell(&self) -> TestShell {
        self.shell_below("")
    }

    fn shell_below(&self, chroot: &str) -> TestShell {
        // Otherwise the session, which takes a zxid, would be created at some moment during the test.
        let settings = Settings {
            wait_for_connection: true,
            ..SETTINGS
        };
        TestShell::open_with(settings, &format!("{}{chroot}", self.server.client_address()))
    }
}

/// A shell whose output and events are available to the test.
struct TestShell {
    context: Context,
    events: Receiver<String>,
}

impl TestShell {
    fn open(servers: &str) -> Self {
        Self::open_with(SETTINGS, servers)
    }

    fn open_with(settings: Settings, servers: &str) -> Self {
        let (sender, events) = channel();
        let sender = Mutex::new(sender);
        let announce = Arc::new(move |event: &Event, chroot: &crate::common::path::Chroot| {
            if matches!(event, Event::State(_)) {
                return;
            }
            let text = events::shown(event, chroot, Format::Text);
            let line = text.lines().last().unwrap_or_default().to_owned();
            // Ignore errors: sending fails only if the test has ended and dropped the receiver.
            let _ = sender.lock().unwrap().send(line);
        });
        let servers = Servers::parse(servers).unwrap();
        Self {
            context: Context::open(settings, servers, announce).unwrap(),
            events,
        }
    }

    fn run(&mut self, line: &str, format: Format) -> (String, Result<(), ShellError>) {
        let mut out = Vec::new();
        let result = self
            .context
            .run_line(line, &mut Sink::new(format, TimeZone::UTC, &mut out));
        (String::from_utf8_lossy(&out).into_owned(), result.map(|_| ()))
    }

    /// Runs a command line that must succeed, and returns its output.
    fn ok(&mut self, line: &str) -> String {
        let (out, result) = self.run(line, Format::Text);
        if let Err(error) = result {
            panic!("{line}: {error}");
        }
        out
    }

    /// Runs a command line that must fail. Returns the error message and, on a new line, the hint.
    fn fails(&mut self, line: &str) -> String {
        let (out, result) = self.run(line, Format::Text);
        match result {
            Ok(()) => panic!("{line} succeeded: {out}"),
            Err(error) => format!("{error}\n{}", error.hint().unwrap_or_default())
                .trim_end()
                .to_owned(),
        }
    }

    /// Runs a command line and returns its JSON output.
    fn json(&mut self, line: &str) -> serde_json::Value {
        let (out, result) = self.run(line, Format::Json);
        if let Err(error) = result {
            panic!("{line}: {error}");
        }
        let mut lines = out.lines();
        let value = serde_json::from_str(lines.next().unwrap_or("null")).unwrap();
        assert_eq!(lines.next(), None, "expected one document for each command");
        value
    }

    /// Waits for the next event, and returns it without the prefix that all events share.
    fn event(&mut self) -> String {
        let event = self.events.recv_timeout(PATIENCE).unwrap();
        event
            .strip_prefix("WatchedEvent state:SyncConnected ")
            .unwrap()
            .to_owned()
    }
}
