//! A load run. Each connection keeps a fixed number of requests outstanding, or sends requests at fixed times.

use std::net::SocketAddr;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use mio::{Events, Interest, Poll, Token};
use serde::Serialize;

use crate::connection::{Connection, ReadBuffers, Schedule};
use crate::session::Session;
use crate::tls::Tls;
use crate::workload::{Keys, Mix, Requests};
use crate::{BenchError, cpu};

/// A run is aborted if no reply arrives for this long. No healthy server pauses that long.
const STALL: Duration = Duration::from_secs(30);
/// With at least this many requests outstanding, a thread pauses before reading so that replies can accumulate.
///
/// Without the pause, a server that sends replies one at a time wakes the generator for each of them, and on a shared
/// machine the generator then steals CPU time from the server. With a Java server on two cores and 3200 outstanding
/// requests, the generator used 4 µs per operation and the server's throughput dropped by a quarter. A client on
/// another machine would not have this effect.
const GATHER_OUTSTANDING_MIN: usize = 256;
/// How long to pause so that replies can accumulate. To run out of requests during the pause, a server with 256
/// outstanding would have to complete half a million per second (proportionally more with more outstanding). No real
/// server is that fast.
const GATHER_PAUSE: Duration = Duration::from_micros(500);
/// Skip the pause if the last read answered at least 1/16 of the outstanding requests. A server that fast could run out
/// of requests during a pause.
const GATHERED_ENOUGH: usize = 16;
/// Longest sleep between socket reads when the next scheduled request is due within 2 ms.
const SCHEDULE_PAUSE_MAX: Duration = Duration::from_micros(50);
/// Maximum recorded latency in nanoseconds; longer latencies are clamped to it. The minimum is 1 ns.
const LATENCY_MAX_NANOS: u64 = 60_000_000_000;
/// Number of significant digits of recorded latencies. Three digits give an accuracy of 0.1 %.
const LATENCY_DIGITS: u8 = 3;

/// Parameters of a run.
#[derive(Debug, Clone)]
pub struct Load {
    /// Addresses of the servers. The connections are distributed evenly among them.
    pub servers: Vec<SocketAddr>,
    /// Certificates for TLS. `None` sends everything in plain text.
    pub tls: Option<Tls>,
    /// Process ids of the servers, for measuring their CPU time. May be empty.
    pub server_pids: Vec<u32>,
    /// Number of connections, each with its own session.
    pub connections: usize,
    /// Number of requests that each connection keeps outstanding.
    pub outstanding: usize,
    /// Target operations per second across all connections. `None` means as fast as the server can process them.
    pub rate: Option<f64>,
    /// Number of threads that the generator uses. The connections are distributed evenly among them.
    pub threads: usize,
    /// The operations to send.
    pub mix: Mix,
    /// The znodes to read and write.
    pub keys: Keys,
    /// Length of the run.
    pub extent: Extent,
}

/// Length of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Extent {
    /// A fixed duration, measured after a warm-up.
    Time {
        /// Warm-up time before the measurement, during which caches fill and a Java server JIT-compiles its code.
        warm_up: Duration,
        /// Time of the measurement.
        measured: Duration,
    },
    /// A fixed number of operations. All of them are measured.
    Ops(u64),
}

/// Results of a run.
#[derive(Debug, Clone, Serialize)]
pub struct Outcome {
    /// The mix of operations, written as on the command line.
    pub op: String,
    /// Same as in [`Load`].
    pub connections: usize,
    /// Same as in [`Load`].
    pub outstanding: usize,
    /// Same as in [`Load`].
    pub threads: usize,
    /// Number of keys.
    pub keys: u64,
    /// Length of each key's data in bytes.
    pub data_bytes: usize,
    /// TLS version and cipher suite of the connections. `None` without TLS.
    pub tls: Option<String>,
    /// Duration of the measurement in seconds.
    pub seconds: f64,
    /// Number of replies during the measurement. The generator has checked every reply.
    pub ops: u64,
    /// Replies per second.
    pub ops_per_second: f64,
    /// Latency in microseconds: the time from creating a request, or from its scheduled time, to reading its reply.
    pub latency_us: Latency,
    /// Combined CPU time of all servers per operation, in microseconds. `None` if no process ids were given.
    pub server_cpu_us_per_op: Option<f64>,
    /// Generator CPU time per operation, in microseconds.
    pub generator_cpu_us_per_op: f64,
}

/// The distribution of latencies, in microseconds.
#[derive(Debug, Clone, Copy, Serialize)]
pub struct Latency {
    /// Arithmetic mean.
    pub mean: f64,
    /// Median.
    pub p50: f64,
    /// 90th percentile.
    pub p90: f64,
    /// 99th percentile.
    pub p99: f64,
    /// 99.9th percentile.
    pub p99_9: f64,
    /// Maximum.
    pub max: f64,
}

impl Load {
    /// Creates the keys, opens the sessions, sends the load and closes the sessions.
    ///
    /// # Errors
    /// Any error that invalidates the results, such as a lost connection, a wrong reply or a server that stops
    /// replying.
    pub fn run(&self) -> Result<Outcome, BenchError> {
        self.check()?;
        let mut first = Session::open_with(self.server(0), self.tls.as_ref())?;
        let protection = first.protection();
        self.keys.prepare(&mut first)?;
        first.close()?;
        let mut groups = Vec::new();
        for thread in 0..self.threads {
            groups.push(self.connections_of(thread)?);
        }
        let (tallies, server_micros, generator_micros) = self.drive(groups)?;
        Ok(self.outcome(&tallies, protection, server_micros, generator_micros))
    }

    fn check(&self) -> Result<(), BenchError> {
        let sensible = !self.servers.is_empty()
            && self.threads >= 1
            && (self.threads..=100_000).contains(&self.connections)
            && (1..=100_000).contains(&self.outstanding)
            && self.rate.is_none_or(|rate| (0.1..=1e8).contains(&rate));
        if sensible {
            return Ok(());
        }
        Err(BenchError::Parameters(
            "connections and outstanding: 1 to 100000 each; at most one thread per connection; rate: 0.1 to 100000000"
                .to_owned(),
        ))
    }

    fn server(&self, connection: usize) -> SocketAddr {
        self.servers[connection % self.servers.len()]
    }

    /// Opens the connections of one thread.
    fn connections_of(&self, thread: usize) -> Result<Vec<Connection>, BenchError> {
        (thread..self.connections)
            .step_by(self.threads)
            .map(|index| {
                // A follower opens a session only after it has applied all earlier writes. The keys therefore exist on
                // every server.
                let mut session = Session::open_with(self.server(index), self.tls.as_ref())?;
                let requests = Requests::new(self.mix, &self.keys, &mut session)?;
                let schedule = self.schedule(index);
                Connection::new(index, session, requests, self.outstanding, schedule, self.budget(index))
            })
            .collect()
    }

    /// Returns a connection's send schedule. Schedules are staggered so that requests from all connections are evenly
    /// spaced.
    fn schedule(&self, connection: usize) -> Option<Schedule> {
        let between = Duration::from_secs_f64(1.0 / self.rate?);
        let of_all = |count: usize| nanos(between.saturating_mul(u32::try_from(count).unwrap_or(u32::MAX)));
        Some(Schedule {
            next: of_all(connection),
            interval: of_all(self.connections).max(1),
        })
    }

    /// Returns the number of requests that a connection may send.
    fn budget(&self, connection: usize) -> u64 {
        match self.extent {
            Extent::Time { .. } => u64::MAX,
            Extent::Ops(ops) => {
                let connections = self.connections as u64;
                ops / connections + u64::from((connection as u64) < ops % connections)
            }
        }
    }

    /// Runs the worker threads. Returns each thread's results, plus the CPU time used by the servers and by the
    /// generator during the measurement.
    fn drive(&self, groups: Vec<Vec<Connection>>) -> Result<(Vec<Tally>, Option<u64>, u64), BenchError> {
        let origin = Instant::now();
        let (report, reports) = mpsc::channel();
        let window = Window::of(self.extent);
        thread::scope(|scope| {
            for group in groups {
                let report = report.clone();
                scope.spawn(move || {
                    let tally = Worker::new(group, origin, window).and_then(Worker::run);
                    // Ignore errors: sending fails only if another thread has failed. The receiver has then stopped,
                    // and the results of this thread are not needed.
                    let _ = report.send(tally);
                });
            }
            drop(report);
            let mut tallies = Vec::new();
            if let Extent::Time { warm_up, .. } = self.extent {
                collect_until(Some(origin + warm_up), &reports, &mut tallies)?;
            }
            let server_before = self.server_micros()?;
            let generator_before = cpu::process_micros(std::process::id())?;
            let end = match self.extent {
                Extent::Time { warm_up, measured } => Some(origin + warm_up + measured),
                Extent::Ops(_) => None,
            };
            collect_until(end, &reports, &mut tallies)?;
            let server = self
                .server_micros()?
                .zip(server_before)
                .map(|(after, before)| after - before);
            let generator = cpu::process_micros(std::process::id())? - generator_before;
            collect_until(None, &reports, &mut tallies)?;
            Ok((tallies, server, generator))
        })
    }

    fn server_micros(&self) -> Result<Option<u64>, BenchError> {
        cpu::total_micros(&self.server_pids)
    }

    fn outcome(
        &self,
        tallies: &[Tally],
        protection: Option<String>,
        server_micros: Option<u64>,
        generator_micros: u64,
    ) -> Outcome {
        let mut latencies = histogram();
        for tally in tallies {
            latencies
                .add(&tally.latencies)
                .expect("both histograms have the same range");
        }
        let ops = latencies.len();
        let seconds = match self.extent {
            Extent::Time { measured, .. } => measured.as_secs_f64(),
            Extent::Ops(_) => {
                let last = tallies.iter().map(|tally| tally.last_reply).max().unwrap_or(0);
                Duration::from_nanos(last).as_secs_f64()
            }
        };
        Outcome {
            op: self.mix.to_string(),
            connections: self.connections,
            outstanding: self.outstanding,
            threads: self.threads,
            keys: self.keys.count(),
            data_bytes: self.keys.data_bytes(),
            tls: protection,
            seconds,
            ops,
            ops_per_second: ops as f64 / seconds,
            latency_us: Latency::of(&latencies),
            server_cpu_us_per_op: server_micros.map(|micros| micros as f64 / ops as f64),
            generator_cpu_us_per_op: generator_micros as f64 / ops as f64,
        }
    }
}

impl Latency {
    pub(crate) fn of(latencies: &Histogram<u64>) -> Self {
        let at = |quantile| latencies.value_at_quantile(quantile) as f64 / 1000.0;
        Self {
            mean: latencies.mean() / 1000.0,
            p50: at(0.5),
            p90: at(0.9),
            p99: at(0.99),
            p99_9: at(0.999),
            max: latencies.max() as f64 / 1000.0,
        }
    }
}

/// Returns an empty histogram of latencies in nanoseconds.
pub(crate) fn histogram() -> Histogram<u64> {
    Histogram::new_with_max(LATENCY_MAX_NANOS, LATENCY_DIGITS).expect("the constants are within the library's limits")
}

/// Collects the threads' reports until the deadline `then`, or until all threads have reported. Returns immediately if
/// a thread reports an error.
fn collect_until(
    then: Option<Instant>,
    reports: &mpsc::Receiver<Result<Tally, BenchError>>,
    tallies: &mut Vec<Tally>,
) -> Result<(), BenchError> {
    loop {
        let wait = then.map_or(Duration::MAX, |then| then.saturating_duration_since(Instant::now()));
        match reports.recv_timeout(wait) {
            Ok(tally) => tallies.push(tally?),
            Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => return Ok(()),
        }
    }
}

/// The period that is measured, in nanoseconds since the start of the run.
#[derive(Debug, Clone, Copy)]
struct Window {
    start: u64,
    end: u64,
}

impl Window {
    fn of(extent: Extent) -> Self {
        match extent {
            Extent::Time { warm_up, measured } => Self {
                start: nanos(warm_up),
                end: nanos(warm_up.saturating_add(measured)),
            },
            Extent::Ops(_) => Self {
                start: 0,
                end: u64::MAX,
            },
        }
    }
}

/// Converts a duration to nanoseconds, saturating at 584 years.
pub(crate) fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// Results of one thread.
#[derive(Debug)]
struct Tally {
    latencies: Histogram<u64>,
    /// Time of the last reply, in nanoseconds since the start of the run.
    last_reply: u64,
}

/// One thread of the generator and its connections.
#[derive(Debug)]
struct Worker {
    poll: Poll,
    connections: Vec<Connection>,
    origin: Instant,
    window: Window,
    buffers: ReadBuffers,
    tally: Tally,
}

impl Worker {
    fn new(mut connections: Vec<Connection>, origin: Instant, window: Window) -> Result<Self, BenchError> {
        let poll = Poll::new().map_err(BenchError::Setup)?;
        for (index, connection) in connections.iter_mut().enumerate() {
            poll.registry()
                .register(
                    connection.source(),
                    Token(index),
                    Interest::READABLE | Interest::WRITABLE,
                )
                .map_err(BenchError::Setup)?;
        }
        let tally = Tally {
            latencies: histogram(),
            last_reply: 0,
        };
        Ok(Self {
            poll,
            connections,
            origin,
            window,
            buffers: ReadBuffers::new(),
            tally,
        })
    }

    fn run(mut self) -> Result<Tally, BenchError> {
        let mut events = Events::with_capacity(self.connections.len());
        let origin = self.origin;
        let clock = move || nanos(origin.elapsed());
        for connection in &mut self.connections {
            connection.send(clock())?;
        }
        let mut replies = usize::MAX;
        while !self.connections.iter().all(Connection::is_done) {
            let due = self.connections.iter().filter_map(Connection::due).min();
            if due.is_none() && self.should_gather(replies) {
                thread::sleep(GATHER_PAUSE);
            }
            replies = 0;
            self.wait(
                &mut events,
                due.map(|due| Duration::from_nanos(due.saturating_sub(clock()))),
            )?;
            for event in &events {
                let connection = &mut self.connections[event.token().0];
                if event.is_readable() || event.is_read_closed() || event.is_error() {
                    let (tally, window) = (&mut self.tally, self.window);
                    connection.receive(&mut self.buffers, clock, |sent, now| {
                        replies += 1;
                        tally.count(window, sent, now);
                    })?;
                }
                // Read the clock once per batch of replies, to get a fresh start time for the next requests.
                let now = clock();
                if now >= self.window.end {
                    connection.stop();
                }
                connection.send(now)?;
            }
            if due.is_some() {
                let now = clock();
                for connection in &mut self.connections {
                    if now >= self.window.end {
                        connection.stop();
                    }
                    connection.send(now)?;
                }
            }
        }
        for connection in self.connections {
            connection.close()?;
        }
        Ok(self.tally)
    }

    /// Returns whether to let replies accumulate before the next read. `replies` is the number of replies in the last
    /// read.
    fn should_gather(&self, replies: usize) -> bool {
        let outstanding: usize = self.connections.iter().map(Connection::in_flight).sum();
        outstanding >= GATHER_OUTSTANDING_MIN && replies < outstanding / GATHERED_ENOUGH
    }

    /// Waits until a socket is readable or writable, or until the next request is due. `pause` is the time left until
    /// that request.
    fn wait(&mut self, events: &mut Events, pause: Option<Duration>) -> Result<(), BenchError> {
        // The poller can only wait for whole milliseconds. This is too coarse for a fast schedule, so sleep instead.
        let short = pause.filter(|pause| *pause < Duration::from_millis(2));
        if let Some(short) = short {
            thread::sleep(short.min(SCHEDULE_PAUSE_MAX));
        }
        let pause = short.map_or(pause, |_| Some(Duration::ZERO));
        match self.poll.poll(events, Some(pause.unwrap_or(STALL).min(STALL))) {
            Err(e) if e.kind() == std::io::ErrorKind::Interrupted => Ok(()),
            Err(e) => Err(BenchError::Setup(e)),
            Ok(()) if events.is_empty() && pause.is_none() => Err(BenchError::Stalled {
                seconds: STALL.as_secs(),
                outstanding: self.connections.iter().map(Connection::in_flight).sum(),
            }),
            Ok(()) => Ok(()),
        }
    }
}

impl Tally {
    fn count(&mut self, window: Window, sent: u64, now: u64) {
        if (window.start..window.end).contains(&now) {
            self.latencies.saturating_record(now - sent);
            self.last_reply = now;
        }
    }
}
