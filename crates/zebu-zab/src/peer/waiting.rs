//! Limits how long a voter waits for the epoch of the server that it has elected, and the winner for its voters.
//!
//! A winner whose disk hangs, or that receives nothing, accepts the connection and stays silent. Java ZooKeeper then
//! waits for `initLimit`. A winner is also silent for a while if all disks are slow, and no other server would do
//! better. So a voter measures its own disk before it gives up, by saving its `acceptedEpoch` again.

use super::*;

/// How many times slower than this server's disk the winner's disk may be.
const SLOWER_MAX: u64 = 3;

/// A voter's wait for the winner's epoch.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wait {
    since: Millis,
    own_disk: OwnDisk,
}

#[derive(Clone, Copy, Debug)]
enum OwnDisk {
    Unmeasured,
    SavingSince(Millis),
    TookMs(u64),
}

impl Wait {
    pub(super) const fn new(since: Millis) -> Self {
        let own_disk = OwnDisk::Unmeasured;
        Self { since, own_disk }
    }

    /// Reports that `acceptedEpoch` is durable. Returns whether it was saved only to measure the disk.
    pub(super) fn end_measurement(&mut self, now: Millis) -> bool {
        let OwnDisk::SavingSince(since) = self.own_disk else {
            return false;
        };
        self.own_disk = OwnDisk::TookMs(now.since(since));
        true
    }
}

impl Peer {
    /// When [`Peer::watch_winner`] has something to do.
    pub(super) fn winner_deadline(&self) -> Option<Millis> {
        let wait = self
            .wait
            .filter(|_| self.as_learner().is_some_and(Learner::is_introduced))?;
        let patience_ms = self.election.patience_with_winner_ms()?;
        match wait.own_disk {
            OwnDisk::Unmeasured => Some(wait.since.plus(patience_ms / 2)),
            OwnDisk::SavingSince(_) => None,
            OwnDisk::TookMs(ms) => Some(wait.since.plus(patience_ms).plus(ms.saturating_mul(SLOWER_MAX))),
        }
    }

    /// Looks for another way to a quorum if this server has won, but its voters do not come.
    pub(super) fn watch_voters(&mut self, now: Millis, out: &mut Effects) {
        let Some(leader) = self.as_leader() else { return };
        if self.election.is_overdue(leader.waits_for_epoch_since(), now) {
            out.extend(self.election.repeat_vote().map(Effect::Notify));
        } else if self.election.is_overdue(leader.misses_promise_since(), now) {
            self.settle(
                "the quorum needs a voter that cannot accept the epoch of this server",
                out,
            );
        }
    }

    /// Gives way to another leader if this server has waited for its voters in vain. The other may need this server.
    pub(super) fn note_rival(&mut self, notification: &Notification, now: Millis, out: &mut Effects) {
        let since = self.as_leader().and_then(Leader::waits_for_epoch_since);
        if notification.state == PeerState::Leading && self.election.is_overdue(since, now) {
            self.election.outranked();
            self.settle(
                "the voters of this server do not connect, and another server leads",
                out,
            );
        }
    }

    pub(super) fn watch_winner(&mut self, now: Millis, out: &mut Effects) {
        let is_due = self.winner_deadline().is_some_and(|at| at <= now);
        let Some(wait) = self.wait.as_mut().filter(|_| is_due) else {
            return;
        };
        if matches!(wait.own_disk, OwnDisk::Unmeasured) {
            wait.own_disk = OwnDisk::SavingSince(now);
            out.push(Effect::Learn(LearnerEffect::SaveAcceptedEpoch(self.own.accepted_epoch)));
        } else {
            self.election.role_failed();
            self.settle(
                "the elected server does not answer; check its disk and the network to its quorum port",
                out,
            );
        }
    }
}
