//! Starts programs, and finds and signals the processes that they start.

use std::collections::HashMap;
use std::ffi::OsString;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::{Child, Command, ExitStatus};
use std::time::Duration;
use std::{fs, io, thread};

use rustix::process::{Pid, Signal, kill_process};
use signal_hook::iterator::SignalsInfo;
use signal_hook::iterator::exfiltrator::WithRawSiginfo;
use zebu_store::VERSION_DIR;

use crate::common::exit_codes::Failure;

/// Exit codes that shells use too.
pub(crate) const NOT_EXECUTABLE: (u8, &str) = (126, "the command cannot be executed");
pub(crate) const NOT_FOUND: (u8, &str) = (127, "the command was not found");
/// Time between SIGTERM and SIGKILL, unless a lease ends sooner.
pub(crate) const GRACE: Duration = Duration::from_secs(2);
/// The signals with which users and service managers end a program.
pub(crate) const ENDING: [Signal; 4] = [Signal::HUP, Signal::INT, Signal::QUIT, Signal::TERM];

/// Starts a program. `words` is not empty.
pub(crate) fn spawn(words: &[OsString], prepare: impl FnOnce(&mut Command) -> &mut Command) -> Result<Child, Failure> {
    prepare(Command::new(&words[0]).args(&words[1..]))
        .spawn()
        .map_err(|error| Failure {
            code: if error.kind() == io::ErrorKind::NotFound {
                NOT_FOUND.0
            } else {
                NOT_EXECUTABLE.0
            },
            text: format!("cannot run {}: {error}", words[0].display()),
        })
}

/// Describes the failure of a system call that supervising a program needs.
pub(crate) fn unsupervised(error: impl Into<io::Error>) -> Failure {
    let text = format!("cannot supervise the command: {}", error.into());
    Failure {
        code: NOT_EXECUTABLE.0,
        text,
    }
}

/// Returns the exit code that a shell would report.
pub(crate) fn code(status: ExitStatus) -> u8 {
    let code = status.code().or(status.signal().map(|signal| 128 + signal));
    code.and_then(|code| code.try_into().ok()).unwrap_or(1)
}

/// Who has sent a signal.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    /// A key on the terminal, which signals the whole process group.
    Keyboard,
    Other,
}

/// Calls `handle` on another thread for each of the `signals`. Under `nohup`, SIGHUP stays ignored.
pub(crate) fn on_signals(signals: &[Signal], handle: impl Fn(Signal, Origin) + Send + 'static) -> Result<(), Failure> {
    let numbers = signals
        .iter()
        .filter(|signal| !(**signal == Signal::HUP && is_ignored(**signal)));
    let mut signals =
        SignalsInfo::<WithRawSiginfo>::new(numbers.map(|signal| signal.as_raw())).map_err(unsupervised)?;
    thread::spawn(move || {
        for info in &mut signals {
            // Linux has positive codes for signals from the kernel.
            let is_from_kernel = cfg!(target_os = "linux") && info.si_code > 0;
            match Signal::from_named_raw(info.si_signo) {
                Some(signal @ (Signal::INT | Signal::QUIT)) if is_from_kernel => handle(signal, Origin::Keyboard),
                Some(signal) => handle(signal, Origin::Other),
                None => {}
            }
        }
    });
    Ok(())
}

/// Returns whether this process ignores a signal, as it does with SIGHUP under `nohup`.
pub(crate) fn is_ignored(signal: Signal) -> bool {
    let Ok(status) = fs::read_to_string("/proc/self/status") else {
        // A child inherits what is ignored, so it survives its own signal. Asking `sigaction` would need unsafe code.
        let script = format!("kill -{} $$", signal.as_raw());
        let child = Command::new("/bin/sh").args(["-c", &script]).output();
        return child.is_ok_and(|child| child.status.success());
    };
    let ignored = status
        .lines()
        .find_map(|line| u64::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    ignored.is_some_and(|mask| mask & (1 << (signal.as_raw() - 1)) != 0)
}

/// Makes this process the parent of its orphaned descendants, so that not even a daemon escapes [`descendants`].
pub(crate) fn adopt_orphans() -> Result<(), Failure> {
    #[cfg(target_os = "linux")]
    rustix::process::set_child_subreaper(Some(rustix::process::getpid())).map_err(unsupervised)?;
    Ok(())
}

/// Returns the processes below `root`, parents first. Finds none on a system without `/proc`.
pub(crate) fn descendants(root: Pid) -> Vec<Pid> {
    let link = |entry: io::Result<fs::DirEntry>| {
        let entry = entry.ok()?;
        let pid = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)?;
        let stat = fs::read(entry.path().join("stat")).ok()?;
        // The program's name is in parentheses, and may contain anything. The state and the parent follow.
        let parent = String::from_utf8_lossy(&stat)
            .rsplit_once(") ")?
            .1
            .split(' ')
            .nth(1)?
            .parse()
            .ok()?;
        Some((Pid::from_raw(parent)?, pid))
    };
    let mut children: HashMap<Pid, Vec<Pid>> = HashMap::new();
    for (parent, pid) in fs::read_dir("/proc").into_iter().flatten().filter_map(link) {
        children.entry(parent).or_default().push(pid);
    }
    let (mut found, mut parents) = (Vec::new(), vec![root]);
    while let Some(parent) = parents.pop() {
        let below = children.remove(&parent).unwrap_or_default();
        found.extend(&below);
        parents.extend(below);
    }
    found
}

/// Returns whether a zebu server holds the lock of this data directory.
pub(crate) fn is_in_use(dir: &Path) -> bool {
    let lock = fs::File::open(dir.join(VERSION_DIR).join("zebu.lock"));
    lock.is_ok_and(|lock| matches!(lock.try_lock_shared(), Err(fs::TryLockError::WouldBlock)))
}

/// Sends a signal to each process.
pub(crate) fn signal_all(processes: &[Pid], signal: Signal) {
    for pid in processes {
        // Ignore errors: the process has ended, or belongs to another user and can only be waited for.
        let _ = kill_process(*pid, signal);
    }
}
