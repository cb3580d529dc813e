//! Runs the server under attack in its own process.

use std::env;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::SocketAddr;
use std::num::NonZeroU64;
use std::path::Path;
use std::process::{Child, ChildStdin, Command, ExitCode, Stdio};

use tempfile::TempDir;
use zebu_server::{Config, Server};
use zebu_testkit::process::Memory;

/// Environment variable that holds the server's data directory. If it is set, this program runs as the server.
pub(crate) const DIR_VARIABLE: &str = "ZEBU_HOSTILE_DATA_DIR";

/// Optional environment variable that sets the server's open-file limit.
pub(crate) const FILES_VARIABLE: &str = "ZEBU_HOSTILE_FILES";

/// Optional environment variable that sets the server's memory limit, in bytes.
pub(crate) const MEMORY_VARIABLE: &str = "ZEBU_HOSTILE_MEMORY";
/// If this variable is set, the server offers the extensions of ClickHouse Keeper.
pub(crate) const KEEPER_VARIABLE: &str = "ZEBU_HOSTILE_KEEPER";

/// Limit on the server's address space, far above what any attack should make it use.
const ADDRESS_SPACE_MAX: u64 = 8 << 30;

/// Runs a server until standard input closes, as it does when the parent process exits.
pub(crate) fn serve(dir: &Path) -> ExitCode {
    let files: Option<u64> = env::var(FILES_VARIABLE).ok().and_then(|files| files.parse().ok());
    match files {
        Some(files) => rlimit::setrlimit(rlimit::Resource::NOFILE, files, files).expect("a lower limit"),
        None => {
            raise_file_limit();
        }
    }
    // Limit the address space so that unbounded memory growth takes down only the server, not the whole machine.
    rlimit::setrlimit(rlimit::Resource::AS, ADDRESS_SPACE_MAX, ADDRESS_SPACE_MAX).expect("a lower limit");
    let mut config = Config::for_test(dir);
    // Use a long timeout for connections that have no session, because some attackers stay silent for a while.
    config.limits.sessionless_cnxn_timeout_ms = 60_000;
    if let Ok(bytes) = env::var(MEMORY_VARIABLE) {
        config.memory_limit_bytes = bytes.parse().ok();
    }
    config.keeper_enabled = env::var_os(KEEPER_VARIABLE).is_some();
    if files.is_some() {
        // Force a new log file for every write, to test whether the server can still open files.
        config.storage.txn_log_size_limit_bytes = NonZeroU64::new(1);
        config.storage.pre_alloc_bytes = None;
    }
    let server = match Server::start(config) {
        Ok(server) => server,
        Err(error) => {
            eprintln!("{error}");
            return ExitCode::FAILURE;
        }
    };
    println!("{}", server.client_address());
    let _ = io::stdin().read_to_end(&mut Vec::new());
    server.request_stop();
    match server.wait() {
        Ok(()) => ExitCode::SUCCESS,
        Err(fatal) => {
            eprintln!("{fatal}");
            ExitCode::FAILURE
        }
    }
}

/// Raises this process's open-file limit as far as possible, and returns the new limit.
pub(crate) fn raise_file_limit() -> u64 {
    rlimit::increase_nofile_limit(u64::MAX).expect("a limit that can be read")
}

/// A server process that is killed on drop.
pub(crate) struct Target {
    child: Child,
    stdin: Option<ChildStdin>,
    address: SocketAddr,
    _dir: TempDir,
}

impl Target {
    pub(crate) fn start() -> Self {
        Self::start_with(&[])
    }

    /// Starts a server with additional environment variables.
    pub(crate) fn start_with(environment: &[(&str, &str)]) -> Self {
        let dir = TempDir::new().expect("a temporary directory");
        let program = env::current_exe().expect("the name of this program");
        let mut child = Command::new(program)
            .env(DIR_VARIABLE, dir.path())
            .envs(environment.iter().copied())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("this program as a server");
        let stdin = child.stdin.take();
        let stdout = child.stdout.take().expect("a pipe");
        let mut line = String::new();
        BufReader::new(stdout).read_line(&mut line).expect("a line");
        let address = line.trim().parse().expect("the server's address");
        Self {
            child,
            stdin,
            address,
            _dir: dir,
        }
    }

    pub(crate) const fn address(&self) -> SocketAddr {
        self.address
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Reads current and peak resident memory from `/proc`.
    pub(crate) fn memory(&self) -> Memory {
        Memory::of(self.pid()).expect("a process that runs")
    }

    /// Stops the server, which must exit successfully.
    pub(crate) fn stop(mut self) {
        if let Some(mut stdin) = self.stdin.take() {
            let _ = stdin.flush();
        }
        let status = self.child.wait().expect("a child");
        assert!(status.success(), "the server ended with {status}");
    }
}

impl Drop for Target {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
