//! Compares zebu's metric names with Java ZooKeeper's.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use serde::Deserialize;

/// A server's role in the ensemble. Java ZooKeeper reports some metrics only in certain roles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Leader,
    Follower,
}

impl Role {
    fn name(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
        }
    }
}

/// Java ZooKeeper's metric names, and the documented reasons why zebu's differ.
pub(super) struct Names {
    page: Vec<Name>,
    mntr: Vec<Name>,
    reasons: Vec<Reason>,
    /// Indexes of the entries in `differences.toml` that have matched an actual difference so far.
    used: BTreeSet<usize>,
}

/// A metric name and the server roles in which Java ZooKeeper reports it. An empty role list means all roles.
struct Name {
    name: String,
    roles: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Reasons {
    difference: Vec<Reason>,
}

/// An entry in `differences.toml`. It explains why zebu has certain metrics and Java ZooKeeper does not, or vice versa.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Reason {
    /// Which implementation reports these metrics: `java` or `zebu`.
    side: String,
    /// Metric names, or patterns in which `*` matches any string.
    names: Vec<String>,
    reason: String,
    /// Whether these names come from another ZooKeeper release or from a metrics collector. Zebu did not choose such
    /// names, so the test ignores `promtool`'s complaints about them.
    #[serde(default)]
    is_given: bool,
}

impl Reason {
    fn covers(&self, side: &str, name: &str) -> bool {
        self.side == side && self.names.iter().any(|pattern| matches(pattern, name))
    }
}

/// Returns whether a name matches a pattern with at most one `*`.
fn matches(pattern: &str, name: &str) -> bool {
    match pattern.split_once('*') {
        None => pattern == name,
        Some((start, end)) => name.len() >= start.len() + end.len() && name.starts_with(start) && name.ends_with(end),
    }
}

impl Names {
    /// Reads the lists of metric names and known differences from `interop/metrics`.
    ///
    /// # Errors
    /// If a list is missing or invalid.
    pub(super) fn read(folder: &Path) -> Result<Self> {
        let read = |name: &str| {
            let file = folder.join(name);
            fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))
        };
        let list = read("java-3.9.5.txt")?;
        let (_, lists) = list.split_once("[page]\n").context("no list for the page")?;
        let (page, mntr) = lists.split_once("[mntr]\n").context("no list for mntr")?;
        let names = |list: &str| {
            let lines = list.lines().filter(|line| !line.is_empty());
            lines
                .map(|line| {
                    let mut words = line.split(' ').map(str::to_owned);
                    Name {
                        name: words.next().unwrap_or_default(),
                        roles: words.collect(),
                    }
                })
                .collect()
        };
        let reasons: Reasons = toml::from_str(&read("differences.toml")?).context("differences.toml")?;
        Ok(Self {
            page: names(page),
            mntr: names(mntr),
            reasons: reasons.difference,
            used: BTreeSet::new(),
        })
    }

    /// Returns whether zebu copied this metric name from Java ZooKeeper or from a metrics collector.
    pub(super) fn is_given(&self, name: &str) -> bool {
        let mut given = self.reasons.iter().filter(|reason| reason.is_given);
        self.page.iter().any(|java| java.name == name) || given.any(|reason| reason.covers("zebu", name))
    }

    /// Compares the names on a metrics page with those that a Java server reports.
    ///
    /// # Errors
    /// If a difference has no documented reason.
    pub(super) fn compare_page(&mut self, role: Role, page: &str) -> Result<()> {
        let samples = page.lines().filter(|line| !line.starts_with('#'));
        let found: BTreeSet<String> = samples
            .filter_map(|line| line.split(['{', ' ']).next())
            .map(str::to_owned)
            .collect();
        let expected = in_role(&self.page, role);
        self.compare(&expected, &found)
    }

    /// Compares the keys in an `mntr` reply, and their order, with a Java server's.
    ///
    /// # Errors
    /// If a difference has no documented reason, or the order differs.
    pub(super) fn compare_mntr(&mut self, role: Role, reply: &str) -> Result<()> {
        let keys: Vec<&str> = reply
            .lines()
            .filter_map(|line| line.split('\t').next())
            // Skip per-namespace and per-learner metrics. Their names depend on the data and on the ensemble, so the
            // reference list omits them.
            .filter(|key| !key.ends_with("_per_namespace") && !key.contains("_learner_handler_qp_"))
            .collect();
        let expected = in_role(&self.mntr, role);
        let places = keys
            .iter()
            .filter_map(|key| self.mntr.iter().position(|java| java.name == *key));
        ensure!(
            places.is_sorted(),
            "the order of the keys is not that of Java ZooKeeper"
        );
        self.compare(&expected, &keys.into_iter().map(str::to_owned).collect())
    }

    fn compare(&mut self, java: &BTreeSet<String>, zebu: &BTreeSet<String>) -> Result<()> {
        let only_java = java.difference(zebu).map(|name| ("java", name));
        let only_zebu = zebu.difference(java).map(|name| ("zebu", name));
        let mut unexplained = Vec::new();
        for (side, name) in only_java.chain(only_zebu) {
            match self.reasons.iter().position(|reason| reason.covers(side, name)) {
                Some(place) => drop(self.used.insert(place)),
                None => unexplained.push(format!("{side}: {name}")),
            }
        }
        ensure!(
            unexplained.is_empty(),
            "only one side reports {}",
            unexplained.join(", ")
        );
        Ok(())
    }

    /// Checks that `differences.toml` has no obsolete entries.
    ///
    /// # Errors
    /// If an entry has not matched any difference between zebu and Java.
    pub(super) fn check_reasons(&self) -> Result<()> {
        for (place, reason) in self.reasons.iter().enumerate() {
            ensure!(self.used.contains(&place), "no longer needed: {}", reason.reason);
        }
        Ok(())
    }
}

fn in_role(names: &[Name], role: Role) -> BTreeSet<String> {
    let reported = |name: &&Name| name.roles.is_empty() || name.roles.iter().any(|known| known == role.name());
    names.iter().filter(reported).map(|name| name.name.clone()).collect()
}

#[cfg(test)]
mod tests {
    use zebu_testkit::workspace::Workspace;

    use super::*;

    #[test]
    fn a_star_stands_for_any_text() {
        assert!(matches("zk_*_time", "zk_avg_time"));
        assert!(!matches("zk_time*time", "zk_time"));
        assert!(!matches("zk_avg", "zk_avg_time"));
    }

    #[test]
    fn lists_can_be_read_and_each_difference_needs_a_reason() {
        let mut names = Names::read(&Workspace::locate().interop_source("metrics")).unwrap();
        assert!(names.is_given("fsynctime_count"));
        let page: String = in_role(&names.page, Role::Leader)
            .iter()
            .map(|name| format!("{name} 1\n"))
            .collect();
        names.compare_page(Role::Leader, &page).unwrap();
        let error = names.compare_page(Role::Leader, &format!("{page}new 1\n")).unwrap_err();
        assert!(error.to_string().contains("zebu: new"), "{error}");
        assert!(names.check_reasons().is_err());
    }
}
