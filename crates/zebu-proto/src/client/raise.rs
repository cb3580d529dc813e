//! zebu's floors: a create or setData in a multi can raise a number by more than one.
//!
//! The operation follows a `check` of the path [`RAISE`], whose version is the *floor*. After a create, the parent's
//! sequence counter is at least the floor; after a setData, the node's data version is. Both need the admin permission
//! on that node, because a number never falls again. Before any other operation, the check has no effect.
//!
//! Nothing has to be agreed between servers. The multi is well-formed, so every learner forwards it. The path is
//! invalid, so a Java leader refuses the whole multi with `BadArguments`. The transaction has
//! one ordinary element for each operation, and such elements state the resulting numbers anyway.

use super::MultiOp;

/// The path of the check that gives the next operation a floor.
pub const RAISE: &str = "zebu:raise";

/// The highest floor for the counter of `/`. The root cannot be created anew, so half of its numbers stay in reserve.
const ROOT_COUNTER_MAX: u32 = 1 << 30;

/// A number of a node that only rises. Both are compared without sign, so a version that has wrapped is a high one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Number {
    /// The number of the next sequential child, which is the stored `cversion`.
    Counter,
    /// The data version.
    Version,
}

impl Number {
    /// Returns whether servers accept `floor` for this number of the node at `path`.
    #[must_use]
    pub fn may_rise(self, path: &str, floor: u32) -> bool {
        let is_reserved = path == "/zookeeper" || path.starts_with("/zookeeper/");
        let floor_max = match (self, path) {
            (Self::Counter, "" | "/") => ROOT_COUNTER_MAX,
            (Self::Counter, _) => i32::MAX.cast_unsigned(),
            // In a request, version −1 matches any version.
            (Self::Version, _) => u32::MAX - 1,
        };
        !is_reserved && floor <= floor_max
    }
}

/// Returns the element that gives the next operation a floor.
#[must_use]
pub fn floor(floor: u32) -> MultiOp<'static> {
    MultiOp::Check {
        path: RAISE.into(),
        version: floor.cast_signed(),
    }
}
