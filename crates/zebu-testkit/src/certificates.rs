//! Issues certificates for tests.

#![allow(clippy::unwrap_used, reason = "a failure fails the calling test")]

use std::path::{Path, PathBuf};

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, DnType, IsCa, KeyIdMethod,
    KeyPair, RevokedCertParams, SerialNumber, date_time_ymd,
};
use tempfile::TempDir;
use zebu_tls::{Password, StoreFile, TlsSettings};

/// A certificate authority with its own key, and a directory for the certificates that it issues.
pub struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    dir: TempDir,
}

impl Authority {
    /// Creates an authority with a new key.
    pub fn new() -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params
            .distinguished_name
            .push(DnType::CommonName, "authority of a test");
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("trusted.pem"), issuer.pem()).unwrap();
        Self { issuer, dir }
    }

    /// Issues a new certificate for `name`. Creates a key store containing it, and a trust store containing only this
    /// authority.
    pub fn issue(&self, name: &str) -> Issued {
        self.issue_with(name, |_| {})
    }

    /// Issues a certificate that a client cannot use, as public authorities do.
    pub fn issue_for_serving(&self, name: &str) -> Issued {
        self.issue_with(name, |params| {
            params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth]
        })
    }

    /// Issues a certificate that a server cannot use.
    pub fn issue_for_connecting(&self, name: &str) -> Issued {
        self.issue_with(name, |params| {
            params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ClientAuth]
        })
    }

    /// Issues a certificate and revokes it. Also returns the path of the revocation list.
    pub fn issue_revoked(&self, name: &str) -> (Issued, PathBuf) {
        let (number, past) = (SerialNumber::from(7), date_time_ymd(2020, 1, 1));
        let list = CertificateRevocationListParams {
            this_update: past,
            next_update: date_time_ymd(2999, 1, 1),
            crl_number: SerialNumber::from(1),
            issuing_distribution_point: None,
            revoked_certs: vec![RevokedCertParams {
                serial_number: number.clone(),
                revocation_time: past,
                reason_code: None,
                invalidity_date: None,
            }],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let path = self.dir.path().join("revoked.pem");
        std::fs::write(&path, list.signed_by(&self.issuer).unwrap().pem().unwrap()).unwrap();
        (
            self.issue_with(name, |params| params.serial_number = Some(number)),
            path,
        )
    }

    fn issue_with(&self, name: &str, change: impl FnOnce(&mut CertificateParams)) -> Issued {
        let mut params = CertificateParams::new([name.to_owned()]).unwrap();
        change(&mut params);
        params.distinguished_name.push(DnType::CommonName, name);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        let key_store = self.dir.path().join(name);
        std::fs::write(&key_store, key.serialize_pem() + &certificate.pem()).unwrap();
        Issued {
            key_store,
            trust_store: self.trusted(),
        }
    }

    /// Returns the path to this authority's own certificate file.
    pub fn trusted(&self) -> PathBuf {
        self.dir.path().join("trusted.pem")
    }
}

impl Default for Authority {
    fn default() -> Self {
        Self::new()
    }
}

/// Key store and trust store paths for one server or client.
#[derive(Clone)]
pub struct Issued {
    /// PEM file with the private key and the certificate.
    pub key_store: PathBuf,
    /// PEM file with the authority's certificate.
    pub trust_store: PathBuf,
}

impl Issued {
    /// Sets the key store and trust store in `settings`, leaving the other settings unchanged.
    pub fn apply(&self, settings: &mut TlsSettings) {
        settings.key_store = Some(file(&self.key_store));
        settings.trust_store = Some(file(&self.trust_store));
    }

    /// Sets the stores for the certificates with which members connect to each other.
    pub fn apply_to_callers(&self, settings: &mut TlsSettings) {
        settings.client_key_store = Some(file(&self.key_store));
        settings.server_trust_store = Some(file(&self.trust_store));
    }
}

fn file(path: &Path) -> StoreFile {
    StoreFile {
        path: path.to_owned(),
        format: None,
        password: Password::None,
    }
}
