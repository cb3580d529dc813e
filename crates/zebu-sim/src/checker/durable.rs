//! The state that a server has acknowledged to other servers, and therefore must keep on its disk.

use std::fmt;

use zebu_proto::{Epoch, Zxid};
use zebu_zab::OwnHistory;

/// The epochs and the last transaction that a server has acknowledged, and therefore must keep on its disk.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Durable {
    accepted: Epoch,
    current: Epoch,
    last: Zxid,
}

impl Durable {
    /// Records that the server has acknowledged all transactions up to `last`. From now on, the server must not lose
    /// these transactions (I6).
    pub(crate) fn acknowledged(&mut self, own: OwnHistory, last: Zxid) {
        self.accepted = self.accepted.max(own.accepted_epoch);
        self.current = self.current.max(own.current_epoch);
        self.last = self.last.max(last);
    }

    /// Records that the leader has instructed the server to truncate its log to the given zxid.
    pub(crate) fn truncated(&mut self, to: Zxid) {
        self.last = self.last.min(to);
    }

    /// Records that the server knows its files to be damaged, and no longer claims their history.
    pub(crate) fn damaged(&mut self, has_lost_promise: bool) {
        let accepted = if has_lost_promise { Epoch(0) } else { self.accepted };
        *self = Self {
            accepted,
            ..Self::default()
        };
    }

    /// Checks that a restarted server still has every epoch and transaction that it acknowledged (invariant I5). `own`
    /// is the history that the server loaded from disk. Returns `None` if nothing was lost.
    pub(crate) fn lost_by(&self, own: OwnHistory) -> Option<Lost> {
        let is_whole =
            own.accepted_epoch >= self.accepted && own.current_epoch >= self.current && own.last_zxid >= self.last;
        (!is_whole).then_some(Lost { promised: *self, own })
    }
}

/// Describes a server that has lost an epoch or a transaction after acknowledging it.
#[derive(Debug)]
pub(crate) struct Lost {
    promised: Durable,
    own: OwnHistory,
}

impl fmt::Display for Lost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "has promised {:?} and comes up with {:?} (I5, I6)",
            self.promised, self.own
        )
    }
}
