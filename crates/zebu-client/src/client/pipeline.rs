//! Keeps many requests in flight. Every command that sends more than a few requests does so through a [`Pipeline`].

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use zebu_proto::SessionId;
use zebu_proto::client::Request;

use super::{Client, accepted, request_timeout};
use crate::ClientError;
use crate::frozen::{self, FrozenTree};
use crate::session::{ConnectionNumber, Packet, Session, Ticket};

/// The window for a server nearby, where all requests in flight wait in the server. Java servers throttle every client at
/// `globalOutstandingLimit`, which is 1,000 by default, and of which a follower in an ensemble of five has 250.
const NEAR: Load = Load {
    requests: 240,
    request_bytes: 256 << 10,
    reply_bytes: 2 << 20,
};
/// The window grows by [`NEAR`] for every 4 ms of the round trip, because the additional requests are on the wire.
const TIME_PER_WINDOW: Duration = Duration::from_millis(4);
const WINDOWS_MAX: usize = 4;
/// What a value of unknown size counts as: the most at first, and less after each smaller one. A Java server holds all replies
/// in its heap until they are read.
const UNKNOWN_VALUE_BYTES_MAX: usize = 1 << 20;
const UNKNOWN_VALUE_BYTES_MIN: usize = 32 << 10;
/// How often one request is sent. A request that is too large for a Java server loses every connection.
const ATTEMPTS_MAX: u32 = 5;

/// What requests in flight take. The size of a reply is an estimate.
#[derive(Clone, Copy, Default)]
struct Load {
    requests: usize,
    request_bytes: usize,
    reply_bytes: usize,
}

/// A request from its push to its pop.
struct Flight<T> {
    tag: T,
    /// `None` if the request needs no server, or is too large.
    packet: Option<Packet>,
    /// `None` until the request is sent, and an error if it cannot be.
    ticket: Option<Result<Ticket, ClientError>>,
    reply_bytes: usize,
    is_unknown_value: bool,
}

impl<T> Flight<T> {
    fn request_bytes(&self) -> usize {
        self.packet.as_ref().map_or(0, Packet::bytes)
    }
}

/// A queue of requests, each with a tag of the caller. Push while there is room, and pop the replies in the same order.
///
/// Requests are written together, and at the latest when a pop would have to wait. The server carries out each one,
/// whatever has become of those before it.
pub struct Pipeline<T> {
    session: Arc<Session>,
    frozen: Option<Arc<dyn FrozenTree>>,
    is_repeating: bool,
    flights: VecDeque<Flight<T>>,
    /// How many of the last flights have been pushed since the last write.
    unsent: usize,
    load: Load,
    windows: usize,
    /// A moving average of the sizes of the replies.
    usual_reply_bytes: usize,
    unknown_value_bytes: usize,
    /// The connection of the requests in flight. Later ones must not overtake them on another.
    connection: Option<ConnectionNumber>,
    /// Why no more is sent until the queue is empty.
    failure: Option<ClientError>,
}

impl<T> Pipeline<T> {
    /// Returns a pipeline that sends no request twice. After a lost connection, each request that was sent ends in doubt,
    /// and each other one with [`ClientError::NotConnected`].
    pub fn new(client: &Client) -> Self {
        Self {
            session: client.session.clone(),
            frozen: client.frozen.clone(),
            is_repeating: false,
            flights: VecDeque::new(),
            unsent: 0,
            load: Load::default(),
            windows: windows(&client.session),
            usual_reply_bytes: 0,
            unknown_value_bytes: UNKNOWN_VALUE_BYTES_MAX,
            connection: None,
            failure: None,
        }
    }

    /// Returns a pipeline for requests that can be repeated safely. It continues on the next connection, for as long as the
    /// session lasts.
    pub(crate) fn repeating(client: &Client) -> Self {
        Self {
            is_repeating: true,
            ..Self::new(client)
        }
    }

    /// Returns whether all requests have been popped.
    pub fn is_empty(&self) -> bool {
        self.flights.is_empty()
    }

    /// Returns whether the window has room for another request, of any size.
    pub fn has_room(&self) -> bool {
        let fits = self.load.requests < NEAR.requests * self.windows
            && self.load.request_bytes < NEAR.request_bytes * self.windows
            && self.load.reply_bytes < NEAR.reply_bytes * self.windows;
        // A frozen tree answers during the push, so its replies would only pile up.
        self.is_empty() || fits && self.failure.is_none() && self.frozen.is_none()
    }

    /// Adds a request.
    pub fn push(&mut self, tag: T, request: &Request<'_>) {
        self.push_expecting(tag, request, None);
    }

    /// Adds a request whose reply probably has this size.
    pub(crate) fn push_expecting(&mut self, tag: T, request: &Request<'_>, reply_bytes: Option<usize>) {
        let (packet, ticket) = match &self.frozen {
            Some(tree) => (None, Some(Ok(Ticket::answered(frozen::answer(&**tree, request))))),
            None => match self.session.pack(request) {
                Ok(packet) => (Some(packet), None),
                Err(error) => (None, Some(Err(error))),
            },
        };
        let unknown = matches!(request, Request::GetData { .. }).then_some(self.unknown_value_bytes);
        let flight = Flight {
            tag,
            packet,
            ticket,
            reply_bytes: reply_bytes.or(unknown).unwrap_or(0).max(self.usual_reply_bytes),
            is_unknown_value: reply_bytes.is_none() && unknown.is_some(),
        };
        self.load.requests += 1;
        self.load.request_bytes += flight.request_bytes();
        self.load.reply_bytes += flight.reply_bytes;
        self.flights.push_back(flight);
        self.unsent += 1;
    }

    /// Waits for the reply to the oldest request. A refusal is an error too.
    pub fn pop(&mut self) -> Option<(T, Result<Vec<u8>, ClientError>)> {
        let mut attempts = 0;
        let reply = loop {
            let reply = self.first_reply()?;
            let Some(error) = reply.as_ref().err().filter(|error| error.may_pass()) else {
                break reply;
            };
            attempts += u32::from(!matches!(error, ClientError::NotConnected(_)));
            if !self.is_repeating || attempts == ATTEMPTS_MAX || self.session.session_id() == SessionId::NONE {
                self.failure.get_or_insert_with(|| error.clone());
                break reply;
            }
            for flight in self.flights.iter_mut().filter(|flight| flight.packet.is_some()) {
                flight.ticket = None;
            }
            (self.unsent, self.connection, self.failure) = (self.flights.len(), None, None);
        };
        let flight = self.flights.pop_front()?;
        self.forget(&flight);
        let bytes = reply.as_ref().map_or(0, Vec::len);
        self.usual_reply_bytes = (7 * self.usual_reply_bytes + bytes) / 8;
        if flight.is_unknown_value {
            self.unknown_value_bytes = (self.unknown_value_bytes / 4).max(bytes).max(UNKNOWN_VALUE_BYTES_MIN);
        }
        Some((flight.tag, reply))
    }

    /// Takes back the requests that have not been sent yet, and returns their tags in order.
    pub fn withdraw(&mut self) -> Vec<T> {
        let unsent = self.flights.split_off(self.flights.len() - self.unsent);
        self.unsent = 0;
        unsent.iter().for_each(|flight| self.forget(flight));
        unsent.into_iter().map(|flight| flight.tag).collect()
    }

    fn forget(&mut self, flight: &Flight<T>) {
        self.load.requests -= 1;
        self.load.request_bytes -= flight.request_bytes();
        self.load.reply_bytes -= flight.reply_bytes;
        if self.flights.is_empty() {
            (self.connection, self.failure) = (None, None);
        }
    }

    fn first_reply(&mut self) -> Option<Result<Vec<u8>, ClientError>> {
        let arrived = (self.flights.front()?.ticket.as_ref()).and_then(|ticket| ticket.as_ref().ok()?.take());
        // While the caller works through replies that have arrived, the server must not run out of requests.
        if arrived.is_none() || 4 * self.unsent >= self.flights.len() {
            self.send();
        }
        let ticket = self.flights.front_mut()?.ticket.take()?;
        let reply = arrived.unwrap_or_else(|| match self.failure {
            // Replies come in order, so the time for the later ones is up too.
            Some(ClientError::Timeout(time)) => (ticket?.take()).unwrap_or(Err(ClientError::Timeout(time))),
            _ => ticket?.wait(request_timeout(&self.session)),
        });
        Some(reply.and_then(accepted))
    }

    fn send(&mut self) {
        let first = self.flights.len() - std::mem::take(&mut self.unsent);
        let packets = Vec::from_iter(self.flights.range(first..).filter_map(|flight| flight.packet.as_ref()));
        if packets.is_empty() {
            return;
        }
        let sent = match &self.failure {
            Some(_) => Err(ClientError::NotConnected(self.session.last_loss())),
            None => self.session.send(&packets, self.connection),
        };
        let flights = self.flights.range_mut(first..).filter(|flight| flight.packet.is_some());
        match sent {
            Ok((connection, tickets)) => {
                (self.connection, self.windows) = (Some(connection), windows(&self.session));
                (flights.zip(tickets)).for_each(|(flight, ticket)| flight.ticket = Some(Ok(ticket)));
            }
            Err(error) => {
                flights.for_each(|flight| flight.ticket = Some(Err(error.clone())));
                self.failure.get_or_insert(error);
            }
        }
    }
}

/// Returns how many times [`NEAR`] fits into the window.
fn windows(session: &Session) -> usize {
    let more = session.round_trip().as_micros() / TIME_PER_WINDOW.as_micros();
    usize::try_from(more + 1).map_or(WINDOWS_MAX, |windows| windows.min(WINDOWS_MAX))
}
