//! Decides who may reach node data, for every port.
//!
//! [`admit`] has the rules of a client port that accepts TLS, and [`lacks_required_id`] the rule for logins. Clients
//! meet them on their own connection. A visitor of the console meets the same functions in [`admit_visitor`], which
//! tries each client port on the visitor's behalf. The ACLs then decide about each node.

use std::net::{IpAddr, SocketAddr};

use zebu_config::{Config, ConsoleHistory, ConsoleNodes};
use zebu_http::{HeaderMap, Request};
use zebu_proto::{ErrorCode, Id, Perms, Zxid};
use zebu_tls::{ClientAuth, PeerCertificate, TlsContext, TlsError, TlsSettings};
use zebu_tree::{NodeView, Tree, access};

use crate::base::ends::Ends;
use crate::state::logins;
use crate::state::shared::Shared;

/// Somebody who asks the admin port for nodes.
pub(crate) struct Visitor<'a> {
    pub(crate) address: IpAddr,
    /// Whether the visitor is on this machine, and not behind a proxy.
    pub(crate) is_here: bool,
    pub(crate) uses_tls: bool,
    /// The certificate that the admin port has accepted, by the settings for servers.
    pub(crate) certificate: Option<&'a PeerCertificate>,
    /// Identities from the address and the password.
    pub(crate) ids: Vec<Id>,
}

/// Where a request for more than a session can read comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    /// This machine, and not through a proxy.
    Here,
    /// The console of another member, which decides what its visitor sees of the answer.
    Member,
    Elsewhere,
}

impl Origin {
    pub(crate) const fn of(is_here: bool) -> Self {
        if is_here { Self::Here } else { Self::Elsewhere }
    }
}

/// Why a visitor gets no nodes. The console shows the text.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Closed {
    #[error("The console of this server shows no znodes (console.nodes=off).")]
    Off,
    #[error("The console shows znodes only on the server's own machine (console.nodes=local).")]
    NotLocal,
    #[error(
        "Visitors from other machines see znodes only after they have proved who they are (console.nodes=known). Log in as a \
         known user (digest.checkPasswords) or as the superuser, or with a client certificate (admin.needClientAuth). Or open the console as localhost \
         on the server's machine, for example through ssh -L. The published port of a container counts as another machine. \
         To show znodes to everybody who reaches this port, set console.nodes=all, or ZOO_CFG_console_nodes=all for a container."
    )]
    NotProved,
    #[error("Znodes are shown only over HTTPS, to visitors with a certificate (admin.needClientAuth).")]
    NoCertificate,
    #[error("This server accepts clients only from its own machine, and shows znodes only there.")]
    NoPort,
    #[error("Clients must use TLS, so znodes are shown only over HTTPS (admin.portUnification or admin.forceHttps).")]
    PlainText,
    #[error(
        "Znodes are shown only with a certificate that the client port accepts (ssl.*), and this port too (ssl.quorum.*, with admin.needClientAuth=true)."
    )]
    Certificate(#[source] TlsError),
    #[error(
        "Clients must identify themselves (enforce.auth.schemes). The console accepts digest logins and certificates, but not SASL."
    )]
    NoLogin,
    #[error("Only known users get in. Log in as a user of the server's JAAS file, or as the superuser.")]
    NotKnown,
    #[error("Earlier values can hold secrets, so only the superuser sees them (console.history=superuser).")]
    HistoryOfSuperuser,
    #[error("Earlier values are shown only to the superuser, and on the server's own machine (console.history=local).")]
    HistoryNotLocal,
    #[error("Only the superuser sees the earlier values of a znode that does not exist, or that you may not read.")]
    HistoryUnreadable,
}

/// How far back a visitor sees the earlier values of a path. A gap in the logs ends either history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reach {
    /// Also earlier nodes with this path, and their ACLs.
    Everything,
    /// The values that this node has been given under its present ACL.
    UnderAcl { czxid: Zxid, aversion: i32 },
}

/// Admits a TLS client whose certificate, if it has one, has been verified by the settings for clients.
/// Returns the identities that the certificate proves.
///
/// Source: `X509AuthenticationProvider.handleAuthentication`.
pub(crate) fn admit(
    config: &Config,
    certificate: Option<&PeerCertificate>,
    address: IpAddr,
) -> Result<Vec<Id>, TlsError> {
    let Some(certificate) = certificate else {
        return Ok(Vec::new());
    };
    certificate.check_names(
        &[address.to_canonical().to_string()],
        config.client_tls.settings.host_names.of_clients,
    )?;
    let subject = certificate.subject()?;
    let mut ids = Vec::with_capacity(2);
    if config.auth.x509_super_user.as_deref() == Some(subject.as_str()) {
        ids.push(Id::new(access::SUPER, &subject));
    }
    ids.push(Id::new(access::X509, &subject));
    Ok(ids)
}

/// Returns whether the server enforces authentication, and none of `ids` has an accepted scheme. With
/// `digest.checkPasswords`, the identity of an invented `digest` login does not count.
pub(crate) fn lacks_required_id(shared: &Shared, ids: &[Id]) -> bool {
    let auth = &shared.config.auth;
    let is_proved = |id: &Id| !auth.checks_passwords || id.scheme != access::DIGEST || logins::is_known(shared, id);
    let schemes = auth.enforced_schemes.as_ref();
    schemes.is_some_and(|schemes| !ids.iter().any(|id| schemes.contains(&id.scheme) && is_proved(id)))
}

/// Returns whether a client with these identities may do nothing but log in.
pub(crate) fn awaits_login(shared: &Shared, ids: &[Id]) -> bool {
    lacks_required_id(shared, ids) || precedes_root_acl(shared, ids)
}

/// Returns whether the server both checks passwords and requires a login. Only then does the requirement extend to what Java
/// ZooKeeper leaves open to everybody, such as the admin command `dump`.
pub(crate) const fn keeps_strangers_out(config: &Config) -> bool {
    config.auth.checks_passwords && config.auth.enforced_schemes.is_some()
}

/// Returns whether [`keeps_strangers_out`] applies to a caller with these identities.
pub(crate) fn is_kept_out(shared: &Shared, ids: &[Id]) -> bool {
    keeps_strangers_out(&shared.config)
        && !ids.iter().any(|id| id.scheme == access::SUPER)
        && lacks_required_id(shared, ids)
}

/// Returns whether the admin port lists clients, sessions and watches only after a login. A server that takes an address
/// for a login admits everybody.
pub(crate) fn guards_lists(config: &Config) -> bool {
    let schemes = config.auth.enforced_schemes.as_ref();
    keeps_strangers_out(config) || schemes.is_some_and(|schemes| !schemes.iter().any(|scheme| scheme == access::IP))
}

/// Returns whether [`guards_lists`] applies to a caller with these identities.
pub(crate) fn hides_lists(shared: &Shared, ids: &[Id]) -> bool {
    guards_lists(&shared.config) && !ids.iter().any(|id| id.scheme == access::SUPER) && lacks_required_id(shared, ids)
}

/// Returns whether the server has verified one of the identities. Anybody can invent a `digest` login.
pub(crate) fn is_proved(shared: &Shared, ids: &[Id]) -> bool {
    let is_verified = |id: &Id| [access::SUPER, access::X509, access::SASL].contains(&id.scheme.as_str());
    ids.iter().any(|id| is_verified(id) || logins::is_known(shared, id))
}

/// Returns whether a caller of the client port is neither on a server's machine nor known.
pub(crate) fn is_stranger(shared: &Shared, origin: Origin, ids: &[Id]) -> bool {
    origin == Origin::Elsewhere && !is_proved(shared, ids)
}

/// Returns the error for a client that lacks the required login.
///
/// Java ZooKeeper always answers `SessionClosedRequireSaslAuth`. That would mislead a user who only needs a password, and the Go
/// client and ClickHouse have no text for it. They call `NoAuth` "not authenticated".
pub(crate) fn error_without_login(config: &Config) -> ErrorCode {
    match requires_known_password(config) {
        true => ErrorCode::NoAuth,
        false => ErrorCode::SessionClosedRequireSaslAuth,
    }
}

/// Returns why a visitor who lacks the required login gets no nodes.
pub(crate) fn closed_without_login(config: &Config) -> Closed {
    match requires_known_password(config) {
        true => Closed::NotKnown,
        false => Closed::NoLogin,
    }
}

fn requires_known_password(config: &Config) -> bool {
    let mut schemes = config.auth.enforced_schemes.iter().flatten();
    config.auth.checks_passwords && schemes.any(|scheme| scheme == access::DIGEST)
}

/// Returns whether `/` still waits for the ACL that `sasl.protectRoot` asks for, and that ACL would keep `ids` out.
/// The caller must not hold the lock of the applied state.
pub(crate) fn precedes_root_acl(shared: &Shared, ids: &[Id]) -> bool {
    shared.config.sasl.protects_root
        && !ids
            .iter()
            .any(|id| id.scheme == access::SASL || id.scheme == access::SUPER || logins::is_known(shared, id))
        && (shared.replica.read().tree().node("/")).is_none_or(|root| root.stat().aversion == 0)
}

/// Admits a visitor if the console is open to them and a client port would let them in. Returns the identities that
/// they would have there.
pub(crate) async fn admit_visitor(shared: &Shared, mut visitor: Visitor<'_>) -> Result<Vec<Id>, Closed> {
    let config = &shared.config;
    let origin = Origin::of(visitor.is_here);
    check_place(config, origin)?;
    // The admin port itself asks only its TLS clients for a certificate, and may accept plain text too.
    if config.admin.need_client_auth && visitor.certificate.is_none() {
        return Err(Closed::NoCertificate);
    }
    let proved = try_client_ports(shared, &visitor).await?;
    visitor.ids.extend(proved);
    match lacks_required_id(shared, &visitor.ids) || precedes_root_acl(shared, &visitor.ids) {
        true => Err(closed_without_login(config)),
        false => check_proof(shared, origin, &visitor.ids).map(|()| visitor.ids),
    }
}

/// Admits a visitor who has passed [`admit_visitor`] to the earlier values of a path. `node` is what the path has now.
pub(crate) fn admit_to_history(
    config: &Config,
    is_here: bool,
    ids: &[Id],
    node: Option<NodeView<'_>>,
) -> Result<Reach, Closed> {
    if ids.iter().any(|id| id.scheme == access::SUPER) {
        return Ok(Reach::Everything);
    }
    let default = match config.file {
        Some(_) => ConsoleHistory::Superuser,
        None => ConsoleHistory::Local,
    };
    match config.admin.console_history.unwrap_or(default) {
        ConsoleHistory::Superuser => return Err(Closed::HistoryOfSuperuser),
        ConsoleHistory::Local if !is_here => return Err(Closed::HistoryNotLocal),
        ConsoleHistory::Local | ConsoleHistory::Readers => {}
    }
    let readable = node.filter(|node| node.permits(Perms::READ, ids));
    let stat = readable.ok_or(Closed::HistoryUnreadable)?.stat();
    Ok(Reach::UnderAcl {
        czxid: stat.czxid,
        aversion: stat.aversion,
    })
}

/// Returns whether a visitor may change nodes without a login. That spares a login which could be invented anyway, on
/// servers that are there to be tried.
pub(crate) fn changes_without_login(config: &Config, is_here: bool) -> bool {
    is_here && (config.file.is_none() || config.auth.trusts_local_operators)
}

/// Admits somebody who has passed a client port to the statistics by path. They show more than a session can read, the
/// paths that others use, so `console.nodes` applies as well.
pub(crate) fn admit_to_statistics(shared: &Shared, origin: Origin, ids: &[Id]) -> Result<(), Closed> {
    check_place(&shared.config, origin)?;
    match lacks_required_id(shared, ids) {
        true => Err(closed_without_login(&shared.config)),
        false => check_proof(shared, origin, ids),
    }
}

/// Returns how a path that a client has used is shown to a reader: not at all if the node or an ancestor may not be read.
/// Hides the names below a missing node, because its ACL may have protected them a moment ago.
pub(crate) fn shown_as(tree: &Tree, path: String, ids: &[Id]) -> Option<String> {
    for end in path.match_indices('/').map(|(at, _)| at).chain([path.len()]) {
        match tree.node(&path[..end]) {
            Some(node) if !node.permits(Perms::READ, ids) => return None,
            None if end < path.len() => return Some(format!("{}/*", &path[..end])),
            _ => {}
        }
    }
    Some(path)
}

/// Returns whether a request comes from this machine, and not through a proxy.
pub(crate) fn is_local(request: &Request) -> bool {
    Ends::from(request).are_local() && !is_forwarded(&request.headers)
}

/// Returns whether a request has come through a proxy. Such a request never counts as local, because a proxy on this
/// machine may be forwarding it for a remote user.
pub(crate) fn is_forwarded(headers: &HeaderMap) -> bool {
    let fields = ["forwarded", "x-forwarded-for", "x-real-ip", "via"];
    fields.iter().any(|field| headers.contains_key(*field))
}

/// Applies the values of `console.nodes` under which no login helps.
fn check_place(config: &Config, origin: Origin) -> Result<(), Closed> {
    match config.admin.console_nodes.unwrap_or_default() {
        ConsoleNodes::Off => Err(Closed::Off),
        ConsoleNodes::Local if origin != Origin::Here => Err(Closed::NotLocal),
        ConsoleNodes::Local | ConsoleNodes::Known | ConsoleNodes::All => Ok(()),
    }
}

/// Applies `console.nodes=known`.
fn check_proof(shared: &Shared, origin: Origin, ids: &[Id]) -> Result<(), Closed> {
    match shared.config.admin.console_nodes.unwrap_or_default() {
        ConsoleNodes::Known if is_stranger(shared, origin, ids) => Err(Closed::NotProved),
        _ => Ok(()),
    }
}

/// Returns the identities from the visitor's certificate on the client port that grants the most.
async fn try_client_ports(shared: &Shared, visitor: &Visitor<'_>) -> Result<Vec<Id>, Closed> {
    let is_reached = |port: SocketAddr| visitor.is_here || !port.ip().to_canonical().is_loopback();
    let ports = *shared.clients.open_ports.lock();
    let [reaches_plain, reaches_secure] = ports.map(|port| port.is_some_and(is_reached));
    let reaches_tls = reaches_secure || reaches_plain && shared.config.client_tls.port_unification;
    let over_tls = match shared.clients.tls.as_deref().filter(|_| reaches_tls) {
        None => Err(Closed::NoPort),
        Some(_) if !visitor.uses_tls => Err(Closed::PlainText),
        Some(tls) => verify_and_admit(&shared.config, tls, visitor.certificate, visitor.address)
            .await
            .map_err(Closed::Certificate),
    };
    match over_tls {
        Err(_) if reaches_plain => Ok(Vec::new()),
        decided => decided,
    }
}

async fn verify_and_admit(
    config: &Config,
    tls: &TlsContext,
    certificate: Option<&PeerCertificate>,
    address: IpAddr,
) -> Result<Vec<Id>, TlsError> {
    admit(config, tls.check_client(certificate).await?, address)
}

/// Returns the identities that a certificate proves to an admin command, or `None` if the settings for clients refuse
/// the certificate. The admin port has verified it only by the settings for servers.
pub(crate) async fn identify_operator(
    shared: &Shared,
    certificate: &PeerCertificate,
    address: IpAddr,
) -> Option<Vec<Id>> {
    let config = &shared.config;
    let clients = &config.client_tls.settings;
    match shared
        .clients
        .tls
        .as_deref()
        .filter(|_| clients.client_auth != ClientAuth::None)
    {
        Some(tls) => verify_and_admit(config, tls, Some(certificate), address).await.ok(),
        // No client port verifies certificates, so the admin port must have made the same checks.
        None if is_as_strict(&config.ensemble.tls.settings, clients) => admit(config, Some(certificate), address).ok(),
        None => None,
    }
}

fn is_as_strict(servers: &TlsSettings, clients: &TlsSettings) -> bool {
    let (Some(of_servers), Some(of_clients)) =
        (servers.trust_store_for_accepting(), clients.trust_store_for_accepting())
    else {
        return false;
    };
    of_servers.path == of_clients.path
        && (!clients.crl || (servers.crl && servers.crl_file == clients.crl_file))
        && (!clients.ocsp || servers.ocsp)
}
