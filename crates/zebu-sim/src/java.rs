//! Simulates starting a Java server from a simulated server's disk.

use std::path::{Path, PathBuf};

use zebu_proto::{Epoch, Zxid};
use zebu_recovery::TreeSink;
use zebu_store::sim_disk::SimDisk;
use zebu_store::sim_disk::java;
pub(crate) use zebu_store::sim_disk::java::{Refusal, end_of_log};
use zebu_store::{RecoverySink as _, StoreOptions};
use zebu_tree::Settings;

use crate::server::{check_replayed, fingerprint};

/// The simulated servers' data directory.
pub(crate) const DIR: &str = "/data/version-2";

/// A server's state after startup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Standing {
    /// The last transaction in the server's history.
    pub(crate) last: Zxid,
    /// A fingerprint of the tree and its sessions.
    pub(crate) state: u64,
    /// The `currentEpoch` value that the server reports in elections.
    pub(crate) current: Epoch,
}

/// Simulates starting a Java server on `disk`, without changing any files.
pub(crate) fn start(disk: &SimDisk) -> Result<Standing, Refusal> {
    let mut sink = TreeSink::new(Settings::default(), 0);
    let java::ServerState { last, current } = java::start(disk, &StoreOptions::new("/data"), &mut sink)?;
    let contradiction = |what: String| Refusal::Contradiction(what);
    sink.end().map_err(|error| contradiction(error.to_string()))?;
    let (tree, _) = sink.finish();
    check_replayed(&tree).map_err(contradiction)?;
    Ok(Standing {
        last,
        state: fingerprint(&tree),
        current,
    })
}

/// Returns the files that Java ZooKeeper would recognize as `<prefix>.<zxid>`, oldest first. Java ignores any text
/// after the zxid.
pub(crate) fn files(disk: &SimDisk, prefix: &str) -> Vec<(Zxid, PathBuf)> {
    java::files(disk, Path::new(DIR), prefix)
}
