//! `zebu history`: who changed a node, when, and to what.

mod entries;
mod undo;

use std::io::{self, BufWriter, IsTerminal, Write};
use std::ops::ControlFlow;

use clap::Args;
use serde_json::{Value as Json, json};
use zebu_backup::past::{Change, ChangeKind, Listed, Query, Warning};
use zebu_client::Servers;
use zebu_client::subtree::relative;
use zebu_proto::{WallMillis, Zxid};

use self::entries::{Entries, Form};
use self::undo::{Deletions, Undo};
use super::printed;
use crate::common::date;
use crate::common::exit_codes::{self, Failure};
use crate::common::json::escaped;
use crate::common::path::Chroot;
use crate::common::protection::ProtectionOptions;
use crate::common::servers::ServerOption;
use crate::common::source::{SourceOptions, failed, local, note, parse_path, path_argument, rfc_3339};
use crate::common::text::quoted;

/// A history can have millions of lines, so they are written in large pieces.
const OUTPUT_BYTES: usize = 64 << 10;

/// List the changes of a znode and of everything below it.
///
/// The changes are listed oldest first. Each line has the time, the zxid, the session, the action, the path and the new
/// value. The list goes back to the oldest transaction log in the source that you give with --from.
#[derive(Args)]
#[command(after_help = exit_codes::help("Examples:
  zebu history --from /var/lib/zookeeper /app/config
  zebu history --from s3://backups/zk --since '2h ago' /app
  zebu history --from /backup --json /app | jq '.changes[] | select(.action == \"delete\")'", &CODES))]
pub(crate) struct History {
    #[command(flatten)]
    source: SourceOptions,
    /// The path of the znode. If the variable ZEBU_SERVER ends with a chroot, the path is relative to that chroot.
    #[arg(value_parser = path_argument())]
    path: String,
    /// List only the changes of the znode itself, and not of its descendants.
    #[arg(long)]
    node_only: bool,
    /// Leave out changes before this time. Give a local time such as '2026-01-31 14:05', a time in RFC 3339 format, or
    /// an age such as '10m ago'.
    #[arg(long, value_name = "T", value_parser = date::parse)]
    since: Option<WallMillis>,
    /// Leave out changes after this time.
    #[arg(long, value_name = "T", value_parser = date::parse)]
    until: Option<WallMillis>,
    /// Do not shorten long values.
    #[arg(long)]
    full: bool,
    /// Print one JSON document, in which long values are not shortened.
    #[arg(long)]
    json: bool,
    /// The chroot of `ZEBU_SERVER` or `ZEBU_OPTIONS_FILE`, and the connect string if it has one.
    #[arg(skip)]
    chroot: Chroot,
    #[arg(skip)]
    servers: Option<String>,
    /// Why the path may not be the one that the user means.
    #[arg(skip)]
    doubt: Option<String>,
}

pub(crate) const CODES: [(u8, &str); 3] = [
    (0, "all changes were listed, or there were none"),
    (1, "some or all of the data that --from names cannot be read"),
    exit_codes::INVALID_ARGUMENTS,
];

impl History {
    /// Applies the chroot of the variables. A mistake in them is only a warning, because no server is needed.
    fn enter_chroot(&mut self) -> Result<(), Failure> {
        let servers = ProtectionOptions::of_variable().and_then(|options| {
            let named = ServerOption::default().or_local(&options);
            Servers::parse(&named.text).map_err(|error| format!("ZEBU_SERVER or the options file: {error}"))
        });
        match servers {
            Err(error) => self.doubt = Some(format!("no chroot applies: {error}")),
            Ok(servers) if servers.chroot.is_empty() => {}
            Ok(servers) => {
                note(format_args!("Paths are relative to the chroot {}.", servers.chroot));
                let full = parse_path(&format!("{}{}", servers.chroot, self.path)).map_err(failed)?;
                self.doubt = relative(&self.path, &servers.chroot).map(|_| {
                    format!("the path begins with the chroot, so it means {full}; leave the chroot out of the path, or unset ZEBU_SERVER and ZEBU_OPTIONS_FILE")
                });
                (self.path, self.servers, self.chroot) = (full, Some(servers.to_string()), Chroot::new(servers.chroot));
            }
        }
        self.doubt
            .iter()
            .for_each(|doubt| note(format_args!("warning: {doubt}")));
        Ok(())
    }

    pub(super) fn run(mut self) -> Result<(), Failure> {
        self.enter_chroot()?;
        let query = Query {
            path: self.path.clone(),
            has_descendants: !self.node_only,
            times: self.since.unwrap_or(WallMillis(i64::MIN))..=self.until.unwrap_or(WallMillis(i64::MAX)),
        };
        if query.times.is_empty() {
            return Err(Failure::of_arguments("--since is later than --until".into()));
        }
        let reading = self.source.open()?;
        let is_terminal = io::stdout().is_terminal();
        let mut out = BufWriter::with_capacity(OUTPUT_BYTES, io::stdout().lock());
        let mut entries = Entries::new(match (self.json, self.full) {
            (true, _) => Form::Json,
            (false, true) => Form::Full,
            (false, false) => Form::Short,
        });
        let mut seen = Seen::default();
        if self.json {
            printed(write!(out, "{{\"changes\":["))?;
        }
        let stopped = reading.source.history(&query, |listed| {
            let shares_screen =
                matches!(listed, Listed::Warning(_)) || is_terminal && matches!(listed, Listed::Change(_));
            let result = match shares_screen {
                true => reading.bar.suspend(|| {
                    self.print(listed, &mut seen, &mut entries, &mut out)
                        .and_then(|()| out.flush())
                }),
                false => self.print(listed, &mut seen, &mut entries, &mut out),
            };
            result.map_or_else(ControlFlow::Break, ControlFlow::Continue)
        });
        reading.bar.finish_and_clear();
        printed(
            stopped
                .break_value()
                .map_or_else(|| self.conclude(&seen, &mut out), Err),
        )?;
        match seen.warnings.is_empty() {
            true => Ok(()),
            false => Err(failed(
                "the list is incomplete, because a part of the source is missing or cannot be read",
            )),
        }
    }

    fn print(&self, listed: Listed<'_>, seen: &mut Seen, entries: &mut Entries, out: &mut dyn Write) -> io::Result<()> {
        match listed {
            Listed::Start(header) => seen.start = Some((header.zxid, header.time)),
            Listed::Warning(warning) => {
                if !self.json {
                    out.flush()?;
                    note(format_args!("warning: {warning}"));
                }
                seen.warnings.push(warning);
            }
            Listed::Change(change) => {
                let shown = Change {
                    path: self.chroot.strip(change.path),
                    ..change
                };
                if self.json {
                    out.write_all(if seen.changes == 0 { b"\n" } else { b",\n" })?;
                }
                entries.write(&shown, out)?;
                seen.changes += 1;
                seen.has_deletion |= matches!(change.kind, ChangeKind::Deleted) && change.path == self.path;
                self.track(&change, seen);
            }
            Listed::Earlier(change) => self.track(&change, seen),
            Listed::Stop(header) => seen.deletions.add_stop(header),
        }
        Ok(())
    }

    fn track(&self, change: &Change<'_>, seen: &mut Seen) {
        // The root is never deleted.
        if !self.node_only && self.path != "/" {
            seen.deletions.add(change, &self.path);
        }
    }

    fn conclude(&self, seen: &Seen, out: &mut dyn Write) -> io::Result<()> {
        let advice = if seen.has_deletion {
            seen.deletions.advice()
        } else {
            Vec::new()
        };
        // The log does not show whether earlier deletes were an attempt at the same deletion, or the work of a consumer.
        let moments = advice.first().zip(seen.deletions.before_last_run());
        let caution = moments.filter(|(best, last)| best.zxid < *last).map(|(best, last)| {
            format!(
                "zxid {} lies before earlier deletes that look like an attempt at the same deletion, so restoring it brings back those znodes too, and data of that time. If they were deleted on purpose, as by the consumer of a queue, use --zxid {last} instead",
                best.zxid
            )
        });
        let moments = advice.first().zip(seen.deletions.before_end_of_slow_run());
        let slow = moments.filter(|(best, end)| best.zxid < *end).map(|(best, end)| {
            format!(
                "the last deletion took several seconds, and zxid {} lies before all of its deletes. If the first ones were on purpose, as by the consumer of a queue, choose a later moment: --zxid {end} undoes only the last transaction",
                best.zxid
            )
        });
        let outdated = advice.first().and(seen.deletions.time_if_outdated()).map(|time| {
            format!(
                "the znode itself was last deleted at {}. Undoing that brings back the znodes of that time, and none that were deleted later. For those, restore the zxid before their delete",
                local(time)
            )
        });
        let cautions = caution.into_iter().chain(slow).chain(outdated);
        if self.json {
            let start = json!(
                seen.start
                    .map(|(zxid, time)| json!({ "zxid": zxid.to_string(), "time": rfc_3339(time) }))
            );
            let warnings = escaped(Json::from_iter(
                seen.warnings
                    .iter()
                    .map(ToString::to_string)
                    .chain(self.doubt.clone())
                    .chain(cautions),
            ));
            let undo = json!(advice.first().map(|undo| undo.zxid.to_string()));
            let entry = |undo: &Undo| json!({ "zxid": undo.zxid.to_string(), "nodes": undo.nodes });
            let further: Json = advice.iter().skip(1).map(entry).collect();
            writeln!(
                out,
                "\n],\"searchedFrom\":{start},\"beforeDeletion\":{undo},\"alsoDeleted\":{further},\"warnings\":{warnings}}}"
            )?;
            return out.flush();
        }
        out.flush()?;
        match seen.start {
            Some((zxid, time)) => note(format_args!(
                "Changes: {}. The log was searched from {} (zxid {zxid}).",
                seen.changes,
                local(time)
            )),
            None => {
                note("The source has no transactions to search. `zebu shell --from` shows the znodes in a snapshot.")
            }
        }
        for caution in cautions {
            note(format_args!("warning: {caution}"));
        }
        for (index, Undo { zxid, nodes }) in advice.into_iter().enumerate() {
            let logs = self
                .source
                .from_log_dir
                .as_ref()
                .map(|dir| format!(" --from-log-dir {}", quoted(&dir.to_string_lossy())));
            let (from, logs, path) = (
                quoted(&self.source.from),
                logs.unwrap_or_default(),
                quoted(self.chroot.strip(&self.path)),
            );
            let servers = quoted(self.servers.as_deref().unwrap_or("SERVER"));
            let role = match self.source.store.options().uses_instance_role {
                true => " --s3-instance-role",
                false => "",
            };
            let purpose = match index {
                0 if seen.deletions.time_if_outdated().is_some() => "To undo that earlier deletion".to_owned(),
                0 => "To undo the last deletion".to_owned(),
                _ => format!(
                    "Then, for deleted znodes that were missing or older at that moment ({nodes}), unless they were deleted on purpose"
                ),
            };
            // The znodes that an earlier step has restored may differ from those of this moment.
            let keep = if index == 0 { "" } else { " --keep" };
            note(format_args!(
                "{purpose}: zebu restore --from {from}{logs}{role}{keep} --zxid {zxid} --path {path} -s {servers}"
            ));
        }
        Ok(())
    }
}

/// What the list has had so far.
#[derive(Default)]
struct Seen {
    start: Option<(Zxid, WallMillis)>,
    changes: u64,
    warnings: Vec<Warning>,
    /// Whether a client's delete of the node itself was listed.
    has_deletion: bool,
    deletions: Deletions,
}
