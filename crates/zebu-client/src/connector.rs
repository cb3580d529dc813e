//! Opens sessions for commands that run unattended.

use std::sync::mpsc::{Receiver, sync_channel};
use std::time::{Duration, Instant};

use zebu_proto::Secret;

use crate::{Client, ClientConfig, ClientError, Event, Loss};

/// How long to repeat failed attempts to connect. Servers turn clients away during an election.
const PATIENCE: Duration = Duration::from_secs(3);

/// Everything that is needed to open a session, any number of times.
#[derive(Clone, Debug)]
pub struct Connector {
    /// The settings of each session.
    pub config: ClientConfig,
    /// `USER:PASSWORD` for the scheme `digest`.
    pub digest: Option<Secret>,
}

impl Connector {
    /// Opens a session and presents the credentials. See [`Client::start`] for `on_event`.
    ///
    /// # Errors
    /// If no server accepts the session or the credentials.
    pub fn connect(&self, on_event: impl Fn(Event) + Send + Sync + 'static) -> Result<Client, ClientError> {
        let client = Client::start(self.config.clone(), on_event)
            .map_err(|error| ClientError::NotConnected(Loss::io("the session's thread", error)))?;
        let start = Instant::now();
        loop {
            let connected = match &self.digest {
                Some(digest) => client.add_auth("digest", digest.reveal().as_bytes()),
                None => client.wait_connected(),
            };
            match connected {
                Err(error) if error.may_pass() && start.elapsed() < PATIENCE => {}
                result => return result.map(|()| client),
            }
        }
    }

    /// Opens a session, with a channel that has a message after any event.
    pub(crate) fn connect_with_bell(&self) -> Result<(Client, Receiver<()>), ClientError> {
        let (sender, events) = sync_channel(1);
        // Ignore errors: one waiting message is enough.
        Ok((self.connect(move |_| _ = sender.try_send(()))?, events))
    }
}
