//! zebu's way to count the znodes of a subtree that are not ephemeral, all at one moment.
//!
//! A getAllChildrenNumber of `zebu:lasting:PATH` is like one of `PATH`, but leaves out ephemeral znodes. The path is
//! invalid, so a Java server or an earlier zebu answers that it has no such znode.

use alloc::string::String;

const PREFIX: &str = "zebu:lasting:";

/// Returns the path that asks for the count below `path`.
#[must_use]
pub fn question(path: &str) -> String {
    [PREFIX, path].concat()
}

/// Returns the path of the subtree if `path` asks for its count.
#[must_use]
pub fn subject(path: &str) -> Option<&str> {
    path.strip_prefix(PREFIX)
}
