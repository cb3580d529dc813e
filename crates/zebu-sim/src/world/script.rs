//! Scripted simulations: the test decides which faults occur and when. Only delays are random.

use zebu_member::MoveRefusal;
use zebu_proto::CreateMode;
use zebu_proto::client::MultiOp;
use zebu_proto::quorum::Role;
use zebu_store::sim_disk::Fault;

use super::clients::State;
use super::membership::Change;
use super::requests::{Request, create};
use super::*;

/// An ensemble with scripted faults. Servers are identified by their index, starting at 0. Clients send only the
/// requests that the scenario asks for.
///
/// Scenarios check all the same invariants as campaigns. Methods return the first violated invariant as a
/// [`Violation`].
pub struct Ensemble {
    pub(super) world: World,
    /// The index of each server's dedicated client, keyed by server index.
    clients: BTreeMap<usize, usize>,
    /// Election notifications saved for duplicate delivery, as `(sender, receiver, message)`.
    doubled: Vec<(usize, usize, Rc<[u8]>)>,
}

/// A client's request in a scenario. No two writes have the same data.
#[derive(Clone, Copy, Debug)]
pub enum Op<'a> {
    /// Creates a node.
    Create(&'a str, CreateMode),
    /// Sets a node's data.
    Set(&'a str),
    /// Deletes a node.
    Delete(&'a str),
    /// Executes all of these operations or none of them.
    Multi(&'a [Self]),
    /// Reads a node and sets a watch.
    Get(&'a str),
    /// Sends a `sync`. Later reads then include all writes acknowledged before it.
    Sync,
    /// Closes the session.
    Close,
}

/// One step of a membership change.
#[derive(Clone, Copy, Debug)]
pub enum Part {
    /// Makes a server a voter.
    Join(usize),
    /// Makes a server an observer.
    Observe(usize),
    /// Makes a server a voter, and changes its ports.
    Move(usize),
    /// Removes a server from the ensemble.
    Leave(usize),
}

impl Op<'_> {
    fn request(&self, random: &mut Random) -> Request {
        let data = random.next().to_be_bytes();
        match self {
            Self::Create(path, mode) => Request::create(path, *mode, &data),
            Self::Set(path) => Request::set(path, &data, -1),
            Self::Delete(path) => Request::delete(path),
            Self::Multi(ops) => Request::multi(ops.iter().filter_map(|op| op.element(&data)).collect()),
            Self::Get(path) => Request::get(path, true, false),
            Self::Sync => Request::sync(),
            Self::Close => Request::close(),
        }
    }

    /// Returns the operation as an element of a multi, or `None` if a multi cannot contain it.
    fn element<'b>(&'b self, data: &'b [u8]) -> Option<MultiOp<'b>> {
        match self {
            Self::Create(path, mode) => Some(MultiOp::Create(create(path, *mode, data))),
            Self::Set(path) => Some(MultiOp::SetData {
                path: (*path).into(),
                data: Some(data),
                version: -1,
            }),
            Self::Delete(path) => Some(MultiOp::Delete {
                path: (*path).into(),
                version: -1,
            }),
            Self::Multi(_) | Self::Get(_) | Self::Sync | Self::Close => None,
        }
    }
}

impl Ensemble {
    /// Creates an ensemble whose servers are not running yet.
    #[must_use]
    pub fn new(seed: u64, plan: Plan) -> Self {
        let plan = Plan { clients: 0, ..plan };
        let mut world = World::new(seed, plan);
        world.queue = Queue::new();
        world.is_healed = true;
        Self {
            world,
            clients: BTreeMap::new(),
            doubled: Vec::new(),
        }
    }

    /// Creates an ensemble, starts all servers, and runs until they serve clients.
    ///
    /// # Errors
    /// Returns the first invariant violation.
    pub fn idle(seed: u64, plan: Plan) -> Result<Self, Violation> {
        let mut ensemble = Self::new(seed, plan);
        (0..ensemble.world.servers.len()).try_for_each(|index| ensemble.start(index))?;
        ensemble.world.run_until(RECOVERY_MS_MAX, World::all_serve)?;
        Ok(ensemble)
    }

    /// Like [`Self::idle`], and opens a session on each member.
    ///
    /// # Errors
    /// Returns the first invariant violation.
    pub fn serving(seed: u64, plan: Plan) -> Result<Self, Violation> {
        let mut ensemble = Self::idle(seed, plan)?;
        for index in ensemble.members() {
            ensemble.client_at(index);
        }
        let all_in = |world: &World| {
            world
                .clients
                .iter()
                .all(|client| matches!(client.state, State::Open(_)))
        };
        ensemble.world.run_until(RECOVERY_MS_MAX, all_in)?;
        Ok(ensemble)
    }

    /// Runs for `ms` virtual milliseconds.
    ///
    /// # Errors
    /// Returns the first invariant violation.
    pub fn run_for(&mut self, ms: u64) -> Result<(), Violation> {
        self.world.run_for(ms)
    }

    /// Runs until a server other than `except` leads with a quorum. Returns its index.
    ///
    /// # Errors
    /// Returns the first invariant violation. Timing out also counts as a violation.
    pub fn leader_except(&mut self, except: Option<usize>) -> Result<usize, Violation> {
        let leads = |world: &World, index: &usize| {
            Some(*index) != except
                && world.servers[*index].process.as_ref().is_some_and(|process| {
                    process.machine.serving.is_some() && process.driver.member().peer().as_leader().is_some()
                })
        };
        self.world.run_until(RECOVERY_MS_MAX, |world| {
            (0..world.servers.len()).any(|index| leads(world, &index))
        })?;
        Ok((0..self.world.servers.len())
            .find(|index| leads(&self.world, index))
            .unwrap_or_default())
    }

    /// Runs until any server leads with a quorum. Returns its index.
    ///
    /// # Errors
    /// Returns the first invariant violation. Timing out also counts as a violation.
    pub fn leader(&mut self) -> Result<usize, Violation> {
        self.leader_except(None)
    }

    /// Starts a server.
    ///
    /// # Errors
    /// Returns a violation if the state that the server loads from its disk violates an invariant.
    pub fn start(&mut self, index: usize) -> Result<(), Violation> {
        self.world.start(index)
    }

    /// Starts a server as a simulated Java ZooKeeper server. It runs zebu's protocol code without zebu's
    /// remedies, and handles its log and snapshot files the way Java does.
    ///
    /// # Errors
    /// Returns a violation if the state that the server loads from its disk violates an invariant.
    pub fn start_java(&mut self, index: usize) -> Result<(), Violation> {
        self.world.servers[index].private.must_be_java = true;
        self.world.start(index)
    }

    /// Crashes a server. In a power failure, unsynced data may be lost.
    pub fn crash(&mut self, index: usize, is_power_failure: bool) {
        self.world.down(index, is_power_failure);
    }

    /// Stops a server the way an operator would. The server restarts automatically.
    ///
    /// # Errors
    /// Returns the first invariant violation.
    pub fn end(&mut self, index: usize) -> Result<(), Violation> {
        self.world.end(index)
    }

    /// Asks a leader to hand over to the server `to`, or to the best one. Returns its refusal, if any.
    ///
    /// # Errors
    /// If an invariant is violated.
    pub fn move_leader(&mut self, leader: usize, to: Option<usize>) -> Result<Option<MoveRefusal>, Violation> {
        self.world.move_leader(leader, to).map(Result::err)
    }

    /// Asks a server once to end a client's session, as an operator. Returns whether the request is taken.
    ///
    /// # Errors
    /// If an invariant is violated.
    pub fn end_session(&mut self, index: usize, client: usize) -> Result<bool, Violation> {
        let answer = self
            .world
            .end_session(self.world.side(index), self.world.clients[client].session)?;
        Ok(matches!(answer, zebu_node::EndAnswer::Ending { .. }))
    }

    /// Delays what a client sends on its current connection, including the end of the connection.
    pub fn delay_line(&mut self, client: usize, ms: u64) {
        if let State::Open(conn) = self.world.clients[client].state {
            self.world.delay_line(conn, ms);
        }
    }

    /// Replaces a server's disk with an empty one.
    pub fn wipe(&mut self, index: usize) {
        self.world.wipe(index);
    }

    /// Pauses a server's process for `ms`.
    pub fn pause(&mut self, index: usize, ms: u64) {
        self.world.freeze(index, ms);
    }

    /// Blocks a server's node thread for `ms`. Its other threads keep running.
    pub fn block_node_thread(&mut self, index: usize, ms: u64) {
        self.world.block_node_thread(index, ms);
    }

    /// Holds back for `ms` what a server and the others send to each other. Nothing is lost.
    pub fn stall_links(&mut self, index: usize, ms: u64) {
        self.world.note_silence(index, ms);
        self.world.servers[index].unlinked_until = self.world.now + ms;
    }

    /// Holds back for `ms` what a learner and its leader send to each other.
    pub fn stall_leader_link(&mut self, index: usize, ms: u64) {
        if let Some(id) = self.world.servers[index].leader_link {
            self.world.stall(id, ms);
        }
    }

    /// Delays each message between servers by `ms`, until [`Ensemble::recover`].
    pub const fn lengthen_links(&mut self, ms: u64) {
        self.world.link_ms = ms;
    }

    /// Isolates a server from all others, and ends its connections to them. All notice this immediately.
    pub fn reset_links(&mut self, index: usize) {
        self.world.isolate(index);
        self.cut_links(index);
    }

    /// Ends a server's connections to its leader or learners. All notice this immediately, and can connect again.
    pub fn cut_links(&mut self, index: usize) {
        for id in self.world.connections_of(self.world.side(index)) {
            self.world.cut(id);
        }
    }

    /// Stalls a server's disk for `ms`. Log writes do not become durable until the stall ends.
    pub fn stall_disk(&mut self, index: usize, ms: u64) {
        self.world.servers[index].stalled_until = self.world.now + ms;
    }

    /// Makes a server's disk nearly full for `ms` milliseconds. The server can still write its log.
    pub fn fill_disk(&mut self, index: usize, ms: u64) {
        self.world.fill(index, ms);
    }

    /// Impairs a server until [`Ensemble::recover`]. A hanging or nearly full disk recovers after `disk_ms`.
    pub fn impair(&mut self, index: usize, impairment: Impairment, disk_ms: u64) {
        self.world.impair(index, impairment, disk_ms);
    }

    /// Writes through each of `servers` for a while.
    ///
    /// # Errors
    /// Returns the first invariant violation. It is one if none of the servers acknowledges a write for `limit_ms`.
    pub fn check_service(&mut self, servers: &[usize], limit_ms: u64) -> Result<(), Violation> {
        self.world.check_service(servers, limit_ms)
    }

    /// Moves a server's clocks ahead by `ms`.
    pub fn jump(&mut self, index: usize, ms: u64) {
        self.world.jump(index, ms);
    }

    /// Sets a server's wall clock ahead by `ms`, or back if `ms` is negative. The monotonic clock is not affected.
    pub fn set_clock(&mut self, index: usize, ms: i64) {
        self.world.servers[index].wall_ahead += ms;
    }

    /// From now on, drops all messages from server `from` to server `to`.
    pub fn block(&mut self, from: usize, to: usize) {
        self.world.blocked.insert((from, to));
    }

    /// Isolates a server from all others. The others notice this immediately, but the isolated server does not.
    pub fn isolate(&mut self, index: usize) {
        self.world.isolate(index);
        let side = self.world.side(index);
        for id in self.world.connections_of(side) {
            self.world.cut_unnoticed(id, side);
        }
    }

    /// Removes all network blocks.
    pub fn unblock(&mut self) {
        self.world.blocked.clear();
    }

    /// Lets leaders instruct a learner to truncate its log to the start of an epoch (zxid counter 0), even though no
    /// transaction has that zxid. This imitates a quirk of Java ZooKeeper.
    pub fn cut_at_epoch_starts(&mut self) {
        self.world.cuts_at_epoch_starts = true;
        for index in 0..self.world.servers.len() {
            self.world.renew_faults(index);
        }
    }

    /// Makes followers acknowledge each transaction individually during synchronization, before they acknowledge
    /// `NEWLEADER`. Some Java releases do this.
    pub fn acknowledge_early(&mut self) {
        self.world.acknowledges_early = true;
        let processes = self
            .world
            .servers
            .iter_mut()
            .filter_map(|server| server.process.as_mut());
        processes.for_each(|process| process.machine.acknowledges_early = true);
    }

    /// Sets whether election notifications may be lost, duplicated, delayed and reordered.
    pub const fn lose_notifications(&mut self, is_so: bool) {
        self.world.loses_notifications = is_so;
    }

    /// Records the last election notification from one server to another, so that [`Ensemble::deliver_doubled`] can
    /// deliver it a second time.
    pub fn double_notification(&mut self, from: usize, to: usize) {
        if let Some((Some(notification), _)) = self.world.links.get(&(from, to)) {
            self.doubled.push((from, to, notification.clone()));
        }
    }

    /// Delivers duplicates of the election notifications that `double_notification` saved.
    pub fn deliver_doubled(&mut self) {
        for (from, to, notification) in self.doubled.drain(..) {
            self.world.at(1, Event::Notify { from, to, notification });
        }
    }

    /// Replaces a server's files with another server's.
    pub fn mix_up(&mut self, index: usize, other: usize) {
        self.world.mix_up(index, other);
    }

    /// Adds a server with the same id as an existing one, but an empty disk. Returns the new server's index.
    pub fn add_twin(&mut self, of: usize) -> usize {
        self.world.add_twin(of)
    }

    /// Returns the members of the newest configuration that has taken effect.
    #[must_use]
    pub fn members(&self) -> Vec<usize> {
        let config = self.world.newest_config();
        let is_member = |index: &usize| config.members.contains_key(&self.world.servers[*index].sid);
        (0..self.world.servers.len()).filter(is_member).collect()
    }

    /// Asks a server for a membership change. Returns whether the server is the leader and accepted the request. An
    /// accepted change may still fail.
    ///
    /// # Errors
    /// Returns the first invariant violation.
    pub fn change(&mut self, leader: usize, parts: &[Part]) -> Result<bool, Violation> {
        let mut change = Change::default();
        for part in parts {
            let (index, place, role) = match *part {
                Part::Leave(index) => {
                    change.leaving.push(self.world.servers[index].sid);
                    continue;
                }
                Part::Join(index) => (index, 0, Role::Participant),
                Part::Observe(index) => (index, 0, Role::Observer),
                Part::Move(index) => (index, 1, Role::Participant),
            };
            let sid = self.world.servers[index].sid;
            change
                .joining
                .push(format!("server.{sid}={}", membership::line(sid, place, role)));
        }
        self.world.ask_for_change(leader, &change)
    }

    /// Schedules a power failure that interrupts the saving of an ensemble configuration after the given number of
    /// steps.
    pub const fn crash_in(&mut self, steps: u64) {
        self.world.crash_in = Some(steps);
    }

    /// Sets a stopped server's initial configuration to `members`, as in a new ensemble that has never had a leader.
    pub fn set_list(&mut self, index: usize, members: &[usize]) {
        let mut list = QuorumConfig::default();
        for member in members {
            let sid = self.world.servers[*member].sid;
            list = QuorumConfig::clone(&membership::joiners_config(&list, sid));
        }
        self.world.servers[index].kept = Rc::new(RefCell::new(Kept::new(Arc::new(list))));
    }

    /// Returns whether a server is up and serving clients.
    #[must_use]
    pub fn serves(&self, index: usize) -> bool {
        let process = self.world.servers[index].process.as_ref();
        process.is_some_and(|process| process.machine.serving.is_some())
    }

    /// Returns whether a server has won an election, whether or not a quorum follows it yet.
    #[must_use]
    pub fn is_elected(&self, index: usize) -> bool {
        let process = self.world.servers[index].process.as_ref();
        process.is_some_and(|process| process.driver.member().peer().as_leader().is_some())
    }

    /// Sets the answer that the oracle (`oraclePath`) gives to a running server. The answer decides whether the server
    /// may lead alone.
    ///
    /// # Errors
    /// Returns the first invariant violation.
    pub fn answer_of_oracle(&mut self, index: usize, may_lead_alone: bool) -> Result<(), Violation> {
        let side = self.world.side(index);
        self.world
            .act(side, |member, machine| member.oracle_answered(machine, may_lead_alone))
    }

    /// Removes a server permanently.
    pub fn remove(&mut self, index: usize) {
        self.world.down(index, false);
        self.world.servers[index].is_gone = true;
    }

    /// Breaks a learner's connection after it has received `packets` more packets from the leader. The next packet is
    /// lost.
    pub const fn cut_after(&mut self, learner: usize, packets: u64) {
        self.world.cut_after = Some((learner, packets));
    }

    /// Makes a server's disk fail after `operations` successful operations.
    pub fn fail_disk(&mut self, index: usize, operations: u64, fault: Fault) {
        self.world.fail_disk_after(index, operations, fault);
    }

    /// Asks a server to create a node, with no client waiting for the reply. Returns whether the server is the leader
    /// and accepted the request.
    ///
    /// # Errors
    /// Returns the first invariant violation.
    pub fn write(&mut self, index: usize) -> Result<bool, Violation> {
        let data = self.world.random.next();
        self.world.serial += 1;
        let path = format!("/o{}", self.world.serial);
        let request = Request::create(&path, CreateMode::Persistent, &data.to_be_bytes());
        let side = self.world.side(index);
        self.world.write_at(side, request.op, &request.body)
    }

    /// Makes the client assigned to server `index` send a `sync` and then a read, if the client is connected. A stale
    /// result is a violation.
    ///
    /// # Errors
    /// Returns the first invariant violation.
    pub fn sync_and_read(&mut self, index: usize) -> Result<(), Violation> {
        let client = self.client_at(index);
        self.world
            .ask(client, vec![Request::sync(), Request::get("/k0", false, true)]);
        Ok(())
    }

    /// Adds a client with the given session timeout that connects to only one server. Returns the client's number.
    pub fn client(&mut self, index: usize, timeout_ms: i32) -> usize {
        self.world.add_client_at(index, timeout_ms)
    }

    /// Breaks a client's connection, and immediately connects the client to another server.
    pub fn go(&mut self, client: usize, index: usize) {
        self.world.go(client, index);
    }

    /// Makes a client stay silent for `ms` milliseconds, without closing its session.
    pub fn silence(&mut self, client: usize, ms: u64) {
        self.world.clients[client].silent_until = self.world.now + ms;
    }

    /// Breaks a client's connection.
    pub fn hang_up(&mut self, client: usize) {
        self.world.hang_up(client);
    }

    /// Sets the timeout that a client asks for in its next handshake.
    pub fn set_timeout(&mut self, client: usize, timeout_ms: i32) {
        self.world.clients[client].timeout_ms = timeout_ms;
    }

    /// Uses up the reserve of a server's disk for `ms` milliseconds.
    pub fn exhaust_disk(&mut self, index: usize, ms: u64) {
        self.fill_disk(index, ms);
        self.world.servers[index].exhausted_until = self.world.now + ms;
        self.world.note_full_leader(index);
    }

    /// Sends several requests from one client in a single batch. Does nothing if the client is not connected.
    pub fn ask(&mut self, client: usize, ops: &[Op<'_>]) {
        let requests = ops.iter().map(|op| op.request(&mut self.world.random)).collect();
        self.world.ask(client, requests);
    }

    /// Returns the error codes of the replies that a client has received since the last call.
    pub fn answers(&mut self, client: usize) -> Vec<i32> {
        let results = std::mem::take(&mut self.world.clients[client].results);
        results.into_iter().map(|(_, err)| err).collect()
    }

    /// Returns whether a client is connected and has a session.
    #[must_use]
    pub fn is_connected(&self, client: usize) -> bool {
        matches!(self.world.clients[client].state, State::Open(_))
    }

    /// Returns the number of times that a client has connected to a server.
    #[must_use]
    pub fn attempts(&self, client: usize) -> u64 {
        self.world.clients[client].attempts
    }

    /// Runs until a client is connected.
    ///
    /// # Errors
    /// Returns the first invariant violation. Timing out also counts as a violation.
    pub fn until_connected(&mut self, client: usize) -> Result<(), Violation> {
        let is_open = |world: &World| matches!(world.clients[client].state, State::Open(_));
        self.world.run_until(RECOVERY_MS_MAX, is_open)
    }

    /// Returns a client's session id, or 0 if it has no session.
    #[must_use]
    pub fn session(&self, client: usize) -> i64 {
        self.world.clients[client].session.0
    }

    /// Returns whether a server is running and its tree contains this node.
    #[must_use]
    pub fn has_node(&self, index: usize, path: &str) -> bool {
        let process = self.world.servers[index].process.as_ref();
        process.is_some_and(|process| process.tree().node(path).is_some())
    }

    fn client_at(&mut self, index: usize) -> usize {
        match self.clients.get(&index) {
            Some(client) => *client,
            None => {
                let client = self.world.add_client(Some(index));
                self.clients.insert(index, client);
                client
            }
        }
    }

    /// Makes a server take a snapshot. If the log lags the tree, the file is written once the log has caught up. Does
    /// nothing if the server is down or cannot take a snapshot in its current state.
    ///
    /// # Errors
    /// Returns the first invariant violation.
    pub fn snapshot(&mut self, index: usize) -> Result<(), Violation> {
        if self.world.servers[index].process.is_some() {
            self.world.take_snapshot(index)?;
        }
        Ok(())
    }

    /// Returns the number of writes that have been acknowledged to clients.
    #[must_use]
    pub fn acknowledged(&self) -> u64 {
        self.world.checker.acknowledged()
    }

    /// Returns the event counts so far.
    #[must_use]
    pub const fn report(&self) -> Report {
        self.world.report
    }

    /// Stops all faults and starts all servers. Checks that they all serve clients and reach the same state, which must
    /// include every acknowledged write.
    ///
    /// # Errors
    /// Returns the first invariant violation.
    pub fn recover(&mut self) -> Result<Report, Violation> {
        self.world.recover()
    }
}
