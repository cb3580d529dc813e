//! Detects connections to the election and quorum ports that do not come from ZooKeeper servers.
//!
//! Load balancers and monitoring systems probe these ports every few seconds, so probes are not logged. Errors caused
//! by servers or misconfigured clients are logged, at most once per hour each.

use std::net::IpAddr;
use std::time::Instant;

use crate::known_faults::KnownFaults;

const LOG_TARGET: &str = "zebu_server::ensemble::callers";

/// Maximum length of the command that a port probe sends, such as `ruok`.
const WORD_BYTES_MAX: usize = 4;
/// Number of leading bytes to inspect. If all of them are printable ASCII or line breaks, the sender is assumed to use
/// a text protocol such as HTTP.
const TEXT_BYTES: usize = 8;

/// The kind of program that opened a connection, judging by the first bytes it sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CallerKind {
    /// A monitoring system that only checks whether the port is open. It sends nothing, or a four-letter command.
    Probe,
    /// Sends text. Usually an HTTP client.
    Text,
    /// Starts a TLS handshake.
    Tls,
    /// Possibly a server.
    Unknown,
}

impl CallerKind {
    /// Classifies a caller by the first bytes that it sent.
    pub fn judge(sent: &[u8]) -> Self {
        let is_text = |bytes: &[u8]| bytes.iter().all(|byte| matches!(byte, b' '..=b'~' | b'\r' | b'\n'));
        match sent {
            word if word.trim_ascii_end().len() <= WORD_BYTES_MAX && is_text(word) => Self::Probe,
            // Eight printable bytes at the start indicate a text protocol such as HTTP. A ZooKeeper server's message
            // never starts that way.
            _ if is_text(sent.get(..TEXT_BYTES).unwrap_or(sent)) => Self::Text,
            // The first two bytes of a TLS handshake record: its type, and the major protocol version.
            [0x16, 0x03, ..] => Self::Tls,
            _ => Self::Unknown,
        }
    }
}

impl KnownFaults {
    /// Logs that a connection to `port` was rejected because the peer sent text (such as HTTP) or an unexpected TLS
    /// handshake. Port probes and recently logged errors are skipped.
    ///
    /// If the peer could be a real ZooKeeper server (`CallerKind::Unknown`), this method logs nothing and returns
    /// `true`. The calling code must then log the error itself.
    pub fn log(&self, port: &'static str, address: IpAddr, caller: CallerKind) -> bool {
        let (fault, is_server) = match caller {
            CallerKind::Probe => return false,
            CallerKind::Text => ("text", false),
            CallerKind::Tls => ("TLS", true),
            CallerKind::Unknown => return true,
        };
        if self.remember(address, fault, Instant::now()) {
            if is_server {
                tracing::warn!(target: LOG_TARGET, port, %address, "closed connections that begin with TLS, which this server does not accept between servers: from a member with sslQuorum=true, or a client that needs another port. portUnification=true accepts both TLS and plain text");
            } else {
                tracing::info!(target: LOG_TARGET, port, %address, "closed connections that send text: they are not from a ZooKeeper server, but from an HTTP check or a client that needs another port");
            }
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incoming_connections_are_classified_by_their_first_bytes() {
        let cases: [(&[u8], CallerKind); 12] = [
            (b"", CallerKind::Probe),
            (b"ruok", CallerKind::Probe),
            (b"ruok\r\n", CallerKind::Probe),
            (b"\n", CallerKind::Probe),
            (b"GET / HTTP/1.1\r\n\r\n", CallerKind::Text),
            (b"GET / HT", CallerKind::Text),
            (b"PROXY TCP4 \x00", CallerKind::Text),
            (&[0x16, 0x03, 0x01, 0x02, 0x00], CallerKind::Tls),
            // Traffic from a ZooKeeper server must be classified as `Unknown`. The next three cases are what a server
            // may send first: an initial message on the election port, a bare server id, or a FOLLOWERINFO packet.
            (&[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0, 0], CallerKind::Unknown),
            (&[0, 0, 0, 0, 0, 0, 0, 0x31], CallerKind::Unknown),
            (&[0, 0, 0, 11], CallerKind::Unknown),
            (&[0], CallerKind::Unknown),
        ];
        for (sent, caller) in cases {
            assert_eq!(CallerKind::judge(sent), caller, "{sent:?}");
        }
    }
}
