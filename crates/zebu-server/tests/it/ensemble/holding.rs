//! Tests connections that outlive a change of leader.

use std::io::Write as _;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use zebu_testkit::client::{Acl, Event, Mode, Op, Session};
use zebu_testkit::wait::until;

use super::members::Members;
use super::{code, exists};
use crate::dialects::ALL_OPTIONS;
use crate::oversized::{BAD_ARGUMENTS, assert_order_holds};

const LONG_MS: i32 = 60_000;

/// Starts three voters and some observers, which hold their clients for as long as a busy machine needs.
fn start(observers: usize) -> Members {
    let mut members = Members::with_observers(3, observers, |config| config.hold_clients_ms = Some(30_000));
    members.start_all();
    members.leader();
    members
}

/// Stops all voters but one, and waits until that one has no leader.
fn leave_alone(members: &mut Members, number: usize) {
    // The leader stops last, so that it has no short-lived successor.
    let leader = members.leader();
    let mut others = Vec::from_iter((1..=3).filter(|other| *other != number));
    others.sort_by_key(|other| *other == leader);
    others.into_iter().for_each(|other| members.stop(other));
    until("the quorum is lost", || members.mode(number).is_none());
}

/// Returns the paths of the events that arrive before the reply to a sync.
fn events(client: &mut Session) -> Vec<String> {
    client.send(&Op::Sync("/".into()));
    std::iter::from_fn(|| Event::of(&client.message().unwrap()).unwrap().map(|event| event.path)).collect()
}

#[test]
fn clients_of_followers_and_observers_keep_their_logins_and_watches() {
    let mut members = start(1);
    let leader = members.leader();
    let others = members.all().filter(|number| *number != leader);
    let mut clients: Vec<_> = others.map(|number| members.client(number, LONG_MS)).collect();
    for client in &mut clients {
        let (path, is_recursive) = ("/all".into(), true);
        client.ask(&Op::auth("digest", "user:secret"));
        client.ask(&Op::ExistsAndWatch("/once".into()));
        client.ask(&Op::AddWatch { path, is_recursive });
    }
    clients[0].create("/private", b"");
    clients[0]
        .must(&Op::set_acl("/private", [Acl::new(31, "auth", "")]))
        .unwrap();
    members.stop(leader);
    // The observer is usually still looking for the leader.
    let mut writer = members.client(members.other_than(leader), LONG_MS);
    for path in ["/all", "/once", "/all/below"] {
        writer.create(path, b"");
    }
    writer.must(&Op::delete("/once", -1)).unwrap();
    for client in &mut clients {
        assert_eq!(events(client), ["/all", "/once", "/all/below"]);
        assert_eq!(client.ask(&Op::set("/private", b"", -1)).err, code::OK);
    }
}

#[test]
fn client_in_a_dialect_gets_its_replies_and_events_after_the_hold() {
    let mut members = Members::with_observers(4, 0, |config| {
        (config.hold_clients_ms, config.keeper_enabled) = (Some(30_000), true)
    });
    members.start_four();
    let follower = 3;
    drop(members.client(follower, LONG_MS));
    let mut client = ALL_OPTIONS.client(members.address(follower));
    client.ask(&Op::ExistsAndWatch("/new".into()));
    members.lose_quorum();
    let xids = client.send_together(&[Op::create("/new", b""), Op::Ping, Op::Exists("/new".into())]);
    members.run(1);
    assert_eq!(Event::of(&client.message().unwrap()).unwrap().unwrap().path, "/new");
    for xid in xids {
        assert_eq!(
            client.reply().map(|reply| (reply.xid, reply.err)),
            Some((xid, code::OK))
        );
    }
}

#[test]
fn close_during_a_hold_is_carried_out_although_the_hold_ends_first() {
    let mut members = Members::with_observers(4, 0, |config| config.hold_clients_ms = Some(5000));
    members.start_four();
    let follower = 3;
    let mut client = members.client(follower, LONG_MS);
    client.create_as("/lock", b"", Mode::Ephemeral);
    members.lose_quorum();
    client.send(&Op::Close);
    assert!(client.reply().is_none());
    members.run(1);
    let mut rival = members.client(follower, LONG_MS);
    rival.ask(&Op::Sync("/".into()));
    assert_eq!(exists(&mut rival, "/lock"), code::NO_NODE);
}

#[test]
fn requests_wait_without_an_answer_until_the_quorum_is_back() {
    let mut members = Members::with_observers(4, 0, |config| config.hold_clients_ms = Some(30_000));
    members.start_four();
    let leader = members.leader();
    let ops = [
        Op::Ping,
        Op::auth("digest", "user:secret"),
        Op::Exists("/".into()),
        Op::create("/new", b""),
    ];
    let mut clients = ops.each_ref().map(|_| members.client(leader, LONG_MS));
    // With a quorum, all these requests together are answered in a fraction of the time that each gets below.
    let asked = Instant::now();
    for (client, op) in clients.iter_mut().zip(&ops) {
        assert_eq!(client.ask(op).err, code::OK);
    }
    let watched = (4 * asked.elapsed()).clamp(Duration::from_millis(100), Duration::from_secs(4));
    clients[0].must(&Op::delete("/new", -1)).unwrap();
    members.lose_quorum();
    for (client, op) in clients.iter_mut().zip(&ops) {
        client.send(op);
        let socket = client.socket();
        let patience = socket.read_timeout().unwrap();
        socket.set_read_timeout(Some(watched)).unwrap();
        assert!(
            socket.peek(&mut [0]).is_err(),
            "{op:?} is answered, or the connection is closed"
        );
        socket.set_read_timeout(patience).unwrap();
    }
    members.run(1);
    for client in &mut clients {
        assert_eq!(client.reply().unwrap().err, code::OK);
    }
}

#[test]
fn skipped_request_is_answered_in_its_place_on_every_member_and_after_a_hold() {
    let mut members = Members::with_observers(4, 1, |config| config.hold_clients_ms = Some(30_000));
    members.start_four();
    for number in members.all() {
        assert_order_holds(&mut members.client(number, LONG_MS), &format!("/{number}"));
    }
    let follower = 3;
    let mut clients = [(); 2].map(|()| members.client(follower, LONG_MS));
    let large = Op::set("/", vec![0; 1 << 20], -1);
    let ops = [Op::create("/a", b""), large, Op::create("/a/b", b"")];
    // The first client's large request is under way when the quorum is lost.
    let frame = ops[1].frame(77);
    clients[0].socket().write_all(&frame[..frame.len() - 1]).unwrap();
    members.lose_quorum();
    clients[0].socket().write_all(&frame[frame.len() - 1..]).unwrap();
    let xids = thread::scope(|scope| {
        // A server that holds its clients does not read all that they send.
        let sender = scope.spawn(|| clients[1].send_together(&ops));
        members.run(1);
        sender.join().unwrap()
    });
    let mut next = |client: usize| clients[client].reply().map(|reply| (reply.xid, reply.err));
    assert_eq!(next(0), Some((77, BAD_ARGUMENTS)));
    for expected in xids.into_iter().zip([code::OK, BAD_ARGUMENTS, code::OK]) {
        assert_eq!(next(1), Some(expected));
    }
}

#[test]
fn clients_are_disconnected_if_a_restarted_quorum_may_have_forgotten_a_move() {
    let mut members = start(0);
    let follower = members.follower();
    let mut client = members.client(follower, LONG_MS);
    leave_alone(&mut members, follower);
    client.send(&Op::create("/late", b""));
    members.start_all();
    assert_eq!(client.reply(), None);
    assert_eq!(exists(&mut members.client(follower, LONG_MS), "/late"), code::NO_NODE);
}

#[test]
fn clients_are_disconnected_when_the_time_is_over() {
    let mut members = Members::start(3, |config| config.hold_clients_ms = Some(300));
    let mut client = members.client(1, LONG_MS);
    leave_alone(&mut members, 1);
    let _ = client.try_send(&Op::create("/late", b""));
    assert_eq!(client.reply(), None);
    members.start_all();
    members.leader();
    assert_eq!(exists(&mut members.client(1, LONG_MS), "/late"), code::NO_NODE);
}

#[test]
fn the_previous_connection_of_a_moved_session_is_not_held() {
    let mut members = start(0);
    let (leader, from) = (members.leader(), members.follower());
    let to = members.all().find(|number| ![leader, from].contains(number)).unwrap();
    let mut old = members.client(from, LONG_MS);
    let mut new = old.resume(members.address(to)).unwrap();
    assert_eq!(exists(&mut new, "/"), code::OK);
    members.stop(leader);
    assert_eq!(old.reply(), None);
    new.create("/new", b"");
}

#[test]
fn no_write_of_a_followers_client_is_lost_or_repeated_when_the_leader_stops() {
    let mut members = start(0);
    let leader = members.leader();
    let mut client = members.client(members.follower(), LONG_MS);
    client.create("/counter", b"");
    let (version, is_over) = (AtomicI32::new(0), AtomicBool::new(false));
    thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                let ops = [(); 8].map(|()| Op::set("/counter", b"", version.fetch_add(1, Ordering::Relaxed)));
                for xid in client.send_together(&ops) {
                    assert_eq!(
                        client.reply().map(|reply| (reply.xid, reply.err)),
                        Some((xid, code::OK))
                    );
                }
            }
        });
        until("the client writes", || version.load(Ordering::Relaxed) > 50);
        members.stop(leader);
        is_over.store(true, Ordering::Relaxed);
    });
    client.must(&Op::set("/counter", b"", version.into_inner())).unwrap();
}
