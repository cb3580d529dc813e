//! Predicts the digest mismatches that Java ZooKeeper reports even though its tree is correct.
//!
//! `DataTree.processTxn` changes the tree first and updates the digest afterwards. If another thread writes a snapshot
//! in between (`FileSnap.serialize`), the snapshot contains the new tree but the old digest. Every server that loads
//! this snapshot counts a mismatch (`DataTree.compareSnapshotDigests`).
//!
//! The mismatch is counted twice if the digest's zxid is higher than the zxid in the snapshot's file name. The server
//! then checks the digest only when log replay reaches that transaction, and also checks the copy of the digest in the
//! log (`DataTree.compareDigest`). Once the rest of the log has been replayed, the digests match again.

use std::fs;
use std::io::{self, Read as _};
use std::path::Path;

use super::wire;

/// The last zxid in a snapshot's tree, and the last zxid covered by its digest. The two can differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Snapshot {
    /// Zxid of the last transaction applied to the tree. It can be read from the root's `pzxid`, because every
    /// transaction in a [`super::history::History`] creates a child of the root.
    last: i64,
    /// Zxid of the last transaction covered by the digest.
    digest: i64,
}

/// Returns how many spurious digest mismatches a Java server reports each time it loads this data directory.
pub(super) fn false_alarms(data: &Path) -> u64 {
    // Ignore errors, because the folder does not exist until the member has started for the first time.
    let entries = fs::read_dir(data.join("version-2")).into_iter().flatten().flatten();
    let snapshots = entries.filter_map(|entry| {
        let name = entry.file_name().into_string().ok()?;
        let zxid = i64::from_str_radix(name.strip_prefix("snapshot.")?, 16).ok()?;
        // Skip incomplete snapshots, as Java ZooKeeper does.
        let snapshot = Snapshot::read(&fs::read(entry.path()).ok()?).ok()?;
        Some((zxid, snapshot))
    });
    let newest = snapshots.max_by_key(|(zxid, _)| *zxid);
    match newest {
        // Java ZooKeeper ignores the digest if its zxid is lower than the zxid in the snapshot's file name.
        Some((zxid, snapshot)) if (zxid..snapshot.last).contains(&snapshot.digest) => {
            1 + u64::from(snapshot.digest > zxid)
        }
        _ => 0,
    }
}

impl Snapshot {
    /// Parses a snapshot. The layout is defined by `SerializeUtils.serializeSnapshot`, and uses the `jute` records
    /// `FileHeader`, `ACL` and `StatPersisted`.
    fn read(mut from: &[u8]) -> io::Result<Self> {
        const HEADER_BYTES: usize = 16;
        const SESSION_BYTES: usize = 12;
        /// Combined length of the ACL key and of the stat fields before `pzxid`, in bytes.
        const STAT_BYTES: usize = 60;
        let from = &mut from;
        skip(from, HEADER_BYTES)?;
        for _ in 0..wire::read_int(from)? {
            skip(from, SESSION_BYTES)?;
        }
        for _ in 0..wire::read_int(from)? {
            let _key = wire::read_long(from)?;
            for _ in 0..wire::read_int(from)? {
                let _permissions = wire::read_int(from)?;
                let (_scheme, _id) = (wire::read_buffer(from)?, wire::read_buffer(from)?);
            }
        }
        let mut last = 0;
        loop {
            let path = wire::read_buffer(from)?;
            if path == b"/" {
                break;
            }
            let _data = wire::read_buffer(from)?;
            skip(from, STAT_BYTES)?;
            let children_changed = wire::read_long(from)?;
            if path.is_empty() {
                last = children_changed;
            }
        }
        let _checksum = wire::read_long(from)?;
        let _end = wire::read_buffer(from)?;
        let digest = wire::read_long(from)?;
        Ok(Self { last, digest })
    }
}

fn skip(from: &mut &[u8], bytes: usize) -> io::Result<()> {
    let skipped = io::copy(&mut from.take(bytes as u64), &mut io::sink())?;
    if skipped < bytes as u64 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::history::History;
    use super::*;

    /// Returns how many spurious digest mismatches Java would report for a snapshot named after the zxid `name`. The
    /// snapshot's tree includes the transactions up to `txns`, and its digest covers those up to `digest`.
    fn false_alarms_of(name: i64, txns: i64, digest: i64) -> u64 {
        let mut history = History::default();
        for zxid in 1..=txns {
            history.push(zxid);
        }
        let mut bytes = vec![0; 16];
        let dump = history.dump();
        // Omit the trailing signature string, which appears only in snapshots sent by a leader.
        bytes.extend_from_slice(&dump[..dump.len() - 14]);
        wire::long(&mut bytes, 0);
        wire::buffer(&mut bytes, b"/");
        wire::long(&mut bytes, digest);
        let folder = tempfile::tempdir().unwrap();
        let version = folder.path().join("version-2");
        fs::create_dir(&version).unwrap();
        fs::write(version.join("snapshot.0"), b"").unwrap();
        fs::write(version.join(format!("snapshot.{name:x}")), &bytes).unwrap();
        fs::write(version.join("snapshot.ff"), &bytes[..bytes.len() / 2]).unwrap();
        false_alarms(folder.path())
    }

    #[test]
    fn snapshot_with_more_than_its_digest_says_makes_java_count_mismatches() {
        assert_eq!(false_alarms_of(2, 3, 2), 1);
        assert_eq!(false_alarms_of(1, 3, 2), 2);
        assert_eq!(false_alarms_of(2, 2, 2), 0);
        assert_eq!(false_alarms_of(2, 2, 3), 0);
        assert_eq!(false_alarms_of(3, 3, 2), 0);
    }
}
