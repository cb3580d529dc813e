//! Servers that switch between zebu and Java ZooKeeper when they restart.
//!
//! The simulated Java server runs zebu's protocol code, without zebu's additions: it holds no clients, records no moves
//! and exchanges no beats. It also differs in how it uses files:
//!
//! - It does not see zebu's own files (`zebu*`), which the simulator hides while it runs.
//! - It keeps its old log when it saves a tree from the leader (`Machine::install`).
//! - It keeps one record too many when it truncates to a zxid that is not in its log (`Machine::cut`).
//!
//! At every startup, the simulator checks that zebu and Java would load the same state from the disk (invariant I12).

use std::path::{Path, PathBuf};

use zebu_store::Disk as _;
use zebu_store::sim_disk::Tear;

use super::damage::Files;
use super::*;
use crate::java::{self, Refusal, Standing};
use crate::server::{Dump, fingerprint};

/// Marker file that names zebu's newest log file, so that a missing log can be detected at the next startup.
const EXPECTED_LOG: &str = "zebu.expected";

/// Server state that is specific to one implementation, zebu or Java ZooKeeper.
#[derive(Default)]
pub(super) struct Private {
    /// Whether the current process is a Java server. If no process is running, this refers to the last one.
    pub(super) is_java: bool,
    /// Whether any process of this server was a Java server.
    pub(super) has_run_java: bool,
    /// Whether the next startup must use the simulated Java server instead of zebu. Set by scripted scenarios.
    pub(super) must_be_java: bool,
    /// Whether the files on disk were last used by a Java server rather than by zebu.
    is_left_by_java: bool,
    /// Files that only zebu reads, with their contents. They are hidden while a Java server runs.
    aside: BTreeMap<PathBuf, Vec<u8>>,
    /// Log files with a torn write at the end, as `(path, original contents, trimmed contents)`.
    ///
    /// A real Java server ignores a torn write but leaves it on disk. To imitate this, the simulator trims these files
    /// before it starts a Java server, and restores them afterwards.
    torn: Vec<(PathBuf, Vec<u8>, Vec<u8>)>,
    /// Whether a scenario has given the server the files of another history.
    pub(super) has_other_history: bool,
    /// The server's last proposal at the time when it found a Java leader that had not committed it yet.
    pub(super) has_waited_for: Option<Zxid>,
    /// Whether the server stays out of its own ensemble because of Java.
    pub(super) needs_operator: bool,
    /// Whether files were damaged, and no leader's tree has replaced them since. The server may not need them yet.
    pub(super) has_damage: bool,
    /// Whether a leader's tree has replaced the damaged files, and the rest of the repair is still to come.
    pub(super) is_half_repaired: bool,
    /// The files as they were at an earlier start.
    pub(super) older: Files,
    /// A tree that the server has received from the leader but has not finished saving. Used for
    /// [`Bug::InstallCompletedLate`].
    pub(super) interrupted: Option<Dump>,
    /// Path of the snapshot that [`Bug::SnapshotOfOneProgram`] hides from Java servers, as if only zebu recognized its
    /// file name. The simulator empties the file while a Java server runs, and restores it for zebu.
    pub(super) snapshot: Option<PathBuf>,
}

impl Private {
    /// Records that a tree from the leader has replaced the server's files.
    pub(super) fn installed(&mut self) {
        // The new tree supersedes any tree that zebu had only partly saved, so zebu discards the partial one. A Java
        // server does not know about the partial tree, and therefore leaves it in place.
        self.interrupted.take_if(|_| !self.is_java);
        self.is_half_repaired = self.has_damage;
    }

    /// Records that the server has begun to serve.
    pub(super) fn serves(&mut self) {
        self.has_damage &= !std::mem::take(&mut self.is_half_repaired);
    }
}

impl World {
    /// Chooses whether a server restarts as zebu or as simulated Java ZooKeeper, and prepares its files accordingly.
    ///
    /// Always returns the state that a Java server would load from the disk, so that the caller can compare it with the
    /// state that is actually loaded (see `check_meaning`).
    pub(super) fn choose_implementation(&mut self, index: usize) -> Result<Standing, Refusal> {
        let wants_java = self.plan.is_mixed && self.random.once_in(3);
        let server = &mut self.servers[index];
        let (disk, private) = (&server.disk, &mut server.private);
        let hidden = private.snapshot.clone().map(|path| (take(disk, &path), path));
        let found = java::start(disk);
        let wants_java = std::mem::take(&mut private.must_be_java) || wants_java;
        let was_java = private.is_java;
        // Java votes with whatever it finds after a lost disk, so no guarantee covers that.
        let may_be_java = server.was_trusted && !private.has_damage && (server.is_refilled || !self.plan.autocreates);
        private.is_java = wants_java && found.is_ok() && may_be_java;
        private.has_run_java |= private.is_java;
        let known = private_files(disk);
        let known = known
            .into_iter()
            .map(|path| (path.clone(), take(disk, &path)))
            .collect();
        match (&found, private.is_java) {
            (Ok(standing), true) => {
                if !was_java {
                    private.aside = known;
                }
                private.is_left_by_java = true;
                let logs = java::files(disk, "log").into_iter();
                private.torn.extend(logs.filter_map(|(_, path)| cut_log(disk, path)));
                // While a Java server runs, let power failures cut off the end of the log but not leave holes in it.
                // Java does not record how much of its log was synced, so recovery could not distinguish a hole in
                // unsynced data from corruption.
                disk.set_tear(Tear::Prefix);
                let epoch = standing.current.to_string().into_bytes();
                disk.damage(&Path::new(java::DIR).join("currentEpoch"), |bytes| *bytes = epoch);
                self.report.java_starts += 1;
            }
            _ => {
                for (path, torn, cut) in private.torn.drain(..) {
                    if disk.contents(&path) == Some(cut) {
                        disk.damage(&path, |bytes| *bytes = torn);
                    }
                }
                let own = if was_java {
                    let mut aside = std::mem::take(&mut private.aside);
                    drop_old_note(disk, &mut aside);
                    aside
                } else {
                    known
                };
                let snapshot = hidden.map(|(contents, path)| (path, contents));
                for (path, contents) in own.into_iter().chain(snapshot) {
                    disk.damage(&path, |bytes| *bytes = contents);
                }
            }
        }
        let disk = &self.servers[index].disk;
        self.trace(index, || format!("finds {}", listing(disk)));
        found
    }

    /// Checks that zebu has loaded the same state that a Java server would (invariant I12).
    ///
    /// The check also fails if a Java server could not start from these files. The exceptions are damaged files, a log
    /// that was torn by a power failure, and inconsistent files left behind by an earlier Java server.
    pub(super) fn check_meaning(&mut self, index: usize, found: &Result<Standing, Refusal>) -> Outcome<()> {
        let server = &mut self.servers[index];
        let is_left_by_java = std::mem::replace(&mut server.private.is_left_by_java, server.private.is_java);
        let Some(process) = &server.process else {
            return Ok(());
        };
        if !server.private.is_java {
            // While zebu runs, let power failures lose any unsynced sector, not just the end of a file. Records that a
            // Java server wrote earlier are not at risk, because zebu synced the log during recovery.
            server.disk.set_tear(Tear::Sectors);
        }
        let own = Standing {
            last: process.tree().last_zxid(),
            state: fingerprint(process.tree()),
            current: process.machine.current,
        };
        match found {
            Ok(found) if *found == own => self.report.starts_for_both += 1,
            Err(Refusal::Torn(_)) => {}
            _ if server.private.has_damage => {}
            Err(Refusal::Contradiction(_)) if is_left_by_java => {}
            found => {
                let sid = server.sid;
                let what = format!("server {sid} starts with {own:x?}, and a Java server there with {found:x?} (I12)");
                return Err(self.violation(what));
            }
        }
        Ok(())
    }

    /// Called just before a server saves a tree from the leader. Records the tree or the path of its snapshot file, for
    /// the injected faults that need them later.
    pub(super) fn note_installation(&mut self, index: usize, dump: Dump) {
        let bug = self.plan.bug;
        let server = &mut self.servers[index];
        match bug {
            Some(Bug::InstallCompletedLate) if !server.private.is_java => {
                server.private.interrupted = Some(dump);
            }
            Some(Bug::SnapshotOfOneProgram) if !server.private.is_java => {
                let path = Path::new(java::DIR).join(format!("snapshot.{:x}", dump.zxid.0));
                server.private.snapshot = Some(path);
            }
            _ => {}
        }
    }

    /// Deletes a server's newest log file, as an operator might do by mistake, and crashes the server. Does nothing
    /// unless the other servers would be able to restore the lost data.
    pub(super) fn lose_log(&mut self, index: usize) {
        let server = &self.servers[index];
        let Some((first, path)) = java::files(&server.disk, "log").pop() else {
            return;
        };
        let note = Path::new(java::DIR).join(EXPECTED_LOG);
        let noted = String::from_utf8(server.disk.contents(&note).unwrap_or_default()).unwrap_or_default();
        // The server needs its newest log file at startup only if every snapshot predates that file.
        let is_needed = java::files(&server.disk, "snapshot").pop() < Some((first, PathBuf::new()));
        // Delete the log file only if `zebu.expected` names it, because otherwise the server could not detect the
        // loss at startup. That marker may be out of date if Java wrote the log file, or if zebu crashed before
        // updating the marker.
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let is_noted = is_current(&server.disk, &noted, &name);
        if !is_noted || !is_needed || server.private.is_java || !self.may_be_wiped(index) {
            return;
        }
        self.trace(index, || format!("{} is deleted", path.display()));
        self.down(index, false);
        let server = &mut self.servers[index];
        // By the time an operator acts, the file system has made the marker's name durable.
        let removed = server
            .disk
            .sync_dir(Path::new(java::DIR))
            .and_then(|()| server.disk.remove(&path))
            .and_then(|()| server.disk.sync_dir(Path::new(java::DIR)));
        if removed.is_err() {
            // The power failed during the deletion.
            server.disk.restart();
        }
        self.note_damage(index);
        let delay = self.random.between(10, 3000);
        self.at(delay, Event::Start(index));
    }
}

/// Trims a partial write from the end of a log file, because a Java server would ignore those bytes. Returns the path,
/// the original contents and the trimmed contents. Returns `None` if there was nothing to trim.
fn cut_log(disk: &SimDisk, path: PathBuf) -> Option<(PathBuf, Vec<u8>, Vec<u8>)> {
    let torn = disk.contents(&path)?;
    let cut = torn[..java::end_of_log(&torn)].to_vec();
    if cut == torn {
        return None;
    }
    disk.damage(&path, |bytes| bytes.clone_from(&cut));
    Some((path, torn, cut))
}

/// Discards the `zebu.expected` marker if the log file that it names is gone, so that zebu does not report a lost
/// log.
///
/// Only the simulation needs this. The simulated Java server runs zebu's storage code, which deletes log files that
/// have no complete record. A real Java server would keep or recreate the file.
fn drop_old_note(disk: &SimDisk, aside: &mut BTreeMap<PathBuf, Vec<u8>>) {
    let dir = Path::new(java::DIR);
    let note = dir.join(EXPECTED_LOG);
    let text = aside.get(&note).cloned().unwrap_or_default();
    let text = String::from_utf8(text).unwrap_or_default();
    let name = text.lines().next().unwrap_or_default();
    if disk.contents(&dir.join(name)).is_none() && is_current(disk, &text, name) {
        aside.remove(&note);
    }
}

/// Returns whether `note`, the contents of `zebu.expected`, is up to date and names the log file `name`.
fn is_current(disk: &SimDisk, note: &str, name: &str) -> bool {
    let accepted = disk.contents(&Path::new(java::DIR).join("acceptedEpoch"));
    let accepted = String::from_utf8(accepted.unwrap_or_default()).unwrap_or_default();
    note.starts_with(&format!("{name}\nacceptedEpoch={accepted}\n"))
}

/// Lists a server's files for the trace. Shows the contents of text files under 64 bytes, and the size of all other
/// files.
fn listing(disk: &SimDisk) -> String {
    let dir = Path::new(java::DIR);
    let mut text = String::new();
    for entry in disk.entries(dir).unwrap_or_default() {
        let contents = disk.contents(&dir.join(&entry.name)).unwrap_or_default();
        let what = match std::str::from_utf8(&contents) {
            Ok(short) if contents.len() < 64 => format!("{short:?}"),
            _ => format!("{} bytes", contents.len()),
        };
        text += &format!("{}: {what}, ", entry.name);
    }
    text
}

/// Returns the paths of a server's files that Java servers neither read nor change.
fn private_files(disk: &SimDisk) -> Vec<PathBuf> {
    let dir = Path::new(java::DIR);
    let entries = disk.entries(dir).unwrap_or_default();
    // Keep `zebu.refilling` visible to the simulated Java server. That server runs zebu's protocol code, which needs
    // this marker file while it fetches lost data from the leader.
    let is_private = |name: &str| name.starts_with("zebu") && name != "zebu.refilling";
    let private = entries.into_iter().filter(|entry| is_private(&entry.name));
    private.map(|entry| dir.join(entry.name)).collect()
}

/// Empties a file so that servers ignore it. Returns its previous contents.
fn take(disk: &SimDisk, path: &Path) -> Vec<u8> {
    let mut contents = Vec::new();
    disk.damage(path, |bytes| contents = std::mem::take(bytes));
    contents
}
