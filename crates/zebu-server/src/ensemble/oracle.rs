//! The oracle of a two-server ensemble (`oraclePath`): a file that permits this server to continue without the other
//! one.
//!
//! A failure detector outside ZooKeeper determines which server has failed and writes the oracle file.
//! [`zebu_zab::Peer::oracle_answered`] decides how to react.
//!
//! Source: `org.apache.zookeeper.server.quorum.flexible.QuorumOracleMaj`.

use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::{sleep, timeout};

use crate::state::events::NodeEvent;
use crate::state::links::events::PeerEvent;
use crate::state::shared::Shared;

const LOG_TARGET: &str = "zebu_server::ensemble::oracle";

/// Reads the oracle file twice per tick and notifies the node when this server is granted or denied permission to lead
/// alone. Runs until the runtime shuts down.
pub(super) fn follow(runtime: &Handle, shared: &Arc<Shared>, path: &Path) {
    let (shared, path) = (shared.clone(), path.to_owned());
    let pause = Duration::from_millis((u64::from(shared.config.tick_time_ms) / 2).max(1));
    runtime.spawn(async move {
        let mut last = None;
        let mut report = |may_lead_alone| {
            if last != Some(may_lead_alone) {
                last = Some(may_lead_alone);
                tracing::info!(target: LOG_TARGET, may_lead_alone, file = %path.display(), "read the oracle's decision on whether this server may lead alone");
                let event = PeerEvent::OracleAnswer { may_lead_alone };
                shared.queue.push(NodeEvent::Peer(event));
            }
        };
        loop {
            let file = path.clone();
            let mut reading = tokio::task::spawn_blocking(move || permits(&file));
            match timeout(pause, &mut reading).await {
                Ok(answer) => report(answer.unwrap_or(false)),
                // The read timed out, so report that this server may not lead alone.
                Err(_) => {
                    report(false);
                    let _late = reading.await;
                }
            }
            sleep(pause).await;
        }
    });
}

/// Returns whether the oracle file permits this server to lead alone, that is, whether it starts with `1`. Returns
/// `false` if the file is missing or unreadable.
fn permits(path: &Path) -> bool {
    let mut first = [0];
    let read = File::open(path).and_then(|mut file| file.read_exact(&mut first));
    read.is_ok() && first == *b"1"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_file_that_begins_with_1_permits_a_server_to_lead_alone() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("oracle");
        assert!(!permits(&file), "it is missing");
        for (text, expected) in [("1", true), ("1\n", true), ("0\n", false), ("", false), (" 1", false)] {
            std::fs::write(&file, text).unwrap();
            assert_eq!(permits(&file), expected, "{text:?}");
        }
        assert!(!permits(dir.path()), "it is a folder");
    }
}
