//! The commands `drain` and `move_leader`, for the admin port and for control requests.
//!
//! Both only begin the work. The caller sees its end in [`state`].

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};
use tokio::sync::oneshot;
use zebu_client::control::{Drain, Handover, MoveLeader, State};
use zebu_http::StatusCode;
use zebu_member::{DrainAnswer, MoveRefusal};
use zebu_node::Close;
use zebu_proto::Sid;

use super::json::{Fields, fields_of};
use crate::connection::conn::Conn;
use crate::ops::words::connections;
use crate::state::drain::Schedule;
use crate::state::events::NodeEvent;
use crate::state::links::events::PeerEvent;
use crate::state::shared::{ServerRole, Shared};
use crate::telemetry::audit::Operation;

const LOG_TARGET: &str = "zebu_server::admin::maintenance";

/// Duration of a drain whose request names none.
const DRAIN_MS: u64 = 10_000;
/// The time that a drain leaves a new connection for its handshake and a login by SASL.
const LOGIN_MS: u64 = 2000;
/// How often a drain closes connections.
const DRAIN_INTERVAL: Duration = Duration::from_millis(100);
/// How long a drain waits for the leader's permission. `zebu drain` waits three seconds for an answer.
const PERMISSION_MS_MAX: u64 = 2000;
/// How often it looks for the permission meanwhile.
const PERMISSION_INTERVAL: Duration = Duration::from_millis(5);
/// Maximum size of a request.
pub(super) const REQUEST_BYTES_MAX: usize = 8 << 10;

/// Why a command was not carried out.
pub(super) type Refusal = (StatusCode, String);

/// A command.
#[derive(Clone, Copy)]
pub(super) enum Maintenance {
    Drain,
    MoveLeader,
}

impl Maintenance {
    pub(super) const fn operation(self) -> Operation {
        match self {
            Self::Drain => Operation::Drain,
            Self::MoveLeader => Operation::MoveLeader,
        }
    }

    pub(super) async fn begin(self, shared: &Arc<Shared>, arguments: Arguments) -> Result<Fields, Refusal> {
        match self {
            Self::Drain => Ok(fields_of(&drain(shared, arguments.read()?).await?)),
            Self::MoveLeader => Ok(fields_of(&move_leader(shared, arguments.read()?).await?)),
        }
    }
}

/// The fields of a request that have not been taken yet.
#[derive(Default)]
pub(super) struct Arguments(pub(super) Map<String, Value>);

impl Arguments {
    pub(super) fn parse(bytes: &[u8]) -> Result<Self, Refusal> {
        if bytes.is_empty() {
            return Ok(Self::default());
        }
        let object = serde_json::from_slice(bytes).map(Self);
        object.map_err(|error| invalid(format!("the request has to be a JSON object: {error}")))
    }

    /// Takes a field, which may be missing or null.
    pub(super) fn take<T>(&mut self, name: &str, read: fn(&Value) -> Option<T>) -> Result<Option<T>, Refusal> {
        let value = self.0.remove(name).filter(|value| !value.is_null());
        let read = |value| read(&value).ok_or_else(|| invalid_field(name));
        value.map(read).transpose()
    }

    /// Takes all fields, as a request in which each is optional. The refusal names a field that does not fit.
    pub(super) fn read<T: DeserializeOwned>(self) -> Result<T, Refusal> {
        let fits = |name: &str, value: &Value| T::deserialize(json!({ name: value })).is_ok();
        match self.0.iter().find(|(name, value)| !fits(name, value)) {
            Some((name, _)) if fits(name, &Value::Null) => Err(invalid_field(name)),
            Some((name, _)) => Err(invalid(format!("unknown field {name:?}"))),
            None => T::deserialize(Value::Object(self.0)).map_err(|error| invalid(error.to_string())),
        }
    }
}

fn invalid_field(name: &str) -> Refusal {
    invalid(format!("the field {name} has an invalid value"))
}

pub(super) const fn invalid(text: String) -> Refusal {
    (StatusCode::BAD_REQUEST, text)
}

/// Describes this server's place in its ensemble.
pub(super) fn state(shared: &Shared) -> State {
    let (role, own, stats) = (shared.role(), shared.config.server_id, &shared.ensemble.leader_stats);
    let leader = match role {
        ServerRole::Leader => own,
        ServerRole::Follower => Some(Sid(stats.master.load(Ordering::Relaxed))),
        // An observer may learn from a follower.
        ServerRole::Observer | ServerRole::Standalone | ServerRole::Looking | ServerRole::ReadOnly => None,
    };
    let mut peers = match role {
        ServerRole::Leader => stats.synced.lock().clone(),
        _ => shared.ensemble.reachable.lock().clone(),
    };
    peers.extend(leader);
    // With `holdClientsMs=0`, the operator has asked for these connections to be closed.
    let lost = match shared.config.hold_clients_ms {
        Some(0) => 0,
        _ => shared.ensemble.clients_lost.load(Ordering::Relaxed),
    };
    let list = shared.ensemble.membership.read().config.clone();
    let replica = shared
        .replica
        .try_read()
        .filter(|_| matches!(role, ServerRole::Looking | ServerRole::ReadOnly));
    let (nodes, zxid) = replica
        .map(|replica| {
            (
                replica.tree().node_count() as u64,
                replica.tree().last_zxid().0.cast_unsigned(),
            )
        })
        .unzip();
    let clients = clients(shared);
    let clients_may_return = shared.clients.drain.departures().may_return(shared.clock.mono());
    State {
        id: own.map(|sid| sid.0),
        mode: role.name().to_owned(),
        leader: leader.map(|sid| sid.0),
        peers: peers.into_iter().map(|sid| sid.0).collect(),
        voters: list.participants().map(|(sid, _)| sid.0).collect(),
        nodes,
        zxid: zxid.filter(|_| shared.config.ensemble.sync_enabled || own.is_some_and(|sid| list.is_participant(sid))),
        weight: own.filter(|_| list.is_hierarchical()).map(|sid| list.weight(sid)),
        slow_failover_ms: Some(stats.slow_failover_ms.load(Ordering::Relaxed))
            .filter(|ms| role == ServerRole::Leader && *ms > 0),
        draining: shared.clients.drain.is_on(),
        clients: clients.len(),
        clients_staying: clients.iter().filter(|conn| stays(shared, conn)).count(),
        clients_may_return,
        clients_lost: lost,
        awaits_data: shared.ensemble.leader_stats.awaits_data.load(Ordering::Relaxed),
        inherits_acls: shared.config.auth.inherits_acls,
        checked: None,
        members: None,
        member_ids: list.members.keys().map(|sid| sid.0).collect(),
        data: None,
    }
}

/// Asks the leader to hand over, to the server `to` if the request names one.
async fn move_leader(shared: &Shared, request: MoveLeader) -> Result<Handover, Refusal> {
    let to = request.to.map(Sid);
    if let Some(sid) = to.filter(|sid| !shared.ensemble.membership.read().config.members.contains_key(sid)) {
        return Err(invalid(format!("server {sid} is not a member")));
    }
    let (sender, receiver) = oneshot::channel();
    let done: Box<dyn FnOnce(_) + Send> = Box::new(move |result| {
        // The caller may have given up.
        let _ = sender.send(result);
    });
    shared.queue.push(NodeEvent::Peer(PeerEvent::MoveLeader { to, done }));
    // A standalone server drops the event.
    match receiver.await.unwrap_or(Err(MoveRefusal::NotLeader)) {
        Ok(successor) => {
            tracing::info!(target: LOG_TARGET, %successor, "an operator moves the leadership");
            Ok(Handover { successor: successor.0 })
        }
        Err(
            refusal @ (MoveRefusal::NoMember(_)
            | MoveRefusal::Observer(_)
            | MoveRefusal::NoWeight(_)
            | MoveRefusal::CannotBeNamed(_)),
        ) => Err(invalid(refusal.to_string())),
        Err(refusal) => Err((StatusCode::CONFLICT, refusal.to_string())),
    }
}

/// Begins a drain that takes `over_ms`, or ends it with `undo`.
///
/// The leader is asked first, unless `force` is set. If the leader cannot tell, the drain begins and is reported as
/// not `checked`; with `must_check` it is refused.
async fn drain(shared: &Arc<Shared>, request: Drain) -> Result<State, Refusal> {
    let (is_forced, must_check) = (request.force == Some(true), request.must_check == Some(true));
    let over_ms = request.over_ms.unwrap_or(DRAIN_MS);
    if request.undo == Some(true) {
        shared.clients.drain.undo();
        shared.queue.wake();
        tracing::info!(target: LOG_TARGET, "an operator has ended the drain; the server accepts clients");
        return Ok(state(shared));
    }
    let schedule = Schedule {
        begun: shared.clock.mono(),
        over_ms,
        clients: clients(shared).len(),
    };
    // The work is a task of its own, so that a drain that has begun is carried out even if the caller hangs up.
    let own = shared.clone();
    let begun = tokio::spawn(async move {
        let (is_checked, in_force) = match is_forced || !own.config.is_distributed() {
            true => (false, own.clients.drain.begin(schedule)),
            false => begin_with_permission(&own, schedule, !must_check).await?,
        };
        own.queue.wake();
        tracing::info!(target: LOG_TARGET, clients = schedule.clients, over_ms, "an operator drains the server; it opens no sessions until zebu drain --undo");
        tokio::spawn(disconnect(own, in_force));
        Ok(is_checked)
    });
    let stopping = (StatusCode::INTERNAL_SERVER_ERROR, "the server is stopping".to_owned());
    let checked = Some(begun.await.unwrap_or(Err(stopping))?);
    Ok(State {
        checked,
        ..state(shared)
    })
}

/// Begins a drain if the leader agrees. Returns whether the leader has checked it, and the schedule in force.
async fn begin_with_permission(
    shared: &Shared,
    schedule: Schedule,
    may_be_unchecked: bool,
) -> Result<(bool, Weak<Schedule>), Refusal> {
    let question = shared.clients.drain.ask(schedule, may_be_unchecked);
    shared.queue.wake();
    let until = shared.clock.mono().plus(PERMISSION_MS_MAX);
    while !question.is_answered() && shared.clock.mono() < until {
        tokio::time::sleep(PERMISSION_INTERVAL).await;
    }
    let why = match shared.clients.drain.end_question(&question) {
        Some((answer, Some(schedule))) => return Ok((answer == DrainAnswer::Granted, schedule)),
        Some((DrainAnswer::Unchecked, None)) => {
            "the leader does not know which servers are draining, because members run Java ZooKeeper; name the client ports of the other members with --others; they must allow the words srvr and conf"
        }
        Some((DrainAnswer::Refused | DrainAnswer::Granted, None)) => {
            "this would cost the quorum: too many other voters are draining or down; bring them into service first"
        }
        None => "no leader has confirmed that the others are a quorum without this server; see zebu status",
    };
    Err((StatusCode::CONFLICT, format!("{why}, or use --force")))
}

/// Closes connections while the schedule is in force. This outlasts the last client, because sessions can be resumed.
async fn disconnect(shared: Arc<Shared>, schedule: Weak<Schedule>) {
    while let Some(clients_max) = schedule
        .upgrade()
        .map(|schedule| schedule.clients_max(shared.clock.mono()))
    {
        // A handshake is completed first, because that renews the session.
        let may_leave = |conn: &Arc<Conn>| {
            conn.closing().is_none()
                && conn.session_handle().is_some()
                && !stays(&shared, conn)
                && !may_be_logging_in(&shared, conn)
        };
        let open = clients(&shared).into_iter().filter(may_leave);
        // Idle clients go first: a client never learns the outcome of a write in flight.
        let (idle, busy): (Vec<_>, Vec<_>) = open.partition(|conn| conn.in_flight.load(Ordering::Acquire) == 0);
        let surplus = (idle.len() + busy.len()).saturating_sub(clients_max);
        for conn in idle.into_iter().chain(busy).take(surplus) {
            if let Some(session) = conn.session_handle() {
                let mut departures = shared.clients.drain.departures();
                departures.sent_away(session.id(), session.timeout_ms(), shared.clock.mono());
            }
            // A slow reader would reach the end of the stream only after its session has expired. Its next ping finds a reset.
            conn.outbox.reset_at_close();
            conn.close(match conn.outbox.is_drained() {
                true => Close::AfterOutput,
                false => Close::Now,
            });
        }
        tokio::time::sleep(DRAIN_INTERVAL).await;
    }
}

/// kazoo gives its session up if it is disconnected during a SASL exchange, which follows the handshake.
fn may_be_logging_in(shared: &Shared, conn: &Conn) -> bool {
    shared.clients.users.read().sasl().is_some() && shared.clock.mono().since(conn.awaits_session_since()) < LOGIN_MS
}

/// Returns whether the drain has given up on an open connection.
fn stays(shared: &Shared, conn: &Conn) -> bool {
    let session = conn.session_handle().filter(|_| conn.closing().is_none());
    session.is_some_and(|session| shared.clients.drain.departures().stays(session.id()))
}

/// Returns the connections that have a session or wait for one.
fn clients(shared: &Shared) -> Vec<Arc<Conn>> {
    let mut clients = Vec::new();
    connections::for_each(shared, |conn| {
        clients.extend(conn.awaits_session_until().map(|_| conn.clone()))
    });
    clients
}
