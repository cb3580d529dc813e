//! HTTP to one address: proxy, trusted CAs and timeouts. All requests to stores and for credentials pass through here.
//!
//! A request times out if resolving the host name takes 15 seconds, if connecting takes 5 seconds, or if no data flows
//! for 20 seconds.

use std::fmt;
use std::time::Duration;

use http::{Request, Response};
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{ConnectProxyConnector, Connector as _, TcpConnector};
use ureq::{Agent, Body, Proxy, ProxyProtocol};
use url::Url;

use super::failure::{Failure, Refusal};
use super::proxy;
use super::settings::Settings;
use super::tls::Tls;
use crate::archive::downloads::AT_ONCE;

/// Leaves a resolver the time to ask its second and third server.
const RESOLVE_MAX: Duration = Duration::from_secs(15);
const CONNECT_MAX: Duration = Duration::from_secs(5);
/// Longest silence of a connection. A transfer may take any time while it moves.
const SILENCE_MAX: Duration = Duration::from_secs(20);
/// Most bytes of an answer that is not an object. A page of a list has 1,000 keys of at most 1 KiB.
const DOCUMENT_BYTES_MAX: u64 = 16 << 20;

pub(super) struct Connection {
    agent: Agent,
    authority: String,
}

impl Connection {
    /// Prepares connections through the proxy that the variables name for `url`.
    pub(super) fn new(settings: &Settings<'_>, url: &Url) -> Result<Self, Failure> {
        Self::through(proxy::choose(settings, url)?, settings, url)
    }

    /// Prepares connections to an address that has a meaning only on this machine.
    pub(super) fn direct(settings: &Settings<'_>, url: &Url) -> Result<Self, Failure> {
        Self::through(None, settings, url)
    }

    fn through(proxy: Option<Proxy>, settings: &Settings<'_>, url: &Url) -> Result<Self, Failure> {
        #[cfg(test)]
        assert!(
            proxy::is_loopback(proxy.as_ref().map_or(url.host_str().unwrap_or_default(), Proxy::host)),
            "tests connect only to their own servers on loopback"
        );
        let config = Agent::config_builder()
            .http_status_as_error(false)
            // A store must not be able to send the backup to another address.
            .max_redirects(0)
            .max_idle_connections_per_host(AT_ONCE)
            .user_agent(concat!("zebu/", env!("CARGO_PKG_VERSION")))
            .timeout_resolve(Some(RESOLVE_MAX))
            .timeout_connect(Some(CONNECT_MAX))
            .timeout_per_read(Some(SILENCE_MAX))
            .timeout_per_write(Some(SILENCE_MAX));
        let needs_tls = url.scheme() == "https" || proxy.as_ref().map(Proxy::protocol) == Some(ProxyProtocol::Https);
        let (config, resolver) = (config.proxy(proxy).build(), DefaultResolver::default());
        let tcp = ().chain(ConnectProxyConnector::default()).chain(TcpConnector::default());
        Ok(Self {
            agent: match needs_tls {
                true => Agent::with_parts(config, tcp.chain(Tls::new(settings)?), resolver),
                false => Agent::with_parts(config, tcp, resolver),
            },
            authority: url.authority().to_owned(),
        })
    }

    /// Returns an answer of success. `secrets` are removed from the text of any other answer.
    pub(super) fn send(&self, request: Request<&[u8]>, secrets: &[&str]) -> Result<Response<Body>, Failure> {
        let response = match request.method().as_str() {
            "GET" | "DELETE" => self.agent.run(request.map(|_| ())),
            _ => self.agent.run(request),
        }?;
        if response.status().is_success() {
            return Ok(response);
        }
        let (head, mut body) = response.into_parts();
        Err(Failure::Refused(Refusal::new(&head, &document(&mut body)?, secrets)))
    }
}

impl fmt::Display for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.authority)?;
        match self.agent.config().proxy() {
            Some(proxy) => write!(f, " through the proxy {}:{}", proxy.host(), proxy.port()),
            None => Ok(()),
        }
    }
}

/// Reads an answer that is text.
pub(super) fn document(body: &mut Body) -> Result<String, Failure> {
    let bytes = body.with_config().limit(DOCUMENT_BYTES_MAX).read_to_vec()?;
    Ok(String::from_utf8_lossy(&bytes)
        .trim_start_matches('\u{feff}')
        .trim()
        .to_owned())
}
