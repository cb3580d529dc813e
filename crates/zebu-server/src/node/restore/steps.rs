//! Restore steps that the node thread has not yet completed.

use std::sync::mpsc::SyncSender;

use zebu_proto::Zxid;

use crate::state::events::ServerNode;

/// Tracks the unfinished steps of a snapshot restore. A step is finished once all its transactions have been applied to
/// the tree.
#[derive(Default)]
pub(crate) struct RestoreSteps(Vec<(Zxid, SyncSender<()>)>);

impl RestoreSteps {
    /// Starts tracking a restore step (one batch of changes). `last` is the zxid of its last transaction, or `None` if
    /// the node rejected the step.
    pub(crate) fn add(&mut self, last: Option<Zxid>, done: SyncSender<()>) {
        self.0.extend(last.map(|last| (last, done)));
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Signals each step that has completed.
    pub(crate) fn report(&mut self, node: &ServerNode) {
        if !node.is_restoring() {
            self.0.clear();
        }
        self.0.retain(|(last, done)| {
            let is_open = *last > node.applied();
            if !is_open {
                // Ignore the error: the receiver may have stopped waiting.
                let _ = done.try_send(());
            }
            is_open
        });
    }
}
