//! Writes a data directory on which zebu and Java servers start.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use zebu_proto::txn::{Txn, TxnHeader, TxnRecord};
use zebu_proto::{Epoch, OpCode, SessionId, WallMillis, Xid, Zxid};
use zebu_store::{Disk, EpochFile, RealDisk, Sections, Store, StoreError, StoreOptions, VERSION_DIR};
use zebu_tree::{CONFIG, Tree};

use super::PastError;

/// Restored ensembles begin at a multiple of this epoch. Java's zxids are signed, which leaves room for 10,000 restores.
const EPOCH_STEP: u32 = 100_000;
/// Folder in which the files are written. No server reads it, and the next restore reuses one that was left behind.
const UNFINISHED: &str = "zebu-tmp.restore";
/// What a directory may contain and still count as empty.
const HARMLESS: [&str; 4] = ["myid", "zookeeper_server.pid", "lost+found", UNFINISHED];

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

/// What became of a tree that was prepared for a new ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restored {
    /// The zxid with which servers start.
    pub zxid: Zxid,
    /// Number of sessions that were ended.
    pub sessions: usize,
    /// Number of ephemeral nodes that were removed.
    pub ephemerals: usize,
}

impl Restored {
    /// Moves `tree` into `epoch`, ends its sessions, and removes its list of members.
    pub fn prepare(tree: &mut Tree, epoch: Epoch) -> Self {
        // Servers take equal zxids for equal trees. If members are restored to different moments by mistake, different
        // counters make the leader send its tree. 28 bits leave a standalone server room to count on.
        let counter = 1 + (tree.digest() % (1 << 28)).cast_signed();
        let zxid = Zxid(Zxid::epoch_start(epoch).0 + counter);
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
            sessions,
            ephemerals: nodes - tree.node_count(),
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
    /// If the directory has other files, or cannot be read.
    pub fn check(path: &Path) -> Result<Self, PastError> {
        let entries = match fs::read_dir(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self(path.into())),
            entries => entries.map_err(PastError::io("list", path))?,
        };
        for entry in entries {
            let entry = entry.map_err(PastError::io("list", path))?;
            let name = entry.file_name();
            let is_empty = || fs::read_dir(entry.path()).is_ok_and(|mut inner| inner.next().is_none());
            if !(HARMLESS.iter().any(|harmless| name == *harmless) || name == VERSION_DIR && is_empty()) {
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
    pub fn write(self, tree: &mut Tree, progress: &dyn Fn(u64)) -> Result<(), PastError> {
        let unfinished = self.0.join(UNFINISHED);
        // The store's lock keeps a second restore out.
        let store = Store::open(Arc::new(RealDisk), StoreOptions::new(&unfinished))?;
        let written = self.fill(&store, tree, progress);
        // A folder that stays behind does no harm.
        let _ = fs::remove_dir_all(&unfinished);
        written?;
        RealDisk.sync_dir(&self.0).map_err(PastError::io("sync", &self.0))
    }

    fn fill(&self, store: &Store, tree: &mut Tree, progress: &dyn Fn(u64)) -> Result<(), PastError> {
        let dir = store.options().data_dir.join(VERSION_DIR);
        fs::set_permissions(&dir, Permissions::from_mode(0o700)).map_err(PastError::io("protect", &dir))?;
        write_files(store, tree, progress)?;
        self.give_to_owner(&dir)
            .map_err(PastError::io("set the owner of", &dir))?;
        // A rename replaces only an empty directory.
        let target = self.0.join(VERSION_DIR);
        fs::rename(&dir, &target).map_err(PastError::io("create", &target))
    }

    /// Gives files that root has written to the owner of the data directory, who runs the server.
    fn give_to_owner(&self, dir: &Path) -> io::Result<()> {
        let owner = fs::metadata(&self.0)?;
        if fs::metadata(dir)?.uid() != 0 || owner.uid() == 0 {
            return Ok(());
        }
        let give = |path: &Path| lchown(path, Some(owner.uid()), Some(owner.gid()));
        fs::read_dir(dir)?.try_for_each(|entry| give(&entry?.path()))?;
        give(dir)
    }
}

fn write_files(store: &Store, tree: &mut Tree, progress: &dyn Fn(u64)) -> Result<(), StoreError> {
    let capture = tree.begin_capture();
    store.write_epoch(EpochFile::Accepted, capture.zxid().epoch())?;
    store.write_epoch(EpochFile::Current, capture.zxid().epoch())?;
    let mut writer = store.snapshot_writer(capture.zxid())?;
    let mut bytes = Vec::new();
    capture.encode_head(&mut bytes);
    let mut is_done = false;
    while !is_done {
        is_done = tree.read_capture(&capture, &mut bytes, 1 << 20);
        writer.write(&bytes)?;
        progress(bytes.len() as u64);
        bytes.clear();
    }
    // Which optional sections a Java server expects depends on its settings, but every server accepts none at all.
    // `install` also removes the snapshot of an interrupted restore.
    writer.install(Sections::default())
}
