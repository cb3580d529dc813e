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
    /// The quotas that are nearly used up, the fullest first.
    pub(crate) quotas: Vec<FullQuota>,
}

/// The limit of a quota that has the least left.
pub(crate) struct FullQuota {
    pub(crate) path: String,
    /// `znodes` or `bytes`.
    pub(crate) unit: &'static str,
    pub(crate) used: u64,
    pub(crate) limit: u64,
}

impl FullQuota {
    pub(crate) fn percent(&self) -> u64 {
        self.used.saturating_mul(100).checked_div(self.limit).unwrap_or(100)
    }
}

/// What the log has said lately.
#[derive(Default)]
pub(crate) struct Logged {
    /// When a node was named, by whether it had reached the limit.
    pub(crate) nodes: BTreeMap<(Measure, Bookmark, bool), Millis>,
    pub(crate) lines: LineBudget,
}
