//! Election port notifications, which carry the servers' votes.

use alloc::vec::Vec;
use core::cmp::Ordering;

use super::{EnsembleIdentity, Inventory};
use crate::jute::{DecodeError, DecodeErrorKind, Reader, Write, begin_frame, end_frame};
use crate::{Sid, Zxid};

/// Maximum frame length on the election port, in bytes, excluding the length prefix.
///
/// Source: `QuorumCnxManager.PACKETMAXSIZE`.
pub const ELECTION_FRAME_BYTES_MAX: usize = 512 * 1024;

/// Length of the fields before the configuration text.
const HEAD_BYTES: usize = 44;

/// The state that a server reports in an election.
///
/// Source: `QuorumPeer.ServerState`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PeerState {
    /// The server is looking for a leader.
    Looking,
    /// The server is following a leader, as either a voter or a non-voter.
    Following,
    /// The server is the leader, or is about to become the leader.
    Leading,
    /// The server is observing a leader.
    Observing,
}

impl PeerState {
    /// Returns the state with this numeric code.
    #[must_use]
    pub const fn from_i32(code: i32) -> Option<Self> {
        Some(match code {
            0 => Self::Looking,
            1 => Self::Following,
            2 => Self::Leading,
            3 => Self::Observing,
            _ => return None,
        })
    }

    /// The state's numeric code.
    #[must_use]
    pub const fn code(self) -> i32 {
        match self {
            Self::Looking => 0,
            Self::Following => 1,
            Self::Leading => 2,
            Self::Observing => 3,
        }
    }
}

/// Placeholder for the leader, zxid and epoch fields in a notification whose sender proposes no leader.
pub const NO_PROPOSAL: i64 = i64::MIN;

/// A proposed leader.
///
/// Source: `org.apache.zookeeper.server.quorum.Vote`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Vote {
    /// The proposed leader.
    pub leader: Sid,
    /// Last transaction in the proposed leader's log.
    pub zxid: Zxid,
    /// Epoch of the proposed leader's history (`currentEpoch`).
    pub peer_epoch: i64,
}

impl Vote {
    /// The vote sent by a server that proposes no leader.
    pub const NONE: Self = Self {
        leader: Sid(NO_PROPOSAL),
        zxid: Zxid(NO_PROPOSAL),
        peer_epoch: NO_PROPOSAL,
    };

    /// Compares two votes by epoch, then zxid, then server id. The greater vote wins.
    ///
    /// Source: `FastLeaderElection.totalOrderPredicate`.
    #[must_use]
    pub fn order(&self, other: &Self) -> Ordering {
        let key = |vote: &Self| (vote.peer_epoch, vote.zxid, vote.leader);
        key(self).cmp(&key(other))
    }
}

/// A server's state and vote, as reported to other servers during an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Notification {
    /// The sender's state.
    pub state: PeerState,
    /// The leader that the sender proposes, or the leader that it chose in the last election.
    pub vote: Vote,
    /// The election round of the vote (Java: `electionEpoch`). Each server process numbers its rounds from 1.
    pub round: i64,
    /// Version of the message format. The old 28-byte and 40-byte formats both count as version 0. Unlike newer
    /// servers, those that send version 0 do not update their vote's epoch after an election.
    pub version: i32,
}

impl Notification {
    /// The format version that every server since ZooKeeper 3.5 sends.
    pub const VERSION: i32 = 2;
}

/// A message on the election port: a [`Notification`], followed by the sender's ensemble configuration. `Text` holds
/// the configuration text, either borrowed or owned.
///
/// | offset | field | bytes |
/// |---|---|---|
/// | 0 | state | int |
/// | 4 | proposed leader | long |
/// | 12 | last zxid of the proposed leader | long |
/// | 20 | round | long |
/// | 28 | epoch of the proposed leader | long; absent in the oldest (28-byte) format |
/// | 36 | version | int, [`Notification::VERSION`]; ignored in the older 40-byte format |
/// | 40 | configuration | int length, then its text, see [`super::QuorumConfig`]; from version 2 on |
/// | after the text | proposed configuration | optional; int length (-1 for none), then its text |
/// | after that | the sender's ensemble | optional; see [`EnsembleIdentity`] |
/// | after that | the sender's data | optional; see [`Inventory`] |
///
/// The proposed configuration (`change`) is a membership change that the sender has seen, but that may not be committed
/// yet. Only zebu sends this field. Java ZooKeeper ignores everything after the first configuration.
///
/// The oldest format has no epoch field, so the epoch is taken from the zxid. A non-voting server sends [`Vote::NONE`].
///
/// Source: `FastLeaderElection.buildMsg`, `FastLeaderElection.Messenger.WorkerReceiver.run`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ElectionMessage<Text> {
    /// The sender's state and vote.
    pub notification: Notification,
    /// The sender's committed configuration, in text form; `None` if the message contains no configuration.
    pub config: Option<Text>,
    /// A newer configuration, in text form, that the sender has seen but that may not be committed yet. Only sent if
    /// `config` is also sent.
    pub change: Option<Text>,
    /// The sender's ensemble. Only zebu sends it, and only together with `config`.
    pub identity: Option<EnsembleIdentity>,
    /// The sender's data. Only sent together with `identity`.
    pub inventory: Option<Inventory>,
}

impl<'a> ElectionMessage<&'a [u8]> {
    /// Reads a frame's payload. Bytes after the last field are ignored.
    ///
    /// # Errors
    /// If the payload is too short, the state is unknown, or the configuration length is out of range. In these cases,
    /// Java ZooKeeper drops the message but keeps the connection open.
    pub fn decode(payload: &'a [u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(payload);
        let unknown = reader.clone();
        let state = reader.int("state")?;
        let leader = Sid(reader.long("leader")?);
        let zxid = Zxid(reader.long("zxid")?);
        let round = reader.long("electionEpoch")?;
        // The oldest format has no epoch field, so by default take the epoch from the zxid. Use a signed shift, so that
        // the placeholder zxid sent by non-voting servers (`i64::MIN`) yields a negative epoch.
        let mut peer_epoch = zxid.0 >> 32;
        let mut version = 0;
        let (mut config, mut change, mut identity) = (None, None, None);
        if payload.len() != 28 {
            peer_epoch = reader.long("peerEpoch")?;
            version = reader.int("version")?;
            if payload.len() == 40 {
                version = 0;
            }
        }
        if version >= Notification::VERSION {
            let start = reader.clone();
            config = reader.buffer("config")?;
            if config.is_none() {
                return Err(start.error("config", DecodeErrorKind::Length(-1)));
            }
            // Only zebu sends this field. Future Java releases may put other data here, so ignore the bytes if they are
            // not a valid length-prefixed buffer.
            change = reader.buffer("change").ok().flatten();
            identity = EnsembleIdentity::decode(&mut reader);
        }
        let state =
            PeerState::from_i32(state).ok_or_else(|| unknown.error("state", DecodeErrorKind::Unknown(state)))?;
        let vote = Vote {
            leader,
            zxid,
            peer_epoch,
        };
        let notification = Notification {
            state,
            vote,
            round,
            version,
        };
        Ok(Self {
            notification,
            config,
            change,
            identity,
            inventory: identity.and_then(|_| Inventory::decode(&mut reader)),
        })
    }

    /// Converts this into an owned message by copying the borrowed `config` and `change` fields.
    #[must_use]
    pub fn into_owned(self) -> ElectionMessage<Vec<u8>> {
        ElectionMessage {
            notification: self.notification,
            config: self.config.map(<[u8]>::to_vec),
            change: self.change.map(<[u8]>::to_vec),
            identity: self.identity,
            inventory: self.inventory,
        }
    }

    /// Appends the payload. Without a configuration, the 40-byte format is used.
    pub fn encode(&self, out: &mut impl Write) {
        let Notification {
            state,
            vote,
            round,
            version,
        } = self.notification;
        out.int(state.code());
        out.long(vote.leader.0);
        out.long(vote.zxid.0);
        out.long(round);
        out.long(vote.peer_epoch);
        match self.config {
            Some(config) => {
                out.int(version);
                out.buffer(Some(config));
                if self.change.is_some() || self.identity.is_some() {
                    out.buffer(self.change);
                }
                if let Some(identity) = self.identity {
                    identity.encode(out);
                    if let Some(inventory) = self.inventory {
                        inventory.encode(out);
                    }
                }
            }
            None => out.int(1),
        }
    }

    /// Returns the complete frame, ready to send.
    #[must_use]
    pub fn to_frame(&self) -> Vec<u8> {
        let texts = [self.config, self.change].into_iter().flatten().map(<[u8]>::len);
        let mut bytes = Vec::with_capacity(8 + HEAD_BYTES + texts.sum::<usize>());
        let start = begin_frame(&mut bytes);
        self.encode(&mut bytes);
        end_frame(&mut bytes, start);
        bytes
    }
}

/// Reads the frame at the start of the received bytes. Returns the frame's payload and the length of the whole frame,
/// or `None` if more bytes are needed.
///
/// # Errors
/// If the length is not between 1 and [`ELECTION_FRAME_BYTES_MAX`]. The connection must be closed.
///
/// Source: `QuorumCnxManager.RecvWorker.run`.
pub fn election_frame(bytes: &[u8]) -> Result<Option<(&[u8], usize)>, DecodeError> {
    let mut reader = Reader::new(bytes);
    let start = reader.clone();
    let Ok(length) = reader.int("frame") else {
        return Ok(None);
    };
    match usize::try_from(length) {
        Ok(len @ 1..=ELECTION_FRAME_BYTES_MAX) => Ok(reader.rest().get(..len).map(|payload| (payload, 4 + len))),
        Ok(_) | Err(_) => Err(start.error("frame", DecodeErrorKind::Length(length))),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const fn vote(peer_epoch: i64, zxid: i64, leader: i64) -> Vote {
        Vote {
            leader: Sid(leader),
            zxid: Zxid(zxid),
            peer_epoch,
        }
    }

    const LOOKING: ElectionMessage<&[u8]> = ElectionMessage {
        notification: Notification {
            state: PeerState::Looking,
            vote: vote(2, 0x2_0000_0007, 3),
            round: 1,
            version: Notification::VERSION,
        },
        config: Some(b"version=0"),
        change: None,
        identity: None,
        inventory: None,
    };

    #[test]
    fn votes_are_ordered_by_epoch_then_zxid_then_sid() {
        let ordered = [
            Vote::NONE,
            vote(0, 9, 9),
            vote(1, 1, 9),
            vote(1, 2, 1),
            vote(1, 2, 2),
            vote(2, 0, 0),
        ];
        for pair in ordered.windows(2) {
            assert_eq!(pair[0].order(&pair[1]), Ordering::Less);
        }
        assert_eq!(vote(1, 2, 3).order(&vote(1, 2, 3)), Ordering::Equal);
    }

    fn encoded(message: &ElectionMessage<&[u8]>) -> Vec<u8> {
        let mut bytes = Vec::new();
        message.encode(&mut bytes);
        bytes
    }

    #[test]
    fn the_forms_of_28_and_of_40_bytes_have_version_0() {
        let bytes = encoded(&LOOKING);
        let mut old = LOOKING;
        (old.notification.version, old.config) = (0, None);
        assert_eq!(ElectionMessage::decode(&bytes[..28]), Ok(old));
        let mut of_40_bytes = bytes[..36].to_vec();
        of_40_bytes.int(1);
        assert_eq!(encoded(&old), of_40_bytes);
        assert_eq!(ElectionMessage::decode(&of_40_bytes), Ok(old));
        of_40_bytes[39] = 77;
        assert_eq!(ElectionMessage::decode(&of_40_bytes), Ok(old));
    }

    #[test]
    fn a_longer_message_of_version_1_has_no_configuration() {
        let mut bytes = encoded(&LOOKING)[..36].to_vec();
        bytes.int(1);
        bytes.int(-5);
        let message = ElectionMessage::decode(&bytes).unwrap();
        assert_eq!((message.notification.version, message.config), (1, None));
    }

    #[test]
    fn non_voter_has_a_negative_epoch_in_the_oldest_format() {
        let mut nobody = LOOKING;
        nobody.notification.vote = Vote::NONE;
        let message = encoded(&nobody);
        assert!(
            ElectionMessage::decode(&message[..28])
                .unwrap()
                .notification
                .vote
                .peer_epoch
                < 0
        );
    }

    #[test]
    fn errors_name_the_field_and_its_offset() {
        let check = |bytes: &[u8], kind, field, offset| {
            assert_eq!(ElectionMessage::decode(bytes), Err(DecodeError { kind, field, offset }));
        };
        let bytes = encoded(&LOOKING);
        check(&bytes[..27], DecodeErrorKind::Short, "electionEpoch", 20);
        check(&bytes[..39], DecodeErrorKind::Short, "version", 36);
        check(&bytes[..43], DecodeErrorKind::Short, "config", 40);
        check(&bytes[..52], DecodeErrorKind::Short, "config", 44);
        let mut unknown = bytes.clone();
        unknown[3] = 4;
        check(&unknown, DecodeErrorKind::Unknown(4), "state", 0);
        for length in [-1, -2, i32::MIN] {
            let mut bytes = bytes.clone();
            bytes[40..44].copy_from_slice(&length.to_be_bytes());
            check(&bytes, DecodeErrorKind::Length(length), "config", 40);
        }
    }

    #[test]
    fn bytes_after_the_configuration_are_a_change_or_are_ignored() {
        let changing = ElectionMessage {
            change: Some(&b"version=1"[..]),
            ..LOOKING
        };
        let mut bytes = encoded(&changing);
        assert_eq!(ElectionMessage::decode(&bytes), Ok(changing));
        bytes.pop();
        assert_eq!(ElectionMessage::decode(&bytes), Ok(LOOKING));
    }

    #[test]
    fn frame_length_must_be_between_1_and_the_limit() {
        for length in [0, -1, 524_289, i32::MAX, i32::MIN] {
            let bytes = length.to_be_bytes();
            let kind = DecodeErrorKind::Length(length);
            assert_eq!(election_frame(&bytes).unwrap_err().kind, kind);
        }
        assert_eq!(election_frame(&[0, 0, 0]), Ok(None));
        assert_eq!(election_frame(&524_288_i32.to_be_bytes()), Ok(None));
        assert_eq!(election_frame(&[0, 0, 0, 1, 9, 8]), Ok(Some((&[9][..], 5))));
    }

    proptest! {
        #![proptest_config(zebu_seeds::cases(1000))]

            #[test]
            fn messages_round_trip(
                state in 0..4,
                numbers: [i64; 4],
                config in prop::option::of(prop::collection::vec(any::<u8>(), 0..50)),
                change in prop::option::of(prop::collection::vec(any::<u8>(), 0..50)),
            ) {
                let message = ElectionMessage {
                    identity: None,
    inventory: None,
                    notification: Notification {
                        state: PeerState::from_i32(state).unwrap(),
                        vote: vote(numbers[0], numbers[1], numbers[2]),
                        round: numbers[3],
                        version: if config.is_some() { Notification::VERSION } else { 0 },
                    },
                    config: config.as_deref(),
                    change: change.as_deref().filter(|_| config.is_some()),
                };
                let frame = message.to_frame();
                let (payload, taken) = election_frame(&frame).unwrap().unwrap();
                prop_assert_eq!(taken, frame.len());
                prop_assert_eq!(ElectionMessage::decode(payload), Ok(message));
            }
        }
}
