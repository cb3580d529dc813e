//! Tests how observers and restarted members catch up, with and without their data.

use std::time::{Duration, Instant};
use std::{fs, thread};

use zebu_testkit::client::Op;
use zebu_testkit::wait::until;

use super::members::Members;
use super::{code, exists, until_shown};

/// Returns whether a snapshot file has both trailing sections after its nodes: the digest (zxid, version and value) and
/// the last zxid. Each section ends with its own checksum and end marker.
fn is_whole(snapshot: &[u8]) -> bool {
    const END: &[u8] = b"\0\0\0\x01/";
    let last_zxid = 8 + 8 + END.len();
    let digest = 8 + 4 + 8 + 8 + END.len();
    let ends_at = |from_end: usize| snapshot[..snapshot.len() - from_end].ends_with(END);
    ends_at(0) && ends_at(last_zxid) && ends_at(last_zxid + digest)
}

#[test]
fn a_restarted_member_receives_missed_transactions() {
    let mut members = Members::start(3, |_| {});
    let away = members.follower();
    members.stop(away);
    let leader = members.leader();
    let mut client = members.client(leader, 30_000);
    for number in 0..20 {
        client.create(&format!("/n{number}"), b"x");
    }
    members.run(away);
    members.leader();
    until_shown(&members, away, "/n19");
}

#[test]
fn a_member_without_data_receives_and_stores_the_whole_tree() {
    let mut members = Members::start(3, |_| {});
    let leader = members.leader();
    let mut client = members.client(leader, 30_000);
    // Write more transactions than the leader caches in memory for learners that need to catch up.
    for number in 0..700 {
        client.create(&format!("/n{number}"), b"x");
    }
    let away = members.other_than(leader);
    members.stop(away);
    members.wipe(away);
    members.run(away);
    members.leader();
    until_shown(&members, away, "/n699");
    let [file] = &members
        .files(away)
        .into_iter()
        .filter(|name| name.starts_with("snapshot."))
        .collect::<Vec<_>>()[..]
    else {
        panic!("{away} has one snapshot: {:?}", members.files(away));
    };
    let file = fs::read(members.path(away).join("version-2").join(file)).unwrap();
    assert!(
        is_whole(&file),
        "the received snapshot must end with a digest and the last zxid, like the member's own"
    );
    // The member that has caught up must count toward a quorum, both in elections and for writes.
    let third = members.all().find(|number| ![leader, away].contains(number)).unwrap();
    members.stop(third);
    client.create("/with-two", b"");
    members.stop(leader);
    members.stop(away);
    members.run(away);
    members.run(third);
    members.leader();
    let mut survivor = until_shown(&members, third, "/with-two");
    assert_eq!(exists(&mut survivor, "/n0"), code::OK);
}

/// Starts three voters and an observer. The members in `generous` have this `jute.maxbuffer`, and server 3 leads.
fn with_unequal_limits(generous: &'static [i64], bytes: u32) -> Members {
    let mut members = Members::with_observers(3, 1, move |config| {
        config.ensemble.commit_log_count = 5;
        if generous.contains(&config.server_id.unwrap().0) {
            config.limits.jute_max_buffer_bytes = bytes;
        }
    });
    members.run(3);
    members.run(2);
    assert_eq!(members.leader(), 3);
    members.start_all();
    members.until_mode(1, "follower");
    members.until_mode(4, "observer");
    members
}

#[test]
fn long_node_reaches_members_with_a_lower_limit_in_every_way() {
    let mut members = with_unequal_limits(&[3], 8_000_000);
    let mut client = members.client(3, 30_000);
    client.create("/proposed", &vec![7; 7_000_000]);
    for number in [1, 2, 4] {
        until_shown(&members, number, "/proposed");
    }
    members.stop(1);
    client.create("/missed", &vec![7; 7_000_000]);
    members.run(1);
    until_shown(&members, 1, "/missed");
    let snapshots = |members: &Members| members.value(3, "snap_count").unwrap().parse::<u32>().unwrap();
    let before = snapshots(&members);
    members.stop(1);
    members.wipe(1);
    (0..10).for_each(|number| client.create(&format!("/n{number}"), b""));
    members.run(1);
    until_shown(&members, 1, "/missed");
    assert!(snapshots(&members) > before);
}

#[test]
fn write_that_a_voter_could_not_store_is_refused_without_an_election() {
    const BAD_ARGUMENTS: i32 = -8;
    const MARSHALLING_ERROR: i32 = -5;
    let write = Op::create("/long", vec![7; 65 << 20]);
    for (generous, error) in [(&[3], BAD_ARGUMENTS), (&[2], MARSHALLING_ERROR)] {
        let members = with_unequal_limits(generous, 80 << 20);
        let mut client = members.client(usize::try_from(generous[0]).unwrap(), 60_000);
        let epoch = client.ask(&Op::create("/before", "")).zxid >> 32;
        assert_eq!(client.ask(&write).err, error);
        let after = client.ask(&Op::create("/after", ""));
        assert_eq!((after.err, after.zxid >> 32), (code::OK, epoch));
    }
}

#[test]
fn long_forwarded_write_gets_an_error_from_a_leader_with_a_lower_limit() {
    let members = with_unequal_limits(&[2], 8_000_000);
    let mut client = members.client(2, 30_000);
    assert_eq!(client.ask(&Op::create("/long", vec![7; 7_000_000])).err, -8);
    client.create("/after", b"");
}

#[test]
fn an_observer_serves_committed_data_and_accepts_writes() {
    let mut members = Members::with_observers(3, 1, |_| {});
    members.start_all();
    let leader = members.leader();
    assert_eq!(members.mode(4).as_deref(), Some("observer"));
    let mut client = members.client(4, 30_000);
    client.create("/by-observer", b"x");
    assert_eq!(exists(&mut client, "/by-observer"), code::OK);
    let mut other = members.client(leader, 30_000);
    other.create("/by-leader", b"x");
    assert_eq!(client.ask(&Op::Sync("/".into())).err, code::OK);
    assert_eq!(exists(&mut client, "/by-leader"), code::OK);
    // The observer must find the leader again after a restart.
    members.stop(4);
    members.run(4);
    members.leader();
    until_shown(&members, 4, "/by-leader");
}

/// The metrics have the same names as in Java ZooKeeper, so that existing dashboards work.
#[test]
fn members_count_elections_and_messages() {
    let members = Members::start(3, |_| {});
    let (leader, follower) = (members.leader(), members.follower());
    let mut client = members.client(leader, 60_000);
    client.create("/n", b"x");
    until_shown(&members, follower, "/n");
    let at_least_one = |number, keys: &[&str]| {
        for key in keys {
            let value = members.value(number, key).unwrap_or_default();
            assert!(
                value.parse::<u64>().is_ok_and(|value| value > 0),
                "{number}, {key}: {value}"
            );
        }
    };
    let everywhere = ["looking_count", "cnt_election_time", "cnt_unavailable_time"];
    at_least_one(leader, &everywhere);
    at_least_one(
        leader,
        &[
            "cnt_leader_unavailable_time",
            "diff_count",
            "proposal_count",
            "commit_count",
        ],
    );
    at_least_one(follower, &everywhere);
    let of_learner = ["learner_proposal_received_count", "learner_commit_received_count"];
    at_least_one(follower, &of_learner);
}

/// A member that kept its old data while the others were wiped or restored from a backup must not win an election.
/// Otherwise, everything written since the wipe or restore would be lost.
#[test]
fn a_member_with_data_from_before_a_restore_does_not_replace_the_ensemble() {
    /// How long the test watches for a change of leader. If the member with the old data could take over, it would do
    /// so within this time.
    const WATCHED: Duration = Duration::from_secs(2);
    let mut members = Members::start(3, |_| {});
    // Each election begins a new epoch.
    for _ in 0..2 {
        let leader = members.leader();
        members.stop(leader);
        members.leader();
        members.run(leader);
    }
    let forgotten = members.follower();
    // Without a transaction, the member would have nothing to keep.
    members.client(forgotten, 30_000).create("/old", b"x");
    members.all().for_each(|number| members.stop(number));
    for other in members.all().filter(|number| *number != forgotten) {
        members.wipe(other);
        members.run(other);
    }
    let leader = members.leader();
    members.client(leader, 30_000).create("/new", b"x");
    members.run(forgotten);
    until("the member has exchanged votes with the others", || {
        members
            .word(forgotten, "srvr")
            .contains("Not ready: this server keeps its data")
    });
    let started = Instant::now();
    while started.elapsed() < WATCHED {
        assert_eq!(members.mode(leader).as_deref(), Some("leader"));
        assert_eq!(members.mode(forgotten), None);
        thread::sleep(Duration::from_millis(20));
    }
    assert_eq!(exists(&mut members.client(leader, 30_000), "/new"), code::OK);
}
