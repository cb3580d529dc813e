//! The node below which runs work, and its removal.

use std::thread;
use std::time::{Duration, Instant};

use zebu_client::{Client, ClientError, Connector, child_path};
use zebu_proto::{AclList, CreateMode, ErrorCode};

use crate::wire;
use crate::workload::{CREATED, KEY, NODE, NUMBER_DIGITS};

/// Number of nodes that one request deletes. Such a request stays far below the servers' limit of a megabyte.
const DELETED_AT_ONCE: usize = 500;
/// How long to repeat attempts that remove nothing. This outlasts an election.
const PATIENCE: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_millis(200);

/// A node with a name that nobody else uses. Call [`Area::remove`] at the end, also if [`Area::create`] has failed
/// without an answer.
pub struct Area {
    connector: Connector,
    path: String,
}

impl Area {
    /// Chooses a name below `parent`, which is empty for the root.
    pub fn below(connector: Connector, parent: &str) -> Self {
        let path = child_path(parent, &format!("zebu-bench-{:08x}", fastrand::u32(..)));
        Self { connector, path }
    }

    /// Returns the node's path.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// Creates the node. Everybody may read and change it.
    ///
    /// # Errors
    /// If no server can be reached, or the server refuses.
    pub fn create(&self) -> Result<(), ClientError> {
        let client = self.connector.connect(|_| {})?;
        let created = client.create(
            &self.path,
            Some(b""),
            AclList::OPEN.to_vec(),
            CreateMode::Persistent,
            -1,
        );
        client.close();
        created.map(drop)
    }

    /// Removes the node with everything below it. Calls `removed` with the number of nodes in each step.
    ///
    /// # Errors
    /// If the server refuses, or no server can be reached for a long time.
    pub fn remove(&self, mut removed: impl FnMut(usize)) -> Result<(), ClientError> {
        let mut since = Instant::now();
        loop {
            let attempt = self.connector.connect(|_| {}).and_then(|client| {
                let mut count = |nodes| {
                    since = Instant::now();
                    removed(nodes);
                };
                let result = client.sync("/").and_then(|()| remove(&client, &self.path, &mut count));
                client.close();
                result
            });
            // After a failed run, its last requests can still take effect, and its ephemeral nodes can expire.
            let is_raced = |error: &ClientError| matches!(error.code(), Some(ErrorCode::NotEmpty | ErrorCode::NoNode));
            match attempt {
                Err(error)
                    if (error.may_pass() || error.is_expiry() || is_raced(&error)) && since.elapsed() < PATIENCE =>
                {
                    thread::sleep(PAUSE);
                }
                result => return result,
            }
        }
    }
}

fn remove(client: &Client, path: &str, removed: &mut impl FnMut(usize)) -> Result<(), ClientError> {
    let Some(stat) = client.exists(path, false)? else {
        return Ok(());
    };
    if path.rsplit('/').next().is_some_and(|name| name.starts_with(CREATED)) {
        remove_numbered(client, path, stat.num_children.unsigned_abs().into(), removed)?;
    }
    let (names, _) = client.children(path, false)?;
    let is_leaf = |name: &&String| name.starts_with(KEY) || name.starts_with(NODE);
    let leaves: Vec<String> = names
        .iter()
        .filter(is_leaf)
        .map(|name| child_path(path, name))
        .collect();
    for paths in leaves.chunks(DELETED_AT_ONCE) {
        client.delete_all(paths).map_err(|(_, error)| error)?;
        removed(paths.len());
    }
    for name in names.iter().filter(|name| !is_leaf(name)) {
        remove(client, &child_path(path, name), removed)?;
    }
    client.delete(path, -1)?;
    removed(1);
    Ok(())
}

/// Deletes the nodes that one connection has created, of which there can be too many to list. They are numbered from 0,
/// and stay so if this is interrupted. Stops at a gap, which a refused create leaves.
fn remove_numbered(
    client: &Client,
    parent: &str,
    mut count: u64,
    removed: &mut impl FnMut(usize),
) -> Result<(), ClientError> {
    let prefix = child_path(parent, NODE);
    while count > 0 {
        let first = count.saturating_sub(DELETED_AT_ONCE as u64);
        let paths = Vec::from_iter((first..count).map(|number| wire::numbered(&prefix, number, NUMBER_DIGITS)));
        match client.delete_all(&paths) {
            Ok(()) => removed(paths.len()),
            Err((_, ClientError::Refused(ErrorCode::NoNode))) => break,
            Err((_, error)) => return Err(error),
        }
        count = first;
    }
    Ok(())
}
