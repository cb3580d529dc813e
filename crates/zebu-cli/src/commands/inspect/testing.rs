//! Test helpers for `zebu inspect`. They create log files and snapshots, and capture the command's output.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use tempfile::TempDir;
use zebu_proto::jute::Write as _;
use zebu_proto::snapshot::{ACL_KEY_OPEN, END_MARK, encode_node};
use zebu_proto::txn::{Txn, TxnHeader, TxnRecord};
use zebu_proto::{SessionId, StatPersisted, Value, WallMillis, Xid, Zxid};
use zebu_store::{RealDisk, Sections, Store, StoreOptions};

use super::{Inspect, InspectError};

/// Returns the output of `zebu inspect` for a file.
pub(super) fn inspected(path: &Path, data: bool, json: bool) -> Result<String, InspectError> {
    let mut out = Vec::new();
    let (file, java) = (None, Vec::new());
    let inspect = Inspect { file, data, json, java };
    inspect.print(path, &mut out)?;
    Ok(String::from_utf8(out).unwrap())
}

/// Writes a log containing the given transactions, with zxids starting at 1. Returns the data directory and the log
/// file's path.
pub(super) fn log_with(txns: impl IntoIterator<Item = Txn>) -> (TempDir, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let options = StoreOptions {
        prealloc_bytes: 64 << 10,
        ..StoreOptions::new(dir.path())
    };
    let store = Store::open(Arc::new(RealDisk), options).unwrap();
    let mut writer = store.log_writer(Zxid::ZERO);
    for (number, txn) in (1..).zip(txns) {
        let header = TxnHeader {
            session: SessionId(0x100),
            cxid: Xid(number),
            zxid: Zxid(number.into()),
            time: WallMillis(i64::MAX),
            op: txn.op(),
        };
        let digest = None;
        let record = TxnRecord { header, txn, digest };
        writer.append(header.zxid, &record.to_vec()).unwrap();
    }
    writer.flush().unwrap();
    let path = dir.path().join("version-2/log.1");
    (dir, path)
}

/// Writes a snapshot containing one session and the given nodes. Returns the data directory and the snapshot's path.
pub(super) fn snapshot_with(nodes: &[(&str, &[u8])]) -> (TempDir, PathBuf) {
    let mut bytes = Vec::new();
    bytes.length(1);
    bytes.long(0x1000);
    bytes.int(30_000);
    bytes.length(0);
    for (path, data) in nodes {
        let stat = StatPersisted {
            mzxid: Zxid(0xa),
            ephemeral_owner: if *path == "/e" { 0x1000 } else { 0 },
            ..StatPersisted::default()
        };
        encode_node(&mut bytes, path, &Value::from(*data), ACL_KEY_OPEN, &stat);
    }
    bytes.string(END_MARK);
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(Arc::new(RealDisk), StoreOptions::new(dir.path())).unwrap();
    let mut writer = store.snapshot_writer(Zxid(5)).unwrap();
    writer.write(&bytes).unwrap();
    let path = writer.finish(Sections::default()).unwrap().path;
    (dir, path)
}
