use std::fs;
use std::ops::ControlFlow;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tempfile::TempDir;
use zebu_client::FrozenTree;
use zebu_proto::txn::{CreateTxn, CreateTxnKind, Txn, TxnDigest, TxnHeader, TxnRecord};
use zebu_proto::{AclList, Epoch, Owner, SessionId, Value, Xid};
use zebu_store::{RealDisk, Sections, SnapshotDigest, Store, StoreOptions};
use zebu_tree::{Settings, Tree};

use super::*;

const EPOCH: i64 = 1 << 32;

/// A history, of which a test writes chosen parts to a data directory.
struct Data {
    dir: TempDir,
    store: Store,
    records: Vec<TxnRecord>,
}

impl Data {
    /// Each step has a zxid, a time, and `+/path` to create, `~/path` for an ephemeral node, `-/path` to delete, or `.`
    /// to end the session.
    fn new(steps: &[(i64, i64, &str)]) -> Self {
        let mut tree = Tree::new(Settings::default());
        let records = steps.iter().map(|(zxid, time, step)| {
            let txn = match step.split_at(1) {
                ("-", path) => Txn::Delete { path: path.into() },
                (".", _) => Txn::CloseSession { paths: None },
                (kind, path) => Txn::Create(CreateTxn {
                    kind: CreateTxnKind::Create { ephemeral: kind == "~" },
                    path: path.into(),
                    data: Value::NULL,
                    acl: AclList::OPEN,
                    parent_cversion: -1,
                }),
            };
            let header = TxnHeader {
                session: SessionId(7),
                cxid: Xid(1),
                zxid: Zxid(*zxid),
                time: WallMillis(*time),
                op: txn.op(),
            };
            let mut record = TxnRecord {
                header,
                txn,
                digest: None,
            };
            tree.apply(&record, &mut ());
            record.digest = Some(TxnDigest {
                version: TxnDigest::VERSION,
                tree: tree.digest(),
            });
            record
        });
        let dir = tempfile::tempdir().unwrap();
        let options = StoreOptions {
            prealloc_bytes: 0,
            ..StoreOptions::new(dir.path())
        };
        Self {
            store: Store::open(Arc::new(RealDisk), options).unwrap(),
            records: records.collect(),
            dir,
        }
    }

    /// Writes the tree at the zxid `content` under the name of the zxid `name`.
    fn snapshot(&self, name: i64, content: i64) -> &Self {
        let mut tree = Tree::new(Settings::default());
        for record in self.records.iter().filter(|record| record.header.zxid.0 <= content) {
            tree.apply(record, &mut ());
        }
        let (capture, mut bytes) = (tree.begin_capture(), Vec::new());
        capture.encode_head(&mut bytes);
        tree.read_capture(&capture, &mut bytes, usize::MAX);
        let mut writer = self.store.snapshot_writer(Zxid(name)).unwrap();
        writer.write(&bytes).unwrap();
        let digest = self.records[0].digest.map(|first| SnapshotDigest {
            zxid: Zxid(content),
            version: first.version,
            digest: tree.digest(),
        });
        writer
            .finish(Sections {
                digest,
                last_zxid: None,
            })
            .unwrap();
        self
    }

    fn log(&self, first: i64, last: i64) -> &Self {
        let mut log = self.store.log_writer(Zxid(first - 1));
        for record in self
            .records
            .iter()
            .filter(|record| (first..=last).contains(&record.header.zxid.0))
        {
            log.append(record.header.zxid, &record.to_vec()).unwrap();
            log.flush().unwrap();
        }
        self
    }

    fn file(&self, name: &str) -> PathBuf {
        self.dir.path().join("version-2").join(name)
    }

    fn damage(&self, name: &str, offset: u64) {
        let file = fs::File::options().write(true).open(self.file(name)).unwrap();
        file.write_all_at(b"?", offset).unwrap();
    }

    #[track_caller]
    fn check(&self, moment: Moment, expected: &str) {
        let found = describe(self.dir.path(), moment);
        assert!(
            if expected.starts_with('[') {
                found == expected
            } else {
                found.contains(expected)
            },
            "{found}"
        );
    }
}

/// Returns the top-level nodes with the doubt and the warnings, or the error.
fn describe(path: &Path, moment: Moment) -> String {
    let loaded = match Source::of_path(path, None).and_then(|source| source.load(moment)) {
        Ok(loaded) => loaded,
        Err(error) => return error.to_string(),
    };
    let mut names = loaded.children("/");
    names.retain(|name| name != "zookeeper");
    names.sort();
    let doubt = loaded.doubt.iter().map(|doubt| format!(" {doubt:?}"));
    let remarks: String = doubt
        .chain(loaded.warnings.iter().map(|warning| format!(" {warning:?}")))
        .collect();
    format!("[{}]{remarks}", names.join(" "))
}

fn history(dir: &Path, path: &str) -> String {
    let query = Query {
        path: path.into(),
        has_descendants: true,
        times: WallMillis(0)..=WallMillis(i64::MAX),
    };
    let mut words = Vec::new();
    let _ = Source::of_path(dir, None).unwrap().history(&query, |listed| {
        match listed {
            Listed::Start(_) | Listed::Earlier(_) | Listed::Stop(_) => {}
            Listed::Change(change) => words.push(format!(
                "{}{}",
                format!("{:?}", change.kind).split('(').next().unwrap(),
                change.path
            )),
            Listed::Warning(warning) => words.push(
                if matches!(warning, Warning::Gap { .. }) {
                    "gap"
                } else {
                    "damage"
                }
                .into(),
            ),
        }
        ControlFlow::<()>::Continue(())
    });
    words.join(" ")
}

const fn zxid(zxid: i64) -> Moment {
    Moment::Zxid(Zxid(zxid))
}

const fn time(ms: i64) -> Moment {
    Moment::Time(WallMillis(ms))
}

fn five_steps() -> Data {
    Data::new(&[
        (1, 10, "+/a"),
        (2, 20, "+/b"),
        (3, 30, "-/a"),
        (4, 40, "+/c"),
        (EPOCH + 1, 50, "+/d"),
    ])
}

fn java(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../zebu-store/testdata/java-{name}"))
}

#[test]
fn moments_are_found_by_zxid_and_by_time() {
    let data = five_steps();
    data.snapshot(0, 0).log(1, 2).snapshot(2, 2).log(3, EPOCH + 1);
    for moment in [zxid(2), time(20), time(29)] {
        data.check(moment, "[a b]");
    }
    for moment in [zxid(4), zxid(EPOCH), time(49)] {
        data.check(moment, "[b c]");
    }
    for moment in [Moment::Latest, time(99)] {
        data.check(moment, "[b c d]");
    }
    for moment in [time(9), zxid(5), zxid(EPOCH + 2), zxid(9 * EPOCH)] {
        data.check(moment, "does not cover");
    }
}

#[test]
fn fuzzy_snapshot_is_not_used_for_a_moment_while_it_was_written() {
    for has_digests in [true, false] {
        let mut data = five_steps();
        data.records
            .iter_mut()
            .filter(|_| !has_digests)
            .for_each(|record| record.digest = None);
        data.snapshot(1, 3).log(1, 4);
        data.check(zxid(2), "] Fuzzy");
        data.check(zxid(3), "[b]");
        data.snapshot(0, 0).check(zxid(2), "[a b]");
    }
}

#[test]
fn time_that_the_clock_showed_twice_means_the_first() {
    let data = Data::new(&[(1, 10, "+/a"), (2, 50, "+/b"), (3, 20, "+/c"), (4, 60, "+/d")]);
    data.snapshot(0, 0).log(1, 2).snapshot(2, 2).log(3, 4);
    data.check(time(30), "[a] ClockWentBack(Zxid(3))");
    data.check(time(55), "[a b c]");
}

#[test]
fn time_is_found_between_log_files_that_are_days_apart() {
    const DAY: i64 = 86_400_000;
    let data = Data::new(&[
        (1, DAY, "+/a"),
        (2, 3 * DAY, "+/b"),
        (3, 5 * DAY, "+/c"),
        (4, 7 * DAY, "+/d"),
    ]);
    data.snapshot(0, 0).log(1, 1).log(2, 2).log(3, 3).log(4, 4);
    data.check(time(1), "does not cover");
    data.check(time(4 * DAY), "[a b]");
    data.check(time(9 * DAY), "[a b c d]");
}

#[test]
fn moment_in_a_gap_is_refused_and_history_continues_after_it() {
    let data = five_steps();
    data.snapshot(0, 0).log(1, 1).log(4, 4);
    data.check(Moment::Latest, "up to --zxid 0x1");
    data.snapshot(3, 3).check(Moment::Latest, "[b c]");
    data.check(zxid(1), "[a]");
    data.check(zxid(2), "transactions are missing");
    data.check(time(15), "does not cover");
    assert_eq!(history(data.dir.path(), "/"), "Created/a gap Created/c");
}

#[test]
fn missing_end_of_an_epoch_is_noticed() {
    let data = five_steps();
    data.snapshot(0, 0).log(1, 2).log(EPOCH + 1, EPOCH + 1);
    data.check(Moment::Latest, "The log can be read up to --zxid 0x2");
    assert_eq!(history(data.dir.path(), "/"), "Created/a Created/b gap Created/d");
    // A Java server notes nothing in the header.
    let log = fs::File::options().write(true).open(data.file("log.100000001"));
    log.unwrap().write_all_at(&[0; 8], 8).unwrap();
    data.check(Moment::Latest, "] Digest");
    data.check(time(45), "] Digest");
    data.snapshot(4, 4).check(Moment::Latest, "[b c d]");
    assert_eq!(history(data.dir.path(), "/"), "Created/a Created/b gap Created/d");
    data.damage("snapshot.4", 60);
    data.check(Moment::Latest, "] LostSnapshot");
}

#[test]
fn damage_matters_only_to_the_moments_that_need_the_file() {
    let data = five_steps();
    data.snapshot(0, 0).log(1, 3).snapshot(3, 3).log(4, 4).snapshot(4, 4);
    data.damage("snapshot.4", 60);
    data.damage("log.1", 140);
    data.check(Moment::Latest, "b c] Snapshot");
    data.check(zxid(1), "[a]");
    data.check(zxid(2), "log.1: wrong checksum");
    assert_eq!(history(data.dir.path(), "/"), "Created/a damage gap Created/c");
}

#[test]
fn log_that_cannot_be_opened_is_not_the_end_of_the_history() {
    let data = five_steps();
    data.snapshot(0, 0).log(1, 2).log(3, 4);
    let source = Source::of_path(data.dir.path(), None).unwrap();
    // Unlike missing rights, a link to itself also stops root.
    fs::remove_file(data.file("log.3")).unwrap();
    std::os::unix::fs::symlink("log.3", data.file("log.3")).unwrap();
    let error = source.load(Moment::Latest).err().unwrap();
    assert!(
        error.last_good().is_none() && error.to_string().contains("log.3"),
        "{error}"
    );
}

#[test]
fn missing_newest_log_is_noticed() {
    let data = five_steps();
    data.snapshot(0, 0).log(1, 2).log(3, 4);
    fs::remove_file(data.file("log.3")).unwrap();
    data.check(Moment::Latest, "] LostLog");
}

#[test]
fn markers_count_in_a_directory_of_any_name() {
    let data = five_steps();
    data.snapshot(0, 0).log(1, 2).snapshot(2, 2).log(3, 4);
    let moved = data.dir.path().join("before");
    fs::rename(data.dir.path().join("version-2"), &moved).unwrap();
    assert_eq!(describe(&moved, Moment::Latest), "[b c]");
    fs::File::options()
        .write(true)
        .open(moved.join("log.3"))
        .unwrap()
        .set_len(20)
        .unwrap();
    assert!(describe(&moved, Moment::Latest).starts_with("[a b] ShortLog"));
    fs::remove_file(moved.join("log.3")).unwrap();
    assert!(describe(&moved, Moment::Latest).starts_with("[a b] LostLog"));
    assert_eq!(history(&moved, "/a"), "Created/a damage");
    fs::remove_file(moved.join("log.1")).unwrap();
    Source::of_path(&moved, None).unwrap().check_has_log().unwrap_err();
}

#[test]
fn java_directory_without_a_log_is_not_taken_for_the_newest_data() {
    let dir = tempfile::tempdir().unwrap();
    fs::copy(
        java("3.9.4-plain/version-2/snapshot.1e"),
        dir.path().join("snapshot.1e"),
    )
    .unwrap();
    assert!(describe(dir.path(), Moment::Latest).contains("] NoLog"));
    let check = |path: &Path| Source::of_path(path, None).unwrap().check_has_log();
    check(dir.path()).unwrap_err();
    check(&dir.path().join("snapshot.1e")).unwrap();
    assert!(describe(&dir.path().join("snapshot.1e"), Moment::Latest).ends_with(']'));
    assert_eq!(history(dir.path(), "/"), "damage");
}

#[test]
fn one_wrong_moment_of_the_clock_hides_no_later_change() {
    let data = Data::new(&[
        (1, 1000, "+/a"),
        (2, 3_602_000, "+/b"),
        (3, 3000, "+/c"),
        (4, 4000, "+/d"),
    ]);
    data.snapshot(0, 0).log(1, 1).log(2, 4);
    data.check(time(3500), "[a b c]");
    data.check(time(2500), "--zxid 0x1 or --zxid 0x2");
}

#[test]
fn inner_folder_of_a_data_directory_is_no_target() {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir(dir.path().join("version-2")).unwrap();
    std::os::unix::fs::symlink("version-2", dir.path().join("link")).unwrap();
    for name in ["version-2", "version-2/.", "new/version-2/", "link"] {
        let checked = NewDirectory::check(&dir.path().join(name));
        assert!(matches!(checked, Err(PastError::InnerDirectory(_))), "{name}");
    }
}

#[test]
fn snapshot_of_any_name_is_a_source_of_one_moment() {
    let data = five_steps();
    let copy = data.snapshot(2, 2).file("download");
    fs::copy(data.file("snapshot.2"), &copy).unwrap();
    assert_eq!(describe(&copy, zxid(2)), "[a b]");
    assert_eq!(describe(&copy, time(20)), "[a b] UndatedSnapshot");
    for moment in [zxid(1), zxid(3), time(19)] {
        assert!(describe(&copy, moment).contains("does not cover"));
    }
}

#[test]
fn end_of_a_session_lists_nodes_that_are_older_than_the_log() {
    let data = Data::new(&[(1, 1, "~/a"), (2, 2, "~/b"), (3, 3, "-/b"), (4, 4, "~/ab"), (5, 5, ".")]);
    let dir = data.snapshot(2, 2).log(3, 5).dir.path();
    assert_eq!(history(dir, "/"), "Deleted/b Created/ab SessionEnded/a SessionEnded/ab");
    assert_eq!(history(dir, "/a"), "SessionEnded/a");
}

#[test]
fn directories_of_java_releases_have_every_moment_and_change() {
    for name in [
        "3.5.10-plain",
        "3.6.4-plain",
        "3.7.2-plain",
        "3.8.0-plain",
        "3.9.4-plain",
        "3.9.4-nodigest",
    ] {
        let dir = java(name);
        for at in 0..=0x21 {
            let found = describe(&dir, zxid(at));
            assert!(found.ends_with(']'), "{name} at {at}: {found}");
        }
        assert_eq!(history(&dir, "/m"), "Created/m Data/m Created/m/x Deleted/m/x");
        assert_eq!(history(&dir, "/y1"), "Created/y1 SessionEnded/y1");
        assert_eq!(
            history(&dir, "/c"),
            "Created/c Created/c/child Deleted/c/child Expired/c"
        );
    }
}

#[test]
fn restored_directory_has_ttl_nodes_and_containers_but_no_sessions() {
    let load = |dir: &Path| Source::of_path(dir, None).unwrap().load(Moment::Latest).unwrap();
    let mut tree = load(&java("3.9.4-snappy")).tree;
    let restored = Restored::prepare(&mut tree, Epoch(200_000), None);
    assert_eq!((restored.sessions, restored.ephemerals), (2, 1));
    let dir = tempfile::tempdir().unwrap();
    let leftover = dir.path().join("zebu-tmp.restore/version-2");
    fs::create_dir_all(&leftover).unwrap();
    fs::copy(
        java("3.9.4-plain/version-2/snapshot.0"),
        leftover.join("snapshot.7000000000000000"),
    )
    .unwrap();
    let late = NewDirectory::check(dir.path()).unwrap();
    NewDirectory::check(dir.path())
        .unwrap()
        .write(&mut tree, &restored, &|_| ())
        .unwrap();
    late.write(&mut Tree::new(Settings::default()), &restored, &|_| ())
        .unwrap_err();
    let loaded = load(dir.path());
    assert_eq!(
        (loaded.tree.last_zxid(), loaded.tree.sessions().count()),
        (restored.zxid, 0)
    );
    assert!(loaded.doubt.is_none());
    assert_eq!(
        Source::of_path(dir.path(), None).unwrap().ensemble(),
        Some(restored.ensemble)
    );
    let owners = ["/ttl", "/kept", "/e"].map(|path| Some(loaded.subtree(path)?.nodes[0].owner));
    assert_eq!(owners, [Some(Owner::Ttl(3_600_000)), Some(Owner::Container), None]);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
}

#[test]
fn raised_epoch_is_far_ahead_and_the_same_for_similar_sources() {
    let raised = [0, 17, 99_999, 200_003, u32::MAX].map(|newest| raised_epoch(Epoch(newest)).map(|epoch| epoch.0));
    assert_eq!(
        raised,
        [Some(200_000), Some(200_000), Some(200_000), Some(400_000), None]
    );
}
