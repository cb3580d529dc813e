//! The chart's hooks. They compare the release with the running ensemble, so they also work in a rollback, and with
//! tools that render the chart without a cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

use clap::{Args, Parser};
use zebu_client::{Client, Servers};
use zebu_proto::DigestAlgorithm;
use zebu_proto::acl::{Acl, Perms};
use zebu_proto::quorum::QuorumConfig;

use super::Result;
use super::files;
use super::release::committed_list;
use crate::common::options::SessionOptions;

/// Time for new pods to get their volumes, start and copy the data.
const START_MAX: Duration = Duration::from_secs(600);
/// Time after which an ensemble counts as down. It outlasts an election.
const ANSWER_MAX: Duration = Duration::from_secs(15);

#[derive(Args)]
pub(crate) struct Job {
    /// The server.N lines of the release; for protect, the users.
    #[arg(required = true)]
    wanted: Vec<String>,
    /// File with the superuser's login.
    #[arg(long, value_name = "FILE")]
    auth_file: Option<PathBuf>,
    /// zoo.cfg of the release before the upgrade.
    #[arg(long, value_name = "FILE")]
    previous: Option<PathBuf>,
    /// For protect: file with the passwords of the users, whose digest logins then get the top nodes too.
    #[arg(long, value_name = "FILE")]
    passwords: Option<PathBuf>,
    /// For protect: a user who does not get the top nodes.
    #[arg(long = "team", value_name = "USER")]
    teams: Vec<String>,
    /// The servers' DigestAuthenticationProvider.digestAlg.
    #[arg(long, value_name = "NAME", default_value = "SHA1", value_parser = algorithm)]
    digest_algorithm: DigestAlgorithm,
    /// -s SERVERS, and options for TLS and SASL.
    #[arg(last = true)]
    connection: Vec<String>,
}

fn algorithm(name: &str) -> std::result::Result<DigestAlgorithm, &'static str> {
    DigestAlgorithm::by_name(name).ok_or("unknown algorithm")
}

#[derive(Parser)]
#[command(no_binary_name = true)]
struct Connection {
    #[arg(short)]
    servers: String,
    #[command(flatten)]
    session: SessionOptions,
}

#[derive(Debug, PartialEq, Eq)]
enum Change<'a> {
    None,
    Add(&'a str),
    Remove(i64),
}

impl Job {
    pub(super) fn shrink(&self) -> Result<()> {
        match self.ask(ANSWER_MAX, members) {
            Ok(current) => match change(&current, &self.wanted)? {
                Change::Remove(id) => self.member("remove", &id.to_string()),
                Change::None | Change::Add(_) => Ok(()),
            },
            Err(error) if self.changes_members()? => {
                Err(format!("replicaCount can change only while the ensemble answers: {error}").into())
            }
            // The upgrade may be the repair.
            Err(error) => Ok(writeln!(io::stderr(), "the members were not checked: {error}")?),
        }
    }

    /// A release of another chart has no previous file.
    fn changes_members(&self) -> Result<bool> {
        let Some(path) = self.previous.as_ref().filter(|path| path.exists()) else {
            return Ok(false);
        };
        let previous = std::fs::read_to_string(path)?;
        // Only the keys are compared, because the upgrade may be the repair of an invalid address.
        let keys = previous.lines().filter_map(|line| Some(line.split_once('=')?.0));
        let wanted = self.wanted.iter().filter_map(|line| Some(line.split_once('=')?.0));
        Ok(!keys.filter(|key| key.starts_with("server.")).eq(wanted))
    }

    pub(super) fn grow(&self) -> Result<()> {
        match change(&self.ask(START_MAX, members)?, &self.wanted)? {
            Change::None => Ok(()),
            Change::Add(line) => self.member("add", line),
            Change::Remove(id) => self.member("remove", &id.to_string()),
        }
    }

    /// Leaves a node alone whose ACL was ever set, because a release may be installed on old volumes.
    pub(super) fn protect(&self) -> Result<()> {
        let users = Vec::from_iter(self.wanted.iter().map(String::as_str));
        let mut acl = Vec::from_iter(users.iter().map(|user| Acl::new(Perms::ALL, "sasl", user)));
        if let Some(path) = &self.passwords {
            let text = files::read(path)?;
            for (user, password) in users.iter().zip(files::passwords_of(&users, &text)?) {
                let digest = zebu_server::digest_of_login(self.digest_algorithm, &format!("{user}:{password}"));
                acl.push(Acl::new(Perms::ALL, "digest", &digest));
            }
        }
        let is_of = |entry: &Acl, team: &String| entry.id.id.split(':').next() == Some(team.as_str());
        acl.retain(|entry| !self.teams.iter().any(|team| is_of(entry, team)));
        self.ask(START_MAX, |client| {
            for path in ["/", "/zookeeper", "/zookeeper/quota"] {
                if client.exists(path, false)?.is_some_and(|stat| stat.aversion == 0) {
                    client.set_acl(path, &acl, 0)?;
                }
            }
            Ok(())
        })
    }

    /// Repeats `question` with new sessions until it succeeds or the time is over.
    fn ask<T>(&self, limit: Duration, question: impl Fn(&Client) -> Result<T>) -> Result<T> {
        let Connection { servers, session } = Connection::parse_from(&self.connection);
        let connector = session
            .connector(&Servers::parse(&servers)?)
            .map_err(|failure| failure.text)?;
        let since = Instant::now();
        loop {
            let answer = connector.connect(|_| {}).map_err(Into::into).and_then(|client| {
                let answer = question(&client);
                client.close();
                answer
            });
            if answer.is_ok() || since.elapsed() >= limit {
                return answer;
            }
            std::thread::sleep(Duration::from_secs(1));
        }
    }

    /// Becomes `zebu member`.
    fn member(&self, verb: &str, member: &str) -> Result<()> {
        let login = self.auth_file.as_ref().ok_or("--auth-file is missing")?;
        let mut command = Command::new(std::env::current_exe()?);
        command.args([
            "member",
            verb,
            member,
            "--wait",
            "--timeout",
            &START_MAX.as_millis().to_string(),
        ]);
        Err(command
            .arg("--auth-file")
            .arg(login)
            .args(&self.connection)
            .exec()
            .into())
    }
}

fn members(client: &Client) -> Result<BTreeSet<i64>> {
    Ok(committed_list(client)?.members.keys().map(|sid| sid.0).collect())
}

/// A new pod starts with the list of the release. That is safe only if each majority of this list overlaps with each
/// majority of the current one, so the two may differ by one member.
fn change<'a>(current: &BTreeSet<i64>, lines: &'a [String]) -> Result<Change<'a>> {
    let mut by_id = BTreeMap::new();
    for line in lines {
        by_id.extend(QuorumConfig::parse(line)?.members.keys().map(|sid| (sid.0, line)));
    }
    let wanted: BTreeSet<i64> = by_id.keys().copied().collect();
    match Vec::from_iter(current.symmetric_difference(&wanted))[..] {
        [] => Ok(Change::None),
        // A standalone server has no list.
        [_] if current.is_empty() => Ok(Change::None),
        [&id] => Ok(by_id.get(&id).map_or(Change::Remove(id), |line| Change::Add(line))),
        _ => Err(format!(
            "the ensemble has the members {current:?}, and the release would have {wanted:?}; upgrade with \
             replicaCount={} first, then change it by one in each upgrade",
            current.len().max(1)
        )
        .into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_change_by_one_at_most() {
        let lines: Vec<_> = (1..=5).map(|id| format!("server.{id}=zk:1:2")).collect();
        let step = |from: i64, to: usize| change(&(1..=from).collect(), &lines[..to]).ok();
        assert_eq!(step(3, 3), Some(Change::None));
        assert_eq!(step(0, 1), Some(Change::None));
        assert_eq!(step(3, 4), Some(Change::Add("server.4=zk:1:2")));
        assert_eq!(step(3, 2), Some(Change::Remove(3)));
        assert_eq!([step(3, 5), step(3, 1), step(0, 2)], [None, None, None]);
    }
}
