//! Checks, previews and writes the nodes of an upload, a copy or a move.

use std::borrow::Cow;
use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::iter;

use serde_json::{Value, json};
use zebu_client::Client;
use zebu_client::size::size;
use zebu_client::subtree::import::TOO_DEEP;
use zebu_client::subtree::{self, Action, Change, Existing, Node, Plan, Subtree, SubtreeError, Way, cautions};
use zebu_http::{Request, StatusCode};
use zebu_proto::{Acl, AclList, Perms, path};
use zebu_tree::is_too_deep;

use super::acl_changes::AclChanges;
use super::caller::Caller;
use super::own_client::OwnClient;
use super::refusal::sentence;
use super::walk::Limits;
use super::{Answer, Refusal, nodes};
use crate::state::shared::Shared;

/// Under a Java leader, each step of a sequence counter or a version takes a write. A visitor waits for this many.
const STEPS_MAX: u64 = 100_000;
/// How many nodes the answer names, of those that are not the same already.
const NODES_NAMED: usize = 50;

/// How to write a subtree. Parameters: `overwrite` to replace the data and ACLs of nodes that differ, `keepAcls` to replace only
/// their data, `merge` to leave them as they are, and `dryRun`. With `compared`, which a dry run has answered, nothing is written if
/// that preview has become wrong.
pub(super) struct Writing {
    pub(super) existing: Existing,
    pub(super) merges: bool,
    pub(super) is_dry_run: bool,
    previewed: Option<String>,
}

impl Writing {
    pub(super) fn parse(request: &Request) -> Result<Self, Refusal> {
        let existing = match (
            nodes::switch(request, "overwrite")?,
            nodes::switch(request, "keepAcls")?,
        ) {
            (false, _) => Existing::Keep,
            (true, false) => Existing::Overwrite,
            (true, true) => Existing::OverwriteData,
        };
        Ok(Self {
            existing,
            merges: nodes::switch(request, "merge")?,
            is_dry_run: nodes::switch(request, "dryRun")?,
            previewed: request.parameter("compared").map(str::to_owned),
        })
    }

    /// Writes at least one node, or only says what that would do. `review` may change or refuse the plan. Blocks.
    pub(super) fn perform(
        &self,
        shared: &Shared,
        own: &OwnClient,
        subtree: Subtree,
        warnings: Vec<String>,
        review: &dyn Fn(&mut Plan) -> Result<(), Refusal>,
    ) -> Answer {
        check(shared, &own.caller, &subtree, Limits::of(shared))?;
        let top = subtree.ancestors.iter().chain(subtree.nodes.first());
        check_creates(shared, &own.caller, top)?;
        own.in_session(|client| {
            let root = subtree.nodes[0].path.clone();
            let compared = fingerprint(shared, &subtree, self.existing)?;
            if self.previewed.as_ref().is_some_and(|previewed| *previewed != compared) {
                let text = "Another client has changed a znode since the preview, so nothing was written.";
                return Err(Refusal::outdated(text.to_owned()));
            }
            let mut plan = Plan::new(client, subtree, self.existing, &|_| {})?;
            bound(client, &mut plan)?;
            review(&mut plan)?;
            plan.spare_possible_containers(false, &|_| true);
            let notes = Notes::of(shared, &own.caller, &plan, warnings)?;
            if !self.is_dry_run {
                self.check_whole(&plan)
                    .map_err(|refusal| refusal.and("Nothing was changed."))?;
                apply(shared, client, &mut plan)?;
                self.check_whole(&plan)
                    .map_err(|refusal| refusal.and("The other znodes were written."))?;
            }
            let mut outcome = notes.describe(&root, &plan);
            outcome["compared"] = compared.into();
            Ok(outcome)
        })
    }

    /// Refuses a plan that leaves out a node of the source, unless the visitor has accepted that.
    fn check_whole(&self, plan: &Plan) -> Result<(), Refusal> {
        let is_kept = |change: &Change<'_>| matches!(change.action, Action::Kept | Action::Unreadable);
        let text = match (plan.changes().find(is_kept), plan.blocked().next()) {
            _ if self.merges => return Ok(()),
            (None, None) => return Ok(plan.check_lasting()?),
            (Some(kept), _) => format!("{} exists, and may differ from its source.", kept.path),
            (None, Some(path)) => format!("{path} is ephemeral in the target, so it cannot be overwritten."),
        };
        Err(Refusal::new(StatusCode::CONFLICT, "NodeExists", text).and("You can add only the missing znodes instead."))
    }
}

pub(super) fn too_large(what: &str, limits: Limits) -> Refusal {
    let bytes = size(limits.bytes as u64);
    Refusal::too_large(format!(
        "{what} more than the {bytes} that the console takes. Use import, cp or mv in zebu shell."
    ))
}

/// Checks that the caller is trusted with everything that writing the subtree may do, and that it fits into its room.
pub(super) fn check(shared: &Shared, caller: &Caller, subtree: &Subtree, limits: Limits) -> Result<(), Refusal> {
    for node in &subtree.nodes {
        if subtree::is_reserved(&node.path) {
            return Err(SubtreeError::Reserved(node.path.clone()).into());
        }
        if is_too_deep(&node.path) {
            return Err(Refusal::bad_parameter(format!("A znode {TOO_DEEP}.")));
        }
    }
    let (mut new_acls, mut compared_bytes) = (HashMap::<&str, Cow<'_, [Acl]>>::new(), 0);
    let ancestors = subtree.ancestors.iter().map(|node| (node, false));
    for (node, is_imported) in ancestors.chain(subtree.nodes.iter().map(|node| (node, true))) {
        let replica = nodes::serving(shared)?;
        let (tree, parent) = (replica.tree(), path::event_parent(&node.path));
        let found = tree.node(&node.path);
        // A sequential node can raise the counter of its parent, which takes a create.
        if found.is_none() || node.is_sequential {
            match new_acls.get(parent) {
                Some(acl) => caller.check_trust_in(parent, acl, Perms::CREATE)?,
                None if tree.node(parent).is_none() => return Err(SubtreeError::Misplaced(node.path.clone()).into()),
                None => caller.check_trust(tree, parent, Perms::CREATE)?,
            }
        }
        let Some(found) = found else {
            let acl = match tree.node(parent) {
                _ if is_imported || parent == "/" => Cow::from(&node.acl),
                // The plan lets a missing ancestor inherit its ACL.
                Some(parent) => parent.acl().to_vec().into(),
                None => new_acls.get(parent).cloned().unwrap_or_default(),
            };
            new_acls.insert(node.path.as_str(), acl);
            continue;
        };
        if !is_imported && nodes::kind(tree, &found).1.is_some() {
            let text = format!("{} is ephemeral, so it cannot have children.", node.path);
            return Err(Refusal::new(StatusCode::CONFLICT, "NoChildrenForEphemerals", text));
        }
        // Even a node that is kept may get a higher counter or version.
        let changes = [Perms::WRITE, Perms::CREATE, Perms::DELETE, Perms::ADMIN];
        for wanted in changes.into_iter().filter(|_| is_imported) {
            caller.check_trust(tree, &node.path, wanted)?;
        }
        let acl = found.acl().entries().unwrap_or_default();
        compared_bytes += found.data().len() + acl.iter().map(|entry| entry.id.id.len()).sum::<usize>();
    }
    match compared_bytes > limits.bytes {
        true => Err(too_large("The znodes that are at these paths now have", limits)),
        false => Ok(()),
    }
}

/// Checks that the present ACLs let the caller create those of `nodes` that are missing below an existing node.
pub(super) fn check_creates<'a>(
    shared: &Shared,
    caller: &Caller,
    nodes: impl Iterator<Item = &'a Node>,
) -> Result<(), Refusal> {
    for node in nodes {
        let replica = nodes::serving(shared)?;
        let (tree, parent) = (replica.tree(), path::event_parent(&node.path));
        if tree.node(&node.path).is_none() && tree.node(parent).is_some() {
            caller.check_change(tree, parent, Perms::CREATE)?;
        }
    }
    Ok(())
}

/// Returns a text that changes with the source, with the existence and the ACL of each node of the target and above it, and
/// with the values that may be overwritten.
fn fingerprint(shared: &Shared, subtree: &Subtree, existing: Existing) -> Result<String, Refusal> {
    let mut hasher = DefaultHasher::new();
    let above = iter::once("/").chain(subtree.ancestors.iter().map(|node| node.path.as_str()));
    let written = subtree
        .nodes
        .iter()
        .map(|node| (node.path.as_str(), existing != Existing::Keep));
    for (path, may_be_overwritten) in above.map(|path| (path, false)).chain(written) {
        let stat = nodes::serving(shared)?.tree().node(path).map(|found| found.stat());
        stat.map(|stat| (stat.czxid.0, stat.aversion, may_be_overwritten.then_some(stat.mzxid.0)))
            .hash(&mut hasher);
    }
    for node in &subtree.nodes {
        (&node.path, &node.data, &node.acl).hash(&mut hasher);
    }
    Ok(format!("{:x}", hasher.finish()))
}

/// Refuses a plan with a node that the server would not take, and leaves out the rises that would take too long.
pub(super) fn bound(client: &Client, plan: &mut Plan) -> Result<(), Refusal> {
    if let Some((path, bytes)) = plan.oversized(client)? {
        return Err(Refusal::too_large(format!(
            "The znode {path} needs a request of {bytes} bytes, which is more than the server's jute.maxbuffer."
        )));
    }
    let slow = plan.rises().filter(|(_, rise)| rise.way == Way::InSteps);
    let steps: u64 = slow.map(|(_, rise)| u64::from(rise.steps())).sum();
    plan.leave_rises(|rise| steps > STEPS_MAX && rise.way == Way::InSteps);
    Ok(())
}

fn apply(shared: &Shared, client: &Client, plan: &mut Plan) -> Result<(), Refusal> {
    let Err(error) = plan.apply(client, &|_| {}, &|| shared.is_stopping()) else {
        return Ok(());
    };
    Err(match error {
        SubtreeError::PartlyWritten(..) => {
            let new = || plan.changes().filter(|change| change.action == Action::Create);
            let created = new().filter(|change| shared.replica.read().tree().node(change.path).is_some());
            Refusal::from(error).and(format_args!(
                "{} of the {} missing znodes were created. Remove the cause, and write to the existing target again: the preview \
                 shows what is left.",
                created.count(),
                new().count()
            ))
        }
        _ => Refusal::from(error).and("Nothing was changed."),
    })
}

/// What can be said about a plan only before it is carried out.
pub(super) struct Notes {
    acls: AclChanges,
    warnings: Vec<String>,
}

impl Notes {
    pub(super) fn of(
        shared: &Shared,
        caller: &Caller,
        plan: &Plan,
        mut warnings: Vec<String>,
    ) -> Result<Self, Refusal> {
        warnings.extend(
            [cautions::not_kept(plan), cautions::first_use(plan)]
                .into_iter()
                .flatten(),
        );
        let acls = AclChanges::of_plan(shared, caller, plan)?;
        Ok(Self { acls, warnings })
    }

    pub(super) fn describe(self, root: &str, plan: &Plan) -> Value {
        let sets_acl = |change: &Change<'_>| matches!(change.action, Action::Update { acl: true, .. });
        // The list is cut off, so what replaces something comes first.
        let rank = |change: &Change<'_>| match change.action {
            Action::Update { acl: true, .. } => 0,
            Action::Update { .. } => 1,
            Action::Kept | Action::Unreadable | Action::Ephemeral => 2,
            Action::Create | Action::Same => 3,
        };
        let ranked = (0..=3).flat_map(|wanted| plan.changes().filter(move |change| rank(change) == wanted));
        let named = ranked.filter_map(|change| {
            let action = match change.action {
                Action::Same => return None,
                Action::Create => "created",
                Action::Update { .. } => "updated",
                Action::Kept => "kept",
                Action::Unreadable => "unreadable",
                Action::Ephemeral => "ephemeral",
            };
            Some(json!({ "path": change.path, "action": action, "setsAcl": sets_acl(&change) }))
        });
        let parents = Vec::from_iter(plan.changes().take_while(|change| change.path != root));
        let about_parents = parents.first().map(|first| {
            let named = cautions::first_few(parents.iter().map(|change| change.path.to_owned()), parents.len());
            match first.acl == AclList::OPEN.to_vec() {
                true => format!("these missing parents get an ACL that lets everybody do everything: {named}"),
                false => format!(
                    "these missing parents get the ACL of {}: {named}",
                    path::event_parent(first.path)
                ),
            }
        });
        let warnings = about_parents.into_iter().chain(self.warnings).chain(cautions::of(plan));
        let counts = plan.summary();
        json!({
            "path": root,
            "created": counts.created,
            "updated": counts.updated,
            "same": counts.same,
            "kept": counts.kept,
            "unreadable": counts.unreadable,
            "ephemeral": counts.ephemeral,
            "acls": self.acls.describe(),
            "firstNodes": Vec::from_iter(named.take(NODES_NAMED)),
            "warnings": Vec::from_iter(warnings.map(sentence)),
        })
    }
}
