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
    Ended(&'static str),
}

impl<E> From<E> for RoleOutput<E> {
    fn from(effect: E) -> Self {
        Self::Effect(effect)
    }
}
