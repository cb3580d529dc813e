//! Tests a member that finds no leader, and therefore serves only read-only clients.

use zebu_server::Config;

use super::members::Members;
use super::{EMPTY_BODY, code, exists};
use crate::support::{Client, Handshake, create, op, path, string, until, watch};

const LONG_MS: i32 = 60_000;

fn read_only_handshake() -> Handshake {
    Handshake {
        may_be_read_only: true,
        ..Handshake::new(LONG_MS)
    }
}

/// Starts an ensemble of three members, creates a node, and stops two members. Returns the remaining member and a
/// client with a global session.
fn without_quorum() -> (Members, usize, Client) {
    let mut members = Members::start(3, |config: &mut Config| config.read_only_mode = true);
    let mut client = members.client(1, LONG_MS);
    client.create("/p", b"data", 0);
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

    let mut client = Client::shake_hands(address, &read_only_handshake()).unwrap();
    assert!(client.is_read_only);
    assert_eq!(client.timeout_ms, LONG_MS);
    assert_eq!(&client.call(op::GET_DATA, &watch("/p")).body[4..8], b"data");
    for (op, body) in [
        (op::CREATE, create("/new", b"", 0)),
        (op::CREATE, create("/new", b"", 1)),
        (op::SYNC, string("/")),
    ] {
        let refused = client.call(op, &body);
        assert_eq!(refused.err, code::NOT_READ_ONLY);
        assert_eq!(refused.body, EMPTY_BODY);
    }
    assert_eq!(exists(&mut client, "/new"), code::NO_NODE);
    // The read-only session is local to this server, but the client must be able to resume it here on a new connection.
    let mut back = Client::shake_hands(
        address,
        &Handshake {
            session: client.session,
            password: client.password.clone(),
            ..read_only_handshake()
        },
    )
    .unwrap();
    assert_eq!(back.session, client.session);
    assert_eq!(client.frame(), None);
    assert_eq!(back.call(op::CLOSE_SESSION, EMPTY_BODY).err, code::OK);
    assert_eq!(back.reply(), None);

    // Read-write clients and clients with global sessions are refused, so that they look for another server.
    assert!(Client::shake_hands(address, &Handshake::new(LONG_MS)).is_none());
    assert!(global.renew(address).is_none());
    let wants_to_read = Handshake {
        session: global.session,
        password: global.password.clone(),
        ..read_only_handshake()
    };
    assert!(Client::shake_hands(address, &wants_to_read).is_none());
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
    let mut client = Client::shake_hands(address, &read_only_handshake()).unwrap();
    assert_eq!(client.call(op::EXISTS, &path("/p")).err, code::OK);
    members.start_all();
    assert_eq!(client.frame(), None, "the connection is closed");
    members.leader();
    assert_eq!(members.word(number, "isro"), "rw");
    let mut again = None;
    until("the client is served", || {
        again = Client::shake_hands(address, &read_only_handshake());
        again.is_some()
    });
    let mut again = again.unwrap();
    assert!(!again.is_read_only);
    again.create("/new", b"", 0);
    let unknown = client.renew(address).unwrap();
    assert_eq!(unknown.session, 0, "a session of the read-only server has ended");
    let mut global = global.renew(address).unwrap();
    assert_ne!(global.session, 0, "a global session continues");
    assert_eq!(exists(&mut global, "/new"), code::OK);
}

#[test]
fn an_observer_without_voters_serves_read_only_clients() {
    let mut members = Members::with_observers(2, 1, |config: &mut Config| config.read_only_mode = true);
    members.start_all();
    members.leader();
    members.client(3, LONG_MS).create("/p", b"data", 0);
    members.stop(1);
    members.stop(2);
    members.until_mode(3, "read-only");
    let mut client = Client::shake_hands(members.address(3), &read_only_handshake()).unwrap();
    assert!(client.is_read_only);
    assert_eq!(exists(&mut client, "/p"), code::OK);
}

#[test]
fn without_read_only_mode_no_client_is_served() {
    let mut members = Members::start(3, |_| {});
    members.stop(2);
    members.stop(3);
    until("the member has no leader", || members.mode(1).is_none());
    assert_eq!(members.word(1, "isro"), "null");
    assert!(Client::shake_hands(members.address(1), &read_only_handshake()).is_none());
}
