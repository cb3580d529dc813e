//! Keeps a leader from making transactions that its voters cannot store.
//!
//! A follower that refuses a proposal leaves, and cannot come back until its `jute.maxbuffer` is raised. So a follower
//! states its limit in its protocol version, and the leader refuses longer writes. Java servers and earlier releases
//! state nothing, and are assumed to have the leader's setting.

use alloc::collections::BTreeMap;

use zebu_proto::Sid;
use zebu_proto::quorum::{LearnerInfo, QuorumPacket};

use super::Node;
use crate::connection::Connection;

/// The bits of the protocol version that state the limit. 1 stands for the common limit, and each step doubles it.
const LIMIT_BITS: i32 = 0xf;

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

    /// Rounds down. The result still covers the transactions of a leader with the same setting, which have at most half
    /// of the limit.
    fn bits(&self) -> i32 {
        let times = QuorumPacket::record_bytes_max(self.frame_bytes_max) / QuorumPacket::RECORD_BYTES_COMMON;
        (times.ilog2().cast_signed() + 1).min(LIMIT_BITS)
    }

    fn note(&mut self, sid: Sid, protocol_version: i32) {
        match protocol_version & LIMIT_BITS {
            0 => self.voters.remove(&sid),
            bits => {
                let bytes = QuorumPacket::RECORD_BYTES_COMMON.saturating_mul(1 << (bits - 1));
                self.voters.insert(sid, bytes)
            }
        };
    }

    /// Returns the value for `Settings::txn_bytes_max`. A record may have twice that length.
    fn txn_bytes_max(&self) -> usize {
        let others = self.voters.values().map(|record_bytes| record_bytes / 2);
        others.fold(self.frame_bytes_max, usize::min)
    }
}

impl<C: Connection> Node<C> {
    /// Returns the bits of a learner's protocol version that state the longest record that this server accepts.
    #[must_use]
    pub fn record_limit_bits(&self) -> i32 {
        self.common.record_limits.bits()
    }

    /// Takes note of the limit that a follower has stated, and forgets those of servers that are not voters.
    pub fn note_record_limit(&mut self, follower: &LearnerInfo, is_voter: impl Fn(Sid) -> bool) {
        let limits = &mut self.common.record_limits;
        limits.note(follower.sid, follower.protocol_version);
        limits.voters.retain(|sid, _| is_voter(*sid));
        self.common.settings.txn_bytes_max = limits.txn_bytes_max();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_voter_with_a_lower_setting_limits_the_leader() {
        for setting in [1000, 1 << 20, 31 << 20, (32 << 20) + 1, 100_000_000, 0x7fff_ffff] {
            let mut leader = RecordLimits::new(setting);
            leader.note(Sid(2), 0x1_0000 | RecordLimits::new(setting).bits());
            assert_eq!(leader.txn_bytes_max(), setting);
            leader.note(Sid(3), 0x1_0000 | RecordLimits::new(1000).bits());
            assert_eq!(leader.txn_bytes_max(), setting.min(32 << 20));
            leader.note(Sid(3), 0x1_7000);
            assert_eq!(leader.txn_bytes_max(), setting, "an earlier release states nothing");
        }
    }
}
