//! Chooses the snapshots that a backup can do without. Their moments are then reached through the logs.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use crate::archive::{Archive, ArchiveError, Depth, Part};

/// The oldest snapshot stays until all moments that need it have expired, so no stretch without a snapshot is longer than
/// this share of the retention: a day of the default week.
const STRETCHES_MIN: u32 = 7;
/// Most bytes of logs between two snapshots. This bounds the time of a restore.
const REPLAY_BYTES_MAX: u64 = 1 << 30;

/// Returns parts that begin with a snapshot and lead to one that can go, which is that of the part after them. The
/// distance between the snapshots that stay grows with their age. Those in `spared` stay too.
pub(crate) fn next(parts: &[Part], keep: Option<Duration>, spared: &BTreeSet<String>) -> Option<Range<usize>> {
    let mut holders = Vec::from_iter((0..parts.len()).filter(|index| parts[*index].has_snapshot()));
    holders.push(parts.len());
    let stretch_ms_max = keep.map_or(u128::MAX, |keep| (keep / STRETCHES_MIN).as_millis());
    holders.windows(3).find_map(|holders| {
        let (part, joined) = (&parts[holders[1]], &parts[holders[0]..holders[2]]);
        let age = parts.len() - 1 - holders[1];
        let distance = 1_u32 << age.max(2).ilog2().min(31) >> 1;
        let stretch_ms = joined[joined.len() - 1].until_ms.abs_diff(joined[0].first.time_ms);
        let is_surplus = part.continues
            && !Part::number_of(&part.name)?.is_multiple_of(distance)
            && u128::from(stretch_ms) <= stretch_ms_max
            && joined.iter().map(Part::log_bytes).fold(0, u64::saturating_add) <= REPLAY_BYTES_MAX
            && !spared.contains(&part.name);
        is_surplus.then_some(holders[0]..holders[1])
    })
}

/// Reads the files that will stand in for a snapshot, because it may be the only way past their damage.
pub(crate) fn check(archive: &Archive, indexes: Range<usize>) -> Result<(), ArchiveError> {
    archive.parts()[indexes].iter().try_for_each(|part| {
        let files = archive.files(part, archive.disk(Arc::new(|_| ())))?;
        files.check_snapshot(part, Depth::Contents)?;
        files.check_log(part, Depth::Contents)
    })
}
