//! `zebu lock`: runs a command while it holds a lock.
//!
//! One thread talks to the servers, and may block. The main thread reacts to that thread's news and to signals, and
//! gives orders to the `guard` process.

use std::convert::Infallible;
use std::io::{self, IsTerminal as _};
use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::{Duration, Instant};
use std::{fs, thread};

use clap::Args;
use rustix::process::Signal;
use zebu_client::lock::{self, LockError, Turn};
use zebu_client::{Client, ClientError, Connector};
use zebu_proto::{Acl, Zxid};

use super::guard::{self, Deadlines, Guard, Order};
use super::{Script, say};
use crate::common::exit_codes::{self, Failure, INVALID_ARGUMENTS};
use crate::common::new_acl::{self, AclOption};
use crate::common::options;
use crate::common::path::Chroot;
use crate::common::processes::{self, Origin, unsupervised};

/// `EX_TEMPFAIL` of `sysexits.h`.
const BUSY: (u8, &str) = (75, "the lock was still taken when the --wait time ran out");
pub(crate) const CODES: [(u8, &str); 7] = [
    (
        0,
        "your command succeeded (if it fails, zebu lock exits with your command's code)",
    ),
    (1, "no server can be reached, or the server refuses the lock"),
    INVALID_ARGUMENTS,
    BUSY,
    guard::LOST,
    processes::NOT_EXECUTABLE,
    processes::NOT_FOUND,
];
/// The time that even `--wait 0` gives the servers to say whether the lock is free.
const FIRST_ANSWER: Duration = Duration::from_secs(10);
/// How long after the last deadline the guard counts as stuck.
const GUARD_PATIENCE: Duration = Duration::from_millis(100);
/// How long to wait for a connection on which to release the lock. Otherwise the session expires by itself.
const RELEASE_PATIENCE: Duration = Duration::from_secs(3);

/// Run a command while holding a lock.
///
/// Java programs can share the lock: use the class InterProcessMutex of the Apache Curator library, with the same path.
/// Curator and kazoo must be able to read the znodes of other contenders, so --acl should include them, or world:anyone:r.
///
/// Your command gets a number, called a fencing token, in the variable ZEBU_FENCING_TOKEN. This number increases with
/// each new holder of the lock, so other systems can use it to reject an earlier holder.
///
/// The lock is lost when its session expires. If zebu cannot keep the session alive, zebu therefore stops your command
/// before the session can expire. To stop the command, zebu sends SIGTERM and then SIGKILL to all of the command's
/// processes.
#[derive(Args)]
#[command(after_help = exit_codes::help("Examples:
  zebu lock /locks/migration -- ./migrate.sh
  zebu lock -s zk1,zk2,zk3 --wait 0 /locks/report -- make report    # skip the job if it runs elsewhere
  zebu lock /locks/db -- sh -c 'writer --token $ZEBU_FENCING_TOKEN'", &CODES))]
pub(crate) struct Lock {
    /// Give up if the lock is not free within this time, such as 0, 30s or 5m [default: wait forever].
    #[arg(short, long, value_name = "DURATION", value_parser = options::duration)]
    wait: Option<Duration>,
    /// Be the guard process, with orders from this file descriptor.
    #[arg(long, hide = true)]
    guard: Option<u32>,
    #[command(flatten)]
    acl: AclOption,
    #[command(flatten)]
    script: Script,
}

enum News {
    Session(Arc<Client>),
    /// The node with this path holds the lock.
    Behind(String),
    /// The lock was taken or renewed, with this fencing token.
    Held(Zxid, Deadlines),
    Failed(LockError),
    Signal(Signal, Origin),
}

impl Lock {
    pub(super) fn run(self) -> Result<u8, Failure> {
        if let Some(pipe) = self.guard {
            return guard::run(pipe, &self.script.command);
        }
        let acl = self.acl.parse()?;
        let (connector, chroot) = self.script.target()?;
        let path = chroot.full(&self.script.path);
        let (sender, news) = sync_channel(16);
        let signals = sender.clone();
        let handled = [&processes::ENDING[..], &[Signal::USR1, Signal::USR2, Signal::CHILD]].concat();
        processes::on_signals(&handled, move |signal, origin| {
            _ = signals.send(News::Signal(signal, origin))
        })?;
        processes::adopt_orphans()?;
        // The guard starts now, so that the next contenders need not wait for its start too.
        let guard = self.start_guard()?;
        thread::spawn(move || {
            let Err(error) = compete(&connector, &chroot, &path, acl.as_deref(), &sender);
            sender.send(News::Failed(error))
        });
        let mut session = None;
        let result = self
            .acquire(&news, &mut session)
            .and_then(|(token, deadlines)| self.hold(guard, &news, token, deadlines));
        if let Some(client) = session {
            release(client);
        }
        result
    }

    fn start_guard(&self) -> Result<Guard, Failure> {
        Guard::start(self.script.path.as_str(), &self.script.command).map_err(unsupervised)
    }

    fn acquire(&self, news: &Receiver<News>, session: &mut Option<Arc<Client>>) -> Result<(Zxid, Deadlines), Failure> {
        let (path, start) = (&self.script.path, Instant::now());
        let mut is_queued = false;
        loop {
            let limit = self.wait.map_or(
                Duration::MAX,
                |wait| if is_queued { wait } else { wait.max(FIRST_ANSWER) },
            );
            let (code, text) = match news.recv_timeout(limit.saturating_sub(start.elapsed())) {
                Ok(News::Held(token, deadlines)) => return Ok((token, deadlines)),
                Ok(News::Session(client)) => {
                    *session = Some(client);
                    continue;
                }
                Ok(News::Behind(holder)) => {
                    if !is_queued && io::stderr().is_terminal() {
                        say("lock", format_args!("waiting for {holder}"));
                    }
                    is_queued = true;
                    continue;
                }
                Ok(News::Signal(Signal::CHILD, _)) => continue,
                Ok(News::Signal(signal, _)) => (
                    processes::code(ExitStatus::from_raw(signal.as_raw())),
                    "interrupted".into(),
                ),
                Ok(News::Failed(LockError::Acl(error))) => (1, new_acl::explain(&error)),
                Ok(News::Failed(error)) => (1, error.to_string()),
                Err(_) if is_queued => (BUSY.0, "another client holds the lock".into()),
                Err(_) => (1, "the servers do not answer".into()),
            };
            let text = format!("cannot lock {path}: {text}");
            return Err(Failure { code, text });
        }
    }

    /// Runs the command. Returns when none of its processes is left.
    fn hold(
        &self,
        mut guard: Guard,
        news: &Receiver<News>,
        token: Zxid,
        mut deadlines: Deadlines,
    ) -> Result<u8, Failure> {
        let path = &self.script.path;
        if !matches!(guard.status(), Ok(None)) {
            // The guard was killed before it had anything to guard.
            guard = self.start_guard()?;
        }
        guard.send(&Order::Start(token.0, deadlines));
        while let Ok(news) = news.recv_timeout(deadlines.left() + GUARD_PATIENCE) {
            match news {
                News::Held(_, renewed) => {
                    deadlines = renewed;
                    guard.send(&Order::Until(deadlines));
                }
                News::Failed(error) => {
                    // Another holder may be running already, so there is no time to clean up.
                    deadlines = Deadlines::default();
                    guard.send(&Order::Until(deadlines));
                    say("lock", format_args!("lost {path}: {error}"));
                }
                News::Signal(Signal::CHILD, _) if matches!(guard.status(), Ok(None)) => {}
                News::Signal(Signal::CHILD, _) => break,
                News::Signal(signal, Origin::Other) => guard.send(&Order::Pass(signal.as_raw())),
                News::Signal(_, Origin::Keyboard) | News::Session(_) | News::Behind(_) => {}
            }
        }
        if let Ok(Some(status)) = guard.status()
            && status.code().is_some()
        {
            return Ok(processes::code(status));
        }
        // The guard was killed, or is stopped.
        guard::kill_descendants();
        Err(guard::lost())
    }
}

/// Takes the lock, and then renews it until it is lost.
fn compete(
    connector: &Connector,
    chroot: &Chroot,
    path: &str,
    acl: Option<&[Acl]>,
    news: &SyncSender<News>,
) -> Result<Infallible, LockError> {
    let report = |item| news.send(item).map_err(|_| ClientError::Closed);
    let host = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let label = format!("{}@{}", std::process::id(), host.trim());
    let open = || {
        let lock = lock::Lock::open(connector, path, &label, acl)?;
        report(News::Session(lock.client().clone())).map(|()| lock)
    };
    let mut lock = open()?;
    chroot.warn_if_missing(lock.client());
    let token = loop {
        match lock.contend() {
            Ok(Turn::Held(token)) => break token,
            Ok(Turn::Behind(holder)) => report(News::Behind(holder))?,
            Ok(Turn::Unknown) => {}
            Err(LockError::Client(error)) if !error.is_expiry() => return Err(error.into()),
            Err(error @ (LockError::Overflow | LockError::Acl(_))) => return Err(error),
            // The command has not started, so this contender can simply queue again.
            Err(LockError::Client(_) | LockError::Deleted) => match open() {
                Err(error) if error.may_pass() || error.is_expiry() => {}
                opened => lock = opened?,
            },
        }
        lock.pause();
    };
    loop {
        let expiry = lock.safe_until();
        report(News::Held(token, Deadlines::before(expiry, lock.timeout())))?;
        while lock.safe_until() == expiry {
            lock.pause();
            lock.renew()?;
        }
    }
}

/// Closes the session, so that the next contender need not wait for it to expire.
fn release(client: Arc<Client>) {
    let (sender, closed) = sync_channel(1);
    thread::spawn(move || {
        while client.wait_connected().is_err_and(|error| error.may_pass()) {}
        client.close();
        sender.send(())
    });
    let _ = closed.recv_timeout(RELEASE_PATIENCE);
}
