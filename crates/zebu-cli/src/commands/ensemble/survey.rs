//! Takes a survey with the operator's login, and says why it forbids a step.

use zebu_client::Server;
use zebu_client::control::{GetState, State};
use zebu_client::ensemble::{CallError, Seen, Survey};
use zebu_client::words::{self, Mode, Product, Refusal};
use zebu_proto::Sid;
use zebu_proto::quorum::{Member, QuorumConfig};

use super::operator::{Halt, Operator};

/// Asks the named servers, the other members, and a server that is about to join.
pub(super) fn take(operator: &Operator, joiner: Option<(Sid, &Member)>) -> Survey {
    Survey::take_by(&operator.ask, &operator.named, joiner, |server| query(operator, server))
}

/// Like [`take`], but fails without a list of servers.
pub(super) fn of_ensemble(operator: &Operator, joiner: Option<(Sid, &Member)>) -> Result<Survey, Halt> {
    let survey = take(operator, joiner);
    let mut named = survey.seen.iter().take(operator.named.len());
    let first = named.find(|one| one.mode().is_some()).unwrap_or(&survey.seen[0]);
    let server = &first.server;
    match first.mode() {
        Some(Mode::Standalone) => Err(Halt::Refused(format!("{server} is standalone: it has no ensemble"))),
        _ if !survey.list.members.is_empty() => Ok(survey),
        Some(_) => Err(Halt::Down(format!(
            "{server} does not show its list of servers; log in, or add conf to its 4lw.commands.whitelist"
        ))),
        None => Err(trouble(first)),
    }
}

pub(super) fn query(operator: &Operator, server: &Server) -> Seen {
    let ask = &operator.ask;
    let mut seen = Seen::new(server, ask.read(server, "srvr", words::srvr));
    // A leader with `leaderServes=no` does not serve either. A server that may be Java gets no password.
    if seen.runs(Product::Zebu) || (seen.served == Err(Refusal::NotServing) && ask.call(server, &GetState).is_ok()) {
        state_with_list(operator, server)
            .into_iter()
            .for_each(|state| seen.learn(state));
    }
    if seen.configured.is_err() && seen.served.is_ok() {
        seen.configured = ask.read(server, "conf", words::conf);
    }
    seen
}

/// Logs in by SASL if the server does not show its list otherwise.
fn state_with_list(operator: &Operator, server: &Server) -> Result<State, Halt> {
    match operator.state(server)? {
        State { members: None, .. } if operator.ask.protection.login.is_some() => operator.call(server, &GetState),
        state => Ok(state),
    }
}

/// Says why the server is of no use to a command.
pub(super) fn trouble(one: &Seen) -> Halt {
    let server = &one.server;
    match &one.served {
        Err(Refusal::Silent(why)) => Halt::Down(format!("{server} does not answer: {why}")),
        Err(Refusal::NotServing) => Halt::Down(format!("{server} has no leader; see zebu status")),
        Err(refusal @ (Refusal::NotAllowed | Refusal::Nonsense(_))) => {
            Halt::Refused(format!("{server} {}", refusal.advice()))
        }
        Ok(_) => Halt::Refused(format!("{server}: {}", CallError::Unsupported)),
    }
}

/// Fails unless the voters of `list` have a quorum without `spared`. A draining server is about to stop.
pub(super) fn check_quorum(survey: &Survey, list: &QuorumConfig, spared: Option<Sid>) -> Result<(), Halt> {
    let lack = |sid: Sid| match survey.member(sid) {
        _ if Some(sid) == spared => Some("is needed"),
        Some(one) if one.is_draining() => Some("is draining"),
        _ if survey.is_up(sid) => None,
        Some(_) => Some("is down"),
        None => Some("is down, or has to be named with --server"),
    };
    if list.contains_quorum_where(|sid| lack(sid).is_none()) {
        return Ok(());
    }
    let describe = |(sid, _)| Some(format!("server {sid} {}", lack(sid)?));
    let lacks: Vec<_> = list.participants().filter_map(describe).collect();
    Err(Halt::Down(format!(
        "this would cost the quorum of {} voters: {}; bring the others into service first, or use --force",
        list.participants().count(),
        lacks.join(", ")
    )))
}

/// Fails unless the members that served `before` serve now.
pub(super) fn check_back(survey: &Survey, before: &Survey) -> Result<(), Halt> {
    let mut members = survey.list.members.keys();
    match members.find(|sid| before.is_up(**sid) && !survey.is_up(**sid)) {
        Some(sid) => Err(Halt::NotYet(format!(
            "the change is made, but server {sid} does not serve again"
        ))),
        None => Ok(()),
    }
}
