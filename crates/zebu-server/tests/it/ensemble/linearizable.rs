//! Tests `linearizableReads`. The simulator has the cases with deposed leaders and Java servers.

use std::time::Duration;

use zebu_server::Config;
use zebu_testkit::client::{Answer, Event, Op};
use zebu_testkit::ports::free_port;

use super::members::Members;
use super::{code, exists};

const LONG_MS: i32 = 60_000;

fn configure(config: &mut Config) {
    config.linearizable_reads = true;
    config.hold_clients_ms = Some(30_000);
}

fn start() -> Members {
    let members = Members::start(3, configure);
    members.leader();
    members
}

fn confirmations(members: &Members, number: usize) -> u64 {
    let value = members.value(number, "zebu_read_confirmations_total");
    value.unwrap().parse().unwrap()
}

#[test]
#[cfg_attr(
    not(target_os = "linux"),
    ignore = "Linux: needs more loopback addresses than 127.0.0.1"
)]
fn reads_on_every_member_see_acknowledged_writes_without_a_transaction() {
    for master_port in [None, Some(free_port().unwrap())] {
        let mut members = Members::apart(3, 1, move |config| {
            configure(config);
            config.ensemble.observer_master_port = master_port;
        });
        members.start_all();
        let mut writer = members.client(members.leader(), LONG_MS);
        let mut readers: Vec<_> = members.all().map(|number| members.client(number, LONG_MS)).collect();
        for round in 0..40 {
            let path = format!("/{round}");
            let written = writer.ask(&Op::create(&path, b"")).zxid;
            let reply = readers[round % 4].ask(&Op::Exists(path));
            assert_eq!((reply.err, reply.zxid), (code::OK, written));
        }
        for number in members.all() {
            assert_eq!(confirmations(&members, number), 10);
            assert_eq!(members.value(number, "zebu_read_confirmation_txns_total").unwrap(), "0");
        }
    }
}

#[test]
fn every_kind_of_read_needs_a_confirmation_and_other_requests_need_none() {
    let members = start();
    let follower = members.follower();
    let mut client = members.client(follower, LONG_MS);
    for op in [
        Op::Ping,
        Op::auth("digest", "a:b"),
        Op::create("/a", b""),
        Op::Sync("/".into()),
    ] {
        assert_eq!(client.ask(&op).err, code::OK);
    }
    assert_eq!(confirmations(&members, follower), 0);
    let (path, is_recursive) = (|| "/a".to_owned(), true);
    let reads = [
        Op::Get(path()),
        Op::Children(path()),
        Op::GetAcl(path()),
        Op::MultiRead(vec![Op::Get(path())]),
        Op::AddWatch {
            path: path(),
            is_recursive,
        },
    ];
    for (before, op) in (0..).zip(reads) {
        assert_eq!(client.ask(&op).err, code::OK);
        assert_eq!(confirmations(&members, follower), before + 1, "{op:?}");
    }
}

#[test]
fn pipelined_reads_share_confirmations_and_keep_their_order() {
    let members = start();
    let follower = members.follower();
    let mut client = members.client(follower, LONG_MS);
    client.create("/a", b"");
    let pair = |_| [Op::GetAndWatch("/a".into()), Op::set("/a", b"", -1)];
    let ops: Vec<_> = (0..200).flat_map(pair).collect();
    let xids = client.send_together(&ops);
    for (version, xids) in (0..).zip(xids.chunks(2)) {
        let read = client.message().unwrap();
        assert_eq!(read.xid, xids[0]);
        assert!(matches!(ops[0].answer(&read).unwrap(), Answer::Data(_, stat) if stat.version == version));
        assert!(Event::of(&client.message().unwrap()).unwrap().is_some());
        assert_eq!(client.message().unwrap().xid, xids[1]);
    }
    assert!(confirmations(&members, follower) < 20);
}

#[test]
fn read_waits_for_a_quorum_and_is_answered_on_the_same_connection() {
    let mut members = Members::with_observers(4, 0, configure);
    members.start_four();
    let follower = 3;
    let mut client = members.client(follower, LONG_MS);
    client.create("/a", b"");
    members.lose_quorum();
    client.send(&Op::Exists("/a".into()));
    assert!(client.receive_within(Duration::from_millis(200)).unwrap().is_none());
    members.run(1);
    assert_eq!(client.reply().unwrap().err, code::OK);
}

#[test]
fn single_servers_answer_reads() {
    for is_standalone in [true, false] {
        let mut members = Members::with_observers(1, 0, move |config| {
            configure(config);
            config.ensemble.standalone_enabled = is_standalone;
        });
        members.start_all();
        members.until_mode(1, if is_standalone { "standalone" } else { "leader" });
        let mut client = members.client(1, LONG_MS);
        client.create("/a", b"");
        assert_eq!(exists(&mut client, "/a"), code::OK);
        assert_eq!(confirmations(&members, 1), u64::from(!is_standalone));
    }
}
