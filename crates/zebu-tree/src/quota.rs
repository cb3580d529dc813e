//! Quotas: limits on the number of nodes and bytes in a subtree.
//!
//! A quota on `/a/b` consists of two ordinary nodes that clients create: `/zookeeper/quota/a/b/zookeeper_limits` and
//! `.../zookeeper_stats`. The server keeps the usage in `zookeeper_stats` up to date.
//!
//! Source: `org.apache.zookeeper.Quotas`, `StatsTrack`, `org.apache.zookeeper.common.PathTrie`.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use core::ops::Bound;

use crate::Tree;
use crate::tree::{QUOTA, SYSTEM};

/// Name of the node that holds a quota's limits.
pub const LIMITS: &str = "zookeeper_limits";
/// Name of the node that holds a quota's usage.
pub const STATS: &str = "zookeeper_stats";

const BYTE_HARD_LIMIT: &str = "byteHardLimit";
const COUNT_HARD_LIMIT: &str = "countHardLimit";

/// Returns the path that a quota applies to. `parent` is the parent of the quota's `zookeeper_limits` and
/// `zookeeper_stats` nodes. For example, `/zookeeper/quota/a/b` gives `/a/b`, and `/zookeeper/quota` gives an empty
/// path for the root. Returns `None` if `parent` is outside `/zookeeper/quota`.
///
/// Java ZooKeeper is less strict: it strips the prefix without checking for a slash. It therefore reads
/// `/zookeeper/quotaX` as a quota on the path `X`, whereas this function returns `None`.
pub(crate) fn limited_path(parent: &str) -> Option<&str> {
    let limited = parent.strip_prefix(QUOTA)?;
    (limited.is_empty() || limited.starts_with('/')).then_some(limited)
}

/// Returns whether `path` names a misplaced `zookeeper_limits` node that would crash Java servers. A Java server
/// crashes when it creates or deletes such a node, or loads it from a snapshot. It then crashes again at each restart.
///
/// Java servers treat every `zookeeper_limits` node whose path begins with `/zookeeper` as a quota. They assume that
/// the parent's path begins with `/zookeeper/quota`, and remove its first 16 characters. This fails if the parent's
/// path is too short, as for `/zookeeper/zookeeper_limits`. Release 3.5 also fails if no slash is left, as for
/// `/zookeeper/quota/zookeeper_limits`.
///
/// When Java servers load a snapshot, they first cut the path at the first component that begins with
/// `zookeeper_limits`. So even a path such as `/zookeeper/quota/zookeeper_limits2/zookeeper_limits` is fatal.
///
/// Source: `DataTree.createNode`, `deleteNode`, `traverseNode`, `Quotas.trimQuotaPath`, `PathTrie`.
#[must_use]
pub fn is_fatal(path: &str) -> bool {
    let Some((parent, LIMITS)) = zebu_proto::path::split(path) else {
        return false;
    };
    if !parent.starts_with(SYSTEM) {
        return false;
    }
    let mut limited = parent.chars().skip(QUOTA.len());
    let begins_with_limits = || {
        let below = path.strip_prefix(QUOTA).and_then(|rest| rest.strip_prefix('/'));
        below.is_some_and(|below| below.starts_with(LIMITS))
    };
    !limited.any(|char| char == '/') || begins_with_limits()
}

/// Like [`readable`], but for a node that is being created.
///
/// Returns quota limits in a form that all Java servers can parse, or `None` to store `data` unchanged. Always returns
/// `None` for a `zookeeper_stats` node, because the server immediately overwrites its data with the current usage.
#[must_use]
pub fn readable_when_new(path: &str, data: Option<&[u8]>) -> Option<String> {
    if path.ends_with(STATS) {
        return None;
    }
    readable(path, data)
}

/// Normalizes data written to a quota node, so that all Java releases can parse it. Returns `None` if `path` is not a
/// quota node or `data` is already normalized.
///
/// If Java servers cannot parse a quota, they crash on the next write to its subtree, and again at each restart.
/// Releases up to 3.6 read only the node count and the byte count, in that order, and the node count must fit in an
/// `int`.
///
/// Source: `StatsTrack`, `DataTree.updateQuotaStat`, `updateCountBytes`.
#[must_use]
pub fn readable(path: &str, data: Option<&[u8]>) -> Option<String> {
    let name = path.strip_prefix(QUOTA)?.strip_prefix('/')?.rsplit('/').next()?;
    if name != LIMITS && name != STATS {
        return None;
    }
    let mut track = Track::parse(data.unwrap_or_default());
    track.count = track.count.clamp(i32::MIN.into(), i32::MAX.into());
    let text = track.to_text();
    (data != Some(text.as_bytes())).then_some(text)
}

pub(crate) fn limits_path(limited: &str) -> String {
    format!("{QUOTA}{limited}/{LIMITS}")
}

pub(crate) fn stats_path(limited: &str) -> String {
    format!("{QUOTA}{limited}/{STATS}")
}

/// The paths that have a quota.
#[derive(Default)]
pub(crate) struct Quotas {
    limited: BTreeSet<String>,
}

impl Quotas {
    pub(crate) fn is_empty(&self) -> bool {
        self.limited.is_empty()
    }

    pub(crate) fn add(&mut self, path: &str) {
        // Quotas on the root are not supported.
        if !matches!(path, "" | "/") {
            self.limited.insert(path.into());
        }
    }

    pub(crate) fn remove(&mut self, path: &str) {
        self.limited.remove(path);
    }

    /// Returns `path` if it has a quota, or else its nearest ancestor with one.
    pub(crate) fn nearest(&self, path: &str) -> Option<&str> {
        let mut at = path;
        while !at.is_empty() {
            if let Some(found) = self.limited.get(at) {
                return Some(found);
            }
            at = at.rsplit_once('/').map_or("", |(parent, _)| parent);
        }
        None
    }
}

impl Tree {
    /// Returns the first path that has a quota, and sorts after `path`.
    #[must_use]
    pub fn quota_after(&self, path: &str) -> Option<&str> {
        let mut later = self
            .quotas
            .limited
            .range::<str, _>((Bound::Excluded(path), Bound::Unbounded));
        later.next().map(String::as_str)
    }

    /// Returns the limits and the usage of the quota at `limited`, if both are stored.
    #[must_use]
    pub fn quota_of(&self, limited: &str) -> Option<(Track, Track)> {
        let track = |path: String| self.node(&path).map(|node| Track::parse(node.data().as_bytes()));
        track(limits_path(limited)).zip(track(stats_path(limited)))
    }
}

/// Size of a subtree, including its top node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Size {
    /// Number of nodes.
    pub(crate) count: i64,
    /// Number of data bytes.
    pub(crate) bytes: i64,
}

/// Maximum number of bytes to parse from a quota node: eight times the longest string ZooKeeper writes. Without a
/// limit, any client could slow down writes by storing large data in a quota node, because the node is parsed on every
/// write to the quota's subtree.
const TEXT_BYTES_MAX: usize = 1 << 10;

/// The contents of a `zookeeper_limits` or `zookeeper_stats` node.
///
/// The text format is `count=N,bytes=N` or, with hard limits, `count=N,bytes=N=;byteHardLimit=N;countHardLimit=N`. Zebu
/// drops unknown keys when it updates the usage, whereas Java ZooKeeper preserves them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Track {
    /// Node count: the soft limit in a `zookeeper_limits` node, or the current count in a `zookeeper_stats` node. −1
    /// means unset.
    pub count: i64,
    /// Data size in bytes: the soft limit in a `zookeeper_limits` node, or the current size in a `zookeeper_stats`
    /// node. −1 means unset.
    pub bytes: i64,
    /// Hard limit on data bytes. `None` if the key is absent from the node's data; −1 means no limit.
    byte_hard_limit: Option<i64>,
    /// Hard limit on the node count. `None` if the key is absent from the node's data; −1 means no limit.
    count_hard_limit: Option<i64>,
}

impl Default for Track {
    fn default() -> Self {
        Self {
            count: -1,
            bytes: -1,
            byte_hard_limit: None,
            count_hard_limit: None,
        }
    }
}

impl Track {
    /// Parses a node's data. Missing or invalid numbers become −1. If the data is much longer than ZooKeeper ever
    /// writes, only its beginning is parsed.
    #[must_use]
    pub fn parse(data: &[u8]) -> Self {
        let mut track = Self::default();
        for pair in String::from_utf8_lossy(beginning(data))
            .split([',', ';'])
            .filter(|pair| !pair.is_empty())
        {
            let mut parts = pair.split('=').filter(|part| !part.is_empty());
            let Some(key) = parts.next() else { continue };
            let number = parts.next().and_then(|number| number.trim().parse().ok()).unwrap_or(-1);
            match key {
                "count" => track.count = number,
                "bytes" => track.bytes = number,
                BYTE_HARD_LIMIT => track.byte_hard_limit = Some(number),
                COUNT_HARD_LIMIT => track.count_hard_limit = Some(number),
                _ => {}
            }
        }
        track
    }

    /// Returns the data to store in the node.
    #[must_use]
    pub fn to_text(&self) -> String {
        let mut text = format!("count={},bytes={}", self.count, self.bytes);
        let hard_limits = [
            (BYTE_HARD_LIMIT, self.byte_hard_limit),
            (COUNT_HARD_LIMIT, self.count_hard_limit),
        ];
        let mut separator = "=;";
        for (key, number) in hard_limits {
            if let Some(number) = number {
                text.push_str(&format!("{separator}{key}={number}"));
                separator = ";";
            }
        }
        text
    }

    /// Returns the node count limit: the hard limit if there is one, otherwise the soft limit. −1 means no limit.
    #[must_use]
    pub fn count_limit(&self) -> i64 {
        self.count_hard_limit.filter(|limit| *limit > -1).unwrap_or(self.count)
    }

    /// Returns the data size limit in bytes: the hard limit if there is one, otherwise the soft limit. −1 means no
    /// limit.
    #[must_use]
    pub fn bytes_limit(&self) -> i64 {
        self.byte_hard_limit.filter(|limit| *limit > -1).unwrap_or(self.bytes)
    }

    /// Returns whether the hard limits forbid adding `count` nodes and `bytes` bytes to a subtree with this `usage`.
    pub(crate) fn refuses(&self, usage: &Self, count: i64, bytes: i64) -> bool {
        let over = |hard: Option<i64>, used: i64, more: i64| {
            more != 0 && hard.is_some_and(|hard| hard > -1 && used.saturating_add(more) > hard)
        };
        over(self.count_hard_limit, usage.count, count) || over(self.byte_hard_limit, usage.bytes, bytes)
    }

    /// Returns whether adding `count` nodes and `bytes` bytes makes a subtree with this `usage` grow beyond a soft limit.
    pub(crate) fn warns(&self, usage: &Self, count: i64, bytes: i64) -> bool {
        let over = |soft: i64, used: i64, more: i64| more > 0 && soft > -1 && used.saturating_add(more) > soft;
        over(self.count, usage.count, count) || over(self.bytes, usage.bytes, bytes)
    }
}

impl From<Size> for Track {
    fn from(size: Size) -> Self {
        Self {
            count: size.count,
            bytes: size.bytes,
            ..Self::default()
        }
    }
}

/// Returns the `key=value` pairs that end within the first [`TEXT_BYTES_MAX`] bytes.
fn beginning(data: &[u8]) -> &[u8] {
    let Some((beginning, _)) = data.split_at_checked(TEXT_BYTES_MAX) else {
        return data;
    };
    let end = beginning.iter().rposition(|byte| matches!(byte, b',' | b';'));
    &beginning[..end.unwrap_or(0)]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_text(text: &str, expected: &str) {
        assert_eq!(Track::parse(text.as_bytes()).to_text(), expected);
    }

    #[test]
    fn quota_texts_match_java() {
        check_text("count=3,bytes=10", "count=3,bytes=10");
        check_text("", "count=-1,bytes=-1");
        check_text(
            "count=-1,bytes=-1=;byteHardLimit=10;countHardLimit=3",
            "count=-1,bytes=-1=;byteHardLimit=10;countHardLimit=3",
        );
        check_text("bytes=;count=x", "count=-1,bytes=-1");
        check_text("count=1,bytes=1=;countHardLimit=", "count=1,bytes=1=;countHardLimit=-1");
    }

    #[test]
    fn only_growth_beyond_a_soft_limit_is_warned_of() {
        let usage = Track::parse(b"count=3,bytes=10");
        for (limits, count, bytes, is_warned) in [
            ("count=4,bytes=11", 1, 1, false),
            ("count=3,bytes=-1", 1, 0, true),
            ("count=-1,bytes=10", 0, 1, true),
            ("count=1,bytes=1", 0, -1, false),
            ("count=-1,bytes=-1", 1, 1, false),
        ] {
            assert_eq!(
                Track::parse(limits.as_bytes()).warns(&usage, count, bytes),
                is_warned,
                "{limits}"
            );
        }
    }

    #[test]
    fn unknown_keys_are_dropped() {
        check_text("count=3,bytes=10=;a=1;b=2", "count=3,bytes=10");
        let mut long = String::from("count=3,");
        while long.len() < TEXT_BYTES_MAX - 10 {
            long.push_str("k=1,");
        }
        // The parser reads only the first `TEXT_BYTES_MAX` bytes, and here that limit falls inside `1234567890`. The
        // parser must ignore this number rather than take its leading digits as the value.
        check_text(&format!("{long}bytes=1234567890,count=4"), "count=3,bytes=-1");
        check_text(&"x".repeat(TEXT_BYTES_MAX + 1), "count=-1,bytes=-1");
    }

    /// Each of these strings crashed the Java server in at least one release from 3.5 to 3.9.
    #[test]
    fn texts_unreadable_for_java_are_stored_in_normal_form() {
        let limits = "/zookeeper/quota/a/zookeeper_limits";
        let stats = "/zookeeper/quota/a/b/zookeeper_stats";
        for path in [limits, stats] {
            for (data, stored) in [
                (None, "count=-1,bytes=-1"),
                (Some(""), "count=-1,bytes=-1"),
                (Some("text"), "count=-1,bytes=-1"),
                (Some("count=5"), "count=5,bytes=-1"),
                (Some("bytes=5;count=6"), "count=6,bytes=5"),
                (Some("count=5,bytes=6,"), "count=5,bytes=6"),
                (
                    Some("count=5000000000,bytes=5000000000"),
                    "count=2147483647,bytes=5000000000",
                ),
            ] {
                assert_eq!(
                    readable(path, data.map(str::as_bytes)).as_deref(),
                    Some(stored),
                    "{data:?}"
                );
            }
            for text in [
                "count=5,bytes=-1",
                "count=-1,bytes=-1=;byteHardLimit=10;countHardLimit=3",
            ] {
                assert_eq!(readable(path, Some(text.as_bytes())), None, "as it is");
            }
        }
        for path in [
            "/zookeeper/quota/a",
            "/zookeeper/quota",
            "/a/zookeeper_limits",
            "/zookeeper/quotaX/zookeeper_limits",
        ] {
            assert_eq!(readable(path, None), None, "{path}");
        }
    }

    #[test]
    fn names_that_stop_java_servers_are_recognized() {
        for path in [
            "/zookeeper/zookeeper_limits",
            "/zookeeper/config/zookeeper_limits",
            "/zookeeper/quota/zookeeper_limits",
            "/zookeeper/quota/zookeeper_limits/zookeeper_limits",
            "/zookeeper/quota/zookeeper_limits2/a/zookeeper_limits",
            "/zookeeper/quotaX/zookeeper_limits",
            "/zookeeperX/a/zookeeper_limits",
            "/zookeeper2345678/zookeeper_limits",
        ] {
            assert!(is_fatal(path), "{path}");
        }
        for path in [
            "/",
            "/a/zookeeper_limits",
            "/zookeeper_limits",
            "/zookeeper/quota/a/zookeeper_limits",
            "/zookeeper/quota/a/zookeeper_limits/zookeeper_limits",
            "/zookeeper/quota/zookeeper_stats",
            "/zookeeper/quota/zookeeper_limits2",
            "/zookeeper-copy/quota/a/zookeeper_limits",
        ] {
            assert!(!is_fatal(path), "{path}");
        }
    }

    #[test]
    fn hard_limits_refuse_growth_above_them() {
        let limits = Track::parse(b"count=1,bytes=1=;countHardLimit=3;byteHardLimit=10");
        let usage = Track::parse(b"count=2,bytes=8");
        assert!(!limits.refuses(&usage, 1, 2));
        assert!(limits.refuses(&usage, 2, 0));
        assert!(limits.refuses(&usage, 0, 3));
    }

    #[test]
    fn the_nearest_quota_is_the_deepest_by_component() {
        let mut quotas = Quotas::default();
        quotas.add("/a");
        quotas.add("/a/b");
        quotas.add("/");
        assert_eq!(quotas.nearest("/a/b/c"), Some("/a/b"));
        assert_eq!(quotas.nearest("/a/bc"), Some("/a"));
        assert_eq!(quotas.nearest("/ab"), None);
    }
}
