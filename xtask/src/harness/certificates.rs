//! Certificates for servers and clients on this machine, as PEM files that both zebu and Java can read.

use anyhow::Result;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, KeyUsagePurpose};

pub(crate) use rcgen::{PKCS_ECDSA_P256_SHA256, PKCS_RSA_SHA256, SignatureAlgorithm};

/// Host address in certificates, unless another is asked for.
const HOST: &str = "127.0.0.1";

/// A certificate authority with an ECDSA key.
pub(crate) struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    /// Creates a certificate authority with the given name.
    pub(crate) fn new(name: &str) -> Result<Self> {
        let mut authority = CertificateParams::default();
        authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        authority.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        authority.distinguished_name.push(DnType::CommonName, name);
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        Ok(Self(CertifiedIssuer::self_signed(authority, key)?))
    }

    /// Returns the authority's certificate.
    pub(crate) fn pem(&self) -> String {
        self.0.pem()
    }

    /// Returns a new private key for the algorithm `kind` and a matching certificate, in PEM format.
    pub(crate) fn issue(&self, kind: &'static SignatureAlgorithm) -> Result<String> {
        self.issue_for(&[HOST], kind)
    }

    /// Like [`Authority::issue`], for any hosts.
    pub(crate) fn issue_for(&self, hosts: &[&str], kind: &'static SignatureAlgorithm) -> Result<String> {
        let key = KeyPair::generate_for(kind)?;
        let mut certificate = CertificateParams::new(Vec::from_iter(hosts.iter().map(ToString::to_string)))?;
        // Python refuses a certificate without it.
        certificate.use_authority_key_identifier_extension = true;
        Ok(key.serialize_pem() + &certificate.signed_by(&key, &self.0)?.pem())
    }
}
