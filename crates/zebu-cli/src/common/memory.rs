//! Ends a command with a message where the lack of memory would abort or kill it.
//!
//! Commands load a tree or a subtree before they change anything, and no estimate says how much memory that takes. Nothing
//! is cleaned up here: what a command writes must survive a kill anyway.

use std::thread;
use std::time::Duration;

use crate::allocator;
use crate::common::json;

macro_rules! why {
    () => {
        "out of memory, so the command has stopped. A tree takes about as much memory here as in a server: raise the limit \
         (ulimit, or that of the container), or use a larger machine"
    };
}

/// What a control group must have left. A command can take that much between two looks.
const RESERVE_BYTES_MAX: u64 = 32 << 20;
/// A command takes less memory than this in a millisecond.
const BYTES_PER_MS: u64 = 4 << 20;

/// Makes a failed allocation end the process with a message, and with the exit code 1.
pub(crate) fn refuse_when_exhausted() {
    allocator::LAST_WORDS.get_or_init(|| match json::is_requested() {
        true => concat!("{\"error\":{\"message\":\"", why!(), "\"}}\n"),
        false => concat!("error: ", why!(), "\n"),
    });
}

/// Ends the process in the same way just before its control group is full. No allocation fails there: the kernel kills.
pub(crate) fn watch_control_group() {
    let Some(at_start) = zebu_server::free_in_control_group() else {
        return;
    };
    let reserve = RESERVE_BYTES_MAX.min(at_start / 8);
    // Without the thread, the command only lacks the message.
    let _ = thread::Builder::new().name("zebu-memory".into()).spawn(move || {
        while let Some(free) = zebu_server::free_in_control_group() {
            match free.checked_sub(reserve) {
                Some(room) => thread::sleep(Duration::from_millis((room / BYTES_PER_MS).clamp(2, 1000))),
                None => return allocator::exhausted(),
            }
        }
    });
}
