//! Sends invalid data to the server-to-server ports.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use zebu_proto::quorum::{ConfigVersion, LearnerInfo, LearnerMessage};
use zebu_proto::{Epoch, SessionId, Sid, Xid, Zxid};
use zebu_testkit::socket::connect;

use super::exists;
use super::members::Members;

/// Sends `bytes` and checks that the server closes the connection.
pub(super) fn check_closed(address: SocketAddr, what: &str, bytes: &[u8]) {
    let mut socket = connect(address);
    // Ignore errors, because the server may reset the connection while the bytes are still being written.
    let _ = socket.write_all(bytes);
    assert!(is_closed(&mut socket), "{what}");
}

pub(super) fn is_closed(socket: &mut TcpStream) -> bool {
    socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let mut buffer = [0; 4096];
    loop {
        match socket.read(&mut buffer) {
            Ok(0) => return true,
            Ok(_) => {}
            Err(error) => return error.kind() == std::io::ErrorKind::ConnectionReset,
        }
    }
}

/// Returns pseudorandom bytes. Each call returns the same sequence.
pub(super) fn noise(len: usize) -> Vec<u8> {
    let mut bytes = vec![0; len];
    fastrand::Rng::with_seed(1).fill(&mut bytes);
    bytes
}

/// Returns a learner packet header: the packet type, a zxid and the data length.
pub(super) fn head(kind: i32, len: i32) -> Vec<u8> {
    [&kind.to_be_bytes()[..], &0i64.to_be_bytes(), &len.to_be_bytes()].concat()
}

pub(super) fn info(sid: i64, epoch: u32) -> Vec<u8> {
    LearnerMessage::<&[u8]>::FollowerInfo {
        accepted_epoch: Epoch(epoch),
        info: LearnerInfo::new(Sid(sid), ConfigVersion(0)),
    }
    .to_vec()
}

#[test]
fn invalid_data_on_the_quorum_port_does_not_disturb_the_ensemble() {
    let members = Members::start(3, |_| {});
    let leader = members.leader();
    let port = members.quorum_port(leader);
    let mut client = members.client(members.follower(), 30_000);
    let epoch = |members: &Members| {
        let answer = members.word(leader, "srvr");
        let zxid = answer
            .lines()
            .find_map(|line| line.strip_prefix("Zxid: 0x"))
            .unwrap()
            .to_owned();
        zxid[..zxid.len().saturating_sub(8)].to_owned()
    };
    client.create("/before", b"");
    let before = epoch(&members);
    let request = LearnerMessage::Request {
        session: SessionId(7),
        cxid: Xid(1),
        op: 1,
        body: &[],
        authinfo: None,
    };
    let cases: [(&str, Vec<u8>); 12] = [
        ("a negative length", head(11, -5)),
        ("a length above all limits", head(11, i32::MAX)),
        ("an initial packet that is too long", head(11, 100_000)),
        ("acknowledgements with the last zxid of an epoch", {
            let ack = LearnerMessage::<&[u8]>::Ack { zxid: Zxid(-1) }.to_vec();
            [ack.clone(), ack].concat()
        }),
        ("an unknown type", [head(99, -1), vec![0xff; 4]].concat()),
        (
            "an initial packet that is too short",
            [head(11, 3), vec![0; 3], vec![0xff; 4]].concat(),
        ),
        ("a leader's packet", [head(10, -1), vec![0xff; 4]].concat()),
        ("a request without an initial packet", request.to_vec()),
        (
            "an acknowledgement without an initial packet",
            LearnerMessage::<&[u8]>::Ack { zxid: Zxid(1) }.to_vec(),
        ),
        ("a revalidation without an initial packet", {
            let session = SessionId(7);
            LearnerMessage::<&[u8]>::Revalidate { session, timeout_ms: 1 }.to_vec()
        }),
        ("the leader's own server id", info(i64::try_from(leader).unwrap(), 1)),
        ("two initial packets", [info(77, 0), info(77, 0)].concat()),
    ];
    for (what, bytes) in &cases {
        check_closed(port, what, bytes);
    }
    // These connections send only random bytes or an incomplete packet, and then stay open.
    let endless = [head(1, 0), i32::MAX.to_be_bytes().to_vec()].concat();
    let unfinished: Vec<TcpStream> = [noise(100_000), endless]
        .iter()
        .map(|bytes| {
            let mut socket = connect(port);
            // Ignore errors, because the server may close the connection during the write.
            let _ = socket.write_all(bytes);
            socket
        })
        .collect();
    let silent: Vec<TcpStream> = (0..50).map(|_| connect(port)).collect();
    let slow: Vec<TcpStream> = (0..50)
        .map(|_| {
            let mut socket = connect(port);
            socket.write_all(&head(11, 20)).unwrap();
            socket
        })
        .collect();
    client.create("/after", b"");
    assert_eq!(exists(&mut client, "/after"), 0);
    assert_eq!(epoch(&members), before, "there must be no new election");
    drop((silent, slow, unfinished));
}

#[test]
fn invalid_data_on_the_election_port_does_not_disturb_the_ensemble() {
    let mut members = Members::start(3, |_| {});
    let leader = members.leader();
    let mut client = members.client(leader, 30_000);
    for number in members.all() {
        let port = members.election_port(number);
        let version = |number: i64, sid: i64, len: i32| {
            [&number.to_be_bytes()[..], &sid.to_be_bytes(), &len.to_be_bytes()].concat()
        };
        check_closed(port, "an unknown version", &version(-1, 1, 10));
        check_closed(port, "an address that is too long", &version(-65_536, 9, i32::MAX));
        check_closed(port, "an address with a negative length", &version(-65_536, 9, -1));
        let itself = i64::try_from(number).unwrap();
        let address = b"127.0.0.1:1";
        let mut hello = version(-65_536, itself, i32::try_from(address.len()).unwrap());
        hello.extend(address);
        check_closed(port, "the server's own id", &hello);
    }
    client.create("/after", b"");
    // The members must still be able to elect a leader.
    members.stop(leader);
    let next = members.leader();
    assert_ne!(next, leader);
    let mut other = members.client(next, 30_000);
    assert_eq!(exists(&mut other, "/after"), 0);
}
