//! Ensemble events for the node thread.

use std::sync::Arc;

use bytes::Bytes;
use zebu_member::MoveRefusal;
use zebu_node::{ConnId, Loss};
use zebu_proto::quorum::{LeaderMessage, LearnerMessage};
use zebu_proto::{Sid, Zxid};
use zebu_store::SnapshotWriter;
use zebu_tree::Tree;
use zebu_zab::{LearnerId, LogPart};

use super::election_event::ElectionEvent;
use super::link::{Link, Unhandled};

/// Events from other servers and from the tasks that connect to them. Ports and connections have ids, so that late
/// events from a closed port or connection can be recognized and ignored.
pub(crate) enum PeerEvent {
    /// An event on the election port.
    Election(ElectionEvent),
    /// The oracle of a two-server ensemble has granted or denied this server permission to lead alone.
    OracleAnswer { may_lead_alone: bool },
    /// An operator asks this leader to hand over. `done` receives the successor as soon as the handover has begun.
    MoveLeader {
        to: Option<Sid>,
        done: Box<dyn FnOnce(Result<Sid, MoveRefusal>) + Send>,
    },
    /// The learner port could not be opened.
    PortFailed { port: u64 },
    /// A learner has connected.
    LearnerConnected { port: u64, id: LearnerId, link: Arc<Link> },
    /// A learner has sent some messages.
    LearnerMessages {
        id: LearnerId,
        messages: Vec<LearnerMessage<Bytes>>,
        unhandled: Unhandled,
    },
    /// A learner's connection has closed.
    LearnerLost { id: LearnerId },
    /// The result of reading a batch of transactions from the log for a learner that is catching up. `part` is `None`
    /// if the log no longer contains those transactions, or if the whole tree must be sent instead.
    LogRead { id: LearnerId, part: Option<LogPart> },
    /// The watchdog closes these connections of clients, each for its reason.
    Overdue(Vec<(ConnId, Loss)>),
    /// The write that measures the disk is over.
    DiskProbed,
    /// This server has connected to its leader or, as an observer, to a follower.
    LeaderConnected { connection: u64, sid: Sid, link: Arc<Link> },
    /// The leader has sent some messages.
    LeaderMessages {
        connection: u64,
        messages: Vec<LeaderMessage<Bytes>>,
        unhandled: Unhandled,
    },
    /// The leader has sent a complete tree.
    TreeReceived { connection: u64, tree: Box<ReceivedTree> },
    /// The connection to the leader has ended.
    LeaderLost { connection: u64 },
}

/// A tree received from a leader, held both in memory and in a temporary file.
pub(crate) struct ReceivedTree {
    /// Zxid of the SNAP packet.
    pub(crate) zxid: Zxid,
    pub(crate) tree: Tree,
    pub(crate) writer: SnapshotWriter,
}
