//! Decides which failures of the target a backup waits out.

use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use super::Save;
use crate::archive::ArchiveError;

const LOOK: Duration = Duration::from_millis(50);
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);

pub(super) struct Store<'s> {
    pub(super) save: &'s Save,
    /// Whether the target has accepted a write. Before that, a refusal is a mistake in the settings.
    pub(super) has_worked: bool,
}

impl Store<'_> {
    /// Repeats `attempt` until it succeeds, if the backup follows the servers.
    pub(super) fn persist<T>(&self, mut attempt: impl FnMut() -> Result<T, ArchiveError>) -> Result<T, ArchiveError> {
        let mut pause = PAUSE_MIN;
        loop {
            let error = match attempt() {
                Ok(result) => return Ok(result),
                Err(error) => error,
            };
            self.save.metrics.store_errors.fetch_add(1, Relaxed);
            let is_final = matches!(
                error,
                ArchiveError::TakenOver(_) | ArchiveError::InUse { .. } | ArchiveError::Format { .. }
            );
            if !self.save.follows
                || self.save.stop.load(Relaxed)
                || !(error.is_transient() || !is_final && self.has_worked)
            {
                return Err(error);
            }
            tracing::error!("{error}; trying again");
            let since = Instant::now();
            while since.elapsed() < pause && !self.save.stop.load(Relaxed) {
                std::thread::sleep(LOOK);
            }
            if !error.is_transient() {
                pause = (2 * pause).min(PAUSE_MAX);
            }
        }
    }
}
