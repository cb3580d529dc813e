//! Sets the ACLs of all nodes of a subtree.

use zebu_proto::client::Request;
use zebu_proto::{AclList, ErrorCode, RequestedAcl};

use crate::{Client, ClientError, Pipeline};

/// What has become of a node's ACL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclFate {
    /// The node has its new ACL.
    Changed,
    /// The node needed no change, or has been deleted meanwhile.
    LeftOut,
    /// The server has refused the write.
    Refused,
    /// The write was sent, and has had no answer.
    Unknown,
    /// No write was sent.
    Untried,
}

/// Gives nodes new ACLs. No write is repeated.
pub struct AclWrites<'a> {
    /// The session.
    pub client: &'a Client,
    /// The nodes, with the root first. They are listed beforehand, because a new ACL may forbid to list children.
    pub paths: &'a [String],
    /// Whether each write waits for the one before it, so that nothing is changed after a refusal.
    pub is_one_by_one: bool,
}

impl AclWrites<'_> {
    /// Returns the fate of each path, and the first failure: one of `wanted`, or what `failed` makes of the server's answer.
    /// Writes that were already sent then still take effect. The first write goes alone, because most refusals are for all.
    ///
    /// `wanted` is asked shortly before each write. It returns a node's new ACL and the version that its present one must
    /// have, or `None` to leave the node out.
    pub fn run<E>(
        &self,
        mut wanted: impl FnMut(&str) -> Result<Option<(AclList, i32)>, E>,
        failed: &dyn Fn(&str, ClientError) -> E,
    ) -> (Vec<AclFate>, Result<(), E>) {
        let mut fates = vec![AclFate::Untried; self.paths.len()];
        let (mut pipeline, mut rest) = (Pipeline::new(self.client), self.paths.iter().enumerate());
        let (mut outcome, mut is_alone) = (Ok(()), true);
        loop {
            while outcome.is_ok()
                && (pipeline.is_empty() || !is_alone && pipeline.has_room())
                && let Some((index, path)) = rest.next()
            {
                match wanted(path) {
                    Ok(Some((acl, version))) => {
                        let (path, acl) = (path.into(), RequestedAcl::List(acl));
                        pipeline.push(index, &Request::SetAcl { path, acl, version });
                    }
                    Ok(None) => fates[index] = AclFate::LeftOut,
                    Err(error) => outcome = Err(error),
                }
            }
            if outcome.is_err() {
                pipeline.withdraw();
            }
            let Some((index, reply)) = pipeline.pop() else {
                return (fates, outcome);
            };
            is_alone = self.is_one_by_one;
            fates[index] = match &reply {
                Ok(_) => AclFate::Changed,
                Err(ClientError::Refused(ErrorCode::NoNode)) if index > 0 => AclFate::LeftOut,
                Err(ClientError::NotConnected(_) | ClientError::RequestTooLarge { .. }) => AclFate::Untried,
                Err(error @ (ClientError::Refused(_) | ClientError::UnknownCode(_))) if !error.is_in_doubt() => {
                    AclFate::Refused
                }
                Err(_) => AclFate::Unknown,
            };
            if let Some(error) = reply.err().filter(|_| fates[index] != AclFate::LeftOut) {
                outcome = outcome.and_then(|()| Err(failed(&self.paths[index], error)));
            }
        }
    }
}
