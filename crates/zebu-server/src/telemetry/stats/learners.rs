//! Metrics for the queues of packets waiting to be sent to learners.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use zebu_proto::quorum::BACKUP_SIDS;

use super::values::Distribution;

/// Maximum number of learners for which measurements are kept.
const LEARNERS_MAX: usize = 64;

/// Measurements for one learner. They are kept if the learner reconnects.
#[derive(Default)]
pub(crate) struct LearnerQueue {
    /// Number of packets left in the queue after each write to the learner's socket.
    pub(crate) waiting: Distribution,
    /// How long a packet waits in the queue, in milliseconds. Only a sample of packets is measured.
    pub(crate) wait_ms: Distribution,
}

/// Measurements by server id.
#[derive(Default)]
pub(crate) struct LearnerQueues(Mutex<BTreeMap<i64, Arc<LearnerQueue>>>);

impl LearnerQueues {
    /// Returns a learner's measurements, or `None` if too many other learners are already tracked.
    pub(crate) fn of(&self, sid: i64) -> Option<Arc<LearnerQueue>> {
        let mut all = self.0.lock();
        // A backup picks a new id for each connection, so its measurements are of no use once its link has let go of them.
        all.retain(|sid, queue| !BACKUP_SIDS.contains(sid) || Arc::strong_count(queue) > 1);
        if all.len() >= LEARNERS_MAX && !all.contains_key(&sid) {
            return None;
        }
        Some(all.entry(sid).or_default().clone())
    }

    /// Calls `read` for each learner. Returns the results, each with the learner's server id as a string.
    pub(crate) fn read<V>(&self, read: impl Fn(&LearnerQueue) -> V) -> Vec<(String, V)> {
        let all = self.0.lock();
        all.iter().map(|(sid, queue)| (sid.to_string(), read(queue))).collect()
    }

    /// Saves a copy of every learner's histograms.
    pub(super) fn keep_copies(&self) {
        for queue in self.0.lock().values() {
            queue.waiting.keep_copy();
            queue.wait_ms.keep_copy();
        }
    }

    pub(super) fn reset(&self) {
        for queue in self.0.lock().values() {
            queue.waiting.reset();
            queue.wait_ms.reset();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backup_that_reconnects_adds_no_series_and_displaces_no_server() {
        let queues = LearnerQueues::default();
        queues.of(2).unwrap();
        let _connected = queues.of(BACKUP_SIDS.start).unwrap();
        for sid in BACKUP_SIDS.skip(1).take(2 * LEARNERS_MAX) {
            queues.of(sid).unwrap();
        }
        queues.of(3).unwrap();
        let keys = Vec::from_iter(queues.read(|_| ()).into_iter().map(|(sid, ())| sid));
        assert_eq!(keys, ["2", "3", &BACKUP_SIDS.start.to_string()]);
    }
}
