//! Simulated clients. They create sessions, write, read, set watches, lose their connections, reconnect to other
//! servers and fall silent.

use std::collections::VecDeque;

use zebu_node::PendingConnect;
use zebu_proto::client::keeper::Features;
use zebu_proto::client::{ConnectResponse, MultiOp, ReplyHeader, RequestHeader, WatchedEvent};
use zebu_proto::jute::{Reader, Write as _};
use zebu_proto::{CreateMode, ErrorCode, OpCode, SessionId, Stat, Xid};

use super::keeper::Modelled;
pub(super) use super::requests::Request;
use super::requests::{PRIVATE, What, create};
use super::sockets::ToServer;
use super::*;
use crate::checker::{Answer, Given};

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
/// Maximum time for a learner to report a client's activity to the leader when there are no faults.
const HEARSAY_MS: u64 = 1000;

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
        let has_current_leader = self.has_current_leader(self.source_of(number).epoch);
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
                trusts_sync: has_gate || has_current_leader || !self.plan.has_linearizable_reads,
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
                if now > since + timeout_ms {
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
        let any = known.get(any).copied().unwrap_or(0);
        let client = &self.clients[number];
        let request = PendingConnect {
            last_zxid_seen: client.seen,
            timeout_ms: client.timeout_ms,
            session: client.session,
            password: client.password.clone(),
            read_only: Some(self.plan.is_read_only),
        };
        let index = client.home.unwrap_or(any);
        if let Some(conn) = self.open_line(number, index, request) {
            let client = &mut self.clients[number];
            client.state = State::Connecting(conn, self.now);
            client.attempts += 1;
            self.trace(index, || format!("client {number} connects"));
        }
    }

    // Output from servers to clients.

    /// Handles output from a server to a client.
    pub(super) fn server_sends(&mut self, conn: ConnId, epoch: Option<Epoch>, to_client: ToClient) -> Outcome<()> {
        let Some(line) = self.lines.get(&conn) else {
            return Ok(());
        };
        let (number, index) = (line.client, line.server.server);
        let client = &mut self.clients[number];
        let is_its = matches!(client.state, State::Open(open) | State::Connecting(open, _) if open == conn);
        if matches!(to_client, ToClient::Closed) {
            self.lines.remove(&conn);
            if is_its {
                self.cut_off(number);
            }
            return Ok(());
        }
        if !is_its {
            return Ok(());
        }
        let outcome = match to_client {
            ToClient::Established(response) => self.established(number, conn, epoch, &response),
            ToClient::Bytes(bytes) => self.client_receives(number, &bytes, epoch),
            ToClient::Closed => Ok(()),
        };
        self.keep_busy(number);
        outcome.map_err(|what| {
            let sid = self.servers[index].sid;
            self.violation(format!("client {number} at server {sid}: {what}"))
        })
    }

    fn established(
        &mut self,
        number: usize,
        conn: ConnId,
        epoch: Option<Epoch>,
        response: &ConnectResponse,
    ) -> Result<(), String> {
        let now = self.now;
        let client = &mut self.clients[number];
        let State::Connecting(_, since) = client.state else {
            return Err("a handshake is answered twice".to_owned());
        };
        if client.session != SessionId::NONE && client.session != response.session {
            return Err(format!(
                "its session was {} and is {}",
                client.session, response.session
            ));
        }
        let is_new = client.session == SessionId::NONE;
        client.is_read_only = response.read_only == Some(true);
        client.newest_epoch = client.newest_epoch.max(epoch);
        client.session = response.session;
        client.password = response.password.to_vec();
        client.timeout_ms = response.timeout_ms;
        client.state = State::Open(conn);
        if restarts_xids(number) {
            client.next_xid = 1;
        }
        client.received_at = now;
        client.sent_at = now;
        if is_new {
            self.report.sessions += 1;
        } else {
            self.report.renewals += 1;
        }
        let has_local = self.plan.has_local_sessions || self.clients[number].is_read_only;
        self.checker.session_given(&Given {
            session: response.session,
            client: number,
            restarts_xids: restarts_xids(number),
            is_new,
            since,
            java_epoch: epoch.filter(|_| !self.has_current_leader(epoch)),
            may_be_local: has_local,
        })?;
        if self.plan.has_keeper {
            self.ask_for_flags(number);
        }
        self.poll(number);
        if self.clients[number].acts_alone && self.has_clients && self.random.once_in(2) {
            self.act_by_chance(number);
        }
        Ok(())
    }

    fn client_receives(&mut self, number: usize, bytes: &[u8], epoch: Option<Epoch>) -> Result<(), String> {
        self.clients[number].received_at = self.now;
        let mut rest = bytes;
        while let Some((len, after)) = rest.split_first_chunk::<4>() {
            let len = usize::try_from(u32::from_be_bytes(*len)).unwrap_or(usize::MAX);
            let (frame, after) = after.split_at_checked(len).ok_or("half a frame")?;
            rest = after;
            match self.clients[number].state {
                State::Away => return Ok(()),
                State::Connecting(_, since) => self.refused(number, since, frame, epoch)?,
                State::Open(_) => self.client_receives_frame(number, frame)?,
            }
        }
        Ok(())
    }

    /// Handles a server's reply that the client's session has expired.
    fn refused(&mut self, number: usize, since: u64, frame: &[u8], epoch: Option<Epoch>) -> Result<(), String> {
        let response = ConnectResponse::decode(frame).map_err(|error| error.to_string())?;
        if response.session != SessionId::NONE {
            return Err("a session in place of a refusal".to_owned());
        }
        let client = &mut self.clients[number];
        let session = client.session;
        client.forget_session();
        self.report.expirations += 1;
        self.hang_up(number);
        // The server claims that the session has expired. Verify the claim only if the server is in the newest epoch.
        // An old leader may not have noticed yet that it was replaced, and does not know the sessions created since
        // then.
        let newest = self.checker.newest_epoch();
        // Other servers do not know a local session.
        let was_local = self.plan.has_local_sessions && !self.checker.was_open_at(session, since);
        match epoch.filter(|epoch| Some(*epoch) >= newest && !was_local) {
            Some(epoch) => self.checker.session_refused(session, epoch),
            None => Ok(()),
        }
    }

    fn client_receives_frame(&mut self, number: usize, frame: &[u8]) -> Result<(), String> {
        let mut reader = Reader::new(frame);
        let broken = |error: zebu_proto::jute::DecodeError| format!("a reply cannot be read: {error}");
        let header = ReplyHeader::decode(&mut reader).map_err(broken)?;
        if header.xid == Xid::NOTIFICATION {
            let event = WatchedEvent::decode(&mut reader).map_err(broken)?;
            let client = &mut self.clients[number];
            self.report.events += 1;
            if client.is_read_only {
                return Ok(());
            }
            let since = client.watches.remove(event.path);
            let since = since.ok_or_else(|| format!("{event:?} without a watch"))?;
            if client.persistent.contains(event.path) {
                client.watches.insert(event.path.to_owned(), header.zxid);
            }
            return self.checker.event(event.path, since, header.zxid);
        }
        let client = &mut self.clients[number];
        let asked = client.waiting.pop_front().ok_or("a reply to nothing")?;
        if asked.xid != header.xid {
            return Err(format!("a reply to {} before that to {}", header.xid.0, asked.xid.0));
        }
        client.answered.push_back(asked.at);
        if client.answered.len() > 32 {
            client.answered.pop_front();
        }
        if header.zxid < client.seen && asked.xid != Xid::PING {
            return Err(format!(
                "a reply with the state of {} after one with that of {}",
                header.zxid, client.seen
            ));
        }
        client.seen = client.seen.max(header.zxid);
        client.results.push((asked.xid, header.err));
        let is_read_only = client.is_read_only;
        if !is_read_only {
            self.note_answered(number);
            if header.err == 0 && matches!(asked.what, What::Sync | What::Write { .. }) {
                self.note_moved(number, header.zxid);
            }
        }
        if let Some(modelled) = asked.modelled.as_ref().filter(|_| !is_read_only) {
            for path in self.judge_by_model(number, modelled, header, reader.rest())? {
                self.clients[number].watches.entry(path).or_insert(header.zxid);
            }
        }
        self.judge(number, asked, header, reader, is_read_only)?;
        let client = &self.clients[number];
        if is_read_only {
            return Ok(());
        }
        for (path, since) in &client.watches {
            self.checker.no_event_missed(path, *since, header.zxid)?;
        }
        Ok(())
    }

    /// Records that the unanswered writes of a client's older connections must not take effect from now on (I14).
    fn note_answered(&mut self, number: usize) {
        let epoch = self.source_of(number).epoch;
        let is_replaced_java = !self.has_current_leader(epoch) && epoch < self.clients[number].newest_epoch;
        let client = &mut self.clients[number];
        for data in client.uncertain.drain(..) {
            self.checker
                .read_after(data, client.seen, epoch.filter(|_| is_replaced_java));
        }
    }

    /// Checks whether a reply matches its request.
    fn judge(
        &mut self,
        number: usize,
        asked: Asked,
        header: ReplyHeader,
        mut reader: Reader<'_>,
        is_read_only: bool,
    ) -> Result<(), String> {
        let broken = |error: zebu_proto::jute::DecodeError| format!("a reply cannot be read: {error}");
        let ReplyHeader { zxid, err, .. } = header;
        let session = self.clients[number].session;
        if matches!(asked.what, What::Read { .. } | What::Watch(_) | What::Other)
            && err != ErrorCode::SessionExpired.code()
        {
            self.check_one_holder(session, self.source_of(number), asked.arrives_at)?;
        }
        if let (What::Read { .. } | What::Watch(_) | What::Other, Some(floor)) = (&asked.what, asked.linearizable_floor)
        {
            if zxid < floor {
                return Err(format!(
                    "a read sees the state of {zxid}, and a client had seen {floor} before it began (I20)"
                ));
            }
            self.report.linearizable_reads += 1;
        }
        match asked.what {
            What::Write { .. } if is_read_only && err != 0 => {}
            What::Write { data, .. } if self.room.was_short && err == ErrorCode::NotReadOnly.code() => {
                // Check that the rejected write never takes effect.
                self.write_refused(asked.at, data)?;
            }
            What::Write { data, names_path } => {
                let path = match names_path && err == 0 {
                    true => reader.string("path").map_err(broken)?,
                    false => None,
                };
                let has_other_identities = match asked.is_logged_in {
                    true => err == ErrorCode::InvalidAcl.code(),
                    false => path.as_ref().is_some_and(|path| path.starts_with(PRIVATE)),
                };
                if has_other_identities {
                    return Err("a write is judged by other identities than it was sent with".to_owned());
                }
                let answer = Answer {
                    session,
                    xid: asked.xid,
                    zxid,
                    err,
                    path: path.as_deref(),
                    data: data.as_deref(),
                };
                self.checker.write_answered(&answer)?;
                // Deletes succeed on nearly full disks too.
                if err == 0 && data.is_some() {
                    self.room.written_at = self.room.written_at.max(asked.at);
                }
            }
            What::Close => {
                self.checker
                    .close_answered(session, zxid, self.plan.knows_local_sessions())?;
                self.clients[number].forget_session();
                self.hang_up(number);
            }
            What::Read { .. } if is_read_only => {}
            What::Read {
                path,
                has_data,
                is_watching,
                is_synced,
            } => {
                let found = match err {
                    0 if has_data => {
                        let data = reader.buffer("data").map_err(broken)?.unwrap_or_default().to_vec();
                        Some((Some(data), Stat::decode(&mut reader).map_err(broken)?.mzxid))
                    }
                    0 => Some((None, Stat::decode(&mut reader).map_err(broken)?.mzxid)),
                    err if err == ErrorCode::NoNode.code() => None,
                    err => return Err(format!("a read is refused with {err}")),
                };
                if is_watching && (found.is_some() || !has_data) {
                    self.clients[number].watches.entry(path.clone()).or_insert(zxid);
                }
                self.checker.read_answered(&path, zxid, found.as_ref())?;
                if is_synced && asked.trusts_sync && zxid < asked.floor {
                    return Err(format!(
                        "a read behind a sync sees the state of {zxid}, and {} was acknowledged before it",
                        asked.floor
                    ));
                }
                self.report.synced_reads += u64::from(is_synced);
            }
            What::Watch(path) => {
                let client = &mut self.clients[number];
                client.watches.entry(path.clone()).or_insert(zxid);
                client.persistent.insert(path);
            }
            What::Sync | What::Ping | What::Other => {}
        }
        Ok(())
    }

    /// Checks that the leader did not expire a session too early (invariant I8). The client must have been silent for
    /// the whole session timeout. The check applies only during periods with no injected faults.
    pub(super) fn session_expired(&self, session: SessionId, epoch: Epoch) -> Result<(), String> {
        self.check_disconnected(session, epoch)?;
        let Some(steady) = self.steady_since else { return Ok(()) };
        let Some(client) = self.clients.iter().find(|client| client.session == session) else {
            return Ok(());
        };
        let heard = client.answered.iter().rev().find(|at| **at + HEARSAY_MS <= self.now);
        let timeout_ms = u64::try_from(client.timeout_ms).unwrap_or(0);
        match heard {
            Some(at) if *at >= steady && at + timeout_ms > self.now => Err(format!(
                "session {session} expires after {} ms of {timeout_ms} (I8)",
                self.now - at
            )),
            _ => Ok(()),
        }
    }
}
