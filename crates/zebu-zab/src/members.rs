//! Ensemble membership and quorums.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;

use zebu_proto::quorum::{ConfigVersion, HostPort, MemberAddress, QuorumConfig};
use zebu_proto::{Sid, Zxid};

/// The committed configuration, plus the last proposed one if it is newer. While both exist, every decision needs a
/// quorum in each.
#[derive(Clone, Debug)]
pub struct Members {
    committed: Arc<QuorumConfig>,
    last_seen: Option<Arc<QuorumConfig>>,
    /// A newer configuration that this server has only learned about from other servers. It lets this server follow a
    /// leader elected under that configuration, but is not used to count quorums for decisions such as commits.
    reported: Option<Arc<QuorumConfig>>,
    /// Whether the membership can change.
    is_dynamic: bool,
}

impl Members {
    /// Creates a fixed membership.
    #[must_use]
    pub const fn new(committed: Arc<QuorumConfig>) -> Self {
        Self {
            committed,
            last_seen: None,
            reported: None,
            is_dynamic: false,
        }
    }

    /// Creates a membership that can be reconfigured at runtime (`reconfigEnabled`). `last_seen` is the most recently
    /// proposed configuration, which may still be uncommitted.
    #[must_use]
    pub fn dynamic(committed: Arc<QuorumConfig>, last_seen: Option<Arc<QuorumConfig>>) -> Self {
        let mut members = Self {
            committed,
            last_seen: None,
            reported: None,
            is_dynamic: true,
        };
        if let Some(last_seen) = last_seen {
            members.see(last_seen);
        }
        members
    }

    /// Returns whether the membership can change at runtime.
    #[must_use]
    pub const fn is_dynamic(&self) -> bool {
        self.is_dynamic
    }

    /// Returns whether there is a configuration change that is not known to be committed.
    #[must_use]
    pub const fn is_changing(&self) -> bool {
        self.last_seen.is_some()
    }

    /// Remembers `config` as the last proposed configuration, replacing any earlier proposal.
    pub fn see(&mut self, config: Arc<QuorumConfig>) {
        self.last_seen = Some(config).filter(|config| config.version > self.committed.version);
    }

    /// Records a configuration change reported by another server. The change may still be uncommitted. Returns whether
    /// the change is new to this server.
    pub fn record_reported(&mut self, config: &Arc<QuorumConfig>) -> bool {
        let known = self
            .reported
            .as_ref()
            .map_or(self.committed.version, |reported| reported.version);
        let is_news = config.version > known && config.version > self.last_seen().version;
        if is_news {
            self.reported = Some(config.clone());
        }
        is_news
    }

    /// Returns all configurations that this server knows: the committed one, the last proposed one, and a newer one
    /// reported by other servers.
    pub fn known(&self) -> impl Iterator<Item = &Arc<QuorumConfig>> {
        self.configs().chain(&self.reported)
    }

    /// Returns whether a server is a voter in any known configuration.
    #[must_use]
    pub fn is_known_voter(&self, sid: Sid) -> bool {
        self.known().any(|config| config.is_participant(sid))
    }

    /// The voters of all known configurations.
    #[must_use]
    pub fn known_voters(&self) -> BTreeSet<Sid> {
        self.known()
            .flat_map(|config| config.participants().map(|(sid, _)| sid))
            .collect()
    }

    /// The members that are observers in every known configuration that lists them.
    #[must_use]
    pub(crate) fn known_observers(&self) -> BTreeSet<Sid> {
        self.known()
            .flat_map(|config| config.members.keys().copied())
            .filter(|sid| !self.is_known_voter(*sid))
            .collect()
    }

    /// Discards the proposed configuration if its transaction is not in the log, which ends at zxid `last`. Returns
    /// whether a configuration was discarded.
    ///
    /// Java ZooKeeper keeps requiring a quorum of such a configuration, which can leave the ensemble without a leader.
    /// Discarding it is safe even if the change was committed: a majority of voters has then logged the change, so this
    /// server cannot win an election without it.
    pub fn forget_unlogged(&mut self, last: Zxid) -> bool {
        self.has_unlogged(last) && self.last_seen.take().is_some()
    }

    /// Returns whether the pending configuration change is missing from the log. `last` is the zxid where the log ends.
    #[must_use]
    pub fn has_unlogged(&self, last: Zxid) -> bool {
        let change = self.last_seen.as_ref().map(|config| Zxid(config.version.0));
        change.is_some_and(|change| change.counter() != 0 && change > last)
    }

    /// Activates a committed configuration and returns the previous one. Returns `None` if the given configuration or a
    /// newer one is already active.
    pub fn activate(&mut self, config: Arc<QuorumConfig>) -> Option<Arc<QuorumConfig>> {
        if config.version <= self.committed.version {
            return None;
        }
        let before = core::mem::replace(&mut self.committed, config);
        self.reported = None;
        self.last_seen = self
            .last_seen
            .take()
            .filter(|seen| seen.version > self.committed.version);
        Some(before)
    }

    /// The committed configuration.
    #[must_use]
    pub const fn committed(&self) -> &Arc<QuorumConfig> {
        &self.committed
    }

    /// The most recently proposed configuration, or the committed one if no change is in progress.
    #[must_use]
    pub fn last_seen(&self) -> &Arc<QuorumConfig> {
        self.last_seen.as_ref().unwrap_or(&self.committed)
    }

    /// Returns whether to adopt a committed configuration with the given `version`, reported by another server.
    ///
    /// The reported version must be:
    ///
    /// - newer than this server's committed configuration, and
    /// - no older than the version stored in this server's tree (`own`), unless that version may still be uncommitted.
    ///
    /// The check against the tree matters when a removed server restarts with an unversioned configuration file. Every
    /// version then looks newer, so the server could adopt an obsolete configuration and revive the old ensemble with
    /// servers that never learned of its removal.
    #[must_use]
    pub fn is_news(&self, version: ConfigVersion, own: ConfigVersion) -> bool {
        let is_own_pending = self.last_seen.as_ref().is_some_and(|seen| seen.version >= own);
        version > self.committed.version && (version >= own || is_own_pending)
    }

    fn configs(&self) -> impl Iterator<Item = &Arc<QuorumConfig>> {
        [Some(&self.committed), self.last_seen.as_ref()].into_iter().flatten()
    }

    /// Returns whether a server is a voter in the committed configuration or in the last proposed one.
    #[must_use]
    pub fn is_voter(&self, sid: Sid) -> bool {
        self.configs().any(|config| config.is_participant(sid))
    }

    /// Returns whether a server may lead, which requires a voting weight above 0.
    #[must_use]
    pub fn may_lead(&self, sid: Sid) -> bool {
        self.committed.weight(sid) > 0
    }

    /// Returns the voters in the committed and last proposed configurations.
    #[must_use]
    pub fn voters(&self) -> BTreeSet<Sid> {
        self.configs()
            .flat_map(|config| config.participants().map(|(sid, _)| sid))
            .collect()
    }

    /// Returns whether the servers that satisfy the predicate `has` form a quorum in both the committed and the last
    /// proposed configuration. Each configuration counts only its own voters.
    ///
    /// Source: `SyncedLearnerTracker.hasAllQuorums`.
    #[must_use]
    pub fn all_quorums(&self, has: impl Fn(Sid) -> bool) -> bool {
        self.configs().all(|config| config.contains_quorum_where(&has))
    }

    /// Like [`Members::all_quorums`], but in a two-voter configuration, the server `survivor` is a quorum by itself if
    /// the other voter is gone. Call this only if the oracle (the external tie-breaker) permits `survivor` to lead
    /// alone.
    ///
    /// Source: `QuorumOracleMaj.containsQuorum`.
    pub(crate) fn all_quorums_for_survivor(
        &self,
        survivor: Sid,
        is_gone: impl Fn(Sid) -> bool,
        has: impl Fn(Sid) -> bool,
    ) -> bool {
        self.configs().all(|config| {
            config.contains_quorum_where(&has) || (has(survivor) && is_survivor(config, survivor, &is_gone))
        })
    }

    /// Returns whether the committed or the proposed configuration has exactly two voters: `survivor`, and a server for
    /// which `is_gone` returns true.
    pub(crate) fn has_survivor(&self, survivor: Sid, is_gone: impl Fn(Sid) -> bool) -> bool {
        self.configs().any(|config| is_survivor(config, survivor, &is_gone))
    }

    /// Returns whether there are exactly two voters, without groups or weights. The oracle is used only in this case.
    pub(crate) fn has_two_voters(&self) -> bool {
        has_two_voters(&self.committed)
    }
}

fn has_two_voters(config: &QuorumConfig) -> bool {
    !config.is_hierarchical() && config.participants().count() == 2
}

/// Returns whether `config` has two voters, one of which is `survivor`, and `is_gone` returns true for the other.
fn is_survivor(config: &QuorumConfig, survivor: Sid, is_gone: impl Fn(Sid) -> bool) -> bool {
    let mut voters = config.participants().map(|(sid, _)| sid);
    has_two_voters(config) && config.is_participant(survivor) && voters.all(|sid| sid == survivor || is_gone(sid))
}

/// Returns whether the leader may keep its role when the configuration changes from `before` to `after`. The leader
/// must still be a voter, and its addresses must be unchanged. A leader that has just joined the ensemble is not listed
/// in `before`, so it has no old addresses to compare.
///
/// Source: `Leader.getDesignatedLeader`.
pub(crate) fn may_stay(leader: Sid, before: &QuorumConfig, after: &QuorumConfig) -> bool {
    let addresses = |config: &QuorumConfig| -> Option<Vec<_>> {
        let member = config.members.get(&leader)?;
        Some(member.addresses.iter().map(MemberAddress::quorum).collect())
    };
    let (before, now) = (addresses(before), addresses(after).unwrap_or_default());
    let is_there = |before: Vec<HostPort>| {
        before.len() == now.len() && before.iter().zip(&now).all(|(one, other)| one.is_same_place(other))
    };
    after.is_participant(leader) && before.is_none_or(is_there)
}

#[cfg(test)]
mod tests {
    use alloc::format;

    use super::*;

    fn config(voters: &[i64], version: i64) -> Arc<QuorumConfig> {
        let mut config = QuorumConfig::default();
        for sid in voters {
            let line = format!("h:{}:{}", 2000 + sid, 3000 + sid);
            config.add(&format!("server.{sid}"), &line).unwrap();
        }
        config.version = ConfigVersion(version);
        Arc::new(config)
    }

    /// Regression test for a bug found by the simulator: a server kept requiring a quorum of a proposed configuration,
    /// although the proposal had never reached its log.
    #[test]
    fn a_change_that_is_not_in_the_log_is_forgotten() {
        let mut members = Members::dynamic(config(&[1, 2], 5), Some(config(&[1, 3], 9)));
        assert!(!members.forget_unlogged(Zxid(9)));
        assert!(members.is_changing());
        assert!(members.forget_unlogged(Zxid(8)));
        assert!(!members.is_changing());
        // An ensemble's first configuration must be kept even though it is not in the log. Its version is the zxid that
        // marks the start of an epoch, and no transaction has that zxid.
        let first = Zxid::epoch_start(zebu_proto::Epoch(1));
        let mut members = Members::dynamic(config(&[1, 2], 0), Some(config(&[1, 2], first.0)));
        assert!(!members.forget_unlogged(Zxid::ZERO));
    }

    /// Regression test for a bug found by the simulator. A server was removed from the ensemble and later restarted
    /// with an unversioned configuration. Together with a server that had missed the removal, it revived the old
    /// ensemble.
    #[test]
    fn configurations_older_than_the_local_data_are_ignored() {
        let members = Members::dynamic(config(&[1, 2, 3], 0), None);
        assert!(members.is_news(ConfigVersion(9), ConfigVersion(9)));
        assert!(!members.is_news(ConfigVersion(8), ConfigVersion(9)));
        // If the server's own configuration (version 9) is only a proposal, it may never be committed. The server must
        // then accept a committed configuration even if it is older (version 8).
        let members = Members::dynamic(config(&[1, 2, 3], 0), Some(config(&[1, 4], 9)));
        assert!(members.is_news(ConfigVersion(8), ConfigVersion(9)));
    }

    #[test]
    fn a_leader_stays_when_only_the_spelling_of_its_address_changes() {
        let at = |line: &str| {
            let mut config = QuorumConfig::default();
            config.add("server.1", line).unwrap();
            config
        };
        let before = at("127.0.0.1:1:2");
        assert!(may_stay(Sid(1), &before, &at("localhost:1:2")));
        assert!(may_stay(Sid(1), &before, &at("127.0.0.1:1:3")), "the election port");
        assert!(!may_stay(Sid(1), &before, &at("127.0.0.1:4:2")));
        assert!(!may_stay(Sid(1), &before, &at("127.0.0.1:1:2:observer")));
        assert!(!may_stay(Sid(2), &before, &before));
        assert!(may_stay(Sid(1), &config(&[2, 3], 5), &before), "it has just joined");
    }
}
