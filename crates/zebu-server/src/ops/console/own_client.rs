//! An in-process client that the console uses to modify nodes.
//!
//! The server treats this client like any other client connecting from the console user's address. The usual ordering,
//! limits, access control and logging therefore apply to its changes. It works even if the client port does not accept
//! plain text.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::time::timeout;
use zebu_client::{Client, ClientConfig, Protection, Server};
use zebu_tree::access;

use super::caller::Caller;
use super::{Answer, Console, Refusal, while_holding};
use crate::connection::accepted::{Accepted, InTurn};
use crate::connection::admission::{Admission, Descriptors, User};
use crate::state::shared::Shared;

/// Session timeout to request. The session is closed once the change has been made.
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);
/// Time limit for a change of one node, including the time that an ensemble needs to open a session.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(8);

/// Connects the console to the threads that serve clients.
pub(crate) struct Entrance {
    pub(crate) workers: Arc<InTurn<Accepted>>,
    pub(crate) admission: Admission,
}

impl Entrance {
    /// Opens a connection that the server treats like a client connection from the address `peer`.
    pub(super) fn open(&self, shared: &Shared, peer: SocketAddr) -> io::Result<TcpStream> {
        let (own, inner) = pair()?;
        inner.set_nonblocking(true)?;
        let place = match Descriptors::of(User::Client).are_short(&inner) {
            true => None,
            false => self.admission.admit(&shared.current_config().limits, peer),
        };
        self.workers.hand_over(Accepted {
            socket: inner,
            peer,
            place: place.ok_or(io::ErrorKind::QuotaExceeded)?,
            secured: None,
        });
        Ok(own)
    }
}

/// Returns the two ends of a connection.
fn pair() -> io::Result<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let own = TcpStream::connect(listener.local_addr()?)?;
    loop {
        // Another process on this machine may have connected to our listener before we did. Ignore its connection.
        let (inner, from) = listener.accept()?;
        if from == own.local_addr()? {
            return Ok((own, inner));
        }
    }
}

/// Opens sessions on this server for one caller.
pub(super) struct OwnClient {
    pub(super) caller: Caller,
    entrance: Arc<Entrance>,
    /// The thread of a session may outlive the server, and must not keep its data directory locked.
    shared: Weak<Shared>,
}

impl OwnClient {
    pub(super) fn new(shared: &Arc<Shared>, console: &Console, caller: Caller) -> Result<Self, Refusal> {
        Ok(Self {
            caller,
            entrance: console.entrance.get().ok_or_else(Refusal::not_serving)?.clone(),
            shared: Arc::downgrade(shared),
        })
    }

    /// Does `work` in a new session with the caller's login. Blocks.
    pub(super) fn in_session(&self, work: impl FnOnce(&Client) -> Answer) -> Answer {
        let (entrance, shared, peer) = (self.entrance.clone(), self.shared.clone(), self.caller.peer);
        let dial = move || {
            let running = shared.upgrade().filter(|shared| !shared.is_stopping());
            entrance.open(&*running.ok_or(io::ErrorKind::ConnectionRefused)?, peer)
        };
        let config = ClientConfig {
            servers: vec![Server::new("this server", 0)],
            timeout: SESSION_TIMEOUT,
            read_only: false,
            // The server refuses a request that is too large, and the console bounds what it reads.
            frame_bytes_max: usize::MAX,
            protection: Protection::default(),
        };
        let client = Client::start_dialing(config, Box::new(dial));
        let client = client.map_err(|_| Refusal::busy("The server cannot start another thread."))?;
        let connected = match &self.caller.login {
            Some(login) => client.add_auth(access::DIGEST, login.reveal().as_bytes()),
            None => client.wait_connected(),
        };
        let result = connected.map_err(Refusal::from).and_then(|()| work(&client));
        client.close();
        result
    }

    /// Makes a change of one node on another thread, within a time limit.
    pub(super) async fn change(
        self,
        shared: &Arc<Shared>,
        console: &Console,
        work: impl FnOnce(&Shared, &Caller, &Client) -> Answer + Send + 'static,
    ) -> Answer {
        let perform = async {
            // Waiting for a permit cannot fail, because the semaphore is never closed.
            let turn = console.changes.clone().acquire_owned().await;
            let work = move |shared: &Shared| self.in_session(|client| work(shared, &self.caller, client));
            while_holding(turn, shared, work).await
        };
        let outcome = timeout(CHANGE_TIMEOUT, perform).await;
        outcome.map_err(|_late| Refusal::unknown_outcome())?
    }
}
