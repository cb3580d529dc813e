//! `zebu drain`.

use std::time::Duration;

use clap::Args;
use serde_json::json;
use zebu_client::words::Mode;

use super::operator::{Done, Halt, Operator, Options};
use super::survey::{State, Survey};
use super::{CODES, leader};
use crate::exit_codes::{self, Failure};
use crate::options::duration;

/// Move a server's clients to the other members, so that it can be stopped.
///
/// The server becomes unready, accepts no sessions, gives up the leadership, and closes its connections one by one. It
/// continues to vote. This lasts until --undo or a restart. Needs the same permission as move-leader.
#[derive(Args)]
#[command(mut_arg("servers", |arg| arg.value_name("HOST:PORT").help("Client port of the server to drain")))]
#[command(after_help = exit_codes::help("Examples:
  zebu drain --auth-file super.txt              the server on this machine; the file has super:PASSWORD
  zebu drain -s zk2:2181 --over 1m              slowly, with the login in ZEBU_AUTH
  zebu drain -s zk2:2181 --undo                 accept clients again", &CODES))]
pub(crate) struct Drain {
    /// Spread the disconnections over this time, such as 30s or 2m.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = duration)]
    over: Duration,
    /// Make the server ready again. Clients that have left stay where they are.
    #[arg(long, conflicts_with_all = ["over", "force"])]
    undo: bool,
    /// Drain even if the other servers are no quorum, or none of them can lead.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    pub(super) options: Options,
}

impl Drain {
    pub(super) fn run(&self, operator: &Operator) -> Result<Done, Failure> {
        let [server] = &operator.named[..] else {
            return Err(Failure::of_arguments("name exactly one server to drain".to_owned()));
        };
        let request = match self.undo {
            true => json!({"command": "drain", "undo": true}),
            false => json!({"command": "drain", "over_ms": self.over.as_millis()}),
        };
        let (survey, before) = operator.until(|| {
            let survey = Survey::take(operator, None);
            let before = self.check(&survey)?;
            operator.call(server, request.clone())?;
            Ok((survey, before))
        })?;
        let changed = before.draining == self.undo;
        let mut json = json!({"server": server.to_string(), "changed": changed, "draining": !self.undo});
        if self.undo {
            let state = if changed {
                "accepts clients again"
            } else {
                "was not draining"
            };
            let text = format!("{server} {state}");
            return Ok(Done { text, json });
        }
        let mut text = format!("{server} is drained; clients moved: {}", before.clients);
        json["clients_moved"] = before.clients.into();
        match survey.found[0]
            .sid
            .map_or(Ok(None), |sid| leader::move_away(operator, &survey, sid))
        {
            Ok(None) => {}
            Ok(Some(new)) => {
                text = format!("server {new} leads now\n{text}");
                json["leader"] = new.0.into();
            }
            Err(failure) if self.force => operator.note(&format!("the leadership has not moved: {}", failure.text)),
            Err(failure) => {
                let text = format!(
                    "{server} is draining, but the leadership has not moved: {}",
                    failure.text
                );
                return Err(Failure::of_server(text));
            }
        }
        operator.within(self.over + operator.timeout, || match State::of(operator, server)? {
            State { draining: false, .. } => Err(Halt::Refused("the drain was undone meanwhile".to_owned())),
            State { clients: 0, .. } => Ok(()),
            State { clients, .. } => Err(Halt::NotYet(format!("{server} is draining; clients left: {clients}"))),
        })?;
        Ok(Done { text, json })
    }

    /// Returns the state of the server, if the ensemble can do without it.
    fn check(&self, survey: &Survey) -> Result<State, Halt> {
        let own = &survey.found[0];
        let state = own.state.clone().ok_or_else(|| own.trouble())?;
        if self.undo || self.force {
            return Ok(state);
        }
        if own.mode() == Some(Mode::Standalone) {
            let text = "the server is standalone, so its clients have no other; --force drains it anyway";
            return Err(Halt::Refused(text.to_owned()));
        }
        // A server that withholds its list also refuses the drain, and says which login it needs.
        if own.sid.is_some_and(|sid| survey.list.is_participant(sid)) {
            survey.check_quorum(&survey.list, own.sid)?;
        }
        Ok(state)
    }
}
