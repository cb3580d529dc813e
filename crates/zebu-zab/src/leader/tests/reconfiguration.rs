//! Reconfiguration.

use alloc::string::String;

use super::*;

const FOUR: LearnerId = LearnerId(40);
const FIVE: LearnerId = LearnerId(50);

fn config(voters: &[i64], version: Zxid) -> Arc<QuorumConfig> {
    let mut config = QuorumConfig::default();
    for sid in voters {
        let line = format!("h:{}:{}", 2000 + sid, 3000 + sid);
        config.add(&format!("server.{sid}"), &line).unwrap();
    }
    config.version = ConfigVersion(version.0);
    Arc::new(config)
}

const OLD: Zxid = zxid(1, 0);
const CHANGE: Zxid = zxid(2, 1);

fn dynamic(last_seen: Option<Arc<QuorumConfig>>) -> Bench {
    Bench::with_members(Members::dynamic(config(&[1, 2, 3], OLD), last_seen))
}

impl Bench {
    /// Connects and synchronizes servers 4 and 5.
    fn with_joiners(mut self) -> Self {
        for (id, sid) in [(FOUR, 4), (FIVE, 5)] {
            self.connect(id, &follower(sid, 1));
            self.hear(id, &promise(LAST, Some(Epoch(1))));
            self.hear(id, &ack(zxid(2, 0)));
        }
        self
    }

    fn change(&mut self, voters: &[i64]) -> Effects {
        let mut out = Vec::new();
        self.leader
            .propose_reconfig(proposal(CHANGE), config(voters, CHANGE), self.now, &mut out);
        out
    }
}

fn commits(effects: &[Output]) -> Vec<Zxid> {
    let commits = effects.iter().filter_map(|effect| match effect {
        Effect(LeaderEffect::Commit(zxid)) => Some(*zxid),
        _ => None,
    });
    commits.collect()
}

#[test]
fn a_change_and_later_proposals_need_quorums_of_both_configurations() {
    let mut bench = dynamic(None).lead().with_joiners();
    let next = zxid(2, 2);
    let seen = bench.change(&[1, 4, 5]);
    assert_eq!(
        seen.first(),
        Some(&RoleOutput::ConfigProposed(config(&[1, 4, 5], CHANGE)))
    );
    bench.propose(next);
    bench.flushed(next);
    // Server 2's acknowledgement commits nothing. Servers 1 and 2 form a quorum in the old configuration, but not in
    // the new one, {1, 4, 5}.
    assert_eq!(bench.hear(TWO, &ack(next)), vec![]);
    let committed = bench.hear(FOUR, &ack(CHANGE));
    let leader = Sid(1);
    assert_eq!(
        committed.first(),
        Some(&RoleOutput::ConfigCommitted {
            config: config(&[1, 4, 5], CHANGE),
            leader: Some(leader)
        })
    );
    for id in [TWO, FOUR, FIVE] {
        let message = LeaderMessage::CommitAndActivate { zxid: CHANGE, leader };
        assert!(committed.contains(&send(id, message)), "{committed:?}");
    }
    assert_eq!(commits(&committed), [CHANGE]);
    // From now on, a commit needs only a quorum of the new configuration.
    assert_eq!(commits(&bench.hear(FIVE, &ack(next))), [next]);
    assert!(!bench.leader.members().is_changing());
}

/// If a configuration change is committed while a follower is synchronizing, the leader must delay that follower's
/// commit message until it has finished. During synchronization, a Java follower activates a change only if it is the
/// oldest pending proposal.
#[test]
fn a_follower_receives_a_change_committed_during_its_synchronization() {
    let mut bench = dynamic(None).lead();
    bench.connect(THREE, &follower(3, 1));
    bench.hear(THREE, &promise(LAST, Some(Epoch(1))));
    bench.change(&[1, 2]);
    let next = zxid(2, 2);
    bench.propose(next);
    bench.flushed(next);
    let committed = bench.hear(TWO, &ack(next));
    assert_eq!(commits(&committed), [CHANGE, next]);
    assert!(
        !committed
            .iter()
            .any(|effect| matches!(effect, Effect(LeaderEffect::Send(THREE, _)))),
        "{committed:?}"
    );
    assert_eq!(
        bench.hear(THREE, &ack(zxid(2, 0))),
        vec![
            send(THREE, LeaderMessage::UpToDate),
            send(
                THREE,
                LeaderMessage::CommitAndActivate {
                    zxid: CHANGE,
                    leader: Sid(1)
                }
            ),
            send(THREE, LeaderMessage::Commit { zxid: next }),
        ]
    );
}

/// The ensemble's data was restored from a backup, but its configuration files were not. For example, the data is from
/// epoch 1 and the configuration is from epoch 4. The leader must then start epoch 5.
#[test]
fn an_epoch_is_higher_than_that_of_the_configuration() {
    let begins = |version| {
        let mut bench = Bench::with_members(Members::dynamic(config(&[1, 2, 3], version), None));
        bench.connect(TWO, &follower(2, 1))
    };
    let saves = |epoch| vec![Effect(LeaderEffect::SaveAcceptedEpoch(Epoch(epoch)))];
    assert_eq!(begins(zxid(4, 2)), saves(5));
    assert_eq!(begins(zxid(1, 2)), saves(2));
    assert_eq!(begins(Zxid(i64::MAX)), saves(2), "no ensemble has made this version");
}

/// Server 2 of a two-server ensemble is gone, and the oracle permits server 1 to form a quorum on its own.
#[test]
fn the_survivor_of_two_servers_replaces_the_other_one() {
    for voters in [&[1, 3][..], &[1, 2, 3]] {
        let mut bench = Bench::with_members(Members::dynamic(config(&[1, 2], OLD), None));
        bench.leader.oracle_answered(true);
        bench = bench.lead();
        bench.leader.lost(TWO, &mut Vec::new());
        bench.connect(THREE, &follower(3, 1));
        bench.hear(THREE, &promise(LAST, Some(Epoch(1))));
        bench.hear(THREE, &ack(zxid(2, 0)));
        bench.change(voters);
        assert_eq!(
            commits(&bench.flushed(CHANGE)),
            [],
            "the new server must have the change"
        );
        assert!(!resigns(&bench.tick(TIMES.tick_ms)));
        assert_eq!(commits(&bench.hear(THREE, &ack(CHANGE))), [CHANGE]);
    }
}

#[test]
fn neither_configuration_alone_commits_a_change() {
    let mut bench = dynamic(None).lead().with_joiners();
    bench.change(&[1, 4, 5]);
    bench.flushed(CHANGE);
    assert_eq!(bench.hear(FOUR, &ack(CHANGE)), vec![]);
    assert_eq!(bench.hear(FIVE, &ack(CHANGE)), vec![]);
    assert_eq!(commits(&bench.hear(TWO, &ack(CHANGE))), [CHANGE]);
}

#[test]
fn a_leader_that_removes_itself_names_the_most_advanced_follower() {
    let mut bench = dynamic(None).lead().with_joiners();
    let next = zxid(2, 2);
    bench.change(&[2, 4, 5]);
    bench.propose(next);
    bench.flushed(next);
    bench.hear(FOUR, &ack(CHANGE));
    bench.hear(FIVE, &ack(next));
    let committed = bench.hear(TWO, &ack(CHANGE));
    assert_eq!(commits(&committed), [CHANGE]);
    let is_named = |effect: &Output| {
        matches!(
            effect,
            RoleOutput::ConfigCommitted {
                leader: Some(Sid(5)),
                ..
            }
        )
    };
    assert!(committed.iter().any(is_named), "{committed:?}");
    for id in [TWO, FOUR] {
        assert_eq!(
            commits(&bench.hear(id, &ack(next))),
            [],
            "that is the next leader's matter"
        );
    }
    // Learners disconnect when they receive the configuration change. The leader stops once the last learner has
    // disconnected.
    let mut out = Vec::new();
    for id in [TWO, FOUR] {
        bench.leader.lost(id, &mut out);
        assert_eq!(out, vec![]);
    }
    bench.leader.lost(FIVE, &mut out);
    assert!(resigns(&out), "{out:?}");
}

#[test]
fn a_removed_leader_whose_followers_stay_stops_after_a_tick() {
    let mut bench = dynamic(None).lead().with_joiners();
    bench.change(&[2, 4, 5]);
    bench.flushed(CHANGE);
    for id in [TWO, FOUR] {
        bench.hear(id, &ack(CHANGE));
    }
    assert!(!resigns(&bench.tick(TIMES.tick_ms)));
    assert!(resigns(&bench.tick(TIMES.tick_ms)));
}

#[test]
fn a_leader_that_moves_to_another_address_is_replaced() {
    let mut bench = dynamic(None).lead();
    let mut moved = QuorumConfig::clone(&config(&[2, 3], CHANGE));
    moved.add("server.1", "elsewhere:2001:3001").unwrap();
    let mut out = Vec::new();
    bench
        .leader
        .propose_reconfig(proposal(CHANGE), Arc::new(moved), bench.now, &mut out);
    bench.flushed(CHANGE);
    let committed = bench.hear(TWO, &ack(CHANGE));
    let is_named = |effect: &Output| {
        matches!(
            effect,
            RoleOutput::ConfigCommitted {
                leader: Some(Sid(2)),
                ..
            }
        )
    };
    assert!(committed.iter().any(is_named), "{committed:?}");
}

/// ZOOKEEPER-1783: the leader gives the ensemble's first configuration a nonzero version, to distinguish it from the
/// configuration that a newly added server starts with, which has version 0.
#[test]
fn the_first_configuration_gets_a_number_with_its_first_epoch() {
    let members = Members::dynamic(config(&[1, 2, 3], Zxid::ZERO), None);
    let mut bench = Bench::with_members(members);
    bench.connect(TWO, &follower(2, 1));
    bench.accepted();
    bench.hear(TWO, &promise(LAST, Some(Epoch(1))));
    let numbered = config(&[1, 2, 3], zxid(2, 0));
    assert_eq!(
        bench.current().first(),
        Some(&RoleOutput::ConfigProposed(numbered.clone()))
    );
    let established = bench.hear(TWO, &ack(zxid(2, 0)));
    let activate = RoleOutput::ConfigCommitted {
        config: numbered,
        leader: Some(Sid(1)),
    };
    assert_eq!(
        established[..2],
        [activate, Effect(LeaderEffect::Established(Epoch(2)))]
    );

    // With reconfiguration disabled, the leader must not propose a new version for the initial configuration.
    let mut bench = Bench::new();
    bench.connect(TWO, &follower(2, 1));
    bench.accepted();
    bench.hear(TWO, &promise(LAST, Some(Epoch(1))));
    assert!(
        !bench
            .current()
            .iter()
            .any(|effect| matches!(effect, RoleOutput::ConfigProposed(_)))
    );
}

/// A new leader that inherits an uncommitted configuration change needs a quorum in both the old and the new
/// configuration. The change is committed once both quorums have accepted the leader's epoch and history.
///
/// In Java ZooKeeper, only the old quorum must accept the epoch. A second leader, elected under the new configuration,
/// could therefore start the same epoch.
#[test]
fn an_unfinished_change_is_committed_by_quorums_of_both_configurations() {
    let mut bench = dynamic(Some(config(&[1, 4, 5], LAST)));
    assert_eq!(bench.connect(TWO, &follower(2, 1)), vec![]);
    let discovered = bench.connect(FOUR, &follower(4, 1));
    assert_eq!(discovered, vec![Effect(LeaderEffect::SaveAcceptedEpoch(Epoch(2)))]);
    bench.accepted();
    assert_eq!(bench.hear(TWO, &promise(LAST, Some(Epoch(1)))), vec![]);
    let promised = bench.hear(FOUR, &promise(LAST, Some(Epoch(1))));
    assert_eq!(promised, vec![Effect(LeaderEffect::SaveCurrentEpoch(Epoch(2)))]);
    bench.current();
    assert_eq!(bench.hear(TWO, &ack(zxid(2, 0))), vec![]);
    let established = bench.hear(FOUR, &ack(zxid(2, 0)));
    let what: Vec<String> = established.iter().take(2).map(|effect| format!("{effect:?}")).collect();
    assert!(what[0].starts_with("ConfigCommitted"), "{what:?}");
    assert!(what[1].starts_with("Effect(Established"), "{what:?}");
    assert_eq!(bench.leader.members().committed(), &config(&[1, 4, 5], LAST));
}

#[test]
fn an_observer_has_its_vote_in_an_unfinished_change() {
    let mut bench = dynamic(Some(config(&[1, 4], LAST)));
    bench.connect(TWO, &follower(2, 1));
    let observer = LearnerMessage::info(true, Epoch(1), LearnerInfo::new(Sid(4), ConfigVersion(0)));
    let discovered = bench.connect(FOUR, &observer);
    assert_eq!(discovered, vec![Effect(LeaderEffect::SaveAcceptedEpoch(Epoch(2)))]);
    bench.accepted();
    bench.hear(TWO, &promise(LAST, Some(Epoch(1))));
    let promised = bench.hear(FOUR, &promise(LAST, Some(Epoch(1))));
    assert_eq!(promised, vec![Effect(LeaderEffect::SaveCurrentEpoch(Epoch(2)))]);
    bench.current();
    bench.hear(TWO, &ack(zxid(2, 0)));
    let established = bench.hear(FOUR, &ack(zxid(2, 0)));
    assert!(
        established.contains(&Effect(LeaderEffect::Established(Epoch(2)))),
        "{established:?}"
    );
    assert_eq!(bench.leader.members().committed(), &config(&[1, 4], LAST));
    // Server 4 is now a voter, but is still connected as an observer. It therefore does not count towards the quorum
    // for the next configuration change.
    assert!(!config(&[4, 5, 6], CHANGE).contains_quorum(&bench.leader.synced_for_change()));
}

#[test]
fn a_leader_that_finishes_its_own_removal_does_not_serve() {
    let mut bench = dynamic(Some(config(&[2, 4, 5], LAST)));
    for (id, sid) in [(TWO, 2), (FOUR, 4)] {
        bench.connect(id, &follower(sid, 1));
    }
    bench.accepted();
    for id in [TWO, FOUR] {
        bench.hear(id, &promise(LAST, Some(Epoch(1))));
    }
    bench.current();
    bench.hear(TWO, &ack(zxid(2, 0)));
    let established = bench.hear(FOUR, &ack(zxid(2, 0)));
    assert!(!established.contains(&Effect(LeaderEffect::Established(Epoch(2)))));
    for id in [TWO, FOUR] {
        assert!(
            established.contains(&send(id, LeaderMessage::UpToDate)),
            "{established:?}"
        );
    }
    let mut out = Vec::new();
    bench.leader.lost(TWO, &mut out);
    bench.leader.lost(FOUR, &mut out);
    assert!(resigns(&out));
}

/// Regression test for a bug found by the simulator. A server was elected leader before the configuration change that
/// added it was committed. It wrongly concluded that it was being removed, so it accepted followers but never served
/// clients.
#[test]
fn a_server_that_joins_with_the_change_it_finishes_leads() {
    let change = config(&[1, 4, 5], LAST);
    let before = config(&[2, 3, 6], OLD);
    let mut bench = Bench::with_members(Members::dynamic(before, Some(change.clone())));
    for (id, sid) in [(TWO, 2), (THREE, 3), (FOUR, 4)] {
        bench.connect(id, &follower(sid, 1));
    }
    bench.accepted();
    for id in [TWO, THREE, FOUR] {
        bench.hear(id, &promise(LAST, Some(Epoch(1))));
    }
    bench.current();
    bench.hear(TWO, &ack(zxid(2, 0)));
    bench.hear(THREE, &ack(zxid(2, 0)));
    let established = bench.hear(FOUR, &ack(zxid(2, 0)));
    let leader = Sid(1);
    let activate = RoleOutput::ConfigCommitted {
        config: change,
        leader: Some(leader),
    };
    assert_eq!(
        established[..2],
        [activate, Effect(LeaderEffect::Established(Epoch(2)))]
    );
}

/// Server 4 has a longer history than the leader, but is a voter only in an uncommitted configuration. Its extra
/// transactions can no longer be committed, so the leader must reject it and keep leading, unless no quorum is possible
/// without server 4.
#[test]
fn a_longer_history_of_a_voter_of_an_uncommitted_change_counts_only_if_needed() {
    for (voters, is_needed) in [(&[1, 2, 4][..], false), (&[1, 4], true)] {
        let mut bench = dynamic(Some(config(voters, LAST)));
        bench.connect(TWO, &follower(2, 1));
        bench.connect(FOUR, &follower(4, 1));
        bench.accepted();
        let ahead = bench.hear(FOUR, &promise(zxid(1, 9), Some(Epoch(1))));
        assert_eq!(resigns(&ahead), is_needed, "{voters:?}: {ahead:?}");
    }
}

#[test]
fn servers_that_would_acknowledge_a_change_are_known() {
    let bench = dynamic(None).lead().with_joiners();
    let is_synced = |voters: &[i64]| config(voters, CHANGE).contains_quorum(&bench.leader.synced_for_change());
    assert!(is_synced(&[1, 4, 6]));
    assert!(is_synced(&[4, 5, 6]));
    assert!(!is_synced(&[5, 6, 7]));
}

#[test]
fn members_without_a_connection_are_called_once_in_each_sync_limit() {
    let mut bench = dynamic(None).lead();
    let sync_ms = TIMES.sync_ms();
    assert_eq!(bench.leader.take_members_to_call(bench.now), []);
    let later = bench.now.plus(sync_ms);
    assert_eq!(bench.leader.take_members_to_call(later), [Sid(3)]);
    assert_eq!(bench.leader.take_members_to_call(later), []);
    assert_eq!(bench.leader.take_members_to_call(later.plus(sync_ms)), [Sid(3)]);

    // If reconfiguration is disabled, no server can have missed a change, so the leader does not send the configuration
    // to disconnected members.
    let mut bench = Bench::leading();
    assert_eq!(bench.leader.take_members_to_call(later), []);
}
