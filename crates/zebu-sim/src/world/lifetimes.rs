//! Checks "Dead sessions end" of `docs/guarantees.md` (I22).
//!
//! The check knows the packets of clients, the committed history, and the state of the simulated network and machines. It
//! does not ask the servers whom they hear.

use zebu_proto::SessionId;

use super::*;

/// The interval between two checks.
const CHECK_MS: u64 = 50;
/// A message or a server that is held up for longer than this counts as stalled.
const STALL_MS: u64 = 100;
/// The time that the news of a packet normally needs to reach the leader, at most.
const NEWS_MS: u64 = 500;
/// The time that the guarantee adds after a fault.
const GRACE_MS: u64 = 1500;
/// After a fault, a timeout counts as at least this long.
const TIMEOUT_MS_MIN: u64 = 1700;
/// Waiting for answers prolongs a session by at most its timeout and this time.
const WAITING_MS: u64 = 1000;
/// The time for a close and the requests before it, on a server in contact with the leader.
const CLOSE_MS: u64 = 1000;

/// The last packet of a connection, or the end of the wait for its answer.
struct LastPacket {
    server: usize,
    at: u64,
    /// When the last bytes of the client have reached the server's machine.
    arrived_at: u64,
    timeout_ms: u64,
    /// Whether the server and its observer master run zebu.
    is_zebu: bool,
}

/// A `closeSession` that a server has received.
struct Close {
    session: SessionId,
    conn: ConnId,
    server: Side,
    opened_at: u64,
    at: u64,
    /// When the server had last begun to serve.
    served_since: u64,
}

#[derive(Default)]
pub(super) struct Lifetimes {
    packets: BTreeMap<SessionId, BTreeMap<ConnId, LastPacket>>,
    closes: Vec<Close>,
    checked_at: u64,
    /// The last time at which no running leader had a quorum.
    unled_at: u64,
    /// The last election that no connection has to outlive.
    unvouched_at: u64,
    /// Until when a full disk has kept a leader from recording moves.
    unrecorded_until: u64,
}

/// Returns how long a session may outlive its last packet if its server is cut off.
fn limit_after_fault_ms(timeout_ms: u64) -> u64 {
    timeout_ms.max(TIMEOUT_MS_MIN) * 4 / 3 + GRACE_MS
}

impl Lifetimes {
    fn packets_of(&self, session: SessionId) -> impl Iterator<Item = (&ConnId, &LastPacket)> {
        self.packets.get(&session).into_iter().flatten()
    }

    /// Returns the timeouts of a session's connections, oldest first.
    pub(super) fn timeouts_ms(&self, session: SessionId) -> impl Iterator<Item = u64> {
        self.packets_of(session).map(|(_, packet)| packet.timeout_ms)
    }

    /// Returns when a server has last received or answered a packet of a session.
    pub(super) fn last_packet(&self, session: SessionId) -> Option<u64> {
        self.packets_of(session).map(|(_, packet)| packet.at).max()
    }

    /// Returns the longest time for which one packet may keep a session.
    pub(super) fn longest_ms(&self, session: SessionId) -> u64 {
        limit_after_fault_ms(self.timeouts_ms(session).max().unwrap_or(0))
    }
}

impl World {
    /// Records that a server receives or answers a packet of a connection in `ms`.
    pub(super) fn note_packet(&mut self, conn: ConnId, ms: u64) {
        let Some(line) = self.lines.get(&conn).filter(|line| line.session != SessionId::NONE) else {
            return;
        };
        let server = &self.servers[line.server.server];
        let packet = LastPacket {
            server: line.server.server,
            at: self.now + ms,
            arrived_at: line.last_arrival(),
            timeout_ms: line.timeout_ms,
            is_zebu: server.is_zebu() && (server.source.hops < 2 || server.source.is_zebu),
        };
        let packets = self.lifetimes.packets.entry(line.session).or_default();
        packets.insert(conn, packet);
    }

    /// Records that a connection ends in `ms`. That ends the wait for an answer as the answer itself would: the client may
    /// have been silent only because it waited, and gets a whole timeout to come back.
    pub(super) fn note_end_of_wait(&mut self, conn: ConnId, ms: u64) {
        if (self.lines.get(&conn)).is_some_and(|line| line.is_open && line.is_waiting()) {
            self.note_packet(conn, ms);
        }
    }

    /// Records that a server is busy for `ms`. The periodic check would miss a stall that is only a little too long.
    pub(super) fn note_work(&mut self, index: usize, ms: u64) {
        if ms > STALL_MS {
            let server = &mut self.servers[index];
            server.woke_at = server.woke_at.max(self.now + ms);
        }
    }

    /// Records that a server has received a `closeSession`.
    pub(super) fn note_close(&mut self, conn: ConnId) {
        if let Some(line) = self.lines.get(&conn).filter(|line| line.source.is_zebu) {
            self.lifetimes.closes.push(Close {
                session: line.session,
                conn,
                server: line.server,
                opened_at: line.opened_at,
                at: self.now,
                served_since: line.source.since,
            });
        }
    }

    /// Records whether connections can outlive the election in progress. They need not if a server takes part that runs
    /// Java, or has not served since its start or since it cut its log back or read its files again.
    pub(super) fn note_election(&mut self) {
        let mut running = self.servers.iter().filter(|server| server.process.is_some());
        if running.any(|server| !server.source.is_zebu || server.reloaded_at > server.source.since) {
            self.lifetimes.unvouched_at = self.now;
        }
    }

    /// Call this when a server's disk fills up, and when it begins to serve. A leader with a full disk records moves late,
    /// which ends the right of a connection to be held.
    pub(super) fn note_full_leader(&mut self, index: usize) {
        let server = &self.servers[index];
        let leads =
            |process: &Process| !self.plan.is_standalone && process.driver.member().peer().as_leader().is_some();
        if server.exhausted_until > self.now && server.process.as_ref().is_some_and(leads) {
            self.lifetimes.unrecorded_until = self.lifetimes.unrecorded_until.max(server.exhausted_until);
        }
    }

    /// Call this while a leader cannot commit. If full disks leave it without a quorum that has free space, it records moves
    /// late too.
    fn note_full_voters(&mut self) {
        let has_room = |server: &Server| server.absent_at < self.now && server.exhausted_until <= self.now;
        let is_usable = |sid| self.index_of(sid).is_some_and(|index| has_room(&self.servers[index]));
        if self.config.contains_quorum_where(is_usable) {
            return;
        }
        let voters = (0..self.servers.len()).filter(|index| self.is_voter(*index));
        let full_until = voters.map(|index| self.servers[index].exhausted_until).max();
        if let Some(until) = full_until.filter(|until| *until > self.now) {
            self.lifetimes.unrecorded_until = self.lifetimes.unrecorded_until.max(until);
        }
    }

    /// Records that a server is out of contact with its observer master, if it has one. The leader cannot tell the sessions
    /// of a master from those of its observers, so all get the longer limit while the observer may still have clients.
    pub(super) fn note_observer_missed(&mut self, index: usize) {
        if let Some(master) = self.servers[index].master {
            self.servers[master].misses_observer_until = self.now + 2 * self.sync_limit_ms() + GRACE_MS;
        }
    }

    /// Returns the leader of the newest epoch, if it still serves.
    pub(super) fn newest_leader(&self) -> Option<usize> {
        let (epoch, reign) = self.reigns.last_key_value()?;
        let process = self.servers[reign.server].process.as_ref()?;
        (process.machine.serving == Some(*epoch)).then_some(reign.server)
    }

    /// Returns whether a server runs, and has working links all the way to `leader`.
    fn is_in_contact(&self, index: usize, leader: usize) -> bool {
        let server = &self.servers[index];
        // A learner that is told to stop no longer listens to its leader, while it waits for its disk.
        let serves = (server.process.as_ref())
            .is_some_and(|process| process.machine.serving.is_some() && (process.ends_by.is_none() || index == leader));
        if !serves || server.woke_at.max(server.jumped_at) + CHECK_MS > self.now {
            return false;
        }
        let link = server.leader_link.and_then(|id| self.conns.get(&id));
        index == leader
            || link.is_some_and(|link| {
                link.is_whole() && !self.is_stalled(index) && self.is_in_contact(link.leader.server, leader)
            })
    }

    /// Returns whether messages are held up between a server and its leader.
    fn is_stalled(&self, index: usize) -> bool {
        let link = self.servers[index].leader_link.and_then(|id| self.conns.get(&id));
        link.is_some_and(|link| {
            let master = link.leader.server;
            let is_observer_master = self.servers[index].source.hops == 2 && self.servers[master].source.hops < 2;
            link.last_arrival() > self.now + STALL_MS
                || self.servers[master].woke_at > self.now
                || is_observer_master && self.is_stalled(master)
        })
    }

    /// Returns whether a leader and a quorum are in contact and can write their logs.
    fn can_commit(&self, leader: usize) -> bool {
        let works = |index: usize| {
            let server = &self.servers[index];
            server.absent_at < self.now && server.logs_at.max(server.stalled_until) <= self.now + STALL_MS
        };
        let is_in_transition = |process: &Process| process.ends_by.is_some() || process.driver.is_handing_over();
        works(leader)
            && self
                .config
                .contains_quorum_where(|sid| self.index_of(sid).is_some_and(works))
            && !self.servers[leader].process.as_ref().is_some_and(is_in_transition)
            && self.is_settled()
    }

    /// Checks that no session is open that should have ended. Call this before each event.
    pub(super) fn check_lifetimes(&mut self) -> Result<(), String> {
        if self.now < self.lifetimes.checked_at + CHECK_MS {
            return Ok(());
        }
        let checked_at = std::mem::replace(&mut self.lifetimes.checked_at, self.now);
        for server in &mut self.servers {
            let held_until = server.paused_until.max(server.busy_until);
            if server.paused_until > self.now || held_until > self.now + STALL_MS {
                server.woke_at = held_until;
            }
        }
        let leader = self.newest_leader();
        for index in 0..self.servers.len() {
            // To a server, a jump of its clock looks like a pause, in which its observers were out of contact too.
            let mut path = [Some(index), self.servers[index].master].into_iter().flatten();
            let has_jumped = path.any(|server| self.servers[server].jumped_at >= checked_at);
            if has_jumped || !leader.is_some_and(|leader| self.is_in_contact(index, leader)) {
                self.servers[index].absent_at = self.now;
                self.note_observer_missed(index);
            }
            // What a server has sent on a link still arrives after that server has given the link up. A paused observer
            // master passes it on when it continues.
            let has_master = self.plan.has_observer_masters && !self.is_voter(index);
            let is_unread = |link: &Link| has_master && self.servers[link.leader.server].woke_at > self.now;
            let is_late = |link: &Link| link.last_arrival() > self.now + STALL_MS || is_unread(link);
            let is_held_up = |link: &Link| link.learner.server == index && is_late(link);
            if self.is_stalled(index) || self.conns.values().any(is_held_up) {
                self.servers[index].link_stalled_at = self.now;
            }
        }
        if !leader.is_some_and(|leader| self.servers[leader].is_zebu() && self.can_commit(leader)) {
            self.lifetimes.unled_at = self.now;
            if leader.is_some() {
                self.note_full_voters();
            }
            return Ok(());
        }
        self.check_closes()?;
        self.check_expiries()
    }

    fn check_expiries(&self) -> Result<(), String> {
        let led_since = self.reigns.values().next_back().map_or(0, |reign| reign.since);
        // The leader may have replaced a silent one.
        let started_at = match self.reigns.len() {
            1 => led_since,
            _ => led_since + self.sync_limit_ms() + GRACE_MS,
        };
        let started_at = started_at.max(self.lifetimes.unled_at);
        for (session, open) in self.checker.open_sessions() {
            let packets = || self.lifetimes.packets_of(*session).map(|(_, packet)| packet);
            // The commit of a request counts as its answer, which may have been lost with the connection.
            let answers_count_until = packets().map(|packet| self.answers_count_until(packet)).max();
            let written_at = open.written_at.min(answers_count_until.unwrap_or(u64::MAX));
            let restarted_at = started_at.max(written_at);
            let is_over = |end: u64| self.now > end + TICK_MS + NEWS_MS;
            if !is_over(restarted_at + open.timeout_ms) || !is_over(started_at + TIMEOUT_MS_MIN) {
                continue;
            }
            let end = packets().map(|packet| self.kept_until(packet, restarted_at)).max();
            // A session has no known packet if its first handshake was never answered. Its id names its server.
            let end = end.unwrap_or_else(|| {
                let server = self.index_of(Sid(session.0 >> 56)).map(|index| &self.servers[index]);
                let stall_ms = server.map_or(0, |server| {
                    (server.link_stalled_at + STALL_MS).saturating_sub(restarted_at)
                });
                // As with any answer, the timeout starts when a paused server continues.
                let answered_at = server.map_or(restarted_at, |server| server.woke_at.max(restarted_at));
                answered_at + limit_after_fault_ms(open.timeout_ms) + stall_ms.min(self.sync_limit_ms())
            });
            if is_over(end) && packets().all(|packet| packet.is_zebu) {
                let last = packets().map(|packet| (packet.arrived_at, packet.timeout_ms)).max();
                let (at, timeout_ms) = last.unwrap_or((open.written_at, open.timeout_ms));
                return Err(format!(
                    "a dead session does not end (I22): {session} has a timeout of {timeout_ms} ms and its last packet at \
                     {at} ms, and the leader has had a quorum since {} ms",
                    self.lifetimes.unled_at
                ));
            }
        }
        Ok(())
    }

    /// Returns until when an answer starts the timeout again. A paused server notices a quiet client only when it continues.
    fn answers_count_until(&self, packet: &LastPacket) -> u64 {
        (packet.arrived_at + packet.timeout_ms).max(self.servers[packet.server].woke_at) + WAITING_MS
    }

    fn kept_until(&self, packet: &LastPacket, restarted_at: u64) -> u64 {
        let server = &self.servers[packet.server];
        let from = packet.at.min(self.answers_count_until(packet)).max(restarted_at);
        // The longer limit applies to the packets up to the last fault.
        let master = server.master.map_or(server, |master| &self.servers[master]);
        let faulty_at = from.min(
            server
                .absent_at
                .max(master.misses_observer_until)
                .max(server.source.since)
                + CHECK_MS,
        );
        let stall_ms = (server.link_stalled_at + STALL_MS)
            .saturating_sub(faulty_at)
            .min(self.sync_limit_ms());
        (from + packet.timeout_ms).max(faulty_at + limit_after_fault_ms(packet.timeout_ms) + stall_ms)
    }

    fn check_closes(&mut self) -> Result<(), String> {
        let mut closes = std::mem::take(&mut self.lifetimes.closes);
        closes.retain(|close| self.is_owed(close));
        for close in &closes {
            let server = &self.servers[close.server.server];
            let reached_at = server.absent_at.max(server.source.since).max(self.lifetimes.unled_at);
            if self.now > close.at.max(reached_at) + CLOSE_MS + 10 * self.link_ms {
                return Err(format!(
                    "a close is not carried out (I22): server {} received it for {} at {} ms, and serves since {} ms",
                    server.sid, close.session, close.at, server.source.since
                ));
            }
        }
        self.lifetimes.closes = closes;
        Ok(())
    }

    /// Returns whether a close is still to be carried out, by the assumptions of the guarantee.
    fn is_owed(&self, close: &Close) -> bool {
        let server = &self.servers[close.server.server];
        // The handshake of an older connection can arrive late.
        let is_resumed = self
            .lifetimes
            .packets_of(close.session)
            .any(|(conn, packet)| *conn > close.conn || *conn < close.conn && packet.at >= close.opened_at);
        let could_be_held = self.plan.hold_clients_ms > 0
            && server.source.is_zebu
            && self
                .lifetimes
                .unvouched_at
                .max(server.reloaded_at)
                .max(self.lifetimes.unrecorded_until)
                <= close.served_since;
        self.checker.is_open(close.session)
            && server.generation == close.server.generation
            && !is_resumed
            && (server.source.since == close.served_since || could_be_held)
    }
}
