//! Tests that zebu and Java ZooKeeper (3.8.0 and the newest 3.8 and 3.9) can take over each other's data directories.
//! Each server must find exactly the data that the previous one left.
//!
//! Each test case, called a chain, runs several servers in turn on one directory, with the same storage settings. When
//! a server has started, a client reads its whole tree ([`dump::live`]). Clients then write ([`load`]) while the server
//! takes frequent snapshots, until it is stopped or killed. The directory is copied after each server.
//!
//! Afterwards, Java 3.8.0 and 3.9 load every copy ([`dump::Loader`], `interop/datadir/Dump.java`), and Java's tools
//! read every file. The test checks that:
//!
//! - both releases load the same nodes (data, ACL, Stat and internal fields), sessions (timeout and ephemeral nodes)
//!   and digests (stored and recomputed);
//! - a newly started server serves exactly the data in the directory;
//! - after a clean shutdown, the directory holds exactly the data that was last served;
//! - open sessions can be resumed on later servers, with all their ephemeral nodes;
//! - closed and expired sessions do not reappear.

pub(crate) mod load;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};

use crate::harness::context::{Context, Tally};
use zebu_testkit::java::JavaVersion;
use zebu_testkit::server::{Product, Server, ServerConfig};
use zebu_testkit::wait;

use crate::harness::dump::{self, Dump, Loader, copy_folder};
use crate::harness::log_file;
use crate::harness::parallel::side_by_side;
use load::{Lists, Load};
use zebu_testkit::superuser;

const Z: Product = Product::Zebu;
const J38: Product = Product::Java(JavaVersion::Debian38);
const J386: Product = Product::Java(JavaVersion::Maven38);
const J39: Product = Product::Java(JavaVersion::Maven39);

/// How a server stops before the next one uses its directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    /// SIGTERM, while the server is idle.
    Stop,
    /// SIGKILL, while many clients are writing.
    Kill,
    /// SIGKILL, after which the test erases half of the last transaction to simulate a power failure.
    Tear,
}
use End::{Kill, Stop, Tear};

/// A test case in which zebu and Java servers run one after another on the same data directory.
#[derive(Clone, Copy, Debug)]
struct Chain {
    name: &'static str,
    /// `zoo.cfg` lines shared by every server.
    lines: &'static [&'static str],
    /// Java system properties for every server, and for `Dump.java`, which reads the data directories afterwards.
    properties: &'static [(&'static str, &'static str)],
    separate_log: bool,
    hops: &'static [(Product, End)],
}

const CHAINS: &[Chain] = &[
    Chain {
        name: "plain",
        lines: &["snapCount=100", "preAllocSize=64"],
        properties: &[],
        separate_log: false,
        hops: &[
            (J38, Stop),
            (Z, Kill),
            (J39, Stop),
            (Z, Stop),
            (J38, Kill),
            (Z, Stop),
            (J386, Kill),
            (Z, Stop),
        ],
    },
    Chain {
        name: "gz, purge",
        lines: &[
            "snapCount=150",
            "preAllocSize=64",
            "autopurge.purgeInterval=1",
            "autopurge.snapRetainCount=3",
        ],
        properties: &[("zookeeper.snapshot.compression.method", "gz")],
        separate_log: false,
        hops: &[
            (J39, Tear),
            (Z, Stop),
            (J38, Stop),
            (Z, Kill),
            (J386, Stop),
            (Z, Stop),
            (J39, Stop),
        ],
    },
    Chain {
        name: "snappy, log elsewhere",
        lines: &["snapCount=150", "preAllocSize=64"],
        properties: &[("zookeeper.snapshot.compression.method", "snappy")],
        separate_log: true,
        hops: &[
            (J38, Kill),
            (Z, Stop),
            (J39, Kill),
            (Z, Tear),
            (J386, Tear),
            (Z, Stop),
            (J38, Stop),
        ],
    },
    Chain {
        name: "no digest, no last zxid, small logs",
        lines: &["snapCount=200", "preAllocSize=16", "txnLogSizeLimitInKb=32"],
        properties: &[
            ("zookeeper.digest.enabled", "false"),
            ("zookeeper.serializeLastProcessedZxid.enabled", "false"),
        ],
        separate_log: false,
        hops: &[
            (Z, Kill),
            (J39, Stop),
            (Z, Stop),
            (J38, Stop),
            (Z, Stop),
            (J386, Kill),
            (Z, Stop),
            (J39, Kill),
        ],
    },
];

/// Name prefix for files that zebu has not finished writing.
const UNFINISHED: &str = "zebu-tmp.";

/// Runs the suite as a step of `cargo xtask test`. Each comparison is one check.
///
/// # Errors
/// When `Dump.java`, which reads the data directories, cannot be compiled.
pub fn run(context: &Context) -> Result<Tally> {
    let loader = Loader::build(context)?;
    let tallies = side_by_side(CHAINS.len(), CHAINS, |_, chain| judge(context, &loader, chain));
    Ok(tallies.into_iter().sum())
}

/// Runs one test case, and checks the data that each server served and stored. Counts the passed and failed checks.
fn judge(context: &Context, loader: &Loader, chain: &Chain) -> Tally {
    let outcome = tempfile::tempdir().context("no temporary folder").and_then(|dir| {
        let outcome = Journey::run(context, chain, dir.path()).and_then(|journey| journey.checks(context, loader));
        let failed = outcome
            .as_ref()
            .is_ok_and(|checks| checks.iter().any(|check| check.complaint.is_some()));
        if failed || outcome.is_err() {
            context.announce(&format!("{}: kept: {}", chain.name, dir.keep().display()));
        }
        outcome
    });
    let mut tally = Tally::default();
    match outcome {
        Ok(checks) => {
            for check in checks {
                match check.complaint {
                    None => tally.passed += 1,
                    Some(complaint) => {
                        context.announce(&format!("{}: {}: {complaint}", chain.name, check.what));
                        tally.failed += 1;
                    }
                }
            }
        }
        Err(error) => {
            context.announce(&format!("{}: {error:#}", chain.name));
            tally.failed += 1;
        }
    }
    tally
}

/// One comparison.
#[derive(Debug)]
struct Check {
    what: String,
    complaint: Option<String>,
}

/// The record of one server's run: its tree at startup, and the state of the data directory after it exited.
#[derive(Debug)]
struct Hop {
    name: String,
    product: Product,
    end: End,
    /// The tree that a client read right after server startup, before any writes.
    first: Dump,
    /// The tree that a client read just before the server was stopped; `None` if it was killed.
    last: Option<Dump>,
    /// The log file whose last transaction the test cut in half. Not always the newest log, which may be empty.
    torn: Option<PathBuf>,
    /// A copy of the data directory as the server left it.
    left: PathBuf,
    /// Sessions that the directory must contain, with their timeouts.
    alive: BTreeMap<i64, i32>,
    /// Sessions that were closed or have expired. They must be gone from this server's data directory.
    over: Vec<i64>,
}

/// The results of one test case: what each server served and left on disk, kept for the final comparisons.
#[derive(Debug)]
struct Journey {
    chain: Chain,
    properties: Vec<(String, String)>,
    hops: Vec<Hop>,
}

impl Journey {
    /// Runs the servers of `chain` one after the other on the data directory `dir`.
    fn run(context: &Context, chain: &Chain, dir: &Path) -> Result<Self> {
        let mut config = ServerConfig::new()?
            .line("maxClientCnxns=0")
            .line("minSessionTimeout=1000")
            .line("maxSessionTimeout=2000000");
        config.tick_ms = 500;
        config.java.heap_mib = Some(256);
        config.lines.extend(chain.lines.iter().map(|line| (*line).to_owned()));
        if chain.separate_log {
            config = config.line(format!("dataLogDir={}", dir.join("log").display()));
        }
        config = config
            .property("zookeeper.DigestAuthenticationProvider.superDigest", superuser::DIGEST)
            .property("zookeeper.extendedTypesEnabled", "true")
            .property("znode.container.checkIntervalMs", "300");
        for (name, value) in chain.properties {
            config = config.property(name, value);
        }
        let mut journey = Self {
            chain: *chain,
            properties: config.java.properties.clone(),
            hops: Vec::new(),
        };
        let mut load = Load::default();
        for (number, (product, end)) in chain.hops.iter().enumerate() {
            let name = format!("hop {number}, {}, {end:?}", product.name());
            context.say(&format!("{}: {name}", chain.name));
            let hop = hop(context, *product, *end, &name, dir, &config, &mut load);
            journey.hops.push(hop.with_context(|| name.clone())?);
        }
        Ok(journey)
    }

    /// Runs all comparisons.
    fn checks(&self, context: &Context, loader: &Loader) -> Result<Vec<Check>> {
        let directories: Vec<PathBuf> = self.hops.iter().map(|hop| hop.left.clone()).collect();
        let dump = |version| loader.dump(context, version, &self.properties, &directories);
        let (by_39, by_38) = (dump(JavaVersion::Maven39)?, dump(JavaVersion::Debian38)?);
        let digest = !self
            .chain
            .properties
            .iter()
            .any(|(name, _)| *name == "zookeeper.digest.enabled");
        let mut checks = Vec::new();
        let mut check = |hop: &Hop, what: &str, complaint: Option<String>| {
            let what = format!("{}: {what}", hop.name);
            checks.push(Check { what, complaint });
        };
        let mut before: Option<Dump> = None;
        let mut by_java = BTreeSet::new();
        for ((hop, mut left), mut left_38) in self.hops.iter().zip(by_39).zip(by_38) {
            if hop.product != Z {
                by_java.extend(snapshots(&left).map(str::to_owned));
            }
            let newest = snapshots(&left).max_by_key(|name| first_zxid(name));
            if newest.is_some_and(|newest| by_java.contains(newest)) {
                left = left.without_fuzzy_mismatches();
                left_38 = left_38.without_fuzzy_mismatches();
            }
            context.say(&format!("{}: {} nodes", hop.name, left.node_count()));
            check(hop, "Java 3.9 loads what it left", left.fault(digest));
            check(hop, "Java 3.8.0 loads what it left", left_38.fault(digest));
            check(hop, "both find the same", left.difference(&left_38));
            for (tools, dump) in [("3.9", &left), ("3.8.0", &left_38)] {
                let what = format!("the tools of Java {tools} read its files");
                check(hop, &what, unread(hop, dump, before.as_ref()));
            }
            if let Some(before) = &before {
                let what = "what it serves first is what the one before left";
                check(hop, what, before.served().difference(&hop.first));
            }
            if let Some(last) = &hop.last {
                let what = "what it served last is what it left";
                check(hop, what, last.difference(&left.served()));
            }
            check(hop, "sessions", session_fault(hop, &left)?);
            before = Some(left);
        }
        Ok(checks)
    }
}

/// Starts a server on the directory, reads its data, puts load on it, and stops or kills it.
fn hop(
    context: &Context,
    product: Product,
    end: End,
    name: &str,
    dir: &Path,
    config: &ServerConfig,
    load: &mut Load,
) -> Result<Hop> {
    let mut server = Server::start(context.workspace(), product, dir, config)?;
    let address = server.address();
    let first = dump::live(address)?;
    load.come_back(address)?;
    load.everything(address)?;
    let acknowledged = AtomicU64::new(0);
    let lists = if product == Z { Lists::New } else { Lists::Known };
    let last = match end {
        Stop => {
            load.crowd(address, lists, &acknowledged)?;
            Some(dump::live(address)?)
        }
        Kill | Tear => {
            thread::scope(|scope| {
                let crowd = scope.spawn(|| load.crowd(address, lists, &acknowledged));
                let killed = kill_in_the_middle(&mut server, &acknowledged);
                let crowd = crowd.join().map_err(|_| anyhow!("the crowd's thread panicked"))?;
                crowd.and(killed)
            })?;
            None
        }
    };
    if end == Stop {
        let status = server.stop()?;
        // Require a successful exit only from zebu, because a JVM exits with code 143 on SIGTERM.
        ensure!(product != Z || status.success(), "stopped with {status}");
    }
    let mut torn = None;
    if end == Tear {
        let log = if dir.join("log").exists() { "log" } else { "data" };
        let last = log_file::last(&dir.join(log).join("version-2"))?.context("the log is empty")?;
        last.tear()?;
        torn = Some(last.file);
    }
    let left = dir.join("left").join(name);
    copy_folder(&dir.join("data"), &left.join("data"))?;
    if dir.join("log").exists() {
        copy_folder(&dir.join("log"), &left.join("log"))?;
    }
    Ok(Hop {
        name: name.to_owned(),
        product,
        end,
        first,
        last,
        torn,
        left,
        alive: load
            .kept
            .iter()
            .map(|kept| (kept.ticket.id, kept.ticket.timeout_ms))
            .collect(),
        over: load.over.iter().copied().collect(),
    })
}

/// Waits until about half of the writes are acknowledged, and then kills the server.
fn kill_in_the_middle(server: &mut Server, acknowledged: &AtomicU64) -> Result<()> {
    /// Kill the server after this many acknowledged writes, which is about half of what the clients send.
    const ENOUGH: u64 = 450;
    let has_enough = || Ok((acknowledged.load(Ordering::Acquire) >= ENOUGH).then_some(()));
    wait::within(
        Duration::from_secs(30),
        "half of the writes are acknowledged",
        has_enough,
    )?;
    server.process().kill()
}

/// Checks that Java's tools can read every file written by this server. Describes the first unreadable file, or returns
/// `None`.
fn unread(hop: &Hop, dump: &Dump, before: Option<&Dump>) -> Option<String> {
    let is_new = |name: &str| {
        let is_whole = !name.starts_with(UNFINISHED);
        is_whole && before.is_none_or(|before| !before.files.contains_key(name))
    };
    let new: Vec<(&String, &String)> = dump.files.iter().filter(|(name, _)| is_new(name)).collect();
    let logs = new.iter().filter(|(name, _)| name.starts_with("log."));
    let Some((newest_log, _)) = logs.max_by_key(|(name, _)| first_zxid(name)) else {
        return Some("there is no log".to_owned());
    };
    let wrong = new.iter().find(|(name, said)| {
        // Ignore files that may be incomplete. Java can leave its newest log and its snapshots incomplete, even after
        // SIGTERM. Zebu leaves its newest log incomplete only if it is killed, and keeps unfinished snapshots under a
        // temporary name.
        let is_abrupt = hop.end != Stop || hop.product != Z;
        let is_cut = is_abrupt && (name == newest_log || name.starts_with("snapshot.") && hop.product != Z);
        let is_torn = hop.torn.as_ref().is_some_and(|torn| torn.ends_with(name));
        said.as_str() != "read" && !is_cut && !is_torn
    });
    wrong.map(|(name, said)| format!("{name}: {said}"))
}

/// Returns the names of all complete snapshots in a directory.
fn snapshots(dump: &Dump) -> impl Iterator<Item = &str> {
    let names = dump.files.keys().map(String::as_str);
    names.filter(|name| name.starts_with("snapshot."))
}

/// Returns the zxid in a file name.
fn first_zxid(name: &str) -> u64 {
    let number = name.split('.').nth(1).unwrap_or_default();
    u64::from_str_radix(number, 16).unwrap_or(0)
}

/// Checks a data directory dump for sessions that are missing, should be gone, or have the wrong timeout.
fn session_fault(hop: &Hop, left: &Dump) -> Result<Option<String>> {
    let found = left.sessions()?;
    for (id, timeout_ms) in &hop.alive {
        match found.get(id) {
            Some(found) if found == timeout_ms => {}
            Some(found) => return Ok(Some(format!("session {id:#x} has timeout {found}, not {timeout_ms}"))),
            None => return Ok(Some(format!("session {id:#x} is missing"))),
        }
    }
    let over = hop.over.iter().find(|id| found.contains_key(id));
    Ok(over.map(|id| format!("session {id:#x} has ended but still exists")))
}
