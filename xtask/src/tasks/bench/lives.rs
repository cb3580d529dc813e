//! Measures memory use and startup time.
//!
//! Each server goes through these stages: start with an empty directory, idle, fill with a million znodes, kill,
//! restart with the existing data, stop cleanly, restart. Startup time runs from just before the process is spawned
//! until a client has a session.

use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, bail};

use zebu_testkit::process::four_letter_word;
use zebu_testkit::server::{Product, Server, ServerConfig};

use super::procfs::{Memory, collect_garbage, settle};
use super::report::{Better, Results};
use super::{Bench, Seat, say};

/// Number of znodes that the generator creates: a root, 1000 parents, and 1000 children per parent.
const TREE_ZNODES: u64 = 1_001_001;

/// Measures startup time and memory use, first with an empty data directory and then with a million znodes. The two
/// servers take turns.
///
/// # Errors
/// When a server fails, or znodes are missing after a restart.
pub fn measure(bench: &Bench, results: &mut Results) -> Result<()> {
    for pair in 0..bench.plan.empty_start_pairs {
        for seat in Seat::order(pair) {
            let mut life = Life::begin(bench, seat, results)?;
            life.start("start to serving, empty directory")?;
            life.end()?;
        }
    }
    for pair in 0..bench.plan.life_pairs {
        for seat in Seat::order(pair) {
            say(&format!("startup and memory, pair {}, {}", pair + 1, bench.name(seat)));
            Life::begin(bench, seat, results)?.lead(bench.plan.read_back && pair == 0)?;
        }
    }
    Ok(())
}

/// A server and its data directory during one series of measurements.
#[derive(Debug)]
struct Life<'a> {
    bench: &'a Bench,
    seat: Seat,
    results: &'a mut Results,
    folder: std::path::PathBuf,
    config: ServerConfig,
    server: Option<Server>,
}

impl<'a> Life<'a> {
    fn begin(bench: &'a Bench, seat: Seat, results: &'a mut Results) -> Result<Self> {
        Ok(Self {
            bench,
            seat,
            results,
            folder: bench.fresh_folder(seat)?,
            config: bench.config()?,
            server: None,
        })
    }

    /// Measures the server's startup time and memory use, first with no data and then with a million znodes.
    fn lead(mut self, read_back: bool) -> Result<()> {
        self.start("start to serving, empty directory")?;
        self.memory("idle")?;
        self.fill()?;
        self.memory("a million znodes, after filling")?;
        self.running()?.kill()?;
        self.start("start to serving, a million znodes, after kill -9")?;
        self.memory("a million znodes, after a restart")?;
        self.verify(read_back)?;
        self.stop()?;
        self.start("start to serving, a million znodes, after a clean stop")?;
        self.verify(false)?;
        self.end()
    }

    /// Starts the server with the data in its folder, and measures the time until a client has a session.
    fn start(&mut self, name: &'static str) -> Result<()> {
        // Wait until earlier disk writes and CPU work have finished, so that they do not affect the measurement.
        settle(&[])?;
        let found = files(&self.folder.join("data/version-2"))?;
        let address = zebu_testkit::ports::loopback(self.config.client_port);
        let watch = self.bench.generator.watch_start(address)?;
        let launch = SystemTime::now();
        let product = self.bench.product(self.seat);
        let server = Server::launch(self.bench.workspace(self.seat), product, &self.folder, &self.config)?;
        self.server = Some(server);
        let took = watch.served_after(launch)?;
        say(&format!(
            "{}: {name}: {:.1} ms, on {found}",
            self.bench.name(self.seat),
            millis(took)
        ));
        self.add("start", name, "ms", millis(took));
        Ok(())
    }

    /// Measures the memory of the idle server. For a JVM, measures it again after a full garbage collection.
    ///
    /// Uncollected garbage makes a JVM appear to need more memory than it does. Zebu's figure is therefore compared
    /// with Java's both before and after the collection.
    fn memory(&mut self, when: &str) -> Result<()> {
        let group = format!("memory, {when}");
        let product = self.bench.product(self.seat);
        let pid = self.running_pid()?;
        settle(&[pid])?;
        let as_found = Memory::of(pid)?;
        let (collected, used_heap) = match product {
            Product::Java(_) => {
                let used_heap = collect_garbage(pid)?;
                settle(&[pid])?;
                (Memory::of(pid)?, used_heap)
            }
            Product::Zebu => (as_found, as_found.rss_mib),
        };
        say(&format!(
            "{}: {group}: RSS {:.1} MiB, peak {:.1}, PSS {:.1}; after collecting garbage RSS {:.1}, in use {:.1}",
            self.bench.name(self.seat),
            as_found.rss_mib,
            as_found.peak_rss_mib,
            as_found.pss_mib,
            collected.rss_mib,
            used_heap,
        ));
        self.add(&group, "RSS", "MiB", as_found.rss_mib);
        self.add(&group, "PSS", "MiB", as_found.pss_mib);
        self.add(&group, "peak RSS", "MiB", as_found.peak_rss_mib);
        self.add(
            &group,
            "RSS after a forced full GC (zebu: RSS)",
            "MiB",
            collected.rss_mib,
        );
        self.add(
            &group,
            "heap in use after a forced full GC (zebu: RSS)",
            "MiB",
            used_heap,
        );
        Ok(())
    }

    fn fill(&mut self) -> Result<()> {
        let address = self.running_ref()?.address();
        let speed = self.bench.generator.fill(address)?;
        say(&format!(
            "{}: filled with {speed:.0} znodes/s",
            self.bench.name(self.seat)
        ));
        let metric = ("creates in multis of 500, one connection", "znodes/s", Better::Higher);
        self.results.add(self.seat, "filling", metric, speed);
        Ok(())
    }

    /// Checks that a restart lost no znodes: verifies the reported znode count and, if `read_back` is set, reads every
    /// znode.
    fn verify(&mut self, read_back: bool) -> Result<()> {
        let address = self.running_ref()?.address();
        let answer = four_letter_word(address, "srvr")?;
        let count = answer.lines().find_map(|line| line.strip_prefix("Node count: "));
        let count: u64 = count
            .and_then(|text| text.trim().parse().ok())
            .context("no node count in srvr")?;
        if count < TREE_ZNODES {
            bail!(
                "{} has {count} znodes where {TREE_ZNODES} were made",
                self.bench.name(self.seat)
            );
        }
        if read_back {
            let speed = self.bench.generator.check(address)?;
            say(&format!(
                "{}: all znodes read back, {speed:.0}/s",
                self.bench.name(self.seat)
            ));
        }
        Ok(())
    }

    /// Stops the server as an operator would.
    fn stop(&mut self) -> Result<()> {
        let status = self.running()?.stop()?;
        say(&format!("{}: stopped: {status}", self.bench.name(self.seat)));
        Ok(())
    }

    fn end(mut self) -> Result<()> {
        self.stop()?;
        super::remove(&self.folder)
    }

    fn add(&mut self, group: &str, name: &'static str, unit: &'static str, value: f64) {
        self.results.add(self.seat, group, (name, unit, Better::Lower), value);
    }

    fn running(&mut self) -> Result<Server> {
        self.server.take().context("the server is not running")
    }

    fn running_ref(&self) -> Result<&Server> {
        self.server.as_ref().context("the server is not running")
    }

    fn running_pid(&mut self) -> Result<u32> {
        Ok(self
            .server
            .as_mut()
            .context("the server is not running")?
            .process()
            .pid())
    }
}

fn millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1000.0
}

/// Summarizes a data directory: how many logs and snapshots it holds, and how much disk space each kind uses.
fn files(folder: &Path) -> Result<String> {
    use std::os::unix::fs::MetadataExt as _;

    let mut count = [0; 2];
    let mut blocks = [0; 2];
    if let Ok(entries) = fs::read_dir(folder) {
        for entry in entries {
            let entry = entry.with_context(|| format!("cannot read {}", folder.display()))?;
            let name = entry.file_name();
            let name = name.to_string_lossy();
            let kind = match name.split('.').next() {
                Some("log") => 0,
                Some("snapshot") => 1,
                _ => continue,
            };
            count[kind] += 1;
            blocks[kind] += entry
                .metadata()
                .with_context(|| format!("cannot look at {name}"))?
                .blocks();
        }
    }
    // `st_blocks` counts 512-byte blocks, regardless of the file system's block size.
    let mib = blocks.map(|blocks| blocks / 2048);
    Ok(format!(
        "{} logs ({} MiB), {} snapshots ({} MiB)",
        count[0], mib[0], count[1], mib[1]
    ))
}
