//! Closes sessions, in portions if their ephemeral nodes do not fit into one transaction.
//!
//! A closeSession transaction removes all nodes of its session at once, on Java servers too, so it has to come last. A
//! large session therefore ends in three steps:
//!
//! 1. A second createSession transaction sets its timeout to [`ENDING_TIMEOUT_MS`]. This mark is in every log and
//!    snapshot that lacks some of the nodes. No zebu server serves a marked session, and the next leader continues.
//! 2. Multis delete the nodes. The next portion is prepared when the last one is applied, so that other writes get
//!    their turn, and memory does not grow with the session.
//! 3. The closeSession transaction follows, and answers the client.
//!
//! Any other leader takes the mark for a timeout, and expires the session at its first tick. Learners also ask the
//! leader to close the session, in case its client returns sooner.

use alloc::collections::VecDeque;

use zebu_proto::client::Request;
use zebu_proto::txn::TxnHeader;
use zebu_proto::{OpCode, SessionId, Xid, Zxid};
use zebu_tree::Tree;

use super::deciding::Deciding;
use super::learn::Learning;
use super::requests::{Requester, SessionRequest};
use super::{Common, Duty, Node, Now};
use crate::connection::{Connection, Outputs};
use crate::read::Replica;

/// The timeout that marks a session as ending. No client can keep such a session alive. A negative value would not do:
/// a Java leader never examines an expiry time that was already in the past (`ExpiryQueue.poll`).
pub(super) const ENDING_TIMEOUT_MS: i32 = 1;

/// Limits of one portion: the number of nodes, and the bytes of their paths.
const PORTION_NODES_MAX: usize = 4096;
const PORTION_BYTES_MAX: usize = 1 << 20;

/// The sessions that are ending in portions. They take turns.
pub(super) struct Endings {
    queue: VecDeque<Ending>,
    /// The last transaction of the latest portion.
    last: Zxid,
}

/// A session that is ending, and the request that its closeSession transaction answers.
#[derive(Clone, Copy)]
struct Ending {
    session: SessionId,
    xid: Xid,
    requester: Option<Requester>,
}

impl Endings {
    pub(super) fn contains(&self, session: SessionId) -> bool {
        self.queue.iter().any(|ending| ending.session == session)
    }

    /// Returns this server's clients that wait for the end of their sessions.
    pub(super) fn requesters(&self) -> impl Iterator<Item = Requester> + '_ {
        self.queue.iter().filter_map(|ending| ending.requester)
    }

    fn is_due(&self, applied: Zxid) -> bool {
        !self.queue.is_empty() && self.last <= applied
    }

    /// Takes over the sessions that an earlier leader or process had begun to end.
    pub(super) fn left_in(tree: &Tree) -> Self {
        let ending = |session| Ending {
            session,
            xid: Xid(0),
            requester: None,
        };
        Self {
            queue: ending_sessions(tree).map(ending).collect(),
            last: Zxid::ZERO,
        }
    }
}

/// Returns the sessions that are marked as ending.
pub(super) fn ending_sessions(tree: &Tree) -> impl Iterator<Item = SessionId> + '_ {
    let marked = tree
        .sessions()
        .filter(|(_, timeout_ms)| *timeout_ms == ENDING_TIMEOUT_MS);
    marked.map(|(session, _)| session)
}

impl Deciding {
    /// Closes a session, or begins to. `xid` is that of the client's request, or 0 if there is no request.
    pub(super) fn close_session<C: Connection>(
        &mut self,
        common: &mut Common<C>,
        replica: &Replica,
        session: SessionId,
        xid: Xid,
        requester: Option<Requester>,
        now: Now,
    ) {
        let tree = replica.tree();
        let ending = Ending {
            session,
            xid,
            requester,
        };
        let nodes_max = common.session_portion.unwrap_or(usize::MAX);
        let bytes_max = common.settings.txn_bytes_max;
        let (_, fits) = self.pending.first_ephemerals(tree, session, nodes_max, bytes_max);
        let sessions = &mut common.clients.sessions;
        if !fits && sessions.handle(session).is_none() {
            // The nodes are orphans, and the mark brings their session back into the tree.
            sessions.add(session, 0, now.mono);
        }
        sessions.set_closing(session);
        if fits {
            return self.record_close(common, tree, ending, now);
        }
        self.record_session(common, session, Xid(0), ENDING_TIMEOUT_MS, None, now);
        self.end_portion(common, tree, ending, now);
        let is_forwarded = requester.is_none() && xid != Xid(0);
        if is_forwarded && self.endings.contains(session) {
            // A Java learner needs the transactions for all of its clients in the order in which it forwarded their
            // requests, or it never answers another write. It accepts any transaction with the request's xid, whereas
            // a zebu learner waits for the closeSession. The Java learner then forgets the session, so the mark is
            // repeated. Source: `CommitProcessor.run`, `ZooKeeperServer.processTxnForSessionEvents`.
            for xid in [xid, Xid(0)] {
                self.record_session(common, session, xid, ENDING_TIMEOUT_MS, None, now);
            }
        }
    }

    /// Prepares the next portion of an ending session, if one is due.
    pub(super) fn continue_endings<C: Connection>(&mut self, common: &mut Common<C>, tree: &Tree, now: Now) {
        if self.endings.is_due(common.history.applied)
            && let Some(ending) = self.endings.queue.pop_front()
        {
            self.end_portion(common, tree, ending, now);
        }
    }

    /// Deletes one portion of a session's nodes. Closes the session if no others are left, and queues it otherwise.
    fn end_portion<C: Connection>(&mut self, common: &mut Common<C>, tree: &Tree, ending: Ending, now: Now) {
        let nodes_max = common.session_portion.unwrap_or(PORTION_NODES_MAX);
        let (paths, is_last) = self
            .pending
            .first_ephemerals(tree, ending.session, nodes_max, PORTION_BYTES_MAX);
        let mut paths = VecDeque::from(paths);
        while !paths.is_empty() {
            // With the xid of the closeSession request, a learner could mistake the deletions for its result.
            let context = self.context(&common.history, ending.session, Xid(0), &[], true, now);
            let record = self.pending.delete_ephemerals(tree, &context, &mut paths);
            self.propose(&mut common.history, record, None);
        }
        if is_last {
            self.record_close(common, tree, ending, now);
        } else {
            self.endings.queue.push_back(ending);
        }
        self.endings.last = common.history.last_prepared;
    }

    fn record_close<C: Connection>(&mut self, common: &mut Common<C>, tree: &Tree, ending: Ending, now: Now) {
        let context = self.context(&common.history, ending.session, ending.xid, &[], true, now);
        let record = self.pending.prepare(tree, &context, &Request::CloseSession);
        self.propose(&mut common.history, record, ending.requester);
    }
}

impl Learning {
    /// Asks the leader to close a session that an earlier leader had begun to end.
    pub(super) fn ask_to_close(&mut self, session: SessionId) {
        let request = SessionRequest {
            session,
            ids: &[],
            xid: Xid(0),
            op: OpCode::CloseSession.code(),
            body: &[],
        };
        self.forward(&request, &[]);
    }
}

impl<C: Connection> Node<C> {
    /// Returns whether the next portion of an ending session can be prepared. This becomes true when transactions are
    /// applied, and [`Node::expire`] should then be called without waiting for its deadline.
    #[must_use]
    pub fn is_portion_due(&self) -> bool {
        matches!(&self.duty, Duty::Deciding(deciding) if deciding.endings.is_due(self.applied()))
    }

    /// Makes sessions with more than `nodes` ephemeral nodes end in portions of that size, so that a simulation
    /// reaches this case with small sessions.
    pub const fn end_sessions_in_portions_of(&mut self, nodes: usize) {
        self.common.session_portion = Some(nodes);
    }

    /// Stops serving a session whose mark has just been applied, before the first of its nodes is deleted. A client
    /// that waits for the reply to its closeSession request stays connected.
    pub(super) fn session_marked(&mut self, mark: &TxnHeader, outputs: &mut impl Outputs<C>) {
        let clients = &mut self.common.clients;
        clients.sessions.set_closing(mark.session);
        let next = clients
            .of_session(mark.session)
            .and_then(|(_, client)| client.queue.front());
        if next.is_none_or(|next| next.op != OpCode::CloseSession.code()) {
            clients.close(mark.session, outputs);
        }
        if let Some(learning) = self.duty.learning()
            && mark.zxid < self.common.history.begun
        {
            learning.ask_to_close(mark.session);
        }
    }
}
