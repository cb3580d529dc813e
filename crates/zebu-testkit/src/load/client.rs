//! A test client. It has at most one session at a time, moves it between servers, and records every request.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use crate::client::{Event, Op, Session, Ticket, code, is_hang, is_nonsense};
use crate::history::{Outcome, Record, Request};
use crate::random::Random;

/// Delay after a failed connection attempt.
const BEFORE_NEXT: Duration = Duration::from_millis(30);
/// The xid used in setWatches replies.
const SET_WATCHES_XID: i32 = -8;
/// The outcome of a write on full disks. The connection stays usable.
const NO_ROOM: Outcome = Outcome::Rejected {
    code: code::NOT_READ_ONLY,
};
/// Maximum number of watches per client. More watches would slow down each reconnect without testing anything new.
const WATCHES_MAX: usize = 20;

/// The node that contains the server list.
pub const CONFIG: &str = "/zookeeper/config";

/// Settings that control a client's behaviour.
#[derive(Clone, Copy, Debug)]
pub struct Habits {
    /// Requested session timeout in milliseconds.
    pub session_ms: i32,
    /// How long a session must stay alive after the client sends a request that gets a reply, in milliseconds. An
    /// earlier expiry is a violation. Use 0 to disable this check, for example if a fault may cut the client off for a
    /// whole session timeout.
    pub lives_ms: u64,
    /// How long the client waits for a reply before giving up on the server.
    pub patience: Duration,
    /// Whether a request that times out counts as a violation. The `patience` field sets the timeout.
    pub must_answer: bool,
    /// Maximum pause between the client's steps.
    pub think: Duration,
    /// Maximum number of random requests that the client pipelines. Even with a value of 1, the client still pipelines
    /// a few fixed sequences, such as a `sync` followed by a read.
    pub in_flight: u64,
    /// Maximum number of padding bytes that the client appends to the node data it writes.
    pub filling: u64,
    /// Whether the client sometimes closes its connection and moves to another server.
    pub moves: bool,
    /// Whether the client sometimes closes its session or lets it expire.
    pub ends: bool,
    /// Whether the client connects only to the servers listed in the [`CONFIG`] node, rereading the list whenever it
    /// changes.
    pub follows: bool,
    /// Whether a quorum may lack disk space. Writes other than deletes may then be refused, and must have no effect.
    pub meets_full_disks: bool,
}

impl Habits {
    /// Settings for a client that has a short session timeout, often moves between servers, and often ends its session.
    /// The timeout is short enough that a fault makes some sessions expire, but not all.
    pub const RESTLESS: Self = Self {
        session_ms: 4000,
        lives_ms: 0,
        // Wait one third of the session timeout for a reply, as ZooKeeper's own clients do.
        patience: Duration::from_millis(1300),
        must_answer: false,
        think: Duration::from_millis(15),
        in_flight: 1,
        filling: 0,
        moves: true,
        ends: true,
        follows: false,
        meets_full_disks: false,
    };

    /// Settings for sessions that survive every election and stay connected to one server for as long as possible.
    pub const STEADY: Self = Self {
        session_ms: 60_000,
        lives_ms: 30_000,
        patience: Duration::from_secs(5),
        must_answer: false,
        think: Duration::from_millis(8),
        in_flight: 1,
        filling: 0,
        moves: false,
        ends: false,
        follows: false,
        meets_full_disks: false,
    };
}

/// State shared by all clients in a test run.
#[derive(Debug)]
pub struct Shared {
    /// When the test run started. Timestamps in records are relative to this instant.
    pub start: Instant,
    /// Number of answered requests.
    pub answered: AtomicU64,
    /// Tells the clients to stop.
    pub stop: AtomicBool,
    /// Version of the ensemble configuration that each client last read, keyed by client id. Includes only clients that
    /// watch the configuration for changes.
    pub lists: Mutex<BTreeMap<u32, i64>>,
}

impl Shared {
    /// Creates the shared state for a test run that starts now.
    pub fn begin() -> Self {
        Self {
            start: Instant::now(),
            answered: AtomicU64::new(0),
            stop: AtomicBool::new(false),
            lists: Mutex::new(BTreeMap::new()),
        }
    }

    /// Returns the time since the test run started, in nanoseconds.
    pub fn now_ns(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    /// Returns whether the clients should stop.
    pub fn is_over(&self) -> bool {
        self.stop.load(Ordering::Acquire)
    }
}

/// A test client. It manages its own session and watches, and records its requests and their outcomes.
#[derive(Debug)]
pub struct Client {
    id: u32,
    shared: Arc<Shared>,
    habits: Habits,
    servers: Vec<(u8, SocketAddr)>,
    /// Generator for the client's random choices.
    pub random: Random,
    connection: Option<Connection>,
    connections: u32,
    held: Option<Held>,
    values: u32,
    /// Nodes whose data the session watches.
    data_watches: BTreeSet<String>,
    /// Nodes whose child lists the session watches.
    child_watches: BTreeSet<String>,
    records: Vec<Record>,
    tally: Tally,
}

/// The sessions that a client lost or abandoned, and the protocol violations that it observed.
#[derive(Clone, Debug, Default)]
pub struct Tally {
    /// Number of sessions that servers reported as expired.
    pub expired: u32,
    /// Sessions that the client left to expire instead of closing them, each with the time it was abandoned.
    pub abandoned: Vec<(Ticket, Instant)>,
    /// Descriptions of protocol violations: an undecodable reply, a reply to the wrong request, or the loss of a
    /// session that should still exist.
    pub complaints: Vec<String>,
}

#[derive(Debug)]
struct Connection {
    session: Session,
    server: u8,
    number: u32,
}

/// A session, which may currently be disconnected.
#[derive(Clone, Copy, Debug)]
struct Held {
    ticket: Ticket,
    zxid_seen: i64,
    /// Send time of the last answered request.
    heard: Instant,
    /// Whether the session is known to be global, because it has created an ephemeral node. Until then, it may be a
    /// local session, which exists on only one server.
    is_global: bool,
    /// Whether the client has sent a request to close the session but received no reply.
    is_closing: bool,
}

impl Client {
    /// Creates a client for these servers. Does not connect it.
    pub fn new(id: u32, shared: &Arc<Shared>, servers: &[(u8, SocketAddr)], habits: Habits, random: Random) -> Self {
        Self {
            id,
            shared: Arc::clone(shared),
            habits,
            servers: servers.to_vec(),
            random,
            connection: None,
            connections: 0,
            held: None,
            values: 0,
            data_watches: BTreeSet::new(),
            child_watches: BTreeSet::new(),
            records: Vec::new(),
            tally: Tally::default(),
        }
    }

    /// Returns the client's settings.
    pub fn habits(&self) -> &Habits {
        &self.habits
    }

    /// Returns a node name that is unique within the test run.
    pub fn name(&mut self) -> String {
        self.values += 1;
        format!("{}-{}", self.id, self.values)
    }

    /// Returns node data that is unique within the test run.
    pub fn value(&mut self) -> String {
        let name = self.name();
        match self.habits.filling {
            0 => name,
            most => format!("{name}+{}", self.random.below(most)),
        }
    }

    /// Returns whether this client created the node named `name`.
    pub fn made(&self, name: &str) -> bool {
        name.split('-').next() == Some(&self.id.to_string())
    }

    /// Returns the session id, if there is a session.
    pub fn session(&self) -> Option<i64> {
        self.held.map(|held| held.ticket.id)
    }

    /// Returns whether the clients should stop.
    pub fn is_over(&self) -> bool {
        self.shared.is_over()
    }

    /// Replaces the server list. Disconnects if the current server is not in the new list.
    pub fn set_servers(&mut self, servers: Vec<(u8, SocketAddr)>) {
        let present = self.connection.as_ref().map(|connection| connection.server);
        if !servers.iter().any(|(server, _)| Some(*server) == present) {
            self.connection = None;
        }
        self.servers = servers;
    }

    /// Returns whether the client has a watch on the ensemble's configuration node, which lists the servers.
    pub fn watches_list(&self) -> bool {
        self.data_watches.contains(CONFIG)
    }

    /// Replaces the client's server list with the one in `text`, an ensemble configuration. Records a violation if the
    /// new list is empty, or older than the last one that this client saw.
    pub fn follow(&mut self, text: &str) {
        let address = |line: &str| {
            let (server, rest) = line.strip_prefix("server.")?.split_once('=')?;
            Some((server.parse().ok()?, rest.rsplit(';').next()?.parse().ok()?))
        };
        let version = text.lines().find_map(|line| line.strip_prefix("version="));
        let version = version.and_then(|version| i64::from_str_radix(version, 16).ok());
        self.set_servers(text.lines().filter_map(address).collect());
        let mut lists = self.shared.lists.lock().unwrap_or_else(PoisonError::into_inner);
        let last = lists.insert(self.id, version.unwrap_or(-1));
        if last > version || self.servers.is_empty() {
            let complaint = format!("client {} had read the list {last:x?} and then reads {text}", self.id);
            self.tally.complaints.push(complaint);
        }
    }

    /// Connects to a random server unless already connected, and resumes the session if it still exists. Retries until
    /// it succeeds. Returns `false` if the test run ends first.
    pub fn connect(&mut self) -> bool {
        while self.connection.is_none() {
            if self.is_over() {
                return false;
            }
            if self.connect_once().is_err() {
                thread::sleep(BEFORE_NEXT);
            }
        }
        true
    }

    /// Like [`Client::connect`], but tries only once.
    ///
    /// # Errors
    /// Same as [`Client::connect_to`].
    pub fn connect_once(&mut self) -> Result<(), String> {
        if self.connection.is_some() {
            return Ok(());
        }
        let (server, address) = *self.random.pick(&self.servers);
        self.connect_to(server, address)
    }

    /// Makes a single attempt to connect to the given server.
    ///
    /// # Errors
    /// If the server does not reply or closes the connection. The error is a human-readable message.
    pub fn connect_to(&mut self, server: u8, address: SocketAddr) -> Result<(), String> {
        let asked = Instant::now();
        let patience = self.habits.patience;
        let connected = match self.held {
            None => Session::open_within(address, self.habits.session_ms, patience).map(Some),
            Some(held) => Session::renew_within(address, held.ticket, held.zxid_seen, patience),
        };
        let Some(mut session) = connected.map_err(|error| {
            let seen = self.held.map_or(0, |held| held.zxid_seen);
            format!(
                "client {} has seen {seen:#x} and cannot connect to {address}: {error}",
                self.id
            )
        })?
        else {
            self.expire();
            return Ok(());
        };
        let held = self.held.get_or_insert(Held {
            ticket: session.ticket(),
            zxid_seen: 0,
            heard: asked,
            is_global: false,
            is_closing: false,
        });
        held.heard = asked;
        if !self.data_watches.is_empty() || !self.child_watches.is_empty() {
            session.queue(&Op::SetWatches {
                zxid: held.zxid_seen,
                data: self.data_watches.iter().cloned().collect(),
                children: self.child_watches.iter().cloned().collect(),
            });
        }
        self.connections += 1;
        self.connection = Some(Connection {
            session,
            server,
            number: self.connections,
        });
        Ok(())
    }

    /// Handles a server's report that the session has expired. Records a violation if the expiry is premature.
    fn expire(&mut self) {
        let Some(held) = self.held else { return };
        let silent = held.heard.elapsed();
        let lives = Duration::from_millis(self.habits.lives_ms);
        if held.is_global && !held.is_closing && silent < lives {
            self.tally.complaints.push(format!(
                "session {:#x} of client {} is over {silent:?} after its last answer",
                held.ticket.id, self.id
            ));
        }
        self.tally.expired += 1;
        self.forget();
    }

    /// Discards the session and its watches locally, without closing the session on the server.
    fn forget(&mut self) {
        self.connection = None;
        self.held = None;
        self.data_watches.clear();
        self.child_watches.clear();
    }

    /// Closes the connection but keeps the session.
    pub fn hang_up(&mut self) {
        self.connection = None;
    }

    /// Closes the connection and lets the session expire.
    pub fn abandon(&mut self) {
        let ticket = self.held.map(|held| (held.ticket, Instant::now()));
        self.tally.abandoned.extend(ticket);
        self.forget();
    }

    /// Pipelines the requests and returns their outcomes in order. Returns an empty list if the test run ends before
    /// they are sent.
    pub fn call(&mut self, requests: &[Request]) -> Vec<Outcome> {
        if !self.connect() {
            return Vec::new();
        }
        let (Some(mut connection), Some(mut held)) = (self.connection.take(), self.held) else {
            return Vec::new();
        };
        let sent = Instant::now();
        let sent_ns = self.shared.now_ns();
        let mut sendings = Vec::new();
        let mut watched = BTreeSet::new();
        for request in requests {
            let watch = self.choose_watch(request) && watched.insert(request.clone());
            let op = match (request, watch) {
                (Request::Get(path), true) => Op::GetAndWatch(path.clone()),
                (Request::Children(path), true) => Op::ChildrenAndWatch(path.clone()),
                _ => request.op(),
            };
            let xid = connection.session.queue(&op);
            sendings.push((request, op, xid, watch));
        }
        // Even if the write fails, the first few requests may have reached the server. Ignore the error and try to read
        // their replies.
        let _ = connection.session.flush();
        let mut broken = false;
        let mut outcomes = Vec::new();
        for (request, op, xid, watch) in sendings {
            let mut events = Vec::new();
            let mut outcome = Outcome::Unknown;
            if !broken {
                outcome = self
                    .receive(&mut connection, &op, xid, &mut events)
                    .unwrap_or_else(|text| {
                        self.complain(held.ticket.id, connection.server, &text);
                        Outcome::Unknown
                    });
            }
            // Drop the connection if the outcome is unknown or the server rejected the request. After that, further
            // replies may never arrive, or may be impossible to match to their requests.
            broken |= matches!(outcome, Outcome::Unknown | Outcome::Rejected { .. }) && outcome != NO_ROOM;
            if let Some(zxid) = outcome.zxid() {
                held.zxid_seen = held.zxid_seen.max(zxid);
                held.heard = sent;
                held.is_global |= outcome.is_done() && makes_ephemeral(request);
                self.shared.answered.fetch_add(1, Ordering::AcqRel);
            }
            if watch && outcome.is_done() {
                self.watch(request);
            }
            held.is_closing |= *request == Request::Close;
            outcomes.push(outcome.clone());
            // Leave a close request out of the history if the session may still be local (known to only one server).
            // The checker expects a close to create a transaction, but closing a local session does not.
            if *request == Request::Close && !held.is_global {
                continue;
            }
            self.records.push(Record {
                client: self.id,
                connection: connection.number,
                session: held.ticket.id,
                lives_ms: self.habits.lives_ms,
                server: connection.server,
                sent_ns,
                returned_ns: self.shared.now_ns(),
                request: request.clone(),
                watch,
                events,
                outcome,
            });
        }
        self.held = Some(held);
        if !broken && held.is_closing {
            self.forget();
        } else if !broken {
            self.connection = Some(connection);
        }
        outcomes
    }

    /// Receives the reply to the oldest outstanding request, and returns the outcome. Adds watch events that arrive
    /// before the reply to `events`.
    ///
    /// # Errors
    /// If the next message is not a reply to this request. The error is a human-readable message.
    fn receive(
        &mut self,
        connection: &mut Connection,
        op: &Op,
        xid: i32,
        events: &mut Vec<Event>,
    ) -> Result<Outcome, String> {
        loop {
            let reply = match connection.session.receive() {
                Ok(reply) => reply,
                Err(error) if is_nonsense(&error) || self.habits.must_answer && is_hang(&error) => {
                    return Err(format!("{error}, in place of the answer to {op:?}"));
                }
                Err(_) => return Ok(Outcome::Unknown),
            };
            if let Some(event) = Event::of(&reply).map_err(|error| error.to_string())? {
                self.unwatch(&event);
                events.push(event);
            } else if reply.xid == xid {
                let needs_room = matches!(
                    op,
                    Op::Create { .. } | Op::Set { .. } | Op::SetAcl { .. } | Op::Multi(_)
                );
                if reply.err == code::NOT_READ_ONLY && needs_room && self.habits.meets_full_disks {
                    return Ok(NO_ROOM);
                }
                return Outcome::of(op, &reply).map_err(|error| format!("{error}: the answer to {op:?}"));
            } else if reply.xid != SET_WATCHES_XID {
                return Err(format!(
                    "request {} is answered in place of {xid}, which is {op:?}",
                    reply.xid
                ));
            }
        }
    }

    fn complain(&mut self, session: i64, server: u8, text: &str) {
        let seconds = self.shared.start.elapsed().as_secs_f64();
        self.tally.complaints.push(format!(
            "{seconds:.6} client {} session {session:#x} server {server}: {text}",
            self.id
        ));
    }

    /// Decides whether a read should also set a watch. Reads of the configuration node always set one, and other reads
    /// do so at random. A watch that the client already has is never set again.
    fn choose_watch(&mut self, request: &Request) -> bool {
        let count = self.data_watches.len() + self.child_watches.len();
        let is_free = match request {
            Request::Get(path) => !self.data_watches.contains(path),
            Request::Children(path) => !self.child_watches.contains(path),
            _ => false,
        };
        is_free && (count < WATCHES_MAX && self.random.once_in(4) || request.path() == Some(CONFIG))
    }

    fn watch(&mut self, request: &Request) {
        match request {
            Request::Get(path) => self.data_watches.insert(path.clone()),
            Request::Children(path) => self.child_watches.insert(path.clone()),
            _ => false,
        };
    }

    fn unwatch(&mut self, event: &Event) {
        if event.kind != Event::CHILDREN {
            self.data_watches.remove(&event.path);
        }
        if event.kind != Event::DATA {
            self.child_watches.remove(&event.path);
        }
    }

    /// Closes the session, if there is one. Retries until `deadline`. If the session is still open then, it expires
    /// later.
    pub fn close(&mut self, deadline: Instant) {
        while self.held.is_some() && Instant::now() < deadline {
            for (server, address) in self.servers.clone() {
                if self.connection.is_none() && self.held.is_some() {
                    // Ignore a failed connection attempt, because the next attempt may reach a server that accepts the
                    // client.
                    let _ = self.connect_to(server, address);
                }
            }
            if self.connection.is_none() {
                thread::sleep(BEFORE_NEXT);
                continue;
            }
            self.call(&[Request::Close]);
        }
    }

    /// Returns the requests and outcomes that the client has recorded since the last call.
    pub fn take_records(&mut self) -> Vec<Record> {
        std::mem::take(&mut self.records)
    }

    /// Returns the lost sessions and protocol violations observed since the last call.
    pub fn take_tally(&mut self) -> Tally {
        std::mem::take(&mut self.tally)
    }
}

fn makes_ephemeral(request: &Request) -> bool {
    let is_ephemeral = |part: &Request| matches!(part, Request::Create { mode, .. } if mode.is_ephemeral());
    request.parts().iter().any(is_ephemeral)
}
