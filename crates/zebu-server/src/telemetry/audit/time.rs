//! The timestamp at the start of each audit log line.

use std::io::Write;

use jiff::Timestamp;
use jiff::tz::TimeZone;
use zebu_proto::WallMillis;

/// Length of a formatted timestamp such as `2026-12-20 06:02:26,140`.
pub(super) const TIME_BYTES: usize = 23;

/// A formatted timestamp. Cached because most lines have the same timestamp as the previous line.
pub(super) struct TimeText {
    zone: TimeZone,
    at: WallMillis,
    text: [u8; TIME_BYTES],
}

impl TimeText {
    pub(super) const fn new(zone: TimeZone) -> Self {
        Self {
            zone,
            at: WallMillis(i64::MIN),
            text: [b' '; TIME_BYTES],
        }
    }

    pub(super) fn set(&mut self, at: WallMillis) {
        if at == self.at {
            return;
        }
        self.at = at;
        let time = self
            .zone
            .to_datetime(Timestamp::from_millisecond(at.0).unwrap_or_default());
        // Ignore the result: the text always fits in the buffer, because a `Timestamp` year has at most four digits.
        let _ = write!(&mut self.text[..], "{}", time.strftime("%Y-%m-%d %H:%M:%S,%3f"));
    }

    pub(super) const fn text(&self) -> &[u8; TIME_BYTES] {
        &self.text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_has_the_format_of_java() {
        let mut time = TimeText::new(TimeZone::UTC);
        time.set(WallMillis(1_797_746_546_140));
        assert_eq!(time.text(), b"2026-12-20 06:02:26,140");
        time.set(WallMillis(1_797_746_546_007));
        assert_eq!(time.text(), b"2026-12-20 06:02:26,007");
        time.set(WallMillis(i64::MAX));
        assert_eq!(time.text(), b"1970-01-01 00:00:00,000");
    }
}
