//! The state of a running backup, for Prometheus and for the display of progress.

use std::io;
use std::net::TcpListener;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64};

use zebu_http::{HttpThread, Limits, Protection, Request, Response, Service, StatusCode};

use super::clock::steady_ms;

/// Counters and gauges of a backup.
#[derive(Debug, Default)]
pub struct Metrics {
    /// The [`steady_ms`] until which all changes are in the target. No step of a clock can hide a lag.
    pub(super) until_ms: AtomicI64,
    pub(super) is_connected: AtomicBool,
    pub(super) last_zxid: AtomicI64,
    pub(super) stored_bytes: AtomicU64,
    pub(super) txns: AtomicU64,
    pub(super) snapshots: AtomicU64,
    pub(super) gaps: AtomicU64,
    pub(super) store_errors: AtomicU64,
    pub(super) digest_mismatches: AtomicU64,
    pub(super) tree_bytes_read: AtomicU64,
    pub(super) tree_bytes_written: AtomicU64,
}

impl Metrics {
    /// Returns how many bytes of whole trees were read, and how many were written.
    pub fn progress(&self) -> (u64, u64) {
        (
            self.tree_bytes_read.load(Relaxed),
            self.tree_bytes_written.load(Relaxed),
        )
    }

    /// Answers `GET /metrics` until the result is dropped.
    ///
    /// # Errors
    /// If the system refuses the thread.
    pub fn serve(self: Arc<Self>, listener: TcpListener) -> io::Result<HttpThread> {
        let thread = HttpThread::new()?;
        thread.open(listener, Protection::PlainText, Limits::default(), self)?;
        Ok(thread)
    }

    fn text(&self) -> String {
        let lag_ms = steady_ms().saturating_sub(self.until_ms.load(Relaxed)).max(0);
        let count = |counter: &AtomicU64| counter.load(Relaxed).to_string();
        [
            (
                "lag_seconds",
                "Age of the newest state that is known to be stored",
                format!("{}.{:03}", lag_ms / 1000, lag_ms % 1000),
            ),
            (
                "connected",
                "1 while transactions are received",
                u8::from(self.is_connected.load(Relaxed)).to_string(),
            ),
            (
                "last_zxid",
                "The newest stored zxid",
                self.last_zxid.load(Relaxed).to_string(),
            ),
            ("stored_bytes", "Size of the backup", count(&self.stored_bytes)),
            ("transactions_total", "Transactions added", count(&self.txns)),
            ("snapshots_total", "Snapshots stored", count(&self.snapshots)),
            (
                "gaps_total",
                "Snapshots that do not continue the stored history",
                count(&self.gaps),
            ),
            (
                "store_errors_total",
                "Failed attempts to use the target",
                count(&self.store_errors),
            ),
            (
                "digest_mismatches_total",
                "Times that the tree differed from the leader's",
                count(&self.digest_mismatches),
            ),
        ]
        .map(|(name, help, value)| {
            let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
            let name = format!("zebu_backup_{name}");
            format!("# HELP {name} {help}\n# TYPE {name} {kind}\n{name} {value}\n")
        })
        .concat()
    }
}

impl Service for Metrics {
    fn answer(&self, request: Request) -> Pin<Box<dyn Future<Output = Response> + Send + '_>> {
        Box::pin(std::future::ready(match request.path.as_str() {
            "/metrics" => Response::text(StatusCode::OK, "text/plain; version=0.0.4; charset=utf-8", self.text()),
            _ => Response::empty(StatusCode::NOT_FOUND),
        }))
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use zebu_config::{Config, SystemProperties};
    use zebu_proto::txn::{Txn, TxnHeader, TxnRecord};
    use zebu_proto::{Epoch, SessionId, WallMillis, Xid};
    use zebu_store::{RealDisk, Store, StoreOptions};
    use zebu_tree::{Settings, Tree};

    use super::*;
    use crate::archive::Target;
    use crate::past::{NewDirectory, Restored};
    use crate::save::Save;

    #[test]
    #[ignore = "long form: waits for timeouts"]
    fn lag_rises_without_servers_after_a_transaction_from_the_future() {
        let (dir, mut tree) = (tempfile::tempdir().unwrap(), Tree::new(Settings::default()));
        let (data, file) = (dir.path().join("data"), dir.path().join("zoo.cfg"));
        let restored = Restored::prepare(&mut tree, Epoch(1), None);
        NewDirectory::check(&data)
            .unwrap()
            .write(&mut tree, &restored, &|_| ())
            .unwrap();
        std::fs::write(&file, format!("dataDir={}\nclientPort=0", data.display())).unwrap();
        let save = Save {
            config: Arc::new(Config::load_for_backup(&file, &SystemProperties::default()).unwrap()),
            read_config: Arc::new(|| None),
            target: Target::Folder(dir.path().join("backup")),
            follows: true,
            keep: None,
            snapshot_every: Duration::MAX,
            has_moved: false,
            stop: Arc::default(),
            metrics: Arc::default(),
        };
        let shows = |line: &str| {
            let began = Instant::now();
            while !save.metrics.text().contains(line) && began.elapsed() < Duration::from_mins(1) {
                std::thread::sleep(Duration::from_millis(10));
            }
            save.metrics.text().contains(line)
        };
        let txn = Txn::CreateSession { timeout_ms: 1 };
        let header = TxnHeader {
            session: SessionId(1),
            cxid: Xid(0),
            zxid: restored.zxid.next(),
            time: WallMillis(jiff::Timestamp::now().as_millisecond() + 3_600_000),
            op: txn.op(),
        };
        let digest = None;
        let (has_risen, end) = std::thread::scope(|scope| {
            let saving = scope.spawn(|| save.run());
            shows("snapshots_total 1");
            let store = Store::open(Arc::new(RealDisk), StoreOptions::new(&data)).unwrap();
            let mut log = store.log_writer(restored.zxid);
            log.append(header.zxid, &TxnRecord { header, txn, digest }.to_vec())
                .unwrap();
            log.flush().unwrap();
            shows(&format!("last_zxid {}", header.zxid.0));
            std::fs::rename(&data, dir.path().join("gone")).unwrap();
            let has_risen = shows("lag_seconds 2.");
            save.stop.store(true, Relaxed);
            (has_risen, saving.join().unwrap())
        });
        assert!(matches!(end, Err(crate::save::SaveError::Behind)));
        let archive = crate::archive::Archive::open(&save.target).unwrap();
        let part = archive.parts().last().unwrap();
        assert!(has_risen && part.last.zxid == header.zxid && part.until_ms < header.time.0);
    }
}
