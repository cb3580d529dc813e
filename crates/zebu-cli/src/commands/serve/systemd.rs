//! Reports the state of the server to systemd, for units of `Type=notify`. Source: `sd_notify(3)`.

use std::ffi::OsStr;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;
use std::time::Duration;
use std::{io, thread};

use parking_lot::Mutex;
use sd_notify::NotifyState;

use super::Started;

/// The name by which `RUST_LOG` and readers of JSON logs know these events, wherever this module lies.
const TARGET: &str = "zebu::serve::systemd";

/// How often the status is checked.
const INTERVAL: Duration = Duration::from_millis(500);
/// The time that a loading server asks for in each interval.
const EXTENSION_US: u32 = 30_000_000;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Loading,
    Running,
    Stopping,
}

/// The connection to the service manager. Does nothing if `NOTIFY_SOCKET` is not set.
#[derive(Clone, Default)]
pub(super) struct Systemd {
    /// Locked while a message is sent, so that no message of an earlier phase follows one of a later phase.
    phase: Arc<Mutex<Phase>>,
    /// What the network lacks, while the start waits for it.
    awaited: Arc<Mutex<Option<String>>>,
}

impl Systemd {
    /// Starts a thread that keeps a long load from timing out, and then keeps the line of `systemctl status` current.
    pub(super) fn watch(&self, server: Started) {
        if std::env::var_os("NOTIFY_SOCKET").is_none() {
            return;
        }
        let systemd = self.clone();
        let builder = thread::Builder::new().name("zebu-systemd".into());
        if let Err(error) = builder.spawn(move || systemd.report_status(&server)) {
            tracing::warn!(target: TARGET, "cannot start the thread that reports the status to systemd: {error}");
        }
    }

    fn report_status(&self, server: &Started) {
        let mut reported = String::new();
        loop {
            // A line break would begin another field of the message.
            let status = server
                .get()
                .map(|server| server.status().replace(char::is_control, " "));
            match (*self.phase.lock(), status) {
                (Phase::Loading, _) => send(&[
                    NotifyState::Status(&self.status_of_start()),
                    NotifyState::ExtendTimeoutUsec(EXTENSION_US),
                ]),
                (Phase::Running, Some(status)) if status != reported => {
                    send(&[NotifyState::Status(&status)]);
                    reported = status;
                }
                (Phase::Running, _) => {}
                (Phase::Stopping, _) => return,
            }
            thread::sleep(INTERVAL);
        }
    }

    fn status_of_start(&self) -> String {
        match &*self.awaited.lock() {
            Some(missing) => format!("waiting for the network: {missing}").replace(char::is_control, " "),
            None => "loading the data".to_owned(),
        }
    }

    /// Sets what the start waits for. `None` ends the wait.
    pub(super) fn waiting_for(&self, missing: Option<String>) {
        *self.awaited.lock() = missing;
    }

    /// Reports that the data is loaded and the ports are open. A quorum is not required: the other members may only be
    /// started after this one.
    pub(super) fn ready(&self) {
        let mut phase = self.phase.lock();
        if *phase == Phase::Loading {
            *phase = Phase::Running;
            send(&[NotifyState::Ready, NotifyState::Status("started")]);
        }
    }

    /// Reports the beginning and the end of `reload`.
    pub(super) fn reloading(&self, reload: impl FnOnce()) {
        if let Ok(now) = NotifyState::monotonic_usec_now() {
            self.send_if_running(&[NotifyState::Reloading, now]);
        }
        reload();
        self.send_if_running(&[NotifyState::Ready]);
    }

    pub(super) fn stopping(&self) {
        let mut phase = self.phase.lock();
        *phase = Phase::Stopping;
        send(&[NotifyState::Stopping, NotifyState::Status("stopping")]);
    }

    /// Clears the status, which systemd would otherwise keep showing for a failed service.
    pub(super) fn ended(&self) {
        *self.phase.lock() = Phase::Stopping;
        send(&[NotifyState::Status("")]);
    }

    fn send_if_running(&self, message: &[NotifyState<'_>]) {
        let phase = self.phase.lock();
        if *phase == Phase::Running {
            send(message);
        }
    }
}

/// Logs the first failure and continues: the variable may be inherited from a service that has nothing to do with zebu.
fn send(message: &[NotifyState<'_>]) {
    static WARNING: std::sync::Once = std::sync::Once::new();
    let Some(name) = std::env::var_os("NOTIFY_SOCKET") else {
        return;
    };
    // `sd_notify::notify` takes every name for a path.
    let text: String = message.iter().map(|field| format!("{field}\n")).collect();
    let sent = address_of(&name).and_then(|address| UnixDatagram::unbound()?.send_to_addr(text.as_bytes(), &address));
    if let Err(error) = sent {
        WARNING.call_once(|| tracing::warn!(target: TARGET, "cannot notify systemd at NOTIFY_SOCKET: {error}"));
    }
}

/// A name that begins with `@` is in Linux's abstract namespace. Any other name is a path.
fn address_of(name: &OsStr) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(name) = name.as_encoded_bytes().strip_prefix(b"@") {
        use std::os::linux::net::SocketAddrExt;
        return SocketAddr::from_abstract_name(name);
    }
    SocketAddr::from_pathname(name)
}
