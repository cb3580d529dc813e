//! `zebu restore`: all data into the directories of a server, or one subtree onto running servers.

mod everything;
mod subtree;

use std::io::{self, Write};
use std::path::PathBuf;

use clap::{ArgGroup, Args};
use serde_json::{Value as Json, json};
use zebu_backup::past::{Loaded, NewDirectory};

use self::subtree::SubtreeOptions;
use super::printed;
use crate::common::exit_codes::{self, Failure};
use crate::common::options::{Defines, SessionOptions};
use crate::common::path::Chroot;
use crate::common::servers::{ServerOption, unreachable};
use crate::common::source::{MomentOptions, Reading, SourceOptions, failed, note, path_argument, rfc_3339};

/// Restore earlier data: either one subtree while the servers run, or all data while they are stopped.
///
/// With --path, the command restores one subtree while clients keep working. It recreates the znodes that are missing
/// from the subtree, with their earlier data and ACLs. The command deletes nothing, and does not restore or change
/// ephemeral znodes.
///
/// With --config, the command replaces all data of one zebu or Java server, and moves the old data aside. Stop all
/// members first. The output includes the command to run on the other members.
///
/// With --data-dir, the command writes all data into a new directory instead.
///
/// A restore with --config or --data-dir ends all old sessions, so running clients have to open new ones. The restore
/// also raises the epoch, because a server refuses any client that has seen a higher zxid than the server's own.
#[derive(Args)]
#[command(mut_arg("servers", |arg| arg.help("The servers for --path [default: the variable ZEBU_SERVER]")))]
#[command(group(ArgGroup::new("target").required(true).args(["config", "data_dir", "path"])))]
#[command(after_help = exit_codes::help("Examples:
  zebu restore --from /var/lib/zookeeper --time '10m ago' --path /app -s zk1:2181 --dry-run
  zebu restore --from s3://backups/zk --zxid 0x1000000a3 --path /app -s zk1:2181 --overwrite
  zebu restore --from /backup --time '2026-01-31 14:05' --config /etc/zookeeper/conf/zoo.cfg
  zebu restore --from /backup --data-dir /srv/drill

Use `zebu history` to find the point in time, and `zebu shell --from` to look at the tree as it was then.", &CODES))]
pub(crate) struct Restore {
    #[command(flatten)]
    source: SourceOptions,
    #[command(flatten)]
    moment: MomentOptions,
    /// Replace all data of a stopped server. FILE is that server's zoo.cfg. The server's old data is moved aside.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["servers", "SubtreeOptions"])]
    config: Option<PathBuf>,
    #[command(flatten)]
    defines: Defines,
    /// Restore everything into this directory. If the directory already exists, it may contain only the file myid.
    #[arg(long, value_name = "DIR", conflicts_with = "servers")]
    data_dir: Option<PathBuf>,
    /// The epoch with which the restored data starts. You may need this option if you restore a second time. Servers
    /// refuse clients that have seen a higher zxid, so give an epoch that is higher than any epoch used since the first
    /// restore.
    #[arg(long, value_name = "N", conflicts_with = "path", value_parser = clap::value_parser!(u32).range(1..=i64::from(NewDirectory::EPOCH_MAX.0)))]
    epoch: Option<u32>,
    /// Restore this znode and everything below it on running servers. If --server ends with a chroot, the path is
    /// relative to that chroot, both on the servers and in the earlier data.
    #[arg(long, value_parser = path_argument())]
    path: Option<String>,
    #[command(flatten)]
    server: ServerOption,
    #[command(flatten)]
    subtree: SubtreeOptions,
    /// Show what would be done, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Restore even if the result may differ from the data as it was at the requested time, for example because a log
    /// file is missing from the source. If the source is damaged, restore the last undamaged state.
    #[arg(long)]
    inexact: bool,
    /// Print one JSON document instead of text.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    session: SessionOptions,
}

pub(crate) const CODES: [(u8, &str); 3] = [
    (0, "the data was restored, or the dry run is complete"),
    (
        1,
        "the source cannot be loaded, the server to restore is still running, --data-dir is not empty, a write \
         failed, or a znode below --path differs and neither --overwrite nor --keep is given",
    ),
    exit_codes::INVALID_ARGUMENTS,
];

impl Restore {
    pub(super) fn run(&self) -> Result<(), Failure> {
        match (
            &self.config,
            &self.data_dir,
            &self.path,
            self.server.named(&self.session.protection),
        ) {
            (Some(config), ..) => self.restore_server(config),
            _ if !self.defines.define.is_empty() => Err(Failure::of_arguments("-D needs --config".to_owned())),
            (None, Some(dir), ..) => self.restore_directory(dir),
            (None, None, Some(path), Some(servers)) => {
                let servers = servers.parse()?;
                // A dry run lists the chroot among the nodes that it would create.
                if !self.dry_run {
                    Chroot::new(servers.chroot.clone())
                        .look_for(&self.session.connector(&servers)?)
                        .map_err(|error| unreachable(&servers, &error))?;
                }
                self.restore_subtree(path, &servers)
            }
            _ => Err(Failure::of_arguments(
                "--path needs --server, or the variable ZEBU_SERVER".to_owned(),
            )),
        }
    }

    /// Loads the tree and announces its moment. Also returns the beginning of the JSON report.
    fn load(&self, reading: &Reading) -> Result<(Loaded, Json), Failure> {
        let (loaded, damage) = match self.inexact {
            true => reading.load_what_is_left(&self.moment)?,
            false => (reading.load(&self.moment)?, None),
        };
        let mut warnings: Vec<String> = loaded.warnings.iter().map(ToString::to_string).collect();
        if let Some(damage) = damage {
            note(format_args!("warning: {damage}"));
            warnings.push(damage);
        }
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
}
