//! `zebu restore --config` and `--data-dir`: all data, for servers that are not running.

use std::io::{self, Write as _};
use std::path::Path;

use indicatif::ProgressBar;
use serde_json::{Value as Json, json};
use zebu_backup::past::{Aside, Doubt, NewDirectory, PastError, Restored, StoppedServer, raised_epoch};
use zebu_proto::{Epoch, Zxid};
use zebu_server::config::Config;
use zebu_tree::Tree;

use super::{Restore, printed};
use crate::common::exit_codes::Failure;
use crate::common::json::escaped;
use crate::common::options::unless_json;
use crate::common::size::size;
use crate::common::source::{Reading, failed};
use crate::common::text::one_line;

/// A tree that is ready to be written.
struct Prepared {
    tree: Tree,
    /// The zxid in the source.
    moment: Zxid,
    restored: Restored,
    /// Whether the same tree needs `--inexact` when it is named by its zxid.
    is_inexact: bool,
    report: Json,
}

impl Restore {
    pub(super) fn restore_directory(&self, dir: &Path) -> Result<(), Failure> {
        let target = NewDirectory::check(dir).map_err(failed)?;
        let mut prepared = self.prepare(&self.source.open()?, None)?;
        self.write(|progress| target.write(&mut prepared.tree, &prepared.restored, progress))?;
        let (moment, epoch) = (prepared.moment, prepared.restored.zxid.epoch());
        let advice = [
            format!(
                "Servers start in epoch {epoch}. If clients have worked with an earlier restore in this epoch, restore with a higher --epoch."
            ),
            format!("Restore the other members with --zxid {moment} --epoch {epoch}. A dataLogDir must be empty."),
        ];
        self.report(prepared, dir, &advice)
    }

    pub(super) fn restore_server(&self, file: &Path) -> Result<(), Failure> {
        let loaded = Config::load(Some(file), &self.defines.properties());
        let (config, _) = loaded.map_err(|error| Failure::of_arguments(error.to_string()))?;
        let (dir, is_member) = (config.data_dir.clone(), config.is_distributed());
        let server = StoppedServer::check(config).map_err(failed)?;
        let is_own = server.has_data_in(Path::new(&self.source.from));
        let reading = match is_own && self.source.from_log_dir.is_none() {
            true => Reading::of(server.source().map_err(failed)?)?,
            false => self.source.open()?,
        };
        let mut prepared = self.prepare(&reading, Some(&server))?;
        let epoch = prepared.restored.zxid.epoch();
        let aside = server.aside(epoch);
        let command = self.command_for_others(&prepared, file, Some(&aside).filter(|_| is_own));
        self.write(|progress| server.write(&mut prepared.tree, &prepared.restored, &aside, progress))?;

        let kept = Vec::from_iter(
            [&aside.data, &aside.logs]
                .into_iter()
                .flatten()
                .map(|dir| dir.to_string_lossy()),
        );
        prepared.report["setAside"] = json!(kept);
        prepared.report["otherMembers"] = json!(is_member.then_some(&command));
        let verb = if self.dry_run { "would be" } else { "is" };
        let mut advice =
            Vec::from_iter((!kept.is_empty()).then(|| format!("The old data {verb} kept in {}.", kept.join(" and "))));
        advice.push(format!("Servers start in epoch {epoch}."));
        if is_member {
            let is_local = Path::new(&self.source.from).exists();
            let copy = if is_local {
                " copy the source there if it lacks it, and"
            } else {
                ""
            };
            advice.push(format!(
                "Before you start any member, stop each of the others,{copy} run there:"
            ));
            advice.push(format!("  {command}"));
        }
        self.report(prepared, &dir, &advice)
    }

    fn prepare(&self, reading: &Reading, server: Option<&StoppedServer>) -> Result<Prepared, Failure> {
        let (loaded, report) = self.load(reading)?;
        let (mut tree, doubt) = (loaded.tree, loaded.doubt);
        let moment = tree.last_zxid();
        let epoch = self.choose_epoch(reading.source.newest_epoch().max(moment.epoch()), server)?;
        Ok(Prepared {
            restored: Restored::prepare(&mut tree, epoch, reading.source.ensemble()),
            tree,
            moment,
            is_inexact: doubt.as_ref().is_some_and(Doubt::concerns_tree),
            report,
        })
    }

    /// Returns an epoch above `newest`, which is that of the source, and above all that the server has seen.
    fn choose_epoch(&self, newest: Epoch, server: Option<&StoppedServer>) -> Result<Epoch, Failure> {
        let named = self.epoch.map(Epoch);
        // The command may be repeated on a member that has not been started since.
        let server = server.filter(|server| !named.is_some_and(|epoch| server.is_unused_restore(epoch)));
        let seen = server.map_or(Epoch(0), StoppedServer::newest_epoch);
        // Such a folder may also be the copy of the source that the first member has made, so it refuses no named epoch.
        let restored = server.map_or(Epoch(0), StoppedServer::newest_restore);
        match named.or_else(|| raised_epoch(newest.max(seen).max(restored))) {
            Some(epoch) if epoch > newest.max(seen) => Ok(epoch),
            _ if seen > newest => Err(failed(format_args!(
                "this server has reached epoch {seen}. Nothing was changed. Restore all members with a higher --epoch"
            ))),
            _ => Err(failed(format_args!(
                "the source has reached epoch {newest}: give a higher one with --epoch"
            ))),
        }
    }

    /// `moved` is where the source goes, if it is the server's own data.
    fn command_for_others(&self, prepared: &Prepared, file: &Path, moved: Option<&Aside>) -> String {
        let moved = moved.filter(|_| !self.dry_run).cloned().unwrap_or_default();
        // The command is run in another working directory. A bucket is no path here, and keeps its name.
        let whole = |path: &Path| {
            std::path::absolute(path)
                .ok()
                .filter(|whole| whole.exists())
                .unwrap_or_else(|| path.into())
        };
        let from = moved.data.unwrap_or_else(|| whole(Path::new(&self.source.from)));
        let mut words = Vec::from(["zebu", "restore"].map(String::from));
        let mut add =
            |option: &str, value: &dyn std::fmt::Display| words.extend([option.to_owned(), value.to_string()]);
        add("--from", &from.display());
        if let Some(logs) = moved.logs.or_else(|| self.source.from_log_dir.as_deref().map(whole)) {
            add("--from-log-dir", &logs.display());
        }
        add("--zxid", &prepared.moment);
        add("--epoch", &prepared.restored.zxid.epoch());
        add("--config", &file.display());
        self.defines.define.iter().for_each(|define| add("-D", define));
        let uses_instance_role = self.source.store.options().uses_instance_role;
        words.extend(uses_instance_role.then(|| "--s3-instance-role".to_owned()));
        words.extend(prepared.is_inexact.then(|| "--inexact".to_owned()));
        shlex::try_join(words.iter().map(String::as_str)).expect("no argument or path contains a zero byte")
    }

    fn write(&self, write: impl FnOnce(&dyn Fn(u64)) -> Result<(), PastError>) -> Result<(), Failure> {
        if self.dry_run {
            return Ok(());
        }
        let bar = unless_json(ProgressBar::new_spinner());
        let written = write(&|bytes| {
            bar.inc(bytes);
            bar.set_message(format!("writing: {}", size(bar.position())));
        });
        bar.finish_and_clear();
        written.map_err(failed)
    }

    fn report(&self, prepared: Prepared, dir: &Path, advice: &[String]) -> Result<(), Failure> {
        let (mut report, restored) = (prepared.report, prepared.restored);
        let (nodes, dir) = (prepared.tree.node_count(), dir.to_string_lossy());
        if self.json {
            report["dataDir"] = json!(dir);
            report["nodes"] = json!(nodes);
            report["endedSessions"] = json!(restored.sessions);
            report["removedEphemerals"] = json!(restored.ephemerals);
            report["epoch"] = json!(restored.zxid.epoch().0);
            report["newZxid"] = json!(restored.zxid.to_string());
            return printed(writeln!(io::stdout(), "{}", escaped(report)));
        }
        let summary = format!(
            "{} {nodes} nodes into {dir}. Sessions ended: {}. Ephemeral nodes removed: {}.",
            if self.dry_run { "Would restore" } else { "Restored" },
            restored.sessions,
            restored.ephemerals,
        );
        let mut lines = [&summary].into_iter().chain(advice);
        printed(lines.try_for_each(|line| writeln!(io::stdout(), "{}", one_line(line))))
    }
}
