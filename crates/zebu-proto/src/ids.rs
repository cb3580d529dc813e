//! Identifiers and quantities, each with its own type so that they cannot be confused.

use core::fmt;

/// A transaction id: the epoch in the high 32 bits, a counter in the low 32 bits. Compared as a signed 64-bit number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Zxid(pub i64);

impl Zxid {
    /// The zxid before any transaction has been applied.
    pub const ZERO: Self = Self(0);

    /// The first zxid of `epoch`, with counter 0. No transaction has this zxid.
    #[must_use]
    pub const fn epoch_start(epoch: Epoch) -> Self {
        Self((epoch.0 as i64) << 32)
    }

    /// The epoch (leader term) that this zxid belongs to.
    #[must_use]
    #[allow(clippy::cast_possible_truncation, reason = "the high half fits")]
    pub const fn epoch(self) -> Epoch {
        Epoch((self.0.cast_unsigned() >> 32) as u32)
    }

    /// The transaction's counter within its epoch.
    #[must_use]
    #[allow(clippy::cast_possible_truncation, reason = "the counter is the low half")]
    pub const fn counter(self) -> u32 {
        self.0.cast_unsigned() as u32
    }

    /// Returns the next zxid. Callers must start a new epoch before the counter overflows.
    ///
    /// # Panics
    /// If the counter is at its maximum. Carrying into the epoch bits would start a new epoch without an election,
    /// which would break the ordering of transactions.
    #[must_use]
    pub const fn next(self) -> Self {
        assert!(self.counter() < u32::MAX, "the zxid counter of this epoch is exhausted");
        Self(self.0 + 1)
    }
}

impl fmt::Display for Zxid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "0x{:x}", self.0)
    }
}

/// A leader's term number. Epochs are never reused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Epoch(pub u32);

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A server id, as stored in the `myid` file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Sid(pub i64);

impl fmt::Display for Sid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A session id. No session has the id 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId(pub i64);

impl SessionId {
    /// No session. Used for clients without a session, and for transactions that the server itself creates.
    pub const NONE: Self = Self(0);
}

impl fmt::Display for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "0x{:x}", self.0)
    }
}

/// A client's request id. Servers echo it in the reply without interpreting it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Xid(pub i32);

impl Xid {
    /// Xid used for watch notifications.
    pub const NOTIFICATION: Self = Self(-1);
    /// Xid used for every ping reply, regardless of the ping's own xid.
    pub const PING: Self = Self(-2);
}

/// A time on the server's monotonic clock, in milliseconds since an arbitrary origin. Also used for durations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Millis(pub u64);

impl Millis {
    /// Adds `ms` milliseconds. Saturates instead of overflowing.
    #[must_use]
    pub const fn plus(self, ms: u64) -> Self {
        Self(self.0.saturating_add(ms))
    }

    /// Milliseconds from `earlier` to this time; 0 if `earlier` is later.
    #[must_use]
    pub const fn since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

/// Wall-clock time in milliseconds since 1970-01-01 UTC, as in `ctime` and `mtime`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WallMillis(pub i64);
