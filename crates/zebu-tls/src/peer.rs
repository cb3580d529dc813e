//! The certificate presented by a peer.

use rustls::pki_types::CertificateDer;

use crate::{InvalidCertificate, subject_name};

/// The certificate that a client or server presented to identify itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerCertificate {
    der: CertificateDer<'static>,
    /// The other certificates that the peer sent, so that another port can repeat the verification.
    intermediates: Vec<CertificateDer<'static>>,
}

impl PeerCertificate {
    pub(crate) fn new(der: &CertificateDer<'_>, intermediates: &[CertificateDer<'_>]) -> Self {
        Self {
            der: der.clone().into_owned(),
            intermediates: intermediates.iter().cloned().map(CertificateDer::into_owned).collect(),
        }
    }

    /// Returns all certificates that the peer sent, beginning with its own.
    pub(crate) fn chain(&self) -> Vec<CertificateDer<'static>> {
        std::iter::once(&self.der).chain(&self.intermediates).cloned().collect()
    }

    /// Returns the certificate's subject, which identifies its holder in `x509` ACL entries.
    ///
    /// # Errors
    /// Same as [`subject_name`].
    pub fn subject(&self) -> Result<String, InvalidCertificate> {
        subject_name(&self.der)
    }

    /// Returns the encoded certificate.
    #[must_use]
    pub const fn der(&self) -> &CertificateDer<'static> {
        &self.der
    }
}
