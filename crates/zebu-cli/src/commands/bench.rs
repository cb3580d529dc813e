//! `zebu bench`: measures the rate and the latency of any ZooKeeper.

use std::fmt::Write as _;
use std::process::{self, ExitCode};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use indicatif::{HumanCount, ProgressStyle};
use zebu_client::{ClientError, Connector, Loss};
use zebu_load::{Area, BenchError, Control, Extent, Keys, Kind, Load, Outcome, Spacing, joined};
use zebu_proto::ErrorCode;

use crate::common::exit_codes::{self, Failure, INVALID_ARGUMENTS};
use crate::common::options::{self, SessionOptions};
use crate::common::output::print;
use crate::common::servers::ServerOption;
use crate::common::text::say;
use crate::common::{json, processes};

pub(crate) const CODES: [(u8, &str); 4] = [
    (0, "all loads were measured, and the benchmark's znode was removed"),
    (
        1,
        "a server is unreachable, refuses a request or answers wrongly, or the cleanup failed",
    ),
    INVALID_ARGUMENTS,
    (
        130,
        "Ctrl-C ended the run (after another signal, the code is 128 plus the signal's number)",
    ),
];
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

/// Measure the throughput and latency of zebu or Java servers.
///
/// A load is one kind of traffic, such as reads or writes. The loads run one after the other. They keep their test data
/// below a new znode, /zebu-bench-XXXXXXXX. That znode is removed at the end, even after Ctrl-C or a failure. Unless
/// you set --rate, the benchmark sends as fast as it can, which slows down other clients. The connections are
/// distributed evenly among the servers. If the list of servers ends with a chroot, the znode at that path must already
/// exist.
#[derive(Args)]
#[command(after_help = exit_codes::help("Loads:
  get, set     read or write a random key
  create       create a new znode
  multi        set ten random keys in one request
  mixed        nine reads for one write; mixed:0.5 makes half of the requests reads
  list         list a znode with --keys children
  inserts      imitate ClickHouse: alternate between a multi of five operations and a list with a watch
  lock         all connections compete for one lock; the latency is the wait for it
  sessions     connect, open a session and close it
  watch        all connections watch one znode; the latency is the time until all are notified of a change

Examples:
  zebu bench                                           # 32 clients that wait for each reply
  zebu bench -s zk1,zk2,zk3 set multi --in-flight 100  # the most that an ensemble can write
  zebu bench -s zk1/test set --rate 500 --json         # the latency under a gentle load, below /test", &CODES))]
pub(crate) struct Bench {
    /// The loads to measure.
    #[arg(value_name = "LOAD", default_values = ["get", "set", "create", "mixed"])]
    loads: Vec<Kind>,
    #[command(flatten)]
    server: ServerOption,
    /// Number of connections, each with its own session. A server normally accepts at most 60 from one address.
    #[arg(short, long, value_name = "N", default_value_t = 32)]
    connections: usize,
    /// Number of requests that each connection sends without waiting for their replies.
    #[arg(short, long, value_name = "N", default_value_t = 1, visible_alias = "outstanding")]
    in_flight: usize,
    /// How long to measure each load.
    #[arg(short, long, value_name = "TIME", default_value = "5s", value_parser = options::duration, visible_alias = "seconds")]
    duration: Duration,
    /// How long each load runs before the measurement starts. The load `create` has no warm-up. A Java server that has
    /// just started needs minutes to warm up.
    #[arg(long, value_name = "TIME", default_value = "1s", value_parser = options::duration)]
    warm_up: Duration,
    /// Send this many operations per second, over all connections together. Each request then has a scheduled time. If
    /// a request is sent late, the delay counts as part of its latency.
    #[arg(long, value_name = "N")]
    rate: Option<f64>,
    /// Length of each znode's data.
    #[arg(long, value_name = "BYTES", default_value_t = 100)]
    data_bytes: usize,
    /// Number of znodes, called keys, that the loads read and write in random order.
    #[arg(long, value_name = "N", default_value_t = 1000)]
    keys: u64,
    /// Stop the load `create` after this many znodes, so that it does not fill the memory of the servers [default: the
    /// number of znodes that fit into about 50 MB].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    max_nodes: Option<u64>,
    /// Number of threads that send requests. One thread can send about 100,000 requests per second.
    #[arg(long, value_name = "N", default_value_t = 1)]
    threads: usize,
    /// Print one JSON document instead of a table.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    session: SessionOptions,
}

impl Bench {
    /// Runs the command.
    pub(crate) fn run(self) -> ExitCode {
        match self.try_run() {
            Ok(code) => code.into(),
            Err(failure) if self.json => exit_codes::fail(failure.code, failure.text),
            Err(failure) => {
                say("bench", failure.text);
                failure.code.into()
            }
        }
    }

    fn try_run(&self) -> Result<u8, Failure> {
        let named = self.server.or_local(&self.session.protection);
        let servers = named.parse()?;
        let connector = self.session.connector(&servers)?;
        let area = Area::below(connector.clone(), &servers.chroot);
        let loads: Result<Vec<Load>, _> = self
            .loads
            .iter()
            .map(|kind| self.load(*kind, &connector, &area))
            .collect();
        let loads = loads.map_err(|error| Failure::of_arguments(error.to_string()))?;
        if self.duration.is_zero() {
            return Err(Failure::of_arguments("--duration must be longer than 0".to_owned()));
        }
        // If this fails, the connection that exceeds the limit reports it.
        let _ = rlimit::increase_nofile_limit(u64::MAX);
        let (control, signal_code) = stop_on_signals(area.path())?;
        if let Err(error) = area.create() {
            if matches!(error, ClientError::ConnectionLost(_) | ClientError::Timeout(_)) {
                remove(&area)?;
            }
            return Err(not_created(&area, &error));
        }
        let mut outcomes = Vec::new();
        let mut measured = self.measure_all(&loads, &control, &mut outcomes);
        let removed = remove(&area);
        if self.json && measured.is_ok() {
            let is_complete = outcomes.len() == loads.len();
            let result = serde_json::json!({ "servers": named.text, "complete": is_complete, "results": outcomes });
            measured = print(json::escaped(result)).map(drop);
        }
        if let (Err(failure), Err(_)) = (&measured, &removed) {
            say("bench", &failure.text);
        }
        removed.and(measured)?;
        Ok(signal_code.load(Ordering::SeqCst))
    }

    fn load(&self, kind: Kind, connector: &Connector, area: &Area) -> Result<Load, BenchError> {
        /// A Java server needs about this much memory for a node, besides its data.
        const NODE_BYTES: u64 = 400;
        let keys = Keys::new(self.keys, self.data_bytes)?;
        let nodes_max = self
            .max_nodes
            .unwrap_or(50_000_000 / (NODE_BYTES + self.data_bytes as u64));
        let (warm_up, ops_max) = match kind {
            Kind::Create => (Duration::ZERO, nodes_max),
            _ => (self.warm_up, u64::MAX),
        };
        let load = Load {
            connector: connector.clone(),
            root: area.path().to_owned(),
            server_pids: Vec::new(),
            kind,
            connections: self.connections,
            outstanding: self.in_flight,
            rate: self.rate,
            spacing: Spacing::Even,
            threads: self.threads,
            keys,
            extent: Extent {
                warm_up,
                measured: self.duration,
                ops_max,
            },
        };
        load.check().map(|()| load)
    }

    /// Measures the loads until one fails or is stopped. Prints each row of the table as soon as it is known.
    fn measure_all(&self, loads: &[Load], control: &Control, outcomes: &mut Vec<Outcome>) -> Result<(), Failure> {
        for load in loads {
            let measured = measure(load, control);
            if control.is_stopped() {
                break;
            }
            let outcome = measured.map_err(|error| failed(load, &error))?;
            if !self.json {
                if outcomes.is_empty() {
                    print(row([
                        "load", "clients", "ops/s", "p50 ms", "p99 ms", "p99.9 ms", "max ms",
                    ]
                    .map(String::from)))?;
                }
                print(row(cells(&outcome)))?;
            }
            outcomes.push(outcome);
        }
        Ok(())
    }
}

/// Makes the first signal stop the run, and the second end the process. Returns the control of the run, and the exit
/// code, which is 0 until a signal arrives.
fn stop_on_signals(node: &str) -> Result<(Arc<Control>, Arc<AtomicU8>), Failure> {
    /// `timeout` and some shells send one signal twice: to the process and to its group.
    const REPEATS_WITHIN: Duration = Duration::from_millis(300);
    let (control, code) = (Arc::new(Control::default()), Arc::new(AtomicU8::new(0)));
    let (result, node, first) = (
        (control.clone(), code.clone()),
        node.to_owned(),
        std::sync::OnceLock::new(),
    );
    processes::on_signals(&processes::ENDING, move |signal, _| {
        let signal_code = u8::try_from(128 + signal.as_raw()).unwrap_or(u8::MAX);
        if first.set(Instant::now()).is_ok() {
            code.store(signal_code, Ordering::SeqCst);
            control.stop();
            say(
                "bench",
                format_args!("stopping, and removing {node}; a second signal ends at once"),
            );
        } else if first.get().is_some_and(|first| first.elapsed() > REPEATS_WITHIN) {
            say("bench", left_behind(&node));
            json::print_notes();
            process::exit(signal_code.into());
        }
    })?;
    Ok(result)
}

/// Runs one load, and shows its progress.
fn measure(load: &Load, control: &Control) -> Result<Outcome, BenchError> {
    let total = load.extent.warm_up + load.extent.measured;
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let style = ProgressStyle::with_template("{prefix} {wide_bar} {msg:>16}").expect("the template is valid");
    let bar = options::progress("preparing", Some(millis(total)));
    let bar = bar.with_style(style).with_prefix(load.kind.to_string());
    thread::scope(|scope| {
        // Nothing is sent: the channel closes when the load has ended.
        let (running, ended) = channel::<()>();
        let measuring = scope.spawn(move || {
            let _running = running;
            load.run(control)
        });
        let (mut ops, mut since, mut began) = (control.ops(), Instant::now(), None);
        while ended.recv_timeout(PROGRESS_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            let more = control.ops() - ops;
            if more > 0 || began.is_some() {
                bar.set_position(millis(began.get_or_insert(since).elapsed()));
                bar.set_message(format!(
                    "{} ops/s",
                    HumanCount(more * 1000 / millis(since.elapsed()).max(1))
                ));
            }
            (ops, since) = (ops + more, Instant::now());
            bar.tick();
        }
        joined(measuring)
    })
}

fn remove(area: &Area) -> Result<(), Failure> {
    let bar = options::progress("removing znodes", None);
    let removed = area.remove(|nodes| bar.inc(nodes as u64));
    removed.map_err(|error| Failure::of_server(format!("{error}; {}", left_behind(area.path()))))
}

fn left_behind(node: &str) -> String {
    format!("{node} is left behind; remove it with `deleteall {node}` in `zebu shell`")
}

fn not_created(area: &Area, error: &ClientError) -> Failure {
    let hint = match error.code() {
        Some(ErrorCode::NoNode) => "; the znode after the servers must exist",
        Some(ErrorCode::NoAuth) => "; log in, or name a znode that you may write to, as in --server HOST/tmp",
        _ => "",
    };
    Failure::of_server(format!("cannot create {}: {error}{hint}", area.path()))
}

fn failed(load: &Load, error: &BenchError) -> Failure {
    let hint = match error {
        BenchError::Parameters(text) => return Failure::of_arguments(text.clone()),
        // The first session of the command was accepted, so the server was there.
        BenchError::Connect {
            source: ClientError::NotConnected(Loss::Closed | Loss::NotServing(_) | Loss::Io { .. }),
            ..
        } if load.connections > 1 => {
            "; if the server runs, it may accept fewer connections from one address (maxClientCnxns)"
        }
        _ => "",
    };
    Failure::of_server(format!("the load {} has failed: {error}{hint}", load.kind))
}

fn cells(outcome: &Outcome) -> [String; 7] {
    let ms = |us: f64| match outcome.ops {
        0 => "-".to_owned(),
        _ => format!("{:.3}", us / 1000.0),
    };
    let (latency, rate) = (outcome.latency_us, outcome.ops_per_second);
    [
        outcome.load.clone(),
        format!("{} x {}", outcome.connections, outcome.in_flight),
        format!("{rate:.*}", usize::from(rate < 100.0)),
        ms(latency.p50),
        ms(latency.p99),
        ms(latency.p99_9),
        ms(latency.max),
    ]
}

fn row([load, figures @ ..]: [String; 7]) -> String {
    figures.iter().fold(format!("{load:<10}"), |mut line, figure| {
        // Writing to a string cannot fail.
        let _ = write!(line, " {figure:>10}");
        line
    })
}
