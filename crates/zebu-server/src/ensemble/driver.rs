//! Drives the ensemble member on the node thread, and feeds it events.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use zebu_member::{Member, Outside};
use zebu_node::{Now, RestoreStep, Stopped};
use zebu_proto::quorum::{LearnerMessage, PeerState};
use zebu_proto::{Millis, Zxid};
use zebu_store::{Sections, SnapshotDigest};
use zebu_zab::LearnerId;

use super::learners::SyncKind;
use super::outside::{ServerOutside, try_to_save_identity};
use super::watchdog::Watchdog;
use crate::base::exit::{ExitCode, Fatal};
use crate::node::host::ServerHost;
use crate::node::node_thread::Driver;
use crate::state::events::{NodeEvent, ServerNode};
use crate::state::links::busy::{Other, send_sign_of_life};
use crate::state::links::election_event::ElectionEvent;
use crate::state::links::events::{PeerEvent, ReceivedTree};
use crate::state::links::link::Link;
use crate::storage::snapshots;

const LOG_TARGET: &str = "zebu_server::ensemble::driver";

/// An ensemble member together with its ports, connections and files. Runs on the node thread.
pub(crate) struct EnsembleDriver {
    pub(super) member: Member<ServerOutside>,
    pub(super) outside: ServerOutside,
    pub(super) _watchdog: Watchdog,
}

impl Driver for EnsembleDriver {
    fn node(&self) -> &ServerNode {
        self.member.node()
    }

    fn host(&mut self) -> &mut ServerHost {
        &mut self.outside.host
    }

    fn deadline(&self) -> Millis {
        let (deadline, turns) = (self.timers_deadline(), self.outside.links.learners.deadline());
        turns.map_or(deadline, |turns| turns.min(deadline))
    }

    fn begin(&mut self) -> Result<(), Stopped> {
        tracing::info!(target: LOG_TARGET, "looking for a leader");
        self.member.begin(&mut self.outside)
    }

    fn handle(&mut self, event: NodeEvent, now: Now) -> Result<(), Stopped> {
        let (member, out) = (&mut self.member, &mut self.outside);
        match event {
            NodeEvent::Connect { conn, request } => {
                member.allow_session_timeout(request.timeout_ms);
                member.connect(out, &conn, &request, now);
            }
            NodeEvent::Requests(mut requests) => {
                member.requests(out, &mut requests, now);
                out.host().replies.handled(requests);
            }
            NodeEvent::Disconnected(conn) => member.disconnected(out, conn),
            NodeEvent::EndSession(session, done) => {
                // The caller may have given up.
                let _ = done.send(member.end_session(out, session));
            }
            NodeEvent::Logged(batch) => member.logged_batch(out, batch)?,
            NodeEvent::Peer(event) => self.handle_peer(event)?,
            // The node thread handles these events itself.
            NodeEvent::Inspect(_) | NodeEvent::Restore(_) | NodeEvent::Stop => {}
        }
        Ok(())
    }

    fn restore(&mut self, step: RestoreStep, now: Now) -> Option<Zxid> {
        self.member.restore(&mut self.outside, step, now)
    }

    fn turn(&mut self) -> Result<(), Stopped> {
        self.take_signs_of_life();
        let due = self.timers_deadline();
        let shared = self.outside.host.shared.clone();
        let drain = &shared.clients.drain;
        drain.consult(|wish| self.member.watch_drains(&mut self.outside, wish));
        self.member.turn(&mut self.outside)?;
        let is_looking = self.member.peer().state() == PeerState::Looking;
        self.outside.election.set_looking(is_looking);
        let now = shared.clock.mono();
        // Now that the urgent work is done, send deferred transactions to observers. Deferring them delays no replies,
        // because it is done only for observers that have not forwarded a request recently.
        self.outside.links.learners.take_turns(now);
        self.outside.journal.watch_data(&shared, self.member.peer());
        if due <= now {
            self.outside.journal.report_unserved(&shared, self.member.peer());
            publish(&self.member, &mut self.outside);
        }
        Ok(())
    }

    fn begin_to_end(&mut self) -> Result<(), Stopped> {
        self.member.begin_to_end(&mut self.outside)
    }

    fn is_finished(&self, is_late: bool) -> bool {
        self.member.is_finished(is_late)
    }

    fn may_snapshot(&self) -> bool {
        self.member.may_snapshot()
    }

    fn has_complete_log(&self) -> bool {
        self.member.has_complete_log()
    }

    fn end(self) -> ServerHost {
        if let Some(record) = self.member.peer().identity_record() {
            let store = &self.outside.host.shared.storage.store;
            store.set_identity(record);
            try_to_save_identity(store);
        }
        self.outside.end()
    }
}

impl EnsembleDriver {
    /// Returns when the next timer expires. This is either a protocol timer of the ensemble member, or the timer for
    /// logging a long outage.
    fn timers_deadline(&self) -> Millis {
        let deadline = self.member.deadline();
        let journal = self.outside.journal.deadline();
        journal.map_or(deadline, |journal| journal.min(deadline))
    }

    /// Keeps `syncLimit` from ending the links to busy servers. The signs do not pass through the queue of events, so those
    /// that have arrived during a long step count before the timeouts of that step.
    fn take_signs_of_life(&mut self) {
        let (links, clock) = (&self.outside.links, &self.outside.host.shared.clock);
        for (id, link) in links.learners.iter() {
            if link.beats.take_sign_of_life() {
                self.member.other_works(Some(id), clock.mono());
            }
        }
        if let Some(link) = links.leader.as_ref().filter(|link| link.beats.take_sign_of_life()) {
            // A busy leader sends no pings to answer, and would find this server silent after its work.
            send_sign_of_life(link, Other::Leader);
            // A busy leader does not notice the loss of its quorum. An observer without beats has no leases, so it relies
            // on this server leaving such a leader after `syncLimit`.
            if links.learners.iter().all(|(_, link)| link.beats.limit_ms().is_some()) {
                self.member.other_works(None, clock.mono());
            }
        }
    }

    fn handle_peer(&mut self, event: PeerEvent) -> Result<(), Stopped> {
        let (member, out) = (&mut self.member, &mut self.outside);
        match event {
            PeerEvent::Election(event) => return self.handle_election(event),
            PeerEvent::OracleAnswer { may_lead_alone } => member.oracle_answered(out, may_lead_alone)?,
            PeerEvent::MoveLeader { to, done } => done(member.move_leader(to, out.host.shared.clock.mono())),
            PeerEvent::PortFailed { port } if port == out.port_number => member.port_failed(out)?,
            PeerEvent::LearnerConnected { port, id, link } if port == out.port_number => {
                out.links.learners.insert(id, link);
                member.learner_connected(out, id)?;
                publish(member, out);
            }
            PeerEvent::PortFailed { .. } | PeerEvent::LearnerConnected { .. } => {}
            PeerEvent::LearnerMessages {
                id,
                messages,
                unhandled,
            } => {
                let was_synced = member.peer().is_synced(id);
                if messages
                    .iter()
                    .any(|message| matches!(message, LearnerMessage::Request { .. }))
                {
                    out.links.learners.note_request(id, out.host.replies.now);
                }
                member.receive_from_learner(out, id, &messages)?;
                drop(unhandled);
                if !was_synced {
                    publish(member, out);
                }
            }
            PeerEvent::LearnerLost { id } => {
                out.links.learners.remove(id);
                member.learner_lost(out, id)?;
                publish(member, out);
            }
            PeerEvent::Overdue(lost) => member.lose_connections(out, &lost),
            PeerEvent::DiskProbed => member.disk_probed(out.host.shared.clock.mono()),
            PeerEvent::LogRead { id, part } => member.log_read(out, id, part)?,
            PeerEvent::LeaderConnected { connection, sid, link } => {
                if member.is_connection(connection) {
                    out.host.shared.ensemble.busy.add(&link, Other::Leader);
                    out.links.leader = Some(link);
                    out.host.shared.ensemble.leader_stats.set_master(sid);
                }
                member.leader_connected(out, connection, sid)?;
            }
            PeerEvent::LeaderMessages {
                connection,
                messages,
                unhandled,
            } => {
                // If the leader has disconnected and these messages are more than a tick old, discard them and stop
                // following right away. Otherwise, this server would keep serving clients without a leader until it had
                // worked through its backlog. Recent messages are still handled, because clients may be waiting for the
                // transactions in them.
                let patience = Duration::from_millis(out.host.shared.config.tick_time_ms.into());
                if unhandled.is_outdated(patience) {
                    return member.leader_lost(out, connection);
                }
                member.receive_from_leader(out, connection, messages)?;
                drop(unhandled);
            }
            PeerEvent::TreeReceived { connection, tree } => {
                let ReceivedTree { zxid, tree, writer } = *tree;
                let sections = without_digest(snapshots::sections(&out.host.shared, zxid, tree.digest()));
                member.tree_received(out, connection, zxid, tree, (writer, sections))?;
            }
            PeerEvent::LeaderLost { connection } => member.leader_lost(out, connection)?,
        }
        Ok(())
    }

    fn handle_election(&mut self, event: ElectionEvent) -> Result<(), Stopped> {
        tracing::debug!(target: LOG_TARGET, ?event, "election port event");
        let (member, out) = (&mut self.member, &mut self.outside);
        match event {
            ElectionEvent::Notified { from, received } => member.notified(out, from, &received.message),
            ElectionEvent::Reachable(sid) => {
                out.host.shared.ensemble.reachable.lock().insert(sid);
                member.reachable(out, sid, true)
            }
            ElectionEvent::Unreachable(sid) => {
                out.host.shared.ensemble.reachable.lock().remove(&sid);
                member.reachable(out, sid, false)
            }
            ElectionEvent::Panicked => {
                out.host.shared.fail(Fatal {
                    code: ExitCode::UnexpectedError,
                    message: "an election port task panicked; this is a bug in zebu".into(),
                });
                Err(Stopped)
            }
        }
    }
}

/// Clears the digest of a tree that was received from a leader.
///
/// A Java leader's snapshot is fuzzy: it may include parts of transactions newer than its zxid. Saving its digest could
/// therefore cause false digest mismatches when the log is replayed at the next start.
///
/// As on Java learners, the digest is zeroed. If it were omitted, Java would misread the next section as the digest.
///
/// Source: `DataTree.serializeZxidDigest`.
fn without_digest(sections: Sections) -> Sections {
    let digest = sections.digest.map(|digest| SnapshotDigest {
        zxid: Zxid::ZERO,
        digest: 0,
        ..digest
    });
    Sections { digest, ..sections }
}

/// Updates the learner statistics that four-letter commands report, and logs which learners have finished
/// synchronizing.
fn publish(member: &Member<ServerOutside>, outside: &mut ServerOutside) {
    let peer = member.peer();
    let learners = outside.links.learners.iter();
    let synced = learners.filter(|(id, link)| peer.is_synced(*id) && link.mark_reported());
    for id in synced.map(|(id, _)| id).collect::<Vec<_>>() {
        learner_synced(outside, id);
    }
    let shared = &outside.host.shared;
    let own = shared.config.server_id.unwrap_or_default();
    let (stats, pending_syncs) = (&shared.ensemble.leader_stats, member.pending_syncs());
    let links: Vec<&Arc<Link>> = outside.links.learners.iter().map(|(_, link)| link).collect();
    stats.publish(peer, &links, own, pending_syncs);
    (stats.slow_failover_ms).store(member.slow_failover_ms().unwrap_or(0), Ordering::Relaxed);
}

/// Logs that a learner is synchronized, and starts collecting statistics on its send queue.
fn learner_synced(outside: &mut ServerOutside, id: LearnerId) {
    let stats = &outside.host.shared.stats.ensemble;
    match outside.links.learners.end_sync(id) {
        Some((SyncKind::Diff, in_flight)) => stats.diffs_in_flight.add(in_flight as u64, 1),
        Some((SyncKind::Snapshot, in_flight)) => stats.snapshots_in_flight.add(in_flight as u64, 1),
        None => {}
    }
    let Some(link) = outside.links.learners.get(id) else {
        return;
    };
    outside.host.shared.ensemble.busy.add(link, Other::Learner);
    link.measure(link.sid().and_then(|sid| stats.learner_queues.of(sid)));
    tracing::info!(target: LOG_TARGET, sid = link.sid(), peer = %link.peer, "a learner is in sync with this server");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_received_tree_is_stored_with_an_empty_digest() {
        let last_zxid = Some(Zxid(7));
        let digest = |zxid, digest| {
            Some(SnapshotDigest {
                zxid,
                version: 2,
                digest,
            })
        };
        let sections = |digest| Sections { digest, last_zxid };
        let stored = without_digest(sections(digest(Zxid(7), 99)));
        assert_eq!(stored, sections(digest(Zxid::ZERO, 0)));
        assert_eq!(without_digest(sections(None)), sections(None));
    }
}
