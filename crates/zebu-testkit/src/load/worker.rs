//! The behaviour of a test client. It sends a random mix of requests that exercises all the ZooKeeper guarantees being
//! checked.

use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

use super::client::{CONFIG, Client};
use crate::client::Mode;
use crate::history::{Answer, NULL, Outcome, Request};

/// Nodes that always exist and whose data is set repeatedly.
pub const REGISTERS: [&str; 5] = ["/r/0", "/r/1", "/r/2", "/r/3", "/r/4"];
/// Paths of the nodes that clients repeatedly create and delete.
const CHURN: [&str; 5] = ["/d/0", "/d/1", "/d/2", "/d/3", "/d/4"];
/// Parent of sequential nodes that clients create but never delete.
const QUEUE: &str = "/q";
/// Parent of ephemeral nodes.
pub const EPHEMERALS: &str = "/e";
/// Parent of the lock queue. Each waiting client has a node here, and the one with the lowest sequence number holds the
/// lock.
pub const LOCK: &str = "/lock";
/// A node that only the lock holder may write.
pub const LOCKED: &str = "/locked";
/// Parent of the nodes that each client creates for its own use. These nodes use all the create modes, and may have
/// children of their own.
pub const OWN: &str = "/o";

/// Users that appear in ACLs.
///
/// Before the test run, each user's ACL is set on one of the [`REGISTERS`] nodes and left there, so that the servers'
/// ACL table never grows during the run. This works around a bug in Java ZooKeeper: if a new ACL appears while a
/// snapshot is being written, a node may refer to an ACL that the snapshot lacks, and the snapshot may fail to load.
pub(crate) const USERS: [&str; 4] = ["ann:x", "bob:x", "eve:x", "tom:x"];

/// Maximum number of ephemeral nodes per client.
const EPHEMERALS_MAX: usize = 3;
/// Maximum number of nodes below [`OWN`] per client, not counting sequential nodes.
const OWN_MAX: usize = 30;
/// How many times a client polls the lock queue before giving up on the lock.
const LOCK_LOOKS: u32 = 12;
/// Two TTLs in milliseconds. The short one expires during a test run, and the long one never does.
const BRIEF_MS: i64 = 500;
const LONG_MS: i64 = 7 * 24 * 3_600_000;

/// Name suffixes for ephemeral nodes, nodes with a short TTL, and containers. These are the nodes under [`OWN`] that
/// the servers delete automatically.
pub(crate) const FLEETING: [&str; 3] = [".ephemeral", ".brief", ".container"];

/// Kinds of nodes below [`OWN`], each with its name suffix.
const KINDS: [(Mode, &str); 9] = [
    (Mode::Persistent, ""),
    (Mode::Persistent, ".null"),
    (Mode::Ephemeral, FLEETING[0]),
    (Mode::Ttl(BRIEF_MS), FLEETING[1]),
    (Mode::Container, FLEETING[2]),
    (Mode::Ttl(LONG_MS), ".ttl"),
    (Mode::Sequential, "-"),
    (Mode::TtlSequential(LONG_MS), "-"),
    (Mode::EphemeralSequential, ".ephemeral-"),
];

/// A client that sends random requests until the test run ends.
#[derive(Debug)]
pub struct Worker {
    /// The client.
    pub client: Client,
    /// Last known data version of each node.
    versions: BTreeMap<String, i32>,
    /// Id of the current session. The next two fields describe this session, and are reset when a new one starts.
    session: Option<i64>,
    ephemerals: Vec<String>,
    /// Whether the session may still have a node in the lock queue.
    litters: bool,
    /// Nodes that this client created below [`OWN`]. Parents come before their children.
    own: Vec<String>,
}

impl Worker {
    /// Creates a worker. [`Worker::run`] sends the requests.
    pub fn new(client: Client) -> Self {
        Self {
            client,
            versions: BTreeMap::new(),
            session: None,
            ephemerals: Vec::new(),
            litters: false,
            own: Vec::new(),
        }
    }

    /// Sends requests until the test run ends.
    pub fn run(&mut self) {
        while !self.client.is_over() && self.client.connect() {
            if self.client.session() != self.session {
                self.begin_session();
            }
            if self.client.habits().follows && !self.client.watches_list() {
                self.follow();
            }
            if self.litters {
                self.tidy();
            }
            self.step();
            let pause_us = u64::try_from(self.client.habits().think.as_micros()).unwrap_or(u64::MAX);
            if pause_us > 0 {
                thread::sleep(Duration::from_micros(self.client.random.below(pause_us)));
            }
        }
    }

    /// Creates an ephemeral node at the start of each session. This upgrades a local session to a global one, and lets
    /// later reads of the node show whether the session is still alive.
    fn begin_session(&mut self) {
        self.session = self.client.session();
        self.ephemerals.clear();
        self.litters = false;
        let create = self.create(EPHEMERALS, Mode::Ephemeral, "");
        self.send(&[create]);
    }

    fn follow(&mut self) {
        if let Some(Outcome::Done {
            answer: Answer::Data { value, .. },
            ..
        }) = self.send(&[Request::Get(CONFIG.to_owned())]).pop()
        {
            self.client.follow(&value);
        }
    }

    fn step(&mut self) {
        let habits = *self.client.habits();
        if habits.in_flight > 1 && !self.client.random.once_in(8) {
            let count = 1 + self.client.random.below(habits.in_flight);
            let requests: Vec<Request> = (0..count).map(|_| self.request()).collect();
            self.send(&requests);
            return;
        }
        match self.client.random.below(100) {
            0..75 => {
                let request = self.request();
                self.send(&[request]);
            }
            75..85 => {
                let get = self.get(&REGISTERS);
                self.send(&[Request::Sync, get]);
            }
            85..88 => self.look_at_ephemerals(),
            88..92 => self.lock(),
            92..98 => self.burst(),
            98 if habits.moves => self.client.hang_up(),
            99 if habits.ends => self.end_session(),
            _ => {}
        }
    }

    /// Returns a random request. It does not depend on any outstanding reply, so several of these requests can be
    /// pipelined.
    fn request(&mut self) -> Request {
        match self.client.random.below(80) {
            0..13 => self.set(&REGISTERS, false),
            13..25 => self.set(&REGISTERS, true),
            25..39 => self.get(&REGISTERS),
            39..52 => self.churn(),
            52..58 => self.set_two(),
            58..61 => self.create(QUEUE, Mode::Sequential, "-"),
            61..67 => self.ephemeral(),
            _ => self.own(),
        }
    }

    fn end_session(&mut self) {
        match self.client.random.below(6) {
            0 => {
                self.send(&[Request::Close]);
            }
            // Pipeline these requests, so that the session sometimes ends before its creates are acknowledged.
            1 => {
                let mut requests: Vec<Request> = (0..3).map(|_| self.create(EPHEMERALS, Mode::Ephemeral, "")).collect();
                requests.push(Request::Close);
                self.send(&requests);
            }
            2 => self.client.abandon(),
            _ => self.client.hang_up(),
        }
    }

    /// Returns a request that creates a child of `parent`. The child gets a unique name with the suffix `ending`.
    fn create(&mut self, parent: &str, mode: Mode, ending: &str) -> Request {
        let path = format!("{parent}/{}{ending}", self.client.name());
        let value = self.client.value();
        Request::Create { path, value, mode }
    }

    fn set(&mut self, paths: &[&str], conditional: bool) -> Request {
        let path = (*self.client.random.pick(paths)).to_owned();
        let version = if conditional { self.version(&path) } else { -1 };
        let value = self.client.value();
        Request::Set { path, value, version }
    }

    /// Returns the last known data version of a node.
    fn version(&self, path: &str) -> i32 {
        self.versions.get(path).copied().unwrap_or(0)
    }

    fn get(&mut self, paths: &[&str]) -> Request {
        Request::Get((*self.client.random.pick(paths)).to_owned())
    }

    fn churn(&mut self) -> Request {
        let path = (*self.client.random.pick(&CHURN)).to_owned();
        match self.client.random.below(8) {
            0..3 => Request::Create {
                value: self.client.value(),
                path,
                mode: Mode::Persistent,
            },
            3 => Request::Delete { path, version: -1 },
            4 => Request::Delete {
                version: self.version(&path),
                path,
            },
            5 => self.set(&CHURN, true),
            6 => self.set(&CHURN, false),
            _ => self.get(&CHURN),
        }
    }

    /// Returns a multi that checks the version of one of the [`REGISTERS`] nodes and sets the data of two others. Half
    /// of the time, the check accepts any version.
    fn set_two(&mut self) -> Request {
        let first = self.client.random.below(5);
        let path = |step: u64| REGISTERS[usize::try_from((first + step) % 5).unwrap_or(0)].to_owned();
        let version = match self.client.random.once_in(2) {
            true => self.version(&path(2)),
            false => -1,
        };
        let mut parts = vec![Request::Check { path: path(2), version }];
        parts.extend([0, 1].map(|step| Request::Set {
            path: path(step),
            value: self.client.value(),
            version: -1,
        }));
        Request::Multi(parts)
    }

    fn ephemeral(&mut self) -> Request {
        let is_full = self.ephemerals.len() >= EPHEMERALS_MAX;
        if let Some(path) = self.ephemerals.pop_if(|_| is_full || self.client.random.once_in(3)) {
            return Request::Delete { path, version: -1 };
        }
        let create = self.create(EPHEMERALS, Mode::Ephemeral, "");
        self.ephemerals.extend(create.path().map(str::to_owned));
        create
    }

    /// Returns a random request for a node below [`OWN`], or for one of that node's children. Some of these requests
    /// are expected to fail, for example because they specify an outdated version.
    fn own(&mut self) -> Request {
        if self.own.len() >= OWN_MAX
            && let Some(path) = self.own.pop()
        {
            return Request::Delete { path, version: -1 };
        }
        let choice = self.client.random.below(14);
        if choice < 4 || self.own.is_empty() {
            let (mode, ending) = *self.client.random.pick(&KINDS);
            let mut create = self.create(OWN, mode, ending);
            if let (Request::Create { value, .. }, ".null") = (&mut create, ending) {
                NULL.clone_into(value);
            }
            if !mode.is_sequential() {
                self.own.extend(create.path().map(str::to_owned));
            }
            return create;
        }
        let path = self.client.random.pick(&self.own).clone();
        let version = if self.client.random.once_in(2) {
            self.version(&path)
        } else {
            -1
        };
        match choice {
            4..6 => {
                let create = self.create(&path, Mode::Persistent, "");
                self.own.extend(create.path().map(str::to_owned));
                create
            }
            6 | 7 => Request::Set {
                value: self.client.value(),
                path,
                version,
            },
            8 => Request::SetAcl {
                user: (*self.client.random.pick(&USERS)).to_owned(),
                path,
                version: -1,
            },
            9 => Request::Delete { path, version },
            10 => Request::GetAcl(path),
            11 => Request::Children(path),
            12 => Request::Get(path),
            _ => self.own_multi(path),
        }
    }

    /// Returns a multi that writes to the node at `path`. One in three of these multis specifies an impossible version,
    /// and so must fail without changing anything. The others usually succeed.
    fn own_multi(&mut self, path: String) -> Request {
        let mut child = self.create(&path, Mode::Persistent, "");
        let fails = self.client.random.once_in(3);
        let version = if fails { i32::MAX } else { -1 };
        if fails {
            child = self.create(OWN, Mode::Persistent, ".never");
        }
        let set = Request::Set {
            path: path.clone(),
            value: self.client.value(),
            version,
        };
        let check = Request::Check { path, version: -1 };
        Request::Multi(vec![check, child, set])
    }

    /// Lists all clients' ephemeral nodes and reads one of them.
    fn look_at_ephemerals(&mut self) {
        let names = self.list(EPHEMERALS).unwrap_or_default();
        if !names.is_empty() {
            let path = format!("{EPHEMERALS}/{}", self.client.random.pick(&names));
            self.send(&[Request::Get(path)]);
        }
    }

    /// Pipelines several writes and reads. Each read must reflect the preceding writes.
    fn burst(&mut self) {
        let mut requests = Vec::new();
        for _ in 0..3 {
            let set = self.set(&REGISTERS, false);
            let get = Request::Get(set.path().unwrap_or_default().to_owned());
            requests.extend([set, get]);
        }
        requests.push(Request::Sync);
        requests.push(self.get(&REGISTERS));
        self.send(&requests);
    }

    /// Joins the lock queue, and performs some writes if the client acquires the lock soon enough. Then leaves the
    /// queue.
    fn lock(&mut self) {
        self.litters = true;
        let create = self.create(LOCK, Mode::EphemeralSequential, "-");
        let Some(Outcome::Done {
            answer: Answer::Created { path, .. },
            ..
        }) = self.send(&[create]).pop()
        else {
            return;
        };
        for _ in 0..LOCK_LOOKS {
            let Some(names) = self.list(LOCK) else { return };
            let first = names.iter().min_by_key(|name| number(name));
            if first.is_some_and(|name| path.ends_with(name.as_str())) {
                if !self.hold(&path) {
                    return;
                }
                break;
            }
            thread::sleep(Duration::from_millis(10));
        }
        self.litters = !self.leave(path);
    }

    /// Writes to [`LOCKED`] as the lock holder. Returns `false` if a write fails.
    fn hold(&mut self, path: &str) -> bool {
        (0..=self.client.random.below(3)).all(|_| {
            let check = Request::Check {
                path: path.to_owned(),
                version: -1,
            };
            let set = self.set(&[LOCKED], false);
            matches!(
                self.send(&[Request::Multi(vec![check, set])])[..],
                [Outcome::Done { .. }]
            )
        })
    }

    /// Deletes a node from the lock queue. Returns `true` if the node is known to be gone.
    fn leave(&mut self, path: String) -> bool {
        let outcomes = self.send(&[Request::Delete { path, version: -1 }]);
        matches!(outcomes[..], [Outcome::Done { .. } | Outcome::Refused { .. }])
    }

    /// Deletes all of this client's nodes from the lock queue. Nodes can be left over when the reply to a create or
    /// delete is lost.
    fn tidy(&mut self) {
        // Send a `sync` first. Otherwise the child list may be stale, and miss a node whose create reply was lost.
        self.send(&[Request::Sync]);
        let Some(names) = self.list(LOCK) else { return };
        let own = names.iter().filter(|name| self.client.made(name));
        let own: Vec<String> = own.map(|name| format!("{LOCK}/{name}")).collect();
        self.litters = !own.into_iter().all(|path| self.leave(path));
    }

    fn list(&mut self, path: &str) -> Option<Vec<String>> {
        match self.send(&[Request::Children(path.to_owned())]).pop() {
            Some(Outcome::Done {
                answer: Answer::Children { names, .. },
                ..
            }) => Some(names),
            _ => None,
        }
    }

    /// Sends requests and returns their outcomes, or an empty list if the test run has ended. Remembers the data
    /// versions from the replies.
    fn send(&mut self, requests: &[Request]) -> Vec<Outcome> {
        let outcomes = self.client.call(requests);
        for (request, outcome) in requests.iter().zip(&outcomes) {
            let Outcome::Done { answer, .. } = outcome else {
                continue;
            };
            let version = match answer {
                Answer::Data { stat, .. } | Answer::Stat(stat) => stat.version,
                Answer::Created { .. } => 0,
                _ => continue,
            };
            if let Some(path) = request.path() {
                self.versions.insert(path.to_owned(), version);
            }
        }
        outcomes
    }
}

/// Returns the sequence number at the end of a sequential node's name.
pub fn number(name: &str) -> Option<i64> {
    name.rsplit('-').next()?.parse().ok()
}
