//! The session, and the thread that keeps it alive. The thread connects, sends pings, reconnects, and delivers replies
//! and events.
//!
//! There are two locks, and `writer` is always taken before `state`. A thread holds `writer` while it assigns an xid to
//! a request and writes the request, so requests are sent in the order of their xids. Threads hold `state` only
//! briefly. Event handlers are called without any lock.

mod bare;
mod login;
mod sending;
mod ticket;

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::net::{Shutdown, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use zebu_proto::client::{
    ConnectRequest, ConnectResponse, EventType, ReplyHeader, Request, SetWatches, WatchedEvent, WatcherType,
};
use zebu_proto::jute::{Reader, begin_frame, end_frame};
use zebu_proto::session::{PASSWORD_BYTES, Password};
use zebu_proto::{ErrorCode, SessionId, Xid, Zxid};

use crate::channel::{Channel, Sender};
use crate::error::{ClientError, Loss};
use crate::frame::FrameReader;
use crate::protection::Protection;
use crate::servers::Server;
use crate::watches::{Removed, WatchKind, Watches};
pub use bare::BareSession;
pub(crate) use sending::{ConnectionNumber, Packet};
pub(crate) use ticket::Reply;
pub use ticket::Ticket;
use ticket::{Answer, Inbox};

/// Xid for authentication packets. All ZooKeeper clients use this value.
const XID_AUTH: Xid = Xid(-4);
/// Xid for setWatches requests. All ZooKeeper clients use this value.
const XID_SET_WATCHES: Xid = Xid(-8);
/// Minimum and maximum delay between connection attempts. The delay doubles with each failure.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// A connection that lasts at least this long counts as stable. Losing a stable connection resets the reconnect delay
/// to its minimum.
const STABLE: Duration = Duration::from_secs(1);
/// Maximum and minimum interval between pings. The maximum matches the Java client's. The minimum prevents a busy loop
/// if the server grants an extremely short session timeout.
const PING_INTERVAL_MAX: Duration = Duration::from_secs(10);
const PING_INTERVAL_MIN: Duration = Duration::from_millis(20);
/// Maximum time that [`Session::end`] waits for the session's thread. The thread may be resolving a name, which cannot
/// be interrupted.
const JOIN_WAIT: Duration = Duration::from_millis(500);

/// Client settings.
#[derive(Clone, Debug)]
pub struct ClientConfig {
    /// The servers to connect to. The client tries them in turn, starting with a random one.
    pub servers: Vec<Server>,
    /// Requested session timeout.
    pub timeout: Duration,
    /// Whether to accept a server that has no quorum and serves only reads.
    pub read_only: bool,
    /// Maximum frame size in both directions, in bytes.
    pub frame_bytes_max: usize,
    /// TLS and SASL settings.
    pub protection: Protection,
}

/// Opens a connection in plain text to a server that is not reached by its address.
pub type Dial = Box<dyn Fn() -> std::io::Result<TcpStream> + Send + Sync>;

/// An event that the client reports to the application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The session has changed to this state.
    State(SessionState),
    /// A watch was triggered.
    Watch {
        /// What happened.
        event: EventType,
        /// Full path of the node.
        path: String,
        /// The transaction that triggered the watch. Servers before release 3.9 send −1.
        zxid: Zxid,
    },
    /// A watch was removed at the client's request.
    Removed(Removed, String),
}

/// The state of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionState {
    /// There is no connection. The client keeps trying to connect.
    Connecting,
    /// The server accepts reads and writes.
    Connected,
    /// The server accepts only reads.
    ConnectedReadOnly,
    /// The session has ended and cannot be used again.
    Ended(End),
}

/// Why a session ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The client closed the session.
    Closed,
    /// The server has removed the session, or no server was reachable for longer than the session timeout.
    Expired,
    /// The server rejected the client's credentials on a new connection.
    AuthFailed,
}

impl End {
    /// Returns the error that requests fail with once the session has ended.
    pub const fn error(self) -> ClientError {
        match self {
            Self::Closed => ClientError::Closed,
            Self::Expired => ClientError::SessionExpired,
            Self::AuthFailed => ClientError::AuthFailed,
        }
    }
}

/// A request in flight.
struct Pending {
    xid: Xid,
    /// The value of [`State::requests`] after this request.
    number: u64,
    sent: Instant,
    /// The watch that the server registers if the request succeeds.
    watch: Option<(WatchKind, String)>,
    closes_session: bool,
    answer: Answer,
}

struct State {
    phase: SessionState,
    session: SessionId,
    password: Password,
    /// The session timeout granted by the server or, before the first connection, the one that the client requested.
    timeout: Duration,
    last_zxid: Zxid,
    last_xid: Xid,
    /// How many requests the session has sent.
    requests: u64,
    connection: ConnectionNumber,
    round_trip: Option<Duration>,
    pending: VecDeque<Pending>,
    /// One entry for each authentication packet that is awaiting a reply. The entry is `None` if the packet was resent
    /// after a reconnect, because then no caller is waiting for the reply.
    pending_auth: VecDeque<Option<Answer>>,
    auths: Vec<(String, Vec<u8>)>,
    watches: Watches,
    /// Number of times the client has tried every server without success.
    failed_rounds: u64,
    last_loss: Loss,
    /// Why authentication failed, if the cause was something other than the server rejecting the credentials.
    login_error: Option<String>,
    /// The current connection. Shutting it down interrupts a blocked read or write.
    stream: Option<TcpStream>,
    thread_ended: bool,
}

/// A session. It is shared by the thread that keeps it alive and the threads that send requests.
pub(crate) struct Session {
    config: ClientConfig,
    dial: Option<Dial>,
    on_event: Box<dyn Fn(Event) + Send + Sync>,
    writer: Mutex<Option<Sender>>,
    state: Mutex<State>,
    changed: Condvar,
    inbox: Arc<Inbox>,
}

/// An open connection to a server.
struct Connection {
    stream: Channel,
    frames: FrameReader,
    timeout: Duration,
}

enum AttemptError {
    Lost(Loss),
    Expired,
    AuthFailed,
}

impl From<Loss> for AttemptError {
    fn from(loss: Loss) -> Self {
        Self::Lost(loss)
    }
}

impl Session {
    pub(crate) fn new(config: ClientConfig, on_event: Box<dyn Fn(Event) + Send + Sync>) -> Self {
        let state = State {
            phase: SessionState::Connecting,
            session: SessionId::NONE,
            password: [0; PASSWORD_BYTES],
            timeout: config.timeout,
            last_zxid: Zxid::ZERO,
            last_xid: Xid(0),
            requests: 0,
            connection: ConnectionNumber::default(),
            round_trip: None,
            pending: VecDeque::new(),
            pending_auth: VecDeque::new(),
            auths: Vec::new(),
            watches: Watches::default(),
            failed_rounds: 0,
            last_loss: Loss::Pending,
            login_error: None,
            stream: None,
            thread_ended: false,
        };
        Self {
            config,
            dial: None,
            on_event,
            writer: Mutex::new(None),
            state: Mutex::new(state),
            changed: Condvar::new(),
            inbox: Arc::default(),
        }
    }

    /// Makes the session get its connections from `dial`.
    pub(crate) fn dialing(mut self, dial: Dial) -> Self {
        self.dial = Some(dial);
        self
    }

    /// Makes a session without a thread appear connected to a read-only server.
    pub(crate) fn detached(mut self) -> Self {
        let state = self.state.get_mut();
        (state.phase, state.thread_ended) = (SessionState::ConnectedReadOnly, true);
        self
    }

    pub(crate) fn phase(&self) -> SessionState {
        self.state.lock().phase
    }

    pub(crate) fn session_id(&self) -> SessionId {
        self.state.lock().session
    }

    /// Returns the session timeout granted by the server or, before the first connection, the requested one.
    pub(crate) fn timeout(&self) -> Duration {
        self.state.lock().timeout
    }

    /// Waits until the session has a connection.
    ///
    /// # Errors
    /// If the client has tried all servers without success, or the session has ended.
    pub(crate) fn wait_connected(&self) -> Result<(), ClientError> {
        let mut state = self.state.lock();
        let rounds = state.failed_rounds;
        loop {
            match state.phase {
                SessionState::Connected | SessionState::ConnectedReadOnly => return Ok(()),
                SessionState::Ended(End::AuthFailed) if state.login_error.is_some() => {
                    return Err(ClientError::Login(state.login_error.clone().unwrap_or_default()));
                }
                SessionState::Ended(end) => return Err(end.error()),
                SessionState::Connecting if state.failed_rounds > rounds => {
                    return Err(ClientError::NotConnected(state.last_loss.clone()));
                }
                SessionState::Connecting => self.changed.wait(&mut state),
            }
        }
    }

    /// Returns the shortest time in which the server has answered on this connection, or zero before its first reply.
    pub(crate) fn round_trip(&self) -> Duration {
        self.state.lock().round_trip.unwrap_or_default()
    }

    pub(crate) fn last_loss(&self) -> Loss {
        self.state.lock().last_loss.clone()
    }

    pub(crate) fn has_watches(&self) -> bool {
        !self.state.lock().watches.is_empty()
    }

    /// Stores credentials that the server has accepted. The client sends them again on every later connection.
    pub(crate) fn remember_auth(&self, scheme: &str, auth: &[u8]) {
        let entry = (scheme.to_owned(), auth.to_vec());
        let mut state = self.state.lock();
        if !state.auths.contains(&entry) {
            state.auths.push(entry);
        }
    }

    /// Stops tracking watches that no longer exist on the server, and emits a removal event for each. Returns whether
    /// any watches were removed.
    pub(crate) fn forget_watches(&self, kind: WatcherType, path: &str) -> bool {
        let removed = self.state.lock().watches.remove(kind, path);
        for kind in &removed {
            (self.on_event)(Event::Removed(*kind, path.to_owned()));
        }
        !removed.is_empty()
    }

    /// Drops the connection. The session's thread continues with the next server.
    pub(crate) fn reconnect(&self) {
        if let Some(stream) = &self.state.lock().stream {
            // This fails only if the connection is already lost.
            let _ = stream.shutdown(Shutdown::Both);
        }
    }

    /// Ends the session and closes its connection. Waits up to [`JOIN_WAIT`] for the session's thread.
    pub(crate) fn end(&self, end: End) {
        let mut state = self.state.lock();
        let has_ended = state.end(end);
        self.changed.notify_all();
        drop(state);
        self.inbox.await_up_to(u64::MAX);
        if has_ended {
            (self.on_event)(Event::State(SessionState::Ended(end)));
        }
        let mut state = self.state.lock();
        self.changed
            .wait_while_for(&mut state, |state| !state.thread_ended, JOIN_WAIT);
    }

    /// The main loop of the session's thread. Returns when the session has ended.
    pub(crate) fn run(&self) {
        let mut next_server = fastrand::usize(..self.config.servers.len().max(1));
        let mut last_received = Instant::now();
        let mut pause = PAUSE_MIN;
        while !matches!(self.phase(), SessionState::Ended(_)) {
            match self.connect_to_any(&mut next_server) {
                Ok(mut connection) => {
                    let connected = Instant::now();
                    let loss = self.serve(&mut connection, &mut last_received);
                    self.lost(&connection, &loss);
                    if connected.elapsed() >= STABLE {
                        pause = PAUSE_MIN;
                    }
                }
                Err(AttemptError::Lost(loss)) => {
                    let mut state = self.state.lock();
                    state.failed_rounds += 1;
                    state.last_loss = loss;
                    self.changed.notify_all();
                }
                Err(AttemptError::Expired) => self.finish(End::Expired),
                Err(AttemptError::AuthFailed) => self.finish(End::AuthFailed),
            }
            let mut state = self.state.lock();
            if state.session != SessionId::NONE && last_received.elapsed() > state.timeout {
                drop(state);
                self.finish(End::Expired);
                break;
            }
            self.changed.wait_while_for(
                &mut state,
                |state| !matches!(state.phase, SessionState::Ended(_)),
                pause,
            );
            pause = (pause * 2).min(PAUSE_MAX);
        }
        self.state.lock().thread_ended = true;
        self.changed.notify_all();
    }

    fn finish(&self, end: End) {
        let has_ended = self.state.lock().end(end);
        self.changed.notify_all();
        if has_ended {
            (self.on_event)(Event::State(SessionState::Ended(end)));
        }
    }

    /// Tries every server once, starting with index `next`. Sets `next` to the index at which the next call should
    /// start.
    fn connect_to_any(&self, next: &mut usize) -> Result<Connection, AttemptError> {
        let servers = &self.config.servers;
        let (mut last, mut not_serving) = (Loss::Pending, None);
        for _ in 0..servers.len() {
            let server = &servers[*next % servers.len()];
            *next = (*next + 1) % servers.len();
            match self.connect_to(server) {
                Ok(connection) => return Ok(connection),
                Err(error @ (AttemptError::Expired | AttemptError::AuthFailed)) => return Err(error),
                // A server that is up says more about the ensemble than one that is down.
                Err(AttemptError::Lost(Loss::Closed)) if servers.len() > 1 => {
                    not_serving = Some(Loss::NotServing(server.to_string()));
                }
                Err(AttemptError::Lost(loss)) => last = loss,
            }
            if matches!(self.phase(), SessionState::Ended(_)) {
                break;
            }
        }
        Err(not_serving
            .filter(|_| last.may_pass() || matches!(last, Loss::Pending))
            .unwrap_or(last)
            .into())
    }

    fn connect_to(&self, server: &Server) -> Result<Connection, AttemptError> {
        let (mut connection, response) = self.open(server)?;
        self.establish(&mut connection, &response, |error| Loss::io(server.to_string(), error))?;
        Ok(connection)
    }

    /// Connects, opens or resumes the session, and logs in by SASL.
    fn open(&self, server: &Server) -> Result<(Connection, ConnectResponse), AttemptError> {
        let io = |error| Loss::io(server.to_string(), error);
        // Like the Java client, give each server an equal share of the session timeout to accept the connection.
        let share = self.config.timeout / u32::try_from(self.config.servers.len()).unwrap_or(u32::MAX);
        let share = share.max(Duration::from_millis(1));
        let tls = self.config.protection.tls.as_deref();
        let stream = match &self.dial {
            Some(dial) => dial().and_then(|socket| Channel::over(socket, server, share)),
            None => Channel::open(server, tls, share),
        };
        let stream = stream.map_err(io)?;
        let mut connection = Connection {
            stream,
            frames: FrameReader::new(self.config.frame_bytes_max),
            timeout: share,
        };
        let response = self.shake_hands(&mut connection, io)?;
        if let Some(login) = &self.config.protection.login {
            self.log_in(login, server, &mut connection)?;
        }
        Ok((connection, response))
    }

    /// Sends the connect request and waits for the response.
    fn shake_hands(
        &self,
        connection: &mut Connection,
        io: impl Fn(std::io::Error) -> Loss,
    ) -> Result<ConnectResponse, AttemptError> {
        let mut request = Vec::new();
        let frame = begin_frame(&mut request);
        let state = self.state.lock();
        let renews = state.session != SessionId::NONE;
        ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: state.last_zxid,
            timeout_ms: i32::try_from(self.config.timeout.as_millis()).unwrap_or(i32::MAX),
            session: state.session,
            password: &state.password,
            read_only: Some(self.config.read_only),
        }
        .encode(&mut request);
        drop(state);
        end_frame(&mut request, frame);
        connection.stream.send(&request).map_err(&io)?;
        let frame = connection.frame(io)?;
        let response = ConnectResponse::decode(&frame).map_err(Loss::from)?;
        match (response.timeout_ms > 0, renews) {
            (true, _) => Ok(response),
            (false, true) => Err(AttemptError::Expired),
            (false, false) => Err(Loss::NoSession.into()),
        }
    }

    /// Resends the session's credentials and watches, and then allows requests on the new connection.
    fn establish(
        &self,
        connection: &mut Connection,
        response: &ConnectResponse,
        io: impl Fn(std::io::Error) -> Loss,
    ) -> Result<(), AttemptError> {
        connection.timeout = Duration::from_millis(u64::from(response.timeout_ms.unsigned_abs()));
        let control = connection.stream.socket().map_err(&io)?;
        let mut stream = connection.stream.sender().map_err(&io)?;
        let mut writer = self.writer.lock();
        let mut frames = Vec::new();
        let mut state = self.state.lock();
        for (scheme, auth) in &state.auths {
            let scheme = scheme.into();
            Request::Auth {
                scheme,
                auth: Some(auth),
            }
            .encode_frame(XID_AUTH, &mut frames);
        }
        state.pending_auth = state.auths.iter().map(|_| None).collect();
        let requests: Vec<SetWatches<'_>> = state.watches.to_requests(state.last_zxid);
        for request in requests {
            Request::SetWatches(request).encode_frame(XID_SET_WATCHES, &mut frames);
        }
        drop(state);
        stream.send(&frames).map_err(&io)?;
        let mut state = self.state.lock();
        if matches!(state.phase, SessionState::Ended(_)) {
            return Err(Loss::Closed.into());
        }
        let phase = if response.read_only == Some(true) {
            SessionState::ConnectedReadOnly
        } else {
            SessionState::Connected
        };
        state.phase = phase;
        state.session = response.session;
        state.password = response.password;
        state.timeout = connection.timeout;
        state.stream = Some(control);
        state.connection.0 += 1;
        state.round_trip = None;
        *writer = Some(stream);
        drop(state);
        drop(writer);
        (self.on_event)(Event::State(phase));
        self.changed.notify_all();
        Ok(())
    }

    /// Receives replies and events until the connection is lost. Returns the reason for the loss.
    fn serve(&self, connection: &mut Connection, last_received: &mut Instant) -> Loss {
        let silence_max = (connection.timeout * 2 / 3).max(PING_INTERVAL_MIN * 2);
        let ping_interval = (connection.timeout / 3).clamp(PING_INTERVAL_MIN, PING_INTERVAL_MAX);
        let mut pinged = Instant::now();
        *last_received = pinged;
        loop {
            loop {
                match connection.frames.next_frame() {
                    Ok(Some(frame)) => {
                        if let Err(loss) = self.receive(frame) {
                            return loss;
                        }
                    }
                    Ok(None) => break,
                    Err(loss) => return loss,
                }
            }
            let now = Instant::now();
            let silence = now.duration_since(*last_received);
            if silence >= silence_max {
                return Loss::Silent(silence);
            }
            if now.duration_since(pinged) >= ping_interval {
                if let Err(error) = self.ping() {
                    return Loss::io("the connection", error);
                }
                pinged = now;
            }
            let wait = (silence_max - silence).min(ping_interval.saturating_sub(now.duration_since(pinged)));
            let wait = wait.max(Duration::from_millis(1));
            // Without a request in flight, only events and the answers to pings and logins can come.
            let next = self.state.lock().pending.front().map_or(0, |pending| pending.number);
            if !self.inbox.wait_for_room(next, wait) {
                // The server is not silent. Pings keep the session alive meanwhile.
                *last_received = Instant::now();
                continue;
            }
            let filled = connection
                .stream
                .set_read_timeout(wait)
                .and_then(|()| connection.frames.fill(&mut connection.stream));
            match filled {
                Ok(0) => return Loss::Closed,
                Ok(_) => *last_received = Instant::now(),
                Err(error) if is_pause(error.kind()) => {}
                Err(error) => return Loss::io("the connection", error),
            }
        }
    }

    fn ping(&self) -> std::io::Result<()> {
        // If another thread is writing a request, no ping is needed: the request keeps the session alive too.
        if let Some(mut writer) = self.writer.try_lock()
            && let Some(stream) = writer.as_mut()
        {
            let mut frame = Vec::new();
            Request::Ping.encode_frame(Xid::PING, &mut frame);
            stream.send(&frame)?;
        }
        Ok(())
    }

    /// Handles one frame from the server.
    fn receive(&self, frame: &[u8]) -> Result<(), Loss> {
        let mut reader = Reader::new(frame);
        let header = ReplyHeader::decode(&mut reader)?;
        match header.xid {
            Xid::NOTIFICATION => {
                let WatchedEvent { event, path } = WatchedEvent::decode(&mut reader)?;
                self.state.lock().watches.fired(event, path);
                let path = path.to_owned();
                let zxid = header.zxid;
                (self.on_event)(Event::Watch { event, path, zxid });
                Ok(())
            }
            // Servers never refuse setWatches, so the reply need not be checked.
            Xid::PING | XID_SET_WATCHES => Ok(()),
            XID_AUTH => self.receive_auth(header),
            _ => self.receive_answer(header, reader.rest()),
        }
    }

    fn receive_auth(&self, header: ReplyHeader) -> Result<(), Loss> {
        let mut state = self.state.lock();
        match state.pending_auth.pop_front() {
            None => Err(Loss::UnexpectedReply {
                got: header.xid,
                expected: "not one to credentials".into(),
            }),
            Some(Some(answer)) => {
                // Ignore errors: the send fails only if the caller has stopped waiting for the reply.
                let _ = answer.try_send(Ok(self.inbox.reply(header.err, &[])));
                Ok(())
            }
            Some(None) if header.err == 0 => Ok(()),
            Some(None) => {
                let has_ended = state.end(End::AuthFailed);
                drop(state);
                if has_ended {
                    (self.on_event)(Event::State(SessionState::Ended(End::AuthFailed)));
                }
                Err(Loss::Closed)
            }
        }
    }

    fn receive_answer(&self, header: ReplyHeader, body: &[u8]) -> Result<(), Loss> {
        let mut state = self.state.lock();
        // With `enableEagerACLCheck`, a Java follower refuses a write before it answers the earlier requests.
        let is_early = |pending: &Pending| pending.xid == header.xid;
        let at = (header.err == ErrorCode::NoAuth.code()).then(|| state.pending.iter().position(is_early));
        let pending = match state.pending.remove(at.flatten().unwrap_or(0)) {
            Some(pending) if pending.xid == header.xid => pending,
            other => {
                let expected = other
                    .as_ref()
                    .map_or("none".to_owned(), |pending| pending.xid.0.to_string());
                // The reply does not match the oldest pending request. Put that request back in the queue, so that its
                // caller gets an error when the connection is closed.
                state.pending.extend(other);
                let got = header.xid;
                return Err(Loss::UnexpectedReply { got, expected });
            }
        };
        state.last_zxid = state.last_zxid.max(header.zxid);
        let took = pending.sent.elapsed();
        state.round_trip = Some(state.round_trip.map_or(took, |least| least.min(took)));
        if let Some((kind, path)) = pending.watch {
            match kind {
                WatchKind::Exists if header.err == ErrorCode::NoNode.code() => state.watches.add(kind, &path),
                WatchKind::Exists if header.err == 0 => state.watches.add(WatchKind::Data, &path),
                WatchKind::Exists => {}
                WatchKind::Data | WatchKind::Child | WatchKind::Persistent(_) if header.err == 0 => {
                    state.watches.add(kind, &path);
                }
                WatchKind::Data | WatchKind::Child | WatchKind::Persistent(_) => {}
            }
        }
        let mut has_ended = false;
        if pending.closes_session && header.err == 0 {
            has_ended = state.end(End::Closed);
        }
        drop(state);
        let reply = self.inbox.reply(header.err, body);
        // Ignore errors: the send fails only if the caller has stopped waiting for the reply.
        let _ = pending.answer.try_send(Ok(reply));
        if has_ended {
            (self.on_event)(Event::State(SessionState::Ended(End::Closed)));
        }
        Ok(())
    }

    /// Cleans up after a lost connection. All requests in flight fail.
    fn lost(&self, connection: &Connection, loss: &Loss) {
        // Close the socket first, because a thread blocked in a write may be holding the `writer` lock.
        connection.stream.close();
        *self.writer.lock() = None;
        let mut state = self.state.lock();
        state.stream = None;
        let error = match state.phase {
            SessionState::Ended(end) => end.error(),
            SessionState::Connecting | SessionState::Connected | SessionState::ConnectedReadOnly => {
                state.phase = SessionState::Connecting;
                ClientError::ConnectionLost(loss.clone())
            }
        };
        state.last_loss = loss.clone();
        let pending: Vec<_> = state.pending.drain(..).map(|pending| pending.answer).collect();
        let pending_auth: Vec<_> = state.pending_auth.drain(..).flatten().collect();
        let phase = state.phase;
        drop(state);
        for answer in pending.into_iter().chain(pending_auth) {
            // Ignore errors: the send fails only if the caller has stopped waiting for the reply.
            let _ = answer.try_send(Err(error.clone()));
        }
        if phase == SessionState::Connecting {
            (self.on_event)(Event::State(phase));
        }
    }
}

impl Connection {
    /// Waits for the next frame while the connection is being established.
    fn frame(&mut self, io: impl Fn(std::io::Error) -> Loss) -> Result<Vec<u8>, Loss> {
        let deadline = Instant::now() + self.timeout;
        loop {
            if let Some(frame) = self.frames.next_frame()? {
                return Ok(frame.to_vec());
            }
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Err(Loss::Silent(self.timeout));
            }
            self.stream.set_read_timeout(left).map_err(&io)?;
            match self.frames.fill(&mut self.stream) {
                Ok(0) => return Err(Loss::Closed),
                Ok(_) => {}
                Err(error) if is_pause(error.kind()) => {}
                Err(error) => return Err(io(error)),
            }
        }
    }
}

impl State {
    /// Returns the next xid. Xids are positive and wrap around to 1.
    fn next_xid(&mut self) -> Xid {
        self.last_xid = Xid(self.last_xid.0.checked_add(1).unwrap_or(1));
        self.last_xid
    }

    /// Ends the session. Returns `false` if it has already ended.
    fn end(&mut self, end: End) -> bool {
        if let Some(stream) = self.stream.take() {
            let _ = stream.shutdown(Shutdown::Both);
        }
        if matches!(self.phase, SessionState::Ended(_)) {
            return false;
        }
        self.phase = SessionState::Ended(end);
        true
    }
}

/// Returns whether a read was merely interrupted by a timeout or a signal, and must be retried.
const fn is_pause(kind: ErrorKind) -> bool {
    matches!(
        kind,
        ErrorKind::WouldBlock | ErrorKind::TimedOut | ErrorKind::Interrupted
    )
}
