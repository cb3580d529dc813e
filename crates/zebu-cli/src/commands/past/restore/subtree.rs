//! `zebu restore --path`: one subtree onto running servers.

use std::io::{self, BufWriter, Write};

use clap::Args;
use serde_json::{Value as Json, json};
use zebu_client::subtree::{Action, Existing, Plan, Subtree};
use zebu_client::{Client, Servers};

use super::{Restore, printed};
use crate::common::exit_codes::Failure;
use crate::common::options::progress;
use crate::common::source::{failed, parse_path};
use crate::common::text::one_line;

/// The options that only `--path` has.
#[derive(Args)]
pub(super) struct SubtreeOptions {
    /// Also set the data and ACLs of nodes that exist.
    #[arg(long, conflicts_with = "data_dir")]
    overwrite: bool,
    /// What to do with the counters of sequential nodes [default: raise, by up to ten million].
    #[arg(long, value_enum, conflicts_with = "data_dir")]
    counters: Option<Counters>,
}

/// Steps of sequence counters that need no consent, as in the shell's `import`.
const COUNTER_STEPS_MAX: u64 = 10_000_000;

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Counters {
    /// Raise them beyond the restored numbers, with one create and one delete for each step.
    Raise,
    /// Leave them. New sequential nodes sort before the restored ones, and can collide with them.
    Leave,
}

impl Restore {
    pub(super) fn restore_subtree(&self, path: &str, servers: &Servers) -> Result<(), Failure> {
        let connector = self.session.connector(servers)?;
        let path = parse_path(&format!("{}{path}", servers.chroot)).map_err(failed)?;
        let (loaded, mut report) = self.load(&self.source.open()?)?;
        let zxid = loaded.tree.last_zxid();
        let subtree = loaded.subtree(&path).ok_or_else(|| {
            failed(format_args!("{path} did not exist at zxid {zxid}. `zebu history` shows when it did; give that moment with --zxid or --time"))
        })?;
        drop(loaded);
        let client = connector.connect(|_| ()).map_err(failed)?;
        let plan = self.carry_out(&client, subtree);
        client.close();
        let plan = plan?;
        report["path"] = json!(path);
        let mut out = BufWriter::new(io::stdout().lock());
        let result = match self.json {
            true => writeln!(out, "{}", with_plan(report, &plan)),
            false => self.print_plan(&plan, &mut out),
        };
        printed(result.and_then(|()| out.flush()))
    }

    fn carry_out(&self, client: &Client, subtree: Subtree) -> Result<Plan, Failure> {
        let existing = if self.subtree.overwrite {
            Existing::Overwrite
        } else {
            Existing::Keep
        };
        let bar = progress("comparing", Some(subtree.nodes.len() as u64));
        let mut plan = Plan::new(client, subtree, existing, &|more| bar.inc(more)).map_err(failed)?;
        drop(bar);
        if self.subtree.counters == Some(Counters::Leave) {
            plan.leave_counters();
        }
        if !self.dry_run {
            let steps: u64 = plan.counters().map(|(_, steps)| u64::from(steps)).sum();
            if self.subtree.counters.is_none() && steps > COUNTER_STEPS_MAX {
                return Err(failed(format_args!(
                    "raising the sequence counters takes {steps} creates and deletes; --dry-run lists them. Nothing was changed. Choose --counters raise or --counters leave"
                )));
            }
            let bar = progress("restoring", Some(plan.work()));
            plan.apply(client, &|more| bar.inc(more)).map_err(failed)?;
        }
        Ok(plan)
    }

    fn print_plan(&self, plan: &Plan, out: &mut dyn Write) -> io::Result<()> {
        for change in plan.changes() {
            let remark = match change.action {
                Action::Kept => "  (differs; --overwrite changes it)",
                // After the work, only the nodes that still differ need attention.
                _ if !self.dry_run => continue,
                Action::Same => continue,
                Action::Create => "",
                Action::Update { acl: false, .. } => "  (data)",
                Action::Update { data: false, .. } => "  (ACL)",
                Action::Update { .. } => "  (data and ACL)",
                Action::Ephemeral => "  (ephemeral)",
            };
            writeln!(out, "{:<6}  {}{remark}", verb(change.action), one_line(change.path))?;
        }
        for (parent, steps) in plan.counters().filter(|_| self.dry_run) {
            writeln!(out, "raise   {}  (next sequence number, by {steps})", one_line(parent))?;
        }
        let done = plan.summary();
        writeln!(
            out,
            "{}: {} created, {} updated, {} already equal, {} different and kept, {} ephemeral and skipped.",
            if self.dry_run {
                "Dry run, nothing was changed. Nodes that would be"
            } else {
                "Nodes"
            },
            done.created,
            done.updated,
            done.same,
            done.kept,
            done.ephemeral,
        )
    }
}

fn with_plan(mut report: Json, plan: &Plan) -> Json {
    let done = plan.summary();
    report["nodes"] = json!({ "created": done.created, "updated": done.updated, "same": done.same, "kept": done.kept, "ephemeral": done.ephemeral });
    report["counters"] = plan
        .counters()
        .map(|(path, steps)| json!({ "path": path, "steps": steps }))
        .collect();
    let changes = plan.changes().filter(|change| change.action != Action::Same);
    report["changes"] = changes
        .map(|change| json!({ "action": verb(change.action), "path": change.path }))
        .collect();
    report
}

const fn verb(action: Action) -> &'static str {
    match action {
        Action::Create => "create",
        Action::Update { .. } => "update",
        Action::Same | Action::Kept => "keep",
        Action::Ephemeral => "skip",
    }
}
