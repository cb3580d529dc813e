//! The per-peer task, which owns the connection to the peer and makes all connection attempts.
//!
//! In this file, a peer is called "larger" if its server id is greater than this server's id.

use std::collections::btree_map::Entry;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::AsyncWriteExt;
use tokio::net::TcpSocket;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::Instant;
use zebu_link::dial::{self, DialTimeouts, Dialled};
use zebu_proto::Sid;
use zebu_proto::quorum::{ElectionMessage, HostPort};

use super::link::Link;
use super::mailbox::{Arrival, Mailbox};
use super::redial::Redial;
use super::state::{Inner, PanicGuard};
use crate::state::links::election_event::{ElectionEvent, Received};

const LOG_TARGET: &str = "zebu_server::ensemble::election_port::peer";

/// Maximum number of connected servers that are not members of the ensemble. Such servers are usually about to join the
/// ensemble.
pub(super) const STRANGERS_MAX: usize = 32;

/// Maximum number of election messages from one peer that may be waiting to be handled. At this limit, the server stops
/// reading from that peer.
pub(super) const UNHANDLED_MAX: usize = 8;
/// Number of consecutive malformed messages after which the connection is closed. A limit of one would not help,
/// because the peer would just reconnect and resend the same message. Java ZooKeeper has no limit.
const MALFORMED_MAX: u32 = 8;
/// Minimum time between connection attempts, even if an event such as a new vote calls for an immediate attempt.
const DIAL_INTERVAL_MIN: Duration = Duration::from_millis(20);
/// Delay after the first failed connection attempt. It doubles with each further failure.
const BACKOFF_MIN: Duration = Duration::from_millis(50);
/// Maximum retry delay after a failure.
const BACKOFF_MAX: Duration = Duration::from_secs(1);
/// How long to wait for a peer with a larger server id to connect back, after this server has contacted it.
const CALL_BACK_TIMEOUT: Duration = Duration::from_secs(1);
/// How long to wait for a peer with a larger server id to reconnect after it has closed the connection. Such a peer
/// usually reconnects immediately. If this server contacted it at the same time, the peer would close its new
/// connection and reconnect again, possibly in an endless cycle.
const CALL_BACK_GRACE: Duration = Duration::from_millis(100);
/// A connection that closes sooner than this counts as a failed attempt, unless an election message was received on it.
const WORTHWHILE: Duration = Duration::from_secs(1);

/// How long a peer may be unreachable before a warning is logged. A shorter absence may just mean that the peer is
/// restarting or has not started yet.
const MISSING_AFTER: Duration = Duration::from_secs(30);

impl Inner {
    /// Starts the task for a peer.
    pub(super) fn add_peer(self: &Arc<Self>, sid: Sid, stopping: watch::Receiver<bool>) -> Arc<Mailbox> {
        let mailbox = Arc::new(Mailbox::default());
        let task = PeerTask::new(self.clone(), sid, mailbox.clone());
        self.runtime.spawn(task.run(stopping));
        mailbox
    }

    /// Passes a new connection, or a request to connect back, to the task that manages peer `sid`. Starts that task if
    /// needed. Returns `false` if it cannot be started because too many servers from outside the ensemble are already
    /// connected.
    pub(super) fn deliver(self: &Arc<Self>, sid: Sid, arrival: Arrival, stopping: &watch::Receiver<bool>) -> bool {
        let mut peers = self.peers.lock();
        let strangers = peers.mailboxes.keys().filter(|sid| !peers.addresses.contains_key(sid));
        let strangers = strangers.count();
        match peers.mailboxes.entry(sid) {
            Entry::Occupied(mailbox) => mailbox.get().put_arrival(arrival),
            Entry::Vacant(_) if strangers >= STRANGERS_MAX => return false,
            Entry::Vacant(place) => place.insert(self.add_peer(sid, stopping.clone())).put_arrival(arrival),
        }
        true
    }
}

/// Opens connections to one peer.
struct Dialler {
    port: Arc<Inner>,
    sid: Sid,
}

impl Dialler {
    /// Connects to one of the peer's addresses. Starts again if the peer calls from a new address meanwhile, because
    /// its old one may stay silent until the timeout.
    async fn connect(&self, places: &[HostPort]) -> Result<Dialled, String> {
        let (names, options) = (&self.port.config.names, self.port.socket_options());
        let prepare = move |socket: &TcpSocket| options.apply(socket);
        let timeouts = DialTimeouts {
            answer: self.port.connect_timeout(),
            again: Duration::ZERO,
        };
        loop {
            let found = names.find(places, timeouts.answer).await;
            let seen = names.sightings.of(places);
            let resolved = found.iter().flat_map(|(_, addresses)| addresses).flatten();
            let known: Vec<_> = resolved.chain(seen.iter().map(|(_, at)| at)).copied().collect();
            let mut doubted = names.sightings.doubted(places);
            doubted.retain(|(_, at)| !known.contains(at));
            let dialling = dial::connect_or(
                found,
                names.seen(places),
                prepare,
                &self.port.config.protection,
                timeouts,
            );
            let mut dialling = pin!(dialling);
            let mut probing = pin!(self.port.probe(self.sid, doubted));
            // Ends without a result if a remembered address was shown to be the peer's.
            let attempt = async {
                tokio::select! {
                    connected = &mut dialling => (connected.is_ok() || !probing.await).then_some(connected),
                    is_shown = &mut probing => if is_shown { None } else { Some(dialling.await) },
                }
            };
            let connected = tokio::select! {
                connected = attempt => connected,
                () = names.sightings.moved(places, &known) => None,
            };
            if let Some(connected) = connected {
                return connected.inspect(|at: &Dialled| names.sightings.reached(&at.place.host, at.address.ip()));
            }
        }
    }

    /// Identifies and authenticates this server on an outgoing connection. The initial message must be sent in a single
    /// write: see [`zebu_proto::quorum::InitialMessage`].
    async fn greet(&self, dialled: Dialled) -> Result<Box<Link>, String> {
        let Dialled {
            address,
            mut transport,
            place,
        } = dialled;
        let (port, initial_message) = (&self.port, self.port.initial_message.lock().clone());
        let writing = async {
            transport.write_all(&initial_message).await?;
            transport.flush().await
        };
        let written = tokio::time::timeout(port.connect_timeout(), writing).await;
        let written = written.map_err(|_| "timed out sending the initial message".to_owned())?;
        written.map_err(|error| format!("{address}: {error}"))?;
        // Authenticate the peer against its configured host name, if it has one. The host name used for connecting is
        // only a fallback, because the peer may have supplied that name itself in its initial message.
        let configured = port.configured_addresses(self.sid);
        let host = &configured.first().unwrap_or(&place).host;
        let mut received = Vec::new();
        let authenticated = port.config.protection.authenticate(&mut transport, &mut received, host);
        authenticated.await.map_err(|error| format!("{address}: {error}"))?;
        Ok(Box::new(Link::new(transport, address, received)))
    }

    /// Dials a peer whose connection is silent. Returns the connection that replaces the silent one. A larger peer is only
    /// asked to call back. A failure changes nothing, because the peer may just be slow or paused.
    async fn dial_again(self) -> Option<Box<Link>> {
        let sid = self.sid;
        tracing::debug!(target: LOG_TARGET, %sid, "a server is silent during the election; dialling it again");
        let dialled = self.connect(&self.port.configured_addresses(sid)).await.ok()?;
        let link = self.greet(dialled).await.ok()?;
        if sid < self.port.config.sid {
            return Some(link);
        }
        let _ = link.finish().await;
        None
    }
}

/// The task that handles one peer.
pub(super) struct PeerTask {
    port: Arc<Inner>,
    sid: Sid,
    mailbox: Arc<Mailbox>,
    /// The last frame sent. It is resent on every new connection, in case it was lost.
    last: Option<Vec<u8>>,
    unhandled: Arc<Semaphore>,
    redial: Redial,
    /// Whether the peer was last reported as reachable; `None` before the first report.
    is_reachable: Option<bool>,
    /// Addresses to connect back to, as requested by a peer with a lower server id. `None` if there is no such request.
    call_back: Option<Vec<HostPort>>,
    /// Deadline for a peer with a larger server id to connect back to this server. `None` if no such connection is
    /// expected.
    is_called_until: Option<Instant>,
    /// End of the grace period in which this server waits for a peer with a larger server id to reconnect. Waiting
    /// keeps the two servers from connecting to each other at the same time (see [`CALL_BACK_GRACE`]).
    is_calling_back_until: Option<Instant>,
    /// When the latest connection attempt started.
    dialled_at: Option<Instant>,
    /// When the next connection attempt is due. An event such as a new vote may trigger it sooner.
    retry_at: Instant,
    /// Number of consecutive failed connection attempts. This includes connections that closed within a second without
    /// delivering an election message (see [`WORTHWHILE`]).
    failures: u32,
    /// When the last working connection to the peer was lost; initially, the task's start time. If the peer stays
    /// unreachable for too long, a warning is logged and this field is cleared so that the warning is not repeated.
    away_since: Option<Instant>,
}

/// What a peer's task does next.
enum Step {
    /// Wait until there is a reason to connect.
    Rest,
    Dial,
    /// Use this connection.
    Serve(Box<Link>),
    /// Remove the peer.
    End,
}

/// Why a connection ended.
enum Ended {
    /// A new arrival replaces the connection.
    Arrival(Arrival),
    /// The connection failed or was closed by the peer.
    Gone(std::io::Error),
    /// The peer sent malformed data.
    Garbled(String),
}

impl PeerTask {
    pub(super) fn new(port: Arc<Inner>, sid: Sid, mailbox: Arc<Mailbox>) -> Self {
        Self {
            redial: Redial::new(sid > port.config.sid),
            port,
            sid,
            mailbox,
            last: None,
            unhandled: Arc::new(Semaphore::new(UNHANDLED_MAX)),
            is_reachable: None,
            call_back: None,
            is_called_until: None,
            is_calling_back_until: None,
            dialled_at: None,
            retry_at: Instant::now(),
            failures: 0,
            away_since: Some(Instant::now()),
        }
    }

    /// Runs until the port stops or, if the peer is not an ensemble member, until the peer disconnects.
    pub(super) async fn run(mut self, mut stopping: watch::Receiver<bool>) {
        let _guard = PanicGuard(self.port.clone());
        tokio::select! {
            () = self.live() => {}
            _ = stopping.wait_for(|stops| *stops) => {}
        }
    }

    async fn live(&mut self) {
        let mut step = Step::Rest;
        loop {
            step = match step {
                Step::Rest => self.rest().await,
                Step::Dial => self.dial().await,
                Step::Serve(link) => self.serve(link).await,
                Step::End => return,
            };
        }
    }

    fn dialler(&self) -> Dialler {
        Dialler {
            port: self.port.clone(),
            sid: self.sid,
        }
    }

    fn is_larger(&self) -> bool {
        self.sid > self.port.config.sid
    }

    /// Returns whether the peer is outside the ensemble. This server connects to such a peer only when the peer asks it
    /// to.
    fn is_stranger(&self) -> bool {
        self.port.configured_addresses(self.sid).is_empty()
    }

    async fn rest(&mut self) -> Step {
        loop {
            match self.mailbox.take_arrival() {
                Some(Arrival::Connection(link)) => return Step::Serve(link),
                Some(Arrival::CallBack(addresses)) => self.call_back = Some(addresses),
                None => {}
            }
            if self.is_stranger() && self.call_back.is_none() {
                if self.port.retire(self.sid) {
                    return Step::End;
                }
                continue;
            }
            let dial_at = self.dial_at();
            tokio::select! {
                () = self.mailbox.changed() => {}
                () = tokio::time::sleep_until(dial_at.unwrap_or(self.retry_at)), if dial_at.is_some() => {
                    return Step::Dial;
                }
            }
        }
    }

    /// Returns the time of the next attempt to connect to the peer, or `None` if there is no reason to connect.
    fn dial_at(&self) -> Option<Instant> {
        let soonest = self.dialled_at.map_or_else(Instant::now, |at| at + DIAL_INTERVAL_MIN);
        if self.call_back.is_some() {
            Some(soonest)
        } else if self.is_called_until.is_some() {
            self.is_called_until
        } else if self.mailbox.has_new_frame() {
            Some(soonest.min(self.retry_at))
        } else {
            self.has_message_to_send().then_some(self.retry_at)
        }
    }

    fn has_message_to_send(&self) -> bool {
        self.last.is_some() || self.mailbox.has_frame()
    }

    async fn dial(&mut self) -> Step {
        if self.is_called_until.take().is_some() {
            let message = format!("the server was contacted but did not call back within {CALL_BACK_TIMEOUT:?}");
            self.fail(&message);
        }
        self.mailbox.begin_attempt();
        self.dialled_at = Some(Instant::now());
        let (addresses, dialler) = (self.addresses(), self.dialler());
        let connected = tokio::select! {
            biased;
            link = self.mailbox.connection() => return Step::Serve(link),
            connected = dialler.connect(&addresses) => connected,
        };
        let greeted = match connected {
            Ok(dialled) => {
                // The peer is running, and may be reconnecting to us right now. Our initial message would make it drop
                // the connection it is opening, so first wait briefly to see whether that connection arrives.
                if let Some(until) = self.is_calling_back_until.take() {
                    tokio::select! {
                        biased;
                        link = self.mailbox.connection() => return Step::Serve(link),
                        () = tokio::time::sleep_until(until) => {}
                    }
                }
                tokio::select! {
                    biased;
                    link = self.mailbox.connection() => return Step::Serve(link),
                    greeted = dialler.greet(dialled) => greeted,
                }
            }
            Err(error) => Err(error),
        };
        match greeted {
            Ok(link) if self.is_larger() => {
                let until = Instant::now() + CALL_BACK_TIMEOUT;
                let finished = tokio::select! {
                    biased;
                    link = self.mailbox.connection() => return Step::Serve(link),
                    finished = link.finish() => finished,
                };
                match finished {
                    Ok(()) => self.is_called_until = Some(until),
                    Err(error) => self.retry_after(&error.to_string()),
                }
                Step::Rest
            }
            Ok(link) => {
                self.mailbox.drop_call_back();
                Step::Serve(link)
            }
            Err(error) => {
                self.retry_after(&error);
                Step::Rest
            }
        }
    }

    fn retry_after(&mut self, error: &str) {
        self.fail(error);
        self.retry_at = Instant::now() + backoff(self.failures);
    }

    /// Returns the addresses to try for the peer. Addresses sent by the peer come first, because they are newer than
    /// the configured ones.
    fn addresses(&mut self) -> Vec<HostPort> {
        let mut addresses = self.call_back.take().unwrap_or_default();
        let said = addresses.len();
        for address in self.port.configured_addresses(self.sid) {
            if !addresses.get(..said).is_some_and(|said| said.contains(&address)) {
                addresses.push(address);
            }
        }
        addresses
    }

    /// Makes the next attempt check a remembered address first, unless the peer has called from it after `since`.
    fn doubt_addresses(&self, since: Instant) {
        let places = self.port.configured_addresses(self.sid);
        self.port.config.names.sightings.doubt(&places, since.into_std());
    }

    fn fail(&mut self, error: &str) {
        // The attempt itself may have confirmed an address, so everything up to now is in doubt.
        self.doubt_addresses(Instant::now());
        self.failures = self.failures.saturating_add(1);
        let sid = self.sid;
        if self.is_reachable == Some(false) {
            tracing::debug!(target: LOG_TARGET, %sid, error, "a server cannot be reached on its election port");
        } else {
            tracing::info!(target: LOG_TARGET, %sid, error, "a server cannot be reached; trying again until it answers");
        }
        self.note_absence(error);
        self.report(false);
    }

    /// Logs a warning if a member has been unreachable for a long time. The warning is not repeated until the member
    /// has been reachable again.
    fn note_absence(&mut self, error: &str) {
        let is_missing = self.away_since.is_some_and(|since| since.elapsed() >= MISSING_AFTER);
        if is_missing && !self.is_stranger() {
            self.away_since = None;
            let for_s = MISSING_AFTER.as_secs();
            tracing::warn!(target: LOG_TARGET, sid = %self.sid, for_s, error, "a member is missing: there is no connection to its election port; if it runs and does not answer at all, check that no firewall blocks that port");
        }
    }

    fn report(&mut self, is_reachable: bool) {
        if self.is_reachable != Some(is_reachable) {
            self.is_reachable = Some(is_reachable);
            self.port.emit(if is_reachable {
                ElectionEvent::Reachable(self.sid)
            } else {
                ElectionEvent::Unreachable(self.sid)
            });
        }
    }

    async fn serve(&mut self, mut link: Box<Link>) -> Step {
        self.is_called_until = None;
        self.is_calling_back_until = None;
        if self.is_reachable != Some(true) {
            tracing::info!(target: LOG_TARGET, sid = %self.sid, peer = %link.address, "a server is connected on the election port");
        }
        self.report(true);
        self.redial.heard();
        if !self.mailbox.has_frame()
            && let Some(last) = &self.last
        {
            link.begin(last.clone());
            self.redial.sent(Instant::now());
        }
        let since = Instant::now();
        let mut is_worthwhile = false;
        let ended = self.exchange(&mut link, &mut is_worthwhile).await;
        let address = link.address;
        drop(link);
        self.doubt_addresses(since);
        let now = Instant::now();
        let is_worthwhile = is_worthwhile || now - since >= WORTHWHILE;
        if is_worthwhile {
            self.away_since = Some(now);
        }
        let error = match ended {
            Ended::Arrival(Arrival::Connection(link)) => return Step::Serve(link),
            Ended::Arrival(Arrival::CallBack(addresses)) => {
                self.call_back = Some(addresses);
                return Step::Rest;
            }
            // Log at debug level only: if the server stays unreachable, the next connection attempt will fail and be
            // reported.
            Ended::Gone(error) => {
                tracing::debug!(target: LOG_TARGET, sid = %self.sid, peer = %address, %error, "a connection on the election port has ended");
                error.to_string()
            }
            Ended::Garbled(error) => {
                tracing::warn!(target: LOG_TARGET, sid = %self.sid, peer = %address, error, "closed a server's connection to the election port: it sent invalid data");
                error
            }
        };
        if is_worthwhile {
            self.failures = 0;
            self.retry_at = now;
        } else {
            self.failures = self.failures.saturating_add(1);
            self.retry_at = now + backoff(self.failures);
            self.note_absence(&error);
        }
        if self.is_larger() {
            self.is_calling_back_until = Some(now + CALL_BACK_GRACE);
        }
        // A peer that repeatedly accepts a connection and then drops it right away also counts as unreachable.
        if self.is_stranger() || !self.has_message_to_send() || self.failures > 1 {
            self.report(false);
        }
        Step::Rest
    }

    /// Sends and receives frames until the connection ends.
    async fn exchange(&mut self, link: &mut Link, is_worthwhile: &mut bool) -> Ended {
        let mut malformed = 0;
        // The old connection stays in use until a new one exists.
        let mut dialling = None;
        loop {
            if let Some(arrival) = self.mailbox.take_arrival() {
                return Ended::Arrival(arrival);
            }
            if !link.is_sending()
                && let Some(frame) = self.mailbox.take_frame()
            {
                self.last = Some(frame.clone());
                link.begin(frame);
                self.redial.sent(Instant::now());
            }
            let has_room = match self.take_notifications(link, &mut malformed, is_worthwhile) {
                Ok(has_room) => has_room,
                Err(error) => return Ended::Garbled(error),
            };
            // Without room, this server does not read, so the silence is not the peer's.
            let may_dial = has_room && dialling.is_none() && !self.is_stranger();
            let (election, now) = (self.port.election.lock().filter(|_| may_dial), Instant::now());
            if self.redial.begin(election, now) {
                self.doubt_addresses(now);
                dialling = Some(Box::pin(self.dialler().dial_again()));
            }
            let (dial_at, is_dialling) = (self.redial.deadline(election), dialling.is_some());
            let moved = tokio::select! {
                () = tokio::time::sleep_until(dial_at.unwrap_or(now)), if dial_at.is_some() => Ok(()),
                new = async { dialling.as_mut()?.await }, if is_dialling => {
                    if let Some(new) = new {
                        return Ended::Arrival(Arrival::Connection(new));
                    }
                    dialling = None;
                    Ok(())
                }
                moved = link.progress(has_room) => moved,
                () = self.mailbox.changed() => Ok(()),
                _room = self.unhandled.acquire(), if !has_room => Ok(()),
            };
            if let Err(error) = moved {
                return Ended::Gone(error);
            }
        }
    }

    /// Passes the received election messages to the node thread, stopping once [`UNHANDLED_MAX`] of them are waiting to
    /// be handled. Returns whether more messages can be accepted.
    fn take_notifications(
        &mut self,
        link: &mut Link,
        malformed: &mut u32,
        is_worthwhile: &mut bool,
    ) -> Result<bool, String> {
        while let Ok(room) = self.unhandled.clone().try_acquire_owned() {
            let decode = |payload: &[u8]| decode(payload, room);
            match link.take_frame(decode).map_err(|error| error.to_string())? {
                None => return Ok(true),
                Some(Ok(received)) => {
                    *malformed = 0;
                    *is_worthwhile = true;
                    self.redial.heard();
                    let from = self.sid;
                    self.port.emit(ElectionEvent::Notified { from, received });
                }
                Some(Err(error)) => {
                    *malformed += 1;
                    if *malformed >= MALFORMED_MAX {
                        return Err(format!(
                            "{malformed} messages in a row are not valid notifications: {error}"
                        ));
                    }
                    tracing::warn!(target: LOG_TARGET, sid = %self.sid, peer = %link.address, error, "a notification was dropped");
                }
            }
        }
        Ok(false)
    }
}

/// Returns the reconnect delay after `failures` consecutive failures.
fn backoff(failures: u32) -> Duration {
    let doublings = failures.saturating_sub(1).min(10);
    BACKOFF_MAX.min(BACKOFF_MIN * (1 << doublings))
}

fn decode(payload: &[u8], room: OwnedSemaphorePermit) -> Result<Received, String> {
    match ElectionMessage::decode(payload) {
        Ok(message) => Ok(Received::new(message, room)),
        Err(error) => Err(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_back_off_to_one_per_second() {
        let waits: Vec<_> = (1..=7).map(|failures| backoff(failures).as_millis()).collect();
        assert_eq!(waits, [50, 100, 200, 400, 800, 1000, 1000]);
        assert_eq!(backoff(u32::MAX), BACKOFF_MAX);
    }
}
