//! Writes a data directory on which zebu and Java servers start.

use std::collections::BTreeSet;
use std::fs::{self, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use zebu_proto::quorum::{EnsembleId, EnsembleIdentity, Firmness, IdentityRecord};
use zebu_proto::txn::{Txn, TxnHeader, TxnRecord};
use zebu_proto::{Epoch, OpCode, SessionId, WallMillis, Xid, Zxid};
use zebu_store::{Disk, EpochFile, RealDisk, RepairRequest, Sections, Store, StoreError, StoreOptions, VERSION_DIR};
use zebu_tree::{CONFIG, Tree};

use super::PastError;
use crate::pipeline::{self, PIECE_BYTES};

/// Restored ensembles begin at a multiple of this epoch. Java's zxids are signed, which leaves room for 10,000 restores.
pub const EPOCH_STEP: u32 = 100_000;
/// Folder in which the files are written. No server reads it, and the next restore reuses one that was left behind.
const UNFINISHED: &str = "zebu-tmp.restore";
/// Joins `version-2` and the epoch of a restore, in the name of the data that the restore has replaced.
pub(super) const ASIDE_INFIX: &str = ".before-restore-";
/// The bits of an ensemble's id that its restores inherit. The other half is the epoch of the restore.
const LINEAGE: u64 = 0xffff_ffff_0000_0000;
/// What a directory may contain and still count as empty. The last two are marks of zebu's images.
const HARMLESS: [&str; 6] = [
    "myid",
    "zookeeper_server.pid",
    "lost+found",
    UNFINISHED,
    "log-is-with-the-snapshots",
    "refilled-beside-other-data",
];

/// Returns the epoch for a restore from a source whose highest epoch is `newest`, or `None` if no epoch is left.
///
/// A server refuses a client that has seen a higher zxid than its own, and clients may have seen many elections that
/// the source has not. So the epoch rises by more than 100,000. It is rounded, so that sources of slightly
/// different age agree on it.
///
/// The clock must play no part. A member that was restored a minute after the others would have the higher epoch: it
/// could not follow their leader, and would win the next election with data that lacks their writes.
#[must_use]
pub fn raised_epoch(newest: Epoch) -> Option<Epoch> {
    let epoch = (newest.0 / EPOCH_STEP + 2).checked_mul(EPOCH_STEP)?;
    (epoch <= NewDirectory::EPOCH_MAX.0).then_some(Epoch(epoch))
}

/// Returns whether one ensemble can be a restore of the other, or both of a third.
pub(crate) const fn is_same_lineage(a: EnsembleId, b: EnsembleId) -> bool {
    a.0 & LINEAGE == b.0 & LINEAGE
}

/// Returns whether an ensemble that has reached `epoch` got its id from a restore. A random id rarely looks like that.
pub(crate) fn is_restored(id: EnsembleId, epoch: Epoch) -> bool {
    id.0 & !LINEAGE <= epoch.0.into()
}

/// Stands in for the id of a source that has none. The oldest top node is the same at most moments of a history.
fn lineage_of(tree: &Tree) -> EnsembleId {
    let (czxid, ctime) = top_nodes(tree).min().unwrap_or_default();
    EnsembleId(u64::from(crc32fast::hash([czxid, ctime].map(i64::to_be_bytes).as_flattened())) << 32)
}

/// Returns the zxid and time at which each lasting child of the root was created.
pub(super) fn top_nodes(tree: &Tree) -> impl Iterator<Item = (i64, i64)> {
    let names = tree.node("/").into_iter().flat_map(|root| root.children());
    let stats = names.filter_map(|name| Some(tree.node(&format!("/{name}"))?.stored_stat()));
    let lasting = stats.filter(|stat| stat.czxid > Zxid::ZERO && stat.ephemeral_owner == 0);
    lasting.map(|stat| (stat.czxid.0, stat.ctime))
}

/// Returns the zxid that a restore of `tree` into `epoch` gets.
pub(super) fn restored_zxid(tree: &Tree, epoch: Epoch) -> Zxid {
    // Servers take equal zxids for equal trees. If members are restored to different moments by mistake, different
    // counters make the leader send its tree. 28 bits leave a standalone server room to count on.
    let counter = 1 + (tree.digest().wrapping_add(reserved_digest(tree)) % (1 << 28)).cast_signed();
    Zxid(Zxid::epoch_start(epoch).0 + counter)
}

/// Covers what clients have written below `/zookeeper`, which the digest of a tree leaves out. 0 if there is nothing.
fn reserved_digest(tree: &Tree) -> u64 {
    let (mut sum, mut pending) = (0, vec!["/zookeeper".to_owned()]);
    while let Some(path) = pending.pop() {
        let Some(node) = tree.node(&path) else { continue };
        // Each server writes the data of these nodes by itself, without a transaction.
        let (stat, is_local) = (node.stored_stat(), path == CONFIG || path.ends_with("/zookeeper_stats"));
        let numbers = [stat.mzxid.0, stat.aversion.into()];
        if !is_local && numbers.iter().any(|number| *number > 0) {
            sum += u64::from(crc32fast::hash(
                &[path.as_bytes(), numbers.map(i64::to_be_bytes).as_flattened()].concat(),
            ));
        }
        pending.extend(node.children().map(|name| format!("{path}/{name}")));
    }
    sum
}

/// What became of a tree that was prepared for a new ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restored {
    /// The zxid with which servers start.
    pub zxid: Zxid,
    /// The id of the new ensemble. All members get the same one, and servers with the old data stay out.
    pub ensemble: EnsembleId,
    /// Number of sessions that were ended.
    pub sessions: usize,
    /// Number of ephemeral nodes that were removed.
    pub ephemerals: usize,
    /// Whether other members have already served after this restore. The data then lacks acknowledged writes, so its
    /// server gets no vote until a leader has replaced it.
    pub is_late: bool,
}

impl Restored {
    /// Moves `tree` into `epoch`, ends its sessions, and removes its list of members. `source` is the ensemble that the
    /// tree comes from.
    pub fn prepare(tree: &mut Tree, epoch: Epoch, source: Option<EnsembleId>) -> Self {
        let lineage = source.unwrap_or_else(|| lineage_of(tree)).0 & LINEAGE;
        let zxid = restored_zxid(tree, epoch);
        let mut ended: BTreeSet<SessionId> = tree.sessions().map(|(session, _)| session).collect();
        let (sessions, nodes) = (ended.len(), tree.node_count());
        ended.extend(
            tree.ephemeral_owners()
                .filter(|owner| tree.hidden_ttl_ms(*owner).is_none()),
        );
        for session in ended {
            let header = TxnHeader {
                session,
                cxid: Xid(0),
                zxid,
                time: WallMillis(0),
                op: OpCode::CloseSession,
            };
            let txn = Txn::CloseSession { paths: None };
            tree.apply(
                &TxnRecord {
                    header,
                    txn,
                    digest: None,
                },
                &mut (),
            );
        }
        // Members write their own list when they start. A standalone server or a Java leader would keep the old one,
        // and Curator clients would follow it to the old ensemble.
        if tree.node(CONFIG).is_some_and(|config| !config.data().is_empty()) {
            tree.set_config(b"", Zxid::ZERO, WallMillis(0));
        }
        tree.set_last_zxid(zxid);
        Self {
            zxid,
            ensemble: EnsembleId(lineage | u64::from(epoch.0)),
            sessions,
            ephemerals: nodes - tree.node_count(),
            is_late: false,
        }
    }
}

/// A directory that has no data.
#[derive(Debug)]
pub struct NewDirectory(PathBuf);

impl NewDirectory {
    /// The highest epoch to restore into. It leaves room for elections below the sign bit of a zxid.
    pub const EPOCH_MAX: Epoch = Epoch(2_000_000_000);

    /// Checks that `path` is missing or empty, apart from `myid`. Changes nothing.
    ///
    /// # Errors
    /// If the directory has other files, is the `version-2` of a data directory, or cannot be read.
    pub fn check(path: &Path) -> Result<Self, PastError> {
        let names = [std::path::absolute(path), path.canonicalize()];
        if names.iter().flatten().any(|name| name.ends_with(VERSION_DIR)) && !path.join("myid").exists() {
            return Err(PastError::InnerDirectory(path.into()));
        }
        let entries = match fs::read_dir(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self(path.into())),
            entries => entries.map_err(PastError::io("list", path))?,
        };
        for entry in entries {
            let entry = entry.map_err(PastError::io("list", path))?;
            let name = entry.file_name();
            let is_empty = || fs::read_dir(entry.path()).is_ok_and(|mut inner| inner.next().is_none());
            let is_aside = name.to_string_lossy().contains(ASIDE_INFIX);
            if !(HARMLESS.iter().any(|harmless| name == *harmless) || is_aside || name == VERSION_DIR && is_empty()) {
                return Err(PastError::NotEmpty {
                    path: path.into(),
                    name: name.into(),
                });
            }
        }
        Ok(Self(path.into()))
    }

    /// Writes `tree` as the directory's only snapshot, with the epoch files. They appear together, complete and durable.
    /// `progress` receives numbers of written bytes.
    ///
    /// # Errors
    /// If the disk fails, or another process has begun to use the directory.
    pub fn write(self, tree: &mut Tree, restored: &Restored, progress: &dyn Fn(u64)) -> Result<(), PastError> {
        let target = self.0.join(VERSION_DIR);
        // A rename replaces only an empty directory.
        let install = |new: &Path| fs::rename(new, &target).map_err(PastError::io("create", &target));
        write(&target, tree, restored, progress, install)
    }
}

/// Writes a complete `version-2` beside `target`, and lets `install` move it there.
pub(super) fn write(
    target: &Path,
    tree: &mut Tree,
    restored: &Restored,
    progress: &dyn Fn(u64),
    install: impl FnOnce(&Path) -> Result<(), PastError>,
) -> Result<(), PastError> {
    let outer = parent(target);
    let (unfinished, dir) = (outer.join(UNFINISHED), outer.join(UNFINISHED).join(VERSION_DIR));
    create_for_owner(outer).map_err(PastError::io("create", outer))?;
    // The store's lock keeps a second restore out.
    let store = Store::open(Arc::new(RealDisk), StoreOptions::new(&unfinished))?;
    let marker = RepairRequest::FromLeader.path(&unfinished);
    let fill = || {
        fs::set_permissions(&dir, Permissions::from_mode(0o700)).map_err(PastError::io("protect", &dir))?;
        write_files(&store, tree, restored.ensemble, progress)?;
        if restored.is_late {
            let mark = || {
                fs::File::create(&marker)?
                    .sync_all()
                    .and_then(|()| RealDisk.sync_dir(&dir))
            };
            mark().map_err(PastError::io("create", &marker))?;
        } else if marker.exists() {
            // An interrupted restore has left it.
            fs::remove_file(&marker)
                .and_then(|()| RealDisk.sync_dir(&dir))
                .map_err(PastError::io("remove", &marker))?;
        }
        give_to_server(&dir, target).map_err(PastError::io("set the owner of", &dir))?;
        install(&dir)
    };
    let written = fill();
    // A folder that stays behind does no harm.
    let _ = fs::remove_dir_all(&unfinished);
    written?;
    RealDisk.sync_dir(outer).map_err(PastError::io("sync", outer))
}

pub(super) fn parent(version_dir: &Path) -> &Path {
    version_dir.parent().unwrap_or(version_dir)
}

/// Creates a directory and its missing parents for the owner of the directory that gets them.
fn create_for_owner(dir: &Path) -> io::Result<()> {
    let dir = std::path::absolute(dir)?;
    let missing = Vec::from_iter(dir.ancestors().take_while(|path| !path.exists()));
    RealDisk.create_dir_to_give(&dir)?;
    missing
        .iter()
        .rev()
        .try_for_each(|new| match fs::metadata(parent(new))? {
            owner if owner.uid() != 0 => give_to(&owner, new),
            _ => Ok(()),
        })
}

/// Gives the files in `dir` to the user who runs the server: the owner of `target`, or of the directory that has it.
fn give_to_server(dir: &Path, target: &Path) -> io::Result<()> {
    let mut owners = [target, parent(target)].into_iter().flat_map(fs::metadata);
    let Some(owner) = owners.find(|owner| owner.uid() != 0) else {
        return Ok(());
    };
    fs::read_dir(dir)?.try_for_each(|entry| give_to(&owner, &entry?.path()))?;
    give_to(&owner, dir)
}

/// Gives a file to the owner of another one, if root has created it.
pub(super) fn give_to(owner: &Metadata, path: &Path) -> io::Result<()> {
    match path.symlink_metadata()?.uid() {
        0 => lchown(path, Some(owner.uid()), Some(owner.gid())),
        _ => Ok(()),
    }
}

fn write_files(store: &Store, tree: &mut Tree, id: EnsembleId, progress: &dyn Fn(u64)) -> Result<(), StoreError> {
    let capture = tree.begin_capture();
    // Servers believe the identity only if the epoch is written by a store that keeps it.
    store.load_identity()?;
    store.set_identity(IdentityRecord {
        identity: EnsembleIdentity {
            id,
            firmness: Firmness::Agreed,
        },
        committed: None,
    });
    store.save_identity()?;
    store.write_epoch(EpochFile::Accepted, capture.zxid().epoch())?;
    store.write_epoch(EpochFile::Current, capture.zxid().epoch())?;
    let mut writer = store.snapshot_writer(capture.zxid())?;
    let mut head = Vec::new();
    capture.encode_head(&mut head);
    let mut next = Some(head);
    let pieces = std::iter::from_fn(|| {
        let mut piece = next.take()?;
        let is_last = tree.read_capture(&capture, &mut piece, PIECE_BYTES);
        next = (!is_last).then(|| Vec::with_capacity(2 * PIECE_BYTES));
        Some(piece)
    });
    pipeline::run(pieces, |mut pieces| {
        pieces.try_for_each(|piece| writer.write(&piece).map(|()| progress(piece.len() as u64)))
    })?;
    // Which optional sections a Java server expects depends on its settings, but every server accepts none at all.
    // `install` also removes the snapshot of an interrupted restore.
    writer.install(Sections::default())
}
