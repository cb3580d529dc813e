//! `zebu restore`: all data into a new directory, or one subtree onto running servers.

mod subtree;

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};
use indicatif::ProgressBar;
use serde_json::{Value as Json, json};
use zebu_backup::past::{Loaded, NewDirectory, Restored, raised_epoch};
use zebu_client::Servers;
use zebu_proto::Epoch;

use self::subtree::SubtreeOptions;
use super::printed;
use crate::common::exit_codes::{self, Failure};
use crate::common::options::SessionOptions;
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
    #[command(flatten)]
    subtree: SubtreeOptions,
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
}
