//! Watch table tests.

use alloc::collections::BTreeSet;

use zebu_proto::client::ConnectResponse;
use zebu_proto::{Id, SessionId};

use super::*;
use crate::connection::{Answered, Close};
use crate::{Rope, SessionHandle};

#[derive(Clone)]
struct Conn(u64);

impl Connection for Conn {
    fn id(&self) -> ConnId {
        ConnId(self.0)
    }

    fn ids(&self) -> Arc<[Id]> {
        [].into()
    }

    fn session(&self) -> SessionId {
        SessionId::NONE
    }
}

/// Connections that discard all output.
struct Silence;

impl Outputs<Conn> for Silence {
    fn send(&mut self, _: &Conn, _: impl FnOnce(&mut Rope)) {}
    fn answered(&mut self, _: &Conn, _: Answered) {}
    fn abandoned(&mut self, _: usize) {}
    fn established(&mut self, _: &Conn, _: &Arc<SessionHandle>, _: &ConnectResponse) {}
    fn close(&mut self, _: &Conn, _: Close) {}
}

fn settings() -> Settings {
    Settings {
        txn_bytes_max: 1 << 20,
        hash_seed: 1,
        ..Settings::default()
    }
}

/// Creates a table with these watches:
///
/// - Connection 1: a child watch on `/p`.
/// - Connection 2: a data watch on `/p`.
/// - Connection 4: a data watch and a recursive watch on `/p`, plus watches on ten other paths.
fn table() -> WatchTable<Conn> {
    let mut table = WatchTable::new(7);
    table.add_child(&Conn(1), "/p", WatchMode::Standard);
    table.add_data(&Conn(2), "/p", WatchMode::Standard);
    table.add_data(&Conn(4), "/p", WatchMode::Standard);
    table.add_data(&Conn(4), "/p", WatchMode::Recursive);
    for number in 0..10 {
        table.add_data(&Conn(4), &alloc::format!("/many/{number}"), WatchMode::Persistent);
    }
    table
}

#[test]
fn connection_counts_once_for_a_path_in_several_modes() {
    let mut table = table();
    let totals = |connections, paths, watches| WatchTotals {
        connections,
        paths,
        watches,
    };
    assert_eq!(table.totals(), totals(2, 11, 12));
    assert_eq!(table.len(), 13);
    assert!(table.remove(ConnId(2), "/p", WatcherType::Data));
    assert_eq!(table.totals(), totals(1, 11, 11));
    assert!(table.remove(ConnId(4), "/p", WatcherType::Data));
    assert_eq!(table.totals(), totals(1, 11, 11), "the recursive mode is left");
    table.remove_connection(ConnId(4));
    assert_eq!(table.totals(), totals(0, 0, 0));
    table.remove_connection(ConnId(1));
    assert!(table.is_empty());
}

#[test]
fn walk_finds_all_watches_in_steps_of_any_size() {
    let table = table();
    for count in 1..20 {
        let mut cursor = WatchCursor::default();
        let mut found = BTreeSet::new();
        let mut steps = 0;
        while table.walk(&mut cursor, count, |conn, path| {
            assert!(found.insert((conn.0, path.clone())), "found once");
        }) {
            steps += 1;
            assert!(steps < 40, "it ends");
        }
        assert_eq!(found.len(), 12, "in steps of {count}");
    }
}

/// Regression test: when a connection with ten million watches closed, the server was blocked for 21 seconds.
#[test]
fn watches_of_an_ended_connection_are_removed_in_bounded_steps() {
    const COUNT: usize = 10_000;
    let mut table = table();
    for number in 0..COUNT {
        table.add_data(&Conn(9), &alloc::format!("/own/{number}"), WatchMode::Standard);
    }
    table.add_data(&Conn(9), "/p", WatchMode::Recursive);
    let (before, totals) = (table.watches.len(), table.totals());
    table.remove_connection(ConnId(9));
    assert!(before - table.watches.len() <= REMOVED_AT_ONCE);
    assert_eq!(
        table.totals().watches,
        totals.watches - COUNT - 1,
        "they count no longer"
    );
    assert!(!table.contains(ConnId(9), "/own/1", WatcherType::Any));
    table.trigger(
        Change::DataChanged,
        "/p",
        &Rights::OPEN,
        None,
        Zxid(1),
        &settings(),
        &mut Silence,
    );
    assert_eq!(
        table.fired().changed.watches,
        2,
        "nobody is notified for the ended connection"
    );
    let mut steps = 0;
    let mut swept = Swept::new(100);
    while table.wants_sweep() {
        let before = table.watches.len();
        table.sweep(&mut swept);
        swept.free();
        assert!(before - table.watches.len() <= 100);
        steps += 1;
    }
    assert!(steps >= COUNT / 100);
    assert_eq!(
        table.watches.len(),
        before - COUNT - 3,
        "its own, and two that have fired"
    );
    assert_eq!(table.totals().paths, 11);
}

#[test]
fn connection_can_watch_a_path_again_after_a_watch_has_fired() {
    let mut table = WatchTable::new(7);
    for _ in 0..3 {
        for conn in 0..100 {
            table.add_child(&Conn(conn), "/p", WatchMode::Standard);
        }
        assert_eq!(table.len(), 100);
        table.trigger(
            Change::Created,
            "/p/new",
            &Rights::OPEN,
            Some(&Rights::OPEN),
            Zxid(1),
            &settings(),
            &mut Silence,
        );
        assert!(table.is_empty());
    }
    assert_eq!(table.fired().children.watches, 300);
    assert_eq!(table.paths.len(), 0);
}

#[test]
fn fired_watches_are_counted_by_kind() {
    let mut table = table();
    let mut trigger = |change, path: &str| {
        table.trigger(change, path, &Rights::OPEN, None, Zxid(1), &settings(), &mut Silence);
    };
    trigger(Change::DataChanged, "/p");
    trigger(Change::DataChanged, "/p");
    trigger(Change::DataChanged, "/elsewhere");
    trigger(Change::Deleted, "/p");
    let changed = Fired {
        events: 2,
        watches: 3,
        min: 1,
        max: 2,
    };
    assert_eq!(
        table.fired().changed,
        changed,
        "one shots first, then the recursive one alone"
    );
    assert_eq!(
        table.fired().deleted.events,
        2,
        "who watches the children hears of it as well"
    );
    table.reset_fired();
    assert_eq!(*table.fired(), WatchesFired::default());
}

/// A client with both a data watch and a child watch on a deleted node receives only one event. As in Java ZooKeeper,
/// the statistics still count both watches as fired.
#[test]
fn data_watch_and_child_watch_of_a_deleted_node_both_count_as_fired() {
    let mut table = WatchTable::new(7);
    table.add_data(&Conn(1), "/p", WatchMode::Standard);
    table.add_child(&Conn(1), "/p", WatchMode::Standard);
    table.add_child(&Conn(2), "/p", WatchMode::Standard);
    table.trigger(
        Change::Deleted,
        "/p",
        &Rights::OPEN,
        None,
        Zxid(1),
        &settings(),
        &mut Silence,
    );
    let deleted = Fired {
        events: 2,
        watches: 3,
        min: 1,
        max: 2,
    };
    assert_eq!(table.fired().deleted, deleted);
}

#[test]
fn watches_of_a_connection_are_counted_once_and_by_kind() {
    let (mut table, conn) = (WatchTable::new(1), Conn(1));
    let counts = |table: &WatchTable<Conn>| {
        let counts = table.counts_of(ConnId(1));
        [counts.data, counts.children, counts.persistent, counts.recursive]
    };
    table.add_data(&Conn(2), "/a", WatchMode::Standard);
    for _ in 0..2 {
        table.add_data(&conn, "/a", WatchMode::Standard);
        table.add_data(&conn, "/b", WatchMode::Standard);
        table.add_child(&conn, "/a", WatchMode::Standard);
        table.add_data(&conn, "/a", WatchMode::Recursive);
        table.add_data(&conn, "/b", WatchMode::Persistent);
        table.add_child(&conn, "/b", WatchMode::Persistent);
        assert_eq!(counts(&table), [1, 1, 1, 1]);
    }
    table.remove(ConnId(1), "/b", WatcherType::Persistent);
    assert_eq!(counts(&table), [2, 1, 0, 1]);
    table.remove(ConnId(1), "/a", WatcherType::Any);
    assert_eq!(counts(&table), [1, 0, 0, 0]);
    table.remove_connection(ConnId(1));
    assert_eq!(counts(&table), [0; 4]);
}
