//! Prints the nodes in a snapshot.
//!
//! Source: `org.apache.zookeeper.server.SnapshotFormatter`.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use jiff::tz::TimeZone;
use serde_json::json;
use zebu_proto::snapshot::NodeRecord;
use zebu_proto::{SessionId, Zxid};
use zebu_store::SnapshotFile;

use super::{InspectError, one_line};
use crate::common::date::{self, date};
use crate::common::json::escaped;
use crate::common::snapshot::{Part, read};

/// Prints all nodes with their metadata, then the sessions. Reads the file twice, because the number of nodes is
/// printed first.
pub(super) fn print(
    file: &SnapshotFile,
    with_data: bool,
    zone: &TimeZone,
    out: &mut dyn Write,
) -> Result<(), InspectError> {
    let mut summary = Summary {
        last: file.zxid,
        ..Summary::default()
    };
    read::<InspectError>(file, &mut |part| {
        summary.add(&part);
        Ok(())
    })?;
    // Add 1 to match Java ZooKeeper, which counts the root twice: once as `/` and once as the empty path.
    writeln!(out, "ZNode Details (count={}):", summary.nodes + 1)?;
    read::<InspectError>(file, &mut |part| match part {
        Part::Node(node) => print_node(&node, with_data, zone, out),
        Part::Session(..) => Ok(()),
    })?;
    writeln!(out, "----\nSession Details (sid, timeout, ephemeralCount):")?;
    for (session, timeout_ms) in &summary.sessions {
        let ephemerals = summary.ephemerals.get(&session.0).unwrap_or(&0);
        writeln!(out, "{:#016x}, {timeout_ms}, {ephemerals}", session.0)?;
    }
    writeln!(out, "----\nLast zxid: 0x{:x}", summary.last.0)?;
    Ok(())
}

fn print_node(node: &NodeRecord<'_>, with_data: bool, zone: &TimeZone, out: &mut dyn Write) -> io::Result<()> {
    let stat = &node.stat;
    writeln!(out, "----\n{}", one_line(shown(&node.path)))?;
    writeln!(out, "  cZxid = {:#016x}", stat.czxid.0)?;
    writeln!(out, "  ctime = {}", date(stat.ctime, zone, date::WITH_WEEKDAY))?;
    writeln!(out, "  mZxid = {:#016x}", stat.mzxid.0)?;
    writeln!(out, "  mtime = {}", date(stat.mtime, zone, date::WITH_WEEKDAY))?;
    writeln!(out, "  pZxid = {:#016x}", stat.pzxid.0)?;
    writeln!(out, "  cversion = {}", stat.cversion)?;
    writeln!(out, "  dataVersion = {}", stat.version)?;
    writeln!(out, "  aclVersion = {}", stat.aversion)?;
    writeln!(out, "  ephemeralOwner = {:#016x}", stat.ephemeral_owner)?;
    let data = node.data.unwrap_or_default();
    match with_data {
        true => writeln!(out, "  data = {}", BASE64.encode(data)),
        false => writeln!(out, "  dataLength = {}", data.len()),
    }
}

/// Prints the names and sizes of all nodes as nested arrays, in the format of `ncdu`.
pub(super) fn print_sizes(file: &SnapshotFile, out: &mut dyn Write) -> Result<(), InspectError> {
    let mut nodes: Vec<(String, usize)> = Vec::new();
    read::<InspectError>(file, &mut |part| {
        if let Part::Node(node) = part {
            nodes.push((shown(&node.path).to_owned(), node.data.map_or(0, <[u8]>::len)));
        }
        Ok(())
    })?;
    // Compare paths component by component, not character by character, so that each node is directly followed by its
    // descendants.
    nodes.sort_by(|(a, _), (b, _)| names(a).cmp(names(b)));
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let about = json!({ "progname": "zebu", "progver": env!("CARGO_PKG_VERSION"), "timestamp": now.as_secs() });
    write!(out, "[1,0,{about}")?;
    // The JSON arrays that are still open. Each array holds one subtree, and is tracked here by the path of that
    // subtree's root.
    let mut open: Vec<&str> = Vec::new();
    for (index, (path, bytes)) in nodes.iter().enumerate() {
        while open.pop_if(|parent| !is_below(path, parent)).is_some() {
            write!(out, "]")?;
        }
        let name = match path.as_str() {
            "/" => "/",
            path => path.rsplit('/').next().unwrap_or_default(),
        };
        // Give each node its own inode number, because `ncdu` counts entries with the same inode number only once.
        let node = escaped(json!({ "name": name, "asize": bytes, "dsize": bytes, "dev": 0, "ino": index + 1 }));
        if nodes.get(index + 1).is_some_and(|(next, _)| is_below(next, path)) {
            write!(out, ",[{node}")?;
            open.push(path);
        } else {
            write!(out, ",{node}")?;
        }
    }
    writeln!(out, "{}]", "]".repeat(open.len()))?;
    Ok(())
}

/// Returns a path for display. Snapshots store the root's path as an empty string.
pub(super) fn shown(path: &str) -> &str {
    if path.is_empty() { "/" } else { path }
}

pub(super) fn names(path: &str) -> impl Iterator<Item = &str> {
    path.split('/').filter(|name| !name.is_empty())
}

pub(super) fn is_below(path: &str, parent: &str) -> bool {
    let parent = parent.trim_end_matches('/');
    path != "/" && path.strip_prefix(parent).is_some_and(|rest| rest.starts_with('/'))
}

/// Totals for a snapshot.
#[derive(Default)]
struct Summary {
    nodes: u64,
    sessions: Vec<(SessionId, i32)>,
    /// Number of nodes by `ephemeralOwner`.
    ephemerals: BTreeMap<i64, u64>,
    /// The highest `mzxid` or `pzxid` of any node, or the zxid in the snapshot's file name if that is higher.
    last: Zxid,
}

impl Summary {
    fn add(&mut self, part: &Part<'_>) {
        match part {
            Part::Session(session, timeout_ms) => self.sessions.push((*session, *timeout_ms)),
            Part::Node(node) => {
                self.nodes += 1;
                *self.ephemerals.entry(node.stat.ephemeral_owner).or_default() += 1;
                self.last = self.last.max(node.stat.mzxid).max(node.stat.pzxid);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{inspected, snapshot_with};
    use super::*;

    /// The expected lines are recorded output of `zkSnapShotToolkit.sh` from ZooKeeper 3.9.5.
    #[test]
    fn nodes_and_sessions_are_printed_as_in_java_zookeeper() {
        let (_dir, path) = snapshot_with(&[("", b""), ("/e", b"x\n")]);
        let text = inspected(&path, false, false).unwrap();
        assert!(text.starts_with("ZNode Details (count=3):\n----\n/\n  cZxid = 0x00000000000000\n  ctime = "));
        let node = "  pZxid = 0x00000000000000\n  cversion = 0\n  dataVersion = 0\n  aclVersion = 0\n  \
                    ephemeralOwner = 0x00000000001000\n  dataLength = 2\n----\nSession Details (sid, timeout, \
                    ephemeralCount):\n0x00000000001000, 30000, 1\n----\nLast zxid: 0xa\n";
        assert!(text.ends_with(node), "{text}");
        assert!(inspected(&path, true, false).unwrap().contains("\n  data = eAo=\n"));
    }

    #[test]
    fn sizes_are_nested_like_the_nodes() {
        let (_dir, path) = snapshot_with(&[
            ("", b""),
            ("/a", b"1"),
            ("/a-b", b""),
            ("/a/c", b"22"),
            ("/a/c/d", b""),
            ("/b", b""),
        ]);
        let text = inspected(&path, false, true).unwrap();
        let document: serde_json::Value = serde_json::from_str(&text).unwrap();
        let name = |value: &serde_json::Value| value["name"].as_str().unwrap().to_owned();
        let root = &document[3];
        assert_eq!(name(&root[0]), "/");
        assert_eq!(
            (name(&root[1][0]), name(&root[1][1][0]), name(&root[1][1][1])),
            ("a".into(), "c".into(), "d".into())
        );
        assert_eq!(root[1][1][0]["asize"], 2);
        assert_eq!((name(&root[2]), name(&root[3])), ("a-b".into(), "b".into()));
    }

    #[test]
    fn copy_of_a_snapshot_may_have_any_name() {
        let (dir, path) = snapshot_with(&[("", b"")]);
        for name in ["backup-monday", "log.5", "snapshot.5.gz"] {
            let copy = dir.path().join(name);
            std::fs::copy(&path, &copy).unwrap();
            let text = inspected(&copy, false, false).unwrap();
            assert!(text.ends_with("\nLast zxid: 0xa\n"), "{name}: {text}");
        }
        assert!(inspected(&dir.path().join("version-2/zebu.lock"), false, false).is_err());
    }

    #[test]
    fn damaged_snapshot_is_an_error() {
        let (_dir, path) = snapshot_with(&[("", b"")]);
        let bytes = std::fs::read(&path).unwrap();
        std::fs::write(&path, &bytes[..bytes.len() - 20]).unwrap();
        assert!(matches!(inspected(&path, false, false), Err(InspectError::Store(_))));
        assert!(matches!(
            inspected(&path.with_file_name("snapshot.6"), false, false),
            Err(InspectError::File { .. })
        ));
    }
}
