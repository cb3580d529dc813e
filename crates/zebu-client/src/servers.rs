//! Parses the connect string: `host:port,host:port/chroot`.

use std::fmt;
use std::io;
use std::net::{Ipv6Addr, SocketAddr, ToSocketAddrs};

use thiserror::Error;
use zebu_proto::path;

/// Default port, for servers given without one.
const DEFAULT_PORT: u16 = 2181;

/// A server's host and port, as given by the user. The host name is resolved on every connection attempt, in case the
/// server's address has changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server {
    host: String,
    port: u16,
}

impl Server {
    /// Creates a server from a host name or IP address. IPv6 addresses must not have brackets.
    pub fn new(host: &str, port: u16) -> Self {
        Self {
            host: host.to_owned(),
            port,
        }
    }

    /// Returns each of these servers once, in their order.
    pub fn distinct(servers: impl IntoIterator<Item = Self>) -> Vec<Self> {
        let mut distinct = Vec::new();
        for server in servers {
            if !distinct.contains(&server) {
                distinct.push(server);
            }
        }
        distinct
    }

    /// Returns the host name or IP address. IPv6 addresses have no brackets.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// Returns the server's port.
    pub const fn port(&self) -> u16 {
        self.port
    }

    /// Resolves the host name. Returns at least one address. `::1` comes last, because ACLs usually name `127.0.0.1`.
    ///
    /// # Errors
    /// If the name cannot be resolved.
    pub fn addresses(&self) -> io::Result<Vec<SocketAddr>> {
        let mut addresses: Vec<_> = (self.host.as_str(), self.port).to_socket_addrs()?.collect();
        addresses.sort_by_key(|address| address.ip() == Ipv6Addr::LOCALHOST);
        if addresses.is_empty() {
            return Err(io::Error::new(io::ErrorKind::NotFound, "the name has no address"));
        }
        Ok(addresses)
    }
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// A parsed connect string: the servers, and the chroot that all paths are relative to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Servers {
    /// The servers. There is at least one.
    pub servers: Vec<Server>,
    /// The chroot path, such as `/app`. It is always a valid node path, except that the root is stored as an empty
    /// string rather than `/`.
    pub chroot: String,
}

/// Why a connect string is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ServersError {
    /// The string contains no server.
    #[error("{0:?} names no server; write HOST:PORT,HOST:PORT/CHROOT")]
    Empty(String),
    /// A server's port is not a number from 1 to 65535.
    #[error("{0:?} is not a port; write HOST:PORT")]
    Port(String),
    /// A server's host is invalid. IPv6 addresses need brackets to separate them from the port.
    #[error("{0:?} is not a host; write an IPv6 address in brackets, as in [::1]:2181")]
    Host(String),
    /// A server has a port, but no host.
    #[error("{0:?} has no host; write HOST:PORT, as in localhost:2181")]
    NoHost(String),
    /// Several servers are separated by something other than commas.
    #[error("{0:?} is not one server; put commas between servers")]
    Separator(String),
    /// A server is written as in a `server.N` line.
    #[error("{0:?} has the ports between servers; write HOST:PORT with the port for clients, usually 2181")]
    QuorumPorts(String),
    /// A server's host has only digits. The system would take 5 for the address 0.0.0.5.
    #[error(
        "{0:?} is a number, not a host; write HOST:PORT, as in localhost:2181, or put -- before a value that starts with -s"
    )]
    Number(String),
    /// The chroot, which starts at the connect string's first slash, is not a valid path.
    #[error("{path:?} is not a valid path for a chroot: {flaw}", path = .0, flaw = chroot_flaw(.0))]
    Chroot(String),
    /// The string asks for the SRV records of a name, as the client of ZooKeeper 3.10 can.
    #[error("dns-srv:// is not supported; name the servers: HOST:PORT,HOST:PORT")]
    Srv,
    /// The string is a URL, or has a login in the manner of one. The message leaves it out, because of the password.
    #[error("the address of a server is not a URL; write HOST:PORT, without a scheme, a user or a password")]
    Url,
}

impl Servers {
    /// Parses a connect string. Like the Java client, skips empty entries, because scripts often write a comma after
    /// each server.
    ///
    /// # Errors
    /// If the string contains no server, or any part of it is invalid.
    pub fn parse(text: &str) -> Result<Self, ServersError> {
        if text.to_ascii_lowercase().contains("dns-srv://") {
            return Err(ServersError::Srv);
        }
        let is_marked = |part: &str| part.contains(['@', '?']);
        // A chroot may have these marks too, and a password may have a slash.
        match Self::parse_plain(text) {
            _ if text.contains("://") || text.split('/').next().is_some_and(is_marked) => Err(ServersError::Url),
            Err(_) if is_marked(text) => Err(ServersError::Url),
            result => result,
        }
    }

    fn parse_plain(text: &str) -> Result<Self, ServersError> {
        let (hosts, chroot) = match text.find('/') {
            Some(at) => text.split_at(at),
            None => (text, ""),
        };
        let chroot = if chroot == "/" { "" } else { chroot };
        if !chroot.is_empty() && !path::is_valid(chroot) {
            return Err(ServersError::Chroot(chroot.into()));
        }
        let hosts = hosts.split(',').map(str::trim).filter(|host| !host.is_empty());
        let parse = |text| parse_server(text).map_err(|error| known_mistake(text).unwrap_or(error));
        let servers = hosts.map(parse).collect::<Result<Vec<_>, _>>()?;
        if servers.is_empty() {
            return Err(ServersError::Empty(text.into()));
        }
        Ok(Self {
            servers,
            chroot: chroot.into(),
        })
    }
}

impl fmt::Display for Servers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, server) in self.servers.iter().enumerate() {
            let comma = if index == 0 { "" } else { "," };
            write!(f, "{comma}{server}")?;
        }
        f.write_str(&self.chroot)
    }
}

fn chroot_flaw(chroot: &str) -> String {
    path::check(chroot).map_or_else(|flaw| flaw.to_string(), |()| String::new())
}

/// Recognizes the usual mistakes in a server that cannot be parsed.
fn known_mistake(text: &str) -> Option<ServersError> {
    let is_port = |text: &str| text.parse::<u16>().is_ok();
    let without_client_port = text.split(';').next()?;
    let mistake = match without_client_port.split(':').collect::<Vec<_>>()[..] {
        _ if text.parse::<Ipv6Addr>().is_ok() => ServersError::Host,
        ["", port] if is_port(port) => ServersError::NoHost,
        [host, quorum, election, ..] if is_port(quorum) && is_port(election) && !is_group(host) => {
            ServersError::QuorumPorts
        }
        _ if text.contains([' ', ';']) => ServersError::Separator,
        _ => return None,
    };
    Some(mistake(text.into()))
}

/// Returns whether `text` can be the first group of an IPv6 address.
fn is_group(text: &str) -> bool {
    text.trim_start_matches('[')
        .bytes()
        .all(|byte| byte.is_ascii_hexdigit())
}

fn parse_server(text: &str) -> Result<Server, ServersError> {
    let (host, port) = if let Some(rest) = text.strip_prefix('[') {
        let (host, rest) = rest.split_once(']').ok_or_else(|| ServersError::Host(text.into()))?;
        (host, rest)
    } else if let Some((host, port)) = text.rsplit_once(':')
        && host.parse::<Ipv6Addr>().is_ok()
    {
        // Java prints addresses without brackets, and its client takes what follows the last colon for the port.
        return parse_server(&format!("[{host}]:{port}"));
    } else {
        match text.find(':') {
            Some(at) => text.split_at(at),
            None => (text, ""),
        }
    };
    if host.is_empty() || (host.contains(':') != text.starts_with('[')) {
        return Err(ServersError::Host(text.into()));
    }
    // `0:2181` is a customary name for this machine.
    if host.bytes().all(|byte| byte.is_ascii_digit()) && (host != "0" || port.is_empty()) {
        return Err(ServersError::Number(host.into()));
    }
    let port = match port.strip_prefix(':') {
        None if port.is_empty() => DEFAULT_PORT,
        None => return Err(ServersError::Host(text.into())),
        Some(port) if port.contains(':') => return Err(ServersError::Host(text.into())),
        Some(port) => match port.parse() {
            Ok(number) if number != 0 => number,
            Ok(_) | Err(_) => return Err(ServersError::Port(port.into())),
        },
    };
    Ok(Server {
        host: host.into(),
        port,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, shown: &str, chroot: &str) {
        let servers = Servers::parse(text).unwrap();
        assert_eq!(servers.to_string(), shown);
        assert_eq!(servers.chroot, chroot);
    }

    #[test]
    fn connect_strings_are_parsed() {
        check("localhost", "localhost:2181", "");
        check("a:1,b:2", "a:1,b:2", "");
        check("a:1, b:2", "a:1,b:2", "");
        check("a:1,", "a:1", "");
        check(",a:1,, b:2,/app", "a:1,b:2/app", "/app");
        check("a:1,b/app/x", "a:1,b:2181/app/x", "/app/x");
        check("::1:2182,0:0:0:0:0:0:0:1:7", "[::1]:2182,[0:0:0:0:0:0:0:1]:7", "");
        check("0:1,10.0.0.5,5a", "0:1,10.0.0.5:2181,5a:2181", "");
        check("a:1/", "a:1", "");
        check("[::1]:2182,[fe80::1]", "[::1]:2182,[fe80::1]:2181", "");
    }

    #[test]
    fn invalid_chroot_is_refused_with_its_flaw() {
        for (text, flaw) in [
            ("a/x/", "ends with"),
            ("a//x", "two slashes"),
            ("a/x/..", ". or .."),
            ("a/\u{1}", "character"),
        ] {
            let error = Servers::parse(text).unwrap_err().to_string();
            assert!(error.contains(flaw), "{error}");
        }
    }

    #[test]
    fn invalid_connect_strings_are_refused_with_the_wrong_part() {
        for (text, error) in [
            ("", ServersError::Empty(String::new())),
            (" , ,", ServersError::Empty(" , ,".into())),
            ("/app", ServersError::Empty("/app".into())),
            ("5", ServersError::Number("5".into())),
            ("0", ServersError::Number("0".into())),
            ("a:1,2182/app", ServersError::Number("2182".into())),
            ("5:2181", ServersError::Number("5".into())),
            ("a:x", ServersError::Port("x".into())),
            ("a:0", ServersError::Port("0".into())),
            ("a:70000", ServersError::Port("70000".into())),
            ("::1", ServersError::Host("::1".into())),
            ("[::1", ServersError::Host("[::1".into())),
            ("[::1]2181", ServersError::Host("[::1]2181".into())),
            ("[a]:1", ServersError::Host("[a]:1".into())),
            (":2181", ServersError::NoHost(":2181".into())),
            ("a:1;b:2", ServersError::Separator("a:1;b:2".into())),
            ("a:1 b:2", ServersError::Separator("a:1 b:2".into())),
            (
                "zk1:2888:3888;2181",
                ServersError::QuorumPorts("zk1:2888:3888;2181".into()),
            ),
            ("2001:10:20::1", ServersError::Host("2001:10:20::1".into())),
            ("zk://a:2181/app", ServersError::Url),
            ("dns-srv://_zookeeper._tcp.example.org/app", ServersError::Srv),
            ("a:1/x/", ServersError::Chroot("/x/".into())),
            ("a:1//x", ServersError::Chroot("//x".into())),
        ] {
            assert_eq!(Servers::parse(text), Err(error), "{text:?}");
        }
    }
}
