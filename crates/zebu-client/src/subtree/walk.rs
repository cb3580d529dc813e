//! Visits the nodes of a subtree.

use std::borrow::Cow;

use zebu_proto::client::{Request, kind, response};
use zebu_proto::{Acl, ErrorCode, Owner, Stat};

use super::SubtreeError;
use crate::client::bulk::Answer;
use crate::{Client, ClientError, child_path};

/// How many of the next nodes are read together. Each may have a megabyte of data.
pub(super) const AHEAD: usize = 256;

/// What a walk reads, besides the children and the Stat of each node.
#[derive(Clone, Copy, Debug, Default)]
pub struct Reads {
    /// Whether to read the data.
    pub data: bool,
    /// Whether to read the ACL.
    pub acl: bool,
    /// Whether to ask for the kind. A walk stops asking if the server does not show that of the root.
    pub kind: bool,
    /// Whether to watch each list of children.
    pub watch: bool,
    /// How many levels below the root to visit. `None` means all.
    pub depth_max: Option<usize>,
}

/// A visited node.
#[derive(Clone, Debug, Default)]
pub struct Entry {
    /// The full path.
    pub path: String,
    /// Levels below the root of the walk.
    pub depth: usize,
    /// Whether the node is the last child of its parent.
    pub is_last: bool,
    /// The Stat, which is no newer than the fields below. `None` if the client may not read the node.
    pub stat: Option<Stat>,
    /// The sorted names of the children.
    pub children: Vec<String>,
    /// The data, if requested and not null.
    pub data: Option<Vec<u8>>,
    /// The ACL, if requested.
    pub acl: Vec<Acl>,
    /// The kind, if requested and shown. The Stat shows whether the node is ephemeral.
    pub kind: Option<Owner>,
}

/// Yields a node, and then the subtree of each child in the order of their names. Nodes that are deleted during the
/// walk are skipped: the result is not a snapshot. A root that is missing or unreadable is an error.
pub struct Walk<'a> {
    client: &'a Client,
    reads: Reads,
    /// The known nodes that have not been yielded, the next one last. Recursion could overflow on a deep tree.
    stack: Vec<Slot>,
}

enum Slot {
    Unread { path: String, depth: usize, is_last: bool },
    Read(Box<Entry>),
}

impl<'a> Walk<'a> {
    /// Prepares a walk. Nothing is sent before the first call of `next`.
    pub fn new(client: &'a Client, root: &str, reads: Reads) -> Self {
        let (path, depth, is_last) = (root.to_owned(), 0, true);
        let stack = vec![Slot::Unread { path, depth, is_last }];
        Self { client, reads, stack }
    }

    /// Reads the next nodes in one pipeline, whatever their levels, and puts their children on the stack.
    fn read_ahead(&mut self) -> Result<(), SubtreeError> {
        let next = self.stack.split_off(self.stack.len().saturating_sub(AHEAD));
        let Reads { data, acl, watch, .. } = self.reads;
        let mut requests = Vec::new();
        for slot in &next {
            if let Slot::Unread { path, .. } = slot {
                let path = || Cow::from(path);
                requests.push(Request::GetChildren2 { path: path(), watch });
                requests.extend(data.then(|| Request::GetData {
                    path: path(),
                    watch: false,
                }));
                requests.extend(acl.then(|| Request::GetAcl { path: path() }));
                requests.extend(self.reads.kind.then(|| Request::GetData {
                    path: kind::question(&path()).into(),
                    watch: false,
                }));
            }
        }
        let mut answers = self.client.call_all(&requests)?.into_iter();
        for slot in next {
            let Slot::Unread { path, depth, is_last } = slot else {
                self.stack.push(slot);
                continue;
            };
            let mut entry = Entry {
                path,
                depth,
                is_last,
                ..Entry::default()
            };
            let filled = fill(&mut entry, self.reads, &mut answers);
            self.reads.kind &= depth > 0 || entry.kind.is_some();
            match filled {
                Ok(()) => self.push(entry),
                Err(ClientError::Refused(ErrorCode::NoAuth)) if depth > 0 => self.push(entry),
                Err(ClientError::Refused(ErrorCode::NoNode)) if depth > 0 => {}
                Err(error) => return Err(SubtreeError::Read(entry.path, error)),
            }
        }
        Ok(())
    }

    fn push(&mut self, entry: Entry) {
        if self.reads.depth_max != Some(entry.depth) {
            let children = entry.children.iter().rev().enumerate();
            self.stack.extend(children.map(|(index, name)| Slot::Unread {
                path: child_path(&entry.path, name),
                depth: entry.depth + 1,
                is_last: index == 0,
            }));
        }
        self.stack.push(Slot::Read(Box::new(entry)));
    }
}

/// Decodes the answers for one node. Consumes all of them, even if one is a refusal.
fn fill(entry: &mut Entry, reads: Reads, answers: &mut impl Iterator<Item = Answer>) -> Result<(), ClientError> {
    let [children, data, acl, kind] = [true, reads.data, reads.acl, reads.kind].map(|is_requested| {
        let answer = if is_requested { answers.next() } else { None };
        answer.transpose().map_err(ClientError::Refused)
    });
    let (mut children, stat) = response::children(&children?.unwrap_or_default())?;
    if let Some(body) = data? {
        entry.data = response::data(&body)?.0;
    }
    if let Some(body) = acl? {
        entry.acl = response::acl(&body)?.0;
    }
    if let Ok(Some(body)) = kind {
        entry.kind = kind::decode(&response::data(&body)?.0.unwrap_or_default());
    }
    // A child without a name would be the root again, and the walk would never end.
    children.retain(|name| !name.is_empty());
    children.sort_unstable();
    (entry.children, entry.stat) = (children, Some(stat));
    Ok(())
}

impl Iterator for Walk<'_> {
    type Item = Result<Entry, SubtreeError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            match self.stack.pop()? {
                Slot::Read(entry) => return Some(Ok(*entry)),
                unread => self.stack.push(unread),
            }
            if let Err(error) = self.read_ahead() {
                self.stack.clear();
                return Some(Err(error));
            }
        }
    }
}
