//! What a member knows about its own data: at its start from its directory, and later from its tree.

use zebu_proto::quorum::IdentityRecord;
use zebu_proto::{Epoch, Zxid};

use crate::history::RecentHistory;
use crate::leader::OwnHistory;

/// A member's data directory at its start.
#[derive(Clone, Debug)]
pub struct Directory {
    /// The epochs, and the end of the history that was loaded.
    pub own: OwnHistory,
    /// The ensemble that has last used the directory.
    pub identity: Option<IdentityRecord>,
    /// The state of the logs and snapshots.
    pub files: Files,
    /// Whether the files were copied. Their only damage, if any, is then that they end before their markers.
    pub is_copy: bool,
    /// A standalone server has written all transactions after this one, which an ensemble wrote.
    pub standalone_after: Option<Zxid>,
}

impl Directory {
    pub(crate) fn assert_invariants(&self) {
        let loaded = self.own.last_zxid;
        match self.files {
            Files::Whole { .. } | Files::Unfilled { .. } => assert!(self.standalone_after < Some(loaded), "empty tail"),
            Files::Damaged(_) | Files::SetAside { .. } => assert_eq!(loaded, Zxid::ZERO, "these files are not loaded"),
        }
    }
}

/// The state of a member's logs and snapshots. The member vouches only for whole ones.
#[derive(Clone, Debug)]
pub enum Files {
    /// Nothing is known to be missing. A new directory is whole too.
    Whole {
        /// Whether the tree proves that some transaction was committed.
        has_commit: bool,
        /// Whether the loss of everything after this history is accepted.
        has_accepted_loss: bool,
        /// A transaction that a leader has failed to show, or zero if the leader belonged to another ensemble.
        lacked: Option<Zxid>,
    },
    /// A leader has yet to send the data, or the rest of it.
    Unfilled {
        /// Whether the member may vote for the best history of all voters. `db.autocreate=false` forbids that.
        has_vote: bool,
        /// Whether the tree proves that some transaction was committed.
        has_commit: bool,
    },
    /// They cannot be loaded.
    Damaged(Remains),
    /// An operator has given them up.
    SetAside {
        /// Whether the member may vote for the best history of all voters.
        has_vote: bool,
    },
}

/// What is left of damaged data.
#[derive(Clone, Debug)]
pub struct Remains {
    /// The end of the history that can be read.
    pub history: RecentHistory,
    /// The epoch that the whole history had reached.
    pub epoch: Epoch,
    /// Whether the only damage is that a copy ends before its markers.
    pub is_live_copy: bool,
    /// Whether the server may have accepted a later epoch than it knows.
    pub has_lost_promise: bool,
    /// Whether a standalone server has committed more than can be read.
    pub has_unreadable_commit: bool,
}

/// What a member's tree holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Contents {
    /// The last transaction in the tree.
    pub zxid: Zxid,
    /// The last one by which a client has changed a znode.
    pub last_write: Zxid,
    /// Whether the znodes are those of a fresh tree.
    pub has_fresh_znodes: bool,
    /// Whether, in addition, no ensemble has ever had others.
    pub is_blank: bool,
    /// Whether a session is open.
    pub has_sessions: bool,
}

/// The facts of a [`Directory`] that hold until the member has served.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Past {
    pub(crate) is_copy: bool,
    pub(crate) has_accepted_loss: bool,
    pub(crate) has_commit: bool,
    /// See [`Files::Unfilled`] and [`Files::SetAside`].
    pub(crate) may_vote_without_data: bool,
    pub(crate) standalone_after: Option<Zxid>,
}

impl Past {
    /// Returns whether a standalone server has written `last`, the end of the history. No ensemble writes in epoch 0.
    pub(crate) fn ends_standalone(self, last: Zxid) -> bool {
        last > Zxid::ZERO && (last.epoch() == Epoch(0) || self.standalone_after.is_some())
    }
}
