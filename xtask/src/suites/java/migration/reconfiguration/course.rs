//! Changes an ensemble's membership step by step, running checks after each change.

use std::net::SocketAddr;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Error, Result, bail, ensure};

use super::list::{self, Entries, Entry, List};
use super::{Case, FOUNDERS, MEMBERS};
use crate::harness::context::Context;
use crate::harness::dump::{self, Loader};
use crate::suites::java::migration::agreement::{self, Digests};
use crate::suites::java::migration::figures::Span;
use crate::suites::java::migration::logs;
use zebu_testkit::client::{Answer, Op, Session, code};
use zebu_testkit::ensemble::{Ensemble, Member, Role};
use zebu_testkit::history::Record;
use zebu_testkit::load::client::Habits;
use zebu_testkit::load::{Load, Progress};
use zebu_testkit::random::Random;
use zebu_testkit::server::Product;
use zebu_testkit::superuser;

/// Time limit for servers to start serving clients. JVMs start slowly when several of them share two cores.
const SERVES_WITHIN: Duration = Duration::from_secs(90);
/// How long to keep retrying a change that is rejected because the joining servers have not synchronized yet.
const CHANGES_WITHIN: Duration = Duration::from_secs(60);
/// Time limit for all members to store and serve the new server list once a reconfiguration has been acknowledged.
const AGREED_WITHIN: Duration = Duration::from_secs(60);
/// After a lost reply, how long to wait for the change to take effect before resending the request.
const SEEN_WITHIN: Duration = Duration::from_secs(15);
/// Maximum delay between requesting a change and killing a member, in milliseconds.
const KILLED_WITHIN_MS: u64 = 60;
/// Errors logged by a removed server that is restarted: first zebu's, then Java's. Tests with crashes tolerate them.
const REFUSALS: [&str; 2] = [
    "it has left the ensemble or has not joined it yet",
    "not in the peer list",
];
/// How long a client waits for the reply to a reconfiguration request.
const PATIENCE: Duration = Duration::from_secs(10);
const STOP_WITHIN: Duration = Duration::from_secs(20);
const SESSION_MS: i32 = 10_000;
const POLL: Duration = Duration::from_millis(20);
/// Number of requests that clients must complete before the next membership change.
const REQUESTS: u64 = 300;
/// Eight clients: six keep their sessions, and two open and close sessions repeatedly. Two of the six connect only to
/// servers in the current server list, and leave their sessions open at the end.
const CLIENTS: [Habits; STEADY + 2] = [FOLLOWS, FOLLOWS, KEEPS, KEEPS, KEEPS, KEEPS, ENDS, ENDS];
const STEADY: usize = 6;
const OPEN: usize = 2;
const KEEPS: Habits = Habits::STEADY;
const FOLLOWS: Habits = Habits {
    follows: true,
    ..Habits::STEADY
};
const ENDS: Habits = Habits {
    think: Duration::from_millis(25),
    ..Habits::RESTLESS
};
/// Maximum number of errors to report per log.
const SHOWN: usize = 6;

/// An ensemble whose membership is changed step by step.
pub(super) struct Course<'a> {
    context: &'a Context,
    name: String,
    crashes: bool,
    random: Random,
    /// The ensemble's current servers, plus those about to join.
    ensemble: Ensemble,
    /// Members that have not been started yet, ordered by id.
    waiting: Vec<Member>,
    /// Members that have left the ensemble and are stopped.
    left: Vec<Member>,
    digests: Digests,
    /// The current server list.
    list: Option<List>,
    faults: Vec<String>,
    steps: Vec<(String, Span)>,
}

impl<'a> Course<'a> {
    /// Sets up the test for an ensemble that has not been started yet. Only the initial members stay in `ensemble`; the
    /// others are set aside until they are due to join.
    pub(super) fn new(context: &'a Context, case: &Case, mut ensemble: Ensemble, seed: u64) -> Self {
        let later: Vec<u8> = ensemble.members()[FOUNDERS..].iter().map(Member::sid).collect();
        let waiting = later.into_iter().filter_map(|sid| ensemble.take(sid)).collect();
        Self {
            context,
            name: case.name(),
            crashes: case.crashes,
            random: Random::new(seed).fork(7),
            ensemble,
            waiting,
            left: Vec::new(),
            digests: Digests::default(),
            list: None,
            faults: Vec::new(),
            steps: Vec::new(),
        }
    }

    /// Adds the last log lines of every current and former member to an error.
    pub(super) fn explain(&mut self, error: Error) -> Error {
        self.left.drain(..).for_each(|member| self.ensemble.put(member));
        self.ensemble.explain(error)
    }

    /// Makes all planned membership changes while the ensemble is under load. Returns the faults found in the members'
    /// data and logs and in the clients' histories.
    ///
    /// # Errors
    /// When the ensemble does not start serving clients, a change is not carried out, or clients make no progress.
    pub(super) fn run(
        &mut self,
        loader: &Loader,
        properties: &[(String, String)],
        seed: u64,
        dir: &Path,
    ) -> Result<Vec<String>> {
        let mut servers = self.ensemble.servers();
        servers.extend(self.waiting.iter().map(|member| (member.sid(), member.client())));
        self.ensemble.start_led_by(FOUNDERS - 1, SERVES_WITHIN)?;
        let mut load = Load::new(&servers, &CLIENTS, Random::new(seed))?;
        load.during(|progress| self.go(progress))?;
        self.show(load.records());
        let mut faults = std::mem::take(&mut self.faults);
        let found = agreement::conclude(
            self.context,
            loader,
            &mut self.ensemble,
            properties,
            &mut load,
            OPEN,
            dir,
        )?;
        faults.extend(found);
        for member in &self.left {
            let errors = logs::errors(member).into_iter();
            let is_refusal = |error: &String| REFUSALS.iter().any(|refusal| error.contains(refusal));
            faults.extend(errors.filter(|error| !(self.crashes && is_refusal(error))).take(SHOWN));
        }
        Ok(faults)
    }

    fn go(&mut self, progress: &Progress<'_>) -> Result<()> {
        self.settle(progress)?;
        let entries = self.entries(|_| false);
        self.agree(&entries, AGREED_WITHIN)?;
        // Two servers join, bringing the total to five.
        let joining = self.call_in(2, progress)?;
        self.step(progress, "two join", |course| {
            let lines: Vec<String> = joining.iter().map(|sid| course.line(*sid, false)).collect();
            let entries = course.entries(|_| false);
            course.change(&join(&lines.join(",")), &entries, &mut [])
        })?;
        // A follower becomes an observer and then a voter again.
        let leader = self.leader()?;
        let other = self.other_than(leader);
        for is_observer in [true, false] {
            let what = if is_observer { "an observer" } else { "a voter" };
            self.step(progress, &format!("server {other} becomes {what}"), |course| {
                let entries = course.entries(|sid| is_observer && sid == other);
                let line = course.line(other, is_observer);
                course.change(&join(&line), &entries, &mut [])?;
                course.await_vote(other, !is_observer)
            })?;
        }
        // The leader and another server leave. Three members remain.
        let leader = self.leader()?;
        let leaving = vec![leader, self.other_than(leader)];
        self.step(progress, "the leader and another one leave", |course| {
            let leavers = course.take(&leaving);
            let ids: Vec<String> = leaving.iter().map(u8::to_string).collect();
            course.leave(leavers, progress, &leave(&ids.join(",")))
        })?;
        // New servers replace all current ones.
        let leaving: Vec<u8> = self.ensemble.members().iter().map(Member::sid).collect();
        let joining = self.call_in(MEMBERS - FOUNDERS - 2, progress)?;
        self.step(progress, "all give way to others", |course| {
            let leavers = course.take(&leaving);
            let lines: Vec<String> = joining.iter().map(|sid| course.line(*sid, false)).collect();
            course.leave(leavers, progress, &replace(&lines.join(",")))
        })
    }

    /// Returns the id of a random member other than the given one.
    fn other_than(&mut self, not: u8) -> u8 {
        let members = self.ensemble.members().iter().map(Member::sid);
        let others: Vec<u8> = members.filter(|sid| *sid != not).collect();
        *self.random.pick(&others)
    }

    /// Starts the next `count` members that are due to join, and waits until they serve clients. They cannot vote until
    /// a reconfiguration adds them to the server list.
    fn call_in(&mut self, count: usize, progress: &Progress<'_>) -> Result<Vec<u8>> {
        let called: Vec<Member> = self.waiting.drain(..count).collect();
        let sids = called.iter().map(Member::sid).collect();
        for mut member in called {
            member.start()?;
            self.ensemble.put(member);
        }
        self.settle(progress)?;
        Ok(sids)
    }

    fn take(&mut self, sids: &[u8]) -> Vec<Member> {
        sids.iter().filter_map(|sid| self.ensemble.take(*sid)).collect()
    }

    /// Makes one change to the ensemble, and records its effect on clients.
    fn step(
        &mut self,
        progress: &Progress<'_>,
        what: &str,
        change: impl FnOnce(&mut Self) -> Result<()>,
    ) -> Result<()> {
        self.context.say(&format!("{}: {what}", self.name));
        let found = self.digests.unchanged(&self.ensemble);
        self.faults.extend(found);
        let begin_ns = progress.now_ns();
        change(self).with_context(|| what.to_owned())?;
        let version = self.list.as_ref().context("no list was agreed on")?.version;
        progress.informed(version)?;
        self.settle(progress).with_context(|| what.to_owned())?;
        let end_ns = progress.now_ns();
        self.steps.push((what.to_owned(), Span { begin_ns, end_ns }));
        Ok(())
    }

    /// Waits until all members are serving and synchronized with the leader, and clients have completed more requests.
    fn settle(&mut self, progress: &Progress<'_>) -> Result<()> {
        let leader = self.ensemble.wait_until_all_serve(SERVES_WITHIN)?;
        let names = ["zk_synced_followers", "zk_synced_observers"];
        agreement::await_learners(&self.ensemble, leader, &names, self.ensemble.members().len() - 1)?;
        let found = self.digests.settled(&self.ensemble, leader);
        self.faults.extend(found);
        progress.more(REQUESTS)
    }

    /// Waits until all members serve clients. Returns the leader's id.
    fn leader(&mut self) -> Result<u8> {
        let leader = self.ensemble.wait_until_all_serve(SERVES_WITHIN)?;
        Ok(self.ensemble.members()[leader].sid())
    }

    fn member(&self, sid: u8) -> Result<&Member> {
        let index = self.ensemble.position(sid);
        let index = index.with_context(|| format!("server {sid} is not there"))?;
        Ok(&self.ensemble.members()[index])
    }

    fn line(&self, sid: u8, is_observer: bool) -> String {
        self.member(sid)
            .map(|member| member.line(is_observer))
            .unwrap_or_default()
    }

    /// Returns a server list containing every current member.
    fn entries(&self, is_observer: impl Fn(u8) -> bool) -> Entries {
        let members = self.ensemble.members().iter();
        members
            .map(|member| (member.sid(), Entry::of(member, is_observer(member.sid()))))
            .collect()
    }

    /// Changes the server list through a client connected to a random member. If the change removes servers, the client
    /// connects to one of those servers.
    fn change(&mut self, op: &Op, expected: &Entries, leavers: &mut [Member]) -> Result<()> {
        let deadline = Instant::now() + CHANGES_WITHIN;
        let mut crashes = self.crashes;
        loop {
            let members = if leavers.is_empty() {
                self.ensemble.members()
            } else {
                &*leavers
            };
            let address = self.random.pick(members).client();
            let answered = if std::mem::take(&mut crashes) {
                self.ask_and_kill(address, op, leavers)?
            } else {
                ask(address, op)
            };
            match answered {
                Ok((code::OK, answer)) => {
                    let Answer::Data(Some(data), stat) = answer else {
                        bail!("a change is answered without the list");
                    };
                    let list = List::parse(&String::from_utf8(data)?)?;
                    ensure!(
                        list.entries == *expected && stat.mzxid == list.version,
                        "the answer to a change is {list:?} {stat:?}"
                    );
                    return self.agree(expected, AGREED_WITHIN);
                }
                Ok((err @ (code::NEW_CONFIG_NO_QUORUM | code::RECONFIG_IN_PROGRESS), _)) => {
                    ensure!(Instant::now() < deadline, "a change is refused with {err}");
                    thread::sleep(POLL);
                }
                Ok((err, _)) => bail!("a change is refused with {err}"),
                // The server may exit before it replies. In that case, check the other members to see whether the
                // change took effect.
                Err(error) => {
                    self.context
                        .say(&format!("{}: no answer to a change: {error:#}", self.name));
                    match self.agree(expected, SEEN_WITHIN) {
                        Ok(()) => return Ok(()),
                        Err(error) => ensure!(Instant::now() < deadline, error),
                    }
                }
            }
        }
    }

    /// Sends a reconfiguration request with [`ask`]. Shortly afterwards, kills and restarts a random server.
    fn ask_and_kill(&mut self, address: SocketAddr, op: &Op, leavers: &mut [Member]) -> Result<Result<(i32, Answer)>> {
        let leader = self.leader_of_all(leavers);
        let count = self.ensemble.members().len();
        let index = match leader {
            Some(leader) if self.random.once_in(3) => leader,
            _ => usize::try_from(self.random.below((count + leavers.len()) as u64))?,
        };
        let after = Duration::from_millis(self.random.below(KILLED_WITHIN_MS));
        let victim = match index.checked_sub(count) {
            None => self.ensemble.member(index),
            Some(index) => &mut leavers[index],
        };
        let role = if leader == Some(index) { ", which leads" } else { "" };
        self.context
            .say(&format!("{}: kill {}{role}, after {after:?}", self.name, victim.name()));
        let (answered, killed) = thread::scope(|scope| {
            let asking = scope.spawn(|| ask(address, op));
            thread::sleep(after);
            let killed = victim.kill();
            let answered = asking.join().unwrap_or_else(|_| bail!("a client's thread panicked"));
            (answered, killed)
        });
        killed?;
        if victim.program() != Product::Zebu {
            dump::remove_empty_logs(&victim.data())?;
        }
        victim.start()?;
        Ok(answered)
    }

    /// Returns the leader's index among the current members and the departing servers (`leavers`), in that order.
    fn leader_of_all(&self, leavers: &[Member]) -> Option<usize> {
        let all = self.ensemble.members().iter().chain(leavers);
        all.map(Member::role).position(|role| role == Role::Leader)
    }

    /// Waits until all members agree on a new server list that contains the `expected` servers. Checks both the copy on
    /// each member's disk and the copy that clients read.
    fn agree(&mut self, expected: &Entries, within: Duration) -> Result<()> {
        self.list = Some(
            self.ensemble
                .until("all agree on the list", within, || self.agreed(expected))?,
        );
        Ok(())
    }

    fn agreed(&self, expected: &Entries) -> Result<List> {
        let mut first: Option<(String, Vec<u8>)> = None;
        for member in self.ensemble.members() {
            let text = list::served_by(member).with_context(|| member.name())?;
            let kept = list::kept_by(member, &text).with_context(|| member.name())?;
            let found = (text, kept);
            let first = first.get_or_insert_with(|| found.clone());
            ensure!(
                *first == found,
                "{} has another list than the first: {found:?} and {first:?}",
                member.name()
            );
        }
        let (text, _) = first.context("an ensemble without members")?;
        let list = List::parse(&text)?;
        ensure!(list.entries == *expected, "the list is {list:?}");
        let last = self.list.as_ref().map_or(0, |list| list.version);
        ensure!(list.version > last, "the list is {:#x} as before", list.version);
        Ok(list)
    }

    /// Removes the given servers from the ensemble by sending a reconfiguration request to one of them. Lets the
    /// clients complete some more requests before stopping the removed servers.
    fn leave(&mut self, mut leavers: Vec<Member>, progress: &Progress<'_>, op: &Op) -> Result<()> {
        let entries = self.entries(|_| false);
        let changed = self.change(op, &entries, &mut leavers);
        let outcome = changed.and_then(|()| {
            self.ensemble.wait_until_all_serve(SERVES_WITHIN)?;
            let version = self.list.as_ref().context("no list was agreed on")?.version;
            progress.informed(version)?;
            progress.more(REQUESTS)?;
            for member in &mut leavers {
                // In tests with crashes, a removed member may already be down. If it was killed after storing the new
                // server list, it refused to restart because it is no longer in the list.
                if self.crashes && !member.poll_running()? {
                    continue;
                }
                let status = member.stop(STOP_WITHIN)?;
                ensure!(
                    member.program() != Product::Zebu || status.is_some_and(|status| status.success()),
                    "{} ended with {status:?}",
                    member.name()
                );
            }
            Ok(())
        });
        self.left.extend(leavers);
        outcome
    }

    fn await_vote(&self, sid: u8, has_vote: bool) -> Result<()> {
        self.ensemble
            .until(&format!("server {sid} has its new role"), SERVES_WITHIN, || {
                let found = self.member(sid)?.role();
                ensure!(
                    found.serves() && has_vote == (found != Role::Observer),
                    "it is {found:?}"
                );
                Ok(())
            })
    }

    /// Reports the effect of each change on clients.
    fn show(&self, records: &[Record]) {
        let mut text = format!(
            "| {} | No write by anyone ms | No answer to one client ms | Reconnects of one client, of all {STEADY} |\n\
             |---|---|---|---|\n",
            self.name
        );
        for (what, span) in &self.steps {
            text.push_str(&format!("| {what} | {} |\n", span.effect(records, STEADY).cells()));
        }
        self.context.announce(&text);
    }
}

/// Sends a reconfiguration request as the administrator. Returns the error code and the reply.
fn ask(address: SocketAddr, op: &Op) -> Result<(i32, Answer)> {
    let mut session = Session::open_within(address, SESSION_MS, PATIENCE)?;
    session.must(&superuser::auth())?;
    let (reply, answer) = session.call(op)?;
    // Ignore errors, because closing fails only if the connection is already closed.
    let _ = session.close();
    Ok((reply.err, answer))
}

fn join(lines: &str) -> Op {
    Op::Reconfig {
        joining: Some(lines.to_owned()),
        leaving: None,
        members: None,
        version: -1,
    }
}

fn leave(ids: &str) -> Op {
    Op::Reconfig {
        joining: None,
        leaving: Some(ids.to_owned()),
        members: None,
        version: -1,
    }
}

fn replace(lines: &str) -> Op {
    Op::Reconfig {
        joining: None,
        leaving: None,
        members: Some(lines.to_owned()),
        version: -1,
    }
}
