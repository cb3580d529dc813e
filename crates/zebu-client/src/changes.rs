//! Follows the value of one node, through lost connections and expired sessions.

use std::sync::mpsc::Receiver;
use std::time::Duration;

use zebu_proto::{ErrorCode, Stat, Zxid};

use crate::{Client, ClientError, Connector};

/// Pause after a failed read, unless the session has an event sooner.
const RETRY: Duration = Duration::from_secs(1);

/// A node's data and Stat, or `None` if the node does not exist. Null data is empty.
pub type NodeValue = Option<(Vec<u8>, Stat)>;

/// The changes of one node. A watch event carries no data, so changes that follow each other within a round trip, or
/// while there is no connection, appear as one. The latest value always appears.
pub struct Changes {
    connector: Connector,
    path: String,
    client: Client,
    /// Has a message after any event of the session.
    events: Receiver<()>,
    /// The `mzxid` of the value that was returned last.
    last: Option<Zxid>,
}

impl Changes {
    /// Starts to follow a node, and returns its present value.
    ///
    /// # Errors
    /// If no session can be opened, or the node cannot be read.
    pub fn open(connector: Connector, path: String) -> Result<(Self, NodeValue), ClientError> {
        let (client, events) = connect(&connector)?;
        let value = read(&client, &path)?;
        let last = value.as_ref().map(|(_, stat)| stat.mzxid);
        Ok((
            Self {
                connector,
                path,
                client,
                events,
                last,
            },
            value,
        ))
    }

    /// Waits until the node is created, set or deleted, however long the servers are away.
    ///
    /// # Errors
    /// If the server refuses the credentials or the read.
    pub fn wait(&mut self) -> Result<NodeValue, ClientError> {
        loop {
            let result = match read(&self.client, &self.path) {
                Err(error) if error.is_expiry() => connect(&self.connector).and_then(|session| {
                    (self.client, self.events) = session;
                    read(&self.client, &self.path)
                }),
                result => result,
            };
            match result {
                Ok(value) => {
                    let zxid = value.as_ref().map(|(_, stat)| stat.mzxid);
                    if zxid != self.last {
                        self.last = zxid;
                        return Ok(value);
                    }
                    self.events.recv().map_err(|_| ClientError::Closed)?;
                }
                Err(error) if error.may_pass() || error.is_expiry() => _ = self.events.recv_timeout(RETRY),
                Err(error) => return Err(error),
            }
        }
    }
}

fn connect(connector: &Connector) -> Result<(Client, Receiver<()>), ClientError> {
    let (client, events) = connector.connect_with_bell()?;
    // The server of a new session may be behind the previous one.
    client.catch_up()?;
    Ok((client, events))
}

/// Reads a node and watches it, whether it exists or not.
fn read(client: &Client, path: &str) -> Result<NodeValue, ClientError> {
    loop {
        match client.data(path, true) {
            Err(ClientError::Refused(ErrorCode::NoNode)) if client.exists(path, true)?.is_none() => return Ok(None),
            Err(ClientError::Refused(ErrorCode::NoNode)) => {}
            result => return result.map(|(data, stat)| Some((data.unwrap_or_default(), stat))),
        }
    }
}
