//! A Prometheus server that scrapes an ensemble.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use serde::Deserialize;

use zebu_testkit::http;
use zebu_testkit::ports;
use zebu_testkit::process::Process;

/// Time limit for Prometheus to start, and for a query to return the expected result. Prometheus scrapes the servers
/// and checks its rules every second.
const WITHIN: Duration = Duration::from_secs(20);
/// Delay between queries.
const POLL: Duration = Duration::from_millis(200);

/// A running Prometheus server. Dropping the value kills the process.
pub(super) struct Prometheus {
    address: SocketAddr,
    _process: Process,
}

/// An alert that is firing.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Alert {
    name: String,
    /// Address of the server that triggered the alert.
    instance: String,
}

#[derive(Deserialize)]
struct Reply<T> {
    data: T,
}

#[derive(Deserialize)]
struct Alerts {
    alerts: Vec<Labelled>,
}

#[derive(Deserialize)]
struct Targets {
    #[serde(rename = "activeTargets")]
    active: Vec<Target>,
}

#[derive(Deserialize)]
struct Target {
    health: String,
    #[serde(rename = "lastError")]
    last_error: String,
}

#[derive(Deserialize)]
struct Labelled {
    labels: Labels,
    state: String,
}

#[derive(Deserialize)]
struct Labels {
    alertname: String,
    #[serde(default)]
    instance: String,
}

impl Prometheus {
    /// Starts a Prometheus server that scrapes `targets` and evaluates the alert rules.
    ///
    /// # Errors
    /// If the server does not start.
    pub(super) fn start(folder: &Path, rules: &[PathBuf], targets: &[SocketAddr]) -> Result<Self> {
        let address = ports::loopback(ports::free_port()?);
        let list: Vec<String> = targets.iter().map(|target| format!("'{target}'")).collect();
        let config = format!(
            "global: {{ scrape_interval: 1s, evaluation_interval: 1s }}\nrule_files: {}\n\
             scrape_configs:\n  - job_name: zookeeper\n    static_configs: [{{ targets: [{}] }}]\n",
            serde_json::to_string(rules)?,
            list.join(", ")
        );
        let file = folder.join("prometheus.yml");
        fs::write(&file, config)?;
        let mut command = Command::new("prometheus");
        command
            .arg(format!("--config.file={}", file.display()))
            .arg(format!("--storage.tsdb.path={}", folder.join("prometheus").display()))
            .arg(format!("--web.listen-address={address}"));
        let mut process = Process::spawn("prometheus", &mut command, &folder.join("prometheus.log"))?;
        process.wait_until(WITHIN, || http::page(address, "/-/ready").is_ok())?;
        Ok(Self {
            address,
            _process: process,
        })
    }

    fn ask<T: for<'a> Deserialize<'a>>(&self, what: &str) -> Result<T> {
        let reply = http::page(self.address, &format!("/api/v1/{what}"))?;
        let reply: Reply<T> = serde_json::from_str(&reply).with_context(|| format!("{what}: {reply}"))?;
        Ok(reply.data)
    }

    /// Waits until all targets have been scraped successfully.
    pub(super) fn wait_for_targets(&mut self, count: usize) -> Result<()> {
        self.wait("the servers are not scraped", |prometheus| {
            let targets: Targets = prometheus.ask("targets")?;
            let is_up = |target: &Target| target.health == "up";
            let errors: Vec<String> = targets.active.iter().map(|target| target.last_error.clone()).collect();
            Ok(
                match targets.active.iter().filter(|target| is_up(target)).count() == count {
                    true => Ok(()),
                    false => Err(errors.join("; ")),
                },
            )
        })
    }

    /// Waits until an alert fires for a server.
    pub(super) fn wait_for_alert(&mut self, name: &str, target: SocketAddr) -> Result<()> {
        let expected = Alert {
            name: name.to_owned(),
            instance: target.to_string(),
        };
        self.wait("the alert does not fire", |prometheus| {
            let alerts = prometheus.alerts()?;
            Ok(match alerts.contains(&expected) {
                true => Ok(()),
                false => Err(format!("{alerts:?}")),
            })
        })
    }

    /// Waits until a query gives a finite number.
    pub(super) fn wait_for_number(&self, query: &str) -> Result<()> {
        let escaped: Vec<String> = query.bytes().map(|byte| format!("%{byte:02x}")).collect();
        self.wait(&format!("{query} gives no number"), |prometheus| {
            let data: serde_json::Value = prometheus.ask(&format!("query?query={}", escaped.concat()))?;
            let samples = data["result"].as_array().into_iter().flatten();
            let mut numbers = samples.filter_map(|sample| sample["value"][1].as_str()?.parse().ok());
            Ok(numbers
                .any(f64::is_finite)
                .then_some(())
                .ok_or_else(|| data.to_string()))
        })
    }

    /// Returns the alerts that are currently firing.
    pub(super) fn alerts(&self) -> Result<Vec<Alert>> {
        let alerts: Alerts = self.ask("alerts")?;
        let firing = alerts.alerts.into_iter().filter(|alert| alert.state == "firing");
        Ok(firing
            .map(|alert| Alert {
                name: alert.labels.alertname,
                instance: alert.labels.instance,
            })
            .collect())
    }

    /// Polls `ask` until Prometheus gives the expected result. Each unsuccessful call returns a description of the
    /// current state. If the wait times out, the error includes the last description.
    fn wait(&self, failure: &str, ask: impl Fn(&Self) -> Result<Result<(), String>>) -> Result<()> {
        let deadline = Instant::now() + WITHIN;
        loop {
            match ask(self)? {
                Ok(()) => return Ok(()),
                Err(state) if Instant::now() >= deadline => bail!("{failure}: {state}"),
                Err(_) => thread::sleep(POLL),
            }
        }
    }
}
