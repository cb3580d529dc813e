//! Encodes the reply to a write.

use alloc::boxed::Box;

use zebu_proto::client::{MultiHeader, MultiOp, ReplyHeader, Request};
use zebu_proto::jute::Write;
use zebu_proto::txn::{CreateTxn, CreateTxnKind, Txn};
use zebu_proto::{OpCode, Stat, ValueRef, Xid, Zxid};
use zebu_tree::{DecodedWrite, Outcome};

use crate::output::Rope;
use crate::read::encode_multi_error;

/// The positions of the create2 operations in a multi, in order.
///
/// The reply must include a `Stat` for each of these operations. The transaction does not identify them, because they
/// are usually logged as plain creates (see [`create2_txns_in_multi`](zebu_tree::Settings::create2_txns_in_multi)).
#[derive(Default)]
pub(super) struct Create2Elements(Box<[usize]>);

impl Create2Elements {
    pub(super) fn of(op: i32, body: &[u8]) -> Self {
        let request = (op == OpCode::Multi.code()).then(|| Request::decode(OpCode::Multi, body));
        let Some(Ok(Request::Multi(multi))) = request else {
            return Self::default();
        };
        let is_create2 = |op: &MultiOp<'_>| matches!(op, MultiOp::Create(create) if create.op == OpCode::Create2);
        let ops = multi.ops.iter().enumerate();
        Self(ops.filter(|(_, op)| is_create2(op)).map(|(at, _)| at).collect())
    }

    pub(super) fn of_write(write: &DecodedWrite) -> Self {
        Self(write.create2_elements().collect())
    }

    fn contains(&self, at: usize) -> bool {
        self.0.binary_search(&at).is_ok()
    }
}

/// Appends the reply to a write, built from the write's transaction and outcome.
pub(super) fn encode_reply(
    xid: Xid,
    zxid: Zxid,
    txn: &Txn,
    create2: &Create2Elements,
    outcome: &Outcome,
    out: &mut Rope,
) {
    let err = match outcome {
        Outcome::Error(code) => *code,
        // A refused multi reports its errors in the per-operation results, not in the header.
        Outcome::Done | Outcome::Stat(_) | Outcome::Multi(_) => 0,
    };
    out.reply(ReplyHeader { xid, zxid, err }, |out| {
        if err == 0 {
            encode_body(txn, create2, outcome, out);
        }
    });
}

fn encode_body(txn: &Txn, create2: &Create2Elements, outcome: &Outcome, out: &mut Rope) {
    match (txn, outcome) {
        (Txn::Multi(elements), Outcome::Multi(outcomes)) => {
            for (at, (element, outcome)) in elements.iter().zip(outcomes).enumerate() {
                encode_element(element, create2.contains(at), outcome, out);
            }
            MultiHeader::END.encode(out);
        }
        // A reconfig reply has the same format as a getData reply.
        (Txn::Reconfig { data, .. }, Outcome::Stat(stat)) => {
            out.value(ValueRef::Shared(data));
            stat.encode(out);
        }
        (Txn::Create(create), Outcome::Stat(stat)) => encode_created(create, has_stat(create), stat, out),
        (_, Outcome::Stat(stat)) => stat.encode(out),
        _ => {}
    }
}

/// Returns whether the reply to a create contains a `Stat` after the path. The reply to a plain `create` contains only
/// the path.
const fn has_stat(create: &CreateTxn) -> bool {
    !matches!(create.kind, CreateTxnKind::Create { .. })
}

fn encode_created(create: &CreateTxn, has_stat: bool, stat: &Stat, out: &mut Rope) {
    out.string(&create.path);
    if has_stat {
        stat.encode(out);
    }
}

fn encode_element(element: &Txn, is_create2: bool, outcome: &Outcome, out: &mut Rope) {
    if let Outcome::Error(code) = outcome {
        encode_multi_error(*code, out);
        return;
    }
    let header = |op: OpCode| MultiHeader {
        kind: op.code(),
        done: false,
        err: 0,
    };
    match (element, outcome) {
        // For containers and TTL nodes, clients expect the create2 result format.
        (Txn::Create(create), Outcome::Stat(stat)) if is_create2 || has_stat(create) => {
            header(OpCode::Create2).encode(out);
            encode_created(create, true, stat, out);
        }
        (element, outcome) => {
            header(element.op()).encode(out);
            encode_body(element, &Create2Elements::default(), outcome, out);
        }
    }
}
