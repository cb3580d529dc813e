//! Runs a standalone server as a process.

use std::fs;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};
use std::thread;
use std::time::{Duration, Instant};

use tempfile::TempDir;
use zebu_testkit::wait;

/// Time limit for a server to start or stop. It is far longer than any test needs.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

/// Builds a `zebu serve` command.
pub(crate) fn serve() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_zebu"));
    command.arg("serve");
    command
}

/// Like [`serve`], for a server that the test pauses with SIGSTOP.
///
/// A paused process needs a process group of its own. The group of the tests can be orphaned, as under `setsid`. When the
/// command of another test's `zebu lock` ends there, the kernel wakes paused processes with SIGHUP and SIGCONT.
pub(crate) fn serve_to_be_paused() -> Command {
    let mut command = serve();
    command.process_group(0);
    command
}

/// A running server. Dropping this value kills it.
pub(crate) struct Serving {
    process: Child,
    dir: TempDir,
}

impl Drop for Serving {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Serving {
    /// Runs `command` with a free port, and waits until clients can connect. `command` must end with `zebu serve`.
    pub(crate) fn start(command: Command) -> Self {
        Self::start_with(command, &[])
    }

    /// Like [`Self::start`], with arguments that override the usual ones.
    pub(crate) fn start_with(mut command: Command, last: &[&str]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        command.args(["-D", "clientPort=0", "-D", "clientPortAddress=127.0.0.1"]);
        // Disable the admin server: its default port is fixed, and another server may be using it.
        command.args(["-D", "admin.enableServer=false"]);
        command.arg("-D").arg(format!("dataDir={}", dir.path().display()));
        command.arg("--ready-file").arg(dir.path().join("ready"));
        let process = command.args(last).spawn().unwrap();
        let mut server = Self { process, dir };
        let deadline = Instant::now() + PATIENCE;
        while !fs::read(server.ready_file()).is_ok_and(|text| text.ends_with(b"\n")) {
            let status = server.process.try_wait().unwrap();
            assert_eq!(status, None, "the server has ended");
            assert!(Instant::now() < deadline, "not ready");
            thread::sleep(Duration::from_millis(10));
        }
        server
    }

    fn ready_file(&self) -> PathBuf {
        self.dir.path().join("ready")
    }

    /// Returns the server's client address.
    pub(crate) fn address(&self) -> String {
        fs::read_to_string(self.ready_file()).unwrap().trim().to_owned()
    }

    pub(crate) fn data(&self) -> &Path {
        self.dir.path()
    }

    pub(crate) fn id(&self) -> u32 {
        self.process.id()
    }

    /// Sends SIGTERM and waits until the process has exited.
    pub(crate) fn terminate(mut self) -> ExitStatus {
        terminate(&self.process);
        end_of(&mut self.process)
    }
}

/// Sends SIGTERM to a process.
pub(crate) fn terminate(process: &Child) {
    signal(process.id(), "TERM");
}

pub(crate) fn signal(process: u32, name: &str) {
    let sent = Command::new("sh")
        .args(["-c", r#"kill -s "$0" "$1""#, name])
        .arg(process.to_string())
        .status();
    assert!(sent.unwrap().success());
}

/// Waits until `count` lines in the log contain `words`, then returns the log's contents.
pub(crate) fn log_with(path: &Path, words: &str, count: usize) -> String {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let log = fs::read_to_string(path).unwrap();
        if log.lines().filter(|line| line.contains(words)).count() >= count {
            return log;
        }
        assert!(Instant::now() < deadline, "not {count} times {words:?} in:\n{log}");
        thread::sleep(Duration::from_millis(10));
    }
}

/// Waits for a process to exit, and kills it if it takes too long.
pub(crate) fn end_of(process: &mut Child) -> ExitStatus {
    let ended = wait::within(PATIENCE, "the process ends", || Ok(process.try_wait()?));
    ended.inspect_err(|_| drop(process.kill())).unwrap()
}
