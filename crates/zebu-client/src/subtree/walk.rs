//! Visits the nodes of a subtree.

use std::iter;

use zebu_proto::client::{Request, kind, response};
use zebu_proto::{Acl, ErrorCode, Owner, Stat};

use super::SubtreeError;
use crate::client::bulk::{self, Answer};
use crate::{Client, ClientError, Pipeline, child_path};

/// How many of the next nodes may be read before their turn, and after how much memory for their children no more
/// are asked for.
const AHEAD: usize = 4096;
const AHEAD_BYTES_MAX: usize = 2 << 20;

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
    /// The nodes that lack only their data. That is read last, when its size is known.
    without_data: Pipeline<Entry>,
    /// For each depth, a moving average of [`Entry::bytes`].
    usual_bytes: Vec<usize>,
}

enum Slot {
    Unread(Place),
    Read(Box<Entry>),
}

struct Place {
    path: String,
    depth: usize,
    is_last: bool,
}

impl<'a> Walk<'a> {
    /// Prepares a walk. Nothing is sent before the first call of `next`.
    pub fn new(client: &'a Client, root: &str, reads: Reads) -> Self {
        let (path, depth, is_last) = (root.to_owned(), 0, true);
        let stack = vec![Slot::Unread(Place { path, depth, is_last })];
        Self {
            client,
            reads,
            stack,
            without_data: Pipeline::repeating(client),
            usual_bytes: Vec::new(),
        }
    }

    fn next_without_data(&mut self) -> Result<Option<Entry>, SubtreeError> {
        loop {
            match self.stack.pop() {
                None => return Ok(None),
                Some(Slot::Read(entry)) => return Ok(Some(*entry)),
                Some(unread) => self.stack.push(unread),
            }
            self.read_ahead()?;
        }
    }

    fn next_with_data(&mut self) -> Result<Option<Entry>, SubtreeError> {
        loop {
            while self.without_data.has_room()
                && let Some(entry) = self.next_without_data()?
            {
                let bytes = entry.stat.map_or(0, |stat| stat.data_length).try_into().ok();
                let request = get_data(entry.path.clone());
                self.without_data.push_expecting(entry, &request, bytes);
            }
            let Some((mut entry, reply)) = self.without_data.pop() else {
                return Ok(None);
            };
            match bulk::answer(reply)? {
                Ok(body) => entry.data = response::data(&body).map_err(ClientError::from)?.0,
                Err(ErrorCode::NoAuth) if entry.depth > 0 => entry.stat = None,
                Err(ErrorCode::NoNode) if entry.depth > 0 => continue,
                Err(code) => return Err(SubtreeError::Read(entry.path, ClientError::Refused(code))),
            }
            return Ok(Some(entry));
        }
    }

    /// Reads the next nodes in one pipeline, whatever their levels, and puts their children on the stack.
    fn read_ahead(&mut self) -> Result<(), SubtreeError> {
        let next = self.stack.split_off(self.stack.len().saturating_sub(AHEAD));
        let mut entries = self.read(&next)?.into_iter();
        // The slots are handled in the order of the walk, and so are collected the other way round.
        let mut slots = Vec::with_capacity(next.len());
        for slot in next.into_iter().rev() {
            let (place, found) = match slot {
                Slot::Unread(place) if let Some(found) = entries.next() => (place, found),
                slot => {
                    slots.push(slot);
                    continue;
                }
            };
            let Place { path, depth, is_last } = place;
            let entry = match found {
                Ok(entry) => entry,
                Err(ClientError::Refused(ErrorCode::NoAuth)) if depth > 0 => Box::default(),
                Err(ClientError::Refused(ErrorCode::NoNode)) if depth > 0 => continue,
                Err(error) => return Err(SubtreeError::Read(path, error)),
            };
            self.reads.kind &= depth > 0 || entry.kind.is_some();
            match self.usual_bytes.get_mut(depth) {
                Some(usual) => *usual = (7 * *usual + entry.bytes()) / 8,
                None => self.usual_bytes.push(entry.bytes()),
            }
            self.expand(entry, Place { path, depth, is_last }, &mut slots);
        }
        self.stack.extend(slots.into_iter().rev());
        Ok(())
    }

    /// Reads the unread nodes from the last slot backwards, until enough is held. The entries lack their places.
    fn read(&self, slots: &[Slot]) -> Result<Vec<Result<Box<Entry>, ClientError>>, ClientError> {
        let places = slots.iter().rev().filter_map(|slot| match slot {
            Slot::Unread(place) => Some(place),
            Slot::Read(_) => None,
        });
        let mut expected_bytes = 0;
        let wanted = places.take_while(|place| {
            let has_room = expected_bytes < AHEAD_BYTES_MAX;
            expected_bytes += self.usual_bytes.get(place.depth).unwrap_or(&0);
            has_room
        });
        let mut answers = (self.client).answers(wanted.flat_map(|place| requests(&place.path, self.reads)));
        let (mut entries, mut held_bytes) = (Vec::new(), 0);
        // If the lists are longer than expected, the rest is asked for again later.
        while held_bytes < 2 * AHEAD_BYTES_MAX
            && let Some(children) = answers.next().transpose()?
        {
            let mut next = |is_requested: bool| is_requested.then(|| answers.next()).flatten().transpose();
            let others = [next(self.reads.acl)?, next(self.reads.kind)?];
            let entry = decode(children, others);
            held_bytes += entry.as_ref().map_or(0, |entry| entry.bytes());
            entries.push(entry);
        }
        Ok(entries)
    }

    /// Adds the slots of a node that has been read, and of its children.
    fn expand(&self, mut entry: Box<Entry>, place: Place, slots: &mut Vec<Slot>) {
        (entry.path, entry.depth, entry.is_last) = (place.path, place.depth, place.is_last);
        let at = slots.len();
        if self.reads.depth_max != Some(entry.depth) {
            slots.extend((1..).zip(&entry.children).map(|(number, name)| {
                Slot::Unread(Place {
                    path: child_path(&entry.path, name),
                    depth: entry.depth + 1,
                    is_last: number == entry.children.len(),
                })
            }));
        }
        slots.insert(at, Slot::Read(entry));
    }
}

impl Entry {
    /// Returns roughly how much memory the children take while a walk holds the entry.
    const fn bytes(&self) -> usize {
        self.children.len() * 128
    }
}

/// Returns the requests for one node, each with the size of its reply if that is known.
fn requests(path: &str, reads: Reads) -> impl Iterator<Item = (Request<'_>, Option<usize>)> {
    let watch = reads.watch;
    let acl = reads.acl.then(|| (Request::GetAcl { path: path.into() }, None));
    let kind = reads.kind.then(|| (get_data(kind::question(path)), Some(0)));
    let path = path.into();
    iter::once((Request::GetChildren2 { path, watch }, None))
        .chain(acl)
        .chain(kind)
}

fn get_data(path: String) -> Request<'static> {
    let (path, watch) = (path.into(), false);
    Request::GetData { path, watch }
}

/// Decodes the answers for one node.
fn decode(children: Answer, [acl, kind]: [Option<Answer>; 2]) -> Result<Box<Entry>, ClientError> {
    let (mut children, stat) = response::children(&children.map_err(ClientError::Refused)?)?;
    let mut entry = Box::<Entry>::default();
    if let Some(answer) = acl {
        entry.acl = response::acl(&answer.map_err(ClientError::Refused)?)?.0;
    }
    if let Some(Ok(body)) = kind {
        entry.kind = kind::decode(&response::data(&body)?.0.unwrap_or_default());
    }
    // A child without a name would be the root again, and the walk would never end.
    children.retain(|name| !name.is_empty());
    children.sort_unstable();
    (entry.children, entry.stat) = (children, Some(stat));
    Ok(entry)
}

impl Iterator for Walk<'_> {
    type Item = Result<Entry, SubtreeError>;

    fn next(&mut self) -> Option<Self::Item> {
        let next = match self.reads.data {
            true => self.next_with_data(),
            false => self.next_without_data(),
        };
        if next.is_err() {
            (self.stack, self.without_data) = (Vec::new(), Pipeline::repeating(self.client));
        }
        next.transpose()
    }
}
