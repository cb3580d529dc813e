//! Replays a server's traced system calls to compute every state in which a crash could have left its files.

use std::collections::{BTreeSet, HashMap};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};

use super::course::Promise;
use super::files::{Disk, Image, Inode, Loss};
use super::trace::{self, Call};
use super::wire::{self, Packet};

/// The result of a simulated crash: the files on disk, and the epochs and zxids that the server had acknowledged.
#[derive(Clone, Debug)]
pub(super) struct Crash {
    /// The crash point: during or just before the n-th system call that modifies or syncs a file.
    pub(super) call: usize,
    /// Description of the system call at which the server crashes, for reports.
    pub(super) what: String,
    pub(super) loss: Loss,
    pub(super) image: Image,
    pub(super) promise: Promise,
}

/// The state before the recorded run.
#[derive(Debug)]
pub(super) struct Before {
    pub(super) disk: Disk,
    pub(super) promise: Promise,
    /// Zxid of the last committed transaction that the member has acknowledged.
    pub(super) common: i64,
}

/// Describes the traced server's connection to the simulated peer, so that its packets can be decoded from the trace.
#[derive(Clone, Copy, Debug)]
pub(super) struct Leadership {
    /// The connection's remote port.
    pub(super) port: u16,
    /// The epochs and transactions that the server under test has acknowledged by the end of the traced run.
    pub(super) promise: Promise,
    /// The last transaction before the new epoch. By acknowledging `NEWLEADER`, a server confirms that it has all
    /// transactions up to this one.
    pub(super) begin: i64,
}

/// An open file.
#[derive(Clone, Copy, Debug)]
struct Open {
    inode: Inode,
    offset: usize,
    appends: bool,
}

struct Player<'a> {
    before: Before,
    leadership: Leadership,
    /// The process's working directory, used to resolve relative paths.
    folder: &'a Path,
    open: HashMap<i64, Open>,
    /// File descriptors for the connection to the simulated leader or follower.
    leader: BTreeSet<i64>,
    /// Bytes of an incomplete packet that the server is still sending to the simulated leader or follower.
    sent: Vec<u8>,
}

/// Simulates a crash at each system call in the `strace` output, and returns one `Crash` per distinct on-disk state.
/// `folder` is the server's working directory, and `end` holds the actual files at the end of the run.
pub(super) fn crashes(
    output: &str,
    folder: &Path,
    before: Before,
    leadership: Leadership,
    losses: &[Loss],
    end: &Image,
) -> Result<Vec<Crash>> {
    let mut player = Player {
        before,
        leadership,
        folder,
        open: HashMap::new(),
        leader: BTreeSet::new(),
        sent: Vec::new(),
    };
    let mut crashes: Vec<Crash> = Vec::new();
    let mut number = 0;
    let mut add = |player: &Player<'_>, number: usize, what: &str, half: Option<Image>| {
        let images = losses.iter().map(|loss| (loss, player.before.disk.after(*loss)));
        for (loss, image) in images.chain(half.map(|image| (&Loss::HalfWritten, image))) {
            let promise = player.before.promise;
            // If several crashes result in identical files, keep only the latest crash. It is the strictest test,
            // because the server has acknowledged the most data by then.
            if let Some(earlier) = crashes.iter().rposition(|crash| crash.image == image) {
                crashes.remove(earlier);
            }
            crashes.push(Crash {
                call: number,
                what: what.to_owned(),
                loss: *loss,
                image,
                promise,
            });
        }
    };
    for call in trace::calls(output)? {
        // Simulate a crash just before `call`. Any data that the server acknowledged earlier in the trace must survive
        // this crash.
        let touched = player.touches(&call)?;
        if let Some(what) = &touched {
            number += 1;
            add(&player, number, what, player.half(&call)?);
        }
        player.play(&call).with_context(|| format!("{call:?}"))?;
    }
    add(&player, number + 1, "the end", None);
    let promise = player.before.promise;
    ensure!(
        promise == leadership.promise,
        "the recorded calls do not explain what was acknowledged: {promise:x?}, {:x?}",
        leadership.promise
    );
    let left = player.before.disk.after(Loss::Nothing);
    ensure!(
        left == *end,
        "the recorded calls do not explain what is there: they leave {}, there is {}",
        left.listing(),
        end.listing()
    );
    Ok(crashes)
}

impl Player<'_> {
    fn path(&self, call: &Call, number: usize) -> Result<PathBuf> {
        call.path(number, self.folder)
    }

    /// Describes the system call if it modifies or syncs anything in the data folder. Otherwise returns `None`.
    fn touches(&self, call: &Call) -> Result<Option<String>> {
        let disk = &self.before.disk;
        let name = |path: &Path| path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let path = match call.name.as_str() {
            "open" | "openat" | "creat" => {
                let path = self.path(call, 0)?;
                let is_there = disk.find(&path).is_some();
                let changes = if is_there {
                    call.has("O_TRUNC")
                } else {
                    call.has("O_CREAT")
                };
                (changes && disk.is_inside(&path)).then_some(path)
            }
            "write" | "pwrite64" | "writev" | "pwritev" | "ftruncate" | "fallocate" | "fsync" | "fdatasync" => {
                let open = self.open.get(&call.number(0)?);
                return Ok(open.map(|open| format!("{} {}", call.name, disk.name(open.inode))));
            }
            "connect" | "accept" | "accept4" | "close" | "fcntl" | "sendto" | "sendmsg" | "lseek"
            | "copy_file_range" | "sendfile" => None,
            _ => Some(self.path(call, 0)?).filter(|path| disk.is_inside(path)),
        };
        Ok(path.map(|path| format!("{} {}", call.name, name(&path))))
    }

    /// Applies a system call to the disk model.
    fn play(&mut self, call: &Call) -> Result<()> {
        match call.name.as_str() {
            "open" | "openat" | "creat" => self.open(call)?,
            "write" | "writev" | "sendto" | "sendmsg" | "pwrite64" | "pwritev" => self.write(call)?,
            "lseek" => {
                if let Some(open) = self.open.get_mut(&call.number(0)?) {
                    open.offset = usize::try_from(call.result)?;
                }
            }
            "ftruncate" => {
                if let Some(open) = self.open.get(&call.number(0)?) {
                    self.before.disk.set_len(open.inode, usize::try_from(call.number(-1)?)?);
                }
            }
            "fsync" | "fdatasync" => {
                if let Some(open) = self.open.get(&call.number(0)?) {
                    self.before.disk.sync(open.inode);
                }
            }
            "rename" | "renameat" | "renameat2" => {
                let (from, to) = (self.path(call, 0)?, self.path(call, 1)?);
                self.before.disk.rename(&from, &to)?;
            }
            "unlink" | "unlinkat" | "rmdir" => {
                let path = self.path(call, 0)?;
                self.before.disk.remove(&path)?;
            }
            "mkdir" | "mkdirat" => {
                let path = self.path(call, 0)?;
                self.before.disk.make_folder(&path)?;
            }
            "connect" if call.port() == Some(self.leadership.port) => {
                self.leader = BTreeSet::from([call.number(0)?]);
                self.sent.clear();
            }
            "accept" | "accept4" if call.port() == Some(self.leadership.port) => {
                self.leader = BTreeSet::from([call.result]);
            }
            "close" => {
                let closed = call.number(0)?;
                self.open.remove(&closed);
                self.leader.remove(&closed);
            }
            "fcntl" if call.has("F_DUPFD") && self.leader.contains(&call.number(0)?) => {
                self.leader.insert(call.result);
            }
            // Ignore all other system calls, which servers do not use on data files. If that ever changes, the test
            // fails when it compares the simulated directory with the real one.
            _ => {}
        }
        Ok(())
    }

    fn open(&mut self, call: &Call) -> Result<()> {
        let path = self.path(call, 0)?;
        let disk = &mut self.before.disk;
        let inode = match disk.find(&path) {
            Some(inode) => {
                if call.has("O_TRUNC") {
                    disk.set_len(inode, 0);
                }
                Some(inode)
            }
            None if call.has("O_CREAT") => disk.create(&path)?,
            None => None,
        };
        if let Some(inode) = inode {
            let appends = call.has("O_APPEND");
            let open = Open {
                inode,
                offset: 0,
                appends,
            };
            self.open.insert(call.result, open);
        }
        Ok(())
    }

    /// Returns the file and offset that a call writes to, or `None` if it does not write to a data file.
    fn place(&self, call: &Call) -> Result<Option<(Inode, usize)>> {
        if !call.name.contains("write") {
            return Ok(None);
        }
        let Some(open) = self.open.get(&call.number(0)?) else {
            return Ok(None);
        };
        let offset = match call.name.as_str() {
            "pwrite64" | "pwritev" => usize::try_from(call.number(-1)?)?,
            "write" | "writev" if open.appends => self.before.disk.len(open.inode),
            _ => open.offset,
        };
        Ok(Some((open.inode, offset)))
    }

    /// Simulates a torn write: returns the files as they would be if `call` stopped halfway, at a sector boundary.
    /// Returns `None` if `call` is not a write to a data file, or if its first half crosses no sector boundary.
    fn half(&self, call: &Call) -> Result<Option<Image>> {
        const SECTOR_BYTES: usize = 512;
        let Some((file, offset)) = self.place(call)? else {
            return Ok(None);
        };
        let bytes = call.written();
        // Exclude trailing zeros when finding the midpoint, because the first write to a new log is padded with zeros.
        let length = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        let middle = (offset + length / 2) / SECTOR_BYTES * SECTOR_BYTES;
        if middle <= offset {
            return Ok(None);
        }
        let mut disk = self.before.disk.clone();
        disk.write(file, &bytes[..middle - offset], offset);
        Ok(Some(disk.after(Loss::HalfWritten)))
    }

    fn write(&mut self, call: &Call) -> Result<()> {
        let target = call.number(0)?;
        let bytes = call.written();
        if let Some((file, offset)) = self.place(call)? {
            self.before.disk.write(file, &bytes, offset);
            if let Some(open) = self.open.get_mut(&target).filter(|_| !call.name.starts_with('p')) {
                open.offset = offset + bytes.len();
            }
            return Ok(());
        }
        if self.leader.contains(&target) {
            self.sent.extend_from_slice(&bytes);
            let sent = std::mem::take(&mut self.sent);
            let mut rest = &sent[..];
            let mut whole = rest;
            while let Ok(packet) = Packet::read(&mut rest) {
                self.promise(&packet);
                whole = rest;
            }
            self.sent = whole.to_vec();
        }
        Ok(())
    }

    /// Updates the record of what the member has acknowledged, given a packet that it sent.
    fn promise(&mut self, packet: &Packet) {
        let Leadership { begin, promise, .. } = self.leadership;
        let epoch = promise.accepted;
        let promise = &mut self.before.promise;
        match packet.kind {
            wire::ACKEPOCH => {
                promise.accepted = epoch;
                // After `ACKEPOCH`, the leader may instruct the member to discard its uncommitted transactions. From
                // here on, only the committed ones are therefore required to survive a crash.
                promise.last = self.before.common;
            }
            wire::ACK if packet.zxid & 0xffff_ffff == 0 => {
                promise.current = epoch;
                promise.last = promise.last.max(begin);
            }
            // If the server is the leader, sending `LEADERINFO` promises that it has saved `acceptedEpoch`, and sending
            // `UPTODATE` promises that it has saved `currentEpoch`. Followers rely on both surviving a crash.
            wire::LEADERINFO => promise.accepted = epoch,
            wire::UPTODATE => promise.current = epoch,
            wire::ACK => promise.last = promise.last.max(packet.zxid),
            _ => {}
        }
    }
}
