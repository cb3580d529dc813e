//! Tests ensemble member settings.

use std::net::TcpListener;
use std::num::NonZeroU32;

use zebu_proto::quorum::QuorumConfig;
use zebu_testkit::client::{Handshake, Op, Session};
use zebu_testkit::socket::connect;
use zebu_testkit::wait::until;

use super::hostile::is_closed;
use super::members::Members;
use super::{code, exists, until_shown};

const LONG_MS: i32 = 60_000;

/// Writes more transactions than a leader caches in memory for learners that need to catch up.
fn write_much(client: &mut Session, part: &str) {
    for number in 0..600 {
        client.create(&format!("/{part}{number}"), b"x");
    }
}

#[test]
fn a_leader_can_be_configured_to_serve_no_clients() {
    let mut members = Members::with_observers(3, 0, |config| config.ensemble.leader_serves = false);
    members.start_all();
    let followers = |members: &Members| -> Vec<usize> {
        let follows = |number: &usize| members.mode(*number).as_deref() == Some("follower");
        members.all().filter(follows).collect()
    };
    until("there are two followers", || followers(&members).len() == 2);
    let followers = followers(&members);
    let leader = members.all().find(|number| !followers.contains(number)).unwrap();
    let mut client = members.client(followers[0], LONG_MS);
    client.create("/n", b"");
    assert_eq!(client.ask(&Op::Sync("/".into())).err, code::OK);
    let refused = Session::shake_hands(members.address(leader), &Handshake::new(LONG_MS));
    assert!(refused.is_none(), "the leader serves no clients");
    let answer = members.word(leader, "srvr");
    assert_eq!(
        answer.trim(),
        "This ZooKeeper instance is not currently serving requests"
    );
}

#[test]
fn an_observer_can_be_configured_to_write_no_log() {
    const OBSERVER: usize = 4;
    let mut members = Members::with_observers(3, 1, |config| config.ensemble.sync_enabled = false);
    members.start_all();
    let leader = members.leader();
    let mut client = members.client(leader, LONG_MS);
    let has_log = |members: &Members, number| members.files(number).iter().any(|name| name.starts_with("log."));
    for part in ["a", "b"] {
        write_much(&mut client, part);
        until_shown(&members, OBSERVER, &format!("/{part}599"));
        assert!(!has_log(&members, OBSERVER), "{:?}", members.files(OBSERVER));
        // The observer keeps its tree only in memory, so after a restart it gets the tree from the leader.
        members.stop(OBSERVER);
        client.create(&format!("/{part}"), b"");
        members.run(OBSERVER);
        until_shown(&members, OBSERVER, &format!("/{part}"));
    }
    let mut by_observer = members.client(OBSERVER, LONG_MS);
    by_observer.create("/by-observer", b"");
    assert_eq!(exists(&mut by_observer, "/a0"), code::OK);
    assert!(has_log(&members, leader), "only observers omit the log");
    // Force a new election. The observer must still have its data afterwards, and must serve clients again.
    members.stop(leader);
    members.leader();
    let mut survivor = until_shown(&members, OBSERVER, "/by-observer");
    survivor.create("/after", b"");
    assert!(!has_log(&members, OBSERVER), "{:?}", members.files(OBSERVER));
    assert_eq!(members.value(OBSERVER, "digest_mismatches_count").as_deref(), Some("0"));
}

/// A leader's tree replaces all files, unlike the member's own snapshots.
fn has_received_tree(members: &Members, number: usize) -> bool {
    !members.files(number).contains(&"snapshot.0".to_owned())
}

/// With a negative factor, the leader never reads its log for a learner. It sends the tree unless its memory has the rest.
#[test]
fn the_transactions_that_a_learner_gets_from_log_and_memory_are_configurable() {
    for (factor, in_memory, gets_tree) in [(-1.0, 500, true), (0.0, 500, false), (-1.0, 1000, false)] {
        let mut members = Members::start(3, move |config| {
            config.ensemble.snapshot_size_factor = factor;
            config.ensemble.commit_log_count = in_memory;
        });
        let leader = members.leader();
        let away = members.other_than(leader);
        let mut client = members.client(leader, LONG_MS);
        client.create("/first", b"");
        until_shown(&members, away, "/first");
        members.stop(away);
        write_much(&mut client, "n");
        members.run(away);
        until_shown(&members, away, "/n599");
        assert_eq!(has_received_tree(&members, away), gets_tree, "{factor}, {in_memory}");
    }
}

#[test]
fn the_timeout_of_silent_connections_to_the_election_port_is_configurable() {
    // Make `syncLimit` so long that only `initial_message_timeout_ms` can close the connection before the test times
    // out.
    let members = Members::start(3, |config| {
        config.ensemble.connections.initial_message_timeout_ms = NonZeroU32::new(20);
        config.ensemble.sync_limit_ticks = NonZeroU32::new(100_000);
    });
    let mut silent = connect(members.election_port(1));
    assert!(is_closed(&mut silent));
}

#[test]
fn opening_a_busy_election_port_is_retried() {
    let mut members = Members::with_observers(2, 0, |config| {
        config.ensemble.connections.election_port_bind_retry = NonZeroU32::new(1);
    });
    let taken = TcpListener::bind(members.election_port(1)).unwrap();
    assert!(members.try_to_run(1).is_err(), "the port is tried only once");
    members.configure(|config| config.ensemble.connections.election_port_bind_retry = None);
    members.run(2);
    // Release the port while the server is starting. Startup must succeed whether the first attempt to bind works or
    // the server has to retry.
    let freeing = std::thread::spawn(move || drop(taken));
    members.run(1);
    freeing.join().unwrap();
    members.leader();
}

#[test]
fn servers_listening_on_all_addresses_can_connect_over_ipv6() {
    // If the machine has no IPv6, test with IPv4.
    let has_ipv6 = TcpListener::bind("[::1]:0").is_ok();
    let host = if has_ipv6 { "[::1]" } else { "127.0.0.1" };
    let mut members = Members::with_observers(3, 0, move |config| {
        let text = config.ensemble.membership.to_string().replace("127.0.0.1", host);
        config.ensemble.membership = QuorumConfig::parse(&text).unwrap();
        config.ensemble.quorum_listen_on_all_ips = true;
    });
    members.start_all();
    members.leader();
}
