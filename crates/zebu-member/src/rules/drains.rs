//! The leader decides which voters may be drained, so that the others always remain a quorum.
//!
//! Only the leader can do that: it is connected to every voter that counts, and it handles one question at a time. It
//! keeps nothing across leaderships. Each follower reports on each new link whether it is draining, and does not count
//! until it has.
//!
//! Each message is a [`DrainSignal`]. A follower offers them, and sends none before the leader has invited it.

use zebu_proto::Sid;
use zebu_proto::quorum::DrainSignal;
use zebu_zab::Members;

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
    /// Nobody knows, because the leader runs Java ZooKeeper.
    Unchecked,
}

/// What a leader knows of one follower.
#[derive(Debug, Default)]
pub(crate) struct FollowerDrain {
    is_invited: bool,
    /// `None` until the follower has reported.
    is_draining: Option<bool>,
    asks: bool,
}

impl FollowerDrain {
    pub(crate) const fn is_invited(&self) -> bool {
        self.is_invited
    }

    pub(crate) const fn invite(&mut self) -> DrainSignal {
        self.is_invited = true;
        DrainSignal::Invitation
    }

    /// Handles a signal if it is one that an invited follower sends, and returns whether it is.
    pub(crate) const fn take_signal(&mut self, signal: DrainSignal) -> bool {
        match signal {
            _ if !self.is_invited => return false,
            DrainSignal::Question => self.asks = true,
            DrainSignal::Serves => self.is_draining = Some(false),
            DrainSignal::Drains => self.is_draining = Some(true),
            DrainSignal::Invitation | DrainSignal::Granted | DrainSignal::Refused | DrainSignal::Unchecked => {
                return false;
            }
        }
        true
    }

    pub(crate) const fn asks(&self) -> bool {
        self.asks
    }

    pub(crate) fn answer(&mut self, answer: DrainAnswer) -> DrainSignal {
        self.asks = false;
        if answer != DrainAnswer::Refused {
            self.is_draining = Some(true);
        }
        match answer {
            DrainAnswer::Granted => DrainSignal::Granted,
            DrainAnswer::Refused => DrainSignal::Refused,
            DrainAnswer::Unchecked => DrainSignal::Unchecked,
        }
    }

    pub(crate) fn may_drain(&self) -> bool {
        self.is_draining != Some(false)
    }
}

/// Whether a voter will stay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outlook {
    Stays,
    Unknown,
    MayLeave,
}

impl Outlook {
    /// Judges a running voter. Java servers cannot be drained. A release that takes part in handovers can, whether it reports
    /// that or not.
    pub(crate) fn of(reports: Option<&FollowerDrain>, joins_handovers: bool) -> Self {
        match reports {
            Some(drain) if drain.may_drain() => Self::MayLeave,
            None if joins_handovers => Self::Unknown,
            _ => Self::Stays,
        }
    }
}

/// Decides whether the voters that stay are a quorum.
pub(crate) fn judge(members: &Members, outlook: impl Fn(Sid) -> Outlook) -> DrainAnswer {
    match members.all_quorums(|sid| outlook(sid) != Outlook::MayLeave) {
        false => DrainAnswer::Refused,
        true if members.all_quorums(|sid| outlook(sid) == Outlook::Stays) => DrainAnswer::Granted,
        true => DrainAnswer::Unchecked,
    }
}

/// A follower's side of the exchange.
#[derive(Debug, Default)]
pub(crate) struct OwnDrain(Exchange);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Exchange {
    #[default]
    NotInvited,
    /// The leader knows whether this server is draining, or does not know yet.
    Knows(Option<bool>),
    /// Nothing else is sent until the answer arrives, so the answer describes what the leader believes then.
    Asked,
    Answered(DrainAnswer),
}

impl OwnDrain {
    /// Handles a signal of the leader if it is one that leaders send, and returns whether it is.
    pub(crate) fn take_signal(&mut self, signal: DrainSignal) -> bool {
        self.0 = match signal {
            DrainSignal::Invitation => Exchange::Knows(None),
            DrainSignal::Granted => Exchange::Answered(DrainAnswer::Granted),
            DrainSignal::Refused => Exchange::Answered(DrainAnswer::Refused),
            DrainSignal::Unchecked => Exchange::Answered(DrainAnswer::Unchecked),
            DrainSignal::Serves | DrainSignal::Drains | DrainSignal::Question => return false,
        };
        true
    }

    /// Takes a follower's next step. Returns the answer to `wish`, once there is one.
    pub(crate) fn follow(&mut self, wish: DrainWish, mut send: impl FnMut(DrainSignal)) -> Option<DrainAnswer> {
        let known = match self.0 {
            Exchange::NotInvited => return wish.asks.then_some(DrainAnswer::Unchecked),
            Exchange::Asked => return None,
            Exchange::Answered(answer) if wish.asks => {
                self.0 = Exchange::Knows(None);
                return Some(answer);
            }
            Exchange::Answered(_) => None,
            Exchange::Knows(known) => known,
        };
        if known != Some(wish.is_draining) {
            send(if wish.is_draining {
                DrainSignal::Drains
            } else {
                DrainSignal::Serves
            });
        }
        self.0 = Exchange::Knows(Some(wish.is_draining));
        if wish.asks {
            send(DrainSignal::Question);
            self.0 = Exchange::Asked;
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::rules::three_voters;

    fn step(drains: &mut OwnDrain, is_draining: bool, asks: bool) -> (Vec<DrainSignal>, Option<DrainAnswer>) {
        let mut sent = Vec::new();
        let answer = drains.follow(DrainWish { is_draining, asks }, |signal| sent.push(signal));
        (sent, answer)
    }

    #[test]
    fn leader_that_has_not_invited_is_sent_nothing() {
        let expected = (Vec::new(), Some(DrainAnswer::Unchecked));
        assert_eq!(step(&mut OwnDrain::default(), true, true), expected);
    }

    #[test]
    fn permission_that_nobody_awaits_is_given_back_only_after_it_has_arrived() {
        let mut drains = OwnDrain::default();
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
        for (joins_handovers, reports, signal, expected) in [
            (false, false, None, DrainAnswer::Granted),
            (true, false, None, DrainAnswer::Unchecked),
            (true, true, None, DrainAnswer::Refused),
            (true, true, Some(DrainSignal::Serves), DrainAnswer::Granted),
            (true, true, Some(DrainSignal::Drains), DrainAnswer::Refused),
        ] {
            let mut drain = FollowerDrain::default();
            drain.invite();
            assert!(signal.is_none_or(|signal| drain.take_signal(signal)));
            let beside = |leader| {
                judge(&three_voters(), |sid| match sid.0 {
                    1 => leader,
                    2 => Outlook::of(reports.then_some(&drain), joins_handovers),
                    _ => Outlook::MayLeave,
                })
            };
            assert_eq!(
                [Outlook::Stays, Outlook::MayLeave].map(beside),
                [expected, DrainAnswer::Refused]
            );
        }
    }
}
