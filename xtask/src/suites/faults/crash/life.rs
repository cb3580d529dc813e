//! Tests a server with one configuration and one data directory. The server is repeatedly killed or stopped under load.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use clap::ValueEnum;
use tempfile::TempDir;

use crate::harness::dump::copy_folder;
use crate::harness::log_file;
use zebu_testkit::check::Violation;
use zebu_testkit::history::{self, Outcome};
use zebu_testkit::load::client::Habits;
use zebu_testkit::load::{Load, PROPERTIES};
use zebu_testkit::process;
use zebu_testkit::random::Random;
use zebu_testkit::server::{Product, Server, ServerConfig};
use zebu_testkit::workspace::Workspace;

use super::damage::{self, Expected};

/// Eight clients. Five keep their sessions and write continuously; the sessions of the other three are closed or
/// expire.
const CLIENTS: [Habits; KEEPS + 3] = [BUSY, BUSY, BUSY, BUSY, BUSY, ENDS, ENDS, ENDS];
const KEEPS: usize = 5;
/// Settings for a client that keeps one session. The session timeout is far longer than any server restart.
const BUSY: Habits = Habits {
    session_ms: 30_000,
    lives_ms: 30_000,
    // A standalone server must reply to every request while it is running. The timeout is generous, because a reply may
    // wait for several fsyncs on a loaded machine.
    patience: Duration::from_secs(30),
    must_answer: true,
    think: Duration::ZERO,
    in_flight: 32,
    ..Habits::STEADY
};
const ENDS: Habits = Habits {
    session_ms: 3000,
    lives_ms: 3000,
    in_flight: 4,
    moves: true,
    ends: true,
    ..BUSY
};
/// Maximum total size of a connection's unanswered requests, in bytes. This fits in the kernel's socket buffers.
const IN_FLIGHT_BYTES: u64 = 100_000;
/// Id of the only server.
const SERVER: u8 = 1;
/// Minimum number of acknowledged writes before a test damages the log.
const ENOUGH_WRITES: u64 = 300;
/// Minimum number of acknowledged writes that must follow the log record that a test damages. After losing them, the
/// server must reject clients that have seen a newer zxid. Opening and closing sessions also advances the server's
/// zxid, so after a smaller loss the server could catch up and accept those clients.
const LATER_WRITES: usize = 12;
/// Exit code of a server that finds its data directory damaged.
const DATA_DIRECTORY_CODE: i32 = 3;
/// Time limit for a server to exit after a stop request or a fault. The server may have to finish a snapshot first.
const END_WITHIN: Duration = Duration::from_secs(20);
/// Maximum number of violations to report.
const SHOWN: usize = 4;

/// A configuration to test.
#[derive(Clone, Copy, Debug)]
pub(super) struct Setup {
    /// Name for messages.
    pub(super) name: &'static str,
    /// Lines of `zoo.cfg`.
    pub(super) lines: &'static [&'static str],
    /// Maximum size of values, in bytes.
    pub(super) value_bytes_max: u64,
    /// Whether logs and snapshots are in different folders.
    pub(super) separate_log: bool,
}

/// How a round stops the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum End {
    /// Kill the server with SIGKILL
    Kill,
    /// Kill the server, and kill it again during its recovery
    KillTwice,
    /// Stop the server with SIGTERM
    Stop,
    /// Send SIGTERM, then SIGKILL while the server is shutting down
    StopAndKill,
    /// Keep the server under load until it exits because of a simulated disk fault
    #[value(skip)]
    Fault,
}

/// Totals over several rounds.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Figures {
    /// Number of times that a server was killed or stopped under load.
    pub(super) rounds: u64,
    /// Number of acknowledged writes.
    pub(super) acknowledged: u64,
    /// Number of requests without a reply.
    pub(super) unanswered: u64,
    /// Number of writes that were carried out although the client received no reply.
    pub(super) unanswered_done: u64,
    /// Number of snapshots that remained at the end.
    pub(super) snapshots: u64,
    /// Number of log files that remained at the end.
    pub(super) logs: u64,
}

impl Figures {
    /// Adds the totals of both values.
    pub(super) fn plus(self, other: Self) -> Self {
        Self {
            rounds: self.rounds + other.rounds,
            acknowledged: self.acknowledged + other.acknowledged,
            unanswered: self.unanswered + other.unanswered,
            unanswered_done: self.unanswered_done + other.unanswered_done,
            snapshots: self.snapshots + other.snapshots,
            logs: self.logs + other.logs,
        }
    }
}

/// The state of one crash test: a data directory, its server, and the clients with their recorded operations.
#[derive(Debug)]
pub(super) struct Life {
    workspace: Workspace,
    dir: TempDir,
    config: ServerConfig,
    separate_log: bool,
    server: Option<Server>,
    /// Exit status of the last server.
    last_status: Option<ExitStatus>,
    load: Load,
    random: Random,
    /// Totals over all rounds so far.
    pub(super) figures: Figures,
}

impl Life {
    /// Starts a server on an empty data directory, and creates the parent nodes that the test clients will write under.
    pub(super) fn begin(workspace: &Workspace, setup: &Setup, mut random: Random) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let mut config = ServerConfig::new()?
            .line("maxSessionTimeout=60000")
            .line("maxClientCnxns=0");
        config.tick_ms = 200;
        config.lines.extend(setup.lines.iter().map(|line| (*line).to_owned()));
        for (name, value) in PROPERTIES {
            config = config.property(name, value);
        }
        if setup.separate_log {
            config = config.line(format!("dataLogDir={}", dir.path().join("log").display()));
        }
        let server = Server::start(workspace, Product::Zebu, dir.path(), &config)?;
        // Limit the requests in flight to what fits in the socket buffers. Otherwise, a client could block while
        // sending and never get to read the replies.
        let fitting = (IN_FLIGHT_BYTES / setup.value_bytes_max).max(2);
        let habits = CLIENTS.map(|habits| Habits {
            filling: setup.value_bytes_max,
            in_flight: habits.in_flight.min(fitting),
            ..habits
        });
        let load = Load::new(&[(SERVER, server.address())], &habits, random.fork(0))?;
        Ok(Self {
            workspace: workspace.clone(),
            dir,
            config,
            separate_log: setup.separate_log,
            server: Some(server),
            last_status: None,
            load,
            random,
            figures: Figures::default(),
        })
    }

    fn start(&mut self) -> Result<()> {
        let server = Server::start(&self.workspace, Product::Zebu, self.dir.path(), &self.config)?;
        self.server = Some(server);
        Ok(())
    }

    fn server(&self) -> Result<&Server> {
        self.server.as_ref().ok_or_else(|| anyhow!("no server runs"))
    }

    /// Runs one round: puts load on the server, kills or stops it, restarts it, and checks the data. If `end` is
    /// `None`, the way to stop the server is chosen at random.
    pub(super) fn round(&mut self, end: Option<End>) -> Result<()> {
        let random = match self.random.below(10) {
            0 | 1 => End::Stop,
            2 => End::StopAndKill,
            3 | 4 => End::KillTwice,
            _ => End::Kill,
        };
        let end = end.unwrap_or(random);
        let result = self.round_with(end);
        result.map_err(|error| anyhow!("{end:?}: {error:#}"))
    }

    fn round_with(&mut self, end: End) -> Result<()> {
        let round = self.figures.rounds;
        self.load_until(end)?;
        if end == End::KillTwice {
            self.kill_while_it_recovers()?;
        }
        self.start()?;
        self.judge().with_context(|| format!("round {round}"))
    }

    /// Runs all clients, and kills or stops the server while they are sending requests.
    fn load_until(&mut self, end: End) -> Result<()> {
        // Choose how long to run the load. Short durations are the most likely, so that the server is often killed just
        // after it has started.
        let load_ms = match self.random.below(4) {
            0 => self.random.below(30),
            1 | 2 => self.random.below(300),
            _ => self.random.below(900),
        };
        let stop_ms = self.random.below(20);
        let mut server = self.server.take().ok_or_else(|| anyhow!("no server runs"))?;
        // Reconnect all clients. The server must accept every one: no session should have expired, and no client should
        // have seen a newer zxid than the server has.
        self.load.connect(SERVER, server.address())?;
        let before = self.load.records().len();
        self.last_status = self.load.during(|_| {
            thread::sleep(Duration::from_millis(load_ms));
            end_server(&mut server, end, Duration::from_millis(stop_ms))?;
            server.process().ended()
        })?;
        if end == End::Stop {
            // During a graceful stop, the server must reply to every request that it executes. Mark requests without a
            // reply as rejected, so that the checker reports any that took effect.
            for record in &mut self.load.records_mut()[before..] {
                if record.outcome == Outcome::Unknown {
                    record.outcome = Outcome::Rejected { code: 0 };
                }
            }
        }
        self.figures.rounds += 1;
        Ok(())
    }

    /// Tests a disk failure under load. The given environment variables inject the failure. Checks the server's exit
    /// code and error message against `codes` and `words`, then restarts the server normally and verifies its data.
    pub(super) fn fail(&mut self, environment: &[(String, String)], codes: &[i32], words: &[&str]) -> Result<String> {
        if let Some(server) = self.server.take() {
            server.stop()?;
        }
        self.config.environment = environment.to_vec();
        let started = self.start();
        self.config.environment.clear();
        started?;
        self.load_until(End::Fault)?;
        let said = self.ended_with(codes, words)?;
        self.start()?;
        self.judge()?;
        Ok(said)
    }

    /// Like [`Life::fail`], but the disk fails while the server is starting.
    pub(super) fn fail_at_start(
        &mut self,
        environment: &[(String, String)],
        codes: &[i32],
        words: &[&str],
    ) -> Result<String> {
        if let Some(server) = self.server.take() {
            server.kill()?;
        }
        self.config.environment = environment.to_vec();
        let launched = Server::launch(&self.workspace, Product::Zebu, self.dir.path(), &self.config);
        self.config.environment.clear();
        let status = launched?.process().wait(END_WITHIN)?;
        self.last_status = Some(status);
        let said = self.ended_with(codes, words)?;
        self.start()?;
        self.judge()?;
        Ok(said)
    }

    /// Repeatedly puts load on the server and kills it, until there are at least `files` log files.
    pub(super) fn gather(&mut self, files: usize) -> Result<()> {
        while damage::files(&self.log_folder(), "log.")?.len() < files {
            self.round_with(End::Kill)?;
        }
        Ok(())
    }

    /// Kills the server, damages its files, restarts it and verifies its data. If the server refuses to start, first
    /// restores the files from a backup. Returns the message in which the server reported the damage.
    pub(super) fn damage(&mut self, harm: fn(&Path) -> Result<String>, expected: Expected) -> Result<String> {
        self.load_until(End::Kill)?;
        let data = self.dir.path().join("data");
        let copy = self.dir.path().join("copy");
        copy_folder(&data, &copy)?;
        let name = harm(&data.join("version-2"))?;
        let said = match expected {
            Expected::Serve(words) => {
                self.start()?;
                // Poll for the expected message, because the server may start serving before it logs that line.
                let process = self.server.as_mut().context("no server runs")?.process();
                let log = process.log().to_owned();
                let said = || {
                    Some(
                        process::tail(&log, 15)
                            .lines()
                            .rfind(|line| line.contains(words))?
                            .to_owned(),
                    )
                };
                let waited = process.wait_until(END_WITHIN, || said().is_some());
                waited.with_context(|| format!("the server does not say {words:?}"))?;
                said().unwrap_or_default()
            }
            Expected::Refuse(words) => {
                let mut server = Server::launch(&self.workspace, Product::Zebu, self.dir.path(), &self.config)?;
                self.last_status = Some(server.process().wait(END_WITHIN)?);
                let said = self.ended_with(&[DATA_DIRECTORY_CODE], words)?;
                ensure!(said.contains(&name), "the refusal does not name {name}: {said}");
                fs::remove_dir_all(&data)?;
                fs::rename(&copy, &data)?;
                self.start()?;
                said
            }
        };
        self.judge()?;
        Ok(said)
    }

    /// Checks the exit code and error message of the server that has just exited, and returns the message. The exit
    /// code must be one of `codes`, and the message must contain every string in `words`.
    fn ended_with(&self, codes: &[i32], words: &[&str]) -> Result<String> {
        let status = self.last_status.context("no server has ended by itself")?;
        let log = self.server_log();
        let error = log.lines().rfind(|line| line.contains("ERROR")).unwrap_or_default();
        ensure!(
            status.code().is_some_and(|code| codes.contains(&code)),
            "ended with {status} in place of {codes:?}:\n{log}"
        );
        for word in words {
            ensure!(error.contains(word), "the error does not say {word:?}: {error}\n{log}");
        }
        Ok(error.to_owned())
    }

    fn kill_while_it_recovers(&mut self) -> Result<()> {
        let server = Server::launch(&self.workspace, Product::Zebu, self.dir.path(), &self.config)?;
        thread::sleep(Duration::from_millis(self.random.below(25)));
        server.kill()
    }

    /// Reads all data back and checks it against all replies that clients have received.
    fn judge(&mut self) -> Result<()> {
        let address = self.server()?.address();
        self.load.read_back(SERVER, address)?;
        self.check(Vec::new())
    }

    /// Runs the checker on the clients' histories. Fails on any violation, including those passed in `violations`.
    fn check(&mut self, mut violations: Vec<Violation>) -> Result<()> {
        let report = self.load.judge(false);
        self.figures.acknowledged = report.writes;
        self.figures.unanswered = report.unknown;
        self.figures.unanswered_done = report.resolved;
        violations.extend(report.violations);
        let mut texts: Vec<String> = violations.iter().map(ToString::to_string).collect();
        texts.extend(report.stale);
        let count = texts.len();
        texts.truncate(SHOWN);
        ensure!(texts.is_empty(), "{count} violations:\n{}", texts.join("\n"));
        Ok(())
    }

    /// Makes the final checks: abandoned sessions must expire, and the others must still exist.
    pub(super) fn end(mut self) -> Result<Figures> {
        let address = self.server()?.address();
        self.load.connect(SERVER, address)?;
        let (_, left) = self.load.finish(&[(SERVER, address)], 0)?;
        self.check(left)?;
        let data = self.folder("data");
        let log = self.log_folder();
        self.figures.snapshots += count(&data, "snapshot.")?;
        self.figures.logs += count(&log, "log.")?;
        if let Some(server) = self.server.take() {
            let status = server.stop()?;
            ensure!(status.success(), "a server without load stops with {status}");
        }
        Ok(self.figures)
    }

    fn folder(&self, name: &str) -> PathBuf {
        self.dir.path().join(name).join("version-2")
    }

    fn log_folder(&self) -> PathBuf {
        self.folder(if self.separate_log { "log" } else { "data" })
    }

    /// Removes acknowledged writes from the log, and returns the violations that the checker reports. Fails if the
    /// checker misses the loss, or if the server accepts clients that have seen the lost writes.
    pub(super) fn lose_writes(mut self) -> Result<String> {
        self.last_acknowledged()?.cut()?;
        self.start()?;
        let Err(found) = self.judge() else {
            bail!("the log was cut and the check found nothing");
        };
        let address = self.server()?.address();
        ensure!(
            self.load.connect(SERVER, address).is_err(),
            "all clients came back to a server that has less than they had seen"
        );
        Ok(format!("{found:#}"))
    }

    /// Flips a bit in the log record of an acknowledged write. The server must refuse to start, naming the file and the
    /// byte offset. Returns the server's error message.
    pub(super) fn flip_bit(mut self) -> Result<String> {
        let place = self.last_acknowledged()?;
        place.flip()?;
        let mut server = Server::launch(&self.workspace, Product::Zebu, self.dir.path(), &self.config)?;
        let status = server.process().wait(END_WITHIN)?;
        let said = server.process().log_tail(3);
        ensure!(
            status.code() == Some(3),
            "a damaged log ends the server with {status}: {said}"
        );
        let file = place.file.file_name().unwrap_or_default().to_string_lossy();
        ensure!(said.contains(&*file), "{file} is not named: {said}");
        ensure!(
            said.contains(&place.offset.to_string()),
            "byte {} is not named: {said}",
            place.offset
        );
        ensure!(said.contains("restore"), "no remedy is named: {said}");
        Ok(said.lines().last().unwrap_or_default().to_owned())
    }

    /// Finds an acknowledged write in the middle of the newest log file, for a test to damage. Repeats rounds of load
    /// and SIGKILL until there is one. Damaging the first record would only make the file look empty, and damaging the
    /// last would look like a torn write.
    fn last_acknowledged(&mut self) -> Result<log_file::Place> {
        while self.figures.acknowledged < ENOUGH_WRITES {
            self.round_with(End::Kill)?;
        }
        loop {
            let before = self.load.records().len();
            self.load_until(End::Kill)?;
            let mut zxids: Vec<i64> = self.load.records()[before..]
                .iter()
                .filter(|record| record.request.is_write() && record.outcome.is_done())
                .filter_map(|record| record.outcome.zxid())
                .collect();
            zxids.sort_unstable();
            if let Some(zxid) = zxids.iter().skip(1).rev().nth(LATER_WRITES)
                && let Some(place) = log_file::find(&self.log_folder(), *zxid)?
            {
                return Ok(place);
            }
            self.start()?;
        }
    }

    /// Returns the last lines of the server's log, for error messages.
    pub(super) fn server_log(&self) -> String {
        process::tail(&self.dir.path().join(format!("{}.log", Product::Zebu.name())), 15)
    }

    /// Keeps the directory with the clients' histories for inspection. Returns its path.
    pub(super) fn keep(self) -> PathBuf {
        drop(self.server);
        // Ignore errors while saving the clients' histories: the server's files are still worth keeping.
        let _ = history::write(self.dir.path(), self.load.records());
        self.dir.keep()
    }
}

fn end_server(server: &mut Server, end: End, before_kill: Duration) -> Result<()> {
    match end {
        End::Kill | End::KillTwice => server.process().kill(),
        End::Stop => {
            let status = server.process().stop(END_WITHIN)?;
            ensure!(status.success(), "SIGTERM ends the server with {status}");
            Ok(())
        }
        End::StopAndKill => {
            server.process().signal(rustix::process::Signal::TERM)?;
            thread::sleep(before_kill);
            server.process().kill()
        }
        End::Fault => {
            server.process().wait(END_WITHIN)?;
            Ok(())
        }
    }
}

fn count(folder: &Path, prefix: &str) -> Result<u64> {
    let mut count = 0;
    for entry in fs::read_dir(folder)? {
        count += u64::from(entry?.file_name().to_string_lossy().starts_with(prefix));
    }
    Ok(count)
}
