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
    /// A newer configuration that this server knows only from other servers' reports. It is kept so that this server
    /// can follow a leader elected under it. This configuration plays no part in the quorum for decisions such as
    /// committing a transaction.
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

    /// Forgets a configuration change whose transaction is missing from the log. `last` is the log's last zxid. Returns
    /// whether a change was forgotten.
    ///
    /// This cannot lose a committed change. A committed change is in the logs of a majority of voters, so a server that
    /// lacks it cannot win an election. Java ZooKeeper never forgets a proposed change, and keeps requiring a quorum of
    /// the proposed configuration. That can leave an ensemble without a leader.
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

    /// Returns whether this server should adopt a committed configuration that another server has reported. `version`
    /// is the reported version, and `own` is the version stored in this server's tree.
    ///
    /// `version` must be newer than this server's committed configuration. That check alone is not enough: if a removed
    /// server restarts with an unversioned configuration, even an obsolete version looks newer. The server could then
    /// re-form the old ensemble with servers that never learned of its removal. So `version` must also be at least
    /// `own`, unless `own` may still be uncommitted.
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

    /// Like [`Members::all_quorums`], but lets one of two voters continue alone. In a two-voter configuration,
    /// `survivor` counts as a quorum by itself if the other voter is gone. Use this only with the permission of the
    /// oracle, which is the external tie-breaker.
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

    /// Returns whether `survivor` is the only one left of two voters, in either the committed or the proposed
    /// configuration.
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

/// Returns whether `survivor` is the only voter left in a two-voter configuration. `is_gone` decides whether the other
/// voter counts as lost.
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

    /// Regression test for a bug found by the simulator. A server remembered a proposed configuration change, but had
    /// never logged the change's transaction. The server kept requiring a quorum of the proposed configuration.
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

    /// Found by the simulator: a server that had left the ensemble was restarted with an unversioned configuration. It
    /// connected to a server that had missed the change, and the two re-formed the old ensemble.
    #[test]
    fn configurations_older_than_the_local_data_are_ignored() {
        let members = Members::dynamic(config(&[1, 2, 3], 0), None);
        assert!(members.is_news(ConfigVersion(9), ConfigVersion(9)));
        assert!(!members.is_news(ConfigVersion(8), ConfigVersion(9)));
        // If version 9 is only proposed, it may never be committed. The server then adopts version 8, which is older
        // but known to be committed.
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
