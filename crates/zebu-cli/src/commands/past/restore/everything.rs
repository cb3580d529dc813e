//! `zebu restore --config` and `--data-dir`: all data, for servers that are not running.

use std::io::{self, Write as _};
use std::path::Path;

use indicatif::ProgressBar;
use serde_json::{Value as Json, json};
use zebu_backup::past::{Aside, Doubt, NewDirectory, OldData, PastError, Restored, StoppedServer, raised_epoch};
use zebu_proto::{Epoch, Zxid};
use zebu_server::config::{Config, Level, Notice, Place};
use zebu_tree::Tree;

use super::{Restore, printed};
use crate::common::exit_codes::Failure;
use crate::common::json::escaped;
use crate::common::options::unless_json;
use crate::common::size::size;
use crate::common::source::{Reading, failed, note};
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
        let (config, notices) = loaded.map_err(|error| Failure::of_arguments(error.to_string()))?;
        let mut warnings = relevant_warnings(&notices)?;
        warnings
            .iter()
            .for_each(|warning| note(format_args!("warning: {warning}")));
        let dir = std::path::absolute(&config.data_dir).map_err(failed)?;
        let is_member = config.is_distributed();
        let server = StoppedServer::check(config).map_err(failed)?;
        let is_own = server.has_data_in(Path::new(&self.source.from));
        if is_own {
            self.check_is_no_repetition(&server)?;
        }
        let reading = match is_own && self.source.from_log_dir.is_none() {
            true => Reading::of(server.source().map_err(failed)?)?,
            false => self.source.open()?,
        };
        let has_own_logs = self
            .source
            .from_log_dir
            .as_ref()
            .map_or(is_own, |logs| server.has_logs_in(logs));
        let old = (!is_own || !has_own_logs).then(|| OldData::read(&server, &reading.source));
        let mut prepared = self.prepare(&reading, Some(&server))?;
        if let Some(warning) = old.and_then(|old| old.warning(&prepared.tree)) {
            note(format_args!("warning: {warning}"));
            warnings.push(warning.to_string());
        }
        if let Some(listed) = prepared.report["warnings"].as_array_mut() {
            listed.extend(warnings.into_iter().map(Json::from));
        }
        let epoch = prepared.restored.zxid.epoch();
        let aside = server.aside(epoch);
        let moved = Aside {
            data: aside.data.clone().filter(|_| is_own && !self.dry_run),
            logs: aside.logs.clone().filter(|_| has_own_logs && !self.dry_run),
        };
        let command = self.command_for_others(&prepared, file, moved);
        // After a repetition or an interruption, the data that matters was moved by the run before.
        let is_again = server.unused_restore().is_some() || server.newest_snapshot().is_none();
        let earlier = server.earlier_data().data.filter(|_| is_again);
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
        let mut advice = vec![match kept.is_empty() {
            true => "There was no old data. If this server had some, check dataDir.".to_owned(),
            false => format!("The old data {verb} kept in {}.", kept.join(" and ")),
        }];
        advice.extend(earlier.map(|dir| format!("The data from before an earlier restore is in {}.", dir.display())));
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

    /// A restore of the result of a restore would raise the epoch again, and this member could not join the others.
    fn check_is_no_repetition(&self, server: &StoppedServer) -> Result<(), Failure> {
        let earlier = server.earlier_data();
        let (state, epoch) = match server.unused_restore() {
            Some(epoch) if self.epoch.is_none_or(|named| named <= epoch.0) => ("is already restored", epoch),
            None if server.newest_snapshot().is_none() && earlier.data.is_some() => {
                ("has no data after an interrupted restore", server.newest_restore())
            }
            _ => return Ok(()),
        };
        let logs = earlier.logs.map(|logs| format!(" --from-log-dir {}", logs.display()));
        let source = earlier.data.map_or_else(
            || "the first source".to_owned(),
            |data| format!("its old data: --from {}{}", data.display(), logs.unwrap_or_default()),
        );
        Err(failed(format_args!(
            "this server {state} into epoch {epoch}. Nothing was changed. To restore it again, or to see the command for the other members, give {source} --epoch {epoch}"
        )))
    }

    fn prepare(&self, reading: &Reading, server: Option<&StoppedServer>) -> Result<Prepared, Failure> {
        let (loaded, report) = self.load(reading)?;
        let (mut tree, doubt) = (loaded.tree, loaded.doubt);
        let moment = tree.last_zxid();
        let newest = reading.source.newest_epoch().max(moment.epoch());
        // Other members may have the same restore already, so a repetition keeps its epoch.
        let repeated = server.and_then(|server| server.unused_restore_of(&tree));
        let named = self.epoch.map(Epoch).or(repeated.filter(|epoch| *epoch > newest));
        let epoch = Self::choose_epoch(named, newest, server)?;
        Ok(Prepared {
            restored: Restored::prepare(&mut tree, epoch, reading.source.ensemble()),
            tree,
            moment,
            is_inexact: doubt.as_ref().is_some_and(Doubt::concerns_tree),
            report,
        })
    }

    /// Returns an epoch above `newest`, which is that of the source, and above all that the server has seen.
    fn choose_epoch(named: Option<Epoch>, newest: Epoch, server: Option<&StoppedServer>) -> Result<Epoch, Failure> {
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
    fn command_for_others(&self, prepared: &Prepared, file: &Path, moved: Aside) -> String {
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

/// Returns the warnings about `-D`, and about the settings by which the server's data is found and seen to be in use.
/// Fails if the user has named another directory than the one that would be replaced.
fn relevant_warnings(notices: &[Notice]) -> Result<Vec<String>, Failure> {
    let mut relevant = Vec::new();
    for notice in notices.iter().filter(|notice| notice.level() == Level::Warning) {
        // The text also has the key that a misspelt one resembles.
        let text = notice.kind.to_string().to_lowercase();
        let is_about_directory = text.contains("datadir") || text.contains("datalogdir");
        if is_about_directory && matches!(notice.place, Place::Argument | Place::Variable(_)) {
            return Err(Failure::of_arguments(format!(
                "{notice}. Nothing was changed. To restore into another directory, use --data-dir, or a copy of the configuration with its own dataDir and dataLogDir"
            )));
        }
        if is_about_directory || text.contains("clientport") || notice.place == Place::Argument {
            relevant.push(notice.to_string());
        }
    }
    Ok(relevant)
}
