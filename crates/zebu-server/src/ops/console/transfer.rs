//! Copies and moves subtrees, as `cp` and `mv` of the shell do.

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use zebu_client::Client;
use zebu_client::subtree::cautions;
use zebu_client::subtree::{self, Action, Change, Changes, Existing, Plan, Subtree, SubtreeError};
use zebu_http::{Request, StatusCode};
use zebu_proto::Zxid;
use zebu_tree::{NodeView, Tree};

use super::caller::Caller;
use super::own_client::OwnClient;
use super::plans::{self, Notes, Writing};
use super::previewed::{self, Newcomers};
use super::refusal::sentence;
use super::walk::{Limits, Walk, changes_of};
use super::{Answer, Console, Refusal, nodes, subtrees, while_holding};
use crate::state::shared::Shared;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Copy,
    Move,
}

/// Handles `POST copy` and `POST move`. Parameters: `path`, `to`, those of [`Writing`], and `merge` or `overwrite` if the target
/// may exist. A move overwrites nothing. With `mixed`, other clients may change the source of a copy meanwhile. With
/// `compared`, which its dry run has answered, a move stops at a newer node.
pub(super) async fn transfer(
    shared: &Arc<Shared>,
    console: &Console,
    caller: Caller,
    request: &Request,
    kind: Kind,
) -> Answer {
    let transfer = Transfer::parse(request, kind)?;
    let own = OwnClient::new(shared, console, caller)?;
    let room = Limits::of(shared).reserve(shared, console).await;
    while_holding(room, shared, move |shared| match kind {
        Kind::Copy => transfer.copy(shared, &own),
        Kind::Move => {
            // The check comes before the session, whose start is a write too.
            transfer.survey_move(shared, &own.caller)?;
            own.in_session(|client| transfer.relocate(shared, &own.caller, client))
        }
    })
    .await
}

struct Transfer {
    kind: Kind,
    from: String,
    to: String,
    writing: Writing,
    needs_new_target: bool,
    changes: Changes,
    /// See [`previewed::moment`]. `None` for a copy.
    previewed: Option<Zxid>,
}

impl Transfer {
    fn parse(request: &Request, kind: Kind) -> Result<Self, Refusal> {
        let (from, writing) = (nodes::path_of(request)?.to_owned(), Writing::parse(request)?);
        let to = request.parameter("to").unwrap_or_default().to_owned();
        nodes::check_path(&to)?;
        let is_move = kind == Kind::Move;
        if subtree::relative(&to, &from).is_some() || is_move && subtree::relative(&from, &to).is_some() {
            return Err(SubtreeError::Overlap(from, to).into());
        }
        if is_move && subtree::is_reserved(&from) {
            return Err(SubtreeError::Reserved(from).into());
        }
        let keeps = writing.existing == Existing::Keep;
        if is_move && !keeps {
            return Err(Refusal::bad_parameter(
                "A move overwrites nothing. Copy the znodes, and then delete them.",
            ));
        }
        let needs_new_target = keeps && !writing.merges;
        Ok(Self {
            kind,
            from,
            to,
            writing,
            needs_new_target,
            // A move has its own guard.
            changes: if is_move {
                Changes::Accepted
            } else {
                changes_of(request)?
            },
            previewed: if is_move { previewed::moment_of(request)? } else { None },
        })
    }

    /// Returns the nodes of the source under their new paths.
    fn read(&self, shared: &Shared, caller: &Caller) -> Result<Subtree, Refusal> {
        let limits = Limits::of(shared);
        let (mut nodes, mut bytes, mut newcomers) = (Vec::new(), 0, Newcomers::since(self.previewed));
        let mut take = |tree: &Tree, path: &str, view: &NodeView<'_>| {
            newcomers.look_at(path, view);
            let node = subtrees::copy_of(tree, caller, path, view)?;
            if node.is_ephemeral() && (self.kind == Kind::Move || path == self.from) {
                return Err(SubtreeError::Ephemeral(node.path).into());
            }
            if self.kind == Kind::Move {
                subtrees::check_delete(tree, caller, path)?;
            }
            Ok(node.rebased(&self.from, &self.to))
        };
        let mut walk = Walk::new(shared, caller, &self.from, limits.nodes, limits).steady(self.changes);
        while bytes <= limits.bytes
            && let Some(node) = walk.next(&mut take)?
        {
            let acl: usize = node.acl.iter().map(|entry| 32 + entry.id.id.len()).sum();
            bytes += node.path.len() + node.data.as_ref().map_or(0, Vec::len) + acl;
            nodes.push(node);
        }
        if walk.is_cut() || bytes > limits.bytes {
            return Err(plans::too_large(
                &format!("The subtree has over {} znodes, or", limits.nodes),
                limits,
            ));
        }
        newcomers.refuse_any()?;
        walk.confirm().map(|()| Subtree::new(nodes))
    }

    fn copy(&self, shared: &Shared, own: &OwnClient) -> Answer {
        let subtree = self.read(shared, &own.caller)?;
        // A copy to an ancestor can reach its own source.
        if self.writing.existing != Existing::Keep && subtree.nodes.iter().any(|node| node.path == self.from) {
            return Err(SubtreeError::Overlap(self.from.clone(), self.to.clone()).into());
        }
        self.writing
            .perform(shared, own, subtree, Vec::new(), &|plan| self.review(plan))
    }

    /// Refuses a plan that the commands would refuse without further options.
    fn review(&self, plan: &Plan) -> Result<(), Refusal> {
        let is_taken = |change: Change<'_>| change.path == self.to && change.action != Action::Create;
        if self.needs_new_target && plan.changes().any(is_taken) {
            let text = format!(
                "{} exists already. Type the whole new path, or choose what happens to existing znodes.",
                self.to
            );
            return Err(Refusal::new(StatusCode::CONFLICT, "NodeExists", text));
        }
        cautions::not_kept(plan).map_or(Ok(()), |lost| {
            let refusal = Refusal::new(StatusCode::CONFLICT, "", sentence(lost));
            Err(refusal.and("So nothing was changed. In zebu shell, cp and mv let you decide about these numbers."))
        })
    }

    /// Like [`Transfer::read`], and checks that the caller may write the target too. Also returns warnings.
    fn survey_move(&self, shared: &Shared, caller: &Caller) -> Result<(Subtree, Vec<String>), Refusal> {
        let (subtree, mut warnings) = (self.read(shared, caller)?, Vec::new());
        plans::check(shared, caller, &subtree, Limits::of(shared))?;
        // A move changes no ACL of the target, so the present ones decide.
        plans::check_creates(shared, caller, subtree.ancestors.iter().chain(&subtree.nodes))?;
        let quotas = format!("/zookeeper/quota{}", self.from);
        if nodes::serving(shared)?
            .tree()
            .node(&quotas)
            .is_some_and(|node| caller.may_read(&node))
        {
            warnings.push(format!(
                "quotas in {} stay at their paths; setquota in zebu shell sets new ones",
                self.from
            ));
        }
        Ok((subtree, warnings))
    }

    fn review_move(&self, client: &Client, plan: &mut Plan) -> Result<(), Refusal> {
        plans::bound(client, plan)?;
        plan.spare_possible_containers(true, &|_| true);
        self.review(plan)?;
        plan.check_lasting()?;
        plan.changes().try_for_each(|Change { path, action, .. }| {
            let why = match action {
                Action::Kept => "has another value or ACL than its source",
                Action::Unreadable => "has an ACL that does not allow you to read it",
                Action::Ephemeral => "is ephemeral",
                Action::Create | Action::Update { .. } | Action::Same => return Ok(()),
            };
            let text = format!("{path} {why}, and a move overwrites nothing.");
            Err(Refusal::new(StatusCode::CONFLICT, "NodeExists", text))
        })
    }

    fn relocate(&self, shared: &Shared, caller: &Caller, client: &Client) -> Answer {
        if self.writing.is_dry_run {
            let moment = previewed::moment(shared)?;
            let (subtree, warnings) = self.survey_move(shared, caller)?;
            let mut plan = Plan::new(client, subtree, Existing::Keep, &|_| {})?;
            self.review_move(client, &mut plan)?;
            let mut preview = Notes::of(shared, caller, &plan, warnings)?.describe(&self.to, &plan);
            preview["compared"] = moment.into();
            return Ok(preview);
        }
        // The number of nodes that were read or moved since the last review. It bounds a source that grows meanwhile.
        let (handled, outcome) = (Cell::new(0), RefCell::default());
        let review = |plan: &mut Plan| {
            handled.set(0);
            // The move has read the source itself, perhaps after other clients have changed it. Its guard stops at every
            // later change, so it moves no node that this survey has not seen.
            let (_, warnings) = self.survey_move(shared, caller)?;
            self.review_move(client, plan)?;
            outcome.replace(Notes::of(shared, caller, plan, warnings)?.describe(&self.to, plan));
            Ok(())
        };
        let nodes_max = Limits::of(shared).nodes as u64;
        let progress = |count| handled.set(handled.get() + count);
        let is_stopped = || shared.is_stopping() || handled.get() > nodes_max;
        subtree::relocate::<Refusal>(
            client,
            [&self.from, &self.to],
            Existing::Keep,
            &review,
            &progress,
            &is_stopped,
        )?;
        Ok(outcome.into_inner())
    }
}
