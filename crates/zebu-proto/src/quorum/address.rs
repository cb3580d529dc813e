//! Host and port pairs, in the text format that servers exchange.

use alloc::borrow::ToOwned;
use alloc::string::{String, ToString};
use core::fmt;
use core::net::{IpAddr, Ipv6Addr};

/// An unresolved host and a port. Formatted as in Java ZooKeeper: IPv6 addresses are bracketed, with all eight groups
/// written out.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HostPort {
    /// A host name or an IP address, without brackets. [`HostPort::new`] shortens IPv6 addresses, so that equal
    /// addresses compare equal as strings.
    pub host: String,
    /// The port.
    pub port: u16,
}

impl HostPort {
    /// Creates a host-port pair, canonicalizing the host.
    #[must_use]
    pub fn new(host: &str, port: u16) -> Self {
        Self {
            host: canonical_host(host),
            port,
        }
    }

    /// Parses `host:port`. A host with colons must be in brackets.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (host, rest) = split_host(text)?;
        Some(Self::new(host, port(rest)?))
    }

    /// Whether the host is a wildcard address (`0.0.0.0` or `::`), which cannot be connected to.
    #[must_use]
    pub fn is_wildcard(&self) -> bool {
        self.host
            .parse::<IpAddr>()
            .is_ok_and(|address| address.is_unspecified())
    }

    /// Whether the host is a loopback address or `localhost`. Such a host refers to whichever machine uses it, so it
    /// means something different to each server.
    #[must_use]
    pub fn is_loopback(&self) -> bool {
        let is_name = self.host.eq_ignore_ascii_case("localhost");
        is_name || self.host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
    }

    /// Returns whether both pairs denote the same endpoint, without a DNS lookup. `localhost` matches both `127.0.0.1`
    /// and `::1`.
    #[must_use]
    pub fn is_same_place(&self, other: &Self) -> bool {
        let is_named = |name: &Self, address: &Self| {
            name.host.eq_ignore_ascii_case("localhost") && ["127.0.0.1", "::1"].contains(&address.host.as_str())
        };
        self == other || (self.port == other.port && (is_named(self, other) || is_named(other, self)))
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", JavaHost(&self.host), self.port)
    }
}

/// Returns the canonical form of a host. IP addresses use the standard library's formatting, and IPv4-mapped IPv6
/// addresses become plain IPv4.
pub(super) fn canonical_host(host: &str) -> String {
    match split_scope(host) {
        Some((address, scope)) => match (address.to_ipv4_mapped(), scope) {
            (Some(address), "") => address.to_string(),
            _ => address.to_string() + scope,
        },
        None => host.to_owned(),
    }
}

/// Splits a host into an IPv6 address and its scope. The scope includes the percent sign.
fn split_scope(host: &str) -> Option<(Ipv6Addr, &str)> {
    let (address, scope) = host.split_at(host.find('%').unwrap_or(host.len()));
    Some((address.parse().ok()?, scope))
}

/// Formats the host part of `host:port` the way Java does.
///
/// Source: `QuorumServer.delimitedHostString`, `NetUtils.formatInetAddr`, `Inet6Address.getHostAddress`.
pub(super) struct JavaHost<'a>(pub(super) &'a str);

impl fmt::Display for JavaHost<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.0.contains(':') {
            return f.write_str(self.0);
        }
        let Some((address, scope)) = split_scope(self.0) else {
            return write!(f, "[{}]", self.0);
        };
        let [a, b, c, d, e, g, h, i] = address.segments();
        write!(f, "[{a:x}:{b:x}:{c:x}:{d:x}:{e:x}:{g:x}:{h:x}:{i:x}{scope}]")
    }
}

/// Splits a string at the colon after the host. Returns the host, without brackets, and the part after the colon.
pub(super) fn split_host(text: &str) -> Option<(&str, &str)> {
    let (host, rest) = match text.strip_prefix('[') {
        Some(bracketed) => bracketed.split_once("]:")?,
        None => text.split_once(':')?,
    };
    let stands_for_itself = |c: char| !c.is_control() && !c.is_whitespace() && !FOREIGN.contains(&c);
    (!host.is_empty() && host.chars().all(stands_for_itself)).then_some((host, rest))
}

/// Characters that are rejected in host names because they have a special meaning in the configuration syntax:
/// brackets, separators and the backslash. Java ZooKeeper accepts them, but then fails to resolve the host.
const FOREIGN: [char; 5] = ['[', ']', '|', ';', '\\'];

/// Parses a port number, which may have a sign.
pub(super) fn port(text: &str) -> Option<u16> {
    text.parse::<i64>().ok().and_then(|port| u16::try_from(port).ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, host: &str, printed: &str) {
        let address = HostPort::parse(text).unwrap();
        assert_eq!(address.host, host);
        assert_eq!(address.to_string(), printed);
        assert_eq!(HostPort::parse(printed).unwrap(), address);
    }

    #[test]
    fn an_address_is_normalized_and_printed_in_java_format() {
        check("zk1:2888", "zk1", "zk1:2888");
        check("127.0.0.1:1", "127.0.0.1", "127.0.0.1:1");
        check("[::1]:2181", "::1", "[0:0:0:0:0:0:0:1]:2181");
        check("[0:0:0:0:0:0:0:1]:2181", "::1", "[0:0:0:0:0:0:0:1]:2181");
        check("[2001:DB8::1]:2", "2001:db8::1", "[2001:db8:0:0:0:0:0:1]:2");
        check("[::ffff:10.0.0.1]:2", "10.0.0.1", "10.0.0.1:2");
        check("[fe80::1%lo]:2", "fe80::1%lo", "[fe80:0:0:0:0:0:0:1%lo]:2");
        check("[a:b]:2", "a:b", "[a:b]:2");
    }

    #[test]
    fn localhost_matches_by_name_and_by_address() {
        let is_same = |one, other| {
            HostPort::parse(one)
                .unwrap()
                .is_same_place(&HostPort::parse(other).unwrap())
        };
        assert!(is_same("localhost:1", "127.0.0.1:1"));
        assert!(is_same("[::1]:1", "localhost:1"));
        assert!(is_same("zk1:1", "zk1:1"));
        assert!(!is_same("localhost:1", "127.0.0.1:2"));
        assert!(!is_same("localhost:1", "127.0.0.2:1"));
        assert!(!is_same("zk1:1", "10.0.0.1:1"));
    }

    #[test]
    fn invalid_addresses_are_refused() {
        for text in [
            "",
            "zk1",
            "zk1:",
            ":1",
            "zk1:a",
            "zk1:65536",
            "zk1:-1",
            "[::1:1",
            "[::1]1",
            "[]:1",
            "::1:2:3",
        ] {
            assert_eq!(HostPort::parse(text), None, "{text}");
        }
    }

    #[test]
    fn wildcards_are_recognized_in_ipv4_and_ipv6() {
        for (text, wildcard) in [
            ("0.0.0.0:1", true),
            ("[::]:1", true),
            ("[::1]:1", false),
            ("zk1:1", false),
        ] {
            assert_eq!(HostPort::parse(text).unwrap().is_wildcard(), wildcard, "{text}");
        }
    }
}
