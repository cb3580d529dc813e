//! Ends a session for an operator. The README explains the rules.

use bytes::Bytes;
use zebu_node::{EndAnswer, Host as _, NodeRole};
use zebu_proto::quorum::{Eviction, EvictionStep, LeaderMessage, LearnerMessage};
use zebu_proto::{Millis, OpCode, SessionId};
use zebu_zab::LearnerId;

use super::Member;
use crate::fault::Fault;
use crate::links::learners::Learner;
use crate::outside::{Event, Outside};
use crate::rules::evictions::Holder;

impl<O: Outside> Member<O> {
    /// Asks for the end of a session. Repeat this until the session is unknown.
    pub fn end_session(&mut self, out: &mut O, session: SessionId) -> EndAnswer {
        let found = self.node.look_up(session);
        match self.node.role() {
            NodeRole::Looking => return EndAnswer::NoLeader,
            _ if self.node.local_sessions().handle(session).is_some() => self.node.end_session(out.host(), session),
            NodeRole::ReadOnly | NodeRole::Alone => return EndAnswer::NoLeader,
            _ if found == EndAnswer::Unknown => {}
            _ if !self.duty.has_zebu_leader() => return EndAnswer::JavaLeader,
            _ if !self.request_eviction(out, session) => return EndAnswer::OutOfReach,
            _ => {}
        }
        found
    }

    /// Begins an eviction, or asks the leader to. Returns `false` if the leader refuses.
    fn request_eviction(&mut self, out: &mut O, session: SessionId) -> bool {
        let now = out.host().mono();
        if self.node.role() != NodeRole::Leading {
            let is_refused = self.evictions.is_refused(session, now);
            if !is_refused {
                self.tell_leader(out, session, EvictionStep::Request);
            }
            return !is_refused;
        }
        if self.node.sessions().is_live(session) && self.evictions.is_out_of_reach(session, now) {
            return false;
        }
        if let Some(inherited_until) = self.node.evict(session) {
            out.note(Event::Evicting(session));
            let inherited_until = match self.has(Fault::EvictsDespiteOldLeases) {
                true => Millis(0),
                false => inherited_until,
            };
            self.evict(out, session, inherited_until);
        }
        true
    }

    fn evict(&mut self, out: &mut O, session: SessionId, inherited_until: Millis) {
        self.node.stop_serving(out.host(), session);
        self.evictions.begin(session, inherited_until);
        self.send_to_zebu_learners(out, &to_learner(session, EvictionStep::Order));
    }

    /// Ends the evicted sessions that nobody serves any longer, or reports them to the leader.
    pub(super) fn watch_evictions(&mut self, out: &mut O) {
        if self.evictions.is_idle() || self.is_handing_over() {
            return;
        }
        for session in self.evictions.take_free(out.host().mono()) {
            match self.node.role() {
                NodeRole::Leading => self.node.end_session(out.host(), session),
                _ => self.tell_leader(out, session, EvictionStep::Done),
            }
        }
    }

    pub(super) fn take_leaders_eviction(&mut self, out: &mut O, Eviction { session, step }: Eviction) {
        match step {
            EvictionStep::Order => self.evict(out, session, Millis(0)),
            EvictionStep::Refused => {
                self.evictions.refused(session, out.host().mono());
                self.send_to_zebu_learners(out, &to_learner(session, step));
            }
            EvictionStep::Request | EvictionStep::Done | EvictionStep::OutOfReach(_) => {}
        }
    }

    pub(super) fn take_learners_eviction(&mut self, out: &mut O, id: LearnerId, Eviction { session, step }: Eviction) {
        if !self.peer.is_synced(id) {
            return;
        }
        match step {
            EvictionStep::Request => {
                if !self.request_eviction(out, session) {
                    out.send_to_learner(id, &to_learner(session, EvictionStep::Refused));
                }
            }
            EvictionStep::Done => self.evictions.done(session, id),
            EvictionStep::OutOfReach(timeout_ms) => {
                let now = out.host().mono();
                self.note_holder(out, session, Holder::OutOfReach, timeout_ms, now);
            }
            EvictionStep::Order | EvictionStep::Refused => {}
        }
    }

    /// Notes the sessions for which a learner's message can get that learner a lease.
    pub(super) fn note_holders(&mut self, out: &mut O, id: LearnerId, message: &LearnerMessage<Bytes>, now: Millis) {
        let mut note = |member: &mut Self, session, timeout_ms| {
            let holder = match member.duty.learner(id).is_some_and(Learner::is_zebu) {
                true => Holder::Link(id),
                false => Holder::OutOfReach,
            };
            member.note_holder(out, session, holder, timeout_ms, now);
        };
        match message {
            LearnerMessage::Ping { sessions, .. } => {
                for touch in sessions {
                    if self.node.knows_session(touch.session) {
                        note(self, touch.session, touch.timeout_ms);
                    }
                }
            }
            LearnerMessage::Revalidate { session, timeout_ms } => note(self, *session, *timeout_ms),
            LearnerMessage::Request { session, op, body, .. } if *op == OpCode::CreateSession.code() => {
                note(
                    self,
                    *session,
                    body.first_chunk().copied().map_or(0, i32::from_be_bytes),
                );
            }
            _ => {}
        }
    }

    fn note_holder(&mut self, out: &mut O, session: SessionId, holder: Holder, timeout_ms: i32, now: Millis) {
        if let Some(contact) = self.contact.as_ref().filter(|_| !self.has(Fault::EvictsUnconfirmed)) {
            let timeout_ms = u64::try_from(timeout_ms).unwrap_or(0);
            self.evictions.held(session, holder, timeout_ms, contact.times, now);
        }
        if holder == Holder::OutOfReach {
            self.tell_leader(out, session, EvictionStep::OutOfReach(timeout_ms));
        }
    }

    /// Does nothing unless this server learns from a leader that would understand.
    fn tell_leader(&self, out: &mut O, session: SessionId, step: EvictionStep) {
        if self.node.role() == NodeRole::Learning && self.duty.has_zebu_leader() {
            out.send_to_leader(&LearnerMessage::Eviction(Eviction { session, step }));
        }
    }
}

const fn to_learner(session: SessionId, step: EvictionStep) -> LeaderMessage<Bytes> {
    LeaderMessage::Eviction(Eviction { session, step })
}
