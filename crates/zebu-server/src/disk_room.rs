//! Keeps a reserve of free disk space. When free space drops below the reserve, the server rejects client writes but
//! still serves reads. This gives the operator time to free up space before a full disk stops the server.
//!
//! A separate thread (`room_thread`) measures the free space, because querying the file system can be slow. All other
//! threads just read the latest result.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use crate::config::Config;

/// Placeholder for a directory's free space until the first successful measurement.
const NOT_MEASURED: u64 = u64::MAX;

/// Upper bound on the disk space that the server keeps free by default, in bytes. Even a fast disk takes a few seconds
/// to write this much, which gives the server enough time to notice that space is low.
const RESERVE_BYTES_MAX: u64 = 1 << 30;
/// Interval between measurements while there is plenty of free space.
const RELAXED: Duration = Duration::from_secs(1);
/// Interval between measurements when the disk is getting full: free space is less than four times the amount that must
/// be kept free.
const ALERT: Duration = Duration::from_millis(100);

/// Free and total space of a file system, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Space {
    free: u64,
    total: u64,
}

/// A directory that the server writes to.
struct Place {
    dir: PathBuf,
    /// The configured reserve in bytes; `None` for the default.
    configured: Option<u64>,
    /// Results of the last measurement, in bytes: how much disk space is free, and how much must remain free for the
    /// server to accept writes.
    free: AtomicU64,
    reserve: AtomicU64,
}

/// Free disk space in the server's directories.
pub(crate) struct DiskRoom {
    places: Vec<Place>,
    /// Whether the log is on a different file system from the snapshots.
    log_is_apart: bool,
    is_low: AtomicBool,
}

impl DiskRoom {
    /// Sets up free-space monitoring for the data and log directories. Setting `diskReserveInKb` to 0 disables the
    /// monitoring.
    pub(crate) fn new(config: &Config) -> Self {
        let configured = config.disk_reserve_bytes;
        let mut dirs = vec![config.data_dir.clone()];
        if config.data_log_dir != config.data_dir {
            dirs.push(config.data_log_dir.clone());
        }
        let place = |dir| Place {
            dir,
            configured,
            free: AtomicU64::new(NOT_MEASURED),
            reserve: AtomicU64::new(0),
        };
        Self {
            places: match configured {
                Some(0) => Vec::new(),
                _ => dirs.into_iter().map(place).collect(),
            },
            log_is_apart: file_system(&config.data_dir) != file_system(&config.data_log_dir),
            is_low: AtomicBool::new(false),
        }
    }

    /// Returns whether free space on any disk is below the reserve.
    pub(crate) fn is_low(&self) -> bool {
        self.is_low.load(Ordering::Relaxed)
    }

    /// Returns the free space in the server's directories, in bytes. If they are on different disks, returns the
    /// smaller value. Returns `None` if measuring is turned off or has not succeeded yet.
    pub(crate) fn free_bytes(&self) -> Option<u64> {
        self.places
            .iter()
            .map(Place::free)
            .min()
            .filter(|free| *free != NOT_MEASURED)
    }

    /// Returns a warning for operators if a disk has less free space than its reserve.
    pub(crate) fn warning(&self) -> Option<String> {
        let free = self.free_bytes().filter(|_| self.is_low())?;
        Some(format!(
            "the disk is nearly full ({} MiB free); clients may be unable to write",
            free >> 20
        ))
    }

    /// Returns whether a snapshot of this size can be written without using the disk space that is kept in reserve.
    pub(crate) fn fits(&self, bytes: u64) -> bool {
        // Check only `dataDir`, the first entry, because snapshots are written there. The log may be on another,
        // smaller disk.
        let data_dir = self.places.first();
        data_dir.is_none_or(|place| place.free() >= place.reserve().saturating_add(bytes))
    }

    /// Returns whether the transaction log can grow by this many bytes without using the disk space that is kept in
    /// reserve.
    pub(crate) fn log_fits(&self, bytes: u64) -> bool {
        // The log is in the last directory: `dataLogDir`, or `dataDir` if there is no separate log directory.
        let log_dir = self.places.last();
        log_dir.is_none_or(|place| place.free() >= place.reserve().saturating_add(bytes))
    }

    /// Returns the free space on the transaction log's disk in bytes, minus the space kept in reserve. Returns `None`
    /// if the log shares a disk with the snapshots, or if free space is not being measured.
    pub(crate) fn separate_log_room(&self) -> Option<u64> {
        let place = self.places.last().filter(|_| self.log_is_apart)?;
        Some(place.free().saturating_sub(place.reserve()))
    }

    /// Returns whether free space is being measured. Setting `diskReserveInKb` to 0 turns measuring off.
    pub(crate) const fn is_measured(&self) -> bool {
        !self.places.is_empty()
    }

    /// Measures the free space in each directory. Returns how long to wait before the next measurement.
    pub(crate) fn measure_disks(&self) -> Duration {
        self.measure(space)
    }

    fn measure(&self, measure: impl Fn(&Path) -> Option<Space>) -> Duration {
        let mut pause = RELAXED;
        for place in &self.places {
            // On error, keep the previous measurement. A failed disk will also show up as a failed log write.
            let Some(space) = measure(&place.dir) else { continue };
            let reserve = place.configured.unwrap_or_else(|| default_reserve(space.total));
            place.free.store(space.free, Ordering::Relaxed);
            place.reserve.store(reserve, Ordering::Relaxed);
            if space.free / 4 < reserve {
                pause = ALERT;
            }
        }
        self.judge();
        pause
    }

    /// Decides whether the disk is nearly full, and logs any change. The disk enters that state when free space drops
    /// below the reserve, and leaves it only at 125% of the reserve. The gap keeps the state from flapping whenever a
    /// small file is created or deleted.
    fn judge(&self) {
        let was_low = self.is_low();
        let lacks_room = |place: &&Place| {
            let reserve = place.reserve();
            let wanted = if was_low {
                reserve.saturating_add(reserve / 4)
            } else {
                reserve
            };
            place.free() < wanted
        };
        let low = self.places.iter().find(lacks_room);
        self.is_low.store(low.is_some(), Ordering::Relaxed);
        match low {
            Some(place) if !was_low => tracing::error!(
                dir = %place.dir.display(),
                free_bytes = place.free(),
                reserve_bytes = place.reserve(),
                "the disk is nearly full: clients can read, but writes are refused while this server is the leader or standalone, until space is freed (diskReserveInKb)"
            ),
            None if was_low => tracing::info!("the disk has room again: clients can write"),
            _ => {}
        }
    }
}

impl Place {
    fn free(&self) -> u64 {
        self.free.load(Ordering::Relaxed)
    }

    fn reserve(&self) -> u64 {
        self.reserve.load(Ordering::Relaxed)
    }
}

/// Returns how many bytes to keep free on a disk of size `total_bytes` (`diskReserveInKb`). The server refuses writes
/// while free space is below this reserve.
#[must_use]
pub fn disk_reserve_bytes(config: &Config, total_bytes: u64) -> u64 {
    config
        .disk_reserve_bytes
        .unwrap_or_else(|| default_reserve(total_bytes))
}

/// Returns the default reserve for a file system of this size: 2 %, but at least 64 MiB and at most 1 GiB. On very
/// small file systems, the reserve is a tenth of the size.
fn default_reserve(total: u64) -> u64 {
    (total / 50).clamp(64 << 20, RESERVE_BYTES_MAX).min(total / 10)
}

/// Returns the device number of the file system that contains `dir`.
fn file_system(dir: &Path) -> Option<u64> {
    std::fs::metadata(dir).ok().map(|metadata| metadata.dev())
}

fn space(dir: &Path) -> Option<Space> {
    let stat = rustix::fs::statvfs(dir).ok()?;
    Some(Space {
        // Do not use `f_bfree`, which includes blocks that are reserved for the superuser.
        free: stat.f_bavail.saturating_mul(stat.f_frsize),
        total: stat.f_blocks.saturating_mul(stat.f_frsize),
    })
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::sync_channel;

    use super::*;
    use crate::Server;
    use crate::events::NodeEvent;
    use crate::stalled_tests::support::{Client, create, op, path, until};

    const MIB: u64 = 1 << 20;
    const NOT_READ_ONLY: i32 = -119;

    fn room(reserve: Option<u64>) -> DiskRoom {
        let mut config = Config::for_test(Path::new("/data"));
        config.disk_reserve_bytes = reserve;
        DiskRoom::new(&config)
    }

    #[test]
    fn free_space_must_exceed_the_reserve_by_a_quarter_to_recover() {
        let room = room(Some(100 * MIB));
        let is_low_with = |free| {
            room.measure(|_| {
                Some(Space {
                    free: free * MIB,
                    total: 1000 * MIB,
                })
            });
            room.is_low()
        };
        let seen: Vec<bool> = [500, 100, 99, 100, 124, 125, 100].map(is_low_with).into();
        assert_eq!(seen, [false, false, true, true, true, false, false]);
        assert!(room.fits(0) && !room.fits(1));
        assert_eq!(room.warning(), None);
        assert!(is_low_with(50));
        let warning = room.warning().unwrap();
        assert!(
            warning.starts_with("the disk is nearly full (50 MiB free)"),
            "{warning}"
        );
    }

    #[test]
    fn snapshot_needs_no_room_on_the_disk_of_the_log() {
        let mut config = Config::for_test(Path::new("/data"));
        config.data_log_dir = PathBuf::from("/log");
        config.disk_reserve_bytes = Some(MIB);
        let mut room = DiskRoom::new(&config);
        room.measure(|path| {
            let free = if path.starts_with("/log") { 2 } else { 10 };
            Some(Space {
                free: free * MIB,
                total: 100 * MIB,
            })
        });
        assert!(room.fits(9 * MIB) && !room.fits(10 * MIB));
        assert!(room.log_fits(MIB) && !room.log_fits(2 * MIB));
        assert_eq!(room.separate_log_room(), None, "both directories are on one disk");
        room.log_is_apart = true;
        assert_eq!(room.separate_log_room(), Some(MIB));
    }

    #[test]
    fn default_reserve_depends_on_the_size_of_the_file_system() {
        for (total, reserve) in [(100, 10), (1000, 64), (10_000, 200), (1_000_000, 1024)] {
            assert_eq!(default_reserve(total * MIB), reserve * MIB, "{total}");
        }
    }

    #[test]
    fn free_space_of_a_directory_is_known() {
        let dir = tempfile::tempdir().unwrap();
        let space = space(dir.path()).unwrap();
        assert!(space.total > 0 && space.free <= space.total, "{space:?}");
        assert_eq!(super::space(&dir.path().join("none")), None);
    }

    #[test]
    fn server_on_a_nearly_full_disk_serves_reads_and_takes_writes_again_later() {
        let dir = tempfile::tempdir().unwrap();
        let server = Server::start(Config::for_test(dir.path())).unwrap();
        let address = server.client_address();
        let mut client = Client::new(address, 30_000);
        client.create("/a", b"", 0);
        let set_low = |is_low| {
            server.shared.disk_room.is_low.store(is_low, Ordering::Relaxed);
            let (done, is_done) = sync_channel(1);
            // Wait until the node thread has seen the new value of `is_low`, which it checks after each batch of
            // events. This takes two round trips to the thread: the second reply proves that the batch containing the
            // first event has ended.
            for _ in 0..2 {
                let done = done.clone();
                server
                    .shared
                    .queue
                    .push(NodeEvent::Inspect(Box::new(move |_| done.send(()).unwrap())));
                is_done.recv().unwrap();
            }
        };
        set_low(true);
        assert_eq!(client.call(op::CREATE, &create("/b", b"", 0)).err, NOT_READ_ONLY);
        assert_eq!(client.call(op::EXISTS, &path("/a")).err, 0);
        assert_eq!(client.call(op::SYNC, &path("/a")).err, 0);
        // Sessions can still be opened and closed.
        let mut other = Client::new(address, 30_000);
        assert_eq!(other.call(op::CLOSE_SESSION, b"").err, 0);
        set_low(false);
        until("clients can write again", || {
            client.call(op::CREATE, &create("/b", b"", 0)).err == 0
        });
    }
}
