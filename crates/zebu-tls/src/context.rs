//! The TLS configuration shared by all connections to one kind of port, such as the client port. It holds the private
//! key, the trusted certificates and the TLS settings.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs;
use std::io::{self, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use parking_lot::{Mutex, RwLock};
use rustls::client::Resumption;
use rustls::pki_types::{IpAddr, Ipv4Addr, ServerName, UnixTime};
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{ClientConfig, ClientConnection, Error, ServerConfig};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::time::{Instant, interval};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use crate::keys::Keys;
use crate::revocation::{List, Points, Revocation, block_on};
use crate::roles::{ByRole, UnfitKey};
use crate::suites::Offer;
use crate::trust::{Role, Trust, Verifier};
use crate::{
    ClientAuth, HostNames, KeyMaterial, Lifetime, Mismatch, Password, PeerCertificate, PrivateKeys, Records, StoreFile,
    TlsError, TlsSettings, Validity,
};

/// Maximum number of servers for which a certificate name mismatch is logged. Each server is reported only once.
const MISNAMED_MAX: usize = 256;
/// Interval between runs of the tasks in [`TlsContext::maintain`].
const MAINTENANCE: Duration = Duration::from_secs(60);
/// Interval between certificate expiry warnings.
const REPORT: Duration = Duration::from_secs(24 * 3600);

/// Whether a TLS context is for incoming connections, outgoing connections, or both. This determines which key and
/// certificate files it requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Use {
    /// Accepts connections.
    Accept,
    /// Connects to servers.
    Connect,
    /// The context is used for both incoming and outgoing connections.
    Both,
}

impl Use {
    const fn roles(self) -> &'static [Role] {
        match self {
            Self::Accept => &[Role::Server],
            Self::Connect => &[Role::Client],
            Self::Both => &[Role::Server, Role::Client],
        }
    }
}

/// Keys, trusted certificates and rules for TLS connections.
///
/// Changed files are reloaded before the next handshake. The key and the trusted certificates are replaced together,
/// and only if all files are valid, and the new keys can play the roles that the old ones could. Existing connections
/// stay open.
pub struct TlsContext {
    settings: TlsSettings,
    purpose: Use,
    /// The hosts by which other members reach this server. Empty if they are not known.
    own_hosts: Vec<String>,
    /// Distribution points from which certificate revocation lists are downloaded. `None` if the lists come from a file
    /// or are not used.
    points: Option<Arc<Points>>,
    configs: RwLock<Arc<Configs>>,
    /// Servers for which a certificate name mismatch has already been logged.
    misnamed: Mutex<BTreeSet<Vec<String>>>,
    /// Sizes, timestamps and inodes that the key and certificate files had when they were last read. Recorded even if
    /// the files were invalid.
    files: Mutex<Vec<Option<FileState>>>,
    /// Refused files are tried again every minute, because a certificate can become valid, or the previous one expire.
    has_refused_files: AtomicBool,
}

/// TLS configurations built from one version of the key and certificate files.
struct Configs {
    /// What judges a peer, by the peer's role.
    trust: ByRole<Trust>,
    accept: Option<Arc<ServerConfig>>,
    connect: Option<(ClientConfig, Arc<Trust>)>,
    /// What this side presents, by its own role.
    keys: ByRole<Keys>,
}

impl fmt::Debug for TlsContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsContext")
            .field("settings", &self.settings)
            .finish_non_exhaustive()
    }
}

impl TlsContext {
    /// Creates a context from the key and certificate files named in the settings.
    ///
    /// # Errors
    /// If a file is missing or invalid, or the settings leave no supported protocol version or cipher suite.
    pub fn new(settings: TlsSettings, purpose: Use) -> Result<Self, TlsError> {
        let points = (settings.crl && settings.crl_file.is_none()).then(Arc::default);
        let files = states(&settings);
        let configs = Configs::load(&settings, purpose, points.as_ref(), None)?;
        let context = Self {
            own_hosts: Vec::new(),
            settings,
            purpose,
            points,
            configs: RwLock::new(Arc::new(configs)),
            files: Mutex::new(files),
            misnamed: Mutex::default(),
            has_refused_files: AtomicBool::new(false),
        };
        context.report_lifetime();
        context.report_roles();
        Ok(context)
    }

    /// Sets the hosts by which other members reach this server, for [`TlsContext::host_names`].
    #[must_use]
    pub fn with_own_hosts(self, own_hosts: Vec<String>) -> Self {
        let context = Self { own_hosts, ..self };
        let configs = context.configs.read().clone();
        let checked = context
            .needed_roles()
            .filter(|role| context.mismatch_for(*role) == Mismatch::Refused);
        for unfit in checked.filter_map(|role| UnfitKey::by_host(configs.keys.get(role)?, role, &context.own_hosts)) {
            tracing::warn!(error = %unfit, "members that verify host names refuse this server's certificate");
        }
        context
    }

    /// Returns the setting for the names in certificates of `role`.
    const fn mismatch_for(&self, role: Role) -> Mismatch {
        match role {
            Role::Server => self.settings.host_names.of_servers,
            Role::Client => self.settings.host_names.of_clients,
        }
    }

    /// Returns how a peer is treated whose certificate is for another name.
    ///
    /// Where the settings say [`Mismatch::Logged`], a server demands of others what it fulfils itself: it refuses them
    /// if its own current certificate for the same role names all its own hosts.
    #[must_use]
    pub fn host_names(&self) -> HostNames {
        let configs = self.configs.read().clone();
        let is_named = |role| {
            let keys = configs.keys.get(role).filter(|_| !self.own_hosts.is_empty());
            keys.is_some_and(|keys| self.own_hosts.iter().all(|host| keys.are_for(role, host)))
        };
        let in_force = |set, role| match set {
            Mismatch::Logged if is_named(role) => Mismatch::Refused,
            set => set,
        };
        HostNames {
            of_servers: in_force(self.settings.host_names.of_servers, Role::Server),
            of_clients: in_force(self.settings.host_names.of_clients, Role::Client),
        }
    }

    /// Returns whether a caller has presented this server's own certificate, as happens where one server's key store was
    /// copied to all. Only an explicit setting refuses such a peer: with that key, it could act as this server anyway.
    #[must_use]
    pub fn is_own(&self, certificate: &PeerCertificate) -> bool {
        let keys = self.configs.read().keys.client.clone();
        keys.is_some_and(|keys| keys.contains(certificate.der()))
    }

    /// Downloads the revocation lists referenced by the local certificates or the trust store. Call this once before
    /// opening the port. Takes a few seconds if a web server does not respond.
    pub fn fetch_lists(&self) {
        if let Some(points) = &self.points {
            points.fetch_first();
        }
    }

    /// Returns the settings from which the context was created.
    #[must_use]
    pub const fn settings(&self) -> &TlsSettings {
        &self.settings
    }

    /// Performs the TLS handshake on an accepted connection. The caller must apply a timeout.
    ///
    /// Returns the connection and the peer's certificate, if any. The certificate is trusted, but its names have not
    /// been checked (see [`PeerCertificate::check_names`]).
    ///
    /// # Errors
    /// If the peer does not speak TLS or is not trusted. In either case, an alert has already been sent.
    pub async fn accept<S>(&self, stream: S) -> Result<(TlsStream<S>, Option<PeerCertificate>), TlsError>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        self.accept_or_return(stream).await.map_err(|(error, _)| error)
    }

    /// Like [`TlsContext::accept`], but on failure returns the stream along with the error. The caller should drain the
    /// stream before closing it, because closing with unread bytes may cause the peer to lose the alert.
    ///
    /// # Errors
    /// Same as [`TlsContext::accept`].
    pub async fn accept_or_return<S>(&self, stream: S) -> Result<(TlsStream<S>, Option<PeerCertificate>), (TlsError, S)>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let configs = self.current();
        let Some(config) = configs.accept.clone() else {
            return Err((TlsError::NoKeyStore, stream));
        };
        let accepted = TlsAcceptor::from(config).accept(stream).into_fallible().await;
        let mut stream = accepted.map_err(|(error, stream)| (TlsError::Handshake(error), stream))?;
        if let Some(trust) = &configs.trust.client {
            let certificates = stream.get_ref().1.peer_certificates().unwrap_or_default();
            if let Err(error) = trust.confirm(certificates, Role::Client).await {
                // Close the connection without telling the client why it was rejected. The TLS library can send such an
                // alert only during the handshake, which is already complete.
                let _ = stream.shutdown().await;
                return Err((TlsError::Handshake(error), stream.into_inner().0));
            }
        }
        let certificate = peer_certificate(stream.get_ref().1);
        Ok((TlsStream::Server(stream), certificate))
    }

    /// Decides about a client that has shaken hands with another port, as [`TlsContext::accept`] would decide now: by
    /// `clientAuth`, the trust store, revocation lists and OCSP. `certificate` is what the client presented there.
    ///
    /// Returns the certificate if it identifies the client, and `None` if the client is admitted without one. Takes a
    /// few seconds if an OCSP responder does not reply.
    ///
    /// # Errors
    /// If a handshake with this context would fail.
    pub async fn check_client<'a>(
        &self,
        certificate: Option<&'a PeerCertificate>,
    ) -> Result<Option<&'a PeerCertificate>, TlsError> {
        let refused = |error: Error| TlsError::Handshake(io::Error::new(io::ErrorKind::InvalidData, error));
        let configs = self.current();
        match (
            self.settings.client_auth,
            configs.trust.client.as_ref().zip(certificate),
        ) {
            (ClientAuth::None, _) | (ClientAuth::Want, None) => Ok(None),
            (ClientAuth::Need, None) => Err(refused(Error::NoCertificatesPresented)),
            (ClientAuth::Want | ClientAuth::Need, Some((trust, certificate))) => {
                let chain = certificate.chain();
                let checked = trust.check(certificate.der(), &chain[1..], Role::Client, UnixTime::now());
                checked.map_err(refused)?;
                trust.confirm(&chain, Role::Client).await.map_err(TlsError::Handshake)?;
                Ok(Some(certificate))
            }
        }
    }

    /// Returns the key stores that cannot play a role which this context needs.
    #[must_use]
    pub fn unfit_keys(&self) -> Vec<UnfitKey> {
        self.unfit_keys_in(&self.current())
    }

    fn unfit_keys_in(&self, configs: &Configs) -> Vec<UnfitKey> {
        Vec::from_iter(
            self.needed_roles()
                .filter_map(|role| self.unfit(configs.keys.get(role)?, role, &configs.trust)),
        )
    }

    /// The members of an ensemble usually have the same `clientAuth`, and the same trust stores.
    fn needed_roles(&self) -> impl Iterator<Item = Role> {
        let is_needed = |role: &Role| *role == Role::Server || self.settings.client_auth != ClientAuth::None;
        self.purpose.roles().iter().copied().filter(is_needed)
    }

    fn unfit(&self, keys: &Keys, role: Role, trust: &ByRole<Trust>) -> Option<UnfitKey> {
        let of_members = trust.get(role).filter(|_| self.purpose == Use::Both);
        UnfitKey::by_usage(keys, role, trust).or_else(|| UnfitKey::by_trust(keys, role, of_members?))
    }

    /// Performs the TLS handshake with a server. `names` lists the server's host names and addresses; if the settings
    /// require it, the certificate must match one of them. The caller must apply a timeout.
    ///
    /// # Errors
    /// If the peer does not speak TLS, is not trusted, or presents a certificate for a different name.
    pub async fn connect<S>(&self, stream: S, names: &[String]) -> Result<(TlsStream<S>, PeerCertificate), TlsError>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let (config, name) = self.connecting_to(names)?;
        let stream = TlsConnector::from(config)
            .connect(name, stream)
            .await
            .map_err(TlsError::Handshake)?;
        if let Some(trust) = self.trust_in_servers() {
            let certificates = stream.get_ref().1.peer_certificates().unwrap_or_default();
            let confirmed = trust.confirm(certificates, Role::Server).await;
            confirmed.map_err(TlsError::Handshake)?;
        }
        let certificate = self.certificate_of_server(stream.get_ref().1, names)?;
        Ok((TlsStream::Client(stream), certificate))
    }

    /// Like [`TlsContext::connect`], but for a blocking socket. The caller must set a timeout on the socket. Returns
    /// the TLS state, which encrypts and decrypts all further data on the connection.
    ///
    /// # Errors
    /// Same as [`TlsContext::connect`].
    pub fn connect_blocking(&self, socket: &mut (impl Read + Write), names: &[String]) -> Result<Records, TlsError> {
        let (config, name) = self.connecting_to(names)?;
        let mut connection = ClientConnection::new(config, name).map_err(|error| unusable(&error))?;
        while connection.is_handshaking() {
            connection.complete_io(socket).map_err(TlsError::Handshake)?;
        }
        if let Some(trust) = self.trust_in_servers().filter(|_| self.settings.ocsp) {
            let certificates = connection.peer_certificates().unwrap_or_default();
            let confirmed = block_on(trust.confirm(certificates, Role::Server));
            confirmed.and_then(|confirmed| confirmed).map_err(TlsError::Handshake)?;
        }
        self.certificate_of_server(&connection, names)?;
        Ok(Records::new(connection.into()))
    }

    fn trust_in_servers(&self) -> Option<Arc<Trust>> {
        self.configs.read().trust.server.clone()
    }

    /// Returns the TLS configuration and the server name for a handshake. `names` are the server's names and addresses.
    fn connecting_to(&self, names: &[String]) -> Result<(Arc<ClientConfig>, ServerName<'static>), TlsError> {
        let configs = self.current();
        let Some((config, trust)) = &configs.connect else {
            return Err(TlsError::NoTrustStore);
        };
        let mut config = config.clone();
        let are_names_compared = self.host_names().of_servers == Mismatch::Refused;
        config.dangerous().set_certificate_verifier(Arc::new(Verifier {
            trust: trust.clone(),
            is_required: self.purpose == Use::Both && self.settings.client_auth == ClientAuth::Need,
            names: are_names_compared.then(|| names.to_vec()),
            exempt: configs
                .keys
                .server
                .clone()
                .filter(|_| self.settings.host_names.of_servers == Mismatch::Logged),
        }));
        // The TLS library always requires a server name, so use a dummy IP address if there is no host name. The peer
        // never sees this address, because the handshake carries only host names.
        let name = names
            .iter()
            .filter_map(|name| ServerName::try_from(name.clone()).ok())
            .find(|name| matches!(name, ServerName::DnsName(_)))
            .unwrap_or(ServerName::IpAddress(IpAddr::V4(Ipv4Addr::from([0; 4]))));
        Ok((Arc::new(config), name))
    }

    /// Returns the server's certificate. Logs a warning if the certificate is accepted despite a name mismatch.
    fn certificate_of_server(
        &self,
        connection: &rustls::CommonState,
        names: &[String],
    ) -> Result<PeerCertificate, TlsError> {
        let certificate = peer_certificate(connection).ok_or(TlsError::Handshake(io::ErrorKind::InvalidData.into()))?;
        if self.settings.host_names.of_servers == Mismatch::Logged {
            self.log_name(&certificate, names);
        }
        Ok(certificate)
    }

    /// Returns the number of seconds until the earliest expiry of any local certificate, including CA certificates in
    /// the key store. Negative if a certificate has already expired, and `None` if there is no local certificate.
    #[must_use]
    pub fn seconds_until_expiry(&self, now: SystemTime) -> Option<i64> {
        let validity = self.validity()?;
        let seconds = |duration: Duration| i64::try_from(duration.as_secs()).unwrap_or(i64::MAX);
        Some(match validity.not_after.duration_since(now) {
            Ok(left) => seconds(left),
            Err(past) => -seconds(past.duration()),
        })
    }

    /// Runs periodic maintenance, which must happen even if there are no handshakes. Reloads changed key and
    /// certificate files, downloads revocation lists, and warns daily if a local certificate expires within 30 days.
    /// Runs until the future is dropped.
    pub async fn maintain(&self) {
        let mut minutes = interval(MAINTENANCE);
        let mut reported = Instant::now();
        loop {
            match &self.points {
                None => drop(minutes.tick().await),
                Some(points) => tokio::select! {
                    _ = minutes.tick() => {}
                    () = points.due() => {}
                },
            }
            if self.has_refused_files.load(Ordering::Relaxed) {
                self.files.lock().clear();
            }
            self.current();
            if reported.elapsed() >= REPORT {
                reported = Instant::now();
                self.report_lifetime();
            }
            if let Some(points) = &self.points {
                points.refresh().await;
            }
        }
    }

    /// Returns the current configuration, reloading the key and certificate files if they have changed.
    fn current(&self) -> Arc<Configs> {
        // If another thread is reloading the files, keep using the old configuration until it has finished.
        if let Some(mut files) = self.files.try_lock() {
            let states = states(&self.settings);
            if *files != states {
                *files = states;
                self.replace();
            }
        }
        self.configs.read().clone()
    }

    /// Logs a warning, once per server, if the server's certificate was issued for a different name.
    fn log_name(&self, certificate: &PeerCertificate, names: &[String]) {
        let Err(error) = certificate.check_names(names, Mismatch::Refused) else {
            return;
        };
        let mut misnamed = self.misnamed.lock();
        if misnamed.len() < MISNAMED_MAX && misnamed.insert(names.to_vec()) {
            tracing::warn!(%error, "the peer's certificate does not match its host name; accepted because host names are not verified");
        }
    }

    /// Trust stores and lists of revoked certificates take effect even if the keys stay.
    fn replace(&self) {
        let present = self.configs.read().clone();
        let load = |kept| Configs::load(&self.settings, self.purpose, self.points.as_ref(), kept);
        let renewed = load(None).and_then(|configs| self.check_successor(&present.keys, configs));
        self.has_refused_files.store(renewed.is_err(), Ordering::Relaxed);
        match renewed {
            Ok(configs) => {
                *self.configs.write() = Arc::new(configs);
                tracing::info!("reloaded the key and trusted certificates because their files changed");
                self.report_lifetime();
            }
            Err(error) => match load(Some(&present.keys)) {
                Ok(configs) => {
                    *self.configs.write() = Arc::new(configs);
                    tracing::error!(%error, "the keys in the files cannot be used; new connections use the previous ones, until a restart");
                }
                Err(error) => {
                    tracing::error!(%error, "a trust store or a list of revoked certificates cannot be used; new connections use the previous ones, and the previous keys");
                }
            },
        }
        self.report_roles();
    }

    /// Refuses keys that cannot play a role which the `present` keys still can.
    fn check_successor(&self, present: &ByRole<Keys>, successor: Configs) -> Result<Configs, TlsError> {
        let found = self.needed_roles().find_map(|role| {
            let (present, new) = (present.get(role)?, successor.keys.get(role)?);
            let unusable = |keys| {
                self.unfit(keys, role, &successor.trust)
                    .or_else(|| UnfitKey::by_date(keys, role))
            };
            let hosts = if self.mismatch_for(role) == Mismatch::Ignored {
                &[][..]
            } else {
                &self.own_hosts
            };
            let misnamed = |keys| UnfitKey::by_host(keys, role, hosts);
            let worse = unusable(new).or_else(|| misnamed(new).filter(|_| misnamed(present).is_none()));
            worse.filter(|_| unusable(present).is_none())
        });
        found.map_or(Ok(successor), |unfit| Err(TlsError::Unusable(unfit.to_string())))
    }
}

impl Configs {
    /// Reads all files, except for the key stores if the keys are `kept`.
    fn load(
        settings: &TlsSettings,
        purpose: Use,
        points: Option<&Arc<Points>>,
        kept: Option<&ByRole<Keys>>,
    ) -> Result<Self, TlsError> {
        let offer = Offer::new(settings)?;
        let client_key_store = settings.client_key_store.as_ref().filter(|_| purpose != Use::Accept);
        let server_trust_store = settings.server_trust_store.as_ref().filter(|_| purpose != Use::Connect);
        let read = |file: &StoreFile| read_keys(file).map(|materials| (file.path.clone(), materials));
        let common = settings
            .key_store
            .as_ref()
            .filter(|_| kept.is_none())
            .map(read)
            .transpose()?;
        let for_connecting = client_key_store.filter(|_| kept.is_none()).map(read).transpose()?;
        let revocation = match (&settings.crl_file, points) {
            (Some(path), _) => Some(Revocation::File(List::read(path)?)),
            (None, Some(points)) => {
                let materials = common
                    .iter()
                    .chain(&for_connecting)
                    .flat_map(|(_, materials)| materials);
                points.add(materials.flat_map(|key| &key.chain));
                Some(Revocation::Points(points.clone()))
            }
            (None, None) => None,
        };
        let load_trust = |file| trust(file, revocation.clone(), settings.ocsp, &offer);
        let in_servers = settings.trust_store.as_ref().map(load_trust).transpose()?;
        let trust = ByRole {
            client: server_trust_store.map(load_trust).transpose()?.or(in_servers.clone()),
            server: in_servers,
        };
        let load_keys = |(path, materials), role| {
            // The members of an ensemble usually trust the same authorities.
            let shared_trust = trust.get(role).filter(|_| purpose == Use::Both);
            let presumed = shared_trust.map(|trust| trust.hints.clone()).unwrap_or_default();
            let keys = Keys::new(path, materials, presumed, &offer.provider);
            keys.map(Arc::new).map_err(|error| unusable(&error))
        };
        let as_server = common.map(|store| load_keys(store, Role::Server)).transpose()?;
        let as_client = for_connecting.map(|store| load_keys(store, Role::Client)).transpose()?;
        let keys = match kept {
            Some(kept) => ByRole {
                client: kept.client.clone(),
                server: kept.server.clone(),
            },
            None => ByRole {
                client: as_client.or(as_server.clone()),
                server: as_server,
            },
        };
        let accept = match purpose {
            Use::Connect => None,
            Use::Accept | Use::Both => {
                let keys = keys.server.clone().ok_or(TlsError::NoKeyStore)?;
                let mut config = accepting(settings, &offer, keys, trust.client.clone())?;
                // Between members, a suite without a limit on records is preferred, whatever the peer's order.
                config.ignore_client_order |= purpose == Use::Both;
                Some(Arc::new(config))
            }
        };
        let connect = match purpose {
            Use::Accept => None,
            Use::Connect | Use::Both => {
                let trust = trust.server.clone().ok_or(TlsError::NoTrustStore)?;
                Some((connecting(&offer, keys.client.clone(), &trust)?, trust))
            }
        };
        Ok(Self {
            trust,
            accept,
            connect,
            keys,
        })
    }
}

impl TlsContext {
    /// Returns the period in which all local certificates that are in use are valid, or `None` without a key store.
    fn validity(&self) -> Option<Validity> {
        self.validities().into_values().reduce(Validity::overlap)
    }

    /// Returns for each key store the period in which its certificates that are in use are valid.
    fn validities(&self) -> BTreeMap<PathBuf, Validity> {
        let (configs, mut validities) = (self.configs.read().clone(), BTreeMap::new());
        for &role in self.purpose.roles() {
            if let Some(keys) = configs.keys.get(role)
                && let Some(validity) = keys.validity(role)
            {
                let of_store = validities.entry(keys.path.clone()).or_insert(validity);
                *of_store = validity.overlap(*of_store);
            }
        }
        validities
    }

    /// Logs a warning or an error if a local certificate is about to expire or is not currently valid.
    fn report_lifetime(&self) {
        for (store, validity) in self.validities() {
            let store = store.display();
            match validity.at(SystemTime::now()) {
                Lifetime::Valid => {}
                Lifetime::EndsSoon { days } => tracing::warn!(%store, days, "the certificate expires soon; renew it"),
                Lifetime::Expired => tracing::error!(%store, "the certificate has expired; others refuse it. Renew it"),
                Lifetime::NotYetValid => {
                    tracing::error!(%store, "the certificate is not valid yet; others refuse it. Check the clock of this machine");
                }
            }
        }
    }

    /// Logs a warning for each key store that cannot play its role.
    fn report_roles(&self) {
        let configs = self.configs.read().clone();
        for unfit in self.unfit_keys_in(&configs) {
            tracing::warn!(error = %unfit, "peers refuse this server's certificate; issue another one, or add its authority to the trust store for that role");
        }
    }
}

fn accepting(
    settings: &TlsSettings,
    offer: &Offer,
    keys: Arc<Keys>,
    trust: Option<Arc<Trust>>,
) -> Result<ServerConfig, TlsError> {
    let builder = ServerConfig::builder_with_provider(offer.provider.clone())
        .with_protocol_versions(&offer.versions)
        .map_err(|error| unusable(&error))?;
    let builder = match (settings.client_auth, trust) {
        (ClientAuth::None, _) => builder.with_client_cert_verifier(WebPkiClientVerifier::no_client_auth()),
        (auth, Some(trust)) => builder.with_client_cert_verifier(Arc::new(Verifier {
            trust,
            is_required: auth == ClientAuth::Need,
            names: None,
            exempt: None,
        })),
        (ClientAuth::Want, None) => {
            // Without a trust store, client certificates cannot be verified, so do not ask for them. In this
            // configuration, Java ZooKeeper rejects every client that sends a certificate.
            tracing::warn!(
                "clients are not asked for certificates, since there is no trust store (trustStore.location)"
            );
            builder.with_client_cert_verifier(WebPkiClientVerifier::no_client_auth())
        }
        (ClientAuth::Need, None) => return Err(TlsError::NoTrustStore),
    };
    let mut config = builder.with_cert_resolver(keys);
    // Disable session resumption. A resumed session would skip client certificate verification, and could stay valid
    // after the trusted certificates change.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config.ignore_client_order = settings.cipher_suites.is_some();
    Ok(config)
}

fn connecting(offer: &Offer, keys: Option<Arc<Keys>>, trust: &Arc<Trust>) -> Result<ClientConfig, TlsError> {
    // A placeholder certificate verifier. Each outgoing connection replaces it with one that knows the host names of
    // the server being contacted.
    let verifier = Verifier {
        trust: trust.clone(),
        is_required: true,
        names: Some(Vec::new()),
        exempt: None,
    };
    let builder = ClientConfig::builder_with_provider(offer.provider.clone())
        .with_protocol_versions(&offer.versions)
        .map_err(|error| unusable(&error))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let mut config = match keys {
        Some(keys) => builder.with_client_cert_resolver(keys),
        None => builder.with_no_client_auth(),
    };
    config.resumption = Resumption::disabled();
    Ok(config)
}

/// Reads the keys of a key store. Warns about keys that cannot be used, and if a password is set for an unencrypted key,
/// which Java ZooKeeper would reject.
fn read_keys(file: &StoreFile) -> Result<Vec<KeyMaterial>, TlsError> {
    let PrivateKeys { usable: keys, unused } = file.load_keys()?;
    for problem in unused {
        tracing::warn!(store = %file.path.display(), %problem, "a private key is not used");
    }
    if keys.iter().any(|key| key.has_unused_password) {
        tracing::warn!(store = %file.path.display(), "the private key is not encrypted, although the key store has a password; Java ZooKeeper refuses this: encrypt the key, or remove the password");
    }
    Ok(keys)
}

fn trust(file: &StoreFile, revocation: Option<Revocation>, ocsp: bool, offer: &Offer) -> Result<Arc<Trust>, TlsError> {
    let authorities = file.load_authorities()?;
    if let Some(Revocation::Points(points)) = &revocation {
        points.add_trust_store(&authorities);
    }
    let trust = Trust::new(authorities, revocation, ocsp.then(Arc::default), &offer.provider).map_err(|error| {
        TlsError::Invalid {
            path: file.path.clone(),
            why: format!("a certificate cannot be used: {error}"),
        }
    })?;
    Ok(Arc::new(trust))
}

fn unusable(error: &Error) -> TlsError {
    TlsError::Unusable(format!("TLS cannot be set up: {error}"))
}

fn peer_certificate(connection: &rustls::CommonState) -> Option<PeerCertificate> {
    let (certificate, intermediates) = connection.peer_certificates()?.split_first()?;
    Some(PeerCertificate::new(certificate, intermediates))
}

/// File metadata used to detect changes. Includes the device and inode, which change when a symbolic link is repointed
/// to another file, as happens with mounted Kubernetes secrets.
#[derive(Clone, Debug, PartialEq, Eq)]
struct FileState {
    device: u64,
    inode: u64,
    bytes: u64,
    modified: (i64, i64),
    changed: (i64, i64),
}

impl FileState {
    fn of(path: &Path) -> Option<Self> {
        let metadata = fs::metadata(path).ok()?;
        Some(Self {
            device: metadata.dev(),
            inode: metadata.ino(),
            bytes: metadata.len(),
            modified: (metadata.mtime(), metadata.mtime_nsec()),
            changed: (metadata.ctime(), metadata.ctime_nsec()),
        })
    }
}

fn states(settings: &TlsSettings) -> Vec<Option<FileState>> {
    paths(settings).iter().map(|path| FileState::of(path)).collect()
}

fn paths(settings: &TlsSettings) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    let keys = settings.key_store.iter().chain(&settings.client_key_store);
    for file in keys.chain(&settings.trust_store).chain(&settings.server_trust_store) {
        paths.extend(file.files());
        if let Password::File(path) = &file.password {
            paths.push(path.clone());
        }
    }
    paths.extend(settings.crl_file.clone());
    paths
}
