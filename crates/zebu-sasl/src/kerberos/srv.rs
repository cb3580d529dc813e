//! Looks up a realm's KDCs using DNS SRV records (RFC 4120, section 7.2.3.2).
//!
//! Active Directory provides these records for all domain controllers. Many `krb5.conf` files therefore do not list any
//! KDCs.

use std::fs;
use std::io::{self, Read as _, Write as _};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, PacketFlag, QCLASS, QTYPE, Question, RCODE, TYPE};

use super::kdc::ask_by_udp;
use crate::random;

/// The file that lists this machine's name servers.
const RESOLV_CONF: &str = "/etc/resolv.conf";
/// Maximum number of name servers to query, as in the C library.
const NAME_SERVERS_MAX: usize = 3;
const PORT: u16 = 53;
/// Timeout for each TCP operation in a DNS query. TCP is used only for replies too large for a datagram.
const TCP_TIME: Duration = Duration::from_secs(2);
/// Prefixes of the SRV record names under which DNS lists a realm's KDCs. Both the UDP and the TCP name are queried,
/// because some KDCs support only TCP.
const SERVICES: [&str; 2] = ["_kerberos._udp", "_kerberos._tcp"];

/// Returns a realm's KDCs as `host:port`, in the order they should be tried. The list is empty if DNS has no SRV
/// records for the realm.
///
/// # Errors
/// If no name server replies.
pub(super) fn kdcs(realm: &str) -> io::Result<Vec<String>> {
    let text = fs::read_to_string(RESOLV_CONF).unwrap_or_default();
    kdcs_from(&name_servers(&text), realm)
}

/// Returns the name servers in the `nameserver` lines of `resolv.conf`. If there are none, returns the loopback
/// address.
fn name_servers(text: &str) -> Vec<SocketAddr> {
    let words = text.lines().map(str::split_whitespace);
    let named = words.filter_map(|mut words| words.next().filter(|word| *word == "nameserver").and(words.next()));
    let mut servers: Vec<SocketAddr> = named
        .filter_map(|address| Some((address.parse::<IpAddr>().ok()?, PORT).into()))
        .take(NAME_SERVERS_MAX)
        .collect();
    if servers.is_empty() {
        servers.push((Ipv4Addr::LOCALHOST, PORT).into());
    }
    servers
}

fn kdcs_from(name_servers: &[SocketAddr], realm: &str) -> io::Result<Vec<String>> {
    let mut last_error = None;
    for service in SERVICES {
        for server in name_servers {
            match ask(*server, &format!("{service}.{realm}")) {
                Ok(kdcs) if kdcs.is_empty() => break,
                Ok(kdcs) => return Ok(kdcs),
                Err(error) => last_error = Some(io::Error::new(error.kind(), format!("{server}: {error}"))),
            }
        }
    }
    last_error.map_or(Ok(Vec::new()), Err)
}

/// Queries one name server for `name`'s SRV records.
fn ask(server: SocketAddr, name: &str) -> io::Result<Vec<String>> {
    let id = u16::from_be_bytes(random::key().map_err(io::Error::other)?);
    let mut query = Packet::new_query(id);
    query.set_flags(PacketFlag::RECURSION_DESIRED);
    let name = Name::new(name).map_err(io::Error::other)?;
    let (kind, class) = (QTYPE::TYPE(TYPE::SRV), QCLASS::CLASS(CLASS::IN));
    query.questions.push(Question::new(name, kind, class, false));
    let query = query.build_bytes_vec().map_err(io::Error::other)?;
    let mut reply = ask_by_udp(server, &query)?;
    if Packet::parse(&reply).is_ok_and(|reply| reply.has_flags(PacketFlag::TRUNCATION)) {
        reply = ask_by_tcp(server, &query)?;
    }
    let reply = Packet::parse(&reply).map_err(io::Error::other)?;
    if reply.id() != id || !reply.has_flags(PacketFlag::RESPONSE) {
        return Err(io::Error::other("the reply is for another query"));
    }
    match reply.rcode() {
        RCODE::NoError | RCODE::NameError => Ok(addresses(&reply)),
        code => Err(io::Error::other(format!("the name server refused the query: {code:?}"))),
    }
}

/// Returns `host:port` for each SRV record in a DNS reply. Records with lower priority numbers come first.
fn addresses(reply: &Packet<'_>) -> Vec<String> {
    let mut records: Vec<_> = reply
        .answers
        .iter()
        .filter_map(|record| match &record.rdata {
            RData::SRV(record) => Some(record),
            _ => None,
        })
        // A record with `.` as its host means that the realm does not offer this service.
        .filter(|record| record.target.is_valid_hostname())
        .collect();
    records.sort_by_key(|record| (record.priority, std::cmp::Reverse(record.weight)));
    records
        .iter()
        .map(|record| format!("{}:{}", record.target, record.port))
        .collect()
}

/// Sends a query over TCP, where each message has a two-byte length prefix.
fn ask_by_tcp(server: SocketAddr, query: &[u8]) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect_timeout(&server, TCP_TIME)?;
    stream.set_read_timeout(Some(TCP_TIME))?;
    stream.set_write_timeout(Some(TCP_TIME))?;
    let length = u16::try_from(query.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes(), query].concat())?;
    let mut length = [0; 2];
    stream.read_exact(&mut length)?;
    let mut reply = vec![0; usize::from(u16::from_be_bytes(length))];
    stream.read_exact(&mut reply)?;
    Ok(reply)
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, UdpSocket};
    use std::thread;

    use proptest::prelude::*;
    use simple_dns::ResourceRecord;
    use simple_dns::rdata::SRV;

    use super::*;

    /// SRV records for names that begin with `_kerberos._tcp`: priority, weight, port and host.
    type Records = &'static [(u16, u16, u16, &'static str)];

    /// Returns the reply to a query.
    fn reply(query: &[u8], records: Records, is_truncated: bool) -> Vec<u8> {
        let query = Packet::parse(query).unwrap();
        let name = query.questions[0].qname.clone();
        let mut reply = Packet::new_reply(query.id());
        if is_truncated {
            reply.set_flags(PacketFlag::TRUNCATION);
        } else if name.to_string().starts_with("_kerberos._tcp") {
            reply
                .answers
                .extend(records.iter().map(|(priority, weight, port, host)| {
                    let record = SRV {
                        priority: *priority,
                        weight: *weight,
                        port: *port,
                        target: Name::new_unchecked(host),
                    };
                    ResourceRecord::new(name.clone(), CLASS::IN, 60, RData::SRV(record))
                }));
        } else {
            *reply.rcode_mut() = RCODE::NameError;
        }
        reply.build_bytes_vec().unwrap()
    }

    /// Starts a test DNS server on the loopback address. If `only_tcp` is set, it marks its UDP replies as truncated
    /// and returns the records only over TCP.
    fn name_server(records: Records, only_tcp: bool) -> SocketAddr {
        let tcp = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = tcp.local_addr().unwrap();
        let udp = UdpSocket::bind(address).unwrap();
        thread::spawn(move || {
            let mut query = [0; 512];
            while let Ok((length, client)) = udp.recv_from(&mut query) {
                udp.send_to(&reply(&query[..length], records, only_tcp), client)
                    .unwrap();
            }
        });
        thread::spawn(move || {
            while let Ok((mut stream, _)) = tcp.accept() {
                let mut length = [0; 2];
                stream.read_exact(&mut length).unwrap();
                let mut query = vec![0; usize::from(u16::from_be_bytes(length))];
                stream.read_exact(&mut query).unwrap();
                let reply = reply(&query, records, false);
                let length = u16::try_from(reply.len()).unwrap().to_be_bytes();
                stream.write_all(&[&length[..], &reply].concat()).unwrap();
            }
        });
        address
    }

    const RECORDS: Records = &[
        (10, 0, 88, "dc3.example.com"),
        (0, 5, 88, "dc2.example.com"),
        (0, 50, 750, "dc1.example.com"),
        (0, 90, 88, "not a host"),
    ];

    #[test]
    fn kdcs_are_found_in_the_order_of_their_priority() {
        let expected = ["dc1.example.com:750", "dc2.example.com:88", "dc3.example.com:88"];
        for only_tcp in [false, true] {
            let server = name_server(RECORDS, only_tcp);
            assert_eq!(kdcs_from(&[server], "EXAMPLE.COM").unwrap(), expected);
        }
    }

    #[test]
    fn realm_without_records_has_no_kdc_and_an_unreachable_server_is_an_error() {
        let server = name_server(&[], false);
        assert!(kdcs_from(&[server], "EXAMPLE.COM").unwrap().is_empty());
        // Nothing listens on this port, because the socket is closed immediately.
        let closed = UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let error = kdcs_from(&[closed], "EXAMPLE.COM").unwrap_err().to_string();
        assert!(error.starts_with(&closed.to_string()), "{error}");
        let found = kdcs_from(&[closed, name_server(RECORDS, false)], "HOME");
        assert_eq!(found.unwrap().len(), 3);
    }

    #[test]
    fn name_servers_are_read_from_the_file() {
        let text =
            "# nameserver 10.0.0.9\nsearch example.com\nnameserver 10.0.0.1\n nameserver\tfd00::1 \nnameserver x\n";
        let expected: [SocketAddr; 2] = ["10.0.0.1:53".parse().unwrap(), "[fd00::1]:53".parse().unwrap()];
        assert_eq!(name_servers(text), expected);
        assert_eq!(name_servers(""), ["127.0.0.1:53".parse().unwrap()]);
    }

    proptest! {
        #![proptest_config(zebu_seeds::cases(1000))]

        #[test]
        fn any_reply_is_read_without_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            if let Ok(reply) = Packet::parse(&bytes) {
                addresses(&reply);
            }
        }
    }
}
