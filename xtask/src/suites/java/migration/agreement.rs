//! Checks that all members of an idle ensemble have the same state.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};

use super::logs;
use crate::harness::context::Context;
use crate::harness::dump::Loader;
use crate::harness::log_file;
use zebu_testkit::client::{Op, Session};
use zebu_testkit::ensemble::{Ensemble, Member, Role};
use zebu_testkit::history;
use zebu_testkit::java::JavaVersion;
use zebu_testkit::load::Load;
use zebu_testkit::process;
use zebu_testkit::server::Product;
use zebu_testkit::tree;

/// Time limit for all members to apply the same transactions. A JVM on a loaded machine lags behind the others.
const SETTLED_WITHIN: Duration = Duration::from_secs(60);
const SESSION_MS: i32 = 10_000;
const STOP_WITHIN: Duration = Duration::from_secs(20);
/// Maximum number of problems of each kind to report.
const SHOWN: usize = 5;
/// Path of the config node. It is not compared, because each server fills it from its own configuration.
const OWN: &str = "/zookeeper/config";

/// Stops the test clients, and checks that every server's data, in memory and on disk, matches what the clients
/// recorded. Returns the problems found. `open` is the number of clients that stop without closing their sessions.
///
/// # Errors
/// When a member does not reply, or its data directory cannot be loaded.
pub(super) fn conclude(
    context: &Context,
    loader: &Loader,
    ensemble: &mut Ensemble,
    properties: &[(String, String)],
    load: &mut Load,
    open: usize,
    dir: &Path,
) -> Result<Vec<String>> {
    let finished = load.finish(&ensemble.servers(), open);
    history::write(dir, load.records())?;
    let report = load.judge(ensemble.has_run_java());
    let (sessions, left) = finished?;
    let violations = left.iter().chain(&report.violations).map(ToString::to_string);
    let mut faults: Vec<String> = violations.take(SHOWN).collect();
    faults.extend(tree::of_all(&ensemble.clients())?);
    context.say(&format!(
        "{} requests, {} writes, {} events; {} of {} reads after a sync stale",
        report.requests,
        report.writes,
        report.events,
        report.stale.len(),
        report.syncs
    ));
    faults.extend(on_disk(context, loader, ensemble, properties, &sessions)?);
    for member in ensemble.members() {
        faults.extend(logs::errors(member).into_iter().take(SHOWN));
    }
    Ok(faults)
}

/// Tracks how many digest mismatches each Java member has reported since it started. A mismatch means that the member's
/// tree differed from the leader's.
///
/// Mismatches are expected while a member loads its data or synchronizes with a Java server. Java writes and sends
/// snapshots while the tree is changing, so the member sees some changes twice until it has caught up.
#[derive(Debug, Default)]
pub(super) struct Digests {
    counts: BTreeMap<u8, i64>,
    /// Whether observers may receive transactions from followers instead of the leader.
    masters: bool,
}

impl Digests {
    /// Creates a tracker for digest mismatches. Set `masters` if observers may get their transactions from followers.
    pub(super) fn new(masters: bool) -> Self {
        Self {
            masters,
            ..Self::default()
        }
    }

    /// Records how many digest mismatches each Java member reports, and returns an error message for each unexpected
    /// increase. Call this after restarting members, once all of them are serving clients again.
    pub(super) fn settled(&mut self, ensemble: &Ensemble, leader: usize) -> Vec<String> {
        let is_java = |member: &Member| member.program() != Product::Zebu;
        let by_java = is_java(&ensemble.members()[leader]) || self.masters && ensemble.members().iter().any(is_java);
        let last = std::mem::take(&mut self.counts);
        self.look(ensemble, |member, count| {
            let before = last.get(&member.sid()).copied().filter(|before| *before <= count);
            let is_new = count > before.unwrap_or(0);
            is_new && !by_java && !logs::mismatched_while_loading(member)
        })
    }

    /// Checks that no Java member has reported new digest mismatches since [`Digests::settled`]. Call this only if no
    /// member has been restarted since then. Returns an error message for each member whose count has changed.
    pub(super) fn unchanged(&mut self, ensemble: &Ensemble) -> Vec<String> {
        let last = std::mem::take(&mut self.counts);
        self.look(ensemble, |member, count| last.get(&member.sid()) != Some(&count))
    }

    /// Reads and stores each Java member's digest mismatch counter. Returns an error message for every counter that is
    /// unavailable or for which `is_wrong` returns true.
    fn look(&mut self, ensemble: &Ensemble, is_wrong: impl Fn(&Member, i64) -> bool) -> Vec<String> {
        let mut faults = Vec::new();
        for member in ensemble
            .members()
            .iter()
            .filter(|member| member.program() != Product::Zebu)
        {
            let count = process::four_letter_word(member.client(), "mntr")
                .ok()
                .and_then(|answer| counter(&answer, "zk_digest_mismatches_count"));
            let Some(count) = count else {
                faults.push(format!("{} does not report its digest mismatches", member.name()));
                continue;
            };
            if is_wrong(member, count) {
                faults.push(format!(
                    "{} found {count} digests that differ from the leader's",
                    member.name()
                ));
            }
            self.counts.insert(member.sid(), count);
        }
        faults
    }
}

/// Reads a counter from an `mntr` reply.
pub(super) fn counter(answer: &str, name: &str) -> Option<i64> {
    let line = answer.lines().find_map(|line| line.strip_prefix(name))?;
    let number = line.split_whitespace().next()?;
    number.parse::<f64>().ok().map(|number| {
        #[expect(clippy::cast_possible_truncation, reason = "Java writes counts as 3.0 at times")]
        let count = number as i64;
        count
    })
}

/// Stops all members, loads their data directories with Java ZooKeeper and compares the results. The comparison covers
/// nodes and their internal fields, sessions, ephemeral owners, containers, TTLs and the last zxid. It also covers the
/// stored digest and a freshly computed one. The sessions in `open` must exist in every data directory.
///
/// # Errors
/// When a member cannot be stopped, or its data directory cannot be loaded.
pub(super) fn on_disk(
    context: &Context,
    loader: &Loader,
    ensemble: &mut Ensemble,
    properties: &[(String, String)],
    open: &[i64],
) -> Result<Vec<String>> {
    for (member, role) in ensemble.members().iter().zip(ensemble.roles()) {
        if role == Role::Silent {
            anyhow::bail!("{} does not answer at the end", member.name());
        }
        // Send a `sync` to make sure that the member has applied all committed transactions and has them on disk.
        let mut session = Session::open(member.client(), SESSION_MS)?;
        session.must(&Op::Sync("/".to_owned()))?;
        // Closing the session creates one more transaction. `settle` below waits until all servers apply it.
        session.close()?;
    }
    settle(ensemble)?;
    ensemble.stop(STOP_WITHIN)?;
    let directories: Vec<PathBuf> = ensemble
        .members()
        .iter()
        .map(|member| member.folder().to_owned())
        .collect();
    let dumps = loader.dump(context, JavaVersion::Maven39, properties, &directories)?;
    let mut faults = Vec::new();
    let (mut names, mut cleaned) = (Vec::new(), Vec::new());
    // Ignore temporary digest mismatches if a Java member may have been the leader. A Java leader sends its snapshot
    // while the tree is still changing, so even a zebu follower may have stored a fuzzy snapshot.
    let java_may_have_led = ensemble
        .members()
        .iter()
        .any(|member| member.program() != Product::Zebu);
    for (member, dump) in ensemble.members().iter().zip(dumps) {
        let mut dump = dump.without(OWN);
        if java_may_have_led {
            dump = dump.without_fuzzy_mismatches();
        }
        if log_file::has_repeats(&member.data().join("version-2"))? {
            if member.program() != Product::Zebu {
                // Skip this Java server's files, because a log with duplicates may load as a different tree. A Java 3.8
                // follower writes such a log after a failed attempt to join the leader (ZOOKEEPER-4394). The server's
                // in-memory tree has already been compared.
                context.announce(&format!(
                    "the disk of {} is left out: it has failed while it joined (ZOOKEEPER-4394)",
                    member.name()
                ));
                continue;
            }
            faults.push(format!("a transaction is twice in the log of {}", member.name()));
        }
        names.push(member.name());
        cleaned.push(dump);
    }
    let dumps = cleaned;
    for (name, dump) in names.iter().zip(&dumps) {
        faults.extend(dump.fault(true).map(|fault| format!("the disk of {name}: {fault}")));
        let sessions = dump.sessions()?;
        let forgotten = open.iter().filter(|session| !sessions.contains_key(session));
        faults.extend(forgotten.map(|session| format!("{name} has forgotten the session {session:#x}")));
    }
    let Some((first, others)) = dumps.split_first() else {
        return Ok(faults);
    };
    for (name, dump) in names.iter().skip(1).zip(others) {
        let difference = first.difference(dump);
        faults.extend(difference.map(|text| format!("the disks of {} and {name}: {text}", names[0])));
    }
    Ok(faults)
}

/// Waits until all members have applied the same transactions.
///
/// # Errors
/// When the members still differ after a minute.
pub(super) fn settle(ensemble: &Ensemble) -> Result<()> {
    ensemble.until("the members converge", SETTLED_WITHIN, || {
        let zxids: Vec<Option<String>> = ensemble
            .members()
            .iter()
            .map(|member| {
                let answer = process::four_letter_word(member.client(), "srvr").ok()?;
                answer
                    .lines()
                    .find_map(|line| line.strip_prefix("Zxid: ").map(str::to_owned))
            })
            .collect();
        // Ignore zxids whose counter is 0. A new leader reports such a zxid until the first transaction of its epoch,
        // so it would appear to differ from followers that have the same data.
        let begins_epoch = |zxid: &String| zxid.ends_with("00000000");
        let mut applied = zxids.iter().flatten().filter(|zxid| !begins_epoch(zxid));
        let first = applied.next();
        let are_equal = zxids.iter().all(Option::is_some) && applied.all(|zxid| Some(zxid) == first);
        ensure!(are_equal, "they are at {zxids:?}");
        Ok(())
    })
}

/// Waits until the `mntr` values `names` of the member at `leader` add up to `expected`.
pub(super) fn await_learners(ensemble: &Ensemble, leader: usize, names: &[&str], expected: usize) -> Result<()> {
    ensemble.until(&format!("{names:?} are {expected}"), Duration::from_secs(90), || {
        let answer = process::four_letter_word(ensemble.members()[leader].client(), "mntr")?;
        let found = names
            .iter()
            .filter_map(|name| counter(&answer, name))
            .reduce(i64::saturating_add);
        ensure!(found == i64::try_from(expected).ok(), "they are {found:?}");
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_counter_is_read_as_whole_number() {
        let answer = "zk_version\t3.8.0\nzk_digest_mismatches_count\t0\nzk_synced_followers\t2.0\n";
        assert_eq!(counter(answer, "zk_digest_mismatches_count"), Some(0));
        assert_eq!(counter(answer, "zk_synced_followers"), Some(2));
        assert_eq!(counter(answer, "zk_none"), None);
    }
}
