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
use zebu_client::control::Request;
use zebu_client::ensemble::{Known, client_of, likely_client};
use zebu_client::words::{self, Mode, Product, Refusal, Served, product};
use zebu_proto::quorum::{HostPort, QuorumConfig, Role};
use zebu_proto::{Millis, Sid, Zxid};

use super::Console;
use crate::base::java_text;
use crate::state::shared::{ServerRole, Shared};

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

/// The other members' replies.
#[derive(Default)]
pub(super) struct Members(Mutex<State>);

#[derive(Default)]
struct State {
    known: BTreeMap<Sid, Answer>,
    /// When the members were last queried.
    asked: Option<Millis>,
    is_asking: bool,
}

/// A member's answer, which is `None` if it does not serve, or the reason why there is none.
type Answer = Result<Option<Served>, Unknown>;

/// Why the state of a member is not known.
#[derive(Clone, Debug, thiserror::Error)]
enum Unknown {
    #[error("")]
    NotAsked,
    #[error("its client port is not known")]
    NoPort,
    #[error("not running")]
    Refused,
    #[error("{0}")]
    Silent(String),
    /// The member runs, but gives no state.
    #[error("{0}")]
    Withheld(&'static str),
}

impl Members {
    fn is_java(&self, sid: Sid) -> bool {
        self.0.lock().known.get(&sid).is_some_and(runs_java)
    }

    /// Returns whether a member runs Java ZooKeeper, or has not said what it runs.
    pub(super) fn may_have_java(&self) -> bool {
        let may_run_java = |known: &Answer| runs_java(known) || !matches!(known, Ok(Some(_)));
        self.0.lock().known.values().any(may_run_java)
    }

    /// Returns the member that claims to be the leader.
    pub(super) fn leader(&self) -> Option<Sid> {
        let state = self.0.lock();
        let mut known = state.known.iter();
        known.find(|(_, known)| leads(known)).map(|(sid, _)| *sid)
    }
}

fn runs_java(known: &Answer) -> bool {
    matches!(known, Ok(Some(served)) if served.product == Product::Java)
}

fn leads(known: &Answer) -> bool {
    matches!(known, Ok(Some(served)) if served.mode == Mode::Leader)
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
            "version": product(&java_text::version()).1,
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
            Some(_) => state.known.get(sid).cloned().unwrap_or(Err(Unknown::NotAsked)),
            None => Err(Unknown::NoPort),
        };
        let problem = absence(shared, *sid, &known).map(|absence| advice(shared, &absence));
        let mut member = describe_other(*sid, address.as_deref(), known, leader);
        member["problem"] = problem.into();
        member
    };
    let mut members: Vec<Value> = places.iter().map(describe).collect();
    advance_leader(&mut members);
    members
}

/// Returns why a member is missing. One whose client port is closed or unknown is there if its election port is.
fn absence(shared: &Shared, sid: Sid, known: &Answer) -> Option<Refusal> {
    let is_connected = || shared.ensemble.reachable.lock().contains(&sid);
    // An observer connects to the others only while it looks for a leader.
    let are_voters = || {
        let membership = shared.ensemble.membership.read();
        let member = membership.config.members.get(&sid);
        !membership.is_observer && member.is_some_and(|member| member.role == Role::Participant)
    };
    match known {
        Ok(None) => Some(Refusal::NotServing),
        Err(Unknown::Silent(why)) => Some(Refusal::Silent(why.clone())),
        Err(why @ Unknown::Refused) if !is_connected() => Some(Refusal::Silent(why.to_string())),
        Err(Unknown::NoPort) if are_voters() && !is_connected() => {
            Some(Refusal::Silent("no connection to its election port".to_owned()))
        }
        Ok(Some(_)) | Err(_) => None,
    }
}

fn advice(shared: &Shared, absence: &Refusal) -> String {
    match shared.role() {
        ServerRole::Looking | ServerRole::ReadOnly => absence.without_quorum(),
        ServerRole::Standalone | ServerRole::Leader | ServerRole::Follower | ServerRole::Observer => absence.advice(),
    }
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
    let list = shared.ensemble.membership.read().config.clone();
    let sid = shared.config.server_id;
    places_in(&list, own_port(shared).map(|port| Known { sid, port }))
}

fn places_in(list: &QuorumConfig, own: Option<Known>) -> BTreeMap<Sid, Option<HostPort>> {
    let likely = |sid: &Sid| likely_client(list, *sid, own, false);
    let place = |sid: &Sid| {
        let server = likely(sid)?;
        // The answer to `srvr` has no id, so a guess that fits several members would show the state of one for all.
        let is_shared = || {
            list.members
                .keys()
                .any(|other| other != sid && likely(other).as_ref() == Some(&server))
        };
        (client_of(list, *sid).is_some() || !is_shared()).then(|| HostPort::new(server.host(), server.port()))
    };
    list.members.keys().map(|sid| (*sid, place(sid))).collect()
}

/// Sends a request of `zebu top` or `zebu who` to the other members, as a stranger without a login. Returns one object
/// for each, with its `id`, and with its answer or an `error`.
pub(super) async fn ask_others(shared: &Arc<Shared>, console: &Console, request: &impl Request) -> Vec<Value> {
    const UNABLE: &str = "it does not answer this request; it runs Java ZooKeeper, or requires TLS";
    let _turn = console.questions.acquire().await;
    let mut asking = JoinSet::new();
    let others = places(shared)
        .into_iter()
        .filter(|(sid, _)| Some(*sid) != shared.config.server_id);
    for (sid, place) in others.take(ASKED_MAX) {
        let (shared, line, is_java) = (shared.clone(), request.line(), console.members.is_java(sid));
        asking.spawn(async move {
            let text = match place {
                None => Err(Unknown::NoPort),
                // Java would log a warning for each request.
                Some(_) if is_java => Err(Unknown::Withheld(UNABLE)),
                Some(place) => ask(&shared, place, &line).await,
            };
            let answer = text.and_then(|text| serde_json::from_str(&text).map_err(|_| Unknown::Withheld(UNABLE)));
            let mut answer = answer.map_or_else(|error| json!({ "error": error.to_string() }), Value::Object);
            answer["id"] = sid.0.into();
            answer
        });
    }
    asking.join_all().await
}

/// Describes another ensemble member for the console, based on the state that the member last reported. That state may
/// be stale, so the `leader` argument decides which member is shown as the leader.
fn describe_other(sid: Sid, address: Option<&str>, known: Answer, leader: Option<Sid>) -> Value {
    let is_leader = leader == Some(sid);
    let is_replaced = leads(&known) && leader.is_some() && !is_leader;
    let (role, note, served) = match known {
        _ if is_replaced => (None, String::new(), None),
        Ok(Some(served)) => (Some(served.mode.name()), worst_condition(&served), Some(served)),
        Ok(None) => (Some("looking"), String::new(), None),
        Err(Unknown::NotAsked) => (None, String::new(), None),
        Err(why) => (Some("unknown"), why.to_string(), None),
    };
    json!({
        "id": sid.0,
        "address": address,
        "isSelf": false,
        "isServing": served.is_some(),
        "role": if is_leader { Some("leader") } else { role },
        "note": note,
        "zxid": served.as_ref().map(|served| served.zxid.to_string()),
        // Do not count the connection that was opened for this query.
        "connections": served.as_ref().and_then(|served| served.connections.checked_sub(1)),
        "version": served.map(|served| served.version),
    })
}

/// Returns the most serious condition that a member reports, without its remedy. Empty if there is none.
fn worst_condition(served: &Served) -> String {
    let worst = served.conditions.iter().min_by_key(|condition| condition.level);
    let letters = worst.into_iter().flat_map(|condition| condition.text.chars());
    letters
        .take_while(|letter| *letter != ';')
        .take(CONDITION_CHARS)
        .collect()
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

async fn ask(shared: &Shared, place: HostPort, question: &str) -> Result<String, Unknown> {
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
        Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => Err(Unknown::Refused),
        Ok(Err(error)) => Err(Unknown::Silent(clean(&error.to_string()))),
        Err(_late) => Err(Unknown::Silent("no answer in time".to_owned())),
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

fn parse(answer: &str) -> Answer {
    match words::srvr(answer) {
        Ok(served) => Ok(Some(served)),
        Err(Refusal::NotServing) => Ok(None),
        Err(Refusal::NotAllowed) => Err(Unknown::Withheld("it does not answer srvr (4lw.commands.whitelist)")),
        Err(_) if answer.is_empty() => Err(Unknown::Withheld("no answer: its port may require TLS")),
        Err(_) => Err(Unknown::Withheld("not a ZooKeeper server")),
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

    const SRVR: &str = "Zookeeper version: 3.9.5-zebu-0.1.0, built on 2026-01-01 00:00 UTC\nConnections: 4\n\
                        Outstanding: 0\nZxid: 0x1a\nMode: leader\n";

    #[test]
    fn answers_of_zebu_and_java_are_understood() {
        let shown = |answer: &str| describe_other(Sid(1), None, parse(answer), None);
        let expected = json!({
            "id": 1, "address": null, "isSelf": false, "isServing": true, "role": "leader", "note": "",
            "zxid": "0x1a", "connections": 3, "version": "zebu 0.1.0",
        });
        assert_eq!(shown(SRVR), expected);
        assert_eq!(shown(&SRVR.replace("zebu-0.1.0", "94a3cf6"))["version"], "Java 3.9.5");
        let unwell = shown(&format!("{SRVR}Warning: slow\nProblem: the disk is full; make room\n"));
        assert_eq!(unwell["note"], "the disk is full");
        let idle = shown("This ZooKeeper instance is not currently serving requests\n");
        assert_eq!([&idle["role"], &idle["zxid"]], [&json!("looking"), &Value::Null]);
        for nonsense in [
            "",
            "HTTP/1.1 400 Bad Request\r\n",
            "srvr is not executed because it is not in the whitelist.\n",
        ] {
            assert!(parse(nonsense).is_err(), "{nonsense}");
        }
    }

    #[test]
    fn guessed_port_is_used_only_if_it_fits_one_member() {
        let list = "server.1=a:1:2\nserver.2=a:3:4\nserver.3=b:1:2\nserver.4=c:1:2\nserver.5=c:3:4\nserver.6=c:5:6;7";
        let (sid, port) = (Some(Sid(1)), 9);
        let places = places_in(&QuorumConfig::parse(list).unwrap(), Some(Known { sid, port }));
        let expected = ["a:9", "", "b:9", "", "", "c:7"].map(HostPort::parse);
        assert_eq!(Vec::from_iter(places.into_values()), expected);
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
        let role = |leader: Option<i64>| describe_other(Sid(1), None, parse(SRVR), leader.map(Sid))["role"].clone();
        assert_eq!(role(Some(1)), "leader");
        assert_eq!(role(None), "leader");
        assert_eq!(role(Some(2)), Value::Null, "the member is asked again");
    }
}
