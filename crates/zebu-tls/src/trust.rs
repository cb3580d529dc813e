//! Decides which client and server certificates to accept.
//!
//! Java ZooKeeper accepts a certificate if it is in the trust store, or was issued by an authority in the trust store.

use std::sync::Arc;
use std::{fmt, io};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
    verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, RootCertStore, SignatureScheme,
};
use webpki::{
    CertRevocationList, EndEntityCert, ExpirationPolicy, KeyUsage, RevocationOptions, RevocationOptionsBuilder,
    UnknownStatusPolicy, UnsupportedSignatureAlgorithmContext, VerifiedPath,
};

use crate::plain_form::Flaw;
use crate::revocation::{RSA_SHA_1, Responders, Revocation, Unconfirmed, is_signed_with_sha_1};
use crate::{Mismatch, PeerCertificate, TlsError, host_names, plain_form};

/// Whether a certificate belongs to the client or to the server of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// Connects.
    Client,
    /// Accepts connections.
    Server,
}

/// The certificates loaded from a trust store.
#[derive(Debug)]
pub(crate) struct Trust {
    /// All certificates in the trust store. A peer that presents one of them is trusted.
    certificates: Vec<CertificateDer<'static>>,
    /// CA certificates, which may issue other certificates.
    authorities: Vec<CertificateDer<'static>>,
    /// The CA certificates from `authorities`, converted to the TLS library's format.
    roots: RootCertStore,
    /// Subject names of all trusted certificates. The server sends these names during the handshake, because some
    /// clients use them to choose which certificate to present.
    hints: Vec<DistinguishedName>,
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
            certificates,
            authorities,
            roots,
            algorithms,
            algorithms_of_lists: algorithms.all.iter().copied().chain([RSA_SHA_1]).collect(),
            revocation,
            responders,
        })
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
        if self.certificates.contains(certificate) {
            return Ok(());
        }
        if role == Role::Client && !plain_form::may_be_client(certificate) {
            return Err(refused(Untrusted::KeyUsage));
        }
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
            NameConstraintViolation | RequiredEkuNotFoundContext(_) | UnsupportedCriticalExtension
        );
        let unusual = plain_form::check(certificate, intermediates, &self.authorities, role, now, is_ordinary);
        match (unusual, self.revocation.is_some() || self.responders.is_some()) {
            (Ok(()), false) => Ok(()),
            (Ok(()), true) if !is_about_revocation(&cause) => Err(refused(Untrusted::Unchecked)),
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
        if self.certificates.contains(certificate) {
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
        let path = self.path(&certificate, intermediates, role, now, None)?;
        // `roots` has the same order as `authorities`.
        let mut authorities = self.authorities.iter().zip(&self.roots.roots);
        let authority = authorities.find(|(_, root)| *root == path.anchor());
        let (authority, _) = authority.ok_or(webpki::Error::UnknownIssuer)?;
        let chain = chain(&path);
        let issuers: Vec<_> = chain.iter().skip(1).chain([authority]).cloned().collect();
        Ok(chain.into_iter().zip(issuers).collect())
    }

    /// Builds the chain from a certificate up to a trusted CA, checking signatures, validity periods and purposes.
    fn path<'a>(
        &'a self,
        certificate: &'a EndEntityCert<'a>,
        intermediates: &'a [CertificateDer<'a>],
        role: Role,
        now: UnixTime,
        revocation: Option<RevocationOptions<'_>>,
    ) -> Result<VerifiedPath<'a>, webpki::Error> {
        let usage = match role {
            Role::Client => KeyUsage::client_auth(),
            Role::Server => KeyUsage::server_auth(),
        };
        let roots = &self.roots.roots;
        let Some(revocation) = revocation else {
            return certificate.verify_for_usage(self.algorithms.all, roots, intermediates, now, usage, None, None);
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
            Some(&check_algorithms),
        )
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
        let verify =
            |options: Option<RevocationOptions<'_>>| self.path(&certificate, intermediates, role, now, options);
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
    /// Whether a client has to present a certificate.
    pub(crate) is_required: bool,
    /// Expected host names and addresses of the server being connected to. Its certificate must contain at least one of
    /// them. `None` if host names are not verified.
    pub(crate) names: Option<Vec<String>>,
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
        &self.trust.hints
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
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.trust.check(certificate, intermediates, Role::Server, now)?;
        if let Some(names) = &self.names {
            PeerCertificate::new(certificate, intermediates)
                .check_names(names, Mismatch::Refused)
                .map_err(refused)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    signatures!();
}

/// Why a certificate was rejected. `Display` produces the log message.
///
/// Messages must not contain dates, because the logging code detects repeated rejections by comparing their text.
#[derive(Debug)]
enum Untrusted {
    Chain(webpki::Error),
    /// The certificate failed both the TLS library's check and the more lenient fallback check in the `plain_form`
    /// module. Holds the error from the fallback check.
    Unusual(Flaw),
    /// The client's certificate does not allow its key to be used for signatures.
    KeyUsage,
    /// The settings require a revocation check, but the check cannot be performed on this certificate.
    Unchecked,
    /// An OCSP responder reported the certificate as revoked.
    Revoked {
        responder: String,
    },
    /// Neither a responder nor a revocation list says whether the certificate was revoked.
    Undecided {
        reason: String,
        lists: String,
    },
}

fn is_about_revocation(error: &webpki::Error) -> bool {
    use webpki::Error::{CertRevoked, CrlExpired, UnknownRevocationStatus};
    matches!(error, CertRevoked | CrlExpired { .. } | UnknownRevocationStatus)
}

impl fmt::Display for Untrusted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        use webpki::Error::{
            CertExpired, CertNotValidYet, CertRevoked, CrlExpired, InvalidSignatureForPublicKey,
            RequiredEkuNotFoundContext, UnknownIssuer, UnknownRevocationStatus, UnsupportedSignatureAlgorithmContext,
        };
        f.write_str(match self {
            Self::Unchecked => {
                "the certificate has no extensions, is a CA certificate, or depends on policies, on constraints for \
                 distinguished names or on an intermediate authority for other purposes, so it cannot be checked for \
                 revocation (crl, ocsp)"
            }
            Self::KeyUsage => "the certificate may not be used for signatures, which every client needs (key usage)",
            Self::Revoked { responder } => {
                return write!(f, "the certificate was revoked by its authority, according to {responder} (ocsp)");
            }
            Self::Undecided { reason, lists } => {
                return write!(f, "nothing confirms that the certificate was not revoked (ocsp): {reason}; {lists}");
            }
            Self::Chain(UnknownIssuer) | Self::Unusual(Flaw::UnknownIssuer) => {
                "the certificate was not issued by an authority in the trust store"
            }
            Self::Chain(InvalidSignatureForPublicKey) => {
                "the certificate was issued by another authority, which has the same name as one in the trust store"
            }
            Self::Chain(CertExpired { .. }) | Self::Unusual(Flaw::Expired) => "the certificate has expired",
            Self::Chain(CertNotValidYet { .. }) | Self::Unusual(Flaw::NotValidYet) => "the certificate is not valid yet",
            Self::Chain(RequiredEkuNotFoundContext(_)) => {
                "the certificate may not be used for this purpose (extended key usage)"
            }
            Self::Chain(UnsupportedSignatureAlgorithmContext(_)) => {
                "the certificate, or one between it and its authority, is signed with an algorithm that is not secure, such as SHA-1; issue it again with SHA-256"
            }
            Self::Unusual(Flaw::Unsuitable) => {
                "the certificate is marked as a CA certificate or has no extensions, and is signed with SHA-1, or may \
                 not be used for this purpose; issue it again"
            }
            Self::Chain(CertRevoked) => "the certificate was revoked by its authority",
            Self::Chain(CrlExpired { .. }) => "the revocation list of the certificate's authority has expired (crl)",
            Self::Chain(UnknownRevocationStatus) => {
                "there is no revocation list of the certificate's authority, or none yet (crl)"
            }
            // Truncate the error message, because it can quote arbitrarily long text from the peer's certificate.
            Self::Chain(other) => return write!(f, "the certificate is not accepted: {:.200}", other.to_string()),
        })
    }
}

impl std::error::Error for Untrusted {}

/// Returns an error that rejects a certificate with the TLS alert `certificate_unknown`. Java sends this alert for
/// every rejected certificate, whatever the cause.
fn refused(cause: impl std::error::Error + Send + Sync + 'static) -> Error {
    Error::InvalidCertificate(CertificateError::Other(OtherError(Arc::new(cause))))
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
        let expected = names.join(" or ");
        if mismatch == Mismatch::Refused {
            return Err(TlsError::OtherName { expected });
        }
        tracing::warn!(%expected, "the peer's certificate does not match its host name; accepted because host names are not verified");
        Ok(())
    }
}
