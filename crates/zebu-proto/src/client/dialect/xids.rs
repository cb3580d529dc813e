//! Lets 32-bit xids stand for 64-bit ones. The log and the messages between servers have no room for more.

use alloc::collections::VecDeque;

use super::DialectError;

/// More unanswered requests than the limits on a connection's buffers allow. Only requests that the server drops without
/// a reply, such as those of a session that is ending, can add up to this number.
pub(super) const UNANSWERED_MAX: usize = 1 << 20;
/// An empty list keeps its memory up to this capacity.
const KEPT_MAX: usize = 128;

/// The xids of the unanswered requests, oldest first. The negative xids of pings, events and the like are not listed.
#[derive(Debug, Default)]
pub(super) struct Xids(VecDeque<i64>);

impl Xids {
    /// Returns the xid that the server sees, and remembers the client's until the reply.
    pub(super) fn shorten(&mut self, long: i64) -> Result<i32, DialectError> {
        if let Ok(special @ ..0) = i32::try_from(long) {
            return Ok(special);
        }
        if self.0.len() >= UNANSWERED_MAX {
            return Err(DialectError::Unanswered);
        }
        self.0.push_back(long);
        Ok(lower_bits(long))
    }

    /// Returns the client's xid for a reply. That is the oldest one, unless the reply to a login overtakes others.
    pub(super) fn lengthen(&mut self, short: i32) -> i64 {
        if short < 0 {
            return short.into();
        }
        let position = self.0.iter().position(|long| lower_bits(*long) == short);
        let long = position.and_then(|position| self.0.remove(position));
        if self.0.is_empty() {
            self.0.shrink_to(KEPT_MAX);
        }
        long.unwrap_or(short.into())
    }
}

/// Returns the lower 31 bits, so that a growing xid never becomes one of the special, negative ones.
const fn lower_bits(long: i64) -> i32 {
    (long & 0x7fff_ffff) as i32
}
