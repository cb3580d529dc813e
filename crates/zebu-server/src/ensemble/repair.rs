//! What a member says while its data is damaged or its tree is wrong.

use zebu_member::TreeFinding;
use zebu_proto::Zxid;
use zebu_recovery::{Damage, GivenUp};
use zebu_store::StoreError;
use zebu_tree::Settings;
use zebu_zab::{OwnHistory, Remains};

use crate::state::links::leader_stats::DamagedData;
use crate::state::shared::Shared;
use crate::storage::recovery;

const LOG_TARGET: &str = "zebu_server::ensemble::repair";

/// Logs the damage, and makes it a condition until the repair is over. Returns what the member needs of it.
pub(super) fn begin(shared: &Shared, damage: Damage) -> Remains {
    if shared.storage.store.has_vote_after_set_aside().is_some() && !damage.remains.has_lost_promise {
        return damage.remains;
    }
    let data = DamagedData {
        description: damage.description,
        shown: damage.shown,
        readable: damage.readable,
        digest: damage.digest,
        has_lost_promise: damage.remains.has_lost_promise,
    };
    let mut known = shared.ensemble.leader_stats.damage.lock();
    // Each failed attempt reads the files again.
    if known.is_none() && damage.remains.is_live_copy {
        tracing::warn!(target: LOG_TARGET, "{data}; if all voters are copies, the longest starts as soon as all of them run");
    } else if known.is_none() {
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

/// Continues with a copy that ends with `last`, because no voter has more.
///
/// # Errors
/// If the disk fails.
pub(super) fn start_copy(shared: &Shared, settings: &Settings, last: Zxid) -> Result<OwnHistory, StoreError> {
    let store = &shared.storage.store;
    let bounds = recovery::bounds(&shared.config, shared.memory.shares.get());
    match zebu_recovery::accept_loss(store, settings, &bounds)? {
        Some(found) => recovery::log_given_up(GivenUp::EndOfCopy(found)),
        None => {
            tracing::warn!(target: LOG_TARGET, ends_with = %last, "starting from a copy, without the writes after its end")
        }
    }
    *shared.ensemble.leader_stats.damage.lock() = None;
    let epochs = store.load_epochs(last)?;
    Ok(OwnHistory {
        accepted_epoch: epochs.accepted,
        current_epoch: epochs.current,
        last_zxid: last,
    })
}

/// Lets `zebu repair --accept-loss` work while this server runs.
pub(super) fn await_decision(shared: &Shared) {
    if let Err(error) = shared.storage.store.await_decision() {
        tracing::warn!(target: LOG_TARGET, %error, "zebu repair --accept-loss works only when this server is stopped");
    }
}

pub(super) fn withdraw_decision(shared: &Shared) {
    if let Err(error) = shared.storage.store.withdraw_decision() {
        tracing::warn!(target: LOG_TARGET, %error, "no loss needs to be accepted any more; remove this file");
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
        TreeFinding::DiffersFromJava(zxid) => {
            tracing::error!(target: LOG_TARGET, %zxid, "the Java leader's transactions do not fit this server's tree; asking for the leader's tree. Check that this server has its own volume");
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
