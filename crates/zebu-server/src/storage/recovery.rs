//! Loads the tree at startup, and logs any problems with the data files.

use std::sync::Arc;

use zebu_config::Config;
use zebu_node::{Buffer, MemoryShares, MemoryUse};
use zebu_proto::Sid;
use zebu_proto::quorum::QuorumConfig;
use zebu_recovery::{Bounds, GivenUp, Loaded, Salvage};
use zebu_store::{Recovered, Store, StoreError};
use zebu_tree::{Divergence, Settings};

use crate::state::memory_limit;

const LOG_TARGET: &str = "zebu_server::recovery";

/// Returns whether the other voters can have a leader without server `sid`, and so can repair it.
pub(crate) fn others_are_quorum(list: &QuorumConfig, sid: Sid) -> bool {
    list.contains_quorum_where(|other| other != sid)
}

/// Returns what keeps the replay of the log within a memory limit.
pub(crate) fn bounds(config: &Config, memory: MemoryShares) -> Bounds {
    let is_fragmented = move |tree| {
        let used = MemoryUse {
            tree,
            ..MemoryUse::default()
        };
        memory_limit::measure(memory, used)
            .is_some_and(|process| memory.may_be_fragmented(MemoryUse { process, ..used }))
    };
    Bounds {
        recent_count: match config.is_distributed() {
            true => config.ensemble.commit_log_count as usize,
            false => 0,
        },
        recent_bytes: memory.bytes_of(Buffer::Recent),
        is_fragmented: (memory != MemoryShares::UNLIMITED).then(|| Arc::new(is_fragmented) as _),
    }
}

/// Like [`restore`], at the start of the server.
///
/// # Errors
/// Same as [`restore`].
pub(crate) fn load_at_start(
    store: &Store,
    settings: Settings,
    bounds: &Bounds,
    config: &Config,
) -> Result<Loaded, StoreError> {
    let loaded = if config.is_distributed() {
        let seat = (&config.ensemble.membership, config.server_id.unwrap_or_default());
        let setting = config.set_aside_data.as_deref();
        zebu_recovery::start_member(store, &settings, bounds.clone(), seat, setting, log_given_up)
    } else {
        zebu_recovery::start_standalone(store, &settings, bounds.clone(), log_given_up)
    };
    let loaded = loaded.inspect_err(|error| log_salvage(error, store, settings, bounds))?;
    log_findings(store, &loaded)?;
    Ok(loaded)
}

pub(crate) fn log_given_up(what: GivenUp) {
    match what {
        GivenUp::Damaged(found) => {
            tracing::warn!(target: LOG_TARGET, found, "continuing with the history that can be read (zebu repair --accept-loss); the old files are kept as version-2/damaged-*");
        }
        GivenUp::EndOfCopy(found) => {
            tracing::warn!(target: LOG_TARGET, found, "starting from a copy of a running server, without the writes after its end; the copied files are kept as version-2/damaged-*");
        }
        GivenUp::Sessions => {
            tracing::info!(target: LOG_TARGET, "dropped what this server has logged while it was standalone, which has left no change in its znodes; the old files are kept as version-2/replaced-*");
        }
        GivenUp::SetAside { folder, unnoted } => {
            tracing::warn!(target: LOG_TARGET, folder = %folder.display(), "put the data aside, as the operator has asked; this server takes the data of the others");
            if let Some(error) = unnoted {
                tracing::warn!(target: LOG_TARGET, %error, "cannot save that the value was used; remove any setAsideData before you put the data back");
            }
        }
        GivenUp::NotByRequest => {
            tracing::warn!(target: LOG_TARGET, "zebu repair --set-aside has named other data than this server has now, so nothing was set aside");
        }
        GivenUp::NotBySetting => {
            tracing::info!(target: LOG_TARGET, "setAsideData names other data than this server has, and can be removed");
        }
    }
}

/// Loads the tree. If the files are damaged and `can_be_repaired`, the result is empty, and the store waits for a repair.
/// Logs an error if the tree does not match the digests in the transaction log, and a warning if the snapshot may
/// contain changes that are missing from the log.
///
/// # Errors
/// If the disk fails, or the files are damaged and cannot be repaired.
pub(crate) fn restore(
    store: &Store,
    settings: Settings,
    bounds: Bounds,
    can_be_repaired: bool,
) -> Result<Loaded, StoreError> {
    let loaded = match can_be_repaired {
        true => zebu_recovery::restore_or_await_repair(store, settings, bounds)?,
        false => zebu_recovery::restore(store, settings.clone(), bounds.clone())
            .inspect_err(|error| log_salvage(error, store, settings, &bounds))?
            .into(),
    };
    log_findings(store, &loaded)?;
    Ok(loaded)
}

fn log_findings(store: &Store, Loaded { tree, recovered, .. }: &Loaded) -> Result<(), StoreError> {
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
    Ok(())
}

fn log_salvage(error: &StoreError, store: &Store, settings: Settings, bounds: &Bounds) {
    if let Ok(Salvage { description, .. }) = Salvage::within(error, store, settings, bounds) {
        tracing::error!(target: LOG_TARGET, "{description}");
    }
}

/// Logs why a member whose data is not trustworthy does not vote, and what helps.
pub(crate) fn log_missing_data(store: &Store, recovered: &Recovered) {
    if recovered.snapshot.is_some() || store.options().auto_create_db {
        tracing::warn!(
            target: LOG_TARGET,
            zxid = %recovered.last_zxid,
            "version-2/zebu.refilling says that this server lacks data: it waits for a leader to send all of it; start the other servers"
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
        "the tree differs from the digests in the log, starting at this transaction: earlier data may be missing, or the leader of that time had a wrong tree. Members of an ensemble compare their trees, and zebu status shows the result; compare the data of a standalone server with a backup"
    );
    Ok(())
}
