//! Reads a subtree for a copy, a move or an export.
//!
//! A walk finds the znodes and their kinds first, because the first line of an export depends on the kinds. The data and
//! the ACLs follow, and their Stats are the second look of [`steady`](super::steady).

use std::collections::VecDeque;

use zebu_proto::client::{Request, response};
use zebu_proto::{Acl, ErrorCode, Owner, Stat, path};

use super::steady::FirstLook;
use super::walk::AHEAD;
use super::{Entry, Node, Reads, SubtreeError, Walk, is_reserved, is_sequential, relative};
use crate::client::bulk::Answer;
use crate::{Client, ClientError, acl};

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
    /// How many znodes have had their second look. `None` after the end.
    read: Option<usize>,
    ready: VecDeque<(Node, Stat)>,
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
            read: Some(0),
            ready: VecDeque::new(),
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

    /// Reads the znodes from `start` on in one pipeline. Returns where the next one starts, or `None` at the end.
    fn read_ahead(&mut self, start: usize) -> Result<Option<usize>, SubtreeError> {
        let end = self.traits.len().min(start + AHEAD);
        if start == end {
            return self.first.settle(self.client).map(|()| None);
        }
        let mut requests = Vec::new();
        for (path, _) in &self.first.znodes()[start..end] {
            requests.push(Request::GetData {
                path: path.into(),
                watch: false,
            });
            requests.extend(self.acl.is_none().then(|| Request::GetAcl { path: path.into() }));
        }
        let answers = self.client.call_all(&requests)?;
        for (index, answers) in (start..).zip(answers.chunks(1 + usize::from(self.acl.is_none()))) {
            let content = match self.content(answers) {
                Ok(content) => Some(content),
                Err(ClientError::Refused(ErrorCode::NoNode)) if index > 0 => None,
                Err(error) => return Err(SubtreeError::Read(self.first.znodes()[index].0.clone(), error)),
            };
            if self.changes == Changes::Refused {
                self.first
                    .compare(index, content.as_ref().map(|content| &content.stat))?;
            }
            self.take(index, content)?;
        }
        Ok(Some(end))
    }

    fn content(&self, answers: &[Answer]) -> Result<Content, ClientError> {
        let body = |index: usize| answers[index].as_ref().map_err(|code| ClientError::Refused(*code));
        let (data, stat) = response::data(body(0)?)?;
        let (acl, stat) = match self.acl {
            Some(acl) => (acl.to_vec(), stat),
            None => response::acl(body(1)?)?,
        };
        Ok(Content { data, acl, stat })
    }

    fn take(&mut self, index: usize, content: Option<Content>) -> Result<(), SubtreeError> {
        let ((path, stat), (kind, is_sequential)) = (&self.first.znodes()[index], self.traits[index]);
        if self
            .deleted
            .as_ref()
            .is_some_and(|deleted| relative(path, deleted).is_some())
        {
            return Ok(());
        }
        let Some(Content { data, acl, .. }) = content else {
            self.deleted = Some(path.clone());
            return Ok(());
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
        self.ready.push_back((node, *stat));
        Ok(())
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
        while self.ready.is_empty() {
            let start = self.read.take()?;
            match self.read_ahead(start) {
                Ok(next) => self.read = next,
                Err(error) => {
                    self.ready.clear();
                    return Some(Err(error));
                }
            }
        }
        self.ready.pop_front().map(Ok)
    }
}
