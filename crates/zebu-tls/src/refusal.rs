//! Says why a certificate was refused, and what to do about it. Nothing here admits a certificate.

use std::fmt;
use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use rustls::{CertificateError, Error, OtherError};
use x509_parser::certificate::X509Certificate;
use x509_parser::oid_registry::OID_PKCS1_RSASSAPSS;
use x509_parser::public_key::PublicKey;

use crate::path_rules::Violation;
use crate::plain_form::{self, Flaw, INTERMEDIATES_MAX};
use crate::{name_constraints, signatures};

/// The command that issues a certificate, without its end.
const ISSUE: &str = "openssl x509 -req -in REQUEST.csr -CA CA.pem -CAkey CA.key -days 365 -extfile EXTENSIONS -sha256";

/// Why a certificate was rejected. `Display` produces the log message.
///
/// Messages must not contain dates, because the logging code detects repeated rejections by comparing their text.
#[derive(Debug)]
pub(crate) enum Untrusted {
    Rare(Rarity),
    Chain(webpki::Error),
    /// The certificate failed both the TLS library's check and the more lenient fallback check in the `plain_form`
    /// module. Holds the error from the fallback check.
    Unusual(Flaw),
    Violation(Violation),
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

pub(crate) fn is_about_revocation(error: &webpki::Error) -> bool {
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
            Self::Rare(rarity) => return rarity.fmt(f),
            Self::Unchecked => {
                return write!(
                    f,
                    "the certificate has no extensions, is a CA certificate, or depends on policies, on constraints for \
                     distinguished names or on an intermediate authority for other purposes, so it cannot be checked for \
                     revocation (crl, ocsp); issue it again with basicConstraints=CA:FALSE: `{ISSUE}`"
                );
            }
            Self::Chain(webpki::Error::NameConstraintViolation) => return Violation::Names.fmt(f),
            Self::Violation(violation) | Self::Unusual(Flaw::Violation(violation)) => return violation.fmt(f),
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
            Self::Chain(RequiredEkuNotFoundContext(context)) if context.required == webpki::KeyUsage::client_auth() => {
                "the certificate may not be used for this purpose (extended key usage): a client needs clientAuth"
            }
            Self::Chain(RequiredEkuNotFoundContext(_)) => {
                "the certificate may not be used for this purpose (extended key usage): a server needs serverAuth"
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
            Self::Chain(other) => {
                let cause = other.to_string();
                return write!(f, "the certificate is not accepted: {cause:.200}; issue it again: `{ISSUE}`");
            }
        })
    }
}

impl std::error::Error for Untrusted {}

/// Returns an error that rejects a certificate with the TLS alert `certificate_unknown`. Java sends this alert for
/// every rejected certificate, whatever the cause.
pub(crate) fn refused(cause: impl std::error::Error + Send + Sync + 'static) -> Error {
    Error::InvalidCertificate(CertificateError::Other(OtherError(Arc::new(cause))))
}

/// Returns whether a certificate was refused only for lack of a current list of revoked ones.
pub(crate) fn lacks_list(error: &Error) -> bool {
    let Error::InvalidCertificate(CertificateError::Other(cause)) = error else {
        return false;
    };
    use webpki::Error::{CrlExpired, UnknownRevocationStatus};
    matches!(
        cause.0.downcast_ref(),
        Some(Untrusted::Chain(CrlExpired { .. } | UnknownRevocationStatus))
    )
}

/// A property of a chain that Java may accept, but zebu does not.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Rarity {
    Algorithm,
    PssSalt,
    ShortKey,
    IssuerSpelling,
    CriticalExtension,
}

impl Rarity {
    /// Looks for such a property on the way from a refused certificate to a trusted authority. Returns `None` if there
    /// is none, or if the names of the issuers do not lead to such an authority.
    pub(crate) fn find(
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        authorities: &[CertificateDer<'_>],
    ) -> Option<Self> {
        let (_, mut issued) = x509_parser::parse_x509_certificate(certificate).ok()?;
        let mut intermediates = plain_form::parsed(&intermediates[..intermediates.len().min(INTERMEDIATES_MAX)]);
        let authorities = plain_form::parsed(authorities);
        let mut found = None;
        loop {
            let is_issuer =
                |issuer: &X509Certificate<'_>| name_constraints::is_same_name(issuer.subject(), issued.issuer());
            if let Some(authority) = authorities.iter().find(|authority| is_issuer(authority)) {
                return found.or_else(|| Self::between(authority, &issued));
            }
            let issuer = intermediates.remove(intermediates.iter().position(is_issuer)?);
            found = found.or_else(|| Self::between(&issuer, &issued));
            issued = issuer;
        }
    }

    fn between(issuer: &X509Certificate<'_>, issued: &X509Certificate<'_>) -> Option<Self> {
        if matches!(issuer.public_key().parsed(), Ok(PublicKey::RSA(key)) if key.modulus.len() < 2048 / 8) {
            Some(Self::ShortKey)
        } else if signatures::algorithms_for(issuer, issued).next().is_none() {
            let is_pss = issued.signature_algorithm.algorithm == OID_PKCS1_RSASSAPSS;
            Some(if is_pss { Self::PssSalt } else { Self::Algorithm })
        } else if !signatures::has_signed(issuer, issued) {
            None
        } else if !plain_form::has_known_extensions(issued) {
            Some(Self::CriticalExtension)
        } else {
            (issuer.subject().as_raw() != issued.issuer().as_raw()).then_some(Self::IssuerSpelling)
        }
    }
}

impl fmt::Display for Rarity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cause = match self {
            Self::Algorithm => {
                "is signed with an algorithm that is not secure, such as SHA-1, or is rare, such as DSA or Ed448; issue it \
                 again with SHA-256, from an authority with an RSA, P-256, P-384 or P-521 key"
            }
            Self::PssSalt => {
                "is signed with RSA-PSS parameters that are not supported, such as a salt that is not as long as the \
                 hash; issue it again"
            }
            Self::ShortKey => {
                "is signed with an RSA key of fewer than 2048 bits; issue it again from an authority with a longer key"
            }
            Self::IssuerSpelling => {
                "names its issuer in another string type or letter case than the issuer's certificate does; issue it \
                 again with that certificate"
            }
            Self::CriticalExtension => {
                "has a critical extension that is not supported; issue it again without that extension"
            }
        };
        let options = match self {
            Self::PssSalt => " -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest",
            _ => "",
        };
        write!(
            f,
            "the certificate, or one between it and its authority, {cause}: `{ISSUE}{options}`"
        )
    }
}
