//! Keeps a confirmed delete or move to the znodes of its preview.

use std::iter;

use zebu_client::subtree::cautions::first_few;
use zebu_http::Request;
use zebu_proto::Zxid;
use zebu_tree::NodeView;

use super::{Refusal, nodes};
use crate::state::shared::Shared;

/// More paths than a refusal names.
const PATHS_MAX: usize = 20;

/// Returns what a preview answers in `compared`: the last zxid before it looks at any znode. The preview shows every znode that
/// was created until then and still exists at the confirmation.
pub(super) fn moment(shared: &Shared) -> Result<String, Refusal> {
    Ok(nodes::serving(shared)?.tree().last_zxid().to_string())
}

/// Returns the [`moment`] that a confirmation sends back. A request without one accepts new znodes.
pub(super) fn moment_of(request: &Request) -> Result<Option<Zxid>, Refusal> {
    nodes::zxid(request, "compared")
}

/// Collects the znodes that a preview has not shown.
pub(super) struct Newcomers {
    previewed: Option<Zxid>,
    count: usize,
    first_paths: Vec<String>,
}

impl Newcomers {
    pub(super) const fn since(previewed: Option<Zxid>) -> Self {
        Self {
            previewed,
            count: 0,
            first_paths: Vec::new(),
        }
    }

    pub(super) fn look_at(&mut self, path: &str, node: &NodeView<'_>) {
        if self.previewed.is_some_and(|previewed| node.stat().czxid > previewed) {
            self.count += 1;
            self.first_paths
                .extend((self.count <= PATHS_MAX).then(|| path.to_owned()));
        }
    }

    pub(super) fn refuse_any(self) -> Result<(), Refusal> {
        match self.count {
            0 => Ok(()),
            count => Err(refusal(self.first_paths.into_iter(), count).and("Nothing was changed.")),
        }
    }
}

/// Names a new znode that has turned up during the work.
pub(super) fn stopped_by(path: String) -> Refusal {
    refusal(iter::once(path), 1)
}

fn refusal(first_paths: impl Iterator<Item = String>, count: usize) -> Refusal {
    Refusal::outdated(format!(
        "Another client has created {} since the preview.",
        first_few(first_paths, count)
    ))
}
