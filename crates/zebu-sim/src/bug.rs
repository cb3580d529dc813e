//! Faults that can be injected into the simulated servers to check that the simulator finds them.
//!
//! Protocol faults are switches in `zebu-member` and `zebu-zab`, behind a cargo feature that only the simulator
//! enables. All other faults come from the simulated disk and network. The table in `historical-bugs.md` gives
//! each fault's source.

use zebu_member::Fault;
use zebu_node::HoldFault;
use zebu_zab::{IdentityRule, Remedy, RepairRule};

/// A fault that can be injected into a simulated server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// A server reports its log as durable before it is.
    AckBeforeFlush,
    /// A server does not save `currentEpoch`, the epoch of the leader that it last synchronized with.
    EpochNotSaved,
    /// ZOOKEEPER-3023, 3911, 4646: a learner acknowledges `NEWLEADER` before the transactions received from the leader
    /// are durable.
    HistoryAckedBeforeDurable,
    /// ZOOKEEPER-4685: during synchronization, a follower acknowledges each transaction individually before it
    /// acknowledges `NEWLEADER`. The leader mistakes the first of these acknowledgements for the reply to `NEWLEADER`.
    FirstAckIsTheHistorys,
    /// ZOOKEEPER-4394: a learner fails if it receives a proposal, then `NEWLEADER`, and then the proposal's commit
    /// before `UPTODATE`. Java leaders can send this sequence, as can simulated leaders in runs with an odd seed.
    CommitBehindNewLeader,
    /// ZOOKEEPER-4643: a learner saves `currentEpoch` before it saves the transactions received from the leader.
    EpochBeforeHistory,
    /// ZOOKEEPER-4837: a server keeps a snapshot that contains transactions truncated from the log.
    SnapshotSurvivesTruncation,
    /// When a log is truncated to a zxid it does not contain, the first record after that zxid wrongly survives.
    FirstRecordSurvivesTruncation,
    /// A leader instructs a learner to truncate its log to a zxid that may not be in that log, for example because the
    /// learner received the transaction as part of a snapshot. A Java learner then removes one record too few, and
    /// keeps a transaction that was never committed.
    TruncatesAnywhere,
    /// A leader sends a Java learner a tree under a zxid that lies before the end of the learner's log. Java keeps that
    /// log, and replays its uncommitted end at the next start.
    TreeBelowKeptLog,
    /// ZOOKEEPER-5094: after an interrupted synchronization, a server claims to have the transactions it received so
    /// far, although they are only in memory.
    AbortedSyncKept,
    /// A leader works out which transactions a learner is missing, but only later starts sending it new proposals. The
    /// learner misses the proposals made in between.
    RegisteredLate,
    /// ZOOKEEPER-3642, 2872: a server claims to have the transactions in a leader's snapshot before that snapshot is on
    /// disk.
    SnapshotNotDurable,
    /// ZOOKEEPER-4925: a new leader fails to send learners the transactions it received while synchronizing with an
    /// earlier leader.
    HoleInCommittedLog,
    /// ZOOKEEPER-2846: a server keeps its old log when it installs a leader's snapshot. Later, it sends learners
    /// transactions from that log, despite the gap between the log and the snapshot.
    HoleInLogOnDisk,
    /// ZOOKEEPER-3104: a leader sends `NEWLEADER` to a learner before it sends the snapshot of its tree.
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
    /// ZOOKEEPER-2355: a server fails to process a proposal, but then reports that proposal as its last transaction.
    LastSeenReported,
    /// ZOOKEEPER-261, 2325: a server votes even though its disk was wiped.
    WipedVotes,
    /// A server votes before it has fully recovered from a disk wipe. This happens if it restarts after receiving the
    /// leader's tree, but before receiving the leader's epoch.
    HalfRefilledVotes,
    /// After a write or fsync fails, a server retries it in a new file instead of stopping.
    FailedFsyncRetried,
    /// A server follows a leader whose epoch is older than its own, and the leader accepts this follower.
    EpochGoesBack,
    /// After its process was paused, a leader steps down without proposing the transactions that it had already
    /// prepared.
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
    /// A server overwrites newer data with an outdated tree. First, zebu is interrupted while saving a tree from the
    /// leader. Next, Java ZooKeeper runs on the same data directory. Finally, zebu starts again and wrongly finishes
    /// saving the old tree.
    InstallCompletedLate,
    /// ZOOKEEPER-4643: a learner writes the leader's epoch to `currentEpoch.tmp` before it has received the leader's
    /// transactions. A Java server started on the same data directory can then wrongly claim to be synchronized with
    /// that leader.
    EpochClaimedEarly,
    /// A server saves a leader's tree under a file name that only zebu recognizes. A Java server started on the same
    /// data directory cannot find the tree.
    SnapshotOfOneProgram,
    /// ZOOKEEPER-4026: a create in a multi is logged as a create2, which servers of older releases skip.
    CreateSkippedInMulti,
    /// A learner applies a transaction, gets a different result than the leader did, and does not notice.
    DivergenceUnnoticed,
    /// A server fails to detect at startup that its newest log file was deleted.
    LostLogUnnoticed,
    /// A learner keeps waking up with nothing to do, which ties up a CPU core.
    NeverRests,
    /// A leader writes its log in its main loop, so all servers have to wait for the leader's disk.
    LeaderWaitsForItsDisk,
    /// An observer that keeps no log becomes a voter. It then votes or leads on the basis of transactions that it has
    /// only in memory.
    MemoryVouchedFor,
    /// An observer without a log becomes a voter and resumes logging, leaving a gap in the log.
    LogContinuedAfterGap,
    /// A leader handing over leadership closes its connections before sending the last commits.
    LinksEndedUnflushed,
    /// A leader disconnects a learner that takes longer than `initLimit` to receive a tree.
    TransfersIgnored,
    /// A server keeps a proposed configuration after the transaction that contains it was truncated from the log.
    LostListKept,
    /// A server forgets a configuration change that is in its log. This happens when it discards a later change that
    /// was proposed but never logged, and fails to fall back to the logged one.
    LoggedListReplaced,
    /// A server forgets a proposed configuration change as soon as the leader sends an older configuration. This is too
    /// early, because the change stays in the server's log until the leader's tree has been saved.
    LoggedListDropped,
    /// A follower forwards a delayed write from an observer, even though the client that sent it has since moved to
    /// another server.
    LateWritePassedOn,
    /// After its process was paused, a server treats other servers as unresponsive without first reading the messages
    /// they sent during the pause.
    PauseJudged,
    /// A server that is cut off keeps its clients although their sessions may have expired elsewhere.
    LeaseIgnored,
    /// A learner takes each ping as proof that its leader hears it and has a quorum.
    PingsTrusted,
    /// A server waits for its disk without telling the others why it is silent.
    WriteUnannounced,
    /// A server without a leader answers the reads of held clients, from a tree with uncommitted transactions.
    HeldReadAnswered,
    /// Held clients receive replies and events before a leader has confirmed their transactions.
    HeldOutputSentEarly,
    /// Held clients receive their events twice.
    HeldEventsDoubled,
    /// Held clients lose their watches.
    HeldWatchesLost,
    /// Clients stay connected while the tree is replaced or cut back.
    HeldAcrossTrees,
    /// Clients are held for longer than the setting allows.
    HeldTooLong,
    /// A connection continues, but its writes that were lost with the leader are not forwarded again.
    UncertainWriteHeld,
    /// A connection continues although its session has ended during the hold.
    EndedSessionHeld,
    /// A connection continues although its session has moved, because the leader has not recorded the move.
    MovedSessionHeld,
    /// The requests that have waited for a leader are carried out in reverse order.
    ParkedReordered,
    /// The requests that have waited for a leader are carried out twice.
    ParkedRepeated,
    /// A learner continues to forward requests while its leader hands over.
    ForwardedAfterPause,
    /// After a return to the same leader, a server forwards the writes again that the leader has already proposed.
    ProposedWriteRepeated,
    /// A leader vouches for the moves of its predecessor although a voter has restarted.
    LostMoveForgotten,
    /// A held connection writes although its previous leader has not recorded moves.
    UnrecordedMovesIgnored,
    /// A connection that was offered Keeper's writes outlives the last leader that carries them out.
    KeeperOfferKept,
    /// A leader says that a leader which it knows nothing of has recorded moves.
    MissedLeaderVouchedFor,
    /// A leader answers handshakes after a pause, before it knows that it still leads.
    WokenLeaderAdmits,
    /// A learner leaves a silent leader although no other server misses it.
    LeaderLeftAlone,
    /// A silent leader is replaced although the election takes longer than the silence.
    SlowElectionIgnored,
    /// After a silence, clients are disconnected while a Java server would still serve them.
    HeldLessThanJava,
    /// A client is held until it is too late for it to resume its session elsewhere.
    ShortSessionHeld,
    /// The sessions of a learner that stops reporting expire while their leases last.
    GraceDenied,
    /// An observer master confirms a report of active sessions that it has not passed on.
    UnrelayedReportConfirmed,
    /// The successor of a silent leader starts the timeouts on taking office, before `syncLimit` has passed.
    ExpiredBeforeSyncLimit,
    /// A silent leader is replaced early although a member runs Java.
    EarlyFailoverBesideJava,
    /// A leader keeps its terms although it had no room to record a move.
    UnrecordedMoveHidden,
    /// A learner reports old activity as new on each link.
    OldActivityRepeated,
    /// A leader confirms the report of a session that it is ending.
    LateReportConfirmed,
    /// A closeSession request is lost with its connection.
    CloseDropped,
    /// The waiting requests of a dead client keep its session for as long as they last.
    BacklogKeepsSession,
    /// A server answers a read of a client that was silent, without asking the leader.
    ReadWithoutLease,
    /// A leader counts the time in which it had no quorum against the sessions of absent learners.
    ExpiredWithoutQuorum,
    /// A server that holds clients applies the uncommitted end of its log before it knows the next leader.
    UncommittedAppliedEarly,
    /// A leader accepts writes even though its disk is nearly full.
    RoomIgnored,
    /// A server whose disk was nearly full refuses writes until it is restarted.
    RoomUnnoticed,
    /// A leader steps down whenever its disk is nearly full, even if every other server's disk is full too.
    LowLeaderGivesUp,
    /// A server counts the votes of another ensemble, and takes its lists.
    ForeignVotesCounted,
    /// A server follows a leader that lacks its committed history.
    OtherHistoryFollowed,
    /// A server deletes its files for the tree of a leader that may lack their contents.
    UnknownHistoryDeleted,
    /// An identity becomes firm although a voter may have another one.
    IdentityFirmEarly,
    /// An identity stays firm under a Java leader, whose history may be another.
    IdentityKeptUnderJava,
    /// A server that cannot lead, for example because it accepts no connections, wins every election.
    FailedWinnerChosenAgain,
    /// A leader that receives nothing loses its quorum, and wins the next election.
    DeafLeaderStands,
    /// Voters wait for `initLimit` for a winner whose disk hangs.
    SilentWinnerAwaited,
    /// A voter does not join a winner whose other voters have failed, although the two would be a quorum.
    LonelyWinnerIgnored,
    /// A leader whose disk hangs keeps its followers, although they are too few to commit without it.
    StalledLeaderStays,
    /// A client's event is handled before earlier ones that still wait in the node thread's queue.
    QueueOvertaken,
    /// A member whose snapshots and logs are gone votes with the epoch in its files.
    EpochWithoutDataVotes,
    /// Recovery does not check where a log's header says that the previous one ends.
    LogHeadersIgnored,
    /// A damaged member votes with the part of its history that it can read.
    DamagedMemberVotes,
    /// A restart forgets that the files were damaged, or that their repair is not complete.
    DamageForgotten,
    /// A member that has lost `acceptedEpoch` joins a leader although another candidate may have its promise.
    LostPromiseIgnored,
    /// A server tells a member without data that it follows a leader whose epoch it has not accepted.
    UnpromisedFollowerAnswers,
    /// A damaged member takes the tree of a leader that lacks its committed history.
    LackingLeaderRepairs,
    /// Copies start, or damaged members follow an accepted loss, before all voters are heard.
    LossAcceptedUnheard,
    /// Damaged members start by themselves, as copies do.
    DamageTakenForCopy,
    /// An accepted loss covers a voter that can read more.
    ShorterHistoryBacked,
    /// Empty voters elect each other although they have heard of data.
    EmptyVotersElect,
    /// Copies elect while a longer one is still starting.
    LateCopyLeftOut,
    /// A blank history does not give way to another.
    BlankHistoryStays,
    /// A quorum forms without a survivor that alone has written.
    SurvivorPassedOver,
    /// The grace for an observer ends when its master gives up on it.
    GraceEndsWithSearch,
    /// The server of a session's last handshake gets no grace after a late packet elsewhere.
    HandshakeGetsNoGrace,
    /// A member that knows that its tree differs wins an election among equal histories.
    DoubtedTreeStands,
    /// A leader that knows that its tree differs sends it to learners at once.
    DoubtedTreeSent,
    /// A leader makes followers replace their trees without a quorum for its own.
    TreesJudgedAlone,
    /// A leader stays although a quorum agrees on another tree.
    WrongLeaderStays,
    /// A member whose tree differs again after a repair is repaired again and again.
    TreeRepairedInVain,
    /// Two trees that differ from the digests of the history outvote the one that has them.
    DoubtedTreesOutvote,
    /// Linearizable reads rely on the sync of a Java leader, which asks no quorum.
    JavaSyncTrusted,
    /// Linearizable reads join a confirmation that began before they arrived.
    EarlierConfirmationShared,
    /// A leader ends a session for an operator without waiting for the session's server.
    EvictedUnconfirmed,
    /// A leader ends a session for an operator although a lease of an earlier leader may last.
    EvictedDespiteOldLease,
    /// Only the node thread closes connections at their deadlines, also while it is blocked.
    DeadlinesAwaitNodeThread,
    /// A new leader counts `syncLimit` only from its own last contact with its predecessor.
    VotersPatienceIgnored,
    /// A leader that came from an early election allows the next one at once.
    CooldownSkipped,
    /// A cooldown ends with its leader.
    CooldownForgotten,
    /// A pause of the leader prolongs the sessions beyond its cooldown.
    CooldownOutlived,
    /// A silent leader is replaced early in spite of `leaderServes=no`.
    EarlyFailoverWithoutServing,
    /// A server reads its tree again after each cut of its log.
    ReloadedAfterEachCut,
    /// A server keeps its tree after a cut of its log, although it has applied what is cut off.
    AppliedTailKept,
    /// A server keeps its tree although the store has not confirmed the cut of its log.
    UnconfirmedCutTrusted,
    /// A deposed leader cannot repeat the writes of its own clients.
    OwnWritesForgotten,
    /// A server keeps a cached list of children after they have changed.
    StaleListKept,
}

impl Bug {
    /// Returns the `Fault` that switches this bug on in `zebu-member`, or `None` if the bug is injected elsewhere.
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
            Self::LeaseIgnored => Some(Fault::IgnoresLeases),
            Self::PingsTrusted => Some(Fault::TrustsPings),
            Self::WriteUnannounced => Some(Fault::WritesUnannounced),
            Self::HeldOutputSentEarly => Some(Fault::InHold(HoldFault::SendsEarly)),
            Self::HeldWatchesLost => Some(Fault::ForgetsHeldWatches),
            Self::HeldAcrossTrees => Some(Fault::HoldsAcrossTrees),
            Self::HeldTooLong => Some(Fault::HoldsTooLong),
            Self::UncertainWriteHeld => Some(Fault::InHold(HoldFault::KeepsUncertain)),
            Self::EndedSessionHeld => Some(Fault::InHold(HoldFault::KeepsEnded)),
            Self::MovedSessionHeld => Some(Fault::ForgetsMoves),
            Self::ParkedReordered => Some(Fault::ReordersParked),
            Self::ParkedRepeated => Some(Fault::RepeatsParked),
            Self::ForwardedAfterPause => Some(Fault::ForwardsAfterPause),
            Self::ProposedWriteRepeated => Some(Fault::InHold(HoldFault::RepeatsProposed)),
            Self::LostMoveForgotten => Some(Fault::TrustsRestartedVoters),
            Self::UnrecordedMovesIgnored => Some(Fault::TrustsAnyLeader),
            Self::KeeperOfferKept => Some(Fault::InHold(HoldFault::KeepsKeeperOffer)),
            Self::MissedLeaderVouchedFor => Some(Fault::VouchesForEarlierLeaders),
            Self::WokenLeaderAdmits => Some(Fault::TrustsOwnLeadership),
            Self::LeaderLeftAlone => Some(Fault::LeavesAlone),
            Self::SlowElectionIgnored => Some(Fault::IgnoresSlowElections),
            Self::HeldLessThanJava => Some(Fault::HoldsLessThanJava),
            Self::ShortSessionHeld => Some(Fault::HoldsShortSessions),
            Self::GraceDenied => Some(Fault::DeniesGrace),
            Self::UnrelayedReportConfirmed => Some(Fault::ConfirmsUnrelayed),
            Self::ExpiredBeforeSyncLimit => Some(Fault::ExpiresBeforeSyncLimit),
            Self::EarlyFailoverBesideJava => Some(Fault::FailsOverBesideJava),
            Self::UnrecordedMoveHidden => Some(Fault::HidesUnrecordedMoves),
            Self::OldActivityRepeated => Some(Fault::ReportsWholeTimeouts),
            Self::LateReportConfirmed => Some(Fault::ConfirmsLateReports),
            Self::CloseDropped => Some(Fault::DropsCloses),
            Self::ExpiredWithoutQuorum => Some(Fault::ExpiresWithoutQuorum),
            Self::UncommittedAppliedEarly => Some(Fault::AppliesLogEarly),
            Self::PauseJudged => Some(Fault::JudgesAfterPause),
            Self::DoubtedTreeStands => Some(Fault::StandsWithDoubtedTree),
            Self::DoubtedTreeSent => Some(Fault::SendsDoubtedTree),
            Self::TreesJudgedAlone => Some(Fault::JudgesTreesAlone),
            Self::WrongLeaderStays => Some(Fault::LeadsWithWrongTree),
            Self::DoubtedTreesOutvote => Some(Fault::CountsDoubtedTrees),
            Self::TreeRepairedInVain => Some(Fault::RepairsInVain),
            Self::JavaSyncTrusted => Some(Fault::TrustsAnySync),
            Self::EarlierConfirmationShared => Some(Fault::SharesEarlierConfirmation),
            Self::EvictedUnconfirmed => Some(Fault::EvictsUnconfirmed),
            Self::EvictedDespiteOldLease => Some(Fault::EvictsDespiteOldLeases),
            Self::VotersPatienceIgnored => Some(Fault::IgnoresVotersPatience),
            Self::GraceEndsWithSearch => Some(Fault::EndsGraceWithSearch),
            Self::HandshakeGetsNoGrace => Some(Fault::InHold(HoldFault::ForgetsHandshake)),
            Self::CooldownForgotten => Some(Fault::ForgetsCooldown),
            Self::CooldownSkipped => Some(Fault::SkipsCooldown),
            Self::CooldownOutlived => Some(Fault::EndsCooldownOnTime),
            Self::EarlyFailoverWithoutServing => Some(Fault::FailsOverWithoutServing),
            Self::ReloadedAfterEachCut => Some(Fault::ReloadsAfterEachCut),
            Self::AppliedTailKept => Some(Fault::KeepsAppliedTail),
            Self::UnconfirmedCutTrusted => Some(Fault::TrustsAnyCut),
            Self::OwnWritesForgotten => Some(Fault::InHold(HoldFault::ForgetsOwnWrites)),
            _ => None,
        }
    }

    /// Returns the rules of `zebu-zab` that this bug switches off.
    pub(crate) const fn switches_off(self) -> &'static [Remedy] {
        match self {
            Self::FailedWinnerChosenAgain => &[Remedy::AvoidFailedWinner],
            Self::DeafLeaderStands => &[Remedy::ListenBeforeStanding],
            Self::SilentWinnerAwaited => &[Remedy::LeaveSilentWinner],
            Self::LonelyWinnerIgnored => &[Remedy::CompleteQuorum],
            Self::StalledLeaderStays => &[Remedy::ResignWhenStalled],
            _ => &[],
        }
    }

    /// Returns the rule about identities that this bug switches off.
    pub(crate) const fn without_identity_rule(self) -> Option<IdentityRule> {
        match self {
            Self::ForeignVotesCounted => Some(IdentityRule::IgnoreForeigners),
            // The comparison of histories is a second defence against an older leader.
            Self::OtherHistoryFollowed | Self::EpochGoesBack => Some(IdentityRule::RefuseOtherHistory),
            Self::UnknownHistoryDeleted => Some(IdentityRule::KeepUnknown),
            Self::IdentityFirmEarly => Some(IdentityRule::AwaitAllVoters),
            Self::IdentityKeptUnderJava => Some(IdentityRule::DoubtUnderOthers),
            _ => None,
        }
    }

    /// Returns the rule about repairs that this bug switches off.
    pub(crate) const fn without_repair_rule(self) -> Option<RepairRule> {
        match self {
            Self::LostPromiseIgnored => Some(RepairRule::AwaitLostPromise),
            Self::UnpromisedFollowerAnswers => Some(RepairRule::AnswerAfterPromise),
            Self::LackingLeaderRepairs => Some(RepairRule::JudgeByRemains),
            Self::LossAcceptedUnheard => Some(RepairRule::HearAllVoters),
            Self::DamageTakenForCopy => Some(RepairRule::AwaitOperator),
            Self::ShorterHistoryBacked => Some(RepairRule::BackOnlyLongest),
            Self::EmptyVotersElect => Some(RepairRule::AwaitData),
            // The wait of an empty voter is a second defence against an epoch without data.
            Self::WipedVotes | Self::EpochWithoutDataVotes => Some(RepairRule::AwaitAllVoters),
            Self::LateCopyLeftOut => Some(RepairRule::AwaitLateVoters),
            Self::BlankHistoryStays => Some(RepairRule::GiveWay),
            Self::SurvivorPassedOver => Some(RepairRule::AwaitSurvivor),
            _ => None,
        }
    }

    /// All faults.
    pub const ALL: [Self; 136] = [
        Self::AckBeforeFlush,
        Self::EpochNotSaved,
        Self::HistoryAckedBeforeDurable,
        Self::FirstAckIsTheHistorys,
        Self::CommitBehindNewLeader,
        Self::EpochBeforeHistory,
        Self::SnapshotSurvivesTruncation,
        Self::FirstRecordSurvivesTruncation,
        Self::TruncatesAnywhere,
        Self::TreeBelowKeptLog,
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
        Self::LeaseIgnored,
        Self::PingsTrusted,
        Self::WriteUnannounced,
        Self::HeldReadAnswered,
        Self::HeldOutputSentEarly,
        Self::HeldEventsDoubled,
        Self::HeldWatchesLost,
        Self::HeldAcrossTrees,
        Self::HeldTooLong,
        Self::UncertainWriteHeld,
        Self::EndedSessionHeld,
        Self::MovedSessionHeld,
        Self::ParkedReordered,
        Self::ParkedRepeated,
        Self::ForwardedAfterPause,
        Self::ProposedWriteRepeated,
        Self::LostMoveForgotten,
        Self::UnrecordedMovesIgnored,
        Self::KeeperOfferKept,
        Self::MissedLeaderVouchedFor,
        Self::WokenLeaderAdmits,
        Self::LeaderLeftAlone,
        Self::SlowElectionIgnored,
        Self::HeldLessThanJava,
        Self::ShortSessionHeld,
        Self::GraceDenied,
        Self::UnrelayedReportConfirmed,
        Self::ExpiredBeforeSyncLimit,
        Self::EarlyFailoverBesideJava,
        Self::UnrecordedMoveHidden,
        Self::OldActivityRepeated,
        Self::LateReportConfirmed,
        Self::CloseDropped,
        Self::BacklogKeepsSession,
        Self::ReadWithoutLease,
        Self::ExpiredWithoutQuorum,
        Self::UncommittedAppliedEarly,
        Self::RoomIgnored,
        Self::RoomUnnoticed,
        Self::LowLeaderGivesUp,
        Self::ForeignVotesCounted,
        Self::OtherHistoryFollowed,
        Self::UnknownHistoryDeleted,
        Self::IdentityFirmEarly,
        Self::IdentityKeptUnderJava,
        Self::FailedWinnerChosenAgain,
        Self::DeafLeaderStands,
        Self::SilentWinnerAwaited,
        Self::LonelyWinnerIgnored,
        Self::StalledLeaderStays,
        Self::QueueOvertaken,
        Self::EpochWithoutDataVotes,
        Self::LogHeadersIgnored,
        Self::DamagedMemberVotes,
        Self::DamageForgotten,
        Self::LostPromiseIgnored,
        Self::UnpromisedFollowerAnswers,
        Self::LackingLeaderRepairs,
        Self::LossAcceptedUnheard,
        Self::DamageTakenForCopy,
        Self::ShorterHistoryBacked,
        Self::EmptyVotersElect,
        Self::LateCopyLeftOut,
        Self::DoubtedTreeStands,
        Self::DoubtedTreeSent,
        Self::TreesJudgedAlone,
        Self::WrongLeaderStays,
        Self::TreeRepairedInVain,
        Self::DoubtedTreesOutvote,
        Self::JavaSyncTrusted,
        Self::EarlierConfirmationShared,
        Self::EvictedUnconfirmed,
        Self::EvictedDespiteOldLease,
        Self::DeadlinesAwaitNodeThread,
        Self::VotersPatienceIgnored,
        Self::BlankHistoryStays,
        Self::SurvivorPassedOver,
        Self::GraceEndsWithSearch,
        Self::HandshakeGetsNoGrace,
        Self::CooldownSkipped,
        Self::CooldownForgotten,
        Self::CooldownOutlived,
        Self::EarlyFailoverWithoutServing,
        Self::ReloadedAfterEachCut,
        Self::AppliedTailKept,
        Self::UnconfirmedCutTrusted,
        Self::OwnWritesForgotten,
        Self::StaleListKept,
    ];
}
