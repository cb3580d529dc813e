//! `zebu drain`.

use std::thread;
use std::time::Duration;

use clap::Args;
use serde_json::json;
use zebu_client::control::{self, State};
use zebu_client::ensemble::Survey;
use zebu_client::words::Mode;
use zebu_client::{Server, Servers};

use super::operator::{Done, Halt, Operator, Options};
use super::survey;
use super::{CODES, leader};
use crate::common::exit_codes::{self, Failure};
use crate::common::options::duration;

/// After drains have collided, each waits this long for each unit of its server's id, so that one of them comes first.
const STAGGER: Duration = Duration::from_millis(50);

/// Move a server's clients to the other members, so that you can stop the server.
///
/// While a server is being drained, it accepts no new sessions, and its health check reports that it is not ready. If
/// the server is the leader, it hands the leadership to another server. The drained server closes its client
/// connections one by one, so that the clients reconnect to other members. The server continues to vote on writes. The
/// drain lasts until you use --undo or restart the server. You need the same permission as for `zebu move-leader`.
///
/// A disconnected client may keep coming back, for example because a load balancer always sends that client to the same
/// server. In that case, the server continues to serve the client, and the command fails.
#[derive(Args)]
#[command(mut_arg("servers", |arg| arg.value_name("HOST:PORT").help("Client port of the server to drain [default: the variable ZEBU_SERVER, or else this machine]")))]
#[command(after_help = exit_codes::help("Examples:
  zebu drain --auth-file super.txt              # the server on this machine; the file has super:PASSWORD
  zebu drain -s zk2:2181 --over 1m              # slowly, with the login in ZEBU_AUTH
  zebu drain -s zk2:2181 --undo                 # accept clients again", &CODES))]
pub(crate) struct Drain {
    /// Spread the disconnections over this time, such as 30s or 2m.
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = duration)]
    over: Duration,
    /// End the drain, so that the server accepts clients again. Clients that have moved to other members do not move
    /// back.
    #[arg(long, conflicts_with_all = ["over", "force"])]
    undo: bool,
    /// Drain the server even in the cases in which the command normally fails. These cases are: the other servers are
    /// too few to form a quorum, no other server can become the leader, or clients keep coming back.
    #[arg(long)]
    force: bool,
    /// Client addresses of the other members, which the command normally takes from the server.N lines. You need this
    /// option only in an ensemble that includes Java servers, and only if those lines have no client ports.
    #[arg(long, value_name = "HOST:PORT[,HOST:PORT...]")]
    others: Option<String>,
    #[command(flatten)]
    pub(super) options: Options,
}

impl Drain {
    pub(super) fn run(&self, operator: &mut Operator) -> Result<Done, Failure> {
        let server = &self.options.servers().only()?;
        if let Some(others) = &self.others {
            operator.named.extend(Servers::parse(others)?.servers);
        }
        let operator = &*operator;
        let (survey, before) = operator.until(|| {
            let survey = survey::take(operator, None);
            let before = self.check(&survey)?;
            self.send(operator, server, &survey, &before)?;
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
        let mut text = String::new();
        let mut loss = None;
        match survey.seen[0]
            .sid
            .map_or(Ok(None), |sid| leader::move_away(operator, &survey, sid))
        {
            Ok(None) => {}
            Ok(Some(moved)) => {
                text = format!("server {} leads now\n", moved.leader);
                json["leader"] = moved.leader.0.into();
                loss = moved.loss();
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
        let staying = self.await_departures(operator, server)?;
        if staying > 0 {
            let advice = format!(
                "clients that keep returning to {server}: {staying}; they are served until it stops. Take the server out of their load balancer, or let that check /readyz, and drain again"
            );
            match self.force {
                true => operator.note(&advice),
                false => return Err(Failure::of_server(advice)),
            }
        }
        let moved = before.clients.saturating_sub(staying);
        (json["clients_moved"], json["clients_staying"]) = (moved.into(), staying.into());
        let text = format!("{text}{server} is drained; clients moved: {moved}");
        match loss {
            Some(loss) if !self.force => return Err(Failure::of_server(format!("{server} is drained, and {loss}"))),
            Some(loss) => operator.note(&loss),
            None => {}
        }
        Ok(Done { text, json })
    }

    /// Waits until the clients have left for good, and returns the number of those that keep returning.
    fn await_departures(&self, operator: &Operator, server: &Server) -> Result<usize, Failure> {
        let limit = self.over + Duration::from_millis(control::RETURN_MS) + operator.timeout;
        operator.within(limit, || match operator.state(server)? {
            State { draining: false, .. } => Err(Halt::Refused("the drain was undone meanwhile".to_owned())),
            State {
                clients,
                clients_staying,
                ..
            } if clients > clients_staying => {
                Err(Halt::NotYet(format!("{server} is draining; clients left: {clients}")))
            }
            State {
                clients_may_return: true,
                ..
            } => Err(Halt::NotYet(format!("clients may still return to {server}"))),
            State { clients, .. } => Ok(clients),
        })
    }

    /// Begins or ends the drain.
    ///
    /// The survey is already old, and other drains may have begun since. The leader knows, and the server asks it. Where
    /// that is not possible, the drain begins, and is undone unless a second survey still finds a quorum: of drains at the
    /// same time, the later one then sees the earlier one.
    fn send(&self, operator: &Operator, server: &Server, survey: &Survey, before: &State) -> Result<(), Halt> {
        let mut request = control::Drain::default();
        let ending = control::Drain {
            undo: Some(true),
            ..request
        };
        let undo = || operator.call(server, &ending).map(drop);
        if self.undo {
            return undo();
        }
        let sid = survey.seen[0].sid;
        let needs_quorum = !self.force && sid.is_some_and(|sid| survey.list.is_participant(sid));
        let must_check = needs_quorum && !survey.has_seen_quorum(sid);
        request.over_ms = self.over.as_millis().try_into().ok();
        (request.force, request.must_check) = (Some(self.force), Some(must_check));
        let is_checked = operator.call(server, &request)?.checked == Some(true);
        if !needs_quorum || is_checked {
            return Ok(());
        }
        let after = survey::take(operator, None);
        let lack = match survey::check_quorum(&after, &survey.list, sid) {
            Ok(()) if after.has_seen_quorum(sid) => return Ok(()),
            Ok(()) => Halt::Down("this would cost the quorum: too few of the other voters answer".to_owned()),
            Err(lack) => lack,
        };
        if !before.draining {
            undo()?;
            thread::sleep(STAGGER * sid.map_or(0, |sid| (sid.0.unsigned_abs() % 8) as u32));
        }
        Err(lack)
    }

    /// Returns the state of the server, if the ensemble can do without it.
    fn check(&self, survey: &Survey) -> Result<State, Halt> {
        let own = &survey.seen[0];
        let state = own.state.clone().ok_or_else(|| survey::trouble(own))?;
        if self.undo || self.force {
            return Ok(state);
        }
        if own.mode() == Some(Mode::Standalone) {
            let text = "the server is standalone, so its clients have no other; --force drains it anyway";
            return Err(Halt::Refused(text.to_owned()));
        }
        // A server that withholds its list also refuses the drain, and says which login it needs.
        if own.sid.is_some_and(|sid| survey.list.is_participant(sid)) {
            survey::check_quorum(survey, &survey.list, own.sid)?;
        }
        Ok(state)
    }
}
