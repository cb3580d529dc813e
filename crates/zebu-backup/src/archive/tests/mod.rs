//! Backups with a known history, written by the real writer.

mod bucket;
mod clocks;
mod damage;
mod retention;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use zebu_proto::txn::{CreateTxn, CreateTxnKind, Txn, TxnDigest, TxnHeader, TxnRecord};
use zebu_proto::{AclList, Epoch, SessionId, Value, WallMillis, Xid, Zxid};
use zebu_tree::{Settings, Tree};

use super::objects::Objects;
use super::{Archive, Depth, LastTxn, Mandate, Mark, Target, Writer};
use crate::past::{Loaded, Moment, PastError, Reader, Reporter};
use crate::verify::{self, Findings};

/// The digest of a tree, and the number of its sessions, which the digest leaves out.
type State = (u64, usize);

/// Stands in for servers and recorder.
struct Script {
    writer: Writer,
    tree: Tree,
    has_digests: bool,
    /// The tree after each transaction.
    states: BTreeMap<Zxid, State>,
    next: Zxid,
    now_ms: i64,
}

impl Script {
    fn in_folder(dir: &Path) -> Self {
        Self::with_writer(Writer::open(&Target::Folder(dir.into()), Mandate::default(), i64::MIN).unwrap())
    }

    fn in_bucket(objects: Arc<dyn Objects>, keep_ms: i64) -> Self {
        Self::with_writer(
            Writer::with_objects(
                &Target::parse("s3://b/zk").unwrap(),
                objects,
                Mandate::default(),
                keep_ms,
            )
            .unwrap(),
        )
    }

    fn with_writer(writer: Writer) -> Self {
        let tree = Tree::new(Settings::default());
        Self {
            writer,
            has_digests: true,
            states: [(Zxid::ZERO, state(&tree))].into(),
            tree,
            next: Zxid(1),
            now_ms: 0,
        }
    }

    fn snapshot(&mut self) -> &mut Self {
        self.writer.begin_part(&mut self.tree, self.now_ms, &|_| ()).unwrap();
        self.commit()
    }

    fn commit(&mut self) -> &mut Self {
        self.writer.commit().unwrap();
        self
    }

    fn elect(&mut self) -> &mut Self {
        self.next = Zxid::epoch_start(Epoch(self.next.epoch().0 + 1)).next();
        self
    }

    /// Adds transactions that are a second apart.
    fn write(&mut self, count: usize) -> &mut Self {
        for _ in 0..count {
            self.write_with_clock(0);
        }
        self
    }

    /// Adds a transaction of a leader whose clock is ahead.
    fn write_with_clock(&mut self, ahead_ms: i64) -> &mut Self {
        let after = self.tree.last_zxid();
        let record = self.miss(ahead_ms);
        let mark = Mark {
            zxid: record.header.zxid,
            time_ms: record.header.time.0,
            digest: self.tree.digest(),
        };
        let header_crc32 = 0;
        self.writer
            .append(&record.to_vec(), LastTxn { after, header_crc32 }, mark);
        self.writer.confirm(self.now_ms);
        self
    }

    /// Makes a transaction that the backup does not get.
    fn miss(&mut self, ahead_ms: i64) -> TxnRecord {
        let zxid = self.next;
        (self.next, self.now_ms) = (zxid.next(), self.now_ms + 1000);
        let txn = match zxid.counter() % 3 {
            0 => Txn::CreateSession { timeout_ms: 1 },
            _ => Txn::Create(CreateTxn {
                kind: CreateTxnKind::Create { ephemeral: false },
                path: format!("/{zxid}").as_str().into(),
                data: Value::NULL,
                acl: AclList::OPEN,
                parent_cversion: -1,
            }),
        };
        let header = TxnHeader {
            session: SessionId(zxid.0),
            cxid: Xid(1),
            zxid,
            time: WallMillis(self.now_ms + ahead_ms),
            op: txn.op(),
        };
        let digest = None;
        let mut record = TxnRecord { header, txn, digest };
        self.tree.apply(&record, &mut ());
        record.digest = self.has_digests.then(|| TxnDigest {
            version: TxnDigest::VERSION,
            tree: self.tree.digest(),
        });
        self.states.insert(zxid, state(&self.tree));
        record
    }

    fn load(&self, moment: Moment) -> Result<Loaded, PastError> {
        let report: Reporter = Arc::new(|_| ());
        Reader::new(&self.writer.archive(), &report).load(moment)
    }

    /// Checks that every state from `first` on is restored exactly.
    #[track_caller]
    fn check_from(&self, first: Zxid) {
        for (zxid, expected) in self.states.range(first..) {
            assert_eq!(
                state(&self.load(Moment::Zxid(*zxid)).unwrap().tree),
                *expected,
                "{zxid}"
            );
        }
    }
}

fn state(tree: &Tree) -> State {
    (tree.digest(), tree.sessions().count())
}

fn examine(archive: &Archive, depth: Depth) -> Findings {
    verify::examine(archive, depth, |_| (), |_| ()).unwrap()
}

fn files_below(path: &Path) -> Vec<PathBuf> {
    let mut files: Vec<_> = match std::fs::read_dir(path) {
        Ok(entries) => entries.flat_map(|entry| files_below(&entry.unwrap().path())).collect(),
        Err(_) => vec![path.to_owned()],
    };
    files.sort();
    files
}
