//! Chooses which certificate of the key store to present in a handshake.
//!
//! Source: `sun.security.ssl.X509KeyManagerImpl` in the JDK, which `X509Util.createKeyManager` selects.

use std::cmp::Reverse;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use rustls::client::ResolvesClientCert;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{DistinguishedName, Error, SignatureScheme};

use crate::trust::Role;
use crate::{KeyMaterial, Validity, host_names, plain_form};

/// The keys of a key store. Among equally suitable keys, the first is presented.
#[derive(Debug)]
pub(crate) struct Keys {
    /// Path of the key store, for messages.
    pub(crate) path: PathBuf,
    keys: Vec<Key>,
    /// The authorities that a peer probably trusts if it names none.
    presumed: Vec<DistinguishedName>,
}

#[derive(Debug)]
struct Key {
    certified: Arc<CertifiedKey>,
    /// The period in which the key's own certificate is valid.
    own_validity: Validity,
    /// The period in which the whole chain is valid.
    validity: Validity,
    /// The roles that the certificate's key usage and extended key usage allow.
    roles: Vec<Role>,
    /// Encoded issuers of the certificates in the chain.
    issuers: Vec<Vec<u8>>,
    /// A peer may trust the certificate itself instead of an issuer.
    subject: Option<DistinguishedName>,
}

impl Keys {
    /// # Errors
    /// If the TLS library cannot use a key.
    pub(crate) fn new(
        path: PathBuf,
        materials: Vec<KeyMaterial>,
        presumed: Vec<DistinguishedName>,
        provider: &CryptoProvider,
    ) -> Result<Self, Error> {
        let keys = materials.into_iter().map(|material| Key::new(material, provider));
        Ok(Self {
            path,
            keys: keys.collect::<Result<_, _>>()?,
            presumed,
        })
    }

    /// Returns the period in which all certificates that are in use for `role` are valid.
    pub(crate) fn validity(&self, role: Role) -> Option<Validity> {
        self.in_use(role).map(|key| key.validity).reduce(Validity::overlap)
    }

    /// Returns whether the keys that are in use for `role` have valid certificates of their own.
    pub(crate) fn are_valid(&self, role: Role, now: SystemTime) -> bool {
        self.in_use(role).all(|key| key.own_validity.includes(now))
    }

    /// Returns whether all certificates that are in use for `role` were issued for `host`.
    pub(crate) fn are_for(&self, role: Role, host: &str) -> bool {
        self.in_use(role).all(|key| key.is_for(host))
    }

    /// Returns the chain of each key, with its own certificate first.
    pub(crate) fn chains(&self) -> impl Iterator<Item = &[CertificateDer<'static>]> {
        self.keys.iter().map(|key| &key.certified.cert[..])
    }

    /// Returns whether `certificate` belongs to one of these keys.
    pub(crate) fn contains(&self, certificate: &CertificateDer<'_>) -> bool {
        self.keys
            .iter()
            .any(|key| key.certified.cert.first() == Some(certificate))
    }

    /// Returns the keys for `role`, without those that are outdated or have another purpose if there are better ones.
    fn in_use(&self, role: Role) -> impl Iterator<Item = &Key> {
        let now = SystemTime::now();
        let best = self.keys.iter().map(|key| key.fitness(role, now)).max();
        self.keys.iter().filter(move |key| Some(key.fitness(role, now)) == best)
    }

    /// Presents a key even if none is suitable, because the peer's log then says what is wrong with it.
    fn choose(
        &self,
        role: Role,
        schemes: &[SignatureScheme],
        trusted: &[impl AsRef<[u8]>],
        host: Option<&str>,
    ) -> Option<Arc<CertifiedKey>> {
        if let [only] = &self.keys[..] {
            return Some(only.certified.clone());
        }
        let now = SystemTime::now();
        let best = self.keys.iter().min_by_key(|key| {
            Reverse((
                key.certified.key.choose_scheme(schemes).is_some(),
                key.is_known_by(trusted),
                key.fitness(role, now),
                key.is_known_by(&self.presumed),
                host.is_some_and(|host| key.is_for(host)),
            ))
        });
        best.map(|key| key.certified.clone())
    }
}

impl Key {
    fn new(material: KeyMaterial, provider: &CryptoProvider) -> Result<Self, Error> {
        let chain = plain_form::parsed(&material.chain);
        let is_allowed = |role: &Role| {
            chain
                .first()
                .is_some_and(|own| plain_form::may_be_used(own, *role, true))
        };
        let key = provider.key_provider.load_private_key(material.key)?;
        Ok(Self {
            certified: Arc::new(CertifiedKey::new(material.chain.clone(), key)),
            own_validity: material.validity,
            validity: Validity::of_all(&material.chain).unwrap_or(material.validity),
            roles: [Role::Client, Role::Server].into_iter().filter(is_allowed).collect(),
            issuers: chain
                .iter()
                .map(|certificate| certificate.issuer().as_raw().to_vec())
                .collect(),
            subject: material.chain.first().and_then(plain_form::subject),
        })
    }

    /// Returns a rank that does not depend on the peer. Greater is better.
    fn fitness(&self, role: Role, now: SystemTime) -> [bool; 3] {
        [
            self.roles.contains(&role),
            self.own_validity.includes(now),
            self.validity.includes(now),
        ]
    }

    fn is_known_by(&self, trusted: &[impl AsRef<[u8]>]) -> bool {
        let mut names = self
            .issuers
            .iter()
            .map(Vec::as_slice)
            .chain(self.subject.iter().map(AsRef::as_ref));
        names.any(|name| trusted.iter().any(|trusted| trusted.as_ref() == name))
    }

    fn is_for(&self, host: &str) -> bool {
        self.certified
            .cert
            .first()
            .is_some_and(|own| host_names::is_for(own, host))
    }
}

impl ResolvesServerCert for Keys {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let trusted = hello.certificate_authorities().unwrap_or_default();
        self.choose(Role::Server, hello.signature_schemes(), trusted, hello.server_name())
    }
}

impl ResolvesClientCert for Keys {
    fn resolve(&self, trusted: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.choose(Role::Client, schemes, trusted, None)
    }

    fn has_certs(&self) -> bool {
        true
    }
}
