//! Servers that switch between zebu and Java ZooKeeper when they restart.
//!
//! The simulated Java server runs zebu's protocol code, and differs only in how it uses files. Java ignores files whose
//! names begin with `zebu`, so the simulator hides them while the Java server runs. Java keeps its old log when it
//! saves a tree from the leader (`Machine::install`). When Java truncates its log to a zxid that the log lacks, it
//! keeps one record too many (`Machine::cut`).
//!
//! At every start, the simulator checks invariant I12: a Java server would load the same state without zebu's own
//! files.

use std::path::{Path, PathBuf};

use zebu_store::Disk as _;
use zebu_store::sim_disk::Tear;

use super::*;
use crate::java::{self, Refusal, Standing};
use crate::server::{Dump, fingerprint};

/// Marker file that names zebu's newest log file, so that a missing log can be detected at the next startup.
const EXPECTED_LOG: &str = "zebu.expected-log";

/// Server state that is specific to one implementation, zebu or Java ZooKeeper.
#[derive(Default)]
pub(super) struct Private {
    /// Whether the current process is a Java server. If no process is running, this refers to the last one.
    pub(super) is_java: bool,
    /// Whether the next startup must use the simulated Java server instead of zebu. Set by scripted scenarios.
    pub(super) must_be_java: bool,
    /// Whether the last process was a Java server, and zebu has not been started since.
    is_left_by_java: bool,
    /// Files that only zebu reads, with their contents. They are hidden while a Java server runs.
    aside: BTreeMap<PathBuf, Vec<u8>>,
    /// Log files that a power failure left partly written. Real Java ZooKeeper ignores the incomplete end of such a
    /// file and leaves it unchanged. To imitate this, the simulator trims the file while the Java server runs, and
    /// restores it afterwards. Each entry holds the path, the original contents and the trimmed contents.
    torn: Vec<(PathBuf, Vec<u8>, Vec<u8>)>,
    /// Whether an operator has deleted the newest log file by mistake.
    pub(super) has_lost_log: bool,
    /// A tree that the server has received from the leader but has not finished saving. Used for
    /// [`Bug::InstallCompletedLate`].
    pub(super) interrupted: Option<Dump>,
    /// Path of the snapshot affected by [`Bug::SnapshotOfOneProgram`]. That injected bug imitates a snapshot whose file
    /// name only zebu recognizes. The simulator empties this file while a Java server runs, and restores it for zebu.
    pub(super) snapshot: Option<PathBuf>,
}

impl Private {
    /// Records that a tree from the leader has replaced the server's files.
    pub(super) fn installed(&mut self) {
        // When running as zebu, discard any half-saved tree, because the new tree supersedes it. When running as Java,
        // keep the half-saved tree, because a Java server would not know that it exists.
        self.interrupted.take_if(|_| !self.is_java);
    }
}

impl World {
    /// Chooses whether a server restarts as zebu or as simulated Java ZooKeeper, and prepares its files accordingly. In
    /// either case, returns the state that Java would load from the disk. `check_meaning` later compares it with what
    /// the server actually loaded.
    pub(super) fn choose_implementation(&mut self, index: usize) -> Result<Standing, Refusal> {
        let wants_java = self.plan.is_mixed && self.random.once_in(3);
        let server = &mut self.servers[index];
        let (disk, private) = (&server.disk, &mut server.private);
        let hidden = private.snapshot.clone().map(|path| (take(disk, &path), path));
        let found = java::start(disk);
        let wants_java = std::mem::take(&mut private.must_be_java) || wants_java;
        let was_java = private.is_java;
        private.is_java = wants_java && found.is_ok() && server.was_trusted && !private.has_lost_log;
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
                // Use a milder kind of power failure while the Java server runs: the end of the log may be lost, but no
                // gaps appear. Java ZooKeeper does not record how much of its log was synced, so a gap near the end
                // would look like corruption.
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

    /// Checks that zebu has loaded the same state that a Java server would (invariant I12). A Java server is allowed to
    /// refuse to start in only two cases: a power failure left the end of the log partly written, or an earlier Java
    /// server left inconsistent files.
    pub(super) fn check_meaning(&mut self, index: usize, found: &Result<Standing, Refusal>) -> Outcome<()> {
        let server = &mut self.servers[index];
        let is_left_by_java = std::mem::replace(&mut server.private.is_left_by_java, server.private.is_java);
        let Some(process) = &server.process else {
            return Ok(());
        };
        if !server.private.is_java {
            // While zebu runs, allow a power failure to lose any unsynced sector, rather than only the end of a file.
            // This cannot leave gaps in what a Java server wrote earlier, because zebu synced the log during recovery.
            server.disk.set_tear(Tear::Sectors);
        }
        let own = Standing {
            last: process.tree().last_zxid(),
            state: fingerprint(process.tree()),
            current: process.member.peer().own().current_epoch,
        };
        match found {
            Ok(found) if *found == own => self.report.starts_for_both += 1,
            Err(Refusal::Torn(_)) => {}
            Err(Refusal::Contradiction(_)) if is_left_by_java => {}
            found => {
                let sid = server.sid;
                let what = format!("server {sid} starts with {own:x?}, and a Java server there with {found:x?} (I12)");
                return Err(self.violation(what));
            }
        }
        Ok(())
    }

    /// Remembers a tree from the leader, or its snapshot's path, if an injected fault will need it later. Called just
    /// before the server saves the tree.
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
        // Delete the log file only if the server will notice the loss at startup. The server relies on a marker file
        // that names the newest log file. The marker is out of date if Java wrote the log file, or if zebu crashed
        // before updating the marker.
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let is_noted = is_current(&server.disk, &noted, &name);
        if !is_noted || !is_needed || server.private.is_java || !self.may_be_wiped(index) {
            return;
        }
        self.trace(index, || format!("{} is deleted", path.display()));
        self.down(index, false);
        let is_unnoticed = self.has(Bug::LostLogUnnoticed);
        let server = &mut self.servers[index];
        let removed = server
            .disk
            .remove(&path)
            .and_then(|()| server.disk.sync_dir(Path::new(java::DIR)));
        if removed.is_err() {
            // The power failed during the deletion.
            server.disk.restart();
        }
        if is_unnoticed {
            take(&server.disk, &note);
        }
        server.private.has_lost_log = true;
        server.is_refilled = false;
        let delay = self.random.between(10, 3000);
        self.at(delay, Event::Start(index));
    }

    /// Handles a server that refuses to start because its newest log file is missing. The operator wipes the disk, and
    /// the server gets its data from the other servers.
    pub(super) fn missed_log(&mut self, index: usize, error: &StoreError) {
        self.trace(index, || format!("refuses to start: {error}"));
        self.report.lost_logs += 1;
        self.wipe(index);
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

/// Discards zebu's `zebu.expected-log` marker if the log file that it names no longer exists. This corrects an
/// inaccuracy in the simulation. The simulated Java server runs zebu's storage code, which deletes a log file that has
/// no complete record. A real Java server would keep the file or write another with the same name, so the marker would
/// stay valid.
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

/// Returns whether `note`, the contents of `zebu.expected-log`, is up to date and names the log file `name`.
fn is_current(disk: &SimDisk, note: &str, name: &str) -> bool {
    let accepted = disk.contents(&Path::new(java::DIR).join("acceptedEpoch"));
    let accepted = String::from_utf8(accepted.unwrap_or_default()).unwrap_or_default();
    note == format!("{name}\nacceptedEpoch={accepted}\n")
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
    // Leave out `zebu.refilling`, so that it is not hidden from the simulated Java server. That server runs zebu's
    // protocol code, which needs this marker file while it fetches lost data from the leader.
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
