//! Tests global sessions, which belong to the whole ensemble. They survive when their server or the leader stops, and
//! can move between servers.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use zebu_server::Config;
use zebu_testkit::certificates::Authority;
use zebu_testkit::client::{Handshake, Mode, Op, Session};
use zebu_testkit::wait::until;

use super::members::Members;
use super::protected::encrypt;
use super::{code, exists, resume_handshake};

/// Timeout for sessions that must not expire.
const LONG_MS: i32 = 60_000;
/// Timeout for sessions that are meant to expire. It is long enough for the client to send a few requests first.
const SHORT_MS: i32 = 3000;

/// Resumes a session on a member as soon as that member is serving clients.
fn resume(members: &Members, client: &Session, number: usize) -> Session {
    let mut back = None;
    until("the session is resumed", || {
        back = client.resume(members.address(number));
        back.is_some()
    });
    back.unwrap()
}

/// Sends an exists request in a new session. Returns the error code, or `None` if there is no reply.
fn try_exists(members: &Members, number: usize, node: &str) -> Option<i32> {
    let mut witness = Session::shake_hands(members.address(number), &Handshake::new(LONG_MS))?;
    witness.try_send(&Op::Exists(node.into())).ok()?;
    let err = witness.reply()?.err;
    // Close the session so that it does not linger on the server.
    witness.try_send(&Op::Close).ok()?;
    witness.reply()?;
    Some(err)
}

/// Regression test for a bug found by the simulator. The leader delayed a sync until a later write was committed,
/// answered the write before the sync, and then panicked.
#[test]
fn a_leader_answers_a_sync_before_a_write_sent_with_it() {
    let members = Members::start(3, |_| {});
    let mut client = members.client(members.leader(), LONG_MS);
    for round in 0..50 {
        let create = Op::create(format!("/n{round}"), b"");
        let xids = client.send_together(&[Op::Sync("/".into()), create, Op::Sync("/".into())]);
        for xid in xids {
            let reply = client.reply().unwrap();
            assert_eq!((reply.xid, reply.err), (xid, code::OK));
        }
    }
}

#[test]
fn a_session_and_its_ephemeral_nodes_survive_the_leader() {
    let mut members = Members::start(3, |config| config.hold_clients_ms = Some(0));
    let leader = members.leader();
    let follower = members.follower();
    let mut of_leader = members.client(leader, LONG_MS);
    of_leader.create_as("/of-leader", b"", Mode::Ephemeral);
    let mut of_follower = members.client(follower, LONG_MS);
    of_follower.create_as("/of-follower", b"", Mode::Ephemeral);
    members.stop(leader);
    assert_eq!(of_follower.reply(), None, "a server without a leader serves no clients");
    members.leader();
    let mut back = resume(&members, &of_leader, follower);
    assert_eq!(back.id(), of_leader.id());
    assert_eq!(exists(&mut back, "/of-leader"), code::OK);
    let other = members.other_than(follower);
    let mut moved = resume(&members, &of_follower, other);
    assert_eq!(moved.id(), of_follower.id());
    moved.create_as("/after", b"", Mode::Ephemeral);
    assert_eq!(exists(&mut moved, "/of-follower"), code::OK);
    // Closing the resumed session must delete its ephemeral nodes, including the one created before it moved.
    assert_eq!(moved.ask(&Op::Close).err, code::OK);
    back.create_as("/last", b"", Mode::Ephemeral);
    assert_eq!(exists(&mut back, "/of-follower"), code::NO_NODE);
    assert_eq!(exists(&mut back, "/after"), code::NO_NODE);
}

#[test]
fn an_abandoned_session_expires_under_the_next_leader() {
    let mut members = Members::start(3, |_| {});
    let leader = members.leader();
    let mut silent = members.client(members.follower(), SHORT_MS);
    silent.create_as("/ephemeral", b"", Mode::Ephemeral);
    members.stop(leader);
    members.leader();
    for number in members.all().filter(|number| *number != leader) {
        until("the session expires", || {
            try_exists(&members, number, "/ephemeral") == Some(code::NO_NODE)
        });
        let refused = resume(&members, &silent, number);
        assert_eq!((refused.id(), refused.ticket().timeout_ms), (0, 0));
    }
}

#[test]
fn late_requests_from_the_previous_server_of_a_session_are_refused() {
    let members = Members::start(3, |_| {});
    let leader = members.leader();
    let follower = members.follower();
    let another = members
        .all()
        .find(|number| ![leader, follower].contains(number))
        .unwrap();
    for (at, (from, to)) in [(follower, another), (follower, leader), (leader, follower)]
        .into_iter()
        .enumerate()
    {
        let mut old = members.client(from, LONG_MS);
        old.create_as(&format!("/before-{at}"), b"", Mode::Ephemeral);
        let mut new = old.resume(members.address(to)).unwrap();
        assert_eq!(new.id(), old.id());
        new.create(&format!("/new-{at}"), b"");
        let late = format!("/late-{at}");
        // Ignore errors, because the server may close the connection before the request is sent.
        let _ = old.try_send(&Op::create(&late, b""));
        assert_eq!(
            old.reply(),
            None,
            "from {from} to {to}: the connection ends without a reply"
        );
        new.create(&format!("/newer-{at}"), b"");
        assert_eq!(exists(&mut new, &late), code::NO_NODE);
        assert_eq!(exists(&mut new, &format!("/before-{at}")), code::OK);
    }
}

/// Some clients restart their xid numbering on each connection, so a request still in flight from an earlier connection
/// can have the same xid as a new request.
#[test]
fn a_client_that_moves_quickly_between_members_receives_the_right_replies() {
    const MOVES: usize = 200;
    const REQUESTS: usize = 20;
    let mut members = Members::with_observers(3, 1, |_| {});
    members.start_all();
    members.leader();
    let session = members.client(1, LONG_MS).id();
    let mut answered = 0;
    // The client's previous connection. It stays open until the next one is established.
    let mut before = None;
    for at in 0..MOVES {
        // Visit all members in turn, and sometimes reconnect to the same one.
        let number = 1 + at * 4 / 5 % 4;
        let Some(mut client) = Session::shake_hands(members.address(number), &resume_handshake(session)) else {
            continue;
        };
        assert_eq!(client.id(), session);
        let nodes: Vec<String> = (0..REQUESTS).map(|request| format!("/{at}-{request}")).collect();
        let requests: Vec<_> = nodes.iter().map(|node| Op::create(node, b"").without_stat()).collect();
        client.send_together(&requests);
        // On half of the connections, the client moves on to the next connection without reading all replies.
        let wanted = if at % 2 == 0 { REQUESTS } else { at % 3 };
        for node in nodes.iter().take(wanted) {
            // A late request from the previous connection may cause the server to close this connection.
            let Some(reply) = client.reply() else { break };
            assert_eq!((reply.err, &reply.body[4..]), (code::OK, node.as_bytes()));
            answered += 1;
        }
        before.replace(client);
    }
    drop(before);
    assert!(answered > MOVES * REQUESTS / 4, "{answered}");
}

/// After a session has moved to a new connection, a delayed request on the old connection must be refused, even if the
/// new connection has already closed.
#[test]
fn a_late_request_is_refused_after_its_session_moved_to_the_leader_and_disconnected() {
    let members = Members::start(3, |_| {});
    let (leader, follower) = (members.leader(), members.follower());
    let mut old = members.client(follower, LONG_MS);
    old.create("/before", b"");
    let mut new = old.resume(members.address(leader)).unwrap();
    new.create("/new", b"");
    let connections = || {
        members
            .word(leader, "cons")
            .lines()
            .filter(|line| line.contains("sid="))
            .count()
    };
    drop(new);
    until("the leader has lost the connection", || connections() == 0);
    old.send(&Op::create("/late", b""));
    assert_eq!(old.reply(), None);
    let mut witness = members.client(leader, LONG_MS);
    assert_eq!(exists(&mut witness, "/late"), code::NO_NODE);
}

#[test]
fn every_member_refuses_wrong_passwords_and_unknown_sessions() {
    let mut members = Members::with_observers(3, 1, |_| {});
    members.start_all();
    members.leader();
    for number in members.all() {
        let address = members.address(number);
        let mut owner = members.client(number, LONG_MS);
        for password in [&[0; 16][..], &[], &[7; 5]] {
            let wrong = Handshake {
                password: password.to_vec(),
                ..resume_handshake(owner.id())
            };
            let mut refused = Session::shake_hands(address, &wrong).unwrap();
            assert_eq!((refused.id(), refused.ticket().timeout_ms), (0, 0));
            assert_eq!(refused.ticket().password, [0; 16]);
            assert_eq!(refused.message(), None);
        }
        let mut unknown = Session::shake_hands(address, &resume_handshake(4711)).unwrap();
        assert_eq!((unknown.id(), unknown.ticket().timeout_ms), (0, 0));
        assert_eq!(unknown.message(), None);
        owner.create_as(&format!("/{number}"), b"", Mode::Ephemeral);
    }
}

/// Regression test for a bug found by chaos testing. A client pipelined a write and a read after its session had moved
/// to another server. The old server correctly rejected the write, but still served the read.
#[test]
fn requests_after_a_refused_write_of_a_moved_session_are_not_answered() {
    let members = Members::start(3, |_| {});
    let leader = members.leader();
    let mut followers = members.all().filter(|number| *number != leader);
    let (here, elsewhere) = (followers.next().unwrap(), followers.next().unwrap());
    for _ in 0..20 {
        let mut client = members.client(here, 30_000);
        assert_eq!(exists(&mut client, "/"), code::OK);
        let moved = client
            .resume(members.address(elsewhere))
            .expect("the session is resumed");
        let (write, read) = (Op::set("/", b"late", -1), Op::Get("/".into()));
        client.send_together(&[write, read.clone(), read]);
        assert!(
            client.reply().is_none(),
            "a request was answered after the refused write"
        );
        drop(moved);
    }
}

/// Creates nodes until the connection is closed. Returns the path of the last node requested, whose creation was not
/// acknowledged.
fn write_until_the_end(mut client: Session, name: &str, answered: &AtomicUsize) -> String {
    let mut number = 0;
    loop {
        let node = format!("/{name}-{number}");
        let sent = client.try_send(&Op::create(&node, b""));
        if sent.ok().and_then(|_| client.reply()).is_none() {
            return node;
        }
        answered.fetch_add(1, Ordering::Relaxed);
        number += 1;
    }
}

#[test]
fn a_stopping_leader_reports_committed_writes_to_its_followers() {
    check_last_reports(|_| {});
}

/// A leader that is shutting down must deliver its last commits over TLS too. TLS needs its own test because the node
/// thread cannot write to a TLS connection itself, and has to hand the messages to another thread.
#[test]
fn a_stopping_leader_reports_committed_writes_to_its_followers_by_tls() {
    check_last_reports(encrypt(&Authority::new().issue("127.0.0.1")));
}

/// Stops the leader while a follower's clients are writing. Every committed write must have been acknowledged.
fn check_last_reports(configure: impl Fn(&mut Config) + 'static) {
    const CLIENTS: usize = 8;
    let mut members = Members::start(3, move |config| {
        configure(config);
        // A stopping leader gets up to one tick to finish its work. Use long ticks, because on a busy disk a single
        // write may take as long as a normal tick.
        config.tick_time_ms = 5000;
        config.hold_clients_ms = Some(0);
    });
    for round in 0..5 {
        let leader = members.leader();
        let follower = members.other_than(leader);
        let answered = AtomicUsize::new(0);
        let clients: Vec<Session> = (0..CLIENTS).map(|_| members.client(follower, LONG_MS)).collect();
        let unanswered: Vec<String> = thread::scope(|scope| {
            let writers = clients.into_iter().enumerate().map(|(number, client)| {
                let answered = &answered;
                scope.spawn(move || write_until_the_end(client, &format!("{round}-{number}"), answered))
            });
            let writers: Vec<_> = writers.collect();
            until("all clients write", || answered.load(Ordering::Relaxed) > 20 * CLIENTS);
            members.stop(leader);
            writers.into_iter().map(|writer| writer.join().unwrap()).collect()
        });
        members.run(leader);
        let mut client = members.client(members.leader(), LONG_MS);
        for node in unanswered {
            assert_eq!(exists(&mut client, &node), code::NO_NODE, "{node} was written");
        }
    }
}

/// After losing its server, a client connects to another server that is still looking for a leader. The client is
/// served once there is a leader, or disconnected if the election takes too long.
#[test]
fn a_client_that_connects_during_an_election_waits_for_its_end() {
    let mut members = Members::start(2, |_| {});
    let mut is_served = false;
    // On a busy machine, an election may take too long, so try several times.
    for _ in 0..20 {
        members.stop(2);
        until("the remaining member has lost its leader", || members.mode(1).is_none());
        let address = members.address(1);
        let client = thread::spawn(move || Session::shake_hands(address, &Handshake::new(30_000)));
        members.run(2);
        members.leader();
        is_served = client.join().unwrap().is_some();
        if is_served {
            break;
        }
    }
    assert!(is_served);
    members.stop(2);
    until("the remaining member has lost its leader", || members.mode(1).is_none());
    assert!(Session::shake_hands(members.address(1), &Handshake::new(30_000)).is_none());
}
