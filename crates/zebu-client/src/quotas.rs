//! Tells where writes must wait for each other.
//!
//! A server compares a hard quota with what is committed. Writes that are in flight together could all pass it.

use zebu_proto::ErrorCode;

use crate::{Client, ClientError};

/// The children of `/` that have a quota, or a znode with one below them.
pub struct QuotaTops {
    /// `None` if the client may not see them.
    names: Option<Vec<String>>,
}

impl QuotaTops {
    /// Asks the server. Without an answer, any path may have a quota.
    pub fn read(client: &Client) -> Self {
        let names = match client.children("/zookeeper/quota", false) {
            Ok((names, _)) => Some(names),
            Err(ClientError::Refused(ErrorCode::NoNode)) => Some(Vec::new()),
            Err(_) => None,
        };
        Self { names }
    }

    /// Returns whether a quota may apply to this znode, or to one below it.
    pub fn may_cover(&self, path: &str) -> bool {
        let top = path.split('/').nth(1).unwrap_or_default();
        (self.names.as_ref()).is_none_or(|names| names.iter().any(|name| name == top || top.is_empty()))
    }
}
