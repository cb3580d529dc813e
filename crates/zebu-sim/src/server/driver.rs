//! The protocol code of a simulated server: a member of an ensemble, or a standalone server.

use zebu_member::Member;
use zebu_node::{ClientRequests, ConnId, LogBatch, Loss, Node, Now, PendingConnect, Standalone, Stopped};
use zebu_proto::Millis;

use super::Machine;
use crate::socket::Socket;

/// The code that a real server runs on its node thread.
pub(crate) enum Driver {
    Member(Box<Member<Machine>>),
    Standalone(Box<Standalone<Socket>>),
}

/// What a connection thread or the watchdog passes to the node thread.
pub(crate) enum ClientEvent {
    Connect(Socket, PendingConnect),
    Requests(ClientRequests),
    Disconnected(ConnId),
    Overdue(Vec<(ConnId, Loss)>),
}

impl Driver {
    /// Returns the member. Only faults and checks of ensembles may call this.
    pub(crate) fn member(&self) -> &Member<Machine> {
        match self {
            Self::Member(member) => member,
            Self::Standalone(_) => panic!("a standalone server is no member"),
        }
    }

    /// See [`Driver::member`].
    pub(crate) fn member_mut(&mut self) -> &mut Member<Machine> {
        match self {
            Self::Member(member) => member,
            Self::Standalone(_) => panic!("a standalone server is no member"),
        }
    }

    pub(crate) fn node(&self) -> &Node<Socket> {
        match self {
            Self::Member(member) => member.node(),
            Self::Standalone(server) => server.node(),
        }
    }

    pub(crate) fn node_mut(&mut self) -> &mut Node<Socket> {
        match self {
            Self::Member(member) => member.node_mut(),
            Self::Standalone(server) => server.node_mut(),
        }
    }

    pub(crate) fn handle(&mut self, machine: &mut Machine, event: ClientEvent, now: Now) {
        use ClientEvent::{Connect, Disconnected, Overdue, Requests};
        match (self, event) {
            (Self::Member(member), Connect(socket, request)) => member.connect(machine, &socket, &request, now),
            (Self::Member(member), Requests(mut requests)) => member.requests(machine, &mut requests, now),
            (Self::Member(member), Disconnected(conn)) => member.disconnected(machine, conn),
            (driver, Overdue(lost)) => driver.member_mut().lose_connections(machine, &lost),
            (Self::Standalone(server), Connect(socket, request)) => server.connect(machine, &socket, &request, now),
            (Self::Standalone(server), Requests(mut requests)) => server.requests(machine, &mut requests, now),
            (Self::Standalone(server), Disconnected(conn)) => server.disconnected(machine, conn),
        }
    }

    pub(crate) fn logged(&mut self, machine: &mut Machine, batch: LogBatch) -> Result<(), Stopped> {
        match self {
            Self::Member(member) => return member.logged_batch(machine, batch),
            Self::Standalone(server) => server.logged(batch),
        }
        Ok(())
    }

    pub(crate) fn turn(&mut self, machine: &mut Machine) -> Result<(), Stopped> {
        match self {
            Self::Member(member) => member.turn(machine),
            Self::Standalone(server) => server.turn(machine),
        }
    }

    pub(crate) fn deadline(&self) -> Millis {
        let timers = match self {
            Self::Member(member) => member.deadline(),
            Self::Standalone(server) => server.deadline(),
        };
        let batch = self.node().batch_deadline_ns().map(|at| Millis(at.div_ceil(1_000_000)));
        batch.map_or(timers, |batch| batch.min(timers))
    }

    pub(crate) fn may_snapshot(&self) -> bool {
        match self {
            Self::Member(member) => member.may_snapshot(),
            Self::Standalone(_) => true,
        }
    }

    pub(crate) fn is_handing_over(&self) -> bool {
        matches!(self, Self::Member(member) if member.is_handing_over())
    }

    pub(crate) fn begin_to_end(&mut self, machine: &mut Machine) -> Result<(), Stopped> {
        match self {
            Self::Member(member) => member.begin_to_end(machine),
            Self::Standalone(_) => Ok(()),
        }
    }

    pub(crate) fn is_finished(&self, is_late: bool) -> bool {
        match self {
            Self::Member(member) => member.is_finished(is_late),
            Self::Standalone(server) => server.is_finished(),
        }
    }
}
