//! Tests a member that finds no leader, and therefore serves only read-only clients.

use zebu_server::Config;
use zebu_testkit::client::{Handshake, Mode, Op, Session};
use zebu_testkit::wait::until;

use super::members::Members;
use super::{code, exists};

const LONG_MS: i32 = 60_000;

fn read_only_handshake() -> Handshake {
    Handshake {
        may_be_read_only: true,
        ..Handshake::new(LONG_MS)
    }
}

/// Starts an ensemble of three members, creates a node, and stops two members. Returns the remaining member and a
/// client with a global session.
fn without_quorum() -> (Members, usize, Session) {
    let mut members = Members::start(3, |config: &mut Config| config.read_only_mode = true);
    let mut client = members.client(1, LONG_MS);
    client.create("/p", b"data");
    for number in members.all().filter(|number| *number != 1) {
        members.stop(number);
    }
    assert_eq!(client.reply(), None);
    members.until_mode(1, "read-only");
    (members, 1, client)
}

#[test]
fn read_only_clients_are_served_without_a_quorum() {
    let (members, number, global) = without_quorum();
    let address = members.address(number);
    assert_eq!(members.word(number, "isro"), "ro");
    let overview = members.word(number, "srvr");
    let second = overview.lines().nth(1).unwrap();
    assert_eq!(second, "READ-ONLY mode; serving only read-only clients");
    let before = overview
        .lines()
        .find(|line| line.starts_with("Zxid"))
        .map(str::to_owned);

    let mut client = Session::shake_hands(address, &read_only_handshake()).unwrap();
    assert!(client.is_read_only());
    assert_eq!(client.ticket().timeout_ms, LONG_MS);
    assert_eq!(&client.ask(&Op::GetAndWatch("/p".into())).body[4..8], b"data");
    for op in [
        Op::create("/new", b""),
        Op::create_as("/new", b"", Mode::Ephemeral),
        Op::Sync("/".into()),
    ] {
        let refused = client.ask(&op);
        assert_eq!(refused.err, code::NOT_READ_ONLY);
        assert_eq!(refused.body, b"");
    }
    assert_eq!(exists(&mut client, "/new"), code::NO_NODE);
    // The read-only session is local to this server, but the client must be able to resume it here on a new connection.
    let mut back = Session::shake_hands(
        address,
        &Handshake {
            session: client.id(),
            password: client.ticket().password.to_vec(),
            ..read_only_handshake()
        },
    )
    .unwrap();
    assert_eq!(back.id(), client.id());
    assert_eq!(client.message(), None);
    assert_eq!(back.ask(&Op::Close).err, code::OK);
    assert_eq!(back.reply(), None);

    // Read-write clients and clients with global sessions are refused, so that they look for another server.
    assert!(Session::shake_hands(address, &Handshake::new(LONG_MS)).is_none());
    assert!(global.resume(address).is_none());
    let wants_to_read = Handshake {
        session: global.id(),
        password: global.ticket().password.to_vec(),
        ..read_only_handshake()
    };
    assert!(Session::shake_hands(address, &wants_to_read).is_none());
    let overview = members.word(number, "srvr");
    let after = overview
        .lines()
        .find(|line| line.starts_with("Zxid"))
        .map(str::to_owned);
    assert_eq!(after, before);
}

#[test]
fn read_only_clients_are_disconnected_when_a_quorum_returns() {
    let (mut members, number, global) = without_quorum();
    let address = members.address(number);
    let mut client = Session::shake_hands(address, &read_only_handshake()).unwrap();
    assert_eq!(client.ask(&Op::Exists("/p".into())).err, code::OK);
    members.start_all();
    assert_eq!(client.message(), None, "the connection is closed");
    members.leader();
    assert_eq!(members.word(number, "isro"), "rw");
    let mut again = None;
    until("the client is served", || {
        again = Session::shake_hands(address, &read_only_handshake());
        again.is_some()
    });
    let mut again = again.unwrap();
    assert!(!again.is_read_only());
    again.create("/new", b"");
    let unknown = client.resume(address).unwrap();
    assert_eq!(unknown.id(), 0, "a session of the read-only server has ended");
    let mut global = global.resume(address).unwrap();
    assert_ne!(global.id(), 0, "a global session continues");
    assert_eq!(exists(&mut global, "/new"), code::OK);
}

#[test]
fn an_observer_without_voters_serves_read_only_clients() {
    let mut members = Members::with_observers(2, 1, |config: &mut Config| config.read_only_mode = true);
    members.start_all();
    members.leader();
    members.client(3, LONG_MS).create("/p", b"data");
    members.stop(1);
    members.stop(2);
    members.until_mode(3, "read-only");
    let mut client = Session::shake_hands(members.address(3), &read_only_handshake()).unwrap();
    assert!(client.is_read_only());
    assert_eq!(exists(&mut client, "/p"), code::OK);
}

#[test]
fn without_read_only_mode_no_client_is_served() {
    let mut members = Members::start(3, |_| {});
    members.stop(2);
    members.stop(3);
    until("the member has no leader", || members.mode(1).is_none());
    assert_eq!(members.word(1, "isro"), "null");
    assert!(Session::shake_hands(members.address(1), &read_only_handshake()).is_none());
}
