//! How long a server without a leader keeps the connections of its clients.

use zebu_node::{HoldLimits, HoldStage};
use zebu_proto::Millis;

use crate::fault::{Fault, Faults};

/// What becomes of the requests of a server's clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum Hold {
    /// They are carried out, if there are any.
    #[default]
    None,
    /// They wait, because the leader is about to hand over.
    Announced,
    /// They wait, because the server's role has ended.
    Held {
        /// When a Java server would have closed the connections.
        since: Millis,
        hold_ms: u64,
        sync_ms: u64,
        /// Whether the leader has asked for the change.
        is_planned: bool,
    },
}

impl Hold {
    pub(crate) const fn announce(&mut self) {
        if matches!(self, Self::None) {
            *self = Self::Announced;
        }
    }

    /// Begins the hold. A Java server would have served until `since`. `hold_ms` is `holdClientsMs`.
    pub(crate) fn begin(&mut self, since: Millis, hold_ms: u64, sync_ms: u64) {
        *self = Self::Held {
            since,
            hold_ms,
            sync_ms,
            is_planned: *self == Self::Announced,
        };
    }

    /// Returns when a Java server would have closed the connections, if clients are held.
    pub(crate) const fn since(&self) -> Option<Millis> {
        match self {
            Self::Held { since, .. } => Some(*since),
            Self::None | Self::Announced => None,
        }
    }

    /// Returns the limits, if clients are held. They are wider once the next leader is known: only disks and links remain
    /// then, which may be slow.
    pub(crate) fn limits(&self, knows_leader: bool, faults: Faults) -> Option<HoldLimits> {
        let Self::Held {
            since,
            hold_ms,
            sync_ms,
            is_planned,
        } = *self
        else {
            return None;
        };
        let stage = match knows_leader {
            _ if faults.has(Fault::HoldsShortSessions) => HoldStage::HandingOver,
            true if is_planned => HoldStage::HandingOver,
            true => HoldStage::Joining,
            false => HoldStage::Electing,
        };
        let hold_ms = hold_ms + if knows_leader { sync_ms } else { 0 };
        let factor = if faults.has(Fault::HoldsTooLong) { 10 } else { 1 };
        let until = since.plus(factor * hold_ms);
        Some(HoldLimits { since, until, stage })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_sessions_leave_early_unless_a_planned_change_has_its_leader() {
        for (mut hold, knows_leader, ends) in [
            (Hold::None, false, [400, 2000, 3000]),
            (Hold::None, true, [2000, 4500, 13_000]),
            (Hold::Announced, false, [400, 2000, 3000]),
            (Hold::Announced, true, [13_000; 3]),
        ] {
            hold.begin(Millis(0), 3000, 10_000);
            let limits = hold.limits(knows_leader, Faults::default()).unwrap();
            assert_eq!([4000, 9000, 40_000].map(|ms| limits.for_timeout(ms).0), ends);
        }
    }
}
