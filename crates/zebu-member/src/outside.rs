//! The interface for I/O that only ensemble members need, such as saving epochs and communicating with other servers.
//! I/O that standalone servers also need goes through [`Host`].

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use zebu_node::{ConfirmBy, HoldReport, Host, ReconfigRefusal, Stopped};
use zebu_proto::quorum::{
    ConfigTextError, ElectionMessage, IdentityRecord, LeaderMessage, LearnerMessage, QuorumConfig,
};
use zebu_proto::{Epoch, SessionId, Sid, Zxid};
use zebu_tree::Tree;
use zebu_zab::{LearnerId, LogRead, Members, Mismatch, OwnHistory, Proposal, RecentHistory, Remains, RoleEnd};

use crate::rules::routes::Route;

/// Gives an ensemble member access to its files and to the other servers.
///
/// Disk writes are synchronous: when a fallible method returns `Ok` rather than [`Stopped`], its changes are durable.
/// Messages on one connection arrive in order, but delivery is not guaranteed.
pub trait Outside {
    /// The interface to this server's client connections, committed tree and transaction log.
    type Host: Host;
    /// A copy of the leader's tree that has been received but not yet saved as this server's data. This crate only
    /// holds the value until it calls `install_tree`. The real server and the simulator use different types for it.
    type ReceivedTree;

    /// Returns the `Host`, which provides access to the client connections, the committed tree and the transaction log.
    fn host(&mut self) -> &mut Self::Host;

    /// Returns a random number below `end`, or 0 if `end` is 0.
    fn random_below(&mut self, end: u64) -> u64;

    // The disk.

    /// Saves `acceptedEpoch`.
    ///
    /// # Errors
    /// If the disk fails.
    fn save_accepted_epoch(&mut self, epoch: Epoch) -> Result<(), Stopped>;

    /// Saves `currentEpoch`.
    ///
    /// # Errors
    /// If the disk fails.
    fn save_current_epoch(&mut self, epoch: Epoch) -> Result<(), Stopped>;

    /// Returns the epoch of the data on disk. `last` is the zxid of the last transaction on disk.
    ///
    /// # Errors
    /// If the disk fails.
    fn load_current_epoch(&mut self, last: Zxid) -> Result<Epoch, Stopped>;

    /// Writes a marker to disk to record that this server, which has accepted `epoch`, lacks data. While the marker
    /// exists, the server must not vote, even after a restart. Pass `None` to clear it once recovery is complete.
    ///
    /// # Errors
    /// If the disk fails.
    fn save_refilling(&mut self, epoch: Option<Epoch>) -> Result<(), Stopped>;

    /// Gives up what the files lack after `last`, as `zebu repair --accept-loss` does. Called only after `release_files`.
    ///
    /// # Errors
    /// If the disk fails.
    fn accept_loss(&mut self, last: Zxid) -> Result<OwnHistory, Stopped>;

    /// Removes from the disk what `Past` in `zebu-zab` says.
    ///
    /// # Errors
    /// If the disk fails.
    fn forget_past(&mut self) -> Result<(), Stopped>;

    /// Saves the ensemble's identity.
    ///
    /// # Errors
    /// If the disk fails.
    fn save_identity(&mut self, record: IdentityRecord) -> Result<(), Stopped>;

    /// Saves the ensemble's identity in the background. The record may be lost, but must not replace a later one.
    fn save_identity_soon(&mut self, record: IdentityRecord);

    /// Closes the transaction log and abandons any snapshot in progress. The caller must ensure that no log write is in
    /// progress, and must not start one until it has called [`Outside::resume_files`].
    fn release_files(&mut self);

    /// Resumes logging after transaction `last`, and allows snapshots again.
    fn resume_files(&mut self, last: Zxid);

    /// Removes the transactions after `last` from the log, none of which this server has applied. Returns whether the files
    /// then hold a complete history that ends exactly with `last`. Called only between `release_files` and `resume_files`.
    ///
    /// # Errors
    /// If the disk fails.
    fn cut_tail(&mut self, last: Zxid) -> Result<bool, Stopped>;

    /// Tries to remove all transactions after `last` from the log. Called only between `release_files` and
    /// `resume_files`.
    ///
    /// Returns `Ok` even if the log cannot be truncated at that point, so the caller must reload the data to find out
    /// which transactions remain.
    ///
    /// # Errors
    /// If the disk fails.
    fn truncate_log(&mut self, last: Zxid, old: OldFiles) -> Result<(), Stopped>;

    /// Reloads the server's data from disk, replacing the in-memory tree. Returns the most recent transactions, and
    /// what is left if the files are damaged. The tree is empty then. Called only between `release_files` and
    /// `resume_files`, while no client is being served.
    ///
    /// # Errors
    /// If the disk fails, or its files are damaged and the other servers cannot repair them.
    fn reload(&mut self) -> Result<(RecentHistory, Option<Remains>), Stopped>;

    /// Replaces all data on disk with a tree that the leader has sent. Called only between `release_files` and
    /// `resume_files`.
    ///
    /// # Errors
    /// If the disk fails.
    fn install_tree(&mut self, received: Self::ReceivedTree, old: OldFiles) -> Result<(), Stopped>;

    /// Replaces the in-memory tree that clients read from. Called only while no client is being served.
    fn replace_tree(&mut self, tree: Tree);

    /// Starts reading transactions from the log in the background, so that they can be sent to a learner. The
    /// implementation reports the result by calling `Member::log_read`.
    fn read_log(&mut self, read: LogRead, limit: LogLimit);

    /// Starts a small write and sync in the background, only to measure the disk. The implementation calls
    /// `Member::disk_probed` when it is over, whether it has succeeded or not.
    fn probe_disk(&mut self);

    /// Saves the most recently proposed ensemble configuration, or deletes the saved one if `config` is `None`. This
    /// change must reach the disk before any transaction that is logged after this call.
    ///
    /// # Errors
    /// If the disk fails. This is fatal, because a server that forgot a proposed configuration could split the ensemble
    /// in two.
    fn keep_proposed_config(&mut self, config: Option<&QuorumConfig>) -> Result<(), Stopped>;

    /// Saves the committed ensemble configuration.
    ///
    /// # Errors
    /// If the disk fails.
    fn keep_committed_config(&mut self, config: &Arc<QuorumConfig>) -> Result<(), Stopped>;

    // Other servers.

    /// Sets which servers to talk to on the election port.
    fn meet(&mut self, members: &Members);

    /// Updates this server's ports and addresses to match an ensemble configuration that has taken effect.
    fn config_activated(&mut self, config: &Arc<QuorumConfig>, is_observer: bool);

    /// Sends a notification on the election port.
    fn notify(&mut self, to: Sid, message: &ElectionMessage<&[u8]>);

    /// Opens a port for learners. It stays open until [`Outside::end_links`].
    fn open_port(&mut self, port: LearnerPort);

    /// Waits for `delay_ms`, then connects to the first reachable server in `routes`.
    ///
    /// `connection` is the new connection's id, which the implementation must include in every event that it reports
    /// for the connection. Calling this method again with a higher id replaces the connection.
    fn connect(&mut self, connection: u64, routes: Vec<Route>, delay_ms: u64);

    /// Sends a message to a learner.
    fn send_to_learner(&mut self, id: LearnerId, message: &LeaderMessage<Bytes>);

    /// Sends a committed transaction to several observers, whose ids are in ascending order.
    fn broadcast(&mut self, ids: &[LearnerId], message: &LeaderMessage<Bytes>) {
        for id in ids {
            self.send_to_learner(*id, message);
        }
    }

    /// Sends a learner a SNAP message followed by a full copy of the current tree. Any further messages to this learner
    /// are sent after the tree. SNAP names the tree's last zxid, or `at_least` if that is higher.
    fn send_tree(&mut self, id: LearnerId, at_least: Option<Zxid>);

    /// Closes the connection to a learner. `why` is the reason to log.
    fn close_learner(&mut self, id: LearnerId, why: &'static str);

    /// Sends a message to the leader.
    fn send_to_leader(&mut self, message: &LearnerMessage<Bytes>);

    /// Flushes all queued messages to the sockets.
    fn flush_links(&mut self);

    /// Returns the learners to which a part of a tree was sent, or from which a part of a long message has arrived,
    /// since the last call.
    fn take_receiving_learners(&mut self) -> Vec<LearnerId>;

    /// Returns whether a part of a tree or of a long message has arrived from the leader since the last call.
    fn take_leader_progress(&mut self) -> bool;

    /// Closes the learner port and all connections to the leader and to learners.
    fn end_links(&mut self);

    /// Reports an event for logging, statistics or the simulator's checks. The implementation may ignore it.
    fn note(&mut self, event: Event<'_>);
}

/// How much of the log a learner may be sent in place of the tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogLimit {
    /// As much as `snapshotSizeFactor` allows.
    SizeOfSnapshot,
    /// More than that, up to a bound, because a new tree would close the connections that the learner holds.
    ForHeldClients,
}

/// What becomes of the files that a leader's history replaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OldFiles {
    /// The leader has all that is in them.
    Delete,
    /// They may be the only copy of something. What Java ZooKeeper would keep stays under another name.
    Keep,
    /// They hold a wrong tree, and stay under a name that no purge deletes.
    KeepAsDamaged,
}

/// What a comparison of the trees at a transaction has shown about this server's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TreeFinding {
    /// A quorum has the leader's tree. This learner now asks for it.
    Outvoted(Zxid),
    /// The same after a repair. This learner keeps its tree.
    OutvotedAgain(Zxid),
    /// The first digest after a Java leader's DIFF has differed. This learner now asks for the tree.
    DiffersFromJava(Zxid),
    /// A quorum has another tree. This leader now hands over.
    LeaderOutvoted(Zxid),
    /// No tree has a quorum, but a follower's fits the history and this leader's does not. It now hands over.
    LeaderDoubted(Zxid),
}

/// A port that accepts learners.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LearnerPort {
    /// The leader's quorum port.
    Quorum,
    /// The port on which a follower accepts observers (`observerMasterPort`).
    Observers,
}

/// A member's role, as seen by its clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberRole {
    /// The server is not serving clients.
    Looking,
    /// The server has no leader, and serves only read-only clients.
    ReadOnly,
    /// The server is the leader.
    Leader,
    /// The server is a follower.
    Follower,
    /// The server is an observer.
    Observer,
}

/// An event for logging, statistics or the simulator's checks.
#[derive(Debug)]
pub enum Event<'a> {
    /// The server has started looking for a leader.
    Looking,
    /// The election has ended, whether or not a leader was found.
    Found,
    /// This server has been elected leader, and is waiting for learners to connect.
    Elected,
    /// The server is connecting to a leader, directly or through another server.
    Connecting {
        /// The leader.
        leader: Sid,
        /// The servers to connect to, in this order.
        routes: &'a [Route],
    },
    /// Reports the server's current role. The same role may be reported several times in a row.
    Role(MemberRole),
    /// The server has started serving clients in this epoch.
    Serving(Epoch),
    /// The server's role in the ensemble has ended.
    RoleOver {
        /// The reason.
        why: RoleEnd,
    },
    /// This server, as leader, has just proposed these transactions.
    Proposed(&'a [Proposal]),
    /// This leader is committing all transactions up to the given zxid, because a quorum has logged them.
    Committed(Zxid),
    /// This learner has received a proposal.
    ProposalReceived(Zxid),
    /// This learner has been told that all transactions up to the given zxid are committed.
    CommitReceived(Zxid),
    /// This server has begun a confirmation for linearizable reads.
    ConfirmingReads(ConfirmBy),
    /// This server is removing all transactions after this zxid, at the leader's request. They were never committed.
    Truncating(Zxid),
    /// This server does not join the others, because their history is not its own. That lasts until it serves again.
    Refused {
        /// The reason.
        mismatch: Mismatch,
        /// Whether their history is blank, and will give way.
        is_blank: bool,
    },
    /// This server's tree differs from those of others.
    Tree(TreeFinding),
    /// An ensemble configuration has taken effect.
    ConfigActivated(&'a QuorumConfig),
    /// Another server has sent an ensemble configuration that cannot be decoded.
    UnreadableConfig {
        /// The sender; `None` for the leader.
        from: Option<Sid>,
        /// The error.
        error: &'a ConfigTextError,
    },
    /// Connections were closed, because their sessions could soon expire on other servers.
    LeasesLapsed {
        /// How many.
        connections: usize,
        /// How long no leader with a quorum has confirmed the activity of this server's sessions.
        unconfirmed_ms: u64,
    },
    /// This leader allows no early election for at least this time.
    Cooldown {
        /// The time in milliseconds.
        ms: u64,
    },
    /// The connections of the previous role continue, or are closed.
    HoldEnded(&'a HoldReport),
    /// A client's reconfiguration request was rejected.
    ReconfigRefused(&'a ReconfigRefusal),
    /// The leader has answered a request that this server did not send.
    UnexpectedAnswer,
    /// This leader has begun to end a session for an operator.
    Evicting(SessionId),
}
