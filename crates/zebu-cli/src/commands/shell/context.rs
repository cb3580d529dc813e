//! The state that a shell keeps between commands: its session, servers and history.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use zebu_client::{Client, ClientConfig, ClientError, Event, FrozenTree, Protection, Servers, SessionState};
use zebu_proto::Secret;

use super::command::secrets;
use super::error::ShellError;
use super::events::state_name;
use crate::common::path::Chroot;

/// Maximum number of history lines kept for `redo`.
const HISTORY_MAX: usize = 1000;
/// Number of lines that `history` shows, as in zkCli.
const HISTORY_SHOWN: usize = 11;

/// Settings for every session of a shell.
#[derive(Clone)]
pub(crate) struct Settings {
    /// Requested session timeout.
    pub(crate) timeout: Duration,
    /// Whether to accept a server that has no quorum and serves only reads.
    pub(crate) read_only: bool,
    /// Maximum frame size in either direction.
    pub(crate) frame_bytes_max: usize,
    /// Whether the shell waits for a connection at startup, and fails if it cannot connect within `timeout`.
    pub(crate) wait_for_connection: bool,
    /// TLS and SASL settings.
    pub(crate) protection: Protection,
    /// `USER:PASSWORD` for the scheme `digest`.
    pub(crate) digest: Option<Secret>,
    /// A tree of the past that takes the place of the servers, and its name in the prompt.
    pub(crate) frozen: Option<(Arc<dyn FrozenTree>, String)>,
}

/// Shows an event to the user. Called on the session's thread.
pub(crate) type Announce = Arc<dyn Fn(&Event, &Chroot) + Send + Sync>;

/// The state of a shell.
pub(crate) struct Context {
    /// Whether commands may read standard input. They may not if the commands themselves come from there.
    pub(crate) has_input: bool,
    settings: Settings,
    servers: Servers,
    chroot: Chroot,
    client: Option<Client>,
    announce: Announce,
    show_events: Arc<AtomicBool>,
    /// Whether [`Context::first_connection`] has already reported that this session is connected.
    is_greeted: bool,
    /// The lines that the user has entered. They may contain invalid UTF-8.
    history: Vec<Vec<u8>>,
    /// Number of old lines that have been removed from `history`.
    history_start: usize,
}

impl Context {
    /// Creates the shell's state and starts connecting.
    ///
    /// # Errors
    /// If a thread cannot be started, or if `wait_for_connection` is set and no server can be reached in time.
    pub(crate) fn open(settings: Settings, servers: Servers, announce: Announce) -> Result<Self, ShellError> {
        let wait = settings.wait_for_connection.then_some(settings.timeout);
        let mut context = Self {
            has_input: false,
            settings,
            chroot: Chroot::new(servers.chroot.clone()),
            servers,
            client: None,
            announce,
            show_events: Arc::new(AtomicBool::new(true)),
            is_greeted: false,
            history: Vec::new(),
            history_start: 0,
        };
        let client = context.start()?;
        if let Some(timeout) = wait {
            wait_for_connection(client, timeout)?;
        }
        Ok(context)
    }

    fn start(&mut self) -> Result<&Client, ShellError> {
        if let Some((tree, _)) = &self.settings.frozen {
            return Ok(self.client.insert(Client::frozen(tree.clone())));
        }
        let config = ClientConfig {
            servers: self.servers.servers.clone(),
            timeout: self.settings.timeout,
            read_only: self.settings.read_only,
            frame_bytes_max: self.settings.frame_bytes_max,
            protection: self.settings.protection.clone(),
        };
        let (announce, show, chroot) = (self.announce.clone(), self.show_events.clone(), self.chroot.clone());
        let client = Client::start(config, move |event| {
            if show.load(Ordering::Relaxed) {
                announce(&event, &chroot);
            }
        })
        .map_err(ShellError::Session)?;
        if self.settings.wait_for_connection && self.settings.digest.is_some() {
            wait_for_connection(&client, self.settings.timeout)?;
        }
        if let Some(digest) = &self.settings.digest {
            client.add_auth("digest", digest.reveal().as_bytes())?;
        }
        self.is_greeted = false;
        Ok(self.client.insert(client))
    }

    /// Waits until the session connects for the first time, and returns the resulting state change event. Returns
    /// `None` on later calls, or if the shell is not displaying events.
    ///
    /// # Errors
    /// If the session was closed, or no server can be reached.
    pub(crate) fn first_connection(&mut self) -> Result<Option<Event>, ShellError> {
        let client = self.client()?;
        if self.is_greeted {
            return Ok(None);
        }
        client.wait_connected()?;
        let event = Event::State(client.state());
        self.is_greeted = true;
        Ok(self.shows_events().then_some(event))
    }

    /// Keeps [`Context::first_connection`] silent, for a caller that announces all events itself.
    pub(crate) const fn skip_greeting(&mut self) {
        self.is_greeted = true;
    }

    /// Closes the current session, if any, and opens a new one. If `servers` is `None`, the new session uses the same
    /// servers as before.
    ///
    /// # Errors
    /// If no server can be reached. The client keeps trying in the background.
    pub(crate) fn connect(&mut self, servers: Option<Servers>) -> Result<&Client, ShellError> {
        self.close();
        if let Some(servers) = servers {
            self.chroot = Chroot::new(servers.chroot.clone());
            self.servers = servers;
            self.settings.frozen = None;
        }
        let client = self.start()?;
        client.wait_connected()?;
        Ok(client)
    }

    /// Closes the session. Commands that need a session then fail.
    pub(crate) fn close(&mut self) {
        if let Some(client) = self.client.take() {
            client.close();
        }
    }

    /// Returns the session.
    ///
    /// # Errors
    /// If the session was closed.
    pub(crate) fn client(&self) -> Result<&Client, ShellError> {
        self.client.as_ref().ok_or(ShellError::NotConnected)
    }

    pub(crate) const fn chroot(&self) -> &Chroot {
        &self.chroot
    }

    pub(crate) const fn servers(&self) -> &Servers {
        &self.servers
    }

    pub(crate) const fn is_frozen(&self) -> bool {
        self.settings.frozen.is_some()
    }

    pub(crate) fn is_connected(&self) -> bool {
        self.client.as_ref().is_some_and(|client| {
            matches!(
                client.state(),
                SessionState::Connected | SessionState::ConnectedReadOnly
            )
        })
    }

    /// Returns whether events are shown.
    pub(crate) fn shows_events(&self) -> bool {
        self.show_events.load(Ordering::Relaxed)
    }

    pub(crate) fn show_events(&self, on: bool) {
        self.show_events.store(on, Ordering::Relaxed);
    }

    /// Returns the prompt in zkCli's format: the servers, the state and the number of the next command.
    pub(crate) fn prompt(&self) -> String {
        if let Some((_, name)) = &self.settings.frozen {
            return format!("[zk: {name} {}] ", self.next_number());
        }
        let state = self
            .client
            .as_ref()
            .map_or("CLOSED", |client| state_name(client.state()));
        format!("[zk: {}({state}) {}] ", self.servers, self.next_number())
    }

    fn next_number(&self) -> usize {
        self.history_start + self.history.len()
    }

    /// Adds a line to the history.
    pub(crate) fn remember(&mut self, line: &[u8]) {
        self.history.push(line.to_owned());
        if self.history.len() > HISTORY_MAX {
            self.history.remove(0);
            self.history_start += 1;
        }
    }

    /// Returns the history line with this number.
    pub(crate) fn line(&self, number: usize) -> Option<&[u8]> {
        let index = number.checked_sub(self.history_start)?;
        self.history.get(index).map(Vec::as_slice)
    }

    /// Returns the most recent history lines and their numbers. Of a line with a password, only the command is shown.
    pub(crate) fn last_lines(&self) -> Vec<(usize, String)> {
        let shown = |line: &[u8]| {
            let text = String::from_utf8_lossy(line);
            match text.split_whitespace().next().filter(|_| secrets::is_in_line(line)) {
                Some(command) => format!("{command} ..."),
                None => text.into_owned(),
            }
        };
        let skipped = self.history.len().saturating_sub(HISTORY_SHOWN);
        self.history
            .iter()
            .enumerate()
            .skip(skipped)
            .map(|(index, line)| (self.history_start + index, shown(line)))
            .collect()
    }
}

/// Waits until a connection attempt succeeds. The client pauses between attempts, so this loop uses little CPU.
fn wait_for_connection(client: &Client, within: Duration) -> Result<(), ClientError> {
    let deadline = Instant::now() + within;
    loop {
        match client.wait_connected() {
            Err(ClientError::NotConnected(_)) if Instant::now() < deadline => {}
            result => return result,
        }
    }
}
