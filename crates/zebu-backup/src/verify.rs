//! Finds the damage of a backup, and what can be restored in spite of it.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::archive::{Archive, Depth, Mark, Part, Span};
use crate::past::{Loaded, PastError, Progress, Reader, Reporter, damage_of};

/// The state of a backup.
#[derive(Debug, Default)]
pub struct Findings {
    /// What can be restored, oldest first.
    pub spans: Vec<Span>,
    /// The parts that can be restored and have no damage.
    pub sound: Vec<Part>,
    /// What is wrong, by the name of the part.
    pub damage: BTreeMap<String, String>,
    /// Number of transactions that were replayed. Only for [`Depth::Contents`], like the next field.
    pub txns: u64,
    /// Number of nodes and digest of the newest tree that was loaded.
    pub newest: Option<(usize, u64)>,
}

/// Compares the files with the manifest. With [`Depth::Contents`], also loads every tree and compares its digests.
/// `on_part` is called after each part.
///
/// # Errors
/// If a file cannot be read, which says nothing about damage.
pub fn examine(
    archive: &Archive,
    depth: Depth,
    progress: impl Fn(Progress) + Send + Sync + 'static,
    on_part: impl Fn(&Part),
) -> Result<Findings, PastError> {
    let report: Reporter = Arc::new(progress);
    let mut walk = Walk {
        reader: Reader::new(archive, &report),
        depth,
        is_reached: false,
        loaded: None,
        txns: 0,
    };
    let (mut findings, mut restorable) = (Findings::default(), Vec::new());
    for (index, part) in archive.parts().iter().enumerate() {
        let mut damage = Vec::new();
        let mut reach = walk.part(index, part, &mut damage);
        if (reach.is_err() || !damage.is_empty()) && archive.has_expired(part) {
            (reach, damage) = (reach.or(Ok(None)), Vec::new());
        }
        if let Some(last) = reach? {
            restorable.push(shortened(part, last));
            findings.sound.extend(damage.is_empty().then(|| part.clone()));
        }
        if !damage.is_empty() {
            findings.damage.insert(part.name.clone(), damage.join("; "));
        }
        let size = |loaded: &Loaded| (loaded.tree.node_count(), loaded.tree.digest());
        findings.newest = walk.loaded.as_ref().map(size).or(findings.newest);
        on_part(part);
    }
    (findings.spans, findings.txns) = (Span::of(&restorable), walk.txns);
    Ok(findings)
}

/// Returns what is left of a part whose last good state is `last`.
fn shortened(part: &Part, last: Mark) -> Part {
    let mut part = part.clone();
    if last.zxid < part.last.zxid {
        // The first lost transaction may be of the same millisecond.
        part.until_ms = last.time_ms.saturating_sub(1).max(part.first.time_ms);
        part.last = last;
    }
    part
}

struct Walk<'a> {
    reader: Reader<'a>,
    depth: Depth,
    /// Whether the end of the previous part can be restored.
    is_reached: bool,
    /// The tree there, if contents are compared.
    loaded: Option<Loaded>,
    txns: u64,
}

impl Walk<'_> {
    /// Returns the last state of a part that can be restored, and adds to `damage`.
    fn part(&mut self, index: usize, part: &Part, damage: &mut Vec<String>) -> Result<Option<Mark>, PastError> {
        let mut is_reached = std::mem::take(&mut self.is_reached) && part.continues;
        let mut loaded = self.loaded.take().filter(|_| is_reached);
        let files = self.reader.open(index)?;
        damage.extend(damage_of(files.check_snapshot(part, self.depth))?);
        if part.has_snapshot() && damage.is_empty() {
            is_reached = true;
            // Two trees may not fit into memory.
            drop(loaded);
            loaded = match self.depth {
                Depth::Contents => self.reader.snapshot(part, &files)?,
                Depth::Lengths => None,
            };
        }
        let log_damage = damage_of(files.check_log(part, self.depth))?;
        damage.extend(log_damage.clone());
        let replayed = match (loaded, &log_damage) {
            _ if !is_reached => return Ok(None),
            (Some(mut loaded), _) => {
                let replayed = self
                    .reader
                    .replay(&mut loaded, part, &files, log_damage.as_deref(), part.last.zxid);
                self.txns += std::mem::take(&mut loaded.txns);
                replayed.map(|()| Some(loaded))
            }
            // Only the tree shows how much of a damaged log is good.
            (None, Some(_)) => self.reader.load_part(index, part.last.zxid).map(|_| None),
            (None, None) => Ok(None),
        };
        match replayed {
            Ok(Some(Loaded { doubt: Some(doubt), .. })) => {
                damage.push(doubt.to_string());
                Ok(None)
            }
            Ok(loaded) => {
                (self.is_reached, self.loaded) = (true, loaded);
                Ok(Some(part.last))
            }
            Err(PastError::Damaged { why, last_good }) => {
                damage.extend(Some(why).filter(|why| Some(why) != log_damage.as_ref()));
                Ok(last_good.filter(|good| good.zxid >= part.first.zxid))
            }
            Err(error) => Err(error),
        }
    }
}
