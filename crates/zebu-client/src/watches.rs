//! Tracks a session's watches, so that the client can re-register them after reconnecting.
//!
//! A server drops a connection's watches when the connection closes. The client re-registers them on the next
//! connection and includes the last zxid it has seen, so the server can report any changes the client missed.

use std::borrow::Cow;
use std::collections::BTreeSet;

use zebu_proto::Zxid;
use zebu_proto::client::{AddWatchMode, EventType, SetWatches, WatcherType};

/// The kind of watch, determined by the request that registers it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WatchKind {
    /// A watch set by `getData`, or by `exists` on an existing node.
    Data,
    /// A watch set by `exists` on a nonexistent node. On an existing node, `exists` sets a [`WatchKind::Data`] watch
    /// instead.
    Exists,
    /// A watch set by `getChildren`.
    Child,
    /// A watch set by `addWatch`.
    Persistent(AddWatchMode),
}

/// The paths of all watches, by kind.
#[derive(Debug, Default)]
pub(crate) struct Watches {
    data: BTreeSet<String>,
    exist: BTreeSet<String>,
    child: BTreeSet<String>,
    persistent: BTreeSet<String>,
    persistent_recursive: BTreeSet<String>,
}

/// The kind of watch that was removed, as reported in the removal event.
///
/// Source: `org.apache.zookeeper.Watcher.Event.EventType`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removed {
    /// A watch set by `getData` or `exists`.
    Data,
    /// A watch set by `getChildren`.
    Child,
    /// A watch set by `addWatch`.
    Persistent,
}

/// Maximum total length of the paths in one `setWatches` request, in bytes. The Java client uses the same limit. It is
/// far below typical values of `jute.maxbuffer`, the server's request size limit.
const SET_WATCHES_BYTES_MAX: usize = 128 * 1024;

impl Watches {
    pub(crate) fn is_empty(&self) -> bool {
        let sets = [
            &self.data,
            &self.exist,
            &self.child,
            &self.persistent,
            &self.persistent_recursive,
        ];
        sets.iter().all(|paths| paths.is_empty())
    }

    /// Adds a watch that the server has registered.
    pub(crate) fn add(&mut self, kind: WatchKind, path: &str) {
        self.list_mut(kind).insert(path.into());
    }

    fn list_mut(&mut self, kind: WatchKind) -> &mut BTreeSet<String> {
        match kind {
            WatchKind::Data => &mut self.data,
            WatchKind::Exists => &mut self.exist,
            WatchKind::Child => &mut self.child,
            WatchKind::Persistent(AddWatchMode::Persistent) => &mut self.persistent,
            WatchKind::Persistent(AddWatchMode::PersistentRecursive) => &mut self.persistent_recursive,
        }
    }

    /// Removes the one-shot watches that an event has triggered.
    ///
    /// Source: `org.apache.zookeeper.ZKWatchManager.materialize`.
    pub(crate) fn fired(&mut self, event: EventType, path: &str) {
        if event == EventType::NodeChildrenChanged {
            self.child.remove(path);
            return;
        }
        self.data.remove(path);
        self.exist.remove(path);
        if event == EventType::NodeDeleted {
            self.child.remove(path);
        }
    }

    /// Removes the watches that match `kind`, and returns which kinds existed.
    pub(crate) fn remove(&mut self, kind: WatcherType, path: &str) -> Vec<Removed> {
        let mut removed = Vec::new();
        if matches!(kind, WatcherType::Children | WatcherType::Any) && self.child.remove(path) {
            removed.push(Removed::Child);
        }
        if matches!(kind, WatcherType::Data | WatcherType::Any) && (self.data.remove(path) | self.exist.remove(path)) {
            removed.push(Removed::Data);
        }
        let persistent = matches!(kind, WatcherType::Persistent | WatcherType::Any) && self.persistent.remove(path);
        let recursive = matches!(kind, WatcherType::PersistentRecursive | WatcherType::Any)
            && self.persistent_recursive.remove(path);
        if persistent || recursive {
            removed.push(Removed::Persistent);
        }
        removed
    }

    /// Returns the requests needed to re-register all watches. The list is empty if there are no watches.
    pub(crate) fn to_requests(&self, last_zxid: Zxid) -> Vec<SetWatches<'_>> {
        let mut requests: Vec<SetWatches<'_>> = Vec::new();
        let mut bytes = 0;
        for (index, list) in [
            &self.data,
            &self.exist,
            &self.child,
            &self.persistent,
            &self.persistent_recursive,
        ]
        .into_iter()
        .enumerate()
        {
            for path in list {
                bytes += 4 + path.len();
                if requests.is_empty() || bytes > SET_WATCHES_BYTES_MAX {
                    bytes = 4 + path.len();
                    requests.push(SetWatches {
                        relative_zxid: last_zxid,
                        ..SetWatches::default()
                    });
                }
                if let Some(request) = requests.last_mut() {
                    let lists = [
                        &mut request.data,
                        &mut request.exist,
                        &mut request.child,
                        &mut request.persistent,
                        &mut request.persistent_recursive,
                    ];
                    lists[index].push(Cow::Borrowed(path));
                }
            }
        }
        requests
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn some() -> Watches {
        let mut watches = Watches::default();
        watches.add(WatchKind::Data, "/a");
        watches.add(WatchKind::Exists, "/b");
        watches.add(WatchKind::Child, "/a");
        watches.add(WatchKind::Persistent(AddWatchMode::Persistent), "/a");
        watches.add(WatchKind::Persistent(AddWatchMode::PersistentRecursive), "/a");
        watches
    }

    /// Formats the lists in a request as text.
    fn lists(watches: &Watches) -> String {
        let requests = watches.to_requests(Zxid(5));
        let [request] = &requests[..] else {
            return format!("{} requests", requests.len());
        };
        format!(
            "{:?} {:?} {:?} {:?} {:?}",
            request.data, request.exist, request.child, request.persistent, request.persistent_recursive
        )
    }

    #[test]
    fn all_watches_are_registered_again_with_the_last_zxid() {
        assert_eq!(lists(&some()), r#"["/a"] ["/b"] ["/a"] ["/a"] ["/a"]"#);
        assert_eq!(some().to_requests(Zxid(5))[0].relative_zxid, Zxid(5));
        assert!(Watches::default().to_requests(Zxid(5)).is_empty());
    }

    #[test]
    fn event_removes_only_the_one_shot_watches_that_it_triggers() {
        let check = |event, path, expected: &str| {
            let mut watches = some();
            watches.fired(event, path);
            assert_eq!(lists(&watches), expected, "{event:?} {path}");
        };
        check(EventType::NodeDataChanged, "/a", r#"[] ["/b"] ["/a"] ["/a"] ["/a"]"#);
        check(EventType::NodeCreated, "/b", r#"["/a"] [] ["/a"] ["/a"] ["/a"]"#);
        check(
            EventType::NodeChildrenChanged,
            "/a",
            r#"["/a"] ["/b"] [] ["/a"] ["/a"]"#,
        );
        check(EventType::NodeDeleted, "/a", r#"[] ["/b"] [] ["/a"] ["/a"]"#);
    }

    #[test]
    fn removal_affects_only_the_named_kinds() {
        let check = |kind, expected: &[Removed]| {
            let mut watches = some();
            assert_eq!(watches.remove(kind, "/a"), expected, "{kind:?}");
            assert_eq!(watches.remove(kind, "/a"), [], "{kind:?} again");
        };
        check(WatcherType::Data, &[Removed::Data]);
        check(WatcherType::Children, &[Removed::Child]);
        check(WatcherType::Persistent, &[Removed::Persistent]);
        check(WatcherType::PersistentRecursive, &[Removed::Persistent]);
        check(WatcherType::Any, &[Removed::Child, Removed::Data, Removed::Persistent]);
    }

    #[test]
    fn many_watches_are_registered_in_several_requests() {
        let mut watches = Watches::default();
        for number in 0..3000 {
            watches.add(WatchKind::Data, &format!("/{number:0100}"));
            watches.add(WatchKind::Child, &format!("/{number:0100}"));
        }
        let requests = watches.to_requests(Zxid(5));
        assert_eq!(requests.len(), 5);
        let paths: usize = requests
            .iter()
            .map(|request| request.data.len() + request.child.len())
            .sum();
        assert_eq!(paths, 6000);
    }
}
