//! Checks that a read after a `sync` reflects every write acknowledged before the `sync` was sent.

use std::collections::BTreeMap;

use super::describe;
use super::order::Answered;
use crate::history::{Outcome, Record, Request};

/// Checks the reads that follow a `sync`. Returns how many were checked, and a description of each one that returned
/// stale data.
pub(super) fn check(records: &[Record]) -> (u64, Vec<String>) {
    let written = Answered::new(records, |record| record.request.is_write() && record.outcome.is_done());
    // For each connection, the lowest zxid that its next read is allowed to return. This is tracked per connection,
    // because a `sync` guarantees nothing once the session has moved to another server.
    let mut synced: BTreeMap<(u32, u32), i64> = BTreeMap::new();
    let mut count = 0;
    let mut stale = Vec::new();
    for record in records {
        let connection = (record.client, record.connection);
        let Outcome::Done { zxid, .. } = record.outcome else {
            continue;
        };
        match record.request {
            Request::Sync => {
                synced.insert(connection, written.before(record.sent_ns));
            }
            // Check only the first read after a `sync`. A separate check ensures that a session's later reads never
            // return an older state.
            Request::Get(_) | Request::Children(_) => {
                let Some(bound) = synced.remove(&connection) else {
                    continue;
                };
                count += 1;
                if zxid < bound {
                    stale.push(format!(
                        "{bound:#x} had been written before the sync of {}",
                        describe(record)
                    ));
                }
            }
            Request::Create { .. }
            | Request::Set { .. }
            | Request::Delete { .. }
            | Request::SetAcl { .. }
            | Request::GetAcl(_)
            | Request::Check { .. }
            | Request::Multi(_)
            | Request::Close => {}
        }
    }
    (count, stale)
}
