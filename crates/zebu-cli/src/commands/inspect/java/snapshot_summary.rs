//! `zkSnapshotRecursiveSummaryToolkit.sh`: prints the number and the total data size of the nodes below a given node.
//!
//! Source: `org.apache.zookeeper.server.SnapshotRecursiveSummary`, which prints the children of a node in any order.

use std::io::Write;
use std::path::PathBuf;

use clap::Args;

use crate::commands::inspect::tree_sizes::subtrees;
use crate::commands::inspect::{FileKind, InspectError, one_line, snapshot};

/// Print the node count and data size of each subtree in a snapshot. Leaf nodes are not listed.
#[derive(Args)]
#[command(allow_negative_numbers = true)]
pub(super) struct SnapshotSummary {
    /// The snapshot.
    #[arg(value_name = "FILE")]
    path: PathBuf,
    /// Path of the first node to print.
    node: String,
    /// Number of levels to print below this node, or 0 for all of them. Deeper nodes are counted, but not printed.
    max_depth: i32,
}

impl SnapshotSummary {
    pub(super) fn run(&self, out: &mut dyn Write) -> Result<(), InspectError> {
        let nodes = subtrees(&FileKind::snapshot(&self.path)?)?;
        let start = nodes.iter().position(|node| snapshot::shown(&node.path) == self.node);
        let start = start.ok_or_else(|| InspectError::NoNode {
            path: self.path.clone(),
            node: self.node.clone(),
        })?;
        let top = nodes[start].depth;
        let below = nodes[start + 1..].iter().take_while(|node| node.depth > top);
        for node in std::iter::once(&nodes[start]).chain(below) {
            let level = node.depth - top;
            let is_shown = self.max_depth == 0 || i32::try_from(level).is_ok_and(|level| level <= self.max_depth);
            if node.descendants > 0 && is_shown {
                let indent = "--".repeat(level);
                writeln!(out, "{indent} {}", one_line(snapshot::shown(&node.path)))?;
                writeln!(out, "{indent}   children: {}", node.descendants)?;
                writeln!(out, "{indent}   data: {}", node.bytes)?;
            }
        }
        writeln!(out)?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use crate::commands::inspect::java::run;
    use crate::commands::inspect::testing::snapshot_with;

    /// The expected lines were recorded from ZooKeeper 3.9.5.
    #[test]
    fn nodes_with_children_are_printed_as_in_java_zookeeper() {
        let (_dir, path) = snapshot_with(&[
            ("", b""),
            ("/zookeeper", b""),
            ("/zookeeper/quota", b""),
            ("/solr", b"x"),
            ("/solr/a-b", b"1"),
            ("/solr/a", b"12345"),
            ("/solr/a/z", b"1234567890"),
        ]);
        let root = " /\n   children: 6\n   data: 17\n";
        let solr = "-- /solr\n--   children: 3\n--   data: 17\n";
        let below = "---- /solr/a\n----   children: 1\n----   data: 15\n";
        let system = "-- /zookeeper\n--   children: 1\n--   data: 0\n";
        let summary = |node: &str, depth: &str| {
            let words = ["SnapshotRecursiveSummary", path.to_str().unwrap(), node, depth].map(Into::into);
            let mut out = Vec::new();
            run(&words, &mut io::empty(), &mut out).map(|code| (code, String::from_utf8(out).unwrap()))
        };
        assert_eq!(
            summary("/", "0").unwrap(),
            (0, [root, solr, below, system, "\n"].concat())
        );
        assert_eq!(summary("/", "1").unwrap(), (0, [root, solr, system, "\n"].concat()));
        let alone = " /solr/a\n   children: 1\n   data: 15\n\n".to_owned();
        assert_eq!(summary("/solr/a", "0").unwrap(), (0, alone));
        assert_eq!(summary("/solr/a/z", "0").unwrap(), (0, "\n".to_owned()));
        assert_eq!(summary("/", "all").unwrap().0, 2);
        assert!(summary("/nosuch", "0").is_err());
    }
}
