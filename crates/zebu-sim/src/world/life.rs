//! Starts and stops processes.

use zebu_member::{ContactTimes, Member, MemberConfig};
use zebu_node::{ContainerConfig, NodeConfig};
use zebu_proto::quorum::Role;
use zebu_zab::{ElectionTimes, Faults, Members, PeerConfig, Remedy, Times};

use super::turn::SESSION_MS_MAX;
use super::*;
use crate::java::{Refusal, Standing};
use crate::server::{self, Process, Setup, copy_of};

/// `minSessionTimeout` in the simulated servers.
pub(super) const SESSION_MS_MIN: i32 = 400;

impl World {
    /// Returns the shortest session timeout of the clients that act at random.
    pub(super) fn session_ms_min(&self) -> u32 {
        self.plan.mix.map_or(2000, |mix| mix.session_ms_min)
    }

    /// Returns `None` for a server that knows neither a limit for silence nor leases.
    fn contact_times(&self, index: usize) -> Option<ContactTimes> {
        // Shorter sessions need more pings, which would only make campaigns slower.
        let session_ms_min = match self.plan.clients {
            0 => SESSION_MS_MIN.unsigned_abs(),
            _ => self.session_ms_min(),
        };
        let times = ContactTimes::new(
            TICK_MS,
            self.sync_limit_ms(),
            session_ms_min.into(),
            self.plan.silence_ms,
        );
        self.servers[index].is_zebu().then_some(times)
    }

    /// Starts a server, as Java if the swarm has drawn that.
    pub(super) fn start_as_planned(&mut self, index: usize) -> Outcome<()> {
        if self.plan.mix.is_some_and(|mix| mix.java.contains(index)) && self.servers[index].process.is_none() {
            if !self.servers[index].was_trusted {
                // The simulated Java server cannot create its first files.
                self.start(index)?;
                self.down(index, false);
            }
            self.servers[index].private.must_be_java = true;
        }
        self.start(index)
    }

    pub(super) fn start(&mut self, index: usize) -> Outcome<()> {
        if self.servers[index].process.is_some() {
            return Ok(());
        }
        // Make sure that a server never starts twice at the same wall-clock time, which could happen after its clock is
        // set back. As in Java ZooKeeper, session ids are derived from the start time, so they would be reused.
        while !self.started_at.insert((index, self.now_at(index).wall.0)) {
            self.servers[index].wall_ahead += 1;
        }
        let conditions = self.conditions(index);
        let is_dynamic = self.is_dynamic();
        let random = Random::new(self.random.next());
        let server = &mut self.servers[index];
        let Kept { committed, next } = server.kept.borrow().clone();
        let member = MemberConfig {
            sid: server.sid,
            tick_ms: TICK_MS,
            observer_writes_log: self.plan.observers_write_log,
            leader_serves: self.plan.leader_serves,
            hold_clients_ms: self.plan.hold_clients_ms,
            read_only_mode: self.plan.is_read_only,
            observer_master_port: self.plan.has_observer_masters.then_some(OBSERVER_MASTER_PORT),
            master_timeout_ms: 2000,
            observer_election_delay_ms: 200,
            observer_reconnect_delay_ms: 200,
            unlogged_bytes_max: self.plan.unlogged_bytes_max,
            was_member: committed.version > ConfigVersion::default(),
        };
        let own = committed.members.get(&server.sid);
        let is_observer = own.is_some_and(|member| member.role == Role::Observer);
        let config = PeerConfig {
            sid: server.sid,
            members: if is_dynamic {
                Members::dynamic(committed, next)
            } else {
                Members::new(committed)
            },
            is_observer,
            times: Times {
                tick_ms: TICK_MS,
                init_limit: INIT_TICKS,
                sync_limit: self.plan.sync_ticks,
            },
            election: ElectionTimes {
                repeat_ms_max: REPEAT_MS_MAX,
                ..ElectionTimes::default()
            },
            is_untrusted: false,
        };
        server.generation += 1;
        if !server.was_trusted && !self.plan.autocreates {
            // Create the marker file that lets a new server start with an empty disk, as an operator would when setting
            // up an ensemble. If the first startup is interrupted, the file is created again.
            server.disk.damage(server::NEW_SERVER_MARKER.as_ref(), |_| {});
        }
        let node = NodeConfig {
            sid: server.sid,
            // Derive the salt for session ids from the restart count. A random salt would shift the simulator's random
            // sequence, so existing seeds would no longer reproduce the same runs.
            session_salt: u16::try_from(server.generation * 251 % 65_536).unwrap_or(0),
            tick_ms: TICK_MS,
            session_timeout_ms_min: SESSION_MS_MIN,
            session_timeout_ms_max: SESSION_MS_MAX,
            local_sessions: self.plan.has_local_sessions,
            local_session_upgrading: true,
            reconfig_enabled: is_dynamic,
            standalone_enabled: false,
            several_addresses: false,
            containers: ContainerConfig::default(),
        };
        self.review_files(index);
        let found = self.choose_implementation(index);
        let kept = self.servers[index].kept.clone();
        let fresh_id = self.fresh_id(index);
        // Some zebu servers lack the setting.
        let has_keeper = self.plan.has_keeper && !self.random.once_in(5);
        let private = &mut self.servers[index].private;
        let hold_clients_ms = if private.is_java { 0 } else { member.hold_clients_ms };
        let setup = Setup {
            member: MemberConfig {
                hold_clients_ms,
                ..member
            },
            peer: config,
            node,
            kept,
            random,
            conditions,
            bug: self.plan.bug,
            is_standalone: self.plan.is_standalone,
            is_java: private.is_java,
            autocreates: self.plan.autocreates,
            has_keeper: has_keeper && !private.is_java,
            fresh_id,
            is_interrupted: self.plan.is_mixed,
            acknowledges_early: self.acknowledges_early,
            interrupted: private.interrupted.take_if(|_| !private.is_java),
        };
        match Process::start(&self.servers[index].disk, setup) {
            Ok(process) if self.plan.is_standalone => self.begin_standalone(index, process, &found),
            Ok(mut process) => {
                let member = process.driver.member_mut();
                member.peer_mut().put_in(self.faults(index));
                if self.plan.has_linearizable_reads && self.servers[index].private.is_java {
                    // Like a real Java leader. Other plans check that every sync is fresh.
                    member.put_in(zebu_member::Fault::AnswersSyncUnconfirmed);
                }
                if let Some(times) = self.contact_times(index) {
                    member.keep_contact(times);
                    let (side, interval_ms) = (self.side(index), times.watchdog_ms());
                    self.at(interval_ms, Event::Watchdog { side, interval_ms });
                }
                let own = member.peer().own();
                if member.peer().is_damaged() {
                    self.check_damage_found(index, member.peer().has_lost_promise() || member.peer().is_observer())?;
                }
                let server = &mut self.servers[index];
                server.was_trusted |= process.machine.is_trusted;
                let lost = server.durable.lost_by(own);
                server.process = Some(process);
                self.report.starts += 1;
                self.trace(index, || format!("up: {own:?}"));
                if let Some(lost) = lost {
                    return Err(self.violation(format!("server {} {lost}", self.servers[index].sid)));
                }
                self.check_meaning(index, &found)?;
                self.act(self.side(index), Member::begin)?;
                self.check_logged_config(index)
            }
            // A prepared directory may be damaged where no quorum can repair it. The server then refuses to start.
            Err(error) if !self.is_checked && error.damaged_file().is_some() => Ok(()),
            Err(error) => self.disk_failed(index, &error),
        }
    }

    /// Checks what a standalone server has found on its disk, and lets it work. `found` is what Java would find there.
    fn begin_standalone(&mut self, index: usize, process: Process, found: &Result<Standing, Refusal>) -> Outcome<()> {
        let (last, state) = (process.tree().last_zxid(), fingerprint(process.tree()));
        let server = &mut self.servers[index];
        (server.was_trusted, server.process) = (true, Some(process));
        self.report.starts += 1;
        if !self.is_checked {
            return self.pass(self.side(index), |_, _| Ok(()));
        }
        let restarted = self.checker.restarted_alone(server.sid, last, state);
        self.note_reign(index, Epoch(0));
        self.note_source(index, Epoch(0));
        self.trace(index, || format!("up at {last}"));
        restarted.map_err(|what| self.violation(what))?;
        self.check_meaning(index, found)?;
        self.pass(self.side(index), |_, _| Ok(()))
    }

    /// Returns this run's fault injection settings for the servers' protocol code. Some settings inject bugs. Others
    /// trigger rare but valid behaviour, such as an early leadership handover.
    fn faults(&self, index: usize) -> Faults {
        let plan = self.plan;
        let truncates = matches!(
            plan.bug,
            Some(Bug::TruncatesAnywhere | Bug::FirstRecordSurvivesTruncation)
        );
        Faults {
            counter_end: plan.counter_end.filter(|_| plan.bug != Some(Bug::CounterRunsOn)),
            goes_back: plan.bug == Some(Bug::EpochGoesBack),
            commits_early: self.commits_early,
            truncates_anywhere: truncates || self.cuts_at_epoch_starts,
            forgets_changes: self.has(Bug::LoggedListDropped),
            without: match self.servers[index].private.is_java {
                true => &Remedy::ALL,
                false => plan.bug.map_or(&[], Bug::switches_off),
            },
        }
    }

    /// Passes changed fault injection settings to a running server.
    pub(super) fn renew_faults(&mut self, index: usize) {
        let faults = self.faults(index);
        if let Some(process) = &mut self.servers[index].process {
            process.driver.member_mut().peer_mut().put_in(faults);
        }
    }

    /// Stops a process after a disk error, and schedules its restart. Does nothing if the process has already stopped.
    pub(super) fn died(&mut self, side: Side, error: &StoreError) -> Outcome<()> {
        match self.process_of(side) {
            Some(_) => self.disk_failed(side.server, error),
            None => Ok(()),
        }
    }

    /// Handles a storage error. If the simulator caused the error, stops the process and schedules its restart. Any
    /// other storage error is a bug and is reported as a violation.
    fn disk_failed(&mut self, index: usize, error: &StoreError) -> Outcome<()> {
        let disk = &self.servers[index].disk;
        let has_failed = disk.has_failed();
        if !disk.has_crashed() && !has_failed {
            return Err(self.violation(format!("server {}: {error}", self.servers[index].sid)));
        }
        self.trace(index, || format!("dies: {error}"));
        self.report.disk_failures += u64::from(has_failed);
        let is_power_failure = !has_failed || self.random.once_in(2);
        self.down(index, is_power_failure);
        let delay = self.random.between(10, 3000);
        self.at(delay, Event::Start(index));
        Ok(())
    }

    /// Kills a process. If the cause is a power failure, unsynced data may be lost.
    pub(super) fn down(&mut self, index: usize, is_power_failure: bool) {
        self.trace(index, || format!("down, power failure: {is_power_failure}"));
        self.note_noticed_fault();
        self.early.forget(index);
        let server = &mut self.servers[index];
        server.process = None;
        server.source = Source::default();
        (server.paused_until, server.paused_ms) = (0, 0);
        let busy_until = server.busy_until;
        (server.busy_until, server.locked_until) = (0, 0);
        if is_power_failure {
            server.disk.restart();
        } else {
            server.disk.kill();
        }
        let generation = server.generation;
        server.generation += 1;
        server.wake_at = None;
        let side = Side {
            server: index,
            generation,
        };
        self.drop_all(side);
        self.close_sockets(side, busy_until);
        for ((from, to), (_, is_connected)) in &mut self.links {
            if *from == index || *to == index {
                *is_connected = false;
            }
        }
    }

    /// Replaces a server's disk with an empty one.
    pub(super) fn wipe(&mut self, index: usize) {
        self.down(index, true);
        self.trace(index, || "its disk is emptied".to_owned());
        let seed = self.random.next();
        let server = &mut self.servers[index];
        server.disk = SimDisk::new(seed);
        server.durable = Durable::default();
        server.private = Private::default();
        server.is_refilled = false;
        self.report.wipes += 1;
    }

    /// Replaces a server's files with those of another server.
    pub(super) fn mix_up(&mut self, index: usize, other: usize) {
        self.down(index, false);
        let seed = self.random.next();
        let disk = copy_of(&self.servers[other].disk, seed);
        let server = &mut self.servers[index];
        server.disk = disk;
        server.durable = Durable::default();
    }

    /// Adds a server with the same id as an existing one, but an empty disk.
    pub(super) fn add_twin(&mut self, of: usize) -> usize {
        let disk = SimDisk::new(self.random.next());
        let original = &self.servers[of];
        let kept = original.kept.borrow().clone();
        let twin = Server::new(original.sid, disk, kept);
        self.servers.push(Server {
            was_trusted: true,
            ..twin
        });
        self.servers.len() - 1
    }
}
