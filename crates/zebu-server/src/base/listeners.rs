//! Opens listening sockets, and normalizes peer addresses.

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, TcpListener};

use socket2::{Domain, Protocol, Socket, Type};
use zebu_config::Listen;

use crate::base::start_error::StartError;

/// Opens a port. Without a host, it is open at all addresses.
///
/// # Errors
/// If the address is already in use or does not belong to this machine.
pub fn bind(listen: Listen, backlog: Option<u32>) -> Result<TcpListener, StartError> {
    let any = SocketAddr::from((Ipv6Addr::UNSPECIFIED, listen.port));
    match listen.host {
        Some(host) => bind_to(SocketAddr::from((host, listen.port)), backlog),
        // Listen on IPv6 and IPv4 with one socket, or only on IPv4 if the machine has no IPv6.
        None => bind_to(any, backlog).or_else(|error| {
            let StartError::Bind { source, .. } = &error else {
                return Err(error);
            };
            if source.kind() == ErrorKind::AddrInUse {
                return Err(error);
            }
            bind_to(SocketAddr::from((IpAddr::from([0, 0, 0, 0]), listen.port)), backlog)
        }),
    }
}

fn bind_to(address: SocketAddr, backlog: Option<u32>) -> Result<TcpListener, StartError> {
    /// Length of the accept queue. Java's default is 50. A longer queue avoids refused connections when many clients
    /// reconnect at the same time.
    const BACKLOG: i32 = 1024;
    let listen = || {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
        if address.is_ipv6() {
            socket.set_only_v6(false)?;
        }
        socket.set_reuse_address(true)?;
        socket.bind(&address.into())?;
        socket.listen(
            backlog
                .and_then(|backlog| i32::try_from(backlog).ok())
                .unwrap_or(BACKLOG),
        )?;
        socket.set_nonblocking(true)?;
        Ok(TcpListener::from(socket))
    };
    listen().map_err(|source| StartError::Bind { address, source })
}

/// Returns a client's or server's address in canonical form. This is needed because an IPv6 socket reports `10.0.0.7`
/// as `::ffff:10.0.0.7`.
pub(crate) fn canonical(peer: SocketAddr) -> SocketAddr {
    match peer.ip().to_canonical() {
        address @ IpAddr::V4(_) => SocketAddr::new(address, peer.port()),
        IpAddr::V6(_) => peer,
    }
}
