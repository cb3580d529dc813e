//! Measures how many clients can connect to a server per second. Each client opens a TCP connection, performs a TLS
//! handshake if requested, and opens a session.

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use serde::Serialize;

use crate::bystander::joined;
use crate::load::{Latency, histogram, nanos};
use crate::session::Session;
use crate::tls::Tls;
use crate::{BenchError, cpu};

/// Clients that connect again and again.
#[derive(Debug, Clone)]
pub struct Arrivals {
    /// Address of the server.
    pub server: SocketAddr,
    /// Certificates for TLS. `None` connects in plain text.
    pub tls: Option<Tls>,
    /// Process ids of the server, for measuring its CPU time. May be empty.
    pub server_pids: Vec<u32>,
    /// Number of clients that connect at the same time. Each client has its own thread.
    pub clients: usize,
    /// Time before the measurement.
    pub warm_up: Duration,
    /// Time of the measurement.
    pub measured: Duration,
}

/// Results of a run.
#[derive(Debug, Clone, Serialize)]
pub struct Outcome {
    /// Same as in [`Arrivals`].
    pub clients: usize,
    /// TLS version and cipher suite of the connections. `None` without TLS.
    pub tls: Option<String>,
    /// Duration of the measurement in seconds.
    pub seconds: f64,
    /// Number of sessions that the server granted during the measurement.
    pub arrivals: u64,
    /// Sessions per second.
    pub arrivals_per_second: f64,
    /// Time from connecting to the new session, in microseconds.
    pub latency_us: Latency,
    /// Time from starting to connect until the session is open, in microseconds.
    pub server_cpu_us_per_arrival: Option<f64>,
    /// CPU time of the generator per new session, in microseconds.
    pub generator_cpu_us_per_arrival: f64,
}

impl Arrivals {
    /// Has each client repeatedly connect, open a session, close it and disconnect. Closing is part of the measurement,
    /// because open sessions would otherwise pile up on the server.
    ///
    /// # Errors
    /// If a client gets no session.
    pub fn run(&self) -> Result<Outcome, BenchError> {
        if !(1..=10_000).contains(&self.clients) {
            return Err(BenchError::Parameters("clients: 1 to 10000".to_owned()));
        }
        let first = Session::open_with(self.server, self.tls.as_ref())?;
        let protection = first.protection();
        first.close()?;
        let start = Instant::now() + self.warm_up;
        let end = start + self.measured;
        let (latencies, server_micros, generator_micros) = thread::scope(|scope| {
            let clients: Vec<_> = (0..self.clients)
                .map(|_| scope.spawn(|| self.arrive(start, end)))
                .collect();
            thread::sleep(start.saturating_duration_since(Instant::now()));
            let server_before = cpu::total_micros(&self.server_pids)?;
            let generator_before = cpu::process_micros(std::process::id())?;
            thread::sleep(end.saturating_duration_since(Instant::now()));
            let server = cpu::total_micros(&self.server_pids)?;
            let generator = cpu::process_micros(std::process::id())? - generator_before;
            let mut latencies = histogram();
            for client in clients {
                latencies
                    .add(joined(client)?)
                    .expect("both histograms have the same range");
            }
            let server = server.zip(server_before).map(|(after, before)| after - before);
            Ok::<_, BenchError>((latencies, server, generator))
        })?;
        let arrivals = latencies.len();
        let seconds = self.measured.as_secs_f64();
        Ok(Outcome {
            clients: self.clients,
            tls: protection,
            seconds,
            arrivals,
            arrivals_per_second: arrivals as f64 / seconds,
            latency_us: Latency::of(&latencies),
            server_cpu_us_per_arrival: server_micros.map(|micros| micros as f64 / arrivals as f64),
            generator_cpu_us_per_arrival: generator_micros as f64 / arrivals as f64,
        })
    }

    /// Runs one client until `end`. Returns a histogram of how long sessions took to open, ignoring those before
    /// `start`.
    fn arrive(&self, start: Instant, end: Instant) -> Result<Histogram<u64>, BenchError> {
        let mut latencies = histogram();
        loop {
            let began = Instant::now();
            if began >= end {
                return Ok(latencies);
            }
            let session = Session::open_with(self.server, self.tls.as_ref())?;
            let now = Instant::now();
            if (start..end).contains(&now) {
                latencies.saturating_record(nanos(now - began));
            }
            session.close()?;
        }
    }
}
