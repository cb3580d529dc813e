//! Tracks the expected state of the member under test, and runs the member against a simulated leader or follower.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};

use super::follower::Follower;
use super::history::{History, epoch_of, zxid};
use super::leader::{Claim, Leader, Link, Way};
use zebu_testkit::process::four_letter_word;

/// Time limit for a member to apply a few transactions. This normally takes milliseconds; the limit allows for a loaded
/// machine.
const AGREE_WITHIN: Duration = Duration::from_secs(20);
/// How long a server may leave a commit unapplied before the test sends another commit to wake it up.
const WAKE_AFTER: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(2);

/// The epochs and transactions that the server under test has acknowledged. They must survive any crash.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Promise {
    /// The latest epoch that the member has accepted. The member must reject leaders of earlier epochs.
    pub(super) accepted: u32,
    /// The server's `currentEpoch`: the latest epoch in which it finished synchronizing with the leader.
    pub(super) current: u32,
    /// The member has acknowledged all transactions up to this zxid.
    pub(super) last: i64,
}

/// The test's record of the ensemble's history and of what the member under test has acknowledged.
#[derive(Clone, Debug, Default)]
pub(super) struct Knowledge {
    /// The committed transactions.
    pub(super) history: History,
    /// Uncommitted proposals that may still be at the end of the server's log. Each entry describes one possible log:
    /// the number of committed transactions, and the zxids of the uncommitted proposals that follow them.
    tails: Vec<(usize, Vec<i64>)>,
    /// Maps each epoch that had a leader to the zxid of the last transaction before that epoch.
    begins: BTreeMap<u32, i64>,
    pub(super) promise: Promise,
}

/// A position in a server's log, given as (number of committed transactions, number of uncommitted ones).
type Place = (usize, usize);

/// Settings for checking that a server's tree matches the leader's. The check reads the server's `mntr` counters for
/// znodes and for digest mismatches.
#[derive(Clone, Copy, Debug)]
pub(super) struct Counters {
    /// The client port.
    pub(super) client: SocketAddr,
    /// Number of spurious digest mismatches that the server counts each time it loads its data ([`super::alarm`]).
    pub(super) false_alarms: u64,
    /// Whether the server can get stuck on a commit until the next one arrives. In Java ZooKeeper 3.8.0, the commit
    /// thread can go to sleep just after a commit is queued (ZOOKEEPER-4537).
    pub(super) overlooks_commits: bool,
}

/// Describes what happens during one run of the server under test. The fields are in chronological order.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stretch {
    /// Number of transactions committed while the member was down. They are spread over two epochs.
    pub(super) missed: u32,
    /// How the leader synchronizes the server. `None` selects the method that a real leader would use.
    pub(super) way: Option<Way>,
    /// Number of transactions that are proposed and committed after the synchronization.
    pub(super) proposals: u32,
    /// Number of additional transactions that are proposed but never committed.
    pub(super) uncommitted: u32,
    /// Whether the member becomes the leader. If it does, the other fields have no effect.
    pub(super) leads: bool,
}

impl Stretch {
    /// A minimal run for checking a server's data: the server synchronizes, then receives two commits.
    pub(super) const PROBE: Self = Self {
        missed: 0,
        way: None,
        proposals: 2,
        uncommitted: 0,
        leads: false,
    };
}

impl Knowledge {
    fn newest_epoch(&self) -> u32 {
        self.begins.keys().next_back().copied().unwrap_or(0)
    }

    fn begin_epoch(&mut self, epoch: u32) {
        self.begins.insert(epoch, self.history.last());
    }

    /// Simulates `count` commits that the server misses while it is down. The commits are split between two new epochs.
    fn miss(&mut self, count: u32) {
        for part in [count.div_ceil(2), count / 2].into_iter().filter(|part| *part > 0) {
            let epoch = self.newest_epoch().max(self.promise.accepted) + 1;
            self.begin_epoch(epoch);
            for counter in 1..=part {
                self.history.push(zxid(epoch, counter));
            }
        }
    }

    fn place(&self, last: i64) -> Option<Place> {
        if let Some(position) = self.history.position(last) {
            return Some((position, 0));
        }
        self.tails.iter().find_map(|(common, tail)| {
            let index = tail.iter().position(|zxid| *zxid == last)?;
            Some((*common, index + 1))
        })
    }

    /// Checks that the epochs and last zxid that a server reports after a restart match what it acknowledged before.
    ///
    /// # Errors
    /// If the server has lost acknowledged data, or claims data that it lacks and so could wrongly win an election.
    fn judge(&self, claim: &Claim) -> Result<Place> {
        let Promise {
            accepted,
            current,
            last,
        } = self.promise;
        let claims = format!(
            "it claims accepted epoch {}, current epoch {}, last transaction {:#x}",
            claim.accepted, claim.current, claim.last
        );
        // A member that finds a gap in its files does not refuse to start, but gives up its history and its vote.
        ensure!(claim.last != -1, "refused its files: {claims}");
        let place = self
            .place(claim.last)
            .with_context(|| format!("{claims}: no history ends there"))?;
        ensure!(
            Some(place) >= self.place(last),
            "LOST: {claims}: it has acknowledged everything up to {last:#x}"
        );
        ensure!(
            claim.accepted >= accepted,
            "BROKEN PROMISE: {claims}: it has accepted epoch {accepted}"
        );
        ensure!(
            claim.current >= current,
            "LOST: {claims}: it has acknowledged the history of epoch {current}"
        );
        if claim.current > 0 {
            let begin = self.begins.get(&claim.current);
            let begin = begin.with_context(|| format!("FALSE CLAIM: {claims}: that epoch had no leader"))?;
            let needed = self.place(*begin);
            let has_foreign = place.1 > 0 && claim.current > epoch_of(claim.last);
            ensure!(
                Some(place) >= needed && !has_foreign,
                "FALSE CLAIM: {claims}: the history of epoch {} began with {begin:#x}; with this vote it can win an \
                 election over members that have more",
                claim.current
            );
        }
        if let Some(vote) = claim.vote {
            ensure!(
                vote.epoch == claim.current && vote.zxid == claim.last,
                "FALSE CLAIM: {claims}: its vote is {vote:x?}"
            );
        }
        Ok(place)
    }

    /// Selects the synchronization method that a real leader would use.
    fn way(&self, place: Place) -> Way {
        // A real leader sends a snapshot if the follower both has uncommitted transactions and lacks committed ones.
        if place.1 > 0 && !self.history.after(place.0).is_empty() {
            Way::Tree
        } else {
            Way::Txns
        }
    }

    /// Simulates the other voters and a follower, so that the newly started server becomes the leader and serves
    /// clients. Returns the simulated follower's port.
    pub(super) fn follow(
        &mut self,
        voters: &Leader,
        member: SocketAddr,
        counters: Counters,
        mut look: impl FnMut() -> Result<()>,
    ) -> Result<u16> {
        let mut follower = Follower::connect(member, &mut look)?;
        let vote = voters.vote().context("it leads without a vote for itself")?;
        let epoch = follower.accept_epoch(vote)?;
        self.judge(&Claim {
            vote: Some(vote),
            // Infer the leader's previous `acceptedEpoch`, which it does not report. The new epoch is the quorum's
            // highest `acceptedEpoch` plus 1. The simulated follower reported 0, so the highest value was the leader's
            // own.
            accepted: epoch - 1,
            current: vote.epoch,
            last: vote.zxid,
        })?;
        self.begin_epoch(epoch);
        follower.synchronize()?;
        self.promise.accepted = epoch;
        self.promise.current = epoch;
        self.agree(counters, None, &mut look)?;
        follower.port()
    }

    /// Simulates the leader for a newly started server, and checks that server's state. The `look` callback is polled
    /// while waiting, and must return an error if the server has exited.
    pub(super) fn lead(
        &mut self,
        leader: &Leader,
        servers: &str,
        stretch: Stretch,
        counters: Counters,
        mut look: impl FnMut() -> Result<()>,
    ) -> Result<()> {
        self.miss(stretch.missed);
        let newest = self.newest_epoch();
        let (claim, mut link) = leader.meet(servers.to_owned(), |accepted| accepted.max(newest) + 1, &mut look)?;
        let place = self.judge(&claim)?;
        self.begin_epoch(link.epoch());
        let way = stretch.way.unwrap_or_else(|| self.way(place));
        let takes_back = place.1 > 0;
        let served = link
            .synchronize(&self.history, way, place.0, takes_back)
            .and_then(|()| {
                self.tails.clear();
                (0..stretch.proposals).try_for_each(|_| link.commit_next(&mut self.history))
            });
        if let Err(error) = served {
            // zebu hangs up if the first digest differs, and returns without a history to get the tree.
            let asks_for_tree = leader.is_asked_for_tree(&mut look).unwrap_or(false);
            ensure!(!asks_for_tree, "OTHER TREE: the first digest is not that of the leader");
            return Err(error);
        }
        // Java reloads its snapshot after a truncation, so it reports any spurious digest mismatches twice.
        let loads = if takes_back && way == Way::Txns { 2 } else { 1 };
        let counters = Counters {
            false_alarms: counters.false_alarms * loads,
            ..counters
        };
        self.agree(counters, counters.overlooks_commits.then_some(&mut link), &mut look)?;
        self.promise = Promise {
            accepted: link.epoch(),
            current: link.epoch(),
            last: self.history.last(),
        };
        if stretch.uncommitted > 0 {
            let mut more = self.history.clone();
            let tail = (0..stretch.uncommitted).map(|_| link.propose(&mut more));
            let tail = tail.collect::<Result<Vec<i64>>>()?;
            self.promise.last = more.last();
            self.tails.push((self.history.len(), tail));
        }
        Ok(())
    }

    /// Waits until the server has applied all transactions, then checks that it reports no unexpected digest
    /// mismatches. A server whose tree differs from the leader's reports a mismatch for every transaction.
    ///
    /// Some Java servers apply a commit only when the next one arrives, so send extra commits on `waker` if it is set.
    fn agree(
        &mut self,
        counters: Counters,
        mut waker: Option<&mut Link>,
        look: &mut impl FnMut() -> Result<()>,
    ) -> Result<()> {
        let deadline = Instant::now() + AGREE_WITHIN;
        let mut wake_at = Instant::now() + WAKE_AFTER;
        loop {
            let expected = self.history.node_count().to_string();
            let answer = four_letter_word(counters.client, "mntr").unwrap_or_default();
            let value = |name: &str| {
                let line = answer.lines().find_map(|line| line.strip_prefix(name));
                line.map(|value| value.trim().to_owned())
            };
            let mismatches = value("zk_digest_mismatches_count\t");
            let is_fault = |count: &str| count.parse().map_or(true, |count: u64| count > counters.false_alarms);
            if mismatches.as_deref().is_some_and(is_fault) {
                bail!("OTHER TREE: {mismatches:?} digests are not those of the leader");
            }
            let nodes = value("zk_znode_count\t");
            if nodes.as_ref() == Some(&expected) && mismatches.is_some() {
                return Ok(());
            }
            look()?;
            ensure!(
                Instant::now() < deadline,
                "OTHER TREE: {nodes:?} nodes instead of {expected}, {mismatches:?} digests are not those of the leader"
            );
            if let Some(link) = waker.as_mut().filter(|_| Instant::now() >= wake_at) {
                link.commit_next(&mut self.history)?;
                wake_at = Instant::now() + WAKE_AFTER;
            }
            thread::sleep(POLL);
        }
    }

    /// Returns the zxid of the last transaction before an epoch, or 0 if there is none.
    pub(super) fn last_before(&self, epoch: u32) -> i64 {
        self.begins.get(&epoch).copied().unwrap_or(0)
    }

    /// Restores the list of uncommitted proposals from the earlier state `before`. These proposals are still in the
    /// server's log if it crashed before truncating them.
    pub(super) fn keep_tails_of(&mut self, before: &Self) {
        self.tails.extend(before.tails.iter().cloned());
    }

    /// Returns the last zxid that is both committed and acknowledged by the server. It must survive any crash.
    pub(super) fn last_in_common(&self) -> i64 {
        match self.place(self.promise.last) {
            Some((common, more)) if more > 0 => self.history.up_to(common).last(),
            _ => self.promise.last,
        }
    }
}
