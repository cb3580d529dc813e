//! Parses the responses to four-letter commands. They are untrusted, so any response that cannot be parsed is an error.

use std::collections::BTreeMap;
use std::fmt;
use std::time::SystemTime;

use zebu_proto::quorum::QuorumConfig;

use super::{Condition, conditions};

/// Maximum number of lines to parse in a response to the `hash` command. A server remembers up to 1024 digests
/// (checksums) of its tree, and prints one per line.
const DIGESTS_MAX: usize = 1024;
/// Maximum number of settings to keep from a `conf` response. Servers report about 20.
const SETTINGS_MAX: usize = 100;
/// Strings from a server are truncated to this many characters when printed.
const SHOWN_CHARS: usize = 60;

/// The role of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The server orders the writes of its ensemble.
    Leader,
    /// The server follows a leader, and votes.
    Follower,
    /// The server follows a leader without voting.
    Observer,
    /// The server has no ensemble.
    Standalone,
    /// The server serves only reads, because it has no connection to a quorum.
    ReadOnly,
}

impl Mode {
    /// Returns the mode's name as it appears in a `srvr` response.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Observer => "observer",
            Self::Standalone => "standalone",
            Self::ReadOnly => "read-only",
        }
    }

    /// Returns the mode that has this [name](Self::name).
    pub fn by_name(name: &str) -> Option<Self> {
        let all = [
            Self::Leader,
            Self::Follower,
            Self::Observer,
            Self::Standalone,
            Self::ReadOnly,
        ];
        all.into_iter().find(|mode| mode.name() == name)
    }
}

/// The program that a server runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Product {
    /// Any release of zebu.
    Zebu,
    /// Java ZooKeeper.
    Java,
}

/// Fields parsed from a `srvr` response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Served {
    /// Whether the server runs zebu or Java ZooKeeper.
    pub product: Product,
    /// Server implementation and version, for example `zebu 0.1.0` or `Java 3.9.5`.
    pub version: String,
    /// The server's role.
    pub mode: Mode,
    /// The last transaction that the server has applied.
    pub zxid: Zxid,
    /// Number of client connections, including the one that asked.
    pub connections: u64,
    /// Number of requests that have no reply yet.
    pub outstanding: u64,
    /// Number of nodes in the server's tree.
    pub nodes: Option<u64>,
    /// What the server reports as wrong. Always empty for a Java server.
    pub conditions: Vec<Condition>,
}

/// A zxid, displayed in the format that the servers use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Zxid(pub u64);

impl Zxid {
    /// Returns the epoch of the leader that made the transaction.
    pub const fn epoch(self) -> u64 {
        self.0 >> 32
    }

    /// Returns the transaction's counter within its epoch. 0 means that the epoch has no transactions yet.
    pub const fn counter(self) -> u64 {
        self.0 & 0xffff_ffff
    }
}

impl fmt::Display for Zxid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:#x}", self.0)
    }
}

/// Why a server gave no usable response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The connection failed, or no response arrived in time.
    Silent(String),
    /// The server responds, but is not currently serving clients.
    NotServing,
    /// The command is not in the server's `4lw.commands.whitelist`.
    NotAllowed,
    /// The response did not come from a ZooKeeper server.
    Nonsense(String),
}

impl Refusal {
    /// Returns whether the server runs, but one side of the TLS handshake has refused the other's certificate.
    pub fn is_about_certificate(&self) -> bool {
        matches!(self, Self::Silent(why) if why.contains("certificate"))
    }

    /// Like [`Refusal::advice`], for an ensemble without a quorum. Waiting does not help there, and no member can be removed.
    pub fn without_quorum(&self) -> String {
        match self {
            Self::Silent(why) => format!("does not answer ({})", clean(why)),
            Self::NotServing => "does not serve clients until there is a quorum".to_owned(),
            Self::NotAllowed | Self::Nonsense(_) => self.advice(),
        }
    }

    /// Says what is wrong with a member and what helps, in words that follow its name.
    pub fn advice(&self) -> String {
        match self {
            Self::Silent(why) if self.is_about_certificate() => format!(
                "does not answer ({}): it runs, so check the dates, names and authorities of its certificate and of this command's",
                clean(why)
            ),
            Self::Silent(why) if why.contains("reset") => format!(
                "ends the connection ({}): if it has reached maxCnxns or maxClientCnxns, raise that in zoo.cfg and send SIGHUP",
                clean(why)
            ),
            Self::Silent(why) => format!(
                "does not answer ({}): start it, or remove it from the ensemble if it will not return",
                clean(why)
            ),
            Self::NotServing => {
                "does not serve clients: it looks for a leader, or is being synchronized; ask again, and check its log if this persists"
                    .to_owned()
            }
            Self::NotAllowed => {
                "does not answer srvr: write 4lw.commands.whitelist=srvr,mntr,conf,hash into its zoo.cfg".to_owned()
            }
            Self::Nonsense(text) if text.is_empty() => {
                "closes the connection without an answer: is this its client port? A port for TLS needs --trust-store. If it has reached \
                 maxCnxns or maxClientCnxns, raise that in zoo.cfg and send SIGHUP".to_owned()
            }
            Self::Nonsense(text) => format!("does not answer like a ZooKeeper server ({text:?}): is this its client port?"),
        }
    }
}

/// Returns the response unchanged, or an error if it says that the server refuses the command.
pub fn accepted(text: &str) -> Result<&str, Refusal> {
    if text.contains("not currently serving requests") {
        return Err(Refusal::NotServing);
    }
    if text.contains("not in the whitelist") {
        return Err(Refusal::NotAllowed);
    }
    Ok(text)
}

/// Returns whether a response says that the server is not serving clients, or does not allow the command.
pub fn is_refusal(text: &str) -> bool {
    accepted(text).is_err()
}

/// Parses the response to `srvr`.
///
/// # Errors
/// If the server refuses the command, or the response is invalid.
pub fn srvr(text: &str) -> Result<Served, Refusal> {
    let text = accepted(text)?;
    let value = |key| field(text, key);
    let read = || {
        let (product, version) = product(value("Zookeeper version")?);
        // Java counts a request after passing it on, so a quick reply makes the count negative for a moment.
        let outstanding: i64 = value("Outstanding")?.parse().ok()?;
        Some(Served {
            product,
            version,
            mode: Mode::by_name(value("Mode")?)?,
            zxid: Zxid(u64::from_str_radix(value("Zxid")?.strip_prefix("0x")?, 16).ok()?),
            connections: value("Connections")?.parse().ok()?,
            outstanding: outstanding.try_into().unwrap_or(0),
            nodes: value("Node count").and_then(|count| count.parse().ok()),
            conditions: conditions(text),
        })
    };
    read().ok_or_else(|| Refusal::Nonsense(clean(text)))
}

/// Returns the value of the first line `key: value` in a `srvr` response, without surrounding white space.
pub fn field<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    let mut lines = text.lines();
    lines.find_map(|line| Some(line.strip_prefix(key)?.strip_prefix(": ")?.trim()))
}

/// Extracts the server implementation and version from the version line of a `srvr` response.
pub fn product(version: &str) -> (Product, String) {
    let number = version.split(',').next().unwrap_or_default();
    match number.split_once("-zebu-") {
        Some((_, own)) => (Product::Zebu, format!("zebu {}", clean(own))),
        None => (
            Product::Java,
            format!("Java {}", clean(number.split('-').next().unwrap_or_default())),
        ),
    }
}

/// Fields parsed from an `mntr` response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Monitored {
    /// Number of voting followers that are in sync with the leader. Only leaders report this.
    pub synced_voters: Option<u64>,
    /// Number of synchronized observers that are connected directly to the leader.
    pub synced_observers: Option<u64>,
    /// How many times since startup this server's tree digest (checksum) has differed from the leader's.
    pub digest_mismatches: Option<u64>,
    /// Approximate size of the server's tree, in bytes.
    pub data_bytes: Option<u64>,
    /// Number of open files.
    pub open_files: Option<u64>,
    /// Maximum number of open files.
    pub open_files_max: Option<u64>,
    /// How far the server's clock is ahead of this machine's, in milliseconds. Only zebu reports its time.
    pub clock_ahead_ms: Option<i64>,
    /// The last applied transaction, and the digest of the tree after it. Only zebu reports these.
    pub tree: Option<(Zxid, i64)>,
    /// Whether the server lacks disk space. Early versions of zebu report this only here.
    pub is_disk_full: bool,
}

/// Parses the response to `mntr`.
///
/// # Errors
/// Same as [`srvr`].
pub fn mntr(text: &str) -> Result<Monitored, Refusal> {
    let text = accepted(text)?;
    if !text.contains("zk_version") {
        return Err(Refusal::Nonsense(clean(text)));
    }
    let number = |key: &str| {
        let mut lines = text.lines();
        let value = lines.find_map(|line| line.strip_prefix(key)?.strip_prefix('\t'))?;
        // Java servers report some counts with a decimal point, for example 2.0.
        value.trim().trim_end_matches(".0").parse::<i64>().ok()
    };
    let count = |key: &str| u64::try_from(number(key)?).ok();
    // `zk_synced_followers` includes non-voting followers, so subtract them.
    let without = count("zk_synced_non_voting_followers").unwrap_or(0);
    Ok(Monitored {
        synced_voters: count("zk_synced_followers").map(|all| all.saturating_sub(without)),
        synced_observers: count("zk_synced_observers"),
        digest_mismatches: count("zk_digest_mismatches_count"),
        data_bytes: count("zk_approximate_data_size"),
        open_files: count("zk_open_file_descriptor_count"),
        open_files_max: count("zk_max_file_descriptor_count"),
        clock_ahead_ms: count("zk_clock_ms").and_then(ahead_of_this_machine),
        tree: count("zk_tree_zxid").map(Zxid).zip(number("zk_tree_digest")),
        is_disk_full: count("zk_disk_is_nearly_full") == Some(1),
    })
}

/// Returns how far a server's clock is ahead of this machine's clock, in milliseconds. `clock_ms` is the time that the
/// server has just reported.
fn ahead_of_this_machine(clock_ms: u64) -> Option<i64> {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).ok()?;
    let now_ms = i64::try_from(now.as_millis()).ok()?;
    i64::try_from(clock_ms).ok()?.checked_sub(now_ms)
}

/// Fields parsed from a `conf` response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Configured {
    /// The server's id, from the `serverId` line.
    pub sid: Option<i64>,
    /// The ensemble's membership list. Empty for a standalone server.
    pub list: QuorumConfig,
    /// Setting names and values, taken from the response lines that precede the ensemble's membership list.
    pub settings: BTreeMap<String, String>,
}

/// Parses the response to `conf`.
///
/// # Errors
/// Same as [`srvr`].
pub fn conf(text: &str) -> Result<Configured, Refusal> {
    let text = accepted(text)?;
    let sid = text.lines().find_map(|line| line.strip_prefix("serverId="));
    let sid = sid.ok_or_else(|| Refusal::Nonsense(clean(text)))?;
    let list = match text.split_once("membership:") {
        None => QuorumConfig::default(),
        Some((_, list)) => {
            QuorumConfig::parse(list.trim()).map_err(|error| Refusal::Nonsense(clean(&error.to_string())))?
        }
    };
    let settings = text.split("membership:").next().unwrap_or_default();
    let settings = settings.lines().filter_map(|line| line.split_once('='));
    Ok(Configured {
        sid: sid.trim().parse().ok(),
        list,
        settings: settings
            .map(|(key, value)| (clean(key), clean(value)))
            .take(SETTINGS_MAX)
            .collect(),
    })
}

/// The digest (checksum) of the server's tree after each recent transaction, keyed by zxid.
pub type Digests = BTreeMap<u64, i64>;

/// Parses the response to `hash`.
///
/// # Errors
/// Same as [`srvr`].
pub fn hash(text: &str) -> Result<Digests, Refusal> {
    let text = accepted(text)?;
    let read = |line: &str| {
        let (zxid, digest) = line.split_once(": ")?;
        let zxid = u64::from_str_radix(zxid.trim().trim_start_matches("0x"), 16).ok()?;
        Some((zxid, digest.trim().parse().ok()?))
    };
    let lines = text.lines().take(DIGESTS_MAX);
    let digests: Option<Digests> = lines.map(read).collect();
    digests.ok_or_else(|| Refusal::Nonsense(clean(text)))
}

/// Truncates text from a server, and replaces control characters so that it cannot inject terminal escape sequences.
pub fn clean(text: &str) -> String {
    clean_up_to(text, SHOWN_CHARS)
}

pub(super) fn clean_up_to(text: &str, chars_max: usize) -> String {
    let shown = text.chars().take(chars_max);
    let mut clean: String = shown.map(|c| if c.is_control() { ' ' } else { c }).collect();
    if text.chars().nth(chars_max).is_some() {
        clean.push('…');
    }
    clean.trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SRVR: &str = "Zookeeper version: 3.9.5-94a3cf6, built on 2025-01-01 00:00 UTC\n\
                        Latency min/avg/max: 0/0.0/0\nReceived: 1\nSent: 0\nConnections: 4\nOutstanding: 2\n\
                        Zxid: 0x100000a0f\nMode: leader\nNode count: 5\nProposal sizes last/min/max: 48/48/48\n";

    #[test]
    fn srvr_answers_of_java_and_zebu_are_parsed() {
        let served = srvr(SRVR).unwrap();
        let expected = Served {
            product: Product::Java,
            version: "Java 3.9.5".to_owned(),
            mode: Mode::Leader,
            zxid: Zxid(0x1_0000_0a0f),
            connections: 4,
            outstanding: 2,
            nodes: Some(5),
            conditions: Vec::new(),
        };
        assert_eq!(served, expected);
        assert_eq!((served.zxid.epoch(), served.zxid.counter()), (1, 0xa0f));
        let zebu = srvr(&SRVR.replace("3.9.5-94a3cf6", "3.9.5-zebu-0.1.0")).unwrap();
        assert_eq!((zebu.product, &*zebu.version), (Product::Zebu, "zebu 0.1.0"));
        // The package revision that Debian appends to the version must be removed.
        assert_eq!(
            srvr(&SRVR.replace("3.9.5-94a3cf6", "3.8.0--1")).unwrap().version,
            "Java 3.8.0"
        );
    }

    #[test]
    fn negative_count_of_outstanding_requests_means_none() {
        let served = srvr(&SRVR.replace("Outstanding: 2", "Outstanding: -1")).unwrap();
        assert_eq!((served.mode, served.outstanding), (Mode::Leader, 0));
    }

    #[test]
    fn refusals_and_invalid_answers_are_distinguished() {
        let idle = "This ZooKeeper instance is not currently serving requests\n";
        assert_eq!(srvr(idle), Err(Refusal::NotServing));
        let unlisted = "mntr is not executed because it is not in the whitelist.\n";
        assert_eq!(mntr(unlisted), Err(Refusal::NotAllowed));
        for text in [
            "",
            "HTTP/1.1 400 Bad Request\r\n\r\n",
            "\u{1b}[2J",
            &SRVR.replace("leader", "king"),
            &SRVR.replace("0x1", "1"),
            &SRVR.replace("Connections: 4", "Connections: -4"),
        ] {
            assert!(matches!(srvr(text), Err(Refusal::Nonsense(_))), "{text:?}");
        }
        assert_eq!(srvr("\u{1b}[2J x"), Err(Refusal::Nonsense("[2J x".to_owned())));
        assert!(matches!(hash("no digest"), Err(Refusal::Nonsense(_))));
        assert!(matches!(conf("clientPort=1"), Err(Refusal::Nonsense(_))));
        assert!(matches!(
            conf("serverId=1\nmembership: \nserver.1=x"),
            Err(Refusal::Nonsense(_))
        ));
    }

    #[test]
    fn followers_without_a_vote_are_not_counted_as_synced_voters() {
        let text = "zk_version\t3.9.5\nzk_synced_followers\t3.0\nzk_synced_non_voting_followers\t1\n\
                    zk_synced_observers\t2.0\nzk_digest_mismatches_count\t10\nzk_approximate_data_size\t44\n";
        let expected = Monitored {
            synced_voters: Some(2),
            synced_observers: Some(2),
            digest_mismatches: Some(10),
            data_bytes: Some(44),
            ..Monitored::default()
        };
        assert_eq!(mntr(text), Ok(expected));
        assert_eq!(mntr("zk_version\t3.8.0\n"), Ok(Monitored::default()));
    }

    #[test]
    fn conf_ends_with_the_list_of_servers() {
        let text = "clientPort=2181\nserverId=2\ninitLimit=10\nmembership: \n\
                    server.1=zk1:2888:3888:participant\nserver.2=zk2:2888:3888:observer;0.0.0.0:2181\nversion=100000000";
        let configured = conf(text).unwrap();
        assert_eq!(configured.sid, Some(2));
        assert_eq!(configured.list.members.len(), 2);
        assert_eq!(configured.settings.len(), 3);
        assert_eq!(configured.settings["initLimit"], "10");
        assert_eq!(configured.list.version.0, 0x1_0000_0000);
        assert!(conf("clientPort=1\nserverId=0\n").unwrap().list.members.is_empty());
    }

    #[test]
    fn hash_lists_digests_by_zxid() {
        let digests = hash("80: -12\n100000100: 7\n").unwrap();
        assert_eq!(digests, Digests::from([(0x80, -12), (0x1_0000_0100, 7)]));
        assert!(hash("").unwrap().is_empty());
    }

    #[test]
    fn text_from_a_server_is_shortened_and_cannot_control_the_terminal() {
        assert_eq!(clean("a\u{1b}[31m\nb\r"), "a [31m b");
        assert_eq!(clean(&"x".repeat(1000)).chars().count(), SHOWN_CHARS + 1);
    }
}
