//! `zebu-bench`, the command-line interface of the load generator. Each command prints one line of JSON.

use std::io::{self, Write};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, SystemTime};

use clap::{Args, Parser, Subcommand};

use zebu_bench::BenchError;
use zebu_bench::arrivals::Arrivals;
use zebu_bench::bystander::{self, Work};
use zebu_bench::fill::Tree;
use zebu_bench::load::{Extent, Load};
use zebu_bench::observers::Observers;
use zebu_bench::probe;
use zebu_bench::tls::Tls;
use zebu_bench::workload::{Keys, Mix};

#[derive(Debug, Parser)]
#[command(
    version,
    about = "Load generator for ZooKeeper servers. Prints one line of JSON.",
    after_help = "Examples:
  Latency of one client that waits for each reply:
    zebu-bench load --op get --data-bytes 1024
  Throughput of many, with the server's CPU time per operation:
    zebu-bench load --op set --data-bytes 100 --connections 32 --outstanding 100 --server-pid 4711
  Nine reads for one write, a million operations:
    zebu-bench load --op mixed:0.9 --connections 8 --outstanding 10 --ops 1000000
  New connections per second with TLS, each with a complete handshake and a new session:
    zebu-bench arrivals --server 127.0.0.1:2281 --tls-ca ca.pem --tls-client client.pem
  A million znodes of 100 bytes below 1000 parents; read them back:
    zebu-bench fill && zebu-bench check
  Wait for a server that is starting:
    zebu-bench wait --server 127.0.0.1:2181 --limit-seconds 60"
)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Send requests: every connection keeps the same number outstanding, or sends at a fixed rate (--rate).
    Load(LoadArgs),
    /// Connect, open a session, close it and disconnect, again and again.
    Arrivals(ArrivalsArgs),
    /// Create a tree of parents and children with multis.
    Fill(TreeArgs),
    /// Read back every znode of a tree that `fill` made with the same options.
    Check(TreeArgs),
    /// Measure how long a client waits while others cause much work on the server.
    Bystander(BystanderArgs),
    /// Connect stand-ins for observers to an idle leader, and count the transactions that they receive.
    Observers(ObserversArgs),
    /// Wait until the server grants a session, and print the time in microseconds since 1970.
    Wait(WaitArgs),
}

#[derive(Debug, Args)]
struct LoadArgs {
    /// Address of the client port. The connections are distributed evenly among several, separated by commas.
    #[arg(long, default_value = "127.0.0.1:2181", value_delimiter = ',')]
    server: Vec<SocketAddr>,
    /// Process ids of the servers, separated by commas, to measure their CPU time.
    #[arg(long, value_delimiter = ',')]
    server_pid: Vec<u32>,
    /// Operation: get, set, create, or mixed:<share of reads> of gets and sets.
    #[arg(long, default_value = "get")]
    op: Mix,
    /// Number of connections, each with its own session.
    #[arg(long, default_value_t = 1)]
    connections: usize,
    /// Number of requests that each connection keeps outstanding.
    #[arg(long, default_value_t = 1)]
    outstanding: usize,
    /// Operations per second of all connections together. Latencies count from the time at which a request was due.
    #[arg(long)]
    rate: Option<f64>,
    /// Number of threads of the generator.
    #[arg(long, default_value_t = 1)]
    threads: usize,
    /// Length of each znode's data in bytes.
    #[arg(long, default_value_t = 100)]
    data_bytes: usize,
    /// Number of znodes that are read and written in random order.
    #[arg(long, default_value_t = 1000)]
    keys: u64,
    /// Length of the measured part of the run, in seconds.
    #[arg(long, default_value_t = 10.0, conflicts_with = "ops")]
    seconds: f64,
    /// Length of the warm-up before the measured part, in seconds.
    #[arg(long, default_value_t = 2.0, conflicts_with = "ops")]
    warm_up_seconds: f64,
    /// Run this many operations instead, and measure all of them.
    #[arg(long)]
    ops: Option<u64>,
    #[command(flatten)]
    tls: TlsArgs,
}

#[derive(Debug, Args)]
struct TlsArgs {
    /// Use TLS, and trust servers with a certificate from an authority in this PEM file.
    #[arg(long, value_name = "FILE")]
    tls_ca: Option<PathBuf>,
    /// PEM file with the certificate of the clients and its private key, for servers that require one.
    #[arg(long, value_name = "FILE", requires = "tls_ca")]
    tls_client: Option<PathBuf>,
}

#[derive(Debug, Args)]
struct ArrivalsArgs {
    /// Address of the server's client port.
    #[arg(long, default_value = "127.0.0.1:2181")]
    server: SocketAddr,
    /// Process ids of the server, separated by commas, to measure its CPU time.
    #[arg(long, value_delimiter = ',')]
    server_pid: Vec<u32>,
    /// Number of clients that connect at the same time.
    #[arg(long, default_value_t = 32)]
    clients: usize,
    /// Length of the measured part of the run, in seconds.
    #[arg(long, default_value_t = 10.0)]
    seconds: f64,
    /// Length of the warm-up before the measured part, in seconds.
    #[arg(long, default_value_t = 2.0)]
    warm_up_seconds: f64,
    #[command(flatten)]
    tls: TlsArgs,
}

#[derive(Debug, Args)]
struct TreeArgs {
    /// Address of the server's client port.
    #[arg(long, default_value = "127.0.0.1:2181")]
    server: SocketAddr,
    /// Number of parent znodes.
    #[arg(long, default_value_t = 1000)]
    parents: u64,
    /// Number of znodes below each parent.
    #[arg(long, default_value_t = 1000)]
    children: u64,
    /// Length of each child's data in bytes.
    #[arg(long, default_value_t = 100)]
    data_bytes: usize,
    /// Number of creates in a multi.
    #[arg(long, default_value_t = 500)]
    per_multi: usize,
}

#[derive(Debug, Args)]
struct BystanderArgs {
    /// Address of the server's client port.
    #[arg(long, default_value = "127.0.0.1:2181")]
    server: SocketAddr,
    /// The work to cause: watches:N (one connection with N watches closes), sessions:N (N sessions lose their
    /// connections), or children:N:/path (N clients list the same znode).
    #[arg(long)]
    work: Work,
    /// How long to continue measuring after the work, in seconds.
    #[arg(long, default_value_t = 10.0)]
    seconds: f64,
    /// Once the watches or sessions exist, report the server's statistics (mntr) and reset them (srst).
    #[arg(long)]
    reset_stats: bool,
}

#[derive(Debug, Args)]
struct ObserversArgs {
    /// Address of the leader's quorum port.
    #[arg(long)]
    server: SocketAddr,
    /// The leader's last zxid, as a decimal number.
    #[arg(long)]
    zxid: i64,
    /// Server id of the first stand-in. The others have the following ids.
    #[arg(long, default_value_t = 100)]
    first_sid: u16,
    /// Number of stand-ins that read everything.
    #[arg(long, default_value_t = 20)]
    reading: u16,
    /// Number of stand-ins that stop reading, but keep their connections open.
    #[arg(long, default_value_t = 10)]
    stalled: u16,
    /// How long the stand-ins stay connected, in seconds.
    #[arg(long, default_value_t = 60.0)]
    seconds: f64,
}

#[derive(Debug, Args)]
struct WaitArgs {
    /// Address of the server's client port.
    #[arg(long, default_value = "127.0.0.1:2181")]
    server: SocketAddr,
    /// Give up after this many seconds.
    #[arg(long, default_value_t = 60)]
    limit_seconds: u64,
}

fn main() -> ExitCode {
    let json = match run(Cli::parse().command) {
        Ok(json) => json,
        Err(error) => {
            eprintln!("zebu-bench: {error}");
            return ExitCode::FAILURE;
        }
    };
    match writeln!(io::stdout(), "{json}") {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}

fn run(command: Command) -> Result<serde_json::Value, BenchError> {
    match command {
        Command::Load(args) => Ok(serde_json::json!(args.load()?.run()?)),
        Command::Arrivals(args) => Ok(serde_json::json!(args.arrivals()?.run()?)),
        Command::Fill(args) => Ok(serde_json::json!(args.tree().make(args.server)?)),
        Command::Check(args) => Ok(serde_json::json!(args.tree().check(args.server)?)),
        Command::Bystander(args) => {
            let outcome = bystander::run(args.server, &args.work, seconds(args.seconds)?, args.reset_stats)?;
            Ok(serde_json::json!(outcome))
        }
        Command::Observers(args) => Ok(serde_json::json!(args.observers()?.run()?)),
        Command::Wait(args) => {
            let limit = Duration::from_secs(args.limit_seconds);
            let served_at = probe::until_serving(args.server, limit)?;
            // This fails only if the clock is set to a time before 1970. The result is useless in that case anyway.
            let since_1970 = served_at.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
            let micros = u64::try_from(since_1970.as_micros()).unwrap_or(u64::MAX);
            Ok(serde_json::json!({ "served_at_unix_us": micros }))
        }
    }
}

impl LoadArgs {
    fn load(&self) -> Result<Load, BenchError> {
        let extent = match self.ops {
            Some(ops) => Extent::Ops(ops),
            None => Extent::Time {
                warm_up: seconds(self.warm_up_seconds)?,
                measured: seconds(self.seconds)?,
            },
        };
        Ok(Load {
            servers: self.server.clone(),
            tls: self.tls.read()?,
            server_pids: self.server_pid.clone(),
            connections: self.connections,
            outstanding: self.outstanding,
            rate: self.rate,
            threads: self.threads,
            mix: self.op,
            keys: Keys::new(self.keys, self.data_bytes)?,
            extent,
        })
    }
}

impl TlsArgs {
    fn read(&self) -> Result<Option<Tls>, BenchError> {
        let authorities = self.tls_ca.as_deref();
        authorities
            .map(|authorities| Tls::from_files(authorities, self.tls_client.as_deref()))
            .transpose()
    }
}

impl ArrivalsArgs {
    fn arrivals(&self) -> Result<Arrivals, BenchError> {
        Ok(Arrivals {
            server: self.server,
            tls: self.tls.read()?,
            server_pids: self.server_pid.clone(),
            clients: self.clients,
            warm_up: seconds(self.warm_up_seconds)?,
            measured: seconds(self.seconds)?,
        })
    }
}

impl ObserversArgs {
    fn observers(&self) -> Result<Observers, BenchError> {
        Ok(Observers {
            leader: self.server,
            zxid: self.zxid,
            first_sid: self.first_sid.into(),
            reading: self.reading.into(),
            stalled: self.stalled.into(),
            duration: seconds(self.seconds)?,
        })
    }
}

impl TreeArgs {
    fn tree(&self) -> Tree {
        Tree {
            parents: self.parents,
            children: self.children,
            data_bytes: self.data_bytes,
            per_multi: self.per_multi,
        }
    }
}

/// Converts seconds to a duration. Accepts at most one day.
fn seconds(value: f64) -> Result<Duration, BenchError> {
    if (0.0..=86_400.0).contains(&value) {
        return Ok(Duration::from_secs_f64(value));
    }
    Err(BenchError::Parameters("seconds: 0 to 86400".to_owned()))
}
