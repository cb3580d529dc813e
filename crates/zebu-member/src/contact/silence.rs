//! Replaces a silent leader, but only if enough servers miss it.
//!
//! A learner that left on its own would gain nothing, and its clients would have to wait until it is back. So it stays, and
//! sends [`Doubt`]s. They also renew the leases: a leader that no quorum hears can let no session expire. When a voter hears
//! the leader again, it first names the learners whose doubts it has answered, and the leader extends their sessions.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use zebu_node::{Host as _, LearnerKey, Stopped};
use zebu_proto::quorum::{Doubt, Notification, PeerState, Signal};
use zebu_proto::{Epoch, Millis, Sid, Zxid};
use zebu_zab::Outgoing;

use super::Contact;
use crate::fault::Fault;
use crate::member::Member;
use crate::outside::{MemberRole, Outside};

/// What the other servers have said since this learner last heard its leader.
#[derive(Debug, Default)]
pub(super) struct Opinions {
    /// The voters that have left the leader, or would leave it.
    against: BTreeSet<Sid>,
    /// The last doubt of each learner that does not hear the leader either.
    doubts: BTreeMap<Sid, Doubt>,
    /// When this learner may send its next doubts.
    next_at: Millis,
}

impl<O: Outside> Member<O> {
    /// Gives up on the learners and the leader that have been silent for too long, where that can help.
    pub(super) fn watch_silence(&mut self, out: &mut O, now: Millis) -> Result<(), Stopped> {
        // After a leader that records no moves, this server's clients could no longer write.
        let may_leave = self.agreements.records_moves() || self.config.hold_clients_ms == 0;
        let leaves_alone = self.has(Fault::LeavesAlone);
        let Some(contact) = &mut self.contact else {
            return Ok(());
        };
        contact.learners.retain(|id, _| self.peer.has_learner(*id));
        let silent = contact.learners.iter().filter(|(_, link)| contact.is_silent(link, now));
        self.peer
            .learners_are_silent(&silent.map(|(id, _)| *id).collect::<Vec<_>>());
        let Some(link) = &contact.leader else { return Ok(()) };
        let is_silent = contact.is_silent(link, now);
        let is_against = |sid| contact.opinions.against.contains(&sid) || sid == self.config.sid && may_leave;
        if is_silent && (self.peer.could_elect(is_against) || leaves_alone) {
            return self.ask_peer(out, |peer, _, effects| peer.leader_is_silent(effects));
        }
        let would_leave = is_silent && may_leave;
        let is_news = would_leave && contact.opinions.against.insert(self.config.sid);
        if is_news || (would_leave || contact.is_quiet(link, now)) && now >= contact.opinions.next_at {
            contact.opinions.next_at = now.plus(contact.times.beat_ms.div_ceil(2));
            self.send_doubts(out, would_leave, now);
        }
        Ok(())
    }

    fn send_doubts(&self, out: &mut O, would_leave: bool, now: Millis) {
        let (Some(contact), Some((leader, epoch))) = (&self.contact, self.leader_and_epoch()) else {
            return;
        };
        // Observers get doubts only as answers.
        let mut receivers = self.peer.members().voters();
        receivers.extend(contact.opinions.doubts.keys());
        for to in receivers {
            let echo = contact.opinions.doubts.get(&to).map_or(Millis(0), |doubt| doubt.time);
            let notification = Doubt::new(leader, epoch, now).with(would_leave, echo).encode();
            // The leader is asked only at the end, or it would have to work through all doubts after a pause.
            if to != self.config.sid && (to != leader || would_leave) {
                self.notify(out, &Outgoing { to, notification });
            }
        }
    }

    fn leader_and_epoch(&self) -> Option<(Sid, Epoch)> {
        Some((self.peer.as_learner()?.leader(), self.peer.established()?))
    }

    /// Notes what a notification says about this learner's leader.
    pub(crate) fn note_opinion(&mut self, out: &mut O, from: Sid, notification: &Notification) {
        let (now, members) = (out.host().mono(), self.peer.members());
        let is_member = members.is_voter(from) || members.committed().members.contains_key(&from);
        let (Some((leader, epoch)), Some(contact)) =
            (self.leader_and_epoch(), self.contact.as_mut().filter(|_| is_member))
        else {
            return;
        };
        let Notification { state, vote, .. } = *notification;
        let is_against = match Doubt::decode(notification) {
            Some(doubt) if doubt.is_about(leader, epoch) && Signal::Doubter(from).fits() => {
                contact.opinions.doubts.insert(from, doubt);
                doubt.would_leave
            }
            Some(_) => false,
            None => state == PeerState::Looking || vote.leader != leader || vote.peer_epoch > epoch.0.into(),
        };
        if is_against && contact.opinions.against.insert(from) {
            contact.due = Some(now);
        }
        self.renew_by_doubts(out, now);
    }

    /// Renews the leases up to the latest time at which the voters that did not hear the leader left it no quorum.
    fn renew_by_doubts(&mut self, out: &mut O, now: Millis) {
        let (members, me) = (self.peer.members(), self.config.sid);
        let may_renew = self.agreements.has_terms() && !members.is_changing() && !self.has(Fault::IgnoresDoubts);
        let Some(contact) = self.contact.as_ref().filter(|_| may_renew) else {
            return;
        };
        let doubts = &contact.opinions.doubts;
        let leaves_no_quorum = |at: &Millis| {
            let may_hear = |sid| sid != me && doubts.get(&sid).is_none_or(|doubt| doubt.echo < *at);
            !members.all_quorums(may_hear) || self.has(Fault::TrustsAnyDoubt)
        };
        // An echo from before the leader was last heard belongs to an earlier silence.
        let is_current = |at: &Millis| contact.leader.as_ref().is_some_and(|link| link.heard_at < *at) && *at <= now;
        let echoes = doubts.iter().filter(|(sid, _)| members.is_voter(**sid));
        let renewed = echoes
            .map(|(_, doubt)| doubt.echo)
            .filter(is_current)
            .filter(leaves_no_quorum)
            .max();
        if let (Some(at), Some(contact)) = (renewed, &mut self.contact) {
            contact.leaderless_at = contact.leaderless_at.max(at);
            self.publish_leases(out);
        }
    }

    /// Forgets the doubts, because the leader was heard. Names their senders first, before any answer to that leader.
    pub(super) fn end_doubts(&mut self, out: &mut O) {
        let Some(contact) = &mut self.contact else { return };
        let opinions = core::mem::take(&mut contact.opinions);
        // Without doubts of its own, this server has renewed no lease. The doubts of an observer renew none.
        if opinions.next_at > Millis(0) && self.agreements.has_terms() && !self.peer.is_observer() {
            let names = opinions.doubts.keys().map(|sid| Signal::Doubter(*sid));
            for name in names.filter(|name| name.fits()) {
                out.send_to_leader(&name.into());
            }
        }
    }

    /// Handles a learner's ping if it names a server, and returns whether it does.
    pub(super) fn take_name(&self, zxid: Zxid, now: Millis) -> bool {
        let Some(Signal::Doubter(sid)) = Signal::decode(zxid) else {
            return false;
        };
        if self.role == MemberRole::Leader {
            self.renew_grace(Some(LearnerKey(sid.0.cast_unsigned())), now);
        }
        true
    }

    /// Returns until when a Java server would have stayed in the role that ends now. It would have ended too, unless the
    /// cause is a silence.
    pub(crate) fn end_of_patience(&self, ended: MemberRole, now: Millis) -> Millis {
        let may_hold = self.config.hold_clients_ms > 0 && !self.has(Fault::HoldsLessThanJava);
        let has_beats = |contact: &&Contact| ended == MemberRole::Leader || contact.leader.is_some();
        let contact = self.contact.as_ref().filter(has_beats);
        let contact = contact.filter(|contact| may_hold && contact.is_overdue(now));
        let until = contact.and_then(|contact| Some(contact.confirmed_at()?.plus(contact.times.sync_ms)));
        until.map_or(now, |until| until.max(now))
    }
}
