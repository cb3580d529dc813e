//! The record of the present leader.

use zebu_proto::quorum::{Terms, TreeReport};

use crate::rules::drains::OwnDrain;
use crate::rules::failure_detector::Pulse;
use crate::rules::pre_vote::PreVote;
use crate::rules::room::OwnRoom;

/// What the leader supports, and the state of the link to it. A leader has this record for itself.
#[derive(Debug, Default)]
pub(crate) struct LeaderLink {
    /// Whether the leader, and the observer master if there is one, run zebu.
    pub(crate) is_zebu: bool,
    /// Java sends none.
    pub(crate) terms: Option<Terms>,
    /// Whether this server has ClickHouse Keeper's extensions, and the leader carries out their writes.
    pub(crate) has_keeper_writes: bool,
    pub(crate) pulse: Pulse,
    pub(crate) pre_vote: PreVote,
    pub(crate) room: OwnRoom,
    pub(crate) drain: OwnDrain,
    /// This learner's last answer about its tree. A leader that has never asked would not understand a report.
    pub(crate) tree_answer: Option<TreeReport>,
}
