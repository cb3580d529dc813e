//! Intentional differences between zebu's output and the recorded output of a Java server. For the differences seen in
//! end-to-end tests of running servers, see `interop/differences.toml`.

use std::collections::BTreeSet;

use zebu_proto::client::{MultiHeader, ReplyHeader};
use zebu_proto::jute::{Reader, Write};
use zebu_proto::txn::{CreateTxnKind, Txn, TxnRecord};
use zebu_proto::{ErrorCode, OpCode, Stat, Xid, Zxid};

use super::fixture::{Frame, Logged, Release, Run};

/// Steps in the recording where zebu replies differently from Java ZooKeeper 3.9.
///
/// - `set-watches/null-list`: Java decodes the lists one at a time, so it sends the missed events for the first list
///   before it finds that the second list is null. Zebu decodes the whole request first.
/// - `multi/bad-flags`: Java 3.9 rejects the whole request as malformed. Zebu, like Java 3.8, reports an error for the
///   invalid operation.
/// - `error/set-data-null-path`: Java treats a null path in a setData as a bad argument, and logs an error transaction.
///   Zebu rejects every null path as malformed, and logs nothing.
const FROM_395: [&str; 3] = ["error/set-data-null-path", "multi/bad-flags", "set-watches/null-list"];

/// Steps in the recording where zebu replies differently from Java ZooKeeper 3.8.
///
/// - `check-watches/persistent`, `remove-watches/persistent-none`, `remove-watches/persistent`,
///   `remove-watches/recursive`: 3.8 does not recognize the persistent watch types.
/// - `multi/create2`: inside a multi, 3.8 replies to a create2 as if it were a plain create.
///
/// Watch events also differ, in every step: 3.8 sends zxid −1 instead of the transaction's zxid.
const FROM_380: [&str; 7] = [
    "check-watches/persistent",
    "error/set-data-null-path",
    "multi/create2",
    "remove-watches/persistent",
    "remove-watches/persistent-none",
    "remove-watches/recursive",
    "set-watches/null-list",
];

/// Converts the bytes recorded from the Java server into the bytes expected from this node.
pub(super) struct Differences<'a> {
    run: &'a Run,
    used: BTreeSet<&'static str>,
}

impl<'a> Differences<'a> {
    pub(super) const fn new(run: &'a Run) -> Self {
        Self {
            run,
            used: BTreeSet::new(),
        }
    }

    fn steps(&self) -> &'static [&'static str] {
        match self.run.release {
            Release::V380 => &FROM_380,
            Release::V395 => &FROM_395,
        }
    }

    /// Takes a frame recorded from the Java server, and returns the frame that zebu is expected to send at that point.
    /// Returns `None` if zebu should send nothing.
    pub(super) fn expected(&mut self, frame: &Frame) -> Option<Vec<u8>> {
        if !self.steps().contains(&frame.name) {
            return Some(in_order(frame, &frame.payload));
        }
        self.used.insert(frame.name);
        let header = header(&frame.payload);
        let expected = match frame.name {
            "set-watches/null-list" if header.xid == Xid::NOTIFICATION => return None,
            "set-watches/null-list" => frame.payload.clone(),
            "multi/bad-flags" => refused_element(header),
            "error/set-data-null-path" => {
                let before = Zxid(header.zxid.0 - 1);
                reply(ReplyHeader::error(header.xid, before, ErrorCode::MarshallingError))
            }
            "multi/create2" => self.create2_element(header),
            "remove-watches/persistent-none" => {
                assert_eq!(header.err, ErrorCode::MarshallingError.code());
                reply(ReplyHeader::error(header.xid, header.zxid, ErrorCode::NoWatcher))
            }
            "check-watches/persistent" | "remove-watches/persistent" | "remove-watches/recursive" => {
                assert_eq!(header.err, ErrorCode::MarshallingError.code());
                reply(ReplyHeader::ok(header.xid, header.zxid))
            }
            other => unreachable!("{other} is not listed"),
        };
        assert!(expected != frame.payload || frame.name == "set-watches/null-list");
        Some(expected)
    }

    /// Returns Java ZooKeeper 3.9's reply to a multi containing a create2, a createContainer and a setData.
    fn create2_element(&self, header: ReplyHeader) -> Vec<u8> {
        let mut out = reply(header);
        let time = self.run.time(header.zxid.0);
        let stat = Stat {
            czxid: header.zxid,
            mzxid: header.zxid,
            ctime: time,
            mtime: time,
            pzxid: header.zxid,
            ..Stat::default()
        };
        let created = [("/raw", 3), ("/raw/c-", 1)];
        for (path, data_length) in created {
            result(OpCode::Create2, &mut out);
            out.string(path);
            Stat { data_length, ..stat }.encode(&mut out);
        }
        result(OpCode::SetData, &mut out);
        let stat = Stat {
            version: 1,
            cversion: 1,
            num_children: 1,
            ..stat
        };
        stat.encode(&mut out);
        MultiHeader::END.encode(&mut out);
        out
    }

    /// Normalizes a frame sent by this node for comparison with the expected frame.
    pub(super) fn sent(&self, frame: &Frame, sent: &[u8]) -> Vec<u8> {
        let mut sent = in_order(frame, sent);
        let is_caught_up = frame.name.starts_with("set-watches");
        if self.run.release == Release::V380 && header(&frame.payload).xid == Xid::NOTIFICATION && !is_caught_up {
            let ours = header(&sent);
            assert!(ours.zxid > Zxid::ZERO, "the zxid of a transaction");
            sent.splice(..ReplyHeader::BYTES, reply(ReplyHeader { zxid: Zxid(-1), ..ours }));
        }
        sent
    }

    /// Converts a log record from the Java recording into the record that zebu is expected to write for the same
    /// request. Returns `None` if zebu is expected to log nothing.
    pub(super) fn expected_record(&self, record: &Logged) -> Option<Vec<u8>> {
        if record.name == "error/set-data-null-path" {
            return None;
        }
        if record.name == "multi/bad-flags" && self.run.release == Release::V395 {
            let mut expected = TxnRecord::decode(&record.bytes).unwrap();
            let err = ErrorCode::BadArguments.code();
            expected.txn = Txn::Multi(vec![Txn::Error { err }]);
            expected.header.op = OpCode::Multi;
            // A failed multi does not change the tree, so expect the same digest as in the previous transaction.
            let before = self
                .run
                .log
                .iter()
                .rev()
                .find(|record| record.name == "close/multi")
                .unwrap();
            expected.digest = TxnRecord::decode(&before.bytes).unwrap().digest;
            return Some(expected.to_vec());
        }
        if record.name == "multi/create2" && self.run.release == Release::V380 {
            return Some(with_create2(&record.bytes));
        }
        Some(without_reverted_elements(&record_in_order(&record.bytes)))
    }

    pub(super) fn assert_all_were_used(&self) {
        assert!(self.steps().iter().all(|step| self.used.contains(step)));
    }
}

/// Returns the expected reply to a multi that contains a single create with invalid flags. The create fails with
/// `BadArguments`.
fn refused_element(header: ReplyHeader) -> Vec<u8> {
    assert_eq!(header.err, ErrorCode::MarshallingError.code());
    let mut out = reply(ReplyHeader::ok(header.xid, header.zxid));
    let err = ErrorCode::BadArguments.code();
    MultiHeader {
        kind: OpCode::Error.code(),
        done: false,
        err,
    }
    .encode(&mut out);
    out.int(err);
    MultiHeader::END.encode(&mut out);
    out
}

fn result(op: OpCode, out: &mut Vec<u8>) {
    MultiHeader {
        kind: op.code(),
        done: false,
        err: 0,
    }
    .encode(out);
}

/// Returns a reply that consists only of a header.
fn reply(header: ReplyHeader) -> Vec<u8> {
    let mut out = Vec::new();
    header.encode(&mut out);
    out
}

fn header(payload: &[u8]) -> ReplyHeader {
    ReplyHeader::decode(&mut Reader::new(payload)).unwrap()
}

/// Converts a multi's log record from Java ZooKeeper 3.8's format to 3.9's. Release 3.8 logs a create2 operation as a
/// plain create, so this changes the first operation back into a create2.
fn with_create2(bytes: &[u8]) -> Vec<u8> {
    let mut record = TxnRecord::decode(bytes).unwrap();
    if let Txn::Multi(elements) = &mut record.txn
        && let Txn::Create(create) = &mut elements[0]
    {
        assert_eq!(create.kind, CreateTxnKind::Create { ephemeral: false });
        create.kind = CreateTxnKind::Create2 { ephemeral: false };
    }
    record.to_vec()
}

/// Converts Java's log record of a failed multi into the record that zebu writes.
///
/// Java logs the operations that precede the failed one as successful, and changes them to errors with code 0 only when
/// it applies the transaction. Zebu logs them as such errors from the start.
fn without_reverted_elements(bytes: &[u8]) -> Vec<u8> {
    let mut record = TxnRecord::decode(bytes).unwrap();
    let Txn::Multi(elements) = &mut record.txn else {
        return bytes.into();
    };
    let is_error = |element: &Txn| matches!(element, Txn::Error { .. });
    if let Some(failed) = elements.iter().position(is_error) {
        elements[..failed].fill(Txn::Error { err: 0 });
    }
    record.to_vec()
}

/// Sorts the names in a reply if their order is not significant. Java servers list children, ephemeral nodes and
/// identities in hash table order.
fn in_order(frame: &Frame, payload: &[u8]) -> Vec<u8> {
    let strings_per_name = match frame.name.split('/').next().unwrap() {
        "get-children" | "get-children2" | "get-ephemerals" => 1,
        "who-am-i" => 2,
        _ => return payload.into(),
    };
    let mut reader = Reader::new(payload);
    assert_eq!(ReplyHeader::decode(&mut reader).unwrap().err, 0);
    let count = reader.count("names").unwrap().unwrap();
    let mut name = || (0..strings_per_name).map(|_| reader.buffer("name").unwrap()).collect();
    let mut names: Vec<Vec<_>> = (0..count).map(|_| name()).collect();
    names.sort_unstable();
    let mut sorted = payload[..ReplyHeader::BYTES].to_vec();
    sorted.length(count);
    names.iter().flatten().for_each(|name| sorted.buffer(*name));
    sorted.put(reader.rest());
    sorted
}

/// Sorts the paths in a closeSession log record. Java servers write them in hash table order.
pub(super) fn record_in_order(bytes: &[u8]) -> Vec<u8> {
    let mut record = TxnRecord::decode(bytes).unwrap();
    let Txn::CloseSession { paths: Some(paths) } = &mut record.txn else {
        return bytes.into();
    };
    paths.sort_unstable();
    record.to_vec()
}
