//! What has become of the connections during a change of leader.

use alloc::collections::BTreeMap;
use core::fmt;

/// Why a connection has not outlived a change of leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Loss {
    /// The server holds no clients, or its last or next leader records no moves.
    NotHeld,
    /// The last or the next leader runs Java.
    JavaLeader,
    /// The server stops.
    Stopping,
    /// The next role serves no clients, or only read-only ones.
    NotServing,
    /// No leader was there in time.
    TimeOver,
    /// The session is so short that its client must try another server early.
    ShortSession,
    /// The session could soon expire elsewhere.
    Lease,
    /// The tree was replaced or cut back.
    NewTree,
    /// The disk is full.
    DiskFull,
    /// Too much output was withheld.
    TooMuchOutput,
    /// The handshake was unfinished.
    Handshake,
    /// The session has a newer connection, or the next leader cannot rule that out.
    Moved,
    /// The session has ended, or the next leader knows another timeout for it.
    Ended,
    /// A write is not in the history, and cannot be forwarded again.
    UnknownOutcome,
    /// The client was offered ClickHouse Keeper's writes, and the next leader does not carry them out.
    KeeperWrites,
}

impl Loss {
    /// Returns whether a client has lost the connection of a live session, other than by design.
    #[must_use]
    pub const fn is_harmful(self) -> bool {
        !matches!(
            self,
            Self::JavaLeader | Self::Handshake | Self::Ended | Self::KeeperWrites
        )
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotHeld => "holdClientsMs is 0 here or on a leader, or a leader's disk is full",
            Self::JavaLeader => "the last or the next leader runs Java",
            Self::Stopping => "this server stops",
            Self::NotServing => "this server serves no such clients in its new role",
            Self::TimeOver => "no leader in time (holdClientsMs)",
            Self::ShortSession => "session too short to wait longer",
            Self::Lease => "session could soon expire elsewhere",
            Self::NewTree => "the tree was replaced or cut back",
            Self::DiskFull => "the disk is full",
            Self::TooMuchOutput => "too much output waited",
            Self::Handshake => "handshake unfinished",
            Self::Moved => "session may have moved",
            Self::Ended => "session ended or has another timeout",
            Self::UnknownOutcome => "a write cannot be forwarded again",
            Self::KeeperWrites => "the new leader lacks the Keeper writes that they were offered (keeper.enable)",
        })
    }
}

/// The outcome of one hold.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HoldReport {
    /// Number of connections that continue.
    pub kept: usize,
    /// Number of writes that were forwarded again.
    pub repeated_writes: usize,
    /// Number of closed connections for each reason.
    pub lost: BTreeMap<Loss, usize>,
}

impl HoldReport {
    pub(super) fn lose(&mut self, why: Loss, connections: usize) {
        if connections > 0 {
            *self.lost.entry(why).or_default() += connections;
        }
    }
}
