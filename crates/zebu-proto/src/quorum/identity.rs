//! What zebu servers tell each other about their ensemble and their history.
//!
//! Each record is appended to a message of ZooKeeper's protocol, after the last field that Java reads. A future Java
//! release may put other data there, so each record begins with a tag, and counts as absent unless it is complete.

use core::fmt;

use crate::jute::{Reader, Write};
use crate::{Epoch, Zxid};

const TAG: i32 = i32::from_be_bytes(*b"zEn1");

/// The random number that a leader has drawn for its ensemble. Formatted as 16 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EnsembleId(pub u64);

impl fmt::Display for EnsembleId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// How much an [`EnsembleId`] proves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Firmness {
    /// Nothing: other servers with the same history may have another id.
    Tentative = 0,
    /// All voters have held the id at the same time, under one leader.
    Agreed = 1,
    /// The first transaction of the whole history was committed under the id.
    Founded = 2,
}

/// The ensemble to which a server's history belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EnsembleIdentity {
    /// The id.
    pub id: EnsembleId,
    /// How much the id proves.
    pub firmness: Firmness,
}

impl EnsembleIdentity {
    /// Returns an identity that proves nothing yet.
    #[must_use]
    pub const fn tentative(id: EnsembleId) -> Self {
        let firmness = Firmness::Tentative;
        Self { id, firmness }
    }

    /// Returns whether the identity is more than tentative.
    #[must_use]
    pub fn is_firm(self) -> bool {
        self.firmness > Firmness::Tentative
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Option<Self> {
        reader.int("tag").ok().filter(|tag| *tag == TAG)?;
        let id = EnsembleId(reader.long("id").ok()?.cast_unsigned());
        let firmness = match reader.int("firmness").ok()? {
            0 => Firmness::Tentative,
            1 => Firmness::Agreed,
            2 => Firmness::Founded,
            _ => return None,
        };
        Some(Self { id, firmness })
    }

    pub(super) fn encode(self, out: &mut impl Write) {
        out.int(TAG);
        out.long(self.id.0.cast_signed());
        out.int(self.firmness as i32);
    }
}

/// A transaction that is known to be committed, together with all before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommitMark {
    /// The transaction.
    pub zxid: Zxid,
    /// The epoch of the leader who said so. Leaders of earlier epochs may lack the transaction.
    pub epoch: Epoch,
}

/// What a server keeps on disk about its ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IdentityRecord {
    /// The ensemble.
    pub identity: EnsembleIdentity,
    /// The history is committed at least up to here. Present only if the identity is firm.
    pub committed: Option<CommitMark>,
}

/// What a learner adds to FOLLOWERINFO or OBSERVERINFO.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Introduction {
    /// The end of the learner's history.
    pub last_zxid: Zxid,
    /// The learner's ensemble, if it knows one.
    pub identity: Option<EnsembleIdentity>,
}

impl Introduction {
    pub(super) fn decode(reader: &mut Reader<'_>) -> Option<Self> {
        reader.int("tag").ok().filter(|tag| *tag == TAG)?;
        Some(Self {
            last_zxid: Zxid(reader.long("last zxid").ok()?),
            identity: EnsembleIdentity::decode(reader),
        })
    }

    pub(super) fn encode(self, out: &mut impl Write) {
        out.int(TAG);
        out.long(self.last_zxid.0);
        if let Some(identity) = self.identity {
            identity.encode(out);
        }
    }
}

/// What a leader or an observer master adds to LEADERINFO, in reply to an [`Introduction`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Testimony {
    /// The sender's ensemble.
    pub identity: EnsembleIdentity,
    /// Whether a quorum follows the leader already.
    pub is_established: bool,
    /// The sender has everything that was committed in the epochs before this one.
    pub complete_before: Epoch,
    /// The last zxid in the sender's history that is not after the learner's last one. `None` if the sender would have
    /// to read its log to find it.
    pub nearest: Option<Zxid>,
    /// A checksum of the header of the transaction `nearest`, if the sender has that transaction in memory.
    pub checksum: Option<u32>,
    /// The digest of the tree after that transaction, if the sender knows it.
    pub digest: Option<u64>,
}

impl Testimony {
    pub(super) fn decode(reader: &mut Reader<'_>) -> Option<Self> {
        Some(Self {
            identity: EnsembleIdentity::decode(reader)?,
            is_established: reader.int("is established").ok()? != 0,
            complete_before: Epoch(reader.int("complete before").ok()?.cast_unsigned()),
            nearest: Some(Zxid(reader.long("nearest").ok()?)).filter(|zxid| zxid.0 >= 0),
            checksum: u32::try_from(reader.long("checksum").ok()?).ok(),
            digest: reader.long("digest").ok().map(i64::cast_unsigned),
        })
    }

    pub(super) fn encode(self, out: &mut impl Write) {
        self.identity.encode(out);
        out.int(self.is_established.into());
        out.int(self.complete_before.0.cast_signed());
        out.long(self.nearest.map_or(-1, |zxid| zxid.0));
        out.long(self.checksum.map_or(-1, i64::from));
        if let Some(digest) = self.digest {
            out.long(digest.cast_signed());
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::Sid;
    use crate::quorum::{ConfigVersion, ElectionMessage, LeaderMessage, LearnerInfo, Notification, PeerState, Vote};
    use crate::quorum::{PROTOCOL_VERSION, QuorumPacket};

    const IDENTITY: EnsembleIdentity = EnsembleIdentity {
        id: EnsembleId(u64::MAX - 7),
        firmness: Firmness::Founded,
    };

    #[test]
    fn a_notification_has_an_identity_only_if_all_of_it_is_there() {
        for change in [None, Some(&b"version=2"[..])] {
            let message = ElectionMessage {
                notification: Notification {
                    state: PeerState::Looking,
                    vote: Vote::NONE,
                    round: 1,
                    version: Notification::VERSION,
                },
                config: Some(&b"version=1"[..]),
                change,
                identity: Some(IDENTITY),
            };
            let mut bytes = Vec::new();
            message.encode(&mut bytes);
            assert_eq!(ElectionMessage::decode(&bytes), Ok(message));
            let without = ElectionMessage {
                identity: None,
                ..message
            };
            for cut in 1..=16 {
                assert_eq!(ElectionMessage::decode(&bytes[..bytes.len() - cut]), Ok(without));
            }
        }
    }

    #[test]
    fn an_introduction_follows_the_fields_that_java_reads() {
        let plain = LearnerInfo::new(Sid(5), ConfigVersion(9));
        for identity in [None, Some(IDENTITY)] {
            let last_zxid = Zxid(7);
            let introduction = Some(Introduction { last_zxid, identity });
            let info = LearnerInfo { introduction, ..plain };
            let mut bytes = Vec::new();
            info.encode(&mut bytes);
            assert_eq!(LearnerInfo::decode(&bytes), Ok(info));
            assert_eq!(LearnerInfo::decode(&bytes[..20]), Ok(plain));
            bytes[20] ^= 1;
            assert_eq!(LearnerInfo::decode(&bytes), Ok(plain), "another tag");
        }
    }

    #[test]
    fn a_testimony_survives_the_way_to_the_learner() {
        for (nearest, checksum) in [(None, None), (Some(Zxid(0)), None), (Some(Zxid(9)), Some(u32::MAX))] {
            let message = LeaderMessage::<&[u8]>::LeaderInfo {
                epoch: Epoch(3),
                protocol_version: PROTOCOL_VERSION,
                testimony: Some(Testimony {
                    identity: IDENTITY,
                    is_established: true,
                    complete_before: Epoch(4),
                    nearest,
                    checksum,
                    digest: checksum.map(u64::from),
                }),
            };
            let bytes = message.to_vec();
            let (packet, _) = QuorumPacket::decode(&bytes, 1000).unwrap().unwrap();
            assert_eq!(LeaderMessage::decode(&packet), Ok(message));
        }
    }
}
