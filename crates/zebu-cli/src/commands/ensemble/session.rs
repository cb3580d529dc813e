//! `zebu session`.

use std::collections::BTreeMap;
use std::iter;
use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::json;
use zebu_client::Server;
use zebu_client::control::{EndSession, GetSessions, SessionInfo};
use zebu_client::ensemble::Seen;
use zebu_proto::SessionId;

use super::operator::{Done, Halt, Operator, Options};
use super::survey;
use crate::common::exit_codes::{self, Failure};
use crate::common::text::{one_line, table_with_users};

pub(crate) const CODES: [(u8, &str); 3] = [
    (0, "the sessions were listed, or the session has ended"),
    (
        1,
        "the request was refused or timed out, the list is incomplete, or the session does not exist",
    ),
    exit_codes::INVALID_ARGUMENTS,
];

/// List the sessions of clients, or end one.
///
/// You can connect to any member. You need the same permission as for `zebu move-leader`.
#[derive(Args)]
#[command(after_help = exit_codes::help("Examples:
  zebu session list --auth-file super.txt       # the file has super:PASSWORD
  zebu session end 0x100007a3c2e0001            # with the login in ZEBU_AUTH", &CODES))]
#[command(mut_args(|arg| arg.global(true)))]
pub(crate) struct Sessions {
    #[command(subcommand)]
    action: Action,
    #[command(flatten)]
    pub(super) options: Options,
}

#[derive(Subcommand)]
enum Action {
    /// Show each session with its timeout, its number of ephemeral znodes, its client and its user.
    #[command(after_help = "Examples:
  zebu session list -s zk1:2181
  zebu session list --json | jq '.sessions[] | select(.ephemerals > 0)'")]
    List,
    /// Make a session expire now. The session's ephemeral znodes are deleted.
    ///
    /// If you can, stop the client first. A client that holds a lock, such as `zebu lock`, assumes that its session
    /// cannot expire before the session timeout has passed. If you end the session earlier, that client may still be
    /// working when another client gets the lock.
    ///
    /// The command can take about as long as the session timeout. This happens right after an election, or if the
    /// client's server is cut off from the other members.
    #[command(after_help = "Examples:\n  zebu session end 0x100007a3c2e0001 -s zk1:2181")]
    End {
        /// The id of the session, which `zebu session list` and `zebu who` print.
        #[arg(value_name = "ID", value_parser = parse_id, allow_negative_numbers = true)]
        id: SessionId,
    },
}

impl Sessions {
    pub(super) fn run(&self, operator: &Operator) -> Result<Done, Failure> {
        match self.action {
            Action::List => operator.until(|| list(operator)),
            Action::End { id } => end(operator, id),
        }
    }
}

/// Client libraries print ids as signed decimal numbers.
fn parse_id(text: &str) -> Result<SessionId, &'static str> {
    let id = match text.strip_prefix("0x") {
        Some(digits) => u64::from_str_radix(digits, 16).map(u64::cast_signed),
        None => text.parse(),
    };
    id.map(SessionId)
        .map_err(|_| "expected a session id such as 0x100007a3c2e0001")
}

/// Returns the address of a server that takes control requests. Any other one gets no password.
fn controllable(one: &Seen) -> Result<&Server, Halt> {
    one.state
        .as_ref()
        .map(|_| &one.server)
        .ok_or_else(|| survey::trouble(one))
}

fn reason(halt: &Halt) -> &str {
    let (Halt::NotYet(text) | Halt::Down(text) | Halt::Refused(text)) = halt;
    text
}

fn sessions_of(operator: &Operator, server: &Server) -> Result<Vec<SessionInfo>, Halt> {
    let mut all = Vec::<SessionInfo>::new();
    loop {
        let after = all.last().map(|session| session.id);
        let page = operator.call(server, &GetSessions { after })?.sessions;
        if page.last().map(|session| session.id) <= after {
            return Ok(all);
        }
        all.extend(page);
    }
}

fn list(operator: &Operator) -> Result<Done, Halt> {
    let survey = survey::take(operator, None);
    let (mut sessions, mut troubles) = (BTreeMap::new(), Vec::new());
    for one in &survey.seen {
        let found = controllable(one).and_then(|server| sessions_of(operator, server));
        for session in found.map_err(|halt| troubles.push(halt)).unwrap_or_default() {
            let server = (session.client.is_some() || session.is_local).then(|| one.server.to_string());
            if server.is_some() || !sessions.contains_key(&session.id) {
                sessions.insert(session.id, (session, server));
            }
        }
    }
    if troubles.len() == survey.seen.len() {
        return Err(troubles.swap_remove(0));
    }
    let unnamed = survey.list.members.keys().filter(|sid| survey.member(**sid).is_none());
    let mut missing = Vec::from_iter(troubles.iter().map(|halt| reason(halt).to_owned()));
    missing.extend(unnamed.map(|sid| format!("server {sid} has to be named with --server")));
    for why in &missing {
        operator.note(&format!("clients and local sessions may be missing: {why}"));
    }
    let mut rows = vec![["SESSION", "KIND", "TIMEOUT", "EPHEMERALS", "CLIENT", "SERVER", "USER"].map(str::to_owned)];
    let mut objects = Vec::new();
    for (session, server) in sessions.into_values() {
        let id = SessionId(session.id).to_string();
        objects.push(json!({
            "session": id,
            "local": session.is_local,
            "timeout_ms": session.timeout_ms,
            "ephemerals": session.ephemerals,
            "client": session.client,
            "user": session.user,
            "server": server,
        }));
        let cells = [session.client, server, session.user];
        let [client, server, user] = cells.map(|text| one_line(text.as_deref().unwrap_or("-")));
        let kind = if session.is_local { "local" } else { "global" };
        let timeout = format!("{} ms", session.timeout_ms);
        rows.push([
            id,
            kind.to_owned(),
            timeout,
            session.ephemerals.to_string(),
            client,
            server,
            user,
        ]);
    }
    let json = json!({"sessions": objects, "missing": missing});
    Ok(Done {
        text: table_with_users(&mut rows),
        json,
    })
}

fn end(operator: &Operator, id: SessionId) -> Result<Done, Failure> {
    let request = EndSession { session: Some(id.0) };
    let (server, timeout_ms) = operator.until(|| begin_to_end(operator, id, &request))?;
    // Only a server that has known the session can tell that it is gone. Another one may merely be behind.
    let lease = Duration::from_millis(timeout_ms) * 4 / 3;
    operator.within(lease + operator.timeout, || {
        match operator.call(&server, &request).map_err(Halt::after_change)?.timeout_ms {
            None => Ok(()),
            Some(_) => Err(Halt::NotYet(format!(
                "session {id} ends once no server can have a lease for it; see zebu status"
            ))),
        }
    })?;
    Ok(Done {
        text: format!("session {id} has ended"),
        json: json!({"session": id.to_string(), "ended": true}),
    })
}

/// Returns the first server that knows the session and has taken the request, and the session's timeout.
fn begin_to_end(operator: &Operator, id: SessionId, request: &EndSession) -> Result<(Server, u64), Halt> {
    // A survey waits for silent members, and is rarely needed.
    let others = iter::once_with(|| survey::take(operator, None).seen.into_iter().skip(1));
    let (mut trouble, mut is_unknown) = (None, false);
    for one in iter::once(survey::query(operator, &operator.named[0])).chain(others.flatten()) {
        match controllable(&one).and_then(|server| Ok(operator.call(server, request)?.timeout_ms)) {
            Ok(Some(timeout_ms)) => return Ok((one.server, timeout_ms)),
            Ok(None) => is_unknown = true,
            Err(halt) => trouble = trouble.or(Some(halt)),
        }
    }
    Err(match trouble {
        Some(halt) if !is_unknown => halt,
        Some(halt) => Halt::Refused(format!("session {id} was not found, and {}", reason(&halt))),
        None => Halt::Refused(format!("there is no session {id}; see zebu session list")),
    })
}
