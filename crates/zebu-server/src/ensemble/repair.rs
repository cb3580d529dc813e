//! What a member says while its data is damaged or its tree is wrong.

use zebu_member::TreeFinding;
use zebu_recovery::Damage;
use zebu_zab::Remains;

use crate::state::links::leader_stats::DamagedData;
use crate::state::shared::Shared;

const LOG_TARGET: &str = "zebu_server::ensemble::repair";

/// Logs the damage, and makes it a condition until the repair is over. Returns what the member needs of it.
pub(super) fn begin(shared: &Shared, damage: Damage) -> Remains {
    let data = DamagedData {
        description: damage.description,
        shown: damage.shown,
        digest: damage.digest,
        has_lost_promise: damage.remains.has_lost_promise,
    };
    let mut known = shared.ensemble.leader_stats.damage.lock();
    // Each failed attempt reads the files again.
    if known.is_none() {
        tracing::error!(target: LOG_TARGET, error = %damage.error, "{data}; nothing needs to be done while the other servers are a quorum, but check the disk");
    }
    *known = Some(data);
    damage.remains
}

/// Notes that the member has a leader's whole history.
pub(super) fn end(shared: &Shared) {
    if shared.ensemble.leader_stats.damage.lock().take().is_some() {
        shared.stats.ensemble.repairs.add(1);
        tracing::warn!(target: LOG_TARGET, "repaired from the leader; this server votes again, and its old files are kept as version-2/damaged-*");
    }
}

/// Logs that the damage has outlasted an ordinary election. Returns whether there is any.
pub(super) fn report_wait(shared: &Shared) -> bool {
    let Some(data) = shared.ensemble.leader_stats.damage.lock().clone() else {
        return false;
    };
    tracing::warn!(target: LOG_TARGET, "{data}; {}", DamagedData::REMEDY);
    true
}

pub(super) fn log_finding(finding: TreeFinding) {
    match finding {
        TreeFinding::Outvoted(zxid) => {
            tracing::error!(target: LOG_TARGET, %zxid, "a quorum agrees on another tree than this server's; taking the leader's");
        }
        TreeFinding::OutvotedAgain(zxid) => {
            tracing::error!(target: LOG_TARGET, %zxid, "the tree differs from the quorum's again after a repair; this server keeps it and keeps voting. Check its memory, and compare its release and settings with the others'; a restart allows another repair");
        }
        TreeFinding::LeaderOutvoted(zxid) => {
            tracing::error!(target: LOG_TARGET, %zxid, "a quorum agrees on another tree than this leader's; handing over");
        }
        TreeFinding::LeaderDoubted(zxid) => {
            tracing::warn!(target: LOG_TARGET, %zxid, "this leader's tree differs from its history's digests and from a follower's; handing over");
        }
    }
}

/// Notes that the leader's tree has replaced one that a quorum has contradicted.
pub(super) fn tree_replaced(shared: &Shared) {
    shared.stats.ensemble.repairs.add(1);
    tracing::warn!(target: LOG_TARGET, "repaired from the leader; the files of the wrong tree are kept as version-2/damaged-*");
}
