//! The state of a running backup, for Prometheus and for the display of progress.

use std::io;
use std::net::TcpListener;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64};

use zebu_http::{HttpThread, Limits, Protection, Request, Response, Service, StatusCode};

use super::now_ms;

/// Counters and gauges of a backup.
#[derive(Debug, Default)]
pub struct Metrics {
    /// Time until which all changes are in the target. 0 before the backup runs.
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
        let lag_ms = match self.until_ms.load(Relaxed) {
            0 => 0,
            until_ms => now_ms().saturating_sub(until_ms).max(0),
        };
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
