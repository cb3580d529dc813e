//! Waits that fail a test instead of letting it hang.

use std::time::{Duration, Instant};

/// Time limit for each wait of a test. Shorter than the usual session timeout of 30 seconds, so that a test which waits
/// for a connection to be closed does not pass merely because the session expires.
pub(crate) const PATIENCE: Duration = Duration::from_secs(20);

/// Polls a condition until it is true.
///
/// # Panics
/// If that takes more than 20 seconds. `what` describes the condition in the message.
#[track_caller]
pub fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !holds() {
        assert!(Instant::now() < deadline, "timed out: {what}");
        std::thread::yield_now();
    }
}
