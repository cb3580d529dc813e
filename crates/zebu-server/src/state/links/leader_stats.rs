//! Ensemble member statistics, as reported by four-letter commands such as `mntr`.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use zebu_proto::Sid;
use zebu_zab::Peer;

use super::link::Link;

/// Replication statistics for the four-letter commands `srvr` and `mntr`.
///
/// Unless noted otherwise, a field is valid only while this server is the leader. The fields `master` and `divergences`
/// apply to followers and observers instead.
pub(crate) struct LeaderStats {
    /// Number of connections on the quorum port.
    pub(crate) learners: AtomicU64,
    /// Number of synchronized followers.
    pub(crate) synced_followers: AtomicU64,
    /// Number of synchronized non-voting followers.
    pub(crate) synced_non_voting_followers: AtomicU64,
    /// Number of synchronized observers. This field is also used by a follower that serves observers.
    pub(crate) synced_observers: AtomicU64,
    /// This leader and its synchronized learners.
    pub(crate) synced: Mutex<BTreeSet<Sid>>,
    /// Whether this leader and its synchronized followers form a quorum.
    pub(crate) has_quorum: AtomicBool,
    /// The connections of all learners that have sent their server id.
    pub(crate) links: Mutex<Vec<(Sid, Weak<Link>)>>,
    /// This server's synchronized observers.
    pub(crate) observers: Mutex<Vec<(Sid, Weak<Link>)>>,
    /// Number of unanswered sync requests.
    pub(crate) pending_syncs: AtomicU64,
    /// See `Member::slow_failover_ms`; 0 if there is none.
    pub(crate) slow_failover_ms: AtomicU64,
    /// When this server became the leader, in milliseconds on the monotonic clock.
    pub(crate) since_ms: AtomicU64,
    proposals: Mutex<Sizes>,
    /// The server from which this learner receives transactions: the leader or, for an observer, possibly a follower.
    pub(crate) master: AtomicI64,
    /// Number of times that this server's tree was found to differ from the leader's after applying a transaction.
    pub(crate) divergences: AtomicU64,
    /// Set while this server waits for a repair, whatever its role.
    pub(crate) damage: Mutex<Option<DamagedData>>,
    /// Whether this server counts as empty, and waits to hear all voters. Valid while it has no leader.
    pub(crate) awaits_data: AtomicBool,
    /// Why this server does not join the others, and what makes it. Valid in every role.
    pub(crate) refusal: Mutex<Option<Disagreement>>,
}

/// What a member says during [`LeaderStats::awaits_data`].
pub(crate) const AWAITS_DATA: &str = "this server lacks data, and waits to hear all voters, because one that is missing \
                                      may have writes that the others lack";
pub(crate) const AWAITS_DATA_REMEDY: &str = "start all voters. If one stays down while the others serve, restart the \
                                             one that leads; if nobody serves, zebu status names the next step";

/// What a member says while the others have another history.
#[derive(Clone)]
pub(crate) struct Disagreement {
    pub(crate) text: String,
    pub(crate) remedy: &'static str,
    /// The value for `zebu repair --set-aside`. There is none if the others will give way.
    pub(crate) value: Option<String>,
}

/// Sizes of the last, smallest and largest proposal, in bytes; −1 before the first proposal. Source: `BufferStats`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Sizes {
    pub(crate) last: i64,
    pub(crate) min: i64,
    pub(crate) max: i64,
}

impl Sizes {
    const NONE: Self = Self {
        last: -1,
        min: -1,
        max: -1,
    };
}

impl LeaderStats {
    pub(crate) const fn new() -> Self {
        Self {
            learners: AtomicU64::new(0),
            synced_followers: AtomicU64::new(0),
            synced_non_voting_followers: AtomicU64::new(0),
            synced_observers: AtomicU64::new(0),
            synced: Mutex::new(BTreeSet::new()),
            has_quorum: AtomicBool::new(false),
            links: Mutex::new(Vec::new()),
            observers: Mutex::new(Vec::new()),
            pending_syncs: AtomicU64::new(0),
            slow_failover_ms: AtomicU64::new(0),
            since_ms: AtomicU64::new(0),
            proposals: Mutex::new(Sizes::NONE),
            master: AtomicI64::new(-1),
            divergences: AtomicU64::new(0),
            damage: Mutex::new(None),
            awaits_data: AtomicBool::new(false),
            refusal: Mutex::new(None),
        }
    }

    /// Records the id of the server that sends this learner its transactions.
    pub(crate) fn set_master(&self, sid: Sid) {
        self.master.store(sid.0, Ordering::Relaxed);
    }

    /// Resets the statistics when this server becomes the leader.
    pub(crate) fn begin(&self, now_ms: u64) {
        self.since_ms.store(now_ms, Ordering::Relaxed);
        self.reset_proposals();
    }

    pub(crate) fn reset_proposals(&self) {
        *self.proposals.lock() = Sizes::NONE;
    }

    /// Records the sizes of proposals.
    pub(crate) fn proposed(&self, sizes: impl Iterator<Item = usize>) {
        let mut proposals = self.proposals.lock();
        for size in sizes {
            let size = i64::try_from(size).unwrap_or(i64::MAX);
            let is_first = proposals.last < 0;
            *proposals = Sizes {
                last: size,
                min: if is_first { size } else { proposals.min.min(size) },
                max: proposals.max.max(size),
            };
        }
    }

    /// Returns the latest, minimum and maximum proposal sizes since this server became the leader or the statistics
    /// were reset.
    pub(crate) fn proposals(&self) -> Sizes {
        *self.proposals.lock()
    }

    /// Updates the learner statistics. `links` holds the learners' connections, and `own` is this server's id.
    pub(crate) fn publish(&self, peer: &Peer, links: &[&Arc<Link>], own: Sid, pending_syncs: usize) {
        if let Some(observers) = peer.as_observer_master() {
            self.publish_observers(links, &observers.synced().collect());
            let count = observers.synced().count() as u64;
            self.synced_observers.store(count, Ordering::Relaxed);
        }
        let Some(leader) = peer.as_leader() else { return };
        *self.links.lock() = links
            .iter()
            .filter_map(|link| Some((Sid(link.sid()?), Arc::downgrade(link))))
            .collect();
        let (mut followers, mut strangers) = (0, 0);
        let mut observers = BTreeSet::new();
        let mut in_sync = BTreeSet::from([own]);
        for (sid, is_observer) in leader.synced() {
            in_sync.insert(sid);
            if is_observer {
                observers.insert(sid);
            } else {
                followers += 1;
                strangers += u64::from(!peer.members().committed().is_participant(sid));
            }
        }
        let has_quorum = leader.members().all_quorums(|sid| in_sync.contains(&sid));
        self.has_quorum.store(has_quorum, Ordering::Relaxed);
        *self.synced.lock() = in_sync;
        self.learners.store(links.len() as u64, Ordering::Relaxed);
        self.synced_followers.store(followers, Ordering::Relaxed);
        self.synced_non_voting_followers.store(strangers, Ordering::Relaxed);
        self.synced_observers.store(observers.len() as u64, Ordering::Relaxed);
        self.publish_observers(links, &observers);
        self.pending_syncs.store(pending_syncs as u64, Ordering::Relaxed);
    }

    /// Stores the connections of the servers listed in `observers`, so that the admin server can report on them.
    fn publish_observers(&self, links: &[&Arc<Link>], observers: &BTreeSet<Sid>) {
        let links = links.iter().filter_map(|link| {
            let sid = link.sid().map(Sid).filter(|sid| observers.contains(sid))?;
            Some((sid, Arc::downgrade(link)))
        });
        *self.observers.lock() = links.collect();
    }
}

/// What a member that waits for a repair still has.
#[derive(Clone, Debug)]
pub(crate) struct DamagedData {
    /// The damaged file and what is left, in one line.
    pub(crate) description: String,
    /// The highest zxid that the files show, and the digest of the tree that can be read. They name this data.
    pub(crate) shown: zebu_proto::Zxid,
    pub(crate) digest: u64,
    pub(crate) readable: zebu_proto::Zxid,
    pub(crate) has_lost_promise: bool,
}

impl DamagedData {
    pub(crate) const REMEDY: &str = "keep the other voters running; only if too few of them are undamaged for a quorum, run \
                                     zebu repair --accept-loss DATADIR on the one that can read the most, and restart it";
}

impl std::fmt::Display for DamagedData {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let description = &self.description;
        write!(
            f,
            "this server neither votes nor serves until a leader has repaired its data ({description})"
        )?;
        if self.has_lost_promise {
            f.write_str(
                "; without its acceptedEpoch, it also waits until a quorum of zebu voters or all other voters follow, or the \
                 leader is restarted",
            )?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proposal_sizes_are_reset_for_each_leadership_term() {
        let stats = LeaderStats::new();
        assert_eq!(stats.proposals(), Sizes::NONE);
        stats.proposed([30, 10, 20].into_iter());
        let (last, min, max) = (20, 10, 30);
        assert_eq!(stats.proposals(), Sizes { last, min, max });
        stats.begin(5);
        assert_eq!(stats.proposals(), Sizes::NONE);
    }
}
