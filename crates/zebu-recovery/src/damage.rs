//! What a server does with damaged files: it finds out what is left, and then waits for a repair or accepts the loss.

use zebu_proto::txn::TxnDigest;
use zebu_proto::{Epoch, Zxid};
use zebu_store::{AcceptedLoss, Recovered, Replaced, SHORT_COPY, Sections, SnapshotDigest, Store, StoreError};
use zebu_tree::{Settings, Tree};
use zebu_zab::{RecentHistory, Remains};

use crate::{Bounds, GivenUp, TreeSink, restore};

/// How much of a tree is encoded at once.
const PIECE_BYTES: usize = 1 << 20;

/// The part of damaged data that can be read.
pub struct Salvage {
    /// The tree just before the first damage.
    tree: Tree,
    recent: RecentHistory,
    /// The highest zxid that the files show.
    shown: Zxid,
    /// The damaged file and what is left, in one line. It names no node and no directory.
    pub description: String,
}

impl Salvage {
    /// Reads the history up to the first damage, after `error` has ended a recovery. Changes no file.
    ///
    /// # Errors
    /// `error` if it is no damage, or a failure of the disk that is none.
    pub fn after(error: &StoreError, store: &Store, settings: Settings) -> Result<Self, StoreError> {
        Self::within(error, store, settings, &0.into())
    }

    /// Like [`Salvage::after`], under a memory limit.
    ///
    /// # Errors
    /// Same as [`Salvage::after`].
    pub fn within(error: &StoreError, store: &Store, settings: Settings, bounds: &Bounds) -> Result<Self, StoreError> {
        let file = error.damaged_file().ok_or_else(|| error.clone())?;
        let mut sink = TreeSink::new(settings, bounds.keeping(1));
        store.salvage(&mut sink)?;
        let (tree, recent) = sink.finish();
        let (last, nodes) = (recent.last(), tree.node_count());
        let shown = store.shown_zxid(error)?.max(last);
        let file = file.file_name().unwrap_or_default().to_string_lossy();
        let cause = match error {
            _ if store.is_live_copy(error)? => SHORT_COPY.to_owned(),
            StoreError::AwaitsRepair { description, .. } => {
                description.split(';').next().unwrap_or_default().to_owned()
            }
            StoreError::MissingLog { .. } => format!("{file} is missing"),
            StoreError::LogWithoutSnapshot { .. } | StoreError::MissingSnapshot { .. } => {
                format!("{file} has no snapshot before it")
            }
            StoreError::EpochWithoutData { .. } => "all snapshots and logs are missing".to_owned(),
            _ => format!("{file} shows damage"),
        };
        Ok(Self {
            tree,
            recent,
            shown,
            description: format!(
                "{cause}; the history can be read up to {last} ({nodes} znodes), and the files show that it reached {shown} or more"
            ),
        })
    }

    /// Makes the salvaged tree the server's data. The old files are kept, as after a repair.
    ///
    /// # Errors
    /// If the disk fails. The next start can then try again.
    fn accept(self, store: &Store) -> Result<(), StoreError> {
        store.await_repair(&self.description, self.shown)?;
        if store.options().is_member || store.is_copy()? {
            // Otherwise the new `currentEpoch` would look like Java's, and the identity would become tentative.
            store.load_identity()?;
        }
        let last = self.recent.last();
        install(store, self.tree, last)?;
        store.accept_loss(last, self.shown)
    }
}

/// Makes `tree`, whose history ends with `last`, the only data on disk. The old files are renamed.
pub(crate) fn install(store: &Store, mut tree: Tree, last: Zxid) -> Result<(), StoreError> {
    let capture = tree.begin_capture();
    let (mut writer, mut bytes) = (store.snapshot_writer(last)?, Vec::new());
    capture.encode_head(&mut bytes);
    loop {
        let is_complete = tree.read_capture(&capture, &mut bytes, PIECE_BYTES);
        writer.write(&bytes)?;
        bytes.clear();
        if is_complete {
            break;
        }
    }
    let digest = tree.settings().digest.then_some(SnapshotDigest {
        zxid: last,
        version: TxnDigest::VERSION,
        digest: capture.digest(),
    });
    let last_zxid = Some(last);
    writer
        .install_with(Sections { digest, last_zxid }, Replaced::Kept)
        .map(|_| ())
}

/// Why a member starts without its data.
pub struct Damage {
    /// What recovery has found.
    pub error: StoreError,
    /// See [`Salvage::description`].
    pub description: String,
    /// The highest zxid that the files show.
    pub shown: Zxid,
    /// The last zxid that can be read.
    pub readable: Zxid,
    /// The digest of the tree that could be read.
    pub digest: u64,
    /// What the member needs in order to judge a leader.
    pub remains: Remains,
}

/// The data with which a server starts.
pub struct Loaded {
    /// The tree. Empty if there is damage.
    pub tree: Tree,
    /// What recovery has read and done.
    pub recovered: Recovered,
    /// The last transactions.
    pub recent: RecentHistory,
    /// Set if the member waits for a repair.
    pub damage: Option<Damage>,
}

impl From<(Tree, Recovered, RecentHistory)> for Loaded {
    fn from((tree, recovered, recent): (Tree, Recovered, RecentHistory)) -> Self {
        Self {
            tree,
            recovered,
            recent,
            damage: None,
        }
    }
}

/// Like [`restore`], for a member that the others can repair. With damaged files, it gets no data, and the store waits
/// for a leader's.
///
/// # Errors
/// If the disk fails, or the volume of the log may not be mounted.
pub fn restore_or_await_repair(
    store: &Store,
    settings: Settings,
    bounds: impl Into<Bounds>,
) -> Result<Loaded, StoreError> {
    let bounds = bounds.into();
    match restore(store, settings.clone(), bounds.clone()) {
        Ok(intact) => Ok(intact.into()),
        Err(error) => await_repair(error, store, settings, &bounds),
    }
}

pub(crate) fn await_repair(
    error: StoreError,
    store: &Store,
    settings: Settings,
    bounds: &Bounds,
) -> Result<Loaded, StoreError> {
    if let Some(path) = store.vanished_log_dir()? {
        let data_dir = store.options().data_dir.clone();
        return Err(StoreError::EmptyLogDirectory { path, data_dir });
    }
    let salvage = Salvage::within(&error, store, settings.clone(), bounds)?;
    let is_live_copy = store.is_live_copy(&error)?;
    if !is_live_copy {
        store.forget_origin()?;
    }
    store.await_repair(&salvage.description, salvage.shown)?;
    let is_standalones = salvage.shown.epoch() == Epoch(0);
    let readable = salvage.recent.last();
    let has_unreadable_commit = is_standalones && readable < salvage.shown;
    // No leader has the history of a standalone server, and a blank one is worth no refusal.
    let history = match is_standalones && salvage.tree.is_blank() && !is_live_copy {
        true => bounds.empty_history(),
        false => salvage.recent,
    };
    Ok(Loaded {
        tree: Tree::new(settings),
        recovered: Recovered::default(),
        recent: bounds.empty_history(),
        damage: Some(Damage {
            error,
            description: salvage.description,
            shown: salvage.shown,
            readable,
            digest: salvage.tree.digest(),
            remains: Remains {
                history,
                epoch: salvage.shown.epoch(),
                is_live_copy,
                has_unreadable_commit,
                has_lost_promise: store.has_lost_promise(salvage.shown)?,
            },
        }),
    })
}

/// Continues with what can be read, because the files are a live copy. Returns [`Salvage::description`] if the files
/// were damaged.
///
/// # Errors
/// If the disk fails.
pub fn accept_loss(store: &Store, settings: &Settings, bounds: &Bounds) -> Result<Option<String>, StoreError> {
    accept_loss_if(store, settings, bounds, |_| true, true)
}

/// Continues with what can be read if the files are damaged and `zebu.accept-loss` covers that.
///
/// # Errors
/// If the disk fails.
pub(crate) fn accept_loss_if_asked(
    store: &Store,
    settings: &Settings,
    bounds: &Bounds,
) -> Result<Option<GivenUp>, StoreError> {
    Ok(match store.accepted_loss()? {
        None => None,
        Some(AcceptedLoss::Any) => accept_loss_if(store, settings, bounds, |_| true, false)?.map(GivenUp::Damaged),
        Some(AcceptedLoss::AfterCopy(end)) => {
            accept_loss_if(store, settings, bounds, |last| last == end, true)?.map(GivenUp::EndOfCopy)
        }
    })
}

fn accept_loss_if(
    store: &Store,
    settings: &Settings,
    bounds: &Bounds,
    may_end_with: impl Fn(Zxid) -> bool,
    is_copy: bool,
) -> Result<Option<String>, StoreError> {
    let error = match restore(store, settings.clone(), bounds.keeping(0)) {
        // The decision may be about what the other members have lost.
        Ok((_, intact, _))
            if (intact.trustworthy || store.options().auto_create_db) && may_end_with(intact.last_zxid) =>
        {
            if !intact.trustworthy {
                store.set_refilling(None)?;
            }
            return store.note_accepted_loss(intact.last_zxid).map(|()| None);
        }
        Ok(_) => return Ok(None),
        Err(error) => error,
    };
    let salvage = Salvage::within(&error, store, settings.clone(), bounds)?;
    let (last, description) = (salvage.recent.last(), salvage.description.clone());
    if !may_end_with(last) {
        return Ok(None);
    }
    if is_copy {
        store.note_copy(last, salvage.shown)?;
        store.accept_end_of_copy(last)?;
    }
    salvage.accept(store)?;
    Ok(Some(description))
}
