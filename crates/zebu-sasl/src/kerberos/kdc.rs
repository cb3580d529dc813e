//! Sends requests to a KDC over UDP and TCP, with timeouts.

use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream, ToSocketAddrs as _, UdpSocket};
use std::time::Duration;

use super::config::Krb5Conf;
use super::error::KerberosError;
use super::message::{self, KdcRep, KrbError, kind};
use super::srv;

const PORT: u16 = 88;

/// Largest request that is tried over UDP first. Most networks carry datagrams of this size without fragmentation.
/// Larger requests are tried over TCP first. `udp_preference_limit` overrides this size.
const MAX_DATAGRAM: usize = 1400;

/// Maximum size of a KDC's reply. This is enough even for large tickets that list all of a user's groups.
const MAX_REPLY: u32 = 4 << 20;

/// Timeout for a UDP reply. A KDC normally answers within milliseconds. MIT's library uses the same timeout before
/// trying the next KDC.
const DATAGRAM_TIME: Duration = Duration::from_secs(1);
const CONNECT_TIME: Duration = Duration::from_secs(2);
const REPLY_TIME: Duration = Duration::from_secs(5);

/// `KRB_ERR_RESPONSE_TOO_BIG`: retry over TCP.
const TOO_BIG: i32 = 52;
/// `KDC_ERR_SVC_UNAVAILABLE`: the KDC is starting, stopping or has lost its database.
const UNAVAILABLE: i32 = 29;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Protocol {
    Udp,
    Tcp,
}

/// Sends a request to each of `realm`'s KDCs in turn until one replies.
///
/// Host names are resolved by the operating system, which applies its own timeouts.
pub(super) fn ask(config: &Krb5Conf, realm: &str, request: &[u8]) -> Result<Vec<u8>, KerberosError> {
    let kdcs = kdcs(config, realm)?;
    let protocols = if request.len() <= config.datagram_bytes_max().unwrap_or(MAX_DATAGRAM) {
        [Protocol::Udp, Protocol::Tcp]
    } else {
        [Protocol::Tcp, Protocol::Udp]
    };
    let mut tried = Vec::new();
    let mut addresses = Vec::new();
    for kdc in &kdcs {
        match resolve(kdc) {
            Ok(found) => addresses.extend(found),
            Err(error) => tried.push(format!("{kdc} ({error})")),
        }
    }
    for protocol in protocols {
        for address in &addresses {
            let reply = match protocol {
                Protocol::Udp => ask_by_udp(*address, request),
                Protocol::Tcp => ask_by_tcp(*address, request),
            };
            match reply.and_then(usable) {
                Ok(reply) => return Ok(reply),
                Err(error) => tried.push(
                    format!("{address} by {protocol:?} ({error})")
                        .replace("Udp", "UDP")
                        .replace("Tcp", "TCP"),
                ),
            }
        }
    }
    Err(KerberosError::NoKdc {
        realm: realm.to_owned(),
        tried: tried.join(", "),
    })
}

/// Returns a realm's KDCs from `krb5.conf`, falling back to DNS.
fn kdcs(config: &Krb5Conf, realm: &str) -> Result<Vec<String>, KerberosError> {
    let listed = config.kdcs(realm);
    if !listed.is_empty() {
        return Ok(listed.to_vec());
    }
    let dns = match config.looks_up_kdcs().then(|| srv::kdcs(realm)) {
        Some(Ok(found)) if !found.is_empty() => return Ok(found),
        Some(Ok(_)) => format!("DNS has no record _kerberos._udp.{realm}"),
        Some(Err(error)) => format!("the lookup in DNS failed ({error})"),
        None => "dns_lookup_kdc is false".to_owned(),
    };
    Err(KerberosError::UnknownRealm {
        realm: realm.to_owned(),
        config: config.path().to_owned(),
        dns,
    })
}

/// Resolves a KDC address, given as `host`, `host:port` or `[address]:port`.
fn resolve(kdc: &str) -> io::Result<Vec<SocketAddr>> {
    // Heimdal's files may name a protocol. Both are tried anyway.
    let kdc = kdc.trim_start_matches("tcp/").trim_start_matches("udp/");
    if kdc.contains('/') {
        return Err(io::Error::other("only UDP and TCP are supported"));
    }
    let is_address = kdc.parse::<Ipv6Addr>().is_ok();
    let (host, port) = match kdc.rsplit_once(':') {
        Some((host, port)) if !is_address && !kdc.ends_with(']') => (host, port.parse().map_err(io::Error::other)?),
        _ => (kdc, PORT),
    };
    let host = host.trim_start_matches('[').trim_end_matches(']');
    Ok((host, port).to_socket_addrs()?.collect())
}

pub(super) fn ask_by_udp(address: SocketAddr, request: &[u8]) -> io::Result<Vec<u8>> {
    let any = if address.is_ipv4() {
        SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0))
    } else {
        SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0))
    };
    let socket = UdpSocket::bind(any)?;
    socket.connect(address)?;
    socket.set_read_timeout(Some(DATAGRAM_TIME))?;
    socket.send(request)?;
    let mut reply = vec![0; usize::from(u16::MAX)];
    let length = socket.recv(&mut reply).map_err(|error| explain(error, DATAGRAM_TIME))?;
    reply.truncate(length);
    Ok(reply)
}

/// Sends a request over TCP, where each message has a four-byte length prefix.
fn ask_by_tcp(address: SocketAddr, request: &[u8]) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect_timeout(&address, CONNECT_TIME)?;
    stream.set_write_timeout(Some(REPLY_TIME))?;
    stream.set_read_timeout(Some(REPLY_TIME))?;
    let length = u32::try_from(request.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes(), request].concat())?;
    let mut length = [0; 4];
    stream
        .read_exact(&mut length)
        .map_err(|error| explain(error, REPLY_TIME))?;
    let length = u32::from_be_bytes(length);
    if length > MAX_REPLY {
        return Err(io::Error::other("the reply is longer than any ticket"));
    }
    let mut reply = Vec::new();
    stream
        .take(length.into())
        .read_to_end(&mut reply)
        .map_err(|error| explain(error, REPLY_TIME))?;
    if reply.len() as u64 != u64::from(length) {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(reply)
}

/// Replaces the operating system's misleading timeout message, "resource temporarily unavailable", with a clear one.
fn explain(error: io::Error, limit: Duration) -> io::Error {
    match error.kind() {
        io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => {
            io::Error::new(io::ErrorKind::TimedOut, format!("no reply within {limit:?}"))
        }
        _ => error,
    }
}

/// Returns the reply, or an error if another KDC or protocol may do better.
fn usable(reply: Vec<u8>) -> io::Result<Vec<u8>> {
    let has_ticket = |kind| message::decode::<KdcRep>(kind, &reply).is_ok();
    match message::decode::<KrbError>(kind::ERROR, &reply).map(|error| error.code) {
        Ok(TOO_BIG) => Err(io::Error::other("the reply needs TCP")),
        Ok(UNAVAILABLE) => Err(io::Error::other("the KDC reports that it is unavailable")),
        Err(_) if !has_ticket(kind::AS_REP) && !has_ticket(kind::TGS_REP) => {
            Err(io::Error::other("the reply is not a valid Kerberos message"))
        }
        Ok(_) | Err(_) => Ok(reply),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kdc_is_written_with_or_without_port() {
        for (kdc, address) in [
            ("127.0.0.1", "127.0.0.1:88"),
            ("127.0.0.1:750", "127.0.0.1:750"),
            ("::1", "[::1]:88"),
            ("[::1]", "[::1]:88"),
            ("[::1]:750", "[::1]:750"),
        ] {
            assert_eq!(resolve(kdc).unwrap(), [address.parse().unwrap()], "{kdc}");
        }
        assert!(resolve("https://kdc.example.com/KdcProxy").is_err());
        assert!(resolve("127.0.0.1:many").is_err());
    }

    #[test]
    fn error_names_every_kdc_that_was_tried() {
        // Get an unused port by binding a listener and closing it immediately.
        let address = std::net::TcpListener::bind("127.0.0.1:0")
            .unwrap()
            .local_addr()
            .unwrap();
        let text = format!("[realms]\nHOME = {{\nkdc = {address}\nkdc = ftp://kdc\n}}\n");
        let config = Krb5Conf::parse("krb5.conf".as_ref(), &text).unwrap();
        let error = ask(&config, "HOME", b"request").unwrap_err().to_string();
        for part in [
            "HOME",
            &format!("{address} by UDP"),
            &format!("{address} by TCP"),
            "ftp://kdc",
        ] {
            assert!(error.contains(part), "{error}");
        }
        let error = ask(&config, "OTHER", b"request").unwrap_err().to_string();
        assert_eq!(
            error,
            "krb5.conf: names no KDC of the realm OTHER, and dns_lookup_kdc is false: add kdc = HOST to its block in [realms]"
        );
    }
}
