//! Messages to a learner from its leader, or from an observer master (a follower that relays transactions to
//! observers).

use alloc::vec::Vec;

use super::learner_message::epoch_of;
use super::packet::encode_packet;
use super::{Eviction, PROTOCOL_VERSION, PacketType, QuorumPacket, Resumption, Signal, Testimony};
use crate::jute::{DecodeError, DecodeErrorKind, Write};
use crate::{Epoch, SessionId, Sid, Zxid};

/// The last byte of [`LeaderMessage::Ending`].
const ENDING_MARK: u8 = b'E';

/// A message to a learner. Transactions and configurations remain serialized, as bytes of type `B`.
///
/// Each variant's description starts with Java ZooKeeper's name for the packet type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaderMessage<B> {
    /// LEADERINFO: the proposed epoch, in reply to FOLLOWERINFO or OBSERVERINFO.
    LeaderInfo {
        /// The proposed epoch.
        epoch: Epoch,
        /// [`PROTOCOL_VERSION`].
        protocol_version: i32,
        /// The sender's ensemble and history. Only zebu sends this, and only to a learner that has introduced itself.
        testimony: Option<Testimony>,
    },
    /// DIFF: the learner keeps its whole history; missing transactions follow as proposals.
    Diff {
        /// The last transaction that the leader has committed.
        zxid: Zxid,
    },
    /// TRUNC: the learner removes all transactions after `zxid` from its log; missing transactions follow as proposals.
    Trunc {
        /// The last transaction that the learner keeps.
        zxid: Zxid,
    },
    /// SNAP: a snapshot of the tree follows in the stream; see [`super::SnapshotStream`].
    Snap {
        /// The snapshot contains all transactions up to this one, and possibly later ones.
        zxid: Zxid,
    },
    /// NEWLEADER: marks the end of synchronization. The leader has now sent the learner all transactions from before
    /// the new epoch.
    NewLeader {
        /// The epoch.
        epoch: Epoch,
        /// The last configuration that the leader has seen, in text form. `None` if the leader is older than release
        /// 3.5: such leaders send null or a single byte instead.
        config: Option<B>,
    },
    /// UPTODATE: a quorum is following the leader, and the learner may serve clients.
    UpToDate,
    /// PROPOSAL: a transaction that the learner must log and acknowledge.
    Proposal {
        /// The transaction's zxid.
        zxid: Zxid,
        /// The serialized transaction; see [`crate::txn`].
        txn: B,
    },
    /// COMMIT: the oldest uncommitted proposal is now committed, so the learner may apply it.
    Commit {
        /// The proposal's zxid.
        zxid: Zxid,
    },
    /// COMMITANDACTIVATE: like COMMIT, but for a configuration change.
    CommitAndActivate {
        /// The proposal's zxid.
        zxid: Zxid,
        /// The server that should lead under the new configuration.
        leader: Sid,
    },
    /// INFORM: proposal and commit in one packet, for observers.
    Inform {
        /// The transaction's zxid.
        zxid: Zxid,
        /// The serialized transaction; see [`crate::txn`].
        txn: B,
    },
    /// INFORMANDACTIVATE: like INFORM, but for a configuration change.
    InformAndActivate {
        /// The transaction's zxid.
        zxid: Zxid,
        /// The server that should lead under the new configuration.
        leader: Sid,
        /// The serialized transaction; see [`crate::txn`].
        txn: B,
    },
    /// PING: the leader's heartbeat.
    Ping {
        /// The last transaction that the leader has proposed.
        zxid: Zxid,
    },
    /// REVALIDATE: the reply to a learner that asked whether a session is still valid.
    Revalidate {
        /// The session.
        session: SessionId,
        /// Whether the session exists.
        valid: bool,
    },
    /// REVALIDATE for a session that exists, with fields that only zebu sends. It goes only to learners that have offered
    /// to take it.
    Resumed {
        /// The session.
        session: SessionId,
        /// Where the session's new connection begins in the history.
        resumption: Resumption,
    },
    /// REVALIDATE without a question: the learner has reported a session that the leader is already ending, so the report
    /// has not renewed the session. It goes only to learners that follow zebu's rules for sessions.
    Ending {
        /// The session.
        session: SessionId,
    },
    /// PING with data that only zebu sends, about a session that an operator ends.
    Eviction(Eviction),
    /// SYNC: the learner's oldest pending sync request is complete.
    Sync,
}

impl<'a> LeaderMessage<&'a [u8]> {
    /// Decodes a packet. Bytes after the last field are ignored, as in Java.
    ///
    /// # Errors
    /// [`DecodeErrorKind::Unknown`] if leaders do not send packets of this type. Java ZooKeeper ignores such packets
    /// after the handshake. Any other error means that the data does not match the type.
    pub fn decode(packet: &QuorumPacket<'a>) -> Result<Self, DecodeError> {
        Self::decode_as(packet, |bytes| bytes)
    }
}

impl<B> LeaderMessage<B> {
    /// Decodes a packet into a message that does not borrow from it. The `own` function converts each borrowed byte
    /// slice into an owned `B`.
    ///
    /// # Errors
    /// See [`LeaderMessage::decode`].
    pub fn decode_as<'a>(packet: &QuorumPacket<'a>, own: impl FnOnce(&'a [u8]) -> B) -> Result<Self, DecodeError> {
        let zxid = packet.zxid;
        Ok(match PacketType::from_i32(packet.kind) {
            Some(PacketType::LeaderInfo) => {
                let epoch = epoch_of(packet, "zxid of LEADERINFO")?;
                let mut reader = packet.data_reader("data of LEADERINFO")?;
                Self::LeaderInfo {
                    epoch,
                    protocol_version: reader.int("protocolVersion of LEADERINFO")?,
                    testimony: Testimony::decode(&mut reader),
                }
            }
            Some(PacketType::Diff) => Self::Diff { zxid },
            Some(PacketType::Trunc) => Self::Trunc { zxid },
            Some(PacketType::Snap) => Self::Snap { zxid },
            Some(PacketType::NewLeader) => Self::NewLeader {
                epoch: epoch_of(packet, "zxid of NEWLEADER")?,
                config: packet.data.filter(|config| config.len() > 1).map(own),
            },
            Some(PacketType::UpToDate) => Self::UpToDate,
            Some(PacketType::Proposal) => Self::Proposal {
                zxid,
                txn: own(packet.data_reader("data of PROPOSAL")?.rest()),
            },
            Some(PacketType::Commit) => Self::Commit { zxid },
            Some(PacketType::CommitAndActivate) => Self::CommitAndActivate {
                zxid,
                leader: Sid(packet
                    .data_reader("data of COMMITANDACTIVATE")?
                    .long("leader of COMMITANDACTIVATE")?),
            },
            Some(PacketType::Inform) => Self::Inform {
                zxid,
                txn: own(packet.data_reader("data of INFORM")?.rest()),
            },
            Some(PacketType::InformAndActivate) => {
                let mut reader = packet.data_reader("data of INFORMANDACTIVATE")?;
                Self::InformAndActivate {
                    zxid,
                    leader: Sid(reader.long("leader of INFORMANDACTIVATE")?),
                    txn: own(reader.rest()),
                }
            }
            Some(PacketType::Ping) if packet.zxid == Eviction::ZXID => {
                Self::Eviction(Eviction::decode(packet.data_reader("data of PING")?)?)
            }
            Some(PacketType::Ping) => Self::Ping { zxid },
            Some(PacketType::Revalidate) => {
                let mut reader = packet.data_reader("data of REVALIDATE")?;
                let session = SessionId(reader.long("session of REVALIDATE")?);
                let valid = reader.bool("validity of REVALIDATE")?;
                let is_notice = !valid && reader.clone().rest() == [ENDING_MARK];
                match Resumption::decode(&mut reader).filter(|_| valid) {
                    Some(resumption) => Self::Resumed { session, resumption },
                    None if is_notice => Self::Ending { session },
                    None => Self::Revalidate { session, valid },
                }
            }
            Some(PacketType::Sync) => Self::Sync,
            Some(
                PacketType::Request
                | PacketType::Ack
                | PacketType::FollowerInfo
                | PacketType::ObserverInfo
                | PacketType::AckEpoch,
            )
            | None => {
                return Err(packet.error("a leader's packet", DecodeErrorKind::Unknown(packet.kind)));
            }
        })
    }

    /// Creates a LEADERINFO message with the current protocol version.
    #[must_use]
    pub const fn leader_info(epoch: Epoch) -> Self {
        Self::LeaderInfo {
            epoch,
            protocol_version: PROTOCOL_VERSION,
            testimony: None,
        }
    }

    /// This message's packet type.
    #[must_use]
    pub const fn packet_type(&self) -> PacketType {
        match self {
            Self::LeaderInfo { .. } => PacketType::LeaderInfo,
            Self::Diff { .. } => PacketType::Diff,
            Self::Trunc { .. } => PacketType::Trunc,
            Self::Snap { .. } => PacketType::Snap,
            Self::NewLeader { .. } => PacketType::NewLeader,
            Self::UpToDate => PacketType::UpToDate,
            Self::Proposal { .. } => PacketType::Proposal,
            Self::Commit { .. } => PacketType::Commit,
            Self::CommitAndActivate { .. } => PacketType::CommitAndActivate,
            Self::Inform { .. } => PacketType::Inform,
            Self::InformAndActivate { .. } => PacketType::InformAndActivate,
            Self::Ping { .. } | Self::Eviction(_) => PacketType::Ping,
            Self::Revalidate { .. } | Self::Resumed { .. } | Self::Ending { .. } => PacketType::Revalidate,
            Self::Sync => PacketType::Sync,
        }
    }

    /// Returns this message's zxid and transaction, if it carries one.
    #[must_use]
    pub const fn transaction(&self) -> Option<(Zxid, &B)> {
        match self {
            Self::Proposal { zxid, txn } | Self::Inform { zxid, txn } | Self::InformAndActivate { zxid, txn, .. } => {
                Some((*zxid, txn))
            }
            Self::LeaderInfo { .. }
            | Self::Diff { .. }
            | Self::Trunc { .. }
            | Self::Snap { .. }
            | Self::NewLeader { .. }
            | Self::UpToDate
            | Self::Commit { .. }
            | Self::CommitAndActivate { .. }
            | Self::Ping { .. }
            | Self::Revalidate { .. }
            | Self::Resumed { .. }
            | Self::Ending { .. }
            | Self::Eviction(_)
            | Self::Sync => None,
        }
    }
}

impl<B> From<Signal> for LeaderMessage<B> {
    fn from(signal: Signal) -> Self {
        Self::Ping { zxid: signal.encode() }
    }
}

impl<B: AsRef<[u8]>> LeaderMessage<B> {
    /// Appends the packet as Java ZooKeeper sends it.
    pub fn encode(&self, out: &mut impl Write) {
        let kind = self.packet_type();
        match self {
            Self::LeaderInfo {
                epoch,
                protocol_version,
                testimony,
            } => {
                let mut data = protocol_version.to_be_bytes().to_vec();
                if let Some(testimony) = testimony {
                    testimony.encode(&mut data);
                }
                encode_packet(out, kind, Zxid::epoch_start(*epoch), Some(&[&data]));
            }
            Self::NewLeader { epoch, config } => match config {
                Some(config) => encode_packet(out, kind, Zxid::epoch_start(*epoch), Some(&[config.as_ref()])),
                None => encode_packet(out, kind, Zxid::epoch_start(*epoch), None),
            },
            Self::UpToDate => encode_packet(out, kind, Zxid(-1), None),
            Self::Diff { zxid }
            | Self::Trunc { zxid }
            | Self::Snap { zxid }
            | Self::Commit { zxid }
            | Self::Ping { zxid } => encode_packet(out, kind, *zxid, None),
            Self::Proposal { zxid, txn } | Self::Inform { zxid, txn } => {
                encode_packet(out, kind, *zxid, Some(&[txn.as_ref()]));
            }
            Self::CommitAndActivate { zxid, leader } => {
                encode_packet(out, kind, *zxid, Some(&[&leader.0.to_be_bytes()]));
            }
            Self::InformAndActivate { zxid, leader, txn } => {
                encode_packet(out, kind, *zxid, Some(&[&leader.0.to_be_bytes(), txn.as_ref()]));
            }
            Self::Revalidate { session, valid } => {
                let pieces: [&[u8]; 2] = [&session.0.to_be_bytes(), &[u8::from(*valid)]];
                encode_packet(out, kind, Zxid(-1), Some(&pieces));
            }
            Self::Resumed { session, resumption } => {
                let pieces: [&[u8]; 3] = [&session.0.to_be_bytes(), &[1], &resumption.encode()];
                encode_packet(out, kind, Zxid(-1), Some(&pieces));
            }
            Self::Ending { session } => {
                encode_packet(
                    out,
                    kind,
                    Zxid(-1),
                    Some(&[&session.0.to_be_bytes(), &[0, ENDING_MARK]]),
                );
            }
            Self::Eviction(eviction) => encode_packet(out, kind, Eviction::ZXID, Some(&[&eviction.encode()])),
            Self::Sync => encode_packet(out, kind, Zxid::ZERO, None),
        }
    }

    /// Returns the encoded packet.
    #[must_use]
    pub fn to_vec(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(64);
        self.encode(&mut bytes);
        bytes
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use proptest::prelude::*;

    use super::*;

    fn decode(bytes: &[u8]) -> Result<LeaderMessage<&[u8]>, DecodeError> {
        let (packet, taken) = QuorumPacket::decode(bytes, 1000)?.unwrap();
        assert_eq!(taken, bytes.len());
        LeaderMessage::decode(&packet)
    }

    fn packet(kind: PacketType, zxid: i64, data: Option<&[u8]>) -> Result<LeaderMessage<&[u8]>, DecodeError> {
        LeaderMessage::decode(&QuorumPacket {
            kind: kind.code(),
            zxid: Zxid(zxid),
            data,
            authinfo: None,
        })
    }

    #[test]
    fn errors_for_null_and_short_data_name_the_packet_type() {
        let check = |kind: PacketType, data: Option<&[u8]>, error, text: &str| {
            let refused = packet(kind, 0, data).unwrap_err();
            assert_eq!(refused.kind, error, "{kind:?}");
            assert_eq!(refused.field, text);
        };
        use DecodeErrorKind::{Null, Short};
        check(PacketType::LeaderInfo, None, Null, "data of LEADERINFO");
        check(
            PacketType::LeaderInfo,
            Some(&[0; 3]),
            Short,
            "protocolVersion of LEADERINFO",
        );
        check(PacketType::Proposal, None, Null, "data of PROPOSAL");
        check(PacketType::Inform, None, Null, "data of INFORM");
        check(PacketType::CommitAndActivate, None, Null, "data of COMMITANDACTIVATE");
        check(
            PacketType::CommitAndActivate,
            Some(&[0; 7]),
            Short,
            "leader of COMMITANDACTIVATE",
        );
        check(
            PacketType::InformAndActivate,
            Some(&[0; 7]),
            Short,
            "leader of INFORMANDACTIVATE",
        );
        check(PacketType::Revalidate, Some(&[0; 8]), Short, "validity of REVALIDATE");
    }

    #[test]
    fn learner_packets_are_refused_as_leader_messages() {
        use PacketType::{Ack, AckEpoch, FollowerInfo, ObserverInfo, Request};

        for kind in PacketType::ALL {
            let is_refused = [FollowerInfo, ObserverInfo, AckEpoch, Ack, Request].contains(&kind);
            let decoded = packet(kind, 0, Some(&[0; 24]));
            assert_eq!(decoded.is_err(), is_refused, "{kind:?}");
            match decoded {
                Ok(message) => assert_eq!(message.packet_type(), kind),
                Err(error) => assert_eq!(error.kind, DecodeErrorKind::Unknown(kind.code())),
            }
        }
    }

    #[test]
    fn an_old_leader_has_no_configuration() {
        for data in [None, Some(&[][..]), Some(&[7][..])] {
            let expected = LeaderMessage::NewLeader {
                epoch: Epoch(3),
                config: None,
            };
            assert_eq!(packet(PacketType::NewLeader, 3 << 32, data), Ok(expected));
        }
        assert!(packet(PacketType::NewLeader, -1, None).is_err());
        assert!(packet(PacketType::LeaderInfo, i64::MIN, Some(&[0; 4])).is_err());
    }

    fn message(bytes: &'static [u8]) -> impl Strategy<Value = LeaderMessage<&'static [u8]>> {
        let zxid = || any::<i64>().prop_map(Zxid);
        let epoch = || (0..0x8000_0000_u32).prop_map(Epoch);
        prop_oneof![
            (epoch(), any::<i32>()).prop_map(move |(epoch, protocol_version)| LeaderMessage::LeaderInfo {
                epoch,
                protocol_version,
                testimony: None
            }),
            zxid().prop_map(move |zxid| LeaderMessage::Diff { zxid }),
            zxid().prop_map(move |zxid| LeaderMessage::Trunc { zxid }),
            zxid().prop_map(move |zxid| LeaderMessage::Snap { zxid }),
            (epoch(), any::<bool>()).prop_map(move |(epoch, some)| LeaderMessage::NewLeader {
                epoch,
                config: some.then_some(bytes)
            }),
            Just(LeaderMessage::UpToDate),
            zxid().prop_map(move |zxid| LeaderMessage::Proposal { zxid, txn: bytes }),
            zxid().prop_map(move |zxid| LeaderMessage::Commit { zxid }),
            (zxid(), any::<i64>())
                .prop_map(move |(zxid, sid)| LeaderMessage::CommitAndActivate { zxid, leader: Sid(sid) }),
            zxid().prop_map(move |zxid| LeaderMessage::Inform { zxid, txn: bytes }),
            (zxid(), any::<i64>()).prop_map(move |(zxid, sid)| LeaderMessage::InformAndActivate {
                zxid,
                leader: Sid(sid),
                txn: bytes
            }),
            zxid().prop_map(move |zxid| LeaderMessage::Ping { zxid }),
            (any::<i64>(), any::<bool>()).prop_map(move |(session, valid)| LeaderMessage::Revalidate {
                session: SessionId(session),
                valid
            }),
            (any::<i64>(), zxid(), zxid(), any::<bool>()).prop_map(|(session, since, last_write, is_recorded)| {
                LeaderMessage::Resumed {
                    session: SessionId(session),
                    resumption: Resumption {
                        since,
                        last_write,
                        is_recorded,
                    },
                }
            }),
            Just(LeaderMessage::Sync),
        ]
    }

    proptest! {
        #![proptest_config(zebu_seeds::cases(1000))]

        #[test]
        fn messages_survive_a_round_trip(message in message(b"some bytes")) {
            let bytes = message.to_vec();
            prop_assert_eq!(decode(&bytes), Ok(message));
        }
    }
}
