//! Tells clients that are locked out from clients that are ahead of this server for a moment.
//!
//! A server refuses a client that has seen a higher zxid than its own. This is normal when the client comes from a
//! member that is a little faster. But after older files were restored, the server does not catch up, and the client
//! tries for ever.

use parking_lot::Mutex;
use zebu_proto::{Millis, Zxid};

/// Clients are locked out if they are still refused after this many milliseconds.
const LASTING_MS: u64 = 2000;
/// Refusals are forgotten after this many milliseconds without one.
const FORGOTTEN_MS: u64 = 30_000;

/// The current series of refusals.
#[derive(Default)]
pub(crate) struct ClientsAhead(Mutex<Option<Series>>);

#[derive(Clone, Copy)]
struct Series {
    /// The lowest zxid that a refused client has seen. The series ends when the server reaches it.
    seen: Zxid,
    first: Millis,
    last: Millis,
}

impl Series {
    fn continues(&self, own: Zxid, now: Millis) -> bool {
        self.seen > own && now.since(self.last) < FORGOTTEN_MS
    }
}

impl ClientsAhead {
    /// Records that a client is refused because it has `seen` more than the server's `own` zxid.
    pub(crate) fn refused(&self, seen: Zxid, now: Millis, own: Zxid) {
        let mut series = self.0.lock();
        let earlier = series.filter(|series| series.continues(own, now));
        *series = Some(Series {
            seen: earlier.map_or(seen, |earlier| earlier.seen.min(seen)),
            first: earlier.map_or(now, |earlier| earlier.first),
            last: now,
        });
    }

    /// Returns the zxid that clients have seen, if they are locked out of a server that is at `own`.
    pub(crate) fn lasting(&self, own: Zxid, now: Millis) -> Option<Zxid> {
        let series = self.0.lock().filter(|series| series.continues(own, now))?;
        (series.last.since(series.first) >= LASTING_MS).then_some(series.seen)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_are_locked_out_until_they_give_up_or_the_server_catches_up() {
        let ahead = ClientsAhead::default();
        ahead.refused(Zxid(9), Millis(0), Zxid(5));
        assert_eq!(ahead.lasting(Zxid(5), Millis(3000)), None);
        ahead.refused(Zxid(9), Millis(3000), Zxid(5));
        assert_eq!(ahead.lasting(Zxid(5), Millis(3000)), Some(Zxid(9)));
        assert_eq!(ahead.lasting(Zxid(9), Millis(3000)), None);
        assert_eq!(ahead.lasting(Zxid(5), Millis(3000 + FORGOTTEN_MS)), None);
    }

    #[test]
    fn follower_that_is_always_a_little_late_locks_nobody_out() {
        let ahead = ClientsAhead::default();
        for second in 0..10_u32 {
            let (own, now) = (Zxid(i64::from(second) * 100), Millis(u64::from(second) * 1000));
            ahead.refused(Zxid(own.0 + 1), now, own);
            assert_eq!(ahead.lasting(own, now), None);
        }
    }
}
