//! Finds the members of an ensemble, and what each of them does.

use std::thread;

use serde::Deserialize;
use serde_json::{Value, json};
use zebu_client::Server;
use zebu_client::words::{self, Configured, Level, Mode, Refusal};
use zebu_proto::Sid;
use zebu_proto::quorum::{Member, QuorumConfig};

use super::operator::{Halt, Operator};
use crate::common::ask::Seen;
use crate::common::ask::unqueried_members;
use crate::common::control::{self, CallError};
use crate::common::verdict;

/// A zebu server's answer to the control request `state`.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct State {
    id: Option<i64>,
    mode: String,
    pub(super) leader: Option<i64>,
    /// The servers that this server knows to be running.
    peers: Vec<i64>,
    pub(super) draining: bool,
    pub(super) clients: u64,
    /// The number of clients that the server has disconnected while it had no leader. Earlier releases do not count.
    clients_lost: Option<u64>,
    /// The list of servers, if the caller may see it.
    members: Option<String>,
}

impl State {
    pub(super) fn of(operator: &Operator, server: &Server) -> Result<Self, Halt> {
        Self::read(server, operator.poll(server, json!({"command": "state"}))?)
    }

    /// Like [`Self::of`], but logs in by SASL if the server does not show its list otherwise.
    fn with_list(operator: &Operator, server: &Server) -> Result<Self, Halt> {
        match Self::of(operator, server)? {
            Self { members: None, .. } if operator.ask.protection.login.is_some() => {
                Self::read(server, operator.call(server, json!({"command": "state"}))?)
            }
            state => Ok(state),
        }
    }

    /// Returns whether the server asks its leader before a drain. That came with the count of lost clients.
    pub(super) const fn asks_to_drain(&self) -> bool {
        self.clients_lost.is_some()
    }

    fn read(server: &Server, answer: Value) -> Result<Self, Halt> {
        Self::deserialize(answer).map_err(|error| Halt::Refused(format!("{server}: invalid answer: {error}")))
    }
}

/// What one address has answered.
pub(super) struct Found {
    pub(super) seen: Seen,
    pub(super) sid: Option<Sid>,
    /// `None` unless the server answers control requests.
    pub(super) state: Option<State>,
}

impl Found {
    fn at(operator: &Operator, server: &Server) -> Self {
        let ask = &operator.ask;
        let served = ask.word(server, "srvr").and_then(|text| words::srvr(&text));
        let is_zebu = match &served {
            Ok(served) => served.version.starts_with("zebu"),
            // So answers a leader with `leaderServes=no` too. A server that may be Java gets no password.
            Err(Refusal::NotServing) => control::call(ask, server, &json!({"command": "state"})).is_ok(),
            Err(_) => false,
        };
        let state = is_zebu.then(|| State::with_list(operator, server).ok()).flatten();
        let told = state.as_ref().and_then(|state| {
            Some(Configured {
                sid: state.id,
                list: QuorumConfig::parse(state.members.as_ref()?).ok()?,
                ..Configured::default()
            })
        });
        let configured = match (told, &served) {
            (Some(told), _) => Ok(told),
            (None, Ok(_)) => ask.word(server, "conf").and_then(|text| words::conf(&text)),
            (None, Err(refusal)) => Err(refusal.clone()),
        };
        Self {
            sid: state.as_ref().and_then(|state| state.id).map(Sid),
            state,
            seen: Seen {
                server: server.clone(),
                served,
                configured,
                monitored: Err(Refusal::NotAllowed),
                digests: Err(Refusal::NotAllowed),
            },
        }
    }

    fn at_all(operator: &Operator, servers: &[Server]) -> Vec<Self> {
        thread::scope(|scope| {
            let ask = |server| scope.spawn(move || Self::at(operator, server));
            let asked: Vec<_> = servers.iter().map(ask).collect();
            asked.into_iter().filter_map(|thread| thread.join().ok()).collect()
        })
    }

    pub(super) fn mode(&self) -> Option<Mode> {
        match &self.state {
            Some(state) => Mode::by_name(&state.mode),
            None => self.seen.served.as_ref().ok().map(|served| served.mode),
        }
    }

    /// Returns whether the server leads or has a leader.
    pub(super) fn is_up(&self) -> bool {
        matches!(self.mode(), Some(Mode::Leader | Mode::Follower | Mode::Observer))
    }

    pub(super) fn is_draining(&self) -> bool {
        self.state.as_ref().is_some_and(|state| state.draining)
    }

    /// Returns why the server calls itself unready, if it does.
    pub(super) fn complaint(&self) -> Option<&str> {
        let mut conditions = self.seen.served.as_ref().ok()?.conditions.iter();
        Some(&conditions.find(|condition| condition.level == Level::NotReady)?.text)
    }

    /// Says why the server is of no use to a command.
    pub(super) fn trouble(&self) -> Halt {
        let server = &self.seen.server;
        match &self.seen.served {
            Err(Refusal::Silent(why)) => Halt::Down(format!("{server} does not answer: {why}")),
            Err(Refusal::NotServing) => Halt::Down(format!("{server} has no leader; see zebu status")),
            Err(Refusal::NotAllowed | Refusal::Nonsense(_)) => {
                Halt::Refused(format!("{server} is not a client port, or needs TLS (--trust-store)"))
            }
            Ok(_) => Halt::Refused(format!("{server}: {}", CallError::Unsupported)),
        }
    }
}

/// An ensemble at one moment.
pub(super) struct Survey {
    /// Empty for a standalone server, and if no server reports it.
    pub(super) list: QuorumConfig,
    /// The named servers in their order, then the other members whose client ports are known or can be guessed.
    pub(super) found: Vec<Found>,
}

impl Survey {
    /// Asks the named servers, the other members, and a server that is about to join.
    pub(super) fn take(operator: &Operator, joiner: Option<(Sid, &Member)>) -> Self {
        let seen_of = |found: &[Found]| found.iter().map(|one| one.seen.clone()).collect::<Vec<_>>();
        let mut found = Found::at_all(operator, &operator.named);
        let seen = seen_of(&found);
        let list = operator.ask.newest_list(&seen);
        let mut all = list.clone();
        if let Some((sid, member)) = joiner {
            all.members.entry(sid).or_insert_with(|| member.clone());
        }
        let others = unqueried_members(&all, &seen, operator.ask.protection.tls.is_some());
        found.extend(Found::at_all(operator, &others));
        let seen = seen_of(&found);
        for (index, one) in found.iter_mut().enumerate() {
            one.sid = one.sid.or_else(|| verdict::member_of(&all, &seen, index));
        }
        Self { list, found }
    }

    /// Like [`Self::take`], but fails without a list of servers.
    pub(super) fn of_ensemble(operator: &Operator, joiner: Option<(Sid, &Member)>) -> Result<Self, Halt> {
        let survey = Self::take(operator, joiner);
        let mut named = survey.found.iter().take(operator.named.len());
        let first = named.find(|one| one.mode().is_some()).unwrap_or(&survey.found[0]);
        let server = &first.seen.server;
        match first.mode() {
            Some(Mode::Standalone) => Err(Halt::Refused(format!("{server} is standalone: it has no ensemble"))),
            _ if !survey.list.members.is_empty() => Ok(survey),
            Some(_) => Err(Halt::Down(format!(
                "{server} does not show its list of servers; log in, or add conf to its 4lw.commands.whitelist"
            ))),
            None => Err(first.trouble()),
        }
    }

    pub(super) fn member(&self, sid: Sid) -> Option<&Found> {
        let addresses = self.found.iter().filter(|one| one.sid == Some(sid));
        addresses.max_by_key(|one| one.is_up())
    }

    /// Returns the leader. A deposed leader may not know it yet, but has a lower zxid.
    pub(super) fn leader(&self) -> Option<&Found> {
        let is_member = |one: &&Found| one.sid.is_none_or(|sid| self.list.is_participant(sid));
        let leaders = self.found.iter().filter(|one| one.mode() == Some(Mode::Leader));
        let rank = |one: &&Found| {
            (
                one.sid.is_some(),
                one.seen.served.as_ref().ok().map(|served| served.zxid),
            )
        };
        leaders.filter(is_member).max_by_key(rank)
    }

    /// Returns whether a server takes part in the ensemble. If its client port is unknown, the others have to tell.
    pub(super) fn is_up(&self, sid: Sid) -> bool {
        let knows = |one: &Found| one.state.as_ref().is_some_and(|state| state.peers.contains(&sid.0));
        match (self.member(sid), self.leader()) {
            // A joiner that leads has an ensemble of its own.
            (Some(one), _) => one.is_up() && (one.mode() != Some(Mode::Leader) || self.list.is_participant(sid)),
            (None, Some(leader)) if leader.state.is_some() => knows(leader),
            (None, _) => self.found.iter().any(knows),
        }
    }

    /// Fails unless the voters of `list` have a quorum without `spared`. A draining server is about to stop.
    pub(super) fn check_quorum(&self, list: &QuorumConfig, spared: Option<Sid>) -> Result<(), Halt> {
        let lack = |sid: Sid| match self.member(sid) {
            _ if Some(sid) == spared => Some("is needed"),
            Some(one) if one.is_draining() => Some("is draining"),
            _ if self.is_up(sid) => None,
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

    /// Returns whether the voters that have said themselves that they serve are a quorum without `spared`.
    pub(super) fn has_seen_quorum(&self, spared: Option<Sid>) -> bool {
        // A zebu server that has answered `srvr`, but not the request for its state, may be draining too.
        let stays = |one: &Found| !one.is_draining() && (one.state.is_some() || one.complaint().is_none());
        let counts = |sid| Some(sid) != spared && self.is_up(sid) && self.member(sid).is_some_and(stays);
        self.list.contains_quorum_where(counts)
    }

    /// Returns how many clients each member has disconnected for lack of a leader since `before`, if any.
    pub(super) fn clients_lost(&self, before: &Self) -> Vec<(Sid, u64)> {
        let count = |survey: &Self, sid| survey.member(sid)?.state.as_ref()?.clients_lost;
        // A leader with `leaderServes=no` is meant to send its clients away.
        let serves = |sid: &Sid| self.member(*sid).is_some_and(|one| one.seen.served.is_ok());
        let members = self.list.members.keys().copied().filter(serves);
        let lost = members.filter_map(|sid| Some((sid, count(self, sid)?.checked_sub(count(before, sid)?)?)));
        lost.filter(|(_, count)| *count > 0).collect()
    }

    /// Fails unless the members that served `before` serve now.
    pub(super) fn check_back(&self, before: &Self) -> Result<(), Halt> {
        let mut members = self.list.members.keys();
        match members.find(|sid| before.is_up(**sid) && !self.is_up(**sid)) {
            Some(sid) => Err(Halt::NotYet(format!(
                "the change is made, but server {sid} does not serve again"
            ))),
            None => Ok(()),
        }
    }
}
