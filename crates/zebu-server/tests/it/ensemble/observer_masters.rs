//! Tests observers that learn from followers.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::num::NonZeroU32;

use zebu_proto::quorum::{ConfigVersion, LeaderMessage, LearnerInfo, LearnerMessage, QuorumPacket};
use zebu_proto::txn::{Txn, TxnRecord};
use zebu_proto::{Epoch, SessionId, Sid, Xid, Zxid};
use zebu_server::Config;
use zebu_testkit::client::{Mode, Op, Session};
use zebu_testkit::ports::free_port;
use zebu_testkit::socket::connect;
use zebu_testkit::wait::until;

use super::hostile::{check_closed, head, info, noise};
use super::members::Members;
use super::{code, exists};

const LONG_MS: i32 = 60_000;
/// The observer's server id. The three voters have lower ids.
const OBSERVER: usize = 4;

/// Starts one observer and three voters. The voters accept observers on a separate port.
fn start(configure: impl Fn(&mut Config) + 'static) -> Members {
    start_at(free_port().unwrap(), configure)
}

fn start_at(port: u16, configure: impl Fn(&mut Config) + 'static) -> Members {
    let mut members = Members::apart(3, 1, move |config| {
        config.ensemble.observer_master_port = Some(port);
        configure(config);
    });
    members.start_all();
    members.leader();
    members
}

/// Returns the server id of the member that sends transactions to the observer.
fn master(members: &Members) -> usize {
    let id = members
        .value(OBSERVER, "observer_master_id")
        .expect("the member is an observer");
    id.parse().unwrap()
}

/// Waits until the observer is connected to this member. The observer may not notice immediately that the server it was
/// following has stopped.
fn until_it_learns_from(members: &Members, number: usize) {
    until(&format!("the observer learns from {number}"), || {
        members.value(OBSERVER, "observer_master_id") == Some(number.to_string())
    });
}

/// Waits until a node exists on the client's server.
fn until_shown(client: &mut Session, node: &str) {
    until("the observer shows the node", || exists(client, node) == code::OK);
}

#[test]
fn an_observer_learns_from_a_follower() {
    let members = start(|_| {});
    let leader = members.leader();
    let master = master(&members);
    assert!(master != leader && master < OBSERVER, "{master}");
    let observers = |number| members.value(number, "synced_observers");
    until("the follower reports its observer", || {
        observers(master).as_deref() == Some("1")
    });
    let third = members
        .all()
        .find(|number| ![leader, master, OBSERVER].contains(number))
        .unwrap();
    assert_eq!(observers(leader).as_deref(), Some("0"));
    assert_eq!(observers(third).as_deref(), Some("0"));

    let mut client = members.client(OBSERVER, LONG_MS);
    client.create_as("/by-observer", b"x", Mode::Ephemeral);
    assert_eq!(exists(&mut client, "/by-observer"), code::OK);
    let mut others: Vec<Session> = [leader, master, third]
        .map(|number| members.client(number, LONG_MS))
        .into();
    for (index, other) in others.iter_mut().enumerate() {
        assert_eq!(other.ask(&Op::Sync("/".into())).err, code::OK);
        assert_eq!(exists(other, "/by-observer"), code::OK);
        // The follower handles syncs both for its own clients and for the observer's, and must not mix them up.
        let node = format!("/n{index}");
        other.create(&node, b"");
        assert_eq!(client.ask(&Op::Sync("/".into())).err, code::OK);
        assert_eq!(exists(&mut client, &node), code::OK);
    }
    assert_eq!(client.ask(&Op::create("/n0", b"")).err, -110);
    assert_eq!(client.ask(&Op::Close).err, code::OK);
    for other in &mut others {
        assert_eq!(other.ask(&Op::Sync("/".into())).err, code::OK);
        assert_eq!(exists(other, "/by-observer"), code::NO_NODE);
    }
}

/// Many clients send requests at once, some to the observer and some to the server it follows. Each client must receive
/// its own replies.
#[test]
fn many_clients_receive_their_own_replies() {
    let members = start(|_| {});
    let master = master(&members);
    let mut clients: Vec<Session> = [OBSERVER, master]
        .repeat(4)
        .into_iter()
        .map(|number| members.client(number, LONG_MS))
        .collect();
    for round in 0..20 {
        let mut xids = Vec::new();
        for (index, client) in clients.iter_mut().enumerate() {
            let node = format!("/r{round}-{index}");
            let create = Op::create(&node, b"");
            xids.push(client.send_together(&[Op::Sync("/".into()), create, Op::Exists(node.clone())]));
        }
        for (client, xids) in clients.iter_mut().zip(xids) {
            for xid in xids {
                let reply = client.reply().unwrap();
                assert_eq!((reply.xid, reply.err), (xid, code::OK));
            }
        }
    }
}

#[test]
#[ignore = "long form: depends on the machine's load"]
fn sessions_of_an_observer_are_kept_alive_and_move() {
    const SHORT_MS: i32 = 6000;
    let members = start(|_| {});
    let (leader, master) = (members.leader(), master(&members));
    let third = members
        .all()
        .find(|number| ![leader, master, OBSERVER].contains(number))
        .unwrap();
    let mut client = members.client(OBSERVER, SHORT_MS);
    client.create_as("/mine", b"", Mode::Ephemeral);
    let mut silent = members.client(OBSERVER, SHORT_MS);
    silent.create_as("/silent", b"", Mode::Ephemeral);
    // The observer has two clients: one keeps pinging, and the other stays silent. Only the silent client's session
    // should expire. Since the leader decides when sessions expire, this tests that the follower relays the observer's
    // session activity to the leader.
    let mut witness = members.client(leader, LONG_MS);
    until("the other session expires", || {
        client.ask(&Op::Ping);
        exists(&mut witness, "/silent") == code::NO_NODE
    });
    assert_eq!(exists(&mut witness, "/mine"), code::OK);

    for number in [master, OBSERVER, third, OBSERVER, leader, OBSERVER] {
        let mut back = None;
        until("the session is resumed elsewhere", || {
            back = client.resume(members.address(number));
            back.is_some()
        });
        let mut back = back.unwrap();
        assert_eq!(back.id(), client.id());
        back.create_as(&format!("/at-{number}-"), b"", Mode::EphemeralSequential);
        assert_eq!(exists(&mut back, "/mine"), code::OK);
        client = back;
    }
    // The expired session cannot be resumed, because the leader has removed it.
    let refused = silent
        .resume(members.address(OBSERVER))
        .expect("the client receives a response");
    assert_eq!(refused.id(), 0);
}

#[test]
fn an_observer_switches_to_another_follower_or_else_to_the_leader() {
    let mut members = start(|config| {
        // How long the observer tries to find a follower to connect to, in ticks.
        config.ensemble.connect_to_learner_master_limit_ticks = NonZeroU32::new(5);
    });
    let leader = members.leader();
    let first = master(&members);
    let mut client = members.client(leader, LONG_MS);
    client.create("/first", b"");
    members.stop(first);
    client.create("/second", b"");
    let third = members
        .all()
        .find(|number| ![leader, first, OBSERVER].contains(number))
        .unwrap();
    until_it_learns_from(&members, third);
    until_shown(&mut members.client(OBSERVER, LONG_MS), "/second");
    // Restart members with their observer port disabled.
    members.stop(third);
    members.stop(leader);
    members.configure(move |config| {
        if config.server_id != Some(Sid(i64::try_from(OBSERVER).unwrap())) {
            config.ensemble.observer_master_port = None;
        }
    });
    members.start_all();
    let leader = members.leader();
    until_it_learns_from(&members, leader);
    let mut client = members.client(leader, LONG_MS);
    client.create("/third", b"");
    until_shown(&mut members.client(OBSERVER, LONG_MS), "/third");
}

#[test]
fn a_restarted_observer_receives_the_log_or_the_whole_tree_from_a_follower() {
    let mut members = start(|_| {});
    let leader = members.leader();
    let mut client = members.client(leader, LONG_MS);
    client.create("/before", b"");
    until_shown(&mut members.client(OBSERVER, LONG_MS), "/before");
    for wiped in [false, true] {
        members.stop(OBSERVER);
        // Write more transactions than a follower caches in memory for observers that need to catch up.
        for number in 0..600 {
            client.create(&format!("/{wiped}{number}"), b"x");
        }
        if wiped {
            members.wipe(OBSERVER);
        }
        members.run(OBSERVER);
        let mut observer = members.client(OBSERVER, LONG_MS);
        until_shown(&mut observer, &format!("/{wiped}599"));
        assert_eq!(exists(&mut observer, "/before"), code::OK);
        assert_eq!(exists(&mut observer, &format!("/{wiped}0")), code::OK);
        assert!(master(&members) != members.leader());
        client.create(&format!("/{wiped}"), b"");
        until_shown(&mut observer, &format!("/{wiped}"));
    }
    assert_eq!(members.value(OBSERVER, "digest_mismatches_count").as_deref(), Some("0"));
}

#[test]
fn invalid_data_on_the_observer_port_does_not_disturb_the_ensemble() {
    let port = free_port().unwrap();
    let members = start_at(port, |_| {});
    let master = master(&members);
    let mut client = members.client(OBSERVER, LONG_MS);
    client.create("/before", b"");
    let address = SocketAddr::from((members.host(master), port));
    check_closed(address, "noise", &noise(5000));
    check_closed(address, "an impossible length", &head(16, i32::MAX));
    check_closed(address, "a follower", &info(3, 0));
    check_closed(
        address,
        "the server's own id",
        &observer_info(i64::try_from(master).unwrap()),
    );
    check_closed(address, "a request without an initial packet", &request(1, 1));
    let last = last_zxid(&members, master);
    let ack = LearnerMessage::<&[u8]>::Ack {
        zxid: Zxid::epoch_start(last.epoch()).next(),
    };
    let bytes = [following(9, last), ack.to_vec()].concat();
    check_closed(address, "the acknowledgement of a proposal", &bytes);
    client.create("/after", b"");
    assert_eq!(self::master(&members), master);
}

/// A follower must answer every request that an observer forwards, even an invalid one. A Java observer does forward
/// invalid requests, and holds back the client's later requests until the result arrives.
#[test]
fn an_observer_receives_a_result_for_every_forwarded_request() {
    let port = free_port().unwrap();
    let members = start_at(port, |_| {});
    let master = master(&members);
    members.client(master, LONG_MS).create("/before", b"");
    let mut socket = connect((members.host(master), port).into());
    socket.write_all(&following(9, last_zxid(&members, master))).unwrap();
    let ops = [zebu_proto::OpCode::GetData.code(), 4711, -10, 13, 20];
    for (xid, op) in (1..).zip(ops) {
        socket.write_all(&request(xid, op)).unwrap();
    }
    let mut txns = informs(socket, SESSION);
    for xid in 1..=5 {
        let record = txns.next().unwrap();
        assert!(
            record.header.cxid.0 == xid && matches!(record.txn, Txn::Error { .. }),
            "{record:?}"
        );
    }
}

/// Reads the transactions of a session that arrive on an observer's connection.
fn informs(mut socket: TcpStream, session: SessionId) -> impl Iterator<Item = TxnRecord> {
    let mut received = Vec::new();
    // The time limit of the socket never ends the wait, because pings keep arriving.
    std::iter::repeat_with(move || {
        let mut found = None;
        until("the observer receives a transaction", || {
            let Some((packet, used)) = QuorumPacket::decode(&received, 1 << 20).unwrap() else {
                let mut buffer = [0; 4096];
                let count = socket.read(&mut buffer).unwrap();
                assert!(count > 0, "the connection was closed");
                received.extend(&buffer[..count]);
                return false;
            };
            if let LeaderMessage::Inform { txn, .. } = LeaderMessage::decode(&packet).unwrap() {
                found = Some(TxnRecord::decode(txn).unwrap()).filter(|record| record.header.session == session);
            }
            received.drain(..used);
            found.is_some()
        });
        found.unwrap()
    })
}

const SESSION: SessionId = SessionId(7);

/// Encodes a client request the way an observer forwards it.
fn request(xid: i32, op: i32) -> Vec<u8> {
    LearnerMessage::Request {
        session: SESSION,
        cxid: Xid(xid),
        op,
        body: &[],
        authinfo: None,
    }
    .to_vec()
}

fn observer_info(sid: i64) -> Vec<u8> {
    LearnerMessage::<&[u8]>::ObserverInfo {
        accepted_epoch: Epoch(0),
        info: LearnerInfo::new(Sid(sid), ConfigVersion(0)),
    }
    .to_vec()
}

/// Returns the handshake messages that an observer sends to the server it wants to follow. `last_zxid` is the
/// observer's last transaction.
fn following(sid: i64, last_zxid: Zxid) -> Vec<u8> {
    let ack_epoch = LearnerMessage::<&[u8]>::AckEpoch {
        last_zxid,
        current_epoch: None,
    };
    let ack = LearnerMessage::<&[u8]>::Ack {
        zxid: Zxid::epoch_start(last_zxid.epoch()),
    };
    [observer_info(sid), ack_epoch.to_vec(), ack.to_vec()].concat()
}

fn last_zxid(members: &Members, number: usize) -> Zxid {
    let answer = members.word(number, "srvr");
    let zxid = answer.lines().find_map(|line| line.strip_prefix("Zxid: 0x"));
    Zxid(i64::from_str_radix(zxid.unwrap(), 16).unwrap())
}

/// A delayed write must not overwrite a newer one. A client sends a write to an observer, reconnects to the follower
/// that serves this observer, and writes a newer value there. Only then does the observer forward the first write.
#[test]
fn a_late_write_from_an_observer_does_not_overwrite_a_newer_one() {
    let port = free_port().unwrap();
    let members = start_at(port, |_| {});
    let master = master(&members);
    let mut witness = members.client(master, LONG_MS);
    witness.create("/x", b"before");
    let mut observer = connect((members.host(master), port).into());
    observer.write_all(&following(9, last_zxid(&members, master))).unwrap();
    let session = SessionId(0x0900_0000_0000_0001);
    let forward = |xid, op, body: &[u8]| {
        let authinfo = None;
        let cxid = Xid(xid);
        LearnerMessage::Request {
            session,
            cxid,
            op,
            body,
            authinfo,
        }
        .to_vec()
    };
    observer.write_all(&forward(0, -10, &LONG_MS.to_be_bytes())).unwrap();
    let mut txns = informs(observer.try_clone().unwrap(), session);
    // Forwards a write, waits for its transaction, and returns the value of the node after it.
    let mut value_after = |xid, value: &str| {
        let write = Op::set("/x", value, -1);
        observer
            .write_all(&forward(xid, write.number(), &write.body()))
            .unwrap();
        txns.find(|record| record.header.cxid.0 == xid).unwrap();
        assert_eq!(witness.ask(&Op::Sync("/".into())).err, code::OK);
        String::from_utf8(witness.ask(&Op::Get("/x".into())).body[4..9].to_vec()).unwrap()
    };
    // While the client is at the observer, such a write takes effect. Then the client moves to the follower.
    assert_eq!(value_after(101, "early"), "early");
    let mut client = None;
    until("the session is resumed at the follower", || {
        client = Session::shake_hands(members.address(master), &super::resume_handshake(session.0));
        client.as_ref().is_some_and(|client| client.id() == session.0)
    });
    let mut client = client.unwrap();
    assert_eq!(client.ask(&Op::set("/x", b"newer", -1)).err, code::OK);
    // Only now does the observer forward the older write.
    assert_eq!(value_after(102, "older"), "newer");
}
