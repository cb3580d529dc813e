//! `zebu restore --path`: one subtree onto running servers.

use std::collections::BTreeSet;
use std::io::{self, BufWriter, Write};

use clap::Args;
use serde_json::json;
use zebu_client::subtree::cautions::{self, PRICE, first_few};
use zebu_client::subtree::{Action, Existing, Node, Plan, Subtree, SubtreeError, Way};
use zebu_client::{Client, Servers};
use zebu_proto::{ErrorCode, Owner};

use super::{Restore, printed};
use crate::common::exit_codes::Failure;
use crate::common::interrupt::{self, Deferral};
use crate::common::json::escaped;
use crate::common::options::progress;
use crate::common::plan::{self, with_plan};
use crate::common::rises::{self, Counters};
use crate::common::servers::unreachable;
use crate::common::source::{failed, note, parse_path};
use crate::common::text::one_line;

/// The options that only `--path` has.
#[derive(Args)]
pub(super) struct SubtreeOptions {
    /// With --path, also restore the data and ACLs of znodes that still exist.
    #[arg(long, conflicts_with = "data_dir")]
    overwrite: bool,
    /// With --path, leave znodes that still exist as they are. Without this option or --overwrite, the command changes
    /// nothing if one of them differs.
    #[arg(long, conflicts_with_all = ["data_dir", "overwrite"])]
    keep: bool,
    /// Controls whether --path also restores each znode's sequence counter and data version. The command raises these
    /// numbers to their earlier values, which can take many writes [default: raise all numbers, but fail if that would
    /// take more than ten million writes].
    #[arg(long, value_enum, conflicts_with = "data_dir")]
    counters: Option<Counters>,
}

impl Restore {
    pub(super) fn restore_subtree(&self, path: &str, servers: &Servers) -> Result<(), Failure> {
        let connector = self.session.connector(servers)?;
        let path = parse_path(&format!("{}{path}", servers.chroot)).map_err(failed)?;
        let reading = self.source.open()?;
        let (loaded, mut report) = self.load(&reading)?;
        let zxid = loaded.tree.last_zxid();
        let mut subtree = loaded.subtree(&path).ok_or_else(|| {
            failed(format_args!("{path} did not exist at zxid {zxid}. `zebu history` shows when it did; give that moment with --zxid or --time"))
        })?;
        let fixed = self.moment.fixed(&loaded);
        let moment = fixed.as_ref().map(|how| format!("; {how}")).unwrap_or_default();
        drop(loaded);
        let later = reading.source.raise_counters(&mut subtree, zxid).map_err(failed)?;
        drop(reading);
        let [containers, ttl_nodes] = [&later.containers, &later.ttl_nodes].map(|paths| {
            let lasting = subtree.nodes.iter().filter(|node| node.owner == Owner::None);
            BTreeSet::from_iter(lasting.filter_map(|node| paths.get(&node.path)).cloned())
        });
        let client = connector
            .connect(|_| ())
            .map_err(|error| unreachable(servers, &error))?;
        let plan = self.carry_out(&client, subtree, &later.containers, &moment);
        client.close();
        let (plan, obstacle) = plan?;
        let unknown = later.warning.iter().map(ToString::to_string);
        let first_use = cautions::first_use(&plan).filter(|_| self.dry_run || self.json);
        let warnings: Vec<String> = unknown
            .chain(obstacle)
            .chain(first_use)
            .chain(expiring_in_place(
                &plan,
                &containers,
                "containers",
                "when their last child goes",
            ))
            .chain(expiring_in_place(&plan, &ttl_nodes, "TTL znodes", "when they expire"))
            .chain(warnings(&plan, &moment, self.subtree.keep))
            .collect();
        report["path"] = json!(path);
        if let Some(listed) = report["warnings"].as_array_mut() {
            listed.extend(warnings.iter().map(|warning| json!(warning)));
        }
        let mut out = BufWriter::new(io::stdout().lock());
        let result = match self.json {
            true => writeln!(out, "{}", escaped(with_plan(report, &plan))),
            false => plan::print(&plan, self.dry_run, &mut out),
        };
        printed(result.and_then(|()| out.flush()))?;
        for warning in warnings.iter().filter(|_| !self.json) {
            note(format_args!("warning: {warning}"));
        }
        if let Some(how) = fixed.filter(|_| self.dry_run && !self.json) {
            note(format_args!("For the real run, {how}."));
        }
        Ok(())
    }

    /// After a dry run, also returns what would stop the restore. `moment` ends each advice to repeat the command.
    fn carry_out(
        &self,
        client: &Client,
        subtree: Subtree,
        later_containers: &BTreeSet<String>,
        moment: &str,
    ) -> Result<(Plan, Option<String>), Failure> {
        let existing = if self.subtree.overwrite {
            Existing::Overwrite
        } else {
            Existing::Keep
        };
        let bar = progress("comparing", Some(subtree.nodes.len() as u64));
        let mut plan = Plan::new(client, subtree, existing, &|more| bar.inc(more)).map_err(|error| match error {
            SubtreeError::Inherit(..) => failed(format_args!(
                "{error}. Nothing was changed. Log in, or first create the parent with zebu put --acl"
            )),
            error => failed(error),
        })?;
        drop(bar);
        // A queue that an application has created again needs its counter, and the source knows the kinds of nodes.
        let may_be_container = |node: &Node| node.owner == Owner::Container || later_containers.contains(&node.path);
        let obstacle = rises::choose(&mut plan, self.subtree.counters, false, &may_be_container)
            .err()
            .map(|reason| {
                let is_refused_with = |code| plan.rises().any(|(_, rise)| rise.way == Way::Refused(code));
                let way = if is_refused_with(ErrorCode::NoAuth) {
                    "Log in, or go on"
                } else if is_refused_with(ErrorCode::QuotaExceeded) {
                    "Raise the quota, or go on"
                } else if plan.rises().all(|(_, rise)| rise.is_planned()) {
                    "Choose --counters raise, or go on"
                } else {
                    "Go on"
                };
                format!(
                    "{reason}. Nothing was changed. {way} without them with --counters try or --counters leave{moment}"
                )
            });
        let obstacle = self.difference(&plan, "Nothing was changed", moment).or(obstacle);
        if self.dry_run {
            return Ok((plan, obstacle));
        }
        obstacle.map_or(Ok(()), |obstacle| Err(failed(obstacle)))?;
        // The warning comes first, so that it is also there after a kill. JSON has it in the report of a success.
        let first_use = cautions::first_use(&plan);
        for warning in first_use.iter().filter(|_| !self.json) {
            note(format_args!("warning: {warning}"));
        }
        let bar = progress("restoring", Some(plan.work()));
        let _deferral = Deferral::begin();
        let result = plan.apply(client, &|more| bar.inc(more), &interrupt::is_pending);
        drop(bar);
        let due = first_use.into_iter().filter(|_| self.json).chain(cautions::of(&plan));
        for warning in due.filter(|_| result.is_err()) {
            note(format_args!("warning: {warning}"));
        }
        result.map_err(|error| match error {
            SubtreeError::PartlyWritten(..) => failed(format_args!(
                "{error}. Once the cause is gone, the same command does the rest{moment}. {PRICE}"
            )),
            _ => failed(format_args!("{error}. Nothing was changed")),
        })?;
        match self.difference(
            &plan,
            "Another client has written them meanwhile, and the other missing znodes were created",
            moment,
        ) {
            Some(difference) => Err(failed(format_args!("{difference}. {PRICE}"))),
            None => Ok((plan, None)),
        }
    }

    /// Names the znodes that stay other than they were, unless the user accepts that. `outcome` says what was done.
    fn difference(&self, plan: &Plan, outcome: &str, moment: &str) -> Option<String> {
        if self.subtree.keep {
            return None;
        }
        let with = |action| {
            Vec::from_iter(
                plan.changes()
                    .filter(|change| change.action == action)
                    .map(|change| change.path),
            )
        };
        let kinds = [
            (
                with(Action::Kept),
                "exist with other data or another ACL",
                "Restore them too with --overwrite",
            ),
            (
                with(Action::Unreadable),
                "exist, and cannot be read",
                "Log in with --auth-file, SASL or TLS",
            ),
            (
                plan.blocked().collect(),
                "are ephemeral now, or lie below such a znode",
                "Stop the owners",
            ),
            (
                plan.expiring().collect(),
                "are containers or TTL znodes now, so their values would expire",
                "Rename them with mv in zebu shell",
            ),
        ];
        let (paths, state, remedy) = kinds.into_iter().find(|(paths, ..)| !paths.is_empty())?;
        let named = first_few(paths.iter().map(|path| one_line(path)), paths.len());
        Some(format!(
            "these znodes {state}: {named}. {outcome}. {remedy}, or restore only the missing znodes with --keep{moment}"
        ))
    }
}

/// Warns of existing nodes that were persistent at the moment, and at whose paths nodes of another `kind` were created later.
fn expiring_in_place(plan: &Plan, replaced: &BTreeSet<String>, kind: &str, when: &str) -> Option<String> {
    let existing = plan
        .changes()
        .filter(|change| !matches!(change.action, Action::Create | Action::Ephemeral));
    let paths = Vec::from_iter(
        existing
            .map(|change| change.path.to_owned())
            .filter(|path| replaced.contains(path)),
    );
    let count = paths.len();
    (count > 0).then(|| format!(
        "these znodes were created again as {kind} after that moment: {}. If they still are, the server removes them with their data {when}. See docs/history.md",
        first_few(paths.into_iter(), count)
    ))
}

/// Says in what the servers still differ from the moment, and what to do about it. The most important comes last.
fn warnings(plan: &Plan, moment: &str, keeps: bool) -> Vec<String> {
    let nodes = |action| {
        let paths = || plan.changes().filter(move |change| change.action == action);
        let count = paths().count();
        (count > 0 && keeps).then(|| first_few(paths().map(|change| change.path.to_owned()), count))
    };
    let owners: BTreeSet<_> = plan.lost_ephemerals().map(|(_, session)| session).collect();
    let lost = (!owners.is_empty()).then(|| {
        let paths = plan.lost_ephemerals().map(|(path, _)| path.to_owned());
        format!(
            "ephemeral znodes are missing and cannot be restored: {}. Their owners may still believe that they hold these locks and registrations: restart the clients that had the sessions {}",
            first_few(paths, plan.lost_ephemerals().count()),
            first_few(owners.iter().map(ToString::to_string), owners.len()),
        )
    });
    let unreadable = nodes(Action::Unreadable).map(|nodes| {
        format!("znodes exist but cannot be read, so they were neither compared nor restored: {nodes}. Log in with --auth-file, SASL or TLS, and run the command again{moment}. {PRICE}")
    });
    let kept = nodes(Action::Kept).map(|nodes| {
        format!("the subtree is NOT as it was at that moment. These znodes exist with other data or another ACL, and are not restored: {nodes}. To restore them too, run the command again with --overwrite instead of --keep{moment}. {PRICE}")
    });
    cautions::not_kept(plan)
        .into_iter()
        .chain(cautions::of(plan))
        .chain([lost, unreadable, kept].into_iter().flatten())
        .collect()
}
