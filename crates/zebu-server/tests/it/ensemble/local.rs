//! Tests local sessions, which are known to only one member until they become global.

use zebu_server::Config;
use zebu_testkit::client::{Mode, Op, Session};
use zebu_testkit::wait::until;

use super::members::Members;
use super::{code, exists};

const LONG_MS: i32 = 60_000;
const SHORT_MS: i32 = 1000;

/// Starts three voters and an observer, all with local sessions.
fn start(is_upgrading: bool) -> Members {
    let mut members = Members::with_observers(3, 1, move |config: &mut Config| {
        config.sessions.local = true;
        config.sessions.local_upgrading = is_upgrading;
    });
    members.start_all();
    members.leader();
    members
}

/// Returns how many global and local sessions a member reports.
fn sessions(members: &Members, number: usize) -> (u32, u32) {
    let answer = members.word(number, "mntr");
    let count = |key: &str| {
        let mut lines = answer.lines().filter_map(|line| line.split_once('\t'));
        lines.find(|(name, _)| *name == key).unwrap().1.parse().unwrap()
    };
    (count("zk_global_sessions"), count("zk_local_sessions"))
}

/// Returns the zxid of a member's last applied transaction.
fn zxid(members: &Members, number: usize) -> String {
    let answer = members.word(number, "srvr");
    let zxid = answer.lines().find_map(|line| line.strip_prefix("Zxid: "));
    zxid.unwrap().to_owned()
}

#[test]
fn every_member_creates_local_sessions_without_a_transaction() {
    let members = start(true);
    let before = zxid(&members, members.leader());
    let mut clients: Vec<Session> = members.all().map(|number| members.client(number, LONG_MS)).collect();
    for number in members.all() {
        until("the session is counted", || sessions(&members, number) == (0, 1));
    }
    assert_eq!(zxid(&members, members.leader()), before);
    for (client, number) in clients.iter_mut().zip(members.all()) {
        let node = format!("/{number}");
        client.create(&node, b"");
        assert_eq!(client.ask(&Op::set(&node, b"new", -1)).err, code::OK);
        let data = client.ask(&Op::GetAndWatch(node.clone()));
        assert_eq!(&data.body[..7], b"\0\0\0\x03new");
        let session = format!("0x{:x}", client.id());
        let dump = members.word(number, "dump");
        let (local, global) = dump.split_once("Global Session").unwrap();
        assert!(
            local.starts_with("SessionTracker dump:\nLocal Session Sets (1)/(1):\n"),
            "{dump}"
        );
        assert!(local.contains(&format!("\t{session}\n")), "{dump}");
        assert!(
            global.starts_with("s(0):\n") || global.starts_with(" Sets (0)/(0):\n"),
            "{dump}"
        );
        assert!(members.word(number, "cons").contains(&format!("sid={session}")));
        assert_eq!(client.ask(&Op::WhoAmI).err, code::OK);
    }
    let before = zxid(&members, members.leader());
    for (client, number) in clients.iter_mut().zip(members.all()) {
        assert_eq!(client.ask(&Op::Close).err, code::OK);
        assert_eq!(client.reply(), None);
        until("the session is closed", || sessions(&members, number) == (0, 0));
    }
    assert_eq!(zxid(&members, members.leader()), before);
}

#[test]
fn the_first_ephemeral_node_makes_a_session_global() {
    let members = start(true);
    for number in members.all() {
        let mut client = members.client(number, LONG_MS);
        let node = format!("/e{number}");
        if number % 2 == 0 {
            client.create_as(&node, b"", Mode::Ephemeral);
        } else {
            let reply = client.ask(&ephemeral_in_multi(&node));
            assert_eq!(reply.err, code::OK);
        }
        until("the session is global", || sessions(&members, number) == (1, 0));
        let other = members.other_than(number);
        let mut moved = client.resume(members.address(other)).unwrap();
        assert_eq!(moved.id(), client.id());
        // Send a sync first, because the other member may not have applied the last transactions yet.
        assert_eq!(moved.ask(&Op::Sync("/".into())).err, code::OK);
        assert_eq!(exists(&mut moved, &node), code::OK);
        assert_eq!(moved.ask(&Op::Close).err, code::OK);
        for number in members.all() {
            until("the session has ended on all members", || {
                sessions(&members, number) == (0, 0)
            });
        }
    }
}

#[test]
fn without_upgrading_a_local_session_cannot_create_ephemeral_nodes() {
    let members = start(false);
    for number in members.all() {
        let mut client = members.client(number, LONG_MS);
        let node = format!("/e{number}");
        let refused = client.ask(&Op::create_as(&node, b"", Mode::Ephemeral));
        assert_eq!(refused.err, code::EPHEMERAL_ON_LOCAL_SESSION);
        let refused = client.ask(&ephemeral_in_multi(&node));
        assert_eq!(refused.err, code::EPHEMERAL_ON_LOCAL_SESSION);
        client.create(&node, b"");
    }
}

#[test]
fn a_local_session_can_be_resumed_and_expires_on_its_own_member() {
    let members = start(true);
    for number in members.all() {
        let old = members.client(number, LONG_MS);
        let mut new = old.resume(members.address(number)).unwrap();
        assert_eq!(new.id(), old.id());
        let elsewhere = old.resume(members.address(members.other_than(number))).unwrap();
        assert_eq!(elsewhere.id(), 0);
        assert_eq!(new.ask(&Op::Exists("/".into())).err, code::OK);
        let mut silent = members.client(number, SHORT_MS);
        assert_eq!(silent.message(), None, "the session expires");
        until("the session is no longer counted", || {
            sessions(&members, number) == (0, 1)
        });
        assert_eq!(silent.resume(members.address(number)).unwrap().id(), 0);
    }
}

fn ephemeral_in_multi(node: &str) -> Op {
    Op::Multi(vec![Op::create_as(node, b"", Mode::Ephemeral)])
}
