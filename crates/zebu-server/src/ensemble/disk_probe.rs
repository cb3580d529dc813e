//! Syncs a file without a name in the data directory, so that the member learns how long an election would take.

use std::io::{self, Write as _};
use std::path::Path;
use std::sync::Arc;

use crate::state::events::NodeEvent;
use crate::state::links::events::PeerEvent;
use crate::state::shared::Shared;
use crate::state::thread::guarded;

const LOG_TARGET: &str = "zebu_server::ensemble::disk_probe";

/// Probes on a thread of its own, because the disk may hang. A failure only makes the disk seem fast.
pub(super) fn start(shared: &Arc<Shared>) {
    let own = shared.clone();
    let probe = move || report(&own, write_and_sync(&own.config.data_dir));
    if let Err(error) = guarded(shared, "zebu-disk-probe", probe) {
        report(shared, Err(error));
    }
}

fn write_and_sync(dir: &Path) -> io::Result<()> {
    let mut file = tempfile::tempfile_in(dir)?;
    file.write_all(&[0])?;
    file.sync_all()
}

fn report(shared: &Shared, result: io::Result<()>) {
    if let Err(error) = result {
        tracing::debug!(target: LOG_TARGET, %error, "cannot measure the disk");
    }
    shared.queue.push(NodeEvent::Peer(PeerEvent::DiskProbed));
}
