//! Keeps a delete to the znodes that its user has seen.
//!
//! A znode that exists now, and was created no later than a zxid, has existed ever since. So every listing since that zxid has
//! shown the znode, and one number stands for the paths and creations of a whole preview.

use std::iter;

use zebu_proto::client::unchanged::Unchanged;
use zebu_proto::client::{MultiOp, Request, response};
use zebu_proto::{ErrorCode, Stat, Zxid};

use super::{Extent, SubtreeError, txn};
use crate::client::bulk::TxnFailure;
use crate::{Client, ClientError};

/// Which znodes [`remove`](super::remove) may delete.
#[derive(Clone, Copy, Debug)]
pub struct Scope {
    pub(super) extent: Extent,
    created_until: Option<Zxid>,
    /// True until the leader refuses a condition, as Java does.
    uses_conditions: bool,
}

impl From<Extent> for Scope {
    fn from(extent: Extent) -> Self {
        Self::new(extent, None)
    }
}

impl Scope {
    /// A znode that was created after `created_until` stops the delete with [`SubtreeError::New`]. Under a Java leader, a
    /// znode that is replaced in the last round trip before its delete goes unnoticed.
    pub const fn new(extent: Extent, created_until: Option<Zxid>) -> Self {
        Self {
            extent,
            created_until,
            uses_conditions: true,
        }
    }

    /// Returns whether the delete may take whatever the subtree has.
    pub(super) const fn takes_new(&self) -> bool {
        self.created_until.is_none()
    }

    pub(super) fn admit(&self, path: &str, stat: &Stat) -> Result<(), SubtreeError> {
        match self.created_until.is_some_and(|until| stat.czxid > until) {
            true => Err(SubtreeError::New(path.to_owned())),
            false => Ok(()),
        }
    }

    /// Lets `commit` carry out `first` and the deletes of `znodes`, which come with their `czxid`. In a failure, `first` has
    /// the index 0, and the znodes follow.
    pub(super) fn delete(
        &mut self,
        client: &Client,
        first: &MultiOp<'_>,
        znodes: &[(String, Zxid)],
        commit: &dyn Fn(Vec<MultiOp<'_>>) -> Result<(), TxnFailure>,
    ) -> Result<Result<(), TxnFailure>, SubtreeError> {
        let send = |has_conditions: bool| {
            let deletes = znodes.iter().flat_map(|(path, created)| {
                let condition = has_conditions.then(|| Unchanged::Birth(*created).to_check());
                condition.into_iter().chain([txn::delete(path, -1)])
            });
            commit(iter::once(first.clone()).chain(deletes).collect())
        };
        if self.takes_new() {
            return Ok(send(false));
        }
        if self.uses_conditions {
            // The conditions have the odd indexes.
            match send(true) {
                Err((Some(at), ClientError::Refused(_))) if at % 2 == 1 => self.uses_conditions = false,
                Err((Some(at @ 2..), ClientError::Refused(ErrorCode::BadVersion))) if at / 2 <= znodes.len() => {
                    return Err(SubtreeError::New(znodes[at / 2 - 1].0.clone()));
                }
                outcome => return Ok(outcome.map_err(|(at, error)| (at.map(|at| at / 2), error))),
            }
        }
        self.look_again(client, znodes)?;
        Ok(send(false))
    }

    /// Fails if a znode has been replaced since the walk, which may be long ago.
    fn look_again(&self, client: &Client, znodes: &[(String, Zxid)]) -> Result<(), SubtreeError> {
        let requests = znodes.iter().map(|(path, _)| Request::Exists {
            path: path.into(),
            watch: false,
        });
        for ((path, _), answer) in iter::zip(znodes, client.call_all(&Vec::from_iter(requests))?) {
            match answer {
                Ok(body) => self.admit(path, &response::stat(&body).map_err(ClientError::from)?)?,
                Err(ErrorCode::NoNode) => {}
                Err(code) => return Err(SubtreeError::Read(path.clone(), ClientError::Refused(code))),
            }
        }
        Ok(())
    }
}

/// Deletes one znode with this data version, unless it has replaced the znode whose `czxid` is `created`. A Java leader checks
/// only the version.
///
/// # Errors
/// As for a plain delete. `BadVersion` also stands for a replacement.
pub fn remove_original(client: &Client, path: &str, version: i32, created: Zxid) -> Result<(), ClientError> {
    match client.multi(vec![Unchanged::Birth(created).to_check(), txn::delete(path, version)]) {
        Err((Some(0), ClientError::Refused(_))) => client.delete(path, version),
        outcome => outcome.map_err(|(_, error)| error),
    }
}
