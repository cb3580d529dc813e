//! `cp`, `mv`, `export` and `import`.

use std::fs::{self, File};
use std::io::{self, BufWriter, IsTerminal as _, Write};
use std::os::fd::AsFd as _;
use std::os::unix::fs::OpenOptionsExt as _;

use indicatif::ProgressBar;
use serde_json::json;
use zebu_client::Client;
use zebu_client::subtree::{
    self, Action, Change, Existing, Moved, Node, Numbers, Plan, Reading, Subtree, SubtreeError, Summary, cautions,
    export,
};

use super::command::trees::{Route, Transfer};
use super::error::{On as _, ShellError, TransferError};
use super::outcome::Outcome;
use super::quota::Quota;
use super::sink::{Format, Sink};
use super::{import, keeper};
use crate::common::interrupt::{self, Deferral};
use crate::common::options::progress;
use crate::common::path::{Chroot, NodePath};
use crate::common::plan;
use crate::common::rises::{self, Counters};
use crate::common::source::note;

const KINDS_UNSEEN: &str = "the kinds of znodes cannot be seen on this server, so new znodes are ordinary ones, and existing ones keep their kind";

/// What an export has found.
struct Exported {
    written: u64,
    ephemeral: u64,
    knows_kinds: bool,
}

/// One transfer, with what it needs of the shell.
pub(super) struct Job<'a> {
    pub(super) client: &'a Client,
    pub(super) chroot: &'a Chroot,
    pub(super) transfer: &'a Transfer,
    /// Whether standard input is free for an export, because no commands come from there.
    pub(super) has_input: bool,
}

impl Job<'_> {
    pub(super) fn run(&self, sink: &mut Sink<'_>) -> Result<(), ShellError> {
        let (summary, knows_kinds) = match &self.transfer.route {
            Route::Copy(from, to) => self.copy(&self.chroot.full(from), &self.target(to)?)?,
            Route::Move(from, to) => self
                .relocate(from, to)
                .map(|moved| (moved.summary, moved.knows_kinds))?,
            Route::Import(path, file) => match self.read_export(path.as_ref(), file.as_deref())? {
                nodes if nodes.is_empty() => (Summary::default(), true),
                nodes if self.transfer.is_dry_run => return self.rehearse(nodes, sink),
                nodes => (self.write(nodes)?, true),
            },
            Route::Export(path, Some(file)) => return Ok(sink.put(&self.export_to_file(path, file)?)?),
            Route::Export(path, None) => {
                let bar = match io::stdout().is_terminal() {
                    true => ProgressBar::hidden(),
                    false => progress("znodes exported:", None),
                };
                let Exported {
                    ephemeral, knows_kinds, ..
                } = self.export(path, sink.raw(), &bar)?;
                if ephemeral > 0 {
                    note(format_args!("ephemeral znodes left out: {ephemeral}"));
                }
                if !knows_kinds {
                    note(format_args!("{KINDS_UNSEEN}"));
                }
                return Ok(());
            }
        };
        let mut counts = vec![
            ("created", "created", summary.created),
            ("updated", "updated", summary.updated),
            ("same", "already the same", summary.same),
            ("kept", "different and kept", summary.kept),
            ("ephemeral", "ephemeral and left out", summary.ephemeral),
        ];
        let rare = [
            ("unreadable", "unreadable and kept", summary.unreadable),
            ("behind", "with a lower counter or version", summary.behind),
        ];
        counts.extend(rare.into_iter().filter(|(.., count)| *count > 0));
        Ok(sink.put(&report(&counts, knows_kinds))?)
    }

    fn existing(&self) -> Existing {
        self.transfer.existing.unwrap_or(Existing::Keep)
    }

    /// Returns the full path of the target of `cp` or `mv`, which must be new unless an option says otherwise.
    fn target(&self, to: &NodePath) -> Result<String, ShellError> {
        let full = self.chroot.full(to);
        if self.transfer.existing.is_none() && self.client.exists(&full, false).reading(&full)?.is_some() {
            return Err(TransferError::Exists(to.to_string()).into());
        }
        Ok(full)
    }

    fn read(&self, root: &str, bar: &ProgressBar) -> Result<Reading<'_>, SubtreeError> {
        let Transfer { acl, changes, .. } = self.transfer;
        Reading::begin(self.client, root, acl.as_deref(), *changes, &|| {
            bar.tick();
            Ok(())
        })
    }

    /// Also returns whether the kinds of the source were known.
    fn copy(&self, from: &str, to: &str) -> Result<(Summary, bool), ShellError> {
        if subtree::relative(to, from).is_some() {
            return Err(SubtreeError::Overlap(from.into(), to.into()).into());
        }
        let bar = progress("znodes read:", None);
        let reading = self.read(from, &bar)?;
        let knows_kinds = reading.knows_kinds();
        let nodes = bar.wrap_iter(reading);
        let nodes = nodes.map(|read| read.map(|(node, _)| node.rebased(from, to)));
        let nodes: Vec<Node> = nodes.collect::<Result<_, _>>()?;
        drop(bar);
        // A copy to an ancestor can reach its own source.
        if self.existing() == Existing::Overwrite && nodes.iter().any(|node| node.path == from) {
            return Err(SubtreeError::Overlap(from.into(), to.into()).into());
        }
        Ok((self.write(nodes)?, knows_kinds))
    }

    fn relocate(&self, from: &NodePath, to: &NodePath) -> Result<Moved, ShellError> {
        let paths = [&*self.chroot.full(from), &*self.target(to)?];
        let quotas = Quota::new(self.client, self.chroot, from).left_behind(to)?;
        let bar = progress("znodes read and moved:", None);
        let _deferral = Deferral::begin();
        let result = subtree::relocate(
            self.client,
            paths,
            self.existing(),
            &|plan| {
                self.review(plan)?;
                cautions::of(plan).for_each(|warning| note(format_args!("warning: {warning}")));
                Ok(())
            },
            &|count| bar.inc(count),
            &interrupt::is_pending,
        );
        drop(bar);
        if let Ok(_)
        | Err(ShellError::Transfer(TransferError::Subtree(
            SubtreeError::PartlyMoved(..) | SubtreeError::Moved(..),
        ))) = result
        {
            quotas
                .iter()
                .for_each(|warning| note(format_args!("warning: {warning}")));
        }
        if matches!(result, Err(ShellError::Transfer(TransferError::Subtree(_)))) && !self.chroot.is_root() {
            note(format_args!(
                "warning: the paths in the next message include the chroot {}",
                self.chroot.as_str()
            ));
        }
        result.map_err(|error| match error {
            ShellError::Transfer(TransferError::Subtree(error @ SubtreeError::PartlyMoved(..)))
                if self.existing() == Existing::Keep =>
            {
                TransferError::Begun(error).into()
            }
            error => error,
        })
    }

    /// Reads and checks the whole export, and returns its nodes as they are to be written.
    fn read_export(&self, path: Option<&NodePath>, file: Option<&str>) -> Result<Vec<Node>, ShellError> {
        let name = file.unwrap_or("standard input");
        let input = match file {
            Some(file) => File::open(file),
            None if self.has_input && !io::stdin().is_terminal() => {
                io::stdin().as_fd().try_clone_to_owned().map(File::from)
            }
            None => return Err(TransferError::NoInput.into()),
        };
        let input = input.map_err(|error| error.to_string());
        let nodes = input.and_then(|input| import::read(input, import::room()));
        let nodes = nodes.map_err(|reason| TransferError::Import(name.into(), reason))?;
        let from = nodes.first().map(|root| root.path.clone()).unwrap_or_default();
        let Some(to) = path.cloned().or_else(|| NodePath::parse(&from).ok()) else {
            return Ok(Vec::new());
        };
        self.chroot.warn_if_missing(self.client);
        let to = self.chroot.full(&to);
        let nodes = nodes.into_iter().map(|node| node.rebased(&from, &to)).map(|node| Node {
            acl: self.transfer.acl.clone().unwrap_or(node.acl),
            ..node
        });
        Ok(nodes.collect())
    }

    fn plan(&self, nodes: Vec<Node>) -> Result<Plan, ShellError> {
        // A plan would skip these, but here they are the user's nodes under a new path.
        if let Some(node) = nodes.iter().find(|node| subtree::is_reserved(&node.path)) {
            return Err(SubtreeError::Reserved(node.path.clone()).into());
        }
        let bar = progress("comparing", Some(nodes.len() as u64));
        let subtree = Subtree {
            fallback_acl: self.transfer.acl.clone(),
            ..Subtree::new(nodes)
        };
        Ok(Plan::new(self.client, subtree, self.existing(), &|count| {
            bar.inc(count)
        })?)
    }

    /// Shows the plan, and warns of what would stop it.
    fn rehearse(&self, nodes: Vec<Node>, sink: &mut Sink<'_>) -> Result<(), ShellError> {
        let mut plan = self.plan(nodes)?;
        match self.review(&mut plan) {
            Err(obstacle @ ShellError::Transfer(_)) => {
                sink.remark(format!("warning: the import would fail: {obstacle}"))?
            }
            outcome => outcome?,
        }
        match sink.format() {
            Format::Json => sink.put(&Outcome::Report {
                text: String::new(),
                json: plan::with_plan(json!({ "dryRun": true }), &plan),
            })?,
            Format::Text | Format::ZkCli => plan::print(&plan, true, sink.raw())?,
        }
        Ok(())
    }

    fn write(&self, nodes: Vec<Node>) -> Result<Summary, ShellError> {
        let mut plan = self.plan(nodes)?;
        self.review(&mut plan)?;
        let bar = progress("writing", Some(plan.work()));
        let _deferral = Deferral::begin();
        let result = plan.apply(self.client, &|count| bar.inc(count), &interrupt::is_pending);
        drop(bar);
        cautions::of(&plan).for_each(|warning| note(format_args!("warning: {warning}")));
        let summary = result.map_err(|error| match error {
            SubtreeError::PartlyWritten(..) if self.transfer.existing.is_none() => TransferError::Begun(error).into(),
            error => ShellError::from(error),
        })?;
        let kept = plan
            .changes()
            .find(|change| matches!(change.action, Action::Kept | Action::Unreadable));
        let shown = |path| self.chroot.strip(path).to_owned();
        match (kept, plan.blocked().next()) {
            _ if self.transfer.existing == Some(Existing::Keep) => Ok(summary),
            (Some(kept), _) => Err(TransferError::Overtaken(shown(kept.path)).into()),
            (None, Some(path)) => Err(TransferError::Blocked(shown(path)).into()),
            (None, None) => Ok(summary),
        }
    }

    /// Rejects a plan that needs a decision of the user.
    fn review(&self, plan: &mut Plan) -> Result<(), ShellError> {
        let shown = |path| self.chroot.strip(path).to_owned();
        for change in plan.changes().filter(|_| self.transfer.existing.is_none()) {
            match change.action {
                Action::Kept => return Err(TransferError::Exists(shown(change.path)).into()),
                Action::Unreadable => return Err(TransferError::Unreadable(shown(change.path)).into()),
                Action::Create | Action::Update { .. } | Action::Same | Action::Ephemeral => {}
            }
        }
        let writes_nothing = plan.changes().all(|change| change.action == Action::Ephemeral);
        let is_move = matches!(self.transfer.route, Route::Move(..));
        let is_strict = self.transfer.existing != Some(Existing::Keep) || is_move;
        if let Some(path) = plan.blocked().next().filter(|_| is_strict || writes_nothing) {
            return Err(SubtreeError::Ephemeral(path.to_owned()).into());
        }
        if is_strict {
            plan.check_lasting()?;
        }
        let kept = plan.changes().find(|change| change.action == Action::Kept);
        if let (Route::Move(..), Some(change)) = (&self.transfer.route, kept) {
            return Err(TransferError::Differs(shown(change.path)).into());
        }
        let is_too_deep = |change: &Change<'_>| change.action == Action::Create && zebu_tree::is_too_deep(change.path);
        if let Some(change) = plan.changes().find(is_too_deep) {
            return Err(TransferError::TooDeep(shown(change.path)).into());
        }
        if let Some((path, bytes)) = plan.oversized(self.client)? {
            return Err(TransferError::TooLarge(shown(path), bytes).into());
        }
        rises::choose(plan, self.transfer.counters, is_move, &|_| true).map_err(TransferError::Counters)?;
        // Once the source is gone, no repetition can raise a counter. Scripts rely on `-overwrite` to go on, though.
        let asks = is_move && self.transfer.counters.is_none() && self.existing() == Existing::Keep;
        if let Some(spared) = cautions::not_kept(plan).filter(|_| asks) {
            return Err(TransferError::Counters(format!("mv would lose counters for good, because {spared}")).into());
        }
        let warnings = [cautions::not_kept(plan), cautions::first_use(plan)];
        for warning in warnings.into_iter().flatten() {
            note(format_args!("warning: {warning}"));
        }
        Ok(())
    }

    fn export_to_file(&self, path: &NodePath, name: &str) -> Result<Outcome, ShellError> {
        let failed = |source| TransferError::Export(name.into(), source);
        // An export has secrets and password hashes.
        let file = File::options()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(name)
            .map_err(failed)?;
        let counts = self.export(path, &mut BufWriter::new(&file), &progress("znodes exported:", None));
        let Exported {
            written,
            ephemeral,
            knows_kinds,
        } = counts
            .and_then(|counts| Ok(file.sync_all().map(|()| counts)?))
            .map_err(|error| {
                // Ignore errors: `import` refuses an incomplete file.
                let _ = fs::remove_file(name);
                match error {
                    ShellError::Output(source) => failed(source).into(),
                    error => error,
                }
            })?;
        let counts = [
            ("exported", "exported", written),
            ("ephemeral", "ephemeral and left out", ephemeral),
        ];
        Ok(report(&counts, knows_kinds))
    }

    fn export(&self, path: &NodePath, out: &mut dyn Write, bar: &ProgressBar) -> Result<Exported, ShellError> {
        let (root, mut written, mut ephemeral) = (self.chroot.full(path), 0, 0);
        let is_keeper = keeper::is_keeper(self.client).reading(keeper::KEEPER_CONFIG)?;
        match self.transfer.counters {
            None | Some(Counters::Raise) if is_keeper => {
                return Err(TransferError::Keeper(keeper::KEEPER_COUNTERS).into());
            }
            Some(Counters::Try) if is_keeper => note(format_args!("{}", keeper::KEEPER_COUNTERS)),
            _ => {}
        }
        let reading = self.read(&root, bar)?;
        let (knows_kinds, has_numbers) = (reading.knows_kinds(), self.transfer.counters != Some(Counters::Leave));
        let head = match (reading.has_expiring(), has_numbers) {
            (true, _) => export::HEAD_WITH_KINDS,
            (false, true) => export::HEAD,
            (false, false) => export::HEAD_WITHOUT_NUMBERS,
        };
        for read in bar.wrap_iter(reading) {
            let (mut node, _) = read?;
            if is_keeper && !keeper::adapt_from_keeper(&mut node, &root) {
                continue;
            }
            if !has_numbers {
                node.numbers = Numbers::default();
            }
            if node.path == root && node.is_ephemeral() {
                return Err(SubtreeError::Ephemeral(root).into());
            }
            if node.path == root {
                writeln!(out, "{head}")?;
            }
            if node.is_ephemeral() {
                ephemeral += 1;
            } else {
                export::write(node.rebased(&root, path.as_str()), out)?;
                written += 1;
            }
        }
        writeln!(out, "{}", export::END)?;
        out.flush()?;
        Ok(Exported {
            written,
            ephemeral,
            knows_kinds,
        })
    }
}

/// Reports counts of nodes, each with its name in JSON and in text. The text omits zeros after the first count.
fn report(counts: &[(&str, &str, u64)], knows_kinds: bool) -> Outcome {
    let (mut parts, mut json) = (Vec::new(), json!({}));
    for (field, words, count) in counts {
        json[field] = json!(count);
        if *count > 0 || parts.is_empty() {
            parts.push(format!("{count} {words}"));
        }
    }
    let mut text = format!("Nodes: {}", parts.join(", "));
    if !knows_kinds {
        json["kindsUnseen"] = json!(true);
        text = format!("{text}; {KINDS_UNSEEN}");
    }
    Outcome::Report { text, json }
}
