//! Tests for creating, resuming, expiring and closing sessions.

use zebu_proto::session::password;
use zebu_proto::txn::{CreateTxn, CreateTxnKind, Txn, TxnHeader, TxnRecord};
use zebu_proto::{AclList, CreateMode, ErrorCode, OpCode, OwnerRules, SessionId, Value, WallMillis, Xid, Zxid};
use zebu_tree::Settings;

use super::bench::{Bench, FakeConn, Got, TICK_MS, create, frame, replies, ticks};
use crate::{Connection, PendingConnect};

fn resume_request(session: SessionId) -> PendingConnect {
    PendingConnect {
        session,
        password: password(session).to_vec(),
        ..Bench::connect_request()
    }
}

/// Advances the clock in steps of at most one tick, and returns the number of expired sessions.
fn tick_after(bench: &mut Bench, ms: u64) -> usize {
    let expired = ticks(ms).map(|step| {
        bench.pass(step);
        let expired = bench.node.tick(&bench.replica, bench.now);
        bench.settle();
        expired.len()
    });
    expired.sum()
}

#[test]
fn a_session_exists_once_its_transaction_is_durable() {
    let mut bench = Bench::new();
    let conn = bench.conn();
    bench.connect(&conn, &Bench::connect_request());
    assert_eq!(bench.got(&conn), []);
    bench.settle();
    assert_eq!(bench.got(&conn), [Got::Connected]);
    assert_eq!(bench.replica.tree().session_timeout(conn.session()), Some(4000));
}

/// Session ids must be unique even if a server starts twice at the same wall-clock time, which can happen if the clock
/// is set back.
#[test]
fn two_starts_in_one_millisecond_issue_different_session_ids() {
    let ids = [7, 8].map(|salt| {
        let mut bench = Bench::standalone(|config| config.session_salt = salt);
        let conn = bench.conn();
        bench.connect(&conn, &Bench::connect_request());
        bench.settle();
        conn.session()
    });
    assert_ne!(ids[0], ids[1]);
}

#[test]
fn session_timeouts_are_limited_by_the_configuration() {
    let mut bench = Bench::new();
    for (wanted, given) in [(1, 2000), (-5, 2000), (0, 2000), (5000, 5000), (100_000_000, 20_000)] {
        let conn = bench.conn();
        bench.connect(
            &conn,
            &PendingConnect {
                timeout_ms: wanted,
                ..Bench::connect_request()
            },
        );
        bench.settle();
        assert_eq!(bench.replica.tree().session_timeout(conn.session()), Some(given));
    }
}

#[test]
fn a_client_with_a_later_zxid_is_disconnected() {
    let mut bench = Bench::new();
    let conn = bench.conn();
    bench.connect(
        &conn,
        &PendingConnect {
            last_zxid_seen: Zxid(77),
            ..Bench::connect_request()
        },
    );
    bench.settle();
    assert_eq!(bench.got(&conn), [Got::Closed]);
}

#[test]
fn resuming_a_session_closes_its_old_connection() {
    let mut bench = Bench::new();
    let old = bench.client();
    let new = bench.conn();
    bench.connect(&new, &resume_request(old.session()));
    assert_eq!(bench.got(&new), [Got::Connected]);
    assert_eq!(bench.got(&old), [Got::Closed]);
    assert_eq!(new.session(), old.session());
    // The session survives when its old connection closes.
    bench.node.disconnected(old.id());
    assert_eq!(replies(&bench.run(&new, &[frame(1, OpCode::Ping, |_| {})])), [(-2, 0)]);
}

/// Requests in flight on the old connection must not take effect after newer requests on the new one.
#[test]
fn late_requests_on_the_old_connection_of_a_session_are_dropped() {
    let mut bench = Bench::new();
    let old = bench.client();
    bench.send(&old, &[create(1, "/before", CreateMode::Persistent)]);
    let new = bench.conn();
    bench.connect(&new, &resume_request(old.session()));
    bench.run(&new, &[create(1, "/new", CreateMode::Persistent)]);
    assert_eq!(
        replies(&bench.got(&old)),
        [(1, 0)],
        "the request arrived before the session moved"
    );
    let zxid = bench.replica.tree().last_zxid();
    bench.outputs.answered = 0;
    let late = [
        create(2, "/late", CreateMode::Persistent),
        frame(3, OpCode::Ping, |_| {}),
        frame(4, OpCode::CloseSession, |_| {}),
    ];
    assert_eq!(bench.run(&old, &late), []);
    assert_eq!(bench.outputs.answered, 3, "dropped requests are reported as answered");
    assert_eq!(bench.replica.tree().last_zxid(), zxid);
    assert_eq!(replies(&bench.run(&new, &[frame(2, OpCode::Ping, |_| {})])), [(-2, 0)]);
}

#[test]
fn late_requests_of_an_ended_session_are_dropped() {
    let mut bench = Bench::new();
    let client = bench.client();
    bench.run(&client, &[frame(1, OpCode::CloseSession, |_| {})]);
    let zxid = bench.replica.tree().last_zxid();
    assert_eq!(bench.run(&client, &[create(2, "/late", CreateMode::Persistent)]), []);
    assert_eq!(bench.replica.tree().last_zxid(), zxid);
}

fn check_refused(bench: &mut Bench, request: &PendingConnect) {
    let conn = bench.conn();
    bench.connect(&conn, request);
    assert_eq!(bench.got(&conn), [Got::Expired, Got::ClosedAfterOutput]);
}

#[test]
fn wrong_passwords_and_unknown_sessions_are_answered_with_expired() {
    let mut bench = Bench::new();
    let client = bench.client();
    let session = client.session();
    check_refused(
        &mut bench,
        &PendingConnect {
            password: alloc::vec![0; 16],
            ..resume_request(session)
        },
    );
    check_refused(
        &mut bench,
        &PendingConnect {
            password: alloc::vec![],
            ..resume_request(session)
        },
    );
    check_refused(&mut bench, &resume_request(SessionId(4711)));
    assert_eq!(bench.got(&client), [], "the session's owner stays connected");
}

#[test]
fn an_expired_session_loses_its_ephemeral_nodes_and_its_connection() {
    let mut bench = Bench::new();
    let client = bench.client();
    bench.run(&client, &[create(1, "/e", CreateMode::Ephemeral)]);
    assert_eq!(tick_after(&mut bench, 4000), 0);
    assert_eq!(tick_after(&mut bench, TICK_MS), 1);
    assert_eq!(bench.got(&client), [Got::Closed]);
    assert!(bench.replica.tree().node("/e").is_none());
    assert_eq!(bench.replica.tree().sessions().count(), 0);
    check_refused(&mut bench, &resume_request(client.session()));
}

/// A session must not expire while its client is waiting for a reply. The server may stop reading from the connection
/// during that time, which makes even an active client look idle.
#[test]
fn a_session_waiting_for_a_reply_does_not_expire() {
    let mut bench = Bench::new();
    let client = bench.client();
    bench.send(&client, &[create(1, "/e", CreateMode::Ephemeral)]);
    bench.pass(60_000);
    assert_eq!(
        bench.node.tick(&bench.replica, bench.now),
        [],
        "no session expires while the disk takes a minute"
    );
    bench.settle();
    assert_eq!(replies(&bench.got(&client)), [(1, 0)]);
    assert_eq!(tick_after(&mut bench, 4000), 0, "the full timeout starts again");
    assert_eq!(tick_after(&mut bench, TICK_MS), 1);
}

#[test]
fn a_closed_session_gets_its_reply_before_the_connection_closes() {
    let mut bench = Bench::new();
    let client = bench.client();
    let got = bench.run(
        &client,
        &[
            create(1, "/e", CreateMode::Ephemeral),
            frame(2, OpCode::CloseSession, |_| {}),
            create(3, "/late", CreateMode::Persistent),
        ],
    );
    assert_eq!(replies(&got), [(1, 0), (2, 0), (3, ErrorCode::SessionExpired.code())]);
    assert_eq!(got[2], Got::ClosedAfterOutput);
    assert!(bench.replica.tree().node("/e").is_none());
    assert!(bench.replica.tree().node("/late").is_none());
}

#[test]
fn a_session_with_too_many_ephemeral_nodes_for_one_record_is_closed_in_steps() {
    let mut bench = Bench::with(Settings {
        txn_bytes_max: 1000,
        ..Settings::default()
    });
    let client = bench.client();
    for at in 0..100 {
        let path = alloc::format!("/ephemeral-number-{at}");
        assert_eq!(
            replies(&bench.run(&client, &[create(at, &path, CreateMode::Ephemeral)])),
            [(at, 0)]
        );
    }
    bench.send(&client, &[frame(1000, OpCode::CloseSession, |_| {})]);
    let batch = bench.node.take_log(crate::LogBatch::default());
    assert!(batch.len() > 1);
    assert!(batch.records().all(|(_, bytes)| bytes.len() < 1100));
    if let Some(zxid) = batch.last_zxid() {
        bench.node.committed(zxid);
    }
    bench.settle();
    assert_eq!(replies(&bench.got(&client)), [(1000, 0)]);
    assert_eq!(bench.replica.tree().ephemeral_count(), 0);
}

#[test]
fn recovered_sessions_start_with_their_full_timeout() {
    let mut bench = Bench::new();
    let client: FakeConn = bench.client();
    bench.pass(1_000_000);
    bench.node = crate::Node::new(Bench::config(1), &bench.replica, bench.now);
    assert_eq!(tick_after(&mut bench, 3999), 0);
    let new = bench.conn();
    bench.connect(&new, &resume_request(client.session()));
    assert_eq!(bench.got(&new), [Got::Connected]);
}

/// A standalone server must delete a closed session's ephemeral znodes, whatever server id its `myid` file contains.
///
/// The top byte of a session id is normally the server id, so a server id such as 128 could produce negative session
/// ids. With `emulate353TTLNodes`, those would be mistaken for TTLs. Like Java ZooKeeper, a standalone server avoids
/// this by always using 1 as the top byte.
#[test]
fn a_standalone_server_deletes_ephemeral_nodes_whatever_its_server_id() {
    let settings = Settings {
        owner_rules: OwnerRules {
            extended_types: true,
            emulate_353: true,
        },
        ..Settings::default()
    };
    for sid in [1, 127, 128, 200, 255, 1000] {
        let mut bench = Bench::with_server_id(settings.clone(), sid);
        let client = bench.client();
        assert_eq!(client.session().0 >> 56, 1);
        let path = "/lock";
        assert_eq!(
            replies(&bench.run(&client, &[create(1, path, CreateMode::Ephemeral)])),
            [(1, 0)]
        );
        bench.run(&client, &[frame(2, OpCode::CloseSession, |_| {})]);
        assert!(bench.replica.tree().node(path).is_none(), "server {sid}");
    }
}

/// At startup, a server deletes ephemeral nodes whose session no longer exists, but it must keep TTL nodes. The two are
/// easy to confuse: if `extendedTypesEnabled` is off, the TTL in `ephemeralOwner` looks like an unknown session id.
#[test]
fn only_real_ephemeral_nodes_are_deleted_when_a_server_starts_without_their_session() {
    let mut bench = Bench::new();
    let kinds = [
        ("/ttl", CreateTxnKind::Ttl { ttl_ms: 3_600_000 }),
        ("/ttl/child", CreateTxnKind::Create { ephemeral: false }),
        ("/left", CreateTxnKind::Create { ephemeral: true }),
    ];
    for (zxid, (path, kind)) in (1..).zip(kinds) {
        let txn = Txn::Create(CreateTxn {
            kind,
            path: path.into(),
            data: Value::NULL,
            acl: AclList::OPEN,
            parent_cversion: -1,
        });
        let header = TxnHeader {
            session: SessionId(0x0100_0000_0000_0007),
            cxid: Xid(1),
            zxid: Zxid(zxid),
            time: WallMillis(1),
            op: txn.op(),
        };
        let digest = None;
        bench
            .replica
            .tree_mut()
            .apply(&TxnRecord { header, txn, digest }, &mut ());
    }
    bench.node = crate::Node::new(Bench::config(1), &bench.replica, bench.now);
    bench.node.close_orphans(&bench.replica, bench.now);
    bench.settle();
    let is_there = |path| bench.replica.tree().node(path).is_some();
    assert_eq!(["/ttl", "/ttl/child", "/left"].map(is_there), [true, true, false]);
    assert_eq!(bench.replica.tree().hidden_ttl_nodes(), 1);
}
