//! Doubts: messages by which a learner tells the voters that its leader is silent, without leaving that leader.
//!
//! A doubt is a notification with a round that is earlier than any real one. Every server replies with its state, and none
//! counts the vote, so its fields are free. Its epoch is negative, because an election waits for the sender of a better vote.

use zebu_proto::quorum::{Notification, PeerState, Vote};
use zebu_proto::{Epoch, Millis, Sid, Zxid};

/// The rounds of doubts. Elections use -1 and above.
const ROUND: i64 = -2;
const ROUND_OF_LEAVING: i64 = -3;
/// Enough for 34 years of running time. The remaining bits, without the sign, hold the end of the epoch.
const TIME_BITS: u32 = 40;
const TIME_MASK: u64 = (1 << TIME_BITS) - 1;
const EPOCH_MASK: u32 = (1 << (63 - TIME_BITS)) - 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Doubt {
    leader: Sid,
    epoch_bits: u32,
    /// Whether the sender would elect another leader.
    pub(super) would_leave: bool,
    /// The sender's time.
    pub(super) time: Millis,
    /// The time in the receiver's last doubt. It proves that this doubt was sent later.
    pub(super) echo: Millis,
}

impl Doubt {
    pub(super) const fn new(leader: Sid, epoch: Epoch, time: Millis) -> Self {
        Self {
            leader,
            epoch_bits: epoch.0 & EPOCH_MASK,
            would_leave: false,
            time,
            echo: Millis(0),
        }
    }

    pub(super) const fn with(self, would_leave: bool, echo: Millis) -> Self {
        Self {
            would_leave,
            echo,
            ..self
        }
    }

    pub(super) fn is_about(self, leader: Sid, epoch: Epoch) -> bool {
        (self.leader, self.epoch_bits) == (leader, epoch.0 & EPOCH_MASK)
    }

    pub(super) fn encode(self) -> Notification {
        let bits = u64::from(self.epoch_bits) << TIME_BITS | self.time.0 & TIME_MASK;
        Notification {
            state: PeerState::Looking,
            vote: Vote {
                leader: self.leader,
                zxid: Zxid(bits.cast_signed()),
                peer_epoch: !(self.echo.0 & TIME_MASK).cast_signed(),
            },
            round: if self.would_leave { ROUND_OF_LEAVING } else { ROUND },
            version: Notification::VERSION,
        }
    }

    pub(super) fn decode(notification: &Notification) -> Option<Self> {
        let Notification { state, vote, round, .. } = *notification;
        if state != PeerState::Looking || ![ROUND, ROUND_OF_LEAVING].contains(&round) {
            return None;
        }
        let bits = u64::try_from(vote.zxid.0).ok()?;
        Some(Self {
            leader: vote.leader,
            epoch_bits: u32::try_from(bits >> TIME_BITS).ok()?,
            would_leave: round == ROUND_OF_LEAVING,
            time: Millis(bits & TIME_MASK),
            echo: Millis(u64::try_from(!vote.peer_epoch).ok()?),
        })
    }
}

#[cfg(test)]
mod tests {
    use zebu_proto::quorum::ElectionMessage;

    use super::*;

    #[test]
    fn doubts_survive_the_wire_and_differ_from_votes() {
        for would_leave in [false, true] {
            let doubt = Doubt::new(Sid(3), Epoch(u32::MAX), Millis(TIME_MASK)).with(would_leave, Millis(TIME_MASK));
            let notification = doubt.encode();
            let message = ElectionMessage {
                notification,
                config: Some(&b""[..]),
                change: None,
                identity: None,
            };
            let mut bytes = alloc::vec::Vec::new();
            message.encode(&mut bytes);
            let read = ElectionMessage::decode(&bytes).unwrap().notification;
            assert_eq!(Doubt::decode(&read), Some(doubt));
            for round in [-1, 0, 1] {
                assert_eq!(Doubt::decode(&Notification { round, ..notification }), None);
            }
        }
    }
}
