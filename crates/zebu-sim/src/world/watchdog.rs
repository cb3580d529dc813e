//! The thread of a member that closes connections at their published deadlines (`ensemble/watchdog.rs` of `zebu-server`).
//! Only a pause of the process stops it.

use zebu_node::{Connection as _, Loss};

use super::*;
use crate::server::ClientEvent;

impl World {
    /// Closes the overdue connections of a process, and schedules the next round.
    pub(super) fn enforce_deadlines(&mut self, side: Side, interval_ms: u64) -> Outcome<()> {
        let now = self.now_at(side.server).mono;
        let Some(process) = self.process_of(side) else {
            return Ok(());
        };
        let deadlines = process.machine.replica.deadlines().clone();
        let (mut next, mut overdue) = (now.plus(interval_ms), Vec::new());
        let earliest = deadlines.earliest().unwrap_or(next);
        if earliest > now {
            next = next.min(earliest);
        } else {
            for line in self.lines.values().filter(|line| line.is_open && line.server == side) {
                let deadline = match line.socket.handle() {
                    Some(session) => deadlines.of_session(&session),
                    None => deadlines.of_handshake().map(|at| (at, Loss::Handshake)),
                };
                match deadline {
                    Some((at, why)) if at <= now => overdue.push((line.socket.id(), why)),
                    Some((at, _)) => next = next.min(at),
                    None => {}
                }
            }
        }
        self.at(next.since(now), Event::Watchdog { side, interval_ms });
        if overdue.is_empty() {
            return Ok(());
        }
        self.trace(side.server, || format!("closes the overdue {overdue:?}"));
        self.call(side, |_, machine| {
            overdue.iter().for_each(|(conn, _)| machine.outbox.end(*conn));
            Ok(())
        })?;
        // A real node thread takes the events of the ensemble before those of clients.
        if let Some(process) = self.process_of(side) {
            process.queue.push_front(ClientEvent::Overdue(overdue));
        }
        self.schedule_turn(side);
        Ok(())
    }
}
