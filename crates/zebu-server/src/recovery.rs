//! Loads the tree at startup, and logs any problems with the data files.

use zebu_store::{Recovered, Store, StoreError};
use zebu_tree::{Divergence, Settings, Tree};
use zebu_zab::RecentHistory;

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
        tracing::warn!(zxid = %recovered.last_zxid, "the log lacks transactions that were applied while the snapshot was being written; in an ensemble the leader resends them, but on a standalone server they are lost");
    }
    Ok((tree, recovered, recent))
}

fn log_divergence(store: &Store, first: Divergence, transactions: u64) -> Result<(), StoreError> {
    let files = store.logs()?;
    let file = files.iter().rfind(|file| file.first <= first.zxid);
    tracing::error!(
        zxid = %first.zxid,
        file = file.map(|file| tracing::field::display(file.path.display())),
        expected = %format_args!("{:x}", first.expected),
        found = %format_args!("{:x}", first.found),
        transactions,
        "the tree differs from the digests in the log, starting at this transaction: earlier data may be missing. If the rest of the ensemble is healthy, stop this server, empty its version-2 folders, and restart it to resync from the leader; otherwise compare the data with a backup"
    );
    Ok(())
}
