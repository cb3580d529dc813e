//! Clients that send requests to the servers under test, and record every request with its outcome.
//!
//! A test suite starts a [`Load`] and injects faults during [`Load::during`]. At the end, [`Load::finish`] closes the
//! sessions and reads each server's entire tree. [`crate::check`] then checks the records.

pub mod client;
pub mod worker;

use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};

use crate::check::{Property, Report, Violation, check_beside};
use crate::client::{Mode, Op, Session, code};
use crate::history::{Answer, Outcome, Record, Request};
use crate::random::Random;
use client::{Client, Habits, Shared, Tally};
use worker::{EPHEMERALS, FLEETING, LOCK, LOCKED, OWN, REGISTERS, USERS, Worker};

/// System properties for the servers under test. They enable every node type that the clients create, and make the
/// servers check for expired nodes twice a second.
pub const PROPERTIES: [(&str, &str); 2] = [
    ("zookeeper.extendedTypesEnabled", "true"),
    ("znode.container.checkIntervalMs", "500"),
];

/// Top-level nodes under which clients create their nodes. [`LOCKED`] is also listed, although it never has children.
const FOLDERS: [&str; 7] = [LOCKED, "/r", "/d", "/q", EPHEMERALS, LOCK, OWN];
/// Offset added to the ids of the extra clients that read a server's entire tree. It prevents collisions with the
/// regular clients' ids, which start at 1.
const READERS: u32 = 1000;
/// Maximum number of requests in flight per reader.
const AT_ONCE: usize = 60;
/// Settings for read-only clients. The timeout is generous, because a freshly started JVM on a loaded machine is slow
/// to reply.
const READER: Habits = Habits {
    session_ms: 20_000,
    patience: Duration::from_secs(20),
    ..Habits::STEADY
};
/// How long to wait for requests to make progress. Longer than any election should take.
const GETS_ON_WITHIN: Duration = Duration::from_secs(90);
/// Time limit for closing all sessions.
const CLOSE_WITHIN: Duration = Duration::from_secs(20);
/// Time limit for the servers to delete ephemeral, TTL and container nodes after the last request. The session timeout
/// is added to this limit.
const GONE_WITHIN: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(5);

/// A group of clients and their records.
#[derive(Debug)]
pub struct Load {
    shared: Arc<Shared>,
    workers: Vec<Worker>,
    random: Random,
    records: Vec<Record>,
    tally: Tally,
    readers: u32,
}

/// A view of the clients' progress while they send requests.
pub struct Progress<'a> {
    shared: &'a Shared,
    is_at_work: &'a dyn Fn() -> bool,
}

impl Progress<'_> {
    /// Waits until the clients have received the given number of additional replies.
    ///
    /// # Errors
    /// If the wait lasts longer than any election should take, or if a client fails.
    pub fn more(&self, requests: u64) -> Result<()> {
        let wanted = self.shared.answered.load(Ordering::Acquire) + requests;
        self.wait(|| self.shared.answered.load(Ordering::Acquire) >= wanted)
            .with_context(|| format!("{requests} requests were not answered"))
    }

    /// Waits until every client that watches the ensemble configuration has read version `version` or a later one.
    ///
    /// # Errors
    /// Same as [`Progress::more`].
    pub fn informed(&self, version: i64) -> Result<()> {
        let lists = || self.shared.lists.lock().unwrap_or_else(PoisonError::into_inner);
        self.wait(|| lists().values().all(|known| *known >= version))
            .with_context(|| format!("the list {version:#x} was not read: {:x?}", lists()))
    }

    /// Waits until a condition holds, while the clients keep sending requests.
    ///
    /// # Errors
    /// Same as [`Progress::more`].
    pub fn wait(&self, holds: impl Fn() -> bool) -> Result<()> {
        let deadline = Instant::now() + GETS_ON_WITHIN;
        while !holds() {
            ensure!((self.is_at_work)(), "a client has failed");
            ensure!(Instant::now() < deadline, "not within {GETS_ON_WITHIN:?}");
            thread::sleep(POLL);
        }
        Ok(())
    }

    /// Returns the time since the test run started, in nanoseconds. Recorded requests are timed with the same clock.
    pub fn now_ns(&self) -> u64 {
        self.shared.now_ns()
    }
}

impl Load {
    /// Creates the clients, and the nodes that they all need. Each entry in `habits` holds the settings for one client.
    ///
    /// # Errors
    /// If the nodes cannot be created.
    pub fn new(servers: &[(u8, SocketAddr)], habits: &[Habits], mut random: Random) -> Result<Self> {
        let shared = Arc::new(Shared::begin());
        let mut first = Client::new(0, &shared, servers, READER, random.fork(1));
        prepare(&mut first)?;
        set_quota(servers)?;
        let workers = (1..).zip(habits).map(|(id, habits)| {
            let client = Client::new(id, &shared, servers, *habits, random.fork(1 + u64::from(id)));
            Worker::new(client)
        });
        let mut load = Self {
            workers: workers.collect(),
            shared,
            random,
            records: Vec::new(),
            tally: Tally::default(),
            readers: 0,
        };
        load.retire(first);
        Ok(load)
    }

    /// Makes a single attempt to connect each client to the given server.
    ///
    /// # Errors
    /// If the server does not accept a client.
    pub fn connect(&mut self, server: u8, address: SocketAddr) -> Result<()> {
        for worker in &mut self.workers {
            worker.client.hang_up();
            worker.client.connect_to(server, address).map_err(anyhow::Error::msg)?;
        }
        Ok(())
    }

    /// Starts all clients, calls the closure while they send requests, and then stops them. Test suites inject their
    /// faults in the closure.
    ///
    /// # Errors
    /// If the closure returns an error, or a client panics.
    pub fn during<T>(&mut self, happen: impl FnOnce(&Progress<'_>) -> Result<T>) -> Result<T> {
        let shared = Arc::clone(&self.shared);
        shared.stop.store(false, Ordering::Release);
        let (happened, panicked) = thread::scope(|scope| {
            let workers = self.workers.iter_mut();
            let working: Vec<_> = workers.map(|worker| scope.spawn(|| worker.run())).collect();
            let happened = happen(&Progress {
                shared: &shared,
                is_at_work: &|| working.iter().all(|worker| !worker.is_finished()),
            });
            shared.stop.store(true, Ordering::Release);
            let ended: Vec<_> = working.into_iter().map(thread::ScopedJoinHandle::join).collect();
            (happened, ended.iter().any(Result::is_err))
        });
        for worker in &mut self.workers {
            let client = &mut worker.client;
            self.records.extend(client.take_records());
            self.tally.add(client.take_tally());
        }
        ensure!(!panicked, "a client panicked");
        happened
    }

    /// Checks the clients' requests and replies so far against ZooKeeper's guarantees.
    pub fn judge(&self, has_java: bool) -> Report {
        let mut report = check_beside(&self.records, has_java);
        report.violations.extend(self.complaints());
        report
    }

    /// Returns all clients' records. Each client's records are in send order.
    pub fn records(&self) -> &[Record] {
        &self.records
    }

    /// Returns mutable access to the recorded requests. A test suite can use this to correct an outcome if it has
    /// information that the client lacked.
    pub fn records_mut(&mut self) -> &mut [Record] {
        &mut self.records
    }

    /// Returns the lost sessions and protocol violations that the clients have noticed.
    pub fn tally(&self) -> &Tally {
        &self.tally
    }

    /// Returns the protocol violations that the clients have noticed, in the format of the checker's report.
    fn complaints(&self) -> Vec<Violation> {
        let complaints = self.tally.complaints.iter().cloned();
        let violation = |text| Violation {
            property: Property::Answers,
            text,
        };
        complaints.map(violation).collect()
    }

    /// Ends the test run. Closes all sessions except those of the first `open` clients, waits for the servers to delete
    /// ephemeral, TTL and container nodes, and reads each server's entire tree.
    ///
    /// Returns the ids of the sessions left open, plus a violation for each node that should have been deleted and each
    /// session that should have expired.
    ///
    /// # Errors
    /// If a server does not reply.
    pub fn finish(&mut self, servers: &[(u8, SocketAddr)], open: usize) -> Result<(Vec<i64>, Vec<Violation>)> {
        let deadline = Instant::now() + CLOSE_WITHIN;
        let closing = self.workers.split_off(open);
        let open = std::mem::take(&mut self.workers);
        let mut longest_ms = 0;
        for worker in closing {
            let mut client = worker.client;
            client.set_servers(servers.to_vec());
            client.close(deadline);
            longest_ms = longest_ms.max(client.habits().session_ms.unsigned_abs());
            self.retire(client);
        }
        let deadline = Instant::now() + GONE_WITHIN + Duration::from_millis(longest_ms.into());
        let mut violations = Vec::new();
        for (server, address) in servers {
            let mut reader = self.reader(*server, *address);
            let left = wait_for_rest(&mut reader, &open, deadline);
            let left = left.with_context(|| format!("server {server} at the end"))?;
            violations.extend(left.into_iter().map(|path| Violation {
                property: Property::Ephemerals,
                text: format!("server {server} has {path}, which it should have deleted"),
            }));
            read_all(&mut reader).with_context(|| format!("server {server} at the end"))?;
            self.retire(reader);
        }
        violations.extend(self.undead(servers));
        let sessions = open.iter().filter_map(|worker| worker.client.session()).collect();
        Ok((sessions, violations))
    }

    /// Returns a violation for each abandoned session that a server still accepts long after it should have expired.
    fn undead(&self, servers: &[(u8, SocketAddr)]) -> Vec<Violation> {
        let mut violations = Vec::new();
        for (ticket, left) in &self.tally.abandoned {
            let timeout = Duration::from_millis(ticket.timeout_ms.unsigned_abs().into());
            let Some((_, address)) = servers.first().filter(|_| left.elapsed() > 2 * timeout) else {
                continue;
            };
            if matches!(Session::renew(*address, *ticket, 0), Ok(Some(_))) {
                violations.push(Violation {
                    property: Property::Ephemerals,
                    text: format!(
                        "session {:#x} is accepted {:?} after its last request",
                        ticket.id,
                        left.elapsed()
                    ),
                });
            }
        }
        violations
    }

    /// Reads one server's entire tree, and records the reads in the history so that they are checked too.
    ///
    /// # Errors
    /// If the server does not reply.
    pub fn read_back(&mut self, server: u8, address: SocketAddr) -> Result<()> {
        let mut reader = self.reader(server, address);
        let outcome = read_all(&mut reader);
        self.retire(reader);
        outcome
    }

    fn reader(&mut self, server: u8, address: SocketAddr) -> Client {
        self.readers += 1;
        let id = READERS + self.readers;
        Client::new(id, &self.shared, &[(server, address)], READER, self.random.fork(99))
    }

    /// Closes a client and merges its records, lost sessions and protocol violations into the run's results.
    fn retire(&mut self, mut client: Client) {
        client.close(Instant::now() + CLOSE_WITHIN);
        self.records.extend(client.take_records());
        self.tally.add(client.take_tally());
    }
}

impl Tally {
    fn add(&mut self, other: Self) {
        self.expired += other.expired;
        self.abandoned.extend(other.abandoned);
        self.complaints.extend(other.complaints);
    }
}

/// Creates the nodes that all clients need.
fn prepare(client: &mut Client) -> Result<()> {
    let nodes = FOLDERS.iter().chain(&REGISTERS);
    let creates = nodes.map(|path| Request::Create {
        path: (*path).to_owned(),
        value: client.value(),
        mode: Mode::Persistent,
    });
    let mut requests: Vec<Request> = creates.collect();
    requests.extend(REGISTERS.iter().zip(USERS).map(|(path, user)| Request::SetAcl {
        path: (*path).to_owned(),
        user: user.to_owned(),
        version: -1,
    }));
    for request in requests {
        loop {
            match client.call(std::slice::from_ref(&request))[..] {
                [Outcome::Done { .. }] => break,
                // Retry: on a busy machine, the client may time out before the reply arrives.
                [Outcome::Unknown] => {}
                [Outcome::Refused { code, .. }] if code == code::NODE_EXISTS => break,
                ref other => bail!("no answer but {other:?} to {request:?}"),
            }
        }
    }
    Ok(())
}

/// Sets a quota that is never exceeded, just to make the servers count the nodes and bytes under [`OWN`].
fn set_quota(servers: &[(u8, SocketAddr)]) -> Result<()> {
    let (_, address) = servers.first().context("no server")?;
    let mut session = Session::open(*address, READER.session_ms)?;
    let quota = format!("/zookeeper/quota{OWN}");
    for (path, data) in [
        (quota.clone(), ""),
        (
            format!("{quota}/zookeeper_limits"),
            "count=100000000,bytes=100000000000",
        ),
        (format!("{quota}/zookeeper_stats"), "count=1,bytes=0"),
    ] {
        session.must(&Op::create(path, data))?;
    }
    session.close()?;
    Ok(())
}

/// Waits until a server has deleted expired TTL nodes, empty containers, and the ephemeral nodes of closed sessions.
/// Returns the paths of any such nodes that still exist at the deadline.
fn wait_for_rest(reader: &mut Client, open: &[Worker], deadline: Instant) -> Result<Vec<String>> {
    loop {
        let mut left = Vec::new();
        ask(reader, &[Request::Sync])?;
        for folder in [EPHEMERALS, LOCK, OWN] {
            for name in ask(reader, &[Request::Children(folder.to_owned())])?
                .iter()
                .flat_map(names)
            {
                let is_open = open.iter().any(|worker| worker.client.made(name));
                let path = format!("{folder}/{name}");
                let [ephemeral, brief, container] = FLEETING.map(|part| name.contains(part));
                let may_stay = match folder {
                    OWN if brief || container => !check_deserted(reader, &path, container)?,
                    OWN if !ephemeral => true,
                    _ => is_open,
                };
                left.extend((!may_stay).then_some(path));
            }
        }
        if left.is_empty() || Instant::now() > deadline {
            return Ok(left);
        }
        thread::sleep(Duration::from_millis(200));
    }
}

/// Returns whether the servers are expected to delete this TTL or container node. The node must have no children. A
/// container must also have had at least one child in the past.
fn check_deserted(reader: &mut Client, path: &str, is_container: bool) -> Result<bool> {
    let outcomes = ask(reader, &[Request::Children(path.to_owned())])?;
    Ok(outcomes.iter().any(|outcome| match outcome {
        Outcome::Done {
            answer: Answer::Children { names, stat },
            ..
        } => names.is_empty() && (stat.cversion > 0 || !is_container),
        _ => false,
    }))
}

fn names(outcome: &Outcome) -> &[String] {
    match outcome {
        Outcome::Done {
            answer: Answer::Children { names, .. },
            ..
        } => names,
        _ => &[],
    }
}

/// Reads every node's data, children and ACL.
fn read_all(reader: &mut Client) -> Result<()> {
    ask(reader, &[Request::Sync])?;
    let mut level: Vec<String> = FOLDERS.map(str::to_owned).into();
    while !level.is_empty() {
        let lists: Vec<Request> = level.iter().cloned().map(Request::Children).collect();
        let lists = ask(reader, &lists)?;
        let reads = level
            .iter()
            .flat_map(|path| [Request::Get(path.clone()), Request::GetAcl(path.clone())]);
        ask(reader, &reads.collect::<Vec<_>>())?;
        let children = level.iter().zip(&lists);
        let children = children.flat_map(|(path, list)| names(list).iter().map(move |name| format!("{path}/{name}")));
        level = children.collect();
    }
    Ok(())
}

/// Sends read requests and returns their outcomes. Fails if any of them gets no reply.
fn ask(reader: &mut Client, requests: &[Request]) -> Result<Vec<Outcome>> {
    let mut outcomes = Vec::new();
    for requests in requests.chunks(AT_ONCE) {
        reader.connect_once().map_err(anyhow::Error::msg)?;
        let found = reader.call(requests);
        let is_answered = |outcome: &Outcome| matches!(outcome, Outcome::Done { .. } | Outcome::Refused { .. });
        ensure!(
            found.len() == requests.len() && found.iter().all(is_answered),
            "no answer to {requests:?}: {found:?}"
        );
        outcomes.extend(found);
    }
    Ok(outcomes)
}
