//! `cargo xtask bench`: runs the same workloads against two servers on one machine, and prints a comparison table.
//!
//! By default, zebu (the contender) is compared with Java ZooKeeper (the baseline). You can also compare two zebu
//! builds, or two Java servers to see the measurement noise. Both servers get the same `zoo.cfg`. They are measured
//! back to back, taking turns to go first, and results are compared only within such a pair. If the machine slows down
//! for a few minutes, both servers are therefore affected equally.
//!
//! [`speed`] and [`tls`] measure performance under load, [`lives`] measures startup time and memory use, [`ensemble`]
//! measures three-server ensembles, and [`stalls`] measures worst-case delays in zebu. [`report`] stores and prints the
//! results. The load generator, `zebu-bench`, is a separate process, so its CPU time is not counted as the server's.

mod chart;
mod commands;
pub mod ensemble;
pub mod environment;
mod etcd;
mod far;
pub mod generator;
mod large_start;
pub mod lives;
pub mod loads;
mod neighbours;
pub mod procfs;
pub mod report;
mod round_trips;
pub mod speed;
pub mod stalls;
pub mod tls;

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, bail};
use clap::{Args, ValueEnum};

use zebu_testkit::java::JavaVersion;
use zebu_testkit::server::{Product, Server, ServerConfig};
use zebu_testkit::workspace::Workspace;

use crate::harness::cargo;
use environment::Environment;
use etcd::Etcd;
use generator::{Generator, StandIn};
use report::Results;

/// Default heap size of a server in upstream's start script (`ZK_SERVER_HEAP` in zkEnv.sh).
const JAVA_HEAP_MIB: u32 = 1000;

/// Extent of the measurements.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Profile {
    /// About 15 minutes: measures each server once, for a quick check during development
    Quick,
    /// About an hour: for figures to record
    Full,
    /// About an hour: many short pairs, to detect small differences between two builds of zebu
    Fine,
}

/// A program to compare with the Java server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Contender {
    /// The release build of this workspace
    Zebu,
    /// A second Java server; comparing Java with itself shows the measurement noise
    Java,
}

/// A release of the Java server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Java {
    /// 3.8.0, from Debian
    #[value(name = "3.8.0")]
    Debian38,
    /// The newest 3.9, from Maven
    #[value(name = "3.9")]
    Maven39,
}

/// A part of the measurements.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Part {
    /// Throughput, latency and CPU time under load
    Speed,
    /// One server: readers that wait for each reply, unlimited and at an equal rate
    Readers,
    /// One server: values of 100 KB, and lists of 10,000 children
    Large,
    /// One server: lists of 10 to 5,000 children, a mix with lists, and a herd of watchers that list
    Lists,
    /// Memory use and startup time, for an empty server and for one with a million znodes
    Lives,
    /// Startup time with ten million znodes; Java needs a larger --java-heap-mib
    LargeStart,
    /// TLS: throughput, latency and CPU time under load, and new connections per second
    Tls,
    /// Three servers: throughput, latency and CPU time under load
    Ensemble,
    /// One server and three: writes while each sync of the disk takes 2 ms
    SlowDisk,
    /// One table: clients that wait for each reply, beside the floor, Java and the build of --baseline
    RoundTrips,
    /// Three servers: how fast an empty follower receives a million znodes
    Transfer,
    /// Three servers: how long writes fail after the loss of the leader
    Failover,
    /// One server and three, on cloud disks: the latency of a modest client beside one that runs wild
    Neighbours,
    /// How much busy clients delay other clients (zebu only)
    Stalls,
    /// How stalled observers affect a leader (zebu only)
    Observers,
    /// zebu's own commands, near the server and 20 ms away, beside a simple client that does the same work
    Commands,
    /// One server and three, beside etcd instead of Java: load, memory and loss of the leader
    Etcd,
}

/// Options of `cargo xtask bench`.
#[derive(Args, Clone, Debug)]
pub struct Options {
    /// Extent of the measurements
    #[arg(long, value_enum, default_value_t = Profile::Full)]
    profile: Profile,
    /// Server to compare with the Java server
    #[arg(long, value_enum, default_value_t = Contender::Zebu)]
    contender: Contender,
    /// Release of the Java server (default: 3.9 if --parts includes tls, otherwise 3.8.0)
    #[arg(long, value_enum)]
    java: Option<Java>,
    /// Compare with this build of zebu instead of the Java server
    #[arg(long, value_name = "PROGRAM", conflicts_with_all = ["java", "contender"])]
    baseline: Option<PathBuf>,
    /// Measure this program instead of building zebu
    #[arg(long, value_name = "FILE", conflicts_with = "contender")]
    zebu: Option<PathBuf>,
    /// For --parts etcd: measure this build of etcd instead of the one from conda-forge
    #[arg(long, value_name = "FILE")]
    etcd: Option<PathBuf>,
    /// Set linearizableReads=true in the ensembles of the contender; with --baseline and the same build, this gives its cost
    #[arg(long)]
    linearizable_reads: bool,
    /// Measure only these parts
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "speed,lives,ensemble,slow-disk,transfer,failover"
    )]
    parts: Vec<Part>,
    /// Number of pairs of measurements (default: set by the profile)
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pairs: Option<u32>,
    /// Number of runs of the slow parts lives, transfer, stalls and observers, and of memory beside etcd (default: as --pairs)
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=1000))]
    long_runs: Option<u32>,
    /// Length of each measurement under load, in seconds (default: set by the profile)
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=3600))]
    seconds: Option<u32>,
    /// Run only the loads whose names contain this text, such as "32 x 100"; may be repeated
    #[arg(long, value_name = "TEXT")]
    only: Vec<String>,
    /// How many times to kill each ensemble's leader, and how many times to stop it cleanly (default: from the profile)
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=1000))]
    failovers: Option<u32>,
    /// Maximum heap size of the Java server, in MiB
    #[arg(long, default_value_t = JAVA_HEAP_MIB)]
    java_heap_mib: u32,
    /// Write the figures to benches/results (the full profile always does this)
    #[arg(long)]
    record: bool,
}

/// The repetition counts and durations of the measurements, as set by the command-line options.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// How many times to run each workload against each server.
    pub speed_pairs: u32,
    /// How many times to measure each server's startup time with an empty data directory.
    pub empty_start_pairs: u32,
    /// How many times to fill each server with a million znodes, and measure its memory use and startup time.
    pub life_pairs: u32,
    /// How long a newly started JVM runs all workloads together before the first measurement, in seconds.
    pub first_warm_up_seconds: f64,
    /// Before a workload is measured, a JVM runs it in rounds of this many seconds until its rate stops rising.
    pub warm_round_seconds: f64,
    /// Duration of the unmeasured warm-up at the start of each load run, in seconds.
    pub warm_up_seconds: f64,
    /// Duration of the measured part of each load run, in seconds.
    pub seconds: f64,
    /// Duration of each fixed-rate write run, in seconds.
    pub steady_seconds: u32,
    /// Number of failovers of each kind (leader killed, leader stopped cleanly) to measure per ensemble.
    pub failovers: u32,
    /// Whether to verify the data after a restart by reading every znode. Otherwise only the znode count is checked.
    /// The full read is done once per server, and takes half a minute with a Java server.
    pub read_back: bool,
}

impl Plan {
    fn of(options: &Options) -> Self {
        let mut plan = match options.profile {
            Profile::Quick => Self {
                speed_pairs: 1,
                empty_start_pairs: 1,
                life_pairs: 1,
                first_warm_up_seconds: 30.0,
                warm_round_seconds: 2.0,
                warm_up_seconds: 0.5,
                seconds: 2.0,
                steady_seconds: 20,
                failovers: 3,
                read_back: false,
            },
            Profile::Full => Self {
                speed_pairs: 5,
                empty_start_pairs: 5,
                life_pairs: 3,
                first_warm_up_seconds: 60.0,
                warm_round_seconds: 5.0,
                warm_up_seconds: 0.5,
                seconds: 5.0,
                steady_seconds: 60,
                failovers: 10,
                read_back: true,
            },
            Profile::Fine => Self {
                speed_pairs: 60,
                empty_start_pairs: 200,
                life_pairs: 15,
                first_warm_up_seconds: 60.0,
                warm_round_seconds: 5.0,
                warm_up_seconds: 0.1,
                seconds: 0.5,
                steady_seconds: 60,
                failovers: 40,
                read_back: false,
            },
        };
        if options.parts == [Part::RoundTrips] && options.profile == Profile::Full {
            // A second has hundreds of syncs of the slow disk, and the servers adapt to a load within ten.
            (plan.warm_up_seconds, plan.seconds) = (0.2, 1.0);
        }
        if let Some(pairs) = options.pairs {
            plan.speed_pairs = pairs;
            plan.empty_start_pairs = pairs;
            plan.life_pairs = pairs;
        }
        plan.life_pairs = options.long_runs.unwrap_or(plan.life_pairs);
        plan.seconds = options.seconds.map_or(plan.seconds, f64::from);
        plan.failovers = options.failovers.unwrap_or(plan.failovers);
        plan
    }
}

/// Role of a server in the comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Seat {
    /// The reference server, against which the other server (the contender) is compared.
    Baseline,
    /// The server under test.
    Contender,
}

impl Seat {
    /// Returns this server's index (0 or 1) in per-server arrays.
    pub const fn index(self) -> usize {
        match self {
            Self::Baseline => 0,
            Self::Contender => 1,
        }
    }

    /// Returns the order in which to measure the two servers in round number `pair`. They take turns going first.
    pub fn order(pair: u32) -> [Self; 2] {
        if pair.is_multiple_of(2) {
            [Self::Baseline, Self::Contender]
        } else {
            [Self::Contender, Self::Baseline]
        }
    }
}

/// The two servers being compared, and everything needed to start them and put them under load.
#[derive(Clone, Debug)]
pub struct Bench {
    /// One workspace per server, because the two may use different builds of zebu.
    workspaces: [Workspace; 2],
    generator: Generator,
    plan: Plan,
    baseline: Product,
    contender: Product,
    /// Takes the place of `baseline` in the part of that name.
    etcd: Option<Etcd>,
    java_heap_mib: u32,
    folder: PathBuf,
    only: Vec<String>,
    linearizable_reads: bool,
}

impl Bench {
    fn product(&self, seat: Seat) -> Product {
        match seat {
            Seat::Baseline => self.baseline,
            Seat::Contender => self.contender,
        }
    }

    fn workspace(&self, seat: Seat) -> &Workspace {
        &self.workspaces[seat.index()]
    }

    /// Returns whether the load with this name is to be measured.
    fn selects(&self, load: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|text| load.contains(text))
    }

    /// Returns the server's name for progress messages and tables.
    fn name(&self, seat: Seat) -> String {
        if let (Seat::Baseline, Some(etcd)) = (seat, &self.etcd) {
            return etcd.name.clone();
        }
        match (seat, self.product(seat)) {
            (Seat::Baseline, Product::Zebu) => "baseline".to_owned(),
            (_, product) => product.name(),
        }
    }

    /// Creates an empty working folder for this server and returns its path.
    fn fresh_folder(&self, seat: Seat) -> Result<PathBuf> {
        let folder = self.folder.join(match seat {
            Seat::Baseline => "baseline",
            Seat::Contender => "contender",
        });
        remove(&folder)?;
        fs::create_dir_all(&folder).with_context(|| format!("cannot make {}", folder.display()))?;
        Ok(folder)
    }

    /// Returns the server configuration. Only the port differs between the servers.
    ///
    /// Nearly all settings are defaults, spelled out so that they appear in the results. The exception is
    /// `maxClientCnxns` (default: 60), which is unlimited because the load generator opens many connections from one
    /// address.
    fn config(&self) -> Result<ServerConfig> {
        let mut config = ServerConfig::new()?
            .line("maxClientCnxns=0")
            .line("forceSync=yes")
            .line("preAllocSize=65536")
            .line("snapCount=100000");
        config.java.jvm_flags = self.jvm_flags();
        Ok(config)
    }

    fn jvm_flags(&self) -> Vec<String> {
        vec![
            format!("-Xmx{}m", self.java_heap_mib),
            "-XX:+UseG1GC".to_owned(),
            "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn".to_owned(),
        ]
    }

    /// Starts one of the servers in an empty folder and waits until it serves clients.
    fn start_with(&self, seat: Seat, config: &ServerConfig) -> Result<Server> {
        let folder = self.fresh_folder(seat)?;
        Server::start(self.workspace(seat), self.product(seat), &folder, config)
    }

    /// Starts the plain or the patient floor, on the disk of the servers.
    fn start_floor(&self, is_patient: bool, environment: &[(String, String)]) -> Result<StandIn> {
        let folder = self.folder.join(if is_patient { "patient-floor" } else { "floor" });
        remove(&folder)?;
        fs::create_dir_all(&folder).with_context(|| format!("cannot make {}", folder.display()))?;
        self.generator.floor(&folder.join("log"), is_patient, environment)
    }

    /// Returns the same benchmark with Java as the baseline, in a folder of its own.
    fn beside_java(&self) -> Self {
        Self {
            baseline: match self.baseline {
                Product::Zebu => Product::Java(JavaVersion::Debian38),
                java => java,
            },
            folder: self.folder.join("java"),
            ..self.clone()
        }
    }
}

/// Runs the benchmark, prints its table, and records it if asked. Returns `true` if every measurement succeeded.
///
/// # Errors
/// When a requirement is missing, a server fails, or a reply under load is wrong. The figures of such a run would be
/// meaningless.
pub fn run(workspace: &Workspace, options: &Options) -> Result<bool> {
    let bench = prepare(workspace, options)?;
    let environment = Environment::look(workspace, &bench.folder)?;
    say(&environment.to_string());
    if environment.load_average > 0.5 {
        say("note: other work is running on this machine; ratios suffer less than figures, but both do");
    }
    let mut results = Results::default();
    for part in &options.parts {
        match part {
            Part::Speed => speed::measure(&bench, &mut results)?,
            Part::Readers => speed::alone(&bench, "one server", &[], &loads::READERS, &mut results)?,
            Part::Large => speed::alone(&bench, "one server", &[], &loads::LARGE, &mut results)?,
            Part::Lists => speed::alone(&bench, "one server", &[], &loads::LISTS, &mut results)?,
            Part::Lives => lives::measure(&bench, &mut results)?,
            Part::LargeStart => large_start::measure(&bench, &mut results)?,
            Part::Tls => tls::measure(&bench, &mut results)?,
            Part::Ensemble => ensemble::measure_load(&bench, &mut results)?,
            Part::SlowDisk => speed::measure_slow_disk(&bench, &mut results)?,
            Part::RoundTrips => println!("{}", round_trips::measure(&bench, &bench.beside_java())?),
            Part::Transfer => ensemble::measure_transfers(&bench, &mut results)?,
            Part::Failover => ensemble::measure_failovers(&bench, &mut results)?,
            Part::Neighbours => neighbours::measure(&bench, &mut results)?,
            Part::Stalls => println!("{}", stalls::bystanders(&bench)?),
            Part::Observers => println!("{}", stalls::observers(&bench)?),
            Part::Commands => println!("{}", commands::measure(&bench)?),
            Part::Etcd => bench
                .etcd
                .iter()
                .try_for_each(|etcd| etcd.measure(&bench, &mut results))?,
        }
    }
    remove(&bench.folder)?;
    if results.is_empty() {
        return Ok(true);
    }
    let record = report::Record {
        environment,
        profile: format!("{:?}", options.profile).to_lowercase(),
        baseline: bench.name(Seat::Baseline),
        contender: bench.name(Seat::Contender),
        jvm_flags: (bench.baseline != Product::Zebu).then(|| bench.jvm_flags()),
        etcd_flags: bench.etcd.is_some().then_some(etcd::FLAGS),
        zoo_cfg: bench.config()?.lines,
        results,
    };
    let markdown = record.markdown();
    println!("{markdown}");
    if options.record || options.profile == Profile::Full {
        let stem = record.write(&workspace.root().join("benches/results"))?;
        say(&format!("recorded as {stem}.* below benches/results"));
    }
    Ok(true)
}

/// Builds the programs to measure, and checks that all requirements are installed.
fn prepare(workspace: &Workspace, options: &Options) -> Result<Bench> {
    let with_tls = options.parts.contains(&Part::Tls);
    let java = match options.java {
        Some(Java::Debian38) => JavaVersion::Debian38,
        Some(Java::Maven39) => JavaVersion::Maven39,
        None if with_tls => JavaVersion::Maven39,
        None => JavaVersion::Debian38,
    };
    let with_zebu = |program: &PathBuf| {
        let found = fs::canonicalize(program).with_context(|| format!("cannot find {}", program.display()))?;
        anyhow::Ok(workspace.with_zebu_binary(found))
    };
    let contender_workspace = options.zebu.as_ref().map_or(Ok(workspace.clone()), with_zebu)?;
    let etcd = prepare_etcd(workspace, options)?;
    // Fail early if the baseline server is missing, because building zebu in release mode takes minutes.
    let (baseline, baseline_workspace) = match &options.baseline {
        Some(program) => (Product::Zebu, with_zebu(program)?),
        None if etcd.is_some() || options.parts == [Part::Commands] => (Product::Zebu, workspace.clone()),
        None => {
            check_java(workspace, java)?;
            (Product::Java(java), workspace.clone())
        }
    };
    if options.parts.contains(&Part::RoundTrips) {
        check_java(workspace, java)?;
    }
    let needs_zebu = [Part::Stalls, Part::Observers, Part::RoundTrips, Part::Commands];
    let needs_zebu = needs_zebu.iter().any(|part| options.parts.contains(part));
    if needs_zebu && options.contender != Contender::Zebu {
        bail!("the parts stalls, observers, round-trips and commands measure only zebu");
    }
    let contender = match options.contender {
        Contender::Zebu => Product::Zebu,
        Contender::Java => Product::Java(java),
    };
    let generator = (options.parts != [Part::Commands]).then_some("zebu-bench");
    let zebu = (contender == Product::Zebu && options.zebu.is_none()).then_some("zebu-cli");
    build(workspace, &Vec::from_iter(generator.into_iter().chain(zebu)))?;
    Ok(Bench {
        workspaces: [baseline_workspace, contender_workspace],
        generator: Generator::new(workspace.target().join("release/zebu-bench")),
        plan: Plan::of(options),
        baseline,
        contender,
        etcd,
        java_heap_mib: options.java_heap_mib,
        folder: workspace.target().join("bench"),
        only: options.only.clone(),
        linearizable_reads: options.linearizable_reads,
    })
}

fn build(workspace: &Workspace, packages: &[&str]) -> Result<()> {
    if packages.is_empty() {
        return Ok(());
    }
    let status = Command::new(cargo::program())
        .args(["build", "--release", "--locked"])
        .args(packages.iter().flat_map(|package| ["--package", package]))
        .current_dir(workspace.root())
        .status()
        .context("cannot start cargo")?;
    if !status.success() {
        bail!("the release build failed");
    }
    Ok(())
}

/// Prepares etcd if it is the baseline of this run.
fn prepare_etcd(workspace: &Workspace, options: &Options) -> Result<Option<Etcd>> {
    if options.etcd.is_none() && !options.parts.contains(&Part::Etcd) {
        return Ok(None);
    }
    let has_other_server = options.baseline.is_some() || options.java.is_some() || options.contender != Contender::Zebu;
    if options.parts != [Part::Etcd] || has_other_server || options.linearizable_reads {
        bail!("etcd needs --parts etcd, without other parts, --baseline, --java, --contender or --linearizable-reads");
    }
    Etcd::prepare(workspace, options.etcd.as_deref()).map(Some)
}

fn check_java(workspace: &Workspace, java: JavaVersion) -> Result<()> {
    for program in ["java", "jcmd"] {
        if Command::new(program).arg("-version").output().is_err() {
            bail!("{program} is missing: `cargo xtask test` installs a JDK");
        }
    }
    java.class_path(workspace).map(drop)
}

/// Reports progress on standard error; results go to standard output.
fn say(line: &str) {
    eprintln!("{line}");
}

/// Removes a folder and its contents, if it exists.
fn remove(folder: &std::path::Path) -> Result<()> {
    match fs::remove_dir_all(folder) {
        Err(e) if e.kind() != std::io::ErrorKind::NotFound => {
            Err(e).with_context(|| format!("cannot remove {}", folder.display()))
        }
        _ => Ok(()),
    }
}
