//! `zebu doctor`: examines a server's machine, files and settings, and the running members of its ensemble.
//!
//! Each module examines one subject and adds its [`finding`]s. Nothing here disturbs a running server: no file is
//! locked, and the only writes go to an unnamed temporary file.

mod certificates;
mod culprits;
mod directory;
mod disk;
mod finding;
mod logins;
mod machine;
mod members;
mod sharing;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use zebu_client::ensemble::{Known, likely_clients};
use zebu_client::{Server, Servers, ServersError};
use zebu_proto::Sid;
use zebu_server::Config;
use zebu_server::config::explain;

use crate::common::exit_codes;
use crate::common::options::{self, Defines, Outcome, ReportOptions};
use crate::common::output;
use crate::common::protection::ProtectionOptions;
use crate::common::servers::ServerOption;
use crate::common::temporary;
use finding::{Findings, Severity};
use members::Members;

/// Diagnose problems with a server or its ensemble, and suggest fixes.
///
/// If you give a configuration file, the command checks this machine's disks, free space, data directory, certificates,
/// clock and resource limits. It also checks the servers that the file lists. If you give only addresses, it checks
/// just those servers.
#[derive(Args)]
#[command(after_help = exit_codes::help("Examples:
  zebu doctor /etc/zookeeper/conf/zoo.cfg       # this server, and the others in its list
  zebu doctor zk1:2181 zk2:2181 zk3:2181        # only the running servers
  zebu doctor zoo.cfg zk1:2181                  # this server's files, and one running server
  zebu doctor --quiet --json zoo.cfg            # warnings and problems, for scripts

You can run the command beside a running server. To measure the fsync time of the disk, the command writes to a
temporary file of 1 MiB for about a second. The command queries only the servers that you name on the command line or in
the configuration file. For all checks to run, those servers must allow the four-letter words that the command sends:
set 4lw.commands.whitelist=srvr,mntr,conf,hash,dump. If a server.N line has no client port, the command tries the client
port of the server whose configuration file you gave.", &CODES))]
pub(crate) struct Doctor {
    /// A configuration file (zoo.cfg), the client addresses of servers, or both.
    #[arg(value_name = "FILE | HOST:PORT")]
    subjects: Vec<String>,
    #[command(flatten)]
    server: ServerOption,
    #[command(flatten)]
    defines: Defines,
    #[command(flatten)]
    report: ReportOptions,
    /// Time limit for each answer from a server. A number alone means milliseconds.
    #[arg(long, value_name = "TIME", default_value = "3s", value_parser = options::timeout_ms(options::ANSWER_MS_MAX))]
    timeout: u32,
    #[command(flatten)]
    protection: ProtectionOptions,
}

pub(crate) const CODES: [(u8, &str); 4] = [
    (Outcome::Fine as u8, "no problems were found"),
    (Outcome::HasProblems as u8, "there are problems"),
    exit_codes::INVALID_ARGUMENTS,
    (Outcome::HasWarnings as u8, "there are warnings (only with --strict)"),
];

impl Doctor {
    pub(crate) fn run(&self) -> ExitCode {
        let findings = match self.examine() {
            Ok(findings) => findings,
            Err(error) => return exit_codes::fail(exit_codes::INVALID_ARGUMENTS.0, error),
        };
        let text = match self.report.json {
            true => findings.json(self.report.quiet),
            false => findings.text(self.report.quiet),
        };
        let outcome = match findings.worst() {
            Severity::Problem => Outcome::HasProblems,
            Severity::Warning if self.report.strict => Outcome::HasWarnings,
            Severity::Warning | Severity::Note | Severity::Good => Outcome::Fine,
        };
        output::conclude(text.as_bytes(), outcome as u8)
    }

    fn examine(&self) -> Result<Findings, String> {
        let (file, mut named) = subjects(&self.subjects)?;
        // A file names its own servers, which ZEBU_SERVER must not replace with those of another ensemble.
        if self.server.servers.is_some() || self.subjects.is_empty() {
            let more = self.server.named(&self.protection);
            let more =
                more.ok_or("name a zoo.cfg or servers, as in `zebu doctor zoo.cfg` or `zebu doctor -s zk1:2181`")?;
            named = Server::distinct([named, more.without_chroot().map_err(|failure| failure.text)?].concat());
        }
        let ask = self
            .protection
            .ask_without_login(self.timeout)
            .map_err(|error| error.to_string())?;
        let mut findings = Findings::default();
        let config = file.and_then(|file| self.configuration(&file, &mut findings));
        if let Some(config) = &config {
            disk::examine(config, &mut findings);
            for fact in temporary::directories(config) {
                findings.warning("data", fact, temporary::ADVICE);
            }
            directory::examine(config, &mut findings);
            directory::next_start(config, &mut findings);
            certificates::examine(config, &mut findings);
            machine::examine(&mut findings);
            if let Some(missing) = zebu_server::missing_address(config) {
                findings.warning(
                    "members",
                    missing,
                    "the server waits for this address before it opens any port",
                );
            }
            if let Some((fact, advice)) = zebu_server::loopback_only(config) {
                findings.warning("members", fact, advice);
            }
        }
        let members = Members {
            are_named: !named.is_empty(),
            servers: match &config {
                Some(config) if named.is_empty() => listed(config, ask.protection.tls.is_some()),
                _ => named,
            },
            config: config.as_ref(),
            login: self.protection.digest().map_err(|error| error.to_string())?,
        };
        members.examine(&ask, &mut findings);
        Ok(findings)
    }

    /// Loads the configuration. Reports only whether it is valid, and refers the user to `zebu check-config` for the
    /// details.
    fn configuration(&self, file: &Path, findings: &mut Findings) -> Option<Config> {
        let explanation = explain(Some(file), &self.defines.properties());
        let see = format!("zebu check-config {} explains each line", file.display());
        for error in &explanation.errors {
            findings.problem(
                "configuration",
                error.to_string(),
                &format!("a server does not start; {see}"),
            );
        }
        let config = explanation.config?;
        match zebu_server::check_files(&config) {
            Err(error) => findings.problem(
                "configuration",
                error.to_string(),
                "this prevents the server from starting",
            ),
            Ok(()) => findings.good(
                "configuration",
                format!("a server accepts the settings in {}; {see}", file.display()),
            ),
        }
        Some(config)
    }
}

/// Separates the configuration file from the server addresses. An argument is treated as a file if it names an existing
/// file or looks like a path.
fn subjects(subjects: &[String]) -> Result<(Option<PathBuf>, Vec<Server>), String> {
    let mut file = None;
    let mut servers = Vec::new();
    for subject in subjects {
        let is_path = subject.contains('/') && Servers::parse(subject) != Err(ServersError::Url);
        if is_path || subject.ends_with(".cfg") || Path::new(subject).is_file() {
            if file.replace(PathBuf::from(subject)).is_some() {
                return Err(format!("{subject}: name only one configuration file"));
            }
            continue;
        }
        let named = Servers::parse(subject).map_err(|error| error.to_string())?;
        servers.extend(named.servers);
    }
    Ok((file, Server::distinct(servers)))
}

/// Returns the client addresses to query: one for the server that `config` describes, and one for each of the other
/// servers that it lists.
fn listed(config: &Config, uses_tls: bool) -> Vec<Server> {
    let membership = &config.ensemble.membership;
    let own_id = config.server_id.filter(|_| config.is_distributed());
    let accepts_both = config.client_tls.port_unification;
    let own = match uses_tls {
        true => config.secure_client.or(config.client.filter(|_| accepts_both)),
        false => config.client,
    };
    let own = own.filter(|listen| listen.port != 0).map(|listen| {
        let host = listen
            .host
            .map_or_else(|| "127.0.0.1".to_owned(), |host| host.to_string());
        let certified = uses_tls.then(|| certificates::certified_host(config, listen.host, &host));
        Server::new(&certified.flatten().unwrap_or(host), listen.port)
    });
    let known = own.as_ref().map(|own| Known {
        sid: own_id,
        port: own.port(),
    });
    let only_tls = uses_tls && !accepts_both;
    let is_other = |sid: &Sid| config.is_distributed() && Some(*sid) != own_id;
    let others = membership.members.keys().copied().filter(is_other);
    let others = likely_clients(membership, others, known, only_tls);
    own.into_iter().chain(others).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_and_servers_are_told_apart() {
        let parse = |words: &[&str]| subjects(&words.iter().map(|&word| word.to_owned()).collect::<Vec<_>>());
        let (file, servers) = parse(&["zk1:2181,zk2", "./zoo", "zk1:2181"]).unwrap();
        assert_eq!(file, Some(PathBuf::from("./zoo")));
        assert_eq!(servers, [Server::new("zk1", 2181), Server::new("zk2", 2181)]);
        assert_eq!(parse(&["missing.cfg"]).unwrap().0, Some(PathBuf::from("missing.cfg")));
        assert!(parse(&["a.cfg", "b.cfg"]).is_err());
        assert!(parse(&["zk1:x"]).is_err());
    }

    #[test]
    fn servers_without_a_client_port_in_the_list_are_asked_at_the_port_of_this_server() {
        let mut config = Config::java_defaults();
        let list = "server.1=a:1:2;2181\nserver.2=b:1:2;0.0.0.0:2182\nserver.3=c:1:2\nserver.4=a:3:4\nserver.5=c:3:4";
        config.ensemble.membership = zebu_proto::quorum::QuorumConfig::parse(list).unwrap();
        config.server_id = Some(Sid(1));
        config.client = Some(zebu_server::config::Listen { host: None, port: 2181 });
        let at = |ports: [u16; 3]| [0, 1, 2].map(|index| Server::new(["127.0.0.1", "b", "c"][index], ports[index]));
        assert_eq!(listed(&config, false), at([2181, 2182, 2181]));
        assert_eq!(listed(&config, true), []);
        config.client_tls.port_unification = true;
        assert_eq!(listed(&config, true), at([2181, 2182, 2181]));
        config.client_tls.port_unification = false;
        config.secure_client = Some(zebu_server::config::Listen { host: None, port: 2281 });
        assert_eq!(listed(&config, true), at([2281; 3]));
    }
}
