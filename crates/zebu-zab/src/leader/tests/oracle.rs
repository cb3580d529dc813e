//! Tests two-server ensembles with an oracle.

use super::*;

/// Creates a leader, server 1, that was elected without the vote of server 2, the only other server. Also returns the
/// actions that the leader requests when it starts.
fn survivor() -> (Bench, Effects) {
    let mut bench = Bench::with_members(members(2));
    bench.leader.oracle_answered(true);
    bench.leader.elected_alone();
    let mut out = Vec::new();
    bench.leader.begin(bench.now, &mut out);
    (bench, out)
}

/// Creates a two-server ensemble in which server 2 is down. Server 1 is the leader and has established its epoch.
fn leading_alone() -> Bench {
    let (mut bench, _) = survivor();
    bench.accepted();
    bench.current();
    assert_eq!(bench.leader.established(), Some(Epoch(2)));
    bench
}

fn commits(effects: &[Output], zxid: Zxid) -> bool {
    effects.contains(&Effect(LeaderEffect::Commit(zxid)))
}

#[test]
fn the_survivor_of_two_servers_leads_and_commits_alone() {
    let mut bench = leading_alone();
    bench.propose(zxid(2, 1));
    assert!(commits(&bench.flushed(zxid(2, 1)), zxid(2, 1)));
    assert_eq!(bench.sync(1), [Effect(LeaderEffect::Synced(SyncId(1)))]);
    assert!(!resigns(&bench.tick(TIMES.tick_ms)));
}

#[test]
fn a_server_that_returns_is_needed_for_commits_once_it_has_the_history() {
    let mut bench = leading_alone();
    bench.connect(TWO, &follower(2, 1));
    bench.hear(TWO, &promise(LAST, Some(Epoch(1))));
    bench.propose(zxid(2, 1));
    assert!(commits(&bench.flushed(zxid(2, 1)), zxid(2, 1)), "2 gets the history");
    bench.hear(TWO, &ack(zxid(2, 0)));
    bench.propose(zxid(2, 2));
    assert!(!commits(&bench.flushed(zxid(2, 2)), zxid(2, 2)), "2 follows");
    // Server 2 fails again.
    bench.leader.lost(TWO, &mut Vec::new());
    assert!(commits(&bench.tick(TIMES.tick_ms), zxid(2, 2)));
}

#[test]
fn a_server_leads_alone_only_while_the_oracle_permits_it() {
    let mut bench = leading_alone();
    bench.leader.oracle_answered(false);
    assert!(resigns(&bench.tick(TIMES.tick_ms)));

    let mut bench = Bench::with_members(members(3));
    bench.leader.oracle_answered(true);
    bench.leader.elected_alone();
    let mut out = Vec::new();
    bench.leader.begin(bench.now, &mut out);
    assert_eq!(out, [], "with three voters the oracle has no say");
}

/// If both servers took part in the election, the leader must wait for its peer to connect, because the peer may have
/// accepted a later epoch. Unlike a Java leader, it waits even if the oracle permits it to lead alone.
#[test]
fn a_leader_that_both_servers_elected_waits_for_the_other_one() {
    let mut bench = Bench::with_members(members(2));
    bench.leader.oracle_answered(true);
    let mut out = Vec::new();
    bench.leader.begin(bench.now, &mut out);
    assert_eq!(out, []);
    assert_eq!(
        bench.connect(TWO, &follower(2, 6)),
        [Effect(LeaderEffect::SaveAcceptedEpoch(Epoch(7)))]
    );
}

#[test]
fn servers_that_lead_alone_in_turn_never_use_the_same_epoch() {
    let (bench, out) = survivor();
    assert_eq!(out, [Effect(LeaderEffect::SaveAcceptedEpoch(Epoch(2)))]);
    let own = OwnHistory {
        accepted_epoch: Epoch(1),
        current_epoch: Epoch(1),
        last_zxid: LAST,
    };
    let history = RecentHistory::new(LAST, 10);
    let mut other = Leader::new(Sid(2), members(2), TIMES, own, history, bench.now);
    other.oracle_answered(true);
    other.elected_alone();
    let mut out = Vec::new();
    other.begin(bench.now, &mut out);
    assert_eq!(out, [Effect(LeaderEffect::SaveAcceptedEpoch(Epoch(3)))]);
}
