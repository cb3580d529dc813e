//! How an operator makes a member give up its history for that of the others (`setAsideData`).

use std::path::PathBuf;

use zebu_proto::{Sid, Zxid};
use zebu_store::{Store, StoreError};

/// Names a member's data, which ends with `last`. The setting must name it, so that it does no harm if it is left in
/// `zoo.cfg`, or reaches the other members. Data that was put aside and back has a new name.
#[must_use]
pub fn label(store: &Store, sid: Sid, last: Zxid, digest: u64) -> String {
    let used = store.used_labels();
    let mut names = (0..u64::MAX).map(|times| format!("{sid}-{:x}-{:x}", last.0, digest.wrapping_add(times)));
    names
        .find(|name| !used.lines().any(|line| line == name))
        .unwrap_or_default()
}

/// Moves the files into a folder, which it returns. No log may be open.
///
/// # Errors
/// If the disk fails.
pub fn set_aside(store: &Store, label: &str, can_be_repaired: bool) -> Result<PathBuf, StoreError> {
    // A restart must not make this server an empty voter.
    if can_be_repaired {
        store.await_repair("setAsideData has put the data aside", Zxid::ZERO)?;
    }
    store.set_aside(label)
}
