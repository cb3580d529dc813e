//! Local sessions and read-only servers.

use alloc::vec::Vec;

use zebu_proto::jute::Write;
use zebu_proto::{CreateMode, Epoch, ErrorCode, OpCode, SessionId, Zxid};

use super::bench::{Bench, FakeConn, Frame, Got, TICK_MS, create, delete, frame, read, replies, set, ticks};
use super::ensemble::{Members, resume_request};
use crate::{Connection, Expired, LogBatch, NodeRole, PendingConnect};

const REFUSED: i32 = ErrorCode::EphemeralOnLocalSession.code();

/// Creates a leader and a learner with local sessions and session upgrading enabled.
fn members() -> Members {
    Members::new(1, |config| {
        config.local_sessions = true;
        config.local_session_upgrading = true;
    })
}

/// The server that a test client connects to: the leader or the learner created by [`members`].
#[derive(Clone, Copy, Debug)]
enum At {
    Leader,
    Learner,
}

const EVERYWHERE: [At; 2] = [At::Leader, At::Learner];

fn bench(members: &mut Members, at: At) -> &mut Bench {
    match at {
        At::Leader => &mut members.leader,
        At::Learner => &mut members.learners[0],
    }
}

/// Connects a client. Its local session is created immediately.
fn connect(bench: &mut Bench) -> FakeConn {
    let conn = bench.conn();
    bench.connect(&conn, &Bench::connect_request());
    assert_eq!(bench.got(&conn), [Got::Connected]);
    assert!(bench.node.local_sessions().is_live(conn.session()));
    conn
}

/// Sends requests and returns everything that the client has received.
fn run(members: &mut Members, at: At, conn: &FakeConn, requests: &[Frame]) -> Vec<Got> {
    bench(members, at).send(conn, requests);
    members.settle();
    bench(members, at).got(conn)
}

fn last_zxid(members: &Members) -> Zxid {
    members.leader.replica.tree().last_zxid()
}

fn global_sessions(members: &Members) -> usize {
    members.leader.replica.tree().sessions().count()
}

/// Advances the clock in steps of at most one tick, and returns the expired sessions.
fn expire(bench: &mut Bench, ms: u64) -> Vec<SessionId> {
    let expired = ticks(ms).flat_map(|step| {
        bench.pass(step);
        bench.node.expire_local(bench.now, &mut bench.outputs)
    });
    expired.map(|expired| expired.session).collect()
}

fn multi_create(xid: i32, path: &str, mode: CreateMode) -> Frame {
    let create = create(0, path, mode);
    frame(xid, OpCode::Multi, |out| {
        out.int(OpCode::Create.code());
        out.bool(false);
        out.int(-1);
        out.extend_from_slice(&create.body);
        out.int(-1);
        out.bool(true);
        out.int(-1);
    })
}

#[test]
fn creating_and_closing_a_local_session_takes_no_transaction() {
    for at in EVERYWHERE {
        let mut members = members();
        let before = last_zxid(&members);
        let client = connect(bench(&mut members, at));
        members.settle();
        assert_eq!(last_zxid(&members), before);
        let got = run(
            &mut members,
            at,
            &client,
            &[
                create(1, "/p", CreateMode::Persistent),
                set(2, "/p", b"new"),
                multi_create(3, "/m", CreateMode::Persistent),
                read(4, OpCode::Exists, "/p", false),
                delete(5, "/p"),
            ],
        );
        assert_eq!(replies(&got), [(1, 0), (2, 0), (3, 0), (4, 0), (5, 0)], "{at:?}");
        let before = last_zxid(&members);
        let got = run(&mut members, at, &client, &[frame(6, OpCode::CloseSession, |_| {})]);
        assert_eq!(replies(&got), [(6, 0)]);
        assert_eq!(got.last(), Some(&Got::ClosedAfterOutput));
        assert!(bench(&mut members, at).node.local_sessions().is_empty());
        assert_eq!(last_zxid(&members), before);
        assert_eq!(global_sessions(&members), 0);
    }
}

#[test]
fn closing_a_local_session_waits_for_its_earlier_requests() {
    for at in EVERYWHERE {
        let mut members = members();
        let client = connect(bench(&mut members, at));
        let requests = [
            create(1, "/p", CreateMode::Persistent),
            frame(2, OpCode::CloseSession, |_| {}),
            create(3, "/late", CreateMode::Persistent),
        ];
        bench(&mut members, at).send(&client, &requests);
        assert_eq!(bench(&mut members, at).got(&client), []);
        members.settle();
        let got = bench(&mut members, at).got(&client);
        let expired = ErrorCode::SessionExpired.code();
        assert_eq!(replies(&got), [(1, 0), (2, 0), (3, expired)], "{at:?}");
        assert!(members.leader.replica.tree().node("/late").is_none());
    }
}

#[test]
fn a_local_session_that_disconnects_while_closing_is_removed() {
    let mut members = members();
    let client = connect(&mut members.learners[0]);
    let requests = [
        create(1, "/p", CreateMode::Persistent),
        frame(2, OpCode::CloseSession, |_| {}),
    ];
    let learner = &mut members.learners[0];
    learner.send(&client, &requests);
    assert_eq!(learner.node.disconnected(client.id()).requests, 2);
    assert!(learner.node.local_sessions().is_empty());
    members.settle();
}

#[test]
fn a_local_session_becomes_global_with_its_first_ephemeral_node() {
    for at in EVERYWHERE {
        for first in [
            create(1, "/e", CreateMode::Ephemeral),
            multi_create(1, "/e", CreateMode::Ephemeral),
        ] {
            let mut members = members();
            let client = connect(bench(&mut members, at));
            let session = client.session();
            let got = run(&mut members, at, &client, &[first]);
            assert_eq!(replies(&got), [(1, 0)], "{at:?}");
            assert_eq!(global_sessions(&members), 1);
            let owner = members.leader.replica.tree().node("/e").unwrap().stat().ephemeral_owner;
            assert_eq!(owner, session.0);
            let server = bench(&mut members, at);
            assert!(server.node.local_sessions().is_empty());
            assert!(server.node.sessions().is_live(session));
            let reported = match at {
                At::Leader => 0,
                At::Learner => 1,
            };
            assert_eq!(server.node.active_sessions(server.now.mono).len(), reported, "{at:?}");
            // Like any global session, the session can now move to another server and be closed there.
            let other = match at {
                At::Leader => At::Learner,
                At::Learner => At::Leader,
            };
            let moved = bench(&mut members, other).conn();
            bench(&mut members, other).connect(&moved, &resume_request(session));
            members.settle();
            assert_eq!(bench(&mut members, other).got(&moved), [Got::Connected]);
            assert_eq!(members.tick_after(4000), 0);
            assert_eq!(members.tick_after(TICK_MS), 1);
            assert!(members.learners[0].replica.tree().node("/e").is_none());
        }
    }
}

#[test]
fn requests_around_the_upgrade_of_a_session_stay_in_order() {
    for at in EVERYWHERE {
        let mut members = members();
        let client = connect(bench(&mut members, at));
        let got = run(
            &mut members,
            at,
            &client,
            &[
                create(1, "/p", CreateMode::Persistent),
                create(2, "/p/e", CreateMode::Ephemeral),
                read(3, OpCode::Exists, "/p/e", false),
                create(4, "/p/f", CreateMode::EphemeralSequential),
                frame(5, OpCode::CloseSession, |_| {}),
            ],
        );
        assert_eq!(replies(&got), [(1, 0), (2, 0), (3, 0), (4, 0), (5, 0)], "{at:?}");
        assert_eq!(global_sessions(&members), 0);
        assert_eq!(members.leader.replica.tree().ephemeral_count(), 0);
    }
}

#[test]
fn without_upgrading_a_local_session_cannot_create_ephemeral_nodes() {
    for at in EVERYWHERE {
        let mut members = Members::new(1, |config| config.local_sessions = true);
        let client = connect(bench(&mut members, at));
        let before = last_zxid(&members);
        let requests = [
            create(1, "/e", CreateMode::Ephemeral),
            multi_create(2, "/f", CreateMode::EphemeralSequential),
        ];
        let got = run(&mut members, at, &client, &requests);
        assert_eq!(replies(&got), [(1, REFUSED), (2, REFUSED)], "{at:?}");
        assert_eq!(last_zxid(&members), before, "the request stays on this server");
        let got = run(&mut members, at, &client, &[create(3, "/c", CreateMode::Container)]);
        assert_eq!(replies(&got), [(3, 0)], "the session continues");
    }
}

/// The leader must reject an ephemeral node for an unknown session, even if the learner forwarded the request without
/// checking it.
#[test]
fn a_leader_creates_no_ephemeral_node_for_an_unknown_session() {
    let mut members = members();
    let client = connect(&mut members.learners[0]);
    let body = create(1, "/e", CreateMode::Ephemeral).body;
    let leader = &mut members.leader;
    let key = crate::LearnerKey(0);
    let create = OpCode::Create.code();
    let request = crate::SessionRequest {
        session: client.session(),
        ids: &client.ids(),
        xid: zebu_proto::Xid(1),
        op: create,
        body: &body,
    };
    leader.node.learner_request(&leader.replica, key, &request, leader.now);
    members.settle();
    assert!(members.leader.replica.tree().node("/e").is_none());
}

/// The leader must reject writes from an expired session, because any lock that the session held may now belong to
/// another client.
#[test]
fn a_leader_does_not_mistake_an_expired_session_for_a_local_one() {
    let mut members = members();
    let client = connect(&mut members.learners[0]);
    let got = run(
        &mut members,
        At::Learner,
        &client,
        &[create(1, "/lock", CreateMode::Ephemeral)],
    );
    assert_eq!(replies(&got), [(1, 0)]);
    let leader = &mut members.leader;
    leader.pass(4000 + TICK_MS);
    let expired = Expired {
        session: client.session(),
        timeout_ms: 4000,
    };
    assert_eq!(leader.node.tick(&leader.replica, leader.now), [expired]);
    // The leader has applied the transaction that closes the session, but the learner has not received it yet.
    let batch = leader.node.take_log(LogBatch::default());
    leader.node.committed(batch.last_zxid().unwrap());
    leader.settle();
    for ms in [0, 19_999] {
        expire(&mut members.leader, ms);
        members.learners[0].send(&client, &[create(2, "/late", CreateMode::Persistent)]);
        members.forward(0);
        members.leader.settle();
        assert!(members.leader.replica.tree().node("/late").is_none());
    }
}

#[test]
fn a_local_session_expires_without_a_transaction() {
    for at in EVERYWHERE {
        let mut members = members();
        let client = connect(bench(&mut members, at));
        let before = last_zxid(&members);
        assert_eq!(expire(bench(&mut members, at), 4000), []);
        assert_eq!(expire(bench(&mut members, at), TICK_MS), [client.session()]);
        assert_eq!(bench(&mut members, at).got(&client), [Got::Closed], "{at:?}");
        assert!(bench(&mut members, at).node.local_sessions().is_empty());
        members.settle();
        assert_eq!(last_zxid(&members), before);
    }
}

#[test]
fn a_local_session_waiting_for_a_reply_does_not_expire() {
    let mut members = members();
    let client = connect(&mut members.learners[0]);
    members.learners[0].send(&client, &[create(1, "/p", CreateMode::Persistent)]);
    assert_eq!(expire(&mut members.learners[0], 60_000), []);
    members.settle();
    assert_eq!(expire(&mut members.learners[0], 4000 + TICK_MS), [client.session()]);
}

#[test]
fn a_local_session_can_be_resumed_only_on_its_own_server() {
    for at in EVERYWHERE {
        let mut members = members();
        let old = connect(bench(&mut members, at));
        let server = bench(&mut members, at);
        let new = server.conn();
        server.connect(&new, &resume_request(old.session()));
        assert_eq!(server.got(&new), [Got::Connected], "{at:?}");
        assert_eq!(server.got(&old), [Got::Closed]);
        let wrong = server.conn();
        let request = PendingConnect {
            password: alloc::vec![0; 16],
            ..resume_request(old.session())
        };
        server.connect(&wrong, &request);
        assert_eq!(server.got(&wrong), [Got::Expired, Got::ClosedAfterOutput]);
        let other = match at {
            At::Leader => At::Learner,
            At::Learner => At::Leader,
        };
        let elsewhere = bench(&mut members, other).conn();
        bench(&mut members, other).connect(&elsewhere, &resume_request(old.session()));
        members.settle();
        let got = bench(&mut members, other).got(&elsewhere);
        assert_eq!(got, [Got::Expired, Got::ClosedAfterOutput]);
        assert_eq!(bench(&mut members, at).got(&new), [], "the session continues");
    }
}

/// When a client resumes a local session, the server must wait for requests that are still in flight from the old
/// connection. The simulator found that this wait was missing for local sessions, which are resumed without a round
/// trip to the leader.
#[test]
fn a_resumed_local_session_does_not_receive_replies_to_earlier_requests() {
    let node_exists = ErrorCode::NodeExists.code();
    for is_gone_before in [true, false] {
        let mut members = members();
        let old = connect(&mut members.learners[0]);
        members.learners[0].send(&old, &[create(1, "/n", CreateMode::Persistent)]);
        members.forward(0);
        if is_gone_before {
            members.learners[0].node.disconnected(old.id());
        }
        let new = members.conn(0);
        members.learners[0].connect(&new, &resume_request(old.session()));
        assert_eq!(members.learners[0].got(&new), [Got::Connected]);
        if !is_gone_before {
            members.learners[0].node.disconnected(old.id());
        }
        members.learners[0].send(
            &new,
            &[
                create(1, "/n", CreateMode::Persistent),
                create(2, "/m", CreateMode::Persistent),
            ],
        );
        members.settle();
        members.settle();
        assert_eq!(replies(&members.learners[0].got(&new)), [(1, node_exists), (2, 0)]);
    }
}

#[test]
fn local_sessions_end_with_the_role_of_their_server() {
    let mut members = members();
    let client = connect(&mut members.learners[0]);
    let learner = &mut members.learners[0];
    learner.node.end_role(&mut learner.outputs);
    assert_eq!(learner.got(&client), [Got::Closed]);
    learner.node.begin_learning(&learner.replica, Epoch(1), learner.now);
    let back = learner.conn();
    learner.connect(&back, &resume_request(client.session()));
    members.settle();
    assert_eq!(members.learners[0].got(&back), [Got::Expired, Got::ClosedAfterOutput]);
}

#[test]
fn a_standalone_server_has_no_local_sessions() {
    let mut bench = Bench::standalone(|config| config.local_sessions = true);
    let client = bench.client();
    assert!(bench.node.local_sessions().is_empty());
    assert_eq!(bench.replica.tree().session_timeout(client.session()), Some(4000));
}

// Read-only servers.

/// Returns a server that has lost its leader and is now read-only, and a session that was created before the leader was
/// lost.
fn read_only_server() -> (Bench, SessionId) {
    let mut bench = Bench::standalone(|_| {});
    let client = bench.client();
    let made = bench.run(&client, &[create(1, "/p", CreateMode::Persistent)]);
    assert_eq!(replies(&made), [(1, 0)]);
    bench.node.end_role(&mut bench.outputs);
    bench.got(&client);
    bench.node.begin_reading(&bench.replica, bench.now);
    (bench, client.session())
}

fn read_request() -> PendingConnect {
    PendingConnect {
        read_only: Some(true),
        ..Bench::connect_request()
    }
}

#[test]
fn a_read_only_server_creates_sessions_without_a_transaction() {
    let (mut bench, _) = read_only_server();
    let before = bench.replica.tree().last_zxid();
    let client = bench.conn();
    bench.connect(&client, &read_request());
    assert_eq!(bench.got(&client), [Got::Connected]);
    let got = bench.run(
        &client,
        &[
            read(1, OpCode::GetData, "/p", true),
            read(2, OpCode::GetChildren, "/", false),
            frame(3, OpCode::Ping, |_| {}),
        ],
    );
    assert_eq!(replies(&got), [(1, 0), (2, 0), (-2, 0)]);
    let back = bench.conn();
    bench.connect(
        &back,
        &PendingConnect {
            read_only: Some(true),
            ..resume_request(client.session())
        },
    );
    assert_eq!(bench.got(&back), [Got::Connected]);
    let got = bench.run(&back, &[frame(4, OpCode::CloseSession, |_| {})]);
    assert_eq!(replies(&got), [(4, 0)]);
    assert_eq!(got.last(), Some(&Got::ClosedAfterOutput));
    assert!(bench.node.local_sessions().is_empty());
    assert_eq!(bench.replica.tree().last_zxid(), before);
    assert!(!bench.node.has_log());
    assert_eq!(bench.node.last_prepared(), before);
}

#[test]
fn a_read_only_server_refuses_every_write() {
    let (mut bench, _) = read_only_server();
    let client = bench.conn();
    bench.connect(&client, &read_request());
    bench.got(&client);
    let requests = [
        create(1, "/new", CreateMode::Persistent),
        create(2, "/new", CreateMode::Ephemeral),
        set(3, "/p", b"x"),
        delete(4, "/p"),
        multi_create(5, "/new", CreateMode::Persistent),
        frame(6, OpCode::Sync, |out| out.string("/")),
        frame(7, OpCode::SetAcl, |_| {}),
        frame(8, OpCode::Reconfig, |_| {}),
        read(9, OpCode::Exists, "/p", false),
    ];
    let got = bench.run(&client, &requests);
    let refused = ErrorCode::NotReadOnly.code();
    let expected: Vec<_> = (1..=9).map(|xid| (xid, if xid == 9 { 0 } else { refused })).collect();
    assert_eq!(replies(&got), expected);
    assert!(!bench.node.has_log());
}

#[test]
fn a_read_only_server_disconnects_writing_clients_and_global_sessions() {
    let (mut bench, global) = read_only_server();
    let wants = |session, read_only| PendingConnect {
        read_only,
        ..resume_request(session)
    };
    let nobody = SessionId::NONE;
    for request in [
        wants(nobody, None),
        wants(nobody, Some(false)),
        wants(global, Some(false)),
        // A read-only server cannot resume a global session, because without a quorum it cannot tell whether the
        // session has expired.
        wants(global, Some(true)),
        PendingConnect {
            last_zxid_seen: Zxid(77),
            ..read_request()
        },
    ] {
        let conn = bench.conn();
        bench.connect(&conn, &request);
        assert_eq!(bench.got(&conn), [Got::Closed], "{request:?}");
    }
    let unknown = bench.conn();
    bench.connect(&unknown, &wants(SessionId(1 << 56 | 4711), Some(true)));
    assert_eq!(bench.got(&unknown), [Got::Expired, Got::ClosedAfterOutput]);
    // An unknown session whose id was issued by another server must not be reported as expired. That server may have
    // created the session while the read-only server was cut off from the ensemble.
    let living = bench.conn();
    bench.connect(&living, &wants(SessionId(2 << 56 | 4711), Some(true)));
    assert_eq!(bench.got(&living), [Got::Closed]);
}

#[test]
fn sessions_of_a_read_only_server_end_when_a_leader_is_found() {
    let (mut bench, global) = read_only_server();
    let [silent, other] = [0, 1].map(|_| {
        let conn = bench.conn();
        bench.connect(&conn, &read_request());
        assert_eq!(bench.got(&conn), [Got::Connected]);
        conn
    });
    bench.pass(4000);
    let alive = bench.node.local_sessions().handle(other.session()).unwrap().clone();
    assert!(alive.touch(bench.now.mono));
    assert_eq!(expire(&mut bench, TICK_MS), [silent.session()]);
    assert_eq!(bench.got(&silent), [Got::Closed]);
    assert_eq!(
        bench.node.tick(&bench.replica, bench.now),
        [],
        "only a leader can judge other sessions"
    );
    assert!(bench.node.sessions().is_live(global));
    bench.node.end_role(&mut bench.outputs);
    assert_eq!(bench.got(&other), [Got::Closed]);
    assert_eq!(bench.node.role(), NodeRole::Looking);
    bench.node.begin_learning(&bench.replica, Epoch(1), bench.now);
    assert!(bench.node.local_sessions().is_empty());
}
