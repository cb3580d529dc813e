//! zebu's way to read the kind of a znode, which a Stat does not show for containers and TTL znodes.
//!
//! A getData of `zebu:kind:PATH` needs the same permission as one of `PATH`, and has the same Stat. Its data is
//! `container`, `ttl:MILLISECONDS`, or empty for any other kind. It sets no watch.
//!
//! The path is invalid, so a Java server or an earlier zebu answers that it has no such znode.

use alloc::format;
use alloc::string::String;

use crate::Owner;

const PREFIX: &str = "zebu:kind:";

/// Returns the path that asks for the kind of the znode at `path`.
#[must_use]
pub fn question(path: &str) -> String {
    [PREFIX, path].concat()
}

/// Returns the path of the znode if `path` asks for its kind.
#[must_use]
pub fn subject(path: &str) -> Option<&str> {
    path.strip_prefix(PREFIX)
}

/// Returns the data of the answer.
#[must_use]
pub fn encode(owner: Owner) -> String {
    match owner {
        Owner::Container => "container".into(),
        Owner::Ttl(ms) => format!("ttl:{ms}"),
        Owner::None | Owner::Session(_) => String::new(),
    }
}

/// Reads the data of an answer. An ephemeral znode has [`Owner::None`], because its Stat names the session.
#[must_use]
pub fn decode(data: &[u8]) -> Option<Owner> {
    match str::from_utf8(data).ok()? {
        "" => Some(Owner::None),
        "container" => Some(Owner::Container),
        other => other.strip_prefix("ttl:")?.parse().ok().map(Owner::Ttl),
    }
}
