//! The ends of a connection: how they are shown, and whether they are local.

use std::net::SocketAddr;

/// Formats a peer for an operator. A socket for both families reports an IPv4 peer with an IPv6 address.
pub(crate) fn address(peer: SocketAddr) -> String {
    SocketAddr::new(peer.ip().to_canonical(), peer.port()).to_string()
}

/// The two ends of an accepted connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ends {
    pub(crate) peer: SocketAddr,
    /// The address that the peer has dialed. `None` if the peer disconnected before the server could ask for it.
    pub(crate) own: Option<SocketAddr>,
}

impl Ends {
    /// Returns whether both ends are on loopback. The peer's address alone says too little: the sidecar of a service mesh
    /// hands on the requests of other pods from a loopback address, but dials the pod's own address.
    pub(crate) fn are_local(self) -> bool {
        let is_loopback = |end: SocketAddr| end.ip().to_canonical().is_loopback();
        is_loopback(self.peer) && self.own.is_some_and(is_loopback)
    }
}

impl From<&zebu_http::Request> for Ends {
    fn from(request: &zebu_http::Request) -> Self {
        Self {
            peer: request.peer,
            own: Some(request.local),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_is_local_only_with_both_ends_on_loopback() {
        for (peer, own, expected) in [
            ("127.0.0.1:1", "127.0.0.1:2", true),
            ("127.0.0.1:1", "127.0.1.1:2", true),
            ("[::1]:1", "[::1]:2", true),
            ("[::ffff:127.0.0.1]:1", "[::ffff:127.0.0.1]:2", true),
            ("127.0.0.6:1", "10.9.0.1:2", false),
            ("[::ffff:127.0.0.6]:1", "[::ffff:10.9.0.1]:2", false),
            ("10.9.0.2:1", "127.0.0.1:2", false),
            ("127.0.0.1:1", "gone", false),
        ] {
            let (peer, own) = (peer.parse().unwrap(), own.parse().ok());
            assert_eq!(Ends { peer, own }.are_local(), expected, "{peer} to {own:?}");
        }
    }
}
