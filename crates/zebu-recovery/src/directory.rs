//! Turns a member's files into the one value from which it decides whose data counts.

use zebu_proto::Zxid;
use zebu_store::{Recovered, Store, StoreError};
use zebu_tree::Tree;
use zebu_zab::{Directory, Files, OwnHistory};

use crate::Damage;
use crate::start::has_only_sessions;

/// Reads the markers and epochs that belong to what [`start_member`](crate::start_member) has loaded. The member must keep
/// its identity up to date from then on.
///
/// # Errors
/// If the disk fails.
pub fn read_directory(
    store: &Store,
    tree: &Tree,
    recovered: &Recovered,
    damage: Option<&Damage>,
    has_local_sessions: bool,
) -> Result<Directory, StoreError> {
    let identity = store.load_identity_of(recovered.last_zxid)?;
    let epochs = store.load_epochs(recovered.last_zxid)?;
    let last = damage.map_or(recovered.last_zxid, |damage| damage.remains.history.last());
    let has_write = tree.node("/").is_some_and(|root| root.stored_stat().pzxid > Zxid::ZERO);
    let has_snapshot = (recovered.snapshot.as_ref()).is_some_and(|snapshot| snapshot.zxid.counter() != 0);
    // A snapshot may end with proposals, so it is no sign of a commit where zebu has recorded none.
    let has_snapshot = has_snapshot && identity.is_none_or(|record| record.committed.is_some());
    // A client writes only when its session is committed, unless that session is local.
    let has_commit = has_write && (has_snapshot || !has_local_sessions);
    let files = match (damage, store.has_vote_after_set_aside()) {
        (Some(damage), Some(has_vote)) if !damage.remains.has_lost_promise => Files::SetAside { has_vote },
        (Some(damage), _) => Files::Damaged(damage.remains.clone()),
        (None, _) if recovered.trustworthy => Files::Whole {
            has_commit,
            has_accepted_loss: store.has_accepted_loss(last)?,
            lacked: store.lacked(last)?,
        },
        (None, _) => Files::Unfilled {
            has_vote: store.options().auto_create_db,
            has_commit,
        },
    };
    // An undamaged member has dropped a tail of nothing but sessions.
    let has_value = |after: &Zxid| damage.is_none() || !has_only_sessions(store, *after, last).unwrap_or(false);
    Ok(Directory {
        own: OwnHistory {
            accepted_epoch: epochs.accepted,
            current_epoch: epochs.current,
            last_zxid: recovered.last_zxid,
        },
        identity,
        files,
        is_copy: store.is_copy()?,
        standalone_after: store.standalone_tail(last)?.map(|tail| tail.after).filter(has_value),
    })
}
