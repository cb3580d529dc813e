//! Verifies RSA signatures that use SHA-1.
//!
//! As in Java ZooKeeper, SHA-1 is accepted on OCSP responses and revocation lists, but not on certificates. Some CAs
//! still sign their revocation data with SHA-1, so rejecting it would make revocation checks impossible for those CAs.

use aws_lc_rs::signature::{RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY, UnparsedPublicKey};
use der::Decode;
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm, alg_id,
};

use super::status::Signed;

/// `sha1WithRSAEncryption` (RFC 3279) with its parameters.
const ID: AlgorithmIdentifier =
    AlgorithmIdentifier::from_slice(&[6, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 5, 5, 0]);

/// Verifies RSA signatures with SHA-1. Use it only for OCSP responses and revocation lists.
pub(crate) static RSA_SHA_1: &dyn SignatureVerificationAlgorithm = &RsaSha1;

#[derive(Debug)]
struct RsaSha1;

impl SignatureVerificationAlgorithm for RsaSha1 {
    fn verify_signature(&self, public_key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA1_FOR_LEGACY_USE_ONLY, public_key)
            .verify(message, signature)
            .map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        alg_id::RSA_ENCRYPTION
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        ID
    }
}

/// Returns whether a certificate is signed with RSA and SHA-1, or cannot be read.
pub(crate) fn is_signed_with_sha_1(certificate: &CertificateDer<'_>) -> bool {
    // Reuse the OCSP response parser, `Signed`, because a certificate has the same outer structure: content, algorithm
    // and signature.
    Signed::from_der(certificate).map_or(true, |signed| signed.algorithm.value() == ID.as_ref())
}

#[cfg(test)]
mod tests {
    use rustls::crypto::aws_lc_rs;
    use rustls::pki_types::UnixTime;

    use super::super::List;
    use super::super::status::{CertificateId, Standing, Status};
    use super::*;

    const ANSWER: &[u8] = include_bytes!("../../testdata/sha-1/answer.der");
    const LIST: &[u8] = include_bytes!("../../testdata/sha-1/list.pem");

    fn certificate(file: &str) -> CertificateDer<'static> {
        let blocks = pem::parse_many(file).unwrap();
        let block = blocks.into_iter().find(|block| block.tag() == "CERTIFICATE");
        block.unwrap().into_contents().into()
    }

    /// Returns the status that an OCSP response reports for the test certificate `good.pem`.
    fn read(answer: &[u8], authority: &CertificateDer<'_>) -> Result<Standing, String> {
        let good = certificate(include_str!("../../testdata/sha-1/good.pem"));
        let id = CertificateId::new(&good, authority).unwrap();
        let algorithms = aws_lc_rs::default_provider().signature_verification_algorithms;
        Status::read(answer, &id, authority, &algorithms, UnixTime::now()).map(|status| status.standing)
    }

    fn replace(bytes: &[u8], old: &[u8], new: &[u8]) -> Vec<u8> {
        let at = bytes.windows(old.len()).position(|window| window == old).unwrap();
        [&bytes[..at], new, &bytes[at + old.len()..]].concat()
    }

    #[test]
    fn answers_and_lists_may_be_signed_with_sha_1() {
        let authority = certificate(include_str!("../../testdata/sha-1/authority.pem"));
        assert_eq!(read(ANSWER, &authority), Ok(Standing::Good));
        // Tamper with the signed response by changing the certificate's status from "good" (0x80) to "unknown" (0x82).
        // The search pattern includes the DER tag of the next field (0x18) to avoid false matches.
        let changed = replace(ANSWER, &[0x80, 0, 0x18], &[0x82, 0, 0x18]);
        let stranger = "the answer is not signed by the certificate's authority or on its behalf";
        assert_eq!(read(&changed, &authority), Err(stranger.to_owned()));
        assert!(List::parse(LIST, &[authority]).is_ok());
    }

    #[test]
    fn answer_with_another_old_algorithm_is_refused_with_the_cause() {
        let authority = certificate(include_str!("../../testdata/sha-1/authority.pem"));
        let md5 = replace(
            ANSWER,
            ID.as_ref(),
            &[6, 9, 0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 4, 5, 0],
        );
        let cause = "the answer is signed with an algorithm that is not secure or not known";
        assert_eq!(read(&md5, &authority), Err(cause.to_owned()));
    }
}
