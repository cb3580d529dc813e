//! The result of the last scan for large nodes and high numbers. `ops/culprits.rs` scans and reports.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use zebu_proto::{Millis, Zxid};
use zebu_tree::{Bookmark, Measure};

use crate::telemetry::oversized::LineBudget;

#[derive(Default)]
pub(crate) struct Census {
    pub(crate) latest: Mutex<Option<Arc<Scan>>>,
    /// Held during a scan, so that only one runs.
    pub(crate) turn: Mutex<()>,
    pub(crate) logged: Mutex<Logged>,
}

/// A complete scan.
pub(crate) struct Scan {
    /// The generation and the last zxid of the tree when the scan began.
    pub(crate) generation: u64,
    pub(crate) zxid: Zxid,
    pub(crate) ended: Millis,
    pub(crate) took_ms: u64,
    /// By [`Measure`]: the values and their nodes, the highest first.
    pub(crate) highest: [Vec<(u64, Bookmark)>; Measure::ALL.len()],
}

/// What the log has said lately.
#[derive(Default)]
pub(crate) struct Logged {
    /// When a node was named, by whether it had reached the limit.
    pub(crate) nodes: BTreeMap<(Measure, Bookmark, bool), Millis>,
    pub(crate) lines: LineBudget,
}
