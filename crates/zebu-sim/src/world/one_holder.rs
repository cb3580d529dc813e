//! Checks "One holder" (I21) and "Told in time" (I23) of `docs/guarantees.md`, from what clients receive.

use zebu_proto::SessionId;

use super::clients::State;
use super::*;

/// A leader that has begun to serve.
#[derive(Clone, Copy)]
pub(super) struct Reign {
    pub(super) server: usize,
    pub(super) is_zebu: bool,
    pub(super) since: u64,
    /// Java servers would not have replaced this leader before this time, because it was merely silent.
    pub(super) kept_by_java_until: u64,
    /// When a learner has last connected to it while it served.
    joined_at: Option<u64>,
}

/// The servers from which a server has its state.
#[derive(Clone, Copy, Default)]
pub(super) struct Source {
    /// `None` in read-only mode.
    pub(super) epoch: Option<Epoch>,
    /// Whether the server, its observer master and its leader are all current.
    pub(super) is_zebu: bool,
    /// The number of links between the server and its leader.
    pub(super) hops: u64,
    /// When the server began to serve from this source.
    pub(super) since: u64,
}

impl World {
    pub(super) fn has_zebu_leader(&self, epoch: Option<Epoch>) -> bool {
        let reign = epoch.and_then(|epoch| self.reigns.get(&epoch));
        reign.is_some_and(|reign| reign.is_zebu)
    }

    pub(super) fn note_reign(&mut self, index: usize, epoch: Epoch) {
        let reign = Reign {
            server: index,
            is_zebu: self.servers[index].is_zebu(),
            since: self.now,
            kept_by_java_until: 0,
            joined_at: None,
        };
        self.reigns.insert(epoch, reign);
        self.note_election();
    }

    /// Records that a learner connects to the server `index`.
    pub(super) fn note_joiner(&mut self, index: usize) {
        if let Some(reign) = self.reigns.values_mut().rfind(|reign| reign.server == index) {
            reign.joined_at = Some(self.now);
        }
    }

    /// Records where a server that begins to serve has its state from.
    pub(super) fn note_source(&mut self, index: usize, epoch: Epoch) {
        let server = &self.servers[index];
        let leader = self.reigns.get(&epoch).map_or(index, |reign| reign.server);
        let link = server.leader_link.and_then(|id| self.conns.get(&id));
        let master = link.map_or(leader, |link| link.leader.server);
        let source = Source {
            epoch: Some(epoch),
            is_zebu: server.is_zebu() && self.servers[master].is_zebu() && self.has_zebu_leader(Some(epoch)),
            hops: u64::from(index != master) + u64::from(master != leader),
            since: self.now,
        };
        let side = self.side(index);
        self.servers[index].source = source;
        self.note_full_leader(index);
        self.note_observer_missed(index);
        self.servers[index].master = (master != leader).then_some(master);
        for line in self.lines.values_mut().filter(|line| line.is_established_at(side)) {
            line.source = source;
        }
    }

    /// Records that the others will not hear a server for `ms`, although its connections stay open.
    pub(super) fn note_silence(&mut self, index: usize, ms: u64) {
        if self.newest_leader() != Some(index) || !self.all_serve() {
            return;
        }
        let links = self
            .servers
            .iter()
            .filter_map(|server| self.conns.get(&server.leader_link?));
        let since = links.map(|link| link.heard_at[0]).min().unwrap_or(self.now);
        let until = (since + self.sync_limit_ms()).min(self.now + ms);
        if let Some(reign) = self.reigns.values_mut().next_back() {
            reign.kept_by_java_until = reign.kept_by_java_until.max(until);
        }
    }

    /// Records a fault that servers notice at once. Java servers may then elect another leader too.
    pub(super) fn note_noticed_fault(&mut self) {
        self.early.note_noticed_fault();
        for reign in self.reigns.values_mut() {
            reign.kept_by_java_until = reign.kept_by_java_until.min(self.now);
        }
    }

    /// Records that an injected fault or a reconfiguration ends a leader's role. Java would not keep that leader either,
    /// even if it has been silent until now.
    pub(super) fn note_resignation(&mut self, index: usize) {
        if let Some(reign) = self.reigns.values_mut().rfind(|reign| reign.server == index) {
            reign.kept_by_java_until = reign.kept_by_java_until.min(self.now);
        }
    }

    /// Returns whether the clock of a leader has jumped so recently that the jump may have ended a session early.
    pub(super) fn may_have_jumped_over(&self, epoch: Epoch, session: SessionId, at: u64) -> bool {
        let leader = self.reigns.get(&epoch).map(|reign| &self.servers[reign.server]);
        let span_ms = self.lifetimes.longest_ms(session) + self.sync_limit_ms();
        leader.is_some_and(|leader| leader.jumped_at > 0 && at <= leader.jumped_at + span_ms)
    }

    /// Checks an answered read of `session` that reached its server at `arrived_at`.
    pub(super) fn check_one_holder(&self, session: SessionId, source: Source, arrived_at: u64) -> Result<(), String> {
        let (Some((expired_at, zxid)), Some(epoch)) = (self.checker.expiry_of(session), source.epoch) else {
            return Ok(());
        };
        if arrived_at <= expired_at || self.may_have_jumped_over(zxid.epoch(), session, arrived_at) {
            return Ok(());
        }
        let is_replaced = epoch < zxid.epoch();
        let kept_until = self.reigns.get(&epoch).map_or(0, |reign| reign.kept_by_java_until);
        // Each Java server on the way needs `syncLimit` to give up, and counts only while it runs.
        let awake_at = self
            .servers
            .iter()
            .map(|server| server.woke_at)
            .fold(expired_at, u64::max);
        // A Java leader counts a learner that is joining for `initLimit` more. Source: `Leader.getTickOfInitialAckDeadline`.
        let java_reign = self.reigns.get(&epoch).filter(|reign| !reign.is_zebu);
        let joined_until = java_reign
            .and_then(|reign| reign.joined_at)
            .map_or(0, |at| at + INIT_TICKS * TICK_MS);
        let given_up_at = awake_at.max(joined_until) + (source.hops + 1) * (self.sync_limit_ms() + TICK_MS);
        let how = match source.is_zebu && self.has_zebu_leader(Some(zxid.epoch())) {
            true if is_replaced => "under a replaced leader",
            true => "under one leader",
            false if is_replaced && expired_at < kept_until => "where Java would have kept the silent leader",
            false if arrived_at > given_up_at => "for longer than among Java servers",
            false => return Ok(()),
        };
        Err(format!(
            "two holders {how} (I21): a read is answered that arrived {} ms after {zxid} expired session {session}, whose \
             connections had the timeouts {:?}",
            arrived_at - expired_at,
            self.lifetimes.timeouts_ms(session).collect::<Vec<_>>()
        ))
    }

    /// Checks that a client that has kept sending lost its connection before the leader of `epoch` expired its session.
    pub(super) fn check_disconnected(&self, session: SessionId, epoch: Epoch) -> Result<(), String> {
        let Some(client) = self.clients.iter().find(|client| client.session == session) else {
            return Ok(());
        };
        let State::Open(conn) = client.state else { return Ok(()) };
        let Some(line) = self.lines.get(&conn).filter(|line| line.is_open) else {
            return Ok(());
        };
        let server = &self.servers[line.server.server];
        let timeout_ms = u64::from(client.timeout_ms.unsigned_abs());
        // The commit of the expiry may have waited for `syncLimit`.
        let was_silent =
            client.silent_until > 0 && client.silent_until + timeout_ms + self.sync_limit_ms() + TICK_MS >= self.now;
        let is_promised = line.source.is_zebu
            && self.has_zebu_leader(Some(epoch))
            && !self.may_have_jumped_over(epoch, session, self.now);
        // A paused server cannot close anything.
        let is_paused = server.paused_until >= self.now;
        if !is_promised || was_silent || is_paused {
            return Ok(());
        }
        Err(format!(
            "a holder is not told in time (I23): session {session} has expired, but server {} keeps its client",
            server.sid
        ))
    }
}
