//! Detects slow writes and syncs, and logs how long each stage took. If a collector is configured, also exports the
//! stages as OpenTelemetry spans.
//!
//! The node thread reads the clock only once per batch of events, log entries or replies, so measuring costs almost
//! nothing. All requests in a batch therefore share the same timestamps.

use std::collections::VecDeque;
use std::net::SocketAddr;

use zebu_config::Config;
use zebu_node::{Answered, Now};
use zebu_proto::txn::Txn;
use zebu_proto::{ErrorCode, Millis, OpCode, SessionId, WallMillis, Zxid};

use self::spans::{Exporter, Traced};
use crate::telemetry::audit::path_of;

mod spans;

const LOG_TARGET: &str = "zebu_server::slow";

/// Maximum number of slow requests that get their own log line per `INTERVAL_MS`. Further slow requests are only
/// counted, and the count is logged.
const LINES_MAX: u64 = 10;
const INTERVAL_MS: u64 = 10_000;
/// Maximum length of a logged path, in characters. Longer paths are truncated.
const PATH_CHARS_MAX: usize = 200;

/// Times each request's stages and reports slow requests.
pub(crate) struct SlowRequests {
    /// Latency at which a request counts as slow, in milliseconds. `u64::MAX` if slow requests are not logged.
    threshold_ms: u64,
    exporter: Option<Exporter>,
    /// Sampling rate: every nth write is exported even if it is not slow.
    sample_rate: u64,
    /// Number of writes remaining until the next sample, which is exported regardless of its latency.
    until_sample: u64,
    /// When this server prepared each transaction or received it from the leader.
    prepared: Marks,
    /// When each transaction became durable in this server's log.
    logged: Marks,
    /// The last applied transaction.
    applied: Zxid,
    found: Vec<Found>,
    interval_start: Millis,
    /// Number of slow requests since `interval_start`.
    count: u64,
}

/// The times at which transactions reached one processing stage, such as being logged. Transactions reach the stage in
/// zxid order, so one entry per millisecond is enough: it holds the highest zxid at that time.
#[derive(Default)]
struct Marks(VecDeque<(Zxid, Millis)>);

impl Marks {
    fn note(&mut self, last: Zxid, at: Millis) {
        match self.0.back_mut() {
            Some((known, _)) if *known >= last => {}
            Some((known, time)) if *time == at => *known = last,
            _ => self.0.push_back((last, at)),
        }
    }

    /// Returns the time that was recorded for transaction `zxid`.
    fn time_of(&self, zxid: Zxid) -> Option<Millis> {
        let at = self.0.partition_point(|(last, _)| *last < zxid);
        self.0.get(at).map(|(_, time)| *time)
    }

    fn forget(&mut self, applied: Zxid) {
        while self.0.front().is_some_and(|(last, _)| *last <= applied) {
            self.0.pop_front();
        }
    }
}

/// A slow or sampled request. After its reply has been sent, the request is logged, exported to OpenTelemetry, or both.
struct Found {
    request: Observed,
    stages: Stages,
    /// Whether to log the request. If not, it is only exported.
    is_logged: bool,
}

/// Describes a request.
struct Observed {
    operation: String,
    path: Option<String>,
    /// Why the request failed, such as `NoNode`.
    error: Option<String>,
    session: SessionId,
    peer: SocketAddr,
}

/// One timestamp for each stage of processing a request, in chronological order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Stages {
    received: Millis,
    taken: Millis,
    prepared: Millis,
    logged: Millis,
    applying: Millis,
}

impl SlowRequests {
    pub(crate) fn new(config: &Config) -> Self {
        let spans = &config.spans;
        let sample_rate = u64::from(spans.sample_rate.max(1));
        Self {
            threshold_ms: config.slow_request_ms.map_or(u64::MAX, std::num::NonZeroU64::get),
            exporter: Exporter::start(config),
            sample_rate,
            until_sample: sample_rate,
            prepared: Marks::default(),
            logged: Marks::default(),
            applied: Zxid::ZERO,
            found: Vec::new(),
            interval_start: Millis(0),
            count: 0,
        }
    }

    const fn is_on(&self) -> bool {
        self.threshold_ms != u64::MAX || self.exporter.is_some()
    }

    /// Records that this server has prepared all transactions up to `last`, or received them from the leader.
    pub(crate) fn prepared(&mut self, last: Zxid, now: Millis) {
        if self.is_on() {
            self.prepared.note(last, now);
        }
    }

    /// Records that all transactions up to `last` are in the log.
    pub(crate) fn logged(&mut self, last: Option<Zxid>, now: Millis) {
        if let Some(last) = last.filter(|_| self.is_on()) {
            self.logged.note(last, now);
        }
    }

    /// Records that a transaction has been applied.
    pub(crate) const fn applied(&mut self, zxid: Zxid) {
        self.applied = zxid;
    }

    /// Checks whether a completed request was slow or is sampled for OpenTelemetry, and if so, saves it for reporting.
    ///
    /// - `client` returns the client's session id and address.
    /// - `txn` is the request's transaction, if the request is a write.
    /// - `now` is when this server began applying the current batch of transactions.
    pub(crate) fn observe(
        &mut self,
        client: impl FnOnce() -> (SessionId, SocketAddr),
        answered: &Answered,
        txn: Option<&Txn>,
        now: Millis,
    ) {
        let is_sampled = self.exporter.is_some() && self.draw_sample();
        if is_sampled || now.since(answered.received) >= self.threshold_ms {
            self.add(client(), answered, txn, now, is_sampled);
        }
    }

    /// Returns whether to sample the current request for export to OpenTelemetry. One in every `sample_rate` calls
    /// returns `true`.
    const fn draw_sample(&mut self) -> bool {
        self.until_sample -= 1;
        let is_sampled = self.until_sample == 0;
        if is_sampled {
            self.until_sample = self.sample_rate;
        }
        is_sampled
    }

    #[cold]
    fn add(
        &mut self,
        (session, peer): (SessionId, SocketAddr),
        answered: &Answered,
        txn: Option<&Txn>,
        now: Millis,
        is_sampled: bool,
    ) {
        let mut is_logged = now.since(answered.received) >= self.threshold_ms;
        if is_logged {
            if now.since(self.interval_start) >= INTERVAL_MS {
                self.log_omitted();
                self.interval_start = now;
                self.count = 0;
            }
            self.count += 1;
            is_logged = self.count <= LINES_MAX;
        }
        if !is_logged && !is_sampled {
            return;
        }
        self.found.push(Found {
            request: Observed {
                operation: name_of(answered.op),
                path: txn.and_then(path_of).map(shortened),
                error: txn
                    .and_then(error_of)
                    .or_else(|| answered.is_refused.then(|| "Refused".to_owned())),
                session,
                peer,
            },
            stages: self.stages(answered, txn.is_some(), now),
            is_logged,
        });
    }

    fn stages(&self, answered: &Answered, is_write: bool, now: Millis) -> Stages {
        let taken = answered.taken.max(answered.received).min(now);
        let time_of = |marks: &Marks| marks.time_of(answered.zxid).filter(|_| is_write);
        // A `sync` request has no transaction to prepare or log, so treat it as waiting for the quorum from the moment
        // it was dequeued.
        let prepared = time_of(&self.prepared).map_or(taken, |time| time.clamp(taken, now));
        // There might be no timestamp for the log write yet. A quorum of other servers can commit a transaction before
        // this server has logged it.
        let logged = time_of(&self.logged).map_or(prepared, |time| time.clamp(prepared, now));
        Stages {
            received: answered.received,
            taken,
            prepared,
            logged,
            applying: now,
        }
    }

    /// Returns whether there are requests to log or export. Call [`SlowRequests::report`] after their replies have been
    /// sent.
    pub(crate) const fn has_found(&self) -> bool {
        !self.found.is_empty()
    }

    /// Logs and exports the requests collected by [`SlowRequests::observe`]. The two arguments are the times just
    /// before and just after the replies were written to the sockets.
    #[cold]
    pub(crate) fn report(&mut self, applied: Millis, replied: Now) {
        for Found {
            request,
            stages,
            is_logged,
        } in self.found.drain(..)
        {
            let total_ms = replied.mono.since(stages.received);
            let lengths = [
                ("queue", stages.taken.since(stages.received)),
                ("propose", stages.prepared.since(stages.taken)),
                ("disk", stages.logged.since(stages.prepared)),
                ("quorum", stages.applying.since(stages.logged)),
                ("apply", applied.since(stages.applying)),
                ("reply", replied.mono.since(applied)),
            ];
            if is_logged {
                let [queue_ms, propose_ms, disk_ms, quorum_ms, apply_ms, reply_ms] = lengths.map(|(_, ms)| ms);
                tracing::warn!(
                    target: LOG_TARGET,
                    operation = request.operation,
                    path = request.path,
                    session = %request.session,
                    peer = %request.peer,
                    total_ms,
                    queue_ms,
                    propose_ms,
                    disk_ms,
                    quorum_ms,
                    apply_ms,
                    reply_ms,
                    "slow request"
                );
            }
            if let Some(exporter) = &self.exporter {
                exporter.add(Traced {
                    request,
                    received: WallMillis(replied.wall.0 - i64::try_from(total_ms).unwrap_or(0)),
                    stages: lengths,
                });
            }
        }
    }

    fn log_omitted(&self) {
        let omitted = self.count.saturating_sub(LINES_MAX);
        if omitted > 0 {
            tracing::warn!(target: LOG_TARGET, omitted, "some slow requests were omitted from the log");
        }
    }

    /// Discards the timestamps of applied transactions.
    pub(crate) fn forget_applied(&mut self) {
        self.prepared.forget(self.applied);
        self.logged.forget(self.applied);
    }

    /// Discards all timestamps, because a new leader may make this server roll back some transactions.
    pub(crate) fn forget(&mut self) {
        self.prepared = Marks::default();
        self.logged = Marks::default();
    }
}

/// Returns the name of an operation, such as `setData`.
pub(crate) fn name_of(op: i32) -> String {
    let Some(op) = OpCode::from_i32(op) else {
        return op.to_string();
    };
    let mut name = format!("{op:?}");
    name[..1].make_ascii_lowercase();
    name
}

/// Returns the name of the error with which a write has failed.
fn error_of(txn: &Txn) -> Option<String> {
    match txn {
        // In a failed multi, the operations before the one at fault have the code 0.
        Txn::Multi(parts) => parts.iter().find_map(error_of),
        Txn::Error { err } if *err != 0 => {
            Some(ErrorCode::from_i32(*err).map_or_else(|| err.to_string(), |code| format!("{code:?}")))
        }
        _ => None,
    }
}

pub(crate) fn shortened(path: &str) -> String {
    match path.char_indices().nth(PATH_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &path[..end]),
        None => path.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use zebu_proto::Xid;
    use zebu_testkit::captured_log::CapturedLog;

    use super::*;

    fn slow_requests() -> SlowRequests {
        SlowRequests::new(&Config::for_test(Path::new("/data")))
    }

    fn at(mono: u64) -> Now {
        Now {
            mono: Millis(mono),
            wall: WallMillis(0),
        }
    }

    fn answered(zxid: i64) -> Answered {
        Answered {
            op: OpCode::Delete.code(),
            is_refused: false,
            xid: Xid(1),
            zxid: Zxid(zxid),
            received: Millis(100),
            received_ns: 0,
            taken: Millis(110),
            bytes: 10,
        }
    }

    fn log_of(act: impl FnOnce()) -> String {
        let log = CapturedLog::default();
        tracing::subscriber::with_default(log.clone(), act);
        log.take()
    }

    #[test]
    fn time_of_a_slow_write_is_divided_among_its_stages() {
        let mut slow = slow_requests();
        slow.prepared(Zxid(3), Millis(130));
        slow.prepared(Zxid(9), Millis(900));
        slow.logged(Some(Zxid(2)), Millis(140));
        slow.logged(Some(Zxid(5)), Millis(170));
        let path = format!("/\n{}", "x".repeat(300));
        let txn = Txn::Delete { path };
        let log = log_of(|| {
            let peer = ([127, 0, 0, 1], 1).into();
            slow.observe(|| (SessionId(1), peer), &answered(3), Some(&txn), Millis(1200));
            slow.report(Millis(1201), at(1203));
        });
        let times = "total_ms=1103 queue_ms=10 propose_ms=20 disk_ms=40 quorum_ms=1030 apply_ms=1 reply_ms=2";
        assert!(log.contains(times), "{log}");
        assert!(
            log.contains("operation=\"delete\"") && log.len() < 600 && log.lines().count() == 1,
            "{log}"
        );
    }

    #[test]
    fn few_slow_requests_are_logged_and_the_others_counted() {
        let mut slow = slow_requests();
        let log = log_of(|| {
            for now in [10_000, 20_000] {
                for _ in 0..LINES_MAX + 5 {
                    slow.observe(
                        || (SessionId(1), ([127, 0, 0, 1], 1).into()),
                        &answered(3),
                        None,
                        Millis(now),
                    );
                }
                slow.report(Millis(now), at(now));
            }
        });
        assert_eq!(
            log.lines().filter(|line| line.contains("total_ms")).count() as u64,
            2 * LINES_MAX
        );
        assert!(log.contains("omitted=5"), "{log}");
    }

    #[test]
    fn sampled_requests_are_exported_beyond_the_limit_of_log_lines() {
        let collector = std::net::TcpListener::bind(("127.0.0.1", 0)).unwrap();
        let mut config = Config::for_test(Path::new("/data"));
        config.spans.endpoint = Some(format!("http://{}/v1/traces", collector.local_addr().unwrap()));
        config.spans.sample_rate = 4;
        let mut slow = SlowRequests::new(&config);
        for _ in 0..100 {
            slow.observe(
                || (SessionId(1), ([127, 0, 0, 1], 1).into()),
                &answered(3),
                None,
                Millis(10_100),
            );
        }
        let logged = slow.found.iter().filter(|found| found.is_logged).count() as u64;
        assert_eq!(logged, LINES_MAX);
        // Of the 100 slow requests, 10 are logged (the first ten) and 25 are sampled for OpenTelemetry (every fourth
        // one). Two requests are in both groups.
        assert_eq!(slow.found.len(), 10 + 25 - 2);
    }

    #[test]
    fn times_are_kept_only_until_transactions_are_applied() {
        let mut marks = Marks::default();
        for zxid in 1..1000 {
            marks.note(Zxid(zxid), Millis(zxid.cast_unsigned() / 100));
        }
        assert_eq!(marks.0.len(), 10);
        assert_eq!(marks.time_of(Zxid(250)), Some(Millis(2)));
        marks.forget(Zxid(998));
        assert_eq!(marks.0.len(), 1);
        assert_eq!(marks.time_of(Zxid(1000)), None);
    }
}
