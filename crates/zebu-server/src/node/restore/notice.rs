//! Reports an interrupted restore in the log of every member.

use zebu_proto::Millis;
use zebu_tree::UnfinishedRestore;

const LOG_TARGET: &str = "zebu_server::restore::notice";

/// The message is repeated at this interval, so that it is near the end of the log when somebody looks.
const REPEAT_MS: u64 = 60_000;

/// Remembers when an interrupted restore was last reported.
#[derive(Default)]
pub(crate) struct RestoreNotice(Option<Millis>);

impl RestoreNotice {
    /// Logs that the restore was interrupted, or that this condition has ended.
    pub(crate) fn update(&mut self, unfinished: Option<UnfinishedRestore>, now: Millis) {
        let Some(restore) = unfinished else {
            if self.0.take().is_some() {
                tracing::info!(target: LOG_TARGET, "the interrupted restore was completed or abandoned");
            }
            return;
        };
        if restore.is_interrupted && self.0.is_none_or(|at| now.since(at) >= REPEAT_MS) {
            self.0 = Some(now);
            tracing::error!(
                target: LOG_TARGET,
                began = %restore.began,
                "a restore was interrupted, so the tree mixes old data with the snapshot, and clients can only read and delete; {}",
                UnfinishedRestore::REMEDY
            );
        }
    }
}
