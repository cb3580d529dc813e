//! Checks that no write of an older connection takes effect after a read on a newer one.
//!
//! There is no time, so neither a lease nor the limit of a hold closes a connection. A server stays in its role until it
//! takes the next one, and a link that delivers nothing is a partition. Connections are numbered from 0. The one write can
//! reach a leader from any open connection at any point, which also covers its repetition after a hold.

use alloc::vec::Vec;

use zebu_node::Revalidation;
use zebu_proto::quorum::{Resumption, Terms};
use zebu_proto::{Epoch, Millis, Zxid};

use super::{Model, SESSION, current_learner, extra_events, others, search};
use crate::fault::{Fault, Faults};
use crate::rules::handshakes::Handshakes;
use crate::rules::moves::Moves;

const NO_PROMISE: Terms = Terms { moves_since: None };

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Bug {
    RevalidatesEarly,
    IgnoresRecords,
    TrustsOwnLeadership,
    TrustsAnyLeader,
    HidesUnrecordedMoves,
    TrustsRestartedVoters,
    VouchesForEarlierLeaders,
    TrustsTruncatedVoters,
}

/// The first number is a server, and the second its leader or voter.
#[derive(Clone, Copy, Debug)]
enum Action {
    Resume(usize),
    Write(usize),
    /// The follower receives one message. Its answer to a ping arrives at once.
    Receive(usize),
    /// The follower and its leader fsync what the follower has received.
    Commit(usize),
    Elect(usize, usize),
    Join(usize, usize),
    FindRoom(usize),
    // The rest are faults.
    ResumeWithoutRoom(usize),
    /// The new leader records no moves, as with `holdClientsMs=0`.
    ElectWithoutPromise(usize, usize),
    /// The server restarts without the part of its log that was not fsynced.
    Crash(usize),
    ResetLink(usize, usize),
    /// The server loses its new link after `TRUNC`.
    OnlyTruncate(usize, usize),
    /// The server loses its new link after it has acknowledged `NEWLEADER`.
    OnlySync(usize, usize),
}

/// A write of this connection, or with `None` the record of a move.
type Txn = (Zxid, Option<u64>);

#[derive(Clone, Copy, Hash)]
enum Message {
    Proposal(Txn),
    Terms(Terms),
    Ping(Millis),
    Answer(Revalidation),
}

#[derive(Clone, Default, Hash)]
struct Server {
    accepted: Epoch,
    current: Epoch,
    log: Vec<Txn>,
    fsynced: usize,
    moves: Moves,
    conn: Option<(u64, Resumption)>,
    role: Role,
}

#[derive(Clone, Default, Hash)]
struct Role {
    /// On a leader, the server itself.
    leader: Option<usize>,
    /// `None` until the server serves.
    terms: Option<Terms>,
    inbox: Vec<Message>,
    /// The leader's answers to this server. A connection's number serves as the time of its handshake.
    handshakes: Handshakes,
    asked: Vec<u64>,
    owner: Option<usize>,
    has_postponed_move: bool,
}

impl Server {
    fn last(&self) -> Zxid {
        let last = self.log.last().map_or(Zxid::ZERO, |(zxid, _)| *zxid);
        last.max(Zxid::epoch_start(self.current))
    }
}

/// How many more events of each kind may happen.
#[derive(Clone, Copy, Debug, Default, Hash)]
struct Bounds {
    resumes: usize,
    elections: usize,
    faults: usize,
}

#[derive(Clone, Default, Hash)]
struct World {
    servers: [Server; 3],
    newest_conn: u64,
    /// The newest connection on which a read could be answered.
    read_on: u64,
    write: Option<Txn>,
    /// Whether the write was late, once it is committed.
    was_late: Option<bool>,
    left: Bounds,
    bug: Option<Bug>,
}

impl World {
    /// Server 0 leads, and the session has its first connection on `home`.
    fn new(home: usize, [resumes, elections, faults]: [usize; 3], bug: Option<Bug>) -> Self {
        let left = Bounds {
            resumes,
            elections,
            faults,
        };
        let mut world = Self {
            left,
            bug,
            ..Self::default()
        };
        world.elect(0, 1, true);
        world.join(1, 0);
        world.join(2, 0);
        let first = Resumption {
            since: Zxid::ZERO,
            last_write: Zxid::ZERO,
            is_recorded: true,
        };
        world.servers[home].conn = Some((0, first));
        world.servers[0].role.owner = Some(home);
        world
    }

    fn has(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }

    fn faults(&self) -> Faults {
        Faults(match self.bug {
            Some(Bug::RevalidatesEarly) => Some(Fault::RevalidatesEarly),
            Some(Bug::TrustsRestartedVoters) => Some(Fault::TrustsRestartedVoters),
            Some(Bug::VouchesForEarlierLeaders) => Some(Fault::VouchesForEarlierLeaders),
            _ => None,
        })
    }

    /// Returns the leader under which a server serves, if that leader is still in its role.
    fn leader_of(&self, s: usize) -> Option<usize> {
        let server = &self.servers[s];
        let l = server.role.terms.and(server.role.leader)?;
        (self.servers[l].role.leader == Some(l) && self.servers[l].current == server.current).then_some(l)
    }

    fn broadcast(&mut self, l: usize, message: Message) {
        for s in others(l) {
            if self.leader_of(s) == Some(l) {
                self.servers[s].role.inbox.push(message);
            }
        }
    }

    fn propose(&mut self, l: usize, writer: Option<u64>) -> Txn {
        let txn = (self.servers[l].last().next(), writer);
        self.servers[l].log.push(txn);
        self.broadcast(l, Message::Proposal(txn));
        txn
    }

    /// A quorum has the log of `s` on disk.
    fn commit(&mut self, s: usize, l: usize) {
        let length = self.servers[s].log.len();
        self.servers[s].fsynced = length;
        self.servers[l].fsynced = self.servers[l].fsynced.max(length);
        if let Some((_, writer)) = self.write.filter(|write| self.servers[s].log.contains(write)) {
            self.was_late = Some(writer < Some(self.read_on));
        }
    }

    /// `Deciding::move_session`, `Member::watch_terms`. Returns whether the move is recorded.
    fn record_move(&mut self, l: usize, has_room: bool) -> bool {
        let mut terms = self.servers[l].moves.terms();
        if terms == NO_PROMISE {
            return false;
        }
        self.servers[l].role.has_postponed_move = !has_room;
        if has_room {
            self.propose(l, None);
        } else if !self.has(Bug::HidesUnrecordedMoves) {
            terms = NO_PROMISE;
        }
        if self.servers[l].role.terms != Some(terms) {
            self.take(l, Message::Terms(terms));
            self.broadcast(l, Message::Terms(terms));
        }
        has_room
    }

    /// `Node::connect`, `Deciding::renew_session`, `Member::answer_revalidation`.
    fn resume(&mut self, s: usize, has_room: bool) {
        self.left.resumes -= 1;
        self.newest_conn += 1;
        let (l, now, faults) = (self.leader_of(s).unwrap(), Millis(self.newest_conn), self.faults());
        let is_recorded = self.record_move(l, has_room);
        let leader = &mut self.servers[l];
        (leader.conn, leader.role.owner) = (None, Some(s));
        (leader.role.handshakes, leader.role.asked) = Default::default();
        let in_flight = self.write.filter(|write| leader.log.contains(write));
        let last_write = in_flight.map_or(Zxid::ZERO, |(zxid, _)| zxid);
        let reply = Revalidation::Resumed(Resumption {
            since: leader.last(),
            last_write,
            is_recorded,
        });
        let Server { conn, role, .. } = &mut self.servers[s];
        *conn = None;
        role.asked.push(self.newest_conn);
        role.handshakes.add(current_learner(), SESSION, reply, now, faults);
        self.broadcast(l, Message::Ping(now.plus(1)));
        if self.has(Bug::TrustsOwnLeadership) {
            self.confirm(l, Millis(u64::MAX));
        }
    }

    /// `Member::send_revalidations`, `Member::answer_own_handshakes`.
    fn confirm(&mut self, l: usize, at: Millis) {
        for s in 0..3 {
            while self.leader_of(s) == Some(l)
                && let Some((_, reply)) = self.servers[s].role.handshakes.take_due(Zxid::ZERO, at)
            {
                match s == l {
                    true => self.take(s, Message::Answer(reply)),
                    false => self.servers[s].role.inbox.push(Message::Answer(reply)),
                }
            }
        }
    }

    fn take(&mut self, s: usize, message: Message) {
        let server = &mut self.servers[s];
        match message {
            Message::Proposal(txn) => server.log.push(txn),
            // `Member::take_terms`.
            Message::Terms(terms) => {
                server.role.terms = Some(terms);
                server.moves.serve(server.current, terms);
            }
            Message::Ping(at) => self.leader_of(s).into_iter().for_each(|l| self.confirm(l, at)),
            // `Member::revalidated`.
            Message::Answer(reply) => {
                let conn = server.role.asked.remove(0);
                let resumption = match reply {
                    Revalidation::Resumed(resumption) => resumption,
                    _ => Resumption {
                        since: server.last(),
                        last_write: Zxid::ZERO,
                        is_recorded: true,
                    },
                };
                server.conn = server.role.asked.is_empty().then_some((conn, resumption));
            }
        }
    }

    /// `Member::hold_clients`, `Member::look_when_settled`.
    fn leave_for(&mut self, s: usize, epoch: Epoch) {
        if self.servers[s].role.terms == Some(NO_PROMISE) && !self.has(Bug::TrustsAnyLeader) {
            self.servers[s].conn = None;
        }
        let server = &mut self.servers[s];
        (server.role, server.fsynced, server.accepted) = (Role::default(), server.log.len(), epoch);
    }

    /// `Member::set_own_terms`. The epoch is established only when a follower has the history.
    fn elect(&mut self, l: usize, voter: usize, has_promise: bool) {
        let epoch = Epoch(self.servers[l].accepted.max(self.servers[voter].accepted).0 + 1);
        self.leave_for(l, epoch);
        self.leave_for(voter, epoch);
        let is_complete = self.servers[l].moves.is_complete() && self.servers[voter].moves.is_complete();
        let (faults, leader) = (self.faults(), &mut self.servers[l]);
        leader.moves.lead(leader.current, epoch, is_complete, faults);
        if !has_promise {
            leader.moves.join(epoch, NO_PROMISE);
        }
        (leader.current, leader.role.leader) = (epoch, Some(l));
    }

    /// `Member::reload`. The held connection stays, because the end of the log was not applied.
    fn truncate(&mut self, s: usize, l: usize) {
        self.leave_for(s, self.servers[l].current);
        let is_noted = !self.has(Bug::TrustsTruncatedVoters);
        let [server, leader] = self.servers.get_disjoint_mut([s, l]).unwrap();
        server.log.retain(|txn| leader.log.contains(txn));
        if server.log.len() < server.fsynced && is_noted {
            server.moves.log_replaced();
        }
        server.fsynced = server.log.len();
    }

    fn sync(&mut self, s: usize, l: usize) -> Terms {
        self.truncate(s, l);
        let [server, leader] = self.servers.get_disjoint_mut([s, l]).unwrap();
        let terms = leader.role.terms.unwrap_or(leader.moves.terms());
        (server.log, server.current) = (leader.log.clone(), leader.current);
        server.moves.join(leader.current, terms);
        if leader.role.terms.is_none() {
            self.commit(s, l);
            self.serve(l, l, terms);
            self.servers[l].role.owner = self.servers[l].conn.map(|_| l);
        } else {
            // Only what is committed must be on disk. Later proposals follow `NEWLEADER`.
            server.fsynced = server.fsynced.max(leader.fsynced);
        }
        terms
    }

    fn join(&mut self, s: usize, l: usize) {
        let terms = self.sync(s, l);
        self.serve(s, l, terms);
        if (0..3).any(|s| self.leader_of(s) == Some(l) && !self.servers[s].role.handshakes.is_empty()) {
            self.servers[s]
                .role
                .inbox
                .push(Message::Ping(Millis(self.newest_conn + 1)));
        }
    }

    /// `Member::meet_leader`, `Node::resume_clients`.
    fn serve(&mut self, s: usize, l: usize, terms: Terms) {
        let (trusts, ignores) = (self.has(Bug::TrustsAnyLeader), self.has(Bug::IgnoresRecords));
        let server = &mut self.servers[s];
        (server.role.leader, server.role.terms) = (Some(l), Some(terms));
        let is_same_leader = server.moves.served() == Some(server.current);
        let has_all_moves = server.moves.serve(server.current, terms) || trusts;
        let Some((conn, resumption)) = &mut server.conn else {
            return;
        };
        let shows_move = |(zxid, writer): &Txn| *zxid > resumption.since && *writer != Some(*conn) && !ignores;
        if !has_all_moves || !resumption.is_recorded || server.log.iter().any(shows_move) {
            server.conn = None;
        } else if !is_same_leader {
            resumption.last_write = Zxid::ZERO;
        }
    }

    /// Returns whether a connection's write could still take effect when there is a newer connection.
    fn could_be_late(&self, conn: Option<(u64, Resumption)>) -> bool {
        self.left.resumes > 0 || conn.is_some_and(|(conn, _)| conn < self.newest_conn)
    }
}

impl Model for World {
    type Action = Action;

    fn actions(&self) -> Vec<Action> {
        let mut actions = Vec::new();
        let may_write = |server: &Server| {
            self.could_be_late(server.conn) || server.role.asked.iter().any(|conn| *conn < self.newest_conn)
        };
        if self.was_late.is_some() || self.write.is_none() && !self.servers.iter().any(may_write) {
            return actions;
        }
        let mut allow = |action, is_possible: bool| {
            if is_possible {
                actions.push(action);
            }
        };
        let may_fail = self.left.faults > 0;
        for (s, server) in self.servers.iter().enumerate() {
            allow(Action::Receive(s), !server.role.inbox.is_empty());
            allow(Action::FindRoom(s), server.role.has_postponed_move);
            allow(Action::Crash(s), may_fail);
            if let Some(l) = self.leader_of(s) {
                let leader = &self.servers[l];
                let is_owner = server.conn.is_some() && leader.role.owner.is_none_or(|owner| owner == s);
                allow(
                    Action::Write(s),
                    self.write.is_none() && is_owner && self.could_be_late(server.conn),
                );
                allow(Action::Resume(s), self.left.resumes > 0);
                allow(Action::ResumeWithoutRoom(s), self.left.resumes > 0 && may_fail);
                allow(Action::Commit(s), s != l && leader.fsynced < server.log.len());
            }
            for o in others(s) {
                let other = &self.servers[o];
                let wins = self.left.elections > 0 && server.last() >= other.last();
                allow(Action::Elect(s, o), wins);
                allow(Action::ElectWithoutPromise(s, o), wins && may_fail);
                if other.role.leader == Some(o) && server.accepted <= other.current {
                    let is_linked = self.leader_of(s) == Some(o);
                    allow(Action::Join(s, o), !is_linked);
                    allow(Action::ResetLink(s, o), may_fail && is_linked);
                    allow(Action::OnlySync(s, o), may_fail && !is_linked);
                    allow(
                        Action::OnlyTruncate(s, o),
                        may_fail && !other.log.starts_with(&server.log),
                    );
                }
            }
        }
        actions
    }

    fn apply(&mut self, action: Action) {
        use Action::*;
        self.left.elections -= usize::from(matches!(action, Elect(..) | ElectWithoutPromise(..)));
        let is_regular = matches!(
            action,
            Resume(_) | Write(_) | Receive(_) | Commit(_) | Elect(..) | Join(..) | FindRoom(_)
        );
        self.left.faults -= usize::from(!is_regular);
        match action {
            Resume(s) | ResumeWithoutRoom(s) => self.resume(s, is_regular),
            Elect(l, voter) | ElectWithoutPromise(l, voter) => self.elect(l, voter, is_regular),
            Join(s, l) | ResetLink(s, l) => self.join(s, l),
            OnlyTruncate(s, l) => self.truncate(s, l),
            OnlySync(s, l) => _ = self.sync(s, l),
            FindRoom(l) => _ = self.record_move(l, true),
            Commit(s) => self.commit(s, self.leader_of(s).unwrap()),
            Write(s) => {
                let l = self.leader_of(s).unwrap();
                self.servers[l].role.owner = Some(s);
                self.write = Some(self.propose(l, self.servers[s].conn.map(|(conn, _)| conn)));
            }
            Receive(s) => {
                let message = self.servers[s].role.inbox.remove(0);
                self.take(s, message);
            }
            Crash(s) => {
                let server = &mut self.servers[s];
                server.log.truncate(server.fsynced);
                (server.moves, server.conn, server.role) = Default::default();
            }
        }
        // `Common::queue_catch_up`. A read that waits for the write needs no check, because the search ends at its commit.
        for server in &self.servers {
            if let Some((conn, resumption)) = server.conn
                && resumption.last_write == Zxid::ZERO
            {
                self.read_on = self.read_on.max(conn);
            }
        }
    }

    fn violation(&self) -> Option<&'static str> {
        (self.was_late == Some(true)).then_some("no late write")
    }

    fn situations(&self) -> impl IntoIterator<Item = (&'static str, bool)> {
        let is_held = self
            .write
            .is_some_and(|(zxid, writer)| zxid.epoch() > Epoch(1) && writer == Some(0));
        let conn = self.servers[1].conn;
        [
            ("a held connection writes", is_held && self.was_late.is_some()),
            (
                "an old write stays uncommitted",
                self.write.is_some_and(|(_, writer)| writer < Some(self.read_on)),
            ),
            (
                "a first read waits",
                conn.is_some_and(|(_, resumption)| resumption.last_write > Zxid::ZERO),
            ),
        ]
    }
}

#[test]
fn no_write_is_late() {
    for home in [0, 1] {
        for [resumes, elections, faults] in [[1, 1, 1], [2, 1, 0], [1, 2, 0]] {
            let world = World::new(home, [resumes, elections, faults + extra_events()], None);
            assert_eq!(search((home, world.left), world), Ok(Vec::new()));
        }
    }
}

#[test]
fn each_rule_is_needed() {
    for (bug, bounds) in [
        (Bug::RevalidatesEarly, [1, 0, 0]),
        (Bug::IgnoresRecords, [1, 1, 0]),
        (Bug::TrustsOwnLeadership, [1, 1, 0]),
        (Bug::TrustsAnyLeader, [1, 1, 1]),
        (Bug::HidesUnrecordedMoves, [1, 1, 1]),
        (Bug::VouchesForEarlierLeaders, [1, 1, 1]),
    ] {
        assert_eq!(
            search(bug, World::new(1, bounds, Some(bug))),
            Err("no late write"),
            "{bug:?}"
        );
    }
}

/// These searches begin when the client has its answer, and only servers 0 and 1 have the record of the move.
#[test]
fn voters_that_may_have_lost_the_record_do_not_count() {
    for (bug, bounds) in [
        (Bug::TrustsRestartedVoters, [1, 1, 1]),
        (Bug::TrustsTruncatedVoters, [1, 2, 2]),
    ] {
        let start = |bug| {
            let mut world = World::new(1, bounds, bug);
            for action in [Action::Resume(0), Action::Receive(1), Action::Receive(1)] {
                world.apply(action);
            }
            world
        };
        assert_eq!(search(bug, start(Some(bug))), Err("no late write"), "{bug:?}");
        search(bounds, start(None)).unwrap();
    }
}
