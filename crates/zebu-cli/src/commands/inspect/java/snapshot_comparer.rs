//! `zkSnapshotComparer.sh`: prints which subtrees of two snapshots differ in size.
//!
//! Source: `org.apache.zookeeper.server.SnapshotComparer`.

use std::cmp::Ordering;
use std::io::{self, BufRead, Write};
use std::path::{Path, PathBuf};
use std::time::Instant;

use clap::Args;

use crate::commands::inspect::tree_sizes::{Subtree, subtrees};
use crate::commands::inspect::{FileKind, InspectError, one_line};

/// Compare two snapshots and print the subtrees that differ in node count or data size.
#[derive(Args)]
#[command(allow_negative_numbers = true)]
pub(super) struct SnapshotComparer {
    /// The first snapshot.
    #[arg(short, long, value_name = "FILE")]
    left: PathBuf,
    /// The second snapshot.
    #[arg(short, long, value_name = "FILE")]
    right: PathBuf,
    /// Print subtrees whose data size differs by more than COUNT bytes.
    #[arg(short, long, value_name = "COUNT")]
    bytes: i32,
    /// Print subtrees whose node count differs by more than COUNT.
    #[arg(short, long, value_name = "COUNT")]
    nodes: i32,
    /// Print every comparison.
    #[arg(short, long)]
    debug: bool,
    /// Ask which nodes to compare.
    #[arg(short, long)]
    interactive: bool,
}

/// A snapshot's nodes, grouped by depth. Within each depth, nodes are sorted in Java string order.
struct Levels(Vec<Vec<Subtree>>);

impl Levels {
    fn read(path: &Path, out: &mut dyn Write) -> Result<Self, InspectError> {
        let begun = Instant::now();
        let nodes = subtrees(&FileKind::snapshot(path)?)?;
        let name = path.file_name().unwrap_or_default();
        let seconds = begun.elapsed().as_secs_f64();
        writeln!(
            out,
            "Deserialized snapshot in {} in {seconds:.6} seconds",
            name.display()
        )?;
        let begun = Instant::now();
        let mut levels: Vec<Vec<Subtree>> = Vec::new();
        for node in nodes {
            levels.resize_with(levels.len().max(node.depth + 1), Vec::new);
            levels[node.depth].push(node);
        }
        for level in &mut levels {
            level.sort_by(|a, b| order(&a.path, &b.path));
        }
        let seconds = begun.elapsed().as_secs_f64();
        writeln!(out, "Processed data tree in {seconds:.6} seconds")?;
        Ok(Self(levels))
    }

    fn print_totals(&self, out: &mut dyn Write) -> io::Result<()> {
        writeln!(out, "Node count: {}", self.0.iter().map(Vec::len).sum::<usize>())?;
        writeln!(out, "Total size: {}", self.at(0).first().map_or(0, |root| root.bytes))?;
        writeln!(out, "Max depth: {}", self.0.len())?;
        for (depth, level) in self.0.iter().enumerate() {
            writeln!(out, "Count of nodes at depth {depth}: {}", level.len())?;
        }
        writeln!(out)
    }

    fn at(&self, depth: usize) -> &[Subtree] {
        self.0.get(depth).map_or(&[], Vec::as_slice)
    }

    /// Returns the children of a node, or `None` if the node does not exist.
    fn children(&self, path: &str) -> Option<Vec<&Subtree>> {
        let depth = path.matches('/').count();
        self.at(depth).iter().find(|node| node.path == path)?;
        let is_child = |node: &&Subtree| node.path.rsplit_once('/').is_some_and(|(parent, _)| parent == path);
        Some(self.at(depth + 1).iter().filter(is_child).collect())
    }
}

/// Compares strings as Java does, by their UTF-16 code units.
fn order(a: &str, b: &str) -> Ordering {
    a.encode_utf16().cmp(b.encode_utf16())
}

impl SnapshotComparer {
    /// Runs the tool, reading answers to its prompts from `input`.
    pub(super) fn run(&self, input: &mut dyn BufRead, out: &mut dyn Write) -> Result<(), InspectError> {
        writeln!(out, "Successfully parsed options!")?;
        let left = Levels::read(&self.left, out)?;
        let right = Levels::read(&self.right, out)?;
        left.print_totals(out)?;
        right.print_totals(out)?;
        let depth_end = left.0.len().max(right.0.len());
        if self.interactive {
            return Ok(self.answer(&left, &right, depth_end, input, out)?);
        }
        self.print_thresholds(out)?;
        for depth in 0..depth_end {
            self.compare_level(&left, &right, depth, out)?;
        }
        writeln!(out, "All layers compared.")?;
        Ok(())
    }

    fn print_thresholds(&self, out: &mut dyn Write) -> io::Result<()> {
        writeln!(
            out,
            "Printing analysis for nodes difference larger than {} bytes or node count difference larger than {}.",
            self.bytes, self.nodes
        )
    }

    /// Runs the comparisons that the user requests interactively. Returns normally at the end of the input, whereas
    /// Java ZooKeeper's tool crashes with a stack trace.
    fn answer(
        &self,
        left: &Levels,
        right: &Levels,
        depth_end: usize,
        input: &mut dyn BufRead,
        out: &mut dyn Write,
    ) -> io::Result<()> {
        let mut depth = 0;
        while depth < depth_end {
            writeln!(
                out,
                "Current depth is {depth}\n- Press enter to move to print current depth layer;\n- Type a number to jump to and \
                 print all nodes at a given depth;\n- Enter an ABSOLUTE path to print the immediate subtree of a node. Path \
                 must start with '/'."
            )?;
            out.flush()?;
            let mut line = String::new();
            if input.read_line(&mut line)? == 0 {
                return Ok(());
            }
            let asked = line.trim_end_matches(['\r', '\n']);
            self.print_thresholds(out)?;
            if asked.is_empty() {
                self.compare_level(left, right, depth, out)?;
                depth += 1;
            } else if asked.starts_with('/') {
                writeln!(out, "Analysis for node {asked}")?;
                match (left.children(asked), right.children(asked)) {
                    (None, None) => writeln!(out, "Path {asked} is neither found in left tree nor right tree.")?,
                    (left, right) => self.compare(left.unwrap_or_default(), right.unwrap_or_default(), out)?,
                }
            } else {
                let last = depth_end - 1;
                match asked.parse::<i32>().map(usize::try_from) {
                    Ok(Ok(asked)) if asked < depth_end => {
                        depth = asked;
                        self.compare_level(left, right, depth, out)?;
                    }
                    Ok(_) => {
                        writeln!(out, "Depth must be in range [0, {last}]")?;
                        continue;
                    }
                    Err(_) => writeln!(
                        out,
                        "Input {asked} is not valid. Depth must be in range [0, {last}]. Path must be an absolute path which \
                         starts with '/'."
                    )?,
                }
            }
            writeln!(out)?;
        }
        writeln!(out, "All layers compared.")
    }

    fn compare_level(&self, left: &Levels, right: &Levels, depth: usize, out: &mut dyn Write) -> io::Result<()> {
        writeln!(out, "Analysis for depth {depth}")?;
        self.compare(left.at(depth), right.at(depth), out)
    }

    /// Compares two sorted lists of nodes.
    fn compare<'a>(
        &self,
        left: impl IntoIterator<Item = &'a Subtree>,
        right: impl IntoIterator<Item = &'a Subtree>,
        out: &mut dyn Write,
    ) -> io::Result<()> {
        let (mut left, mut right) = (left.into_iter().peekable(), right.into_iter().peekable());
        loop {
            let order = match (left.peek(), right.peek()) {
                (None, None) => return Ok(()),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (Some(left), Some(right)) => {
                    let order = order(&left.path, &right.path);
                    if self.debug {
                        writeln!(out, "Comparing {} to {}", one_line(&left.path), one_line(&right.path))?;
                        let result = match order {
                            Ordering::Less => "left is less",
                            Ordering::Greater => "right is less",
                            Ordering::Equal => "same",
                        };
                        writeln!(out, "{result}")?;
                    }
                    order
                }
            };
            let left = if order.is_le() { left.next() } else { None };
            let right = if order.is_ge() { right.next() } else { None };
            match (left, right) {
                (Some(left), Some(right)) => self.print_both(left, right, out)?,
                (Some(left), None) => self.print_one(left, "left", out)?,
                (None, Some(right)) => self.print_one(right, "right", out)?,
                (None, None) => return Ok(()),
            }
        }
    }

    fn print_both(&self, left: &Subtree, right: &Subtree, out: &mut dyn Write) -> io::Result<()> {
        let path = one_line(&left.path);
        let (bytes, nodes) = (right.bytes - left.bytes, right.descendants - left.descendants);
        if self.is_large(bytes.abs(), nodes.abs()) {
            writeln!(
                out,
                "Node {path} found in both trees. Delta: {bytes} bytes, {nodes} descendants"
            )
        } else if self.debug || self.interactive {
            let (left, right) = (left.bytes, right.bytes);
            writeln!(out, "Filtered node {path} of left size {left}, right size {right}")
        } else {
            Ok(())
        }
    }

    fn print_one(&self, node: &Subtree, side: &str, out: &mut dyn Write) -> io::Result<()> {
        let path = one_line(&node.path);
        let (bytes, nodes) = (node.bytes, node.descendants);
        if self.is_large(bytes, nodes) {
            writeln!(
                out,
                "Node {path} found only in {side} tree. Descendant size: {bytes}. Descendant count: {nodes}"
            )
        } else if self.debug || self.interactive {
            writeln!(out, "Filtered {side} node {path} of size {bytes}")
        } else {
            Ok(())
        }
    }

    fn is_large(&self, bytes: i64, nodes: i64) -> bool {
        bytes > self.bytes.into() || nodes > self.nodes.into()
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use crate::commands::inspect::java::run;
    use crate::commands::inspect::testing::snapshot_with;

    const LEFT: &[(&str, &[u8])] = &[
        ("", b""),
        ("/only-left", b"yyyyyyyyyy"),
        ("/solr", b"x"),
        ("/solr/a", b"12345"),
        ("/solr/a/z", b""),
        ("/solr/b", b""),
    ];
    const RIGHT: &[(&str, &[u8])] = &[
        ("", b""),
        ("/solr", b"x"),
        ("/solr/a", b"12345"),
        ("/solr/a/z", b""),
        ("/solr/a/zz", b"1234567890"),
        ("/solr/b", b""),
        ("/solr/c", b"1"),
    ];

    /// Compares the test trees `LEFT` and `RIGHT`. Returns the output, without the opening lines that give each tree's
    /// totals.
    fn compared(option: Option<&str>, input: &str) -> String {
        let ((_left_dir, left), (_right_dir, right)) = (snapshot_with(LEFT), snapshot_with(RIGHT));
        let text = |path: &Path| path.to_str().unwrap().to_owned();
        let (left, right) = (text(&left), text(&right));
        let words = ["SnapshotComparer", "-l", &left, "--right", &right, "-b", "1", "-n", "0"];
        let words: Vec<_> = words.into_iter().chain(option).map(Into::into).collect();
        let mut out = Vec::new();
        assert_eq!(run(&words, &mut input.as_bytes(), &mut out).unwrap(), 0);
        let out = String::from_utf8(out).unwrap();
        let totals = "Node count: 6\nTotal size: 16\nMax depth: 4\nCount of nodes at depth 0: 1\nCount of nodes at depth 1: \
                      2\nCount of nodes at depth 2: 2\nCount of nodes at depth 3: 1\n\nNode count: 7\nTotal size: 17\nMax \
                      depth: 4\nCount of nodes at depth 0: 1\nCount of nodes at depth 1: 1\nCount of nodes at depth 2: \
                      3\nCount of nodes at depth 3: 2\n\n";
        let (begin, end) = out.split_once(totals).unwrap_or_else(|| panic!("{out}"));
        assert_eq!(begin.lines().count(), 5, "{begin}");
        end.to_owned()
    }

    /// The expected lines were recorded from ZooKeeper 3.9.5.
    #[test]
    fn differences_are_printed_as_in_java_zookeeper() {
        let expected = "\
Printing analysis for nodes difference larger than 1 bytes or node count difference larger than 0.
Analysis for depth 0
Node  found in both trees. Delta: 1 bytes, 1 descendants
Analysis for depth 1
Node /only-left found only in left tree. Descendant size: 10. Descendant count: 0
Node /solr found in both trees. Delta: 11 bytes, 2 descendants
Analysis for depth 2
Node /solr/a found in both trees. Delta: 10 bytes, 1 descendants
Analysis for depth 3
Node /solr/a/zz found only in right tree. Descendant size: 10. Descendant count: 0
All layers compared.
";
        assert_eq!(compared(None, ""), expected);
        let end = "\
Comparing /solr/b to /solr/b
same
Filtered node /solr/b of left size 0, right size 0
Filtered right node /solr/c of size 1
Analysis for depth 3
Comparing /solr/a/z to /solr/a/z
same
Filtered node /solr/a/z of left size 0, right size 0
Node /solr/a/zz found only in right tree. Descendant size: 10. Descendant count: 0
All layers compared.
";
        let debug = compared(Some("-d"), "");
        assert!(debug.ends_with(end), "{debug}");
        assert!(
            debug.contains("\nComparing /only-left to /solr\nleft is less\n"),
            "{debug}"
        );
    }

    /// The expected lines were recorded from ZooKeeper 3.9.5.
    #[test]
    fn interactive_output_matches_java_zookeeper() {
        let text = compared(Some("-i"), "\n/solr\n9\nx\n/nosuch\n3\n\n");
        let answers = text.split("Current depth is ").skip(1).map(|answer| {
            let (depth, rest) = answer.split_once('\n').unwrap();
            let lines: Vec<_> = rest.lines().skip(4).collect();
            (depth.to_owned(), lines.join("|"))
        });
        let deepest = "Analysis for depth 3|Filtered node /solr/a/z of left size 0, right size 0|Node /solr/a/zz found only in \
                       right tree. Descendant size: 10. Descendant count: 0|";
        let expected = [
            (
                "0",
                "Analysis for depth 0|Node  found in both trees. Delta: 1 bytes, 1 descendants|",
            ),
            (
                "1",
                "Analysis for node /solr|Node /solr/a found in both trees. Delta: 10 bytes, 1 descendants|Filtered node \
                 /solr/b of left size 0, right size 0|Filtered right node /solr/c of size 1|",
            ),
            ("1", "Depth must be in range [0, 3]"),
            (
                "1",
                "Input x is not valid. Depth must be in range [0, 3]. Path must be an absolute path which starts with '/'.|",
            ),
            (
                "1",
                "Analysis for node /nosuch|Path /nosuch is neither found in left tree nor right tree.|",
            ),
            ("1", deepest),
            ("3", &format!("{deepest}|All layers compared.")),
        ];
        let expected = expected.map(|(depth, answer)| (depth.to_owned(), answer.to_owned()));
        assert_eq!(answers.collect::<Vec<_>>(), expected);
    }
}
