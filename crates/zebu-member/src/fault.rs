//! Faults that the simulator injects into this crate, to verify that the simulator's checks detect them.

/// A fault that the simulator can inject into a member. Faults can be injected only with the `faults` cargo feature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Injected bug: after a stall, a leader steps down without proposing the transactions that it has already created.
    ProposesLate,
    /// A leader answers a `sync` request before a quorum has confirmed that it is still the leader.
    AnswersSyncUnconfirmed,
    /// A leader lets a client resume its session on a follower or observer while an earlier request from that session
    /// is still in flight.
    RevalidatesEarly,
    /// A leader accepts requests from learners while it is handing over its leadership.
    TakesRequestsAtTheEnd,
    /// Injected bug: a former observer votes or becomes leader while some of its transactions exist only in memory.
    /// This affects observers that run without a transaction log.
    VouchesForMemory,
    /// Injected bug: when a leader steps down, it closes its connections without sending the last commit messages.
    EndsLinksUnflushed,
    /// Injected bug: a leader disconnects a follower or observer that is slow to download the tree, even though the
    /// download is making progress.
    IgnoresTransfers,
    /// Injected bug: a follower forwards an observer's write although the client has already moved to another server.
    PassesOnLateWrites,
    /// An observer that has not been logging becomes a voter and resumes logging, which leaves a gap in its log.
    LogsAfterGap,
    /// While syncing with the leader, a follower or observer acknowledges transactions that are not yet durable.
    AcknowledgesEarly,
    /// Forces a server to reload its data from disk whenever it stops leading, following or observing. This fault is
    /// harmless on its own. The simulator uses it to expose other bugs that only show up after a reload.
    ReadsAgain,
    /// After its own process was paused, a server wrongly concludes that its clients and the other servers were silent
    /// during the pause.
    JudgesAfterPause,
    /// A server keeps a proposed configuration after the transaction that contains it was truncated from the log.
    KeepsLostConfig,
    /// Injected bug: a server forgets the newest ensemble configuration in its log. It should fall back to that
    /// configuration when it discards a proposed one that is not in the log.
    ForgetsLoggedConfig,
    /// Injected bug: an idle follower spins, because it always asks to be woken up immediately.
    WakesForNothing,
}
