//! The rules that keep a healthy quorum serving while other servers are half broken.

/// A rule against partial failures. Real servers apply all of them. The simulator switches them off, to show that its
/// checks find the outage that each one prevents, and to imitate releases that lack them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// A server that won an election and failed to lead is no candidate at the start of the next one.
    AvoidFailedWinner,
    /// A leader that lost its quorum is no candidate until it receives notifications from a quorum. If its followers
    /// timed out, it also counts as a failed winner.
    ListenBeforeStanding,
    /// A voter does not wait for `initLimit` if the winner does not send its epoch.
    LeaveSilentWinner,
    /// A voter joins a leader that has a quorum only with the voters that are still looking. A winner without
    /// followers gives way to another leader.
    CompleteQuorum,
    /// A leader steps down if all commits wait for its own disk.
    ResignWhenStalled,
}

impl Remedy {
    /// All rules.
    pub const ALL: [Self; 5] = [
        Self::AvoidFailedWinner,
        Self::ListenBeforeStanding,
        Self::LeaveSilentWinner,
        Self::CompleteQuorum,
        Self::ResignWhenStalled,
    ];
}
