//! Waits that fail a test instead of letting it hang.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

/// Time limit for each wait of a test. Shorter than the usual session timeout of 30 seconds, so that a test which waits
/// for a connection to be closed does not pass merely because the session expires.
pub(crate) const PATIENCE: Duration = Duration::from_secs(20);
/// Time between two looks. Without a pause, a test would take the CPU from the servers that it waits for.
const PAUSE: Duration = Duration::from_millis(2);

/// Polls a condition until it is true.
///
/// # Panics
/// If that takes more than 20 seconds. `what` describes the condition in the message.
#[track_caller]
pub fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !holds() {
        assert!(Instant::now() < deadline, "timed out: {what}");
        std::thread::sleep(PAUSE);
    }
}

/// Polls `look` until it finds something.
///
/// # Errors
/// The first error of `look`, or one that names `what` when `limit` has passed.
pub fn within<T>(limit: Duration, what: &str, mut look: impl FnMut() -> Result<Option<T>>) -> Result<T> {
    let deadline = Instant::now() + limit;
    loop {
        if let Some(found) = look()? {
            return Ok(found);
        }
        ensure!(Instant::now() < deadline, "waited {limit:?} in vain until {what}");
        std::thread::sleep(PAUSE);
    }
}
