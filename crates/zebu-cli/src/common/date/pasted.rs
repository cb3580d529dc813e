//! Reads the times that other programs print. Whatever has none of the known formats is refused.

use jiff::ZonedDateTime;
use jiff::civil::DateTime;
use jiff::fmt::strtime;
use jiff::tz::TimeZone;

use super::named_zone;

/// The formats without their zones. A weekday must fit the date.
const FORMATS: [&str; 16] = [
    // `date`, in English locales and with `-R`. Java prints the first too.
    "%a %b %d %T %Y",
    "%a %b %d %I:%M:%S %p %Y",
    "%a %d %b %T %Y",
    "%a %d %b %Y %T",
    "%a %d %b %Y %I:%M:%S %p",
    "%A %d %B %Y %I:%M:%S %p",
    "%a, %d %b %Y %T",
    // systemd. The journal leaves the year out.
    "%a %F %T%.f",
    "%b %d %T%.f",
    // Kibana.
    "%b %d, %Y @ %T%.f",
    // `zebu inspect`, `zebu purge` and Java's tools, whatever the locale.
    "%m/%d/%y, %I:%M:%S %p",
    "%b %d, %Y, %I:%M:%S %p",
    // Programs in Go, and ClickHouse.
    "%F %T%.f",
    "%F %R",
    "%Y/%m/%d %T%.f",
    "%Y.%m.%d %T%.f",
];

/// Removes what surrounds a time in a log line or in JSON, and the age that `systemctl status` adds.
pub(super) fn unwrapped(text: &str) -> &str {
    let text = text
        .split_once("; ")
        .filter(|(_, age)| age.trim_end().ends_with(" ago"))
        .map_or(text, |(time, _)| time);
    let text = text.trim().trim_end_matches([',', ';']);
    let text = ["ts=", "time=", "since "]
        .iter()
        .find_map(|key| text.strip_prefix(key))
        .unwrap_or(text);
    let inner = |(open, close)| text.strip_prefix(open)?.strip_suffix(close);
    [('[', ']'), ('"', '"'), ('\'', '\'')]
        .into_iter()
        .find_map(inner)
        .unwrap_or(text)
}

/// Returns `None` if the words are no time.
///
/// # Errors
/// If the zone is unknown.
pub(super) fn read(words: &[&str], now: &ZonedDateTime) -> Result<Option<(DateTime, TimeZone)>, String> {
    let is_zone = |word: &&str| {
        word.starts_with(['+', '-'])
            || word.bytes().all(|byte| byte.is_ascii_uppercase()) && !["AM", "PM"].contains(word)
    };
    // Go prints an offset, and then its name.
    let (zones, rest): (Vec<&str>, Vec<&str>) = words.iter().copied().partition(is_zone);
    let Some(civil) = FORMATS
        .iter()
        .find_map(|format| in_format(format, &rest.join(" "), now))
    else {
        return Ok(None);
    };
    let zone = match zones[..] {
        [] => Some(now.time_zone().clone()),
        [name] => named_zone(name, civil, now),
        [offset, _] if offset.starts_with(['+', '-']) => named_zone(offset, civil, now),
        _ => None,
    };
    let unknown = || {
        format!(
            "the time zone {} is unknown here, or has several meanings; give an offset such as +01:00",
            zones.join(" ")
        )
    };
    Ok(Some((civil, zone.ok_or_else(unknown)?)))
}

/// Without a year, it is the last such day up to tomorrow, on which other time zones may already be.
fn in_format(format: &str, text: &str, now: &ZonedDateTime) -> Option<DateTime> {
    let mut fields = strtime::parse(format, text).ok()?;
    if let Some(year) = fields.year() {
        // `%Y` would take the 26 of `26/01/31` for a year of antiquity.
        return fields.to_datetime().ok().filter(|_| year >= 1970);
    }
    let latest = now.date().tomorrow().ok()?;
    [latest.year(), latest.year() - 1].into_iter().find_map(|year| {
        fields.set_year(Some(year)).ok()?;
        fields.to_datetime().ok().filter(|time| time.date() <= latest)
    })
}
