//! What a server does with its files once, at its start: after an operator's decision, a copy, or a time as a standalone
//! server.

use zebu_proto::quorum::QuorumConfig;
use zebu_proto::txn::TxnRecord;
use zebu_proto::{Epoch, OpCode, Sid, Zxid};
use zebu_store::{EpochFile, Recovered, Replaced, Store, StoreError};
use zebu_tree::{CONFIG, Settings, Tree};
use zebu_zab::{Past, follows};

use crate::damage::{accept_loss_if_asked, await_repair, install};
use crate::{Bounds, Damage, Loaded, accept_loss, restore};

/// The voters besides a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Others {
    /// The server is standalone, or the only voter.
    None,
    /// They cannot have a leader without the server.
    TooFew,
    /// They can have a leader without the server, and so can repair it.
    Quorum,
}

impl Others {
    /// Returns what the voters in `list` are to server `sid`.
    #[must_use]
    pub fn of(list: &QuorumConfig, sid: Sid) -> Self {
        if !list
            .members
            .keys()
            .any(|other| *other != sid && list.is_participant(*other))
        {
            Self::None
        } else if list.contains_quorum_where(|other| other != sid) {
            Self::Quorum
        } else {
            Self::TooFew
        }
    }
}

/// What a start has given up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GivenUp {
    /// What could not be read, as an operator has asked. See [`crate::Salvage::description`].
    Damaged(String),
    /// What was written while this copy was made, with the same description.
    EndOfCopy(String),
    /// The sessions of a standalone server that has changed no znode.
    Sessions,
}

/// Loads the data of a starting server, with its last transactions.
///
/// # Errors
/// If the disk fails, or the files are damaged and `others` cannot help.
pub fn start(
    store: &Store,
    settings: &Settings,
    bounds: impl Into<Bounds>,
    others: Others,
    mut report: impl FnMut(GivenUp),
) -> Result<Loaded, StoreError> {
    let bounds = bounds.into();
    if let Some(given_up) = accept_loss_if_asked(store, settings, &bounds)? {
        report(given_up);
    }
    let load = || restore(store, settings.clone(), bounds.clone()).map(Loaded::from);
    let mut load_as_member = || {
        let mut loaded = load()?;
        let has_accepted_loss = store.has_accepted_loss(loaded.recovered.last_zxid)?;
        if drop_standalone_sessions(store, &loaded.tree)? {
            report(GivenUp::Sessions);
            drop(loaded);
            loaded = load()?;
            // The decision names the end of the history.
            if has_accepted_loss {
                store.note_accepted_loss(loaded.recovered.last_zxid)?;
            }
        }
        if store.resume_copy(loaded.recovered.last_zxid)? {
            drop(loaded);
            return load();
        }
        Ok(loaded)
    };
    let loaded = if others == Others::None {
        load()
    } else {
        load_as_member()
    };
    match loaded {
        Ok(loaded) => return Ok(loaded),
        Err(error) => match (others, store.is_live_copy(&error)?) {
            (Others::None, true) => report(GivenUp::EndOfCopy(
                accept_loss(store, settings, &bounds)?.unwrap_or_default(),
            )),
            (Others::TooFew, true) | (Others::Quorum, _) => {
                return await_repair(error, store, settings.clone(), &bounds);
            }
            (Others::None | Others::TooFew, false) => return Err(error),
        },
    }
    load()
}

/// Like [`start`], for a standalone server. Notes where its own part of the history begins.
///
/// # Errors
/// If the disk fails, or the files are damaged.
pub fn start_standalone(
    store: &Store,
    settings: &Settings,
    bounds: impl Into<Bounds>,
    report: impl FnMut(GivenUp),
) -> Result<Loaded, StoreError> {
    let loaded = start(store, settings, bounds, Others::None, report)?;
    store.serve_standalone(loaded.recovered.last_zxid)?;
    Ok(loaded)
}

/// Returns what has happened to a member's files since it last served, from what [`start`] has loaded.
///
/// # Errors
/// If the disk fails.
pub fn past(
    store: &Store,
    tree: &Tree,
    recovered: &Recovered,
    damage: Option<&Damage>,
    has_local_sessions: bool,
) -> Result<Past, StoreError> {
    let has_write = tree.node("/").is_some_and(|root| root.stored_stat().pzxid > Zxid::ZERO);
    let has_snapshot = (recovered.snapshot.as_ref()).is_some_and(|snapshot| snapshot.zxid.counter() != 0);
    let last = damage.map_or(recovered.last_zxid, |damage| damage.remains.history.last());
    // An undamaged member has dropped a tail of nothing but sessions.
    let has_value = |after: &Zxid| damage.is_none() || !has_only_sessions(store, *after, last).unwrap_or(false);
    Ok(Past {
        is_copy: store.is_copy()?,
        // A damaged member has no tree with which it could check a later leader. It keeps its files in any case.
        lacked: store.lacked(last)?.filter(|_| damage.is_none()),
        has_accepted_loss: !store.awaits_repair() && store.has_accepted_loss(last)?,
        standalone_after: store.standalone_tail(last)?.map(|tail| tail.after).filter(has_value),
        // A client writes only when its session is committed, unless that session is local.
        has_commit: has_write && (has_snapshot || !has_local_sessions),
        has_unreadable_commit: damage.is_some_and(|damage| damage.has_unreadable_commit),
    })
}

/// Removes what a standalone server has written if that is nothing but sessions, and returns whether it did. Such
/// transactions would contradict those of the other members, and could outrank real writes in an election.
fn drop_standalone_sessions(store: &Store, tree: &Tree) -> Result<bool, StoreError> {
    let last = tree.last_zxid();
    if last > Zxid::ZERO && last.epoch() == Epoch(0) {
        let is_dropped = is_untouched(tree) && store.read_epoch(EpochFile::Current)? <= Some(Epoch(0));
        if is_dropped {
            install(store, Tree::new(tree.settings().clone()), Zxid::ZERO)?;
        }
        return Ok(is_dropped);
    }
    let Some(tail) = store.standalone_tail(last)?.filter(|tail| tail.is_private) else {
        return Ok(false);
    };
    let cut = || match has_only_sessions(store, tail.after, last)? {
        true => store.truncate_log_with(tail.after, Replaced::Kept).map(|_| true),
        false => Ok(false),
    };
    match cut() {
        // The older files have been purged, so the tail stays and counts as writes.
        Err(StoreError::TruncateImpossible { .. } | StoreError::Log(_)) => Ok(false),
        result => result,
    }
}

/// Returns whether no client has ever changed a znode.
pub(crate) fn is_untouched(tree: &Tree) -> bool {
    let built_in = ["/", "/zookeeper", "/zookeeper/quota", CONFIG];
    let mut stats = built_in.iter().filter_map(|path| Some(tree.node(path)?.stored_stat()));
    tree.node_count() <= Tree::new(tree.settings().clone()).node_count()
        && stats.all(|stat| stat.mzxid.max(stat.pzxid) <= Zxid::ZERO && stat.aversion <= 0)
}

/// Returns whether the log has all transactions after `at` up to `last`, and none of them is a client's write.
fn has_only_sessions(store: &Store, mut at: Zxid, last: Zxid) -> Result<bool, StoreError> {
    let harmless = [
        OpCode::CreateSession,
        OpCode::CloseSession,
        OpCode::DeleteContainer,
        OpCode::Error,
    ];
    let mut log = store.log_after(at)?;
    while let Some(found) = log.next()?
        && follows(at, found.zxid)
        && TxnRecord::decode(found.body).is_ok_and(|record| harmless.contains(&record.header.op))
    {
        at = found.zxid;
    }
    Ok(at == last)
}
