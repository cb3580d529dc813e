//! Online Certificate Status Protocol (OCSP, RFC 6960) messages, and the rules for trusting a response.

use std::time::Duration;

use der::asn1::{Any, BitString, GeneralizedTime, ObjectIdentifier, OctetString};
use der::{Decode, Encode, Enumerated, Sequence, Tag, Tagged};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, UnixTime};
use sha1::{Digest, Sha1};
use webpki::{EndEntityCert, KeyUsage};

use super::rsa_sha1::RSA_SHA_1;
use crate::signatures;

/// Maximum tolerated clock skew between this machine and a responder. Source: `MAX_CLOCK_SKEW` in the JDK's
/// `OCSPResponse`.
const CLOCK_DIFFERENCE_MAX: Duration = Duration::from_secs(15 * 60);
/// An OCSP response can include certificates for verifying its signature. At most this many of them are tried.
const SIGNERS_MAX: usize = 8;
/// `AlgorithmIdentifier` of SHA-1. All responders accept requests that identify an issuer by SHA-1 hashes.
const SHA_1: &[u8] = &[0x30, 9, 6, 5, 0x2b, 0x0e, 3, 2, 0x1a, 5, 0];
/// `id-pkix-ocsp-basic`, the only type of response that zebu supports.
const BASIC: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.48.1.1");
/// `id-kp-OCSPSigning`: the extended key usage that allows a key to sign OCSP responses for an authority.
const OCSP_SIGNING: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 3, 9];

/// `CertID`: identifies a certificate by its issuer and serial number.
#[derive(Clone, Debug, PartialEq, Eq, Sequence)]
pub(crate) struct CertificateId {
    algorithm: Any,
    issuer_name: OctetString,
    issuer_key: OctetString,
    serial: Any,
}

impl CertificateId {
    /// Builds the OCSP identifier (`CertID`) for `certificate`. `issuer` is the certificate of the CA that issued it.
    /// Returns `None` if either certificate cannot be parsed.
    pub(crate) fn new(certificate: &CertificateDer<'_>, issuer: &CertificateDer<'_>) -> Option<Self> {
        let (_, certificate) = x509_parser::parse_x509_certificate(certificate).ok()?;
        let (_, issuer) = x509_parser::parse_x509_certificate(issuer).ok()?;
        let hash = |bytes: &[u8]| OctetString::new(Sha1::digest(bytes).to_vec()).ok();
        Some(Self {
            algorithm: Any::from_der(SHA_1).ok()?,
            issuer_name: hash(certificate.issuer().as_raw())?,
            issuer_key: hash(&issuer.public_key().subject_public_key.data)?,
            serial: Any::new(Tag::Integer, certificate.raw_serial()).ok()?,
        })
    }

    /// Returns whether both ids identify the same certificate. Ignores the hash algorithm field, because a responder
    /// may encode it differently than the request did.
    fn is_same(&self, other: &Self) -> bool {
        (&self.issuer_name, &self.issuer_key, &self.serial) == (&other.issuer_name, &other.issuer_key, &other.serial)
    }
}

/// `OCSPRequest`, without the optional fields.
#[derive(Clone, Debug, Sequence)]
pub(super) struct Request {
    pub(super) content: RequestContent,
}

/// `TBSRequest`, without the optional fields.
#[derive(Clone, Debug, Sequence)]
pub(super) struct RequestContent {
    pub(super) questions: Vec<Question>,
}

/// `Request`, without the optional fields.
#[derive(Clone, Debug, Sequence)]
pub(super) struct Question {
    pub(super) id: CertificateId,
}

impl Request {
    pub(super) fn new(id: CertificateId) -> Self {
        Self {
            content: RequestContent {
                questions: vec![Question { id }],
            },
        }
    }
}

/// `OCSPResponseStatus`
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumerated)]
#[repr(u8)]
pub(super) enum Outcome {
    Successful = 0,
    MalformedRequest = 1,
    InternalError = 2,
    TryLater = 3,
    SignatureRequired = 5,
    Unauthorized = 6,
}

/// `OCSPResponse`
#[derive(Clone, Debug, Sequence)]
pub(super) struct Response {
    pub(super) outcome: Outcome,
    #[asn1(context_specific = "0", tag_mode = "EXPLICIT", optional = "true")]
    pub(super) bytes: Option<ResponseBytes>,
}

/// `ResponseBytes`
#[derive(Clone, Debug, Sequence)]
pub(super) struct ResponseBytes {
    pub(super) kind: ObjectIdentifier,
    pub(super) response: OctetString,
}

/// `BasicOCSPResponse`
#[derive(Clone, Debug, Sequence)]
pub(super) struct Signed {
    /// The signed part of the response, which contains [`Answers`]. Re-encoding it yields exactly the signed bytes,
    /// because DER allows only one encoding.
    pub(super) answers: Any,
    pub(super) algorithm: Any,
    pub(super) signature: BitString,
    #[asn1(context_specific = "0", tag_mode = "EXPLICIT", optional = "true")]
    pub(super) certificates: Option<Vec<Any>>,
}

/// `ResponseData`
#[derive(Clone, Debug, Sequence)]
pub(super) struct Answers {
    #[asn1(context_specific = "0", tag_mode = "EXPLICIT", optional = "true")]
    pub(super) version: Option<Any>,
    pub(super) responder: Any,
    pub(super) produced: GeneralizedTime,
    pub(super) list: Vec<Answer>,
    #[asn1(context_specific = "1", tag_mode = "EXPLICIT", optional = "true")]
    pub(super) extensions: Option<Any>,
}

/// `SingleResponse`
#[derive(Clone, Debug, Sequence)]
pub(super) struct Answer {
    pub(super) id: CertificateId,
    pub(super) status: Any,
    pub(super) this_update: GeneralizedTime,
    #[asn1(context_specific = "0", tag_mode = "EXPLICIT", optional = "true")]
    pub(super) next_update: Option<GeneralizedTime>,
    #[asn1(context_specific = "1", tag_mode = "EXPLICIT", optional = "true")]
    pub(super) extensions: Option<Any>,
}

/// `CertStatus`
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    Good,
    Revoked,
    /// The responder does not know the certificate.
    Unknown,
}

/// A certificate's revocation status, from an OCSP response signed by or on behalf of its CA.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Status {
    pub(super) standing: Standing,
    /// When the status was known to be correct, as time since the Unix epoch.
    pub(super) issued: Duration,
    /// When the status expires, as time since the Unix epoch.
    expires: Duration,
}

impl Status {
    /// Parses the OCSP response for the certificate `id`, issued by `issuer`. If the response is not accepted, returns
    /// the reason.
    pub(crate) fn read(
        response: &[u8],
        id: &CertificateId,
        issuer: &CertificateDer<'_>,
        algorithms: &WebPkiSupportedAlgorithms,
        now: UnixTime,
    ) -> Result<Self, String> {
        let invalid = |_| "the answer is not an OCSP response".to_owned();
        let response = Response::from_der(response).map_err(invalid)?;
        let bytes = match (response.outcome, response.bytes) {
            (Outcome::Successful, Some(bytes)) if bytes.kind == BASIC => bytes.response,
            (Outcome::Successful, _) => return Err("the answer is not a basic OCSP response".to_owned()),
            (outcome, _) => return Err(format!("the responder refused the request ({outcome:?})")),
        };
        let signed = Signed::from_der(bytes.as_bytes()).map_err(invalid)?;
        if !signed.has_accepted_algorithm(algorithms) {
            return Err("the answer is signed with an algorithm that is not secure or not known".to_owned());
        }
        if !signed.is_authentic(issuer, algorithms, now) {
            return Err("the answer is not signed by the certificate's authority or on its behalf".to_owned());
        }
        let answers: Answers = signed.answers.decode_as().map_err(invalid)?;
        let answer = answers.list.iter().find(|answer| answer.id.is_same(id));
        let answer = answer.ok_or("the answer is about another certificate")?;
        let status = Self {
            standing: answer.standing().ok_or("the answer is not an OCSP response")?,
            issued: answer.this_update.to_unix_duration(),
            expires: answer.next_update.unwrap_or(answer.this_update).to_unix_duration(),
        };
        let now = Duration::from_secs(now.as_secs());
        if status.issued > now + CLOCK_DIFFERENCE_MAX {
            return Err("the answer is not valid yet; check the clocks".to_owned());
        }
        match status.has_expired(now) {
            true => Err("the answer has expired".to_owned()),
            false => Ok(status),
        }
    }

    /// `now` is the time since the Unix epoch.
    pub(super) fn has_expired(&self, now: Duration) -> bool {
        now > self.expires + CLOCK_DIFFERENCE_MAX
    }
}

impl Answer {
    fn standing(&self) -> Option<Standing> {
        let Tag::ContextSpecific { number, .. } = self.status.tag() else {
            return None;
        };
        match number.value() {
            0 => Some(Standing::Good),
            1 => Some(Standing::Revoked),
            2 => Some(Standing::Unknown),
            _ => None,
        }
    }
}

impl Signed {
    /// Returns whether the response was signed by the certificate's issuer, or with a key that the issuer has
    /// authorized to sign responses.
    fn is_authentic(&self, issuer: &CertificateDer<'_>, algorithms: &WebPkiSupportedAlgorithms, now: UnixTime) -> bool {
        if self.is_signed_by(issuer, algorithms) {
            return true;
        }
        let Ok(authority) = webpki::anchor_from_trusted_cert(issuer) else {
            return false;
        };
        let may_sign = |certificate: &CertificateDer<'_>| {
            let Ok(certificate) = EndEntityCert::try_from(certificate) else {
                return false;
            };
            let (usage, authorities) = (KeyUsage::required(OCSP_SIGNING), std::slice::from_ref(&authority));
            certificate
                .verify_for_usage(algorithms.all, authorities, &[], now, usage, None, None)
                .is_ok()
        };
        let certificates = self.certificates.iter().flatten().take(SIGNERS_MAX);
        certificates
            .filter_map(|certificate| certificate.to_der().ok())
            .map(CertificateDer::from)
            .any(|certificate| self.is_signed_by(&certificate, algorithms) && may_sign(&certificate))
    }

    pub(super) fn is_signed_by(
        &self,
        certificate: &CertificateDer<'_>,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> bool {
        let (Ok(content), Some(signature)) = (self.answers.to_der(), self.signature.as_bytes()) else {
            return false;
        };
        x509_parser::parse_x509_certificate(certificate)
            .is_ok_and(|(_, signer)| signatures::verify(&signer, self.verifiers(algorithms), &content, signature))
    }

    /// Returns whether signatures with this algorithm are accepted.
    pub(super) fn has_accepted_algorithm(&self, algorithms: &WebPkiSupportedAlgorithms) -> bool {
        self.verifiers(algorithms).next().is_some()
    }

    /// Returns all verifiers for this signature's algorithm. One algorithm can have several verifiers, one per key
    /// type. For example, ECDSA with SHA-256 has one verifier per elliptic curve.
    fn verifiers(
        &self,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> impl Iterator<Item = &'static dyn SignatureVerificationAlgorithm> {
        let algorithms = algorithms.all.iter().copied().chain([RSA_SHA_1]);
        algorithms.filter(|known| known.signature_alg_id().as_ref() == self.algorithm.value())
    }
}
