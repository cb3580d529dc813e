//! Quotas limit the number and size of the nodes in a subtree. They are stored in ordinary nodes below
//! `/zookeeper/quota`.
//!
//! Clients create these nodes. Servers read the limits and update the usage. All paths in this module are full server
//! paths that include the chroot, because servers look up quotas by full path.
//!
//! Source: `org.apache.zookeeper.cli.SetQuotaCommand`, `DelQuotaCommand`, `ListQuotaCommand`, `org.apache.zookeeper.Quotas`.

use std::collections::BTreeMap;

use serde_json::json;
use zebu_client::subtree::{Reads, SubtreeError, Walk, relative};
use zebu_client::{Client, ClientError, child_path};
use zebu_proto::ErrorCode;

use super::command::Limit;
use super::error::{On as _, ShellError};
use super::outcome::Outcome;
use super::sink::Sink;
use super::subtree::{self, Denied, Visit};
use super::words::quote;
use crate::common::path::{Chroot, NodePath};
use crate::common::text::table;

const ROOT: &str = "/zookeeper/quota";
const LIMITS: &str = "zookeeper_limits";
const STATS: &str = "zookeeper_stats";
const NODES: &str = "count";
const BYTES: &str = "bytes";
/// The limits, each with its option of `setquota`.
const OPTIONS: [(Limit, char); 4] = [
    (Limit::SoftNodes, 'n'),
    (Limit::SoftBytes, 'b'),
    (Limit::HardNodes, 'N'),
    (Limit::HardBytes, 'B'),
];

/// Named values such as `count=3` and `bytes=10`. They are either a quota's limits (from the `zookeeper_limits` node)
/// or its current usage (from the `zookeeper_stats` node). A missing value is treated as −1.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Numbers(BTreeMap<String, i64>);

impl Numbers {
    /// Parses the data of the node that stores a quota's limits or its current usage. Missing or invalid numbers are
    /// treated as −1.
    fn parse(data: &[u8]) -> Self {
        let text = String::from_utf8_lossy(data);
        let pairs = text.split([',', ';']).filter_map(|pair| {
            let mut parts = pair.split('=').filter(|part| !part.is_empty());
            let name = parts.next()?;
            let number = parts.next().and_then(|number| number.trim().parse().ok()).unwrap_or(-1);
            Some((name.to_owned(), number))
        });
        Self(pairs.collect())
    }

    /// Formats the values as they are stored in a quota node, for example `count=3,bytes=10`. Fields added in newer
    /// ZooKeeper versions are appended after an extra `=`, which makes old servers ignore them.
    pub(crate) fn to_text(&self) -> String {
        let mut text = format!("{NODES}={},{BYTES}={}", self.number(NODES), self.number(BYTES));
        let others: Vec<_> = self
            .0
            .iter()
            .filter(|(name, _)| *name != NODES && *name != BYTES)
            .collect();
        if !others.is_empty() {
            text.push('=');
        }
        for (name, number) in others {
            text.push_str(&format!(";{name}={number}"));
        }
        text
    }

    fn unlimited() -> Self {
        Self(OPTIONS.map(|(limit, _)| (name_of(limit).to_owned(), -1)).into())
    }

    /// Returns the options of `setquota` for these limits, each followed by a blank.
    fn to_options(&self) -> String {
        let limits = OPTIONS
            .iter()
            .map(|(limit, option)| (option, self.number(name_of(*limit))));
        limits
            .filter(|(_, number)| *number >= 0)
            .map(|(option, number)| format!("-{option} {number} "))
            .collect()
    }

    fn number(&self, name: &str) -> i64 {
        self.0.get(name).copied().unwrap_or(-1)
    }

    fn set(&mut self, limit: Limit, number: i64) {
        self.0.insert(name_of(limit).into(), number);
    }

    /// Returns all numbers by name.
    pub(crate) const fn entries(&self) -> &BTreeMap<String, i64> {
        &self.0
    }
}

const fn name_of(limit: Limit) -> &'static str {
    match limit {
        Limit::SoftNodes => NODES,
        Limit::SoftBytes => BYTES,
        Limit::HardNodes => "countHardLimit",
        Limit::HardBytes => "byteHardLimit",
    }
}

/// The quota of one node.
pub(crate) struct Quota<'a> {
    client: &'a Client,
    chroot: &'a Chroot,
    /// The path as entered by the user.
    shown: &'a str,
    /// The full path on the server, including the chroot.
    path: String,
    /// Path of this quota's node under `/zookeeper/quota`. Its child nodes store the quota's limits and current usage.
    place: String,
}

impl<'a> Quota<'a> {
    pub(crate) fn new(client: &'a Client, chroot: &'a Chroot, path: &'a NodePath) -> Self {
        let full = chroot.full(path);
        Self {
            client,
            chroot,
            shown: path.as_str(),
            place: if full == "/" {
                ROOT.into()
            } else {
                format!("{ROOT}{full}")
            },
            path: full,
        }
    }

    /// Reads the quota's limits and usage.
    pub(crate) fn list(&self) -> Result<Outcome, ShellError> {
        Ok(Outcome::Quota {
            path: self.shown.into(),
            limits: self.read(LIMITS)?,
            usage: self.read(STATS)?,
        })
    }

    fn read(&self, name: &str) -> Result<Numbers, ShellError> {
        match self.client.data(&child_path(&self.place, name), false) {
            Ok((data, _)) => Ok(Numbers::parse(&data.unwrap_or_default())),
            Err(ClientError::Refused(ErrorCode::NoNode)) => Err(ShellError::NoQuota(self.shown.into())),
            Err(error) => Err(error).reading(self.shown),
        }
    }

    /// Sets the given limits and keeps all others. Returns a warning for each limit that is already exceeded.
    pub(crate) fn set(&self, limits: &[(Limit, i64)]) -> Result<Vec<Outcome>, ShellError> {
        if self.path == "/" || self.path == "/zookeeper" || self.path.starts_with("/zookeeper/") {
            return Err(ShellError::QuotaPlace(self.shown.into()));
        }
        if self.client.exists(&self.path, false).reading(self.shown)?.is_none() {
            return Err(ShellError::QuotaTarget(self.shown.into()));
        }
        self.check_below()?;
        self.check_above()?;
        let (mut numbers, is_new) = match self.read(LIMITS) {
            Err(ShellError::NoQuota(_)) => (Numbers::unlimited(), true),
            result => (result?, false),
        };
        for (limit, number) in limits {
            numbers.set(*limit, *number);
        }
        self.create_missing(&numbers)?;
        if !is_new {
            self.write_limits(&numbers)?;
        }
        // The quota is set, so a failure to read its usage is no failure of the command.
        Ok(warnings(&numbers, &self.read(STATS).unwrap_or_default()))
    }

    /// Returns a warning for each quota at or below this node, which a move to `to` does not take along.
    pub(crate) fn left_behind(&self, to: &NodePath) -> Result<Vec<String>, ShellError> {
        let unreadable = || format!("quotas are not moved, and those of {} cannot be read", self.shown);
        let reads = Reads {
            data: true,
            ..Reads::default()
        };
        let mut warnings = Vec::new();
        for entry in Walk::new(self.client, &self.place, reads) {
            let entry = match entry {
                Err(SubtreeError::Read(_, ClientError::Refused(ErrorCode::NoNode))) => break,
                Err(SubtreeError::Read(_, ClientError::Refused(ErrorCode::NoAuth))) => return Ok(vec![unreadable()]),
                entry => entry?,
            };
            if entry.stat.is_none() {
                warnings.push(unreadable());
            } else if let Some((below, LIMITS)) = entry.path[self.place.len()..].rsplit_once('/') {
                let [old, new] = [self.shown, to.as_str()].map(|root| quote(&format!("{root}{below}")));
                let options = Numbers::parse(&entry.data.unwrap_or_default()).to_options();
                if !options.is_empty() {
                    let advice = match self.obstacle(&format!("{to}{below}")) {
                        Some(other) => format!("The quota of {other} applies at the target, and allows no second one"),
                        None => format!(
                            "To take it along, run after the move: setquota {options}{new}, then delquota {old}"
                        ),
                    };
                    warnings.push(format!("the quota of {old} stays at that path. {advice}"));
                }
            }
        }
        warnings.dedup();
        Ok(warnings)
    }

    /// Returns the node whose quota would have to be changed or removed for a new one at `path`.
    fn obstacle(&self, path: &str) -> Option<String> {
        let path = NodePath::parse(path).ok()?;
        let new = Quota::new(self.client, self.chroot, &path);
        match new.check_above().and_then(|()| new.check_below()) {
            Err(ShellError::QuotaNested { other, .. }) => Some(other),
            _ => new.read(LIMITS).is_ok().then(|| path.to_string()),
        }
    }

    fn write_limits(&self, numbers: &Numbers) -> Result<(), ShellError> {
        let node = child_path(&self.place, LIMITS);
        let text = numbers.to_text();
        self.client.set_data(&node, Some(text.as_bytes()), -1).writing(node)?;
        Ok(())
    }

    /// Creates the nodes that store a quota in one transaction, because limits without a usage node are not enforced.
    /// The server then keeps the usage node up to date.
    fn create_missing(&self, limits: &Numbers) -> Result<(), ShellError> {
        let [limits_path, usage_path] = [LIMITS, STATS].map(|name| child_path(&self.place, name));
        let text = limits.to_text();
        let ends = limits_path.match_indices('/').filter(|(end, _)| *end > ROOT.len());
        let mut nodes = Vec::from_iter(ends.map(|(end, _)| (&limits_path[..end], None)));
        nodes.extend([
            (&*limits_path, Some(text.as_bytes())),
            (&*usage_path, Some(&b"count=0,bytes=0"[..])),
        ]);
        loop {
            nodes.retain(|(path, _)| !self.exists(path));
            if nodes.is_empty() {
                return Ok(());
            }
            match self.client.create_all(&nodes) {
                // Another client has created one of the nodes meanwhile.
                Err(ClientError::Refused(ErrorCode::NodeExists)) if nodes.iter().any(|(path, _)| self.exists(path)) => {
                }
                result => return result.creating(&limits_path),
            }
        }
    }

    /// Returns whether a node is known to exist.
    fn exists(&self, path: &str) -> bool {
        matches!(
            self.client.exists(path, false),
            Ok(Some(_)) | Err(ClientError::Refused(ErrorCode::NoAuth))
        )
    }

    /// Fails if any node below the target path already has a quota. Nested quotas do not work, because servers track
    /// usage only for the inner quota.
    fn check_below(&self) -> Result<(), ShellError> {
        let mut found = None;
        let walked = subtree::walk(self.client, &self.place, false, &mut |path| {
            if let Some(place) = path.strip_suffix(LIMITS).and_then(|place| place.strip_suffix('/'))
                && place != self.place
            {
                found = Some(place.strip_prefix(ROOT).unwrap_or(place).to_owned());
                return Ok(Visit::Stop);
            }
            Ok(Visit::Go)
        });
        match walked {
            Ok(_) => {}
            Err(error) if error.code() == Some(ErrorCode::NoNode) => return Ok(()),
            Err(error) => return Err(error),
        }
        found.map_or(Ok(()), |other| Err(self.nested("above", &other)))
    }

    fn check_above(&self) -> Result<(), ShellError> {
        let ends = self.path.match_indices('/').map(|(at, _)| at).skip(1);
        for ancestor in ends.map(|end| &self.path[..end]) {
            let limits = format!("{ROOT}{ancestor}/{LIMITS}");
            if self.client.exists(&limits, false).reading(ancestor)?.is_some() {
                return Err(self.nested("below", ancestor));
            }
        }
        Ok(())
    }

    fn nested(&self, relation: &'static str, other: &str) -> ShellError {
        ShellError::QuotaNested {
            path: self.shown.into(),
            relation,
            other: self.chroot.strip(other).to_owned(),
            is_outside: !self.chroot.is_root() && relative(other, self.chroot.as_str()).is_none(),
        }
    }

    /// Removes the given limits. If none are given, removes the whole quota, along with any ancestor nodes left empty.
    pub(crate) fn delete(&self, limits: &[Limit]) -> Result<(), ShellError> {
        let mut numbers = self.read(LIMITS)?;
        if !limits.is_empty() {
            for limit in limits {
                numbers.set(*limit, -1);
            }
            return self.write_limits(&numbers);
        }
        let (names, _) = self.client.children(&self.place, false).reading(self.shown)?;
        let present = [LIMITS, STATS]
            .into_iter()
            .filter(|name| names.iter().any(|other| other == name));
        let paths = Vec::from_iter(present.map(|name| child_path(&self.place, name)));
        let deleted = self.client.delete_all(&paths).map_err(|(_, error)| error);
        deleted.writing(child_path(&self.place, LIMITS))?;
        // The quota is gone. An empty node that cannot be deleted does no harm.
        let mut place = self.place.as_str();
        while place != ROOT && self.client.delete(place, -1).is_ok() {
            place = place.rsplit_once('/').map_or(ROOT, |(parent, _)| parent);
        }
        Ok(())
    }
}

/// Shows all quotas at or below the chroot, and then fails if some could not be read.
pub(crate) fn list_all(client: &Client, chroot: &Chroot, sink: &mut Sink<'_>) -> Result<(), ShellError> {
    let reads = Reads {
        data: true,
        ..Reads::default()
    };
    let (mut quotas, mut denied) = (BTreeMap::<String, [Option<Numbers>; 2]>::new(), Denied::default());
    for entry in Walk::new(client, &format!("{ROOT}{}", chroot.as_str()), reads) {
        let entry = match entry {
            Err(SubtreeError::Read(_, ClientError::Refused(ErrorCode::NoNode))) => break,
            entry => entry?,
        };
        denied.note(&entry);
        let (path, name) = entry.path[ROOT.len()..].rsplit_once('/').unwrap_or_default();
        if let Some(place) = [LIMITS, STATS]
            .iter()
            .position(|known| *known == name && entry.stat.is_some())
        {
            let numbers = Numbers::parse(entry.data.as_deref().unwrap_or_default());
            quotas.entry(chroot.strip(path).to_owned()).or_default()[place] = Some(numbers);
        }
    }
    let heads = ["ZNODES", "SOFT", "HARD", "BYTES", "SOFT", "HARD", "PATH"];
    let (mut rows, mut objects) = (vec![heads.map(str::to_owned)], Vec::new());
    for (path, [limits, usage]) in quotas {
        let (Some(limits), usage) = (limits, usage.unwrap_or_default()) else {
            continue;
        };
        objects.push(json!({ "path": path, "limits": limits.entries(), "usage": usage.entries() }));
        let cell = |number: i64| if number < 0 { "-".to_owned() } else { number.to_string() };
        let [soft_nodes, soft_bytes, hard_nodes, hard_bytes] =
            OPTIONS.map(|(limit, _)| cell(limits.number(name_of(limit))));
        let [nodes, bytes] = [NODES, BYTES].map(|name| cell(usage.number(name)));
        rows.push([nodes, soft_nodes, hard_nodes, bytes, soft_bytes, hard_bytes, path]);
    }
    let (text, json) = (table(&rows).trim_end().to_owned(), json!({ "quotas": objects }));
    sink.put(&Outcome::Report { text, json })?;
    denied.check(str::to_owned)
}

fn warnings(limits: &Numbers, usage: &Numbers) -> Vec<Outcome> {
    let exceeded = |soft, hard, used: i64| {
        [soft, hard]
            .into_iter()
            .map(|name| limits.number(name))
            .any(|limit| limit > -1 && limit < used)
    };
    let (nodes, bytes) = (usage.number(NODES), usage.number(BYTES));
    let mut warnings = Vec::new();
    if exceeded(NODES, "countHardLimit", nodes) {
        warnings.push(Outcome::Warning(format!(
            "there are more znodes than the quota allows: {nodes}"
        )));
    }
    if exceeded(BYTES, "byteHardLimit", bytes) {
        warnings.push(Outcome::Warning(format!(
            "there are more bytes than the quota allows: {bytes}"
        )));
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quota_text_has_the_format_of_java_servers() {
        for text in [
            "count=3,bytes=10",
            "count=-1,bytes=-1",
            "count=-1,bytes=-1=;byteHardLimit=10;countHardLimit=3",
        ] {
            assert_eq!(Numbers::parse(text.as_bytes()).to_text(), text);
        }
        assert_eq!(Numbers::parse(b"").to_text(), "count=-1,bytes=-1");
        assert_eq!(Numbers::parse(b"bytes=;count=x\xff").to_text(), "count=-1,bytes=-1");
    }
}
