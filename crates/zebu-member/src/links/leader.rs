//! The record of the present leader.

use zebu_proto::quorum::Terms;

use crate::rules::failure_detector::Pulse;
use crate::rules::pre_vote::PreVote;

/// What the leader supports, and the state of the link to it. A leader has this record for itself.
#[derive(Debug, Default)]
pub(crate) struct LeaderLink {
    /// Whether the leader, and the observer master if there is one, follow the current rules for sessions.
    pub(crate) is_current: bool,
    /// Java sends none.
    pub(crate) terms: Option<Terms>,
    /// Whether this server has ClickHouse Keeper's extensions, and the leader carries out their writes.
    pub(crate) has_keeper_writes: bool,
    pub(crate) pulse: Pulse,
    pub(crate) pre_vote: PreVote,
}

impl LeaderLink {
    /// Returns the terms as far as they can be trusted. Earlier builds could lose the record of a move.
    pub(crate) fn promise(&self) -> Terms {
        self.terms
            .filter(|_| self.is_current)
            .unwrap_or(Terms { moves_since: None })
    }

    pub(crate) fn records_moves(&self) -> bool {
        self.promise().moves_since.is_some()
    }
}
