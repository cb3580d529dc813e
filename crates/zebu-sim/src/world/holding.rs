//! Frequent changes of leader, and the checks of the connections that outlive them (invariant I16).

use zebu_member::{MemberRole, MoveRefusal};
use zebu_node::Connection as _;

use super::*;

impl World {
    /// Ends the role of the leader or of the server `one`, in such a way that the next role usually follows soon.
    pub(super) fn change_leader(&mut self, one: usize) -> Outcome<()> {
        let leads = |server: &Server| {
            let process = server.process.as_ref();
            process.is_some_and(|process| process.machine.role == MemberRole::Leader)
        };
        self.blocked.clear();
        let Some(leader) = self.servers.iter().position(leads) else {
            return Ok(());
        };
        match self.random.below(8) {
            0 | 1 => {
                self.down(leader, false);
                let delay = self.random.between(10, 500);
                self.at(delay, Event::Start(leader));
            }
            2 => self.end(leader)?,
            3 => {
                self.note_resignation(leader);
                self.act(self.side(leader), |member, machine| member.give_up(machine, "a fault"))?;
            }
            4 => self.cut_connections(one),
            // A refusal is as good as no fault.
            choice => drop(self.move_leader(leader, (choice > 5).then_some(one))?),
        }
        Ok(())
    }

    /// Asks a server to hand over its leadership, as an operator would.
    pub(super) fn move_leader(&mut self, index: usize, to: Option<usize>) -> Outcome<Result<Sid, MoveRefusal>> {
        let (to, now) = (to.map(|to| self.servers[to].sid), self.now_at(index).mono);
        let mut answer = Err(MoveRefusal::NotLeader);
        self.act(self.side(index), |member, _| {
            answer = member.move_leader(to, now);
            Ok(())
        })?;
        if answer.is_ok() {
            self.note_resignation(index);
        }
        Ok(answer)
    }

    /// Records that a client has synced or written at `zxid`, and so has left its earlier connections by then.
    pub(super) fn note_moved(&mut self, number: usize, zxid: Zxid) {
        let client = &mut self.clients[number];
        for data in client.given_up.drain(..) {
            self.checker.late_after(data, zxid);
        }
        for conn in client.left.drain(..) {
            if let Some(line) = self
                .lines
                .get_mut(&conn)
                .filter(|line| line.socket.session() == client.session)
            {
                line.moved_by = Some(zxid);
            }
        }
    }

    /// Checks the connections of a server that has begun to serve with the state at `last`.
    pub(super) fn check_resumed(&mut self, side: Side, last: Zxid) -> Outcome<()> {
        for line in self.lines.values().filter(|line| line.is_established_at(side)) {
            let session = line.socket.session();
            let has_moved = line.moved_by.is_some_and(|zxid| zxid <= last);
            if has_moved || self.checker.has_ended(session, last) {
                let (sid, what) = (self.servers[side.server].sid, if has_moved { "moved" } else { "ended" });
                return Err(self.violation(format!("server {sid} keeps session {session}, which has {what} (I16)")));
            }
            self.report.held += 1;
        }
        Ok(())
    }

    /// Checks, after a server's turn, that it has closed its connections if their time is over.
    pub(super) fn check_hold_is_bounded(&mut self, side: Side) -> Outcome<()> {
        // The limit counts from the time at which Java would close, and is longer once the next leader is known.
        let is_electing = |process: &mut Process| match &process.driver {
            Driver::Member(member) => member.peer().as_leader().is_none() && member.peer().as_learner().is_none(),
            _ => true,
        };
        let sync_limits = if self.process_of(side).is_some_and(is_electing) {
            1
        } else {
            2
        };
        let hold_ms = self.plan.hold_clients_ms + sync_limits * self.plan.sync_ticks * TICK_MS;
        let now = self.now_at(side.server).mono;
        let since = self.process_of(side).and_then(|process| {
            process
                .machine
                .unserved_since
                .take_if(|since| now.since(*since) >= hold_ms)
        });
        if since.is_some() && self.lines.values().any(|line| line.is_established_at(side)) {
            let sid = self.servers[side.server].sid;
            return Err(self.violation(format!("server {sid} holds a client for more than {hold_ms} ms (I16)")));
        }
        Ok(())
    }
}
