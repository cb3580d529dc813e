//! What a member says when the others have another history, and how its operator makes it join them (`setAsideData`).

use zebu_node::Host as _;
use zebu_proto::Zxid;
use zebu_store::StoreError;
use zebu_tree::Tree;
use zebu_zab::{Leader, Mismatch, Peer};

use crate::node::host::ServerHost;
use crate::state::events::ServerNode;
use crate::state::leftovers;
use crate::state::shared::Shared;
use crate::storage::recovery;

const LOG_TARGET: &str = "zebu_server::ensemble::set_aside";

/// Returns the value of `setAsideData` that names the data which this server has now.
fn label(shared: &Shared) -> String {
    let replica = shared.replica.read();
    let (sid, tree) = (shared.config.server_id.unwrap_or_default(), replica.tree());
    let damage = shared.ensemble.leader_stats.damage.lock();
    let (last, digest) = damage
        .as_ref()
        .map_or((tree.last_zxid(), tree.digest()), |data| (data.shown, data.digest));
    zebu_recovery::label(&shared.storage.store, sid, last, digest)
}

/// Like [`report`], for a refusal by `zebu-zab`.
pub(super) fn report_mismatch(shared: &Shared, mismatch: Mismatch) {
    if let Some(lacked) = mismatch.lacked() {
        let last = shared.replica.read().tree().last_zxid();
        if let Err(error) = shared.storage.store.note_refusal(last, lacked) {
            tracing::warn!(target: LOG_TARGET, %error, "the refusal of the leader cannot be saved; decide before you restart this server");
        }
    }
    let why = match mismatch {
        Mismatch::OtherEnsemble => "their data belongs to another ensemble than this server's".to_owned(),
        Mismatch::OtherTransaction(zxid) => format!("their transaction {zxid} differs from this server's"),
        Mismatch::Lacks(zxid) => format!("they lack this server's transaction {zxid}"),
        Mismatch::Unproven(zxid) => format!(
            "neither their log nor their tree shows that they have transaction {zxid}, which this server wrote while standalone or after a restore, or which they lacked before"
        ),
        Mismatch::Ahead(zxid) => format!("their history ends before this server's transaction {zxid}"),
    };
    report(shared, &why);
}

/// Returns why the voters that run cannot agree on a leader, if their histories are the cause.
pub(super) fn rivalry(peer: &Peer) -> Option<String> {
    if let Some(voter) = peer.foreign_voter() {
        return Some(format!(
            "voter {voter} has the data of another ensemble than this server"
        ));
    }
    if let Some(voter) = peer.as_leader().and_then(Leader::absent_rival) {
        return Some(format!(
            "voter {voter} may have data that this server lacks, so the empty voters do not follow this server"
        ));
    }
    let zxid = peer.rival()?.lacked()?;
    Some(format!(
        "the elected server does not show this server's transaction {zxid}: one of the two has run standalone, or was restored"
    ))
}

/// `setAsideData` would not help here: it takes a member's vote away until there is a leader.
pub(super) fn report_rival(shared: &Shared, why: &str) {
    let text = format!(
        "{why}; if none serves, leave the one with the right data running, stop the others, move their version-2 away \
         (also in dataLogDir), and start them; if one stays away, restart the first too"
    );
    publish(shared, text, "see identity.md");
}

/// Logs that this server does not join the others, and makes it a condition until the server serves again.
pub(super) fn report(shared: &Shared, why: &str) {
    let text = format!(
        "this server keeps its data and does not join the other servers, because {why}; to put its data aside and \
         take theirs, restart it with setAsideData={} in zoo.cfg",
        label(shared)
    );
    let remedy = "if its own data is the right one, stop the others first, and see identity.md";
    publish(shared, text, remedy);
}

fn publish(shared: &Shared, text: String, remedy: &'static str) {
    tracing::error!(target: LOG_TARGET, "{text}; {remedy}");
    *shared.ensemble.leader_stats.refusal.lock() = Some((text, remedy));
}

/// Puts the data of a starting member aside if `setAsideData` names it, and returns whether it did.
///
/// # Errors
/// If the disk fails.
pub(super) fn if_asked(node: &mut ServerNode, host: &mut ServerHost) -> Result<bool, StoreError> {
    let shared = host.shared.clone();
    let Some(asked) = &shared.config.set_aside_data else {
        return Ok(false);
    };
    if *asked != label(&shared) {
        tracing::info!(target: LOG_TARGET, "setAsideData names other data than this server has, and can be removed");
        return Ok(false);
    }
    let store = &shared.storage.store;
    host.snapshots.abandon();
    host.log.replace(None);
    let sid = shared.config.server_id.unwrap_or_default();
    let can_be_repaired = recovery::others_are_quorum(&shared.config.ensemble.membership, sid);
    let folder = zebu_recovery::set_aside(store, asked, can_be_repaired)?;
    if let Err(error) = store.note_used_label(asked) {
        tracing::warn!(target: LOG_TARGET, %error, "the use of setAsideData cannot be saved; remove the setting before you put the data back");
    }
    *shared.ensemble.leader_stats.damage.lock() = None;
    tracing::warn!(target: LOG_TARGET, folder = %folder.display(), "put the data aside (setAsideData); this server does not vote until a leader has sent its data");
    let settings = shared.replica.read().tree().settings().clone();
    leftovers::free(&shared, shared.replica.replace_tree(Tree::new(settings)));
    host.read(|replica, _| node.replaced(replica, false));
    node.log_ends_with(Zxid::ZERO);
    host.log.replace(Some(store.log_writer(Zxid::ZERO)));
    Ok(true)
}
