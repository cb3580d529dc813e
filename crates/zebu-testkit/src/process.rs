//! Child processes that never outlive their handle: dropping the handle kills the process.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

/// Polling interval for conditions with no notification, such as a port opening or another process exiting.
const POLL: Duration = Duration::from_millis(10);

/// A child process whose output goes to a log file.
///
/// Dropping this value kills the process (SIGKILL) and reaps it.
#[derive(Debug)]
pub struct Process {
    name: String,
    child: Child,
    log: PathBuf,
}

impl Process {
    /// Starts `command` with empty stdin. Appends its stdout and stderr to `log`.
    ///
    /// # Errors
    /// If the log cannot be opened or the program cannot be started.
    pub fn spawn(name: &str, command: &mut Command, log: &Path) -> Result<Self> {
        let out = File::options()
            .create(true)
            .append(true)
            .open(log)
            .with_context(|| format!("cannot open the log {}", log.display()))?;
        let err = out.try_clone().context("cannot share the log")?;
        let child = command
            .stdin(Stdio::null())
            .stdout(out)
            .stderr(err)
            .spawn()
            .with_context(|| format!("cannot start {name} ({command:?})"))?;
        Ok(Self {
            name: name.to_owned(),
            child,
            log: log.to_path_buf(),
        })
    }

    /// Returns the process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Returns the path of the file that contains everything the process has printed.
    pub fn log(&self) -> &Path {
        &self.log
    }

    /// Returns the last `lines` lines of the log, for error messages. Returns an empty string if the log cannot be
    /// read.
    pub fn log_tail(&self, lines: usize) -> String {
        tail(&self.log, lines)
    }

    /// Returns the exit status, or `None` if the process is still running.
    ///
    /// # Errors
    /// If the operating system has no record of the process.
    pub fn ended(&mut self) -> Result<Option<ExitStatus>> {
        self.child
            .try_wait()
            .with_context(|| format!("cannot look at {}", self.name))
    }

    /// Like [`Process::ended`], but leaves the status to be collected later.
    pub fn has_ended(&self) -> bool {
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        // The call fails if the status has been collected already.
        !matches!(waitid(WaitId::Pid(Pid::from_child(&self.child)), options), Ok(None))
    }

    /// Waits until `ready` returns true.
    ///
    /// # Errors
    /// If the process exits first, or `ready` has not returned true when the `within` timeout expires. The error
    /// includes the tail of the log.
    pub fn wait_until(&mut self, within: Duration, mut ready: impl FnMut() -> bool) -> Result<()> {
        let deadline = Instant::now() + within;
        loop {
            if ready() {
                return Ok(());
            }
            if let Some(status) = self.ended()? {
                bail!(
                    "{} ended before it was ready ({status}):\n{}",
                    self.name,
                    self.log_tail(40)
                );
            }
            if Instant::now() >= deadline {
                bail!("{} was not ready after {within:?}:\n{}", self.name, self.log_tail(40));
            }
            thread::sleep(POLL);
        }
    }

    /// Waits until the process accepts connections at `address`. This is not enough for a ZooKeeper server, because
    /// Java ZooKeeper accepts connections before it has loaded its data. Use [`Process::wait_until_serving`] instead.
    ///
    /// # Errors
    /// Same as [`Process::wait_until`].
    pub fn wait_until_listening(&mut self, address: SocketAddr, within: Duration) -> Result<()> {
        self.wait_until(within, || {
            TcpStream::connect_timeout(&address, Duration::from_secs(1)).is_ok()
        })
    }

    /// Waits until the ZooKeeper server at `address` serves clients, according to its response to `srvr`.
    ///
    /// # Errors
    /// Same as [`Process::wait_until`].
    pub fn wait_until_serving(&mut self, address: SocketAddr, within: Duration) -> Result<()> {
        self.wait_until(within, || {
            four_letter_word(address, "srvr").is_ok_and(|text| text.starts_with("Zookeeper version"))
        })
    }

    /// Waits until the process exits. Does not send it a signal.
    ///
    /// # Errors
    /// If the process is still running after `within`. The process is left running.
    pub fn wait(&mut self, within: Duration) -> Result<ExitStatus> {
        let status = crate::wait::within(within, "it ends", || self.ended());
        status.with_context(|| format!("{} still runs after {within:?}:\n{}", self.name, self.log_tail(40)))
    }

    /// Asks the process to stop (SIGTERM) and waits until it exits.
    ///
    /// # Errors
    /// If the process is still running after `within`.
    pub fn stop(&mut self, within: Duration) -> Result<ExitStatus> {
        self.signal(Signal::TERM)?;
        self.wait(within)
    }

    /// Kills the process (SIGKILL) and reaps it. If the process has already exited, only reaps it.
    ///
    /// # Errors
    /// If the process cannot be killed.
    pub fn kill(&mut self) -> Result<()> {
        self.child
            .kill()
            .with_context(|| format!("cannot kill {}", self.name))?;
        self.child
            .wait()
            .with_context(|| format!("cannot reap {}", self.name))?;
        Ok(())
    }

    /// Sends a signal. Does nothing if the process has exited.
    ///
    /// # Errors
    /// If the signal cannot be sent.
    pub fn signal(&mut self, signal: Signal) -> Result<()> {
        // Never signal a child that has been reaped, because its PID may have been reused. An exited child keeps its
        // PID until it is reaped.
        if self.ended()?.is_some() {
            return Ok(());
        }
        let raw = i32::try_from(self.pid()).context("a process id beyond i32")?;
        let pid = Pid::from_raw(raw).context("process id 0")?;
        kill_process(pid, signal).with_context(|| format!("cannot signal {}", self.name))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Ignore errors: killing and reaping fail only if the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The resident memory of a process.
#[derive(Clone, Copy, Debug)]
pub struct Memory {
    /// Resident now, with shared pages counted in full (`VmRSS`).
    pub resident_kib: u64,
    /// The most that has ever been resident (`VmHWM`).
    pub peak_kib: u64,
    /// The part of `resident_kib` that is mapped from files, such as the program itself (`RssFile`).
    pub files_kib: u64,
}

impl Memory {
    /// Reads the figures from `/proc`.
    ///
    /// # Errors
    /// If the process has ended.
    pub fn of(pid: u32) -> Result<Self> {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
        let kib = |key: &str| status.split_once(key)?.1.split_whitespace().next()?.parse().ok();
        let read = || {
            Some(Self {
                resident_kib: kib("VmRSS:")?,
                peak_kib: kib("VmHWM:")?,
                files_kib: kib("RssFile:")?,
            })
        };
        read().with_context(|| format!("cannot read the memory of process {pid}: it has ended"))
    }
}

/// Sends a four-letter command and returns the complete response.
///
/// # Errors
/// If the server cannot be reached, or does not respond within 5 seconds.
pub fn four_letter_word(address: SocketAddr, word: &str) -> Result<String> {
    four_letter_word_within(address, word, Duration::from_secs(5))
}

/// Like [`four_letter_word`], but with a timeout of `limit`, applied separately to connecting, sending and receiving.
///
/// # Errors
/// If the server cannot be reached, or does not respond in time.
pub fn four_letter_word_within(address: SocketAddr, word: &str, limit: Duration) -> Result<String> {
    let mut socket = TcpStream::connect_timeout(&address, limit)?;
    socket.set_read_timeout(Some(limit))?;
    socket.set_write_timeout(Some(limit))?;
    socket.write_all(word.as_bytes())?;
    let mut answer = String::new();
    socket.read_to_string(&mut answer)?;
    Ok(answer)
}

/// Formats a command as a user would type it in a shell.
pub fn describe(command: &Command) -> String {
    let mut text = command.get_program().to_string_lossy().into_owned();
    for argument in command.get_args() {
        text.push(' ');
        text.push_str(&argument.to_string_lossy());
    }
    text
}

/// Returns the last `lines` lines of a file, or an empty string if the file cannot be read.
pub fn tail(file: &Path, lines: usize) -> String {
    let bytes = fs::read(file).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let all: Vec<&str> = text.lines().collect();
    all[all.len().saturating_sub(lines)..].join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ports;

    use std::net::TcpListener;

    fn shell(script: &str) -> (Process, tempfile::TempDir) {
        let dir = tempfile::tempdir().unwrap();
        let process = Process::spawn("sh", Command::new("sh").args(["-c", script]), &dir.path().join("log")).unwrap();
        (process, dir)
    }

    #[test]
    fn output_goes_to_the_log() {
        let (mut process, _dir) = shell("echo one; echo two >&2");
        assert!(process.wait(Duration::from_secs(10)).unwrap().success());
        assert_eq!(process.log_tail(1), "two");
        assert_eq!(process.log_tail(9), "one\ntwo");
    }

    #[test]
    fn a_process_that_ends_early_fails_the_wait_with_its_log() {
        let (mut process, _dir) = shell("echo broken; exit 3");
        let error = process
            .wait_until(Duration::from_secs(10), || false)
            .unwrap_err()
            .to_string();
        assert!(error.contains("ended before"), "{error}");
        assert!(error.contains("broken"), "{error}");
    }

    #[test]
    fn drop_ends_the_process() {
        let (process, _dir) = shell("exec sleep 600");
        let pid = Pid::from_raw(i32::try_from(process.pid()).unwrap()).unwrap();
        drop(process);
        assert!(rustix::process::test_kill_process(pid).is_err());
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn memory_is_known_until_the_process_ends() {
        let memory = Memory::of(std::process::id()).unwrap();
        assert!(
            0 < memory.files_kib && memory.files_kib < memory.resident_kib,
            "{memory:?}"
        );
        assert!(memory.resident_kib <= memory.peak_kib, "{memory:?}");
        let (mut process, _dir) = shell("exit 0");
        process.wait(Duration::from_secs(10)).unwrap();
        assert!(Memory::of(process.pid()).is_err());
    }

    #[test]
    fn stop_is_a_sigterm() {
        let (mut process, _dir) = shell("trap 'exit 7' TERM; echo trapped; while :; do sleep 0.01; done");
        let log = process.log().to_path_buf();
        process
            .wait_until(Duration::from_secs(10), || tail(&log, 1) == "trapped")
            .unwrap();
        assert_eq!(process.stop(Duration::from_secs(10)).unwrap().code(), Some(7));
    }

    #[test]
    fn listening_is_noticed() {
        let listener = TcpListener::bind(ports::loopback(0)).unwrap();
        let (mut process, _dir) = shell("exec sleep 600");
        process
            .wait_until_listening(listener.local_addr().unwrap(), Duration::from_secs(5))
            .unwrap();
    }
}
