//! Connections between leaders and learners, and between followers and observers.

use std::collections::VecDeque;

use zebu_member::{LearnerPort, Route, decode_leaders, decode_learners};
use zebu_proto::SessionId;
use zebu_proto::quorum::{LeaderMessage, LearnerMessage};

use super::wrong::WrongLink;
use super::*;
use crate::server::{Dump, received};

/// Maximum number of packets that a server reads from a connection at a time.
const JOINED_MAX: usize = 16;

/// A connection between a learner and the server it follows.
pub(super) struct Link {
    /// The server being followed: the leader, or a follower that forwards transactions to an observer.
    pub(super) leader: Side,
    pub(super) learner: Side,
    /// The number that the learner uses to identify this connection.
    pub(super) connection: u64,
    /// Whether the connection is broken. A broken connection delivers nothing, and neither end is notified.
    is_broken: bool,
    /// Whether a message to the learner (index 0) or to the leader (index 1) was lost. Nothing more arrives there.
    is_deaf: [bool; 2],
    /// Whether each end has closed the connection. Index 0 is the learner, index 1 the leader.
    is_closed: [bool; 2],
    /// Arrival time of the last message to the learner (index 0) and to the leader (index 1). Later messages must not
    /// arrive earlier.
    last: [u64; 2],
    /// When the learner (index 0) and the leader (index 1) last received a message.
    pub(super) heard_at: [u64; 2],
    /// Packets that are held back while the leader's tree is being sent to the learner. `None` if no tree is being
    /// sent.
    after_tree: Option<Vec<Packet>>,
    /// Sessions with an unanswered REVALIDATE request from the learner, oldest first.
    revalidating: VecDeque<SessionId>,
    pub(super) wrong: WrongLink,
}

/// A message on a connection.
pub(super) enum Parcel {
    /// The learner has connected.
    Hello,
    Packet(Packet),
    /// A piece of a tree.
    Part,
    /// The end of a tree transfer. In the simulation, this message contains the whole tree.
    Tree(Dump),
}

impl Link {
    pub(super) const fn receiver(&self, is_to_leader: bool) -> Side {
        if is_to_leader { self.leader } else { self.learner }
    }

    /// Returns when all messages that were sent so far have arrived.
    pub(super) fn last_arrival(&self) -> u64 {
        self.last[0].max(self.last[1])
    }

    pub(super) fn is_whole(&self) -> bool {
        !self.is_broken && self.is_closed == [false; 2] && self.is_deaf == [false; 2]
    }

    /// Returns whether a message that is due now is lost, because its direction does not work.
    fn loses(&mut self, is_to_leader: bool, impaired: &Impaired) -> bool {
        let pair = (self.receiver(!is_to_leader).server, self.receiver(is_to_leader).server);
        let is_deaf = &mut self.is_deaf[usize::from(is_to_leader)];
        *is_deaf |= impaired.loses_packets(pair);
        *is_deaf
    }

    fn belongs_to(&self, side: Side) -> bool {
        self.leader == side || self.learner == side
    }
}

impl World {
    // Connecting.

    /// Connects a learner to the first reachable server in `routes`.
    pub(super) fn connect(&mut self, side: Side, delay_ms: u64, connection: u64, routes: Vec<Route>) {
        if let Some(link) = self.servers[side.server].leader_link.take() {
            self.close(link, side, 0);
        }
        let delay = delay_ms + self.random.between(1, 10);
        let dial = Event::Dial {
            from: side,
            connection,
            routes,
            tries_left: 5,
        };
        self.at(delay, dial);
    }

    pub(super) fn dial(&mut self, from: Side, connection: u64, routes: Vec<Route>, tries_left: u32) -> Outcome<()> {
        let still_wants = self.process_of(from).is_some_and(|process| {
            process.machine.connection == connection && process.driver.member().peer().as_learner().is_some()
        });
        if !still_wants {
            return Ok(());
        }
        if let Some(route) = routes.first().filter(|route| self.is_swallowed(from, route)) {
            return self.act(from, |member, machine| {
                member.leader_connected(machine, connection, route.sid)
            });
        }
        let Some((leader, sid)) = routes.iter().find_map(|route| self.reach(from, route)) else {
            if tries_left > 1 {
                let dial = Event::Dial {
                    from,
                    connection,
                    routes,
                    tries_left: tries_left - 1,
                };
                self.at(100, dial);
                return Ok(());
            }
            return self.act(from, |member, machine| member.leader_lost(machine, connection));
        };
        self.serial += 1;
        let id = LearnerId(self.serial);
        let link = Link {
            leader,
            learner: from,
            connection,
            is_broken: false,
            is_deaf: [false; 2],
            is_closed: [false; 2],
            last: [self.now; 2],
            heard_at: [self.now; 2],
            after_tree: None,
            revalidating: VecDeque::new(),
            wrong: WrongLink::default(),
        };
        self.conns.insert(id, link);
        self.note_joiner(leader.server);
        self.servers[from.server].leader_link = Some(id);
        self.send(id, from, 0, Parcel::Hello);
        self.act(from, |member, machine| {
            member.leader_connected(machine, connection, sid)
        })
    }

    /// Returns whether a connection seems to open, although it does not reach the server.
    fn is_swallowed(&self, from: Side, route: &Route) -> bool {
        let pair = self.index_of(route.sid).map(|target| (from.server, target));
        pair.is_some_and(|pair| self.impaired.swallowed.contains(&pair) || self.impaired.loses_packets(pair))
    }

    /// Returns the server at the addresses in `route`, or `None` if it cannot be reached.
    fn reach(&mut self, from: Side, route: &Route) -> Option<(Side, Sid)> {
        let is_for_observers = route
            .addresses
            .iter()
            .any(|address| address.port == OBSERVER_MASTER_PORT);
        let wanted = match is_for_observers {
            true => LearnerPort::Observers,
            false => LearnerPort::Quorum,
        };
        let target = self.index_of(route.sid)?;
        let is_blocked = [(from.server, target), (target, from.server)]
            .iter()
            .any(|pair| self.blocked.contains(pair));
        let process = self.servers[target].process.as_ref()?;
        let is_refused = self.impaired.refused.contains(&(from.server, target));
        let is_open = !is_blocked && !is_refused && process.machine.port == Some(wanted);
        is_open.then(|| (self.side(target), route.sid))
    }

    // Sending.

    pub(super) fn send_to_learner(&mut self, side: Side, ms: u64, id: LearnerId, mut packet: Packet) {
        if !self.filter_to_learner(side, id, &mut packet) {
            return;
        }
        match self.conns.get_mut(&id).map(|link| &mut link.after_tree) {
            Some(Some(after_tree)) => after_tree.push(packet),
            Some(None) => self.send(id, side, ms, Parcel::Packet(packet)),
            None => {}
        }
    }

    pub(super) fn send_to_leader(&mut self, side: Side, ms: u64, packet: Packet) {
        if let Some(id) = self.servers[side.server].leader_link
            && self.filter_to_leader(side, id, &packet)
        {
            self.send(id, side, ms, Parcel::Packet(packet));
        }
    }

    /// Starts sending a tree in chunks while writes continue. Other packets to the learner wait until the tree is
    /// complete.
    pub(super) fn begin_tree(&mut self, id: LearnerId) {
        if let Some(link) = self.conns.get_mut(&id) {
            link.after_tree = Some(Vec::new());
            self.at(1, Event::Piece(id));
        }
    }

    /// Reads and sends the next piece of a tree.
    pub(super) fn piece(&mut self, id: LearnerId) {
        let Some(link) = self.conns.get(&id) else { return };
        let (side, is_whole) = (link.leader, link.is_whole());
        let Some(process) = self.process_of(side) else { return };
        if !is_whole {
            return process.machine.end_transfer(id);
        }
        if !process.machine.is_sending(id) {
            return;
        }
        let Some(dump) = process.machine.read_piece(id) else {
            self.send(id, side, 0, Parcel::Part);
            let delay = self.random.between(1, self.plan.piece_ms_max);
            return self.at(delay, Event::Piece(id));
        };
        self.send(id, side, 0, Parcel::Tree(dump));
        let after_tree = self.conns.get_mut(&id).and_then(|link| link.after_tree.take());
        for packet in after_tree.into_iter().flatten() {
            self.send(id, side, 0, Parcel::Packet(packet));
        }
    }

    pub(super) fn send(&mut self, id: LearnerId, by: Side, ms: u64, parcel: Parcel) {
        let ends = self
            .conns
            .get(&id)
            .map(|link| [link.leader.server, link.learner.server]);
        let at = self.now + ms + self.delay() + ends.map_or(0, |ends| self.link_delay(ends));
        let Some(link) = self.conns.get_mut(&id).filter(|link| !link.is_broken) else {
            return;
        };
        let is_to_leader = link.learner == by;
        if link.is_closed[usize::from(!is_to_leader)] {
            return;
        }
        let last = &mut link.last[usize::from(is_to_leader)];
        *last = at.max(*last);
        let delay = *last - self.now;
        self.at(delay, Event::Deliver(id, is_to_leader, parcel));
    }

    /// Makes what is sent on a connection from now on arrive no sooner than in `ms`.
    pub(super) fn stall(&mut self, id: LearnerId, ms: u64) {
        if let Some(link) = self.conns.get_mut(&id) {
            link.last = link.last.map(|last| last.max(self.now + ms));
        }
    }

    // Receiving.

    pub(super) fn deliver(&mut self, id: LearnerId, is_to_leader: bool, parcel: Parcel) -> Outcome<()> {
        let Some(link) = self.conns.get_mut(&id) else {
            return Ok(());
        };
        if link.is_broken || link.is_closed[usize::from(is_to_leader)] {
            return Ok(());
        }
        let (from, to) = (link.receiver(!is_to_leader), link.receiver(is_to_leader));
        let connection = link.connection;
        if self.blocked.contains(&(from.server, to.server)) {
            link.is_broken = true;
            return Ok(());
        }
        if link.loses(is_to_leader, &self.impaired) {
            return Ok(());
        }
        link.heard_at[usize::from(is_to_leader)] = self.now;
        if let Some((server, left)) = self.cut_after.filter(|(server, _)| *server == to.server)
            && !is_to_leader
        {
            self.cut_after = left.checked_sub(1).map(|left| (server, left));
            if left == 0 {
                self.cut(id);
                return Ok(());
            }
        }
        match parcel {
            Parcel::Hello => self.act(to, |member, machine| member.learner_connected(machine, id)),
            Parcel::Packet(packet) if is_to_leader => {
                let mut said = Vec::with_capacity(1);
                for packet in self.arrived_with(id, is_to_leader, packet) {
                    let message = decode_learners(packet.read(), &mut self.arena);
                    let message = message.unwrap_or_else(|error| panic!("{packet:?} cannot be read: {error}"));
                    if let LearnerMessage::Revalidate { session, .. } = &message {
                        self.note_end(to, *session);
                        self.revalidation_asked(id, *session);
                    }
                    if self.filter_from_learner(id, &message) {
                        said.push(message);
                    }
                }
                self.act(to, |member, machine| member.receive_from_learner(machine, id, &said))
            }
            Parcel::Packet(packet) => {
                let mut said = Vec::with_capacity(1);
                for packet in self.arrived_with(id, is_to_leader, packet) {
                    let message = decode_leaders(&packet.read(), &mut self.arena);
                    let mut message = message.unwrap_or_else(|error| panic!("{packet:?} cannot be read: {error}"));
                    if let LeaderMessage::Revalidate { session, .. } | LeaderMessage::Resumed { session, .. } = &message
                    {
                        self.revalidation_answered(id, *session)?;
                    }
                    if self.filter_from_leader(id, to, &mut message)? {
                        said.push(message);
                    }
                }
                self.act(to, |member, machine| {
                    member.receive_from_leader(machine, connection, said)
                })
            }
            Parcel::Part => {
                if let Some(process) = self.process_of(to) {
                    process.machine.has_leader_progress = true;
                }
                Ok(())
            }
            Parcel::Tree(dump) => self.act(to, |member, machine| {
                member.tree_received(machine, connection, dump.zxid, received(&dump), dump)
            }),
        }
    }

    fn revalidation_asked(&mut self, id: LearnerId, session: SessionId) {
        if let Some(link) = self.conns.get_mut(&id) {
            link.revalidating.push_back(session);
        }
    }

    /// Checks that a learner's REVALIDATE requests are answered in order. Java followers that serve observers depend on
    /// this ordering.
    fn revalidation_answered(&mut self, id: LearnerId, session: SessionId) -> Outcome<()> {
        let Some(link) = self.conns.get_mut(&id).filter(|_| self.plan.bug.is_none()) else {
            return Ok(());
        };
        match link.revalidating.pop_front() {
            Some(oldest) if oldest == session => Ok(()),
            oldest => Err(self.violation(format!(
                "REVALIDATE is answered for {session}, the oldest is for {oldest:?}"
            ))),
        }
    }

    /// Returns a packet along with any later ones that have already arrived on the same connection.
    fn arrived_with(
        &mut self,
        id: LearnerId,
        is_to_leader: bool,
        first: Packet,
    ) -> impl Iterator<Item = Packet> + use<> {
        let mut later = Vec::new();
        // Do not batch packets when a fault is injected, because the fault injection code handles one packet at a time.
        let may_join = self.plan.bug.is_none() && self.cut_after.is_none();
        while may_join && 1 + later.len() < JOINED_MAX {
            let is_next = self.queue.first().is_some_and(|(time, next)| {
                time <= self.now
                    && matches!(next, Event::Deliver(other, direction, Parcel::Packet(_))
                        if (*other, *direction) == (id, is_to_leader))
            });
            if !is_next {
                break;
            }
            if let Some((_, _, Event::Deliver(_, _, Parcel::Packet(packet)))) = self.queue.pop() {
                later.push(packet);
            }
        }
        std::iter::once(first).chain(later)
    }

    // Closing and breaking connections.

    pub(super) fn is_whole(&self, id: LearnerId) -> bool {
        self.conns.get(&id).is_some_and(Link::is_whole)
    }

    pub(super) fn connections_of(&self, side: Side) -> Vec<LearnerId> {
        self.conns
            .iter()
            .filter(|(_, link)| !link.is_broken && link.belongs_to(side))
            .map(|(id, _)| *id)
            .collect()
    }

    /// Closes one end of a connection. The other end still receives everything sent before the close.
    pub(super) fn close(&mut self, id: LearnerId, by: Side, ms: u64) {
        let delay = ms + self.random.between(1, 10);
        let Some(link) = self.conns.get_mut(&id).filter(|link| !link.is_broken) else {
            return;
        };
        let is_to_leader = link.learner == by;
        if std::mem::replace(&mut link.is_closed[usize::from(!is_to_leader)], true) {
            return;
        }
        let other = link.receiver(is_to_leader);
        if self.blocked.contains(&(by.server, other.server)) {
            link.is_broken = true;
            return;
        }
        let at = link.last[usize::from(is_to_leader)].max(self.now + delay);
        let delay = at - self.now;
        self.at(delay, Event::Lost(id, other));
    }

    /// Closes all of a process's connections.
    pub(super) fn close_all(&mut self, side: Side, ms: u64) {
        for id in self.connections_of(side) {
            self.close(id, side, ms);
        }
        self.servers[side.server].leader_link = None;
    }

    /// Drops all of a dead process's connections, along with any undelivered messages.
    pub(super) fn drop_all(&mut self, side: Side) {
        for id in self.connections_of(side) {
            let Some(link) = self.conns.get(&id) else { continue };
            let is_learner = link.learner == side;
            if link.is_closed[usize::from(!is_learner)] {
                continue;
            }
            let other = link.receiver(is_learner);
            let is_reached = !self.blocked.contains(&(side.server, other.server));
            self.break_link(id, |side| side == other && is_reached);
        }
        self.servers[side.server].leader_link = None;
    }

    /// Breaks a connection, and notifies both ends.
    pub(super) fn cut(&mut self, id: LearnerId) {
        self.break_link(id, |_| true);
    }

    /// Breaks a connection so that only one end notices. `by` is the end that does not notice.
    pub(super) fn cut_unnoticed(&mut self, id: LearnerId, by: Side) {
        self.break_link(id, |side| side != by);
    }

    fn break_link(&mut self, id: LearnerId, is_notified: impl Fn(Side) -> bool) {
        self.note_noticed_fault();
        let Some(link) = self.conns.get_mut(&id) else { return };
        if !std::mem::replace(&mut link.is_broken, true) {
            for side in [link.leader, link.learner]
                .into_iter()
                .filter(|side| is_notified(*side))
            {
                let delay = self.random.between(1, 10);
                self.at(delay, Event::Lost(id, side));
            }
        }
    }

    /// Informs one end that a connection is broken or closed.
    pub(super) fn lost(&mut self, id: LearnerId, side: Side) -> Outcome<()> {
        let Some(link) = self.conns.get_mut(&id) else {
            return Ok(());
        };
        let (is_leader, connection) = (link.leader == side, link.connection);
        if link.loses(is_leader, &self.impaired) || std::mem::replace(&mut link.is_closed[usize::from(is_leader)], true)
        {
            return Ok(());
        }
        if link.is_closed == [true; 2] {
            self.conns.remove(&id);
        }
        if is_leader {
            return self.act(side, |member, machine| {
                machine.end_transfer(id);
                member.learner_lost(machine, id)
            });
        }
        let server = &mut self.servers[side.server];
        server.leader_link.take_if(|link| *link == id);
        self.act(side, |member, machine| member.leader_lost(machine, connection))
    }
}
