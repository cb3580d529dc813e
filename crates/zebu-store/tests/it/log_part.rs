//! Tests reading part of the log for a learner.

use zebu_proto::Zxid;
use zebu_store::Sections;

use crate::support::{Bench, install_snapshot, txn, write_log, write_snapshot};

const EPOCH: i64 = 1 << 32;

/// Creates log files with transactions 1 to 5, transactions 6 to 9, and the first two of the next epoch.
fn bench() -> Bench {
    let bench = Bench::new();
    for (before, zxids) in [(0, 1..=5), (5, 6..=9), (9, EPOCH + 1..=EPOCH + 2)] {
        write_log(&bench.open(), before, zxids);
    }
    bench
}

/// Reads the transactions in the zxid range `(after, until]`. Returns the last logged zxid before that range, and the
/// zxids in the range.
fn part(bench: &Bench, after: i64, until: i64, bytes_max: u64) -> Option<(i64, Vec<i64>)> {
    let part = bench.open().log_part(Zxid(after), Zxid(until), bytes_max).unwrap()?;
    let zxids = part.records.iter().map(|(zxid, _)| zxid.0).collect();
    Some((part.before.0, zxids))
}

#[test]
fn a_part_spans_files_and_epochs() {
    let bench = bench();
    let wanted = vec![5, 6, 7, 8, 9, EPOCH + 1];
    assert_eq!(part(&bench, 4, EPOCH + 1, u64::MAX), Some((4, wanted)));
    assert_eq!(part(&bench, 9, 9, u64::MAX), Some((9, vec![])));
    // The requested starting point, zxid 12, is not in the log. The reader falls back on the preceding zxid, 9.
    let wanted = vec![EPOCH + 1, EPOCH + 2];
    assert_eq!(part(&bench, 12, EPOCH + 2, u64::MAX), Some((9, wanted)));
}

#[test]
fn the_log_names_its_transaction_at_a_zxid_only_if_nothing_is_missing_there() {
    let bench = bench();
    let at = |zxid| {
        let part = bench.open().log_part_at(Zxid(zxid), Zxid(EPOCH + 2)).unwrap()?;
        assert!(part.records.is_empty());
        Some((part.before.0, part.before_txn.is_some()))
    };
    assert_eq!([4, 12, 0].map(at), [Some((4, true)), Some((9, false)), None]);
    bench.remove("log.6");
    assert_eq!(at(7), None);
}

#[test]
fn an_incomplete_part_is_not_returned() {
    let bench = bench();
    assert_eq!(part(&bench, 0, 9, u64::MAX), None, "the log begins later");
    assert_eq!(part(&bench, 4, EPOCH + 3, u64::MAX), None, "the log ends earlier");
    assert_eq!(part(&bench, 4, 9, 100), None, "the part is too long");
    bench.remove("log.6");
    assert_eq!(part(&bench, 4, 5, u64::MAX), Some((4, vec![5])));
    assert_eq!(part(&bench, 5, EPOCH + 2, u64::MAX), None, "a gap between two epochs");

    let bench = Bench::new();
    bench.put_log(1..=5);
    bench.put_log(8..=9);
    assert_eq!(part(&bench, 5, 9, u64::MAX), None, "a gap");
}

/// In a log written by a Java server, transactions may be missing at any epoch change, so the store must not return a
/// range that crosses one. Such a gap arises when the server catches up from a leader's snapshot. It cannot be detected
/// afterwards, because it leaves no trace in the log files and the snapshot may have been purged.
#[test]
fn a_change_of_the_epoch_in_the_log_of_a_java_server_is_not_returned() {
    let one_file = Bench::new();
    one_file.put_log((1..=5).chain(EPOCH + 1..=EPOCH + 3));
    let two_files = Bench::new();
    two_files.put_log(1..=5);
    two_files.put_log(EPOCH + 1..=EPOCH + 3);
    for bench in [one_file, two_files] {
        write_log(&bench.open(), EPOCH + 3, EPOCH + 4..=EPOCH + 5);
        assert_eq!(part(&bench, 3, EPOCH + 5, u64::MAX), None);
        assert_eq!(part(&bench, 5, EPOCH + 5, u64::MAX), None);
        let wanted = vec![EPOCH + 3, EPOCH + 4, EPOCH + 5];
        assert_eq!(part(&bench, EPOCH + 2, EPOCH + 5, u64::MAX), Some((EPOCH + 2, wanted)));
    }
}

/// A server catches up from a leader's snapshot at the start of an epoch, and then logs more transactions. Its log may
/// now lack the end of the previous epoch, so the store must not return a range that spans both epochs.
#[test]
fn a_log_that_continues_after_the_tree_of_a_leader_is_not_joined_to_an_older_one() {
    for is_purged in [false, true] {
        let bench = Bench::new();
        bench.put_log(1..=5);
        write_snapshot(&bench.open(), EPOCH, 3, Sections::default());
        let last = bench.recover().unwrap().1.last_zxid;
        write_log(&bench.open(), last.0, EPOCH + 1..=EPOCH + 3);
        if is_purged {
            bench.remove("snapshot.100000000");
        }
        assert_eq!(part(&bench, 3, EPOCH + 3, u64::MAX), None);
        let wanted = vec![EPOCH + 2, EPOCH + 3];
        assert_eq!(part(&bench, EPOCH + 1, EPOCH + 3, u64::MAX), Some((EPOCH + 1, wanted)));
    }
}

#[test]
fn a_log_file_may_continue_across_epochs() {
    let bench = Bench::new();
    let store = bench.open();
    install_snapshot(&store, 3, 3).unwrap();
    let mut log = store.log_writer(Zxid(3));
    for zxid in [4, 5, EPOCH + 1, EPOCH + 2, 3 * EPOCH + 1] {
        log.append(Zxid(zxid), &txn(zxid, 10)).unwrap();
        log.flush().unwrap();
    }
    drop((log, store));
    let wanted = vec![5, EPOCH + 1, EPOCH + 2, 3 * EPOCH + 1];
    assert_eq!(part(&bench, 4, 3 * EPOCH + 1, u64::MAX), Some((4, wanted)));
}

#[test]
fn the_length_limit_depends_on_the_newest_snapshot() {
    let bench = bench();
    let store = bench.open();
    for (zxid, sessions) in [(3, 1), (9, 40)] {
        write_snapshot(&store, zxid, sessions, Sections::default());
    }
    let newest = store.snapshots().unwrap()[0].path.clone();
    let len = bench.disk.contents(&newest).unwrap().len() as u64;
    assert_eq!(store.log_part_bytes_max(-1.0).unwrap(), 0);
    assert_eq!(store.log_part_bytes_max(0.0).unwrap(), u64::MAX);
    assert_eq!(store.log_part_bytes_max(0.5).unwrap(), len / 2);
}
