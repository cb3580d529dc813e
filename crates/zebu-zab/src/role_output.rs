//! Actions and events that the leader and learner roles return to the [`Peer`](crate::Peer).

use alloc::sync::Arc;

use zebu_proto::Sid;
use zebu_proto::quorum::QuorumConfig;

/// An action or event that the leader or learner code returns to the `Peer`. The `Peer` passes I/O actions (of type
/// `E`) on to its caller, and handles the other events itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RoleOutput<E> {
    /// An action for the driver.
    Effect(E),
    /// A configuration was proposed. It must be durable before any later transaction is logged.
    ConfigProposed(Arc<QuorumConfig>),
    /// A configuration is committed.
    ConfigCommitted {
        config: Arc<QuorumConfig>,
        /// The server that should lead under the new configuration, if one was named.
        leader: Option<Sid>,
    },
    /// The role has ended for the given reason. The server looks for a leader again.
    Ended(RoleEnd),
}

impl<E> From<E> for RoleOutput<E> {
    fn from(effect: E) -> Self {
        Self::Effect(effect)
    }
}

/// Why a role has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoleEnd {
    /// A handover is complete.
    HandedOver,
    /// A reconfiguration has named another leader.
    Retired,
    /// An established leader has lost its followers.
    QuorumLost,
    /// A learner has lost its connection to the leader, for example because the leader restarts.
    LeaderLost,
    /// A reason that is only logged.
    Other(&'static str),
}

impl RoleEnd {
    /// Returns the words for the log.
    #[must_use]
    pub const fn text(self) -> &'static str {
        match self {
            Self::HandedOver => "leadership is handed over",
            Self::Retired => "another server leads with the new configuration",
            Self::QuorumLost => "too few followers are left for a quorum",
            Self::LeaderLost => "the connection to the leader is lost",
            Self::Other(text) => text,
        }
    }
}

impl From<&'static str> for RoleEnd {
    fn from(text: &'static str) -> Self {
        Self::Other(text)
    }
}
