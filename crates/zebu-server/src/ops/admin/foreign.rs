//! Detects cross-site requests. A web page can make a user's browser send requests to the admin port without the user's
//! knowledge.
//!
//! Such a request could change the server's state. The page normally cannot read the response, because the admin server
//! never grants cross-origin access (CORS). However, the site's owner can get around that restriction by pointing the
//! site's host name at this machine (DNS rebinding).

use std::net::{IpAddr, SocketAddr};

use zebu_http::{HeaderMap, header};

use crate::ops::words::host_name;

/// Returns whether the request comes from a cross-origin web page. Only browsers send the headers that reveal the
/// origin.
pub(super) fn is_foreign(headers: &HeaderMap) -> bool {
    let text = |name: &str| headers.get(name).map(|value| value.to_str().unwrap_or_default());
    match text("sec-fetch-site") {
        // The request comes from a page on this server, or the user typed the URL into the browser. Skip the comparison
        // of the `Origin` and `Host` headers below, because a proxy may have rewritten `Host`.
        Some("same-origin" | "none") => return false,
        Some(_) => return true,
        // An old browser or a non-browser client.
        None => {}
    }
    let Some(origin) = text("origin") else { return false };
    let origin = origin.split_once("://").map(|(_, host)| host);
    origin.is_none() || origin != text("host")
}

/// Detects DNS rebinding: returns whether the request's `Host` header contains a name that is not known to refer to
/// this machine.
///
/// The check applies only to local connections, so it returns `false` unless `address` is a loopback address. Callers
/// pass either the listening address or the client's address.
pub(super) fn has_foreign_host(headers: &HeaderMap, address: SocketAddr) -> bool {
    if !address.ip().to_canonical().is_loopback() {
        return false;
    }
    let Some(host) = headers.get(header::HOST).and_then(|host| host.to_str().ok()) else {
        return false;
    };
    let name = match host.rsplit_once(':') {
        Some((name, digits)) if digits.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    };
    let name = name.trim_start_matches('[').trim_end_matches(']').to_ascii_lowercase();
    let is_local = name == "localhost" || name.ends_with(".localhost");
    // Also accept the machine's own name, because many machines map it to a loopback address.
    !is_local
        && name.parse::<IpAddr>().is_err()
        && name != host_name().to_ascii_lowercase()
        && !std::fs::read_to_string("/etc/hosts").is_ok_and(|hosts| is_loopback_name(&hosts, &name))
}

/// Returns whether `/etc/hosts` maps a name to a loopback address, as Debian does for the machine's fully qualified
/// name.
fn is_loopback_name(hosts: &str, name: &str) -> bool {
    hosts.lines().any(|line| {
        let mut words = line.split('#').next().unwrap_or_default().split_ascii_whitespace();
        let address = words.next().and_then(|address| address.parse::<IpAddr>().ok());
        address.is_some_and(|address| address.is_loopback()) && words.any(|word| word.eq_ignore_ascii_case(name))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(fields: &[(&'static str, &'static str)]) -> HeaderMap {
        let fields = fields.iter();
        fields
            .map(|(name, value)| {
                (
                    header::HeaderName::from_static(name),
                    header::HeaderValue::from_static(value),
                )
            })
            .collect()
    }

    #[test]
    fn requests_of_other_sites_are_recognized() {
        let host = ("host", "zk:8080");
        for (fields, expected) in [
            (&[host][..], false),
            (&[host, ("sec-fetch-site", "none")], false),
            (&[host, ("origin", "http://zk:8080")], false),
            (
                &[host, ("sec-fetch-site", "same-origin"), ("origin", "https://zk")],
                false,
            ),
            (&[host, ("sec-fetch-site", "cross-site")], true),
            (&[host, ("sec-fetch-site", "same-site")], true),
            (&[host, ("origin", "http://zk:8081")], true),
            (&[host, ("origin", "null")], true),
        ] {
            assert_eq!(is_foreign(&headers(fields)), expected, "{fields:?}");
        }
    }

    #[test]
    fn only_local_names_belong_to_a_loopback_address() {
        let local = SocketAddr::from(([127, 0, 0, 1], 8080));
        let own = HeaderMap::from_iter([(header::HOST, format!("{}:8080", host_name()).parse().unwrap())]);
        assert!(!has_foreign_host(&own, local));
        for host in [
            "localhost:8080",
            "127.0.0.1",
            "[::1]:8080",
            "zk.localhost:8080",
            "10.0.0.1:1",
        ] {
            assert!(!has_foreign_host(&headers(&[("host", host)]), local), "{host}");
        }
        for host in ["example.org:8080", "localhost.example.org", ""] {
            assert!(has_foreign_host(&headers(&[("host", host)]), local), "{host}");
        }
        let any = SocketAddr::from(([0, 0, 0, 0], 8080));
        assert!(!has_foreign_host(&headers(&[("host", "example.org")]), any));
    }

    #[test]
    fn names_of_the_hosts_file_are_local_if_their_address_is() {
        let hosts = "127.0.0.1 localhost\n127.0.1.1\tzk1.Example.org zk1 # 127.0.0.1 zk2\n10.0.0.3 zk3\nzk4\n";
        for (name, expected) in [
            ("zk1.example.org", true),
            ("zk1", true),
            ("zk2", false),
            ("zk3", false),
            ("zk4", false),
        ] {
            assert_eq!(is_loopback_name(hosts, name), expected, "{name}");
        }
    }
}
