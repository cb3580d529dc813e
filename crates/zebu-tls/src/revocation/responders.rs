//! Asks OCSP responders whether certificates were revoked. Each certificate names its own responder.
//!
//! Java ZooKeeper sends a request for every connection. zebu reuses a response for a minute, so many connections with
//! the same certificate need only one request. If a responder fails, its last response is used until that response
//! expires.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use der::Encode;
use der::oid::ObjectIdentifier;
use hyper::body::Bytes;
use parking_lot::Mutex;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, UnixTime};
use tokio::time::{Instant, timeout};
use x509_parser::extensions::{GeneralName, ParsedExtension};

use super::fetch;
use super::points::is_for_http;
use super::status::{CertificateId, Request, Standing, Status};

/// Maximum number of certificates whose status is cached.
const CERTIFICATES_MAX: usize = 10_000;
/// How long a response is reused before the responder is asked again.
const REFRESH: Duration = Duration::from_secs(60);
/// Delay before a failed request is retried, if there is no usable cached response.
const RETRY: Duration = Duration::from_secs(5);
/// Timeout for an OCSP response. TLS handshakes wait for the response, so their timeout must be longer.
const ANSWER_MAX: Duration = Duration::from_secs(5);
/// `id-ad-ocsp`: identifies the OCSP responder URL in a certificate.
const OCSP: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.48.1");

/// Why a certificate failed the OCSP check, with a message for the log.
#[derive(Debug)]
pub(crate) enum Unconfirmed {
    /// The certificate was revoked.
    Revoked(String),
    /// No responder could say whether the certificate was revoked.
    Undecided(String),
}

/// Cache of certificate statuses returned by OCSP responders.
#[derive(Debug, Default)]
pub(crate) struct Responders {
    statuses: Mutex<Statuses>,
}

#[derive(Debug, Default)]
struct Statuses {
    /// The most recent cache entries, up to half of [`CERTIFICATES_MAX`]. When this map is full, its entries move to
    /// the `earlier` map, whose previous entries are evicted.
    recent: HashMap<Question, Arc<Known>>,
    earlier: HashMap<Question, Arc<Known>>,
}

/// An OCSP request, with the URL of its responder.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Question {
    url: String,
    request: Bytes,
}

/// The cached revocation status of one certificate. It stays locked during an OCSP request, so all connections with
/// this certificate wait for the same response.
type Known = tokio::sync::Mutex<Memory>;

#[derive(Debug, Default)]
struct Memory {
    /// The last valid response.
    status: Option<Status>,
    /// Why the last request failed.
    failure: String,
    /// When to ask the OCSP responder again; `None` before the first request.
    due: Option<Instant>,
}

impl Responders {
    /// Asks OCSP responders whether any of these certificates was revoked. Each certificate is paired with its issuer's
    /// certificate. Pass only trusted certificates, because requests are sent to the URLs in them.
    ///
    /// # Errors
    /// If a certificate was revoked, or no responder could say whether it was.
    pub(crate) async fn confirm(
        self: &Arc<Self>,
        issued: Vec<(CertificateDer<'static>, CertificateDer<'static>)>,
        algorithms: WebPkiSupportedAlgorithms,
    ) -> Result<(), Unconfirmed> {
        // Spawn a task for each OCSP request, so that the result is cached even if the handshake times out and drops
        // this future. Otherwise, every later handshake would wait for the same unresponsive responder again.
        let requests = issued.into_iter().map(|(certificate, issuer)| {
            let this = self.clone();
            tokio::spawn(async move { this.ask(&certificate, &issuer, &algorithms).await })
        });
        let requests: Vec<_> = requests.collect();
        let mut undecided = Vec::new();
        for request in requests {
            match request.await {
                Ok(Ok(())) => {}
                Ok(Err(Unconfirmed::Undecided(reason))) => undecided.push(reason),
                Ok(Err(revoked)) => return Err(revoked),
                Err(failure) => undecided.push(failure.to_string()),
            }
        }
        // If several requests failed, report the alphabetically first error, so that every handshake produces the same
        // message. The logging code detects repeated rejections by comparing their text.
        match undecided.into_iter().min() {
            Some(reason) => Err(Unconfirmed::Undecided(reason)),
            None => Ok(()),
        }
    }

    async fn ask(
        &self,
        certificate: &CertificateDer<'_>,
        issuer: &CertificateDer<'_>,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Result<(), Unconfirmed> {
        let undecided = |reason: &str| Unconfirmed::Undecided(reason.to_owned());
        let url = responder(certificate).ok_or_else(|| undecided("the certificate names no HTTP responder"))?;
        let id = CertificateId::new(certificate, issuer).ok_or_else(|| undecided("the certificate cannot be read"))?;
        let request = Request::new(id.clone()).to_der();
        let request = request.map_err(|error| Unconfirmed::Undecided(error.to_string()))?;
        let question = Question {
            url: url.clone(),
            request: request.into(),
        };
        let known = self.known(&question);
        let mut memory = known.lock().await;
        if memory.due.is_none_or(|due| due <= Instant::now()) {
            let answer = timeout(ANSWER_MAX, fetch::ask(&question.url, question.request)).await;
            let answer =
                answer.unwrap_or_else(|_| Err(format!("no complete answer within {} s", ANSWER_MAX.as_secs())));
            let now = UnixTime::now();
            let status = answer.and_then(|answer| Status::read(&answer, &id, issuer, algorithms, now));
            memory.receive(status, Duration::from_secs(now.as_secs()));
        }
        match memory.status.map(|status| status.standing) {
            Some(Standing::Good) => Ok(()),
            Some(Standing::Revoked) => Err(Unconfirmed::Revoked(url)),
            Some(Standing::Unknown) => Err(Unconfirmed::Undecided(format!(
                "{url}: the responder does not know the certificate"
            ))),
            None => Err(Unconfirmed::Undecided(format!("{url}: {}", memory.failure))),
        }
    }

    fn known(&self, question: &Question) -> Arc<Known> {
        let mut statuses = self.statuses.lock();
        if let Some(known) = statuses.recent.get(question) {
            return known.clone();
        }
        let known = statuses.earlier.remove(question).unwrap_or_default();
        if statuses.recent.len() >= CERTIFICATES_MAX / 2 {
            statuses.earlier = std::mem::take(&mut statuses.recent);
        }
        statuses.recent.insert(question.clone(), known.clone());
        known
    }
}

impl Memory {
    /// `now` is the time since the Unix epoch.
    fn receive(&mut self, answer: Result<Status, String>, now: Duration) {
        match answer {
            Ok(status) => {
                // Ignore a response that is older than the cached one, unless the cached one has expired. An attacker
                // on the network could be replaying an old response, whose signature is still valid.
                if self
                    .status
                    .is_none_or(|old| old.issued <= status.issued || old.has_expired(now))
                {
                    self.status = Some(status);
                }
                self.due = Some(Instant::now() + REFRESH);
            }
            Err(reason) => {
                self.status = self.status.filter(|old| !old.has_expired(now));
                self.failure = reason;
                // Retry less often if the cached response is still usable, because each request to a responder that is
                // down delays handshakes.
                let pause = if self.status.is_some() { REFRESH } else { RETRY };
                self.due = Some(Instant::now() + pause);
            }
        }
    }
}

/// Returns the first HTTP URL that the certificate lists for an OCSP responder.
fn responder(certificate: &CertificateDer<'_>) -> Option<String> {
    let (_, certificate) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let mut services = certificate.extensions().iter().flat_map(|extension| {
        let services = match extension.parsed_extension() {
            ParsedExtension::AuthorityInfoAccess(services) => services.accessdescs.as_slice(),
            _ => &[],
        };
        services.iter()
    });
    services.find_map(|service| match service.access_location {
        // The URL is logged, so it must not contain control characters.
        GeneralName::URI(url) if service.access_method.as_bytes() == OCSP.as_bytes() => {
            (is_for_http(url) && url.bytes().all(|byte| byte.is_ascii_graphic())).then(|| url.to_owned())
        }
        _ => None,
    })
}

#[cfg(test)]
mod tests;
