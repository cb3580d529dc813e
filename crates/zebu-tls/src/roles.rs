//! The keys and the trusted certificates for each role in a handshake, and whether the keys can play their roles.
//!
//! Public authorities issue certificates only for servers. A member of an ensemble also connects to the others, so it may
//! need a second key store, and a second trust store for the keys in it.
//!
//! Source: `X509Util.createSSLContextAndOptionsFromConfig` of 3.10.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use rustls::pki_types::{CertificateDer, UnixTime};

use crate::keys::Keys;
use crate::trust::{Role, Trust};
use crate::{path_rules, plain_form};

/// One value for the certificates of servers, and one for those of clients.
#[derive(Clone)]
pub(crate) struct ByRole<T> {
    pub(crate) server: Option<Arc<T>>,
    pub(crate) client: Option<Arc<T>>,
}

impl<T> ByRole<T> {
    pub(crate) const fn get(&self, role: Role) -> Option<&Arc<T>> {
        match role {
            Role::Server => self.server.as_ref(),
            Role::Client => self.client.as_ref(),
        }
    }
}

/// A key store in which no certificate was issued for a role that the store must play.
#[derive(Debug)]
pub struct UnfitKey {
    store: PathBuf,
    pub(crate) role: Role,
    flaw: String,
    is_from_trusted_issuer: bool,
}

impl UnfitKey {
    /// Returns why `keys` cannot play `role` before a peer with the trust stores `trust`.
    pub(crate) fn find(keys: &Keys, role: Role, trust: &ByRole<Trust>) -> Option<Self> {
        let chains = || keys.chains().filter_map(<[_]>::split_first);
        let is_pinned = |own| trust.get(role).is_some_and(|trust| trust.contains(own));
        let flaws = chains().map(|(own, _)| flaw(own, role).filter(|_| !is_pinned(own)));
        let flaw = flaws.collect::<Option<Vec<_>>>()?.into_iter().next()?;
        let stores = [&trust.server, &trust.client].into_iter().flatten();
        let mut pairs = stores.flat_map(|trust| chains().map(move |chain| (trust, chain)));
        Some(Self {
            store: keys.path.clone(),
            role,
            flaw,
            is_from_trusted_issuer: pairs
                .any(|(trust, (own, issuers))| trust.check(own, issuers, role.opposite(), UnixTime::now()).is_ok()),
        })
    }

    /// Returns whether members with this server's trust stores would refuse it when it connects. Without a trusted issuer
    /// that is uncertain: each of their stores may hold the certificate itself.
    #[must_use]
    pub fn is_refused_as_client(&self) -> bool {
        self.role == Role::Client && self.is_from_trusted_issuer
    }
}

impl fmt::Display for UnfitKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let task = match self.role {
            Role::Client => "connect to a server",
            Role::Server => "accept connections",
        };
        write!(f, "the key in {} cannot {task}: {}", self.store.display(), self.flaw)
    }
}

/// Returns which of a certificate's usages forbids `role`.
fn flaw(certificate: &CertificateDer<'_>, role: Role) -> Option<String> {
    if let Err(violation) = path_rules::check_use(certificate, role) {
        return Some(violation.to_string());
    }
    let purpose = match role {
        Role::Client => "clientAuth",
        Role::Server => "serverAuth",
    };
    let parsed = plain_form::parsed(std::slice::from_ref(certificate));
    let lacks_purpose = parsed.iter().any(|own| !plain_form::has_purpose(own, role));
    lacks_purpose.then(|| format!("the certificate lacks the extended key usage {purpose}"))
}
