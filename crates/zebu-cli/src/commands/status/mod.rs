//! `zebu status`: reports the state of an ensemble of zebu and Java servers.

mod doubles;
mod inheritance;
mod report;
#[cfg(test)]
mod tests;

use std::process::ExitCode;

use clap::Args;
use zebu_client::Server;
use zebu_client::control::GetState;
use zebu_client::ensemble::{Seen, Survey};
use zebu_client::words::{Mode, Product};
use zebu_proto::Secret;

use crate::common::exit_codes::{Failure, fail};
use crate::common::output;
use crate::common::protection::ProtectionOptions;
use crate::common::servers::{Named, ServerOption};
use crate::common::{options, verdict};
use report::Report;

/// Show an ensemble's leader, and check that every server is running, is up to date and has the same data.
///
/// The command queries the servers that you name, and then the other members of their ensemble. It works with both zebu
/// and Java servers.
#[derive(Args)]
#[command(after_help = "Examples:
  zebu status                                   # the ensemble of the server on this machine
  zebu status zk1:2181,zk2:2182,zk3:2183        # all servers, if their ports differ and are not in their list
  zebu status --json zk1 | jq .problems
  zebu status --trust-store ca.pem --key-store me.pem zk1:2281    # over TLS; all servers have the same port

The command gets its information through four-letter words, and a server answers only the words that its zoo.cfg allows.
For all checks to run, set 4lw.commands.whitelist=srvr,mntr,conf,hash on each server. By default, Java ZooKeeper allows
only `srvr`.

The exit code is 0 if the ensemble is healthy. In a healthy ensemble, one server leads, and all others serve clients and
have caught up with the leader. In addition, the command must find no difference between the servers' data, and no
server may report a problem. If the ensemble is not healthy, the exit code is 1, and each `problem:` line says what is
wrong and what to do. Invalid arguments give exit code 2.

The command finds the other members through the server.N lines. If a member's line has no client port, the command tries
the port of the first server that you named.")]
pub(crate) struct Status {
    /// Servers to query. If you also give --server, the command queries the servers of both lists.
    #[arg(value_name = "HOST:PORT[,HOST:PORT...]")]
    addresses: Vec<String>,
    #[command(flatten)]
    server: ServerOption,
    /// Print one JSON document instead of the table.
    #[arg(long)]
    json: bool,
    /// How long to wait for each answer. The command waits equally long for servers to catch up with the leader. A
    /// number alone means milliseconds.
    #[arg(long, value_name = "TIME", default_value = "3s", value_parser = options::timeout_ms(options::ANSWER_MS_MAX))]
    timeout: u32,
    #[command(flatten)]
    protection: ProtectionOptions,
}

impl Status {
    pub(crate) fn run(&self) -> ExitCode {
        let ready = self
            .parse_servers()
            .and_then(|servers| Ok((servers, self.protection.ask(self.timeout)?, self.protection.digest()?)));
        let (servers, ask, login) = match ready {
            Ok(ready) => ready,
            Err(failure) => return fail(failure.code, failure.text),
        };
        let mut survey = Survey::take_unnoticed(&ask, &servers, |server| {
            ask.query_with_state(server, login.as_ref().map(Secret::reveal))
        });
        survey.seen = doubles::merge(survey.seen);
        let target = verdict::settle(&ask, &mut survey.seen);
        // Only its state says whom a zebu leader has synchronized, and whether early elections are suspended.
        let leads =
            |one: &&mut Seen| one.runs(Product::Zebu) && one.mode() == Some(Mode::Leader) && one.state.is_none();
        for leader in survey.seen.iter_mut().filter(leads) {
            leader.state = ask.call(&leader.server, &GetState).ok();
        }
        let warning = inheritance::warning(&ask, &survey.seen);
        let report = Report::new(survey, target).with_warning(warning);
        let text = if self.json { report.json() } else { report.text() };
        output::conclude(text.as_bytes(), u8::from(!report.is_healthy()))
    }

    fn parse_servers(&self) -> Result<Vec<Server>, Failure> {
        let typed = self.server.servers.iter().chain(&self.addresses);
        let mut named = Vec::from_iter(typed.map(|text| Named::typed(text)));
        if named.is_empty() {
            named.push(
                self.server
                    .named(&self.protection)
                    .unwrap_or_else(|| Named::typed("127.0.0.1:2181")),
            );
        }
        let mut servers = Vec::new();
        for named in named {
            servers.extend(named.without_chroot()?);
        }
        Ok(Server::distinct(servers))
    }
}
