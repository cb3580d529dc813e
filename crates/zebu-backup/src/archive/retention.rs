//! Decides which parts a writer removes.

use super::Part;

/// What a writer is, and what it may remove.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Mandate {
    /// Whether its parts are those of a continuous backup.
    pub(crate) follows: bool,
    /// Whether only such parts expire, because the user has not said how long to keep backups.
    pub(crate) spares_singles: bool,
}

impl Mandate {
    /// Returns whether a part stays whole, however old it is.
    pub(crate) const fn spares(self, part: &Part) -> bool {
        self.spares_singles && !part.is_continuous
    }

    /// Returns the names of the parts that no moment since `keep_ms` needs, and no spared part either.
    pub(super) fn expired(self, parts: &[Part], keep_ms: i64) -> Vec<String> {
        let (mut expired, mut is_needed) = (Vec::new(), false);
        for part in parts[..count_old(parts, keep_ms)].iter().rev() {
            is_needed |= self.spares(part);
            expired.extend((!is_needed).then(|| part.name.clone()));
            // A part without a snapshot is reached through the one before it.
            is_needed &= !part.has_snapshot();
        }
        expired
    }
}

/// Removes the parts with these names. A part that follows a removed one then follows a gap.
pub(super) fn remove(parts: &mut Vec<Part>, names: &[String]) {
    let (mut has_kept, mut follows_removed) = (false, false);
    parts.retain_mut(|part| {
        let is_kept = !names.contains(&part.name);
        part.continues &= !(is_kept && has_kept && follows_removed);
        (has_kept, follows_removed) = (has_kept || is_kept, !is_kept);
        is_kept
    });
}

/// Returns how many of the oldest parts no moment since `keep_ms` needs. The first one that stays has a snapshot.
fn count_old(parts: &[Part], keep_ms: i64) -> usize {
    let Some((newest, older)) = parts.split_last() else {
        return 0;
    };
    // A time after the end of the backup comes from a wrong clock, and must not keep the parts after it for ever.
    let undecided = older
        .iter()
        .take_while(|part| part.until_ms < keep_ms || part.until_ms > newest.until_ms);
    let expired = older[..undecided.count()]
        .iter()
        .rposition(|part| part.until_ms < keep_ms);
    let first_needed = expired.map_or(0, |last| last + 1);
    parts[..=first_needed].iter().rposition(Part::has_snapshot).unwrap_or(0)
}
