//! Logic specific to leaders and standalone servers: creating and closing sessions, and handling requests from
//! learners. Requests from the server's own clients are handled in [`super::requests`].

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use zebu_proto::client::Request;
use zebu_proto::quorum::QuorumConfig;
use zebu_proto::{SessionId, Xid, Zxid};
use zebu_tree::Pending;

use super::connect::refuse;
use super::local::RecentlyEndedSessions;
use super::reconfig::{Membership, ReconfigRefusal};
use super::requests::Requester;
use super::{Common, Duty, LearnerKey, Node, NodeConfig, Now, Owner, PendingConnect};
use crate::connection::{Connection, Outputs};
use crate::container::Sweep;
use crate::read::Replica;
use crate::session::Expired;

/// Maximum units of work spent on expiring sessions per call to [`Node::tick`] or [`Node::expire_local`]. Checking one
/// session or deleting one ephemeral node costs one unit.
pub(super) const EXPIRY_BUDGET: usize = 4096;
/// Units of work deducted from `EXPIRY_BUDGET` for closing one expired session, not counting its ephemeral nodes.
pub(super) const EXPIRY_COST: usize = 15;

/// Maximum number of containers and TTL nodes removed per call to [`Node::tick`]. If more removals are due, the next
/// call follows immediately.
const REMOVALS_MAX: usize = 64;

/// State specific to leaders and standalone servers.
pub(super) struct Deciding {
    pub(super) pending: Pending,
    pub(super) sweep: Sweep,
    /// Leader state; `None` on a standalone server.
    pub(super) leading: Option<Leading>,
    /// Whether the tree is being restored from a snapshot. Clients cannot write in the meantime.
    pub(super) is_restoring: bool,
}

/// State specific to an ensemble's leader.
pub(super) struct Leading {
    /// The server to which each session's client was last connected.
    pub(super) owners: BTreeMap<SessionId, Owner>,
    /// Recently closed global sessions. Learners may not know yet that they are closed.
    pub(super) recently_ended: RecentlyEndedSessions,
    pub(super) membership: Membership,
    /// The configuration produced by the last reconfiguration. Cleared by `Node::take_reconfig`.
    pub(super) reconfig: Option<Arc<QuorumConfig>>,
    /// Why the last reconfiguration was refused. Cleared by `Node::take_refusal`.
    pub(super) refusal: Option<ReconfigRefusal>,
    /// Number of sync requests from this server's own clients since the last call to `Node::take_new_syncs`.
    pub(super) new_syncs: usize,
}

impl Leading {
    pub(super) fn new(config: &NodeConfig, membership: Membership) -> Self {
        Self {
            owners: BTreeMap::new(),
            recently_ended: RecentlyEndedSessions::new(config),
            membership,
            reconfig: None,
            refusal: None,
            new_syncs: 0,
        }
    }
}

impl Deciding {
    pub(super) fn new(config: &NodeConfig, replica: &Replica, leading: Option<Leading>, now: Now) -> Self {
        Self {
            pending: Pending::new(replica.tree()),
            sweep: Sweep::new(config.containers, now.mono),
            leading,
            is_restoring: false,
        }
    }

    // Sessions.

    /// Records that a session's client is connected to this server.
    pub(super) fn owned_here(&mut self, session: SessionId) {
        // All sessions on a standalone server belong to that server, so only a leader needs to record the owner.
        if let Some(leading) = &mut self.leading {
            leading.owners.insert(session, Owner::Here);
        }
    }

    /// Creates a session for a client of this server or of a learner.
    pub(super) fn create_session<C: Connection>(
        &mut self,
        common: &mut Common<C>,
        session: SessionId,
        timeout_ms: i32,
        requester: Option<Requester>,
        now: Now,
    ) {
        let tracked_ms = u64::try_from(timeout_ms).unwrap_or(0);
        common.clients.sessions.add(session, tracked_ms, now.mono);
        self.record_session(common, session, Xid(0), timeout_ms, requester, now);
    }

    /// Creates the transaction for a new session. The session must already be in the session tracker.
    pub(super) fn record_session<C: Connection>(
        &mut self,
        common: &mut Common<C>,
        session: SessionId,
        xid: Xid,
        timeout_ms: i32,
        requester: Option<Requester>,
        now: Now,
    ) {
        let context = self.context(&common.history, session, xid, &[], true, now);
        let record = self.pending.create_session(&common.settings, &context, timeout_ms);
        self.propose(&mut common.history, record, requester);
    }

    pub(super) fn renew_session<C: Connection>(
        &mut self,
        common: &mut Common<C>,
        conn: &C,
        request: &PendingConnect,
        timeout_ms: i32,
        now: Now,
        outputs: &mut impl Outputs<C>,
    ) {
        let session = request.session;
        let timeout_ms = u64::try_from(timeout_ms).unwrap_or(0);
        let renewed = common.clients.sessions.renew(session, timeout_ms, now.mono);
        let Some(handle) = renewed else {
            return refuse(conn, request.read_only, false, outputs);
        };
        self.owned_here(session);
        common.resume(conn, &handle, request.read_only.map(|_| false), None, outputs);
    }

    /// Closes a session, either at its client's request or because it expired.
    pub(super) fn close_session<C: Connection>(
        &mut self,
        common: &mut Common<C>,
        replica: &Replica,
        session: SessionId,
        xid: Xid,
        requester: Option<Requester>,
        now: Now,
    ) {
        // A closeSession transaction lists the session's ephemeral nodes. If the list were too long, the transaction
        // could not be read back from the log, so delete some of the nodes first in separate transactions.
        let (tree, history) = (replica.tree(), &mut common.history);
        let ephemerals = self.pending.ephemerals(tree, session);
        let mut bytes: usize = ephemerals.iter().map(|path| path.len() + 4).sum();
        let mut surplus = ephemerals.iter();
        while bytes > common.settings.txn_bytes_max {
            let Some(path) = surplus.next() else { break };
            bytes -= path.len() + 4;
            // Use xid 0 for this deletion, not the xid of the closeSession request. Otherwise a learner would mistake
            // the deletion for the result of that request.
            let context = self.context(history, session, Xid(0), &[], true, now);
            let record = self.pending.delete_ephemeral(tree, &context, path);
            self.propose(history, record, None);
        }
        let context = self.context(history, session, xid, &[], true, now);
        let record = self.pending.prepare(tree, &context, &Request::CloseSession);
        self.propose(history, record, requester);
        common.clients.sessions.set_closing(session);
    }

    /// Closes sessions that own ephemeral nodes but are missing from the session tracker.
    ///
    /// When `extendedTypesEnabled` is off, a TTL node looks like an ephemeral node whose session is missing. This
    /// function recognizes TTL nodes with [`zebu_tree::Tree::hidden_ttl_ms`] and does not delete them.
    pub(super) fn close_orphans<C: Connection>(&mut self, common: &mut Common<C>, replica: &Replica, now: Now) {
        let tree = replica.tree();
        for session in tree.sessions_with_ephemerals() {
            if common.clients.sessions.handle(session).is_none() && tree.hidden_ttl_ms(session).is_none() {
                self.close_session(common, replica, session, Xid(0), None, now);
            }
        }
    }

    fn tick<C: Connection>(&mut self, common: &mut Common<C>, replica: &Replica, now: Now) -> Vec<Expired> {
        let mut all = Vec::new();
        let mut budget = EXPIRY_BUDGET;
        while let Some(expired) = common.clients.next_expired(now.mono, &mut budget) {
            let nodes = replica.tree().ephemerals_of(expired.session);
            budget = budget.saturating_sub(EXPIRY_COST + nodes);
            self.close_session(common, replica, expired.session, Xid(0), None, now);
            all.push(expired);
        }
        self.sweep.search(replica.tree(), now.mono, now.wall);
        for _ in 0..REMOVALS_MAX {
            let Some(path) = self.sweep.next(now.mono) else { break };
            let context = self.context(&common.history, SessionId::NONE, Xid(0), &[], true, now);
            let record = self.pending.delete_container(replica.tree(), &context, &path);
            self.propose(&mut common.history, record, None);
        }
        all
    }
}

impl<C: Connection> Node<C> {
    /// Expires global sessions and removes container nodes that are due for deletion. Only leaders and standalone
    /// servers do this. Code that runs a `Node` should call [`Node::expire`] instead, which also expires local
    /// sessions.
    ///
    /// Each call closes a limited number of sessions. If more are due, [`Node::deadline`] returns the current time.
    ///
    /// A session does not expire while its client is waiting for a reply: the delay is the server's fault, and the
    /// server may not be reading from the client in the meantime. (In Java ZooKeeper, a hung disk expires the sessions
    /// of all clients that are writing.)
    pub fn tick(&mut self, replica: &Replica, now: Now) -> Vec<Expired> {
        match &mut self.duty {
            Duty::Deciding(deciding) => deciding.tick(&mut self.common, replica, now),
            Duty::Looking | Duty::ReadOnly | Duty::Learning(_) => Vec::new(),
        }
    }

    /// Deletes orphaned ephemeral nodes by closing the nonexistent sessions that own them. Other server implementations
    /// may leave such nodes in the data directory after a crash. On a standalone server, call this right after creating
    /// the `Node`.
    pub fn close_orphans(&mut self, replica: &Replica, now: Now) {
        if let Duty::Deciding(deciding) = &mut self.duty {
            deciding.close_orphans(&mut self.common, replica, now);
        }
    }

    /// Checks, on behalf of a learner, whether a reconnecting client's session still exists. If so, the learner takes
    /// over the session.
    ///
    /// Send the answer only after sending the results of all the session's in-flight transactions
    /// ([`Node::look_up_in_flight`]). Otherwise the learner could mistake the result of an earlier request for the
    /// reply to the client's next request.
    ///
    /// Source: `LearnerHandler`, `LeaderZooKeeperServer.checkIfValidGlobalSession`.
    pub fn learner_revalidates(
        &mut self,
        learner: LearnerKey,
        session: SessionId,
        timeout_ms: i32,
        now: Now,
        outputs: &mut impl Outputs<C>,
    ) -> bool {
        let Some(leading) = self.duty.leading() else {
            return false;
        };
        let clients = &mut self.common.clients;
        let timeout_ms = u64::try_from(timeout_ms).unwrap_or(0);
        let is_valid = clients.sessions.renew(session, timeout_ms, now.mono).is_some();
        if is_valid {
            clients.close(session, outputs);
            leading.owners.insert(session, Owner::Learner(learner));
        }
        is_valid
    }

    /// Returns the zxid of the session's last transaction that has been prepared but not yet applied. Takes `&mut self`
    /// because the lookup first updates an index of such transactions.
    pub fn look_up_in_flight(&mut self, session: SessionId) -> Option<Zxid> {
        self.common.history.last_in_flight(session)
    }

    /// Records a learner's report that a session's client was active.
    pub fn active_on_learner(&self, session: SessionId, now: Now) {
        if let Some(handle) = self.common.clients.sessions.handle(session) {
            handle.touch(now.mono);
        }
    }

    /// Returns the number of syncs that this leader's own clients have requested since the last call. Each must be
    /// completed with [`Node::synced`], in order.
    pub fn take_new_syncs(&mut self) -> usize {
        let leading = self.duty.leading();
        leading.map_or(0, |leading| core::mem::take(&mut leading.new_syncs))
    }
}
