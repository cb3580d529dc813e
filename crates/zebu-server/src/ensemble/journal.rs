//! Logs and counts ensemble member events such as elections. Nothing in this module affects the server's behavior.

use std::sync::atomic::Ordering;

use zebu_member::{Event, MemberRole};
use zebu_node::{ConfirmBy, HoldReport};
use zebu_proto::{Epoch, Millis, Sid};
use zebu_zab::{Peer, RoleEnd};

use super::unserved::{self, OutageReport, Unserved};
use super::{other_history, repair};
use crate::ops::report::ids;
use crate::state::links::leader_stats::{AWAITS_DATA, AWAITS_DATA_REMEDY};
use crate::state::shared::{ServerRole, Shared};

const LOG_TARGET: &str = "zebu_server::ensemble::journal";

/// State used to decide which events to log.
pub(super) struct Journal {
    sid: Sid,
    /// When the current election started; `None` if no election is in progress.
    looking_since: Option<Millis>,
    /// The current service outage; `None` while this server is serving clients.
    unserved: Option<Unserved>,
    /// Whether `zebu repair --accept-loss` has been allowed during that outage.
    awaits_decision: bool,
}

impl Journal {
    /// Creates the logger of ensemble events for a server that started at `now`.
    pub(super) fn new(sid: Sid, now: Millis) -> Self {
        Self {
            sid,
            looking_since: None,
            unserved: Some(Unserved::at_start(now)),
            awaits_decision: false,
        }
    }

    /// Returns when [`Journal::report_unserved`] should next log that this server is not serving clients. Returns
    /// `None` if it is serving them.
    pub(super) fn deadline(&self) -> Option<Millis> {
        self.unserved.as_ref().map(Unserved::log_at)
    }

    pub(super) fn note(&mut self, shared: &Shared, event: &Event<'_>) {
        let stats = &shared.stats.ensemble;
        match event {
            Event::Looking => {
                stats.lookings.add(1);
                self.looking_since = Some(shared.clock.mono());
            }
            Event::Found => {
                if let Some(since) = self.looking_since.take() {
                    stats.election_ms.add(shared.clock.mono().since(since), 1);
                }
            }
            Event::Elected => tracing::info!(target: LOG_TARGET, sid = %self.sid, "elected; learners may connect"),
            Event::Connecting { leader, routes } => {
                let by = ids(routes.iter().map(|route| &route.sid));
                tracing::info!(target: LOG_TARGET, %leader, by, "connecting to the leader");
            }
            Event::Role(role) => self.note_role(shared, *role),
            Event::Serving(epoch) => {
                shared.ensemble.setbacks.clear();
                other_history::end(shared);
                shared.ensemble.leader_stats.awaits_data.store(false, Ordering::Relaxed);
                if std::mem::take(&mut self.awaits_decision) {
                    repair::withdraw_decision(shared);
                }
                log_service(shared, *epoch);
            }
            Event::Refused { mismatch, is_blank } => other_history::report_mismatch(shared, *mismatch, *is_blank),
            Event::Tree(finding) => repair::log_finding(*finding),
            Event::RoleOver { why } => log_end_of_role(shared, *why),
            Event::Proposed(proposals) => {
                stats.proposals.add(proposals.len() as u64);
                shared
                    .ensemble
                    .leader_stats
                    .proposed(proposals.iter().map(|proposal| proposal.txn.len()));
            }
            Event::Committed(_) => stats.commits.add(1),
            Event::ProposalReceived(_) => stats.proposals_received.add(1),
            Event::CommitReceived(_) => stats.commits_received.add(1),
            Event::ConfirmingReads(by) => {
                stats.read_confirmations.add(1);
                stats
                    .read_confirmation_txns
                    .add(u64::from(*by == ConfirmBy::Transaction));
            }
            Event::Truncating(to) => {
                tracing::info!(target: LOG_TARGET, %to, "truncating transactions that were only proposed, as is usual after a change of leader");
            }
            Event::ConfigActivated(config) => {
                let members = ids(config.members.keys());
                tracing::info!(target: LOG_TARGET, version = %config.version, members, "a new list of servers is in force");
            }
            Event::UnreadableConfig { from: Some(sid), error } => {
                tracing::warn!(target: LOG_TARGET, %sid, %error, "ignored an unreadable list of servers received on the election port");
            }
            Event::UnreadableConfig { from: None, error } => {
                tracing::error!(target: LOG_TARGET, %error, "the leader sent a list of servers that cannot be read");
            }
            Event::ReconfigRefused(refusal) => {
                tracing::warn!(target: LOG_TARGET, error = ?refusal.error, why = refusal.why, "refused a reconfiguration");
            }
            Event::LeasesLapsed {
                connections,
                unconfirmed_ms,
            } => {
                tracing::warn!(target: LOG_TARGET, connections, unconfirmed_ms, "closed connections whose sessions could soon expire elsewhere: no leader with a quorum has confirmed them; check the network and the load of the servers");
            }
            Event::Cooldown { ms } => {
                tracing::info!(target: LOG_TARGET, for_ms = ms, "this leader allows no early election until the dead sessions that it may have inherited have expired; meanwhile only syncLimit applies");
            }
            Event::HoldEnded(report) => log_hold(shared, report),
            Event::Evicting(session) => {
                tracing::info!(target: LOG_TARGET, %session, "ending a session for an operator, once no server serves it");
            }
            Event::UnexpectedAnswer => {
                tracing::debug!(target: LOG_TARGET, "the leader sent a reply that matches no pending request");
            }
        }
    }

    /// Publishes whether voters wait for data. Call this after each turn.
    pub(super) fn watch_data(&mut self, shared: &Shared, peer: &Peer) {
        if self.unserved.is_none() {
            return;
        }
        let awaits_data = peer.awaits_data();
        (shared.ensemble.leader_stats.awaits_data).store(awaits_data, Ordering::Relaxed);
        if !self.awaits_decision && (awaits_data || peer.is_awaited(shared.clock.mono())) {
            self.awaits_decision = true;
            repair::await_decision(shared);
        }
    }

    fn note_role(&mut self, shared: &Shared, role: MemberRole) {
        let now = shared.clock.mono();
        // Treat consecutive elections as a single outage.
        let unserved = self.unserved.take().unwrap_or_else(|| Unserved::begin(now));
        let (stats, lasted_ms) = (&shared.stats.ensemble, unserved.lasts_ms(now));
        match role {
            MemberRole::Leader => {
                stats.unavailable_ms.add(lasted_ms, 1);
                stats.leader_unavailable_ms.add(lasted_ms, 1);
                shared.ensemble.leader_stats.begin(now.0);
            }
            MemberRole::Follower | MemberRole::Observer => stats.unavailable_ms.add(lasted_ms, 1),
            MemberRole::ReadOnly => {
                tracing::warn!(
                    target: LOG_TARGET,
                    role = %ServerRole::ReadOnly,
                    "no leader found; serving clients in read-only mode (readonlymode.enabled)"
                );
            }
            MemberRole::Looking => self.unserved = Some(unserved),
        }
        shared.set_role(match role {
            MemberRole::Looking => ServerRole::Looking,
            MemberRole::ReadOnly => ServerRole::ReadOnly,
            MemberRole::Leader => ServerRole::Leader,
            MemberRole::Follower => ServerRole::Follower,
            MemberRole::Observer => ServerRole::Observer,
        });
    }

    /// Logs why this server is not serving clients, once the outage has lasted unusually long.
    pub(super) fn report_unserved(&mut self, shared: &Shared, peer: &Peer) {
        let Some(unserved) = &mut self.unserved else { return };
        let (standoff, now) = (peer.standoff(), shared.clock.mono());
        if standoff.is_some() || peer.older_leader().is_some() {
            unserved.note_cause();
        }
        let Some(OutageReport { since_ms, is_fault }) = unserved.due_report(now) else {
            return;
        };
        // The report names this server's data, and a learner may have dropped its tree for the leader's.
        if let Some(mismatch) = peer.refusal().filter(|_| peer.as_learner().is_none()) {
            return other_history::report_mismatch(shared, mismatch, peer.faces_blank_leader());
        }
        if let Some(epoch) = peer.older_leader() {
            let own = peer.own().current_epoch;
            let why = format!("they have a leader of an earlier epoch ({epoch}) than this server's data ({own})");
            return other_history::report(shared, &why, peer.faces_blank_leader());
        }
        // A damaged member may wait for a repair that no leader of another ensemble can give.
        let is_among_foreigners = matches!(standoff, Some(zebu_zab::Standoff::Foreign(_)));
        if peer.as_learner().is_none() && repair::report_wait(shared) && !is_among_foreigners {
            return;
        }
        match standoff {
            Some(standoff) if other_history::has_own_tree(shared, peer.own().last_zxid) => {
                other_history::report_standoff(shared, standoff);
            }
            Some(_) => unserved.repeat_soon(now),
            None => {}
        }
        if peer.awaits_data() && peer.as_learner().is_none() {
            tracing::warn!(target: LOG_TARGET, "{AWAITS_DATA}; {AWAITS_DATA_REMEDY}");
        }
        if let Some((text, remedy)) = shared.loopback_only() {
            tracing::warn!(target: LOG_TARGET, "{text}; {remedy}");
        }
        let why = if peer.as_leader().is_some() {
            "elected, but no quorum is in sync with this server yet"
        } else if peer.as_learner().is_some() {
            "the leader has not brought this server up to date yet"
        } else {
            "no leader found"
        };
        let members = peer.members();
        let connected = shared.ensemble.reachable.lock().clone();
        let is_reachable = |sid: &Sid| *sid == self.sid || connected.contains(sid);
        let (reachable, missing): (Vec<Sid>, Vec<Sid>) = members.voters().into_iter().partition(is_reachable);
        let (reached, missing) = (ids(reachable.iter()), ids(missing.iter()));
        let needed = unserved::needed(members);
        if is_fault {
            tracing::warn!(target: LOG_TARGET, why, since_ms, ids_of_voters_reached = reached, ids_of_voters_missing = missing, voters_needed = %needed, "clients are not served");
        } else {
            tracing::info!(target: LOG_TARGET, why, since_ms, ids_of_voters_reached = reached, ids_of_voters_missing = missing, voters_needed = %needed, "waiting for other servers before clients are served");
        }
    }
}

fn log_service(shared: &Shared, epoch: Epoch) {
    let role = shared.role();
    if role == ServerRole::Leader && !shared.config.ensemble.leader_serves {
        tracing::info!(target: LOG_TARGET, %role, %epoch, "this leader does not accept clients (leaderServes=no)");
    } else {
        tracing::info!(target: LOG_TARGET, %role, %epoch, "serving clients");
    }
}

fn log_hold(shared: &Shared, report: &HoldReport) {
    let HoldReport {
        kept,

        repeated_writes,
        lost,
    } = report;
    let closed: usize = lost.values().sum();
    let harmed = lost.iter().filter(|(why, _)| why.is_harmful());
    let harmed: usize = harmed.map(|(_, count)| count).sum();
    shared.ensemble.clients_lost.fetch_add(harmed as u64, Ordering::Relaxed);
    let reasons: Vec<String> = lost.iter().map(|(why, count)| format!("{count}: {why}")).collect();
    let why_closed = (closed > 0).then(|| reasons.join("; "));
    tracing::info!(target: LOG_TARGET, kept, closed, why_closed, repeated_writes, "client connections after the loss of the leader");
}

fn log_end_of_role(shared: &Shared, end: RoleEnd) {
    let why = end.text();
    if shared.is_stopping() {
        tracing::info!(target: LOG_TARGET, why, "no longer a part of the ensemble");
    } else if [RoleEnd::LeaderLost, RoleEnd::Retired, RoleEnd::HandedOver].contains(&end) {
        // Do not warn yet, because it is normal for a leader to be restarted or replaced. A warning follows if no
        // leader is found soon.
        tracing::info!(target: LOG_TARGET, why, "looking for a leader");
    } else if !shared.ensemble.setbacks.may_warn(why, shared.clock.mono()) {
        tracing::debug!(target: LOG_TARGET, why, "looking for a leader");
    } else {
        tracing::warn!(target: LOG_TARGET, why, "looking for a leader");
    }
}
