//! Checks write requests against the tree and the transactions in flight, and creates their transactions.

use alloc::borrow::ToOwned;
use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec::Vec;

use foldhash::quality::FixedState;
use zebu_proto::client::Request;
use zebu_proto::client::unchanged::Unchanged;
use zebu_proto::txn::{CreateTxn, CreateTxnKind, Txn, TxnDigest, TxnHeader, TxnRecord};
use zebu_proto::{
    CreateMode, ErrorCode, Id, OpCode, Owner, OwnerRules, Perms, RequestedAcl, SessionId, StatPersisted, Value,
    WallMillis, Xid, Zxid, path,
};

use self::keeper::Allowance;
use self::records::{Records, smaller_capacity};
use crate::apply::signed;
use crate::known::{Known, Place};
use crate::node::Slot;
use crate::restore_marker::{INTERRUPTED, is_marker};
use crate::tree::{CONFIG, QUOTA, SYSTEM};
use crate::write::{Content, Create, Operation, Operations};
use crate::{Changes, DecodedWrite, Outcome, Remark, Rights, Settings, Tree, access, digest, quota};

mod exact;
mod keeper;
mod raise;
mod records;
mod sessions;

/// The client that sent a request, and the zxid and time of the resulting transaction.
#[derive(Clone, Copy, Debug)]
pub struct RequestContext<'a> {
    /// The client's session.
    pub session: SessionId,
    /// The client-assigned request number.
    pub cxid: Xid,
    /// The transaction's zxid.
    pub zxid: Zxid,
    /// The leader's wall-clock time.
    pub time: WallMillis,
    /// The client's identities at the time it sent the request.
    pub ids: &'a [Id],
    /// Whether the session exists and is not being closed.
    pub session_is_live: bool,
}

/// The changes that prepared transactions will make to the tree when they are applied.
pub struct Pending {
    /// The state of each changed node, or `None` if the node will be deleted.
    records: Records<Option<NodeState>>,
    /// What was found out about each operation of the clients' writes in flight, oldest first.
    known: VecDeque<(Zxid, Known)>,
    hash: FixedState,
    owner_rules: OwnerRules,
    /// Tree digest after the last prepared transaction.
    digest: u64,
    /// Tree digest before the current request.
    digest_before: u64,
    /// Remaining byte budget for expanding the ACLs in the current request. Each `auth` entry is replaced with the
    /// client's identities, which makes the transaction larger.
    room: usize,
    /// Initial value of `room` for each request.
    room_max: usize,
}

/// The node properties needed to validate later requests.
#[derive(Clone)]
struct NodeState {
    /// `None` if the node was not in the tree yet when it was last looked up.
    slot: Option<Slot>,
    stat: StatPersisted,
    acl: Rights,
    children: u32,
    data_len: usize,
    digest_prefix: u32,
    /// The node's contribution to the tree digest. `None` until it has been computed and added to the digest by
    /// [`Pending::count_in`].
    digest: Option<u32>,
}

impl NodeState {
    /// Updates this node's state after transaction `zxid` has added a child. Like the tree itself, this never lowers
    /// `cversion`, even if the new value has wrapped around.
    fn add_child(&mut self, zxid: Zxid, cversion: i32) {
        if cversion > self.stat.cversion {
            self.stat.cversion = cversion;
            self.stat.pzxid = zxid;
        }
        self.children += 1;
    }

    /// Replaces the node's data. `prefix` is the checksum of its path and the new data.
    fn set_data(&mut self, context: &RequestContext<'_>, data_len: usize, prefix: u32, version: i32) {
        self.stat.version = version;
        self.stat.mzxid = context.zxid;
        self.stat.mtime = context.time.0;
        self.data_len = data_len;
        self.digest_prefix = prefix;
    }

    fn place(&self) -> Option<Place> {
        let czxid = self.stat.czxid;
        self.slot.map(|slot| Place { slot, czxid })
    }

    /// Computes the node's contribution to the tree digest.
    fn digest_at(&self, path: &str) -> u32 {
        match digest::covers(path) {
            true => digest::checksum(self.digest_prefix, &self.stat),
            false => 0,
        }
    }
}

type Prepared = Result<Txn, ErrorCode>;

impl Pending {
    /// Creates the pending state for a tree with no transactions in flight.
    #[must_use]
    pub fn new(tree: &Tree) -> Self {
        let hash = FixedState::with_seed(tree.settings().hash_seed);
        Self {
            records: Records::new(&hash),
            known: VecDeque::new(),
            hash,
            owner_rules: tree.settings().owner_rules,
            digest: tree.digest(),
            digest_before: tree.digest(),
            room: 0,
            room_max: tree.settings().record_bytes_max(),
        }
    }

    /// Returns the transaction for a write request. It contains either the request's effect or, if the request is
    /// refused, an error code.
    ///
    /// # Panics
    /// If the request is not a write.
    pub fn prepare(&mut self, tree: &Tree, context: &RequestContext<'_>, request: &Request<'_>) -> TxnRecord {
        if let Some(write) = DecodedWrite::of(request) {
            return self.prepare_write(tree, context, write);
        }
        self.begin();
        let prepared = match request {
            Request::CloseSession => Ok(self.close_session(tree, context)),
            // The leader handles reconfigurations elsewhere, because they need information that is not in the tree.
            Request::Reconfig { .. } => Err(ErrorCode::Unimplemented),
            _ => unreachable!("only writes are prepared"),
        };
        self.record(tree.settings(), context, prepared)
    }

    /// Like [`Pending::prepare`], for a write that has been checked as far as is possible without the tree.
    pub fn prepare_write(&mut self, tree: &Tree, context: &RequestContext<'_>, write: DecodedWrite) -> TxnRecord {
        self.begin();
        let prepared = match write.0 {
            Operations::One(operation) if operation.op().is_keeper_write() => self
                .multi(tree, context, alloc::vec![operation])
                .map_err(|(_, error)| error),
            Operations::One(operation) => self.operation(tree, context, operation),
            Operations::Multi(operations) => {
                let len = operations.len();
                let prepared = self.multi(tree, context, operations);
                Ok(prepared.unwrap_or_else(|(at, error)| refused_multi(at, error, len)))
            }
        };
        self.record(tree.settings(), context, prepared)
    }

    /// Returns a transaction that refuses a request with `error`.
    pub fn refuse(&mut self, context: &RequestContext<'_>, error: ErrorCode) -> TxnRecord {
        self.begin();
        let txn = Txn::Error { err: error.code() };
        TxnRecord {
            header: header(context, txn.op()),
            txn,
            digest: None,
        }
    }

    /// Undoes the transaction that was just prepared, and returns an error transaction to use in its place. The request
    /// then fails with `error`.
    pub fn refuse_last(&mut self, context: &RequestContext<'_>, error: ErrorCode) -> TxnRecord {
        self.rollback(context.zxid);
        self.refuse(context, error)
    }

    /// Returns the transaction that changes the ensemble's configuration to `text`, if the client may write the
    /// configuration node.
    ///
    /// Source: `PrepRequestProcessor.pRequest2Txn`, `ZooDefs.CONFIG_NODE`.
    pub fn reconfig(&mut self, tree: &Tree, context: &RequestContext<'_>, text: &[u8]) -> TxnRecord {
        self.begin();
        let prepared = self.change_config(tree, context, text);
        self.record(tree.settings(), context, prepared)
    }

    /// Returns the transaction that deletes a container or an expired TTL node, if the node is still eligible for
    /// deletion.
    pub fn delete_container(&mut self, tree: &Tree, context: &RequestContext<'_>, path: &str) -> TxnRecord {
        self.begin();
        let prepared = self.remove_container(tree, context, path);
        self.record(tree.settings(), context, prepared)
    }

    /// Returns the number of nodes that will change when the prepared transactions are applied.
    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.records.iter().count()
    }

    /// Applies the oldest prepared transaction as [`Tree::apply`] does, but without searching for its nodes or
    /// computing the checksum of its data again. Then forgets its pending changes.
    pub fn apply(&mut self, tree: &mut Tree, record: &TxnRecord, changes: &mut impl Changes) -> Outcome {
        let zxid = record.header.zxid;
        let mut known = core::iter::from_fn(|| Some(self.known.pop_front_if(|(of, _)| *of == zxid)?.1));
        let outcome = tree.apply_known(record, &mut known, changes);
        self.applied(zxid);
        outcome
    }

    /// Forgets the pending changes of all transactions up to `zxid`. Call this once they have been applied.
    pub fn applied(&mut self, zxid: Zxid) {
        self.records.applied(zxid);
        while self.known.pop_front_if(|(of, _)| *of <= zxid).is_some() {}
        if let Some(capacity) = smaller_capacity(self.known.len(), self.known.capacity()) {
            self.known.shrink_to(capacity);
        }
    }

    fn begin(&mut self) {
        self.room = self.room_max;
        self.records.begin();
        self.digest_before = self.digest;
    }

    /// Undoes the changes of the current request, whose transaction is `zxid`.
    fn rollback(&mut self, zxid: Zxid) {
        self.records.rollback();
        while self.known.pop_back_if(|(of, _)| *of == zxid).is_some() {}
        self.digest = self.digest_before;
    }

    fn record(&self, settings: &Settings, context: &RequestContext<'_>, prepared: Prepared) -> TxnRecord {
        match prepared {
            Ok(txn) => {
                let digest = TxnDigest {
                    version: TxnDigest::VERSION,
                    tree: self.digest,
                };
                TxnRecord {
                    header: header(context, txn.op()),
                    txn,
                    digest: settings.digest.then_some(digest),
                }
            }
            Err(error) => {
                let txn = Txn::Error { err: error.code() };
                TxnRecord {
                    header: header(context, txn.op()),
                    txn,
                    digest: None,
                }
            }
        }
    }

    // Reading and writing records.

    fn node(&self, tree: &Tree, path: &str) -> Option<NodeState> {
        self.node_found_by(tree, path, || tree.find(path))
    }

    /// Like [`Pending::node`], but starts the search at the node's parent.
    fn child(&self, tree: &Tree, parent: &NodeState, path: &str) -> Option<NodeState> {
        self.node_found_by(tree, path, || {
            let (parent_path, name) = path::split(path)?;
            tree.find_child(tree.find_again(parent_path, parent.place())?, name)
        })
    }

    #[inline]
    fn node_found_by(&self, tree: &Tree, path: &str, find: impl FnOnce() -> Option<Slot>) -> Option<NodeState> {
        if let Some(record) = self.records.find(path) {
            let mut state = record.state.clone()?;
            if state.slot.is_none() && state.stat.czxid <= tree.last_zxid() {
                state.slot = find();
            }
            return Some(state);
        }
        let slot = find()?;
        let state = tree.node_in(slot).state(path);
        Some(NodeState {
            slot: Some(slot),
            stat: state.stat,
            acl: state.acl.clone(),
            children: state.children,
            data_len: state.data_len,
            digest_prefix: state.digest_prefix,
            digest: None,
        })
    }

    fn put(&mut self, zxid: Zxid, path: &str, state: Option<NodeState>) {
        let owner = state.as_ref().and_then(|state| self.session_of(state));
        self.records.put(zxid, path, owner, state);
    }

    /// Subtracts a node's contribution from the tree digest.
    fn count_out(&mut self, path: &str, state: &NodeState) {
        let digest = state.digest.unwrap_or_else(|| state.digest_at(path));
        self.digest = self.digest.wrapping_sub(digest.into());
    }

    /// Adds a new or changed node's contribution to the tree digest.
    fn count_in(&mut self, path: &str, state: &mut NodeState) {
        let digest = state.digest_at(path);
        state.digest = Some(digest);
        self.digest = self.digest.wrapping_add(digest.into());
    }

    /// Records a change to an existing node. `node` is its state before the change.
    fn change(&mut self, zxid: Zxid, path: &str, mut node: NodeState, change: impl FnOnce(&mut NodeState)) {
        self.count_out(path, &node);
        change(&mut node);
        self.count_in(path, &mut node);
        self.put(zxid, path, Some(node));
    }

    /// Records the deletion of a node. Does nothing if the node is already gone.
    fn remove(&mut self, tree: &Tree, zxid: Zxid, path: &str) {
        let Some(node) = self.node(tree, path) else { return };
        let parent = path::split(path).and_then(|(parent_path, _)| Some((parent_path, self.node(tree, parent_path)?)));
        self.remove_found(zxid, path, &node, parent);
    }

    /// Like [`Pending::remove`], for a caller that has looked up the node and its parent.
    fn remove_found(&mut self, zxid: Zxid, path: &str, node: &NodeState, parent: Option<(&str, NodeState)>) {
        if let Some((parent_path, parent)) = parent {
            self.change(zxid, parent_path, parent, |parent| {
                parent.children = parent.children.saturating_sub(1);
                parent.stat.pzxid = parent.stat.pzxid.max(zxid);
            });
        }
        self.count_out(path, node);
        self.put(zxid, path, None);
    }

    // Each kind of request has its own function below. The order of the checks determines which error a client
    // receives.

    fn operation(&mut self, tree: &Tree, context: &RequestContext<'_>, operation: Operation) -> Prepared {
        let mut known = Known::default();
        let txn = match operation {
            Operation::Create(create) => self.create(tree, context, create, &mut known),
            Operation::Delete { path, version } => self.delete(tree, context, path, version, &mut known),
            Operation::SetData { content, version } => self.set_data(tree, context, content, version, &mut known),
            Operation::SetAcl { path, acl, version } => self.set_acl(tree, context, path, &acl, version),
            Operation::Check { path, version } => self.check_version_of(tree, context, path, version),
            // Servers apply a check without looking at the tree.
            Operation::Floor(_) | Operation::Unchanged(_) => check(context.session_is_live, ErrorCode::SessionExpired)
                .map(|()| Txn::Check {
                    path: "/".to_owned(),
                    version: 0,
                }),
            // Keeper's operations are prepared only as parts of a multi.
            Operation::Keeper { .. } | Operation::Read => Err(ErrorCode::MarshallingError),
        }?;
        self.known.push_back((context.zxid, known));
        Ok(txn)
    }

    fn create(&mut self, tree: &Tree, context: &RequestContext<'_>, create: Create, known: &mut Known) -> Prepared {
        let (settings, op, ttl_ms) = (tree.settings(), create.op, create.ttl_ms);
        let mode = create.mode.ok_or(ErrorCode::BadArguments)?;
        check_ttl(settings, ttl_ms, mode, op)?;
        check(context.session_is_live, ErrorCode::SessionExpired)?;
        if create.content.prefix.is_none() {
            slash_checked(&create.content.path)?;
        }
        let (parent_path, _) = path::split(&create.content.path).ok_or(ErrorCode::BadArguments)?;
        let acl = access::fixup(&create.acl, context.ids, settings, &mut self.room)?;
        let parent = self.node(tree, parent_path).ok_or(ErrorCode::NoNode)?;
        check(
            parent.acl.permits(Perms::CREATE, context.ids, settings),
            ErrorCode::NoAuth,
        )?;
        let acl = match access::inherits(&create.acl, parent_path, parent.acl.list(), settings) {
            true => access::reserve(parent.acl.list(), &mut self.room).map(|()| parent.acl.clone())?,
            false => Rights::new(acl, &self.hash),
        };
        let parent_len = parent_path.len();
        let Content { path, data, prefix } = match mode.is_sequential() {
            true => create.content.numbered(parent.stat.cversion),
            false => create.content,
        };
        let digest_prefix = prefix.ok_or(ErrorCode::BadArguments)?;
        // The root is the only node that is not a child of what precedes its last slash.
        check(
            path != "/" && self.child(tree, &parent, &path).is_none(),
            ErrorCode::NodeExists,
        )?;
        let parent_owner = settings.owner_rules.owner(parent.stat.ephemeral_owner);
        check(
            !matches!(parent_owner, Owner::Session(_)),
            ErrorCode::NoChildrenForEphemerals,
        )?;
        self.check_quota(tree, &path, 1, signed(data.len()))?;

        let kind = match op {
            OpCode::CreateContainer => CreateTxnKind::Container,
            OpCode::CreateTtl => CreateTxnKind::Ttl { ttl_ms },
            OpCode::Create2 => CreateTxnKind::Create2 {
                ephemeral: mode.is_ephemeral(),
            },
            _ => CreateTxnKind::Create {
                ephemeral: mode.is_ephemeral(),
            },
        };
        let parent_cversion = parent.stat.cversion.wrapping_add(1);
        let place = parent.place();
        *known = Known { place, prefix };
        self.change(context.zxid, &path[..parent_len], parent, |parent| {
            parent.add_child(context.zxid, parent_cversion)
        });
        let mut node = NodeState {
            slot: None,
            stat: StatPersisted {
                czxid: context.zxid,
                mzxid: context.zxid,
                pzxid: context.zxid,
                ctime: context.time.0,
                mtime: context.time.0,
                ephemeral_owner: owner(kind, context.session).raw(settings.owner_rules),
                ..StatPersisted::default()
            },
            acl,
            children: 0,
            data_len: data.len(),
            digest_prefix,
            digest: None,
        };
        let acl = node.acl.list().clone();
        self.count_in(&path, &mut node);
        self.put(context.zxid, &path, Some(node));
        Ok(Txn::Create(CreateTxn {
            kind,
            path,
            data,
            acl,
            parent_cversion,
        }))
    }

    fn delete(
        &mut self,
        tree: &Tree,
        context: &RequestContext<'_>,
        owned: String,
        version: i32,
        known: &mut Known,
    ) -> Prepared {
        check(context.session_is_live, ErrorCode::SessionExpired)?;
        let path = deletable(&owned)?;
        // Refuse to delete a misplaced quota node, such as `/zookeeper/zookeeper_limits`, because the deletion would
        // crash Java servers. Only a Java leader can have created such a node.
        check(!quota::is_fatal(path), ErrorCode::BadArguments)?;
        let (parent_path, _) = path::split(path).ok_or(ErrorCode::BadArguments)?;
        let parent = self.node(tree, parent_path).ok_or(ErrorCode::NoNode)?;
        check(
            parent.acl.permits(Perms::DELETE, context.ids, tree.settings()),
            ErrorCode::NoAuth,
        )?;
        let node = self.node(tree, path).ok_or(ErrorCode::NoNode)?;
        if is_marker(path, node.stat.version) {
            // This deletion accepts a partly restored tree, which only an operator may decide.
            check(node.stat.version == INTERRUPTED, ErrorCode::BadArguments)?;
            check(
                node.acl.permits(Perms::ADMIN, context.ids, tree.settings()),
                ErrorCode::NoAuth,
            )?;
        }
        check_version(version, node.stat.version)?;
        check(node.children == 0, ErrorCode::NotEmpty)?;
        known.place = parent.place();
        self.remove_found(context.zxid, path, &node, Some((parent_path, parent)));
        Ok(Txn::Delete { path: owned })
    }

    fn remove_container(&mut self, tree: &Tree, context: &RequestContext<'_>, path: &str) -> Prepared {
        let path = deletable(path)?;
        let node = self.node(tree, path).ok_or(ErrorCode::NoNode)?;
        check(node.children == 0, ErrorCode::NotEmpty)?;
        // Check again that the node is a container or an expired TTL node. It may have been replaced or written to
        // since it was selected for removal.
        let is_still_over = match self.owner_rules.owner(node.stat.ephemeral_owner) {
            Owner::Container => true,
            Owner::Ttl(ttl_ms) => context.time.0.saturating_sub(node.stat.mtime) > ttl_ms,
            Owner::None | Owner::Session(_) => false,
        };
        check(is_still_over, ErrorCode::BadVersion)?;
        self.remove(tree, context.zxid, path);
        Ok(Txn::DeleteContainer { path: path.to_owned() })
    }

    fn set_data(
        &mut self,
        tree: &Tree,
        context: &RequestContext<'_>,
        Content { path, data, prefix }: Content,
        version: i32,
        known: &mut Known,
    ) -> Prepared {
        check(context.session_is_live, ErrorCode::SessionExpired)?;
        let digest_prefix = prefix.ok_or(ErrorCode::BadArguments)?;
        let node = self.node(tree, &path).ok_or(ErrorCode::NoNode)?;
        check(
            node.acl.permits(Perms::WRITE, context.ids, tree.settings()),
            ErrorCode::NoAuth,
        )?;
        self.check_quota(tree, &path, 0, signed(data.len()) - signed(node.data_len))?;
        check_version(version, node.stat.version)?;
        let (version, place) = (next_version(node.stat.version), node.place());
        *known = Known { place, prefix };
        self.change(context.zxid, &path, node, |node| {
            node.set_data(context, data.len(), digest_prefix, version)
        });
        Ok(Txn::SetData { path, data, version })
    }

    fn change_config(&mut self, tree: &Tree, context: &RequestContext<'_>, text: &[u8]) -> Prepared {
        let node = self.node(tree, CONFIG).ok_or(ErrorCode::NoNode)?;
        check(
            node.acl.permits(Perms::WRITE, context.ids, tree.settings()),
            ErrorCode::NoAuth,
        )?;
        self.change(context.zxid, CONFIG, node, |node| {
            node.set_data(context, text.len(), digest::prefix(CONFIG, text), -1)
        });
        Ok(Txn::Reconfig {
            path: CONFIG.to_owned(),
            data: Value::from_option(Some(text)),
            version: -1,
        })
    }

    fn set_acl(
        &mut self,
        tree: &Tree,
        context: &RequestContext<'_>,
        path: String,
        acl: &RequestedAcl,
        version: i32,
    ) -> Prepared {
        check(context.session_is_live, ErrorCode::SessionExpired)?;
        check(path::is_valid(&path), ErrorCode::BadArguments)?;
        let acl = access::fixup(acl, context.ids, tree.settings(), &mut self.room)?;
        let node = self.node(tree, &path).ok_or(ErrorCode::NoNode)?;
        check(
            node.acl.permits(Perms::ADMIN, context.ids, tree.settings()),
            ErrorCode::NoAuth,
        )?;
        check_version(version, node.stat.aversion)?;
        let version = next_version(node.stat.aversion);
        let rights = Rights::new(acl.clone(), &self.hash);
        self.change(context.zxid, &path, node, |node| {
            node.stat.aversion = version;
            node.acl = rights;
        });
        Ok(Txn::SetAcl { path, acl, version })
    }

    fn check_version_of(&self, tree: &Tree, context: &RequestContext<'_>, path: String, version: i32) -> Prepared {
        check(context.session_is_live, ErrorCode::SessionExpired)?;
        check(path::is_valid(&path), ErrorCode::BadArguments)?;
        let node = self.node(tree, &path).ok_or(ErrorCode::NoNode)?;
        check(
            node.acl.permits(Perms::READ, context.ids, tree.settings()),
            ErrorCode::NoAuth,
        )?;
        check_version(version, node.stat.version)?;
        Ok(Txn::Check {
            path,
            version: next_version(node.stat.version),
        })
    }

    /// Prepares the operations of a multi in order, so that each sees the effects of the earlier ones. If any operation
    /// fails, undoes those effects, and returns the operation's position and error.
    fn multi(
        &mut self,
        tree: &Tree,
        context: &RequestContext<'_>,
        operations: Vec<Operation>,
    ) -> Result<Txn, (usize, ErrorCode)> {
        let mut elements = Vec::with_capacity(operations.len());
        let (mut next_floor, mut next_condition) = (None, None);
        let mut allowance = Allowance::new(tree.settings());
        for (at, mut operation) in operations.into_iter().enumerate() {
            let (floor, condition) = (next_floor.take(), next_condition.take());
            if let Operation::Create(create) = &mut operation {
                (create.op, create.ttl_ms) = inside_multi(create, tree.settings());
            } else if let Operation::Floor(floor) = operation {
                (next_floor, next_condition) = (Some(floor), condition);
            } else if let Operation::Unchanged(condition) = operation {
                next_condition = Some(condition);
            }
            let is_changed = condition.is_some_and(|condition| self.meets_change(tree, &operation, condition));
            let mut prepared = match operation {
                Operation::Keeper { path, kind } => {
                    self.keeper_write(tree, context, path, &kind, &mut allowance, &mut elements)
                }
                Operation::Create(create) if create.op == OpCode::CreateIfNotExists => {
                    self.create_if_absent(tree, context, create)
                }
                operation => self.operation(tree, context, operation),
            };
            // The operation's own errors come first, so that only a client that may carry it out learns of a change.
            if is_changed {
                prepared = prepared.and(Err(ErrorCode::BadVersion));
            }
            if let Some(floor) = floor {
                prepared = prepared.and_then(|txn| self.raise(tree, context, txn, floor));
            }
            match prepared {
                Ok(txn) => elements.push(txn),
                Err(error) => {
                    self.rollback(context.zxid);
                    return Err((at, error));
                }
            }
        }
        Ok(Txn::Multi(elements))
    }

    /// Returns whether the operation deletes or sets a node that does not meet the condition.
    #[cold]
    fn meets_change(&self, tree: &Tree, operation: &Operation, condition: Unchanged) -> bool {
        let (Operation::Delete { path, .. }
        | Operation::SetData {
            content: Content { path, .. },
            ..
        }) = operation
        else {
            return false;
        };
        self.node(tree, path)
            .is_some_and(|node| !condition.holds(&node.stat.to_stat(node.data_len, node.children, self.owner_rules)))
    }

    fn check_quota(&self, tree: &Tree, path: &str, count: i64, bytes: i64) -> Result<(), ErrorCode> {
        if !tree.settings().enforce_quota || tree.quotas.is_empty() {
            return Ok(());
        }
        let Some(limited) = tree.quotas.nearest(path) else {
            return Ok(());
        };
        match tree.quota_of(limited) {
            Some((limits, usage)) if limits.refuses(&usage, count, bytes) => {
                tree.settings().remarks.report(Remark::QuotaRefused(limited));
                Err(ErrorCode::QuotaExceeded)
            }
            Some((limits, usage)) if limits.warns(&usage, count, bytes) => {
                tree.settings().remarks.report(Remark::SoftQuotaExceeded(limited));
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

/// Returns the opcode and TTL for a create inside a multi. Both depend on the create's flags.
///
/// Older Java servers do not accept a `create2` transaction inside a multi (ZOOKEEPER-4026). So unless
/// `create2_txns_in_multi` is set, `create2` is replaced with `create`, which produces the same node. Java leaders up
/// to 3.8.1 make the same replacement.
///
/// Source: `org.apache.zookeeper.Op.create`, `Op.Create.getOpcode`, `DataTree.processTxn`.
fn inside_multi(create: &Create, settings: &Settings) -> (OpCode, i64) {
    match create.mode {
        _ if create.op == OpCode::CreateIfNotExists => (create.op, create.ttl_ms),
        Some(CreateMode::Container) => (OpCode::CreateContainer, -1),
        Some(mode) if mode.is_ttl() => (OpCode::CreateTtl, create.ttl_ms),
        _ if create.op == OpCode::CreateTtl => (OpCode::Create, -1),
        _ if create.op == OpCode::Create2 && !settings.create2_txns_in_multi => (OpCode::Create, -1),
        _ => (create.op, create.ttl_ms),
    }
}

fn header(context: &RequestContext<'_>, op: OpCode) -> TxnHeader {
    TxnHeader {
        session: context.session,
        cxid: context.cxid,
        zxid: context.zxid,
        time: context.time,
        op,
    }
}

const fn owner(kind: CreateTxnKind, session: SessionId) -> Owner {
    match kind {
        CreateTxnKind::Create { ephemeral } | CreateTxnKind::Create2 { ephemeral } => {
            if ephemeral {
                Owner::Session(session)
            } else {
                Owner::None
            }
        }
        CreateTxnKind::Container => Owner::Container,
        CreateTxnKind::Ttl { ttl_ms } => Owner::Ttl(ttl_ms),
    }
}

const fn check(holds: bool, error: ErrorCode) -> Result<(), ErrorCode> {
    if holds { Ok(()) } else { Err(error) }
}

const fn check_version(expected: i32, actual: i32) -> Result<(), ErrorCode> {
    check(expected == -1 || expected == actual, ErrorCode::BadVersion)
}

/// Returns the next version. Skips −1 when the counter wraps, because a request with version −1 matches any version.
const fn next_version(version: i32) -> i32 {
    match version.wrapping_add(1) {
        -1 => 0,
        next => next,
    }
}

fn check_ttl(settings: &Settings, ttl_ms: i64, mode: CreateMode, op: OpCode) -> Result<(), ErrorCode> {
    if mode.is_ttl() {
        check(settings.owner_rules.extended_types, ErrorCode::Unimplemented)?;
        check(ttl_ms > 0 && ttl_ms <= Owner::TTL_MS_MAX, ErrorCode::BadArguments)
    } else {
        check(ttl_ms < 0, ErrorCode::BadArguments)?;
        // Refuse createTTL for node types that have no TTL. Java ZooKeeper accepts it if the TTL is −1, but then fails
        // to apply the transaction.
        check(op != OpCode::CreateTtl, ErrorCode::BadArguments)
    }
}

/// Checks that the path in a create or delete request contains a slash and no null character, before the parent node is
/// looked up.
fn slash_checked(path: &str) -> Result<&str, ErrorCode> {
    check(path.contains('/') && !path.contains('\0'), ErrorCode::BadArguments)?;
    Ok(path)
}

fn deletable(path: &str) -> Result<&str, ErrorCode> {
    check(!matches!(path, "/" | SYSTEM | QUOTA | CONFIG), ErrorCode::BadArguments)?;
    slash_checked(path)
}

fn refused_multi(before: usize, error: ErrorCode, len: usize) -> Txn {
    let code = |at: usize| match at.cmp(&before) {
        core::cmp::Ordering::Less => 0,
        core::cmp::Ordering::Equal => error.code(),
        core::cmp::Ordering::Greater => ErrorCode::RuntimeInconsistency.code(),
    };
    Txn::Multi((0..len).map(|at| Txn::Error { err: code(at) }).collect())
}
