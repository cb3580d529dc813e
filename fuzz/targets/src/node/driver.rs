//! Simulates the rest of the server around `zebu_node::Node`, without sockets, threads or disks.

use std::cell::{Cell, RefCell, RefMut};
use std::collections::{BTreeMap, VecDeque};
use std::ops::DerefMut;
use std::rc::Rc;
use std::sync::Arc;

use zebu_node::{
    After, Answered, ClientRequests, Close, ConnId, Connection, ContainerConfig, KeeperOffer, LogBatch, Node,
    NodeConfig, Now, Outputs, PendingConnect, Reader, Replica, Rope, SessionHandle, WatchAccess, WatchTable,
};
use zebu_proto::client::{ConnectResponse, ReplyHeader, WatchedEvent};
use zebu_proto::jute::{self, Write};
use zebu_proto::session::password;
use zebu_proto::txn::TxnRecord;
use zebu_proto::{Id, Millis, OpCode, SessionId, Sid, WallMillis, Xid, Zxid};
use zebu_tree::{Settings, Tree};

use super::results::check_results;
use crate::data_dir::contents;

/// Maximum number of connections in one run.
const CONNS_MAX: usize = 12;

/// How clients' requests reach the `Node`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SentAs {
    /// All requests are passed to the `Node`.
    Batch,
    /// Reads bypass the `Node` if the client has no other request in flight, as in a server's connection workers.
    ReadsAtOnce,
}

/// A client's connection as the `Node` sees it.
#[derive(Clone)]
struct Conn(Rc<Inner>);

struct Inner {
    id: ConnId,
    ids: RefCell<Arc<[Id]>>,
    session: Cell<SessionId>,
    handle: RefCell<Option<Arc<SessionHandle>>>,
    rope: RefCell<Rope>,
    /// Requests without a reply, in order.
    waiting: RefCell<VecDeque<(Xid, i32)>>,
    is_closed: Cell<bool>,
    /// The opcode and record of each request.
    asked: RefCell<BTreeMap<i32, (i32, Vec<u8>)>>,
    keeper_offer: Cell<KeeperOffer>,
}

impl Connection for Conn {
    fn id(&self) -> ConnId {
        self.0.id
    }

    fn ids(&self) -> Arc<[Id]> {
        self.0.ids.borrow().clone()
    }

    fn session(&self) -> SessionId {
        self.0.session.get()
    }

    fn note_keeper_offer(&self, offer: KeeperOffer) {
        self.0.keeper_offer.set(offer);
    }

    fn keeper_offer(&self) -> KeeperOffer {
        self.0.keeper_offer.get()
    }
}

/// Receives the replies and events that the `Node` sends, checks them, and stores them in the connections.
#[derive(Default)]
struct CheckedOutputs {
    /// Number of writes from closed connections that the `Node` has not yet reported as finished.
    unreported_writes: usize,
}

impl Outputs<Conn> for CheckedOutputs {
    fn send(&mut self, conn: &Conn, encode: impl FnOnce(&mut Rope)) {
        encode(&mut conn.0.rope.borrow_mut());
    }

    fn answered(&mut self, conn: &Conn, answered: Answered) {
        let waiting = conn.0.waiting.borrow_mut().pop_front();
        assert_eq!(
            waiting,
            Some((answered.xid, answered.op)),
            "replies come in the order of the requests"
        );
    }

    fn abandoned(&mut self, _: usize) {
        self.unreported_writes = self
            .unreported_writes
            .checked_sub(1)
            .expect("a write of a closed connection");
    }

    fn established(&mut self, conn: &Conn, session: &Arc<SessionHandle>, response: &ConnectResponse) {
        assert_eq!(response.session, session.id());
        assert_eq!(conn.0.session.get(), SessionId::NONE, "a handshake ends once");
        conn.0.session.set(session.id());
        *conn.0.handle.borrow_mut() = Some(session.clone());
    }

    fn close(&mut self, conn: &Conn, _: Close) {
        conn.0.is_closed.set(true);
    }
}

/// The table of watches. The `Node` uses it, and so do the reads that bypass the `Node`.
struct Watches(RefCell<WatchTable<Conn>>);

impl WatchAccess<Conn> for Watches {
    fn lock(&self) -> impl DerefMut<Target = WatchTable<Conn>> {
        RefMut::map(self.0.borrow_mut(), |watches| watches)
    }
}

/// A `Node` and its simulated environment.
pub(super) struct Driver {
    node: Node<Conn>,
    replica: Replica,
    watches: Watches,
    outputs: CheckedOutputs,
    conns: Vec<Conn>,
    /// All sessions ever created.
    sessions: Vec<SessionId>,
    now_ms: u64,
    next_xid: i32,
    /// The encoded log record of every transaction.
    log: Vec<Vec<u8>>,
    durable: VecDeque<Zxid>,
}

impl Driver {
    pub(super) fn new(settings: Settings, has_keeper: bool) -> Self {
        let config = NodeConfig {
            sid: Sid(1),
            session_salt: 0,
            tick_ms: 1000,
            session_timeout_ms_min: 2000,
            session_timeout_ms_max: 20_000,
            reconfig_enabled: settings.skip_acl,
            standalone_enabled: true,
            several_addresses: false,
            local_sessions: false,
            local_session_upgrading: false,
            containers: ContainerConfig {
                check_interval_ms: 2000,
                per_minute_max: 10_000,
                never_used_ms_max: 5000,
            },
        };
        let mut replica = Replica::new(Tree::new(settings));
        if has_keeper {
            replica.enable_keeper("zone");
        }
        let now_ms = 1_000_000;
        Self {
            node: Node::new(config, &replica, now(now_ms)),
            replica,
            watches: Watches(RefCell::new(WatchTable::new(0))),
            outputs: CheckedOutputs::default(),
            conns: Vec::new(),
            sessions: Vec::new(),
            now_ms,
            next_xid: 1,
            log: Vec::new(),
            durable: VecDeque::new(),
        }
    }

    /// Returns the id of a session created earlier, or an id that was never assigned.
    pub(super) fn session(&self, choice: usize) -> SessionId {
        let none = SessionId(77);
        *self.sessions.get(choice % (self.sessions.len() + 1)).unwrap_or(&none)
    }

    pub(super) fn connect(&mut self, session: SessionId, timeout_ms: i32, last_zxid_seen: Zxid) {
        if self.conns.len() == CONNS_MAX {
            return;
        }
        let conn = Conn(Rc::new(Inner {
            id: ConnId(self.conns.len() as u64 + 1),
            ids: RefCell::new([Id::new("ip", "127.0.0.1")].into()),
            session: Cell::new(SessionId::NONE),
            handle: RefCell::new(None),
            rope: RefCell::new(Rope::default()),
            waiting: RefCell::new(VecDeque::new()),
            is_closed: Cell::new(false),
            asked: RefCell::default(),
            keeper_offer: Cell::default(),
        }));
        let request = PendingConnect {
            last_zxid_seen,
            timeout_ms,
            session,
            password: password(session).to_vec(),
            read_only: Some(false),
        };
        self.conns.push(conn.clone());
        self.node
            .connect(&self.replica, &conn, &request, now(self.now_ms), &mut self.outputs);
    }

    /// Returns an open connection with a session.
    fn open_conn(&self, choice: usize) -> Option<Conn> {
        let open = |conn: &&Conn| conn.session() != SessionId::NONE && !conn.0.is_closed.get();
        let open: Vec<&Conn> = self.conns.iter().filter(open).collect();
        let conn = *open.get(choice.checked_rem(open.len())?)?;
        Some(conn.clone())
    }

    pub(super) fn disconnect(&mut self, choice: usize) {
        let Some(at) = choice.checked_rem(self.conns.len()) else {
            return;
        };
        let conn = self.conns[at].clone();
        conn.0.is_closed.set(true);
        let abandoned = self.node.disconnected(conn.id());
        let waiting = conn.0.waiting.borrow().len();
        let unreported_writes = waiting.checked_sub(abandoned.requests);
        self.outputs.unreported_writes += unreported_writes.expect("requests without a reply");
        conn.0.waiting.borrow_mut().clear();
        self.watches.0.borrow_mut().remove_connection(conn.id());
    }

    /// Adds an identity to a client.
    pub(super) fn identify(&mut self, choice: usize, who: usize) {
        if let Some(conn) = self.open_conn(choice) {
            let more = [
                Id::new("digest", "bob:secret"),
                Id::new("super", ""),
                Id::new("ip", "::1"),
                Id::new("x", "y"),
            ];
            *conn.0.ids.borrow_mut() = [Id::new("ip", "127.0.0.1"), more[who].clone()].into();
        }
    }

    pub(super) fn send(&mut self, choice: usize, requests: &[(i32, Vec<u8>)], sent_as: SentAs) {
        let Some(conn) = self.open_conn(choice) else { return };
        let is_live = conn
            .0
            .handle
            .borrow()
            .as_ref()
            .is_some_and(|handle| handle.touch(Millis(self.now_ms)));
        if !is_live {
            // Send nothing, because the server drops requests from a client whose session is being closed.
            return;
        }
        let mut frames = Vec::new();
        for (op, body) in requests {
            // Skip authentication requests, because a server answers them without the `Node`.
            if *op == OpCode::Auth.code() || conn.0.is_closed.get() {
                continue;
            }
            let xid = Xid(self.next_xid);
            self.next_xid += 1;
            let is_write = OpCode::from_i32(*op).is_some_and(|op| op.is_client_request() && op.is_write());
            let is_idle = frames.is_empty() && conn.0.waiting.borrow().is_empty();
            conn.0.waiting.borrow_mut().push_back((xid, *op));
            conn.0.asked.borrow_mut().insert(xid.0, (*op, body.clone()));
            if sent_as == SentAs::ReadsAtOnce && is_idle && !is_write {
                self.read(&conn, xid, *op, body);
            } else {
                let start = jute::begin_frame(&mut frames);
                frames.int(xid.0);
                frames.int(*op);
                frames.extend_from_slice(body);
                jute::end_frame(&mut frames, start);
            }
        }
        let mut requests = ClientRequests::new(&conn, &frames, Millis(self.now_ms));
        requests.decode_writes();
        self.node.requests(&self.replica, &mut requests, now(self.now_ms));
    }

    fn read(&self, conn: &Conn, xid: Xid, op: i32, body: &[u8]) {
        let ids = conn.ids();
        let reader = Reader {
            conn,
            session: conn.session(),
            ids: &ids,
        };
        let mut rope = conn.0.rope.borrow_mut();
        let after = self.replica.read(&self.watches, &reader, xid, op, body, &mut rope);
        conn.0.waiting.borrow_mut().pop_front();
        if after == After::Close {
            conn.0.is_closed.set(true);
        }
    }

    pub(super) fn pass_time(&mut self, ms: u64) {
        self.now_ms += ms;
        self.node.close_orphans(&self.replica, now(self.now_ms));
        self.node.tick(&self.replica, now(self.now_ms));
    }

    /// Takes the new log records from the `Node`. Then makes all unsynced records durable except the last `left`.
    pub(super) fn flush(&mut self, left: usize) {
        let batch = self.node.take_log(LogBatch::default());
        for (zxid, bytes) in batch.records() {
            let record = TxnRecord::decode(bytes).expect("the node writes valid records");
            assert_eq!(record.header.zxid, zxid);
            assert_eq!(record.to_vec(), bytes);
            self.log.push(bytes.to_vec());
            self.durable.push_back(zxid);
        }
        let mut flushed = None;
        while self.durable.len() > left {
            flushed = self.durable.pop_front();
        }
        if let Some(zxid) = flushed {
            self.node.committed(zxid);
        }
    }

    pub(super) fn commit(&mut self, limit: usize) {
        let mut watches = self.watches.0.borrow_mut();
        self.node
            .commit(&mut self.replica, &mut watches, &mut self.outputs, limit);
        drop(watches);
        self.note_sessions();
    }

    fn note_sessions(&mut self) {
        for conn in &self.conns {
            let session = conn.session();
            if session != SessionId::NONE && !self.sessions.contains(&session) {
                self.sessions.push(session);
            }
        }
    }

    /// Completes all requests and transactions in progress.
    pub(super) fn settle(&mut self) {
        self.flush(0);
        while self.node.can_commit() {
            self.commit(100);
        }
        assert_eq!(self.node.outstanding(), 0);
        assert_eq!(
            self.outputs.unreported_writes, 0,
            "writes of closed connections that were never reported"
        );
        assert!(!self.node.has_log());
    }

    /// Checks that every request has been answered and that every client has received valid frames.
    pub(super) fn check_clients(&self) {
        for conn in &self.conns {
            if !conn.0.is_closed.get() {
                assert!(conn.0.waiting.borrow().is_empty(), "requests without a reply");
            }
            if conn.session() != SessionId::NONE {
                check_stream(&drain(&mut conn.0.rope.borrow_mut()), &conn.0.asked.borrow());
            }
        }
    }

    /// Checks that replaying the log restores the current tree.
    pub(super) fn check_log(&self) {
        let tree = self.replica.tree();
        let mut replayed = Tree::new(tree.settings().clone());
        for bytes in &self.log {
            let record = TxnRecord::decode(bytes).expect("the node writes valid records");
            replayed.apply(&record, &mut ());
        }
        assert_eq!(contents(&replayed), contents(tree));
    }

    /// Checks that the `Node` tracks timeouts for as many sessions as the tree contains.
    pub(super) fn check_sessions(&self) {
        let stored = self.replica.tree().sessions();
        assert_eq!(stored.count(), self.node.sessions().len());
    }

    pub(super) fn into_replica(self) -> Replica {
        self.replica
    }
}

/// Checks that the replies have increasing xids, and zxids that never decrease.
fn check_stream(bytes: &[u8], asked: &BTreeMap<i32, (i32, Vec<u8>)>) {
    let mut rest = bytes;
    let mut last_xid = 0;
    let mut last_zxid = 0;
    while let Some((len, after)) = rest.split_first_chunk::<4>() {
        let len = usize::try_from(i32::from_be_bytes(*len)).expect("a length");
        let (frame, after) = after.split_at_checked(len).expect("a whole frame");
        rest = after;
        let mut reader = jute::Reader::new(frame);
        let header = ReplyHeader::decode(&mut reader).expect("a header");
        if header.xid == Xid::NOTIFICATION {
            WatchedEvent::decode(&mut reader).expect("an event");
            assert!(reader.is_at_end());
        } else if header.xid != Xid::PING {
            assert!(header.xid.0 > last_xid, "{} after {last_xid}", header.xid.0);
            last_xid = header.xid.0;
            if let Some((op, body)) = asked.get(&last_xid).filter(|_| header.err == 0) {
                check_results(*op, body, reader.rest());
            }
        }
        if header.err != 0 {
            assert!(reader.is_at_end(), "an error reply has no record");
        }
        // Ignore the values 0 and −1, which some replies contain instead of a zxid.
        if header.zxid > Zxid::ZERO {
            assert!(header.zxid.0 >= last_zxid, "{} after {last_zxid}", header.zxid.0);
            last_zxid = header.zxid.0;
        }
    }
    assert!(rest.is_empty());
}

fn drain(rope: &mut Rope) -> Vec<u8> {
    let mut bytes = Vec::new();
    while let Some(chunk) = rope.take_chunk() {
        bytes.extend_from_slice(chunk.as_ref());
    }
    bytes
}

fn now(ms: u64) -> Now {
    Now {
        mono: Millis(ms),
        wall: WallMillis(ms.cast_signed()),
    }
}
