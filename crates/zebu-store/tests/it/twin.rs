//! Compares the log with a simple model after random sequences of operations.

use proptest::prelude::*;
use zebu_proto::Zxid;
use zebu_store::{LogWriter, Sections};

use crate::support::{Bench, recover, txn, write_snapshot};

#[derive(Clone, Debug)]
enum Step {
    Append(usize),
    NewEpoch,
    Flush,
    Roll,
    Snapshot,
    Purge,
    /// Kills and restarts the process.
    Kill,
    /// Removes this many transactions from the end of the log.
    Truncate(usize),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        8 => (1..2000_usize).prop_map(Step::Append),
        1 => Just(Step::NewEpoch),
        4 => Just(Step::Flush),
        1 => Just(Step::Roll),
        1 => Just(Step::Snapshot),
        1 => Just(Step::Purge),
        1 => Just(Step::Kill),
        1 => (0..20_usize).prop_map(Step::Truncate),
    ];
    prop::collection::vec(step, 1..80)
}

/// The expected log contents.
#[derive(Debug, Default)]
struct LogModel {
    flushed: Vec<(i64, usize)>,
    pending: Vec<(i64, usize)>,
    next_epoch: bool,
}

impl LogModel {
    fn last(&self) -> i64 {
        self.pending.last().or(self.flushed.last()).map_or(0, |(zxid, _)| *zxid)
    }

    fn next(&mut self) -> i64 {
        let last = self.last();
        if std::mem::take(&mut self.next_epoch) {
            (((last >> 32) + 1) << 32) + 1
        } else {
            last + 1
        }
    }

    fn flush(&mut self) {
        self.flushed.append(&mut self.pending);
    }
}

proptest! {
    #![proptest_config(zebu_seeds::cases(150))]

    #[test]
    fn the_log_matches_the_model(steps in steps()) {
        let bench = Bench::new();
        let mut store = bench.open();
        let mut writer: LogWriter = store.log_writer(Zxid(0));
        let mut model = LogModel::default();
        for step in steps {
            match step {
                Step::Append(size) => {
                    let zxid = model.next();
                    writer.append(Zxid(zxid), &txn(zxid, size)).unwrap();
                    model.pending.push((zxid, size));
                }
                Step::NewEpoch => model.next_epoch = true,
                Step::Flush => {
                    writer.flush().unwrap();
                    model.flush();
                }
                Step::Roll => {
                    writer.roll().unwrap();
                    model.flush();
                }
                Step::Snapshot => {
                    writer.roll().unwrap();
                    model.flush();
                    if model.last() > 0 {
                        write_snapshot(&store, model.last(), 2, Sections::default());
                    }
                }
                Step::Purge => {
                    store.purge(2).unwrap();
                }
                Step::Kill => {
                    // Unflushed transactions are lost, because they existed only in the writer's buffer.
                    model.pending.clear();
                    drop(writer);
                    drop(store);
                    bench.disk.kill();
                    store = bench.open();
                    check(&store, &model);
                    writer = store.log_writer(Zxid(model.last()));
                }
                Step::Truncate(back) => {
                    writer.roll().unwrap();
                    model.flush();
                    let keep = model.flushed.len().saturating_sub(back);
                    let to = keep.checked_sub(1).map_or(0, |index| model.flushed[index].0);
                    if let Ok(last) = store.truncate_log(Zxid(to)) {
                        prop_assert_eq!(last, Zxid(to));
                        model.flushed.truncate(keep);
                    }
                    check(&store, &model);
                    writer = store.log_writer(Zxid(model.last()));
                }
            }
        }
        writer.flush().unwrap();
        model.flush();
        check(&store, &model);
    }
}

fn check(store: &zebu_store::Store, model: &LogModel) {
    let (seen, recovered) = recover(store).unwrap();
    let base = recovered.snapshot.map_or(0, |snapshot| snapshot.zxid.0);
    let after = model.flushed.iter().filter(|(zxid, _)| *zxid > base);
    let wanted: Vec<_> = after.map(|(zxid, size)| (Zxid(*zxid), txn(*zxid, *size))).collect();
    assert_eq!(seen.zxids(), wanted.iter().map(|(zxid, _)| zxid.0).collect::<Vec<_>>());
    assert!(seen.txns == wanted);
    assert_eq!(recovered.last_zxid.0, model.last());
    // This test injects no disk faults, so recovery must not find an incomplete record. The only repair allowed is
    // deleting a log file to which no record was flushed.
    assert!(
        recovered.cuts.iter().all(|cut| cut.problem.is_none()),
        "{:?}",
        recovered.cuts
    );
}
