//! The orders of steps that a real server's threads produce (`state/events.rs` of `zebu-server`).
//!
//! In plans with [`Plan::has_queues`], the events of clients wait in a queue. Meanwhile, their connections' threads answer
//! other clients' reads, and the events of the disk and of other servers overtake them. Each step takes a portion of the
//! queue. An event that finds the server idle can start a step at once, as the `Shortcut` does.
//!
//! In all plans, the connections' threads keep running while the node thread is blocked. Their events wait in the queue.

use zebu_node::Stopped;

use super::*;
use crate::server::{ClientEvent, Driver, Machine};

impl World {
    /// Passes an event to a server's protocol code. The resulting work is done either immediately or after a short
    /// delay, which lets the server batch several events.
    pub(super) fn pass(
        &mut self,
        side: Side,
        act: impl FnOnce(&mut Driver, &mut Machine) -> Result<(), Stopped>,
    ) -> Outcome<()> {
        self.call(side, act)?;
        if self.takes_shortcut(side) {
            self.report.shortcuts += 1;
            return self.turn(side);
        }
        self.schedule_turn(side);
        Ok(())
    }

    fn takes_shortcut(&mut self, side: Side) -> bool {
        self.plan.has_queues
            && self.servers[side.server].busy_until <= self.now
            && self.process_of(side).is_some()
            && self.random.once_in(2)
    }

    pub(super) fn schedule_turn(&mut self, side: Side) {
        let Some(process) = self.process_of(side) else { return };
        if !std::mem::replace(&mut process.is_turn_due, true) {
            let delay = match self.random.once_in(2) {
                true => 0,
                false if self.plan.has_queues && self.random.once_in(8) => self.random.below(30),
                false => self.random.below(4),
            };
            self.at(delay, Event::Turn(side));
        }
    }

    /// Lets a connection's thread work on its input, and passes the resulting event, if any, to the node thread.
    pub(super) fn submit(
        &mut self,
        side: Side,
        receive: impl FnOnce(&mut Machine) -> Option<ClientEvent>,
    ) -> Outcome<()> {
        let now = self.now_at(side.server);
        let is_blocked = self.servers[side.server].busy_until > self.now;
        let has_backlog = self.process_of(side).is_some_and(|process| !process.queue.is_empty());
        if !self.plan.has_queues && !is_blocked && !has_backlog {
            return self.pass(side, |driver, machine| {
                if let Some(event) = receive(machine) {
                    driver.handle(machine, event, now);
                }
                Ok(())
            });
        }
        let mut event = None;
        self.call(side, |_, machine| {
            event = receive(machine);
            Ok(())
        })?;
        let (decodes, overtakes) = (!self.random.once_in(4), self.has(Bug::QueueOvertaken));
        let (Some(mut event), Some(process)) = (event, self.process_of(side)) else {
            return Ok(());
        };
        // A server's role can change while requests wait, so each role meets both forms.
        if decodes && let ClientEvent::Requests(requests) = &mut event {
            requests.decode_writes();
        }
        match overtakes {
            true => process.queue.push_front(event),
            false => process.queue.push_back(event),
        }
        self.schedule_turn(side);
        Ok(())
    }

    /// Blocks a server's node thread for `ms`, without the tree's lock.
    pub(super) fn block_node_thread(&mut self, index: usize, ms: u64) {
        self.trace(index, || format!("its node thread blocks for {ms} ms"));
        self.note_silence(index, ms);
        self.note_work(index, ms);
        let server = &mut self.servers[index];
        server.busy_until = server.busy_until.max(self.now + ms);
    }

    /// Handles the first events in a server's queue, at the start of a step. Schedules another step for the rest.
    pub(super) fn take_portion(&mut self, side: Side) -> Outcome<()> {
        let now = self.now_at(side.server);
        while let Some(event) = self.process_of(side).and_then(|process| process.queue.pop_front()) {
            if let ClientEvent::Connect(_, request) = &event {
                self.note_end(side, request.session);
            }
            self.call(side, |driver, machine| {
                driver.handle(machine, event, now);
                Ok(())
            })?;
            let has_more = self.process_of(side).is_some_and(|process| !process.queue.is_empty());
            if has_more && self.random.once_in(3) {
                self.report.portions += 1;
                self.schedule_turn(side);
                break;
            }
        }
        Ok(())
    }
}
