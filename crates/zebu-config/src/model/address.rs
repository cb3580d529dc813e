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

/// Picks one of a host's addresses: the first IPv4 address, as in Java, or else the first address.
pub fn preferred(addresses: &[IpAddr]) -> Option<IpAddr> {
    let four = addresses.iter().find(|address| address.is_ipv4());
    four.or(addresses.first()).copied()
}
