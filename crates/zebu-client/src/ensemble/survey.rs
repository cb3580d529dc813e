//! What the members of an ensemble have answered.

use zebu_proto::Sid;
use zebu_proto::quorum::{Member, QuorumConfig};

use super::members::{member_of, unqueried_members};
use super::{Ask, in_parallel};
use crate::Server;
use crate::control::{GetState, State};
use crate::words::{Cause, Condition, Configured, Digests, Level, Mode, Monitored, Product, Refusal, Served};

/// What one address has answered.
#[derive(Clone, Debug)]
pub struct Seen {
    /// The address.
    pub server: Server,
    /// The member at this address, once a [`Survey`] has recognized it.
    pub sid: Option<Sid>,
    /// The answer to `srvr`.
    pub served: Result<Served, Refusal>,
    /// Why a zebu server does not serve, if the cause lies in that server.
    pub reasons: Vec<Condition>,
    /// The answer to `mntr`.
    pub monitored: Result<Monitored, Refusal>,
    /// The answer to `conf`.
    pub configured: Result<Configured, Refusal>,
    /// The answer to `hash`.
    pub digests: Result<Digests, Refusal>,
    /// The answer to the control request `state`, if it was sent.
    pub state: Option<State>,
}

impl Seen {
    /// Describes a server that was sent only `srvr`. The other words count as refused.
    pub fn new(server: &Server, served: Result<Served, Refusal>) -> Self {
        let refusal = served.as_ref().err().cloned().unwrap_or(Refusal::NotAllowed);
        Self {
            server: server.clone(),
            sid: None,
            served,
            reasons: Vec::new(),
            monitored: Err(refusal.clone()),
            configured: Err(refusal.clone()),
            digests: Err(refusal),
            state: None,
        }
    }

    /// Adds the answer to the control request `state`. If it has the list of servers, it takes the place of `conf`.
    pub fn learn(&mut self, state: State) {
        if let Some(list) = state.members.as_ref().and_then(|list| QuorumConfig::parse(list).ok()) {
            self.configured = Ok(Configured {
                sid: state.id,
                list,
                ..Configured::default()
            });
        }
        self.state = Some(state);
    }

    /// Returns whether the server has said that it runs this program.
    pub fn runs(&self, product: Product) -> bool {
        self.served.as_ref().is_ok_and(|served| served.product == product)
    }

    /// Returns the role. A control request tells it even if the server serves no clients.
    pub fn mode(&self) -> Option<Mode> {
        match &self.state {
            Some(state) => Mode::by_name(&state.mode),
            None => self.served.as_ref().ok().map(|served| served.mode),
        }
    }

    /// Returns whether the server leads or has a leader.
    pub fn is_up(&self) -> bool {
        matches!(self.mode(), Some(Mode::Leader | Mode::Follower | Mode::Observer))
    }

    /// Returns whether the server sends its clients away.
    pub fn is_draining(&self) -> bool {
        self.state.as_ref().is_some_and(|state| state.draining)
    }

    /// Returns the causes of what the server reports as wrong, whether it serves or not.
    pub fn causes(&self) -> impl Iterator<Item = Cause> {
        let served = self.served.iter().flat_map(|served| &served.conditions);
        served.chain(&self.reasons).map(|condition| condition.cause)
    }

    /// Returns whether the server serves an ensemble that may not have had a transaction yet.
    pub fn serves_nothing(&self) -> bool {
        // Java counts the root twice.
        let is_new = |served: &Served| served.zxid.counter() == 0 && served.nodes.is_some_and(|nodes| nodes <= 5);
        self.is_up() && self.served.as_ref().is_ok_and(is_new)
    }

    /// Returns why the server calls itself unready, if it does.
    pub fn complaint(&self) -> Option<&str> {
        let mut conditions = self.served.as_ref().ok()?.conditions.iter();
        Some(&conditions.find(|condition| condition.level == Level::NotReady)?.text)
    }
}

/// An ensemble at one moment.
#[derive(Debug)]
pub struct Survey {
    /// Empty for a standalone server, and if no server reports it.
    pub list: QuorumConfig,
    /// The named servers in their order, then the other members whose client ports are known or can be guessed.
    pub seen: Vec<Seen>,
}

impl Survey {
    /// Recognizes the members of `list` among servers that have been asked.
    pub fn new(list: QuorumConfig, mut seen: Vec<Seen>) -> Self {
        for index in 0..seen.len() {
            let told = seen[index].state.as_ref().and_then(|state| state.id).map(Sid);
            seen[index].sid = told.or_else(|| member_of(&list, &seen, index));
        }
        Self { list, seen }
    }

    /// Sends all words of [`Ask::query`] to the named servers and to the other members.
    pub fn take(ask: &Ask, named: &[Server]) -> Self {
        Self::take_by(ask, named, None, |server| ask.query(server))
    }

    /// Calls `query` for the named servers, the other members, and a server that is about to join.
    pub fn take_by(
        ask: &Ask,
        named: &[Server],
        joiner: Option<(Sid, &Member)>,
        query: impl Fn(&Server) -> Seen + Sync,
    ) -> Self {
        Self::take_with(ask, named, joiner, query, |one| ask.list_of(&one.server))
    }

    /// Like [`Survey::take_by`], but opens no session on an empty ensemble. A server with data may still be on its way, and
    /// Java servers would no longer give way to it.
    pub fn take_unnoticed(ask: &Ask, named: &[Server], query: impl Fn(&Server) -> Seen + Sync) -> Self {
        Self::take_with(ask, named, None, query, |one| match one.serves_nothing() {
            true => QuorumConfig::parse(&ask.call(&one.server, &GetState).ok()?.members?).ok(),
            false => ask.list_of(&one.server),
        })
    }

    /// `list_of` gets the list of a server that does not answer `conf`.
    fn take_with(
        ask: &Ask,
        named: &[Server],
        joiner: Option<(Sid, &Member)>,
        query: impl Fn(&Server) -> Seen + Sync,
        list_of: impl Fn(&Seen) -> Option<QuorumConfig>,
    ) -> Self {
        let mut seen = in_parallel(named, &query);
        let list = newest_list(&seen).cloned().unwrap_or_else(|| {
            let is_member = |one: &&Seen| one.served.as_ref().is_ok_and(|served| served.mode != Mode::Standalone);
            let reticent = seen.iter().filter(is_member).filter(|one| one.configured.is_err());
            let lists = reticent.filter_map(list_of);
            lists.max_by_key(|list| list.version).unwrap_or_default()
        });
        let mut all = list.clone();
        if let Some((sid, member)) = joiner {
            all.members.entry(sid).or_insert_with(|| member.clone());
        }
        let others = unqueried_members(&all, &seen, ask.protection.tls.is_some());
        seen.extend(in_parallel(&others, &query));
        let seen = Self::new(all, seen).seen;
        Self { list, seen }
    }

    /// Returns the answers of a member. If it was asked at several addresses, prefers one at which it is up.
    pub fn member(&self, sid: Sid) -> Option<&Seen> {
        let addresses = self.seen.iter().filter(|one| one.sid == Some(sid));
        addresses.max_by_key(|one| one.is_up())
    }

    /// Returns the leader. A deposed leader may not know it yet, but has a lower zxid.
    pub fn leader(&self) -> Option<&Seen> {
        let is_member = |one: &&Seen| one.sid.is_none_or(|sid| self.list.is_participant(sid));
        let leaders = self.seen.iter().filter(|one| one.mode() == Some(Mode::Leader));
        let rank = |one: &&Seen| (one.sid.is_some(), one.served.as_ref().ok().map(|served| served.zxid));
        leaders.filter(is_member).max_by_key(rank)
    }

    /// Returns whether a server takes part in the ensemble. If its client port is unknown, the others have to tell.
    pub fn is_up(&self, sid: Sid) -> bool {
        let knows = |one: &Seen| one.state.as_ref().is_some_and(|state| state.peers.contains(&sid.0));
        match (self.member(sid), self.leader()) {
            // A joiner that leads has an ensemble of its own.
            (Some(one), _) => one.is_up() && (one.mode() != Some(Mode::Leader) || self.list.is_participant(sid)),
            (None, Some(leader)) if leader.state.is_some() => knows(leader),
            (None, _) => self.seen.iter().any(knows),
        }
    }

    /// Returns whether the voters that have said themselves that they serve are a quorum without `spared`.
    pub fn has_seen_quorum(&self, spared: Option<Sid>) -> bool {
        // A zebu server that has answered `srvr`, but not the request for its state, may be draining too.
        let stays = |one: &Seen| !one.is_draining() && (one.state.is_some() || one.complaint().is_none());
        let counts = |sid| Some(sid) != spared && self.is_up(sid) && self.member(sid).is_some_and(stays);
        self.list.contains_quorum_where(counts)
    }

    /// Returns how many clients each member has disconnected for lack of a leader since `before`, if any.
    pub fn clients_lost(&self, before: &Self) -> Vec<(Sid, u64)> {
        let count = |survey: &Self, sid| Some(survey.member(sid)?.state.as_ref()?.clients_lost);
        // A leader with `leaderServes=no` is meant to send its clients away.
        let serves = |sid: &Sid| self.member(*sid).is_some_and(|one| one.served.is_ok());
        let members = self.list.members.keys().copied().filter(serves);
        let lost = members.filter_map(|sid| Some((sid, count(self, sid)?.checked_sub(count(before, sid)?)?)));
        lost.filter(|(_, count)| *count > 0).collect()
    }
}

/// Returns the newest list of servers in the answers to `conf`. A standalone server has none.
pub fn newest_list(seen: &[Seen]) -> Option<&QuorumConfig> {
    let lists = seen.iter().filter_map(|one| Some(&one.configured.as_ref().ok()?.list));
    let newest = lists.max_by_key(|list| (list.version, list.members.len()));
    newest.filter(|list| !list.members.is_empty())
}
