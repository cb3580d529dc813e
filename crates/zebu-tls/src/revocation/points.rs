//! Distribution points: the URLs in certificates from which revocation lists can be downloaded.
//!
//! The URLs in this server's own certificates and in trusted CA certificates are known at startup. If a peer's
//! certificate has a new URL, the peer is rejected until that list has been downloaded, because handshakes never wait
//! for a download.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::timeout;
use x509_parser::extensions::{DistributionPointName, GeneralName, ParsedExtension};

use super::fetch::{self, Answer};
use super::{List, block_on};
use crate::plain_form;

/// Maximum number of revocation list URLs (distribution points) to track. The URLs come from the key store, the trust
/// store, and peer certificates issued by a trusted CA.
const POINTS_MAX: usize = 64;
/// The trust store adds distribution points only up to this number, so that a large one leaves room for those of peers.
const POINTS_OF_TRUST_STORE_MAX: usize = 32;
/// Maximum number of CA certificates kept for verifying the signatures on downloaded revocation lists.
const AUTHORITIES_MAX: usize = 1024;
/// Maximum URL length.
const URL_BYTES_MAX: usize = 2048;
/// Interval between downloads of a revocation list that is far from its end.
const REFRESH: Duration = Duration::from_secs(5 * 60);
/// Delay before a failed download is retried.
const RETRY: Duration = Duration::from_secs(30);
/// Shortest interval between downloads, reached when a list ends.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// Download timeout.
const DOWNLOAD_MAX: Duration = Duration::from_secs(15);
/// Timeout for the initial download of all revocation lists, which blocks server startup.
const FIRST_MAX: Duration = Duration::from_secs(5);

/// All known distribution points, keyed by URL.
#[derive(Debug, Default)]
pub(crate) struct Points {
    known: Mutex<BTreeMap<String, Point>>,
    /// Trusted CAs that sign the revocation lists.
    authorities: Mutex<Vec<CertificateDer<'static>>>,
    added: Notify,
}

#[derive(Debug)]
struct Point {
    /// The most recently downloaded revocation list. It stays in use until it expires, even if later downloads fail.
    list: Option<Arc<List>>,
    /// `Last-Modified` date of the last downloaded list, exactly as the web server sent it.
    last_modified: Option<String>,
    /// When the next download is due.
    due: Instant,
    /// Whether the last download failed. If so, a warning has already been logged.
    is_failing: bool,
}

impl Point {
    fn expires(&self) -> Option<SystemTime> {
        self.list.as_ref()?.expires
    }
}

/// Returns the time until the next download, at most `usual`. An authority may publish the next list at any moment before
/// the current one `expires`, or a little late, so downloads are the more frequent the nearer that moment is.
fn pause(usual: Duration, expires: Option<SystemTime>, now: SystemTime) -> Duration {
    match expires.map(|expires| expires.duration_since(now)) {
        None => usual,
        Some(Ok(left)) => (left / 2).clamp(PAUSE_MIN, usual),
        Some(Err(past)) => (past.duration() / 4).clamp(PAUSE_MIN, RETRY),
    }
}

impl Points {
    /// Adds the distribution points named in these certificates. Pass only trusted certificates, because requests will
    /// be sent to those URLs.
    pub(crate) fn add<'a>(&self, certificates: impl IntoIterator<Item = &'a CertificateDer<'a>>) {
        self.add_up_to(POINTS_MAX, certificates);
    }

    /// Adds the distribution points named in the trust store.
    pub(crate) fn add_trust_store(&self, certificates: &[CertificateDer<'_>]) {
        self.add_up_to(POINTS_OF_TRUST_STORE_MAX, certificates);
    }

    fn add_up_to<'a>(&self, points_max: usize, certificates: impl IntoIterator<Item = &'a CertificateDer<'a>>) {
        let mut named = Vec::new();
        for certificate in certificates {
            self.add_authority(certificate);
            named.extend(urls(certificate));
        }
        for url in named {
            let mut known = self.known.lock();
            if known.contains_key(&url) {
                continue;
            }
            if known.len() >= points_max {
                tracing::warn!(url, "too many CRL distribution points; ignoring this one");
                return;
            }
            let point = Point {
                list: None,
                last_modified: None,
                due: Instant::now(),
                is_failing: false,
            };
            known.insert(url, point);
            self.added.notify_one();
        }
    }

    fn add_authority(&self, certificate: &CertificateDer<'_>) {
        if !plain_form::may_issue(certificate) {
            return;
        }
        let certificate = certificate.clone().into_owned();
        let mut authorities = self.authorities.lock();
        if authorities.len() < AUTHORITIES_MAX && !authorities.contains(&certificate) {
            authorities.push(certificate);
        }
    }

    pub(super) fn lists(&self) -> Vec<Arc<List>> {
        let known = self.known.lock();
        known.values().filter_map(|point| point.list.clone()).collect()
    }

    /// Waits until a download is due, which a new distribution point is at once.
    pub(crate) async fn due(&self) {
        let next = self.known.lock().values().map(|point| point.due).min();
        let left = next.map_or(REFRESH, |next| next.saturating_duration_since(Instant::now()));
        let _ = timeout(left, self.added.notified()).await;
    }

    /// Downloads the revocation lists from all distribution points when a TLS context is created. Gives up after
    /// [`FIRST_MAX`].
    pub(crate) fn fetch_first(&self) {
        if self.known.lock().is_empty() {
            return;
        }
        // A timeout is not an error here: `refresh` runs again soon, and it logs any download that fails.
        if let Err(error) = block_on(async { timeout(FIRST_MAX, self.refresh()).await }) {
            tracing::error!(%error, "revocation lists cannot be downloaded yet");
        }
    }

    /// Downloads all revocation lists that are due for a refresh.
    pub(crate) async fn refresh(&self) {
        let now = Instant::now();
        let mut downloads = JoinSet::new();
        for (url, point) in self.known.lock().iter().filter(|(_, point)| point.due <= now) {
            // `Last-Modified` counts whole seconds and can miss a replacement, which must not happen near the end.
            let has_time = point
                .expires()
                .is_none_or(|expires| expires > SystemTime::now() + RETRY);
            let (url, last_modified) = (url.clone(), point.last_modified.clone().filter(|_| has_time));
            downloads.spawn(async move {
                let answer = timeout(DOWNLOAD_MAX, fetch::get(&url, last_modified.as_deref())).await;
                (
                    url,
                    answer.unwrap_or_else(|_| Err("no complete answer in time".to_owned())),
                )
            });
        }
        while let Some(done) = downloads.join_next().await {
            if let Ok((url, answer)) = done {
                self.receive(&url, answer);
            }
        }
    }

    fn receive(&self, url: &str, answer: Result<Answer, String>) {
        let list = answer.and_then(|answer| match answer {
            Answer::Unchanged => Ok(None),
            Answer::List { bytes, last_modified } => {
                // Clone the CA certificates so that the lock is released before parsing. Otherwise, parsing a long
                // revocation list would block handshakes.
                let authorities = self.authorities.lock().clone();
                let lists = List::parse(&bytes, &authorities)?;
                Ok(lists.into_iter().next().map(|list| (list, last_modified)))
            }
        });
        let mut known = self.known.lock();
        let Some(point) = known.get_mut(url) else { return };
        match list {
            Ok(list) => {
                // Ignore lists that are older than the current one. An attacker on the network could replay an old
                // list, whose signature is still valid.
                let is_newer = |list: &List| point.list.as_ref().is_none_or(|old| old.issued <= list.issued);
                if let Some((list, last_modified)) = list.filter(|(list, _)| is_newer(list)) {
                    point.list = Some(Arc::new(list));
                    point.last_modified = last_modified;
                }
                point.due = Instant::now() + pause(REFRESH, point.expires(), SystemTime::now());
                if std::mem::take(&mut point.is_failing) {
                    tracing::info!(url, "the revocation list can be downloaded again");
                }
            }
            Err(reason) => {
                point.due = Instant::now() + pause(RETRY, point.expires(), SystemTime::now());
                if !std::mem::replace(&mut point.is_failing, true) {
                    tracing::warn!(
                        url,
                        reason,
                        "a revocation list cannot be downloaded; certificates of its authority are refused when the last list has expired"
                    );
                }
            }
        }
    }
}

/// Returns the HTTP URLs of a certificate's distribution points.
fn urls(certificate: &CertificateDer<'_>) -> Vec<String> {
    let Ok((_, certificate)) = x509_parser::parse_x509_certificate(certificate) else {
        return Vec::new();
    };
    let mut urls = Vec::new();
    for extension in certificate.extensions() {
        let ParsedExtension::CRLDistributionPoints(points) = extension.parsed_extension() else {
            continue;
        };
        for point in points.iter() {
            let Some(DistributionPointName::FullName(names)) = &point.distribution_point else {
                continue;
            };
            urls.extend(names.iter().filter_map(|name| match name {
                GeneralName::URI(url) if is_for_http(url) => Some((*url).to_owned()),
                _ => None,
            }));
        }
    }
    urls
}

/// Returns whether a URL in a certificate can be used: it must be an HTTP URL, and not too long.
pub(super) fn is_for_http(url: &str) -> bool {
    let scheme = url.get(.."http://".len());
    url.len() <= URL_BYTES_MAX && scheme.is_some_and(|scheme| scheme.eq_ignore_ascii_case("http://"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn downloads_are_most_frequent_around_the_end_of_a_list() {
        let at = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let pauses = [0, 800, 990, 1000, 1020, 9000].map(|now| pause(REFRESH, Some(at(1000)), at(now)).as_secs());
        assert_eq!(pauses, [300, 100, 5, 1, 5, 30]);
    }
}
