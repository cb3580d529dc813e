//! Decides which client and server certificates to accept.
//!
//! Java ZooKeeper accepts a certificate if it is in the trust store, or was issued by an authority in the trust store.

use std::borrow::Cow;
use std::io;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
    verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, TrustAnchor, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme};
use webpki::{
    CertRevocationList, EndEntityCert, ExpirationPolicy, KeyUsage, RevocationOptions, RevocationOptionsBuilder,
    UnknownStatusPolicy, UnsupportedSignatureAlgorithmContext, VerifiedPath,
};
use x509_parser::prelude::FromDer as _;
use x509_parser::x509::X509Name;

use crate::keys::Keys;
use crate::path_rules::{self, Anchor, Order};
use crate::plain_form::{Flaw, INTERMEDIATES_MAX};
use crate::refusal::{Rarity, Untrusted, is_about_revocation, refused};
use crate::revocation::{RSA_SHA_1, Responders, Revocation, Unconfirmed, is_signed_with_sha_1};
use crate::{Mismatch, PeerCertificate, TlsError, encoding, host_names, name_constraints, plain_form};

/// Maximum size of the names of trusted certificates in a handshake message. The protocol has room for 65,535 bytes,
/// but the JDK refuses messages of more than 32,768 (`jdk.tls.maxHandshakeMessageSize`).
const HINTS_BYTES_MAX: usize = 32_000;
/// The same limit for the first message of a handshake, which should fit into a few packets.
const FIRST_HINTS_BYTES_MAX: usize = 4096;

/// Stands for a violation of `path_rules` inside the TLS library, which passes on only its own errors. The fallback
/// check then finds the same violation, and names it.
const BREAKS_A_RULE: webpki::Error = webpki::Error::ExtensionValueInvalid;

/// Whether a certificate belongs to the client or to the server of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// Connects.
    Client,
    /// Accepts connections.
    Server,
}

impl Role {
    /// Returns the role of the other side.
    pub(crate) const fn opposite(self) -> Self {
        match self {
            Self::Client => Self::Server,
            Self::Server => Self::Client,
        }
    }
}

/// The certificates loaded from a trust store.
#[derive(Debug)]
pub(crate) struct Trust {
    /// All certificates in the trust store. A peer that presents one of them is trusted.
    certificates: Vec<CertificateDer<'static>>,
    /// The names and keys of `certificates`.
    anchors: Vec<Anchor>,
    /// CA certificates, which may issue other certificates.
    authorities: Vec<CertificateDer<'static>>,
    /// The CA certificates from `authorities`, converted to the TLS library's format.
    roots: RootCertStore,
    /// Subject names of all trusted certificates. The server sends these names during the handshake, because some
    /// clients use them to choose which certificate to present.
    pub(crate) hints: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
    /// Signature algorithms accepted for revocation lists.
    algorithms_of_lists: Vec<&'static dyn SignatureVerificationAlgorithm>,
    /// Source of the revocation lists. `None` if revocation lists are not used.
    revocation: Option<Revocation>,
    /// OCSP client that checks for revocation after the handshake, or `None` if OCSP is disabled. With OCSP enabled,
    /// revocation lists are consulted only if no responder can say whether a certificate was revoked.
    responders: Option<Arc<Responders>>,
}

impl Trust {
    /// # Errors
    /// If a certificate is invalid.
    pub(crate) fn new(
        certificates: Vec<CertificateDer<'static>>,
        revocation: Option<Revocation>,
        responders: Option<Arc<Responders>>,
        provider: &CryptoProvider,
    ) -> Result<Self, Error> {
        let authorities: Vec<_> = certificates
            .iter()
            .filter(|certificate| plain_form::may_issue(certificate))
            .cloned()
            .collect();
        let mut roots = RootCertStore::empty();
        for authority in &authorities {
            roots.add(authority.clone())?;
        }
        // Like Java, ignore the name constraints of trusted authorities, but not those of intermediate authorities.
        // Source: `sun.security.validator.PKIXValidator` in the JDK.
        for root in &mut roots.roots {
            root.name_constraints = None;
        }
        let algorithms = provider.signature_verification_algorithms;
        Ok(Self {
            hints: certificates.iter().filter_map(plain_form::subject).collect(),
            anchors: plain_form::parsed(&certificates).iter().map(Anchor::of).collect(),
            certificates,
            authorities,
            roots,
            algorithms,
            algorithms_of_lists: algorithms.all.iter().copied().chain([RSA_SHA_1]).collect(),
            revocation,
            responders,
        })
    }

    /// Returns whether lists of revoked certificates come from the web, and so may be missing for a while.
    pub(crate) const fn downloads_lists(&self) -> bool {
        matches!(self.revocation, Some(Revocation::Points(_)))
    }

    /// Returns the names of the trusted certificates, if they fit into `bytes_max`. A part of them is never sent, because
    /// a peer that misses its authority presents no certificate.
    fn hints_within(&self, bytes_max: usize) -> Option<&[DistinguishedName]> {
        let bytes: usize = self
            .hints
            .iter()
            .map(|name| size_of::<u16>() + name.as_ref().len())
            .sum();
        (1..=bytes_max).contains(&bytes).then_some(&self.hints)
    }

    /// Returns whether `certificate` is itself in the trust store. It is then accepted for any purpose.
    pub(crate) fn contains(&self, certificate: &CertificateDer<'_>) -> bool {
        self.certificates.contains(certificate)
    }

    /// Decides whether to accept a peer's certificate. If OCSP is enabled, acceptance is provisional until
    /// [`Trust::confirm`] has checked for revocation after the handshake.
    pub(crate) fn check(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        role: Role,
        now: UnixTime,
    ) -> Result<(), Error> {
        // Like Java, skip the revocation check for a certificate that is itself in the trust store.
        if self.contains(certificate) {
            return Ok(());
        }
        let order = path_rules::check_use(certificate, role)
            .and_then(|()| Order::of(certificate, intermediates, &self.anchors))
            .map_err(|violation| refused(Untrusted::Violation(violation)))?;
        let lists = self.revocation.as_ref().filter(|_| self.responders.is_none());
        let Err(cause) = self.check_chain(certificate, intermediates, role, now, lists) else {
            return Ok(());
        };
        // The TLS library rejects some certificates that Java accepts, such as X.509 version 1 certificates, so fall
        // back to a more lenient check.
        use webpki::Error::{
            CaUsedAsEndEntity, NameConstraintViolation, RequiredEkuNotFoundContext, UnsupportedCertVersion,
            UnsupportedCriticalExtension,
        };
        let is_ordinary = matches!(
            cause,
            NameConstraintViolation | RequiredEkuNotFoundContext(_) | UnsupportedCriticalExtension | BREAKS_A_RULE
        );
        let unusual = plain_form::check(
            certificate,
            intermediates,
            &self.authorities,
            order,
            role,
            now,
            is_ordinary,
        );
        let is_outdated = matches!(
            cause,
            webpki::Error::CertExpired { .. } | webpki::Error::CertNotValidYet { .. }
        );
        if unusual.is_err()
            && !is_outdated
            && !is_about_revocation(&cause)
            && let Some(rarity) = Rarity::find(certificate, intermediates, &self.authorities)
        {
            return Err(refused(Untrusted::Rare(rarity)));
        }
        match (unusual, self.revocation.is_some() || self.responders.is_some()) {
            (Ok(()), false) => Ok(()),
            (Ok(()), true) if !is_about_revocation(&cause) => Err(refused(Untrusted::Unchecked)),
            (Err(Flaw::Violation(violation)), _) if !is_about_revocation(&cause) => {
                Err(refused(Untrusted::Violation(violation)))
            }
            // The TLS library failed only because the certificate has the CA flag or uses X.509 version 1, both of
            // which zebu allows. Report the real problem, which the fallback check found.
            (Err(flaw), _) if matches!(cause, CaUsedAsEndEntity | UnsupportedCertVersion) => {
                Err(refused(Untrusted::Unusual(flaw)))
            }
            // The TLS library failed on an intermediate CA's extended key usage, which both zebu and Java ignore.
            // Report the problem that the operator actually has to fix: the issuer is unknown.
            (Err(Flaw::UnknownIssuer), _) if matches!(cause, RequiredEkuNotFoundContext(_)) => {
                Err(refused(Untrusted::Unusual(Flaw::UnknownIssuer)))
            }
            _ => Err(refused(Untrusted::Chain(cause))),
        }
    }

    /// Asks OCSP responders whether a peer's certificates were revoked. Does nothing if OCSP is disabled.
    ///
    /// Call this after the handshake, which performs all other certificate checks. It can take a few seconds if a
    /// responder does not reply.
    ///
    /// # Errors
    /// If a certificate was revoked, or if its status cannot be determined from a responder or a revocation list.
    pub(crate) async fn confirm(&self, certificates: &[CertificateDer<'_>], role: Role) -> io::Result<()> {
        let (Some(responders), Some((certificate, intermediates))) = (&self.responders, certificates.split_first())
        else {
            return Ok(());
        };
        if self.contains(certificate) {
            return Ok(());
        }
        let now = UnixTime::now();
        let fail = |kind, cause| io::Error::new(kind, refused(cause));
        let issued = self.issued(certificate, intermediates, role, now);
        let issued = issued.map_err(|cause| fail(io::ErrorKind::InvalidData, Untrusted::Chain(cause)))?;
        let reason = match responders.confirm(issued, self.algorithms).await {
            Ok(()) => return Ok(()),
            Err(Unconfirmed::Revoked(responder)) => {
                return Err(fail(io::ErrorKind::InvalidData, Untrusted::Revoked { responder }));
            }
            Err(Unconfirmed::Undecided(reason)) => reason,
        };
        let lists = match &self.revocation {
            None => "revocation lists are not used (crl)".to_owned(),
            Some(lists) => match self.check_chain(certificate, intermediates, role, now, Some(lists)) {
                Ok(()) => return Ok(()),
                Err(cause) => Untrusted::Chain(cause).to_string(),
            },
        };
        // Use `ErrorKind::Other`, because the failure may be temporary: the responder may just be down. `InvalidData`
        // would tell the caller that the certificate itself is bad.
        Err(fail(io::ErrorKind::Other, Untrusted::Undecided { reason, lists }))
    }

    /// Returns the peer's certificate and the intermediate certificates above it, each paired with its issuer's
    /// certificate.
    fn issued(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        role: Role,
        now: UnixTime,
    ) -> Result<Vec<(CertificateDer<'static>, CertificateDer<'static>)>, webpki::Error> {
        let certificate = EndEntityCert::try_from(certificate)?;
        let roots = self.roots_for(&certificate, intermediates);
        let path = self.path(&certificate, intermediates, &roots, role, now, None)?;
        // `roots` has the same order as `authorities`.
        let mut authorities = self.authorities.iter().zip(roots.iter());
        let authority = authorities.find(|(_, root)| *root == path.anchor());
        let (authority, _) = authority.ok_or(webpki::Error::UnknownIssuer)?;
        let chain = chain(&path);
        let issuers: Vec<_> = chain.iter().skip(1).chain([authority]).cloned().collect();
        Ok(chain.into_iter().zip(issuers).collect())
    }

    /// Returns the trusted authorities, with their names encoded as in the peer's certificates. The TLS library compares
    /// names byte by byte, but a tool that renews an authority's certificate may choose another string type.
    fn roots_for(
        &self,
        certificate: &EndEntityCert<'_>,
        intermediates: &[CertificateDer<'_>],
    ) -> Cow<'_, [TrustAnchor<'static>]> {
        let mut roots = Cow::Borrowed(&self.roots.roots[..]);
        let intermediates = plain_form::parsed(&intermediates[..intermediates.len().min(INTERMEDIATES_MAX)]);
        // A root that the peer sends along says nothing about the encoding in the certificates below it.
        let issued = intermediates
            .iter()
            .filter(|issued| issued.issuer().as_raw() != issued.subject().as_raw());
        let issuers = issued.filter_map(|issued| encoding::content(issued.issuer().as_raw()));
        let issuers: Vec<_> = issuers.chain([certificate.issuer()]).collect();
        if roots.iter().any(|root| issuers.contains(&root.subject.as_ref())) {
            return roots;
        }
        for issuer in issuers {
            let encoded = encoding::sequence(&[issuer]);
            let Ok((_, name)) = X509Name::from_der(&encoded) else {
                continue;
            };
            for (index, root) in self.roots.roots.iter().enumerate() {
                let subject = encoding::sequence(&[&root.subject]);
                if X509Name::from_der(&subject)
                    .is_ok_and(|(_, subject)| name_constraints::is_same_name(&subject, &name))
                {
                    roots.to_mut()[index].subject = issuer.to_vec().into();
                }
            }
        }
        roots
    }

    /// Builds the chain from a certificate up to a trusted CA, checking signatures, validity periods and purposes.
    fn path<'a>(
        &self,
        certificate: &'a EndEntityCert<'a>,
        intermediates: &'a [CertificateDer<'a>],
        roots: &'a [TrustAnchor<'a>],
        role: Role,
        now: UnixTime,
        revocation: Option<RevocationOptions<'_>>,
    ) -> Result<VerifiedPath<'a>, webpki::Error> {
        let usage = match role {
            Role::Client => KeyUsage::client_auth(),
            Role::Server => KeyUsage::server_auth(),
        };
        let order = Order::of(&certificate.der(), intermediates, &self.anchors).map_err(|_| BREAKS_A_RULE)?;
        let check_rules = |path: &VerifiedPath<'_>| self.check_rules(path, roots, order, now);
        let Some(revocation) = revocation else {
            return certificate.verify_for_usage(
                self.algorithms.all,
                roots,
                intermediates,
                now,
                usage,
                None,
                Some(&check_rules),
            );
        };
        // RSA with SHA-1 is allowed for revocation lists but not for certificates. Because the TLS library uses one set
        // of algorithms for both, include SHA-1 here and let `check_algorithms` reject certificates signed with it.
        let (algorithms, revocation) = (&self.algorithms_of_lists, Some(revocation));
        certificate.verify_for_usage(
            algorithms,
            roots,
            intermediates,
            now,
            usage,
            revocation,
            Some(&|path| check_algorithms(path).and_then(|()| check_rules(path))),
        )
    }

    /// Checks a path of the TLS library against `path_rules`. `roots` has the same order as `authorities`.
    fn check_rules(
        &self,
        path: &VerifiedPath<'_>,
        roots: &[TrustAnchor<'_>],
        order: Order<'_>,
        now: UnixTime,
    ) -> Result<(), webpki::Error> {
        let chain = chain(path);
        let parsed = plain_form::parsed(&chain);
        let certificates = Vec::from_iter(&parsed);
        // A renewed authority can be in the trust store twice, with the same name and key.
        let authorities = self
            .authorities
            .iter()
            .zip(roots)
            .filter(|(_, root)| *root == path.anchor());
        let mut authorities = authorities.filter_map(|(der, _)| x509_parser::parse_x509_certificate(der).ok());
        let is_valid = parsed.len() == chain.len()
            && authorities.any(|(_, authority)| path_rules::check(&certificates, &authority, order, now).is_ok());
        is_valid.then_some(()).ok_or(BREAKS_A_RULE)
    }

    /// Uses the TLS library to check that a certificate chains to a trusted CA, is allowed for `role`, and is within
    /// its validity period. If `lists` is set, also checks whether the certificate was revoked.
    fn check_chain(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        role: Role,
        now: UnixTime,
        lists: Option<&Revocation>,
    ) -> Result<(), webpki::Error> {
        let certificate = EndEntityCert::try_from(certificate)?;
        let roots = self.roots_for(&certificate, intermediates);
        let verify =
            |options: Option<RevocationOptions<'_>>| self.path(&certificate, intermediates, &roots, role, now, options);
        let Some(revocation) = lists else {
            return verify(None).map(|_| ());
        };
        let lists = revocation.lists();
        let mut lists: Vec<_> = lists.iter().map(|list| &list.content).collect();
        let check = |lists: &[&CertRevocationList<'_>], unknown| match RevocationOptionsBuilder::new(lists) {
            Ok(options) => {
                let options = options.with_expiration_policy(ExpirationPolicy::Enforce);
                let options = options.with_status_policy(unknown);
                verify(Some(options.build())).map(|_| ())
            }
            Err(_no_lists) => Err(webpki::Error::UnknownRevocationStatus),
        };
        let is_unsuitable =
            |checked: &Result<(), webpki::Error>| checked.as_ref().is_err_and(|cause| !is_about_revocation(cause));
        let mut checked = check(&lists, UnknownStatusPolicy::Deny);
        // The TLS library uses only the first revocation list whose issuer name matches. After a CA changes its key,
        // several lists may have the same issuer name but be signed with different keys. Drop the lists signed with the
        // wrong key, and check again.
        if is_unsuitable(&checked) && verify(None).is_ok() {
            lists.retain(|list| !is_unsuitable(&check(&[*list], UnknownStatusPolicy::Allow)));
            checked = check(&lists, UnknownStatusPolicy::Deny);
        }
        // If the revocation list is missing or has expired, start downloading from the URLs in the peer's certificates.
        // The CA may have moved its list to a URL that only newer certificates contain.
        if let Err(webpki::Error::UnknownRevocationStatus | webpki::Error::CrlExpired { .. }) = checked {
            let path = verify(None)?;
            if let Revocation::Points(points) = revocation {
                points.add(&chain(&path));
            }
        }
        checked
    }

    fn verify_tls12(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(key) = plain_form::key_of_unreadable(certificate) else {
            return verify_tls12_signature(message, certificate, signature, &self.algorithms);
        };
        let algorithms = self.algorithms.mapping.iter();
        let mut algorithms = algorithms
            .filter(|(scheme, _)| *scheme == signature.scheme)
            .flat_map(|(_, algorithms)| *algorithms);
        algorithms
            .any(|algorithm| {
                algorithm
                    .verify_signature(&key.bits, message, signature.signature())
                    .is_ok()
            })
            .then(HandshakeSignatureValid::assertion)
            .ok_or(Error::InvalidCertificate(CertificateError::BadSignature))
    }

    fn verify_tls13(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match plain_form::key_of_unreadable(certificate) {
            None => verify_tls13_signature(message, certificate, signature, &self.algorithms),
            Some(key) => verify_tls13_signature_with_raw_key(message, &key.info, signature, &self.algorithms),
        }
    }
}

/// Rejects a chain if any of its certificates is signed with SHA-1.
fn check_algorithms(path: &VerifiedPath<'_>) -> Result<(), webpki::Error> {
    match chain(path).iter().any(is_signed_with_sha_1) {
        true => Err(webpki::Error::UnsupportedSignatureAlgorithmContext(
            UnsupportedSignatureAlgorithmContext {
                signature_algorithm_id: RSA_SHA_1.signature_alg_id().to_vec(),
                supported_algorithms: Vec::new(),
            },
        )),
        false => Ok(()),
    }
}

/// Returns the peer's certificate, followed by the intermediate certificates up to the trusted authority.
fn chain(path: &VerifiedPath<'_>) -> Vec<CertificateDer<'static>> {
    let issuers = path.intermediate_certificates().map(|issuer| issuer.der().into_owned());
    std::iter::once(path.end_entity().der().into_owned())
        .chain(issuers)
        .collect()
}

/// Verifies the peer's certificate, on both incoming and outgoing connections.
#[derive(Debug)]
pub(crate) struct Verifier {
    pub(crate) trust: Arc<Trust>,
    /// Whether this side demands a certificate when it accepts a connection.
    pub(crate) is_required: bool,
    /// Expected host names and addresses of the server being connected to. Its certificate must contain at least one of
    /// them. `None` if host names are not verified.
    pub(crate) names: Option<Vec<String>>,
    /// Keys whose certificates need not contain one of `names`: see [`TlsContext::is_own`](crate::TlsContext::is_own).
    pub(crate) exempt: Option<Arc<Keys>>,
}

/// Methods shared by the library's client and server verifier traits.
macro_rules! signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.trust.verify_tls12(message, certificate, signature)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            self.trust.verify_tls13(message, certificate, signature)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.trust.algorithms.supported_schemes()
        }
    };
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.trust.hints_within(HINTS_BYTES_MAX).unwrap_or_default()
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust.check(certificate, intermediates, Role::Client, now)?;
        Ok(ClientCertVerified::assertion())
    }

    signatures!();
}

impl ServerCertVerifier for Verifier {
    /// Lets a server with several keys choose one that is trusted here. Java gives up if none of its issuers is named,
    /// so only members get these names: they get the same names when they connect to this server.
    fn root_hint_subjects(&self) -> Option<&[DistinguishedName]> {
        self.trust
            .hints_within(FIRST_HINTS_BYTES_MAX)
            .filter(|_| self.is_required)
    }

    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.trust.check(certificate, intermediates, Role::Server, now)?;
        if let Some(names) = &self.names
            && !self.exempt.as_ref().is_some_and(|keys| keys.contains(certificate))
        {
            PeerCertificate::new(certificate, intermediates)
                .check_names(names, Mismatch::Refused)
                .map_err(refused)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    signatures!();
}

impl PeerCertificate {
    /// Checks whether the certificate was issued for one of `names`, the expected names of the peer.
    ///
    /// # Errors
    /// If no name matches and `mismatch` is `Mismatch::Refused`.
    pub fn check_names(&self, names: &[String], mismatch: Mismatch) -> Result<(), TlsError> {
        if mismatch == Mismatch::Ignored || names.iter().any(|name| host_names::is_for(self.der(), name)) {
            return Ok(());
        }
        let mut names = names.to_vec();
        names.dedup();
        let expected = names.join(" or ");
        if mismatch == Mismatch::Refused {
            return Err(TlsError::OtherName { expected });
        }
        tracing::warn!(%expected, "the peer's certificate does not match its host name; accepted because host names are not verified");
        Ok(())
    }
}
