//! Checks the alert rules and the dashboard in `dist/monitoring`.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::prometheus::Prometheus;
use crate::harness::context::Context;

/// Metrics in the rules that the ensemble of this suite lacks, because it has no TLS, no hard quota, no backup and no large nodes.
const ABSENT: [&str; 4] = [
    "certificate_seconds_left",
    "quota_exceeded_error_per_namespace",
    "zebu_backup_lag_seconds",
    "zebu_near_limit_ratio",
];
/// What Grafana puts in place of the dashboard's variables.
const VARIABLES: [(&str, &str); 7] = [
    ("$namespace", ""),
    ("$service", ""),
    ("$release", ""),
    ("$ensemble", ""),
    ("$job", "zookeeper"),
    ("$instance", ".*"),
    ("$__rate_interval", "5m"),
];

/// The part of a selector that chooses one ensemble.
const ENSEMBLE: &str = r#"job="$job", namespace="$namespace", service="$service", app_kubernetes_io_instance="$release", ensemble="$ensemble""#;

/// Runs the tests of the rules, and checks that each rule has one.
pub(super) fn test_rules(context: &Context, folder: &Path) -> Result<()> {
    let file = folder.join("alerts.test.yml");
    context.run(Command::new("promtool").args(["test", "rules"]).arg(&file))?;
    let (rules, tests) = (
        fs::read_to_string(folder.join("alerts.yml"))?,
        fs::read_to_string(file)?,
    );
    for name in rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")) {
        ensure!(tests.contains(&format!("alertname: {name}\n")), "{name} has no test");
    }
    Ok(())
}

/// Checks that servers really report the metrics with which the tests make the rules fire.
pub(super) fn check_tested_metrics(prometheus: &Prometheus, folder: &Path) -> Result<()> {
    let tests = fs::read_to_string(folder.join("alerts.test.yml"))?;
    let names: Vec<_> = tests
        .split("series: '")
        .skip(1)
        .filter_map(|rest| rest.split('{').next())
        .collect();
    ensure!(!names.is_empty(), "the tests have no series");
    names
        .iter()
        .filter(|name| !ABSENT.contains(name))
        .try_for_each(|name| prometheus.wait_for_number(name))
}

/// Checks that every query of the dashboard gives a number, and that of one ensemble.
pub(super) fn check_dashboard(prometheus: &Prometheus, folder: &Path) -> Result<()> {
    let dashboard: Value = serde_json::from_slice(&fs::read(folder.join("dashboard.json"))?)?;
    let mut queries = Vec::new();
    for variable in dashboard["templating"]["list"].as_array().context("no variables")? {
        let arguments = variable["query"]
            .as_str()
            .and_then(|query| query.strip_prefix("label_values("));
        queries.extend(
            arguments
                .and_then(|both| both.rsplit_once(','))
                .map(|(series, _label)| series),
        );
    }
    let panels = dashboard["panels"].as_array().context("no panels")?;
    for panel in panels.iter().filter(|panel| panel["type"] != "row") {
        for target in panel["targets"].as_array().context("a panel has no targets")? {
            let query = target["expr"].as_str().context("a target has no query")?;
            let selectors = query.matches('{').count();
            ensure!(
                selectors > 0 && query.matches(ENSEMBLE).count() == selectors,
                "{query} can mix ensembles"
            );
            queries.push(query);
        }
    }
    queries.into_iter().try_for_each(|query| {
        let filled = VARIABLES
            .iter()
            .fold(query.to_owned(), |query, (name, value)| query.replace(name, value));
        prometheus.wait_for_number(&filled)
    })
}
