//! Faults that the simulator injects into this crate, to verify that the simulator's checks detect them.

/// A fault that the simulator can inject into a member. Available only with the `faults` cargo feature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A leader that was stalled steps down without first proposing its prepared transactions.
    ProposesLate,
    /// A leader answers a sync before its quorum has confirmed that it still leads.
    AnswersSyncUnconfirmed,
    /// A leader lets a client resume its session on a learner while an earlier request from the session is still in
    /// flight.
    RevalidatesEarly,
    /// A leader accepts requests from learners while it is handing over its leadership.
    TakesRequestsAtTheEnd,
    /// An observer without a log votes or becomes leader, even though part of its history exists only in memory.
    VouchesForMemory,
    /// A leader that steps down closes its connections before it has sent the last commits.
    EndsLinksUnflushed,
    /// A leader disconnects learners that take a long time to receive a tree.
    IgnoresTransfers,
    /// A follower forwards a late write from an observer, although the client has already moved to another server.
    PassesOnLateWrites,
    /// An observer that has not been logging becomes a voter and resumes logging, which leaves a gap in its log.
    LogsAfterGap,
    /// A learner acknowledges the leader's history before the history is durable.
    AcknowledgesEarly,
    /// A server reloads its history from disk whenever a role ends. This should be harmless, provided the reload yields
    /// the correct history.
    ReadsAgain,
    /// After its own process was paused, a server wrongly concludes that its clients and the other servers were silent
    /// during the pause.
    JudgesAfterPause,
    /// A server keeps a proposed configuration after the transaction that contains it was truncated from the log.
    KeepsLostConfig,
    /// A server discards a proposed configuration that is not in its log, but fails to revert to the newest
    /// configuration in its history.
    ForgetsLoggedConfig,
    /// A follower always asks to be woken again immediately, even if no work is due.
    WakesForNothing,
}
