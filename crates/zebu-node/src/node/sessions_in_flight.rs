//! Finds a session's last in-flight transaction.

use alloc::collections::{BTreeMap, VecDeque};

use zebu_proto::{SessionId, Zxid};

use super::history::InFlight;
use super::moves::is_move;

/// An index of in-flight transactions, keyed by session.
///
/// The index is needed only when a client reconnects, so it is updated on lookup rather than on every write. Each
/// transaction is indexed at most once, even if thousands of clients reconnect at the same time.
#[derive(Default)]
pub(super) struct SessionsInFlight {
    /// Maps each session to the zxid of its latest transaction, considering only zxids up to `until`. An entry may
    /// refer to a transaction that has since been applied.
    last: BTreeMap<SessionId, Zxid>,
    until: Zxid,
}

impl SessionsInFlight {
    /// Returns the zxid of the last transaction in `in_flight` that belongs to `session`, moves aside. `applied` is the last
    /// applied zxid, and `in_flight` holds all transactions after it.
    pub(super) fn last_of(
        &mut self,
        session: SessionId,
        in_flight: &VecDeque<InFlight>,
        applied: Zxid,
    ) -> Option<Zxid> {
        if self.until <= applied {
            self.last.clear();
        }
        let known = in_flight.partition_point(|in_flight| in_flight.record.header.zxid <= self.until);
        for InFlight { record, .. } in in_flight.range(known..) {
            if !is_move(&record.header) {
                self.last.insert(record.header.session, record.header.zxid);
            }
            self.until = record.header.zxid;
        }
        self.last.get(&session).copied().filter(|last| *last > applied)
    }

    /// Forgets all transactions and frees the memory.
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use zebu_proto::txn::{Txn, TxnHeader, TxnRecord};
    use zebu_proto::{OpCode, WallMillis, Xid};

    use super::*;

    fn transaction(zxid: i64, session: i64) -> InFlight {
        let header = TxnHeader {
            session: SessionId(session),
            cxid: Xid(1),
            zxid: Zxid(zxid),
            time: WallMillis(0),
            op: OpCode::Error,
        };
        let txn = Txn::Error { err: 0 };
        InFlight {
            record: TxnRecord {
                header,
                txn,
                digest: None,
            },
            requester: None,
        }
    }

    #[test]
    fn the_last_transaction_is_found_while_others_come_and_go() {
        let mut index = SessionsInFlight::default();
        let mut in_flight: VecDeque<_> = [(1, 7), (2, 8), (3, 7)]
            .map(|(zxid, session)| transaction(zxid, session))
            .into();
        let mut last = |in_flight: &VecDeque<_>, applied| {
            [7, 8, 9].map(|session| {
                index
                    .last_of(SessionId(session), in_flight, Zxid(applied))
                    .map(|zxid| zxid.0)
            })
        };
        assert_eq!(last(&in_flight, 0), [Some(3), Some(2), None]);
        in_flight.drain(..2);
        in_flight.push_back(transaction(4, 9));
        assert_eq!(last(&in_flight, 2), [Some(3), None, Some(4)]);
        in_flight.clear();
        assert_eq!(last(&in_flight, 4), [None; 3]);
        in_flight.push_back(transaction(5, 8));
        assert_eq!(last(&in_flight, 4), [None, Some(5), None]);
    }
}
