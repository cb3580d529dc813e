//! Runs the tree side by side with a simple reference implementation, called the twin, and checks that they agree.

use std::collections::{BTreeSet, VecDeque};

use zebu_proto::client::Request;
use zebu_proto::txn::{Txn, TxnRecord};
use zebu_proto::{Id, SessionId, WallMillis, Xid, Zxid};
use zebu_tree::{Change, Changes, Outcome, Packing, Pending, RequestContext, Rights, Settings, Tree};

use crate::dump::Dump;
use crate::random::{self, QuotaNodes, Random, each_seed};
use crate::state::Event;
use crate::twin::Twin;

/// Events in arrival order.
#[derive(Default)]
struct Events(Vec<Event>);

impl Changes for Events {
    fn change(&mut self, change: Change, path: &str, acl: &Rights, parent_acl: Option<&Rights>) {
        let parent_acl = parent_acl.map(|acl| acl.list().to_vec());
        self.0.push((change, path.into(), acl.list().to_vec(), parent_acl));
    }
}

/// A leader's tree and the reference implementation (`Twin`) that it is compared with.
pub(crate) struct Pair {
    pub(crate) tree: Tree,
    pending: Pending,
    pub(crate) twin: Twin,
    /// Transactions that are prepared but not yet applied, with the tree digests that the reference implementation
    /// expects.
    in_flight: VecDeque<(TxnRecord, u64)>,
    pub(crate) zxid: Zxid,
    time: WallMillis,
    /// The id of each session, and whether the server still accepts requests from that session.
    sessions: Vec<(SessionId, bool)>,
    quotas: QuotaNodes,
    /// Whether half of the requests have ClickHouse Keeper's writes.
    has_keeper: bool,
}

impl Pair {
    pub(crate) fn new(settings: Settings, quotas: QuotaNodes) -> Self {
        let tree = Tree::new(settings.clone());
        let mut pair = Self {
            pending: Pending::new(&tree),
            tree,
            twin: Twin::new(settings),
            in_flight: VecDeque::new(),
            zxid: Zxid(0x1_0000_0000),
            time: WallMillis(1_000_000),
            sessions: Vec::new(),
            quotas,
            has_keeper: false,
        };
        if quotas == QuotaNodes::Fixed {
            for request in ["/a", "/b"].map(random::quota).as_flattened() {
                pair.zxid = pair.zxid.next();
                let context = pair.context(SessionId(1), true, &[]);
                let record = pair.pending.prepare(&pair.tree, &context, request);
                let txn = pair.twin.prepare(&context, request);
                pair.queue(record, &txn);
            }
        }
        pair
    }

    /// Takes one random step: prepares a transaction, or applies some of the prepared ones. Returns the applied
    /// transactions.
    pub(crate) fn step(&mut self, random: &mut Random) -> Vec<TxnRecord> {
        if self.in_flight.len() < 12 && !random.one_in(4) {
            self.prepare(random);
            return Vec::new();
        }
        let count = random.below(self.in_flight.len() + 1);
        if count == 0 {
            Packing::default().step(&mut self.tree);
        }
        (0..count).filter_map(|_| self.apply_next()).collect()
    }

    fn prepare(&mut self, random: &mut Random) {
        self.zxid = self.zxid.next();
        self.time.0 += random.below(4) as i64;
        let ids = random::ids(random);
        if self.sessions.len() < 2 || random.one_in(30) {
            self.open_session(&ids);
            return;
        }
        let (session, session_is_live) = random.pick(&self.sessions);
        let context = self.context(session, session_is_live, &ids);
        if random.one_in(12) {
            let path = match self.tree.expired_containers(self.time.0, 10) {
                expired if !expired.is_empty() && random.one_in(2) => random.pick(&expired),
                _ => random::path(random, self.quotas),
            };
            let record = self.pending.delete_container(&self.tree, &context, &path);
            let txn = self.twin.delete_container(&context, &path);
            self.queue(record, &txn);
            return;
        }
        let request = match self.has_keeper && random.one_in(2) {
            true => random::keeper_request(random, self.quotas),
            false => random::request(random, self.quotas),
        };
        if request == Request::CloseSession {
            if !session_is_live {
                return;
            }
            self.sessions.retain(|(other, _)| *other != session || random.one_in(2));
            for entry in &mut self.sessions {
                entry.1 &= entry.0 != session;
            }
        }
        let record = self.pending.prepare(&self.tree, &context, &request);
        if random.one_in(20) {
            // Discard the transaction and refuse the request, as a server does if a transaction is too large.
            let refusal = self
                .pending
                .refuse_last(&context, zebu_proto::ErrorCode::MarshallingError);
            let err = zebu_proto::ErrorCode::MarshallingError.code();
            if request != Request::CloseSession {
                self.queue(refusal, &Txn::Error { err });
                return;
            }
            let again = self.pending.prepare(&self.tree, &context, &request);
            assert_eq!(again, record);
        }
        let txn = self.twin.prepare(&context, &request);
        self.queue(record, &txn);
    }

    fn open_session(&mut self, ids: &[Id]) {
        let session = SessionId(0x1000 + (self.zxid.0 & 0xffff));
        self.sessions.push((session, true));
        let context = self.context(session, true, ids);
        let record = self.pending.create_session(self.tree.settings(), &context, 4000);
        let txn = self.twin.create_session(&context, 4000);
        self.queue(record, &txn);
    }

    fn context<'a>(&self, session: SessionId, session_is_live: bool, ids: &'a [Id]) -> RequestContext<'a> {
        RequestContext {
            session,
            cxid: Xid(7),
            zxid: self.zxid,
            time: self.time,
            ids,
            session_is_live,
        }
    }

    fn queue(&mut self, record: TxnRecord, expected: &Txn) {
        assert_eq!(&sorted(record.txn.clone()), expected, "at {}", self.zxid);
        if let Some(digest) = record.digest {
            assert_eq!(digest.tree, self.twin.decided.digest(), "{record:?}");
        } else {
            assert!(!self.tree.settings().digest || matches!(record.txn, Txn::Error { .. }));
        }
        self.in_flight.push_back((record, self.twin.decided.digest()));
    }

    pub(crate) fn apply_next(&mut self) -> Option<TxnRecord> {
        let (record, digest) = self.in_flight.pop_front()?;
        let mut events = Events::default();
        // The leader's way uses what it found out about each element, which must stay in step with the elements.
        let outcome = match self.has_keeper && record.header.zxid.0 % 2 == 0 {
            true => self.pending.apply(&mut self.tree, &record, &mut events),
            false => self.tree.apply(&record, &mut events),
        };
        self.pending.applied(record.header.zxid);
        let expected: (Outcome, Vec<Event>) = self.twin.applied.apply(&record);
        assert_eq!(outcome, expected.0, "{record:?}");
        if matches!(record.txn, Txn::CloseSession { .. }) {
            // A session's ephemeral nodes are deleted in no particular order, so sort the events before comparing them.
            let key = |event: &Event| event.1.clone();
            events.0.sort_by_key(key);
            let mut expected = expected.1;
            expected.sort_by_key(key);
            assert_eq!(events.0, expected, "{record:?}");
        } else {
            assert_eq!(events.0, expected.1, "{record:?}");
        }
        assert_eq!(self.tree.digest(), digest, "{record:?}");
        Some(record)
    }

    pub(crate) fn compare(&self) {
        let (ours, twins) = (Dump::of(&self.tree), self.twin.applied.dump());
        for (path, node) in &twins.nodes {
            assert_eq!(ours.nodes.get(path), Some(node), "{path} at {}", self.zxid);
        }
        assert_eq!(ours, twins, "at {}", self.zxid);
        let expired: BTreeSet<String> = self.tree.expired_containers(self.time.0, 10).into_iter().collect();
        assert_eq!(expired, self.twin.applied.expired(self.time.0, 10));
    }
}

fn sorted(txn: Txn) -> Txn {
    match txn {
        Txn::CloseSession { paths: Some(mut paths) } => {
            paths.sort();
            Txn::CloseSession { paths: Some(paths) }
        }
        other => other,
    }
}

#[test]
fn tree_behaves_like_its_twin() {
    each_seed(80, |random| {
        let mut pair = Pair::new(random::settings(random), QuotaNodes::Free);
        for _ in 0..300 {
            pair.step(random);
            if random.one_in(10) {
                pair.compare();
            }
        }
        while pair.apply_next().is_some() {
            pair.compare();
        }
    });
}

#[test]
fn keepers_writes_behave_like_the_twins() {
    let subtrees = std::sync::atomic::AtomicUsize::new(0);
    each_seed(80, |random| {
        let mut pair = Pair::new(random::settings(random), QuotaNodes::Free);
        pair.has_keeper = true;
        for _ in 0..500 {
            for record in pair.step(random) {
                let Txn::Multi(elements) = record.txn else { continue };
                let deletes = elements.iter().filter(|txn| matches!(txn, Txn::Delete { .. }));
                subtrees.fetch_add((deletes.count() > 3).into(), std::sync::atomic::Ordering::Relaxed);
            }
            if random.one_in(10) {
                pair.compare();
            }
        }
        while pair.apply_next().is_some() {}
        pair.compare();
    });
    assert!(subtrees.into_inner() > 0 || !zebu_seeds::is_long_form());
}
