//! The certificate presented by a peer.

use rustls::pki_types::CertificateDer;

use crate::{InvalidCertificate, subject_name};

/// The certificate that a client or server presented to identify itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerCertificate(CertificateDer<'static>);

impl PeerCertificate {
    pub(crate) const fn new(der: CertificateDer<'static>) -> Self {
        Self(der)
    }

    /// Returns the certificate's subject, which identifies its holder in `x509` ACL entries.
    ///
    /// # Errors
    /// Same as [`subject_name`].
    pub fn subject(&self) -> Result<String, InvalidCertificate> {
        subject_name(&self.0)
    }

    /// Returns the encoded certificate.
    #[must_use]
    pub const fn der(&self) -> &CertificateDer<'static> {
        &self.0
    }
}
