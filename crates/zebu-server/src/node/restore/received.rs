//! Receives a snapshot into a temporary directory, and loads it just as a server does at startup.

use std::fs::File;
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::mpsc;
use zebu_proto::snapshot::{HEADER, NodeRecord};
use zebu_proto::txn::TxnRecord;
use zebu_proto::{AclList, SessionId, Zxid};
use zebu_store::{Disk as _, RealDisk, RecoverySink, SinkError, SnapshotDigest, Store, StoreError, StoreOptions};
use zebu_tree::{Loader, Settings, Tree, Verdict};

use super::RestoreError;
use crate::state::shared::Shared;

const LOG_TARGET: &str = "zebu_server::restore::received";

/// Name of the temporary directory, which is created next to the snapshots. Servers ignore it.
const FOLDER: &str = "zebu.restore";
/// The subdirectory of a data directory that holds the snapshots.
const VERSION_DIR: &str = "version-2";
/// Placeholder zxid in the received snapshot's file name. The real zxid is not needed, because there is no transaction
/// log to replay.
///
/// The storage layer treats zxid 0 specially: if such a snapshot is incomplete, it is skipped without an error. `load`
/// can then report the incomplete file with its own error message.
const ZXID: Zxid = Zxid::ZERO;
/// Each chunk of a received snapshot is written only if at least this many bytes are free on the disk, in addition to
/// the space that the server keeps in reserve.
const PORTION_BYTES: u64 = 1 << 20;

/// Receives a snapshot and returns its tree. The sender passes each chunk through the `portions` channel, and sends
/// `None` after the last chunk.
pub(super) fn receive(shared: &Shared, mut portions: mpsc::Receiver<Option<Bytes>>) -> Result<Tree, RestoreError> {
    let folder = Folder::create(shared).map_err(|error| RestoreError::Disk(error.to_string()))?;
    let path = folder.0.join(VERSION_DIR).join("received");
    let mut file = File::create(&path).map_err(|error| RestoreError::Disk(error.to_string()))?;
    let mut start = Vec::new();
    let mut length = 0;
    loop {
        match portions.blocking_recv() {
            Some(Some(portion)) => {
                let missing = HEADER.len().saturating_sub(start.len());
                start.extend_from_slice(&portion[..missing.min(portion.len())]);
                if start.len() >= 4 {
                    suffix(&start)?;
                }
                if !shared.storage.disk_room.fits(PORTION_BYTES) {
                    return Err(RestoreError::NoRoom("the snapshot"));
                }
                length += portion.len();
                file.write_all(&portion)
                    .map_err(|error| RestoreError::Disk(error.to_string()))?;
            }
            Some(None) => break,
            None => return Err(RestoreError::Incomplete),
        }
    }
    drop(file);
    let name = format!("snapshot.{:x}{}", ZXID.0, suffix(&start)?);
    std::fs::rename(&path, path.with_file_name(name)).map_err(|error| RestoreError::Disk(error.to_string()))?;
    load(shared, &folder.0, length)
}

/// Returns the file name extension for a snapshot that begins with these bytes.
fn suffix(start: &[u8]) -> Result<&'static str, RestoreError> {
    match start {
        [b'Z', b'K', b'S', b'N', ..] => Ok(""),
        [0x1f, 0x8b, ..] => Ok(".gz"),
        [0x82, b'S', b'N', b'A', ..] => Ok(".snappy"),
        [] => Err(RestoreError::Unusable("the body of the request is empty".to_owned())),
        _ => Err(RestoreError::Unusable(
            "it is not a ZooKeeper snapshot: no snapshot header at byte 0".to_owned(),
        )),
    }
}

/// Loads the snapshot in `folder`. `length` is its size in bytes.
fn load(shared: &Shared, folder: &Path, length: usize) -> Result<Tree, RestoreError> {
    let options = StoreOptions {
        record_bytes_max: shared.storage.store.options().record_bytes_max,
        ..StoreOptions::new(folder)
    };
    let settings = shared.replica.read().tree().settings().clone();
    let mut sink = Sink {
        shared,
        loader: Loader::new(settings.clone()),
        settings,
        digest: None,
        tree: None,
        measure_in_bytes: 0,
        lacks_memory: false,
    };
    let recovered = Store::open(Arc::new(RealDisk), options).and_then(|store| store.recover(&mut sink));
    if sink.lacks_memory {
        return Err(RestoreError::NoMemory);
    }
    let problem = match recovered {
        Ok(_) => match sink.tree {
            Some(tree) if fits_into_memory(shared, &tree) => return Ok(tree),
            Some(_) => return Err(RestoreError::NoMemory),
            None => format!("it has {length} bytes, and does not end like a snapshot"),
        },
        Err(StoreError::NoUsableSnapshot { newest, .. }) => match *newest {
            StoreError::Snapshot { problem, .. } => problem.to_string(),
            error => return Err(RestoreError::Disk(error.to_string())),
        },
        Err(error) => return Err(RestoreError::Disk(error.to_string())),
    };
    Err(match shared.is_stopping() {
        true => RestoreError::Interrupted("the server is stopping"),
        false => RestoreError::Unusable(problem),
    })
}

/// Returns whether the server's tree can grow to the size of `wanted` while both are in memory.
fn fits_into_memory(shared: &Shared, wanted: &Tree) -> bool {
    let memory = &shared.memory;
    let growth = wanted
        .memory_bytes()
        .saturating_sub(shared.replica.read().tree().memory_bytes());
    (growth == 0 || wanted.memory_bytes() <= memory.shares.get().data_bytes())
        && !memory.is_critical()
        && !memory.shares.get().is_critical(memory.used().process + growth)
}

/// The temporary directory, which is removed on drop.
struct Folder(PathBuf);

impl Folder {
    fn create(shared: &Shared) -> std::io::Result<Self> {
        let folder = Self(place(shared));
        folder.remove()?;
        RealDisk.create_dir_all(&folder.0.join(VERSION_DIR))?;
        Ok(folder)
    }

    fn remove(&self) -> std::io::Result<()> {
        match std::fs::remove_dir_all(&self.0) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        if let Err(error) = self.remove() {
            tracing::warn!(target: LOG_TARGET, folder = %self.0.display(), %error, "a temporary folder cannot be removed");
        }
    }
}

fn place(shared: &Shared) -> PathBuf {
    shared.config.data_dir.join(VERSION_DIR).join(FOLDER)
}

/// Removes the temporary directory left behind by an earlier process that crashed while receiving a snapshot.
pub(crate) fn remove_leftover(shared: &Shared) {
    drop(Folder(place(shared)));
}

/// Builds a tree from the snapshot's contents. Sessions are not restored.
struct Sink<'a> {
    shared: &'a Shared,
    settings: Settings,
    loader: Loader,
    digest: Option<SnapshotDigest>,
    tree: Option<Tree>,
    /// How much more may be loaded before the process is measured again.
    measure_in_bytes: usize,
    lacks_memory: bool,
}

impl Sink<'_> {
    /// Counts a node or an ACL entry with this many bytes of text and data. Fails if memory is nearly used up.
    fn count(&mut self, bytes: usize) -> Result<(), SinkError> {
        const OVERHEAD_BYTES: usize = 100;
        const MEASURE_EVERY_BYTES: usize = 1 << 20;
        self.measure_in_bytes = self.measure_in_bytes.saturating_sub(bytes + OVERHEAD_BYTES);
        if self.measure_in_bytes == 0 {
            self.measure_in_bytes = MEASURE_EVERY_BYTES;
            self.lacks_memory |= self.shared.memory.is_critical();
        }
        match self.lacks_memory {
            true => Err("memory is nearly used up".into()),
            false => Ok(()),
        }
    }
}

impl RecoverySink for Sink<'_> {
    fn begin(&mut self) {
        self.loader = Loader::new(self.settings.clone());
        self.digest = None;
        self.tree = None;
    }

    fn session(&mut self, _: SessionId, _: i32) -> Result<(), SinkError> {
        Ok(())
    }

    fn acl(&mut self, key: i64, acl: AclList) -> Result<(), SinkError> {
        for entry in acl.entries().unwrap_or_default() {
            self.count(entry.id.scheme.len() + entry.id.id.len())?;
        }
        self.loader.acl(key, acl);
        Ok(())
    }

    fn node(&mut self, node: NodeRecord<'_>) -> Result<(), SinkError> {
        if self.shared.is_stopping() {
            return Err("the server is stopping".into());
        }
        self.count(node.path.len() + node.data.map_or(0, <[u8]>::len))?;
        Ok(self.loader.node(&node)?)
    }

    fn digest(&mut self, digest: SnapshotDigest) {
        self.digest = Some(digest);
    }

    fn loaded(&mut self, zxid: Zxid) -> Result<(), SinkError> {
        let loader = std::mem::replace(&mut self.loader, Loader::new(self.settings.clone()));
        let mut tree = loader.finish(zxid)?;
        if let Some(SnapshotDigest { zxid, version, digest }) = self.digest
            && let Verdict::Different(_) = tree.verify_digest(zxid, version, digest)
        {
            tracing::warn!(
                target: LOG_TARGET,
                %zxid,
                "the snapshot to be restored was taken while its server changed the tree; some znodes may be newer than others"
            );
        }
        self.tree = Some(tree);
        Ok(())
    }

    fn txn(&mut self, _: &TxnRecord, _: &[u8]) -> Result<(), SinkError> {
        Err("a snapshot has no log".into())
    }
}
