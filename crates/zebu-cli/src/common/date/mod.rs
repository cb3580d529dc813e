//! Reads times as people write them, and formats them.

mod pasted;

use jiff::civil::{DateTime, Time};
use jiff::fmt::temporal::{DateTimeParser, Pieces};
use jiff::tz::{Offset, TimeZone};
use jiff::{Span, Timestamp, ZonedDateTime};
use zebu_proto::WallMillis;

/// Abbreviations that have one meaning in the time zone database, with their offsets in minutes.
const ABBREVIATIONS: [(&str, i32); 22] = [
    ("WET", 0),
    ("WEST", 60),
    ("BST", 60),
    ("CET", 60),
    ("CEST", 120),
    ("EET", 120),
    ("EEST", 180),
    ("MSK", 180),
    ("HKT", 480),
    ("JST", 540),
    ("KST", 540),
    ("AWST", 480),
    ("AEST", 600),
    ("AEDT", 660),
    ("NZST", 720),
    ("NZDT", 780),
    ("EST", -300),
    ("EDT", -240),
    ("MST", -420),
    ("MDT", -360),
    ("PDT", -420),
    ("HST", -600),
];

/// `Mon Nov 23 15:47:47 UTC 2026`, as in the output of `stat`.
pub(crate) const WITH_WEEKDAY: &str = "%a %b %d %H:%M:%S %Z %Y";
/// `Nov 23, 2026, 3:47:47 PM`
pub(crate) const MEDIUM: &str = "%b %-d, %Y, %-I:%M:%S %p";
/// `11/23/26, 3:47:47 PM UTC`
pub(crate) const SHORT: &str = "%-m/%-d/%y, %-I:%M:%S %p %Z";
/// `2026-01-31 14:05:00.123 +01:00`, which [`parse`] reads back.
pub(crate) const MOMENT: &str = "%F %T%.3f %:z";
/// `2026-01-31T14:05:00.123+01:00`
pub(crate) const RFC_3339: &str = "%FT%T%.3f%:z";

/// Formats a time given in milliseconds since 1970. Servers and files may supply values that are not valid dates; these
/// are printed as raw milliseconds.
pub(crate) fn date(ms: i64, zone: &TimeZone, format: &str) -> String {
    Timestamp::from_millisecond(ms).map_or_else(
        |_| format!("{ms} ms"),
        |time| time.to_zoned_datetime(zone.clone()).strftime(format).to_string(),
    )
}

/// Formats a time as [`MOMENT`].
pub(crate) fn moment(ms: i64, zone: &TimeZone) -> String {
    date(ms, zone, MOMENT)
}

/// Formats many times as [`date`] does, but works out the calendar only when the second changes.
pub(crate) struct Formatter {
    zone: TimeZone,
    /// Its only dot is that of `%.3f`.
    format: &'static str,
    /// The second of the last time, and the place of the milliseconds in `text`.
    last: Option<(i64, usize)>,
    text: String,
}

impl Formatter {
    /// `format` is [`MOMENT`] or [`RFC_3339`].
    pub(crate) const fn new(zone: TimeZone, format: &'static str) -> Self {
        Self {
            zone,
            format,
            last: None,
            text: String::new(),
        }
    }

    pub(crate) fn format(&mut self, ms: i64) -> &str {
        let second = ms.div_euclid(1000);
        match self.last {
            Some((last, at)) if last == second => {
                self.text
                    .replace_range(at..at + 3, &format!("{:03}", ms.rem_euclid(1000)));
            }
            _ => {
                self.text = date(ms, &self.zone, self.format);
                self.last = self.text.find('.').map(|dot| (second, dot + 1));
            }
        }
        &self.text
    }
}

/// Reads a time from the command line. Without a zone, it is this machine's local time.
pub(crate) fn parse(text: &str) -> Result<WallMillis, String> {
    parse_at(text, &ZonedDateTime::now()).map(|time| WallMillis(time.as_millisecond()))
}

fn parse_at(text: &str, now: &ZonedDateTime) -> Result<Timestamp, String> {
    let words: Vec<&str> = pasted::unwrapped(text).split_whitespace().collect();
    if let Some(time) = instant(&words.join(" ").to_lowercase(), now) {
        return Ok(time);
    }
    let (civil, zone) = match civil(&words, now) {
        Some(read) => read,
        None => pasted::read(&words, now)?.ok_or(
            "expected a time such as '2026-01-31 14:05', '2026-01-31 14:05:30 UTC', '2026-01-31T14:05:30+01:00', 'yesterday 14:05' or '10m ago'",
        )?,
    };
    // A machine without any zone runs on UTC, but a zone that was asked for must not silently become UTC.
    if zone.is_unknown() && std::env::var_os("TZ").is_some_and(|name| name != "UTC" && name != "Etc/UTC") {
        return Err("the time zone in TZ is unknown on this machine; add an offset such as +01:00".into());
    }
    let time = zone.to_ambiguous_timestamp(civil);
    if time.is_ambiguous() {
        let [earlier, later] =
            [time.earlier(), time.later()].map(|time| moment(time.unwrap_or_default().as_millisecond(), &zone));
        return Err(format!(
            "a change of the clocks skips or repeats this time, so it can mean '{earlier}' or '{later}'; add an offset"
        ));
    }
    time.unambiguous().map_err(|error| error.to_string())
}

/// Reads the spellings that need no zone: `now`, `10m ago`, and seconds, with or without a fraction, or
/// their thousandths, millionths or billionths since 1970.
fn instant(text: &str, now: &ZonedDateTime) -> Option<Timestamp> {
    if text.ends_with(" ago") {
        return Some(now.checked_add(text.parse::<Span>().ok()?).ok()?.timestamp());
    }
    let digits = text.strip_prefix('@').unwrap_or(text);
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let all = format!("{whole}{fraction}");
    let is_number = all.bytes().all(|byte| byte.is_ascii_digit());
    match (whole.len(), fraction.len()) {
        (10, 0..=9) | (13 | 16 | 19, 0) if is_number => {
            Timestamp::from_nanosecond(format!("{all:0<19}").parse().ok()?).ok()
        }
        _ => (text == "now").then(|| now.timestamp()),
    }
}

/// Reads a date, a time of day or both, with an optional zone.
fn civil(words: &[&str], now: &ZonedDateTime) -> Option<(DateTime, TimeZone)> {
    if let Some(civil) = without_zone(words, now) {
        return Some((civil, now.time_zone().clone()));
    }
    let (name, rest) = words.split_last()?;
    if let Some(civil) = without_zone(rest, now)
        && let Some(zone) = named_zone(name, civil, now)
    {
        // "Today" may be another day in that zone.
        return Some((without_zone(rest, &now.with_time_zone(zone.clone()))?, zone));
    }
    let text = words.join(" ");
    let pieces = Pieces::parse(&text).ok()?;
    let zone = pieces
        .to_numeric_offset()
        .map(TimeZone::fixed)
        .or_else(|| pieces.to_time_zone().ok()?)?;
    Some((pieces.date().to_datetime(pieces.time().unwrap_or_default()), zone))
}

fn without_zone(words: &[&str], now: &ZonedDateTime) -> Option<DateTime> {
    let (date, time) = match words {
        [day, time @ ..] if day.eq_ignore_ascii_case("today") => (now.date(), time),
        [day, time @ ..] if day.eq_ignore_ascii_case("yesterday") => (now.date().yesterday().ok()?, time),
        [time] if !time.contains('-') && time.contains(':') => (now.date(), words),
        _ => {
            let text = words.join(" ");
            let pieces = Pieces::parse(&text).ok()?;
            let has_zone = pieces.offset().is_some() || pieces.time_zone_annotation().is_some();
            return (!has_zone).then(|| pieces.date().to_datetime(pieces.time().unwrap_or_default()));
        }
    };
    let time = match time {
        [] => Time::midnight(),
        [time] => Time::strptime("%T%.f", time)
            .or_else(|_| Time::strptime("%R", time))
            .ok()?,
        _ => return None,
    };
    Some(date.to_datetime(time))
}

/// Finds a zone by its offset, its name in the database, the abbreviation that the local zone has at `civil`, or one
/// of [`ABBREVIATIONS`].
fn named_zone(name: &str, civil: DateTime, now: &ZonedDateTime) -> Option<TimeZone> {
    if ["UTC", "GMT", "Z"].iter().any(|utc| name.eq_ignore_ascii_case(utc)) {
        return Some(TimeZone::UTC);
    }
    // Other names are left out because they mislead: in POSIX, `UTC+1` is west of Greenwich.
    if name.starts_with(['+', '-']) || name.contains('/') {
        return DateTimeParser::new().parse_time_zone(name).ok();
    }
    let local = now.time_zone().to_ambiguous_timestamp(civil);
    let mut offsets = [local.earlier(), local.later()]
        .into_iter()
        .flatten()
        .map(|time| now.time_zone().to_offset_info(time));
    let offset = offsets
        .find(|info| info.abbreviation() == name)
        .map(|info| info.offset());
    let common = || {
        let (_, minutes) = ABBREVIATIONS.iter().find(|(known, _)| *known == name)?;
        Offset::from_seconds(minutes * 60).ok()
    };
    offset.or_else(common).map(TimeZone::fixed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formatter_gives_the_same_text_for_a_time_whatever_came_before() {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let clocks_change = "2026-03-29T01:00:00Z".parse::<Timestamp>().unwrap().as_millisecond();
        for format in [MOMENT, RFC_3339] {
            let mut formatter = Formatter::new(zone.clone(), format);
            for around in [0, clocks_change, i64::MAX - 2000] {
                for ms in [-1001, -1000, -999, -1, 0, 7, 999, 42, 1000].map(|step| around + step) {
                    assert_eq!(formatter.format(ms), date(ms, &zone, format));
                }
            }
        }
    }

    fn read(text: &str) -> Result<String, String> {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let now: Timestamp = "2026-01-31T13:15:00Z".parse().unwrap();
        parse_at(text, &now.to_zoned_datetime(zone)).map(|time| time.to_string())
    }

    #[test]
    fn usual_spellings_of_a_time_are_read() {
        for text in [
            "2026-01-31 14:05",
            " 2026-01-31\u{a0} 14:05:00\r",
            "2026-01-31T14:05",
            "2026/01/31 14:05:00",
            "2026-01-31 14:05:00,000",
            "2026-01-31T13:05:00Z",
            "2026-01-31t13:05:00z",
            "2026-01-31 15:05:00+02:00",
            "2026-01-31 8:05 -0500",
            "2026-01-31 13:05 UTC",
            "2026-01-31 14:05 CET",
            "Sat Jan 31 13:05:00 UTC 2026",
            "14:05",
            "13:05:00 utc",
            "Today 14:05",
            "10m ago",
            "10 Minutes ago",
            "9m 60s ago",
            "@1769864700",
            "1769864700000",
            &moment(1_769_864_700_000, &TimeZone::UTC),
        ] {
            assert_eq!(read(text).as_deref(), Ok("2026-01-31T13:05:00Z"), "{text}");
        }
        assert_eq!(read("yesterday 14:15"), read("1 day ago"));
        assert_eq!(read("2026-01-31").unwrap(), "2026-01-30T23:00:00Z");
        assert_eq!(read("2026-10-25 02:30 CEST").unwrap(), "2026-10-25T00:30:00Z");
    }

    #[test]
    fn times_that_programs_print_are_read() {
        for text in [
            // The console.
            "2026-01-31 18:35:07 +05:30",
            "2026-01-31 08:05:07 -05:00",
            "Jan 31, 2026, 2:05:07\u{202f}PM",
            // `inspect` and `stat`.
            "1/31/26, 1:05:07 PM UTC",
            "1/31/26, 2:05:07 PM CET",
            "Sat Jan 31 08:05:07 EST 2026",
            // `date` in the locales C, en_US, en_GB and en_CA, and with -R, -Ins and --rfc-3339.
            "Sat Jan 31 14:05:07 CET 2026",
            "Sat Jan 31 02:05:07 PM CET 2026",
            "Saturday 31 January 2026 02:05:07 PM CET",
            "Sat 31 Jan 14:05:07 CET 2026",
            "Sat 31 Jan 2026 01:05:07 PM UTC",
            "Sat Jan 31 10:05:07 -03 2026",
            "Sat, 31 Jan 2026 14:05:07 +0100",
            "2026-01-31T14:05:07,000000000+01:00",
            "2026-01-31 14:05:07.000000000+01:00",
            // Kafka and ClickHouse.
            "[2026-01-31 14:05:07,000]",
            "2026.01.31 14:05:07.000000",
            // systemd: the journal in its formats short, short-iso, short-full and short-unix, and `systemctl status`.
            "Jan 31 14:05:07",
            "2026-01-31T14:05:07+0100",
            "Sat 2026-01-31 14:05:07 CET",
            "1769864707.000000",
            "1769864707000000",
            "since Sat 2026-01-31 13:05:07 UTC; 9min ago",
            "9min 53s ago",
            // kubectl.
            "2026-01-31T13:05:07.000000000Z",
            // Kibana.
            "Jan 31, 2026 @ 14:05:07.000",
            // Alertmanager and Prometheus.
            "2026-01-31 13:05:07.000 +0000 UTC",
            "2026-01-31 21:05:07 +0800 CST",
            "ts=2026-01-31T13:05:07.000Z",
            "time=\"2026-01-31T13:05:07.000Z\"",
            "1769864707.000",
            "9m 53.000s ago",
        ] {
            assert_eq!(read(text).as_deref(), Ok("2026-01-31T13:05:07Z"), "{text}");
        }
        for (text, expected) in [
            ("1/2/26, 12:05:07 AM UTC", "2026-01-02T00:05:07Z"),
            ("Jan  2, 2026, 12:05:07 PM", "2026-01-02T11:05:07Z"),
            ("Mar  5 14:05:07", "2025-03-05T13:05:07Z"),
            ("Dec 31 23:59:59.25", "2025-12-31T22:59:59.25Z"),
            ("1769864707.25", "2026-01-31T13:05:07.25Z"),
        ] {
            assert_eq!(read(text).as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn unclear_times_are_refused() {
        for text in [
            "",
            "10m",
            "1405",
            "ago",
            "10 ago",
            "2026-02-30",
            "14:05+03:00",
            "14:05 UTC+1",
            "19000 years ago",
            "Jan 31 13:05 PM",
            "Jan 2026 14:05",
            "Jan 31 Feb 14:05",
            "31 sty 2026, 14:05:07",
            "Sat",
            "01/02/2026",
            "1/2/2026, 2:05:07 PM",
            "26/01/31 14:05:07",
            "Fri 2026-01-31 14:05:00",
        ] {
            assert!(read(text).is_err_and(|error| error.contains("10m ago")), "{text}");
        }
        for text in ["2026-10-25 02:30", "2026-03-29 02:30", "Sat Jan 31 14:05:07 CST 2026"] {
            assert!(read(text).unwrap_err().contains("an offset"), "{text}");
        }
    }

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
