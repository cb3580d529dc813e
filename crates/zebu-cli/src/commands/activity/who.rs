//! `zebu who`: names the client that owns an ephemeral node.
//!
//! The node tells its session. Only the server to which the client is connected knows more, so all members are asked.

use std::time::Duration;

use jiff::SignedDuration;
use serde::Serialize;
use serde_json::json;
use zebu_client::control::{Connection, GetConnections};
use zebu_client::ensemble::Seen;
use zebu_client::{Client, ClientError, Connector, child_path};
use zebu_proto::{ErrorCode, SessionId};

use super::{Ensemble, Options, WHO_CODES, cell, one_line, print};
use crate::common::exit_codes::{self, Failure};
use crate::common::json::escaped;
use crate::common::path::{Chroot, NodePath};
use crate::common::text::table_with_users;

/// Maximum number of children that are looked at. Their sessions fit into one control request.
const CHILDREN_MAX: usize = 100;
/// Number of digits at the end of a sequential name.
const SEQUENCE_DIGITS: usize = 10;

const HELP: &str = "Examples:
  zebu who /controller -s zk1:2181
  zebu who /locks/nightly -s zk1:2181       # the holder of a lock, then those who wait
  zebu who /controller --json | jq -r '.owners[0].address'";

/// Show which client owns an ephemeral znode.
///
/// If you give a znode that is not ephemeral, the command shows the owner of each of its ephemeral children. The
/// children are sorted by the sequence numbers in their names. For a lock, you therefore see the holder first, and then
/// the clients that are waiting.
#[derive(clap::Args)]
#[command(after_help = exit_codes::help(HELP, WHO_CODES))]
pub(crate) struct Who {
    /// An ephemeral znode, or the parent of ephemeral znodes.
    #[arg(value_parser = crate::common::path::argument())]
    path: NodePath,
    #[command(flatten)]
    options: Options,
}

/// An ephemeral node with its session, and with its client if one was found.
#[derive(Serialize)]
struct Owner {
    path: String,
    session: String,
    address: Option<String>,
    user: Option<String>,
    server: Option<String>,
    server_id: Option<i64>,
    connected_ms: Option<u64>,
    timeout_ms: Option<u64>,
}

impl Who {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let named = self.options.server.or_local(&self.options.protection).parse()?;
        let ensemble = Ensemble::find(&self.options, named)?;
        let chroot = Chroot::new(ensemble.named.chroot.clone());
        let mut notes = Vec::new();
        let nodes = connect(&ensemble).and_then(|client| {
            let nodes = ephemerals(&client, &chroot.full(&self.path), &mut notes);
            client.close();
            nodes
        });
        let nodes = nodes.map_err(|error| Failure::of_server(format!("{}: {}", self.path, explain(&error))))?;
        if nodes.is_empty() {
            notes.insert(
                0,
                format!("{} is not ephemeral and has no ephemeral children", self.path),
            );
            return Err(Failure::of_server(notes.join("; ")));
        }
        let sessions = nodes.iter().map(|(_, session)| session.clone());
        let (clients, unasked) = find_clients(&ensemble, sessions.collect());
        let owners = Vec::from_iter(
            nodes
                .into_iter()
                .map(|(path, session)| Owner::new(chroot.strip(&path), session, &clients)),
        );
        if owners.iter().any(|owner| owner.address.is_none()) {
            let gone = "a session without a client ends after its timeout, unless the client connects again";
            notes.extend(if unasked.is_empty() {
                vec![gone.to_owned()]
            } else {
                unasked
            });
        }
        let text = match self.options.json {
            true => escaped(json!({ "owners": owners, "notes": notes })),
            false => text(&owners, &notes),
        };
        print(text.trim_end()).map(drop)
    }
}

impl Owner {
    fn new(path: &str, session: String, clients: &[(&Seen, Connection)]) -> Self {
        let own = clients
            .iter()
            .filter(|(_, client)| client.session.as_ref() == Some(&session));
        // A server may still have the connection that the client has given up.
        let found = own.min_by_key(|(_, client)| client.connected_ms);
        Self {
            path: path.to_owned(),
            address: found.map(|(_, client)| client.address.clone()),
            user: found.and_then(|(_, client)| client.user.clone()),
            server: found.map(|(member, _)| member.server.to_string()),
            server_id: found.and_then(|(member, _)| Some(member.sid?.0)),
            connected_ms: found.and_then(|(_, client)| client.connected_ms),
            timeout_ms: found.and_then(|(_, client)| client.timeout_ms),
            session,
        }
    }
}

fn connect(ensemble: &Ensemble) -> Result<Client, ClientError> {
    let timeout = ensemble.ask.within.max(Duration::from_secs(10));
    let config = ensemble.ask.session(ensemble.named.servers.clone(), timeout, 64 << 20);
    let digest = ensemble.login.clone();
    Connector { config, digest }.connect(|_| {})
}

/// Returns the node if it is ephemeral, and otherwise its ephemeral children, each with its session.
fn ephemerals(client: &Client, path: &str, notes: &mut Vec<String>) -> Result<Vec<(String, String)>, ClientError> {
    let owned = |path: String, owner: i64| (owner != 0).then(|| (path, SessionId(owner).to_string()));
    client.sync(path)?;
    let (mut names, stat) = client.children(path, false)?;
    let mut found = Vec::from_iter(owned(path.to_owned(), stat.ephemeral_owner));
    names.retain(|name| !zebu_client::lock::is_twin(name));
    if names.len() > CHILDREN_MAX {
        notes.push(format!(
            "only the first {CHILDREN_MAX} of {} children were looked at",
            names.len()
        ));
    }
    names.sort_unstable();
    names.sort_by_cached_key(|name| {
        name.get(name.len().checked_sub(SEQUENCE_DIGITS)?..)?
            .parse::<u32>()
            .ok()
    });
    for name in names.iter().take(CHILDREN_MAX) {
        let child = child_path(path, name);
        match client.exists(&child, false) {
            Err(error @ ClientError::Refused(ErrorCode::NoAuth)) => notes.push(format!("{name}: {}", explain(&error))),
            stat => found.extend(stat?.and_then(|stat| owned(child, stat.ephemeral_owner))),
        }
    }
    Ok(found)
}

fn explain(error: &ClientError) -> String {
    match error {
        ClientError::Refused(ErrorCode::NoNode) => "the znode does not exist".to_owned(),
        ClientError::Refused(ErrorCode::NoAuth) => {
            "no permission to read it; log in with --auth-file, as a user whom the server and the ACL admit".to_owned()
        }
        error => error.to_string(),
    }
}

/// Returns at least the connections of `sessions`, and a note for each member that has not told its connections.
fn find_clients(ensemble: &Ensemble, sessions: Vec<String>) -> (Vec<(&Seen, Connection)>, Vec<String>) {
    let is_forwarded = false;
    let request = GetConnections { sessions, is_forwarded };
    let answers = ensemble.each(|member| match ensemble.call(member, &request)? {
        Some(answer) => Ok(answer.clients),
        None => ensemble.connections(member),
    });
    let (mut found, mut notes) = (Vec::new(), ensemble.notes());
    for (member, answer) in answers {
        match answer {
            Ok(clients) => found.extend(clients.into_iter().map(|client| (member, client))),
            Err(why) => notes.push(format!("{}: {why}", member.server)),
        }
    }
    (found, notes)
}

fn text(owners: &[Owner], notes: &[String]) -> String {
    let time = |ms: Option<u64>| {
        cell(ms.map(|ms| format!("{:#}", SignedDuration::from_millis(ms.try_into().unwrap_or(i64::MAX)))))
    };
    let mut rows = vec![["CLIENT", "SESSION", "SERVER", "CONNECTED", "TIMEOUT", "PATH", "USER"].map(str::to_owned)];
    rows.extend(owners.iter().map(|owner| {
        [
            cell(owner.address.as_ref()),
            owner.session.clone(),
            cell(owner.server.as_ref()),
            time(owner.connected_ms.map(|ms| ms - ms % 1000)),
            time(owner.timeout_ms),
            one_line(&owner.path),
            cell(owner.user.as_ref()),
        ]
    }));
    notes.iter().fold(table_with_users(&mut rows), |text, note| {
        text + "note: " + &one_line(note) + "\n"
    })
}
