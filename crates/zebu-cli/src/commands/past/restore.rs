//! `zebu restore`: all data into a new directory, or one subtree onto running servers.

use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};
use indicatif::ProgressBar;
use serde_json::{Value as Json, json};
use zebu_backup::past::{Loaded, NewDirectory, Restored, raised_epoch};
use zebu_client::subtree::{Action, Existing, Plan, Subtree};
use zebu_client::{Client, Servers};
use zebu_proto::Epoch;

use super::printed;
use crate::common::exit_codes::{self, Failure};
use crate::common::options::{SessionOptions, progress};
use crate::common::size::size;
use crate::common::source::{MomentOptions, Reading, SourceOptions, failed, note, parse_path, rfc_3339};
use crate::common::text::one_line;

/// Bring back earlier data: one subtree on running servers, or everything in a new data directory.
///
/// With --path, missing nodes are created with their data and ACLs while clients keep working. Nothing is deleted, and
/// ephemeral nodes are left alone.
///
/// With --data-dir, the result is a directory on which zebu and Java servers start. The old sessions are ended and the
/// epoch is raised, so that running clients open new sessions. Stop all members first, and restore each to the same zxid.
#[derive(Args)]
#[command(group(ArgGroup::new("target").required(true).args(["data_dir", "path"])))]
#[command(after_help = exit_codes::help("Examples:
  zebu restore --from /var/lib/zookeeper --time '10m ago' --path /app -s zk1:2181 --dry-run
  zebu restore --from s3://backups/zk --zxid 0x1000000a3 --path /app -s zk1:2181 --overwrite
  zebu restore --from /backup --time '2026-01-31 14:05' --data-dir /var/lib/zookeeper

`zebu history` finds the moment, and `zebu shell --from` shows its tree.", &CODES))]
pub(crate) struct Restore {
    #[command(flatten)]
    source: SourceOptions,
    #[command(flatten)]
    moment: MomentOptions,
    /// Restore everything into this directory. It must be missing or empty, apart from myid.
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Begin with this epoch. Needed if clients have already worked with an earlier restore from the same source.
    #[arg(long, value_name = "N", conflicts_with = "path", value_parser = clap::value_parser!(u32).range(1..=i64::from(NewDirectory::EPOCH_MAX.0)))]
    epoch: Option<u32>,
    /// Restore this node and everything below it on running servers.
    #[arg(long, value_parser = parse_path, requires = "servers")]
    path: Option<String>,
    /// The servers for --path. A chroot applies to the source as well.
    #[arg(
        short,
        long = "server",
        value_name = "HOST:PORT[,HOST:PORT...][/CHROOT]",
        conflicts_with = "data_dir"
    )]
    servers: Option<String>,
    /// Also set the data and ACLs of nodes that exist.
    #[arg(long, conflicts_with = "data_dir")]
    overwrite: bool,
    /// What to do with the counters of sequential nodes [default: raise, by up to ten million].
    #[arg(long, value_enum, conflicts_with = "data_dir")]
    counters: Option<Counters>,
    /// Show what would be done, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Continue although the source cannot give the exact tree of that moment.
    #[arg(long)]
    inexact: bool,
    /// Print one JSON document instead of text.
    #[arg(long)]
    pub(super) json: bool,
    #[command(flatten)]
    session: SessionOptions,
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

pub(crate) const CODES: [(u8, &str); 3] = [
    (0, "the data was restored, or the dry run is complete"),
    (
        1,
        "the moment cannot be loaded, the directory is not empty, or a write failed",
    ),
    exit_codes::INVALID_ARGUMENTS,
];

impl Restore {
    pub(super) fn run(&self) -> Result<(), Failure> {
        match (&self.data_dir, &self.path, &self.servers) {
            (Some(dir), ..) => self.restore_directory(dir),
            (None, Some(path), Some(servers)) => self.restore_subtree(path, &Servers::parse(servers)?),
            _ => unreachable!("clap requires --data-dir, or --path and --server"),
        }
    }

    /// Loads the tree and announces its moment. Also returns the beginning of the JSON report.
    fn load(&self, reading: &Reading) -> Result<(Loaded, Json), Failure> {
        let loaded = reading.load(&self.moment)?;
        let mut warnings: Vec<String> = loaded.warnings.iter().map(ToString::to_string).collect();
        if let Some(doubt) = &loaded.doubt {
            if !self.inexact && !self.moment.tolerates(doubt) {
                return Err(failed(format_args!(
                    "{doubt}. Nothing was changed. Choose another moment or source, or accept this tree with --inexact"
                )));
            }
            note(format_args!("warning: {doubt}"));
            warnings.push(doubt.to_string());
        }
        if !self.json {
            printed(writeln!(io::stdout(), "Moment: {}", self.moment.describe(&loaded)))?;
        }
        let report = json!({
            "zxid": loaded.tree.last_zxid().to_string(),
            "time": loaded.time.or(loaded.last_written).map(rfc_3339),
            "dryRun": self.dry_run,
            "warnings": warnings,
        });
        Ok((loaded, report))
    }

    fn restore_directory(&self, dir: &Path) -> Result<(), Failure> {
        let target = NewDirectory::check(dir).map_err(failed)?;
        let reading = self.source.open()?;
        let (Loaded { mut tree, .. }, mut report) = self.load(&reading)?;
        let moment = tree.last_zxid();
        let newest = reading.source.newest_epoch().max(moment.epoch());
        let epoch = self
            .epoch
            .map(Epoch)
            .or_else(|| raised_epoch(newest))
            .filter(|epoch| *epoch > newest);
        let epoch = epoch.ok_or_else(|| {
            failed(format_args!(
                "the source has reached epoch {newest}: give a higher one with --epoch"
            ))
        })?;
        let Restored {
            zxid,
            sessions,
            ephemerals,
        } = Restored::prepare(&mut tree, epoch);
        if !self.dry_run {
            let bar = ProgressBar::new_spinner();
            let written = target.write(&mut tree, &|bytes| {
                bar.inc(bytes);
                bar.set_message(format!("writing: {}", size(bar.position())));
            });
            bar.finish_and_clear();
            written.map_err(failed)?;
        }
        let (nodes, dir) = (tree.node_count(), dir.to_string_lossy());
        if self.json {
            report["dataDir"] = json!(dir);
            report["nodes"] = json!(nodes);
            report["endedSessions"] = json!(sessions);
            report["removedEphemerals"] = json!(ephemerals);
            report["epoch"] = json!(epoch.0);
            report["newZxid"] = json!(zxid.to_string());
            return printed(writeln!(io::stdout(), "{report}"));
        }
        printed(writeln!(
            io::stdout(),
            "{} {nodes} nodes into {}. Sessions ended: {sessions}. Ephemeral nodes removed: {ephemerals}.\n\
             Servers start in epoch {epoch}. If clients have worked with an earlier restore in this epoch, restore with a higher --epoch.\n\
             Restore the other members with --zxid {moment} --epoch {epoch}. A dataLogDir must be empty.",
            if self.dry_run { "Would restore" } else { "Restored" },
            one_line(&dir),
        ))
    }

    fn restore_subtree(&self, path: &str, servers: &Servers) -> Result<(), Failure> {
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
        let existing = if self.overwrite {
            Existing::Overwrite
        } else {
            Existing::Keep
        };
        let bar = progress("comparing", Some(subtree.nodes.len() as u64));
        let mut plan = Plan::new(client, subtree, existing, &|more| bar.inc(more)).map_err(failed)?;
        drop(bar);
        if self.counters == Some(Counters::Leave) {
            plan.leave_counters();
        }
        if !self.dry_run {
            let steps: u64 = plan.counters().map(|(_, steps)| u64::from(steps)).sum();
            if self.counters.is_none() && steps > COUNTER_STEPS_MAX {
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
