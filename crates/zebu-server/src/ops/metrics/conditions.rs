//! The list of everything that can be wrong with a running server, each with its remedy.
//!
//! `/readyz`, the metrics, the console and the reply to `srvr` show this list. `zebu status`, `zebu doctor` and
//! `zebu health` read it from `srvr`, the one four-letter word that is always allowed.
//!
//! To add a condition, add a row to [`CHECKS`]. A check must work while the server is stuck, so it waits neither for
//! another thread nor for the disk. Anybody who can connect can read its text, so the text has no paths of nodes and no
//! addresses of clients.

use std::fmt::{self, Write as _};
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use zebu_proto::Zxid;
use zebu_proto::quorum::Shortage;
use zebu_tree::UnfinishedRestore;

use crate::base::activity::{self, Activity};
use crate::state::links::leader_stats::{AWAITS_DATA, AWAITS_DATA_REMEDY, DamagedData, Disagreement};
use crate::state::shared::{ServerRole, Shared};

/// A write to the transaction log or a step of the node is stuck if it takes this long, in milliseconds.
const STUCK_MS: u64 = 5000;
/// How long to wait for the lock of the tree. The node thread normally holds it for a few milliseconds.
const TREE_TIMEOUT: Duration = Duration::from_millis(800);

/// How serious a condition is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Severity {
    /// Clients should use another server: `/readyz` fails, and so do `zebu status` and `zebu doctor`.
    NotReady,
    /// The server is still of use to clients, but `zebu status` and `zebu doctor` fail.
    Problem,
    /// The server works. Only `zebu doctor --strict` fails.
    Warning,
}

impl Severity {
    /// Returns the words with which a line of `srvr` begins.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::NotReady => "Not ready",
            Self::Problem => "Problem",
            Self::Warning => "Warning",
        }
    }

    fn because(self, text: impl Into<String>, remedy: &'static str) -> Condition {
        Condition {
            severity: self,
            text: text.into(),
            remedy,
            name: "",
            detail: String::new(),
        }
    }
}

/// Something that is wrong now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Condition {
    pub(crate) severity: Severity,
    /// What is wrong, in one line.
    text: String,
    /// What an operator can do, in one line.
    remedy: &'static str,
    /// The name in [`CHECKS`].
    name: &'static str,
    /// What programs need besides the name, with a space before it. `words/condition.rs` of `zebu-client` reads it.
    detail: String,
}

impl Condition {
    /// Appends the lines for `srvr`: one for people, and one for programs.
    fn append_to(&self, out: &mut String) {
        let _ = writeln!(
            out,
            "{}: {self}\nCondition: {}{}",
            self.severity.name(),
            self.name,
            self.detail
        );
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.text, self.remedy)
    }
}

/// What the checks look at.
struct Facts<'a> {
    shared: &'a Shared,
    /// `None` if the tree stayed locked.
    tree: Option<TreeFacts>,
}

#[derive(Clone, Copy)]
struct TreeFacts {
    zxid: Zxid,
    differs_since: Option<Zxid>,
    was_fuzzy: bool,
    restore: Option<UnfinishedRestore>,
}

type Check = fn(&Facts<'_>) -> Option<Condition>;

/// All checks, with their names in the metric `condition`.
const CHECKS: &[(&str, Check)] = &[
    ("other_history", other_history),
    ("damaged", damaged),
    ("not_serving", not_serving),
    ("awaits_data", awaits_data),
    ("loopback", loopback),
    ("draining", draining),
    ("stuck", stuck),
    ("tree_differs", tree_differs),
    ("restore", restore),
    ("files", files),
    ("disk", disk),
    ("memory", memory),
    ("clients_ahead", clients_ahead),
    ("certificate_expired", certificate_expired),
];

/// Runs all checks. Returns the name of each, and what it has found. The caller must not hold the lock of the tree.
pub(super) fn check_all(shared: &Shared) -> impl Iterator<Item = (&'static str, Option<Condition>)> {
    let tree = shared.replica.try_read_for(TREE_TIMEOUT).map(|replica| TreeFacts {
        zxid: replica.reported_zxid(),
        differs_since: replica.tree().differs_since(),
        was_fuzzy: replica.tree().replayed().is_fuzzy,
        restore: replica.tree().unfinished_restore(),
    });
    let facts = Facts { shared, tree };
    CHECKS.iter().map(move |row| (row.0, run(row, &facts)))
}

fn run(&(name, check): &(&'static str, Check), facts: &Facts<'_>) -> Option<Condition> {
    Some(Condition { name, ..check(facts)? })
}

/// Returns what is wrong now, the most serious first. The caller must not hold the lock of the tree.
pub(crate) fn current(shared: &Shared) -> Vec<Condition> {
    let mut conditions: Vec<_> = check_all(shared).filter_map(|(_, found)| found).collect();
    conditions.sort_by_key(|condition| condition.severity);
    conditions
}

/// Appends the lines of each condition to a reply to `srvr`.
///
/// Java ZooKeeper has no such lines. They come last and have the form `Key: value`, so that parsers of its reply pass
/// over them. A healthy server adds nothing. A read-only server does not repeat that it has no quorum.
pub(crate) fn append_lines(shared: &Shared, out: &mut String) {
    if shared.role() == ServerRole::ReadOnly {
        return append_data_conditions(shared, out);
    }
    current(shared).iter().for_each(|condition| condition.append_to(out));
}

/// Appends lines to the reply of a server that does not serve, for each cause that lies in the server itself.
pub(crate) fn append_data_conditions(shared: &Shared, out: &mut String) {
    let facts = Facts { shared, tree: None };
    let find = |name| run(CHECKS.iter().find(|row| row.0 == name)?, &facts);
    let damage = find("damaged").or_else(|| find("awaits_data"));
    // A repair needs room, and so does any role.
    let room = find("disk").filter(|found| damage.is_some() || found.severity == Severity::Problem);
    let all = [
        find("other_history"),
        damage,
        room,
        find("files"),
        find("loopback"),
        find("certificate_expired"),
    ];
    all.iter().flatten().for_each(|condition| condition.append_to(out));
}

/// Returns all conditions as one text for the console, or `None` if nothing is wrong.
pub(crate) fn summary(shared: &Shared) -> Option<String> {
    let texts: Vec<String> = current(shared).iter().map(ToString::to_string).collect();
    (!texts.is_empty()).then(|| texts.join(". Also, "))
}

fn other_history(facts: &Facts<'_>) -> Option<Condition> {
    let Disagreement { text, remedy, .. } = facts.shared.ensemble.leader_stats.refusal.lock().clone()?;
    Some(Severity::NotReady.because(text, remedy))
}

fn damaged(facts: &Facts<'_>) -> Option<Condition> {
    let stats = &facts.shared.ensemble.leader_stats;
    let data = stats.damage.lock().clone()?;
    let remedy = match stats.refusal.lock().is_some() {
        true => "a leader with another history does not repair it",
        false => DamagedData::REMEDY,
    };
    Some(Condition {
        detail: format!(" {}", data.readable),
        ..Severity::NotReady.because(data.to_string(), remedy)
    })
}

fn not_serving(facts: &Facts<'_>) -> Option<Condition> {
    const FIND_OTHERS: &str = "if this lasts, start the other servers, and check their quorum and election ports";
    const USE_OTHERS: &str = "clients must use another server";
    let shared = facts.shared;
    let ensemble = &shared.config.ensemble;
    // `oraclePath` lets one server of two lead alone.
    let has_quorum = ensemble.oracle_path.is_some() || shared.ensemble.leader_stats.has_quorum.load(Ordering::Relaxed);
    let (text, remedy) = match shared.role() {
        _ if shared.is_stopping() => ("the server is stopping", USE_OTHERS),
        ServerRole::Looking => ("there is no quorum; this server is looking for a leader", FIND_OTHERS),
        ServerRole::ReadOnly => ("there is no quorum; this server only answers reads", FIND_OTHERS),
        ServerRole::Leader if !ensemble.leader_serves => {
            ("this server leads, and serves no clients (leaderServes=no)", USE_OTHERS)
        }
        ServerRole::Leader if !has_quorum => ("this server leads, but has lost its quorum", FIND_OTHERS),
        ServerRole::Standalone | ServerRole::Leader | ServerRole::Follower | ServerRole::Observer => return None,
    };
    Some(Severity::NotReady.because(text, remedy))
}

fn awaits_data(facts: &Facts<'_>) -> Option<Condition> {
    let has_no_leader = matches!(facts.shared.role(), ServerRole::Looking | ServerRole::ReadOnly);
    let is_damaged = facts.shared.ensemble.leader_stats.damage.lock().is_some();
    let store = &facts.shared.storage.store;
    let may_vote = store
        .has_vote_after_set_aside()
        .unwrap_or(store.options().auto_create_db);
    let awaits_voters = facts.shared.ensemble.leader_stats.awaits_data.load(Ordering::Relaxed);
    if has_no_leader && !is_damaged && awaits_voters {
        return Some(Severity::Warning.because(AWAITS_DATA, AWAITS_DATA_REMEDY));
    }
    if may_vote {
        return None;
    }
    if has_no_leader && !is_damaged && store.awaits_repair() {
        return Some(Severity::NotReady.because(
            "this server's data was set aside, and it does not vote until the others have sent theirs",
            "start a quorum of the other servers; if too few have data, see damage.md#lost-quorum",
        ));
    }
    (has_no_leader && !is_damaged && store.awaits_refill()).then(|| {
        Severity::NotReady.because(
            "this server lacks data, and does not vote until a leader has sent all of it (db.autocreate=false)",
            "start a quorum of the other servers; if too few have data, see damage.md#lost-quorum; to begin a new ensemble, create the \
             file initialize in dataLogDir, and restart",
        )
    })
}

/// A tunnel may lead to the loopback address, so that is a fault only while the server has no leader.
fn loopback(facts: &Facts<'_>) -> Option<Condition> {
    let has_no_leader = matches!(facts.shared.role(), ServerRole::Looking | ServerRole::ReadOnly);
    let (text, remedy) = has_no_leader.then(|| facts.shared.loopback_only())??;
    Some(Severity::Problem.because(text, remedy))
}

fn draining(facts: &Facts<'_>) -> Option<Condition> {
    let is_on = facts.shared.clients.drain.is_on();
    is_on.then(|| {
        Severity::NotReady.because(
            "the server is draining, and accepts no new clients",
            "zebu drain --undo or a restart ends this",
        )
    })
}

fn stuck(facts: &Facts<'_>) -> Option<Condition> {
    let lasting = |activity| activity::longest_ms(activity).filter(|ms| *ms >= STUCK_MS);
    let text = if let Some(ms) = lasting(Activity::WriteLog) {
        format!("a write to the transaction log has not finished for {ms} ms")
    } else if let Some(ms) = lasting(Activity::HandleEvents) {
        format!("the thread that handles all writes has been in one step for {ms} ms")
    } else if facts.tree.is_none() {
        format!("the tree could not be read within {} ms", TREE_TIMEOUT.as_millis())
    } else {
        return None;
    };
    let remedy = "check the disk and the load of the machine; kill -3 logs what each thread does";
    Some(Severity::NotReady.because(text, remedy))
}

fn tree_differs(facts: &Facts<'_>) -> Option<Condition> {
    let tree = facts.tree?;
    if !facts.shared.config.is_distributed() {
        // The server stays ready, because its clients have no better one.
        return (tree.differs_since.is_some() || tree.was_fuzzy).then(|| {
            Severity::Problem.because(
                "the tree differs from the digests in the files that it was loaded from, so data may be missing",
                "compare the data with a backup",
            )
        });
    }
    let zxid = tree.differs_since?;
    if facts.shared.role() == ServerRole::Leader {
        // The earlier leader may have been the damaged one. Only the followers can compare now.
        return Some(Severity::Warning.because(
            format!("the tree differs from that of an earlier leader, who wrote transaction {zxid}"),
            "this ends by itself once a quorum of zebu members has compared their trees; zebu status compares all servers",
        ));
    }
    Some(Severity::NotReady.because(
        format!("the tree differs from that of the leader who wrote transaction {zxid}"),
        "either may be the wrong one; zebu members replace a tree that a quorum contradicts, and zebu status compares all \
         servers",
    ))
}

fn restore(facts: &Facts<'_>) -> Option<Condition> {
    let (severity, state) = match facts.tree?.restore?.is_interrupted {
        true => (Severity::NotReady, "was interrupted"),
        // An interrupted restore also looks like this while a Java server leads and nobody writes.
        false => (Severity::Problem, "is in progress"),
    };
    let mut text = format!("a restore {state}, so the tree is only partly restored and writes are refused");
    if severity == Severity::Problem {
        text.push_str("; wait for its end, unless its request has failed");
    }
    Some(severity.because(text, UnfinishedRestore::REMEDY))
}

/// The server stays ready: its tree is whole, and a probe that restarts it would destroy that copy.
fn files(facts: &Facts<'_>) -> Option<Condition> {
    let files = &facts.shared.storage.files;
    if let Some((text, remedy)) = files.problem() {
        return Some(Severity::Problem.because(text, remedy));
    }
    let (text, remedy) = files.undone_restore()?;
    Some(Severity::Warning.because(text, remedy))
}

fn disk(facts: &Facts<'_>) -> Option<Condition> {
    let room = &facts.shared.storage.disk_room;
    let severity = if room.is_low() {
        Severity::Problem
    } else {
        Severity::Warning
    };
    let remedy = "delete other files, run zebu purge, or enlarge the volume";
    let state = room.room();
    let takes_no_role = state.lacks_room_for_tree || state.disk == Shortage::Exhausted;
    Some(Condition {
        detail: if takes_no_role { " exhausted" } else { "" }.to_owned(),
        ..severity.because(room.warning()?, remedy)
    })
}

fn memory(facts: &Facts<'_>) -> Option<Condition> {
    let memory = &facts.shared.memory;
    let severity = if memory.refuses() {
        Severity::Problem
    } else {
        Severity::Warning
    };
    Some(severity.because(
        memory.warning()?,
        "delete znodes, use fewer watches, or raise the limit",
    ))
}

/// This is only a warning, because any client can claim any zxid.
fn clients_ahead(facts: &Facts<'_>) -> Option<Condition> {
    let (shared, own) = (facts.shared, facts.tree?.zxid);
    let seen = shared.stats.clients_ahead.lasting(own, shared.clock.mono())?;
    Some(Severity::Warning.because(
        format!("clients are refused because they have seen zxid {seen}, and this server is only at {own}"),
        "if the data was restored from files or emptied, restart these clients; the log has their addresses",
    ))
}

/// The server stays ready: open connections and ports without TLS still work, and a restart would not help.
fn certificate_expired(facts: &Facts<'_>) -> Option<Condition> {
    let now = SystemTime::now();
    let certificates = facts.shared.certificates.lock();
    let mut seconds_left = certificates.iter().filter_map(|tls| tls.seconds_until_expiry(now));
    seconds_left.any(|left| left < 0).then(|| {
        Severity::Problem.because(
            "a TLS certificate of this server has expired, so peers refuse new connections that use it",
            "replace the key store that zebu doctor ZOO_CFG names; the server reads it without a restart",
        )
    })
}

#[cfg(test)]
mod tests;
