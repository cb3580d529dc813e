//! Caches the results of slow computations.

use std::sync::Arc;

use parking_lot::Mutex;
use zebu_proto::Millis;

use super::Console;
use crate::state::shared::Shared;

/// How long a cached result stays fresh, in milliseconds.
const KEPT_MS: u64 = 5000;
/// Minimum time for which a result is cached, as a multiple of the time it took to compute. A factor of 20 limits
/// recomputation to five percent of a CPU core.
const PAUSES: u64 = 20;

/// How long the console may keep showing an outdated cached result, in milliseconds. After this time, no result is
/// shown until a new one has been computed.
const SHOWN_MS: u64 = 30_000;

/// The latest result of a slow computation. The computation runs only on demand, and on at most one thread at a time.
pub(super) struct Kept<T>(Mutex<State<T>>);

struct State<T> {
    latest: Option<Arc<T>>,
    /// Time at which the cached result goes stale.
    due: Millis,
    is_worked_on: bool,
}

impl<T> Default for Kept<T> {
    fn default() -> Self {
        Self(Mutex::new(State {
            latest: None,
            due: Millis(0),
            is_worked_on: false,
        }))
    }
}

/// Returns the cached result, if there is one. If it is outdated or missing, runs `work` in the background to recompute
/// it. `work` returns `None` if it cannot finish.
pub(super) fn latest<T: Send + Sync + 'static>(
    shared: &Arc<Shared>,
    console: &Arc<Console>,
    select: fn(&Console) -> &Kept<T>,
    work: fn(&Shared) -> Option<T>,
) -> Option<Arc<T>> {
    let mut state = select(console).0.lock();
    let begin = shared.clock.mono();
    if begin.since(state.due) > SHOWN_MS {
        state.latest = None;
    }
    if !state.is_worked_on && begin >= state.due {
        let (shared, console) = (shared.clone(), console.clone());
        tokio::task::spawn_blocking(move || {
            let result = work(&shared);
            let end = shared.clock.mono();
            let mut state = select(&console).0.lock();
            state.latest = result.map(Arc::new).or_else(|| state.latest.take());
            state.due = end.plus(KEPT_MS.max(PAUSES * end.since(begin)));
            state.is_worked_on = false;
        });
        state.is_worked_on = true;
    }
    state.latest.clone()
}
