//! The server list, both as clients read it and as each server stores it in files.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};

use zebu_testkit::client::{Answer, Op, Session};
use zebu_testkit::ensemble::Member;

/// The znode that holds the server list.
pub(super) const NODE: &str = "/zookeeper/config";

const SESSION_MS: i32 = 10_000;
const PATIENCE: Duration = Duration::from_secs(2);

/// Server list entries, keyed by server id.
pub(super) type Entries = BTreeMap<u8, Entry>;

/// One server's entry in the server list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    /// Whether the server is an observer.
    pub(super) is_observer: bool,
    /// Address that clients connect to.
    pub(super) client: SocketAddr,
}

impl Entry {
    /// Returns the expected entry for this member.
    pub(super) fn of(member: &Member, is_observer: bool) -> Self {
        Self {
            is_observer,
            client: member.client(),
        }
    }
}

/// A server list with its version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct List {
    /// The zxid of the reconfiguration that created this server list.
    pub(super) version: i64,
    /// The servers.
    pub(super) entries: Entries,
}

impl List {
    /// Parses the contents of the znode that stores the server list.
    ///
    /// # Errors
    /// When a line is not in the format that servers write.
    pub(super) fn parse(text: &str) -> Result<Self> {
        let mut version = None;
        let mut entries = Entries::new();
        for line in text.lines() {
            let (key, value) = line
                .split_once('=')
                .with_context(|| format!("no line of a list: {line}"))?;
            if key == "version" {
                version = Some(i64::from_str_radix(value, 16)?);
                continue;
            }
            let sid = key
                .strip_prefix("server.")
                .with_context(|| format!("an unknown key: {line}"))?;
            let (server, client) = value
                .split_once(';')
                .with_context(|| format!("no client port: {line}"))?;
            let is_observer = match server.rsplit(':').next() {
                Some("participant") => false,
                Some("observer") => true,
                _ => bail!("no role: {line}"),
            };
            let entry = Entry {
                is_observer,
                client: client
                    .parse()
                    .with_context(|| format!("no address of clients: {line}"))?,
            };
            ensure!(
                entries.insert(sid.parse()?, entry).is_none(),
                "twice the same id: {line}"
            );
        }
        Ok(Self {
            version: version.context("a list without its version")?,
            entries,
        })
    }
}

/// Sends a `sync` to the member, then reads the server list from it as a client would.
///
/// # Errors
/// When the member does not reply, or the config znode has an unexpected `mzxid` or `version`.
pub(super) fn served_by(member: &Member) -> Result<String> {
    let mut session = Session::open_within(member.client(), SESSION_MS, PATIENCE)?;
    session.must(&Op::Sync("/".to_owned()))?;
    let Answer::Data(Some(data), stat) = session.must(&Op::Get(NODE.to_owned()))? else {
        bail!("{NODE} holds nothing");
    };
    session.close()?;
    let text = String::from_utf8(data)?;
    let version = List::parse(&text)?.version;
    ensure!(
        stat.mzxid == version && stat.version == -1,
        "the Stat of {NODE} with the list {version:#x} is {stat:?}"
    );
    Ok(text)
}

/// Returns the contents of a member's dynamic configuration file, after checking that it matches `text`, the server
/// list that clients see.
///
/// # Errors
/// When the two lists differ, `zoo.cfg` does not refer to the file or contains its own server list, or a
/// reconfiguration left its temporary file behind.
pub(super) fn kept_by(member: &Member, text: &str) -> Result<Vec<u8>> {
    let version = List::parse(text)?.version;
    let zoo_cfg = member.folder().join("zoo.cfg");
    let settings = fs::read_to_string(&zoo_cfg)?;
    ensure!(
        !settings
            .lines()
            .any(|line| line.starts_with("server.") || line.starts_with("clientPort")),
        "the list is in {} as well",
        zoo_cfg.display()
    );
    let named = settings
        .lines()
        .find_map(|line| line.strip_prefix("dynamicConfigFile="));
    let named = named.with_context(|| format!("{} names no list", zoo_cfg.display()))?;
    ensure!(
        named.ends_with(&format!("/zoo.cfg.dynamic.{version:x}")),
        "{} names {named}, and the list in force is {version:x}",
        zoo_cfg.display()
    );
    let kept = fs::read(named).with_context(|| format!("cannot read {named}"))?;
    let mut lines: Vec<&str> = text.lines().filter(|line| !line.starts_with("version=")).collect();
    lines.sort_unstable();
    ensure!(
        String::from_utf8_lossy(&kept).lines().eq(lines.iter().copied()),
        "{named} is not what clients read"
    );
    let next = member.folder().join("zoo.cfg.dynamic.next");
    ensure!(!next.exists(), "{} is still there", next.display());
    Ok(kept)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_read_as_servers_write_it() {
        let text = "server.1=127.0.0.1:1:2:participant;127.0.0.1:3\n\
                    server.12=127.0.0.1:4:5:observer;0.0.0.0:6\nversion=10000000a";
        let list = List::parse(text).unwrap();
        assert_eq!(list.version, 0x1_0000_000a);
        assert_eq!(list.entries.keys().copied().collect::<Vec<u8>>(), [1, 12]);
        assert!(!list.entries[&1].is_observer && list.entries[&12].is_observer);
        assert_eq!(list.entries[&12].client, "0.0.0.0:6".parse().unwrap());
    }

    #[test]
    fn invalid_list_is_refused() {
        for text in [
            "server.1=127.0.0.1:1:2:participant;127.0.0.1:3",
            "server.1=127.0.0.1:1:2;127.0.0.1:3\nversion=1",
            "server.1=127.0.0.1:1:2:participant\nversion=1",
            "server.1=127.0.0.1:1:2:participant;127.0.0.1:3\nserver.1=127.0.0.1:1:2:observer;127.0.0.1:3\nversion=1",
            "group.1=1\nversion=1",
        ] {
            assert!(List::parse(text).is_err(), "{text}");
        }
    }
}
