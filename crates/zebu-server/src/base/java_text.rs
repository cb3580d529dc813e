//! Formats numbers, addresses and dates as Java does.

use std::fmt::{self, Display, Formatter};
use std::net::{IpAddr, SocketAddr};

use jiff::Timestamp;
use zebu_proto::WallMillis;

/// The version string that the server reports. It starts with the compatible ZooKeeper release, so that clients can
/// parse it, and ends with zebu's own version.
const VERSION: &str = concat!("3.9.7-zebu-", env!("CARGO_PKG_VERSION"));
/// The build date, in seconds since 1970-01-01. The build script takes it from `SOURCE_DATE_EPOCH`, the date of the
/// current commit, or the current time, in that order of preference.
const SOURCE_SECONDS: &str = env!("ZEBU_SOURCE_SECONDS");

/// Returns the version and build date as shown to clients and monitoring tools: `3.9.7-zebu-0.1.0, built on 2026-02-11
/// 20:18 UTC`. Setting `ZEBU_BUILT_ON` at build time overrides the date.
#[must_use]
pub fn version() -> String {
    let built_on = option_env!("ZEBU_BUILT_ON")
        .map_or_else(|| built_on(SOURCE_SECONDS.parse().unwrap_or_default()), str::to_owned);
    format!("{VERSION}, built on {built_on}")
}

/// Formats a date and time to the minute, like Java ZooKeeper's build date.
fn built_on(seconds: i64) -> String {
    let time = Timestamp::from_second(seconds).unwrap_or_default();
    time.strftime("%Y-%m-%d %H:%M UTC").to_string()
}

/// Text from a client, with control characters and line breaks written as in Java source: a TAB is `\u0009`. Such text
/// cannot forge lines or fields, or control a terminal.
pub(crate) struct Escaped<'a>(pub(crate) &'a str);

impl Display for Escaped<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let mut written = 0;
        for (at, c) in self.0.char_indices() {
            if c.is_control() || matches!(c, '\u{2028}' | '\u{2029}') {
                write!(f, "{}\\u{:04x}", &self.0[written..at], u32::from(c))?;
                written = at + c.len_utf8();
            }
        }
        f.write_str(&self.0[written..])
    }
}

/// A number, formatted like a Java `double` rounded to four decimal places: `0.0`, `2.015`.
///
/// Source: `AvgMinMaxCounter.getAvg`.
pub(crate) struct Decimal(pub(crate) f64);

impl Display for Decimal {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let rounded = (self.0 * 10_000.0).round() / 10_000.0;
        write!(f, "{rounded:?}")
    }
}

/// An IP address in Java's format, which spells out all eight IPv6 groups: `127.0.0.1`, `0:0:0:0:0:0:0:1`. The `ip`
/// authentication scheme uses this string as the client's id.
///
/// Source: `InetAddress.getHostAddress`, `IPAuthenticationProvider`.
pub(crate) struct Host(pub(crate) IpAddr);

impl Display for Host {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.0.to_canonical() {
            IpAddr::V4(ip) => ip.fmt(f),
            IpAddr::V6(ip) => {
                let [first, rest @ ..] = ip.segments();
                write!(f, "{first:x}")?;
                rest.iter().try_for_each(|segment| write!(f, ":{segment:x}"))
            }
        }
    }
}

/// A socket address in Java's format: `/127.0.0.1:2181`, `/[0:0:0:0:0:0:0:1]:2181`.
pub(crate) struct Address(pub(crate) SocketAddr);

impl Display for Address {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (host, port) = (Host(self.0.ip()), self.0.port());
        match self.0.ip().to_canonical() {
            IpAddr::V4(_) => write!(f, "/{host}:{port}"),
            IpAddr::V6(_) => write!(f, "/[{host}]:{port}"),
        }
    }
}

/// A UTC timestamp in `java.util.Date` format: `Mon Nov 23 15:48:06 UTC 2026`.
pub(crate) struct Date(pub(crate) WallMillis);

impl Display for Date {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let time = Timestamp::from_millisecond(self.0.0).unwrap_or_default();
        time.strftime("%a %b %d %H:%M:%S UTC %Y").fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decimals_have_javas_format() {
        for (number, text) in [
            (0.0, "0.0"),
            (1.0, "1.0"),
            (2.015, "2.015"),
            (66.0 / 13.0, "5.0769"),
            (0.000_04, "0.0"),
            (1234.5678, "1234.5678"),
        ] {
            assert_eq!(Decimal(number).to_string(), text);
        }
    }

    #[test]
    fn addresses_have_javas_format() {
        for (address, text) in [
            ("127.0.0.1:50676", "/127.0.0.1:50676"),
            ("[::ffff:10.0.0.7]:1", "/10.0.0.7:1"),
            ("[::1]:2181", "/[0:0:0:0:0:0:0:1]:2181"),
            ("[2001:db8::a:b]:2181", "/[2001:db8:0:0:0:0:a:b]:2181"),
        ] {
            assert_eq!(Address(address.parse().unwrap()).to_string(), text);
        }
    }

    #[test]
    fn build_date_has_the_format_that_clients_parse() {
        assert_eq!(built_on(1_770_841_139), "2026-02-11 20:18 UTC");
        assert_eq!(built_on(0), "1970-01-01 00:00 UTC");
        let version = version();
        let (_, date) = version.split_once(", built on ").unwrap();
        assert!(date.ends_with(" UTC") && date > "2026", "{date}");
    }

    #[test]
    fn dates_have_javas_format() {
        for (ms, text) in [
            (0, "Thu Jan 01 00:00:00 UTC 1970"),
            (1_795_448_886_999, "Mon Nov 23 15:48:06 UTC 2026"),
            (1_709_210_096_000, "Thu Feb 29 12:34:56 UTC 2024"),
            (951_782_400_000, "Tue Feb 29 00:00:00 UTC 2000"),
            (946_684_799_000, "Fri Dec 31 23:59:59 UTC 1999"),
            (4_107_542_400_000, "Mon Mar 01 00:00:00 UTC 2100"),
        ] {
            assert_eq!(Date(WallMillis(ms)).to_string(), text);
        }
    }
}
