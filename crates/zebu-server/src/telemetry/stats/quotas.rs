//! Counts the writes that hard quotas have refused, by top-level node.

use super::namespaces::Namespaces;
use super::values::Reading;

/// Counts of writes rejected for exceeding a hard quota. Only a leader or standalone server counts any, because quotas
/// are checked when a transaction is prepared.
#[derive(Default)]
pub(crate) struct QuotaRefusals(Namespaces);

impl QuotaRefusals {
    /// Counts a refused write to the node at `path`.
    ///
    /// Source: `ZooKeeperServer.updateQuotaExceededMetrics`, `PathUtils.getTopNamespace`.
    pub(crate) fn add(&self, path: &str) {
        if let Some(name) = path.split('/').nth(1).filter(|name| !name.is_empty()) {
            let mut refused = Reading::default();
            refused.add(1, 1);
            self.0.add(name.as_bytes(), &refused);
        }
    }

    /// Returns the number of refused writes per top-level node. Omits nodes for which no write has ever been refused.
    pub(crate) fn read(&self) -> Vec<(String, u64)> {
        let all = self.0.read().into_iter();
        all.map(|(name, refused)| (name, refused.count)).collect()
    }

    pub(super) fn reset(&self) {
        self.0.reset();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refused_writes_are_counted_by_top_level_node() {
        let refusals = QuotaRefusals::default();
        for path in ["/b/c", "/a", "/b", "/"] {
            refusals.add(path);
        }
        assert_eq!(refusals.read(), [("a".into(), 1), ("b".into(), 2)]);
        refusals.reset();
        assert_eq!(refusals.read()[1], ("b".into(), 0));
    }
}
