//! Loads the tree at startup, and logs any problems with the data files.

use zebu_store::{Recovered, Store, StoreError};
use zebu_tree::{Divergence, Settings, Tree};
use zebu_zab::RecentHistory;

const LOG_TARGET: &str = "zebu_server::recovery";

/// Loads the tree with [`zebu_recovery::restore`]. Logs an error if the tree does not match the digests in the
/// transaction log. Logs a warning if the snapshot may contain changes that are missing from the transaction log.
///
/// # Errors
/// If the data files cannot be trusted.
pub(crate) fn restore(
    store: &Store,
    settings: Settings,
    count: usize,
) -> Result<(Tree, Recovered, RecentHistory), StoreError> {
    let (tree, recovered, recent) = zebu_recovery::restore(store, settings, count)?;
    let replayed = tree.replayed();
    if let Some(first) = replayed.first {
        log_divergence(store, first, replayed.divergences)?;
    }
    if replayed.is_fuzzy {
        tracing::warn!(target: LOG_TARGET, zxid = %recovered.last_zxid, "the log lacks transactions that were applied while the snapshot was being written; in an ensemble the leader resends them, but on a standalone server they are lost");
    }
    if let Some(copy) = recovered.snapshot.as_ref().filter(|snapshot| snapshot.is_copy()) {
        tracing::warn!(target: LOG_TARGET, file = %copy.path.display(), "loaded a snapshot whose name looks like that of a copy, as Java ZooKeeper does; keep copies outside of version-2 if they are not meant to be loaded");
    }
    Ok((tree, recovered, recent))
}

/// Logs why a member whose data is not trustworthy does not vote, and what helps.
pub(crate) fn log_missing_data(store: &Store, recovered: &Recovered) {
    if recovered.snapshot.is_some() {
        tracing::warn!(
            target: LOG_TARGET,
            zxid = %recovered.last_zxid,
            "version-2/zebu.refilling says that the copy of a leader's data was interrupted: this server does not vote until a leader has sent the rest; start a quorum of the other servers. Only if a Java server has served clients from this directory since, the data is complete: then delete that file and restart"
        );
    } else {
        tracing::warn!(
            target: LOG_TARGET,
            marker = %store.new_database_marker().display(),
            "the data directory is empty, and db.autocreate is false: this server does not vote until a leader has sent its data; start a quorum of the other servers. Only if no server has data, begin a new ensemble: create the marker file on its servers and start them again"
        );
    }
}

fn log_divergence(store: &Store, first: Divergence, transactions: u64) -> Result<(), StoreError> {
    let files = store.logs()?;
    let file = files.iter().rfind(|file| file.first <= first.zxid);
    tracing::error!(
        target: LOG_TARGET,
        zxid = %first.zxid,
        file = file.map(|file| tracing::field::display(file.path.display())),
        expected = %format_args!("{:x}", first.expected),
        found = %format_args!("{:x}", first.found),
        transactions,
        "the tree differs from the digests in the log, starting at this transaction: earlier data may be missing. If the rest of the ensemble is healthy, stop this server, empty its version-2 folders, and restart it to resync from the leader; otherwise compare the data with a backup"
    );
    Ok(())
}
