//! Opens the ports that other servers connect to.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::TcpListener;
use zebu_link::names::Place;

/// Length of the kernel's accept queue.
const BACKLOG: i32 = 128;

/// Result of opening a port.
pub(super) struct Opened {
    /// The listening sockets, each with the address that was requested.
    pub(super) listeners: Vec<(SocketAddr, TcpListener)>,
    /// One error for each host that failed. A host fails if its name does not resolve, if none of its addresses can be
    /// bound, or if any of them is already in use.
    pub(super) failures: Vec<io::Error>,
}

/// Listens on every address of the given hosts, except for those that are `already` bound. Must be called within a
/// Tokio runtime.
///
/// A host name may resolve to several IPv4 and IPv6 addresses. Other servers may use any of them, so all are bound. An
/// address that does not belong to this machine is ignored, provided that the name also resolves to one that does.
pub(super) fn open(places: &[Place], already: &[SocketAddr]) -> Opened {
    let mut opened = Opened {
        listeners: Vec::new(),
        failures: Vec::new(),
    };
    for (place, addresses) in places {
        let named = |error: &io::Error| io::Error::new(error.kind(), format!("{place}: {error}"));
        let addresses = match addresses {
            Ok(addresses) => addresses,
            Err(error) => {
                opened.failures.push(named(error));
                continue;
            }
        };
        let mut is_open = false;
        let mut failures = Vec::new();
        for address in addresses {
            let mut open = already.iter().chain(opened.listeners.iter().map(|(open, _)| open));
            if open.any(|open| covers(open, address)) {
                is_open = true;
                continue;
            }
            match bind(*address) {
                Ok(listener) => {
                    is_open = true;
                    opened.listeners.push((*address, listener));
                }
                Err(error) => failures.push(error),
            }
        }
        failures.retain(|error| !is_open || error.kind() == io::ErrorKind::AddrInUse);
        opened.failures.extend(failures.first().map(named));
    }
    opened
}

/// Returns whether a listener on `open` also accepts connections to `address`. The ports must be equal. The IP
/// addresses must be equal too, unless `open` listens on all interfaces.
pub(super) fn covers(open: &SocketAddr, address: &SocketAddr) -> bool {
    open.port() == address.port() && (open.ip() == address.ip() || open.ip().is_unspecified())
}

/// Opens a listening socket. For the unspecified address, the socket accepts both IPv4 and IPv6, or only IPv4 if the
/// machine does not support IPv6.
fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    if !address.ip().is_unspecified() {
        return bind_to(address);
    }
    bind_to((Ipv6Addr::UNSPECIFIED, address.port()).into()).or_else(|error| match error.kind() {
        io::ErrorKind::AddrInUse => Err(error),
        _ => bind_to((Ipv4Addr::UNSPECIFIED, address.port()).into()),
    })
}

fn bind_to(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    if address.is_ipv6() {
        socket.set_only_v6(!address.ip().is_unspecified())?;
    }
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    socket.set_nonblocking(true)?;
    TcpListener::from_std(socket.into())
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, TcpStream};

    use zebu_proto::quorum::HostPort;

    use super::*;

    const LOOPBACK: [IpAddr; 2] = [IpAddr::V6(Ipv6Addr::LOCALHOST), IpAddr::V4(Ipv4Addr::LOCALHOST)];

    /// Returns the loopback addresses of this machine.
    fn own() -> Vec<IpAddr> {
        let mut own = LOOPBACK.to_vec();
        own.retain(|ip| std::net::TcpListener::bind((*ip, 0)).is_ok());
        own
    }

    /// Returns a fake DNS result in which the host `zk1` resolves to `ips`. All the addresses use the same unused port.
    fn place(ips: &[IpAddr]) -> Place {
        let free = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = free.local_addr().unwrap().port();
        let addresses = ips.iter().map(|ip| SocketAddr::new(*ip, port)).collect();
        (HostPort::new("zk1", port), Ok(addresses))
    }

    #[tokio::test]
    async fn a_port_is_bound_on_every_local_address_of_its_host_name() {
        // The host name resolves to a duplicate address and to a non-local one, and neither may cause a failure.
        // `192.0.2.1` is never local, because it is reserved for documentation.
        let nobodys = IpAddr::from([192, 0, 2, 1]);
        let place = place(&[LOOPBACK[0], nobodys, LOOPBACK[1], LOOPBACK[1]]);
        let port = place.0.port;
        let opened = open(std::slice::from_ref(&place), &[]);
        assert!(opened.failures.is_empty(), "{:?}", opened.failures);
        for ip in own() {
            TcpStream::connect((ip, port)).unwrap();
        }
        let already: Vec<_> = opened.listeners.iter().map(|(address, _)| *address).collect();
        let again = open(std::slice::from_ref(&place), &already);
        assert!(again.listeners.is_empty() && again.failures.is_empty());
        let taken = open(&[place], &already[1..]);
        assert_eq!(taken.failures[0].kind(), io::ErrorKind::AddrInUse);
    }

    #[tokio::test]
    async fn a_wildcard_port_accepts_ipv4_and_ipv6() {
        let place = place(&[Ipv4Addr::UNSPECIFIED.into()]);
        let port = place.0.port;
        let opened = open(&[place], &[]);
        for ip in own() {
            TcpStream::connect((ip, port)).unwrap();
        }
        assert!(opened.failures.is_empty(), "{:?}", opened.failures);
    }

    #[tokio::test]
    async fn an_address_that_cannot_be_bound_is_reported() {
        let unknown = (HostPort::new("unknown", 1), Err(io::ErrorKind::NotFound.into()));
        let opened = open(&[unknown, place(&LOOPBACK)], &[]);
        assert!(!opened.listeners.is_empty());
        assert!(opened.failures[0].to_string().contains("unknown"));
    }
}
