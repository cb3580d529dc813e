//! The process between `zebu lock` and the command, which ends the command when its time is up.
//!
//! `zebu lock` extends the time through a pipe. If it is stopped or cut off, the time runs out; if it is killed, the
//! pipe closes. The guard has its own process group and name, so that what hits `zebu lock` does not hit the guard. It
//! exits only when all processes of the command have ended.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, BufReader, PipeWriter, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Child, Command, ExitStatus};
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::{Duration, Instant};
use std::{env, thread};

use rustix::process::{self, Pid, Signal, WaitOptions};
use rustix::time::{ClockId, clock_gettime};
use serde::{Deserialize, Serialize};

use crate::common::exit_codes::Failure;
use crate::common::processes::{self, GRACE, unsupervised};

/// `EX_PROTOCOL` of `sysexits.h`, which commands rarely use themselves.
pub(super) const LOST: (u8, &str) = (
    76,
    "your command was terminated because the lock was lost or could not be renewed",
);
/// The longest sleep. Timers do not count the time for which a machine is suspended.
const POLL: Duration = Duration::from_millis(50);
/// On Linux the command stays in the process group of `zebu lock`, and so keeps the terminal. Elsewhere a group of its
/// own is the only way to find its processes.
const IS_LINUX: bool = cfg!(target_os = "linux");

/// When the command receives SIGTERM and SIGKILL, on the clock of [`now`].
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Deadlines {
    term: Duration,
    kill: Duration,
}

impl Deadlines {
    /// Leaves the command a tenth of the session timeout to clean up, and the kernel another tenth to end it.
    pub(super) fn before(expiry: Instant, timeout: Duration) -> Self {
        // The clock is read first, so that a pause between both readings makes the deadlines earlier.
        let expiry = now() + expiry.saturating_duration_since(Instant::now());
        Self {
            term: expiry.saturating_sub(timeout / 5),
            kill: expiry.saturating_sub(timeout / 10),
        }
    }

    /// Returns the time until SIGKILL.
    pub(super) fn left(self) -> Duration {
        self.kill.saturating_sub(now())
    }

    /// Returns deadlines that start now, and end no later than these.
    fn hastened(self) -> Self {
        Self {
            term: Duration::ZERO,
            kill: self.kill.min(now() + GRACE),
        }
    }
}

/// Reads a clock that all processes share, that nobody can set, and that runs while the machine is suspended.
fn now() -> Duration {
    #[cfg(target_os = "linux")]
    let clock = ClockId::Boottime;
    #[cfg(not(target_os = "linux"))]
    let clock = ClockId::Monotonic;
    clock_gettime(clock).try_into().unwrap_or_default()
}

/// A message to the guard.
#[derive(Serialize, Deserialize)]
pub(super) enum Order {
    /// The first order: start the command, with this fencing token.
    Start(i64, Deadlines),
    /// New deadlines. A command that has received SIGTERM gets no more time.
    Until(Deadlines),
    /// A signal for all processes of the command.
    Pass(i32),
}

/// The guard process, and the end of its pipe in `zebu lock`. Dropping it kills a guard that still runs.
pub(super) struct Guard {
    pipe: PipeWriter,
    process: Child,
}

impl Guard {
    /// Starts a guard, which starts `command` at its first order.
    pub(super) fn start(path: &str, command: &[OsString]) -> io::Result<Self> {
        let (reader, pipe) = io::pipe()?;
        // Unlike the original, a duplicate stays open in a new program.
        let inherited = rustix::io::dup(reader)?;
        // An upgrade may have replaced the file while this process waited for the lock.
        let program = if IS_LINUX {
            "/proc/self/exe".into()
        } else {
            env::current_exe()?
        };
        let process = Command::new(program)
            .arg0("guard")
            .args(["lock", "--guard", &inherited.as_raw_fd().to_string(), path, "--"])
            .args(command)
            .env("ZEBU_PATH", path)
            .spawn()?;
        Ok(Self { pipe, process })
    }

    /// Returns the guard's status if it has ended.
    pub(super) fn status(&mut self) -> io::Result<Option<ExitStatus>> {
        self.process.try_wait()
    }

    pub(super) fn send(&mut self, order: &Order) {
        // Ignore errors: they mean that the guard has exited, which its parent learns by waiting.
        let _ = self.pipe.write_all(&serde_json::to_vec(order).unwrap_or_default());
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        // After `kill_descendants`, the status is an error, and the process id may belong to another process.
        if matches!(self.status(), Ok(None)) {
            let _ = self.process.kill().and_then(|()| self.process.wait());
        }
    }
}

enum Event {
    Order(Order),
    /// `zebu lock` no longer exists.
    Orphaned,
    /// A child may have ended.
    Signal,
}

/// Runs the guard, with orders from the file descriptor `pipe`. Returns the command's exit code.
pub(super) fn run(pipe: u32, command: &[OsString]) -> Result<u8, Failure> {
    let pipe = BufReader::new(File::open(format!("/dev/fd/{pipe}")).map_err(unsupervised)?);
    let mut orders = serde_json::Deserializer::from_reader(pipe)
        .into_iter()
        .map_while(Result::ok);
    let (sender, events) = sync_channel(16);
    let signals = sender.clone();
    let handled = [&processes::ENDING[..], &[Signal::CHILD]].concat();
    processes::on_signals(&handled, move |_, _| _ = signals.send(Event::Signal))?;
    processes::adopt_orphans()?;
    let (token, deadlines) = match orders.next() {
        Some(Order::Start(token, deadlines)) if now() < deadlines.term => (token, deadlines),
        Some(_) => return Err(lost()),
        // `zebu lock` was killed while it waited, so there is nothing to report.
        None => return Ok(LOST.0),
    };
    thread::spawn(move || {
        orders
            .map(Event::Order)
            .chain([Event::Orphaned])
            .try_for_each(|event| sender.send(event))
    });
    let child = processes::spawn(command, |command| {
        command.env("ZEBU_FENCING_TOKEN", token.to_string());
        if IS_LINUX { command } else { command.process_group(0) }
    })?;
    // This fails only for the leader of a session, which has its own group already.
    let _ = process::setpgid(None, None);
    supervise(Pid::from_child(&child), deadlines, &events)
        .map(processes::code)
        .ok_or_else(lost)
}

pub(super) fn lost() -> Failure {
    Failure {
        code: LOST.0,
        text: LOST.1.into(),
    }
}

/// Waits until no process of the command is left. Returns the command's status, unless its time ran out.
fn supervise(command: Pid, mut deadlines: Deadlines, events: &Receiver<Event>) -> Option<ExitStatus> {
    let send = |signal| match IS_LINUX {
        true => processes::signal_all(&processes::descendants(process::getpid()), signal),
        false => _ = process::kill_process_group(command, signal),
    };
    let (mut status, mut is_ending) = (None, false);
    loop {
        match process::wait(WaitOptions::NOHANG) {
            Ok(Some((pid, ended))) if pid == command && !is_ending => {
                status = Some(ExitStatus::from_raw(ended.as_raw()));
                deadlines = deadlines.hastened();
                continue;
            }
            Ok(Some(_)) => continue,
            Err(_) if IS_LINUX || process::test_kill_process_group(command).is_err() => return status,
            Ok(None) | Err(_) => {}
        }
        if now() >= deadlines.kill {
            is_ending = true;
            send(Signal::KILL);
        } else if now() >= deadlines.term && !is_ending {
            is_ending = true;
            send(Signal::TERM);
        }
        match events.recv_timeout(deadlines.left().clamp(POLL / 10, POLL)) {
            Ok(Event::Order(Order::Until(new))) if is_ending => deadlines.kill = deadlines.kill.min(new.kill),
            Ok(Event::Order(Order::Until(new))) => deadlines = new,
            Ok(Event::Order(Order::Pass(signal))) => Signal::from_named_raw(signal).into_iter().for_each(send),
            Ok(Event::Orphaned) => deadlines = deadlines.hastened(),
            Ok(Event::Order(Order::Start(..)) | Event::Signal) | Err(_) => {}
        }
    }
}

/// Kills all processes below this one, and waits for them. `zebu lock` does so in place of a guard that has failed.
pub(super) fn kill_descendants() {
    while let Ok(ended) = process::wait(WaitOptions::NOHANG) {
        if ended.is_none() {
            processes::signal_all(&processes::descendants(process::getpid()), Signal::KILL);
            thread::sleep(POLL / 10);
        }
    }
}
