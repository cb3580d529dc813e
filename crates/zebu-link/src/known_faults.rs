//! Keeps repeated client errors out of the log.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

const LOG_TARGET: &str = "zebu_server::known_faults";

/// Minimum time between two log messages for the same error from the same address.
const QUIET: Duration = Duration::from_secs(3600);
/// Maximum number of recently logged errors to remember. At this limit, new errors are suppressed as if they were
/// repeats, until an entry expires.
const REMEMBERED_MAX: usize = 256;

/// Recently logged errors, each with the address of the client that caused it.
#[derive(Default)]
pub struct KnownFaults(Mutex<BTreeMap<(IpAddr, Cow<'static, str>), Instant>>);

impl KnownFaults {
    /// Remembers a client's error, and returns whether to log it. Errors that were logged recently are not logged again.
    pub fn remember(&self, address: IpAddr, fault: impl Into<Cow<'static, str>>, now: Instant) -> bool {
        let mut known = self.0.lock();
        if known.len() >= REMEMBERED_MAX {
            known.retain(|_, logged| now.saturating_duration_since(*logged) < QUIET);
        }
        let key = (address.to_canonical(), fault.into());
        let is_known = known
            .get(&key)
            .is_some_and(|logged| now.saturating_duration_since(*logged) < QUIET);
        if is_known || known.len() >= REMEMBERED_MAX {
            return false;
        }
        known.insert(key, now);
        true
    }

    /// Logs why a client was rejected. The message is a warning, unless the same reason was logged recently, in which
    /// case it is logged at `debug` level.
    pub fn refused(&self, peer: SocketAddr, cause: &str) {
        if self.remember(peer.ip(), cause.to_owned(), Instant::now()) {
            tracing::warn!(target: LOG_TARGET, %peer, cause, "connection refused; repetitions are logged at level debug");
        } else {
            tracing::debug!(target: LOG_TARGET, %peer, cause, "connection refused");
        }
    }
}

#[cfg(test)]
mod tests {
    use zebu_testkit::captured_log::CapturedLog;

    use super::*;

    #[test]
    fn repeated_refusal_is_one_line_in_the_log() {
        let log = CapturedLog::default();
        tracing::subscriber::with_default(log.clone(), || {
            let known = KnownFaults::default();
            for peer in ["10.0.0.1:1", "10.0.0.1:2", "10.0.0.2:1"] {
                known.refused(peer.parse().unwrap(), "no certificate");
            }
            known.refused("10.0.0.1:3".parse().unwrap(), "not TLS");
        });
        let log = log.take();
        assert_eq!(log.lines().count(), 3, "{log}");
        assert!(
            log.starts_with("WARN") && log.contains("10.0.0.1:1") && log.contains("no certificate"),
            "{log}"
        );
    }

    #[test]
    fn a_fault_is_reported_once_an_hour_per_address() {
        let known = KnownFaults::default();
        let (start, one, other) = (
            Instant::now(),
            IpAddr::from([127, 0, 0, 1]),
            IpAddr::from([127, 0, 0, 2]),
        );
        assert!(known.remember(one, "a", start));
        assert!(known.remember(one, "b", start));
        assert!(known.remember(other, "a", start));
        assert!(!known.remember(one, "a", start + QUIET / 2));
        assert!(known.remember(one, "a", start + QUIET));
        assert!(!known.remember(one, "a", start + QUIET * 3 / 2));
    }

    #[test]
    fn faults_of_many_addresses_take_little_memory() {
        let known = KnownFaults::default();
        let start = Instant::now();
        let addresses = (0..1000_u16).map(|number| IpAddr::from([0, 0, 0, 0, 0, 0, 1, number]));
        let logged = addresses.filter(|address| known.remember(*address, "a", start)).count();
        assert_eq!(logged, REMEMBERED_MAX);
        assert!(known.remember(IpAddr::from([127, 0, 0, 1]), "a", start + QUIET));
    }
}
