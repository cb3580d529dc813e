//! Checks the messages that ensemble members exchange on the election and quorum ports.

use std::collections::{BTreeMap, BTreeSet};

use zebu_proto::jute::Write;
use zebu_proto::quorum::{
    ConfigVersion, ConnectionVersion, ElectionMessage, HostPort, InitialMessage, LeaderMessage, LearnerInfo,
    LearnerMessage, Notification, PacketType, PeerState, QuorumConfig, QuorumPacket, Role, SNAPSHOT_SIGNATURE,
    SessionTouch, SnapshotPart, SnapshotStream, Vote, election_frame,
};
use zebu_proto::snapshot::{END_MARK, encode_node};
use zebu_proto::txn::{Txn, TxnRecord};
use zebu_proto::{Epoch, ErrorCode, Id, OpCode, SessionId, Sid, Value, Xid, Zxid};

use super::fixture::{Between, Port, each_release_between, hex};

/// Maximum length of a packet's data when decoding. All recorded packets are within this limit.
const DATA_BYTES_MAX: usize = 1000;

/// A message on the quorum port. It is decoded as a leader or learner message, depending on who sent it.
enum QuorumMessage<'a> {
    Learner(LearnerMessage<&'a [u8]>),
    Leader(LeaderMessage<&'a [u8]>),
}

impl Between {
    /// The server that opened the connection to the quorum port.
    fn learner(&self) -> Sid {
        self.opener
    }

    fn quorum_message(&self) -> QuorumMessage<'_> {
        assert_eq!(self.port, Port::Quorum);
        let (packet, taken) = QuorumPacket::decode(&self.bytes, DATA_BYTES_MAX).unwrap().unwrap();
        assert_eq!(taken, self.bytes.len());
        if self.sender == self.learner() {
            QuorumMessage::Learner(LearnerMessage::decode(packet).unwrap())
        } else {
            QuorumMessage::Leader(LeaderMessage::decode(&packet).unwrap())
        }
    }

    fn notification(&self) -> ElectionMessage<&[u8]> {
        let (payload, taken) = election_frame(&self.bytes).unwrap().unwrap();
        assert_eq!(taken, self.bytes.len());
        ElectionMessage::decode(payload).unwrap()
    }
}

/// Returns the messages that servers `one` and `other` exchanged, in either direction, during the recorded step called
/// `name`.
fn step<'a>(messages: &'a [Between], name: &str, one: i64, other: i64) -> Vec<&'a Between> {
    let pair = BTreeSet::from([Sid(one), Sid(other)]);
    messages
        .iter()
        .filter(|message| message.step == name && BTreeSet::from([message.sender, message.receiver]) == pair)
        .collect()
}

/// Returns the message of the given kind that `sender` sent to `receiver` during the recorded step called `name`. If
/// there are several, they must be equal.
fn only<'a>(messages: &'a [Between], name: &str, sender: i64, receiver: i64, kind: &str) -> &'a Between {
    let mut found = messages.iter().filter(|message| {
        (message.step, message.kind) == (name, kind)
            && (message.sender, message.receiver) == (Sid(sender), Sid(receiver))
    });
    let first = found
        .next()
        .unwrap_or_else(|| panic!("{name}: {kind} from {sender} to {receiver}"));
    assert!(found.all(|other| other.bytes == first.bytes), "{name}: {kind}");
    first
}

#[test]
fn every_message_survives_a_round_trip() {
    each_release_between(|messages| {
        let mut kinds = BTreeSet::new();
        for message in messages {
            let mut again = Vec::new();
            match message.kind {
                "initial" => {
                    let (initial, taken) = InitialMessage::decode(&message.bytes).unwrap().unwrap();
                    assert_eq!((initial.sid, taken), (message.sender, message.bytes.len()));
                    initial.encode(&mut again);
                }
                "notification" => again = message.notification().to_frame(),
                "snapshot" => {
                    check_snapshot(&message.bytes);
                    continue;
                }
                kind => {
                    let kind_read = match message.quorum_message() {
                        QuorumMessage::Learner(quorum_message) => {
                            quorum_message.encode(&mut again);
                            quorum_message.packet_type()
                        }
                        QuorumMessage::Leader(quorum_message) => {
                            quorum_message.encode(&mut again);
                            quorum_message.packet_type()
                        }
                    };
                    assert_eq!(kind_read.name(), kind);
                    kinds.insert(kind_read);
                }
            }
            assert_eq!(hex(&again), hex(&message.bytes), "{} {}", message.step, message.kind);
        }
        assert_eq!(kinds.into_iter().collect::<Vec<_>>(), PacketType::ALL);
    });
}

/// Checks that the snapshot consists of sessions, ACLs and nodes, encoded as in a snapshot file, and then the
/// signature.
fn check_snapshot(bytes: &[u8]) {
    let mut stream = SnapshotStream::new(DATA_BYTES_MAX);
    let (mut sessions, mut acls, mut nodes) = ((0, Vec::new()), (0, Vec::new()), Vec::new());
    let mut paths = Vec::new();
    let mut at = 0;
    loop {
        let (part, taken) = stream.decode(&bytes[at..]).unwrap().unwrap();
        at += taken;
        match part {
            SnapshotPart::Session { session, timeout_ms } => {
                sessions.0 += 1;
                sessions.1.long(session.0);
                sessions.1.int(timeout_ms);
            }
            SnapshotPart::Acl { key, list } => {
                acls.0 += 1;
                acls.1.long(key);
                list.encode(&mut acls.1);
            }
            SnapshotPart::Node(node) => {
                let data = Value::from_option(node.data);
                encode_node(&mut nodes, &node.path, &data, node.acl_key, &node.stat);
                paths.push(node.path);
            }
            SnapshotPart::End => break,
        }
    }
    assert_eq!(paths[0], "");
    assert!(paths.iter().any(|path| path == "/zookeeper/config"), "{paths:?}");
    let mut again = Vec::new();
    for (count, part) in [sessions, acls] {
        again.int(count);
        again.put(&part);
    }
    again.put(&nodes);
    again.string(END_MARK);
    again.string(SNAPSHOT_SIGNATURE);
    assert_eq!(hex(&again), hex(bytes));
}

#[test]
fn a_stream_split_anywhere_yields_the_same_messages() {
    each_release_between(|messages| {
        let mut streams: BTreeMap<_, Vec<&Between>> = BTreeMap::new();
        for message in messages {
            streams
                .entry((message.connection, message.sender))
                .or_default()
                .push(message);
        }
        for messages in streams.values() {
            let stream: Vec<u8> = messages.iter().flat_map(|message| message.bytes.clone()).collect();
            let mut rest = &stream[..];
            for message in messages {
                let len = message.bytes.len();
                if message.kind != "snapshot" {
                    assert_eq!(taken(message.kind, rest), Some(len));
                    for cut in 0..len {
                        assert_eq!(taken(message.kind, &rest[..cut]), None, "{} of {len}", cut);
                    }
                }
                rest = &rest[len..];
            }
        }
    });
}

/// Length of the message at the start of `bytes`, if it is complete.
fn taken(kind: &str, bytes: &[u8]) -> Option<usize> {
    match kind {
        "initial" => InitialMessage::decode(bytes).unwrap().map(|(_, taken)| taken),
        "notification" => election_frame(bytes).unwrap().map(|(_, taken)| taken),
        _ => QuorumPacket::decode(bytes, DATA_BYTES_MAX)
            .unwrap()
            .map(|(_, taken)| taken),
    }
}

#[test]
fn proposals_contain_the_transactions_of_the_log() {
    each_release_between(|messages| {
        let mut count = 0;
        for message in messages {
            if !["PROPOSAL", "INFORM", "INFORMANDACTIVATE"].contains(&message.kind) {
                continue;
            }
            let QuorumMessage::Leader(
                LeaderMessage::Proposal { zxid, txn }
                | LeaderMessage::Inform { zxid, txn }
                | LeaderMessage::InformAndActivate { zxid, txn, .. },
            ) = message.quorum_message()
            else {
                panic!("{} is a leader's", message.kind);
            };
            let record = TxnRecord::decode(txn).unwrap();
            assert_eq!(record.header.zxid, zxid);
            assert_eq!(hex(&record.to_vec()), hex(txn));
            count += 1;
        }
        assert!(count > 30, "{count}");
    });
}

#[test]
fn every_configuration_survives_a_round_trip() {
    each_release_between(|messages| {
        let mut texts = BTreeSet::new();
        for message in messages {
            let config = match (message.port, message.kind) {
                (Port::Election, "notification") => message.notification().config,
                (Port::Quorum, "NEWLEADER") => match message.quorum_message() {
                    QuorumMessage::Leader(LeaderMessage::NewLeader { config, .. }) => config,
                    _ => panic!("NEWLEADER is a leader's"),
                },
                _ => continue,
            };
            let text = std::str::from_utf8(config.unwrap()).unwrap();
            assert_eq!(QuorumConfig::parse(text).unwrap().to_string(), text);
            texts.insert(text.to_owned());
        }
        // Expect five distinct configurations. The recording covers two ensembles (majority and hierarchical), and each
        // has a different configuration before and after its first election. The fifth comes from reconfiguring the
        // majority ensemble.
        assert_eq!(texts.len(), 5);
        let config = |start| {
            let text = texts.iter().find(|text| text.ends_with(start)).unwrap();
            QuorumConfig::parse(text).unwrap()
        };
        let first = config("version=100000000");
        assert_eq!(first.version, ConfigVersion(1 << 32));
        let roles: Vec<_> = first.members.values().map(|member| member.role).collect();
        assert!(roles.len() == 4 || first.is_hierarchical());
    });
}

#[test]
fn the_initial_election_message_contains_the_senders_addresses() {
    each_release_between(|messages| {
        let initial = |step, sender, receiver| {
            let message = only(messages, step, sender, receiver, "initial");
            InitialMessage::decode(&message.bytes).unwrap().unwrap().0
        };
        let plain = initial("start/voters", 3, 1);
        assert_eq!((plain.version, plain.addresses.len()), (ConnectionVersion::V1, 1));
        assert_eq!(plain.addresses[0].host, "127.0.0.1");
        // Server 2 has two addresses, and `multiAddress.enabled` is set. Accept both `localhost` and `127.0.0.1`,
        // because Java ZooKeeper 3.8.0 resolves host names before it sends them.
        let several = initial("groups/start", 2, 1);
        assert_eq!(several.version, ConnectionVersion::V2);
        let hosts: Vec<_> = several
            .addresses
            .iter()
            .map(|HostPort { host, .. }| host.as_str())
            .collect();
        assert_eq!(hosts.len(), 2);
        assert!(
            hosts.iter().all(|host| ["127.0.0.1", "localhost"].contains(host)),
            "{hosts:?}"
        );
    });
}

#[test]
fn votes_contain_state_and_candidate() {
    each_release_between(|messages| {
        let sent = |step: &str, sender: i64, receiver: i64| -> Vec<Notification> {
            let sent = messages.iter().filter(|message| {
                (message.step, message.kind) == (step, "notification")
                    && (message.sender, message.receiver) == (Sid(sender), Sid(receiver))
            });
            let sent = sent.map(Between::notification);
            sent.inspect(|message| assert_eq!(message.change, None))
                .map(|message| message.notification)
                .collect()
        };
        // Server 3 first votes for itself. Its log is empty, so the vote has zxid 0.
        let first = sent("start/voters", 3, 2)[0];
        let vote = Vote {
            leader: Sid(3),
            zxid: Zxid::ZERO,
            peer_epoch: 0,
        };
        let looking = Notification {
            state: PeerState::Looking,
            vote,
            round: 1,
            version: Notification::VERSION,
        };
        assert_eq!(first, looking);
        // An observer sends a notification without a vote, and the leader replies.
        let no_vote = Notification {
            vote: Vote::NONE,
            ..looking
        };
        assert_eq!(sent("start/observer", 4, 3)[0], no_vote);
        let leading = Notification {
            state: PeerState::Leading,
            vote: Vote { peer_epoch: 1, ..vote },
            ..looking
        };
        assert_eq!(sent("start/observer", 3, 4)[0], leading);
        assert_eq!(sent("start/observer", 1, 4)[0].state, PeerState::Following);
    });
}

/// Returns the message types in the first handshake between `learner` and `leader` during the recorded step called
/// `name`, in order and without pings. The handshake ends with UPTODATE.
fn handshake(messages: &[Between], name: &str, learner: i64, leader: i64) -> Vec<&'static str> {
    let kinds: Vec<_> = step(messages, name, learner, leader)
        .into_iter()
        .filter(|message| message.port == Port::Quorum && message.kind != "PING")
        .map(|message| message.kind)
        .collect();
    let start = kinds.iter().position(|kind| kind.ends_with("INFO")).unwrap();
    let end = kinds.iter().position(|kind| *kind == "UPTODATE").unwrap();
    kinds[start..=end].to_vec()
}

#[test]
fn each_synchronization_method_has_its_messages() {
    const HEAD: [&str; 3] = ["FOLLOWERINFO", "LEADERINFO", "ACKEPOCH"];
    const TAIL: [&str; 3] = ["NEWLEADER", "ACK", "UPTODATE"];
    each_release_between(|messages| {
        let check = |name, learner, leader, middle: &[&str]| {
            let expected = [&HEAD, middle, &TAIL].concat();
            assert_eq!(handshake(messages, name, learner, leader), expected, "{name}");
        };
        check("sync/nothing", 1, 3, &["DIFF"]);
        check("sync/diff", 1, 3, &["DIFF", "PROPOSAL", "COMMIT", "PROPOSAL", "COMMIT"]);
        check("sync/snap", 1, 3, &["SNAP", "snapshot"]);
        check("trunc/return", 3, 2, &["TRUNC"]);
    });
}

#[test]
fn the_handshake_contains_epochs_and_the_configuration_version() {
    each_release_between(|messages| {
        let learner = |name, kind| match only(messages, name, 1, 3, kind).quorum_message() {
            QuorumMessage::Learner(message) => message,
            QuorumMessage::Leader(_) => panic!("{kind}"),
        };
        // When a new ensemble starts, no server has accepted an epoch yet.
        assert_eq!(
            learner("start/voters", "FOLLOWERINFO"),
            LearnerMessage::FollowerInfo {
                accepted_epoch: Epoch(0),
                info: LearnerInfo::new(Sid(1), ConfigVersion(0)),
            }
        );
        let bytes = "0000000b0000000000000000000000140000000000000001000100000000000000000000ffffffff";
        assert_eq!(hex(&only(messages, "start/voters", 1, 3, "FOLLOWERINFO").bytes), bytes);
        assert_eq!(
            learner("start/voters", "ACKEPOCH"),
            LearnerMessage::AckEpoch {
                last_zxid: Zxid::ZERO,
                current_epoch: Some(Epoch(0)),
            }
        );
        let bytes = "0000001100000001000000000000000400010000ffffffff";
        let info = only(messages, "start/voters", 3, 1, "LEADERINFO");
        assert_eq!(hex(&info.bytes), bytes);
        let QuorumMessage::Leader(info) = info.quorum_message() else {
            panic!("LEADERINFO is a leader's");
        };
        assert_eq!(info, LeaderMessage::leader_info(Epoch(1)));
        assert_eq!(
            hex(&LeaderMessage::<&[u8]>::UpToDate.to_vec()),
            "0000000cffffffffffffffffffffffffffffffff"
        );
        // The learner reconnects in an epoch that it has already accepted.
        assert_eq!(
            learner("sync/diff", "FOLLOWERINFO"),
            LearnerMessage::FollowerInfo {
                accepted_epoch: Epoch(1),
                info: LearnerInfo::new(Sid(1), ConfigVersion(1 << 32)),
            }
        );
        let LearnerMessage::AckEpoch {
            last_zxid,
            current_epoch: None,
        } = learner("sync/diff", "ACKEPOCH")
        else {
            panic!("not an ACKEPOCH");
        };
        assert_eq!(last_zxid.epoch(), Epoch(1));
    });
}

#[test]
fn a_follower_with_uncommitted_transactions_is_truncated() {
    each_release_between(|messages| {
        let QuorumMessage::Learner(LearnerMessage::AckEpoch { last_zxid, .. }) =
            only(messages, "trunc/return", 3, 2, "ACKEPOCH").quorum_message()
        else {
            panic!("ACKEPOCH is a learner's");
        };
        let QuorumMessage::Leader(LeaderMessage::Trunc { zxid }) =
            only(messages, "trunc/return", 2, 3, "TRUNC").quorum_message()
        else {
            panic!("TRUNC is a leader's");
        };
        assert_eq!(zxid.next(), last_zxid);
        assert_eq!(zxid.epoch(), Epoch(1));
    });
}

#[test]
fn requests_are_forwarded_with_the_client_s_identities() {
    each_release_between(|messages| {
        let request = |name, sender| match only(messages, name, sender, 3, "REQUEST").quorum_message() {
            QuorumMessage::Learner(LearnerMessage::Request {
                session,
                cxid,
                op,
                body,
                authinfo,
            }) => (
                session,
                cxid,
                OpCode::from_i32(op).unwrap(),
                body.to_vec(),
                authinfo.map(|ids| ids.to_vec()),
            ),
            _ => panic!("REQUEST is a learner's"),
        };
        let ip = Id::new("ip", "127.0.0.1");
        let (session, cxid, op, body, authinfo) = request("session/create", 1);
        assert_eq!((cxid, op, authinfo), (Xid(0), OpCode::CreateSession, None));
        assert_eq!(hex(&body), "00002710");
        let (asked_by, cxid, op, body, authinfo) = request("request/create", 1);
        assert_eq!((asked_by, cxid, op), (session, Xid(1), OpCode::Create));
        assert_eq!(authinfo, Some(vec![ip.clone()]));
        let expected = "000000022f61000000036f6e65000000010000001f00000005776f726c6400000006616e796f6e6500000000";
        assert_eq!(hex(&body), expected);
        let (_, cxid, op, body, authinfo) = request("request/sync", 1);
        assert_eq!((op, body.as_slice()), (OpCode::Sync, &b"\0\0\0\x02/a"[..]));
        assert!(cxid > Xid(1));
        let known: Vec<_> = authinfo.unwrap().into_iter().map(|id| id.scheme).collect();
        assert!(known.contains(&"super".to_owned()), "{known:?}");
        let (_, _, op, body, authinfo) = request("session/close", 4);
        assert_eq!((op, body, authinfo), (OpCode::CloseSession, vec![], Some(vec![ip])));
        // A sync reply has an empty body.
        let sync = only(messages, "request/sync", 3, 1, "SYNC");
        assert_eq!(hex(&sync.bytes), "000000070000000000000000ffffffffffffffff");
    });
}

#[test]
fn a_refused_request_becomes_a_transaction() {
    each_release_between(|messages| {
        let QuorumMessage::Leader(LeaderMessage::Proposal { txn, .. }) =
            only(messages, "request/error", 3, 2, "PROPOSAL").quorum_message()
        else {
            panic!("PROPOSAL is a leader's");
        };
        let record = TxnRecord::decode(txn).unwrap();
        assert_eq!(
            record.txn,
            Txn::Error {
                err: ErrorCode::NoNode.code()
            }
        );
        assert_eq!(record.digest, None);
        let committed = only(messages, "request/error", 3, 2, "COMMIT");
        let QuorumMessage::Leader(LeaderMessage::Commit { zxid }) = committed.quorum_message() else {
            panic!("COMMIT is a leader's");
        };
        assert_eq!(zxid, record.header.zxid);
        assert_eq!(
            only(messages, "request/error", 3, 4, "INFORM").bytes[12..],
            only(messages, "request/error", 3, 2, "PROPOSAL").bytes[12..]
        );
        let QuorumMessage::Learner(acknowledged) = only(messages, "request/error", 1, 3, "ACK").quorum_message() else {
            panic!("ACK is a learner's");
        };
        assert_eq!(acknowledged, LearnerMessage::Ack { zxid });
    });
}

#[test]
fn ping_replies_contain_the_active_sessions() {
    each_release_between(|messages| {
        let touched: Vec<SessionTouch> = messages
            .iter()
            .filter(|message| (message.step, message.kind, message.sender) == ("ping/sessions", "PING", Sid(1)))
            .flat_map(|message| match message.quorum_message() {
                QuorumMessage::Learner(LearnerMessage::Ping { sessions, .. }) => sessions,
                _ => panic!("not a ping"),
            })
            .collect();
        assert!(
            touched
                .iter()
                .any(|touch| touch.timeout_ms > 0 && touch.session.0 >> 56 == 1)
        );
        let asked = only(messages, "start/observer", 3, 2, "PING");
        let QuorumMessage::Leader(LeaderMessage::Ping { zxid }) = asked.quorum_message() else {
            panic!("a leader's ping");
        };
        assert_eq!(zxid, Zxid::epoch_start(Epoch(1)));
        assert_eq!(hex(&asked.bytes), "000000050000000100000000ffffffffffffffff");
    });
}

#[test]
fn a_session_is_revalidated_or_refused() {
    each_release_between(|messages| {
        for (name, expected) in [("revalidate/valid", true), ("revalidate/unknown", false)] {
            let QuorumMessage::Learner(LearnerMessage::Revalidate { session, .. }) =
                only(messages, name, 2, 3, "REVALIDATE").quorum_message()
            else {
                panic!("a question");
            };
            let QuorumMessage::Leader(answer) = only(messages, name, 3, 2, "REVALIDATE").quorum_message() else {
                panic!("not a REVALIDATE");
            };
            let valid = expected;
            assert_eq!(answer, LeaderMessage::Revalidate { session, valid });
            assert_eq!(session == SessionId(0x0900_1234_5678_0000), !expected);
        }
    });
}

#[test]
fn a_change_of_the_configuration_names_the_next_leader() {
    const STEP: &str = "reconfig/leader-leaves";
    each_release_between(|messages| {
        let mut named = BTreeSet::new();
        let mut activated = BTreeSet::new();
        for message in messages.iter().filter(|message| message.step == STEP) {
            match (message.port, message.kind) {
                (Port::Quorum, "COMMITANDACTIVATE") => {
                    let QuorumMessage::Leader(LeaderMessage::CommitAndActivate { zxid, leader }) =
                        message.quorum_message()
                    else {
                        panic!("a leader's");
                    };
                    named.insert(leader);
                    activated.insert(zxid);
                }
                (Port::Quorum, "INFORMANDACTIVATE") => {
                    let QuorumMessage::Leader(LeaderMessage::InformAndActivate { zxid, leader, txn }) =
                        message.quorum_message()
                    else {
                        panic!("a leader's");
                    };
                    named.insert(leader);
                    activated.insert(zxid);
                    let Txn::Reconfig { data, .. } = TxnRecord::decode(txn).unwrap().txn else {
                        panic!("a change of the configuration sets data");
                    };
                    let config = QuorumConfig::from_bytes(data.as_bytes()).unwrap();
                    assert_eq!(config.version, ConfigVersion(zxid.0));
                    let voters: Vec<_> = config.participants().map(|(sid, _)| sid).collect();
                    assert_eq!(voters, [Sid(1), Sid(3)]);
                    assert_eq!(config.members[&Sid(4)].role, Role::Observer);
                }
                _ => {}
            }
        }
        assert_eq!((named.len(), activated.len()), (1, 1));
        // The follower connects to the server that the configuration change named as the next leader.
        let follower = messages
            .iter()
            .find(|message| (message.step, message.kind) == (STEP, "FOLLOWERINFO"))
            .unwrap();
        assert_eq!(Some(&follower.receiver), named.first());
    });
}
