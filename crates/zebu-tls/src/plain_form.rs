//! Fallback validation for certificates that Java accepts but the TLS library rejects.
//!
//! Ensembles that use such certificates must keep working after a move to zebu. There are two common cases:
//! - Hand-made certificates often have no extensions at all (`openssl x509 -req` without an extension file), or are
//!   marked as CAs even though they belong to a client (`openssl req -x509`).
//! - Corporate CA certificates often have critical policy extensions, constraints on distinguished names, or a
//!   different extended key usage than the certificates they sign.

use std::collections::VecDeque;
use std::rc::Rc;

use rustls::DistinguishedName;
use rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer, UnixTime};
use webpki::EndEntityCert;
use x509_parser::asn1_rs::{Any, FromDer, Oid};
use x509_parser::certificate::X509Certificate;
use x509_parser::oid_registry::{
    OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA, OID_X509_EXT_BASIC_CONSTRAINTS, OID_X509_EXT_CERTIFICATE_POLICIES,
    OID_X509_EXT_EXTENDED_KEY_USAGE, OID_X509_EXT_INHIBIT_ANY_POLICY, OID_X509_EXT_KEY_USAGE,
    OID_X509_EXT_NAME_CONSTRAINTS, OID_X509_EXT_POLICY_CONSTRAINTS, OID_X509_EXT_POLICY_MAPPINGS,
    OID_X509_EXT_SUBJECT_ALT_NAME,
};
use x509_parser::time::ASN1Time;
use x509_parser::x509::X509Version;

use crate::path_rules::{self, Order, Violation};
use crate::signatures;
use crate::trust::Role;

/// Maximum number of intermediate certificates to consider from a peer. Limits how much work a peer can trigger.
pub(crate) const INTERMEDIATES_MAX: usize = 8;

/// The certificate extensions that zebu understands. A certificate with any other critical extension is rejected.
const KNOWN: [Oid<'static>; 9] = [
    OID_X509_EXT_BASIC_CONSTRAINTS,
    OID_X509_EXT_KEY_USAGE,
    OID_X509_EXT_EXTENDED_KEY_USAGE,
    OID_X509_EXT_SUBJECT_ALT_NAME,
    OID_X509_EXT_NAME_CONSTRAINTS,
    OID_X509_EXT_CERTIFICATE_POLICIES,
    OID_X509_EXT_POLICY_CONSTRAINTS,
    OID_X509_EXT_POLICY_MAPPINGS,
    OID_X509_EXT_INHIBIT_ANY_POLICY,
];

/// Why an unusual certificate was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flaw {
    /// The certificate cannot be parsed, is signed with SHA-1, or fails the usage checks in `may_be_used`.
    Unsuitable,
    Expired,
    NotValidYet,
    /// The certificate was not issued by any CA in the trust store.
    UnknownIssuer,
    /// There is a path to a trusted CA, but it breaks a rule.
    Violation(Violation),
}

/// Rechecks a certificate that the TLS library rejected. Accepts it if a trusted CA issued it, directly or through
/// intermediates sent by the peer.
///
/// If `is_ordinary` is false, this second chance is limited to X.509 version 1 certificates, CA certificates, and
/// certificates with `anyExtendedKeyUsage`. If it is true, regular client and server certificates qualify too. Pass
/// true when the library rejected the chain because of an extension that this module can check itself.
///
/// # Errors
/// If the certificate is not valid.
pub(crate) fn check(
    certificate: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    authorities: &[CertificateDer<'_>],
    order: Order<'_>,
    role: Role,
    now: UnixTime,
    is_ordinary: bool,
) -> Result<(), Flaw> {
    let (_, certificate) = x509_parser::parse_x509_certificate(certificate).map_err(|_| Flaw::Unsuitable)?;
    check_dates(&certificate, now)?;
    if is_signed_with_sha_1(&certificate) || !may_be_used(&certificate, role, is_ordinary) {
        return Err(Flaw::Unsuitable);
    }
    let authorities = parsed(authorities);
    let mut intermediates = parsed(&intermediates[..intermediates.len().min(INTERMEDIATES_MAX)]);
    // As in Java, the extended key usage counts only in the peer's own certificate.
    intermediates.retain(|issuer| check_dates(issuer, now).is_ok() && issuer.is_ca());
    // Search breadth-first for a chain that leads to a trusted CA. The queue holds the partial chains that have yet to
    // be extended. Each intermediate certificate needs to be tried only once, because the first chain to reach it is
    // also the shortest.
    let mut open = VecDeque::from([Rc::new(Chain {
        certificate,
        below: None,
    })]);
    let mut flaw = Flaw::UnknownIssuer;
    while let Some(chain) = open.pop_front() {
        let mut path: Vec<_> = chain.certificates().collect();
        path.reverse();
        for authority in authorities
            .iter()
            .filter(|authority| has_issued(authority, &chain.certificate))
        {
            match path_rules::check(&path, authority, order, now) {
                Ok(()) => return Ok(()),
                // A path in the right order shows the real problem.
                Err(Violation::Order) if flaw != Flaw::UnknownIssuer => {}
                Err(violation) => flaw = Flaw::Violation(violation),
            }
        }
        let (issuers, others) = intermediates.into_iter().partition::<Vec<_>, _>(|issuer| {
            permits_below(issuer, chain.intermediates()) && has_issued(issuer, &chain.certificate)
        });
        intermediates = others;
        open.extend(issuers.into_iter().map(|certificate| {
            let below = Some(chain.clone());
            Rc::new(Chain { certificate, below })
        }));
    }
    Err(flaw)
}

/// A certificate chain, stored as a linked list that ends with the peer's certificate. Each certificate is the issuer
/// of the next one.
struct Chain<'a> {
    certificate: X509Certificate<'a>,
    below: Option<Rc<Self>>,
}

impl<'a> Chain<'a> {
    /// Returns all certificates, from the top of the chain down to the peer's certificate.
    fn certificates(&self) -> impl Iterator<Item = &X509Certificate<'a>> {
        let chains = std::iter::successors(Some(self), |chain| chain.below.as_deref());
        chains.map(|chain| &chain.certificate)
    }

    /// Returns the number of intermediate certificates.
    fn intermediates(&self) -> usize {
        self.certificates().count() - 1
    }
}

pub(crate) fn parsed<'a>(certificates: &'a [CertificateDer<'a>]) -> Vec<X509Certificate<'a>> {
    let certificates = certificates.iter();
    certificates
        .filter_map(|certificate| Some(x509_parser::parse_x509_certificate(certificate).ok()?.1))
        .collect()
}

pub(crate) fn check_dates(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), Flaw> {
    let now = i64::try_from(now.as_secs())
        .ok()
        .and_then(|now| ASN1Time::from_timestamp(now).ok())
        .ok_or(Flaw::Unsuitable)?;
    let validity = certificate.validity();
    if now < validity.not_before {
        return Err(Flaw::NotValidYet);
    }
    match now > validity.not_after {
        true => Err(Flaw::Expired),
        false => Ok(()),
    }
}

fn is_signed_with_sha_1(certificate: &X509Certificate<'_>) -> bool {
    [OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA].contains(&certificate.signature.algorithm)
}

/// Returns whether the peer may use this certificate in the given `role`, as TLS client or server.
///
/// X.509 version 1 certificates always pass, because they have no usage restrictions. In later versions, the key usage
/// must allow signing, and the extended key usage must allow the role. If the `is_ordinary` flag is false, the
/// certificate must also be a CA certificate or have `anyExtendedKeyUsage`.
pub(crate) fn may_be_used(certificate: &X509Certificate<'_>, role: Role, is_ordinary: bool) -> bool {
    if certificate.version() == X509Version::V1 {
        return true;
    }
    let Ok(purposes) = certificate.extended_key_usage() else {
        return false;
    };
    (is_ordinary || certificate.is_ca() || purposes.is_some_and(|purposes| purposes.value.any))
        && may_sign_messages(certificate)
        && permits(certificate, role)
}

/// Returns whether a certificate's key may sign handshake messages.
pub(crate) fn may_sign_messages(certificate: &X509Certificate<'_>) -> bool {
    certificate
        .key_usage()
        .is_ok_and(|usage| usage.is_none_or(|usage| usage.value.digital_signature()))
}

/// Returns whether all of a certificate's critical extensions are recognized.
pub(crate) fn has_known_extensions(certificate: &X509Certificate<'_>) -> bool {
    let mut extensions = certificate.extensions().iter();
    extensions.all(|extension| !extension.critical || KNOWN.contains(&extension.oid))
}

/// Returns whether a certificate has no unknown critical extensions, and its extended key usage allows `role`.
fn permits(certificate: &X509Certificate<'_>, role: Role) -> bool {
    has_known_extensions(certificate) && has_purpose(certificate, role)
}

/// Returns whether a certificate's extended key usage allows `role`.
pub(crate) fn has_purpose(certificate: &X509Certificate<'_>, role: Role) -> bool {
    certificate.extended_key_usage().is_ok_and(|purposes| {
        purposes.is_none_or(|purposes| {
            purposes.value.any
                || match role {
                    Role::Client => purposes.value.client_auth,
                    Role::Server => purposes.value.server_auth,
                }
        })
    })
}

pub(crate) fn may_sign_certificates(certificate: &X509Certificate<'_>) -> bool {
    certificate
        .key_usage()
        .is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()))
}

/// Returns whether an issuer's path length constraint allows `count` intermediate certificates below it.
fn permits_below(issuer: &X509Certificate<'_>, count: usize) -> bool {
    issuer.basic_constraints().is_ok_and(|constraints| {
        let most = constraints.and_then(|constraints| constraints.value.path_len_constraint);
        most.is_none_or(|most| count <= most as usize)
    })
}

fn has_issued(issuer: &X509Certificate<'_>, certificate: &X509Certificate<'_>) -> bool {
    issuer.subject().as_raw() == certificate.issuer().as_raw() && signatures::has_signed(issuer, certificate)
}

/// Returns whether a trusted certificate may act as a certificate authority. As in Java, a client or server certificate
/// may not, even if it is in the trust store.
///
/// Source: `sun.security.validator.PKIXValidator.verifyTrustAnchor` in the JDK, and the JDK's documentation of
/// `jdk.security.allowNonCaAnchor`.
pub(crate) fn may_issue(certificate: &CertificateDer<'_>) -> bool {
    x509_parser::parse_x509_certificate(certificate).is_ok_and(|(_, certificate)| is_authority(&certificate))
}

/// Like [`may_issue`], for a parsed certificate.
pub(crate) fn is_authority(certificate: &X509Certificate<'_>) -> bool {
    certificate.version() == X509Version::V1 || certificate.is_ca() && may_sign_certificates(certificate)
}

/// A public key.
pub(crate) struct PublicKey {
    /// The key together with its algorithm identifier.
    pub(crate) info: SubjectPublicKeyInfoDer<'static>,
    /// The raw key bits.
    pub(crate) bits: Vec<u8>,
}

/// Uses a lenient parser to extract the public key from a certificate that the TLS library cannot parse.
///
/// This applies to X.509 version 1 certificates, for example, and to those with a critical policy extension. Returns
/// `None` if the TLS library needs no such help, or if the lenient parser fails too.
pub(crate) fn key_of_unreadable(certificate: &CertificateDer<'_>) -> Option<PublicKey> {
    if EndEntityCert::try_from(certificate).is_ok() {
        return None;
    }
    let (_, certificate) = x509_parser::parse_x509_certificate(certificate).ok()?;
    Some(PublicKey {
        info: certificate.public_key().raw.to_vec().into(),
        bits: certificate.public_key().subject_public_key.data.to_vec(),
    })
}

/// Returns a certificate's encoded subject.
pub(crate) fn subject(certificate: &CertificateDer<'_>) -> Option<DistinguishedName> {
    let (_, certificate) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let (_, name) = Any::from_der(certificate.subject().as_raw()).ok()?;
    Some(DistinguishedName::in_sequence(name.data))
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

    use super::*;
    use crate::{host_names, subject_name};

    /// Parsing a malformed certificate must never panic. The server parses certificates from unauthenticated clients,
    /// so a panic would let anyone crash it.
    #[test]
    #[ignore = "long form: damages each byte in turn"]
    fn damaged_certificates_are_read_without_panic() {
        let mut params = CertificateParams::new(["client".to_owned(), "10.0.0.1".to_owned()]).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "client");
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let sound = issuer.der().to_vec();
        let now = UnixTime::now();
        let accepted = |bytes: &[u8]| {
            let certificate = CertificateDer::from(bytes);
            let _ = (subject_name(&certificate), subject(&certificate));
            let _ = (may_issue(&certificate), key_of_unreadable(&certificate).is_some());
            let _ = (
                host_names::is_for(&certificate, "client"),
                host_names::is_for(&certificate, "::1"),
            );
            let _ = (
                Order::of(&certificate, &[], &[]),
                path_rules::check_use(&certificate, Role::Client),
            );
            let authorities = [issuer.der().clone()];
            [false, true].map(|is_ordinary| {
                check(
                    &certificate,
                    &[],
                    &authorities,
                    Order::AsSent(&[]),
                    Role::Client,
                    now,
                    is_ordinary,
                )
                .is_ok()
            }) != [false; 2]
        };
        assert!(accepted(&sound));
        let signed = x509_parser::parse_x509_certificate(&sound)
            .unwrap()
            .1
            .tbs_certificate
            .as_ref()
            .len();
        for position in 0..sound.len() {
            assert!(!accepted(&sound[..position]));
            for value in [0, 1, 0x30, 0x7f, 0x80, 0x84, 0xff] {
                let mut damaged = sound.clone();
                damaged[position] = value;
                let is_accepted = accepted(&damaged);
                assert!(
                    damaged == sound || position >= signed || !is_accepted,
                    "{value} at {position}"
                );
            }
        }
    }
}
