//! Control requests, which zebu servers answer on their client ports. The server's `ops/admin/control.rs` has the format.
//!
//! Commands and servers of different releases meet. So readers ignore unknown fields in answers, and a field that a
//! release lacks is optional.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

/// The arguments of a control request.
pub trait Request: Serialize {
    /// The value of the field `command`.
    const COMMAND: &'static str;
    /// What the server sends unless it refuses.
    type Answer: DeserializeOwned;

    /// Returns the line that is sent.
    fn line(&self) -> String {
        let mut fields = json!(self);
        fields["command"] = Self::COMMAND.into();
        format!("zebu{fields}\n")
    }
}

macro_rules! requests {
    ($($command:literal: $request:ty => $answer:ty,)*) => {$(
        impl Request for $request {
            const COMMAND: &'static str = $command;
            type Answer = $answer;
        }
    )*};
}

requests! {
    "state": GetState => State,
    "settings": GetSettings => Map<String, Value>,
    "drain": Drain => State,
    "move_leader": MoveLeader => Handover,
    "activity": GetActivity => Activity,
    "connections": GetConnections => Connections,
    "culprits": GetCulprits => Culprits,
    "logins": GetLogins => Logins,
    "sessions": GetSessions => Sessions,
    "end_session": EndSession => SessionEnd,
}

/// A request together with `USER:PASSWORD`.
#[derive(Serialize)]
pub struct WithAuth<'a, R> {
    /// The login for the scheme `digest`.
    pub auth: Option<&'a str>,
    /// The request.
    #[serde(flatten)]
    pub request: &'a R,
}

impl<R: Request> Request for WithAuth<'_, R> {
    const COMMAND: &'static str = R::COMMAND;
    type Answer = R::Answer;
}

/// Asks for a server's place in its ensemble. Unlike `srvr`, this works on a server that serves no clients.
#[derive(Serialize)]
pub struct GetState;

/// Asks for the settings that all members should share and that `conf` leaves out.
#[derive(Serialize)]
pub struct GetSettings;

/// Time within which a client tries again after it has lost its connection. The Java client takes up to two seconds if it
/// knows only one address.
pub const RETURN_MS: u64 = 2500;

/// A server's place in its ensemble.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct State {
    /// The server's id.
    pub id: Option<i64>,
    /// The name of a [`Mode`](crate::words::Mode), or `looking`.
    pub mode: String,
    /// The leader's id. An observer does not know it.
    pub leader: Option<i64>,
    /// The servers that this server knows to be running.
    pub peers: Vec<i64>,
    /// The servers that have a vote.
    pub voters: Vec<i64>,
    /// The number of znodes of a server without a leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nodes: Option<u64>,
    /// Likewise, its last zxid.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zxid: Option<u64>,
    /// The server's weight, if the list has groups or weights.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub weight: Option<u64>,
    /// After how many milliseconds this leader would be replaced if it froze, while that is longer than `silenceLimitMs`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub slow_failover_ms: Option<u64>,
    /// Whether the server sends its clients away.
    pub draining: bool,
    /// The number of connections that have a session or wait for one.
    pub clients: usize,
    /// How many of these clients a drain has given up on, because they keep returning.
    pub clients_staying: usize,
    /// Whether a drain has turned a client away within the last [`RETURN_MS`].
    pub clients_may_return: bool,
    /// The number of clients that the server has disconnected while it had no leader.
    pub clients_lost: u64,
    /// Whether the server lacks data, and waits to hear all voters.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_data: bool,
    /// The setting `acl.inherit`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub inherits_acls: bool,
    /// Only after a drain has begun: whether the leader has confirmed that the others are a quorum.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub checked: Option<bool>,
    /// The list of servers, if the caller may see it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub members: Option<String>,
    /// The ids in that list, which every caller may see. The first release leaves them out of its answer to a drain.
    #[serde(default)]
    pub member_ids: Vec<i64>,
    /// What the server's tree holds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data: Option<Data>,
}

/// What an operator needs to choose between the histories of two servers.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Data {
    /// The number of znodes, with the built-in ones.
    pub znodes: u64,
    /// Whether the znodes are those of a fresh tree.
    pub is_blank: bool,
    /// The time of a client's last write, in milliseconds since 1970.
    pub last_write_ms: Option<i64>,
    /// The value for `zebu repair --set-aside`, while the server disagrees with the others.
    pub set_aside: Option<String>,
}

/// Begins or ends a drain. Servers refuse unknown fields, so that a misspelt `undo` drains nothing.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Drain {
    /// Ends the drain.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub undo: Option<bool>,
    /// The time over which the connections are closed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub over_ms: Option<u64>,
    /// Begins without asking the leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub force: Option<bool>,
    /// Refuses if the leader cannot tell whether the others are a quorum.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub must_check: Option<bool>,
}

/// Asks the leader to hand over.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MoveLeader {
    /// The successor. Without one, the leader chooses.
    pub to: Option<i64>,
}

/// A handover that has begun.
#[derive(Serialize, Deserialize)]
pub struct Handover {
    /// The server to which the leader hands over.
    pub successor: i64,
}

/// Asks for a page of the sessions that a server knows: all global ones, and its own local ones.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GetSessions {
    /// The last id of the page before.
    pub after: Option<i64>,
}

/// A page of sessions, in the order of their ids. The page after the last is empty.
#[derive(Serialize, Deserialize)]
pub struct Sessions {
    /// The sessions.
    pub sessions: Vec<SessionInfo>,
}

/// What one server knows about a session.
#[derive(Serialize, Deserialize)]
pub struct SessionInfo {
    /// The session's id.
    pub id: i64,
    /// Its timeout.
    pub timeout_ms: u64,
    /// The number of its ephemeral nodes.
    pub ephemerals: usize,
    /// Whether only this server knows it.
    pub is_local: bool,
    /// The address and port of its client, if that is connected to this server.
    pub client: Option<String>,
    /// The names that the server has verified for the client, if the caller may see them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
}

/// Asks for the end of a session. Repeating the request shows when the session is gone.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EndSession {
    /// The session's id. It is required.
    pub session: Option<i64>,
}

/// Whether a session that is to end was still there.
#[derive(Serialize, Deserialize)]
pub struct SessionEnd {
    /// The session's timeout; `None` if the server has no such session.
    pub timeout_ms: Option<u64>,
}

/// Asks for the busiest paths and clients.
#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct GetActivity {
    /// Whether another member asks for a visitor of its console. The visitor gets nothing from that member's address.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_forwarded: bool,
}

/// The load of one server.
#[derive(Default, Serialize, Deserialize)]
pub struct Activity {
    /// The busiest paths that the caller may see.
    pub paths: Vec<PathLoad>,
    /// The busiest clients.
    pub clients: Vec<ClientLoad>,
    /// What is missing, and why.
    pub notes: Vec<String>,
    /// The sum of all requests.
    #[serde(flatten)]
    pub rates: Rates,
}

/// Requests per second. `None` if a server does not tell.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub struct Rates {
    /// Reads and writes together.
    pub requests: Option<f64>,
    /// Requests that change nothing.
    pub reads: Option<f64>,
    /// Requests that ask for a change.
    pub writes: Option<f64>,
}

/// The load on a path.
#[derive(Clone, Serialize, Deserialize)]
pub struct PathLoad {
    /// A node, or `PARENT/*` for the nodes that have no row of their own.
    pub path: String,
    /// The requests for it.
    #[serde(flatten)]
    pub rates: Rates,
}

/// The load from a client.
#[derive(Clone, Serialize, Deserialize)]
pub struct ClientLoad {
    /// The client's address and port.
    pub address: String,
    /// Its session, if the caller may see it.
    pub session: Option<String>,
    /// The names that the server has verified for the client, if the caller may see them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// Its requests.
    #[serde(flatten)]
    pub rates: Rates,
    /// Its watches.
    #[serde(flatten)]
    pub watches: Watches,
}

/// The watches of a connection. `None` if a server does not tell.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Watches {
    /// The sum of the four kinds.
    pub watches: Option<usize>,
    /// One-time watches on the data or the existence of a node.
    pub data_watches: Option<usize>,
    /// One-time watches on children.
    pub child_watches: Option<usize>,
    /// Persistent watches that are not recursive.
    pub persistent_watches: Option<usize>,
    /// Persistent recursive watches.
    pub recursive_watches: Option<usize>,
}

/// Asks for the nodes, requests and replies that are near or above a limit.
#[derive(Serialize)]
pub struct GetCulprits;

/// What one server has found.
#[derive(Serialize, Deserialize)]
pub struct Culprits {
    /// Nodes first, then quotas, requests and replies.
    pub culprits: Vec<Culprit>,
}

/// A node, request or reply that is near or above a limit.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Culprit {
    /// `data`, `children`, `counter`, `version`, `missing_acl`, `quota`, `request` or `reply`.
    pub kind: String,
    /// `None` if the request has no path, or the caller may not see it.
    pub path: Option<String>,
    /// Whether there is a path that the caller may not see.
    pub is_hidden: bool,
    /// Whether this harms only clients whose limit is lower than the server's.
    pub is_note: bool,
    /// Bytes, or the number.
    pub value: u64,
    /// The limit, in the same unit.
    pub limit: u64,
    /// What is wrong, without the path.
    pub text: String,
    /// What an operator can do.
    pub remedy: String,
}

/// Asks how a server keeps strangers out, and which of its clients are strangers.
#[derive(Serialize)]
pub struct GetLogins;

/// How one server keeps strangers out.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Logins {
    /// The setting `digest.checkPasswords`.
    pub checks_passwords: bool,
    /// The schemes of which a client needs one. Empty if logins are optional.
    pub required_schemes: Vec<String>,
    /// Whether anybody who reaches the ports between servers can connect as a server.
    pub admits_any_server: bool,
    /// The whitelisted four-letter words that list paths.
    pub words_with_paths: Vec<String>,
    /// The number of connected clients that are neither a known user nor the superuser.
    pub stranger_count: usize,
    /// The first of these clients. Empty if the caller may not see clients.
    pub strangers: Vec<Stranger>,
    /// Only for an administrator.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sharing: Option<Box<Sharing>>,
}

/// How one server keeps its users apart.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Sharing {
    /// The users who have a password.
    pub users: BTreeSet<String>,
    /// Those of them who also have a previous password.
    pub previous: BTreeMap<String, PreviousPassword>,
    /// Whether the server has refused its present JAAS file, and still has the users of an earlier one.
    pub has_refused_file: bool,
    /// Who may download and replace all data, as `scheme:name`.
    pub administrators: Vec<String>,
    /// The setting `acl.inherit`.
    pub inherits_acls: bool,
    /// Whether ACLs can name users with the scheme `sasl`.
    pub has_sasl_scheme: bool,
    /// The number of znodes whose ACL gives every client more than the permission to read.
    pub changeable_znodes: usize,
    /// The number of the other znodes that every client may read.
    pub readable_znodes: usize,
    /// The option `sessionPasswords` of the JAAS file. `None` without a key.
    pub session_passwords: Option<String>,
    /// A number that is the same on servers with the same key.
    pub session_key_check: Option<u32>,
    /// The number of connected clients that have the secret password of their session.
    pub secret_sessions: usize,
    /// The number of those that have Java's.
    pub public_sessions: usize,
}

/// The connected clients that have logged in with a user's previous password.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct PreviousPassword {
    /// Their number.
    pub clients: usize,
    /// The addresses and ports of the first ones.
    pub addresses: Vec<String>,
}

/// A connected client that is neither a known user nor the superuser.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Stranger {
    /// The client's address and port.
    pub address: String,
    /// The schemes with which it has identified itself, apart from `ip`.
    pub schemes: Vec<String>,
}

/// Asks for the connections of sessions.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct GetConnections {
    /// Ids such as `0x1f`.
    pub sessions: Vec<String>,
    /// As in [`GetActivity`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_forwarded: bool,
}

/// The connections that one server has found.
#[derive(Serialize, Deserialize)]
pub struct Connections {
    /// A session may have several while its client connects again.
    pub clients: Vec<Connection>,
}

/// A client's connection.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Connection {
    /// The client's address and port.
    pub address: String,
    /// `None` until the handshake is done.
    pub session: Option<String>,
    /// The names that the server has verified for the client, if the caller may see them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// Packets since the client has connected.
    pub requests: u64,
    /// The age of the connection.
    pub connected_ms: Option<u64>,
    /// The timeout of the session.
    pub timeout_ms: Option<u64>,
    /// The average time to a reply.
    pub latency_ms: Option<f64>,
    /// The number of requests that have no reply yet.
    pub outstanding: Option<usize>,
    /// The number of ephemeral nodes of the session.
    pub ephemerals: Option<usize>,
    /// The watches of the connection.
    #[serde(flatten)]
    pub watches: Watches,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_the_lines_that_released_servers_read() {
        let check = |line: String, fields: &str| assert_eq!(line, format!("zebu{{{fields}}}\n"));
        let (auth, request) = (Some("a:b"), &GetState);
        check(request.line(), r#""command":"state""#);
        check(WithAuth { auth, request }.line(), r#""auth":"a:b","command":"state""#);
        check(MoveLeader { to: None }.line(), r#""command":"move_leader","to":null"#);
        check(Drain::default().line(), r#""command":"drain""#);
        check(GetActivity::default().line(), r#""command":"activity""#);
        let (sessions, is_forwarded) = (vec!["0x1f".to_owned()], true);
        let fields = r#""command":"connections","isForwarded":true,"sessions":["0x1f"]"#;
        check(GetConnections { sessions, is_forwarded }.line(), fields);
    }

    #[test]
    fn state_is_read_during_a_rolling_upgrade() {
        let text = r#"{"id":1,"mode":"leader","leader":1,"peers":[2,1],"voters":[1,2],"draining":false,
            "clients":4,"clients_staying":0,"clients_may_return":false,"clients_lost":0,"new":0}"#;
        let state: State = serde_json::from_str(text).unwrap();
        assert_eq!((state.clients, state.checked), (4, None));
    }
}
