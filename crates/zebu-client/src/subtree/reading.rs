//! Reads a subtree for a copy, a move or an export.
//!
//! A walk finds the znodes and their kinds first, because the first line of an export depends on the kinds. The data and
//! the ACLs follow, and their Stats are the second look of [`steady`](super::steady).

use zebu_proto::client::{Request, response};
use zebu_proto::{Acl, ErrorCode, Owner, Stat, path};

use super::steady::FirstLook;
use super::{Entry, Node, Reads, SubtreeError, Walk, is_reserved, is_sequential, relative};
use crate::client::bulk::{self, Answer};
use crate::{Client, ClientError, Pipeline, acl};

/// What a [`Reading`] does about other clients' changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Changes {
    /// It ends with [`SubtreeError::Unsteady`], unless the znodes were all as read at one moment.
    Refused,
    /// It leaves out the znodes that were deleted, and may mix several states.
    Accepted,
}

/// Yields the znodes of a subtree, parents first, each with a Stat that is no newer than its content. `/zookeeper` is left
/// out of `/`. An incomplete copy must not pass for a complete one, so a znode that cannot be read in full is an error.
pub struct Reading<'a> {
    client: &'a Client,
    /// Replaces the ACL of every znode.
    acl: Option<&'a [Acl]>,
    changes: Changes,
    first: FirstLook,
    /// For each znode of the first look: its kind if the server has shown it, and whether its name is sequential.
    traits: Vec<(Option<Owner>, bool)>,
    /// The requests of the second look, each with the index of its znode.
    pipeline: Pipeline<usize>,
    /// For how many znodes those have been made. `None` after the end.
    asked: Option<usize>,
    /// The last znode that was left out. Znodes below it have no parent in the copy.
    deleted: Option<String>,
}

impl<'a> Reading<'a> {
    /// Finds the znodes, and calls `found` after each.
    ///
    /// # Errors
    /// If a znode cannot be read, or `found` fails.
    pub fn begin(
        client: &'a Client,
        root: &str,
        acl: Option<&'a [Acl]>,
        changes: Changes,
        found: &dyn Fn() -> Result<(), SubtreeError>,
    ) -> Result<Self, SubtreeError> {
        client.catch_up()?;
        let parent = match client.exists(path::event_parent(root), false) {
            Err(ClientError::Refused(ErrorCode::NoAuth)) => None,
            result => result?,
        };
        let (mut first, mut traits, mut parents) = (FirstLook::default(), Vec::new(), vec![parent.unwrap_or_default()]);
        let is_left_out = |entry: &Entry| root == "/" && is_reserved(&entry.path);
        let walk = Walk::new(
            client,
            root,
            Reads {
                kind: true,
                ..Reads::default()
            },
        );
        for entry in walk.filter(|entry| !entry.as_ref().is_ok_and(is_left_out)) {
            let entry = entry?;
            let Some(stat) = entry.stat else {
                return Err(SubtreeError::Read(entry.path, ClientError::Refused(ErrorCode::NoAuth)));
            };
            parents.truncate(entry.depth + 1);
            parents.push(stat);
            traits.push((entry.kind, is_sequential(&entry.path, &parents[entry.depth])));
            first.push(entry.path, stat);
            found()?;
        }
        Ok(Self {
            client,
            acl,
            changes,
            first,
            traits,
            pipeline: Pipeline::repeating(client),
            asked: Some(0),
            deleted: None,
        })
    }

    /// Returns whether the subtree has a container or a TTL znode, as far as the server shows.
    pub fn has_expiring(&self) -> bool {
        self.traits
            .iter()
            .any(|(kind, _)| kind.is_some_and(|kind| kind != Owner::None))
    }

    /// Returns whether the server has shown the kind of each znode that is not ephemeral. Java servers do not.
    pub fn knows_kinds(&self) -> bool {
        let mut znodes = self.first.znodes().iter().zip(&self.traits);
        znodes.all(|((_, stat), (kind, _))| kind.is_some() || stat.ephemeral_owner != 0)
    }

    /// Returns the next znode that still exists, or `None` at the end.
    fn read_next(&mut self) -> Result<Option<(Node, Stat)>, SubtreeError> {
        loop {
            self.ask_ahead();
            let Some((index, data)) = self.pipeline.pop() else {
                return self.first.settle(self.client).map(|()| None);
            };
            let data = bulk::answer(data)?;
            let acl = self.acl.is_none().then(|| self.pipeline.pop()).flatten();
            let acl = acl.map(|(_, acl)| bulk::answer(acl)).transpose()?;
            let content = match self.content(data, acl) {
                Ok(content) => Some(content),
                Err(ClientError::Refused(ErrorCode::NoNode)) if index > 0 => None,
                Err(error) => return Err(SubtreeError::Read(self.first.znodes()[index].0.clone(), error)),
            };
            if self.changes == Changes::Refused {
                self.first
                    .compare(index, content.as_ref().map(|content| &content.stat))?;
            }
            if let Some(read) = self.node(index, content)? {
                return Ok(Some(read));
            }
        }
    }

    fn ask_ahead(&mut self) {
        while self.pipeline.has_room()
            && let Some(index) = &mut self.asked
            && let Some((path, stat)) = self.first.znodes().get(*index)
        {
            let data = Request::GetData {
                path: path.into(),
                watch: false,
            };
            (self.pipeline).push_expecting(*index, &data, stat.data_length.try_into().ok());
            if self.acl.is_none() {
                self.pipeline.push(*index, &Request::GetAcl { path: path.into() });
            }
            *index += 1;
        }
    }

    fn content(&self, data: Answer, acl: Option<Answer>) -> Result<Content, ClientError> {
        let (data, stat) = response::data(&data.map_err(ClientError::Refused)?)?;
        let (acl, stat) = match acl {
            Some(answer) => response::acl(&answer.map_err(ClientError::Refused)?)?,
            None => (self.acl.unwrap_or_default().to_vec(), stat),
        };
        Ok(Content { data, acl, stat })
    }

    /// Returns `None` if the znode or one above it has been deleted.
    fn node(&mut self, index: usize, content: Option<Content>) -> Result<Option<(Node, Stat)>, SubtreeError> {
        let ((path, stat), (kind, is_sequential)) = (&self.first.znodes()[index], self.traits[index]);
        if self
            .deleted
            .as_ref()
            .is_some_and(|deleted| relative(path, deleted).is_some())
        {
            return Ok(None);
        }
        let Some(Content { data, acl, .. }) = content else {
            self.deleted = Some(path.clone());
            return Ok(None);
        };
        if self.acl.is_none() && acl.iter().any(acl::is_masked) {
            return Err(SubtreeError::Masked(path.clone()));
        }
        let node = Node::of(
            path.clone(),
            data,
            acl,
            stat,
            kind.unwrap_or(Owner::None),
            is_sequential,
        );
        Ok(Some((node, *stat)))
    }
}

/// A znode at the second look. The Stat is no older than the rest.
struct Content {
    data: Option<Vec<u8>>,
    acl: Vec<Acl>,
    stat: Stat,
}

impl Iterator for Reading<'_> {
    type Item = Result<(Node, Stat), SubtreeError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.asked?;
        let next = self.read_next().transpose();
        self.asked = self.asked.filter(|_| matches!(next, Some(Ok(_))));
        next
    }
}
