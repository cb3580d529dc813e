//! Waits for the network. At boot, DNS may not answer yet, and an address may not be configured yet.

use std::thread;
use std::time::{Duration, Instant};

use zebu_server::config::{Config, ConfigError, Notice};

use super::TARGET;
use super::systemd::Systemd;
use crate::common::log::Log;

/// Time between two attempts.
const PAUSE: Duration = Duration::from_millis(500);
/// Time after which the log repeats what the server waits for.
const REMINDER: Duration = Duration::from_secs(30);

type Loaded = Result<(Config, Vec<Notice>), ConfigError>;

/// Calls `load` until the addresses of the server exist, or the configuration has another fault.
///
/// A name that DNS denies is awaited too: the record of a new container or lease appears only after a while. Each
/// attempt reads the configuration again, so an operator can correct a wrong address without a restart.
pub(super) fn load_when_up(load: impl Fn() -> Loaded, log: &Log, systemd: &Systemd) -> Loaded {
    let mut logged: Option<(String, Instant)> = None;
    loop {
        let loaded = load();
        let missing = match &loaded {
            Ok((config, _)) => zebu_server::missing_address(config).inspect(|_| log.configure(&config.log)),
            Err(error) => error.may_pass().then(|| error.to_string()),
        };
        systemd.waiting_for(missing.clone());
        let Some(missing) = missing else {
            return loaded;
        };
        if logged
            .as_ref()
            .is_none_or(|(cause, at)| *cause != missing || at.elapsed() >= REMINDER)
        {
            tracing::warn!(target: TARGET, "waiting for the network: {missing}");
            logged = Some((missing, Instant::now()));
        }
        thread::sleep(PAUSE);
    }
}
