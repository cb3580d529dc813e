//! Formats times the way Java ZooKeeper's tools do.

use jiff::Timestamp;
use jiff::tz::TimeZone;

/// `Mon Nov 23 15:47:47 UTC 2026`, as in the output of `stat`.
pub(crate) const WITH_WEEKDAY: &str = "%a %b %d %H:%M:%S %Z %Y";
/// `Nov 23, 2026, 3:47:47 PM`
pub(crate) const MEDIUM: &str = "%b %-d, %Y, %-I:%M:%S %p";
/// `11/23/26, 3:47:47 PM UTC`
pub(crate) const SHORT: &str = "%-m/%-d/%y, %-I:%M:%S %p %Z";

/// Formats a time given in milliseconds since 1970. Servers and files may supply values that are not valid dates; these
/// are printed as raw milliseconds.
pub(crate) fn date(ms: i64, zone: &TimeZone, format: &str) -> String {
    Timestamp::from_millisecond(ms).map_or_else(
        |_| format!("{ms} ms"),
        |time| time.to_zoned_datetime(zone.clone()).strftime(format).to_string(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_match_java() {
        for (format, expected) in [
            (WITH_WEEKDAY, "Mon Nov 23 15:47:47 UTC 2026"),
            (MEDIUM, "Nov 23, 2026, 3:47:47 PM"),
            (SHORT, "11/23/26, 3:47:47 PM UTC"),
        ] {
            assert_eq!(date(1_795_448_867_000, &TimeZone::UTC, format), expected);
        }
        assert_eq!(date(i64::MAX, &TimeZone::UTC, SHORT), format!("{} ms", i64::MAX));
    }
}
