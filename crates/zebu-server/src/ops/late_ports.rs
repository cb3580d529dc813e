//! Opens the admin and metrics ports whose addresses appear only after the start. Clients do not wait for these ports.

use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{io, thread};

use zebu_config::Config;
use zebu_http::HttpThread;

use crate::base::own_address::{absence_of_host, absence_of_port};
use crate::base::start_error::StartError;
use crate::ops::admin::AdminPort;
use crate::ops::console::Console;
use crate::ops::metrics::MetricsPorts;
use crate::state::shared::Shared;

const LOG_TARGET: &str = "zebu_server::late_ports";

/// Time between two looks for an address.
const PAUSE: Duration = Duration::from_secs(1);

/// The ports that are enabled, but have no address yet.
pub(crate) struct LatePorts {
    pub(crate) admin: bool,
    pub(crate) metrics: bool,
}

impl LatePorts {
    /// Finds the ports, and logs what each one waits for.
    pub(crate) fn find(config: &Config) -> Self {
        let is_late = |key: &str, cause: Option<String>| {
            if let Some(cause) = &cause {
                tracing::warn!(target: LOG_TARGET, key, cause, "a port stays closed until its address exists");
            }
            cause.is_some()
        };
        Self {
            admin: is_late("admin.serverAddress", absence_of_admin(config)),
            metrics: is_late("metricsProvider.httpHost", absence_of_metrics(config)),
        }
    }

    /// Starts a thread that opens each port once its address exists. The thread does not keep the server alive, so a
    /// lookup that hangs cannot delay a stop.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub(crate) fn open_later(
        self,
        shared: &Arc<Shared>,
        console: &Arc<Console>,
        http: &Arc<HttpThread>,
    ) -> io::Result<()> {
        if !self.admin && !self.metrics {
            return Ok(());
        }
        let config = shared.config.clone();
        let (shared, console, http) = (Arc::downgrade(shared), Arc::downgrade(console), Arc::downgrade(http));
        let work = move || self.open_all(&config, &shared, &console, &http);
        thread::Builder::new().name("zebu-ports".into()).spawn(work).map(drop)
    }

    fn open_all(mut self, config: &Config, shared: &Weak<Shared>, console: &Weak<Console>, http: &Weak<HttpThread>) {
        while self.admin || self.metrics {
            thread::sleep(PAUSE);
            let has_admin = self.admin && absence_of_admin(config).is_none();
            let has_metrics = self.metrics && absence_of_metrics(config).is_none();
            let (Some(shared), Some(console), Some(http)) = (shared.upgrade(), console.upgrade(), http.upgrade())
            else {
                return;
            };
            if has_admin && let Some(port) = AdminPort::open(config, &http) {
                port.serve(&shared, &console);
            }
            if has_metrics && let Err(error) = open_metrics(&shared, &http) {
                tracing::error!(target: LOG_TARGET, %error, "cannot open the Prometheus metrics port");
            }
            self.admin &= !has_admin;
            self.metrics &= !has_metrics;
        }
    }
}

fn open_metrics(shared: &Arc<Shared>, http: &HttpThread) -> Result<(), StartError> {
    MetricsPorts::open(&shared.config)?.serve(shared, http)?;
    Ok(())
}

fn absence_of_admin(config: &Config) -> Option<String> {
    let admin = &config.admin;
    admin.enabled.then(|| absence_of_host(&admin.address))?
}

fn absence_of_metrics(config: &Config) -> Option<String> {
    let metrics = &config.metrics;
    // Both ports have the same host.
    absence_of_port(metrics.http.or(metrics.https).filter(|_| metrics.is_enabled)?)
}
