//! Ensemble member status. Like `zebu status`, this server queries the other members by sending the four-letter word
//! `srvr` to their client ports.
//!
//! A status request does not wait for the members to reply. It returns the latest known state and starts new queries in
//! the background. No queries are sent unless someone requests the status.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;
use zebu_client::words::{self, Mode, Refusal, product};
use zebu_proto::quorum::{HostPort, Member};
use zebu_proto::{Millis, Sid, Zxid};

use super::Console;
use crate::base::java_text;
use crate::ops::metrics::conditions::Severity;
use crate::state::shared::Shared;

/// Minimum time between queries to the same member, in milliseconds.
const INTERVAL_MS: u64 = 900;
/// Replies are not shown if they are older than this, in milliseconds.
const STALE_MS: u64 = 10_000;
/// Time limit for each member's reply.
const REPLY_TIMEOUT: Duration = Duration::from_millis(700);
/// Maximum reply length. A normal reply to `srvr` is about 200 bytes, a list of the busiest paths up to 100 kB.
const ANSWER_BYTES_MAX: u64 = 256 << 10;
/// Maximum number of members to query.
const ASKED_MAX: usize = 64;
/// Strings received from other servers are truncated to this many characters for display.
const SHOWN_CHARS: usize = 40;
/// The same limit for the text of a condition.
const CONDITION_CHARS: usize = 200;
const NO_PORT: &str = "its client port is not known";

/// The other members' replies.
#[derive(Default)]
pub(super) struct Members(Mutex<State>);

#[derive(Default)]
struct State {
    known: BTreeMap<Sid, Known>,
    /// When the members were last queried.
    asked: Option<Millis>,
    is_asking: bool,
}

/// A member's state, or the reason it is unknown. The reason is empty if the member has not been queried yet.
type Known = Result<Seen, String>;

/// A member's state, as reported by that member.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Seen {
    role: &'static str,
    zxid: Option<String>,
    connections: Option<u64>,
    version: Option<String>,
    /// The most serious condition that the member reports, without its remedy. Empty if there is none.
    condition: String,
}

impl Members {
    fn is_java(&self, sid: Sid) -> bool {
        matches!(self.0.lock().known.get(&sid), Some(Ok(Seen { version: Some(version), .. })) if version.starts_with("Java"))
    }

    /// Returns the member that claims to be the leader.
    pub(super) fn leader(&self) -> Option<Sid> {
        let state = self.0.lock();
        let mut known = state.known.iter();
        let leads = |known: &Known| known.as_ref().is_ok_and(|seen| seen.role == "leader");
        known.find(|(_, known)| leads(known)).map(|(sid, _)| *sid)
    }
}

/// Returns the ensemble members to show in the console. Queries the other members again if their cached status is
/// stale.
pub(super) fn members(shared: &Arc<Shared>, console: &Arc<Console>, leader: Option<Sid>, zxid: Zxid) -> Vec<Value> {
    let places = places(shared);
    let own = shared.config.server_id;
    let describe_own = |address: Option<String>| {
        json!({
            "id": shared.config.is_distributed().then_some(own.map(|sid| sid.0)),
            "address": address,
            "isSelf": true,
            "isServing": shared.serves_clients(),
            "role": shared.role().name(),
            "zxid": zxid.to_string(),
            "connections": shared.clients.conns.lock().len(),
            "version": product(&java_text::version()),
        })
    };
    if places.is_empty() {
        let address = own_port(shared).map(|port| format!("port {port}"));
        return vec![describe_own(address)];
    }
    ask_again(shared, console, &places);
    let state = console.members.0.lock();
    let describe = |(sid, place): (&Sid, &Option<HostPort>)| {
        let address = place.as_ref().map(ToString::to_string);
        if Some(*sid) == own {
            return describe_own(address);
        }
        let known = match place {
            Some(_) => state.known.get(sid).cloned().unwrap_or_else(|| Err(String::new())),
            None => Err(NO_PORT.to_owned()),
        };
        describe_other(*sid, address.as_deref(), known, leader)
    };
    let mut members: Vec<Value> = places.iter().map(describe).collect();
    advance_leader(&mut members);
    members
}

/// Gives the leader the highest zxid of any member. Members are asked at different moments, and what one of them has
/// applied, its leader has committed.
fn advance_leader(members: &mut [Value]) {
    let zxid = |member: &Value| u64::from_str_radix(member["zxid"].as_str()?.strip_prefix("0x")?, 16).ok();
    let newest = members.iter().filter_map(zxid).max();
    if let Some(leader) = members.iter_mut().find(|member| member["role"] == "leader")
        && let Some((known, newest)) = zxid(leader).zip(newest)
    {
        // Nothing is known about the leader in a later epoch until it has been asked again.
        leader["zxid"] = (known >> 32 == newest >> 32).then(|| format!("{newest:#x}")).into();
    }
}

fn own_port(shared: &Shared) -> Option<u16> {
    let [plain, _] = shared.clients.addresses.get()?;
    plain.map(|address| address.port())
}

/// Returns the members with their client addresses, as far as those are known.
fn places(shared: &Shared) -> BTreeMap<Sid, Option<HostPort>> {
    let config = shared.ensemble.membership.read().config.clone();
    let (own, own_port) = (shared.config.server_id, own_port(shared));
    let host = |member: &Member| member.addresses.first().map(|address| address.host.clone());
    // Members on one host have different ports. A guess would show the state of one of them for all.
    let guess = |sid: Sid, member: &Member| {
        let on_host = config
            .members
            .values()
            .filter(|other| host(other) == host(member))
            .count();
        own_port.filter(|_| Some(sid) == own || on_host == 1)
    };
    config
        .members
        .iter()
        .map(|(sid, member)| (*sid, client_place(member, guess(*sid, member))))
        .collect()
}

/// Sends a request of `zebu top` or `zebu who` to the other members, as a stranger without a login. Returns one object
/// for each, with its `id`, and with its answer or an `error`.
pub(super) async fn ask_others(shared: &Arc<Shared>, console: &Console, mut request: Value) -> Vec<Value> {
    const UNABLE: &str = "it does not answer this request; it runs Java ZooKeeper or an older zebu, or requires TLS";
    let _turn = console.questions.acquire().await;
    request["isForwarded"] = true.into();
    let mut asking = JoinSet::new();
    let others = places(shared)
        .into_iter()
        .filter(|(sid, _)| Some(*sid) != shared.config.server_id);
    for (sid, place) in others.take(ASKED_MAX) {
        let (shared, line, is_java) = (shared.clone(), format!("zebu{request}\n"), console.members.is_java(sid));
        asking.spawn(async move {
            let text = match place {
                None => Err(NO_PORT.to_owned()),
                // Java would log a warning for each request.
                Some(_) if is_java => Err(UNABLE.to_owned()),
                Some(place) => ask(&shared, place, &line).await,
            };
            let answer = text.and_then(|text| serde_json::from_str(&text).map_err(|_| UNABLE.to_owned()));
            let mut answer = answer.map_or_else(|error| json!({ "error": error }), Value::Object);
            answer["id"] = sid.0.into();
            answer
        });
    }
    asking.join_all().await
}

/// Describes another ensemble member for the console, based on the state that the member last reported. That state may
/// be stale, so the `leader` argument decides which member is shown as the leader.
fn describe_other(sid: Sid, address: Option<&str>, known: Known, leader: Option<Sid>) -> Value {
    let is_leader = leader == Some(sid);
    let (seen, note) = match known {
        Ok(seen) if seen.role == "leader" && leader.is_some() && !is_leader => (None, String::new()),
        Ok(seen) => (Some(seen.clone()), seen.condition),
        Err(note) => (None, note),
    };
    let role = match &seen {
        _ if is_leader => Some("leader"),
        Some(seen) => Some(seen.role),
        None if note.is_empty() => None,
        None => Some("unknown"),
    };
    json!({
        "id": sid.0,
        "address": address,
        "isSelf": false,
        "isServing": seen.as_ref().is_some_and(|seen| seen.zxid.is_some()),
        "role": role,
        "note": note,
        "zxid": seen.as_ref().and_then(|seen| seen.zxid.clone()),
        "connections": seen.as_ref().and_then(|seen| seen.connections),
        "version": seen.and_then(|seen| seen.version),
    })
}

/// Returns a member's client address. If the ensemble configuration does not specify one, assumes that the member uses
/// the same port number as this server.
fn client_place(member: &Member, own_port: Option<u16>) -> Option<HostPort> {
    let host = &member.addresses.first()?.host;
    match &member.client {
        Some(client) if client.is_wildcard() => Some(HostPort::new(host, client.port)),
        Some(client) => Some(client.clone()),
        None => Some(HostPort::new(host, own_port?)),
    }
}

/// Queries the other members in the background, unless the last queries were sent less than [`INTERVAL_MS`] ago.
fn ask_again(shared: &Arc<Shared>, console: &Arc<Console>, places: &BTreeMap<Sid, Option<HostPort>>) {
    let now = shared.clock.mono();
    let mut state = console.members.0.lock();
    if state.is_asking || state.asked.is_some_and(|asked| now.since(asked) < INTERVAL_MS) {
        return;
    }
    if state.asked.is_some_and(|asked| now.since(asked) > STALE_MS) {
        state.known.clear();
    }
    state.asked = Some(now);
    state.is_asking = true;
    state.known.retain(|sid, _| places.contains_key(sid));
    drop(state);
    let own = shared.config.server_id;
    let others = places.iter().filter(|(sid, _)| Some(**sid) != own);
    let mut asking = JoinSet::new();
    for (sid, place) in others.take(ASKED_MAX) {
        let Some(place) = place.clone() else { continue };
        let (sid, shared) = (*sid, shared.clone());
        asking.spawn(async move { (sid, ask(&shared, place, "srvr").await.and_then(|answer| parse(&answer))) });
    }
    let console = console.clone();
    tokio::spawn(async move {
        while let Some(answered) = asking.join_next().await {
            if let Ok((sid, known)) = answered {
                console.members.0.lock().known.insert(sid, known);
            }
        }
        console.members.0.lock().is_asking = false;
    });
}

async fn ask(shared: &Shared, place: HostPort, question: &str) -> Result<String, String> {
    let answer = timeout(REPLY_TIMEOUT, async {
        let found = shared
            .ensemble
            .names
            .find(std::slice::from_ref(&place), REPLY_TIMEOUT)
            .await;
        let mut last = io::Error::from(io::ErrorKind::NotFound);
        for (_, addresses) in found {
            match send(&addresses?, question).await {
                Ok(answer) => return Ok(answer),
                Err(error) => last = error,
            }
        }
        Err(last)
    });
    match answer.await {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => Err("not running".to_owned()),
        Ok(Err(error)) => Err(clean(&error.to_string())),
        Err(_late) => Err("no answer in time".to_owned()),
    }
}

async fn send(addresses: &[std::net::SocketAddr], question: &str) -> io::Result<String> {
    let mut socket = TcpStream::connect(addresses).await?;
    socket.write_all(question.as_bytes()).await?;
    let mut answer = Vec::new();
    let read = socket.take(ANSWER_BYTES_MAX).read_to_end(&mut answer).await;
    // Java ZooKeeper may reset the connection after replying, so ignore errors once a reply has arrived.
    if answer.is_empty() {
        read?;
    }
    Ok(String::from_utf8_lossy(&answer).into_owned())
}

fn parse(answer: &str) -> Known {
    match words::accepted(answer) {
        Ok(_) => {}
        Err(Refusal::NotServing) => {
            return Ok(Seen {
                role: "looking",
                zxid: None,
                connections: None,
                version: None,
                condition: String::new(),
            });
        }
        Err(_) => return Err("it does not answer srvr (4lw.commands.whitelist)".to_owned()),
    }
    // Unlike `words::srvr`, show a member even if some of its lines are missing.
    let value = |key| words::field(answer, key);
    let role = value("Mode").and_then(Mode::by_name).map(Mode::name);
    let severities = [Severity::NotReady, Severity::Problem, Severity::Warning];
    let condition = severities
        .into_iter()
        .find_map(|severity| value(severity.name())?.split(';').next());
    match role {
        Some(role) => Ok(Seen {
            role,
            zxid: value("Zxid").map(clean),
            // Do not count the connection that was opened for this query.
            connections: value("Connections").and_then(|count| count.parse::<u64>().ok()?.checked_sub(1)),
            version: value("Zookeeper version").map(product),
            condition: condition.unwrap_or_default().chars().take(CONDITION_CHARS).collect(),
        }),
        None if answer.is_empty() => Err("no answer: its port may require TLS".to_owned()),
        None => Err("not a ZooKeeper server".to_owned()),
    }
}

/// Truncates a string received from another server and strips its control characters.
fn clean(text: &str) -> String {
    text.chars()
        .take(SHOWN_CHARS)
        .filter(|letter| !letter.is_control())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_of_zebu_and_java_are_understood() {
        let answer = "Zookeeper version: 3.9.5-zebu-0.1.0, built on 2026-01-01 00:00 UTC\nConnections: 4\nZxid: 0x1a\nMode: leader\n";
        let seen = Seen {
            role: "leader",
            zxid: Some("0x1a".to_owned()),
            connections: Some(3),
            version: Some("zebu 0.1.0".to_owned()),
            condition: String::new(),
        };
        assert_eq!(parse(answer), Ok(seen.clone()));
        let java = Seen {
            version: Some("Java 3.9.5".to_owned()),
            ..seen
        };
        assert_eq!(parse(&answer.replace("zebu-0.1.0", "94a3cf6")), Ok(java));
        let unwell = parse(&format!("{answer}Problem: the disk is full; make room\n"));
        assert_eq!(describe_other(Sid(1), None, unwell, None)["note"], "the disk is full");
        let idle = parse("This ZooKeeper instance is not currently serving requests\n").unwrap();
        assert_eq!((idle.role, idle.zxid), ("looking", None));
        for nonsense in [
            "",
            "HTTP/1.1 400 Bad Request\r\n",
            "srvr is not executed because it is not in the whitelist.\n",
        ] {
            assert!(parse(nonsense).is_err(), "{nonsense}");
        }
    }

    #[test]
    fn follower_is_never_shown_ahead_of_its_leader() {
        for (follower, shown) in [
            ("0x100000008", json!("0x100000009")),
            ("0x100000010", json!("0x100000010")),
            ("0x200000001", Value::Null),
        ] {
            let mut members = [
                json!({ "role": "leader", "zxid": "0x100000009" }),
                json!({ "role": "follower", "zxid": follower }),
            ];
            advance_leader(&mut members);
            assert_eq!([&members[0]["zxid"], &members[1]["zxid"]], [&shown, &json!(follower)]);
        }
    }

    #[test]
    fn leader_that_was_replaced_is_not_shown_as_a_second_leader() {
        let seen = || Seen {
            role: "leader",
            zxid: Some("0x1".to_owned()),
            connections: None,
            version: None,
            condition: String::new(),
        };
        let role = |leader: Option<i64>| describe_other(Sid(1), None, Ok(seen()), leader.map(Sid))["role"].clone();
        assert_eq!(role(Some(1)), "leader");
        assert_eq!(role(None), "leader");
        assert_eq!(role(Some(2)), Value::Null, "the member is asked again");
    }
}
