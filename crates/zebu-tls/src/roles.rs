//! The keys and the trusted certificates for each role in a handshake, and whether the keys can play their roles.
//!
//! Public authorities issue certificates only for servers. A member of an ensemble also connects to the others, so it may
//! need a second key store, and a second trust store for the keys in it.
//!
//! Source: `X509Util.createSSLContextAndOptionsFromConfig` of 3.10.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;
use std::{fmt, io};

use rustls::pki_types::{CertificateDer, UnixTime};

use crate::keys::Keys;
use crate::refusal::lacks_list;
use crate::store::names_itself;
use crate::trust::{Role, Trust};
use crate::{TlsError, path_rules, plain_form};

/// One value for the certificates of servers, and one for those of clients.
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

/// A key store in which no certificate can play a role that the store must play.
#[derive(Debug)]
pub struct UnfitKey {
    store: PathBuf,
    role: Role,
    flaw: String,
    lacks_only_the_usage: bool,
}

impl UnfitKey {
    /// Returns why no certificate of `keys` has the usages for `role`, unless `trust` holds it itself.
    pub(crate) fn by_usage(keys: &Keys, role: Role, trust: &ByRole<Trust>) -> Option<Self> {
        let is_pinned = |own| trust.get(role).is_some_and(|trust| trust.contains(own));
        let unfit = Self::find(keys, role, |own, _| flaw(own, role).filter(|_| !is_pinned(own)))?;
        let stores = [&trust.server, &trust.client].into_iter().flatten();
        let mut pairs = stores.flat_map(|trust| {
            keys.chains()
                .filter_map(<[_]>::split_first)
                .map(move |chain| (trust, chain))
        });
        let lacks_only_the_usage =
            pairs.any(|(trust, (own, issuers))| trust.check(own, issuers, role.opposite(), UnixTime::now()).is_ok());
        Some(Self {
            lacks_only_the_usage,
            ..unfit
        })
    }

    /// Returns why a peer with the trust store `trust` refuses all certificates of `keys`.
    pub(crate) fn by_trust(keys: &Keys, role: Role, trust: &Trust) -> Option<Self> {
        Self::find(keys, role, |own, issuers| {
            // Only the others need a self-signed certificate in their trust stores.
            let is_self_signed = plain_form::parsed(std::slice::from_ref(own)).iter().any(names_itself);
            let error = trust.check(own, issuers, role, UnixTime::now()).err()?;
            let may_get_list = trust.downloads_lists() && lacks_list(&error);
            let cause = TlsError::Handshake(io::Error::other(error));
            (!is_self_signed && !may_get_list).then(|| format!("members with the same trust store refuse it: {cause}"))
        })
    }

    /// Returns whether the certificates of `keys` have expired, or are not valid yet. Peers may not need the rest of a chain.
    pub(crate) fn by_date(keys: &Keys, role: Role) -> Option<Self> {
        let is_valid = keys.are_valid(role, SystemTime::now());
        Self::find(keys, role, |_, _| {
            (!is_valid).then(|| "the certificate is not valid now".to_owned())
        })
    }

    /// Returns whether the certificates of `keys` lack one of this server's `hosts`.
    pub(crate) fn by_host(keys: &Keys, role: Role, hosts: &[String]) -> Option<Self> {
        let host = hosts.iter().find(|host| !keys.are_for(role, host))?;
        Self::find(keys, role, |_, _| {
            Some(format!(
                "the certificate is not for {host}, which its server.N line names"
            ))
        })
    }

    /// `flaw` gets a certificate and its issuers.
    fn find<'a>(
        keys: &'a Keys,
        role: Role,
        flaw: impl Fn(&'a CertificateDer<'static>, &[CertificateDer<'static>]) -> Option<String>,
    ) -> Option<Self> {
        let flaws = keys
            .chains()
            .filter_map(<[_]>::split_first)
            .map(|(own, issuers)| flaw(own, issuers));
        Some(Self {
            store: keys.path.clone(),
            role,
            flaw: flaws.collect::<Option<Vec<_>>>()?.into_iter().next()?,
            lacks_only_the_usage: false,
        })
    }

    /// Returns whether members with this server's trust stores would refuse it when it connects. Without a trusted issuer
    /// that is uncertain: each of their stores may hold the certificate itself.
    #[must_use]
    pub fn is_refused_as_client(&self) -> bool {
        self.role == Role::Client && self.lacks_only_the_usage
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
