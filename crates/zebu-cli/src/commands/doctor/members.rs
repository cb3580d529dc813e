//! Examines the running servers: whether they agree on the leader, the data and the settings, and whether any of them
//! reports a problem.
//!
//! Sends only four-letter words and a request for the settings of zebu servers, and only to the given servers.

use std::collections::{BTreeMap, BTreeSet};

use zebu_client::Server;
use zebu_client::control::GetSettings;
use zebu_client::ensemble::{Ask, Seen, Survey, in_parallel, newest_list};
use zebu_client::words::{self, Mode, Product, Refusal};
use zebu_proto::Secret;
use zebu_server::Config;

use super::finding::Findings;
use crate::common::verdict::{self, Verdict};

/// Settings that may legitimately differ between servers, as named in the response to the `conf` command.
const OWN_SETTINGS: [&str; 12] = [
    "clientPort",
    "clientPortAddress",
    "clientPortListenBacklog",
    "dataDir",
    "dataDirSize",
    "dataLogDir",
    "dataLogSize",
    "electionPort",
    "peerType",
    "quorumPort",
    "secureClientPort",
    "serverId",
];

/// The most important of the settings that only zebu servers report.
const FRAME_LIMIT: &str = "jute.maxbuffer";
/// Features that Java servers lack, whatever their `zoo.cfg` says.
const FEATURES: [&str; 3] = ["acl.inherit", "keeper.enable", "linearizableReads"];
/// Maximum number of these settings that are taken from one server.
const MORE_SETTINGS_MAX: usize = 100;

/// Maximum number of node paths listed in one finding.
const PATHS_MAX: usize = 5;

/// Warn if two clocks differ by more than this many milliseconds.
const CLOCKS_MS_MAX: u64 = 1000;

/// The servers to examine.
pub(super) struct Members<'a> {
    pub(super) servers: Vec<Server>,
    /// Whether the servers were given on the command line. If not, they were taken from the configuration file, and
    /// might not be running.
    pub(super) are_named: bool,
    pub(super) config: Option<&'a Config>,
    /// `USER:PASSWORD`, for servers that do not show their list to everybody.
    pub(super) login: Option<Secret>,
}

impl Members<'_> {
    pub(super) fn examine(&self, ask: &Ask, findings: &mut Findings) {
        if self.servers.is_empty() {
            // There are no servers to query. Report this only if a configuration was loaded; an invalid configuration
            // file has already been reported as an error.
            if self.config.is_some() {
                let advice =
                    "name the client addresses of running servers; a port that accepts only TLS needs --trust-store";
                findings.warning(
                    "members",
                    "no server was queried: the file has no client address",
                    advice,
                );
            }
            return;
        }
        let login = self.login.as_ref().map(Secret::reveal);
        let mut seen = in_parallel(&self.servers, |server| ask.query_with_state(server, login));
        let is_silent = |one: &Seen| matches!(one.served, Err(Refusal::Silent(_)));
        if !self.are_named && seen.iter().all(is_silent) {
            let servers: Vec<String> = self.servers.iter().map(Server::to_string).collect();
            let fact = format!("no server answers at {}", servers.join(", "));
            // Not a problem, because the files of a server are also examined before its first start.
            let advice = "only the files were examined; start the servers, or name their client addresses if they run: \
                          they may be at their limit of connections (maxClientCnxns)";
            return findings.warning("members", fact, advice);
        }
        let target = verdict::settle(ask, &mut seen);
        let distributed = self.config.filter(|config| config.is_distributed());
        let list = newest_list(&seen).or(distributed.map(|config| &config.ensemble.membership));
        let survey = Survey::new(list.cloned().unwrap_or_default(), seen);
        let verdict = verdict::judge_selection(&survey, target);
        let mut seen = survey.seen;
        report(verdict, &seen, findings);
        seen.iter_mut().for_each(|one| add_settings(ask, one));
        drift(&seen, findings);
        self.outdated(&seen, findings);
        open_files(&seen, findings);
        clocks(&seen, findings);
        ephemerals(ask, &seen, findings);
        super::logins::examine(ask, login, self.config, &seen, findings);
        super::culprits::examine(ask, login, &seen, findings);
    }

    /// Reports settings that have changed in the configuration file since the server started.
    fn outdated(&self, seen: &[Seen], findings: &mut Findings) {
        let Some(config) = self.config else { return };
        let own_id = config
            .server_id
            .filter(|_| config.is_distributed())
            .map_or(0, |sid| sid.0);
        let configured = seen.iter().filter_map(|one| one.configured.as_ref().ok());
        let mut own = configured.filter(|configured| configured.sid == Some(own_id));
        // Skip the check unless exactly one server has the expected id. All standalone servers have id 0, so if several
        // were queried, there is no way to tell which of them uses this configuration file.
        let (Some(own), None) = (own.next(), own.next()) else {
            return;
        };
        let ticks = |limit: Option<std::num::NonZeroU32>| limit.map_or(0, std::num::NonZeroU32::get);
        for (key, value) in [
            ("tickTime", config.tick_time_ms),
            ("maxClientCnxns", ticks(config.limits.max_client_cnxns)),
            ("minSessionTimeout", config.sessions.min_timeout_ms),
            ("maxSessionTimeout", config.sessions.max_timeout_ms),
            ("initLimit", ticks(config.ensemble.init_limit_ticks)),
            ("syncLimit", ticks(config.ensemble.sync_limit_ticks)),
        ] {
            let running = own.settings.get(key).filter(|running| **running != value.to_string());
            if let Some(running) = running {
                findings.warning(
                    "settings",
                    format!("{key} is {value} in the file, but {running} in the running server"),
                    "the file was changed after the start; it takes effect when the server is restarted",
                );
            }
        }
    }
}

fn report(verdict: Verdict, seen: &[Seen], findings: &mut Findings) {
    if verdict.problems.is_empty() {
        let state = match verdict::leader(seen) {
            Some((leader, _)) => format!("{} leads, and {} servers answer", leader.server, seen.len()),
            None => format!("{} servers answer", seen.len()),
        };
        findings.good("members", state);
    }
    // No separate advice is needed, because each problem description already includes it.
    let earlier = findings.0.len();
    for problem in verdict.problems {
        findings.problem("members", problem, "");
    }
    if verdict.lacks_quorum {
        // An outage comes before the findings about this machine.
        findings.0[..=earlier].rotate_right(1);
    }
    for warning in verdict.warnings {
        findings.warning("members", warning, "");
    }
    for note in verdict.notes {
        findings.note("members", note, "");
    }
}

/// Adds the settings that `conf` leaves out, if the server reports them. Java servers do not.
fn add_settings(ask: &Ask, one: &mut Seen) {
    let is_zebu = one.runs(Product::Zebu);
    let (Ok(configured), true) = (&mut one.configured, is_zebu) else {
        return;
    };
    let Ok(settings) = ask.call(&one.server, &GetSettings) else {
        return;
    };
    for (key, value) in settings.iter().take(MORE_SETTINGS_MAX) {
        let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        configured.settings.insert(words::clean(key), words::clean(&value));
    }
}

/// Reports settings that differ between the members of an ensemble.
fn drift(seen: &[Seen], findings: &mut Findings) {
    let mut values: BTreeMap<&str, BTreeMap<&str, Vec<String>>> = BTreeMap::new();
    let mut versions: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for one in seen {
        if let Ok(served) = &one.served {
            versions
                .entry(&served.version)
                .or_default()
                .push(one.server.to_string());
        }
        let Ok(configured) = &one.configured else { continue };
        for (key, value) in &configured.settings {
            if !OWN_SETTINGS.contains(&key.as_str()) {
                values
                    .entry(key)
                    .or_default()
                    .entry(value)
                    .or_default()
                    .push(one.server.to_string());
            }
        }
    }
    for key in FEATURES {
        let Some(by_value) = values.get_mut(key).filter(|by_value| by_value.contains_key("true")) else {
            continue;
        };
        let is_silent = |one: &&Seen| {
            one.configured
                .as_ref()
                .is_ok_and(|conf| !conf.settings.contains_key(key))
        };
        for one in seen.iter().filter(is_silent) {
            by_value.entry("unknown").or_default().push(one.server.to_string());
        }
    }
    let is_checked = seen.iter().filter(|one| one.configured.is_ok()).count() > 1;
    let differing: Vec<_> = values.iter().filter(|(_, by_value)| by_value.len() > 1).collect();
    for (key, by_value) in &differing {
        findings.warning(
            "settings",
            format!("{key} differs: {}", by_whom(by_value)),
            match FEATURES.contains(key) {
                true if **key == "acl.inherit" => "set it in each zoo.cfg; new znodes are open while a server without it leads",
                true => "set it in each zoo.cfg; Java servers lack it, so keep clients that need it away from them",
                false => "members with different limits behave differently after each election; use the same value in each zoo.cfg",
            },
        );
    }
    let tells_all = |one: &&Seen| {
        let configured = one.configured.as_ref();
        configured.is_ok_and(|configured| configured.settings.contains_key(FRAME_LIMIT))
    };
    let answering = seen.iter().filter(|one| one.served.is_ok());
    let reticent: Vec<_> = answering
        .filter(|one| !tells_all(one))
        .map(|one| one.server.to_string())
        .collect();
    if seen.len() > 1 && !reticent.is_empty() {
        findings.note(
            "settings",
            format!("{FRAME_LIMIT} and other settings were not compared for {}", reticent.join(", ")),
            "Java servers do not report them, nor servers that refuse conf; compare them by hand: a write that is too long for one of these servers makes it leave the ensemble",
        );
    } else if is_checked && differing.is_empty() {
        findings.good("settings", "all members that report their settings have the same ones");
    }
    if versions.len() > 1 {
        findings.note(
            "settings",
            format!("the versions differ: {}", by_whom(&versions)),
            "this is normal during an upgrade or a migration",
        );
    }
}

/// Lists each value with the servers that reported it: `2000 at zk1:2181, zk2:2181; 3000 at zk3:2181`.
fn by_whom(values: &BTreeMap<&str, Vec<String>>) -> String {
    let values = values
        .iter()
        .map(|(value, servers)| format!("{value} at {}", servers.join(", ")));
    values.collect::<Vec<_>>().join("; ")
}

/// Reports servers that are close to their open file limit.
fn open_files(seen: &[Seen], findings: &mut Findings) {
    for one in seen {
        let Ok(monitored) = &one.monitored else { continue };
        let (Some(open), Some(max)) = (monitored.open_files, monitored.open_files_max) else {
            continue;
        };
        if max > 0 && open > max / 5 * 4 {
            findings.warning(
                "files",
                format!("{} has {open} open files, and may have {max}", one.server),
                "at the limit, it refuses connections; raise LimitNOFILE, or look for clients that open too many",
            );
        }
    }
}

/// Compares the servers' clocks with each other and with this machine's clock. Java servers do not report their time.
fn clocks(seen: &[Seen], findings: &mut Findings) {
    let differences = seen
        .iter()
        .filter_map(|one| Some((one, one.monitored.as_ref().ok()?.clock_ahead_ms?)));
    let differences: Vec<_> = differences.collect();
    let ahead = differences.iter().max_by_key(|(_, ahead_ms)| *ahead_ms);
    let behind = differences.iter().min_by_key(|(_, ahead_ms)| *ahead_ms);
    let (Some((ahead, most_ms)), Some((behind, least_ms))) = (ahead, behind) else {
        return;
    };
    if most_ms.abs_diff(*least_ms) > CLOCKS_MS_MAX {
        findings.warning(
            "clock",
            format!(
                "the clock of {} is {} ms ahead of the clock of {}",
                ahead.server,
                most_ms.abs_diff(*least_ms),
                behind.server
            ),
            "znode timestamps jump when the leader changes; run a time service such as chronyd on each machine",
        );
    } else if least_ms.unsigned_abs().min(most_ms.unsigned_abs()) > CLOCKS_MS_MAX {
        findings.warning(
            "clock",
            format!(
                "the clock of this machine differs by {most_ms} ms from {}",
                ahead.server
            ),
            "one of the two is wrong; run a time service such as chronyd on both",
        );
    } else {
        findings.good(
            "clock",
            format!(
                "the clocks of {} servers agree within {CLOCKS_MS_MAX} ms",
                differences.len()
            ),
        );
    }
}

/// Reports ephemeral nodes whose session does not exist. Such nodes are never deleted, and can block applications'
/// locks and elections.
fn ephemerals(ask: &Ask, seen: &[Seen], findings: &mut Findings) {
    // Check only the leader or a standalone server: it is in charge of expiring sessions, so it knows about all of
    // them.
    let mut deciding = seen.iter().filter(|one| {
        let served = one.served.as_ref();
        served.is_ok_and(|served| matches!(served.mode, Mode::Leader | Mode::Standalone))
    });
    let (Some(one), None) = (deciding.next(), deciding.next()) else {
        return;
    };
    let dump = || {
        let bytes = ask.send(&one.server, "dump").map_err(|error| error.to_string())?;
        orphans(&String::from_utf8_lossy(&bytes)).ok_or_else(|| "it does not answer the word dump".to_owned())
    };
    // If a session is created while the server is responding to `dump`, its ephemeral nodes can wrongly appear to be
    // orphans. To avoid false alarms, send `dump` again and report only the orphans that appear in both responses.
    let confirmed = dump().and_then(|first| match first.is_empty() {
        true => Ok(first),
        false => dump().map(|second| first.intersection(&second).cloned().collect()),
    });
    let confirmed = confirmed.map(|all| {
        let (timed, orphans): (Vec<_>, Vec<_>) = all.into_iter().partition(|(owner, _)| ttl_settings(owner).is_some());
        // The settings for the old format come first, and include those for the new one.
        if let Some((owner, path)) = timed.first() {
            let settings = ttl_settings(owner).unwrap_or_default();
            findings.warning(
                "ephemerals",
                format!("{}: {} TTL znodes, such as {path}, are taken for ephemeral znodes: they never expire, and cannot get children", one.server, timed.len()),
                &format!("keep them, because they may be in use; with {settings} on all servers they work again, and those past their TTL expire"),
            );
        }
        orphans
    });
    match confirmed {
        Err(why) => findings.note(
            "ephemerals",
            format!("{}: ephemeral znodes were not checked: {why}", one.server),
            "add dump to 4lw.commands.whitelist to check them; it lists their paths without a login",
        ),
        Ok(orphans) if orphans.is_empty() => {
            findings.good(
                "ephemerals",
                format!("{}: each ephemeral znode has a session", one.server),
            );
        }
        Ok(orphans) => {
            let some: Vec<_> = orphans
                .iter()
                .take(PATHS_MAX)
                .map(|(owner, path)| format!("{path} of {owner}"))
                .collect();
            findings.problem(
                "ephemerals",
                format!(
                    "{}: {} ephemeral znodes belong to sessions that do not exist: {}",
                    one.server,
                    orphans.len(),
                    some.join(", ")
                ),
                "no server will delete them; delete them with zebu shell after making sure that their applications have ended",
            );
        }
    }
}

/// If an owner in a `dump` response is a TTL instead of a session, returns the settings with which a server reads it so.
fn ttl_settings(owner: &str) -> Option<&'static str> {
    // A TTL has 40 bits. In a session id, the 16 bits above them come from the clock.
    match u64::from_str_radix(owner.strip_prefix("0x")?, 16).ok()? >> 40 {
        0xff_0000 => Some("extendedTypesEnabled=true"),
        0x80_0000 => Some("extendedTypesEnabled=true and emulate353TTLNodes=true"),
        _ => None,
    }
}

/// Finds orphaned ephemeral nodes in a `dump` response. A node is orphaned if its owner is missing from the response's
/// session list. Returns (session id, path) pairs, or `None` if the format is not recognized.
fn orphans(dump: &str) -> Option<BTreeSet<(String, String)>> {
    let (sessions, rest) = dump.split_once("ephemeral nodes dump:")?;
    // A Java server that uses Netty lists no connections.
    let nodes = rest.split("\nConnections dump:").next()?;
    let id = |line: &str| {
        let word = line.split([':', '\t', ' ']).next()?;
        u64::from_str_radix(word.strip_prefix("0x")?, 16).ok()
    };
    let sessions: BTreeSet<u64> = sessions.lines().filter_map(|line| id(line.trim())).collect();
    let mut orphans = BTreeSet::new();
    let mut owner = None;
    for line in nodes.lines() {
        match line.strip_prefix('\t') {
            None => owner = id(line).filter(|owner| !sessions.contains(owner)),
            Some(path) => orphans.extend(owner.map(|owner| (format!("{owner:#x}"), path.to_owned()))),
        }
    }
    Some(orphans)
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};
    use std::net::TcpListener;
    use std::thread;
    use std::time::Duration;

    use super::super::finding::Severity;
    use super::*;
    use zebu_client::Protection;

    const DUMP: &str = "SessionTracker dump:\nSession Sets (2)/(1):\n0 expire at Thu Jan 01 00:00:10 UTC 1970:\n\
                        1 expire at Thu Jan 01 00:00:12 UTC 1970:\n\t0x1000a\nephemeral nodes dump:\n\
                        Sessions with Ephemerals (2):\n0x1000a:\n\t/a\n0x2000b:\n\t/b\n\t/c d\nConnections dump:\n";

    #[test]
    fn ephemeral_nodes_without_a_session_are_found() {
        let found = orphans(DUMP).unwrap();
        let expected = ["/b", "/c d"].map(|path| ("0x2000b".to_owned(), path.to_owned()));
        assert_eq!(found, BTreeSet::from(expected));
        assert_eq!(orphans(&DUMP.replace("Connections dump:\n", "")), Some(found));
        let follower = DUMP.replace("\t0x1000a\n", "\t0x1000a\n0x2000b\t4000ms\n");
        assert!(orphans(&follower).unwrap().is_empty());
        assert_eq!(
            orphans("dump is not executed because it is not in the whitelist.\n"),
            None
        );
    }

    /// Starts a mock server that looks up its response to each four-letter word in `answers`.
    fn server(answers: &'static [(&'static str, &'static str)]) -> Server {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = Server::new("127.0.0.1", listener.local_addr().unwrap().port());
        thread::spawn(move || {
            for socket in listener.incoming() {
                let mut socket = socket.unwrap();
                let mut word = [0; 4];
                if socket.read_exact(&mut word).is_err() {
                    continue;
                }
                let answer = answers.iter().find(|(name, _)| name.as_bytes() == word);
                let _ = socket.write_all(answer.map_or("", |(_, answer)| answer).as_bytes());
            }
        });
        server
    }

    const SRVR: &str = "Zookeeper version: 3.9.5-zebu-0.1.0, built on 2025-01-01 00:00 UTC\nConnections: 4\n\
                        Outstanding: 0\nZxid: 0x5\nMode: standalone\nNode count: 5\n";

    #[test]
    fn findings_about_running_servers_name_the_server_and_the_setting() {
        let one = server(&[
            ("srvr", SRVR),
            ("conf", "tickTime=2000\ndataDir=/a\nserverId=0\n"),
            (
                "mntr",
                "zk_version\t3.9.5\nzk_open_file_descriptor_count\t900\nzk_max_file_descriptor_count\t1000\n",
            ),
            ("dump", DUMP),
        ]);
        let config = Config {
            tick_time_ms: 3000,
            ..Config::java_defaults()
        };
        let members = Members {
            servers: vec![one.clone()],
            are_named: true,
            config: Some(&config),
            login: None,
        };
        let ask = Ask {
            protection: Protection::default(),
            within: Duration::from_secs(20),
        };
        let mut findings = Findings::default();
        members.examine(&ask, &mut findings);
        let bad = findings
            .0
            .iter()
            .filter(|finding| finding.severity >= Severity::Warning);
        let bad: Vec<_> = bad
            .map(|finding| finding.fact.replace(&one.to_string(), "zk"))
            .collect();
        let expected = [
            "tickTime is 3000 in the file, but 2000 in the running server",
            "zk has 900 open files, and may have 1000",
            "zk: 2 ephemeral znodes belong to sessions that do not exist: /b of 0x2000b, /c d of 0x2000b",
        ];
        assert_eq!(bad, expected);
    }

    #[test]
    fn settings_that_differ_between_members_are_reported_with_their_servers() {
        let answers = |tick: &str| {
            let text = format!("tickTime={tick}\nclientPort={tick}\nserverId=0\njute.maxbuffer=1\n");
            words::conf(&text).unwrap()
        };
        let seen = ["2000", "3000"].map(|tick| Seen {
            configured: Ok(answers(tick)),
            ..Seen::new(&Server::new(&format!("zk{tick}"), 1), words::srvr(SRVR))
        });
        let mut findings = Findings::default();
        drift(&seen, &mut findings);
        assert_eq!(findings.0.len(), 1);
        assert_eq!(
            findings.0[0].fact,
            "tickTime differs: 2000 at zk2000:1; 3000 at zk3000:1"
        );
    }

    #[test]
    fn settings_that_a_server_does_not_report_are_not_called_equal() {
        let seen = [("new", "jute.maxbuffer=1\n"), ("java", "")].map(|(host, more)| Seen {
            configured: words::conf(&format!("tickTime=1\nclientPort=1\nserverId=0\n{more}")),
            ..Seen::new(&Server::new(host, 1), words::srvr(SRVR))
        });
        let mut findings = Findings::default();
        drift(&seen, &mut findings);
        let facts: Vec<_> = findings.0.iter().map(|finding| &finding.fact).collect();
        assert_eq!(
            facts,
            ["jute.maxbuffer and other settings were not compared for java:1"]
        );
    }

    #[test]
    fn member_that_lacks_a_feature_of_the_others_is_named() {
        let new = "linearizableReads=true\nkeeper.enable=false\n";
        let seen = [("new", new), ("old", "")].map(|(host, more)| Seen {
            configured: words::conf(&format!(
                "tickTime=1\nclientPort=1\nserverId=0\njute.maxbuffer=1\n{more}"
            )),
            ..Seen::new(&Server::new(host, 1), words::srvr(SRVR))
        });
        let mut findings = Findings::default();
        drift(&seen, &mut findings);
        let facts: Vec<_> = findings.0.iter().map(|finding| &finding.fact).collect();
        assert_eq!(facts, ["linearizableReads differs: true at new:1; unknown at old:1"]);
    }

    #[test]
    fn clocks_are_compared_with_each_other() {
        let seen = |ahead_ms: [i64; 2]| {
            ahead_ms.map(|ms| Seen {
                monitored: Ok(words::Monitored {
                    clock_ahead_ms: Some(ms),
                    ..Default::default()
                }),
                ..Seen::new(&Server::new("zk", 1), words::srvr(SRVR))
            })
        };
        for (ahead_ms, severity) in [
            ([0, 10], Severity::Good),
            ([-900, 900], Severity::Warning),
            ([5000, 5010], Severity::Warning),
        ] {
            let mut findings = Findings::default();
            clocks(&seen(ahead_ms), &mut findings);
            assert_eq!(findings.worst(), severity, "{ahead_ms:?}");
        }
    }
}
