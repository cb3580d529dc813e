//! Resolves the host names in settings.

use std::net::{IpAddr, Ipv4Addr, ToSocketAddrs};

/// Resolves a host name, or an IPv6 address in brackets, to the address to listen on. An empty name means the loopback
/// address.
///
/// Source: `InetAddress.getByName`.
pub fn resolve(host: &str) -> std::io::Result<IpAddr> {
    if host.is_empty() {
        return Ok(Ipv4Addr::LOCALHOST.into());
    }
    let bare = host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'))
        .unwrap_or(host);
    let addresses: Vec<_> = (bare, 0).to_socket_addrs()?.map(|address| address.ip()).collect();
    preferred(&addresses).ok_or_else(|| std::io::ErrorKind::NotFound.into())
}

/// Returns whether `host` has the form of a name, so that DNS may have an address for it one day.
#[must_use]
pub fn is_host_name(host: &str) -> bool {
    let name = host.strip_suffix('.').unwrap_or(host);
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    let is_label = |label: &str| (1..=63).contains(&label.len()) && label.bytes().all(is_allowed);
    let is_numeric = name.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    name.len() <= 253 && name.split('.').all(is_label) && !is_numeric
}

/// Picks one of a host's addresses: the first IPv4 address, as in Java, or else the first address.
pub fn preferred(addresses: &[IpAddr]) -> Option<IpAddr> {
    let four = addresses.iter().find(|address| address.is_ipv4());
    four.or(addresses.first()).copied()
}
