//! Reports, expires and resumes sessions across servers, and passes on the leader's terms about their moves.

use alloc::vec::Vec;

use bytes::Bytes;
use zebu_node::{ActiveSession, ConfirmBy, Host as _, LearnerKey, NodeRole, Revalidation, Stopped};
use zebu_proto::quorum::{Capability, Eviction, EvictionStep, LeaderMessage, SessionTouch, Signal, Terms};
use zebu_proto::{Epoch, Millis, SessionId, Sid};
use zebu_zab::LearnerId;

use super::{Duty, Member};
use crate::fault::Fault;
use crate::links::Links;
use crate::outside::{Event, MemberRole, Outside};
use crate::rules::hold::Hold;

/// A learner that connects again still owns the sessions of the clients that it has held.
pub(super) const fn key_of(learner: Sid) -> LearnerKey {
    LearnerKey(learner.0.cast_unsigned())
}

impl<O: Outside> Member<O> {
    // Activity and expiry.

    /// Returns the report of the sessions that were active on this server or its observers since the last one.
    pub(super) fn report_sessions(&mut self, out: &mut O) -> Vec<SessionTouch> {
        // The leader ignores a session whose creation it has not been asked for yet.
        self.forward(out);
        let now = out.host().mono();
        let mut sessions = self.node.active_sessions(now);
        if let Duty::Learning(learning) = &mut self.duty {
            sessions.extend(core::mem::take(&mut learning.active_on_observers).into_values());
        }
        let contact = self.contact.as_ref().filter(|_| self.duty.has_zebu_leader());
        if contact.is_some_and(|contact| self.grace.misses_clients(contact.times, now)) {
            out.send_to_leader(&Signal::PartialReport.into());
        }
        let states_remainder = self.duty.has_zebu_leader() && !self.has(Fault::ReportsWholeTimeouts);
        let touch = |ActiveSession {
                         session,
                         timeout_ms,
                         active_at,
                     }| {
            let ms = if states_remainder {
                active_at.plus(timeout_ms).since(now)
            } else {
                timeout_ms
            };
            SessionTouch {
                session,
                timeout_ms: i32::try_from(ms).unwrap_or(i32::MAX),
            }
        };
        sessions.into_iter().map(touch).collect()
    }

    /// Renews the sessions in a learner's report. The learner hears of those that are past saving before it gets the
    /// confirmation of that report.
    pub(super) fn take_sessions(&mut self, out: &mut O, id: LearnerId, sessions: &[SessionTouch]) {
        let Some(learner) = self.duty.learner(id) else { return };
        let (key, now) = (key_of(learner.info.sid), out.host().now());
        for &SessionTouch { session, timeout_ms } in sessions {
            let is_in_time = self
                .node
                .active_on_learner(key, session, u64::try_from(timeout_ms).unwrap_or(0), now);
            if !is_in_time && learner.is_zebu() && !self.has(Fault::ConfirmsLateReports) {
                out.send_to_learner(id, &LeaderMessage::Ending { session });
                if self.node.sessions().is_evicted(session) {
                    // The learner, or its observer, may have had no link when the order was sent.
                    out.send_to_learner(
                        id,
                        &LeaderMessage::Eviction(Eviction {
                            session,
                            step: EvictionStep::Order,
                        }),
                    );
                }
            }
        }
    }

    /// Lets sessions expire, and returns when to do so next.
    pub(super) fn expire_sessions(&mut self, out: &mut O) -> Millis {
        let now = out.host().mono();
        if let Some(wait_ms) = self.wait_for_quorum_ms(now) {
            self.node.clients_were_served(wait_ms);
            return now.plus(wait_ms);
        }
        if let Some(contact) = self.contact.as_ref().filter(|_| !self.has(Fault::DeniesGrace)) {
            let unheard = self.grace.unheard(contact.times, now);
            self.node
                .give_grace(unheard.map(|(sid, since)| (key_of(sid), since)).collect());
        }
        self.node.expire(out.host())
    }

    /// Returns how long to put off the expiry of sessions, if this leader has not heard from a quorum as usual. No client
    /// can resume its session meanwhile.
    pub(super) fn wait_for_quorum_ms(&self, now: Millis) -> Option<u64> {
        let contact = self
            .contact
            .as_ref()
            .filter(|_| self.role == MemberRole::Leader && !self.has(Fault::ExpiresWithoutQuorum))?;
        contact.unconfirmed_since(now).map(|_| contact.times.beat_ms)
    }

    // Handshakes.

    /// Asks for a round of pings after the record of a move, if this server leads.
    pub(super) fn ask_quorum(&mut self, now: Millis) {
        if self.role == MemberRole::Leader && self.contact.is_some() {
            self.peer.ping_by(now.plus(1));
        }
    }

    /// Returns the time before which handshakes may be answered. An observer master has its leader's answers already.
    fn handshakes_confirmed_at(&self) -> Millis {
        let contact = self
            .contact
            .as_ref()
            .filter(|_| self.role == MemberRole::Leader && !self.has(Fault::TrustsOwnLeadership));
        contact.map_or(Millis(u64::MAX), |contact| {
            contact.confirmations.at().unwrap_or(Millis(0))
        })
    }

    pub(super) fn answer_own_handshakes(&mut self, out: &mut O) {
        if self.node.has_handshakes() {
            let (at, now) = (self.handshakes_confirmed_at(), out.host().now());
            out.host()
                .read(|replica, outputs| self.node.leadership_confirmed(replica, at, now, outputs));
        }
    }

    /// Sends a learner the reply to its REVALIDATE, as soon as that is safe.
    pub(super) fn answer_revalidation(&mut self, out: &mut O, id: LearnerId, session: SessionId, reply: Revalidation) {
        let now = out.host().mono();
        if let Some(learner) = self.duty.learner_mut(id) {
            learner.handshakes.add(learner.info, session, reply, now, self.faults);
        }
        self.ask_quorum(now);
        self.send_revalidations(out);
    }

    /// Sends the answers that are due.
    pub(super) fn send_revalidations(&mut self, out: &mut O) {
        let (committed, confirmed_at) = (self.node.committed_until(), self.handshakes_confirmed_at());
        for (id, learner) in self.duty.learners_mut() {
            while let Some((session, reply)) = learner.handshakes.take_due(committed, confirmed_at) {
                let has_ended = self.role == MemberRole::Leader && !self.node.sessions().is_live(session);
                let valid = reply != Revalidation::Expired && !has_ended;
                let message = match reply {
                    Revalidation::Resumed(resumption) if valid => LeaderMessage::Resumed { session, resumption },
                    _ => LeaderMessage::Revalidate { session, valid },
                };
                out.send_to_learner(*id, &message);
            }
        }
    }

    pub(super) fn has_handshakes(&self) -> bool {
        self.node.has_handshakes() || self.duty.any_learner(|learner| !learner.handshakes.is_empty())
    }

    // Terms.

    /// Sets the terms of this leader. Call this before `epoch` becomes its `currentEpoch`.
    pub(super) fn set_own_terms(&mut self, out: &mut O, epoch: Epoch) {
        let Some(links) = self.duty.links_mut() else { return };
        links.leader.has_keeper_writes = out.host().read(|replica, _| replica.has_keeper());
        let Some(leader) = self.peer.as_leader().filter(|_| self.contact.is_some()) else {
            return;
        };
        let promised = links
            .learners
            .iter()
            .filter(|(id, learner)| leader.has_promised(**id) && learner.info.has(Capability::HasAllMoves));
        let own = self.moves.is_complete().then_some(self.config.sid);
        let complete: Vec<Sid> = promised.map(|(_, learner)| learner.info.sid).chain(own).collect();
        let is_quorum = leader.members().all_quorums(|sid| complete.contains(&sid));
        self.moves
            .lead(self.peer.own().current_epoch, epoch, is_quorum, self.faults);
        if self.config.hold_clients_ms == 0 {
            self.moves.join(epoch, Terms { moves_since: None });
        }
        (links.leader.is_zebu, links.leader.terms) = (true, Some(self.moves.terms()));
    }

    /// Suspends this leader's terms while it has no room for the records of moves. Call this before its next pings.
    pub(super) fn watch_terms(&mut self, out: &mut O) -> Result<(), Stopped> {
        if self.role != MemberRole::Leader || !self.duty.has_zebu_leader() {
            return Ok(());
        }
        let is_recorded =
            self.node.record_postponed_moves(|| out.host().now()) || self.has(Fault::HidesUnrecordedMoves);
        let terms = Terms {
            moves_since: self.moves.terms().moves_since.filter(|_| is_recorded),
        };
        if self.duty.promise() != terms {
            // The learners must get the records before the terms that vouch for them.
            self.propose(out)?;
            if self.role == MemberRole::Leader {
                self.take_terms(out, terms);
            }
        }
        Ok(())
    }

    /// Notes the leader's terms, and passes a change on.
    pub(super) fn take_terms(&mut self, out: &mut O, terms: Terms) {
        let Some(leader) = self.duty.leader_mut() else { return };
        leader.terms = Some(terms);
        if let Some(epoch) = self.peer.established() {
            self.moves.serve(epoch, self.duty.promise());
        }
        self.send_to_zebu_learners(out, &Signal::Terms(terms).into());
    }

    /// Sends a learner what the leader supports. This precedes `NEWLEADER`.
    pub(super) fn send_terms(&mut self, out: &mut O, id: LearnerId) {
        if let Some(Links { leader, learners }) = self.duty.links_mut()
            && let Some(terms) = leader.terms
            && let Some(learner) = learners.get_mut(&id).filter(|learner| learner.is_zebu())
        {
            out.send_to_learner(id, &Signal::CurrentRules.into());
            out.send_to_learner(id, &Signal::Terms(terms).into());
            learner.has_terms = true;
        }
        if self.takes_keeper_writes_of(id) {
            out.send_to_learner(id, &Signal::KeeperWrites.into());
        }
    }

    pub(super) fn send_to_zebu_learners(&self, out: &mut O, message: &LeaderMessage<Bytes>) {
        for (id, _) in self.duty.learners().filter(|(_, learner)| learner.has_terms) {
            out.send_to_learner(*id, message);
        }
    }

    /// Returns whether a learner may forward Keeper's writes. Another one would make a result of each element of their
    /// transactions.
    pub(super) fn takes_keeper_writes_of(&self, id: LearnerId) -> bool {
        self.duty.has_keeper_writes() && self.has_offered(id, Capability::ForwardsKeeperWrites)
    }

    pub(super) fn has_offered(&self, id: LearnerId, capability: Capability) -> bool {
        self.duty
            .learner(id)
            .is_some_and(|learner| learner.info.has(capability))
    }

    // Reads that need a confirmation.

    /// Begins a confirmation if one is due, and returns whether it did. The caller then proposes and forwards.
    pub(super) fn confirm_reads(&mut self, out: &mut O) -> bool {
        #[cfg(feature = "faults")]
        if self.has(Fault::SharesEarlierConfirmation) {
            self.node.share_earlier_confirmation();
        }
        // During a handover, reads wait for the next leader like all other requests.
        if !self.node.is_confirmation_due() || self.holding.hold != Hold::None {
            return false;
        }
        // Only terms prove that the leader is a zebu server. An observer master passes them on, but announces its own room
        // under any leader.
        let has_terms = self.duty.leader().is_some_and(|leader| leader.terms.is_some());
        let asks_quorum = self.node.role() == NodeRole::Leading || has_terms;
        let by = match asks_quorum || self.has(Fault::TrustsAnySync) {
            true => ConfirmBy::Sync,
            false => ConfirmBy::Transaction,
        };
        self.node.confirm_reads(by);
        out.note(Event::ConfirmingReads(by));
        true
    }
}
