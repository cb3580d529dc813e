//! Tests ClickHouse Keeper's operations in ensembles. A member without `keeper.enable` stands for Java.

use zebu_testkit::client::extensions::{create_if_not_exists, remove_recursive};
use zebu_testkit::client::{Handshake, Mode, Op, Session};
use zebu_testkit::ports::free_port;
use zebu_testkit::wait::until;

use super::code;
use super::members::Members;
use crate::extensions::{READS_ONLY, WITH_WRITES, below, check_writes, codes, flags, plant};

const LONG_MS: i32 = 60_000;

#[test]
#[cfg_attr(
    not(target_os = "linux"),
    ignore = "Linux: needs more loopback addresses than 127.0.0.1"
)]
fn every_member_answers_the_writes_of_local_sessions() {
    let port = free_port().unwrap();
    let mut members = Members::apart(3, 1, move |config| {
        config.keeper_enabled = true;
        config.ensemble.observer_master_port = Some(port);
        (config.sessions.local, config.sessions.local_upgrading) = (true, true);
    });
    members.start_all();
    members.leader();
    for number in members.all() {
        let mut client = members.client(number, LONG_MS);
        assert_eq!(flags(&mut client), WITH_WRITES, "{number}");
        check_writes(&mut client);
    }
    for number in members.all() {
        members.client(number, LONG_MS).ask(&Op::Sync("/".into()));
        assert_eq!(members.value(number, "digest_mismatches_count").as_deref(), Some("0"));
    }
}

#[test]
fn only_connections_that_were_offered_writes_end_under_a_leader_without_them() {
    let mut members = Members::with_observers(3, 1, |config| {
        config.keeper_enabled = true;
        config.hold_clients_ms = Some(30_000);
    });
    members.start_all();
    let leader = members.leader();
    let [mut offered, mut plain] = [(); 2].map(|()| members.client(4, LONG_MS));
    assert_eq!(flags(&mut offered), WITH_WRITES);
    plant(&mut offered, ["/a", "/a/b", "/c"]);
    members.stop(leader);
    let successor = members.leader();
    members.run(leader);
    members.leader();
    assert_eq!(codes(&mut offered, &remove_recursive("/a", 2)), [0]);

    members.configure(|config| config.keeper_enabled = false);
    // One voter restarts at a time, because no connection outlives the restart of a quorum.
    for number in (1..=3).filter(|number| *number != successor) {
        members.stop(number);
        members.run(number);
        members.leader();
    }
    members.stop(successor);
    members.leader();
    assert_eq!(offered.message(), None);
    assert_eq!(flags(&mut plain), READS_ONLY);
    assert_eq!(codes(&mut plain, &Op::Multi(vec![remove_recursive("/c", 1)])), [-5]);
    assert!(below(&mut plain, "/").contains(&"/c".to_owned()));
    assert_eq!(codes(&mut plain, &remove_recursive("/c", 1)), [-6]);
}

#[test]
fn read_only_server_offers_only_the_reads() {
    let mut members = Members::with_observers(3, 0, |config| {
        config.keeper_enabled = true;
        config.read_only_mode = true;
    });
    members.run(1);
    let (handshake, mut client) = (
        Handshake {
            may_be_read_only: true,
            ..Handshake::new(LONG_MS)
        },
        None,
    );
    until("the server reads", || {
        client = Session::shake_hands(members.address(1), &handshake);
        client.is_some()
    });
    let client = &mut client.unwrap();
    assert_eq!(flags(client), READS_ONLY);
    assert_eq!(below(client, "/zookeeper"), ["/zookeeper/config", "/zookeeper/quota"]);
    assert_eq!(
        codes(client, &create_if_not_exists("/a", b"", Mode::Persistent)),
        [code::NOT_READ_ONLY]
    );
}
