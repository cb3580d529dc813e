//! Checks that every read shows at least the state that any client had seen before the read was sent.
//!
//! ZooKeeper does not promise this. zebu does with `linearizableReads=true`.

use super::describe;
use super::order::Answered;
use crate::history::{Record, Request};

/// Checks the answered reads on the servers that `is_checked` chooses by their ids, also those that found no node. Returns
/// how many were checked, and a description of each stale one.
pub fn stale_reads(records: &[Record], is_checked: impl Fn(u8) -> bool) -> (u64, Vec<String>) {
    let seen = Answered::new(records, |_| true);
    let mut count = 0;
    let mut stale = Vec::new();
    for record in records.iter().filter(|record| is_checked(record.server)) {
        let (Request::Get(_) | Request::Children(_) | Request::GetAcl(_), Some(zxid)) =
            (&record.request, record.outcome.zxid())
        else {
            continue;
        };
        count += 1;
        let bound = seen.before(record.sent_ns);
        if zxid < bound {
            stale.push(format!("{bound:#x} had been seen before {}", describe(record)));
        }
    }
    (count, stale)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::code;
    use crate::history::{Answer, Outcome};

    fn record(server: u8, [sent_ns, returned_ns]: [u64; 2], request: Request, outcome: Outcome) -> Record {
        Record {
            client: server.into(),
            connection: 1,
            session: server.into(),
            lives_ms: 0,
            server,
            sent_ns,
            returned_ns,
            request,
            watch: false,
            events: Vec::new(),
            outcome,
        }
    }

    #[test]
    fn read_is_stale_only_if_it_began_after_a_later_state_was_seen() {
        let (get, delete) = (
            || Request::Get("/a".into()),
            Request::Delete {
                path: "/a".into(),
                version: -1,
            },
        );
        let done = |zxid| Outcome::Done {
            zxid,
            answer: Answer::Nothing,
        };
        let missing = Outcome::Refused {
            zxid: 4,
            code: code::NO_NODE,
            part: Some(0),
        };
        for earlier in [delete, get()] {
            let judge = |sent_ns, outcome: &Outcome, server| {
                let first = record(1, [10, 20], earlier.clone(), done(5));
                let records = [first, record(2, [sent_ns, 40], get(), outcome.clone())];
                let (count, stale) = stale_reads(&records, |sid| sid == server);
                (count, stale.len())
            };
            assert_eq!(judge(30, &done(4), 2), (1, 1));
            assert_eq!(judge(30, &missing, 2), (1, 1));
            assert_eq!(judge(30, &done(5), 2), (1, 0));
            assert_eq!(judge(15, &done(4), 2), (1, 0));
            assert_eq!(judge(30, &Outcome::Unknown, 2), (0, 0));
            assert_eq!(judge(30, &done(4), 3), (0, 0));
        }
    }
}
