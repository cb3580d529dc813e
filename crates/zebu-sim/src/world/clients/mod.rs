//! Simulated clients. They create sessions, write, read, set watches, lose their connections, reconnect to other
//! servers and fall silent.

mod replies;

use std::collections::VecDeque;

use zebu_node::PendingConnect;
use zebu_proto::client::keeper::Features;
use zebu_proto::client::{MultiOp, RequestHeader};
use zebu_proto::jute::{Reader, Write as _};
use zebu_proto::{CreateMode, ErrorCode, OpCode, SessionId, Stat, Xid};

use super::keeper::Modelled;
pub(super) use super::requests::Request;
use super::requests::{PRIVATE, What, create};
use super::sockets::ToServer;
use super::*;

/// How often a client checks for work, in virtual milliseconds.
const LOOK_MS: u64 = 100;
/// Maximum number of unanswered requests per client.
const WAITING_MAX: usize = 6;
/// Nodes that all clients read and write.
const SHARED: [&str; 4] = ["/k0", "/k1", "/k2", "/k3"];
/// The parent of the sequential nodes.
pub(super) const QUEUE: &str = "/q";
/// Maximum time that a healthy ensemble may take to reply to a connected client.
const ANSWER_MS_MAX: u64 = 1500;

/// A client.
pub(super) struct Client {
    /// Whether the client sends random requests.
    pub(super) acts_alone: bool,
    pub(super) habits: Vec<Habit>,
    /// Whether the client reads as soon as it is connected and no longer silent.
    pub(super) reads_next: bool,
    /// Whether the client has sent a login on this connection.
    pub(super) is_logged_in: bool,
    /// The newest epoch in which a server has accepted a connection of the client.
    newest_epoch: Option<Epoch>,
    /// Number of times that the client has connected to a server.
    pub(super) attempts: u64,
    /// The server that this client is pinned to, or `None` if it may connect to any server.
    home: Option<usize>,
    /// The server of the last attempt to connect.
    tried: Option<usize>,
    pub(super) session: SessionId,
    password: Vec<u8>,
    pub(super) timeout_ms: i32,
    /// Whether this connection is in read-only mode.
    is_read_only: bool,
    /// The zxid of the latest state that the client has seen.
    seen: Zxid,
    next_xid: i32,
    pub(super) state: State,
    waiting: VecDeque<Asked>,
    /// Payloads of unanswered writes from earlier connections. Cleared when the client gets a reply on its new
    /// connection.
    uncertain: Vec<Vec<u8>>,
    /// The same payloads, until the client has synced or written on a new connection.
    pub(super) given_up: Vec<Vec<u8>>,
    /// The watches set on this connection. Maps each path to the zxid at which its watch was set.
    watches: BTreeMap<String, Zxid>,
    /// The paths in `watches` whose watch is set again by each event.
    persistent: BTreeSet<String>,
    /// The extensions that this connection was offered.
    pub(super) features: Features,
    /// The connections that the client has left since its last sync or write.
    pub(super) left: Vec<ConnId>,
    pub(super) sent_at: u64,
    received_at: u64,
    /// The client keeps its session but sends nothing until this time.
    pub(super) silent_until: u64,
    /// Nodes that the client has created, or tried to create.
    own: Vec<String>,
    /// The times at which recently answered requests were sent.
    pub(super) answered: VecDeque<u64>,
    /// Xids and error codes of the answered requests, for scripted scenarios to check.
    pub(super) results: Vec<(Xid, i32)>,
}

/// The state of a client's connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Away,
    /// The client is waiting for its handshake response. Holds the connection and the time the handshake started.
    Connecting(ConnId, u64),
    Open(ConnId),
}

/// An unanswered request.
struct Asked {
    xid: Xid,
    what: What,
    modelled: Option<Modelled>,
    at: u64,
    /// When the request reaches the machine of the server.
    arrives_at: u64,
    is_logged_in: bool,
    /// The last write that had been acknowledged to any client when this request was sent.
    floor: Zxid,
    /// For a request to a server with `linearizableReads`: the latest state that any client had seen by then.
    linearizable_floor: Option<Zxid>,
    /// Whether a sync on this connection promises fresh reads. With linearizable reads, Java leaders ask no quorum.
    trusts_sync: bool,
}

/// Returns whether a client numbers its requests (xids) from the beginning on each new connection, as some client
/// libraries do.
const fn restarts_xids(number: usize) -> bool {
    number % 2 == 1
}

impl Client {
    /// Returns whether the client is waiting for a response to its handshake or to a request.
    pub(super) fn waits(&self) -> bool {
        match self.state {
            State::Away => false,
            State::Connecting(..) => true,
            State::Open(_) => !self.waiting.is_empty(),
        }
    }

    fn is_recipe(&self) -> bool {
        self.habits == [Habit::Latches]
    }

    pub(super) fn forget_session(&mut self) {
        self.session = SessionId::NONE;
        self.password.clear();
        self.seen = Zxid::ZERO;
        self.next_xid = 1;
        self.own.clear();
        self.uncertain.clear();
        self.given_up.clear();
    }
}

impl World {
    /// Adds a client that connects only to server `home`, or to any server if `home` is `None`.
    pub(super) fn add_client(&mut self, home: Option<usize>) -> usize {
        let timeout_ms = match home {
            Some(_) => 60_000,
            None => self.draw_timeout_ms(),
        };
        let number = self.clients.len();
        self.clients.push(Client {
            acts_alone: false,
            habits: Vec::new(),
            reads_next: false,
            is_logged_in: false,
            newest_epoch: None,
            attempts: 0,
            home,
            tried: None,
            session: SessionId::NONE,
            password: Vec::new(),
            timeout_ms,
            is_read_only: false,
            seen: Zxid::ZERO,
            next_xid: 1,
            state: State::Away,
            waiting: VecDeque::new(),
            uncertain: Vec::new(),
            given_up: Vec::new(),
            watches: BTreeMap::new(),
            persistent: BTreeSet::new(),
            features: Features::default(),
            left: Vec::new(),
            sent_at: 0,
            received_at: 0,
            silent_until: 0,
            own: Vec::new(),
            answered: VecDeque::new(),
            results: Vec::new(),
        });
        self.at(LOOK_MS, Event::Client(number));
        number
    }

    /// Adds a client that connects to only one server, and sends no random requests.
    pub(super) fn add_client_at(&mut self, index: usize, timeout_ms: i32) -> usize {
        let number = self.add_client(Some(index));
        self.clients[number].timeout_ms = timeout_ms;
        self.connect_to_any(number);
        number
    }

    /// Moves a client to another server.
    pub(super) fn go(&mut self, number: usize, index: usize) {
        self.hang_up(number);
        let client = &mut self.clients[number];
        client.home = Some(index);
        client.silent_until = self.now;
        self.connect_to_any(number);
    }

    // Client actions.

    /// Picks a random client and makes it send requests, or picks a random server and makes it write a snapshot.
    pub(super) fn request(&mut self) -> Outcome<()> {
        if !self.has_clients {
            return Ok(());
        }
        let most = self.plan.request_ms_max;
        let pause = self.random.between(most / 16, most).max(1);
        self.at(pause, Event::Request);
        // Occasionally make a random server write a snapshot, even if it is not serving clients. This tests snapshots
        // taken during an election, which may contain transactions that will never be committed.
        if self.random.once_in(40) {
            let index = usize::try_from(self.random.below(self.servers.len() as u64)).unwrap_or(0);
            let server = &self.servers[index];
            if server.paused_until <= self.now && server.process.is_some() {
                return self.take_snapshot(index);
            }
        }
        let number = usize::try_from(self.random.below(self.plan.clients as u64)).unwrap_or(0);
        let Some(client) = self.clients.get(number) else {
            return Ok(());
        };
        if client.silent_until > self.now || client.waiting.len() >= WAITING_MAX {
            return Ok(());
        }
        match client.state {
            State::Away | State::Connecting(..) => {}
            State::Open(_) => self.act_by_chance(number),
        }
        Ok(())
    }

    fn act_by_chance(&mut self, number: usize) {
        match self.plan.mix {
            Some(mix) => self.act_by_habit(number, mix),
            None => self.wander(number),
        }
    }

    /// Usually sends requests. Sometimes reconnects, falls silent or closes the session.
    pub(super) fn wander(&mut self, number: usize) {
        match self.random.below(60) {
            0 => return self.hang_up(number),
            1 | 2 => {
                if let State::Open(conn) = self.clients[number].state
                    && self.plan.has_leader_changes
                {
                    let ms = self.random.below(1000);
                    self.delay_line(conn, ms);
                }
                // Send some requests, break the connection, and reconnect while the requests are still in progress.
                let mut requests = Vec::new();
                self.requests_by_chance(number, &mut requests);
                self.ask(number, requests);
                self.hang_up(number);
                return self.connect_to_any(number);
            }
            3 => {
                // Simulate a client that hangs or loses its network, possibly for long enough that its session expires.
                self.clients[number].silent_until = self.now + self.random.between(500, 12_000);
                return;
            }
            4 => return self.ask(number, vec![Request::close()]),
            _ => {}
        }
        self.ask_by_chance(number);
    }

    pub(super) fn ask_by_chance(&mut self, number: usize) {
        let mut requests = Vec::new();
        for _ in 0..=self.random.below(2) {
            self.requests_by_chance(number, &mut requests);
        }
        self.ask(number, requests);
    }

    /// Sends more writes, if the plan wants some to be in flight at all times.
    fn keep_busy(&mut self, number: usize) {
        let client = &self.clients[number];
        let is_busy = self.plan.has_busy_clients && !self.is_healed && client.silent_until <= self.now;
        let writes = client
            .waiting
            .iter()
            .filter(|asked| matches!(asked.what, What::Write { .. }));
        if is_busy && writes.count() == 0 {
            let set = |path| Request::set(path, &self.random.next().to_be_bytes(), -1);
            let mut requests = Vec::from(["/", SHARED[number % SHARED.len()]].map(set));
            if self.plan.has_prompt_clients {
                requests.pop();
            }
            self.ask(number, requests);
        }
    }

    fn requests_by_chance(&mut self, number: usize, requests: &mut Vec<Request>) {
        if self.plan.has_keeper
            && !self.random.once_in(4)
            && let Some(request) = self.keeper_request(self.clients[number].features)
        {
            return requests.push(request);
        }
        let data = self.random.next().to_be_bytes();
        let shared = SHARED[usize::try_from(self.random.below(4)).unwrap_or(0)];
        self.serial += 1;
        let fresh = format!("/n{number}-{}", self.serial);
        let own = &mut self.clients[number].own;
        match self.random.below(20) {
            0..3 => requests.push(Request::create(&fresh, CreateMode::Persistent, &data)),
            3..6 => requests.push(Request::set(shared, &data, -1)),
            6 => requests.push(Request::set(shared, &data, 3)),
            7 => requests.push(Request::create(shared, CreateMode::Persistent, &data)),
            8..10 => {
                requests.push(Request::create(&fresh, CreateMode::Ephemeral, &data));
                own.push(fresh);
            }
            10 => {
                if self.checker.node_is_absent(QUEUE) {
                    // No two writes have the same data.
                    let other = data.map(|byte| !byte);
                    requests.push(Request::create(QUEUE, CreateMode::Persistent, &other));
                }
                let path = format!("{QUEUE}/s-");
                let mode = if self.random.once_in(2) {
                    CreateMode::PersistentSequential
                } else {
                    CreateMode::EphemeralSequential
                };
                requests.push(Request::create(&path, mode, &data));
            }
            11 => {
                if let Some(path) = own.pop() {
                    requests.push(Request::delete(&path));
                }
            }
            12 => {
                // The expected version is random and usually wrong, so the multi usually fails.
                let version = i32::try_from(self.random.below(3)).unwrap_or(0) - 1;
                requests.push(Request::multi(vec![
                    MultiOp::Create(create(&fresh, CreateMode::Ephemeral, &data)),
                    MultiOp::SetData {
                        path: shared.into(),
                        data: Some(&data),
                        version,
                    },
                    MultiOp::Check {
                        path: shared.into(),
                        version: -1,
                    },
                ]));
            }
            13..16 => {
                requests.push(Request::sync());
                requests.push(Request::get(shared, false, true));
            }
            16..18 => requests.push(Request::get(shared, self.random.once_in(2), false)),
            18 if self.plan.has_leader_changes || self.plan.is_swarm && self.random.once_in(2) => {
                requests.push(Request::watch(shared))
            }
            18 => requests.push(Request::exists(shared, true)),
            _ => requests.push(Request::children(QUEUE)),
        }
    }

    /// Sends several requests from one client in a single batch.
    pub(super) fn ask(&mut self, number: usize, requests: Vec<Request>) {
        let floor = self.checker.last_acknowledged();
        let seen = self.clients.iter().map(|client| client.seen).fold(floor, Zxid::max);
        let now = self.now;
        let has_zebu_leader = self.has_zebu_leader(self.source_of(number).epoch);
        let client = &mut self.clients[number];
        let State::Open(conn) = client.state else { return };
        let earlier = client.waiting.len();
        let has_gate = self.lines.get(&conn).is_some_and(|line| line.socket.has_gate());
        let mut frames = Vec::new();
        for Request {
            op,
            body,
            what,
            modelled,
        } in requests
        {
            let xid = if op == OpCode::Ping {
                Xid::PING
            } else {
                client.next_xid += 1;
                Xid(client.next_xid - 1)
            };
            frames.length(RequestHeader::BYTES + body.len());
            RequestHeader { xid, op: op.code() }.encode(&mut frames);
            frames.extend_from_slice(&body);
            if let What::Write { data: Some(data), .. } = &what {
                self.checker.write_sent(data.clone());
            }
            if op == OpCode::CloseSession {
                self.checker.close_sent(client.session);
            }
            client.waiting.push_back(Asked {
                xid,
                what,
                modelled,
                at: now,
                arrives_at: now,
                is_logged_in: client.is_logged_in,
                floor,
                linearizable_floor: has_gate.then_some(seen),
                trusts_sync: has_gate || has_zebu_leader || !self.plan.has_linearizable_reads,
            });
        }
        client.sent_at = now;
        self.send_to_server(conn, ToServer::Frames(frames));
        let arrives_at = self.lines.get(&conn).map_or(now, Line::last_arrival);
        for asked in self.clients[number].waiting.range_mut(earlier..) {
            asked.arrives_at = arrives_at;
        }
    }

    /// Returns where the server of a client has its state from.
    fn source_of(&self, number: usize) -> Source {
        let State::Open(conn) = self.clients[number].state else {
            return Source::default();
        };
        self.lines.get(&conn).map(|line| line.source).unwrap_or_default()
    }

    /// Closes or breaks a client's connection. The client never learns the results of its unanswered requests.
    pub(super) fn hang_up(&mut self, number: usize) {
        let client = &mut self.clients[number];
        if let State::Open(conn) | State::Connecting(conn, _) = client.state {
            self.send_to_server(conn, ToServer::Gone);
        }
        self.cut_off(number);
    }

    pub(super) fn cut_off(&mut self, number: usize) {
        let client = &mut self.clients[number];
        if let State::Open(conn) = client.state {
            client.left.push(conn);
        }
        client.state = State::Away;
        let unanswered = client.waiting.drain(..).filter_map(|asked| match asked.what {
            What::Write { data, .. } => data,
            _ => None,
        });
        let unanswered: Vec<_> = unanswered.collect();
        client.given_up.extend_from_slice(&unanswered);
        client.uncertain.extend(unanswered);
        client.watches.clear();
        client.is_logged_in = false;
        client.persistent.clear();
        client.features = Features::default();
    }

    /// Lets a client reconnect, send a ping or abandon its connection, if any of these is due.
    pub(super) fn client_wakes(&mut self, number: usize) -> Outcome<()> {
        self.at(LOOK_MS, Event::Client(number));
        let (now, steady_since) = (self.now, self.steady_since);
        let client = &mut self.clients[number];
        if client.silent_until > now {
            return Ok(());
        }
        let timeout_ms = u64::try_from(client.timeout_ms).unwrap_or(0);
        match client.state {
            State::Away => self.connect_to_any(number),
            State::Connecting(_, since) => {
                let is_lost = steady_since.is_some_and(|steady| now > since.max(steady) + ANSWER_MS_MAX);
                if is_lost {
                    return Err(self.violation(format!("client {number} is never let in (I9)")));
                }
                // The Java client divides its timeout among the servers.
                let is_hasty = client.is_recipe() && steady_since.is_none();
                if now > since + timeout_ms / if is_hasty { self.servers.len() as u64 } else { 1 } {
                    self.hang_up(number);
                }
            }
            State::Open(_) => {
                let oldest = client.waiting.front().map(|asked| asked.at);
                let is_lost = |at: u64| steady_since.is_some_and(|steady| now > at.max(steady) + ANSWER_MS_MAX);
                if oldest.is_some_and(is_lost) {
                    return Err(self.violation(format!("a request of client {number} is never answered (I9)")));
                }
                let received_at = client.received_at.max(client.silent_until);
                // Drop an unresponsive connection, but only until the ensemble has recovered from the injected faults.
                // After that, a missing reply is a server bug, and reconnecting would hide it.
                if oldest.is_some() && now > received_at + timeout_ms * 2 / 3 && steady_since.is_none() {
                    self.hang_up(number);
                    return Ok(());
                }
                self.poll(number);
                if now > self.clients[number].sent_at + timeout_ms / 3 {
                    self.ask(number, vec![Request::ping()]);
                }
            }
        }
        Ok(())
    }

    pub(super) fn connect_to_any(&mut self, number: usize) {
        // Once the faults have ended, clients connect only to ensemble members.
        let is_known = |index: &usize| !self.is_healed || self.is_wanted(&self.servers[*index]);
        let known: Vec<usize> = (0..self.servers.len()).filter(is_known).collect();
        let any = usize::try_from(self.random.below(known.len() as u64)).unwrap_or(0);
        let client = &mut self.clients[number];
        let last = client.tried.filter(|_| client.is_recipe());
        let next = last.map_or(any, |last| known.iter().position(|index| *index > last).unwrap_or(0));
        let index = client.home.or(known.get(next).copied()).unwrap_or(0);
        client.tried = Some(index);
        let request = PendingConnect {
            last_zxid_seen: client.seen,
            timeout_ms: client.timeout_ms,
            session: client.session,
            password: client.password.clone(),
            read_only: Some(self.plan.is_read_only),
        };
        if let Some(conn) = self.open_line(number, index, request) {
            let client = &mut self.clients[number];
            client.state = State::Connecting(conn, self.now);
            client.attempts += 1;
            self.trace(index, || format!("client {number} connects"));
        }
    }
}
