//! Checks a history against ZooKeeper's guarantees.
//!
//! Every write that ZooKeeper executes has a zxid, and zxids totally order the writes. Since replies carry zxids, the
//! checker knows the order and can check every reply against it. It does not have to search for a valid order, as it
//! would for a store that hides its write order.
//!
//! The outcome of an unanswered write is *unknown*: it was executed either once or not at all. If a client has read the
//! write's data, the write was executed and its zxid is known. Each remaining unknown write may account for one
//! observation that the answered writes cannot explain.
//!
//! | Property | What is checked | File |
//! |---|---|---|
//! | [`Property::Zxids`] | each write has a unique zxid, which its Stat contains too | `order` |
//! | [`Property::RealTime`] | the zxid of a write is higher than every zxid in replies that arrived before the write was sent | `order` |
//! | [`Property::SessionOrder`] | the zxids in a session's replies never decrease; its writes are executed in the order sent | `order` |
//! | [`Property::State`] | all replies about a node fit one sequence: its creation, updates that each add 1 to its version, its deletion; a read shows the state at its zxid | `keys` |
//! | [`Property::Lists`] | child lists match the existing nodes; a sequential node created later gets a higher sequence number | `folders` |
//! | [`Property::Acls`] | each version of an ACL has the contents that a request set | `acls` |
//! | [`Property::Ephemerals`] | an ephemeral node exists exactly as long as its session | `keys`, `folders` |
//! | [`Property::Skipped`] | when a connection breaks, the server does not skip one of its requests and execute a later one | `skipped` |
//! | [`Property::Watches`] | each change to a watched node is reported once, before any reply that shows the change | `watches` |
//! | [`Property::Locks`] | the lock has at most one holder at each zxid; holders write in the order of their sequence numbers | `locks` |
//! | freshness | a read after a `sync` shows every write that was answered before the `sync` was sent | `sync` |
//!
//! Stale reads are not violations but are counted separately, because Java 3.8.0 is known to allow them.
//! [`stale_reads`] is a check of its own, for servers that promise fresh reads without a `sync`.

mod acls;
mod folders;
mod keys;
mod linearizable;
mod locks;
mod order;
mod skipped;
mod sync;
#[cfg(test)]
mod tests;
mod watches;

use std::collections::BTreeMap;
use std::fmt;

pub use self::linearizable::stale_reads;
use crate::client::Stat;
use crate::history::{Answer, Outcome, Record, Request};

/// A guarantee that a history can violate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Property {
    /// Each write has a unique zxid.
    Zxids,
    /// If any client has seen a zxid, every write sent afterwards gets a higher zxid.
    RealTime,
    /// Within a session, the zxids in replies never decrease, and writes are executed in the order sent.
    SessionOrder,
    /// Each reply about a node is consistent with the node's state at the reply's zxid.
    State,
    /// Each child list contains exactly the children that existed at the reply's zxid.
    Lists,
    /// No ACL change is lost.
    Acls,
    /// Ephemeral nodes exist exactly as long as their sessions.
    Ephemerals,
    /// If a write was executed, all earlier requests on the same connection were processed too, even if the connection
    /// broke.
    Skipped,
    /// Watches report each change once, before any reply that reflects the change.
    Watches,
    /// The lock has at most one holder at a time.
    Locks,
    /// At the end of the test run, all servers have the same tree.
    Trees,
    /// Every reply can be decoded and matches the oldest outstanding request.
    Answers,
    /// No server exits unexpectedly, and every stopped server can start again.
    Servers,
}

/// A violation found by the checker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The violated property.
    pub property: Property,
    /// Description of the violation, including the requests and replies that prove it.
    pub text: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.property, self.text)
    }
}

/// The result of checking a history.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// All violations.
    pub violations: Vec<Violation>,
    /// Descriptions of stale reads, which returned outdated state despite a preceding `sync`.
    pub stale: Vec<String>,
    /// Number of reads that followed a `sync`.
    pub syncs: u64,
    /// Number of requests.
    pub requests: u64,
    /// Number of writes that got a successful reply.
    pub writes: u64,
    /// Number of requests whose outcome is unknown.
    pub unknown: u64,
    /// Number of unanswered writes that are known to have been executed, because a later read returned their data.
    pub resolved: u64,
    /// Number of sessions.
    pub sessions: u64,
    /// Number of lock acquisitions.
    pub holds: u64,
    /// Number of watch events.
    pub events: u64,
}

/// The requests and replies recorded by all clients, and the facts that the checks derive from them.
struct History<'a> {
    records: &'a [Record],
    /// Whether a Java server has taken part, whose known faults are no violations.
    has_java: bool,
    /// Zxids of writes that got no reply but are known to have been executed, keyed by the write's index in the
    /// history.
    resolved: BTreeMap<usize, i64>,
    /// For each write that got no reply, the node's resulting Stat, if a later read revealed it. Keyed by the write's
    /// index in the history and its position within a multi.
    resolved_stats: BTreeMap<(usize, usize), Stat>,
    /// Zxid at which each session was closed, keyed by session id.
    closed: BTreeMap<i64, i64>,
    /// Sessions by id.
    sessions: BTreeMap<i64, Session>,
    violations: Vec<Violation>,
}

/// Facts about a session's lifetime.
#[derive(Clone, Copy, Debug, Default)]
struct Session {
    /// Highest zxid that this session has received in a reply. The session still existed at that zxid.
    alive_until: i64,
    /// Earliest time at which the session may have expired.
    lives_until_ns: u64,
    /// Send time of an unanswered request to close the session.
    closing_ns: Option<u64>,
    /// Earliest zxid at which a client found one of the session's ephemeral nodes missing, with no delete request to
    /// explain it. The session must have ended by then.
    gone_at: Option<i64>,
    /// Highest zxid at which one of the session's nodes is known to have existed.
    shown_at: i64,
}

impl History<'_> {
    fn session(&self, id: i64) -> Session {
        self.sessions.get(&id).copied().unwrap_or_default()
    }

    fn violation(&mut self, property: Property, text: String) {
        self.violations.push(Violation { property, text });
    }

    /// Returns the zxid of a request known to have been executed, or `None` for any other request. For a read, this is
    /// the zxid of the state that was read.
    fn zxid_of(&self, index: usize) -> Option<i64> {
        match &self.records[index].outcome {
            Outcome::Done { zxid, .. } => Some(*zxid),
            Outcome::Unknown => self.resolved.get(&index).copied(),
            Outcome::Refused { .. } | Outcome::Rejected { .. } => None,
        }
    }
}

/// Checks all clients' requests and replies against ZooKeeper's guarantees. Each client's records must be in send
/// order.
pub fn check(records: &[Record]) -> Report {
    check_beside(records, false)
}

/// Like [`check`], for a run in which a Java server may have taken part.
pub fn check_beside(records: &[Record], has_java: bool) -> Report {
    let mut history = History {
        records,
        has_java,
        resolved: BTreeMap::new(),
        resolved_stats: BTreeMap::new(),
        closed: BTreeMap::new(),
        sessions: BTreeMap::new(),
        violations: Vec::new(),
    };
    for record in records {
        let session = history.sessions.entry(record.session).or_default();
        let is_close = record.request == Request::Close;
        match record.outcome.zxid() {
            Some(zxid) if is_close && record.outcome.is_done() => {
                history.closed.insert(record.session, zxid);
            }
            Some(zxid) => {
                session.alive_until = session.alive_until.max(zxid);
                if record.lives_ms > 0 {
                    let until_ns = record.sent_ns + record.lives_ms * 1_000_000;
                    session.lives_until_ns = session.lives_until_ns.max(until_ns);
                }
            }
            None if is_close && record.outcome == Outcome::Unknown => session.closing_ns = Some(record.sent_ns),
            None => {}
        }
    }
    let paths = folders::paths(&mut history);
    keys::resolve(&mut history, &paths);
    order::check(&mut history);
    let mut lives = keys::Lives::collect(&mut history, &paths);
    folders::check(&mut history, &paths, &mut lives);
    lives.check(&mut history);
    acls::check(&mut history);
    skipped::check(&mut history);
    let events = watches::check(&mut history);
    let holds = locks::check(&mut history);
    let (syncs, stale) = sync::check(records);
    let count = |wanted: &dyn Fn(&Record) -> bool| records.iter().filter(|record| wanted(record)).count() as u64;
    let mut sessions: Vec<i64> = records.iter().map(|record| record.session).collect();
    sessions.sort_unstable();
    sessions.dedup();
    Report {
        stale,
        syncs,
        requests: records.len() as u64,
        writes: count(&|record| record.request.is_write() && record.outcome.is_done()),
        unknown: count(&|record| record.outcome == Outcome::Unknown),
        resolved: history.resolved.len() as u64,
        sessions: sessions.len() as u64,
        holds,
        events,
        violations: history.violations,
    }
}

/// Formats a record as a single line.
fn describe(record: &Record) -> String {
    format!(
        "[{:.6}..{:.6} client {} session {:#x} server {}] {:?} -> {}",
        seconds(record.sent_ns),
        seconds(record.returned_ns),
        record.client,
        record.session,
        record.server,
        record.request,
        describe_outcome(&record.outcome)
    )
}

fn describe_outcome(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Done { zxid, answer } => format!("zxid {zxid:#x} {}", describe_answer(answer)),
        Outcome::Refused { zxid, code, .. } => format!("zxid {zxid:#x} refused with {code}"),
        Outcome::Rejected { code } => format!("rejected with {code}"),
        Outcome::Unknown => "unknown".to_owned(),
    }
}

fn describe_answer(answer: &Answer) -> String {
    match answer {
        Answer::Nothing => String::new(),
        Answer::Created { path, .. } => path.clone(),
        Answer::Stat(stat) => format!("version {} czxid {:#x}", stat.version, stat.czxid),
        Answer::Data { value, stat } => format!(
            "{value:?} version {} czxid {:#x} mzxid {:#x}",
            stat.version, stat.czxid, stat.mzxid
        ),
        Answer::Children { names, .. } => format!("{names:?}"),
        Answer::Acl { user, stat } => format!("{user:?} aversion {}", stat.aversion),
        Answer::Multi(parts) => {
            let parts: Vec<String> = parts.iter().map(describe_answer).collect();
            format!("[{}]", parts.join("; "))
        }
    }
}

#[expect(
    clippy::cast_precision_loss,
    reason = "a run is shorter than 2^53 ns by a factor of thousands"
)]
fn seconds(ns: u64) -> f64 {
    ns as f64 / 1e9
}
