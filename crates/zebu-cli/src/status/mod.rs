//! `zebu status`: reports the state of an ensemble of zebu and Java servers.
//!
//! `ask` sends four-letter commands, which every ZooKeeper server supports, and collects the responses.
//! `verdict` and `trees` find problems, and `report` prints a table or JSON.

pub(crate) mod ask;
mod report;
#[cfg(test)]
mod tests;
mod trees;
pub(crate) mod verdict;
mod word;

use std::collections::BTreeSet;
use std::io::{self, Write as _};
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use zebu_client::words::{self, Mode};
use zebu_client::{Server, Servers};
use zebu_proto::Sid;
use zebu_proto::quorum::QuorumConfig;

use crate::exit_codes::Failure;
use crate::protection::{ProtectionError, ProtectionOptions};
pub(crate) use ask::Ask;
use ask::Seen;
use report::Report;
pub(crate) use report::table;
use verdict::Known;
pub(crate) use word::Word;

/// Maximum number of servers to query in addition to those named on the command line.
const ASKED_MAX: usize = 64;

/// Show an ensemble's leader, and check that every server is running, is up to date and has the same data.
///
/// Queries the servers you name, then the other members of their ensemble. Works with both zebu and Java servers.
#[derive(Args)]
#[command(after_help = "Examples:
  zebu status                                   the ensemble of the server on this machine
  zebu status zk1:2181,zk2:2182,zk3:2183        all servers, if their ports differ and are not in their list
  zebu status --json zk1 | jq .problems
  zebu status --trust-store ca.pem --key-store me.pem zk1:2281    over TLS; all servers have the same port

A server answers all questions with 4lw.commands.whitelist=srvr,mntr,conf,hash in its zoo.cfg; Java allows only srvr by default.

The exit code is 0 if one server leads and all others serve clients, have applied what the leader had applied when it was first asked,
have equal trees as far as they can be compared, and report no problem themselves. Otherwise it is 1, and each line `problem:` says
what is wrong and what to do. It is 2 if the arguments are invalid.

If the list of servers has no client port for a server, the port of the first named server is tried.")]
pub(crate) struct Status {
    /// Servers to query.
    #[arg(value_name = "HOST:PORT[,HOST:PORT...]", default_value = "127.0.0.1:2181")]
    servers: Vec<String>,
    /// Print one JSON document instead of the table.
    #[arg(long)]
    json: bool,
    /// Time limit for each answer, and for servers to catch up with the leader, in milliseconds.
    #[arg(long, value_name = "MS", default_value_t = 3000, value_parser = clap::value_parser!(u32).range(1..=600_000))]
    timeout: u32,
    #[command(flatten)]
    protection: ProtectionOptions,
}

impl Status {
    pub(crate) fn run(&self) -> ExitCode {
        let ready = self
            .parse_servers()
            .and_then(|servers| Ok((servers, Ask::with_login(&self.protection, self.timeout)?)));
        let (servers, ask) = match ready {
            Ok(ready) => ready,
            Err(failure) => {
                eprintln!("error: {}", failure.text);
                return ExitCode::from(failure.code);
            }
        };
        let report = ask.check_ensemble(&servers);
        let text = if self.json { report.json() } else { report.text() };
        // Ignore write errors. The program reading our output may have closed the pipe early, and the exit code is
        // still correct.
        let _ = io::stdout().write_all(text.as_bytes());
        match report.is_healthy() {
            true => ExitCode::SUCCESS,
            false => ExitCode::FAILURE,
        }
    }

    fn parse_servers(&self) -> Result<Vec<Server>, Failure> {
        let mut servers = Vec::new();
        for text in &self.servers {
            let named = Servers::parse(text)?;
            if !named.chroot.is_empty() {
                return Err(Failure::of_arguments(format!(
                    "{text}: the status of servers does not depend on a path; leave out {}",
                    named.chroot
                )));
            }
            for server in named.servers {
                if !servers.contains(&server) {
                    servers.push(server);
                }
            }
        }
        Ok(servers)
    }
}

impl Ask {
    /// Prepares for queries that may need a session. Loads the keys, certificates and passwords, and logs in to
    /// Kerberos if configured. `timeout_ms` is the timeout for each response.
    pub(crate) fn with_login(options: &ProtectionOptions, timeout_ms: u32) -> Result<Self, ProtectionError> {
        Ok(Self {
            protection: options.protection(&options.java_properties()?)?,
            within: Duration::from_millis(timeout_ms.into()),
        })
    }

    /// Prepares to send four-letter words and HTTP requests. They need no login, so they work even if Kerberos is down.
    pub(crate) fn without_login(options: &ProtectionOptions, timeout_ms: u32) -> Result<Self, ProtectionError> {
        Ok(Self {
            protection: options.without_login()?,
            within: Duration::from_millis(timeout_ms.into()),
        })
    }

    /// Queries the named servers and the other members of their ensemble, and checks the responses.
    fn check_ensemble(&self, named: &[Server]) -> Report {
        let (list, mut seen) = self.discover(named);
        let target = self.settle(&mut seen);
        let reasons = self.reasons_for_not_serving(&seen);
        Report::new(list, seen, target).with_problems(reasons)
    }

    /// Returns what the servers that do not serve say about the cause. Most say nothing.
    pub(crate) fn reasons_for_not_serving(&self, seen: &[Seen]) -> Vec<String> {
        let idle = seen
            .iter()
            .filter(|one| matches!(one.served, Err(words::Refusal::NotServing)));
        idle.flat_map(|one| {
            let conditions = words::conditions(&self.word(&one.server, "srvr").unwrap_or_default());
            conditions
                .into_iter()
                .map(|condition| format!("{}: {}", one.server, condition.text))
        })
        .collect()
    }

    /// Queries the named servers and the other members of their ensemble. Returns the list of servers and the responses.
    pub(crate) fn discover(&self, named: &[Server]) -> (QuorumConfig, Vec<Seen>) {
        let mut seen = self.query_all(named);
        let list = self.newest_list(&seen);
        let others = unqueried_members(&list, &seen, self.protection.tls.is_some());
        seen.extend(self.query_all(&others));
        (list, seen)
    }

    /// Asks again where responses may differ only because they were given at different moments. Returns the zxid that
    /// the leader reported, which the other servers have had time to reach.
    pub(crate) fn settle(&self, seen: &mut [Seen]) -> Option<words::Zxid> {
        let target = verdict::leader(seen).map(|(_, served)| served.zxid);
        if let Some(target) = target.filter(|target| target.counter() > 0) {
            self.wait_for_zxid(target, seen);
            self.query_digests_again(seen);
        }
        if trees::node_counts_differ(seen) {
            self.confirm_node_counts(seen);
        }
        target
    }

    /// Returns the newest ensemble membership list that any server reported. Returns an empty list if no server
    /// reported one, which is normal for a standalone server.
    pub(crate) fn newest_list(&self, seen: &[Seen]) -> QuorumConfig {
        let lists = seen.iter().filter_map(|one| Some(&one.configured.as_ref().ok()?.list));
        if let Some(newest) = lists.max_by_key(|list| (list.version, list.members.len()))
            && !newest.members.is_empty()
        {
            return newest.clone();
        }
        let serving = seen.iter().filter(|one| {
            let served = one.served.as_ref();
            served.is_ok_and(|served| !matches!(served.mode, Mode::Standalone)) && one.configured.is_err()
        });
        serving
            .filter_map(|one| self.list_of(&one.server).ok())
            .max_by_key(|list| list.version)
            .unwrap_or_default()
    }
}

/// Returns the members that have not been queried yet and whose client address is known or can be guessed.
pub(crate) fn unqueried_members(list: &QuorumConfig, seen: &[Seen], uses_tls: bool) -> Vec<Server> {
    let asked: BTreeSet<Sid> = (0..seen.len())
        .filter_map(|index| verdict::member_of(list, seen, index))
        .collect();
    let missing = list.members.keys().copied().filter(|sid| !asked.contains(sid));
    let first = seen.first().map(|one| Known {
        sid: verdict::member_of(list, seen, 0),
        port: one.server.port(),
    });
    let likely = verdict::likely_clients(list, missing, first, uses_tls);
    // A wildcard stands for the server that has sent the list, which is not recognized unless it answers `conf`.
    let is_same = |one: &Seen, server: &Server| {
        one.server == *server || (one.configured.is_err() && verdict::is_wildcard(server.host()))
    };
    let is_new = |server: &Server| !seen.iter().any(|one| is_same(one, server));
    likely.into_iter().filter(is_new).take(ASKED_MAX).collect()
}
