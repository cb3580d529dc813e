//! Certificate validity periods.

use std::time::{Duration, SystemTime};

use rustls::pki_types::CertificateDer;
use x509_parser::time::ASN1Time;

use crate::names::InvalidCertificate;

/// A certificate that expires within this duration is reported as [`Lifetime::EndsSoon`].
const SOON: Duration = Duration::from_secs(30 * 24 * 3600);

/// A certificate's validity period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    /// First second in which the certificate is valid.
    pub not_before: SystemTime,
    /// Last second in which the certificate is valid.
    pub not_after: SystemTime,
}

/// A certificate's status at a given time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lifetime {
    /// The certificate is not valid yet, so peers will reject it.
    NotYetValid,
    /// The certificate is valid for at least another 30 days.
    Valid,
    /// The certificate is valid, but expires within 30 days.
    EndsSoon {
        /// Number of full days left.
        days: u64,
    },
    /// The certificate has expired, so peers will reject it.
    Expired,
}

impl Validity {
    /// Reads the validity period of a certificate.
    ///
    /// # Errors
    /// If the certificate cannot be read.
    pub fn of(certificate: &CertificateDer<'_>) -> Result<Self, InvalidCertificate> {
        let (_, certificate) = x509_parser::parse_x509_certificate(certificate).map_err(|_| InvalidCertificate)?;
        Ok(certificate.validity().into())
    }

    /// Returns the period in which all these certificates are valid. Returns `None` if there are no certificates, or if
    /// one of them cannot be read.
    pub(crate) fn of_all(certificates: &[CertificateDer<'_>]) -> Option<Self> {
        let all: Option<Vec<_>> = certificates
            .iter()
            .map(|certificate| Self::of(certificate).ok())
            .collect();
        all?.into_iter().reduce(Self::overlap)
    }

    /// Returns the period that both periods share.
    pub(crate) fn overlap(self, other: Self) -> Self {
        Self {
            not_before: self.not_before.max(other.not_before),
            not_after: self.not_after.min(other.not_after),
        }
    }

    pub(crate) fn includes(&self, now: SystemTime) -> bool {
        (self.not_before..=self.not_after).contains(&now)
    }

    /// Returns the certificate's status as of `now`.
    #[must_use]
    pub fn at(&self, now: SystemTime) -> Lifetime {
        if now < self.not_before {
            return Lifetime::NotYetValid;
        }
        match self.not_after.duration_since(now) {
            Err(_) => Lifetime::Expired,
            Ok(left) if left < SOON => Lifetime::EndsSoon {
                days: left.as_secs() / (24 * 3600),
            },
            Ok(_) => Lifetime::Valid,
        }
    }
}

impl From<&x509_parser::certificate::Validity> for Validity {
    fn from(dates: &x509_parser::certificate::Validity) -> Self {
        Self {
            not_before: moment(dates.not_before),
            not_after: moment(dates.not_after),
        }
    }
}

/// Converts a certificate timestamp to a [`SystemTime`]. This cannot overflow, because X.509 allows only the years 0 to
/// 9999.
pub(crate) fn moment(time: ASN1Time) -> SystemTime {
    let seconds = Duration::from_secs(time.timestamp().unsigned_abs());
    if time.timestamp() < 0 {
        SystemTime::UNIX_EPOCH - seconds
    } else {
        SystemTime::UNIX_EPOCH + seconds
    }
}
