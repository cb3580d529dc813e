//! Configuration keys for the transaction log, snapshots and purging.

use std::num::NonZeroU64;

use super::PropertyName::{FileOnly, Prefixed, PrefixedOrBare};
use super::{Key, flag, nothing_checked, used};
use crate::model::sections::SnapshotCompression;
use crate::table::value::{INT_MAX, LONG_MAX, Set, interval_in_hours};

const MS: &str = "milliseconds";
const FLUSH: &str = "group commit is automatic: each fsync covers all writes that have arrived by then";

/// Maximum value in KiB. A larger value would overflow when converted to bytes.
const KIB_MAX: u64 = LONG_MAX >> 10;

/// Converts KiB to bytes. The value must not exceed [`KIB_MAX`].
fn bytes(kib: Option<NonZeroU64>) -> Option<NonZeroU64> {
    kib.map(|kib| kib.saturating_mul(NonZeroU64::new(1024).expect("1024 is not 0")))
}

pub(super) static KEYS: &[Key] = &[
    used(
        "preAllocSize",
        Prefixed,
        Set::LongLimit {
            high: KIB_MAX,
            unit: "KiB",
            set: |d, kib| d.config.storage.pre_alloc_bytes = bytes(kib),
        },
    )
    .about("the server reserves disk space for a transaction log file in advance, in steps of this size"),
    used(
        "snapCount",
        Prefixed,
        Set::Raised {
            low: 2,
            why: "it must be 2 or more",
            set: |d, count| d.config.storage.snap_count = count,
        },
    )
    .about(
        "maximum number of transactions after which a new snapshot is due; a tree of more than 4 MiB is expensive to \
         save, so its snapshot is postponed until the log has grown by about the size of the tree",
    )
    .counted_in("transactions"),
    used(
        "snapSizeLimitInKb",
        Prefixed,
        Set::LongLimit {
            high: KIB_MAX,
            unit: "KiB",
            set: |d, kib| d.config.storage.snap_size_limit_bytes = bytes(kib),
        },
    )
    .about(
        "a new snapshot is due at the latest when the transaction log has grown by this amount; a tree of more than 4 \
         MiB is expensive to save, so its snapshot is postponed until the log has grown by about the size of the tree",
    ),
    used(
        "txnLogSizeLimitInKb",
        Prefixed,
        Set::LongLimit {
            high: KIB_MAX,
            unit: "KiB",
            set: |d, kib| d.config.storage.txn_log_size_limit_bytes = bytes(kib),
        },
    )
    .about("size at which the server begins a new transaction log file"),
    used(
        "forceSync",
        Prefixed,
        Set::Word {
            word: "no",
            otherwise: "yes",
            set: |d, off| d.config.storage.force_sync = !off,
        },
    )
    .about("no: writes are acknowledged before they are on disk, so a power failure can lose them"),
    used(
        "fsync.warningthresholdms",
        PrefixedOrBare,
        Set::Long {
            unit: MS,
            set: |d, ms| d.config.storage.fsync_warning_threshold_ms = ms,
        },
    )
    .about("the server logs a warning when an fsync takes longer than this time"),
    nothing_checked(
        "flushDelay",
        Prefixed,
        FLUSH,
        Set::LongLimit {
            high: LONG_MAX,
            unit: MS,
            set: |d, limit| d.config.storage.flush_delay_ms = limit,
        },
    ),
    nothing_checked(
        "maxWriteQueuePollTime",
        Prefixed,
        FLUSH,
        Set::Long {
            unit: MS,
            set: |d, ms| d.max_write_queue_poll_time_ms = Some(ms),
        },
    ),
    nothing_checked(
        "maxBatchSize",
        Prefixed,
        FLUSH,
        Set::Limit {
            high: INT_MAX,
            unit: "writes",
            set: |d, limit| d.config.storage.max_batch_size = limit,
        },
    ),
    used(
        "snapshot.compression.method",
        Prefixed,
        Set::TextOrDefault {
            allowed: "gz, snappy, or an empty value",
            set: |d, method| {
                d.config.storage.snapshot_compression = match method.to_ascii_lowercase().as_str() {
                    "" => SnapshotCompression::None,
                    "gz" => SnapshotCompression::Gz,
                    "snappy" => SnapshotCompression::Snappy,
                    _ => return None,
                };
                Some(())
            },
        },
    )
    .about("how new snapshots are compressed; an empty value means no compression"),
    flag("snapshot.trust.empty", Prefixed, |d, on| {
        d.config.storage.snapshot_trust_empty = on
    })
    .about(
        "true: a server that finds transaction logs but no snapshot starts anyway, and builds its tree from the logs \
         alone",
    ),
    flag("serializeLastProcessedZxid.enabled", Prefixed, |d, on| {
        d.config.storage.serialize_last_processed_zxid = on;
    })
    .about(
        "true: at the end of each snapshot file, the server writes the id (zxid) of the snapshot's last transaction",
    ),
    flag("digest.enabled", Prefixed, |d, on| d.config.storage.digest = on).about(
        "true: each server records a checksum of its tree in the transaction log; the servers compare these checksums \
         to detect a server whose data differs",
    ),
    flag("closeSessionTxn.enabled", Prefixed, |d, on| {
        d.config.storage.close_session_txn = on
    })
    .about(
        "true: when a session ends, the server records in the transaction log which ephemeral znodes were deleted \
         with the session",
    ),
    // This setting exists only in zebu.
    flag("multi.create2Txns", Prefixed, |d, on| {
        d.config.storage.create2_txns_in_multi = on
    })
    .about(
        "concerns `create2`, the operation that creates a znode and returns its metadata; by default, a `create2` \
         inside a multi request (an atomic batch) is written to the transaction log as a plain `create`; with `true`, \
         it is written as `create2`; leave this key off if Java ZooKeeper 3.8.0, 3.8.1 or a release before 3.7.2 has \
         to read the log; exists only in zebu",
    ),
    flag("datadir.autocreate", Prefixed, |d, on| {
        d.config.storage.datadir_autocreate = on
    })
    .about("true: missing data directories are created"),
    flag("db.autocreate", Prefixed, |d, on| d.config.storage.db_autocreate = on)
        .about("true: a quorum of empty members that hears of no data founds a new ensemble"),
    used(
        "autopurge.snapRetainCount",
        FileOnly,
        Set::Raised {
            low: 3,
            why: "at least three snapshots are kept",
            set: |d, count| d.config.purge.snap_retain_count = count,
        },
    )
    .about("number of recent snapshots that the server keeps when it deletes old snapshots and transaction logs")
    .counted_in("snapshots"),
    used(
        "autopurge.purgeInterval",
        FileOnly,
        Set::Text {
            allowed: "a whole number of hours, or a whole number with the unit ms, s, m, h or d (with 0 or less, \
                     nothing is deleted)",
            set: |d, text| {
                let ms = u64::try_from(interval_in_hours(text)?).unwrap_or(0);
                d.config.purge.interval_ms = NonZeroU64::new(ms);
                Some(())
            },
        },
    )
    .about(
        "how often the server deletes old snapshots and transaction logs; without this key, the server never deletes \
         them",
    )
    .counted_in("hours"),
];
