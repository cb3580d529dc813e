//! Injects [`Bug`] faults into messages between leaders and learners.

use bytes::Bytes;
use zebu_proto::quorum::{LeaderMessage, LearnerMessage, PacketType};
use zebu_store::EpochFile;
use zebu_zab::Proposal;

use super::*;
use crate::faulty::understood;

/// State of a connection between a leader and a learner. Used only by injected faults.
#[derive(Default)]
pub(super) struct WrongLink {
    /// Whether the learner has sent any `ACK` packet on this connection.
    is_acked: bool,
    /// The last transaction in the learner's history.
    peer_last: Zxid,
    /// The period in which `Bug::RegisteredLate` drops new transactions sent to this learner, as `(start, end)`.
    /// `start` is the simulator step (`World::acts`) in which synchronization began, and `end` is a virtual time.
    registered: Option<(u64, u64)>,
    /// Whether `NEWLEADER` has arrived.
    is_history_over: bool,
    /// Whether `UPTODATE` has arrived.
    is_serving: bool,
    /// Transactions that were proposed before `NEWLEADER` and have not been committed yet.
    uncommitted: BTreeSet<Zxid>,
}

impl World {
    /// Applies the injected fault, if any, to a packet that the leader is about to send. The fault may modify `packet`
    /// in place. Returns `false` if the packet must be dropped.
    pub(super) fn filter_to_learner(&mut self, side: Side, id: LearnerId, packet: &mut Packet) -> bool {
        let bug = self.plan.bug;
        let cuts_at_epoch_starts = self.cuts_at_epoch_starts || bug == Some(Bug::FirstRecordSurvivesTruncation);
        if !cuts_at_epoch_starts && !matches!(bug, Some(Bug::RegisteredLate | Bug::HoleInCommittedLog)) {
            return true;
        }
        let delay = self.random.between(1, 20);
        let (now, acts) = (self.now, self.acts);
        let (kind, zxid) = (packet.kind(), packet.read().zxid);
        let Some(process) = self.process_of(side) else {
            return false;
        };
        let is_old = zxid.epoch() < process.machine.current && process.machine.wrong.synced.contains(&zxid);
        let Some(link) = self.conns.get_mut(&id) else {
            return false;
        };
        let epoch = link.wrong.peer_last.epoch();
        match kind {
            // Imitate a Java leader, which sometimes instructs a learner to truncate its log to the start of an epoch
            // (zxid counter 0).
            Some(PacketType::Trunc) if cuts_at_epoch_starts && zxid.epoch() < epoch => {
                let zxid = Zxid::epoch_start(epoch);
                *packet = Packet(LeaderMessage::<Bytes>::Trunc { zxid }.to_vec());
                true
            }
            Some(PacketType::Diff | PacketType::Trunc) if bug == Some(Bug::RegisteredLate) => {
                link.wrong.registered = Some((acts, now + delay));
                true
            }
            Some(PacketType::Proposal | PacketType::Commit | PacketType::Inform) => match bug {
                Some(Bug::RegisteredLate) => {
                    let registered = link.wrong.registered;
                    !registered.is_some_and(|(call, at)| call != acts && now < at)
                }
                Some(Bug::HoleInCommittedLog) => !is_old || kind == Some(PacketType::Inform),
                _ => true,
            },
            _ => true,
        }
    }

    /// Injects `Bug::SessionsUnasked`, if enabled: intercepts a learner's request to revalidate a session, and forges a
    /// "session is valid" reply from the leader. Returns `false` if the packet must be dropped.
    pub(super) fn filter_to_leader(&mut self, side: Side, id: LearnerId, packet: &Packet) -> bool {
        if self.plan.bug != Some(Bug::SessionsUnasked) || packet.kind() != Some(PacketType::Revalidate) {
            return true;
        }
        let message = LearnerMessage::decode(packet.read());
        if let Ok(LearnerMessage::Revalidate { session, .. }) = message {
            let answer = LeaderMessage::<Bytes>::Revalidate { session, valid: true };
            let leader = self.conns.get(&id).map(|link| link.leader);
            self.send(id, leader.unwrap_or(side), 0, Parcel::Packet(Packet(answer.to_vec())));
        }
        false
    }

    /// Applies the leader's injected fault, if any, to a message from a learner. Returns `false` if the message must be
    /// dropped.
    pub(super) fn filter_from_learner(&mut self, id: LearnerId, message: &LearnerMessage<Bytes>) -> bool {
        let bug = self.plan.bug;
        let Some(link) = self.conns.get_mut(&id) else {
            return false;
        };
        match message {
            LearnerMessage::AckEpoch { last_zxid, .. } => link.wrong.peer_last = *last_zxid,
            LearnerMessage::Ack { zxid } if bug == Some(Bug::FirstAckIsTheHistorys) => {
                let is_first = !std::mem::replace(&mut link.wrong.is_acked, true);
                if is_first {
                    // Injected fault: the leader takes a learner's first ack to be the one for `NEWLEADER`. If that ack
                    // was really for a transaction (its zxid counter is not 0), remember to drop the real `NEWLEADER`
                    // ack when it arrives.
                    link.wrong.is_history_over = zxid.counter() != 0;
                }
                return zxid.counter() != 0 || !link.wrong.is_history_over;
            }
            _ => {}
        }
        true
    }

    /// Applies the learner's injected fault, if any, to a message from the leader. The fault may change the message.
    /// Returns `false` if the message must be dropped.
    pub(super) fn filter_from_leader(
        &mut self,
        id: LearnerId,
        side: Side,
        message: &mut LeaderMessage<Bytes>,
    ) -> Outcome<bool> {
        let Some(bug) = self.plan.bug else { return Ok(true) };
        let fails = bug == Bug::LastSeenReported && self.random.once_in(40);
        let Some(link) = self.conns.get_mut(&id) else {
            return Ok(false);
        };
        let (wrong, connection) = (&mut link.wrong, link.connection);
        let is_in_sync = !wrong.is_history_over;
        match message {
            LeaderMessage::Proposal { zxid, .. } if is_in_sync => {
                wrong.uncommitted.insert(*zxid);
            }
            LeaderMessage::Commit { zxid } => {
                let was_before = wrong.uncommitted.remove(zxid);
                if bug == Bug::CommitBehindNewLeader && was_before && !is_in_sync && !wrong.is_serving {
                    let why = "the leader committed what it did not propose";
                    self.act(side, |member, machine| member.give_up(machine, why))?;
                    return Ok(false);
                }
            }
            LeaderMessage::NewLeader { .. } => wrong.is_history_over = true,
            LeaderMessage::UpToDate => wrong.is_serving = true,
            _ => {}
        }
        let Some(process) = self.process_of(side) else {
            return Ok(false);
        };
        let machine = &mut process.machine;
        match message {
            LeaderMessage::Diff { .. } | LeaderMessage::Trunc { .. } => machine.wrong.sync.clear(),
            LeaderMessage::NewLeader { epoch, .. } => {
                let epoch = *epoch;
                machine.wrong.sync.clear();
                if bug == Bug::EpochBeforeHistory {
                    let saved = machine.write_epoch(EpochFile::Current, epoch);
                    if let Err(error) = saved {
                        self.died(side, &error)?;
                        return Ok(false);
                    }
                }
            }
            LeaderMessage::Proposal { zxid, txn } | LeaderMessage::Inform { zxid, txn } => {
                let proposal = Proposal {
                    zxid: *zxid,
                    txn: txn.clone(),
                };
                if fails && machine.serving.is_some() {
                    machine.wrong.failed_over = Some(proposal);
                    self.act(side, |member, machine| member.leader_lost(machine, connection))?;
                    return Ok(false);
                }
                if is_in_sync {
                    machine.wrong.synced.insert(*zxid);
                    machine.wrong.sync.push(proposal);
                }
                if let Some(other) = understood(Some(bug), txn) {
                    *txn = other;
                }
            }
            _ => {}
        }
        Ok(true)
    }
}
