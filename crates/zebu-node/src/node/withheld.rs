//! Keeps the output for held clients until a leader has confirmed the transactions that caused it.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use zebu_proto::client::ConnectResponse;
use zebu_proto::jute::Write as _;
use zebu_proto::txn::{Txn, TxnRecord};
use zebu_tree::Outcome;

use super::requests::Abandoned;
use crate::connection::{Answered, Close, Connection, Outputs};
use crate::output::Rope;
use crate::session::SessionHandle;

/// Calls to [`Outputs`], in order.
pub(super) struct Withheld<C> {
    calls: Vec<Call<C>>,
    /// How many more bytes may be kept. `None` once a frame was dropped: no connection can continue then.
    room_bytes: Option<usize>,
}

enum Call<C> {
    Send(C, Vec<u8>),
    Answered(C, Answered, Option<Box<Txn>>),
    Applied(Box<(TxnRecord, Outcome)>),
    Close(C, Close),
    CaughtUp(C),
}

impl<C: Connection> Withheld<C> {
    pub(super) const fn new(bytes_max: usize) -> Self {
        Self {
            calls: Vec::new(),
            room_bytes: Some(bytes_max),
        }
    }

    pub(super) const fn is_complete(&self) -> bool {
        self.room_bytes.is_some()
    }

    pub(super) fn deliver(self, outputs: &mut impl Outputs<C>) {
        for call in self.calls {
            match call {
                Call::Send(conn, bytes) => outputs.send(&conn, |rope| rope.put(&bytes)),
                Call::Answered(conn, answered, None) => outputs.answered(&conn, answered),
                Call::Answered(conn, answered, Some(txn)) => outputs.answered_write(&conn, answered, &txn),
                Call::Applied(applied) => outputs.applied(&applied.0, &applied.1),
                Call::Close(conn, close) => outputs.close(&conn, close),
                Call::CaughtUp(conn) => outputs.caught_up(&conn),
            }
        }
    }

    /// Drops the output, and counts the requests whose replies it contains.
    pub(super) fn abandon(self, abandoned: &mut Abandoned) {
        for call in self.calls {
            if let Call::Answered(_, answered, _) = call {
                abandoned.add(answered.bytes);
            }
        }
    }
}

impl<C: Connection> Outputs<C> for Withheld<C> {
    fn send(&mut self, conn: &C, encode: impl FnOnce(&mut Rope)) {
        let Some(room_bytes) = self.room_bytes else { return };
        let mut rope = Rope::default();
        encode(&mut rope);
        self.room_bytes = room_bytes.checked_sub(rope.len() + size_of::<Call<C>>());
        if self.is_complete() {
            let mut bytes = Vec::with_capacity(rope.len());
            while let Some(chunk) = rope.take_chunk() {
                bytes.extend_from_slice(chunk.as_ref());
            }
            self.calls.push(Call::Send(conn.clone(), bytes));
        }
    }

    fn answered(&mut self, conn: &C, answered: Answered) {
        self.calls.push(Call::Answered(conn.clone(), answered, None));
    }

    fn answered_write(&mut self, conn: &C, answered: Answered, txn: &Txn) {
        let txn = Some(Box::new(txn.clone()));
        self.calls.push(Call::Answered(conn.clone(), answered, txn));
    }

    fn abandoned(&mut self, _: usize) {
        unreachable!("during a hold, transactions are matched only to open connections");
    }

    fn caught_up(&mut self, conn: &C) {
        self.calls.push(Call::CaughtUp(conn.clone()));
    }

    fn established(&mut self, _: &C, _: &Arc<SessionHandle>, _: &ConnectResponse) {
        unreachable!("a connection is not held during its handshake");
    }

    fn close(&mut self, conn: &C, close: Close) {
        self.calls.push(Call::Close(conn.clone(), close));
    }

    fn applied(&mut self, record: &TxnRecord, outcome: &Outcome) {
        self.calls
            .push(Call::Applied(Box::new((record.clone(), outcome.clone()))));
    }
}
