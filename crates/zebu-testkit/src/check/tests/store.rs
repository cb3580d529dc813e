//! Generates histories by simulating a correct store: writes are applied one at a time, servers lag by a random number
//! of writes, and some requests and replies are lost.

use std::collections::{BTreeMap, VecDeque};

use crate::check::folders::parent;
use crate::client::{Event, Mode, Stat, code};
use crate::history::{Answer, Outcome, Record, Request};
use crate::load::worker::{EPHEMERALS, LOCK, LOCKED, OWN, number};
use crate::random::Random;

const SERVERS: usize = 3;
const CLIENTS: u32 = 5;
const KEYS: [&str; 3] = ["/r/0", "/r/1", "/d/0"];

#[derive(Clone, Debug, Default)]
struct Node {
    value: String,
    user: String,
    stat: Stat,
    /// Number of children created so far.
    created: i32,
}

impl Node {
    /// Returns the Stat as clients see it: its `cversion` counts both creations and deletions.
    fn stat(&self) -> Stat {
        Stat {
            cversion: 2 * self.created - self.stat.num_children,
            ..self.stat
        }
    }

    fn at(&self, version: i32) -> Result<(), i32> {
        match version {
            -1 => Ok(()),
            version if version == self.stat.version => Ok(()),
            _ => Err(code::BAD_VERSION),
        }
    }
}

/// All nodes as of the transaction with this zxid.
#[derive(Clone, Debug, Default)]
struct State {
    zxid: i64,
    nodes: BTreeMap<String, Node>,
}

impl State {
    fn node(&mut self, path: &str) -> Result<&mut Node, i32> {
        self.nodes.get_mut(path).ok_or(code::NO_NODE)
    }

    fn create(&mut self, path: &str, value: &str, mode: Mode, session: i64) -> Result<Answer, i32> {
        let zxid = self.zxid;
        let mut path = path.to_owned();
        if !parent(&path).is_empty() {
            let folder = self.node(parent(&path))?;
            if folder.stat.ephemeral_owner != 0 {
                return Err(code::NO_CHILDREN_FOR_EPHEMERALS);
            }
            if mode.is_sequential() {
                path = format!("{path}{:010}", folder.created);
            }
        }
        if self.nodes.contains_key(&path) {
            return Err(code::NODE_EXISTS);
        }
        if let Ok(folder) = self.node(parent(&path)) {
            folder.created += 1;
            folder.stat.num_children += 1;
            folder.stat.pzxid = zxid;
        }
        let stat = Stat {
            czxid: zxid,
            mzxid: zxid,
            pzxid: zxid,
            ephemeral_owner: if mode.is_ephemeral() { session } else { 0 },
            ..Stat::default()
        };
        let value = value.to_owned();
        let node = Node {
            value,
            stat,
            ..Node::default()
        };
        self.nodes.insert(path.clone(), node);
        Ok(Answer::Created { path, stat: Some(stat) })
    }

    fn remove(&mut self, path: &str) {
        let zxid = self.zxid;
        self.nodes.remove(path);
        if let Ok(folder) = self.node(parent(path)) {
            folder.stat.num_children -= 1;
            folder.stat.pzxid = zxid;
        }
    }

    fn apply(&mut self, request: &Request, session: i64) -> Result<Answer, i32> {
        let zxid = self.zxid;
        match request {
            Request::Create { path, value, mode } => self.create(path, value, *mode, session),
            Request::Set { path, value, version } => {
                let node = self.node(path)?;
                node.at(*version)?;
                node.value.clone_from(value);
                node.stat.version += 1;
                node.stat.mzxid = zxid;
                Ok(Answer::Stat(node.stat()))
            }
            Request::Delete { path, version } => {
                let node = self.node(path)?;
                node.at(*version)?;
                if node.stat.num_children > 0 {
                    return Err(code::NOT_EMPTY);
                }
                self.remove(path);
                Ok(Answer::Nothing)
            }
            Request::SetAcl { path, user, .. } => {
                let node = self.node(path)?;
                node.user.clone_from(user);
                node.stat.aversion += 1;
                Ok(Answer::Stat(node.stat()))
            }
            Request::Check { path, version } => self.node(path)?.at(*version).map(|()| Answer::Nothing),
            Request::Multi(parts) => {
                let mut next = self.clone();
                let answers: Result<Vec<_>, _> = parts.iter().map(|part| next.apply(part, session)).collect();
                let answers = answers?;
                *self = next;
                Ok(Answer::Multi(answers))
            }
            Request::Close => {
                self.end(session);
                Ok(Answer::Nothing)
            }
            Request::Get(_) | Request::Children(_) | Request::GetAcl(_) | Request::Sync => self.read(request),
        }
    }

    fn end(&mut self, session: i64) {
        let own = |(path, node): (&String, &Node)| (node.stat.ephemeral_owner == session).then(|| path.clone());
        let gone: Vec<String> = self.nodes.iter().filter_map(own).collect();
        gone.iter().for_each(|path| self.remove(path));
    }

    fn read(&self, request: &Request) -> Result<Answer, i32> {
        let Some(path) = request.path() else {
            return Ok(Answer::Nothing);
        };
        let node = self.nodes.get(path).ok_or(code::NO_NODE)?;
        let stat = node.stat();
        Ok(match request {
            Request::Get(_) => Answer::Data {
                value: node.value.clone(),
                stat,
            },
            Request::GetAcl(_) => Answer::Acl {
                user: node.user.clone(),
                stat,
            },
            _ => {
                let prefix = format!("{path}/");
                let names = self.nodes.keys().filter_map(|path| path.strip_prefix(&prefix));
                let names = names.filter(|name| !name.contains('/')).map(str::to_owned).collect();
                Answer::Children { names, stat }
            }
        })
    }

    /// Returns the events that a server must send for `watches`, and removes the watches that fired. `watches` maps
    /// each watch to the zxid at which it was set.
    fn events(&self, watches: &mut BTreeMap<(String, bool), i64>) -> Vec<Event> {
        let mut events = Vec::new();
        watches.retain(|(path, is_list), since| {
            let kind = match self.nodes.get(path) {
                None => Event::DELETED,
                Some(node) if *is_list && node.stat.pzxid > *since => Event::CHILDREN,
                Some(node) if !*is_list && node.stat.mzxid > *since => Event::DATA,
                Some(_) => return true,
            };
            events.push(Event {
                kind,
                path: path.clone(),
            });
            false
        });
        // Deleting a node fires only one event, even if both its data and its children are watched.
        events.dedup();
        events
    }
}

struct Client {
    id: u32,
    connection: u32,
    session: i64,
    server: usize,
    ephemerals: Vec<String>,
    values: u32,
    plan: VecDeque<Request>,
    records: Vec<Record>,
    /// The request in flight and its send time.
    sent: Option<(u64, Request)>,
    lock: Option<String>,
    versions: BTreeMap<String, i32>,
    /// Zxid at which each watch was set. The key is the path and a flag, which is true for a child watch and false for
    /// a data watch.
    watches: BTreeMap<(String, bool), i64>,
}

struct World {
    random: Random,
    now_ns: u64,
    sessions: i64,
    states: Vec<State>,
    /// For each simulated server, the index in `states` of the state that it has reached.
    applied: [usize; SERVERS],
    /// Controls how often replies are dropped: 40 means about one reply in 40. Ignored during a burst of losses, when
    /// half of all replies are dropped.
    lost: u64,
    storm: u32,
}

impl World {
    fn new(seed: u64, lost: u64) -> Self {
        Self {
            random: Random::new(seed),
            lost,
            storm: 0,
            now_ns: 1,
            sessions: 0,
            states: vec![State::default()],
            applied: [0; SERVERS],
        }
    }

    fn tick(&mut self) -> u64 {
        self.now_ns += 1 + self.random.below(3);
        self.now_ns
    }

    /// Returns whether the next reply is lost. Losses sometimes come in bursts ("storms"), because real faults affect
    /// many clients at the same time.
    fn loses(&mut self) -> bool {
        self.storm = match self.storm {
            0 if self.random.once_in(300) => 30,
            left => left.saturating_sub(1),
        };
        self.random.once_in(if self.storm > 0 { 2 } else { self.lost })
    }

    /// Executes a write. Every write gets a new zxid, even if it fails.
    fn write(&mut self, request: &Request, session: i64) -> (i64, Result<Answer, i32>) {
        let mut state = self.states[self.states.len() - 1].clone();
        state.zxid += 1;
        let zxid = state.zxid;
        let answer = state.apply(request, session);
        self.states.push(state);
        (zxid, answer)
    }

    fn session(&mut self) -> i64 {
        self.sessions += 1;
        self.sessions
    }
}

impl Client {
    fn new(id: u32, world: &mut World) -> Self {
        Self {
            id,
            connection: 1,
            session: world.session(),
            server: 0,
            ephemerals: Vec::new(),
            values: 0,
            plan: VecDeque::new(),
            records: Vec::new(),
            sent: None,
            lock: None,
            versions: BTreeMap::new(),
            watches: BTreeMap::new(),
        }
    }

    fn value(&mut self) -> String {
        self.values += 1;
        format!("{}-{}", self.id, self.values)
    }

    fn next(&mut self, random: &mut Random) -> Request {
        if let Some(request) = self.plan.pop_front() {
            return request;
        }
        let path = (*random.pick(&KEYS)).to_owned();
        let value = self.value();
        let known = self.versions.get(&path).copied().unwrap_or(0);
        let version = if random.once_in(3) { known } else { -1 };
        match random.below(17) {
            0..3 => Request::Set { path, value, version },
            3 | 4 => Request::Get(path),
            5 => {
                self.plan.push_back(Request::Get(path));
                Request::Sync
            }
            6 if path.starts_with("/d") => Request::Delete { path, version },
            6 | 7 => Request::Create {
                path: "/d/0".to_owned(),
                value,
                mode: Mode::Persistent,
            },
            8 => Request::Create {
                path: format!("/q/{value}-"),
                value,
                mode: Mode::Sequential,
            },
            9 => match self.ephemerals.pop() {
                Some(path) if random.once_in(2) => Request::Delete { path, version: -1 },
                _ => {
                    let path = format!("{EPHEMERALS}/{value}");
                    self.ephemerals.push(path.clone());
                    Request::Create {
                        path,
                        value,
                        mode: Mode::Ephemeral,
                    }
                }
            },
            10 => Request::Children(EPHEMERALS.to_owned()),
            11 => Request::Multi(vec![
                Request::Set {
                    path: KEYS[0].to_owned(),
                    value,
                    version,
                },
                Request::Set {
                    path: KEYS[1].to_owned(),
                    value: self.value(),
                    version: -1,
                },
            ]),
            12 => Request::SetAcl {
                path,
                user: value,
                version: -1,
            },
            13 => Request::GetAcl(path),
            14 | 15 => Self::own(&value, random),
            _ if random.once_in(25) => Request::Close,
            _ if self.lock.is_none() => Request::Create {
                path: format!("{LOCK}/{value}-"),
                value,
                mode: Mode::EphemeralSequential,
            },
            _ => Request::Children(LOCK.to_owned()),
        }
    }

    /// Returns a random write to a node under `/o`, or to one of that node's children. The write is not guaranteed to
    /// succeed.
    fn own(value: &str, random: &mut Random) -> Request {
        let folder = format!("/o/{}", random.below(4));
        let child = format!("{folder}/{value}");
        match random.below(6) {
            0 | 1 => Request::Create {
                path: folder,
                value: value.to_owned(),
                mode: Mode::Persistent,
            },
            2 | 3 => Request::Create {
                path: child,
                value: value.to_owned(),
                mode: Mode::Persistent,
            },
            4 => Request::Delete {
                path: folder,
                version: -1,
            },
            _ => Request::Children(folder),
        }
    }

    /// Sends the next request, or completes the request in flight.
    fn step(&mut self, world: &mut World) {
        let Some((sent_ns, request)) = self.sent.take() else {
            let request = self.next(&mut world.random);
            self.sent = Some((world.tick(), request));
            return;
        };
        let lost = world.loses();
        let outcome = self.finish(world, sent_ns, &request, lost);
        self.learn(world, &request, &outcome);
    }

    /// Sends a request and completes it. The reply is never lost.
    fn ask(&mut self, world: &mut World, request: &Request) {
        let sent_ns = world.tick();
        self.finish(world, sent_ns, request, false);
    }

    fn finish(&mut self, world: &mut World, sent_ns: u64, request: &Request, lost: bool) -> Outcome {
        // If `lost` is true, the client gets no reply, and the server executes the request only half of the time.
        let mut outcome = Outcome::Unknown;
        if !lost || world.random.once_in(2) {
            outcome = self.carry_out(world, request);
        }
        let mut events = Vec::new();
        if lost {
            outcome = Outcome::Unknown;
        } else {
            events = world.states[world.applied[self.server]].events(&mut self.watches);
        }
        let watch = match request {
            Request::Get(path) => Some((path.clone(), false)),
            Request::Children(path) => Some((path.clone(), true)),
            _ => None,
        };
        let watch = watch.filter(|watch| !self.watches.contains_key(watch) && world.random.once_in(4));
        if let (Some(watch), Outcome::Done { zxid, .. }) = (&watch, &outcome) {
            self.watches.insert(watch.clone(), *zxid);
        }
        self.records.push(Record {
            client: self.id,
            connection: self.connection,
            session: self.session,
            lives_ms: 0,
            server: u8::try_from(self.server).unwrap(),
            sent_ns,
            returned_ns: world.tick(),
            request: request.clone(),
            watch: watch.is_some(),
            events,
            outcome: outcome.clone(),
        });
        outcome
    }

    fn carry_out(&mut self, world: &mut World, request: &Request) -> Outcome {
        let (zxid, answer) = if request.is_write() {
            let done = world.write(request, self.session);
            world.applied[self.server] = world.states.len() - 1;
            done
        } else {
            let newest = world.states.len() - 1;
            let behind = newest - world.applied[self.server];
            let steps = match request {
                Request::Sync => behind,
                _ => usize::try_from(world.random.below(3)).unwrap().min(behind),
            };
            world.applied[self.server] += steps;
            let state = &world.states[world.applied[self.server]];
            (state.zxid, state.read(request))
        };
        let part = (!matches!(request, Request::Multi(_))).then_some(0);
        match answer {
            Ok(answer) => Outcome::Done { zxid, answer },
            Err(code) => Outcome::Refused { zxid, code, part },
        }
    }

    fn learn(&mut self, world: &mut World, request: &Request, outcome: &Outcome) {
        if *outcome == Outcome::Unknown || *request == Request::Close {
            self.connection += 1;
            self.plan.clear();
            // Reconnect to the most up-to-date server. A client must not move to a server that is behind the last zxid
            // it has seen, and this choice rules that out.
            let furthest = (0..SERVERS).max_by_key(|server| world.applied[*server]);
            self.server = furthest.unwrap_or(0);
            let expires = *request != Request::Close && world.random.once_in(2);
            if expires {
                let mut state = world.states[world.states.len() - 1].clone();
                state.zxid += 1;
                state.end(self.session);
                world.states.push(state);
            }
            if expires || *request == Request::Close {
                if *request == Request::Close && *outcome == Outcome::Unknown {
                    let _ = world.write(&Request::Close, self.session);
                }
                self.session = world.session();
                self.watches.clear();
                self.ephemerals.clear();
                self.lock = None;
            }
            return;
        }
        match (request, outcome) {
            (
                Request::Get(path),
                Outcome::Done {
                    answer: Answer::Data { stat, .. },
                    ..
                },
            ) => {
                self.versions.insert(path.clone(), stat.version);
            }
            (
                Request::Create {
                    mode: Mode::EphemeralSequential,
                    ..
                },
                Outcome::Done {
                    answer: Answer::Created { path, .. },
                    ..
                },
            ) => {
                self.lock = Some(path.clone());
                self.plan.push_back(Request::Children(LOCK.to_owned()));
            }
            (
                Request::Children(folder),
                Outcome::Done {
                    answer: Answer::Children { names, .. },
                    ..
                },
            ) if folder == LOCK => {
                let first = names.iter().min_by_key(|name| number(name));
                let Some(own) = self.lock.clone() else { return };
                if first.is_some_and(|first| own.ends_with(first.as_str())) {
                    let value = self.value();
                    self.plan.push_back(Request::Multi(vec![
                        Request::Check {
                            path: own.clone(),
                            version: -1,
                        },
                        Request::Set {
                            path: LOCKED.to_owned(),
                            value,
                            version: -1,
                        },
                    ]));
                    self.plan.push_back(Request::Children(LOCK.to_owned()));
                    if world.random.once_in(2) {
                        self.plan.pop_back();
                        self.plan.push_back(Request::Delete { path: own, version: -1 });
                        self.lock = None;
                    }
                }
            }
            _ => {}
        }
    }
}

/// Returns a correct history.
pub(super) fn good(seed: u64, steps: u32) -> Vec<Record> {
    lossy(seed, steps, 40)
}

/// Like [`good`], but the caller chooses how often replies are dropped. For example, `lost = 10` drops about one reply
/// in ten.
pub(super) fn lossy(seed: u64, steps: u32, lost: u64) -> Vec<Record> {
    let mut world = World::new(seed, lost);
    let mut clients: Vec<Client> = (0..=CLIENTS).map(|id| Client::new(id, &mut world)).collect();
    // Create the initial nodes with requests whose replies are never lost.
    for path in [LOCKED, "/r", "/d", "/q", EPHEMERALS, LOCK, OWN, KEYS[0], KEYS[1]] {
        let value = clients[0].value();
        let create = Request::Create {
            path: path.to_owned(),
            value,
            mode: Mode::Persistent,
        };
        clients[0].ask(&mut world, &create);
    }
    for _ in 0..steps {
        let client = 1 + usize::try_from(world.random.below(CLIENTS.into())).unwrap();
        clients[client].step(&mut world);
    }
    let mut last = clients.remove(0);
    for client in &mut clients {
        // Drop the requests in flight: they are never answered.
        client.plan.clear();
        if client.sent.take().is_none() {
            client.sent = Some((world.tick(), Request::Close));
            client.step(&mut world);
        }
        let session = client.session;
        let _ = world.write(&Request::Close, session);
    }
    last.ask(&mut world, &Request::Sync);
    for path in [EPHEMERALS, LOCK, "/q", OWN] {
        last.ask(&mut world, &Request::Children(path.to_owned()));
    }
    for path in KEYS {
        last.ask(&mut world, &Request::Get(path.to_owned()));
    }
    let mut records = last.records;
    records.extend(clients.into_iter().flat_map(|client| client.records));
    records
}
