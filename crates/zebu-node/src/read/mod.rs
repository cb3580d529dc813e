//! Handles reads and other requests that can be served from the current tree without a transaction.

use alloc::borrow::Cow;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::DerefMut;
use core::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use zebu_proto::client::{
    AddWatchMode, EventType, LostWatch, LostWatches, LostWatchesPosition, MultiHeader, ReadRequest, ReplyHeader,
    Request, WatcherType, kind, lasting,
};
use zebu_proto::jute::{DecodeError, Write};
use zebu_proto::{AclList, ErrorCode, Id, Millis, OpCode, Perms, SessionId, Xid, Zxid};
use zebu_tree::{NodeView, Tree, access};

use self::keeper::Keeper;
use self::limits::MultiReadLimits;
use crate::auth;
use crate::connection::Connection;
use crate::deadlines::Deadlines;
use crate::lease::Leases;
use crate::output::Rope;
use crate::room::MemoryShares;
use crate::watch::{WatchMode, WatchTable, event_frame};

mod keeper;
pub(crate) mod limits;
pub(crate) mod lists;
pub(crate) mod many;
pub(crate) mod split;

/// This server's copy of the tree, as of the last applied transaction.
pub struct Replica {
    pub(crate) tree: Tree,
    is_serving: bool,
    /// Until when the reads of held clients are answered. Any change of the tree ends this.
    pub(crate) held_reads_until: Millis,
    /// The first zxid of the current epoch if this server is the leader, and 0 otherwise.
    led_from: AtomicI64,
    deadlines: Arc<Deadlines>,
    /// Bounds the watches that readers add.
    memory: MemoryShares,
    /// See [`Replica::tend_lists`].
    is_memory_tight: AtomicBool,
    keeper: Keeper,
    multi_read_limits: MultiReadLimits,
}

/// Gives readers access to the watches.
pub trait WatchAccess<C> {
    /// Locks the watch table, blocking until it is available.
    fn lock(&self) -> impl DerefMut<Target = WatchTable<C>>;
}

/// The client that sent a read.
#[derive(Clone, Copy)]
pub struct Reader<'a, C> {
    /// The client's connection, on which any watches are registered.
    pub conn: &'a C,
    /// The client's session, for requests that list the session's ephemeral nodes.
    pub session: SessionId,
    /// The client's authenticated identities at the time of the request, for ACL checks.
    pub ids: &'a [Id],
}

/// What happens to the connection after a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum After {
    /// The connection stays open.
    Open,
    /// The connection is closed after the reply is sent.
    Close,
}

/// Maximum number of watches re-registered per call to `Replica::read_set_watches`. The call blocks writes, so this
/// limit keeps it under a millisecond, even if the table holds millions of watches.
const WATCHES_PER_PORTION: usize = 256;

/// The result of one call to [`Replica::read_set_watches`].
#[derive(Clone, Copy, Debug, Default)]
pub struct WatchesResumed {
    /// Whether the request has been answered.
    pub is_answered: bool,
    /// Whether there was no memory for the watches. The connection must then be closed: clients ignore the reply to this
    /// request, and would wait for events that never come.
    pub is_refused: bool,
    /// Number of watch events that the client missed while it was disconnected. They are written to the output before
    /// the reply.
    pub events: usize,
    /// Number of bytes written to the output for the watch events that the client missed, including length prefixes.
    pub event_bytes: usize,
}

impl WatchesResumed {
    /// Returns what happens to the connection once the request has been answered.
    #[must_use]
    pub const fn after(&self) -> After {
        if self.is_refused { After::Close } else { After::Open }
    }

    /// Adds the event totals from another call.
    pub const fn add(&mut self, other: Self) {
        self.events += other.events;
        self.event_bytes += other.event_bytes;
    }
}

/// Why a read was refused.
type Refusal = ErrorCode;

impl Replica {
    /// Creates a replica with this tree.
    #[must_use]
    pub fn new(tree: Tree) -> Self {
        Self {
            tree,
            is_serving: true,
            held_reads_until: Millis(0),
            led_from: AtomicI64::new(0),
            deadlines: Arc::new(Deadlines::new()),
            memory: MemoryShares::UNLIMITED,
            is_memory_tight: AtomicBool::new(false),
            keeper: Keeper::off(),
            multi_read_limits: MultiReadLimits::default(),
        }
    }

    /// Returns what decides whether a session may still be answered.
    #[must_use]
    pub fn leases(&self) -> &Leases {
        self.deadlines.leases()
    }

    /// Returns when connections are closed. A thread that keeps a clone needs no access to the replica.
    #[must_use]
    pub const fn deadlines(&self) -> &Arc<Deadlines> {
        &self.deadlines
    }

    /// Limits the memory for watches. At the limit, a read that would add a watch fails with `NotReadOnly`.
    pub const fn limit_memory(&mut self, memory: MemoryShares) {
        self.memory = memory;
    }

    pub(crate) const fn memory(&self) -> MemoryShares {
        self.memory
    }

    /// Returns whether clients may read the tree. Reads can be unsafe while the server has no leader, because the tree
    /// may then reflect transactions that will later be discarded.
    #[must_use]
    pub const fn is_serving(&self) -> bool {
        self.is_serving
    }

    /// Returns whether the reads of connected clients are answered although the server does not serve.
    #[must_use]
    pub fn answers_held_reads(&self, now: Millis) -> bool {
        !self.is_serving && now < self.held_reads_until
    }

    /// Sets whether clients may read this state.
    pub const fn set_serving(&mut self, is_serving: bool) {
        self.is_serving = is_serving;
    }

    /// Stops serving, except for the reads of connected clients until `reads_until`, or until the tree changes.
    pub const fn hold(&mut self, reads_until: Millis) {
        self.is_serving = false;
        self.held_reads_until = reads_until;
    }

    /// Records the first zxid of the epoch that this server leads, or [`Zxid::ZERO`] if this server does not lead.
    pub fn lead_from(&self, first: Zxid) {
        self.led_from.store(first.0, Ordering::Relaxed);
    }

    /// Returns the last zxid to show to operators. This is normally the zxid of the last transaction. The exception is
    /// a leader whose epoch has no transactions yet: it reports the zxid that starts the epoch, although no transaction
    /// has that zxid.
    ///
    /// Source: `Leader.startZkServer`, `Learner.syncWithLeader`.
    #[must_use]
    pub fn reported_zxid(&self) -> Zxid {
        self.tree.last_zxid().max(Zxid(self.led_from.load(Ordering::Relaxed)))
    }

    /// Replaces the tree. Returns the old tree so that the caller can choose when to drop it, which can be slow.
    pub const fn replace(&mut self, tree: Tree) -> Tree {
        self.held_reads_until = Millis(0);
        core::mem::replace(&mut self.tree, tree)
    }

    /// Returns the tree.
    #[must_use]
    pub const fn tree(&self) -> &Tree {
        &self.tree
    }

    /// Returns a mutable reference to the tree, for example to start a snapshot. To apply transactions, use
    /// [`Node::commit`](crate::Node::commit) instead.
    pub const fn tree_mut(&mut self) -> &mut Tree {
        &mut self.tree
    }

    /// Executes a request that is not a write. Appends the reply to `out`, after any watch events that must precede it.
    ///
    /// The caller must queue `out` for sending before it releases the replica, and before it queues any later output
    /// for the connection. Otherwise a write could intervene, and the client could see the reply's zxid, its data and
    /// the new watch reflect different states of the tree.
    pub fn read<C: Connection>(
        &self,
        watches: &impl WatchAccess<C>,
        reader: &Reader<'_, C>,
        xid: Xid,
        op: i32,
        body: &[u8],
        out: &mut Rope,
    ) -> After {
        let zxid = self.tree.last_zxid();
        let Some(op) = OpCode::from_i32(op).filter(|op| self.knows(*op) && !op.is_write()) else {
            // The reply to an unknown operation has zxid −1.
            out.reply(ReplyHeader::error(xid, Zxid(-1), ErrorCode::Unimplemented), |_| {});
            return After::Close;
        };
        if op.sets_watches() {
            let mut position = LostWatchesPosition::default();
            loop {
                let resumed = self.read_set_watches(watches, reader, xid, op.code(), body, &mut position, out);
                if resumed.is_answered {
                    return resumed.after();
                }
            }
        }
        let answered = match Request::decode(op, body) {
            Ok(request) => self.answer(watches, reader, xid, &request, out),
            Err(_) => Err(ErrorCode::MarshallingError),
        };
        if let Err(error) = answered {
            if error == ErrorCode::NoAuth {
                reader
                    .conn
                    .note_denied_read(&zebu_proto::client::path_in_head(op, body).unwrap_or_default());
            } else if error == ErrorCode::BadArguments && op != OpCode::Exists {
                reader.conn.note_long_reply();
            }
            out.reply(ReplyHeader::error(xid, zxid, error), |_| {});
        }
        After::Open
    }

    /// Estimates the size in bytes of the child list or ACL that a read request would return.
    ///
    /// These are the only parts of a reply that can take much memory: large znode data is shared with the tree, and all
    /// other fields are short.
    ///
    /// Returns 0 if the reply contains no child list or ACL. Returns `None` if the size exceeds `bytes_max`, or if the
    /// znode has too many children to read in one call.
    #[must_use]
    pub fn list_bytes(&self, op: i32, body: &[u8], bytes_max: usize) -> Option<usize> {
        let Some(op) = OpCode::from_i32(op).filter(|op| op.has_listing()) else {
            return Some(0);
        };
        let Ok(
            Request::GetChildren { path, .. }
            | Request::GetChildren2 { path, .. }
            | Request::GetAcl { path }
            | Request::KeeperRead(ReadRequest { path, .. }),
        ) = Request::decode(op, body)
        else {
            return Some(0);
        };
        let Some(node) = self.tree.node(&path) else {
            return Some(0);
        };
        if op != OpCode::GetAcl && node.is_long() {
            return None;
        }
        let add = |bytes: usize, more: usize| Some(bytes + more).filter(|bytes| *bytes <= bytes_max);
        if op == OpCode::GetAcl {
            let mut entries = node.acl().entries().unwrap_or_default().iter();
            return entries.try_fold(0, |bytes, entry| add(bytes, entry.id.scheme.len() + entry.id.id.len()));
        }
        match node.cached_names() {
            Some(names) => add(0, names.len()),
            None => node.children().try_fold(0, |bytes, name| add(bytes, 4 + name.len())),
        }
    }

    /// Returns how many bytes of data the reply to a `getData` request would copy out of the tree.
    #[must_use]
    pub fn copied_data_bytes(&self, body: &[u8]) -> usize {
        let Ok(Request::GetData { path, .. }) = Request::decode(OpCode::GetData, body) else {
            return 0;
        };
        let bytes = self.tree.node(&path).map(|node| node.data().len());
        bytes.filter(|bytes| *bytes < crate::SHARED_BYTES_MIN).unwrap_or(0)
    }

    fn answer<C: Connection>(
        &self,
        watches: &impl WatchAccess<C>,
        reader: &Reader<'_, C>,
        xid: Xid,
        request: &Request<'_>,
        out: &mut Rope,
    ) -> Result<(), Refusal> {
        let ok = ReplyHeader::ok(xid, self.tree.last_zxid());
        match request {
            Request::Ping => out.reply(ReplyHeader { xid: Xid::PING, ..ok }, |_| {}),
            Request::GetData { path, .. } | Request::Exists { path, .. } if self.announces(path) => {
                out.reply(ok, |out| self.announce(reader.conn, request.op(), path, out));
            }
            Request::GetData { path, .. } if let Some(subject) = kind::subject(path) => {
                let node = self.readable(reader, subject)?;
                let owner = self
                    .tree
                    .settings()
                    .owner_rules
                    .owner(node.stored_stat().ephemeral_owner);
                out.reply(ok, |out| {
                    out.buffer(Some(kind::encode(owner).as_bytes()));
                    node.stat().encode(out);
                });
            }
            Request::GetData { path, watch } => {
                self.note_get(reader.conn, path);
                let node = self.readable(reader, path)?;
                if *watch {
                    self.with_room(watches, reader, path, WatcherType::Data)?.add_data(
                        reader.conn,
                        path,
                        WatchMode::Standard,
                    );
                }
                out.reply(ok, |out| {
                    out.value(node.data());
                    node.stat().encode(out);
                });
            }
            Request::Exists { path, watch } => {
                let node = self.existing(reader, watches, path, *watch)?;
                out.reply(ok, |out| node.stat().encode(out));
            }
            Request::GetChildren { path, watch } => {
                let node = self.listed(reader, watches, path, *watch)?;
                out.reply(ok, |out| node.encode_children(out, self.list_cache_bytes()));
            }
            Request::GetChildren2 { path, watch } => {
                let node = self.listed(reader, watches, path, *watch)?;
                out.reply(ok, |out| {
                    node.encode_children(out, self.list_cache_bytes());
                    node.stat().encode(out);
                });
            }
            Request::GetAllChildrenNumber { path } if let Some(subject) = lasting::subject(path) => {
                self.readable(reader, subject)?;
                let count = self.tree.lasting_descendants(subject).unwrap_or(0);
                out.reply(ok, |out| out.length(count));
            }
            Request::GetAllChildrenNumber { path } => {
                self.readable(reader, path)?;
                let count = self.tree.descendants(path).unwrap_or(0);
                out.reply(ok, |out| out.length(count));
            }
            Request::GetAcl { path } => {
                let (acl, node) = self.acl(reader, path)?;
                out.reply(ok, |out| {
                    acl.encode(out);
                    node.stat().encode(out);
                });
            }
            Request::Sync { path } => out.reply(ok, |out| out.optional_string(path.as_deref())),
            Request::MultiRead(_) | Request::KeeperRead(_) => {
                self.read_many(watches, reader, xid, request, &[], out)?
            }
            Request::GetEphemerals { prefix } => {
                let paths = self.ephemerals(reader.session, prefix.as_deref().unwrap_or_default())?;
                out.reply(ok, |out| {
                    out.length(paths.len());
                    paths.iter().for_each(|path| out.string(path));
                });
            }
            Request::WhoAmI => out.reply(ok, |out| {
                out.length(reader.ids.len());
                for id in reader.ids {
                    out.string(access::scheme_in_acls(id));
                    out.string(auth::user_name(id, self.tree.settings()));
                }
            }),
            Request::AddWatch { path, mode } => {
                let mode = mode.ok_or(ErrorCode::MarshallingError)?;
                let kind = match mode {
                    AddWatchMode::Persistent => WatcherType::Persistent,
                    AddWatchMode::PersistentRecursive => WatcherType::PersistentRecursive,
                };
                let mut watches = self.with_room(watches, reader, path, kind)?;
                match mode {
                    AddWatchMode::Persistent => {
                        watches.add_data(reader.conn, path, WatchMode::Persistent);
                        watches.add_child(reader.conn, path, WatchMode::Persistent);
                    }
                    AddWatchMode::PersistentRecursive => watches.add_data(reader.conn, path, WatchMode::Recursive),
                }
                out.reply(ok, |out| out.int(0));
            }
            Request::CheckWatches { path, kind } => {
                let kind = kind.ok_or(ErrorCode::MarshallingError)?;
                if !watches.lock().contains(reader.conn.id(), path, kind) {
                    return Err(ErrorCode::NoWatcher);
                }
                out.reply(ok, |_| {});
            }
            Request::RemoveWatches { path, kind } => {
                let kind = kind.ok_or(ErrorCode::MarshallingError)?;
                if !watches.lock().remove(reader.conn.id(), path, kind) {
                    return Err(ErrorCode::NoWatcher);
                }
                out.reply(ok, |_| {});
            }
            // SASL is not configured. Like Java ZooKeeper, reply with success and a null token, which makes the client
            // continue without SASL.
            Request::Sasl { .. } => out.reply(ReplyHeader::ok(xid, Zxid::ZERO), |out| out.buffer(None)),
            // `SetWatches` is handled by `read`.
            Request::SetWatches(_)
            | Request::Auth { .. }
            | Request::Create(_)
            | Request::Delete { .. }
            | Request::SetData { .. }
            | Request::SetAcl { .. }
            | Request::CloseSession
            | Request::Multi(_)
            | Request::KeeperWrite(_)
            | Request::Reconfig { .. } => return Err(ErrorCode::MarshallingError),
        }
        Ok(())
    }

    /// Returns the paths of a session's ephemeral nodes that begin with `prefix`, if they fit into a reply.
    fn ephemerals(&self, session: SessionId, prefix: &str) -> Result<Vec<String>, Refusal> {
        let is_wanted = |path: &String| matches!(prefix.trim(), "" | "/") || path.starts_with(prefix);
        let (mut paths, mut bytes, mut next) = (Vec::new(), 0, Some(0));
        while let Some(from) = next {
            let part;
            (part, next) = self.tree.ephemerals_from(session, from, 16);
            for path in part.into_iter().filter(is_wanted) {
                bytes += size_of::<i32>() + path.len();
                many::fits(bytes, self.reply_bytes_max())?;
                paths.push(path);
            }
        }
        Ok(paths)
    }

    /// Locks the watch table, if there is memory for this watch, or the client has it already.
    fn with_room<C: Connection>(
        &self,
        watches: &impl WatchAccess<C>,
        reader: &Reader<'_, C>,
        path: &str,
        kind: WatcherType,
    ) -> Result<impl DerefMut<Target = WatchTable<C>>, Refusal> {
        let bytes_max = self.memory.watch_bytes(self.tree.memory_bytes());
        let watches = watches.lock();
        match watches.has_room(reader.conn.id(), bytes_max) || watches.contains(reader.conn.id(), path, kind) {
            true => Ok(watches),
            false => Err(ErrorCode::NotReadOnly),
        }
    }

    /// Returns the node, if it exists and the client may read it.
    #[inline]
    fn readable<C>(&self, reader: &Reader<'_, C>, path: &str) -> Result<NodeView<'_>, Refusal> {
        let node = self.tree.node(path).ok_or(ErrorCode::NoNode)?;
        check(&node, Perms::READ, reader.ids)?;
        Ok(node)
    }

    /// Looks up the node for an `exists` request. Unlike other reads, `exists` can set a watch on a missing node.
    fn existing<C: Connection>(
        &self,
        reader: &Reader<'_, C>,
        watches: &impl WatchAccess<C>,
        path: &str,
        watch: bool,
    ) -> Result<NodeView<'_>, Refusal> {
        if path.contains('\0') {
            return Err(ErrorCode::BadArguments);
        }
        let node = self.tree.node(path);
        if let Some(node) = &node {
            check(node, Perms::READ, reader.ids)?;
        }
        if watch {
            self.with_room(watches, reader, path, WatcherType::Data)?
                .add_data(reader.conn, path, WatchMode::Standard);
        }
        node.ok_or(ErrorCode::NoNode)
    }

    fn listed<C: Connection>(
        &self,
        reader: &Reader<'_, C>,
        watches: &impl WatchAccess<C>,
        path: &str,
        watch: bool,
    ) -> Result<NodeView<'_>, Refusal> {
        let node = self.readable(reader, path)?;
        if watch {
            self.watch_children(watches, reader, path)?;
        }
        Ok(node)
    }

    fn watch_children<C: Connection>(
        &self,
        watches: &impl WatchAccess<C>,
        reader: &Reader<'_, C>,
        path: &str,
    ) -> Result<(), Refusal> {
        let mut watches = self.with_room(watches, reader, path, WatcherType::Children)?;
        watches.add_child(reader.conn, path, WatchMode::Standard);
        Ok(())
    }

    fn acl<C>(&self, reader: &Reader<'_, C>, path: &str) -> Result<(Cow<'_, AclList>, NodeView<'_>), Refusal> {
        let node = self.tree.node(path).ok_or(ErrorCode::NoNode)?;
        check(&node, Perms::READ.union(Perms::ADMIN), reader.ids)?;
        let acl = match check(&node, Perms::ADMIN, reader.ids) {
            Ok(()) => Cow::Borrowed(node.acl()),
            Err(_) => Cow::Owned(access::masked(node.acl())),
        };
        Ok((acl, node))
    }

    /// Re-registers the next batch of watches for a client that has reconnected, and advances `position` past that
    /// batch. For other read requests, see [`Replica::read`].
    ///
    /// Call this repeatedly until the reply has been written, and unlock the replica between calls so that writes can
    /// proceed. The client misses no events because of those writes. If a node changes after its watch is registered,
    /// the watch fires as usual. If it changes earlier, this function detects the change by comparing the node with the
    /// last zxid that the client saw.
    #[allow(clippy::too_many_arguments, reason = "those of `read`, and the position")]
    pub fn read_set_watches<C: Connection>(
        &self,
        watches: &impl WatchAccess<C>,
        reader: &Reader<'_, C>,
        xid: Xid,
        op: i32,
        body: &[u8],
        position: &mut LostWatchesPosition,
        out: &mut Rope,
    ) -> WatchesResumed {
        let op = OpCode::from_i32(op).filter(|op| op.sets_watches());
        // The watches in a request are registered in batches, one batch per call. An invalid request must not register
        // any of them, so validate the whole request on the first call, unless the caller has done that.
        let is_first = *position == LostWatchesPosition::default();
        let is_valid = |op: OpCode| {
            LostWatches::from(op, body, *position)
                .and_then(LostWatches::check)
                .is_ok()
        };
        let op = op.filter(|op| !is_first || is_valid(*op));
        let resumed = op.and_then(|op| self.set_watches(watches, reader, op, body, position, out).ok());
        let header = match resumed {
            Some(resumed) if !resumed.is_answered => return resumed,
            Some(resumed) if resumed.is_refused => {
                ReplyHeader::error(xid, self.tree.last_zxid(), ErrorCode::NotReadOnly)
            }
            Some(_) => ReplyHeader::ok(xid, self.tree.last_zxid()),
            None => ReplyHeader::error(xid, self.tree.last_zxid(), ErrorCode::MarshallingError),
        };
        *position = LostWatchesPosition::default();
        out.reply(header, |_| {});
        WatchesResumed {
            is_answered: true,
            ..resumed.unwrap_or_default()
        }
    }

    /// Re-registers the next batch of watches that a client had before it lost its connection. If a watch would have
    /// fired in the meantime, sends the missed event instead. The request can be answered once all batches have been
    /// handled.
    fn set_watches<C: Connection>(
        &self,
        watches: &impl WatchAccess<C>,
        reader: &Reader<'_, C>,
        op: OpCode,
        body: &[u8],
        position: &mut LostWatchesPosition,
        out: &mut Rope,
    ) -> Result<WatchesResumed, DecodeError> {
        let mut lost = LostWatches::from(op, body, *position)?;
        let mut resumed = WatchesResumed::default();
        let mut watches = watches.lock();
        if !watches.has_room(
            reader.conn.id(),
            self.memory.returning_watch_bytes(self.tree.memory_bytes()),
        ) {
            (resumed.is_answered, resumed.is_refused) = (true, true);
            return Ok(resumed);
        }
        for _ in 0..WATCHES_PER_PORTION {
            let Some((kind, path)) = lost.next_path()? else {
                resumed.is_answered = true;
                return Ok(resumed);
            };
            let node = self.tree.node(&path);
            let mut send = |kind| {
                // As with an event that is not missed, a client that may not read the node loses the watch and learns
                // nothing. A deleted node has no ACL left to ask. Source: `DataTree.setWatches` of 3.9.6.
                if node.as_ref().is_some_and(|node| !node.permits(Perms::READ, reader.ids)) {
                    return;
                }
                let frame = event_frame(kind, &path, Zxid(-1));
                resumed.events += 1;
                resumed.event_bytes += frame.len();
                out.put(&frame);
            };
            match (kind, &node) {
                (LostWatch::Data | LostWatch::Child, None) => send(EventType::NodeDeleted),
                (LostWatch::Data, Some(node)) if node.stored_stat().mzxid > lost.relative_zxid => {
                    send(EventType::NodeDataChanged);
                }
                (LostWatch::Exist, Some(_)) => send(EventType::NodeCreated),
                (LostWatch::Data | LostWatch::Exist, _) => watches.add_data(reader.conn, &path, WatchMode::Standard),
                (LostWatch::Child, Some(node)) if node.stored_stat().pzxid > lost.relative_zxid => {
                    send(EventType::NodeChildrenChanged);
                }
                (LostWatch::Child, Some(_)) => watches.add_child(reader.conn, &path, WatchMode::Standard),
                (LostWatch::Persistent, _) => {
                    watches.add_data(reader.conn, &path, WatchMode::Persistent);
                    watches.add_child(reader.conn, &path, WatchMode::Persistent);
                }
                (LostWatch::PersistentRecursive, _) => watches.add_data(reader.conn, &path, WatchMode::Recursive),
            }
        }
        *position = lost.position();
        Ok(resumed)
    }
}

fn check(node: &NodeView<'_>, wanted: Perms, ids: &[Id]) -> Result<(), Refusal> {
    if node.permits(wanted, ids) {
        Ok(())
    } else {
        Err(ErrorCode::NoAuth)
    }
}

/// Appends the reply to a request with opcode `op` that is refused as a whole.
///
/// The C client's `zoo_multi` reads results even after an error. It aborts without any, and reports success if none has
/// failed (source: `process_sync_completion`). ClickHouse drops its session if an error has a body. A multi that cannot be
/// decoded comes from neither, and is answered as Java answers it.
#[cold]
pub fn encode_refusal(conn: &impl Connection, op: i32, header: ReplyHeader, out: &mut Rope) {
    let is_multi = op == OpCode::Multi.code() && header.err != ErrorCode::MarshallingError.code();
    out.reply(header, |out| {
        if is_multi && conn.reads_results_after_error() {
            encode_multi_error(header.err, out);
            MultiHeader::END.encode(out);
        }
    });
}

/// Encodes an error as the result of one element of a multi. The error code is written twice, because some clients read
/// the first copy and others the second.
pub fn encode_multi_error(code: i32, out: &mut impl Write) {
    MultiHeader {
        kind: OpCode::Error.code(),
        done: false,
        err: code,
    }
    .encode(out);
    out.int(code);
}
