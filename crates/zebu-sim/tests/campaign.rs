//! Simulates ensembles with random faults. Each seed is one run.
//!
//! A seed that fails prints all its events. The `campaign` program runs long campaigns on all cores and shows their
//! progress.
#![allow(clippy::unwrap_used, reason = "a test may")]

use zebu_sim::{Bug, Plan, Report, Violation, find, run};

/// Runs the seeds of a plan. In the long form, `was_active` must accept the sum of their reports: a count proves that
/// something has happened only if there are enough seeds.
#[track_caller]
fn campaign(name: &str, full_count: u64, was_active: impl Fn(&Report) -> bool) {
    let plan = plan(name);
    let (mut total, mut runs) = (Report::default(), 0);
    for seed in zebu_seeds::seeds(full_count) {
        match run(seed, plan) {
            Ok(report) => total.add(&report),
            Err(violation) => {
                // Run the seed again, and print all events.
                let is_traced = true;
                let _ = run(seed, Plan { is_traced, ..plan });
                panic!("seed {seed}, {plan:?}: {violation}");
            }
        }
        runs += 1;
    }
    println!("{total:?}");
    if zebu_seeds::is_long_form() {
        // Simulations with few acknowledged writes would prove nothing.
        assert!(total.acknowledged > runs * 15, "{name}: {total:?}");
        assert!(was_active(&total), "{name} has too little activity: {total:?}");
    }
}

fn all_above(limit: u64, counts: &[u64]) -> bool {
    counts.iter().all(|count| *count > limit)
}

fn plan(name: &str) -> Plan {
    Plan::ALL.into_iter().find(|(known, _)| *known == name).unwrap().1
}

#[test]
fn invariants_hold_in_the_swarm() {
    campaign("swarm", 1400, |total| {
        let counts = [
            total.java_starts,
            total.repairs,
            total.changes,
            total.refused,
            total.held,
            total.repeated,
            total.expirations,
            total.evictions,
            total.linearizable_reads,
            total.keeper_replies,
            total.awaited_turns,
            total.open_batches,
            total.portions,
        ];
        all_above(100, &counts)
    });
}

#[test]
fn invariants_hold_with_three_servers() {
    campaign("three", 80, |total| {
        let counts = [
            total.synced_reads,
            total.diffs,
            total.log_reads,
            total.hand_overs,
            total.truncations,
            total.snapshots,
            total.installs,
            total.own_snapshots,
            total.disk_failures,
            total.wipes,
            total.renewals,
            total.expirations,
            total.events,
        ];
        all_above(0, &counts)
    });
}

#[test]
fn invariants_hold_with_seven_servers() {
    campaign("seven", 20, |_| true);
}

#[test]
fn invariants_hold_with_damaged_files() {
    campaign("damaged", 20, |total| total.damages > 0 && total.repairs > 0);
}

#[test]
fn the_best_history_survives_restores_and_emptied_majorities() {
    campaign("disasters", 200, |total| total.wipes > 0 && total.repairs > 0);
}

#[test]
fn keepers_operations_agree_with_the_model_under_changing_leaders() {
    for plan in ["keeper", "keeper-with-observers"] {
        campaign(plan, 10, |total| {
            total.keeper_replies > 100 && total.subtrees_removed > 10
        });
    }
}

#[test]
fn invariants_hold_when_servers_switch_to_java_and_back() {
    campaign("mixed", 40, |total| {
        let counts = [total.java_starts, total.starts_for_both, total.repairs];
        all_above(0, &counts)
    });
}

#[test]
fn invariants_hold_when_the_zxid_counter_runs_out() {
    campaign("counter", 40, |total| total.hand_overs > 30);
}

#[test]
fn invariants_hold_under_frequent_faults() {
    campaign("rough", 25, |_| true);
}

#[test]
fn invariants_hold_when_servers_join_and_leave() {
    campaign("changing", 40, |total| total.changes > 100);
}

#[test]
fn invariants_hold_under_constant_membership_changes() {
    campaign("changing-fast", 30, |_| true);
}

#[test]
fn invariants_hold_with_observer_masters() {
    campaign("observer-masters", 30, |_| true);
}

#[test]
fn invariants_hold_with_observers_that_write_no_log() {
    campaign("observers-without-log-get-votes", 20, |total| total.changes > 50);
}

#[test]
fn servers_on_nearly_full_disks_make_way_for_others() {
    campaign("low-disks", 30, |total| total.refused > 100 && total.hand_overs > 60);
    campaign("low-disks-of-five", 10, |_| true);
}

#[test]
fn a_healthy_quorum_serves_while_the_others_are_half_broken() {
    for (name, seeds) in [("lasting", 80), ("lasting-of-five", 40)] {
        // Some fault must have lasted until the limit for silence.
        campaign(name, seeds, |total| total.outage_ms > 1000);
    }
}

#[test]
fn connections_outlive_changes_of_leader() {
    campaign("held", 100, |total| total.held > 500 && total.hand_overs > 100);
}

#[test]
fn writes_in_flight_outlive_changes_of_leader() {
    campaign("writing", 200, |total| total.repeated > 200);
}

#[test]
fn invariants_hold_with_queues_and_shortcuts() {
    for (name, seeds) in [("queues", 30), ("queues-changing", 15)] {
        campaign(name, seeds, |total| {
            total.shortcuts > seeds * 100 && total.portions > seeds
        });
    }
}

#[test]
fn invariants_hold_while_batches_wait_for_clients() {
    for (name, seeds) in [("gathering-changing", 30), ("gathering-alone", 15)] {
        campaign(name, seeds, |total| total.open_batches > seeds * 20);
    }
}

#[test]
fn invariants_hold_on_a_standalone_server() {
    campaign("standalone", 60, |total| {
        let counts = [
            total.shortcuts,
            total.portions,
            total.own_snapshots,
            total.disk_failures,
            total.starts_for_both,
            total.renewals,
            total.expirations,
            total.events,
        ];
        all_above(0, &counts)
    });
}

/// Seeds that once found a fault which has no test of its own. The protocol has changed since, so a seed may no longer
/// reach its fault. Remove a line when the fault gets a scenario or a unit test.
#[test]
#[ignore = "long form: old seeds, which are random ones today"]
fn previously_failing_seeds_pass() {
    let seeds: [(&str, &[u64]); _] = [
        // A client reconnected, and a follower applied a reply meant for the old connection to the new one.
        ("mixed", &[34_000_199]),
        // A server that was told to stop twice listened to its leader again.
        ("rough", &[36_301_081]),
        // A winner waited for a half-broken voter, because the healthy one had already accepted the same epoch.
        ("lasting", &[7222]),
        // A healthy server was avoided, because it had joined the half-broken leader instead of leading.
        ("lasting", &[142_908]),
        // The voters of a healthy winner never came at the same time.
        ("lasting-of-five", &[102_195]),
        // A write took effect, but got the error for a late write with the same xid through an observer master.
        ("keeper-with-observers", &[1181, 6694]),
        // A new leader left its first transactions unproposed until the next event.
        ("gathering-changing", &[10_000]),
        // A new leader read the acknowledgement of `NEWLEADER` after a long pause, and resumed an expired session.
        ("gathering-changing", &[20_695]),
        // A close was lost when its server returned to the same leader through an observer master.
        ("swarm", &[5567, 10_234]),
        // A session got grace for a connection that its client had left.
        ("swarm", &[5739]),
        // A session expired while its observer, behind a master, still had the connection.
        ("swarm", &[25_577, 47_011]),
        // Old notifications, repeated on new connections, made a healthy quorum look set back.
        ("swarm", &[1173, 17_900]),
        // A founding member crashed before its first fsync, and brought a new id into the ensemble through Java.
        ("swarm", &[50_846, 80_952]),
        // A removed server refused the ensemble, whose voters had agreed on another id after running Java.
        ("swarm", &[55_376]),
        // The check of dead sessions missed a jump of an observer master's clock, and a pause during a handshake.
        ("swarm", &[593_142_063, 593_123_915]),
        // It also missed a report that had waited at a paused observer master.
        ("swarm", &[740_132_028]),
        // Damage rolled an identity back to the time before a Java leader, which no server can see.
        ("swarm", &[760_022_599, 760_038_943]),
        // An observer without a log, which a leader needed as a voter, dropped the same transactions again and again.
        ("swarm", &[760_170_560]),
        // A removed server stays out if Java has made the remaining voters forget the id.
        ("swarm", &[780_005_601, 780_013_974, 780_056_545]),
        // So does an observer, and so does a voter that has waited for a Java leader to commit. An operator must act.
        ("swarm", &[780_002_597, 760_018_308, 760_148_140]),
        // A leader that woke up after it was replaced answered an old handshake.
        ("swarm", &[780_066_479]),
        // The checks missed that an operator had moved a frozen leader, and that handshakes pile up at a blocked one.
        ("swarm", &[780_115_308, 780_197_681]),
        // The simulated operator took a half-refilled voter for one with data, and so did not accept the loss.
        ("swarm", &[780_130_794]),
        // A Java leader that was cut off went on serving, because it counted a learner that was still joining.
        ("swarm", &[720_036_137]),
        // Voters that had served an empty tree backed the holder of the data in one election only.
        ("disasters", &[710_001_804, 710_002_144]),
        // A voter was damaged although another had never been filled, so those with data were no quorum.
        ("swarm", &[740_040_248, 740_091_460]),
        // A burst of late reports made an active session look dead, so it got no grace.
        ("swarm", &[2836]),
        // The last answer on an abandoned connection took the grace from the session's new server.
        ("swarm", &[85_983]),
        // A close was lost while the upgrade of its local session was in flight.
        ("swarm", &[71_912, 99_498, 196_396_638]),
        // An election counted as one at `syncLimit`, although a server had given up a silent link sooner.
        ("swarm", &[21_582, 22_121, 26_701]),
        // A close was lost when the lease of its connection ended, after a late write had looked like a move.
        ("swarm", &[69_155]),
        // An answer from the last election and its repetition made a healthy quorum look set back.
        ("swarm", &[72_391]),
        // A Java server that had lost its vote got a snapshot, and was then told to truncate its log to that snapshot.
        ("swarm", &[84_449]),
        // A handshake waited for the end of a local session that was only being upgraded.
        ("swarm", &[9075]),
        // This seed came with evictions. Its fault was not written down.
        ("swarm", &[13_330]),
        // The simulator lost the end of a connection that a busy server had closed, so its session stayed active.
        ("swarm", &[270_052_020]),
        // The simulator kept a connection open after its server had crashed in the middle of loading a tree.
        ("swarm", &[410_438_782]),
        // The checker took the start of an epoch for a later state than the last transaction of the same tree.
        ("swarm", &[410_426_899]),
        // The checker knew that a leader with a full disk records moves late, but not that one without a quorum with room does.
        ("swarm", &[510_013_107]),
        // The checker took a frozen leader for merely silent, although a fault had made it close its links.
        ("swarm", &[510_059_239, 510_082_952, 510_091_571]),
        // The same with a leader whose links stalled just before a reconfiguration ended its role.
        ("swarm", &[510_091_447]),
        // A winner that closed a learner's link forgot that the election was early, so no cooldown followed.
        ("swarm", &[62_827_054]),
        // With local sessions, a snapshot of the uncommitted first write counted as proof of a commit.
        ("swarm", &[510_096_993]),
        // Emptied voters logged the beginning of a DIFF, and elected one of themselves when the only survivor crashed.
        ("disasters", &[500_049_532]),
        // Emptied voters that still waited for their winner looked like a quorum that was set back.
        ("disasters", &[115]),
        // The longest copy waited for a lost vote until the others had elected a shorter one.
        ("disasters", &[15_793, 15_901]),
        // A repeated notification from the founding made empty voters forget the data that they had just heard of.
        ("disasters", &[50_733]),
        // A member took a gap in its damaged logs for a sign that the leader had another history.
        ("disasters", &[13_840, 46_799, 47_326]),
    ];
    for (name, seeds) in seeds {
        for seed in seeds {
            run(*seed, plan(name)).unwrap_or_else(|violation| panic!("{name}, seed {seed}: {violation}"));
        }
    }
}

#[test]
fn runs_are_deterministic() {
    for seed in zebu_seeds::seeds(12) {
        assert_eq!(run(seed, Plan::default()), run(seed, Plan::default()));
        assert_eq!(run(seed, plan("swarm")), run(seed, plan("swarm")));
    }
}

/// Checks that the simulator detects each injected fault within the given number of seeds. For a safety margin, these
/// numbers are several times higher than those measured with `campaign --bugs`.
fn are_found(bugs: &[(Bug, &str, u64)]) {
    let mut missed = Vec::new();
    for (bug, name, seeds) in bugs {
        match (0..*seeds).find_map(|seed| Some((seed, find(*bug, seed, plan(name), run)?))) {
            Some((seed, violation)) => println!("{bug:?} is found in {name} by seed {seed}: {violation}"),
            None => missed.push(bug),
        }
    }
    assert!(missed.is_empty(), "not found: {missed:?}");
}

/// Faults that are found within a few seeds.
const SOON: [(Bug, &str, u64); 60] = [
    (Bug::BacklogKeepsSession, "swarm", 1500),
    (Bug::EvictedUnconfirmed, "swarm", 1500),
    (Bug::KeeperOfferKept, "keeper", 20),
    (Bug::AckBeforeFlush, "three", 20),
    (Bug::EpochNotSaved, "three", 20),
    (Bug::HistoryAckedBeforeDurable, "three", 40),
    (Bug::FirstAckIsTheHistorys, "three", 20),
    (Bug::CommitBehindNewLeader, "three", 20),
    (Bug::AbortedSyncKept, "changing-fast", 40),
    (Bug::RegisteredLate, "counter", 20),
    (Bug::SnapshotNotDurable, "three", 20),
    (Bug::HoleInCommittedLog, "counter", 40),
    (Bug::NewLeaderBeforeTree, "three", 20),
    (Bug::CounterRunsOn, "counter", 20),
    (Bug::EpochFilesSwapped, "three", 20),
    (Bug::VotesBeforeLogEnds, "three", 20),
    (Bug::LastSeenReported, "three", 20),
    (Bug::WipedVotes, "rough", 40),
    (Bug::FailedFsyncRetried, "rough", 30),
    (Bug::ProposedLate, "rough", 1000),
    (Bug::SessionsUnasked, "three", 20),
    (Bug::ClientsNotHeardOf, "three", 120),
    (Bug::RevalidatedEarly, "swarm", 160),
    (Bug::EarlierWritesOvertaken, "three", 30),
    (Bug::LastSeenForgotten, "changing", 40),
    (Bug::InstallCompletedLate, "mixed", 20),
    (Bug::EpochClaimedEarly, "mixed", 60),
    (Bug::SnapshotOfOneProgram, "mixed", 20),
    (Bug::CreateSkippedInMulti, "three", 20),
    (Bug::DivergenceUnnoticed, "three", 20),
    (Bug::LostLogUnnoticed, "mixed", 40),
    (Bug::NeverRests, "three", 5),
    (Bug::MemoryVouchedFor, "observers-without-log-get-votes", 20),
    (Bug::LogContinuedAfterGap, "observers-without-log-get-votes", 20),
    (Bug::LostListKept, "observers-without-log-get-votes", 90),
    // Needs a change of the members in the log, and a later one that is saved but lost. 54 of the first 800 seeds have
    // both, and each change of the protocol chooses them anew: 30 seeds then miss the bug once in 8 times, 120 seeds
    // once in 4000.
    (Bug::LoggedListReplaced, "changing-fast", 120),
    (Bug::LateWritePassedOn, "observer-masters", 160),
    (Bug::HeldReadAnswered, "held", 200),
    (Bug::HeldOutputSentEarly, "held", 200),
    (Bug::HeldEventsDoubled, "held", 200),
    (Bug::HeldWatchesLost, "held", 200),
    // About one seed in a hundred finds it.
    (Bug::HeldAcrossTrees, "held", 1000),
    (Bug::UncertainWriteHeld, "held", 200),
    (Bug::ParkedReordered, "held", 200),
    (Bug::ParkedRepeated, "held", 200),
    (Bug::StaleListKept, "queues", 20),
    (Bug::QueueOvertaken, "queues", 20),
    (Bug::QueueOvertaken, "standalone", 20),
    (Bug::AckBeforeFlush, "standalone", 20),
    (Bug::EarlierWritesOvertaken, "standalone", 60),
    (Bug::LossAcceptedUnheard, "disasters", 400),
    (Bug::DamageTakenForCopy, "disasters", 400),
    (Bug::ShorterHistoryBacked, "disasters", 400),
    (Bug::EmptyVotersElect, "disasters", 400),
    (Bug::LateCopyLeftOut, "disasters", 400),
    (Bug::RoomIgnored, "low-disks", 20),
    (Bug::RoomUnnoticed, "low-disks", 20),
    (Bug::LowLeaderGivesUp, "low-disks", 20),
    (Bug::FailedWinnerChosenAgain, "lasting", 600),
    (Bug::SilentWinnerAwaited, "lasting", 200),
];

/// Faults that need a rare coincidence.
const LATE: [(Bug, &str, u64); 3] = [
    (Bug::EpochBeforeHistory, "rough", 80),
    (Bug::FirstRecordSurvivesTruncation, "rough", 160),
    (Bug::HoleInLogOnDisk, "changing-fast", 80),
];

#[test]
#[ignore = "long form: searches for fault switches"]
fn injected_bugs_are_found_quickly() {
    are_found(&SOON);
}

#[test]
#[ignore = "long form: searches for fault switches"]
fn rarely_triggered_injected_bugs_are_found() {
    are_found(&LATE);
}

#[test]
fn only_a_violation_that_needs_the_bug_counts_as_found() {
    let found = |simulation: fn(bool) -> bool| {
        let violation = || Violation {
            what: String::new(),
            at_ms: Some(0),
            is_panic: false,
        };
        let run = |_, plan: Plan| simulation(plan.bug.is_some()).then_some(()).ok_or_else(violation);
        find(Bug::WipedVotes, 0, Plan::default(), run).is_some()
    };
    assert!(found(|has_bug| !has_bug));
    assert!(!found(|_| true), "it always passes");
    assert!(!found(|_| false), "it always fails");
    assert!(!found(|has_bug| !has_bug || panic!("with the bug")));
    assert!(!found(|has_bug| !has_bug && panic!("without the bug")));
}

/// Every injectable fault must be tested, either by random simulations (listed in `SOON` or `LATE`) or by a scripted
/// scenario. Scenarios create situations that are too rare in random runs.
#[test]
fn every_injectable_bug_is_covered() {
    let looked_for = |bug| SOON.iter().chain(&LATE).any(|(known, ..)| *known == bug);
    let others: Vec<Bug> = Bug::ALL.into_iter().filter(|bug| !looked_for(*bug)).collect();
    let in_scenarios = [
        Bug::SnapshotSurvivesTruncation,
        Bug::TruncatesAnywhere,
        Bug::TreeBelowKeptLog,
        Bug::SyncUnconfirmed,
        Bug::HalfRefilledVotes,
        Bug::EpochGoesBack,
        Bug::LeaderWaitsForItsDisk,
        Bug::LinksEndedUnflushed,
        Bug::TransfersIgnored,
        Bug::LoggedListDropped,
        Bug::PauseJudged,
        Bug::LeaseIgnored,
        Bug::PingsTrusted,
        Bug::WriteUnannounced,
        Bug::HeldTooLong,
        Bug::EndedSessionHeld,
        Bug::MovedSessionHeld,
        Bug::ForwardedAfterPause,
        Bug::ProposedWriteRepeated,
        Bug::LostMoveForgotten,
        Bug::UnrecordedMovesIgnored,
        Bug::MissedLeaderVouchedFor,
        Bug::WokenLeaderAdmits,
        Bug::LeaderLeftAlone,
        Bug::SlowElectionIgnored,
        Bug::HeldLessThanJava,
        Bug::ShortSessionHeld,
        Bug::GraceDenied,
        Bug::UnrelayedReportConfirmed,
        Bug::ExpiredBeforeSyncLimit,
        Bug::EarlyFailoverBesideJava,
        Bug::UnrecordedMoveHidden,
        Bug::OldActivityRepeated,
        Bug::LateReportConfirmed,
        Bug::CloseDropped,
        Bug::ReadWithoutLease,
        Bug::ExpiredWithoutQuorum,
        Bug::UncommittedAppliedEarly,
        Bug::ForeignVotesCounted,
        Bug::OtherHistoryFollowed,
        Bug::UnknownHistoryDeleted,
        Bug::IdentityFirmEarly,
        Bug::IdentityKeptUnderJava,
        Bug::DeafLeaderStands,
        Bug::LonelyWinnerIgnored,
        Bug::StalledLeaderStays,
        Bug::EpochWithoutDataVotes,
        Bug::LogHeadersIgnored,
        Bug::DamagedMemberVotes,
        Bug::DamageForgotten,
        Bug::LostPromiseIgnored,
        Bug::UnpromisedFollowerAnswers,
        Bug::LackingLeaderRepairs,
        Bug::DoubtedTreeStands,
        Bug::DoubtedTreeSent,
        Bug::TreesJudgedAlone,
        Bug::WrongLeaderStays,
        Bug::TreeRepairedInVain,
        Bug::DoubtedTreesOutvote,
        Bug::JavaSyncTrusted,
        Bug::EarlierConfirmationShared,
        Bug::EvictedDespiteOldLease,
        Bug::DeadlinesAwaitNodeThread,
        Bug::VotersPatienceIgnored,
        Bug::BlankHistoryStays,
        Bug::SurvivorPassedOver,
        Bug::GraceEndsWithSearch,
        Bug::HandshakeGetsNoGrace,
        Bug::CooldownSkipped,
        Bug::CooldownForgotten,
        Bug::CooldownOutlived,
        Bug::EarlyFailoverWithoutServing,
        Bug::ReloadedAfterEachCut,
        Bug::AppliedTailKept,
        Bug::UnconfirmedCutTrusted,
        Bug::OwnWritesForgotten,
    ];
    assert_eq!(others, in_scenarios);
}
