//! Logs quotas that are exceeded, and ACLs with a scheme that the server lacks.
//!
//! The tree notices both under its lock, where no thread may log. So the lines wait for the sweeper.

use parking_lot::Mutex;
use zebu_proto::Millis;
use zebu_tree::access::{DIGEST, SASL, X509};

use super::oversized::LineBudget;

const LOG_TARGET: &str = "zebu_server::requests";

/// Minimum time between two lines about the same quota or scheme.
const QUIET_MS: u64 = 60_000;
/// Clients choose the paths and the names of schemes, so only this much of each is kept.
const SUBJECT_CHARS_MAX: usize = 512;
/// Bounds the subjects that wait for one call of [`RemarkLog::log`].
const WAITING_MAX: usize = 20;

/// The subjects of each kind of line. The kinds are apart, so that a flood of one does not hide the other.
#[derive(Default)]
pub(crate) struct RemarkLog {
    /// The paths that have the quotas.
    pub(crate) soft_quotas: Subjects,
    pub(crate) hard_quotas: Subjects,
    pub(crate) missing_schemes: Subjects,
}

impl RemarkLog {
    /// Logs the lines that are due. The caller must not hold the lock of the tree.
    pub(crate) fn log(&self, now: Millis) {
        for path in self.soft_quotas.take_due(now) {
            tracing::warn!(target: LOG_TARGET, path, "a subtree exceeds its soft quota, which refuses no writes; listquota shows the limits and the usage");
        }
        for path in self.hard_quotas.take_due(now) {
            tracing::warn!(target: LOG_TARGET, path, "refused a write with QuotaExceeded; delete znodes in this subtree, or raise its quota with setquota");
        }
        for scheme in self.missing_schemes.take_due(now) {
            let remedy = remedy(&scheme);
            tracing::warn!(target: LOG_TARGET, scheme, remedy, "refused an ACL with InvalidACL, because this server lacks its scheme");
        }
    }
}

fn remedy(scheme: &str) -> &'static str {
    match scheme {
        SASL => "set authProvider.sasl=org.apache.zookeeper.server.auth.SASLAuthenticationProvider on all servers",
        X509 => "set authProvider.x509=org.apache.zookeeper.server.auth.X509AuthenticationProvider on all servers",
        DIGEST => "set DigestAuthenticationProvider.enabled=true on all servers",
        _ => "let the client use world, auth, ip, digest, sasl or x509",
    }
}

/// What one kind of line is about.
#[derive(Default)]
pub(crate) struct Subjects(Mutex<State>);

#[derive(Default)]
struct State {
    waiting: Vec<String>,
    /// The lines of the last [`QUIET_MS`]. `lines` bounds their number.
    logged: Vec<(String, Millis)>,
    lines: LineBudget,
}

impl Subjects {
    pub(crate) fn add(&self, subject: &str) {
        let end = subject.char_indices().nth(SUBJECT_CHARS_MAX);
        let subject = end.map_or(subject, |(end, _)| &subject[..end]);
        let mut state = self.0.lock();
        let logged = state.logged.iter().map(|(logged, _)| logged);
        if state.waiting.len() < WAITING_MAX && !logged.chain(&state.waiting).any(|known| known == subject) {
            state.waiting.push(subject.to_owned());
        }
    }

    fn take_due(&self, now: Millis) -> Vec<String> {
        let mut state = self.0.lock();
        state.logged.retain(|(_, at)| now.since(*at) < QUIET_MS);
        let mut due = std::mem::take(&mut state.waiting);
        due.retain(|_| state.lines.take(now));
        state.logged.extend(due.iter().map(|subject| (subject.clone(), now)));
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subject_is_logged_once_a_minute() {
        let subjects = Subjects::default();
        let lines = [0, 1, QUIET_MS, QUIET_MS + 1].map(|now| {
            subjects.add("/a");
            subjects.add("/a");
            subjects.take_due(Millis(now)).len()
        });
        assert_eq!(lines, [1, 0, 0, 1]);
    }

    #[test]
    fn flood_of_long_subjects_is_bounded() {
        let subjects = Subjects::default();
        let mut lines = Vec::new();
        for now in 0..10 {
            (0..100).for_each(|number| subjects.add(&format!("{now} {number} {}", "ä".repeat(1000))));
            lines.extend(subjects.take_due(Millis(now)));
        }
        assert_eq!(lines.len(), WAITING_MAX);
        assert!(lines.iter().all(|line| line.chars().count() == SUBJECT_CHARS_MAX));
    }
}
