//! Detects revoked certificates, either with revocation lists (CRLs) or by asking OCSP responders.
//!
//! As in Java ZooKeeper with `crl=true`, a certificate is accepted only if its issuer has a valid revocation list and
//! the certificate is not on it. The lists are read from a file, or downloaded from the URLs (distribution points) in
//! certificates.

mod fetch;
mod points;
mod responders;
mod rsa_sha1;
pub(crate) mod status;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use der::Decode;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::CertificateDer;
use webpki::{CertRevocationList, OwnedCertRevocationList};

pub(crate) use points::Points;
pub(crate) use responders::{Responders, Unconfirmed};
pub(crate) use rsa_sha1::{RSA_SHA_1, is_signed_with_sha_1};

use self::status::Signed;
use crate::{TlsError, signatures, validity};

/// Maximum size of a revocation list, or of a file containing several.
const LIST_BYTES_MAX: u64 = 64 << 20;

/// The source of revocation lists.
#[derive(Clone, Debug)]
pub(crate) enum Revocation {
    /// A file specified in the settings.
    File(Vec<Arc<List>>),
    /// Distribution points.
    Points(Arc<Points>),
}

impl Revocation {
    /// Returns all known revocation lists, newest first. If an authority has several lists, only the first one is used.
    pub(crate) fn lists(&self) -> Vec<Arc<List>> {
        let mut lists = match self {
            Self::File(lists) => lists.clone(),
            Self::Points(points) => points.lists(),
        };
        lists.sort_by_key(|list| std::cmp::Reverse((list.issued, list.expires)));
        lists
    }
}

/// A revocation list.
#[derive(Debug)]
pub(crate) struct List {
    pub(crate) content: CertRevocationList<'static>,
    /// When the CA issued the list, in seconds since the Unix epoch.
    issued: i64,
    /// When the list ends (`nextUpdate`).
    expires: Option<SystemTime>,
}

impl List {
    /// Reads all revocation lists in a file.
    ///
    /// # Errors
    /// If the file contains no list, or an invalid one.
    pub(crate) fn read(path: &Path) -> Result<Vec<Arc<Self>>, TlsError> {
        let invalid = |why| TlsError::Invalid {
            path: path.to_owned(),
            why,
        };
        let unreadable = |error| invalid(format!("the file cannot be read: {error}"));
        if std::fs::metadata(path).map_err(unreadable)?.len() > LIST_BYTES_MAX {
            return Err(invalid("the file is too large for revocation lists".to_owned()));
        }
        let lists = Self::parse(&std::fs::read(path).map_err(unreadable)?, &[]).map_err(invalid)?;
        Ok(lists.into_iter().map(Arc::new).collect())
    }

    /// Parses one or more revocation lists in PEM format, or a single list in DER format. Also verifies the signature
    /// of each list whose issuer is among `authorities`. On failure, returns the reason.
    fn parse(bytes: &[u8], authorities: &[CertificateDer<'_>]) -> Result<Vec<Self>, String> {
        const SEQUENCE: u8 = 0x30;
        if bytes.first() == Some(&SEQUENCE) {
            return Ok(vec![Self::from_der(bytes, authorities)?]);
        }
        let blocks =
            pem::parse_many(zebu_proto::text::decode(bytes)).map_err(|error| format!("invalid PEM: {error}"))?;
        let lists = blocks.iter().filter(|block| block.tag() == "X509 CRL");
        let lists = lists
            .map(|block| Self::from_der(block.contents(), authorities))
            .collect::<Result<Vec<_>, _>>()?;
        match lists.is_empty() {
            true => Err("it contains no revocation list (X509 CRL)".to_owned()),
            false => Ok(lists),
        }
    }

    fn from_der(der: &[u8], authorities: &[CertificateDer<'_>]) -> Result<Self, String> {
        let Ok((_, parsed)) = x509_parser::parse_x509_crl(der) else {
            return Err("it is not a revocation list".to_owned());
        };
        if parsed.version().is_none() {
            return Err(
                "revocation lists of version 1 are not supported; in OpenSSL, `crl_extensions` in the section of the authority selects version 2"
                    .to_owned(),
            );
        }
        let has_name = |authority: &&CertificateDer<'_>| {
            x509_parser::parse_x509_certificate(authority)
                .is_ok_and(|(_, authority)| authority.subject().as_raw() == parsed.issuer().as_raw())
        };
        let mut issuers = authorities.iter().filter(has_name).peekable();
        if issuers.peek().is_some() {
            // Parse the revocation list with `Signed`, the type for signed OCSP responses. Both formats have the same
            // outer structure.
            let signed = Signed::from_der(der).map_err(|_| "it is not a revocation list")?;
            let mut algorithms = aws_lc_rs::default_provider().signature_verification_algorithms;
            algorithms.all = &signatures::ALGORITHMS;
            if !signed.has_accepted_algorithm(&algorithms) {
                return Err("it is signed with an algorithm that is not secure or not known".to_owned());
            }
            if !issuers.any(|issuer| signed.is_signed_by(issuer, &algorithms)) {
                return Err("it is not signed by the authority that it names".to_owned());
            }
        }
        let content = OwnedCertRevocationList::from_der(der)
            .map_err(|error| format!("this kind of revocation list is not supported: {error}"))?;
        Ok(Self {
            content: CertRevocationList::Owned(content),
            issued: parsed.last_update().timestamp(),
            expires: parsed.next_update().map(validity::moment),
        })
    }
}

/// Runs a future to completion on a new thread. The calling thread may already be running an async runtime, and
/// runtimes cannot be nested.
pub(crate) fn block_on<T: Send>(future: impl Future<Output = T> + Send) -> io::Result<T> {
    let run = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let result = runtime.block_on(future);
        // Do not wait for DNS lookups that are still in progress.
        runtime.shutdown_background();
        Ok(result)
    };
    std::thread::scope(|scope| scope.spawn(run).join()).unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}
