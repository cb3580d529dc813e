//! Ensembles of real server processes, zebu and Java ZooKeeper, for tests that kill, pause and disconnect servers.
//!
//! An [`Ensemble`] is a list of [`Member`]s. Each member has its own server implementation, folder, `zoo.cfg`, `myid`
//! and log. The caller chooses the members' addresses as [`Place`]s: either all on the loopback address
//! ([`Place::loopback`]), or each in its own network namespace ([`network::Network`]), where the connections between
//! members can be cut. [`disk::Disk`] gives a member a disk that can be filled.
//!
//! Namespaces and mounts need no cleanup, because they disappear with the test program ([`isolation`]).

pub mod disk;
pub mod isolation;
pub mod member;
pub mod network;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fmt, thread};

use anyhow::{Error, Result, anyhow, bail, ensure};

use crate::java::JavaOptions;
use crate::server::Product;
use crate::workspace::Workspace;

pub use member::{Member, Place, Role};

/// Interval for polling the members' roles. The processes do not report role changes themselves.
const POLL: Duration = Duration::from_millis(20);

/// Configuration for all members of an ensemble.
#[derive(Clone, Debug)]
pub struct Setup {
    /// Tick length in milliseconds.
    pub tick_ms: u32,
    /// Time limit for synchronizing a learner, in ticks.
    pub init_limit_ticks: u32,
    /// Number of ticks after which a silent peer is considered dead.
    pub sync_limit_ticks: u32,
    /// Extra `zoo.cfg` lines.
    pub lines: Vec<String>,
    /// Extra `zoo.cfg` lines for individual members, keyed by member index.
    pub lines_of: BTreeMap<usize, Vec<String>>,
    /// Indexes of the observers.
    pub observers: BTreeSet<usize>,
    /// If set, enables dynamic reconfiguration and gives the initial number of members. Each server's `zoo.cfg` then
    /// lists only the initial members and the server itself. If `None`, membership is fixed and every `zoo.cfg` lists
    /// all servers.
    pub founders: Option<usize>,
    /// System properties, passed with `-D` to zebu and to Java. The heap size and JVM flags apply to Java only.
    pub java: JavaOptions,
    /// Extra environment variables.
    pub environment: Vec<(String, String)>,
}

impl Default for Setup {
    /// Uses the values from ZooKeeper's sample configuration: a 2-second tick, an `initLimit` of 10 ticks and a
    /// `syncLimit` of 5. The heap size is suitable for a small machine.
    fn default() -> Self {
        Self {
            tick_ms: 2000,
            init_limit_ticks: 10,
            sync_limit_ticks: 5,
            lines: Vec::new(),
            lines_of: BTreeMap::new(),
            observers: BTreeSet::new(),
            founders: None,
            environment: Vec::new(),
            java: JavaOptions::new(256, &[]),
        }
    }
}

/// The servers in an ensemble. Dropping this value kills any that are still running.
#[derive(Debug)]
pub struct Ensemble {
    members: Vec<Member>,
    /// Whether a member that was taken out has run Java.
    had_java: bool,
}

/// The ends of the members' logs, as the context of an error.
#[derive(Debug)]
struct LogTails(Vec<String>);

impl fmt::Display for LogTails {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "the logs of the members end with\n{}\nand", self.0.join("\n--\n"))
    }
}

impl Ensemble {
    /// Writes an ensemble's files to `folder`, without starting any servers. Each member gets a subfolder named after
    /// its id.
    ///
    /// Member `i` (counting from 0) has id `i + 1`, runs `programs[i]` and listens on the addresses in `places[i]`. Any
    /// data left in `folder` by an earlier ensemble is kept.
    ///
    /// # Errors
    /// If a file cannot be written, or `places` and `programs` differ in length.
    pub fn prepare(
        workspace: &Workspace,
        folder: &Path,
        setup: &Setup,
        programs: &[Product],
        places: &[Place],
    ) -> Result<Self> {
        if programs.len() != places.len() {
            bail!("{} servers and {} places for them", programs.len(), places.len());
        }
        let mut members = Vec::new();
        for (index, (program, place)) in programs.iter().zip(places).enumerate() {
            let sid = member::sid(index);
            let folder = folder.join(sid.to_string());
            members.push(Member::prepare(
                workspace, &folder, sid, *program, setup, place, places,
            )?);
        }
        Ok(Self {
            members,
            had_java: false,
        })
    }

    /// Returns all members. A member's index is its position in this slice.
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// Adds the last lines of every member's log to an error that does not have them yet.
    pub fn explain(&self, error: Error) -> Error {
        const LINES: usize = 15;
        if error.is::<LogTails>() {
            return error;
        }
        let tail = |member: &Member| format!("{}:\n{}", member.name(), member.log_tail(LINES));
        error.context(LogTails(self.members.iter().map(tail).collect()))
    }

    /// Repeats `attempt` until it succeeds.
    ///
    /// # Errors
    /// As soon as a member has ended by itself, or when `within` has passed. The error names `what`, the last failure of
    /// `attempt` and the ends of the logs.
    pub fn until<T>(&self, what: &str, within: Duration, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
        let deadline = Instant::now() + within;
        let failure = loop {
            let outcome = attempt();
            if let Some(member) = self.members.iter().find(|member| member.has_ended()) {
                break anyhow!("{} has ended by itself during the wait until {what}", member.name());
            }
            match outcome {
                Ok(value) => return Ok(value),
                Err(_) if Instant::now() < deadline => thread::sleep(POLL),
                Err(error) => break error.context(format!("waited {within:?} in vain until {what}")),
            }
        };
        Err(self.explain(failure))
    }

    /// Returns each member's server id and client address.
    pub fn servers(&self) -> Vec<(u8, SocketAddr)> {
        self.members
            .iter()
            .map(|member| (member.sid(), member.client()))
            .collect()
    }

    /// Returns each member's client address.
    pub fn clients(&self) -> Vec<SocketAddr> {
        self.members.iter().map(Member::client).collect()
    }

    /// Returns the member at `index`. In a new ensemble, the index is the server id minus 1.
    ///
    /// # Panics
    /// If there is no such member.
    pub fn member(&mut self, index: usize) -> &mut Member {
        &mut self.members[index]
    }

    /// Returns the index of the member with this server id.
    pub fn position(&self, sid: u8) -> Option<usize> {
        self.members.iter().position(|member| member.sid() == sid)
    }

    /// Removes the member with this server id from the list, without stopping it. The indexes of later members change.
    /// Returns `None` if there is no such member.
    pub fn take(&mut self, sid: u8) -> Option<Member> {
        self.had_java = self.has_run_java();
        self.position(sid).map(|index| self.members.remove(index))
    }

    /// Returns whether any present or former member has run Java.
    pub fn has_run_java(&self) -> bool {
        self.had_java || self.members.iter().any(|member| member.has_run_java)
    }

    /// Appends a member to the ensemble's member list.
    pub fn put(&mut self, member: Member) {
        self.members.push(member);
    }

    /// Starts all members that are not running. Does not wait until they serve clients.
    ///
    /// # Errors
    /// If a server implementation is not installed or cannot be started.
    pub fn start(&mut self) -> Result<()> {
        self.members.iter_mut().try_for_each(Member::start)
    }

    /// Starts all members so that the one at index `leader` wins the election, and waits until they all serve clients.
    ///
    /// That member must be the voter with the highest server id, and the members must all have the same data or no
    /// data. The `within` timeout applies twice: first to the election, and then to the startup of the remaining
    /// members.
    ///
    /// # Errors
    /// If a different member becomes leader, or the timeout expires.
    pub fn start_led_by(&mut self, leader: usize, within: Duration) -> Result<()> {
        // At first, start only `leader` and just enough other members to form a quorum. The others then cannot hold an
        // election without it, even if it is a Java server that is slow to start.
        for member in (0..leader.div_ceil(2)).chain([leader]) {
            self.member(member).start()?;
        }
        self.wait_for_leader(within)?;
        self.start()?;
        let found = self.wait_until_all_serve(within)?;
        ensure!(
            found == leader,
            "the member with the index {found} leads, and not {leader}"
        );
        Ok(())
    }

    /// Queries each member's role.
    pub fn roles(&self) -> Vec<Role> {
        thread::scope(|scope| {
            let asked: Vec<_> = self
                .members
                .iter()
                .map(|member| scope.spawn(move || member.role()))
                .collect();
            asked
                .into_iter()
                .map(|role| role.join().unwrap_or(Role::Silent))
                .collect()
        })
    }

    /// Returns the index of the member that claims to be leader. Two members can claim this at once if a disconnected
    /// leader has not yet noticed that it was replaced. In that case, returns the lower index.
    pub fn leader(&self) -> Option<usize> {
        self.roles().iter().position(|role| *role == Role::Leader)
    }

    /// Waits until all members serve clients and exactly one is the leader. Returns the leader's index.
    ///
    /// # Errors
    /// If a process exits, a healthy member was repaired, or any member is not serving clients when the `within` timeout
    /// expires. The error includes the ends of the logs.
    pub fn wait_until_all_serve(&mut self, within: Duration) -> Result<usize> {
        let leader = self.until("all members serve", within, || {
            let roles = self.roles();
            let mut leaders = (0..roles.len()).filter(|index| roles[*index] == Role::Leader);
            match (leaders.next(), leaders.next(), roles.iter().all(Role::serves)) {
                (Some(leader), None, true) => Ok(leader),
                _ => bail!("the roles are {roles:?}"),
            }
        })?;
        self.members.iter().try_for_each(Member::check_no_false_alarm)?;
        Ok(leader)
    }

    /// Waits until there is a leader, and returns its index.
    ///
    /// # Errors
    /// If there is no leader when the `within` timeout expires.
    pub fn wait_for_leader(&self, within: Duration) -> Result<usize> {
        let deadline = Instant::now() + within;
        loop {
            if let Some(leader) = self.leader() {
                return Ok(leader);
            }
            if Instant::now() >= deadline {
                bail!("nobody leads after {within:?}: {:?}", self.roles());
            }
            thread::sleep(POLL);
        }
    }

    /// Sends SIGTERM to all members at once. Kills any that are still running when the `within` timeout expires.
    ///
    /// # Errors
    /// If a member had to be killed or could not be signalled. The other members are still stopped.
    pub fn stop(&mut self, within: Duration) -> Result<()> {
        let stopped: Vec<Result<()>> = thread::scope(|scope| {
            let stopping: Vec<_> = self
                .members
                .iter_mut()
                .map(|member| scope.spawn(move || member.stop(within).map(|_| ())))
                .collect();
            stopping
                .into_iter()
                .map(|stop| stop.join().unwrap_or_else(|_| bail!("a thread panicked")))
                .collect()
        });
        stopped.into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_ends_with_a_member_and_shows_the_logs_once() {
        let folder = tempfile::tempdir().unwrap();
        let workspace = Workspace::locate().with_zebu_binary("/bin/echo".into());
        let places = Place::loopback_free(1).unwrap();
        let mut ensemble =
            Ensemble::prepare(&workspace, folder.path(), &Setup::default(), &[Product::Zebu], &places).unwrap();
        let never = |ensemble: &Ensemble, within| {
            let error = ensemble.until::<()>("it rains", within, || bail!("dry")).unwrap_err();
            format!("{:#}", ensemble.explain(error.context("outside")))
        };
        assert!(never(&ensemble, Duration::ZERO).ends_with("in vain until it rains: dry"));
        ensemble.start().unwrap();
        let message = never(&ensemble, Duration::from_secs(600));
        assert!(message.contains("has ended by itself"), "{message}");
        assert_eq!(message.matches("\nserve ").count(), 1, "{message}");
    }
}
