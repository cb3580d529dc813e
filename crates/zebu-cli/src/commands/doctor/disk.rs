//! Checks the free disk space, and measures how long the disk takes to write and flush a block.

use std::fs::{self, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use zebu_server::Config;

use super::finding::Findings;
use crate::common::size::size;

const AREA: &str = "disk";

/// Size of the test file used to time flushes. Like a transaction log, it is preallocated before the first timed write.
const FILE_BYTES: usize = 1 << 20;
/// Size of each flushed write, in bytes: the smallest block that a disk writes.
const WRITE_BYTES: usize = 4 << 10;
/// Maximum number of flushes to measure.
const FLUSHES_MAX: usize = 200;
/// Time limit for measuring flush latency. No new flush is started after this time.
const MEASURING_MAX: Duration = Duration::from_secs(1);
/// How long to wait before treating the disk as hung.
const HUNG_AFTER: Duration = Duration::from_secs(10);

/// Warn if the median flush takes longer than this. Such a disk limits a client that sends one write at a time to fewer
/// than 100 writes per second.
const SLOW: Duration = Duration::from_millis(10);
/// Warning threshold for the duration of a single flush. A flush this slow delays all clients noticeably, and other
/// servers may conclude that this one has failed.
const VERY_SLOW: Duration = Duration::from_secs(1);

/// In-memory file systems (`TMPFS_MAGIC`, `RAMFS_MAGIC`). Their files are lost on reboot.
const IN_MEMORY: [i128; 2] = [0x0102_1994, 0x8584_58f6];

/// Examines the disks that hold the data directories.
pub(super) fn examine(config: &Config, findings: &mut Findings) {
    let (data, log) = (&config.data_dir, &config.data_log_dir);
    for directory in [data, log].iter().take(if data == log { 1 } else { 2 }) {
        room(directory, config, findings);
    }
    if log.is_dir() {
        flushes(log, findings);
    }
}

fn room(directory: &Path, config: &Config, findings: &mut Findings) {
    let name = directory.display();
    let Ok(disk) = rustix::fs::statvfs(directory) else {
        // Ignore a missing directory, because the data directory check reports it.
        return;
    };
    // The field's width and sign differ between systems.
    let kind = rustix::fs::statfs(directory).map(|disk| i128::from(disk.f_type));
    if kind.is_ok_and(|kind| IN_MEMORY.contains(&kind)) {
        findings.problem(
            AREA,
            format!("{name} is in memory"),
            "all data is lost when the machine restarts; set dataDir to a directory on a disk",
        );
    }
    let free = disk.f_bavail.saturating_mul(disk.f_frsize);
    let whole = disk.f_blocks.saturating_mul(disk.f_frsize);
    let fact = format!("{} of {} are free for {name}", size(free), size(whole));
    let reserve = zebu_server::disk_reserve_bytes(config, whole);
    // Estimate the space needed to write the next snapshot and to preallocate more of the transaction log. The next
    // snapshot will be about as large as the newest existing one.
    let next = newest_snapshot(directory) + config.storage.pre_alloc_bytes.map_or(0, std::num::NonZeroU64::get);
    let make_room = "delete other files, or turn on autopurge.purgeInterval";
    if free < reserve.max(1) {
        let advice = format!(
            "a server accepts no writes with less than {}; {make_room}",
            size(reserve)
        );
        findings.problem(AREA, fact, &advice);
    } else if free < reserve.saturating_add(next.saturating_mul(2)) {
        let advice = format!("this is not enough for the next snapshots and logs; {make_room}");
        findings.warning(AREA, fact, &advice);
    } else {
        findings.good(AREA, fact);
    }
    if disk.f_files > 0 && disk.f_favail < 1000 {
        let fact = format!("only {} more files can be created for {name}", disk.f_favail);
        findings.warning(AREA, fact, "the file system has no inodes left; delete other files");
    }
}

/// Returns the size of the newest snapshot, or 0 if there is none.
fn newest_snapshot(directory: &Path) -> u64 {
    let entries = fs::read_dir(directory.join("version-2"))
        .into_iter()
        .flatten()
        .flatten();
    let snapshots = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with("snapshot."));
    let sizes = snapshots.filter_map(|entry| {
        let metadata = entry.metadata().ok()?;
        Some((metadata.modified().ok()?, metadata.len()))
    });
    sizes.max().map_or(0, |(_, bytes)| bytes)
}

fn flushes(directory: &Path, findings: &mut Findings) {
    let name = directory.display();
    match within(HUNG_AFTER, {
        let directory = directory.to_owned();
        move || measure(&directory)
    }) {
        None => findings.problem(
            AREA,
            format!("{name}: a small file was not written within {} s", HUNG_AFTER.as_secs()),
            "the disk is stuck or overloaded, and a server there cannot answer writes; check the kernel's log",
        ),
        Some(Err(error)) if error.kind() != io::ErrorKind::PermissionDenied => findings.problem(
            AREA,
            format!("{name}: cannot write and flush a small file: {error}"),
            "a server cannot log writes there; make room, mount the volume for writing, or check the kernel's log",
        ),
        Some(Err(error)) => findings.note(
            AREA,
            format!("{name}: cannot measure flushes: {error}"),
            "run zebu doctor as the server's user",
        ),
        Some(Ok(times)) => {
            let middle = times[times.len() / 2];
            let longest = times[times.len() - 1];
            let fact = format!(
                "{name}: a flush takes {} ms, the longest of {} took {} ms",
                milliseconds(middle),
                times.len(),
                milliseconds(longest)
            );
            if middle >= SLOW || longest >= VERY_SLOW {
                let advice =
                    "every write waits for a flush of the log; use an SSD, or a disk without other load for dataLogDir";
                findings.warning(AREA, fact, advice);
            } else {
                findings.good(AREA, fact);
            }
        }
    }
}

/// Runs a function on a new thread. If it takes longer than `patience`, returns `None` and leaves the thread running.
fn within<T: Send + 'static>(patience: Duration, run: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    let (sender, receiver) = mpsc::channel();
    let thread = thread::Builder::new().spawn(move || {
        // Ignore errors: sending fails only if the caller has stopped waiting after the time limit.
        let _ = sender.send(run());
    });
    thread.ok()?;
    receiver.recv_timeout(patience).ok()
}

/// Writes and flushes small blocks to a temporary file. Returns the flush durations in ascending order; the list is
/// never empty.
fn measure(directory: &Path) -> io::Result<Vec<Duration>> {
    let path = directory.join(format!("zebu-doctor.{}", std::process::id()));
    let file = OpenOptions::new().write(true).create_new(true).open(&path)?;
    // Delete the open file now, so that nothing remains on the disk even if this process is killed.
    fs::remove_file(&path)?;
    file.write_all_at(&vec![0; FILE_BYTES], 0)?;
    file.sync_all()?;
    let began = Instant::now();
    let mut times = Vec::new();
    while times.is_empty() || times.len() < FLUSHES_MAX && began.elapsed() < MEASURING_MAX {
        let offset = times.len() * WRITE_BYTES % FILE_BYTES;
        let start = Instant::now();
        file.write_all_at(&[1; WRITE_BYTES], offset as u64)?;
        file.sync_data()?;
        times.push(start.elapsed());
    }
    times.sort_unstable();
    Ok(times)
}

fn milliseconds(time: Duration) -> String {
    format!("{:.1}", time.as_secs_f64() * 1000.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn measurement_leaves_no_file() {
        let dir = tempfile::tempdir().unwrap();
        let times = measure(dir.path()).unwrap();
        assert!(!times.is_empty() && times.len() <= FLUSHES_MAX);
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
        assert!(measure(&dir.path().join("missing")).is_err());
    }

    #[test]
    fn stuck_measurement_times_out() {
        let (_hold, wait) = mpsc::channel::<()>();
        assert_eq!(within(Duration::from_millis(1), move || wait.recv().is_ok()), None);
        assert_eq!(within(HUNG_AFTER, || 7), Some(7));
    }
}
