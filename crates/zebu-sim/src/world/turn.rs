//! Runs the simulated servers' protocol code, and delivers its output to other servers, clients and the checker.

use zebu_member::Member;
use zebu_node::{LearnerKey, NodeRole, Now, SessionRequest, Stopped};
use zebu_proto::quorum::PacketType;
use zebu_proto::{ErrorCode, Id, Millis, OpCode, SessionId, WallMillis, Xid};
use zebu_zab::{Leader, LogRead, OwnHistory, Proposal};

use super::*;
use crate::checker::{OPERATOR, closes};
use crate::server::{Conditions, Driver, Machine, Step, Stop};

/// `maxSessionTimeout` in the simulated servers.
pub(super) const SESSION_MS_MAX: i32 = 600_000;
/// Number of transactions by which a leader may exceed the simulated zxid counter limit. Some slack is needed because
/// the leader's own clients can still submit writes during the leadership handover.
const COUNTER_SLACK: u32 = 40;
/// Maximum number of consecutive times that a server may run and then ask to run again immediately. A server that
/// exceeds this limit is in a busy loop.
const RESTLESS_TURNS_MAX: u32 = 50;

/// Substrings of the messages that learners and leaders log when the other side violates the protocol. None of them may
/// appear in a simulation.
const COMPLAINTS: [&str; 8] = [
    "out of turn",
    "does not follow the last one",
    "committed what it did not propose",
    "out of order",
    "the leader's epoch has changed",
    "acknowledged another epoch",
    "never proposed",
    "a ping that it did not get",
];

/// Maximum number of transactions per chunk when a leader reads its log in chunks for a learner.
const PORTION: usize = 3;

impl World {
    /// Returns the current time according to a server's clocks.
    pub(super) fn now_at(&self, index: usize) -> Now {
        let server = &self.servers[index];
        let wall = i64::try_from(self.now).unwrap_or(i64::MAX) + server.wall_ahead;
        Now {
            mono: Millis(self.now + server.clock_ahead),
            wall: WallMillis(1_700_000_000_000 + wall),
        }
    }

    pub(super) fn conditions(&self, index: usize) -> Conditions {
        let mix = self.plan.mix.filter(|_| !self.is_healed);
        Conditions {
            now: self.now_at(index),
            is_healed: self.is_healed,
            stalled_ms: self.stalled_ms(index),
            paused_ms: self.servers[index].paused_ms,
            sync_ms: self.sync_ms(),
            epoch_ms: self.impaired.epoch_ms(index, self.now),
            work_ms_max: mix.map_or(0, |mix| mix.work_ms_max),
            load_ms_max: mix.map_or(0, |mix| mix.load_ms_max),
            has_room: self.servers[index].low_until <= self.now,
            is_exhausted: self.servers[index].exhausted_until > self.now,
            lacks_memory: self.servers[index].lacks_memory_until > self.now,
            wants_txn: !self.is_healed && self.servers[index].low_until > self.now && self.acts.is_multiple_of(64),
            crash_in: self.crash_in,
        }
    }

    /// The time that each sync of the log takes, before its random part.
    const fn sync_ms(&self) -> u64 {
        if self.plan.has_prompt_clients { 10 } else { 0 }
    }

    /// The additional time of a write to the log that begins now.
    fn stalled_ms(&self, index: usize) -> u64 {
        self.servers[index].stalled_until.saturating_sub(self.now) + self.impaired.slow_ms(index)
    }

    /// Like [`World::pass`], for an event that only a member of an ensemble can have.
    pub(super) fn act(
        &mut self,
        side: Side,
        act: impl FnOnce(&mut Member<Machine>, &mut Machine) -> Result<(), Stopped>,
    ) -> Outcome<()> {
        self.pass(side, |driver, machine| act(driver.member_mut(), machine))
    }

    /// Lets a server process its input.
    pub(super) fn turn(&mut self, side: Side) -> Outcome<()> {
        let Some(process) = self.process_of(side) else {
            return Ok(());
        };
        process.is_turn_due = false;
        self.take_portion(side)?;
        if self.has(Bug::LowLeaderGivesUp) {
            self.call(side, |driver, machine| room::give_up(driver.member_mut(), machine))?;
        }
        self.call(side, Driver::turn)?;
        self.take_fresh_snapshot(side)?;
        let waits = |process: &mut Process| process.driver.node().batch_deadline_ns().is_some();
        self.report.open_batches += u64::from(self.process_of(side).is_some_and(waits));
        self.check_closed_batch_is_logged(side)?;
        self.check_hold_is_bounded(side)?;
        self.schedule_wake(side)?;
        self.end_if_finished(side);
        Ok(())
    }

    /// Checks that a turn leaves no closed batch beside an idle disk. No deadline or event would make the server log it.
    fn check_closed_batch_is_logged(&mut self, side: Side) -> Outcome<()> {
        let is_left = |process: &mut Process| {
            let node = process.driver.node();
            matches!(node.role(), NodeRole::Leading | NodeRole::Alone) && node.may_log()
        };
        if self.plan.has_prompt_clients && self.process_of(side).is_some_and(is_left) {
            let sid = self.servers[side.server].sid;
            return Err(self.violation(format!("server {sid} has closed a batch, and does not log it")));
        }
        Ok(())
    }

    /// Calls a server's protocol code, and carries out its actions.
    pub(super) fn call(
        &mut self,
        side: Side,
        act: impl FnOnce(&mut Driver, &mut Machine) -> Result<(), Stopped>,
    ) -> Outcome<()> {
        let index = side.server;
        let conditions = self.conditions(index);
        let Some(process) = self.process_of(side) else {
            return Ok(());
        };
        let machine = &mut process.machine;
        machine.enter(conditions);
        let done = act(&mut process.driver, machine);
        let (mut steps, busy_ms) = (std::mem::take(&mut machine.steps), machine.busy_ms);
        let (crash_in, stop) = (machine.conditions.crash_in, machine.stop.take());
        let is_serving = machine.serving.is_some();
        self.crash_in = crash_in;
        self.acts += 1;
        // Never move `busy_until` backwards, or new events would overtake events that were postponed until that time.
        // The server may still be busy with earlier work, because operator actions do not wait for it to become idle.
        let server = &mut self.servers[index];
        server.busy_until = server.busy_until.max(self.now + busy_ms);
        // A serving member spends this time on its tree. Any other one waits for its disk.
        if is_serving {
            server.locked_until = server.locked_until.max(self.now + busy_ms);
        }
        self.note_work(index, busy_ms);
        let mut resumed_at = None;
        for (ms, step) in steps.drain(..) {
            if let Step::Serving { last, .. } = step {
                resumed_at = Some(last);
            }
            self.checker.set_time(self.now + ms);
            self.carry_out(side, ms, step)?;
        }
        // Reuse the memory in the next call.
        if let Some(process) = self.process_of(side)
            && process.machine.steps.is_empty()
        {
            process.machine.steps = steps;
        }
        self.send_to_clients(side, busy_ms);
        if let Some(last) = resumed_at {
            self.check_resumed(side, last)?;
        }
        if done.is_err() {
            // The clients learn of the end only after the last output, whose time includes the work that was interrupted.
            self.stalls_end = self.stalls_end.max(self.now + busy_ms);
        }
        match (done, stop) {
            (Ok(()), _) => Ok(()),
            (Err(Stopped), Some(Stop::Disk(error))) => self.died(side, &error),
            (Err(Stopped), _) => {
                self.restart(side, true);
                Ok(())
            }
        }
    }

    /// Stops a server, and schedules it to start again after a random delay.
    pub(super) fn restart(&mut self, side: Side, is_power_failure: bool) {
        if self.process_of(side).is_some() {
            self.down(side.server, is_power_failure);
            let delay = self.random.between(10, 2000);
            self.at(delay, Event::Start(side.server));
        }
    }

    fn schedule_wake(&mut self, side: Side) -> Outcome<()> {
        let now = self.now_at(side.server).mono;
        let Some(process) = self.process_of(side) else {
            return Ok(());
        };
        let Millis(deadline) = process.driver.deadline();
        process.restless_turns = match deadline <= now.0 {
            true => process.restless_turns + 1,
            false => 0,
        };
        if process.restless_turns > RESTLESS_TURNS_MAX {
            let sid = self.servers[side.server].sid;
            return Err(self.violation(format!("server {sid} never rests, and has nothing to do")));
        }
        let index = side.server;
        let at = deadline
            .saturating_sub(self.servers[index].clock_ahead)
            .max(self.now + 1);
        let wake_at = &mut self.servers[index].wake_at;
        if wake_at.is_none_or(|before| before > at || before <= self.now) {
            *wake_at = Some(at);
            self.at(at - self.now, Event::Wake(side));
        }
        Ok(())
    }

    /// Stops a process that is shutting down, once it has completed all accepted requests.
    fn end_if_finished(&mut self, side: Side) {
        let now = self.now;
        let is_over = |process: &mut Process| process.ends_by.is_some_and(|by| process.is_finished(by <= now));
        if self.process_of(side).is_some_and(is_over) {
            self.restart(side, false);
        }
    }

    /// Carries out an action that a server's protocol code requested. `ms` delays the action by the virtual time that
    /// the server spent working before it made the request.
    fn carry_out(&mut self, side: Side, ms: u64, step: Step) -> Outcome<()> {
        let index = side.server;
        self.trace(index, || format!("{:.200}", format!("{step:?}")));
        match step {
            Step::Notify(to, notification) => self.send_notification(index, ms, to, notification),
            Step::ToLearner(id, packet) => {
                match packet.kind() {
                    Some(PacketType::Diff) => self.report.diffs += 1,
                    Some(PacketType::Trunc) => self.report.truncations += 1,
                    Some(PacketType::Snap) => self.report.snapshots += 1,
                    _ => {}
                }
                self.send_to_learner(side, ms, id, packet);
            }
            Step::Tree(id) => self.begin_tree(id),
            Step::TreeLater(id) => {
                let delay = self.random.between(5, 50);
                self.at(delay, Event::SendTree(side, id));
            }
            Step::CloseLearner(id, why) => {
                self.note_reason(index, Some(id), why);
                self.close(id, side, ms);
                self.complain(index, why)?;
            }
            Step::ToLeader(packet) => self.send_to_leader(side, ms, packet),
            Step::Connect {
                connection,
                routes,
                delay_ms,
            } => self.connect(side, ms + delay_ms, connection, routes),
            Step::EndLinks => self.close_all(side, ms),
            Step::Log => {
                let delay = ms.max(self.stalled_ms(index)) + self.sync_ms() + self.random.between(1, 15);
                self.servers[index].logs_at = self.now + delay;
                self.at(delay, Event::Flush(side));
            }
            Step::ProbeDisk => {
                let delay = ms + self.impaired.epoch_ms(index, self.now) + self.random.between(1, 15);
                self.at(delay, Event::DiskProbed(side));
            }
            Step::ReadLog(read, limit) => {
                let delay = ms + self.random.between(1, 30);
                self.at(delay, Event::ReadLog(side, read, limit));
            }
            Step::SaveIdentity => self.save_identity_later(side, ms),
            Step::Violated(what) => return Err(self.violation(format!("server {}: {what}", self.servers[index].sid))),
            Step::Reloaded => {
                self.servers[index].reloaded_at = self.now;
                self.report.reloads += 1;
            }
            _ if !self.is_checked => {}
            Step::Refused(mismatch) => return self.check_refusal(index, mismatch),
            Step::Damaged { has_lost_promise } => return self.check_damage_found(index, has_lost_promise),
            Step::TreeFinding(finding) => return self.check_tree_finding(index, finding),
            step => return self.check(side, step),
        }
        Ok(())
    }

    fn check(&mut self, side: Side, step: Step) -> Outcome<()> {
        let index = side.server;
        let sid = self.servers[index].sid;
        let checked = match step {
            Step::Truncating(zxid) => {
                self.servers[index].reloaded_at = self.now;
                self.servers[index].durable.truncated(zxid);
                Ok(())
            }
            Step::Installing(dump) => {
                self.servers[index].reloaded_at = self.now;
                self.servers[index].durable.truncated(Zxid::ZERO);
                self.note_installation(index, dump);
                Ok(())
            }
            Step::Installed => {
                self.servers[index].private.installed();
                self.report.installs += 1;
                Ok(())
            }
            Step::Elected => {
                self.note_election();
                // Sometimes write a snapshot right after the election. The snapshot may then contain transactions that
                // are not committed yet.
                match self.random.once_in(3) {
                    true => return self.take_snapshot(index),
                    false => Ok(()),
                }
            }
            Step::RoleOver(why) => {
                self.report.hand_overs += u64::from(why.starts_with("leadership is handed over"));
                self.report.settles += 1;
                self.note_reason(index, self.servers[index].leader_link, why);
                return self.complain(index, why);
            }
            Step::WritesRepeated(count) => {
                self.report.repeated += count as u64;
                Ok(())
            }
            Step::TreeNamed { start, last } => self.checker.tree_named(start, last),
            Step::Proposed(proposals) => self.check_proposals(sid, proposals),
            Step::Evicting(epoch, session) => self.check_eviction(epoch, session),
            Step::Committed(zxid) => self.checker.committed_by_leader(zxid).and_then(|()| {
                let expired = self.checker.expired_by(zxid);
                expired.map_or(Ok(()), |session| self.session_expired(session, zxid.epoch()))
            }),
            Step::Applied {
                divergence: Some(divergence),
                ..
            } if !self.checker.allows_wrong_trees => {
                Err(format!("server {sid} is not what its leader was: {divergence:?} (I7)"))
            }
            Step::Applied {
                before,
                zxid,
                state,
                is_leader,
                ..
            } => {
                if is_leader {
                    self.checker.answered_by_leader(zxid);
                }
                self.checker.applied(sid, before, zxid, state)
            }
            Step::Serving {
                epoch,
                last,
                state,
                config,
                is_leader,
            } => {
                (self.servers[index].is_refilled, self.servers[index].has_served) = (true, true);
                self.servers[index].private.serves();
                if is_leader {
                    self.note_reign(index, epoch);
                }
                self.note_source(index, epoch);
                let checked = if is_leader {
                    self.check_members(sid, epoch, config)?;
                    self.report.epochs += 1;
                    self.room.led_since = self.now;
                    let established = self.checker.established(epoch, sid, last, state);
                    established.and_then(|()| self.check_election(index, epoch))
                } else {
                    self.checker.serves(sid, last, state)
                };
                self.early.forget(index);
                checked
            }
            // Register the leader with the checker now, instead of waiting until it serves clients. A leader that has
            // just removed itself from the ensemble never serves clients, but its followers may, so the checker needs
            // to know which history it committed.
            Step::HistoryAgreed { epoch, last, state } if !self.checker.knows_leader_of(epoch) => {
                self.note_reign(index, epoch);
                self.checker.established(epoch, sid, last, state)
            }
            Step::Acknowledged {
                accepted,
                current,
                last,
            } => {
                let own = OwnHistory {
                    accepted_epoch: accepted,
                    current_epoch: current,
                    last_zxid: last,
                };
                self.servers[index].durable.acknowledged(own, last);
                Ok(())
            }
            Step::ConfigActivated { config, is_leader } => return self.check_activated(sid, &config, is_leader),
            _ => Ok(()),
        };
        checked.map_err(|what| self.violation(what))
    }

    fn check_proposals(&mut self, sid: Sid, proposals: Vec<Proposal>) -> Result<(), String> {
        for Proposal { zxid, txn } in proposals {
            let beyond = self
                .plan
                .counter_end
                .map_or(0, |end| zxid.counter().saturating_sub(end));
            // Any number of handshakes can pile up while a leader is blocked, and each takes a zxid to create its session or
            // to record its move. A real counter has 16 million to spare.
            self.late_handshakes += u32::from(beyond > 0 && is_of_handshake(&txn));
            if beyond > COUNTER_SLACK + self.late_handshakes {
                return Err(format!("{zxid} is beyond the end of the counter"));
            }
            self.checker.proposed(zxid, txn, sid)?;
        }
        Ok(())
    }

    fn complain(&self, index: usize, why: &str) -> Outcome<()> {
        if COMPLAINTS.iter().any(|complaint| why.contains(complaint)) {
            let sid = self.servers[index].sid;
            return Err(self.violation(format!("server {sid}: {why}")));
        }
        Ok(())
    }

    // The disk.

    /// Makes the last appended log batch durable.
    pub(super) fn flush(&mut self, side: Side) -> Outcome<()> {
        self.pass(side, |driver, machine| {
            let batch = machine.flush()?;
            driver.logged(machine, batch)
        })
    }

    /// Reads the transactions that a learner is missing from the leader's log. If the read is optional
    /// (`may_be_declined`), the simulator declines half of the time, as if there were too many transactions. The
    /// learner then gets a snapshot instead.
    pub(super) fn read_log(&mut self, side: Side, read: LogRead, limit: LogLimit) -> Outcome<()> {
        let is_too_much = read.may_be_declined && limit == LogLimit::SizeOfSnapshot && self.random.once_in(2);
        let is_long = self.random.once_in(2);
        let has_damage = self.servers[side.server].private.has_damage;
        let mut is_read = false;
        self.act(side, |member, machine| {
            // As in a real server, a learner gets the tree if the log cannot be read.
            let part = machine.log_part(read).or_else(|error| match error.damaged_file() {
                Some(_) if has_damage => Ok(None),
                _ => Err(error),
            });
            let mut part = machine.stored(part)?;
            // Sometimes return only the first chunk, to simulate a range that is too long to read at once.
            if let Some(part) = part.as_mut().filter(|_| is_long || is_too_much) {
                part.entries.truncate(if is_too_much { 0 } else { PORTION });
            }
            is_read = part.is_some() && !is_too_much;
            member.log_read(machine, read.learner, part)
        })?;
        self.report.log_reads += u64::from(is_read);
        Ok(())
    }

    pub(super) fn take_snapshot(&mut self, index: usize) -> Outcome<()> {
        let side = self.side(index);
        let Some(process) = self.process_of(side) else {
            return Ok(());
        };
        if !process.driver.may_snapshot() {
            return Ok(());
        }
        let taken = match process.is_logged() {
            true => process.machine.snapshot(),
            false => {
                process.machine.begin_snapshot();
                Ok(())
            }
        };
        self.report.own_snapshots += 1;
        taken.or_else(|error| self.died(side, &error))
    }

    /// Lets a server write the snapshot that follows a start or an election, and checks that all of it is committed.
    fn take_fresh_snapshot(&mut self, side: Side) -> Outcome<()> {
        let Some(process) = self.process_of(side).filter(|process| !process.machine.is_java) else {
            return Ok(());
        };
        let (role, may_snapshot) = (process.driver.node().role(), process.driver.may_snapshot());
        match process.machine.take_fresh_snapshot(role, may_snapshot) {
            Ok(None) => Ok(()),
            Ok(Some(zxid)) => {
                self.report.own_snapshots += 1;
                match !self.is_checked || zxid.counter() == 0 || self.checker.committed().binary_search(&zxid).is_ok() {
                    true => Ok(()),
                    false => Err(self.violation(format!("a fresh snapshot ends with {zxid}, which is not committed"))),
                }
            }
            Err(error) => self.died(side, &error),
        }
    }

    // Requests.

    /// Notifies the checker if this server is the leader and has already decided to close `session`. Called when a
    /// request for that session arrives.
    ///
    /// The leader may reply "session expired" even before it proposes `closeSession`. Without this notification, the
    /// checker would report that reply as a violation.
    pub(super) fn note_end(&mut self, side: Side, session: SessionId) {
        let Some(process) = self.process_of(side) else { return };
        let node = process.driver.node_mut();
        let decides = matches!(node.role(), NodeRole::Leading | NodeRole::Alone);
        let Some(epoch) = process.machine.serving.filter(|_| decides) else {
            return;
        };
        if node.log_mut().records().any(|(_, txn)| closes(txn, session)) {
            self.checker.session_ends(epoch, session);
        }
    }

    /// Sends a write to a server as if a learner had forwarded it, with no client waiting for the reply. Used only by
    /// scenarios. Returns whether the server is the leader and accepted the write.
    pub(super) fn write_at(&mut self, side: Side, op: OpCode, body: &[u8]) -> Outcome<bool> {
        self.write_as(side, &[], op, body)
    }

    /// Like [`World::write_at`], but the write is authenticated with the given identities.
    pub(super) fn write_as(&mut self, side: Side, ids: &[Id], op: OpCode, body: &[u8]) -> Outcome<bool> {
        const KEY: LearnerKey = LearnerKey(u64::MAX);
        let now = self.now_at(side.server);
        self.operator_xid += 1;
        let xid = Xid(self.operator_xid);
        let Some(process) = self.process_of(side) else {
            return Ok(false);
        };
        let is_ending = process
            .driver
            .member()
            .peer()
            .as_leader()
            .is_none_or(Leader::is_handing_over);
        let (node, replica) = (process.driver.node_mut(), &process.machine.replica);
        if is_ending || node.role() != NodeRole::Leading {
            return Ok(false);
        }
        let mut ask = |op: OpCode, xid, body: &[u8]| {
            let request = SessionRequest {
                session: OPERATOR,
                ids,
                xid,
                op: op.code(),
                body,
            };
            node.learner_request(replica, KEY, &request, now);
        };
        if replica.tree().session_timeout(OPERATOR).is_none() {
            ask(OpCode::CreateSession, Xid(0), &SESSION_MS_MAX.to_be_bytes());
        }
        ask(op, xid, body);
        self.turn(side)?;
        Ok(true)
    }
}

/// Returns whether a transaction creates a session, or records a move.
fn is_of_handshake(txn: &[u8]) -> bool {
    /// The type is the last field of the header.
    const TYPE_AT: usize = 28;
    txn[TYPE_AT..].starts_with(&OpCode::CreateSession.code().to_be_bytes())
        || txn.ends_with(&ErrorCode::SessionMoved.code().to_be_bytes())
}
