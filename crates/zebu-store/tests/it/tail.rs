//! Reads a log while it is being written.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::thread;

use zebu_proto::Zxid;
use zebu_store::{LogTail, RealDisk, StoreOptions};

use crate::support::{log_bytes, open, options, txn};

#[test]
fn record_that_is_completed_after_it_was_read_is_no_damage() {
    let records: Vec<_> = (1..=3).map(|zxid| txn(zxid, 10)).collect();
    let bytes = log_bytes(&records);
    for written in 0..bytes.len() {
        let dir = tempfile::tempdir().unwrap();
        let file = File::create(dir.path().join("log.1")).unwrap();
        file.set_len(4096).unwrap();
        file.write_all_at(&bytes[..written], 0).unwrap();
        let mut tail = LogTail::new(Arc::new(RealDisk), dir.path(), Zxid::ZERO, 1 << 20);
        let mut next = || tail.next().unwrap().map(|record| record.zxid.0);
        let mut read = Vec::from_iter(next());
        file.write_all_at(&bytes, 0).unwrap();
        read.extend((0..5).filter_map(|_| next()));
        assert_eq!(read, [1, 2, 3], "after {written} bytes");
    }
}

#[test]
fn tail_follows_a_writer_through_rolls() {
    const LAST: i64 = 3000;
    let dir = tempfile::tempdir().unwrap();
    let store = open(&StoreOptions {
        force_sync: false,
        log_size_limit_bytes: 200_000,
        ..options(dir.path())
    });
    let writer = thread::spawn(move || {
        let mut log = store.log_writer(Zxid::ZERO);
        for zxid in 1..=LAST {
            log.append(Zxid(zxid), &txn(zxid, 700)).unwrap();
            log.flush().unwrap();
        }
    });
    let mut tail = LogTail::new(Arc::new(RealDisk), &dir.path().join("version-2"), Zxid(5), 1 << 20);
    let (mut due, mut misses) = (6, 0);
    while due <= LAST {
        let is_written = writer.is_finished();
        if let Some(record) = tail.next().unwrap() {
            assert_eq!(record.body, txn(due, 700));
            due += 1;
        } else {
            // The first miss may come from a listing that is older than the last file.
            misses += u32::from(is_written);
            assert!(misses < 2, "{due} is not found");
            thread::yield_now();
        }
    }
    writer.join().unwrap();
}
