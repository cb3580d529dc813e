//! Protects connections between servers: encrypts them with TLS, and authenticates servers with SASL.
//!
//! A running ensemble can switch from plain text to TLS with three rolling restarts, one for each row of settings
//! below:
//!
//! | `sslQuorum` | `portUnification` | opens connections with | accepts |
//! |---|---|---|---|
//! | false | true | plain text | both |
//! | true | true | TLS | both |
//! | true | false | TLS | TLS |

mod host_names;
#[cfg(test)]
mod tests;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use thiserror::Error;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::runtime::Builder;
use tokio::task::JoinSet;
use tokio::time::timeout;
use zebu_config::Config;
use zebu_proto::Sid;
use zebu_proto::quorum::HostPort;
use zebu_tls::{Mismatch, PeerCertificate, TlsContext, TlsError, UnfitKey, Use, looks_like_tls};

use self::host_names::{Newcomers, own_hosts};
use crate::authentication::{Authentication, AuthenticationError, Unauthenticated};
use crate::background::BackgroundRuntime;
use crate::callers::CallerKind;
use crate::known_faults::KnownFaults;
use crate::transport::{ReadAhead, Transport, finish};

const LOG_TARGET: &str = "zebu_server::ensemble::protection";

/// TLS handshake timeout, the same as on client ports. Outgoing connections to a leader use a different timeout: see
/// [`Protection::leader_answer_max`].
const HANDSHAKE_MAX: Duration = Duration::from_secs(10);

/// TLS and SASL settings for connections between servers. By default, both are disabled.
#[derive(Clone, Default)]
pub struct Protection {
    tls: Option<Arc<Tls>>,
    sasl: Option<Arc<Authentication>>,
    /// Timeout for the TLS handshake and for SASL authentication when connecting to a leader. `None` on the election
    /// port, which uses the usual short timeouts.
    ///
    /// This timeout is long (`initLimit` ticks) because a new Java leader writes a full snapshot between opening its
    /// port and accepting connections.
    ///
    /// Source: `Learner.createSocket`, `Leader.lead`.
    leader_answer_max: Option<Duration>,
}

struct Tls {
    context: Arc<TlsContext>,
    greeter: Greeter,
    own_hosts: Vec<String>,
    /// `None` if reverse lookups are turned off.
    newcomers: Option<Newcomers>,
    /// Whether this server uses TLS on outgoing connections.
    dials: bool,
    accepts_plain_text: bool,
    /// Timeout for receiving the first bytes on an accepted connection, which show whether the peer uses TLS.
    detection_max: Duration,
}

/// A thread for TLS handshakes on accepted connections. A handshake takes about a millisecond of CPU time, and any
/// machine on the network can start one. If the handshakes ran on the thread that serves the ports, they would delay
/// elections and replication.
struct Greeter(BackgroundRuntime);

impl Greeter {
    /// Starts the handshake thread. This thread also reloads replaced key files, downloads revocation lists, and warns
    /// about certificates that expire soon.
    fn start(context: Arc<TlsContext>, prepare: fn(&mut Builder) -> &mut Builder) -> io::Result<Self> {
        let runtime = prepare(&mut Builder::new_multi_thread())
            .worker_threads(1)
            .thread_name("zebu-peer-tls")
            .enable_all()
            .build()?;
        runtime.spawn(async move { context.maintain().await });
        Ok(Self(runtime.into()))
    }

    /// Runs a TLS handshake on the handshake thread. Dropping the returned future cancels the handshake.
    async fn run<T: Send + 'static>(&self, handshake: impl Future<Output = T> + Send + 'static) -> T {
        let mut tasks = JoinSet::new();
        tasks.spawn_on(handshake, &self.0);
        match tasks.join_next().await {
            Some(Ok(result)) => result,
            Some(Err(error)) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            // Unreachable: the handshake task is cancelled only if its runtime shuts down, and that runtime lives as
            // long as `self`.
            _ => std::future::pending().await,
        }
    }
}

/// Why connections cannot be protected as the configuration demands.
#[derive(Debug, Error)]
pub enum SetupError {
    /// A key, certificate or password file is unusable.
    #[error("{0}")]
    Settings(String),
    /// The system refused to start the thread for handshakes.
    #[error("{0}")]
    Io(#[from] io::Error),
}

/// Why an incoming connection was closed before any protocol message was exchanged.
#[derive(Debug, Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum Unprotected {
    #[error("the caller does not use TLS, which is required (sslQuorum=true without portUnification=true)")]
    PlainText,
    #[error("no TLS handshake within {} s", .0.as_secs_f32())]
    Slow(Duration),
    #[error("{0}")]
    Tls(TlsError),
    #[error("{0}")]
    Unauthenticated(#[from] Unauthenticated),
    #[error("{0}")]
    Io(#[from] io::Error),
}

impl Unprotected {
    /// Returns what kind of program opened the connection. `received` contains the first plain-text bytes that it sent.
    pub fn caller(&self, received: &[u8]) -> CallerKind {
        match self {
            // A peer that started a TLS handshake or a SASL exchange could be a real ZooKeeper server, so classify it
            // as `Unknown`. Such a peer cannot be classified by its first bytes, because the handshake has consumed
            // them.
            Self::Tls(_) | Self::Slow(_) => CallerKind::Unknown,
            Self::Unauthenticated(Unauthenticated::Missing | Unauthenticated::Closed | Unauthenticated::Io(_)) => {
                CallerKind::judge(received)
            }
            Self::Unauthenticated(_) => CallerKind::Unknown,
            Self::PlainText | Self::Io(_) => CallerKind::judge(received),
        }
    }
}

/// Checks that the key, certificate and password files for server-to-server connections are usable. Does not contact a
/// Kerberos server.
///
/// # Errors
/// If a key, certificate or password file is unusable.
pub fn check_files(config: &Config) -> Result<(), SetupError> {
    tls_context(config, Use::Both)?;
    Authentication::check_file(config).map_err(|error| unusable_sasl(&error))
}

/// Reads the keys and certificates. Returns `None` if no connection between servers can use TLS.
fn tls_context(config: &Config, purpose: Use) -> Result<Option<TlsContext>, SetupError> {
    let tls = &config.ensemble.tls;
    let lacks_key = !tls.enabled && tls.settings.key_store.is_none();
    if tls.port_unification && lacks_key {
        // Without a key store, this server cannot accept TLS from other servers. Warn instead of refusing to start,
        // because Java ZooKeeper accepts such a configuration.
        tracing::warn!(target: LOG_TARGET, "no other server can connect with TLS: portUnification=true needs ssl.quorum.keyStore.location");
    }
    if !tls.accepts_tls() || lacks_key {
        return Ok(None);
    }
    let context = TlsContext::new(tls.settings.clone(), purpose)
        .map_err(|error| SetupError::Settings(format!("TLS between servers (sslQuorum): {error}")))?
        .with_own_hosts(own_hosts(config));
    // In a rolling change to `need`, such a member could still join the others, and the quorum would end with the last restart.
    let refused = context.unfit_keys().into_iter().find(UnfitKey::is_refused_as_client);
    if let Some(unfit) = refused.filter(|_| tls.enabled && config.ensemble.membership.members.len() > 1) {
        let text = format!("TLS between servers (sslQuorum): {unfit}. {ONLY_FOR_SERVING}");
        return Err(SetupError::Settings(text));
    }
    let names = context.host_names();
    if config.is_distributed() && [names.of_servers, names.of_clients].contains(&Mismatch::Logged) {
        tracing::warn!(
            target: LOG_TARGET,
            "servers with a certificate for another host are accepted, because this server's own certificate does not fit its server.N line; issue certificates that name their servers, and set ssl.quorum.hostnameVerification=true"
        );
    }
    Ok(Some(context))
}

const ONLY_FOR_SERVING: &str = "Members with these settings would refuse each other. Issue the certificate with the extended \
    key usages serverAuth and clientAuth, or name a second one in ssl.quorum.client.keyStore.location, and its authority in \
    ssl.quorum.server.trustStore.location. Or let servers join without a certificate: ssl.quorum.clientAuth=none, or \
    tls.quorum.auth=none in the chart";

/// Adds the remedy to an error about a certificate for another name.
fn with_remedy(error: TlsError) -> TlsError {
    match error.is_other_name() {
        true => TlsError::Handshake(io::Error::new(
            io::ErrorKind::InvalidData,
            format!(
                "{error}; give that server a certificate with its name, or set ssl.quorum.hostnameVerification=false"
            ),
        )),
        false => error,
    }
}

fn unusable_sasl(error: &AuthenticationError) -> SetupError {
    SetupError::Settings(format!("SASL between servers: {error}"))
}

impl Protection {
    /// Reads the key, certificate and password files. `prepare` may add hooks to the runtime for TLS handshakes.
    ///
    /// # Errors
    /// If a key, certificate or password file is unusable.
    pub fn new(config: &Config, prepare: fn(&mut Builder) -> &mut Builder) -> Result<Self, SetupError> {
        Self::with_purpose(config, prepare, Use::Both)
    }

    /// Like [`Protection::new`], for a program that only connects to servers. Its key need not be a server's.
    ///
    /// # Errors
    /// If a key, certificate or password file is unusable.
    pub fn for_connecting(config: &Config) -> Result<Self, SetupError> {
        Self::with_purpose(config, |runtime| runtime, Use::Connect)
    }

    fn with_purpose(
        config: &Config,
        prepare: fn(&mut Builder) -> &mut Builder,
        purpose: Use,
    ) -> Result<Self, SetupError> {
        let tls = match tls_context(config, purpose)?
            .inspect(TlsContext::fetch_lists)
            .map(Arc::new)
        {
            Some(context) => Some(Arc::new(Tls {
                greeter: Greeter::start(context.clone(), prepare)?,
                context,
                own_hosts: own_hosts(config),
                newcomers: config.ensemble.tls.allows_reverse_lookup.then(Newcomers::default),
                dials: config.ensemble.tls.enabled,
                accepts_plain_text: config.ensemble.tls.accepts_plain_text(),
                detection_max: Duration::from_millis(config.ensemble.tls.detection_timeout_ms.into()),
            })),
            None => None,
        };
        let sasl = Authentication::new(config).map_err(|error| unusable_sasl(&error))?;
        let init_limit = config.ensemble.init_limit_ticks.map_or(1, std::num::NonZeroU32::get);
        let init_ms = u64::from(config.tick_time_ms).saturating_mul(init_limit.into());
        Ok(Self {
            tls,
            sasl: sasl.map(Arc::new),
            leader_answer_max: Some(Duration::from_millis(init_ms)),
        })
    }

    /// Returns a copy of these settings for use on the election port. The copy uses short timeouts instead of the long
    /// timeout for connecting to a leader.
    pub fn for_elections(&self) -> Self {
        Self {
            leader_answer_max: None,
            ..self.clone()
        }
    }

    /// Returns this server's keys and certificates if server-to-server connections use TLS.
    pub fn certificates(&self) -> Option<Arc<TlsContext>> {
        self.tls.as_ref().map(|tls| tls.context.clone())
    }

    /// Performs the TLS handshake on an accepted connection if the other end starts one, and refuses plain text if TLS
    /// is required. Any plain-text bytes that have been read are appended to `received`, even if plain text is refused.
    ///
    /// The peer's certificate is verified here, but its host names are not checked yet.
    ///
    /// # Errors
    /// If the handshake fails, or plain text is refused. The caller must then close the connection.
    pub async fn accept(
        &self,
        mut socket: TcpStream,
        received: &mut Vec<u8>,
    ) -> Result<(Transport, Option<PeerCertificate>), Unprotected> {
        let Some(tls) = &self.tls else {
            return Ok((Transport::Plain(socket), None));
        };
        let detected = timeout(tls.detection_max, detect_tls(&mut socket, received)).await;
        if !detected.unwrap_or(Ok(false))? {
            return match tls.accepts_plain_text {
                true => Ok((Transport::Plain(socket), None)),
                false => Err(Unprotected::PlainText),
            };
        }
        let socket = ReadAhead::new(std::mem::take(received), socket);
        let context = tls.context.clone();
        let handshake = async move { timeout(HANDSHAKE_MAX, context.accept_or_return(socket)).await };
        let accepted = tls.greeter.run(handshake).await;
        match accepted.map_err(|_| Unprotected::Slow(HANDSHAKE_MAX))? {
            Ok((stream, certificate)) => Ok((Transport::Tls(Box::new(stream)), certificate)),
            Err((error, socket)) => {
                // Wait until the TLS alert is delivered, because it tells the other end why the handshake failed.
                let _ = finish(socket).await;
                Err(Unprotected::Tls(error))
            }
        }
    }

    /// Returns whether TLS or SASL is enabled, and hence whether other servers might reject this server's credentials.
    pub const fn is_on(&self) -> bool {
        self.tls.is_some() || self.sasl.is_some()
    }

    /// Authenticates the peer on an incoming connection: see `Authentication::accept`.
    ///
    /// # Errors
    /// If authentication fails. The caller must then close the connection.
    pub async fn authenticate_caller(
        &self,
        transport: &mut Transport,
        received: &mut Vec<u8>,
        hosts: impl Fn() -> Vec<String>,
    ) -> Result<(), Unprotected> {
        match &self.sasl {
            Some(sasl) => Ok(sasl.accept(transport, received, hosts).await?),
            None => Ok(()),
        }
    }

    /// Authenticates this server on an outgoing connection: see `Authentication::connect`.
    ///
    /// # Errors
    /// If either server rejects the other.
    pub async fn authenticate(&self, transport: &mut Transport, received: &mut Vec<u8>, host: &str) -> io::Result<()> {
        match &self.sasl {
            Some(sasl) => sasl.connect(transport, received, host, self.leader_answer_max).await,
            None => Ok(()),
        }
    }

    /// Checks the peer's claim to be server `sid`: its certificate must name one of that server's `hosts`.
    ///
    /// If `sid` is not in the configuration, `hosts` is empty, and the certificate must contain the peer's IP address
    /// instead. If the settings do not demand the check, the DNS name of that address is enough, as in Java ZooKeeper
    /// (`ssl.quorum.allowReverseDnsLookup`), and so is a certificate that is also valid for this server.
    ///
    /// # Errors
    /// If the name does not match and the settings require a match. The caller must then close the connection. If the
    /// settings do not require a match, a mismatch is only logged.
    pub fn check_name(
        &self,
        certificate: Option<&PeerCertificate>,
        sid: Sid,
        peer: SocketAddr,
        hosts: impl Iterator<Item = String>,
        faults: &KnownFaults,
    ) -> Result<(), TlsError> {
        let (Some(certificate), Some(tls)) = (certificate, &self.tls) else {
            return Ok(());
        };
        let address = peer.ip().to_canonical();
        let mut names: Vec<String> = hosts.collect();
        let set = tls.context.settings().host_names.of_clients;
        let in_force = match tls.context.is_own(certificate) {
            true => set,
            false => tls.context.host_names().of_clients,
        };
        let is_strict_by_default = in_force != set;
        if names.is_empty() && is_strict_by_default {
            if certificate.check_names(&tls.own_hosts, Mismatch::Refused).is_ok() {
                return Ok(());
            }
            names.extend(
                tls.newcomers
                    .as_ref()
                    .and_then(|known| known.name(address, &tls.greeter.0)),
            );
        }
        names.push(address.to_string());
        match (certificate.check_names(&names, Mismatch::Refused), in_force) {
            (Err(error), Mismatch::Refused) => return Err(with_remedy(error)),
            (Err(error), Mismatch::Logged) if faults.remember(peer.ip(), "name", Instant::now()) => {
                tracing::warn!(target: LOG_TARGET, %sid, %peer, %error, "accepted a server, although its certificate does not name it; ssl.quorum.hostnameVerification=true refuses such certificates");
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns whether [`Protection::connect`] refuses a server whose certificate does not name it.
    #[must_use]
    pub fn verifies_hosts(&self) -> bool {
        let tls = self.tls.as_ref().filter(|tls| tls.dials);
        tls.is_some_and(|tls| tls.context.host_names().of_servers == Mismatch::Refused)
    }

    /// Performs the TLS handshake on an outgoing connection. Does nothing unless TLS is enabled for outgoing
    /// connections. The certificate must name the host of `place`, or `address`.
    ///
    /// # Errors
    /// If the TLS handshake fails. [`io::ErrorKind::InvalidData`] marks a permanent failure that is not worth retrying.
    pub async fn connect(
        &self,
        socket: TcpStream,
        place: &HostPort,
        address: Option<SocketAddr>,
    ) -> io::Result<Transport> {
        let Some(tls) = self.tls.as_ref().filter(|tls| tls.dials) else {
            return Ok(Transport::Plain(socket));
        };
        let mut names = vec![place.host.clone()];
        names.extend(address.map(|address| address.ip().to_canonical().to_string()));
        let socket = ReadAhead::new(Vec::new(), socket);
        let limit = self.leader_answer_max.unwrap_or(HANDSHAKE_MAX);
        match timeout(limit, tls.context.connect(socket, &names)).await {
            Ok(Ok((stream, _))) => Ok(Transport::Tls(Box::new(stream))),
            Ok(Err(error)) => Err(io::Error::new(kind(&error), with_remedy(error))),
            Err(_) => Err(io::Error::new(io::ErrorKind::TimedOut, Unprotected::Slow(limit))),
        }
    }
}

fn kind(error: &TlsError) -> io::ErrorKind {
    match error {
        TlsError::Handshake(error) => error.kind(),
        _ => io::ErrorKind::InvalidData,
    }
}

/// Reads the peer's first bytes, and returns whether they begin a TLS handshake. Returns `false` if the connection
/// closes before enough bytes have arrived.
async fn detect_tls(socket: &mut TcpStream, received: &mut Vec<u8>) -> io::Result<bool> {
    loop {
        if let Some(is_tls) = looks_like_tls(received) {
            return Ok(is_tls);
        }
        if socket.read_buf(received).await? == 0 {
            return Ok(false);
        }
    }
}
