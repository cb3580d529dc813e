//! Authenticates connections between servers with SASL (`quorum.auth.*`).
//!
//! SASL can be enabled in a running ensemble with three rolling restarts, one for each row of settings below:
//!
//! | `enableSasl` | `learnerRequireSasl` | `serverRequireSasl` | authenticates when it connects | accepts |
//! |---|---|---|---|---|
//! | true | false | false | no | all connections |
//! | true | true | false | yes | all connections |
//! | true | true | true | yes | only authenticated connections |
//!
//! Each SASL token is sent in a packet of the following format, without an enclosing frame:
//!
//! | field | bytes |
//! |---|---|
//! | magic | long, `MAGIC` |
//! | status | int, `Status` |
//! | token | buffer |
//!
//! Source: `QuorumAuth`, `SaslQuorumAuthLearner`, `SaslQuorumAuthServer`.

use std::io;
use std::time::Duration;

use thiserror::Error;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;
use zebu_config::{Config, Kerberos, jaas};
use zebu_proto::jute::Write as _;
use zebu_sasl::{
    ClientLogin, ClientStep, JaasFile, LoginError, MemberServices, SaslError, Section, ServerLogin, Service, Step,
};

use crate::transport::Transport;

/// Magic number at the start of each SASL packet. No other message between servers starts with these bytes.
const MAGIC: [u8; 8] = 0x5f24_3501_3501_edcc_u64.to_be_bytes();
/// Size of the header that precedes the token: magic number, status and token length.
const HEAD_BYTES: usize = 16;
/// Maximum length of a SASL token. In large organizations, a Kerberos ticket can be tens of kilobytes long.
const TOKEN_BYTES_MAX: usize = 128 << 10;
/// Maximum number of SASL tokens that the peer may send. Kerberos requires three.
const ROUNDS_MAX: u32 = 5;
/// How long to wait for the peer to start SASL before assuming that it does not use SASL.
const DETECTION_MAX: Duration = Duration::from_secs(5);
/// Timeout for the whole authentication exchange. It is long enough to try a second Kerberos server (KDC) if the first
/// does not respond. Connections to a leader use a different timeout.
const EXCHANGE_MAX: Duration = Duration::from_secs(15);

/// Authenticates this server to other servers, and other servers to this server.
pub(crate) struct Authentication {
    /// This server's credentials; `None` if it does not authenticate on outgoing connections.
    own: Option<ClientLogin>,
    /// Kerberos principal of the other servers.
    service_principal: String,
    /// Whether to canonicalize the host names in Kerberos principals with a reverse DNS lookup. Otherwise, the
    /// configured host names are used as they are.
    canonicalizes: bool,
    others: ServerLogin,
    /// Service names and realms of the members; `None` without Kerberos.
    services: Option<MemberServices>,
    is_required: bool,
}

/// An error in the SASL settings that prevents the server from starting.
#[derive(Debug, Error)]
pub(crate) enum AuthenticationError {
    #[error(
        "quorum.auth.enableSasl=true needs a JAAS file: name it with -Djava.security.auth.login.config=PATH in SERVER_JVMFLAGS"
    )]
    NoFile,
    #[error(
        "quorum.auth.enableSasl=true needs DIGEST-MD5 for the users in the JAAS file, which fips-mode=true turns off"
    )]
    NoDigest,
    #[error("{0}")]
    Login(#[from] LoginError),
}

/// Why an incoming connection from another server failed SASL authentication.
#[derive(Debug, Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum Unauthenticated {
    #[error("the caller does not authenticate itself, which is required (quorum.auth.serverRequireSasl=true)")]
    Missing,
    /// The connecting server closed the connection without starting SASL, and SASL is optional. This is normal on the
    /// election port: a server with a lower sid sends its initial message, disconnects, and waits to be called back.
    #[error("the caller has closed the connection")]
    Closed,
    #[error("the caller has failed to authenticate itself: {0}")]
    Failed(#[from] SaslError),
    #[error("the caller is {0}, which is not the Kerberos principal of a server in the configuration")]
    Stranger(String),
    #[error(
        "the caller is {0}, which has another service name or realm than this server; if it is a member, add \
         memberServices=\"NAME@REALM\" to the section QuorumServer of the JAAS file"
    )]
    OtherService(String),
    #[error("the caller has not authenticated itself within {} s", EXCHANGE_MAX.as_secs())]
    Slow,
    #[error("the caller has sent more than {ROUNDS_MAX} tokens")]
    TooLong,
    #[error("{0}")]
    Io(#[from] io::Error),
}

/// State of an authentication exchange.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Status {
    InProgress = 0,
    Success = 1,
    Failure = -1,
}

/// Reads the JAAS file.
fn read(config: &Config) -> Result<JaasFile, AuthenticationError> {
    let path = config.sasl.jaas_file.as_ref().ok_or(AuthenticationError::NoFile)?;
    Ok(jaas::read(&config.sasl, path).map_err(LoginError::from)?)
}

/// Returns the JAAS file's section for outgoing connections and its section for incoming connections. As in Java
/// ZooKeeper, both must exist even if this server uses only one.
fn sections<'f>(file: &'f JaasFile, config: &Config) -> Result<(&'f Section, &'f Section), AuthenticationError> {
    let sasl = &config.ensemble.sasl;
    let learner = file.needed_section(&sasl.learner_section)?;
    let server = file.needed_section(&sasl.server_section)?;
    let has_users = |section: &Section| section.entries().any(|entry| entry.is_digest());
    if !config.sasl.digest_md5 && (has_users(learner) || has_users(server)) {
        return Err(AuthenticationError::NoDigest);
    }
    Ok((learner, server))
}

impl Authentication {
    /// Checks the JAAS file, without logging in to a KDC.
    ///
    /// # Errors
    /// If server-to-server SASL is enabled and the JAAS file is missing a section or conflicts with the settings.
    pub(crate) fn check_file(config: &Config) -> Result<(), AuthenticationError> {
        if config.ensemble.sasl.enabled {
            sections(&read(config)?, config)?;
        }
        Ok(())
    }

    /// Reads users, passwords and keys from the JAAS file. Returns `None` if SASL between servers is disabled.
    ///
    /// # Errors
    /// If the settings or the JAAS file are unusable for either outgoing or incoming connections.
    pub(crate) fn new(config: &Config) -> Result<Option<Self>, AuthenticationError> {
        let sasl = &config.ensemble.sasl;
        if !sasl.enabled {
            return Ok(None);
        }
        let file = read(config)?;
        let (learner, server) = sections(&file, config)?;
        let kerberos = jaas::kerberos_settings(&config.sasl.kerberos);
        let own = match sasl.learner_requires {
            true => Some(ClientLogin::from_section(Service::Servers, learner, &kerberos)?),
            false => None,
        };
        Ok(Some(Self {
            services: MemberServices::new([learner, server], own.as_ref(), &sasl.service_principal, &kerberos)?,
            own,
            service_principal: sasl.service_principal.clone(),
            canonicalizes: config.sasl.kerberos.canonicalizes_hosts,
            others: ServerLogin::from_section(Service::Servers, server, None, &kerberos)?,
            is_required: sasl.server_requires,
        }))
    }

    /// Authenticates the peer on an incoming connection. If SASL is optional, also accepts a peer that does not use it.
    ///
    /// - `received` holds the bytes already read from the connection. On return, it holds any bytes that follow the
    ///   SASL packets.
    /// - `hosts` returns the hosts of the ensemble members. A Kerberos principal must name one of them, and
    ///   have the service name and realm of a member.
    ///
    /// # Errors
    /// If authentication fails, or is required but missing. The caller must then close the connection. If SASL is
    /// optional and the peer disconnects without starting it, the error is [`Unauthenticated::Closed`].
    pub(crate) async fn accept(
        &self,
        transport: &mut Transport,
        received: &mut Vec<u8>,
        hosts: impl Fn() -> Vec<String>,
    ) -> Result<(), Unauthenticated> {
        let detected = timeout(DETECTION_MAX, begins_to_authenticate(transport, received)).await;
        let is_authenticating = match detected {
            Ok(Ok(Some(is_authenticating))) => is_authenticating,
            // The connection is already closed. This is normal: two servers may connect to each other at the same time,
            // and then keep only one connection.
            Ok(_) if !self.is_required => return Err(Unauthenticated::Closed),
            Ok(Ok(None)) => return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
            Ok(Err(error)) => return Err(error.into()),
            Err(_elapsed) => false,
        };
        if !is_authenticating {
            return match self.is_required {
                true => Err(Unauthenticated::Missing),
                false => Ok(()),
            };
        }
        let checked = timeout(EXCHANGE_MAX, self.check(transport, received, hosts)).await;
        let checked = checked.unwrap_or(Err(Unauthenticated::Slow));
        if checked.is_err() {
            // Ignore errors: this connection will be closed in any case, and the other end may already have closed it.
            let _ = send(transport, Status::Failure, Some(&[])).await;
        }
        checked
    }

    async fn check(
        &self,
        transport: &mut Transport,
        received: &mut Vec<u8>,
        hosts: impl Fn() -> Vec<String>,
    ) -> Result<(), Unauthenticated> {
        let mut exchange = self.others.exchange();
        let mut uses_kerberos = false;
        for _ in 0..ROUNDS_MAX {
            let (_, token) = receive(transport, received).await?;
            // The first token shows which mechanism the other server uses: the token is empty for DIGEST-MD5, and
            // starts with the byte 0x60 for Kerberos.
            uses_kerberos |= token.first() == Some(&0x60);
            match exchange.step(&token)? {
                Step::Challenge(token) => send(transport, Status::InProgress, Some(&token)).await?,
                Step::Done { reply, id } => {
                    if uses_kerberos && !self.is_member(&id, hosts()).await {
                        return Err(Unauthenticated::Stranger(id));
                    }
                    if uses_kerberos && !self.services.as_ref().is_some_and(|services| services.admits(&id)) {
                        return Err(Unauthenticated::OtherService(id));
                    }
                    return Ok(send(transport, Status::Success, reply.as_deref()).await?);
                }
            }
        }
        Err(Unauthenticated::TooLong)
    }

    /// Returns whether a Kerberos principal belongs to a server on one of these hosts.
    async fn is_member(&self, principal: &str, hosts: Vec<String>) -> bool {
        let Some(own) = host_of(principal) else { return false };
        for host in hosts {
            if host.eq_ignore_ascii_case(own) || self.name_of(&host).await.eq_ignore_ascii_case(own) {
                return true;
            }
        }
        false
    }

    /// Returns the host name that a server's Kerberos principal must contain.
    async fn name_of(&self, host: &str) -> String {
        if !self.canonicalizes {
            return host.to_owned();
        }
        let name = host.to_owned();
        let found = tokio::task::spawn_blocking(move || Kerberos::canonical_host(&name)).await;
        found.ok().flatten().unwrap_or_else(|| host.to_owned())
    }

    /// Authenticates this server on an outgoing connection to `host`. Any bytes following the SASL packets are appended
    /// to `received`. `limit` overrides the usual time limit.
    ///
    /// # Errors
    /// If either server rejects the other.
    pub(crate) async fn connect(
        &self,
        transport: &mut Transport,
        received: &mut Vec<u8>,
        host: &str,
        limit: Option<Duration>,
    ) -> io::Result<()> {
        let Some(own) = &self.own else { return Ok(()) };
        let exchanged = async {
            let principal = self.principal(&self.name_of(host).await);
            prove(own, principal, transport, received).await
        };
        let exchanged = timeout(limit.unwrap_or(EXCHANGE_MAX), exchanged).await;
        let exchanged = exchanged.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        exchanged.map_err(|error| {
            let what = format!("SASL authentication has failed: {error}");
            io::Error::new(error.kind(), what)
        })
    }

    /// Returns the Kerberos principal of the server on `host`.
    ///
    /// Source: `SecurityUtils.getServerPrincipal`.
    fn principal(&self, host: &str) -> String {
        match self.service_principal.strip_suffix("/_HOST") {
            Some(name) => format!("{name}/{}", host.to_lowercase()),
            None => self.service_principal.clone(),
        }
    }
}

/// Returns the host in a Kerberos principal of the form `name/host@REALM`.
fn host_of(principal: &str) -> Option<&str> {
    // Reject principals that contain escapes, because splitting them could give the wrong host. For example,
    // `x\/zk1@REALM` has no host: the escaped slash is part of the name.
    if principal.contains('\\') {
        return None;
    }
    let mut parts = principal.split(['/', '@']);
    let (_, host, _realm) = (parts.next()?, parts.next()?, parts.next()?);
    parts.next().is_none().then_some(host)
}

/// Authenticates this server on an outgoing connection.
async fn prove(
    own: &ClientLogin,
    principal: String,
    transport: &mut Transport,
    received: &mut Vec<u8>,
) -> io::Result<()> {
    let login = own.clone();
    // Use a blocking thread, because this call may have to request a Kerberos ticket from a KDC.
    let exchange = tokio::task::spawn_blocking(move || login.exchange(&principal)).await?;
    let mut exchange = exchange.map_err(io::Error::other)?;
    let mut token = Vec::new();
    while let ClientStep::Send(next) = exchange.step(&token).map_err(io::Error::other)? {
        send(transport, Status::InProgress, Some(&next)).await?;
        let status;
        (status, token) = receive(transport, received).await?;
        if status == Status::Failure {
            own.forget_tickets();
            return Err(io::Error::other(
                "the other server does not accept this server's identity",
            ));
        }
    }
    Ok(())
}

/// Returns whether the peer's next bytes are the start of a SASL packet, or `None` if the connection closes before
/// enough bytes have arrived.
async fn begins_to_authenticate(transport: &mut Transport, received: &mut Vec<u8>) -> io::Result<Option<bool>> {
    loop {
        let count = received.len().min(MAGIC.len());
        if received[..count] != MAGIC[..count] {
            return Ok(Some(false));
        }
        if count == MAGIC.len() {
            return Ok(Some(true));
        }
        if transport.read_buf(received).await? == 0 {
            return Ok(None);
        }
    }
}

async fn send(transport: &mut Transport, status: Status, token: Option<&[u8]>) -> io::Result<()> {
    let mut packet = MAGIC.to_vec();
    packet.int(status as i32);
    packet.buffer(token);
    transport.write_all(&packet).await?;
    transport.flush().await
}

/// Receives a SASL packet, and returns its status and token. A null token is returned as an empty one. Any bytes after
/// the packet are left in `received`.
async fn receive(transport: &mut Transport, received: &mut Vec<u8>) -> io::Result<(Status, Vec<u8>)> {
    let invalid = |what| io::Error::new(io::ErrorKind::InvalidData, what);
    loop {
        if let Some((head, rest)) = received.split_first_chunk::<HEAD_BYTES>() {
            let [magic @ .., s0, s1, s2, s3, l0, l1, l2, l3] = *head;
            if magic != MAGIC {
                return Err(invalid("the other server does not use SASL (quorum.auth.enableSasl)"));
            }
            let status = match i32::from_be_bytes([s0, s1, s2, s3]) {
                0 => Status::InProgress,
                1 => Status::Success,
                _ => Status::Failure,
            };
            let bytes = match i32::from_be_bytes([l0, l1, l2, l3]) {
                -1 => 0,
                bytes => usize::try_from(bytes).unwrap_or(usize::MAX),
            };
            if bytes > TOKEN_BYTES_MAX {
                return Err(invalid("the length of a SASL token is invalid"));
            }
            if let Some(token) = rest.get(..bytes) {
                let token = token.to_vec();
                received.drain(..HEAD_BYTES + bytes);
                return Ok((status, token));
            }
        }
        if transport.read_buf(received).await? == 0 {
            return Err(io::Error::new(
                io::ErrorKind::UnexpectedEof,
                "the other server has closed the connection; it may lack quorum.auth.enableSasl=true",
            ));
        }
    }
}
