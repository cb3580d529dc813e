//! The leader decides which voters may be drained, so that the others always remain a quorum.
//!
//! Only the leader can do that: it is connected to every voter that counts, and it handles one question at a time. It
//! keeps nothing across leaderships. Each follower reports on each new link whether it is draining, and does not count
//! until it has.
//!
//! The messages are pings with a zxid that no transaction has. A follower offers them by a bit in its protocol version,
//! and sends none before the leader has invited it.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;
use zebu_proto::quorum::{LeaderMessage, LearnerMessage};
use zebu_proto::{Sid, Zxid};
use zebu_zab::{Leader, LearnerId, Members};

use super::Handover;
use crate::member::Member;
use crate::outside::{MemberRole, Outside};

/// The bit in a learner's protocol version by which it offers to ask before it is drained.
pub(crate) const ASKS_TO_DRAIN: i32 = 0x0080;

const FIRST: i64 = i64::MIN + (1 << 60) + (0x80 << 32);
// From the leader.
const INVITATION: Zxid = Zxid(FIRST);
const GRANTED: Zxid = Zxid(FIRST + 1);
const REFUSED: Zxid = Zxid(FIRST + 2);
const UNCHECKED: Zxid = Zxid(FIRST + 3);
// From a follower.
const SERVES: Zxid = Zxid(FIRST + 4);
const DRAINS: Zxid = Zxid(FIRST + 5);
const QUESTION: Zxid = Zxid(FIRST + 6);

/// What the operators want of this server.
#[derive(Clone, Copy, Debug, Default)]
pub struct DrainWish {
    /// Whether the server is draining.
    pub is_draining: bool,
    /// Whether an operator waits for the permission to drain it.
    pub asks: bool,
}

/// Whether the ensemble can do without this server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DrainAnswer {
    /// It can. The server counts as draining until it reports otherwise.
    Granted,
    /// The other voters that follow and are not draining are no quorum.
    Refused,
    /// Nobody knows. The leader runs Java ZooKeeper or an earlier release, or the quorum needs a follower of an earlier
    /// release, which may be draining.
    Unchecked,
}

/// What the servers have said about drains in the current role.
#[derive(Debug, Default)]
pub(super) struct Drains {
    followers: BTreeMap<LearnerId, Follower>,
    leader: LeaderLink,
}

#[derive(Debug)]
struct Follower {
    sid: Sid,
    is_invited: bool,
    /// `None` until the follower has reported.
    is_draining: Option<bool>,
    asks: bool,
}

/// A follower's side of the exchange.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum LeaderLink {
    #[default]
    NotInvited,
    /// The leader knows whether this server is draining, or does not know yet.
    Knows(Option<bool>),
    /// Nothing else is sent until the answer arrives, so the answer describes what the leader believes then.
    Asked,
    Answered(DrainAnswer),
}

impl Drains {
    /// Notes what a learner's message says about drains. Returns whether the message has no other purpose.
    pub(super) fn take_message(&mut self, id: LearnerId, message: &LearnerMessage<Bytes>) -> bool {
        match message {
            LearnerMessage::FollowerInfo { info, .. } if info.protocol_version & ASKS_TO_DRAIN != 0 => {
                let follower = Follower {
                    sid: info.sid,
                    is_invited: false,
                    is_draining: None,
                    asks: false,
                };
                self.followers.insert(id, follower);
                false
            }
            LearnerMessage::Ping { zxid, .. } if [SERVES, DRAINS, QUESTION].contains(zxid) => {
                let Some(follower) = self.followers.get_mut(&id).filter(|follower| follower.is_invited) else {
                    return false;
                };
                match *zxid {
                    QUESTION => follower.asks = true,
                    report => follower.is_draining = Some(report == DRAINS),
                }
                true
            }
            _ => false,
        }
    }

    /// Handles a ping of the leader if it is about drains, and returns whether it is.
    pub(super) fn take_ping(&mut self, zxid: Zxid) -> bool {
        self.leader = match zxid {
            INVITATION => LeaderLink::Knows(None),
            GRANTED => LeaderLink::Answered(DrainAnswer::Granted),
            REFUSED => LeaderLink::Answered(DrainAnswer::Refused),
            UNCHECKED => LeaderLink::Answered(DrainAnswer::Unchecked),
            _ => return false,
        };
        true
    }

    /// Forgets a learner whose connection has ended.
    pub(super) fn forget(&mut self, id: LearnerId) {
        self.followers.remove(&id);
    }

    /// Returns whether a follower may be draining. Followers that do not report count as serving.
    pub(super) fn may_drain(&self, sid: Sid) -> bool {
        self.follower(sid)
            .is_some_and(|follower| follower.is_draining != Some(false))
    }

    fn follower(&self, sid: Sid) -> Option<&Follower> {
        self.followers.values().rfind(|follower| follower.sid == sid)
    }

    /// Takes a follower's next step. Returns the answer to `wish`, once there is one.
    fn follow(&mut self, wish: DrainWish, mut send: impl FnMut(Zxid)) -> Option<DrainAnswer> {
        let known = match self.leader {
            LeaderLink::NotInvited => return wish.asks.then_some(DrainAnswer::Unchecked),
            LeaderLink::Asked => return None,
            LeaderLink::Answered(answer) if wish.asks => {
                self.leader = LeaderLink::Knows(None);
                return Some(answer);
            }
            LeaderLink::Answered(_) => None,
            LeaderLink::Knows(known) => known,
        };
        if known != Some(wish.is_draining) {
            send(if wish.is_draining { DRAINS } else { SERVES });
        }
        self.leader = LeaderLink::Knows(Some(wish.is_draining));
        if wish.asks {
            send(QUESTION);
            self.leader = LeaderLink::Asked;
        }
        None
    }
}

impl<O: Outside> Member<O> {
    /// Exchanges what there is to say about drains with the other servers. Call this before each [`Member::turn`].
    ///
    /// Returns the answer once there is one, if `wish` asks for it. There is none while this voter has no leader.
    pub fn watch_drains(&mut self, out: &mut O, wish: DrainWish) -> Option<DrainAnswer> {
        match self.role {
            _ if self.peer.is_observer() => wish.asks.then_some(DrainAnswer::Granted),
            MemberRole::Leader => self.decide_drains(out, wish),
            MemberRole::Follower => self.handover.drains.follow(wish, |zxid| {
                let sessions = Vec::new();
                out.send_to_leader(&LearnerMessage::Ping { zxid, sessions });
            }),
            MemberRole::Observer | MemberRole::Looking | MemberRole::ReadOnly => None,
        }
    }

    fn decide_drains(&mut self, out: &mut O, wish: DrainWish) -> Option<DrainAnswer> {
        let own = wish.asks.then(|| self.judge_drain(self.config.sid, false));
        let stays = !wish.is_draining && own.is_none_or(|own| own == DrainAnswer::Refused) && self.ending.is_none();
        let mut askers = Vec::new();
        for (id, follower) in &mut self.handover.drains.followers {
            if !follower.is_invited && self.peer.is_synced(*id) {
                follower.is_invited = true;
                out.send_to_learner(*id, &LeaderMessage::Ping { zxid: INVITATION });
            }
            if core::mem::take(&mut follower.asks) {
                askers.push((*id, follower.sid));
            }
        }
        for (id, sid) in askers {
            let zxid = match self.judge_drain(sid, stays) {
                DrainAnswer::Granted => GRANTED,
                DrainAnswer::Refused => REFUSED,
                DrainAnswer::Unchecked => UNCHECKED,
            };
            if let Some(follower) = self.handover.drains.followers.get_mut(&id).filter(|_| zxid != REFUSED) {
                follower.is_draining = Some(true);
            }
            out.send_to_learner(id, &LeaderMessage::Ping { zxid });
        }
        own
    }

    fn judge_drain(&self, spared: Sid, leader_stays: bool) -> DrainAnswer {
        let followers = self.peer.as_leader().map(Leader::followers_by_progress);
        let mut staying = followers.unwrap_or_default();
        staying.retain(|sid| *sid != spared && !self.is_unheard(*sid));
        staying.extend(leader_stays.then_some(self.config.sid));
        self.handover.judge_drain(self.peer.members(), &staying)
    }
}

impl Handover {
    /// Decides whether those of the `running` servers that are not draining are a quorum.
    fn judge_drain(&self, members: &Members, running: &[Sid]) -> DrainAnswer {
        let stays = |sid| running.contains(&sid) && !self.drains.may_drain(sid);
        // Java servers cannot be drained. A release that takes part in handovers can, whether it reports that or not.
        let drains_unseen = |sid| self.pause_of(sid).is_some() && self.drains.follower(sid).is_none();
        match members.all_quorums(stays) {
            false => DrainAnswer::Refused,
            true if members.all_quorums(|sid| stays(sid) && !drains_unseen(sid)) => DrainAnswer::Granted,
            true => DrainAnswer::Unchecked,
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::sync::Arc;

    use zebu_proto::Epoch;
    use zebu_proto::quorum::{ConfigVersion, LearnerInfo, QuorumConfig};

    use super::super::TAKES_PART;
    use super::*;

    fn step(drains: &mut Drains, is_draining: bool, asks: bool) -> (Vec<Zxid>, Option<DrainAnswer>) {
        let mut sent = Vec::new();
        let answer = drains.follow(DrainWish { is_draining, asks }, |zxid| sent.push(zxid));
        (sent, answer)
    }

    #[test]
    fn leader_that_has_not_invited_is_sent_nothing() {
        let expected = (Vec::new(), Some(DrainAnswer::Unchecked));
        assert_eq!(step(&mut Drains::default(), true, true), expected);
    }

    #[test]
    fn permission_that_nobody_awaits_is_given_back_only_after_it_has_arrived() {
        let mut drains = Drains::default();
        drains.take_ping(INVITATION);
        assert_eq!(step(&mut drains, false, true), ([SERVES, QUESTION].into(), None));
        assert_eq!(step(&mut drains, false, false), (Vec::new(), None));
        drains.take_ping(GRANTED);
        assert_eq!(step(&mut drains, false, false), ([SERVES].into(), None));
        assert_eq!(step(&mut drains, false, true), ([QUESTION].into(), None));
    }

    #[test]
    fn leader_counts_only_on_followers_that_are_known_to_serve() {
        let list = QuorumConfig::parse("server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2").unwrap();
        let members = Members::new(Arc::new(list));
        for (bits, report, expected) in [
            (0, None, DrainAnswer::Granted),
            (TAKES_PART, None, DrainAnswer::Unchecked),
            (TAKES_PART | ASKS_TO_DRAIN, None, DrainAnswer::Refused),
            (TAKES_PART | ASKS_TO_DRAIN, Some(SERVES), DrainAnswer::Granted),
            (TAKES_PART | ASKS_TO_DRAIN, Some(DRAINS), DrainAnswer::Refused),
        ] {
            let mut info = LearnerInfo::new(Sid(2), ConfigVersion(0));
            info.protocol_version |= bits;
            let (mut handover, id, accepted_epoch) = (Handover::default(), LearnerId(7), Epoch::default());
            handover.take_message(id, &LearnerMessage::FollowerInfo { info, accepted_epoch });
            if let Some(zxid) = report {
                handover.drains.followers.get_mut(&id).unwrap().is_invited = true;
                let sessions = Vec::new();
                assert!(handover.take_message(id, &LearnerMessage::Ping { zxid, sessions }));
            }
            assert_eq!(handover.judge_drain(&members, &[Sid(1), Sid(2)]), expected, "{bits:#x}");
            assert_eq!(handover.judge_drain(&members, &[Sid(2)]), DrainAnswer::Refused);
        }
    }
}
