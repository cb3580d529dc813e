//! Messages from a learner to its leader.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::packet::{encode_authinfo, encode_head, encode_packet, encode_pieces};
use super::{Eviction, LearnerInfo, PacketType, QuorumPacket, Signal, TreeReport};
use crate::jute::{DecodeError, DecodeErrorKind, Reader, Write};
use crate::{Epoch, Id, SessionId, Xid, Zxid};

/// Placeholder for the zxid field in packets that carry no zxid.
const NO_ZXID: Zxid = Zxid(-1);

/// A session whose client has been active since the last ping.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionTouch {
    /// The session.
    pub session: SessionId,
    /// The session's timeout in milliseconds.
    pub timeout_ms: i32,
}

impl SessionTouch {
    /// Size on the wire, in bytes.
    const BYTES: usize = 12;
}

/// A message from a follower or observer. Requests remain serialized, as bytes of type `B`.
///
/// Each variant's description starts with Java ZooKeeper's name for the packet type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LearnerMessage<B> {
    /// FOLLOWERINFO: the first packet from a server that is a voter or wants to become one.
    FollowerInfo {
        /// The highest epoch that the learner has accepted from a leader.
        accepted_epoch: Epoch,
        /// The learner's server id, protocol version and configuration version.
        info: LearnerInfo,
    },
    /// OBSERVERINFO: the first packet from an observer.
    ObserverInfo {
        /// The highest epoch that the learner has accepted from a leader.
        accepted_epoch: Epoch,
        /// The learner's server id, protocol version and configuration version.
        info: LearnerInfo,
    },
    /// ACKEPOCH: the reply to LEADERINFO.
    AckEpoch {
        /// The last zxid in the learner's log.
        last_zxid: Zxid,
        /// The learner's current epoch. `None` (−1 on the wire) if the learner had already accepted the epoch that the
        /// leader is proposing. In that case, this reply does not count as a new acknowledgement of the epoch.
        current_epoch: Option<Epoch>,
    },
    /// ACK: all transactions up to `zxid` are durable on the learner.
    ///
    /// To acknowledge NEWLEADER and the history that preceded it, the learner sends an ACK with the first zxid of the
    /// new epoch. It sends the same ACK again in reply to UPTODATE.
    Ack {
        /// The zxid of the acknowledged transaction. In a reply to NEWLEADER or UPTODATE, this is the first zxid of the
        /// new epoch instead.
        zxid: Zxid,
    },
    /// PING: the reply to the leader's ping.
    Ping {
        /// The zxid of the leader's ping.
        zxid: Zxid,
        /// The sessions that have been active since the last ping.
        sessions: Vec<SessionTouch>,
    },
    /// PING with data that only zebu sends. It goes only to a leader that has asked for it.
    Tree(TreeReport),
    /// PING with data that only zebu sends, about a session that an operator ends.
    Eviction(Eviction),
    /// REVALIDATE: asks whether a reconnected client's session still exists.
    Revalidate {
        /// The session.
        session: SessionId,
        /// The session's timeout in milliseconds.
        timeout_ms: i32,
    },
    /// REQUEST: a client's write or sync request, or a createSession or closeSession request from the learner itself.
    Request {
        /// The client's session.
        session: SessionId,
        /// The xid of the client's request; 0 for createSession.
        cxid: Xid,
        /// The opcode. Not validated: [`crate::OpCode::from_i32`] returns `None` if it is unknown.
        op: i32,
        /// The request's record as the client sent it.
        body: B,
        /// The client's identities; `None` for null.
        authinfo: Option<Arc<[Id]>>,
    },
}

impl<'a> LearnerMessage<&'a [u8]> {
    /// Decodes a packet. Like Java ZooKeeper, this ignores extra bytes after the last field. PING packets are the
    /// exception: their data must consist of whole session entries.
    ///
    /// # Errors
    /// [`DecodeErrorKind::Unknown`] if learners do not send packets of this type. A Java leader ignores such packets.
    /// Any other error means that the packet's data is malformed.
    pub fn decode(packet: QuorumPacket<'a>) -> Result<Self, DecodeError> {
        Self::decode_as(packet, |bytes| bytes)
    }
}

impl<B> LearnerMessage<B> {
    /// Creates an OBSERVERINFO or FOLLOWERINFO message.
    #[must_use]
    pub const fn info(is_observer: bool, accepted_epoch: Epoch, info: LearnerInfo) -> Self {
        if is_observer {
            Self::ObserverInfo { accepted_epoch, info }
        } else {
            Self::FollowerInfo { accepted_epoch, info }
        }
    }

    /// Decodes a packet into a message that does not borrow from it. The `own` function converts each borrowed byte
    /// slice into an owned `B`.
    ///
    /// # Errors
    /// See [`LearnerMessage::decode`].
    pub fn decode_as<'a>(packet: QuorumPacket<'a>, own: impl FnOnce(&'a [u8]) -> B) -> Result<Self, DecodeError> {
        let kind = PacketType::from_i32(packet.kind);
        Ok(match kind {
            Some(PacketType::FollowerInfo) => Self::FollowerInfo {
                accepted_epoch: accepted_epoch(&packet, "zxid of FOLLOWERINFO")?,
                info: LearnerInfo::decode(packet.data_reader("data of FOLLOWERINFO")?.rest())?,
            },
            Some(PacketType::ObserverInfo) => Self::ObserverInfo {
                accepted_epoch: accepted_epoch(&packet, "zxid of OBSERVERINFO")?,
                info: LearnerInfo::decode(packet.data_reader("data of OBSERVERINFO")?.rest())?,
            },
            Some(PacketType::AckEpoch) => Self::AckEpoch {
                last_zxid: packet.zxid,
                current_epoch: current_epoch(packet.data_reader("data of ACKEPOCH")?)?,
            },
            Some(PacketType::Ack) => Self::Ack { zxid: packet.zxid },
            Some(PacketType::Ping) if packet.zxid == TreeReport::ZXID => {
                Self::Tree(TreeReport::decode(packet.data_reader("data of PING")?)?)
            }
            Some(PacketType::Ping) if packet.zxid == Eviction::ZXID => {
                Self::Eviction(Eviction::decode(packet.data_reader("data of PING")?)?)
            }
            Some(PacketType::Ping) => Self::Ping {
                zxid: packet.zxid,
                sessions: sessions(packet.data_reader("data of PING")?)?,
            },
            Some(PacketType::Revalidate) => {
                let mut reader = packet.data_reader("data of REVALIDATE")?;
                Self::Revalidate {
                    session: SessionId(reader.long("session of REVALIDATE")?),
                    timeout_ms: reader.int("timeout of REVALIDATE")?,
                }
            }
            Some(PacketType::Request) => {
                let mut reader = packet.data_reader("data of REQUEST")?;
                Self::Request {
                    session: SessionId(reader.long("session of REQUEST")?),
                    cxid: Xid(reader.int("cxid of REQUEST")?),
                    op: reader.int("type of REQUEST")?,
                    body: own(reader.rest()),
                    authinfo: packet.authinfo,
                }
            }
            Some(
                PacketType::Proposal
                | PacketType::Commit
                | PacketType::Sync
                | PacketType::Inform
                | PacketType::CommitAndActivate
                | PacketType::NewLeader
                | PacketType::UpToDate
                | PacketType::Diff
                | PacketType::Trunc
                | PacketType::Snap
                | PacketType::LeaderInfo
                | PacketType::InformAndActivate,
            )
            | None => {
                return Err(packet.error("a learner's packet", DecodeErrorKind::Unknown(packet.kind)));
            }
        })
    }

    /// This message's packet type.
    #[must_use]
    pub const fn packet_type(&self) -> PacketType {
        match self {
            Self::FollowerInfo { .. } => PacketType::FollowerInfo,
            Self::ObserverInfo { .. } => PacketType::ObserverInfo,
            Self::AckEpoch { .. } => PacketType::AckEpoch,
            Self::Ack { .. } => PacketType::Ack,
            Self::Ping { .. } | Self::Tree(_) | Self::Eviction(_) => PacketType::Ping,
            Self::Revalidate { .. } => PacketType::Revalidate,
            Self::Request { .. } => PacketType::Request,
        }
    }
}

impl<B> From<Signal> for LearnerMessage<B> {
    fn from(signal: Signal) -> Self {
        let (zxid, sessions) = (signal.encode(), Vec::new());
        Self::Ping { zxid, sessions }
    }
}

impl<B: AsRef<[u8]>> LearnerMessage<B> {
    /// Appends the packet to `out`, in the format that Java ZooKeeper uses.
    pub fn encode(&self, out: &mut impl Write) {
        let kind = self.packet_type();
        match self {
            Self::FollowerInfo { accepted_epoch, info } | Self::ObserverInfo { accepted_epoch, info } => {
                let mut data = Vec::with_capacity(20);
                info.encode(&mut data);
                encode_packet(out, kind, Zxid::epoch_start(*accepted_epoch), Some(&[&data]));
            }
            Self::AckEpoch {
                last_zxid,
                current_epoch,
            } => {
                let epoch = current_epoch.map_or(-1, |epoch| epoch.0.cast_signed());
                encode_packet(out, kind, *last_zxid, Some(&[&epoch.to_be_bytes()]));
            }
            Self::Ack { zxid } => encode_packet(out, kind, *zxid, None),
            Self::Ping { zxid, sessions } => {
                encode_head(out, kind.code(), *zxid);
                out.length(sessions.len() * SessionTouch::BYTES);
                for touch in sessions {
                    out.long(touch.session.0);
                    out.int(touch.timeout_ms);
                }
                encode_authinfo(out, None);
            }
            Self::Eviction(eviction) => encode_packet(out, kind, Eviction::ZXID, Some(&[&eviction.encode()])),
            Self::Tree(report) => encode_packet(out, kind, TreeReport::ZXID, Some(&[report.encode().as_flattened()])),
            Self::Revalidate { session, timeout_ms } => {
                let pieces: [&[u8]; 2] = [&session.0.to_be_bytes(), &timeout_ms.to_be_bytes()];
                encode_packet(out, kind, NO_ZXID, Some(&pieces));
            }
            Self::Request {
                session,
                cxid,
                op,
                body,
                authinfo,
            } => {
                encode_head(out, kind.code(), NO_ZXID);
                let (session, cxid, op) = (session.0.to_be_bytes(), cxid.0.to_be_bytes(), op.to_be_bytes());
                encode_pieces(out, Some(&[&session, &cxid, &op, body.as_ref()]));
                encode_authinfo(out, authinfo.as_deref());
            }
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

/// Extracts the epoch from a packet's zxid. Rejects an epoch whose top bit is set, because servers would disagree on
/// its order: Java ZooKeeper would treat it as negative, and zebu as very large.
pub(super) fn epoch_of(packet: &QuorumPacket<'_>, field: &'static str) -> Result<Epoch, DecodeError> {
    if packet.zxid.0 < 0 {
        return Err(DecodeError {
            kind: DecodeErrorKind::Inconsistent,
            field,
            offset: 4,
        });
    }
    Ok(packet.zxid.epoch())
}

/// Returns the epoch that a learner has accepted. A Java server that starts without data and with
/// `zookeeper.db.autocreate=false` reports epoch -1, which means that it has accepted none.
///
/// Source: `QuorumPeer.loadDataBase`.
fn accepted_epoch(packet: &QuorumPacket<'_>, field: &'static str) -> Result<Epoch, DecodeError> {
    const NO_EPOCH: Zxid = Zxid(-1 << 32);
    match packet.zxid {
        NO_EPOCH => Ok(Epoch(0)),
        _ => epoch_of(packet, field),
    }
}

fn current_epoch(mut reader: Reader<'_>) -> Result<Option<Epoch>, DecodeError> {
    let start = reader.clone();
    let epoch = reader.int("epoch of ACKEPOCH")?;
    match u32::try_from(epoch) {
        Ok(epoch) => Ok(Some(Epoch(epoch))),
        Err(_) if epoch == -1 => Ok(None),
        Err(_) => Err(start.error("epoch of ACKEPOCH", DecodeErrorKind::Inconsistent)),
    }
}

fn sessions(mut reader: Reader<'_>) -> Result<Vec<SessionTouch>, DecodeError> {
    let mut sessions = Vec::with_capacity(reader.rest().len() / SessionTouch::BYTES);
    while !reader.is_at_end() {
        sessions.push(SessionTouch {
            session: SessionId(reader.long("session of PING")?),
            timeout_ms: reader.int("timeout of PING")?,
        });
    }
    Ok(sessions)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::Sid;
    use crate::quorum::ConfigVersion;

    fn decode(bytes: &[u8]) -> Result<LearnerMessage<&[u8]>, DecodeError> {
        let (packet, taken) = QuorumPacket::decode(bytes, 1000)?.unwrap();
        assert_eq!(taken, bytes.len());
        LearnerMessage::decode(packet)
    }

    fn packet(kind: PacketType, zxid: i64, data: Option<&[u8]>) -> Result<LearnerMessage<&[u8]>, DecodeError> {
        LearnerMessage::decode(QuorumPacket {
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
        check(PacketType::FollowerInfo, None, Null, "data of FOLLOWERINFO");
        check(PacketType::ObserverInfo, None, Null, "data of OBSERVERINFO");
        check(
            PacketType::FollowerInfo,
            Some(&[0; 7]),
            Short,
            "serverid of LearnerInfo",
        );
        check(PacketType::AckEpoch, None, Null, "data of ACKEPOCH");
        check(PacketType::AckEpoch, Some(&[0; 3]), Short, "epoch of ACKEPOCH");
        check(PacketType::Ping, None, Null, "data of PING");
        check(PacketType::Ping, Some(&[0; 13]), Short, "session of PING");
        check(PacketType::Ping, Some(&[0; 23]), Short, "timeout of PING");
        check(PacketType::Revalidate, Some(&[0; 11]), Short, "timeout of REVALIDATE");
        check(PacketType::Request, None, Null, "data of REQUEST");
        check(PacketType::Request, Some(&[0; 15]), Short, "type of REQUEST");
    }

    #[test]
    fn leader_packets_are_refused_as_learner_messages() {
        use PacketType::{Ack, AckEpoch, FollowerInfo, ObserverInfo, Ping, Request, Revalidate};

        for kind in PacketType::ALL {
            let is_refused = ![FollowerInfo, ObserverInfo, AckEpoch, Ack, Request, Ping, Revalidate].contains(&kind);
            let decoded = packet(kind, 0, Some(&[0; 24]));
            assert_eq!(decoded.is_err(), is_refused, "{kind:?}");
            match decoded {
                Ok(message) => assert_eq!(message.packet_type(), kind),
                Err(error) => assert_eq!(error.kind, DecodeErrorKind::Unknown(kind.code())),
            }
        }
    }

    #[test]
    fn an_emptied_java_server_has_accepted_epoch_zero() {
        for kind in [PacketType::FollowerInfo, PacketType::ObserverInfo] {
            let emptied = packet(kind, -1 << 32, Some(&[0; 20])).unwrap();
            assert_eq!(emptied, packet(kind, 0, Some(&[0; 20])).unwrap());
            assert!(packet(kind, -2 << 32, Some(&[0; 20])).is_err());
        }
    }

    #[test]
    fn a_negative_epoch_is_refused_and_minus_one_is_none() {
        let refused = packet(PacketType::FollowerInfo, -1, Some(&[0; 20])).unwrap_err();
        assert_eq!((refused.field, refused.offset), ("zxid of FOLLOWERINFO", 4));
        let epoch = |epoch: i32| match packet(PacketType::AckEpoch, 0, Some(&epoch.to_be_bytes())) {
            Ok(LearnerMessage::AckEpoch { current_epoch, .. }) => Ok(current_epoch),
            Ok(_) => unreachable!(),
            Err(error) => Err(error.kind),
        };
        assert_eq!(epoch(-1), Ok(None));
        assert_eq!(epoch(7), Ok(Some(Epoch(7))));
        assert_eq!(epoch(-2), Err(DecodeErrorKind::Inconsistent));
    }

    fn message<'a>(body: &'a [u8], ids: &[(&str, &str)]) -> impl Strategy<Value = LearnerMessage<&'a [u8]>> + use<'a> {
        let authinfo: Arc<[_]> = ids.iter().map(|(scheme, id)| Id::new(scheme, id)).collect();
        let epoch = || (0..0x8000_0000_u32).prop_map(Epoch);
        let info = || {
            (any::<i64>(), any::<i32>(), any::<Option<i64>>()).prop_map(|(sid, protocol_version, version)| {
                LearnerInfo {
                    sid: Sid(sid),
                    protocol_version,
                    config_version: version.map(ConfigVersion),
                    introduction: None,
                }
            })
        };
        let touch = (any::<i64>(), any::<i32>()).prop_map(|(session, timeout_ms)| SessionTouch {
            session: SessionId(session),
            timeout_ms,
        });
        prop_oneof![
            (epoch(), info()).prop_map(|(accepted_epoch, info)| LearnerMessage::FollowerInfo { accepted_epoch, info }),
            (epoch(), info()).prop_map(|(accepted_epoch, info)| LearnerMessage::ObserverInfo { accepted_epoch, info }),
            (any::<i64>(), prop::option::of(epoch())).prop_map(|(zxid, current_epoch)| LearnerMessage::AckEpoch {
                last_zxid: Zxid(zxid),
                current_epoch,
            }),
            any::<(i64, u64, bool)>().prop_map(|(zxid, digest, is_doubted)| LearnerMessage::Tree(TreeReport {
                zxid: Zxid(zxid),
                digest,
                first_mismatch: is_doubted.then_some(Zxid(1)),
            })),
            any::<i64>().prop_map(|zxid| LearnerMessage::Ack { zxid: Zxid(zxid) }),
            (any::<i64>(), prop::collection::vec(touch, 0..4)).prop_map(|(zxid, sessions)| LearnerMessage::Ping {
                zxid: Zxid(zxid),
                sessions,
            }),
            (any::<i64>(), any::<i32>()).prop_map(|(session, timeout_ms)| LearnerMessage::Revalidate {
                session: SessionId(session),
                timeout_ms,
            }),
            (any::<i64>(), any::<[i32; 2]>(), any::<bool>()).prop_map(move |(session, [cxid, op], known)| {
                LearnerMessage::Request {
                    session: SessionId(session),
                    cxid: Xid(cxid),
                    op,
                    body,
                    authinfo: known.then(|| authinfo.clone()),
                }
            }),
        ]
    }

    proptest! {
        #![proptest_config(zebu_seeds::cases(1000))]

        #[test]
        fn messages_survive_a_round_trip(message in message(b"body", &[("ip", "127.0.0.1"), ("", "")])) {
            let bytes = message.to_vec();
            prop_assert_eq!(decode(&bytes), Ok(message));
        }
    }
}
