//! What zebu servers tell each other in the zxid of a ping, which has no other use.

use zebu_proto::{Millis, Zxid};

/// The zxid of the first beat. No transaction has a negative zxid.
const FIRST: i64 = -(1 << 62);
/// Enough for 34 years of running time.
const TIME_BITS: u32 = 40;
const NO_TIME: u64 = (1 << TIME_BITS) - 1;
/// The largest limit that a beat can carry, about 35 minutes.
const LIMIT_MS_MAX: u64 = (1 << 21) - 1;

/// The content of a ping between servers that have agreed to exchange beats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Beat {
    /// The sender's limit for silence; 0 if it has none, or none at the moment.
    pub(super) limit_ms: u64,
    /// A time on the learner's clock. The learner sends the time up to which it has reported the activity of its
    /// sessions, and gets back the time up to which that is confirmed.
    ///
    /// A beat without a time only announces the limit. It is not one of ZooKeeper's pings, and gets no answer.
    pub(super) time: Option<Millis>,
}

impl Beat {
    pub(super) fn encode(self) -> Zxid {
        let time = self.time.map_or(NO_TIME, |time| time.0.min(NO_TIME - 1));
        let bits = self.limit_ms.min(LIMIT_MS_MAX) << TIME_BITS | time;
        Zxid(FIRST.saturating_add_unsigned(bits))
    }

    pub(super) fn decode(zxid: Zxid) -> Option<Self> {
        let bits = u64::try_from(zxid.0.checked_sub(FIRST)?).ok()?;
        let (limit_ms, time) = (bits >> TIME_BITS, bits & NO_TIME);
        (limit_ms <= LIMIT_MS_MAX).then_some(Self {
            limit_ms,
            time: (time != NO_TIME).then_some(Millis(time)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn beats_cannot_be_taken_for_other_pings() {
        for limit_ms in [0, 2000, LIMIT_MS_MAX] {
            for time in [None, Some(Millis(0)), Some(Millis(NO_TIME - 1))] {
                let beat = Beat { limit_ms, time };
                assert_eq!(Beat::decode(beat.encode()), Some(beat));
            }
        }
        for zxid in [i64::MIN, FIRST - 1, FIRST / 2, -1, 0, 1 << 32, i64::MAX] {
            assert_eq!(Beat::decode(Zxid(zxid)), None);
        }
    }
}
