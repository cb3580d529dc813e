//! Faults that can be injected into the simulated servers to check that the simulator finds them.
//!
//! Protocol faults are switches in `zebu-member` and `zebu-zab`, behind a cargo feature that only the simulator
//! enables. All other faults come from the simulated disk and network. The table in `docs/historical-bugs.md` gives
//! each fault's source.

use zebu_member::Fault;

/// A fault that can be injected into a simulated server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// A server reports its log as durable before it is.
    AckBeforeFlush,
    /// A server does not save its history's epoch (`currentEpoch`).
    EpochNotSaved,
    /// ZOOKEEPER-3023, 3911, 4646: `NEWLEADER` is acknowledged before the history is durable.
    HistoryAckedBeforeDurable,
    /// ZOOKEEPER-4685: followers acknowledge each transaction in the history before acknowledging the history as a
    /// whole. The leader mistakes the first of these for the `NEWLEADER` acknowledgement.
    FirstAckIsTheHistorys,
    /// ZOOKEEPER-4394: a learner fails when a proposal sent before `NEWLEADER` is committed between `NEWLEADER` and
    /// `UPTODATE`. Java leaders send commits in that window; simulated leaders do so in every other run.
    CommitBehindNewLeader,
    /// ZOOKEEPER-4643: `currentEpoch` is saved before the history.
    EpochBeforeHistory,
    /// ZOOKEEPER-4837: a server keeps a snapshot that contains transactions truncated from the log.
    SnapshotSurvivesTruncation,
    /// When a log is truncated to a zxid it does not contain, the first record after that zxid wrongly survives.
    FirstRecordSurvivesTruncation,
    /// A leader orders a learner to truncate to a transaction that may not be in the learner's log, for example because
    /// it arrived in a snapshot. A Java learner then keeps a transaction that was never committed.
    TruncatesAnywhere,
    /// ZOOKEEPER-5094: after an interrupted synchronization, a server treats the transactions received so far as its
    /// history, although they are only in memory.
    AbortedSyncKept,
    /// A leader works out which transactions a learner is missing, but does not register the learner for new proposals
    /// until later.
    RegisteredLate,
    /// ZOOKEEPER-3642, 2872: a server treats a leader's snapshot as its history before the snapshot is on disk.
    SnapshotNotDurable,
    /// ZOOKEEPER-4925: a new leader fails to send learners the transactions it received while synchronizing with an
    /// earlier leader.
    HoleInCommittedLog,
    /// ZOOKEEPER-2846: a server keeps its old log when it installs a leader's snapshot. Later, it sends learners
    /// transactions from that log, despite the gap between the log and the snapshot.
    HoleInLogOnDisk,
    /// ZOOKEEPER-3104: `NEWLEADER` is sent before the tree.
    NewLeaderBeforeTree,
    /// ZOOKEEPER-1277, 2789, 4883: a leader does not check for zxid counter overflow.
    CounterRunsOn,
    /// ZOOKEEPER-1675, 2136, 3600: a leader answers a sync without confirming that it is still the leader.
    SyncUnconfirmed,
    /// ZOOKEEPER-2307, 2354, 4269: `currentEpoch` is saved before `acceptedEpoch`.
    EpochFilesSwapped,
    /// ZOOKEEPER-2845, 4712, 4541, 4502: in its vote, a server reports its last applied transaction instead of its last
    /// logged one.
    VotesBeforeLogEnds,
    /// ZOOKEEPER-2355: a server fails while handling a proposal, then reports that proposal as the end of its history.
    LastSeenReported,
    /// ZOOKEEPER-261, 2325: a server votes even though its disk was wiped.
    WipedVotes,
    /// A wiped server votes after a restart, although it has received only the leader's tree and not the leader's epoch.
    HalfRefilledVotes,
    /// A server retries a failed write or fsync in a new file.
    FailedFsyncRetried,
    /// A server follows a leader from an older epoch, and the leader accepts it.
    EpochGoesBack,
    /// After its process was paused, a leader steps down without first proposing the transactions that it has prepared.
    ProposedLate,
    /// A learner accepts any reconnecting client's session without asking the leader whether the session exists.
    SessionsUnasked,
    /// A learner does not report to its leader which clients have been active.
    ClientsNotHeardOf,
    /// A leader lets a client resume its session on another server before the client's earlier requests are complete.
    RevalidatedEarly,
    /// After a client reconnects, its reads do not wait for its earlier writes.
    EarlierWritesOvertaken,
    /// A server does not save the last proposed ensemble configuration. After a restart, it knows only the committed
    /// one.
    LastSeenForgotten,
    /// A server is interrupted while replacing its files with a leader's tree. It finishes the replacement on a later
    /// start, even though another ZooKeeper implementation has used the directory in between.
    InstallCompletedLate,
    /// ZOOKEEPER-4643: before a learner has the leader's history, it saves the leader's epoch in the file that Java
    /// reads. A Java server started on these files then claims to have that epoch's history.
    EpochClaimedEarly,
    /// A server saves a leader's tree under a file name that only zebu recognizes.
    SnapshotOfOneProgram,
    /// ZOOKEEPER-4026: a create in a multi is logged as a create2, which servers of older releases skip.
    CreateSkippedInMulti,
    /// A learner fails to notice that its result from applying a transaction differs from the leader's.
    DivergenceUnnoticed,
    /// A server fails to detect at startup that its newest log file was deleted.
    LostLogUnnoticed,
    /// A learner keeps waking up with nothing to do, which ties up a CPU core.
    NeverRests,
    /// A leader writes its log in its main loop, so all servers have to wait for the leader's disk.
    LeaderWaitsForItsDisk,
    /// An observer without a log becomes a voter, and votes or leads with a history that is only in memory.
    MemoryVouchedFor,
    /// An observer without a log becomes a voter and resumes logging, leaving a gap in the log.
    LogContinuedAfterGap,
    /// A leader handing over leadership closes its connections before sending the last commits.
    LinksEndedUnflushed,
    /// A leader disconnects a learner that takes longer than `initLimit` to receive a tree.
    TransfersIgnored,
    /// A server keeps a proposed configuration after the transaction that contains it was truncated from the log.
    LostListKept,
    /// A server forgets a configuration change that is in its log, because it overwrites the saved configuration with a
    /// later one from the leader that it has not logged yet.
    LoggedListReplaced,
    /// A server forgets a configuration change that is still in its log, without waiting until the leader's tree has
    /// replaced that log.
    LoggedListDropped,
    /// A follower forwards a late write from an observer after the client has moved to another server.
    LateWritePassedOn,
    /// After its process was paused, a server treats other servers as unresponsive without first reading the messages
    /// they sent during the pause.
    PauseJudged,
    /// A leader accepts writes even though its disk is nearly full.
    RoomIgnored,
    /// A server whose disk was nearly full refuses writes until it is restarted.
    RoomUnnoticed,
    /// A leader steps down whenever its disk is nearly full, even if every other server's disk is full too.
    LowLeaderGivesUp,
}

impl Bug {
    /// Returns the corresponding fault in `zebu-member`, if this is a protocol fault.
    pub(crate) const fn in_member(self) -> Option<Fault> {
        match self {
            Self::HistoryAckedBeforeDurable => Some(Fault::AcknowledgesEarly),
            Self::VotesBeforeLogEnds | Self::AbortedSyncKept | Self::LastSeenReported => Some(Fault::ReadsAgain),
            Self::CounterRunsOn => Some(Fault::TakesRequestsAtTheEnd),
            Self::SyncUnconfirmed => Some(Fault::AnswersSyncUnconfirmed),
            Self::ProposedLate => Some(Fault::ProposesLate),
            Self::RevalidatedEarly => Some(Fault::RevalidatesEarly),
            Self::NeverRests => Some(Fault::WakesForNothing),
            Self::MemoryVouchedFor => Some(Fault::VouchesForMemory),
            Self::LogContinuedAfterGap => Some(Fault::LogsAfterGap),
            Self::LinksEndedUnflushed => Some(Fault::EndsLinksUnflushed),
            Self::TransfersIgnored => Some(Fault::IgnoresTransfers),
            Self::LoggedListReplaced => Some(Fault::ForgetsLoggedConfig),
            Self::LostListKept => Some(Fault::KeepsLostConfig),
            Self::LateWritePassedOn => Some(Fault::PassesOnLateWrites),
            Self::PauseJudged => Some(Fault::JudgesAfterPause),
            _ => None,
        }
    }

    /// All faults.
    pub const ALL: [Self; 50] = [
        Self::AckBeforeFlush,
        Self::EpochNotSaved,
        Self::HistoryAckedBeforeDurable,
        Self::FirstAckIsTheHistorys,
        Self::CommitBehindNewLeader,
        Self::EpochBeforeHistory,
        Self::SnapshotSurvivesTruncation,
        Self::FirstRecordSurvivesTruncation,
        Self::TruncatesAnywhere,
        Self::AbortedSyncKept,
        Self::RegisteredLate,
        Self::SnapshotNotDurable,
        Self::HoleInCommittedLog,
        Self::HoleInLogOnDisk,
        Self::NewLeaderBeforeTree,
        Self::CounterRunsOn,
        Self::SyncUnconfirmed,
        Self::EpochFilesSwapped,
        Self::VotesBeforeLogEnds,
        Self::LastSeenReported,
        Self::WipedVotes,
        Self::FailedFsyncRetried,
        Self::HalfRefilledVotes,
        Self::EpochGoesBack,
        Self::ProposedLate,
        Self::SessionsUnasked,
        Self::ClientsNotHeardOf,
        Self::RevalidatedEarly,
        Self::EarlierWritesOvertaken,
        Self::LastSeenForgotten,
        Self::InstallCompletedLate,
        Self::EpochClaimedEarly,
        Self::SnapshotOfOneProgram,
        Self::CreateSkippedInMulti,
        Self::DivergenceUnnoticed,
        Self::LostLogUnnoticed,
        Self::NeverRests,
        Self::LeaderWaitsForItsDisk,
        Self::MemoryVouchedFor,
        Self::LogContinuedAfterGap,
        Self::LinksEndedUnflushed,
        Self::TransfersIgnored,
        Self::LostListKept,
        Self::LoggedListReplaced,
        Self::LoggedListDropped,
        Self::LateWritePassedOn,
        Self::PauseJudged,
        Self::RoomIgnored,
        Self::RoomUnnoticed,
        Self::LowLeaderGivesUp,
    ];
}
