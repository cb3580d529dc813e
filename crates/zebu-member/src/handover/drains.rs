//! The leader decides which voters may be drained, so that the others always remain a quorum.
//!
//! Only the leader can do that: it is connected to every voter that counts, and it handles one question at a time. It
//! keeps nothing across leaderships. Each follower reports on each new link whether it is draining, and does not count
//! until it has.
//!
//! Each message is a [`DrainSignal`]. A follower offers them, and sends none before the leader has invited it.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;
use zebu_proto::Sid;
use zebu_proto::quorum::{Capability, DrainSignal, LearnerMessage, Signal};
use zebu_zab::{Leader, LearnerId, Members};

use super::Handover;
use crate::member::Member;
use crate::outside::{MemberRole, Outside};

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
            LearnerMessage::FollowerInfo { info, .. } if info.has(Capability::AsksToDrain) => {
                let follower = Follower {
                    sid: info.sid,
                    is_invited: false,
                    is_draining: None,
                    asks: false,
                };
                self.followers.insert(id, follower);
                false
            }
            LearnerMessage::Ping { zxid, .. } => {
                let Some(follower) = self.followers.get_mut(&id).filter(|follower| follower.is_invited) else {
                    return false;
                };
                match Signal::decode(*zxid) {
                    Some(Signal::Drain(DrainSignal::Question)) => follower.asks = true,
                    Some(Signal::Drain(DrainSignal::Serves)) => follower.is_draining = Some(false),
                    Some(Signal::Drain(DrainSignal::Drains)) => follower.is_draining = Some(true),
                    _ => return false,
                }
                true
            }
            _ => false,
        }
    }

    /// Handles a signal of the leader if it is one that leaders send, and returns whether it is.
    pub(super) fn take_signal(&mut self, signal: DrainSignal) -> bool {
        self.leader = match signal {
            DrainSignal::Invitation => LeaderLink::Knows(None),
            DrainSignal::Granted => LeaderLink::Answered(DrainAnswer::Granted),
            DrainSignal::Refused => LeaderLink::Answered(DrainAnswer::Refused),
            DrainSignal::Unchecked => LeaderLink::Answered(DrainAnswer::Unchecked),
            DrainSignal::Serves | DrainSignal::Drains | DrainSignal::Question => return false,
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
    fn follow(&mut self, wish: DrainWish, mut send: impl FnMut(DrainSignal)) -> Option<DrainAnswer> {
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
            send(if wish.is_draining {
                DrainSignal::Drains
            } else {
                DrainSignal::Serves
            });
        }
        self.leader = LeaderLink::Knows(Some(wish.is_draining));
        if wish.asks {
            send(DrainSignal::Question);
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
            MemberRole::Follower => {
                let send = |signal| out.send_to_leader(&Signal::Drain(signal).into());
                self.handover.drains.follow(wish, send)
            }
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
                out.send_to_learner(*id, &Signal::Drain(DrainSignal::Invitation).into());
            }
            if core::mem::take(&mut follower.asks) {
                askers.push((*id, follower.sid));
            }
        }
        for (id, sid) in askers {
            let answer = match self.judge_drain(sid, stays) {
                DrainAnswer::Granted => DrainSignal::Granted,
                DrainAnswer::Refused => DrainSignal::Refused,
                DrainAnswer::Unchecked => DrainSignal::Unchecked,
            };
            let follower = self.handover.drains.followers.get_mut(&id);
            if let Some(follower) = follower.filter(|_| answer != DrainSignal::Refused) {
                follower.is_draining = Some(true);
            }
            out.send_to_learner(id, &Signal::Drain(answer).into());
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

    use super::*;

    fn step(drains: &mut Drains, is_draining: bool, asks: bool) -> (Vec<DrainSignal>, Option<DrainAnswer>) {
        let mut sent = Vec::new();
        let answer = drains.follow(DrainWish { is_draining, asks }, |signal| sent.push(signal));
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
        drains.take_signal(DrainSignal::Invitation);
        assert_eq!(
            step(&mut drains, false, true),
            ([DrainSignal::Serves, DrainSignal::Question].into(), None)
        );
        assert_eq!(step(&mut drains, false, false), (Vec::new(), None));
        drains.take_signal(DrainSignal::Granted);
        assert_eq!(step(&mut drains, false, false), ([DrainSignal::Serves].into(), None));
        assert_eq!(step(&mut drains, false, true), ([DrainSignal::Question].into(), None));
    }

    #[test]
    fn leader_counts_only_on_followers_that_are_known_to_serve() {
        let list = QuorumConfig::parse("server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2").unwrap();
        let members = Members::new(Arc::new(list));
        let (takes_part, asks) = (Capability::JoinsHandovers as i32, Capability::AsksToDrain as i32);
        for (bits, report, expected) in [
            (0, None, DrainAnswer::Granted),
            (takes_part, None, DrainAnswer::Unchecked),
            (takes_part | asks, None, DrainAnswer::Refused),
            (takes_part | asks, Some(DrainSignal::Serves), DrainAnswer::Granted),
            (takes_part | asks, Some(DrainSignal::Drains), DrainAnswer::Refused),
        ] {
            let mut info = LearnerInfo::new(Sid(2), ConfigVersion(0));
            info.protocol_version |= bits;
            let (mut handover, id, accepted_epoch) = (Handover::default(), LearnerId(7), Epoch::default());
            handover.take_message(id, &LearnerMessage::FollowerInfo { info, accepted_epoch });
            if let Some(signal) = report {
                handover.drains.followers.get_mut(&id).unwrap().is_invited = true;
                assert!(handover.take_message(id, &Signal::Drain(signal).into()));
            }
            assert_eq!(handover.judge_drain(&members, &[Sid(1), Sid(2)]), expected, "{bits:#x}");
            assert_eq!(handover.judge_drain(&members, &[Sid(2)]), DrainAnswer::Refused);
        }
    }
}
