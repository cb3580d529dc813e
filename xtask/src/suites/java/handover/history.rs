//! An ensemble's committed transactions, each with the tree digest expected after applying it.
//!
//! Each transaction creates one child of the root, named after the transaction's zxid, and carries a digest of the
//! whole tree. A server's tree is wrong if the server misses a transaction, or keeps one that it should have discarded.
//! The server then reports a digest mismatch at the next transaction.
//!
//! Formats: `jute` records `TxnHeader`, `CreateTxn`, `TxnDigest`; `org.apache.zookeeper.server.DigestCalculator`.

use std::sync::Arc;

use super::wire;

/// Opcode of a transaction that creates a node.
const CREATE: i32 = 1;
/// Version of the digest algorithm that ZooKeeper has used since 3.6.
const DIGEST_VERSION: i32 = 2;
/// Session id used in every transaction. It belongs to an imaginary client of another member.
const SESSION: i64 = 0x0100_0000_0000_0001;
/// The key for the open ACL in a snapshot. The open ACL gives everyone all permissions.
const OPEN_ACL: i64 = -1;
/// Each node's data consists of its zxid, repeated this many times. This makes a transaction longer than a disk sector,
/// so that a crash can leave it partially written.
const DATA_REPEATS: usize = 70;
/// Timestamp used for every transaction. Servers accept any value.
const TIME_MS: i64 = 1_700_000_000_000;
/// Nodes that every tree has: the root, `/zookeeper`, and its children `config` and `quota`.
const BUILT_IN: [&str; 4] = ["", "/zookeeper", "/zookeeper/config", "/zookeeper/quota"];

/// Builds a transaction id from an epoch and a counter.
pub(super) const fn zxid(epoch: u32, counter: u32) -> i64 {
    ((epoch as i64) << 32) | counter as i64
}

/// Returns the epoch of a transaction id.
pub(super) fn epoch_of(zxid: i64) -> u32 {
    u32::try_from(zxid >> 32).unwrap_or(0)
}

/// A transaction as it is proposed and logged.
#[derive(Debug)]
pub(super) struct Txn {
    pub(super) zxid: i64,
    pub(super) bytes: Vec<u8>,
}

/// Committed transactions in order. Clones share the transactions.
#[derive(Clone, Debug, Default)]
pub(super) struct History {
    txns: Vec<Arc<Txn>>,
    /// Sum of the digests of all nodes that the transactions have created.
    nodes_digest: u64,
}

impl History {
    /// Returns the zxid of the last transaction, or 0 if there is none.
    pub(super) fn last(&self) -> i64 {
        self.txns.last().map_or(0, |txn| txn.zxid)
    }

    /// Returns the number of transactions.
    pub(super) fn len(&self) -> usize {
        self.txns.len()
    }

    /// Returns the number of nodes that a server reports. Servers count the root twice, as `""` and as `"/"`.
    pub(super) fn node_count(&self) -> usize {
        BUILT_IN.len() + 1 + self.txns.len()
    }

    /// Returns the number of transactions up to and including `zxid`. Returns `None` unless `zxid` belongs to a
    /// committed transaction or marks the start of a new epoch (its counter is 0).
    pub(super) fn position(&self, zxid: i64) -> Option<usize> {
        let position = self.txns.partition_point(|txn| txn.zxid <= zxid);
        let last = position.checked_sub(1).map_or(0, |index| self.txns[index].zxid);
        let begins_epoch = zxid & 0xffff_ffff == 0 && epoch_of(zxid) > epoch_of(last);
        (last == zxid || begins_epoch).then_some(position)
    }

    /// Returns the transactions from index `position` onward.
    pub(super) fn after(&self, position: usize) -> &[Arc<Txn>] {
        &self.txns[position..]
    }

    /// Returns a copy of the history with only the first `position` transactions.
    pub(super) fn up_to(&self, position: usize) -> Self {
        let mut shorter = Self::default();
        for txn in &self.txns[..position] {
            shorter.push(txn.zxid);
        }
        shorter
    }

    /// Appends a transaction with the given zxid, which must be higher than all earlier ones.
    pub(super) fn push(&mut self, zxid: i64) -> Arc<Txn> {
        let creates = i32::try_from(self.txns.len() + 1).unwrap_or(i32::MAX);
        let node = Node::created_by(zxid);
        self.nodes_digest = self.nodes_digest.wrapping_add(node.digest());
        let digest = self.nodes_digest.wrapping_add(digest_of_built_in(creates, zxid));
        let mut bytes = Vec::new();
        wire::long(&mut bytes, SESSION);
        wire::int(&mut bytes, creates);
        wire::long(&mut bytes, zxid);
        wire::long(&mut bytes, TIME_MS);
        wire::int(&mut bytes, CREATE);
        wire::buffer(&mut bytes, node.path.as_bytes());
        wire::buffer(&mut bytes, &node.data);
        open_acl(&mut bytes);
        bytes.push(0);
        wire::int(&mut bytes, creates);
        wire::int(&mut bytes, DIGEST_VERSION);
        wire::long(&mut bytes, digest.cast_signed());
        let txn = Arc::new(Txn { zxid, bytes });
        self.txns.push(Arc::clone(&txn));
        txn
    }

    /// Returns the snapshot that a leader sends after `SNAP`.
    pub(super) fn dump(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        // Write an empty session table and an empty ACL table. All nodes use the open ACL, which needs no table entry.
        wire::int(&mut bytes, 0);
        wire::int(&mut bytes, 0);
        let creates = i32::try_from(self.txns.len()).unwrap_or(i32::MAX);
        let built_in = BUILT_IN.iter().map(|path| Node::built_in(path, creates, self.last()));
        for node in built_in.chain(self.txns.iter().map(|txn| Node::created_by(txn.zxid))) {
            node.write(&mut bytes);
        }
        wire::buffer(&mut bytes, b"/");
        wire::buffer(&mut bytes, b"BenWasHere");
        bytes
    }
}

fn open_acl(bytes: &mut Vec<u8>) {
    const ALL: i32 = 31;
    wire::int(bytes, 1);
    wire::int(bytes, ALL);
    wire::buffer(bytes, b"world");
    wire::buffer(bytes, b"anyone");
}

/// Returns the sum of the digests of `/` and `/zookeeper`. The root's digest covers its `Stat`, and so depends on the
/// number of children created so far (`creates`) and the zxid of the newest child (`last`).
fn digest_of_built_in(creates: i32, last: i64) -> u64 {
    let digest = |path| Node::built_in(path, creates, last).digest();
    digest("").wrapping_add(digest("/zookeeper"))
}

/// A node, with only its nonzero stat fields.
struct Node {
    path: String,
    data: Vec<u8>,
    /// Zxid of the transaction that created the node.
    created: i64,
    /// Zxid of the transaction that created the node's newest child.
    children_changed: i64,
    /// Total number of children created so far.
    creates: i32,
}

impl Node {
    fn created_by(zxid: i64) -> Self {
        Self {
            path: format!("/{zxid:x}"),
            data: format!("{zxid:x} ").repeat(DATA_REPEATS).into_bytes(),
            created: zxid,
            children_changed: zxid,
            creates: 0,
        }
    }

    fn built_in(path: &str, creates: i32, last: i64) -> Self {
        let (creates, last) = if path.is_empty() { (creates, last) } else { (0, 0) };
        Self {
            path: path.to_owned(),
            data: Vec::new(),
            created: 0,
            children_changed: last,
            creates,
        }
    }

    fn time_ms(&self) -> i64 {
        if self.created == 0 { 0 } else { TIME_MS }
    }

    fn digest(&self) -> u64 {
        let mut bytes = self.path.clone().into_bytes();
        bytes.extend_from_slice(&self.data);
        let times = [self.time_ms(); 2];
        for field in [self.created, self.created, self.children_changed]
            .into_iter()
            .chain(times)
        {
            wire::long(&mut bytes, field);
        }
        for version in [0, self.creates, 0] {
            wire::int(&mut bytes, version);
        }
        wire::long(&mut bytes, 0);
        u64::from(crc32fast::hash(&bytes))
    }

    fn write(&self, bytes: &mut Vec<u8>) {
        wire::buffer(bytes, self.path.as_bytes());
        wire::buffer(bytes, &self.data);
        wire::long(bytes, OPEN_ACL);
        for field in [self.created, self.created, self.time_ms(), self.time_ms()] {
            wire::long(bytes, field);
        }
        for version in [0, self.creates, 0] {
            wire::int(bytes, version);
        }
        wire::long(bytes, 0);
        wire::long(bytes, self.children_changed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_tree_has_the_digest_of_java() {
        assert_eq!(digest_of_built_in(0, 0), 1_371_985_504);
    }

    #[test]
    fn positions_are_those_of_states_that_a_member_can_have() {
        let mut history = History::default();
        for zxid in [zxid(1, 1), zxid(1, 2), zxid(3, 1)] {
            history.push(zxid);
        }
        assert_eq!(history.position(0), Some(0));
        assert_eq!(history.position(zxid(1, 2)), Some(2));
        assert_eq!(history.position(zxid(1, 3)), None);
        assert_eq!(history.position(zxid(2, 0)), Some(2));
        assert_eq!(history.position(zxid(3, 1)), Some(3));
        assert_eq!(history.up_to(2).last(), zxid(1, 2));
        assert_eq!(history.up_to(3).push(zxid(3, 2)).bytes, history.push(zxid(3, 2)).bytes);
    }
}
