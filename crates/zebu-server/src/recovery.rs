//! Loads the tree at startup, and logs any problems with the data files.

use zebu_store::{Recovered, Store, StoreError};
use zebu_tree::{Divergence, Settings, Tree};
use zebu_zab::RecentHistory;

/// Loads the tree with [`zebu_recovery::restore`], and reports two kinds of problem. A mismatch between the tree and
/// the digests in the transaction log is reported as an error message. A snapshot that may contain changes missing from
/// the transaction log is reported as a warning.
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
        tracing::warn!(zxid = %recovered.last_zxid, "the snapshot was written while transactions were applied that the log does not have; a leader sends them again, a server alone has lost them");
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
        "the tree differs from the one that its log was written for, from this transaction on: something before it may be missing. In an ensemble whose other members are well, stop this server, empty its version-2 folders, and let the leader fill them; else compare with a copy"
    );
    Ok(())
}
