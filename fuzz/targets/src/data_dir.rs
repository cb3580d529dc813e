//! An in-memory data directory that can be opened in the same way as a server's.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use zebu_proto::txn::{TxnDigest, TxnRecord};
use zebu_proto::{AclList, SessionId, StatPersisted, Zxid};
use zebu_recovery::restore;
use zebu_store::sim_disk::SimDisk;
use zebu_store::{Compression, Disk, Recovered, Sections, SnapshotDigest, Store, StoreError, StoreOptions};
use zebu_tree::{Settings, Tree};

/// Maximum length of a record, in bytes. If zebu allocated memory for a longer record, the test would exceed its memory
/// limit.
const RECORD_BYTES_MAX: usize = 1 << 20;

/// Maximum number of transactions, counted from the end of the log, that are decoded and compared one by one.
const TXNS_KEPT: usize = 1000;

/// A data directory on its own simulated disk.
pub(crate) struct DataDir {
    disk: SimDisk,
}

/// The result of recovering a data directory, together with the recovered tree.
pub(crate) struct RecoveredTree {
    pub(crate) recovered: Recovered,
    pub(crate) tree: Tree,
}

/// Contents of a tree, for comparison.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct TreeContents {
    last_zxid: Zxid,
    digest: u64,
    sessions: Vec<(SessionId, i32)>,
    nodes: BTreeMap<String, (Option<Vec<u8>>, AclList, StatPersisted)>,
}

impl TreeContents {
    /// Clears the data of the nodes that store the usage of a quota.
    pub(crate) fn without_counts(mut self) -> Self {
        for (path, (data, ..)) in &mut self.nodes {
            if path.ends_with("/zookeeper_stats") {
                *data = None;
            }
        }
        self
    }
}

impl DataDir {
    /// Creates an empty data directory.
    pub(crate) fn new() -> Self {
        let dir = Self { disk: SimDisk::new(0) };
        dir.disk.create_dir_all(&folder()).expect("an empty disk has room");
        dir
    }

    /// Creates a file in the directory of logs and snapshots, or, depending on its name, in the directory above.
    pub(crate) fn put(&self, name: &str, bytes: &[u8]) {
        let file = self.disk.create(&path(name)).expect("a new file");
        file.write_at(bytes, 0).expect("an empty disk has room");
        file.sync_all().expect("an empty disk has room");
    }

    /// Returns the contents of a file.
    pub(crate) fn get(&self, name: &str) -> Option<Vec<u8>> {
        self.disk.contents(&path(name))
    }

    /// Opens the directory as a server does. New snapshots use `compression`.
    pub(crate) fn open(&self, compression: Compression) -> Store {
        let options = StoreOptions {
            compression,
            prealloc_bytes: 0,
            record_bytes_max: RECORD_BYTES_MAX,
            ..StoreOptions::new("/data")
        };
        // Opening a store reads only file names, so invalid contents cannot make it fail.
        Store::open(Arc::new(self.disk.clone()), options).expect("an empty directory, or one that was opened before")
    }

    /// Recovers the state on disk. Any error must name the file at fault.
    pub(crate) fn recover(&self) -> Result<RecoveredTree, StoreError> {
        match restore(&self.open(Compression::None), settings(), TXNS_KEPT) {
            Ok((tree, recovered, recent)) => {
                for txn in recent.after(recent.base()) {
                    let record = TxnRecord::decode(&txn.txn).expect("a transaction that was replayed");
                    let again = TxnRecord::decode(&record.to_vec());
                    assert_eq!(again.as_ref(), Ok(&record), "{}", txn.zxid);
                }
                Ok(RecoveredTree { recovered, tree })
            }
            Err(error) => {
                let text = error.to_string();
                assert!(text.contains("/data"), "names no file: {text}");
                assert!(!text.contains('\n'), "{text}");
                Err(error)
            }
        }
    }

    /// Writes a snapshot of `tree`.
    pub(crate) fn write_snapshot(&self, tree: &mut Tree, compression: Compression) {
        let capture = tree.begin_capture();
        let store = self.open(compression);
        let written = || {
            let mut writer = store.snapshot_writer(capture.zxid())?;
            let mut bytes = Vec::new();
            capture.encode_head(&mut bytes);
            while !tree.read_capture(&capture, &mut bytes, 1 << 20) {
                writer.write(&bytes)?;
                bytes.clear();
            }
            writer.write(&bytes)?;
            writer.finish(Sections {
                digest: Some(SnapshotDigest {
                    zxid: capture.zxid(),
                    version: TxnDigest::VERSION,
                    digest: capture.digest(),
                }),
                last_zxid: Some(capture.zxid()),
            })
        };
        written().expect("a disk without faults");
    }
}

impl RecoveredTree {
    /// Returns the contents of the tree, for comparison.
    pub(crate) fn contents(&self) -> TreeContents {
        contents(&self.tree)
    }
}

/// Returns the contents of a tree, for comparison.
pub(crate) fn contents(tree: &Tree) -> TreeContents {
    let mut nodes = BTreeMap::new();
    let mut paths = vec![String::new()];
    while let Some(path) = paths.pop() {
        let node = tree.node(&path).expect("a listed child exists");
        paths.extend(node.children().map(|name| format!("{path}/{name}")));
        assert_eq!(node.children().count(), node.children_count() as usize);
        let data = node.data().as_option().map(<[u8]>::to_vec);
        nodes.insert(path, (data, node.acl().clone(), node.stored_stat()));
    }
    assert_eq!(nodes.len(), tree.node_count());
    TreeContents {
        last_zxid: tree.last_zxid(),
        digest: tree.digest(),
        sessions: tree.sessions().collect(),
        nodes,
    }
}

/// Settings of all trees in the fuzz targets.
pub(crate) fn settings() -> Settings {
    Settings {
        enforce_quota: true,
        owner_rules: zebu_proto::OwnerRules {
            extended_types: true,
            ..zebu_proto::OwnerRules::default()
        },
        ..Settings::default()
    }
}

fn folder() -> PathBuf {
    Path::new("/data").join("version-2")
}

fn path(name: &str) -> PathBuf {
    if name == "myid" {
        Path::new("/data").join(name)
    } else {
        folder().join(name)
    }
}
