//! Keeps a leader from making transactions that its voters cannot store.
//!
//! A follower that refuses a proposal leaves, and cannot come back until its `jute.maxbuffer` is raised. So a follower
//! states its limit in its protocol version, and the leader refuses longer writes. Java servers
//! state nothing, and are assumed to have the leader's setting.

use alloc::collections::BTreeMap;

use zebu_proto::Sid;
use zebu_proto::quorum::LearnerInfo;

use super::Node;
use crate::connection::Connection;

/// The longest records that this server and the other voters accept.
pub(super) struct RecordLimits {
    /// This server's `jute.maxbuffer`.
    frame_bytes_max: usize,
    /// What each voter has last stated. An entry outlasts the connection, because the voter must be able to return.
    voters: BTreeMap<Sid, usize>,
}

impl RecordLimits {
    pub(super) const fn new(frame_bytes_max: usize) -> Self {
        let voters = BTreeMap::new();
        Self {
            frame_bytes_max,
            voters,
        }
    }

    fn note(&mut self, follower: &LearnerInfo) {
        match follower.record_limit() {
            None => self.voters.remove(&follower.sid),
            Some(bytes) => self.voters.insert(follower.sid, bytes),
        };
    }

    /// Returns the value for `Settings::txn_bytes_max`. A record may have twice that length.
    fn txn_bytes_max(&self) -> usize {
        let others = self.voters.values().map(|record_bytes| record_bytes / 2);
        others.fold(self.frame_bytes_max, usize::min)
    }
}

impl<C: Connection> Node<C> {
    /// States in a learner's first message the longest record that this server accepts.
    pub fn state_record_limit(&self, info: &mut LearnerInfo) {
        info.state_record_limit(self.common.record_limits.frame_bytes_max);
    }

    /// Takes note of the limit that a follower has stated, and forgets those of servers that are not voters.
    pub fn note_record_limit(&mut self, follower: &LearnerInfo, is_voter: impl Fn(Sid) -> bool) {
        let limits = &mut self.common.record_limits;
        limits.note(follower);
        limits.voters.retain(|sid, _| is_voter(*sid));
        self.common.settings.txn_bytes_max = limits.txn_bytes_max();
    }
}

#[cfg(test)]
mod tests {
    use zebu_proto::quorum::ConfigVersion;

    use super::*;

    fn follower(sid: i64, setting: Option<usize>) -> LearnerInfo {
        let mut info = LearnerInfo::new(Sid(sid), ConfigVersion(0));
        info.protocol_version |= 0x7000;
        if let Some(setting) = setting {
            info.state_record_limit(setting);
        }
        info
    }

    #[test]
    fn only_a_voter_with_a_lower_setting_limits_the_leader() {
        for setting in [1000, 1 << 20, 31 << 20, (32 << 20) + 1, 100_000_000, 0x7fff_ffff] {
            let mut leader = RecordLimits::new(setting);
            leader.note(&follower(2, Some(setting)));
            assert_eq!(leader.txn_bytes_max(), setting);
            leader.note(&follower(3, Some(1000)));
            assert_eq!(leader.txn_bytes_max(), setting.min(32 << 20));
            leader.note(&follower(3, None));
            assert_eq!(leader.txn_bytes_max(), setting, "Java states nothing");
        }
    }
}
