//! Compares a subtree with the nodes on a server, and decides what to write.

use std::collections::HashMap;
use std::iter;

use zebu_proto::client::{Request, kind, response};
use zebu_proto::jute::DecodeError;
use zebu_proto::{Acl, AclList, ErrorCode, Owner, Perms, SessionId, Stat, Zxid, path};

use super::apply::Written;
use super::{Node, Numbers, Rise, Subtree, SubtreeError, access, is_reserved};
use crate::client::bulk::Answer;
use crate::inherit::{self, InheritError, NewZnode};
use crate::{Client, ClientError, acl};

/// The most nodes that are looked up before their parents are known to exist.
const COMPARED_MAX: usize = 4096;

/// What happens to a node that exists with other data or another ACL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Existing {
    /// The node stays as it is.
    Keep,
    /// The node gets the data and the ACL of the source.
    Overwrite,
    /// The node gets the data of the source, and keeps its ACL. Only a loan that an unfinished run has left is ended.
    OverwriteData,
}

/// What a plan does with a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// The node is missing, and is created.
    Create,
    /// The node exists, and is changed.
    Update {
        /// Whether the data is set.
        data: bool,
        /// Whether the ACL is set.
        acl: bool,
    },
    /// The node is already as wanted.
    Same,
    /// The node differs, and keeps its data and ACL.
    Kept,
    /// The client may not read enough of the node to compare it. The node keeps its data and ACL.
    Unreadable,
    /// The node is skipped: it is ephemeral in the source or on the server, or lies below such a node.
    Ephemeral,
}

/// One node of a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Change<'a> {
    /// The full path.
    pub path: &'a str,
    /// What happens to the node.
    pub action: Action,
    /// The ACL that the node has in the source.
    pub acl: &'a [Acl],
}

/// How many nodes have each [`Action`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs, reason = "`Action` describes each")]
pub struct Summary {
    pub created: u64,
    pub updated: u64,
    pub same: u64,
    pub kept: u64,
    pub unreadable: u64,
    pub ephemeral: u64,
    /// How many nodes, whatever their action, keep a lower counter or version than they have in the source.
    pub behind: u64,
}

/// The changes that bring a subtree to a server. A plan never deletes a node.
pub struct Plan {
    /// `/`, the other ancestors, and the subtree. Parents come before their children.
    pub(super) items: Vec<Item>,
    /// How many items are ancestors.
    pub(super) ancestors: usize,
    /// See [`Subtree::fallback_acl`].
    fallback_acl: Option<Vec<Acl>>,
    existing: Existing,
    /// See [`access::loan`]. `None` until an item needs it.
    pub(super) loan: Option<Acl>,
    /// A loan that an earlier run has left. That run may have had another address or login.
    pub(super) earlier_loan: Option<Acl>,
    pub(super) written: Written,
    /// True until the leader refuses a condition, or one transaction keeps failing as a whole.
    pub(super) uses_conditions: bool,
    /// Whether transactions may form [chains](super::chain). False again once the server refuses a link.
    pub(super) uses_links: bool,
}

pub(super) struct Item {
    pub(super) node: Node,
    /// Index of the parent. `/` is its own parent.
    pub(super) parent: usize,
    pub(super) action: Action,
    /// The node's numbers on the server. `None` if the node is missing, or the client may not read them.
    pub(super) found: Option<Numbers>,
    /// The `czxid` of the node on the server, under the same conditions.
    pub(super) created: Option<Zxid>,
    /// The `czxid` that [`Plan::overtaken`] has approved. The data of no other node may be set.
    pub(super) approved: Option<Zxid>,
    /// Whether the node is a missing ancestor with an inherited ACL, which lets the client create children.
    pub(super) inherits: bool,
    /// Whether the node exists with an ACL that does not surely grant everything.
    pub(super) is_protected: bool,
    /// Whether the node exists, and the client may read its ACL.
    pub(super) shows_acl: bool,
    /// Whether the node is not overwritten, and still has the loan with which an earlier run has created it.
    pub(super) is_lent: bool,
    /// The ACL under which the data is overwritten, if the new ACL would reveal the old data. See [`access::interim`].
    pub(super) interim_acl: Option<Vec<Acl>>,
    /// Whether the data has been written under that ACL, so that no transaction needs to.
    pub(super) is_written_ahead: bool,
    /// See [`access::may_have_loan`].
    may_be_lent: bool,
    /// Whether the node is ephemeral in the source, and missing on the server.
    is_lost: bool,
    /// Whether the node exists with data that is not empty, and may not be that of the source.
    pub(super) has_own_data: bool,
    /// The node's kind on the server, if the server shows it.
    pub(super) shown_kind: Option<Owner>,
    /// Whether the server hides password hashes in the node's ACL.
    is_masked: bool,
    /// Whether the node was missing after a create without an answer.
    pub(super) is_repeated: bool,
    /// Whether the node was there after a create without an answer, but its data could not be read.
    pub(super) is_unverified: bool,
    /// How many children the plan creates.
    pub(super) new_children: u32,
    pub(super) rises: Vec<Rise>,
}

/// Whether a look at nodes includes their kinds, which takes one more request for each.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kinds {
    Asked,
    Skipped,
}

/// What the server shows of an existing node. A part is `None` if the client may not read it.
pub(super) struct Found {
    /// Whether the data is that of the item's node. The data is not kept, because it may be large.
    has_same_data: Option<bool>,
    acl: Option<Vec<Acl>>,
    stat: Option<Stat>,
    /// Also `None` if the server does not show kinds.
    kind: Option<Owner>,
}

impl Found {
    /// Returns whether this can be the result of creating the item's node.
    pub(super) fn may_be_copy(&self) -> bool {
        !self.is_ephemeral() && self.has_same_data != Some(false)
    }

    /// Returns whether the data is known to be that of the item's node.
    pub(super) fn has_same_data(&self) -> bool {
        self.has_same_data == Some(true)
    }

    /// Returns whether the data is not empty, and may not be that of the item's node.
    fn has_own_data(&self) -> bool {
        !self.has_same_data() && self.stat.is_none_or(|stat| stat.data_length > 0)
    }

    /// Returns whether the ACL can be the one with which the plan creates `node`.
    pub(super) fn may_have_acl_of(&self, node: &Node) -> bool {
        let has_logins = node
            .acl
            .iter()
            .any(|entry| matches!(&*entry.id.scheme, "digest" | "auth"));
        match &self.acl {
            Some(shown) if shown.iter().any(acl::is_masked) => has_logins,
            Some(shown) => access::differs_only_in_loans(shown, &node.acl),
            None => !access::surely_grants(&node.acl, Perms::READ),
        }
    }

    /// Returns whether the node was replaced, or has data that the plan has not seen and that its ACL could reveal.
    pub(super) fn must_keep_acl(&self, item: &Item) -> bool {
        let is_new = self.has_own_data() && !item.has_own_data;
        let shown = self.acl.as_deref().unwrap_or_default();
        !self.is_node_of(item)
            || is_new && (item.interim_acl.is_some() || access::interim(shown, &item.node.acl).is_some())
    }

    /// Returns whether this is the node that the plan has compared, and not one that was created in its place.
    pub(super) fn is_node_of(&self, item: &Item) -> bool {
        let czxids = self.stat.zip(item.created);
        !self.is_ephemeral() && czxids.is_none_or(|(stat, created)| stat.czxid == created)
    }

    pub(super) fn created(&self) -> Option<Zxid> {
        Some(self.stat?.czxid)
    }

    pub(super) fn numbers(&self) -> Option<Numbers> {
        self.stat.as_ref().map(Numbers::of)
    }

    pub(super) fn is_ephemeral(&self) -> bool {
        self.stat.is_some_and(|stat| stat.ephemeral_owner != 0)
    }
}

impl Plan {
    /// Compares the nodes with those on the server, and changes nothing. Calls `progress` with each number of nodes
    /// that it has compared. `/zookeeper` is left out of `/`.
    ///
    /// # Errors
    /// If the nodes form no tree, their root is in `/zookeeper`, a missing ancestor gets no ACL, or the session fails.
    pub fn new(
        client: &Client,
        subtree: Subtree,
        existing: Existing,
        progress: &dyn Fn(u64),
    ) -> Result<Self, SubtreeError> {
        let Subtree {
            mut ancestors,
            nodes,
            fallback_acl,
        } = subtree;
        match nodes.first().map(|root| root.path.as_str()) {
            Some(root) if is_reserved(root) => return Err(SubtreeError::Reserved(root.to_owned())),
            Some("/") => {}
            _ => ancestors.insert(0, Node::open("/")),
        }
        let nodes = nodes.into_iter().filter(|node| !is_reserved(&node.path));
        let mut plan = Self {
            ancestors: ancestors.len(),
            items: items(ancestors.into_iter().chain(nodes).collect())?,
            fallback_acl,
            existing,
            loan: None,
            earlier_loan: None,
            written: Written::Nothing,
            uses_conditions: true,
            uses_links: false,
        };
        client.catch_up()?;
        plan.compare(client, progress)?;
        for index in 0..plan.items.len() {
            let Item { parent, action, .. } = plan.items[index];
            plan.items[parent].new_children += u32::from(action == Action::Create);
        }
        plan.inherit_acls(client)?;
        plan.plan_rises(client)?;
        Ok(plan)
    }

    /// Decides about all items, level by level and in growing parts, so that few are looked up below a missing node.
    fn compare(&mut self, client: &Client, progress: &dyn Fn(u64)) -> Result<(), SubtreeError> {
        let mut order = Vec::from_iter(0..self.items.len());
        order.sort_by_cached_key(|index| self.items[*index].node.path.matches('/').count());
        let mut is_missing = vec![false; order.len()];
        let (mut rest, mut count) = (order.into_iter(), self.ancestors + 1);
        while rest.len() > 0 {
            let (before, mut part) = (rest.len(), Vec::new());
            while part.len() < count
                && let Some(index) = rest.next()
            {
                let Item { node, parent, .. } = &self.items[index];
                is_missing[index] = is_missing[*parent] && !node.is_ephemeral();
                part.extend((!is_missing[index]).then_some(index));
            }
            progress((before - rest.len()) as u64);
            for (found, index) in iter::zip(self.look_up(client, &part, Kinds::Asked)?, part) {
                self.decide(index, found.as_ref());
                is_missing[index] = self.items[index].action == Action::Create;
            }
            count = (count * 32).min(COMPARED_MAX);
        }
        Ok(())
    }

    /// Lets the missing ancestors inherit their ACL, down to the first that is protected in the source.
    pub(super) fn inherit_acls(&mut self, client: &Client) -> Result<(), SubtreeError> {
        let ancestors = &mut self.items[..self.ancestors];
        let last_found = ancestors.iter().rposition(|item| item.action != Action::Create);
        let missing = ancestors.iter_mut().skip(last_found.map_or(0, |last| last + 1));
        let is_heir = |item: &&mut Item| item.inherits || item.node.acl == AclList::OPEN.to_vec();
        let missing = Vec::from_iter(missing.take_while(is_heir));
        let Some(first) = missing.first() else {
            return Ok(());
        };
        let (path, needed) = (&first.node.path, inherit::OF_PARENT);
        let first = NewZnode {
            client,
            path,
            given: None,
            needed,
        };
        let (acl, inherits) = match (first.acl(), &self.fallback_acl) {
            (Ok(acl), _) => (acl, true),
            (Err(InheritError::Client(error)), _) => return Err(SubtreeError::Write(path.clone(), error)),
            (Err(_), Some(acl)) => (acl.clone(), false),
            (Err(error), None) => return Err(SubtreeError::Inherit(path.clone(), error)),
        };
        for item in missing {
            (item.node.acl, item.inherits) = (acl.clone(), inherits);
        }
        Ok(())
    }

    /// Returns the missing ancestors, and all nodes of the subtree.
    pub fn changes(&self) -> impl Iterator<Item = Change<'_>> {
        let (ancestors, subtree) = self.items.split_at(self.ancestors);
        let missing = ancestors.iter().filter(|item| item.action == Action::Create);
        missing.chain(subtree).map(|item| Change {
            path: &item.node.path,
            action: item.action,
            acl: &item.node.acl,
        })
    }

    /// Counts the [changes](Plan::changes).
    pub fn summary(&self) -> Summary {
        let mut summary = Summary::default();
        for change in self.changes() {
            *match change.action {
                Action::Create => &mut summary.created,
                Action::Update { .. } => &mut summary.updated,
                Action::Same => &mut summary.same,
                Action::Kept => &mut summary.kept,
                Action::Unreadable => &mut summary.unreadable,
                Action::Ephemeral => &mut summary.ephemeral,
            } += 1;
        }
        let is_behind = |item: &&Item| !item.rises.iter().all(Rise::is_planned);
        summary.behind = self.items.iter().filter(is_behind).count() as u64;
        summary
    }

    /// Returns the ephemeral nodes of the source that the server lacks, each with the session that owned it.
    pub fn lost_ephemerals(&self) -> impl Iterator<Item = (&str, SessionId)> {
        let lost = self.items.iter().filter(|item| item.is_lost);
        lost.filter_map(|item| match item.node.owner {
            Owner::Session(session) => Some((item.node.path.as_str(), session)),
            Owner::None | Owner::Container | Owner::Ttl(_) => None,
        })
    }

    /// Returns the kept nodes and ancestors with an ACL entry that may be left from an unfinished run. Their owner may have set the same
    /// entry, so the plan does not remove it.
    pub fn possible_loans(&self) -> impl Iterator<Item = &str> {
        let (ancestors, subtree) = self.items.split_at(self.ancestors);
        let protected = ancestors
            .iter()
            .filter(|item| !access::surely_grants(&item.node.acl, Perms::ALL));
        let kept = protected.chain(subtree).filter(|item| item.action == Action::Kept);
        kept.filter(|item| item.may_be_lent).map(|item| item.node.path.as_str())
    }

    /// Returns the nodes that are not ephemeral in the source, but cannot be written because they are on the server, or lie
    /// below such a node. The first one is ephemeral there.
    pub fn blocked(&self) -> impl Iterator<Item = &str> {
        let skipped = self.items.iter().filter(|item| item.action == Action::Ephemeral);
        skipped
            .filter(|item| !item.node.is_ephemeral())
            .map(|item| item.node.path.as_str())
    }

    /// Returns the existing nodes that have another kind than in the source. No write changes the kind of a znode.
    pub fn of_other_kind(&self) -> impl Iterator<Item = &str> {
        self.items_of_other_kind().map(|item| item.node.path.as_str())
    }

    /// Returns those of them that the server will delete some day, together with the value of the source.
    pub fn expiring(&self) -> impl Iterator<Item = &str> {
        let has_value = |item: &Item| item.node.data.as_ref().is_some_and(|data| !data.is_empty());
        self.items_of_other_kind()
            .filter(move |item| item.shown_kind != Some(Owner::None) && has_value(item))
            .map(|item| item.node.path.as_str())
    }

    fn items_of_other_kind(&self) -> impl Iterator<Item = &Item> {
        let differs = |item: &&Item| item.shown_kind.is_some_and(|kind| kind != item.node.owner);
        let items = self.items[self.ancestors..].iter();
        items.filter(|item| item.action != Action::Ephemeral).filter(differs)
    }

    /// Fails for the first node that is [`expiring`](Plan::expiring).
    ///
    /// # Errors
    /// [`SubtreeError::Expires`].
    pub fn check_lasting(&self) -> Result<(), SubtreeError> {
        self.expiring()
            .next()
            .map_or(Ok(()), |path| Err(SubtreeError::Expires(path.to_owned())))
    }

    /// Returns the nodes whose ACLs count as equal, although their password hashes could not be compared.
    pub fn masked(&self) -> impl Iterator<Item = &str> {
        let equal = |item: &&Item| matches!(item.action, Action::Same | Action::Update { acl: false, .. });
        let items = self.items[self.ancestors..].iter().filter(equal);
        let compares_acls = self.existing != Existing::OverwriteData;
        items
            .filter(move |item| compares_acls && item.is_masked)
            .map(|item| item.node.path.as_str())
    }

    /// Returns the nodes that were missing after a create without an answer. Another client may have deleted them.
    pub fn repeated_creates(&self) -> impl Iterator<Item = &str> {
        let repeated = self.items.iter().filter(|item| item.is_repeated);
        repeated.map(|item| item.node.path.as_str())
    }

    /// Returns the nodes that count as created after a create without an answer, although they cannot be read.
    pub fn unverified_creates(&self) -> impl Iterator<Item = &str> {
        let unverified = self.items.iter().filter(|item| item.is_unverified);
        unverified.map(|item| item.node.path.as_str())
    }

    /// Reads the items at `indexes` from the server. Only [`Plan::decide`] needs their kinds.
    pub(super) fn look_up(
        &self,
        client: &Client,
        indexes: &[usize],
        kinds: Kinds,
    ) -> Result<Vec<Option<Found>>, SubtreeError> {
        let nodes = || indexes.iter().map(|index| &self.items[*index].node);
        let requests = nodes().flat_map(|Node { path, data, .. }| {
            let get_data = |path| Request::GetData { path, watch: false };
            let exists = Request::Exists {
                path: path.into(),
                watch: false,
            };
            [
                (get_data(path.into()), Some(data.as_ref().map_or(0, Vec::len))),
                (Request::GetAcl { path: path.into() }, None),
                (exists, None),
            ]
            .into_iter()
            .chain((kinds == Kinds::Asked).then(|| (get_data(kind::question(path).into()), Some(0))))
        });
        let mut answers = client.answers(requests);
        let found = nodes().map(|node| {
            let mut next = || answers.next().unwrap_or(Err(ClientError::Closed));
            let answers = [next()?, next()?, next()?];
            match found(&answers, (kinds == Kinds::Asked).then(next).transpose()?, node) {
                Ok(found) => Ok(Some(found)),
                Err(ClientError::Refused(ErrorCode::NoNode)) => Ok(None),
                Err(error) => Err(SubtreeError::Read(node.path.clone(), error)),
            }
        });
        found.collect()
    }

    /// Sets the action of an item. The action of its parent must be set.
    pub(super) fn decide(&mut self, index: usize, found: Option<&Found>) {
        let Item { node, parent, .. } = &self.items[index];
        let existing = match index < self.ancestors {
            true => Existing::Keep,
            false => self.existing,
        };
        let overwrites = existing != Existing::Keep;
        let mut is_unfinished = false;
        self.items[index].action = match found {
            _ if node.is_ephemeral() || self.items[*parent].action == Action::Ephemeral => Action::Ephemeral,
            None => Action::Create,
            Some(found) if found.is_ephemeral() => Action::Ephemeral,
            Some(found) => {
                let data = !found.has_same_data();
                let shown = found.acl.as_deref().unwrap_or_default();
                is_unfinished = found.stat.is_some_and(|stat| stat.aversion == 0) && access::has_loan(shown, &node.acl);
                let acl = match existing {
                    Existing::OverwriteData if !is_unfinished => false,
                    _ => !access::looks_same(shown, &node.acl),
                };
                match data || acl {
                    false => Action::Same,
                    true if overwrites => Action::Update { data, acl },
                    true if is_unfinished && found.may_be_copy() => Action::Update { data: false, acl },
                    true if (data && found.has_same_data.is_some()) || (acl && found.acl.is_some()) => Action::Kept,
                    true => Action::Unreadable,
                }
            }
        };
        let item = &mut self.items[index];
        item.is_lent = is_unfinished && !overwrites;
        let shown = found.and_then(|found| found.acl.as_deref());
        if is_unfinished {
            self.earlier_loan = shown.and_then(|shown| shown.last().cloned());
        }
        item.may_be_lent = shown.is_some_and(|shown| access::may_have_loan(shown, &item.node.acl));
        item.is_masked = shown.is_some_and(|shown| shown.iter().any(acl::is_masked));
        item.shown_kind = found.and_then(|found| found.kind);
        item.has_own_data = found.is_some_and(Found::has_own_data);
        let hides_data = item.has_own_data && item.action == Action::Update { data: true, acl: true };
        item.interim_acl = hides_data
            .then(|| access::interim(shown.unwrap_or_default(), &item.node.acl))
            .flatten();
        item.is_written_ahead = false;
        (item.created, item.approved) = (found.and_then(Found::created), None);
        item.found = found.and_then(Found::numbers);
        item.shows_acl = found.is_some_and(|found| found.acl.is_some());
        item.is_lost = item.node.is_ephemeral() && found.is_none();
        item.is_protected =
            found.is_some_and(|found| !access::surely_grants(found.acl.as_deref().unwrap_or_default(), Perms::ALL));
    }
}

/// Links nodes to their parents. The first node must be `/`.
fn items(nodes: Vec<Node>) -> Result<Vec<Item>, SubtreeError> {
    let mut indexes = HashMap::with_capacity(nodes.len());
    let mut parents = Vec::with_capacity(nodes.len());
    for (index, Node { path, .. }) in nodes.iter().enumerate() {
        let is_new = indexes.insert(path.as_str(), index).is_none();
        let parent = indexes.get(path::event_parent(path)).filter(|_| is_new);
        parents.push(*parent.ok_or_else(|| SubtreeError::Misplaced(path.clone()))?);
    }
    let item = |(node, parent)| Item {
        node,
        parent,
        action: Action::Create,
        found: None,
        created: None,
        approved: None,
        inherits: false,
        is_protected: false,
        shows_acl: false,
        is_lent: false,
        interim_acl: None,
        is_written_ahead: false,
        may_be_lent: false,
        is_lost: false,
        has_own_data: false,
        shown_kind: None,
        is_masked: false,
        is_repeated: false,
        is_unverified: false,
        new_children: 0,
        rises: Vec::new(),
    };
    Ok(iter::zip(nodes, parents).map(item).collect())
}

/// Decodes the answers to getData, getACL, exists and the question for the kind. Each needs other permissions, depending
/// on the release.
fn found([data, acl, stat]: &[Answer; 3], kind: Option<Answer>, node: &Node) -> Result<Found, ClientError> {
    let (acl, stat_of_acl) = if_permitted(acl, response::acl)?.unzip();
    let kind = kind
        .and_then(Result::ok)
        .map(|body| response::data(&body))
        .transpose()?;
    Ok(Found {
        has_same_data: if_permitted(data, response::data)?.map(|(data, _)| data == node.data),
        acl,
        stat: if_permitted(stat, response::stat)?.or(stat_of_acl),
        kind: kind.and_then(|(data, _)| kind::decode(&data.unwrap_or_default())),
    })
}

fn if_permitted<T>(answer: &Answer, decode: fn(&[u8]) -> Result<T, DecodeError>) -> Result<Option<T>, ClientError> {
    match answer {
        Ok(body) => Ok(Some(decode(body)?)),
        Err(ErrorCode::NoAuth) => Ok(None),
        Err(code) => Err(ClientError::Refused(*code)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_with_another_acl_is_not_taken_for_the_result_of_a_lost_create() {
        let [open, private] =
            [("world", "anyone"), ("ip", "10.0.0.1")].map(|(scheme, id)| vec![Acl::new(Perms::ALL, scheme, id)]);
        for (wanted, shown, expected) in [
            (&private, Some(&private), true),
            (&private, None, true),
            (&private, Some(&open), false),
            (&open, None, false),
        ] {
            let node = Node {
                path: "/a".into(),
                data: None,
                acl: wanted.clone(),
                owner: Owner::None,
                numbers: Numbers::default(),
                is_sequential: false,
            };
            let found = Found {
                has_same_data: None,
                acl: shown.cloned(),
                stat: None,
                kind: None,
            };
            assert_eq!(found.may_have_acl_of(&node), expected, "{wanted:?}, {shown:?}");
        }
    }
}
