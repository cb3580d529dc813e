//! Runs programs in their own network, mount and process-id namespaces, which disappear when the program exits.
//!
//! A test program that partitions networks and fills disks re-executes itself in new namespaces, using `unshare` from
//! util-linux. It runs as PID 1 there, so the kernel kills all its children when it exits for any reason. Interfaces,
//! routes and mounts disappear with the last process. Nothing outside the namespaces changes, so no cleanup is needed.
//!
//! Creating namespaces requires either root or support for user namespaces.

use std::env;
use std::fs::File;
use std::os::fd::AsRawFd as _;
use std::process::Command;
use std::sync::OnceLock;

use anyhow::{Context as _, Result};
use rustix::io::{FdFlags, fcntl_setfd};

/// Environment variable that marks a process as running in the namespaces created by [`command`]. The marker is needed
/// because the kernel does not report which program created a namespace.
const MARK: &str = "ZEBU_XTASK_ISOLATED";

/// Returns whether [`command`] started this process.
pub fn is_inside() -> bool {
    env::var_os(MARK).is_some()
}

/// An open handle to this program's executable. Re-executing by path would be unreliable, because a build may have
/// replaced the file.
static PROGRAM: OnceLock<File> = OnceLock::new();

/// Returns a command that re-runs this program in new namespaces with the given arguments.
///
/// # Errors
/// If the program's executable file cannot be opened.
pub fn command<I, S>(arguments: I) -> Result<Command>
where
    I: IntoIterator<Item = S>,
    S: AsRef<std::ffi::OsStr>,
{
    let program = match PROGRAM.get() {
        Some(program) => program,
        None => {
            let opened = File::open("/proc/self/exe").context("this program's own file cannot be opened")?;
            fcntl_setfd(&opened, FdFlags::empty()).context("this program's own file cannot be left open")?;
            PROGRAM.get_or_init(|| opened)
        }
    };
    let mut command = unshare();
    command.arg(format!("/proc/self/fd/{}", program.as_raw_fd()));
    command.args(arguments).env(MARK, "1");
    Ok(command)
}

/// Returns a command that runs another program in new namespaces, with loopback as the only network interface. The
/// caller appends the program and its arguments.
pub fn with_loopback() -> Command {
    let mut command = unshare();
    command.args(["sh", "-c", "ip link set lo up && exec \"$@\"", "sh"]);
    command
}

/// Returns an `unshare` command with its options set, but without the program to run.
pub fn unshare() -> Command {
    let mut command = Command::new("unshare");
    if !rustix::process::geteuid().is_root() {
        command.arg("--map-root-user");
    }
    command.args([
        "--net",
        "--mount",
        "--pid",
        "--fork",
        "--kill-child",
        "--mount-proc",
        "--",
    ]);
    command
}
