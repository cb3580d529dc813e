//! Limits the requests that are read in several steps, and whose results no other client can share.
//!
//! ClickHouse Keeper's lists depend on who asks, so each request builds its own, and few do so at a time.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use zebu_node::{LIST_PORTION, LongRead, SplitRead};

use crate::connection::limits::Unfinished;

/// Maximum number of requests that build lists of their own. Until a list is in a reply, no other limit counts its memory.
const OWN_LISTS_MAX: usize = 2;

/// The turns of the requests that are read in portions.
pub(crate) struct OwnReads {
    turns: Arc<Semaphore>,
    /// The number of threads that hold a [`Copying`].
    copying: AtomicUsize,
}

/// The right to build a reply of up to [`zebu_node::Replica::multi_read_bytes`], which no limit counts until it is complete.
pub(crate) struct Copying<'a>(&'a AtomicUsize);

impl Drop for Copying<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Default for OwnReads {
    fn default() -> Self {
        let turns = Arc::new(Semaphore::new(OWN_LISTS_MAX));
        let copying = AtomicUsize::new(0);
        Self { turns, copying }
    }
}

/// What one request has read so far.
pub(crate) enum Progress {
    /// The long lists for a reply that shows one moment.
    Lists(LongRead),
    /// The results of a multiRead that is too large for that.
    Split(SplitRead),
}

impl Progress {
    pub(crate) fn split() -> Self {
        Self::Split(SplitRead::new(LIST_PORTION))
    }
}

/// A request that is read in portions.
pub(crate) struct OwnRead {
    /// Identifies the tree that the results come from. The number changes whenever the server replaces its whole tree.
    pub(crate) generation: u64,
    pub(crate) progress: Progress,
    pub(crate) counted: Option<Unfinished>,
    _turn: OwnedSemaphorePermit,
}

impl OwnReads {
    /// Lets as many threads build a long reply as fit into the memory for replies, and at least one.
    pub(crate) fn begin_copying(&self, replies_that_fit: usize) -> Option<Copying<'_>> {
        let fits = |others: usize| (others < replies_that_fit.max(1)).then_some(others + 1);
        let begun = self.copying.try_update(Ordering::Relaxed, Ordering::Relaxed, fits);
        begun.ok().map(|_| Copying(&self.copying))
    }

    /// Begins one request, unless too many others are being read.
    pub(crate) fn begin(&self, generation: u64, has_long_lists: bool) -> Option<Box<OwnRead>> {
        Some(Box::new(OwnRead {
            _turn: self.turns.clone().try_acquire_owned().ok()?,
            generation,
            progress: match has_long_lists {
                true => Progress::Lists(LongRead::new(LIST_PORTION)),
                false => Progress::split(),
            },
            counted: None,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_replies_are_built_side_by_side_as_far_as_they_fit() {
        let reads = OwnReads::default();
        let at_once = |fit: usize| Vec::from_iter(std::iter::from_fn(|| reads.begin_copying(fit))).len();
        assert_eq!([0, 1, 5, 1].map(at_once), [1, 1, 5, 1]);
    }
}
