//! Read and write sizes, grouped by top-level node (for example, `/app` for `/app/a/b`).

use std::hash::BuildHasher;
use std::sync::OnceLock;

use foldhash::fast::RandomState;
use zebu_proto::OpCode;
use zebu_proto::txn::TxnHeader;

use super::values::{Counter, Reading, Summary};

/// Number of slots in the hash table. Each slot holds one top-level node, and the table never grows.
const PLACES: usize = 128;
/// Maximum number of top-level nodes in the table. The remaining slots stay empty, so that every lookup soon hits an
/// empty slot and stops.
const NAMES_MAX: u64 = 96;
/// Catch-all name for top-level nodes that are not in the table. It contains a slash, so it cannot clash with a real
/// node name.
const OTHERS: &str = "/others";

/// A hash table of read or write sizes, keyed by top-level node. Lookups take no lock, and entries are never removed.
#[derive(Default)]
pub(crate) struct Namespaces {
    hash: RandomState,
    places: OnceLock<Box<[OnceLock<Namespace>; PLACES]>>,
    names: Counter,
    others: Summary,
}

struct Namespace {
    name: Box<[u8]>,
    sizes: Summary,
}

impl Namespaces {
    /// Adds read or write sizes to the totals for the top-level node `name`, which is given without a slash.
    pub(super) fn add(&self, name: &[u8], sizes: &Reading) {
        self.place(name).add_reading(sizes);
    }

    fn place(&self, name: &[u8]) -> &Summary {
        let places = self
            .places
            .get_or_init(|| Box::new([const { OnceLock::new() }; PLACES]));
        let first = usize::try_from(self.hash.hash_one(name) % PLACES as u64).unwrap_or(0);
        for at in 0..PLACES {
            let place = &places[(first + at) % PLACES];
            let found = match place.get() {
                Some(found) => found,
                None if self.names.get() >= NAMES_MAX => break,
                // Another thread may fill this entry first, possibly with a different name, so the name is checked
                // below.
                None => place.get_or_init(|| {
                    self.names.add(1);
                    Namespace {
                        name: name.into(),
                        sizes: Summary::default(),
                    }
                }),
            };
            if *found.name == *name {
                return &found.sizes;
            }
        }
        &self.others
    }

    /// Returns the size statistics of each top-level node, sorted by name. The last entry combines all nodes that did
    /// not fit in the table.
    pub(crate) fn read(&self) -> Vec<(String, Reading)> {
        let places = self.places.get().into_iter().flat_map(|places| places.iter());
        let mut all: Vec<_> = places
            .filter_map(OnceLock::get)
            .map(|found| (String::from_utf8_lossy(&found.name).into_owned(), found.sizes.read()))
            .collect();
        all.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        let others = self.others.read();
        if others.count > 0 {
            all.push((OTHERS.into(), others));
        }
        all
    }

    /// Sets all sizes to zero. The names stay in the table, as in Java ZooKeeper.
    pub(super) fn reset(&self) {
        self.others.reset();
        let places = self.places.get().into_iter().flat_map(|places| places.iter());
        for found in places.filter_map(OnceLock::get) {
            found.sizes.reset();
        }
    }
}

/// Read sizes are sampled, because measuring millions of reads per second would cost a few percent of throughput. In
/// each batch, the first `EXACT_READS` reads are all measured. After that, one read in every [`READS_PER_SAMPLE`] is
/// measured and stands in for the others.
const EXACT_READS: u64 = 8;
const READS_PER_SAMPLE: u64 = 16;

/// Batches read or write sizes, so that consecutive requests under the same top-level node need only one update of the
/// shared statistics.
#[derive(Default)]
pub(crate) struct Collected<'a> {
    name: &'a [u8],
    sizes: Reading,
    /// The last size that was added.
    last: u64,
    /// Number of reads so far.
    reads: u64,
    /// Number of reads skipped since the last sampled read.
    skipped: u64,
}

impl<'a> Collected<'a> {
    /// Adds the size of a read: the path length plus the length of the reply body (data, child names or a stat).
    /// `frame_bytes` is the length of the whole reply.
    ///
    /// Source: `DataTree.updateReadStat`.
    pub(crate) fn add_read(&mut self, to: &Namespaces, op: i32, request: &'a [u8], frame_bytes: usize) {
        /// Size of a reply's length prefix and header.
        const HEAD_BYTES: usize = 20;
        const COUNTED: [i32; 7] = [
            OpCode::GetData.code(),
            OpCode::Exists.code(),
            OpCode::GetChildren.code(),
            OpCode::GetChildren2.code(),
            OpCode::FilteredList.code(),
            OpCode::ListWithStatAndData.code(),
            OpCode::ListRecursive.code(),
        ];
        let is_counted = COUNTED.contains(&op);
        // The reply to a refused read has no body.
        if !is_counted || frame_bytes <= HEAD_BYTES {
            return;
        }
        self.reads += 1;
        if self.reads > EXACT_READS && !self.reads.is_multiple_of(READS_PER_SAMPLE) {
            self.skipped += 1;
        } else if let Some((path, _)) = split_text(request) {
            self.add(to, path, frame_bytes - HEAD_BYTES);
        }
    }

    /// Records a write size for each node that the serialized transaction touches. The size is the path length plus the
    /// data length, or just the path length for a deletion.
    ///
    /// Source: `DataTree.updateWriteStat`.
    pub(crate) fn add_txn(&mut self, to: &Namespaces, txn: &'a [u8]) {
        let Some((head, body)) = txn.split_at_checked(TxnHeader::BYTES) else {
            return;
        };
        let op = head.last_chunk().map_or(0, |op| i32::from_be_bytes(*op));
        if op != OpCode::Multi.code() {
            return self.add_change(to, op, body);
        }
        // A multi transaction's body starts with the element count. Each element is an opcode followed by a buffer.
        let mut rest = body.get(4..).unwrap_or_default();
        while let Some((op, more)) = rest.split_first_chunk()
            && let Some((element, more)) = split_text(more)
        {
            self.add_change(to, i32::from_be_bytes(*op), element);
            rest = more;
        }
    }

    fn add_change(&mut self, to: &Namespaces, op: i32, body: &'a [u8]) {
        let has_data = match OpCode::from_i32(op) {
            Some(OpCode::Create | OpCode::Create2 | OpCode::CreateContainer | OpCode::CreateTtl | OpCode::SetData) => {
                true
            }
            Some(OpCode::Delete | OpCode::DeleteContainer) => false,
            _ => return,
        };
        let Some((path, rest)) = split_text(body) else { return };
        let data = split_text(rest).filter(|_| has_data);
        self.add(to, path, data.map_or(0, |(data, _)| data.len()));
    }

    fn add(&mut self, to: &Namespaces, path: &'a [u8], bytes: usize) {
        if !self.is_below_same_node(path) {
            let Some(name) = top_of(path) else { return };
            self.report(to);
            self.name = name;
        }
        self.last = (path.len() + bytes) as u64;
        self.sizes.add(self.last, 1 + std::mem::take(&mut self.skipped));
    }

    /// Returns whether `path` is the top-level node `self.name` or one of its descendants. This comparison accounts for
    /// nearly all of the per-request cost of statistics.
    fn is_below_same_node(&self, path: &[u8]) -> bool {
        let rest = path.get(1..).and_then(|rest| rest.strip_prefix(self.name));
        !self.name.is_empty() && rest.is_some_and(|rest| matches!(rest.first(), None | Some(b'/')))
    }

    /// Adds the locally collected sizes to the shared per-node statistics, then clears the local totals.
    pub(crate) fn report(&mut self, to: &Namespaces) {
        if self.sizes.count > 0 {
            self.sizes.add(self.last, std::mem::take(&mut self.skipped));
            to.add(self.name, &std::mem::take(&mut self.sizes));
        }
    }
}

/// Reads a length-prefixed string or buffer from the start of `bytes`. Returns its contents and the remaining bytes.
pub(super) fn split_text(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (len, rest) = bytes.split_first_chunk()?;
    rest.split_at_checked(usize::try_from(i32::from_be_bytes(*len)).ok()?)
}

/// Returns the name of a path's top-level node, or `None` for the root.
fn top_of(path: &[u8]) -> Option<&[u8]> {
    let rest = path.strip_prefix(b"/")?;
    rest.split(|byte| *byte == b'/').next().filter(|name| !name.is_empty())
}

#[cfg(test)]
mod tests {
    use zebu_proto::txn::{Txn, TxnRecord};
    use zebu_proto::{SessionId, Value, WallMillis, Xid, Zxid};

    use super::*;

    fn text(text: &str) -> Vec<u8> {
        let mut bytes = u32::try_from(text.len()).unwrap().to_be_bytes().to_vec();
        bytes.extend_from_slice(text.as_bytes());
        bytes
    }

    fn names(namespaces: &Namespaces) -> Vec<(String, u64, u64)> {
        let all = namespaces.read().into_iter();
        all.map(|(name, sizes)| (name, sizes.count, sizes.total)).collect()
    }

    #[test]
    fn reads_are_counted_by_top_level_node() {
        let namespaces = Namespaces::default();
        let requests = ["/app/a", "/app/b", "/other", "/", "/app", "/application"].map(text);
        let mut reads = Collected::default();
        for request in &requests {
            reads.add_read(&namespaces, OpCode::GetData.code(), request, 20 + 72);
        }
        reads.add_read(&namespaces, OpCode::GetData.code(), &requests[0], 20);
        reads.add_read(&namespaces, OpCode::Ping.code(), &requests[0], 30);
        reads.add_read(&namespaces, OpCode::GetData.code(), b"\xff\xff\xff\xff", 30);
        reads.report(&namespaces);
        assert_eq!(
            names(&namespaces),
            [
                ("app".into(), 3, 16 + 3 * 72),
                ("application".into(), 1, 12 + 72),
                ("other".into(), 1, 6 + 72)
            ]
        );
        namespaces.reset();
        assert_eq!(names(&namespaces)[0], ("app".into(), 0, 0));
    }

    #[test]
    fn every_read_is_counted_although_few_are_sampled() {
        let namespaces = Namespaces::default();
        let request = text("/app");
        for count in [1, 7, 100, 256] {
            let mut reads = Collected::default();
            for _ in 0..count {
                reads.add_read(&namespaces, OpCode::GetData.code(), &request, 20 + 96);
            }
            reads.report(&namespaces);
        }
        assert_eq!(names(&namespaces), [("app".into(), 364, 36_400)]);
    }

    #[test]
    fn writes_of_a_multi_are_counted_one_by_one() {
        let set = |path: &str| Txn::SetData {
            path: path.into(),
            data: Value::from(b"0123456789".as_slice()),
            version: 1,
        };
        let delete = Txn::Delete { path: "/b/c".into() };
        let namespaces = Namespaces::default();
        for txn in [set("/a"), Txn::Multi(vec![set("/b/c"), delete]), Txn::Error { err: -1 }] {
            let record = TxnRecord {
                header: TxnHeader {
                    session: SessionId(1),
                    cxid: Xid(2),
                    zxid: Zxid(3),
                    time: WallMillis(4),
                    op: txn.op(),
                },
                txn,
                digest: None,
            };
            let mut bytes = Vec::new();
            record.encode(&mut bytes);
            let mut writes = Collected::default();
            writes.add_txn(&namespaces, &bytes);
            writes.report(&namespaces);
        }
        assert_eq!(names(&namespaces), [("a".into(), 1, 12), ("b".into(), 2, 4 + 10 + 4)]);
    }

    #[test]
    fn number_of_names_is_bounded() {
        let namespaces = Namespaces::default();
        for name in 0..1000 {
            let mut sizes = Reading::default();
            sizes.add(1, 1);
            namespaces.add(format!("{name}").as_bytes(), &sizes);
        }
        let all = names(&namespaces);
        assert_eq!(all.len() as u64, NAMES_MAX + 1);
        assert_eq!(all.last(), Some(&(OTHERS.into(), 1000 - NAMES_MAX, 1000 - NAMES_MAX)));
    }
}
