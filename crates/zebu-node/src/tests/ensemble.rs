//! A leader and its learners. The test decides when messages between them are delivered.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use zebu_proto::jute::Write as _;
use zebu_proto::quorum::LearnerMessage;
use zebu_proto::session::password;
use zebu_proto::txn::{Txn, TxnHeader, TxnRecord};
use zebu_proto::{CreateMode, Epoch, ErrorCode, OpCode, SessionId, Xid, Zxid};

use super::bench::{Bench, FakeConn, Got, TICK_MS, create, frame, replies};
use crate::{Connection, LearnerKey, LogBatch, Membership, NodeConfig, PendingConnect, SessionRequest};

/// The ensemble's servers.
pub(super) struct Members {
    pub(super) leader: Bench,
    pub(super) learners: Vec<Bench>,
}

impl Members {
    pub(super) fn new(learners: i64, configure: impl Fn(&mut NodeConfig)) -> Self {
        let member = |sid| {
            let mut config = Bench::config(sid);
            configure(&mut config);
            Bench::member(config)
        };
        let mut leader = member(1);
        begin_leading(&mut leader, Epoch(1));
        let mut learners: Vec<Bench> = (2..2 + learners).map(member).collect();
        for learner in &mut learners {
            learner.node.begin_learning(&learner.replica, Epoch(1), learner.now);
        }
        Self { leader, learners }
    }

    /// Delivers a learner's messages to the leader.
    pub(super) fn forward(&mut self, at: usize) {
        let forwards = self.learners[at].node.take_forwards();
        self.carry(at, forwards);
    }

    pub(super) fn carry(&mut self, at: usize, forwards: Vec<LearnerMessage<Bytes>>) {
        let key = LearnerKey(at as u64);
        for forward in forwards {
            let (leader, learner) = (&mut self.leader, &mut self.learners[at]);
            match forward {
                // The leader answers a sync once all earlier requests have been committed.
                LearnerMessage::Request { op, .. } if op == OpCode::Sync.code() => {
                    self.commit();
                    assert!(self.learners[at].node.synced());
                }
                LearnerMessage::Request {
                    session,
                    cxid: xid,
                    op,
                    body,
                    authinfo,
                } => {
                    let request = SessionRequest {
                        session,
                        ids: &authinfo.unwrap(),
                        xid,
                        op,
                        body: &body,
                    };
                    leader.node.learner_request(&leader.replica, key, &request, leader.now);
                }
                LearnerMessage::Revalidate { session, timeout_ms } => {
                    let resumption =
                        leader
                            .node
                            .learner_revalidates(key, session, timeout_ms, leader.now, &mut leader.outputs);
                    let reply = resumption.map_or(crate::Revalidation::Expired, |_| crate::Revalidation::Valid);
                    learner
                        .node
                        .revalidated(&learner.replica, session, reply, learner.now, &mut learner.outputs);
                }
                other => panic!("a node does not send {other:?}"),
            }
        }
    }

    /// Commits everything that the leader has proposed, on all servers.
    pub(super) fn commit(&mut self) {
        let batch = self.leader.node.take_log(LogBatch::default());
        for learner in &mut self.learners {
            for (zxid, txn) in batch.records() {
                learner.node.append(zxid, txn).unwrap();
                learner.node.committed(zxid);
            }
            learner.settle();
        }
        if let Some(zxid) = batch.last_zxid() {
            self.leader.node.committed(zxid);
        }
        self.leader.settle();
    }

    /// Delivers all messages, and commits and applies all transactions.
    pub(super) fn settle(&mut self) {
        for at in 0..self.learners.len() {
            self.learners[at].settle();
            self.forward(at);
        }
        self.commit();
    }

    /// Connects a client to a learner and creates its session.
    pub(super) fn client(&mut self, at: usize) -> FakeConn {
        let conn = self.conn(at);
        self.learners[at].connect(&conn, &Bench::connect_request());
        self.settle();
        assert_eq!(self.learners[at].got(&conn), [Got::Connected]);
        conn
    }

    /// Creates a connection to a learner.
    pub(super) fn conn(&mut self, at: usize) -> FakeConn {
        self.learners[at].conn()
    }

    /// Advances the leader's clock and runs a tick. Returns the number of expired sessions.
    pub(super) fn tick_after(&mut self, ms: u64) -> usize {
        self.leader.pass(ms);
        let expired = self.leader.node.tick(&self.leader.replica, self.leader.now);
        self.settle();
        expired.len()
    }
}

pub(super) fn begin_leading(bench: &mut Bench, epoch: Epoch) {
    let membership = Membership {
        last_seen: Arc::default(),
        is_changing: false,
        synced: BTreeSet::new(),
    };
    bench.node.begin_leading(&bench.replica, epoch, membership, bench.now);
}

pub(super) fn resume_request(session: SessionId) -> PendingConnect {
    PendingConnect {
        session,
        password: password(session).to_vec(),
        ..Bench::connect_request()
    }
}

#[test]
fn a_learner_answers_a_write_after_the_leader_committed_it() {
    let mut members = Members::new(2, |_| {});
    let client = members.client(0);
    members.learners[0].send(&client, &[create(1, "/e", CreateMode::Ephemeral)]);
    members.settle();
    assert_eq!(replies(&members.learners[0].got(&client)), [(1, 0)]);
    for tree in [&members.leader, &members.learners[1]].map(|bench| bench.replica.tree()) {
        assert!(tree.node("/e").is_some());
        assert_eq!(tree.sessions().count(), 1);
    }
}

/// A server must accept a client whose last seen zxid is the start of the current or an earlier epoch, even if that
/// zxid is beyond the end of the server's log.
///
/// A new Java leader reports the start of its epoch to clients as its last zxid. If it is replaced before it logs a
/// transaction, those clients appear to be ahead of the next leader, although they have seen no newer data.
#[test]
fn a_client_that_saw_only_the_start_of_an_epoch_may_connect() {
    let mut members = Members::new(1, |_| {});
    let leader = &mut members.leader;
    for (seen, is_let_in) in [
        (Zxid::epoch_start(Epoch(1)), true),
        (Zxid::epoch_start(Epoch(2)), false),
    ] {
        let request = PendingConnect {
            last_zxid_seen: seen,
            ..Bench::connect_request()
        };
        let conn = leader.conn();
        leader.connect(&conn, &request);
        leader.settle();
        assert_eq!(leader.got(&conn).contains(&Got::Connected), is_let_in, "{seen}");
    }
}

/// If a new epoch has no transactions yet, only the leader reports the start of that epoch as its last zxid. A follower
/// still reports the zxid of the last transaction that it applied, as in Java ZooKeeper.
#[test]
fn only_the_leader_reports_the_start_of_its_epoch_as_last_zxid() {
    let mut members = Members::new(1, |_| {});
    let client = members.client(0);
    let last = members.leader.replica.tree().last_zxid();
    assert_eq!(members.leader.replica.reported_zxid(), last);
    let leader = &mut members.leader;
    leader.node.end_role(&mut leader.outputs);
    begin_leading(leader, Epoch(2));
    assert_eq!(leader.replica.reported_zxid(), Zxid::epoch_start(Epoch(2)));
    assert_eq!(leader.replica.tree().last_zxid(), last);
    let learner = &mut members.learners[0];
    learner.node.end_role(&mut learner.outputs);
    learner.node.begin_learning(&learner.replica, Epoch(2), learner.now);
    assert_eq!(learner.replica.reported_zxid(), last);
    assert_eq!(learner.got(&client).last(), Some(&Got::Closed));
}

#[test]
fn a_new_leader_restarts_all_session_timeouts() {
    let mut members = Members::new(1, |_| {});
    let client = members.client(0);
    members.learners[0].send(&client, &[create(1, "/e", CreateMode::Ephemeral)]);
    members.settle();
    assert_eq!(members.tick_after(3900), 0);
    let leader = &mut members.leader;
    leader.node.end_role(&mut leader.outputs);
    leader.pass(60_000);
    begin_leading(leader, Epoch(2));
    assert_eq!(members.tick_after(4000), 0, "the session timeout is 4000 ms");
    assert_eq!(members.tick_after(TICK_MS), 1);
    assert!(members.learners[0].replica.tree().node("/e").is_none());
    assert_eq!(members.learners[0].got(&client).last(), Some(&Got::Closed));
}

#[test]
fn a_learner_reports_its_active_clients_to_the_leader() {
    let mut members = Members::new(1, |_| {});
    let client = members.client(0);
    let learner = &mut members.learners[0];
    assert_eq!(
        learner.node.active_sessions(learner.now.mono).len(),
        1,
        "the client has just connected"
    );

    learner.pass(3000);
    assert_eq!(learner.node.active_sessions(learner.now.mono).len(), 0);
    let handle = learner.node.sessions().handle(client.session()).unwrap();
    handle.touch(learner.now.mono);
    // The learner reports no activity until a sixteenth of a tick after its previous report. This saves it from scanning
    // all of its clients on every ping from the leader.
    let now = learner.now.mono;
    assert_eq!(learner.node.active_sessions(now.plus(TICK_MS / 16 - 1)).len(), 0);
    let heard: Vec<_> = learner
        .node
        .active_sessions(now.plus(TICK_MS / 16))
        .iter()
        .map(|active| (active.session, active.timeout_ms))
        .collect();
    assert_eq!(heard, [(client.session(), 4000)]);
    members.leader.pass(3000);
    members
        .leader
        .node
        .active_on_learner(LearnerKey(0), client.session(), heard[0].1, members.leader.now);
    assert_eq!(members.tick_after(4000), 0);
    assert_eq!(members.tick_after(TICK_MS), 1);
}

#[test]
fn a_late_write_from_the_previous_server_of_a_session_is_refused() {
    let mut members = Members::new(2, |_| {});
    let old = members.client(0);
    let session = old.session();
    // The client moves its session from learner 0 to learner 1 while one of its requests is in flight.
    members.learners[0].send(&old, &[create(1, "/late", CreateMode::Persistent)]);
    let new = members.conn(1);
    members.learners[1].connect(&new, &resume_request(session));
    members.forward(1);
    assert_eq!(members.learners[1].got(&new), [Got::Connected]);
    members.settle();
    assert_eq!(members.learners[0].got(&old), [Got::Closed]);
    assert!(members.leader.replica.tree().node("/late").is_none());
    members.learners[1].send(&new, &[create(1, "/new", CreateMode::Persistent)]);
    members.settle();
    assert_eq!(replies(&members.learners[1].got(&new)), [(1, 0)]);
}

/// A learner must not schedule wake-ups for container removal, which is the leader's job. This is a regression test:
/// learners used to spin at full CPU as soon as the first removal was due.
#[test]
fn a_learner_wakes_up_only_for_ticks() {
    let mut members = Members::new(1, |_| {});
    let learner = &mut members.learners[0];
    for _ in 0..100 {
        learner.pass(3000);
        learner.node.tick(&learner.replica, learner.now);
        assert!(learner.node.deadline(learner.now) > learner.now.mono);
    }
}

/// A learner must recognize `SessionMoved` inside a multi transaction, because Java leaders log this error as the
/// result of the multi's first operation.
#[test]
fn a_client_whose_multi_fails_because_its_session_moved_is_disconnected() {
    let mut members = Members::new(1, |_| {});
    let client = members.client(0);
    let learner = &mut members.learners[0];
    learner.send(&client, &[frame(1, OpCode::Multi, |_| {})]);
    let record = TxnRecord {
        header: TxnHeader {
            session: client.session(),
            cxid: Xid(1),
            zxid: learner.node.last_prepared().next(),
            time: learner.now.wall,
            op: OpCode::Multi,
        },
        txn: Txn::Multi(
            [ErrorCode::SessionMoved, ErrorCode::RuntimeInconsistency]
                .map(error)
                .into(),
        ),
        digest: None,
    };
    learner.node.append(record.header.zxid, &record.to_vec()).unwrap();
    learner.node.committed(record.header.zxid);
    learner.settle();
    assert_eq!(learner.got(&client), [Got::Closed]);
}

const fn error(code: ErrorCode) -> Txn {
    Txn::Error { err: code.code() }
}

/// The leader must produce a transaction even for operations that clients are not supposed to send, because a Java
/// learner may forward such an operation and then wait for the result.
#[test]
fn a_learner_receives_a_result_for_every_forwarded_request() {
    let mut members = Members::new(1, |_| {});
    let client = members.client(0);
    let leader = &mut members.leader;
    let cases = [
        (OpCode::Check.code(), ErrorCode::Unimplemented),
        (OpCode::DeleteContainer.code(), ErrorCode::Unimplemented),
        (4711, ErrorCode::Unimplemented),
        (OpCode::CreateSession.code(), ErrorCode::MarshallingError),
    ];
    for ((op, _), xid) in cases.iter().zip(1..) {
        let request = SessionRequest {
            session: client.session(),
            ids: &client.ids(),
            xid: Xid(xid),
            op: *op,
            body: b"",
        };
        leader
            .node
            .learner_request(&leader.replica, LearnerKey(0), &request, leader.now);
    }
    let batch = leader.node.take_log(LogBatch::default());
    let told = batch.records().map(|(_, txn)| TxnRecord::decode(txn).unwrap());
    let told: Vec<_> = told
        .map(|told| (told.header.session, told.header.cxid.0, told.txn))
        .collect();
    let expected = cases.iter().zip(1..);
    let expected = expected.map(|((_, code), xid)| (client.session(), xid, error(*code)));
    assert_eq!(told, expected.collect::<Vec<_>>());
}

/// If a client that already has a session sends a createSession request, the resulting transaction must carry the
/// request's xid. A Java follower that forwards the request waits for that xid, and replies to none of its clients in
/// the meantime.
#[test]
fn session_that_is_created_again_keeps_the_number_of_the_request() {
    let mut members = Members::new(1, |_| {});
    let client = members.client(0);
    let leader = &mut members.leader;
    let request = SessionRequest {
        session: client.session(),
        ids: &client.ids(),
        xid: Xid(7),
        op: OpCode::CreateSession.code(),
        body: &[0; 4],
    };
    leader
        .node
        .learner_request(&leader.replica, LearnerKey(0), &request, leader.now);
    let batch = leader.node.take_log(LogBatch::default());
    let records: Vec<_> = batch
        .records()
        .map(|(_, txn)| TxnRecord::decode(txn).unwrap())
        .collect();
    assert_eq!(records.len(), 1);
    assert_eq!(
        (records[0].header.session, records[0].header.cxid),
        (client.session(), Xid(7))
    );
    assert_eq!(records[0].txn, Txn::CreateSession { timeout_ms: 0 });
}

/// A new request must not receive the result of a write from the client's previous connection. The two can have the
/// same xid, because some clients restart their xids on each connection.
#[test]
fn a_resumed_session_does_not_receive_replies_to_earlier_requests() {
    let mut members = Members::new(2, |_| {});
    let old = members.client(0);
    members.learners[0].send(&old, &[create(1, "/old", CreateMode::Persistent)]);
    members.forward(0);
    // Propose the old connection's write now, but do not commit it until the client has resumed its session on another
    // learner.
    let batch = members.leader.node.take_log(LogBatch::default());
    for learner in &mut members.learners {
        for (zxid, txn) in batch.records() {
            learner.node.append(zxid, txn).unwrap();
        }
    }
    let new = members.conn(1);
    members.learners[1].connect(&new, &resume_request(old.session()));
    assert_eq!(members.leader.node.outstanding(), 1);
    members.forward(1);
    assert_eq!(members.learners[1].got(&new), [Got::Connected]);
    members.learners[1].send(&new, &[create(1, "/old", CreateMode::Persistent)]);
    let zxid = batch.last_zxid().unwrap();
    for learner in &mut members.learners {
        learner.node.committed(zxid);
        learner.settle();
    }
    members.leader.node.committed(zxid);
    members.leader.settle();
    assert_eq!(
        members.learners[1].got(&new),
        [],
        "the transaction belongs to another request"
    );
    members.settle();
    let node_exists = ErrorCode::NodeExists.code();
    assert_eq!(replies(&members.learners[1].got(&new)), [(1, node_exists)]);
}

/// If a client sends a sync and then a write, the learner must reply in that order. This must hold even if the leader's
/// reply to the sync arrives in the same batch as the commits of that write and of an earlier one.
#[test]
fn a_sync_is_answered_before_later_requests_of_its_client() {
    let mut members = Members::new(1, |_| {});
    let client = members.client(0);
    let other = members.leader.client();
    members.commit();
    members
        .leader
        .send(&other, &[create(1, "/other", CreateMode::Persistent)]);
    let sync = frame(1, OpCode::Sync, |body| body.string("/"));
    members.learners[0].send(&client, &[sync, create(2, "/own", CreateMode::Persistent)]);
    members.learners[0].settle();
    let mut forwards = members.learners[0].node.take_forwards();
    let is_sync = |message: &_| matches!(message, LearnerMessage::Request { op, .. } if *op == OpCode::Sync.code());
    assert!(forwards.first().is_some_and(is_sync), "{forwards:?}");
    forwards.remove(0);
    let first = members.leader.node.take_log(LogBatch::default());
    members.carry(0, forwards);
    let second = members.leader.node.take_log(LogBatch::default());
    let learner = &mut members.learners[0];
    let mut complete_sync = |batch: &LogBatch| {
        for (zxid, txn) in batch.records() {
            learner.node.append(zxid, txn).unwrap();
            learner.node.committed(zxid);
        }
        learner.node.synced()
    };
    assert!(complete_sync(&first));
    assert!(!complete_sync(&second), "no other sync is waiting");
    let Bench {
        node,
        replica,
        watches,
        outputs,
        ..
    } = learner;
    node.commit(replica, watches, outputs, 10);
    assert_eq!(replies(&learner.got(&client)), [(1, 0), (2, 0)]);
}

/// When a client reconnects, the learner must stop forwarding requests from the old connection. Otherwise it could
/// mistake the result of an old request for the result of a new request with the same xid. The simulator found this
/// bug.
#[test]
fn revalidating_a_session_closes_its_previous_connection() {
    let mut members = Members::new(1, |_| {});
    let old = members.client(0);
    let new = members.conn(0);
    members.learners[0].connect(&new, &resume_request(old.session()));
    assert_eq!(members.learners[0].got(&old), [Got::Closed]);
    members.learners[0].send(&old, &[create(1, "/late", CreateMode::Persistent)]);
    members.forward(0);
    assert_eq!(members.learners[0].got(&new), [Got::Connected]);
    members.learners[0].send(&new, &[create(1, "/new", CreateMode::Persistent)]);
    members.settle();
    assert_eq!(replies(&members.learners[0].got(&new)), [(1, 0)]);
    assert!(members.leader.replica.tree().node("/late").is_none());
    assert!(members.leader.replica.tree().node("/new").is_some());
}

/// A client reconnects to a follower, but moves on to one of that follower's observers before the leader has
/// revalidated the session. When the leader's reply arrives, the follower must not serve the connection that the client
/// has abandoned.
#[test]
fn a_waiting_client_is_closed_when_its_session_moves_to_an_observer() {
    let mut members = Members::new(1, |_| {});
    let session = members.client(0).session();
    let waiting = members.conn(0);
    members.learners[0].connect(&waiting, &resume_request(session));
    let learner = &mut members.learners[0];
    let observer = LearnerKey(7);
    learner.node.observer_serves(observer, session, &mut learner.outputs);
    assert_eq!(learner.got(&waiting), [Got::Closed]);
    members.forward(0);
    assert_eq!(
        members.learners[0].got(&waiting),
        [],
        "the leader's answer comes too late"
    );
    assert!(members.learners[0].node.may_write(observer, session));
}

#[test]
fn a_leader_refuses_late_writes_of_learners_after_its_own_client_disconnected() {
    let mut members = Members::new(1, |_| {});
    let old = members.client(0);
    let leader = &mut members.leader;
    let new = leader.conn();
    leader.connect(&new, &resume_request(old.session()));
    assert_eq!(leader.got(&new), [Got::Connected]);
    leader.node.disconnected(new.id());
    members.learners[0].send(&old, &[create(1, "/late", CreateMode::Persistent)]);
    members.settle();
    assert_eq!(members.learners[0].got(&old), [Got::Closed]);
    assert!(members.leader.replica.tree().node("/late").is_none());
}

#[test]
fn a_leader_closes_its_connection_of_a_session_that_moves_to_a_learner() {
    let mut members = Members::new(1, |_| {});
    let leader = &mut members.leader;
    let old = leader.client();
    leader.send(&old, &[create(1, "/in-time", CreateMode::Persistent)]);
    let new = members.conn(0);
    members.commit();
    assert_eq!(replies(&members.leader.got(&old)), [(1, 0)]);
    members.learners[0].connect(&new, &resume_request(old.session()));
    members.forward(0);
    assert_eq!(members.learners[0].got(&new), [Got::Connected]);
    assert_eq!(members.leader.got(&old), [Got::Closed]);
    members.leader.send(&old, &[create(2, "/late", CreateMode::Persistent)]);
    members.settle();
    assert!(members.leader.replica.tree().node("/late").is_none());
}

#[test]
fn learners_revalidate_sessions_and_report_unknown_ones_as_expired() {
    let mut members = Members::new(1, |_| {});
    let owner = members.client(0);
    let unknown = members.conn(0);
    members.learners[0].connect(&unknown, &resume_request(SessionId(4711)));
    assert_eq!(
        members.learners[0].got(&unknown),
        [],
        "the leader must confirm the session first"
    );
    members.settle();
    assert_eq!(
        members.learners[0].got(&unknown),
        [Got::Expired, Got::ClosedAfterOutput]
    );
    let wrong = members.conn(0);
    let request = PendingConnect {
        password: alloc::vec![0; 16],
        ..resume_request(owner.session())
    };
    members.learners[0].connect(&wrong, &request);
    assert_eq!(members.learners[0].got(&wrong), [Got::Expired, Got::ClosedAfterOutput]);
    assert_eq!(
        members.learners[0].got(&owner),
        [],
        "the session's owner stays connected"
    );
}

#[test]
fn writes_of_an_ended_session_are_refused_without_effect() {
    let mut members = Members::new(1, |_| {});
    let client = members.client(0);
    members.learners[0].send(
        &client,
        &[
            frame(1, OpCode::CloseSession, |_| {}),
            create(2, "/late", CreateMode::Persistent),
        ],
    );
    members.settle();
    let got = members.learners[0].got(&client);
    assert_eq!(replies(&got), [(1, 0)]);
    assert_eq!(got.last(), Some(&Got::ClosedAfterOutput));
    assert!(members.leader.replica.tree().node("/late").is_none());
}

/// A learner must count every digest mismatch from the moment it starts serving clients.
///
/// Earlier mismatches may be ignored, because the leader's snapshot can include effects of later transactions. But it
/// would be wrong to keep ignoring mismatches until a digest matches: a learner that had missed a transaction would
/// never see a match, and so would never report the problem.
#[test]
fn a_learner_counts_every_transaction_with_a_wrong_digest() {
    for is_fuzzy in [false, true] {
        let mut members = Members::new(1, |_| {});
        let client = members.client(0);
        // Commit a transaction on the leader without delivering it to the learner.
        members.learners[0].send(&client, &[create(1, "/lost", CreateMode::Persistent)]);
        members.forward(0);
        let batch = members.leader.node.take_log(LogBatch::default());
        members.leader.node.committed(batch.last_zxid().unwrap());
        members.leader.settle();

        let learner = &mut members.learners[0];
        learner.node.end_role(&mut learner.outputs);
        learner.replica.tree_mut().set_last_zxid(batch.last_zxid().unwrap());
        learner.node.replaced(&learner.replica, is_fuzzy);
        learner.node.begin_learning(&learner.replica, Epoch(1), learner.now);
        assert_eq!(learner.node.divergences().0, 0);

        let client = members.client(0);
        let before = members.learners[0].node.divergences().0;
        assert_eq!(before, 1, "the session");
        members.learners[0].send(&client, &[create(1, "/next", CreateMode::Persistent)]);
        members.settle();
        let (count, last) = members.learners[0].node.divergences();
        assert_eq!(count, 2);
        let last = last.unwrap();
        assert_eq!(last.zxid, members.leader.node.applied());
        assert_eq!(last.expected, members.leader.replica.tree().digest());
        assert_eq!(last.found, members.learners[0].replica.tree().digest());
    }
}
