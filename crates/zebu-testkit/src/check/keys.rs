//! Checks each node's lifecycle: its creation, each new version of its data, and its deletion. Sorts all replies about
//! a node by zxid, and checks them one by one.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use super::folders::{Paths, parent};
use super::{History, Property, Session, describe};
use crate::client::{Mode, Stat, code};
use crate::history::{Answer, NULL, Outcome, Record, Request};

/// Finds unanswered writes that took effect. A read that returns a write's data proves that the write was executed, and
/// reveals the write's zxid. Reports a violation if a read returns data that no write could have stored.
pub(super) fn resolve(history: &mut History<'_>, paths: &Paths) {
    let records = history.records;
    let mut writers: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
    for (index, record) in records.iter().enumerate() {
        for (part, request) in record.request.parts().iter().enumerate() {
            if let Request::Create { value, .. } | Request::Set { value, .. } = request {
                writers.insert(value, (index, part));
            }
        }
    }
    for record in records {
        let (
            Request::Get(path),
            Outcome::Done {
                answer: Answer::Data { value, stat },
                ..
            },
        ) = (&record.request, &record.outcome)
        else {
            continue;
        };
        // Skip null data, which does not identify the request that wrote it. Also skip the nodes that the servers
        // manage themselves, since no request writes them.
        if value == NULL || is_of_servers(path) {
            continue;
        }
        let Some(place) = writers.get(value.as_str()).copied() else {
            history.violation(
                Property::State,
                format!("nobody wrote what is read by {}", describe(record)),
            );
            continue;
        };
        let writer = &records[place.0];
        let is_of_path = paths
            .of(place.0, place.1, &writer.request.parts()[place.1])
            .is_none_or(|written| written == path);
        let fault = match writer.outcome {
            _ if !is_of_path => Some("it was written elsewhere"),
            _ if writer.sent_ns >= record.returned_ns => Some("it was read before it was written"),
            Outcome::Done { zxid, .. } => (zxid != stat.mzxid).then_some("it was written at another zxid"),
            Outcome::Refused { .. } | Outcome::Rejected { .. } => Some("it was refused"),
            Outcome::Unknown => {
                history.resolved_stats.entry(place).or_insert(*stat);
                let zxid = *history.resolved.entry(place.0).or_insert(stat.mzxid);
                (zxid != stat.mzxid).then_some("another read or another part of it says another zxid")
            }
        };
        if let Some(fault) = fault {
            let text = format!("{fault}: {} by {}", describe(record), describe(writer));
            history.violation(Property::State, text);
        }
    }
}

/// Returns whether the node is one that the servers manage themselves.
pub(super) fn is_of_servers(path: &str) -> bool {
    path.starts_with("/zookeeper/")
}

/// A fact about a node, taken from one reply, and the zxid at which the fact was true.
#[derive(Clone, Debug)]
pub(super) struct Event {
    zxid: i64,
    /// Index of the history record that holds the reply.
    record: usize,
    what: What,
}

/// A fact about a node that the checker learns from a reply, such as "the node was created" or "the node did not
/// exist". Several facts can have the same zxid. They are then sorted with version checks first, writes second, and
/// observations such as reads last.
#[derive(Clone, Debug, PartialEq)]
enum What {
    /// A version check in a multi succeeded, so the node existed with this version before the multi ran. Version −1
    /// matches any version.
    Met { version: i32 },
    /// The node was created.
    Made { value: String },
    /// The node's data was set. `stat` is `None` if no reply included the Stat.
    Set {
        version: i32,
        value: String,
        stat: Option<Stat>,
    },
    /// The node was deleted.
    Deleted { version: i32 },
    /// The session that owned the node was closed.
    Ended,
    /// The node existed.
    Present,
    /// The node existed and was ephemeral.
    Ephemeral,
    /// The node existed with this Stat.
    Seen { stat: Stat },
    /// The node's data was read.
    Read { value: String, stat: Stat },
    /// The node did not exist.
    Absent,
    /// A request failed with a version mismatch, so the node existed but did not have this version.
    Not { version: i32 },
}

impl What {
    fn rank(&self) -> u8 {
        match self {
            Self::Met { .. } => 0,
            Self::Made { .. } | Self::Set { .. } | Self::Deleted { .. } | Self::Ended => 1,
            Self::Present
            | Self::Ephemeral
            | Self::Seen { .. }
            | Self::Read { .. }
            | Self::Absent
            | Self::Not { .. } => 2,
        }
    }
}

impl Event {
    /// The node appears in its parent's child list.
    pub(super) fn present(zxid: i64, record: usize) -> Self {
        let what = What::Present;
        Self { zxid, record, what }
    }

    /// The node is missing from its parent's child list, or its parent was deleted.
    pub(super) fn absent(zxid: i64, record: usize) -> Self {
        let what = What::Absent;
        Self { zxid, record, what }
    }
}

/// All facts about all nodes.
#[derive(Debug, Default)]
pub(super) struct Lives {
    paths: BTreeMap<String, Known>,
}

/// All facts about one path.
#[derive(Debug, Default)]
struct Known {
    events: Vec<Event>,
    /// Unanswered requests that may have created, set or deleted the node. Each entry holds the request's index in the
    /// history and the node version that the request required.
    creates: Vec<(usize, i32)>,
    sets: Vec<(usize, i32)>,
    deletes: Vec<(usize, i32)>,
    /// The node's create mode, if the history contains the request that created it.
    mode: Option<Mode>,
    /// Id of the owning session, if the node is ephemeral.
    owner: Option<i64>,
    /// Send time of the first request that may have deleted one of this node's children.
    child_deleted_ns: Option<u64>,
    /// Whether the session that owns the node was closed.
    is_over: bool,
}

impl Known {
    fn unanswered(&self, kind: Kind) -> &Vec<(usize, i32)> {
        match kind {
            Kind::Create => &self.creates,
            Kind::Set => &self.sets,
            Kind::Delete => &self.deletes,
        }
    }

    fn unanswered_mut(&mut self, kind: Kind) -> &mut Vec<(usize, i32)> {
        match kind {
            Kind::Create => &mut self.creates,
            Kind::Set => &mut self.sets,
            Kind::Delete => &mut self.deletes,
        }
    }
}

impl Lives {
    /// Collects the facts about each node from the requests and their replies.
    pub(super) fn collect(history: &mut History<'_>, paths: &Paths) -> Self {
        let mut lives = Self::default();
        let mut owned: BTreeMap<i64, Vec<String>> = BTreeMap::new();
        let records = history.records;
        for (index, record) in records.iter().enumerate() {
            lives.collect_one(history, paths, index, record);
            for (part, request) in record.request.parts().iter().enumerate() {
                let Request::Create { mode, .. } = request else {
                    continue;
                };
                let Some(path) = paths.of(index, part, request) else {
                    continue;
                };
                lives.known(path).mode = Some(*mode);
                if mode.is_ephemeral() {
                    lives.known(path).owner = Some(record.session);
                    owned.entry(record.session).or_default().push(path.to_owned());
                }
            }
        }
        let close = |record: &Record| record.request == Request::Close && record.outcome.is_done();
        for (index, record) in records.iter().enumerate() {
            if let Some(zxid) = record.outcome.zxid().filter(|_| close(record)) {
                for path in owned.get(&record.session).into_iter().flatten() {
                    let what = What::Ended;
                    let record = index;
                    lives.add(path, Event { zxid, record, what });
                }
            }
        }
        lives
    }

    /// Records what a reply reveals about the node at `path`.
    pub(super) fn add(&mut self, path: &str, event: Event) {
        self.known(path).events.push(event);
    }

    fn known(&mut self, path: &str) -> &mut Known {
        self.paths.entry(path.to_owned()).or_default()
    }

    fn collect_one(&mut self, history: &mut History<'_>, paths: &Paths, index: usize, record: &Record) {
        let at = |zxid: i64, what: What| Event {
            zxid,
            record: index,
            what,
        };
        if record.request.path().is_some_and(is_of_servers) {
            return;
        }
        match (&record.request, &record.outcome) {
            (Request::Get(path) | Request::Children(path) | Request::GetAcl(path), Outcome::Done { zxid, answer }) => {
                let what = match answer.clone() {
                    Answer::Data { value, stat } => What::Read { value, stat },
                    Answer::Children { stat, .. } | Answer::Acl { stat, .. } => What::Seen { stat },
                    _ => return,
                };
                self.add(path, at(*zxid, what));
            }
            (request, Outcome::Refused { zxid, code, part }) => {
                let Some(part) = *part else { return };
                let (before, request) = (&request.parts()[..part], &request.parts()[part]);
                let Some((path, what)) = refusal(request, *code) else {
                    history.violation(Property::State, format!("no reason to refuse {}", describe(record)));
                    return;
                };
                // Ignore the error if an earlier request in the same multi changed this node. The error then reflects a
                // temporary state that was rolled back when the multi failed, and says nothing about the node's real
                // state.
                let is_changed = |part: &Request| part.path() == Some(path) && !matches!(part, Request::Check { .. });
                if !before.iter().any(is_changed) {
                    self.add(path, at(*zxid, what));
                }
            }
            (request, outcome) => {
                let zxid = history.zxid_of(index);
                let stat_of = |part: usize| match outcome {
                    Outcome::Done { answer, .. } => match answer.parts().get(part) {
                        Some(Answer::Stat(stat)) => Some(*stat),
                        _ => None,
                    },
                    _ => history.resolved_stats.get(&(index, part)).copied(),
                };
                for (part, request) in request.parts().iter().enumerate() {
                    let Some(path) = paths.of(index, part, request) else {
                        continue;
                    };
                    let may_be_done = zxid.is_some() || *outcome == Outcome::Unknown;
                    if matches!(request, Request::Delete { .. }) && may_be_done {
                        let deleted = &mut self.known(parent(path)).child_deleted_ns;
                        *deleted = Some(deleted.unwrap_or(u64::MAX).min(record.sent_ns));
                    }
                    match zxid {
                        Some(zxid) => {
                            if let Some(what) = done(request, stat_of(part)) {
                                self.add(path, at(zxid, what));
                            }
                            if matches!(request, Request::Create { .. }) && !parent(path).is_empty() {
                                self.add(parent(path), at(zxid, What::Present));
                            }
                        }
                        None if *outcome == Outcome::Unknown => self.maybe(path, request, index),
                        None => {}
                    }
                }
            }
        }
    }

    fn maybe(&mut self, path: &str, request: &Request, record: usize) {
        let known = self.known(path);
        match request {
            Request::Create { .. } => known.creates.push((record, -1)),
            Request::Set { version, .. } => known.sets.push((record, *version)),
            Request::Delete { version, .. } => known.deletes.push((record, *version)),
            _ => {}
        }
    }

    /// Checks each node: all replies about it must be consistent with one sequence of changes, from its creation to its
    /// deletion.
    pub(super) fn check(self, history: &mut History<'_>) {
        for (path, mut known) in self.paths {
            let mut events = std::mem::take(&mut known.events);
            events.sort_by_key(|event| (event.zxid, event.what.rank()));
            let mut life = Life {
                path: &path,
                history,
                known,
                state: None,
                died: 0,
            };
            for event in &events {
                life.take(event);
            }
        }
        ended_by_half(history);
    }
}

/// Checks that all of a session's ephemeral nodes are deleted atomically when the session ends.
fn ended_by_half(history: &mut History<'_>) {
    let is_half = |session: &Session| session.gone_at.is_some_and(|gone_at| gone_at <= session.shown_at);
    let halves = history.sessions.iter().filter(|(_, session)| is_half(session));
    let texts: Vec<String> = halves
        .map(|(id, session)| {
            let (gone_at, shown_at) = (session.gone_at.unwrap_or(0), session.shown_at);
            format!("session {id:#x} was over at {gone_at:#x}, and one of its nodes is there at {shown_at:#x}")
        })
        .collect();
    for text in texts {
        history.violation(Property::Ephemerals, text);
    }
}

/// Returns what the success of a request proves about the node that it targets.
fn done(request: &Request, stat: Option<Stat>) -> Option<What> {
    Some(match request {
        Request::Create { value, .. } => What::Made { value: value.clone() },
        Request::Set { value, version, .. } => What::Set {
            version: *version,
            value: value.clone(),
            stat,
        },
        Request::Delete { version, .. } => What::Deleted { version: *version },
        Request::Check { version, .. } => What::Met { version: *version },
        Request::SetAcl { .. } => stat.map_or(What::Present, |stat| What::Seen { stat }),
        Request::Multi(_)
        | Request::Get(_)
        | Request::Children(_)
        | Request::GetAcl(_)
        | Request::Sync
        | Request::Close => return None,
    })
}

/// Derives a fact about a node from a request that failed with error `code`. Returns the node's path and the fact. For
/// example, if creating `/a/b` failed with `NO_NODE`, then `/a` did not exist. Returns `None` if no state of the tree
/// could explain the error.
fn refusal(request: &Request, code: i32) -> Option<(&str, What)> {
    let path = request.path()?;
    Some(match (request, code) {
        (Request::Create { mode, .. }, code::NODE_EXISTS) if !mode.is_sequential() => (path, What::Present),
        (Request::Create { .. }, code::NO_NODE) => (parent(path), What::Absent),
        (Request::Create { .. }, code::NO_CHILDREN_FOR_EPHEMERALS) => (parent(path), What::Ephemeral),
        (Request::Delete { .. }, code::NOT_EMPTY) => (path, What::Present),
        (_, code::NO_NODE) => (path, What::Absent),
        (
            Request::Set { version, .. } | Request::Delete { version, .. } | Request::Check { version, .. },
            code::BAD_VERSION,
        ) if *version != -1 => (path, What::Not { version: *version }),
        _ => return None,
    })
}

/// Replays the writes and reads of one node in zxid order, and tracks the state that the node should have.
struct Life<'a, 'b> {
    path: &'a str,
    history: &'a mut History<'b>,
    known: Known,
    state: Option<State>,
    /// The latest zxid at which the node is known to have been absent.
    died: i64,
}

/// The expected state of an existing node. A field is `None` if its value is unknown, which happens when a write got no
/// reply and no client read the result.
#[derive(Clone, Debug)]
struct State {
    czxid: Option<i64>,
    version: i32,
    /// The latest data version that a reply has confirmed. Any later versions come from `setData` requests that got no
    /// reply, and the checker does not know in which order those were executed.
    answered: i32,
    mzxid: Option<i64>,
    value: Option<String>,
    /// Send time of the last known request that created or set the node.
    touched_ns: u64,
}

/// A version range that matches any version.
const ANY: RangeInclusive<i32> = -1..=i32::MAX;

/// The kind of an unanswered write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Create,
    Set,
    Delete,
}

impl Life<'_, '_> {
    fn take(&mut self, event: &Event) {
        self.take_one(event);
        if let Some(owner) = self.known.owner.filter(|_| self.state.is_some())
            && let Some(session) = self.history.sessions.get_mut(&owner)
        {
            session.shown_at = session.shown_at.max(event.zxid);
        }
    }

    fn take_one(&mut self, event: &Event) {
        match &event.what {
            What::Made { value } => {
                if self.state.is_some() {
                    self.vanish(event, "made while it is there");
                }
                self.state = Some(State {
                    czxid: Some(event.zxid),
                    version: 0,
                    answered: 0,
                    mzxid: Some(event.zxid),
                    value: Some(value.clone()),
                    touched_ns: self.sent_ns(event),
                });
            }
            What::Set { version, value, stat } => self.set(event, *version, value, stat.as_ref()),
            What::Deleted { version } => {
                self.appear(event, "deleted while it is not there");
                self.meet(event, *version);
                self.state = None;
                self.died = event.zxid;
            }
            What::Ended => {
                self.state = None;
                self.died = event.zxid;
                self.known.is_over = true;
            }
            What::Met { version } => {
                self.appear(event, "met while it is not there");
                self.meet(event, *version);
            }
            What::Present => self.appear(event, "exists but should not"),
            What::Ephemeral => {
                self.appear(event, "exists but should not");
                if self.known.owner.is_none() {
                    self.wrong(event, "taken for an ephemeral node");
                }
            }
            What::Seen { stat } => self.see(event, stat),
            What::Absent => {
                if self.state.is_some() {
                    self.vanish(event, "not there while it must be");
                }
                self.died = event.zxid;
            }
            What::Not { version } => {
                self.appear(event, "exists but should not");
                let same = self.state.as_ref().is_some_and(|state| state.version == *version);
                if same
                    && (self.find(event, Kind::Set, &(*version..=*version)).is_some()
                        || !self.be_made_again(event, *version))
                {
                    self.advance_to(event, *version + 1);
                }
            }
            What::Read { value, stat } => self.read(event, value, stat),
        }
    }

    fn set(&mut self, event: &Event, asked: i32, value: &str, stat: Option<&Stat>) {
        match stat {
            Some(stat) => {
                self.be_of(event, stat.czxid, stat.version - 1);
                self.advance_to(event, stat.version - 1);
                if asked != -1 && asked + 1 != stat.version {
                    self.wrong(event, &format!("version {asked} was asked for"));
                }
            }
            // The checker does not have the Stat that this `setData` produced. It can only check that the node exists
            // and has the version that the request asked for. The next read will show whether the write fits the rest
            // of the history.
            None => {
                self.appear(event, "set while it is not there");
                self.meet(event, asked);
            }
        }
        let (sent_ns, returned_ns) = (self.sent_ns(event), self.history.records[event.record].returned_ns);
        if let Some(state) = &mut self.state {
            // A Java leader deletes a node that it has found expired, even if a write arrives in between.
            if !(self.history.has_java && has_outlived_ttl(self.known.mode, state.touched_ns, returned_ns)) {
                state.touched_ns = sent_ns;
            }
            state.version = stat.map_or(state.version + 1, |stat| stat.version);
            if stat.is_some() || asked != -1 {
                state.answered = state.version;
            }
            state.mzxid = Some(event.zxid);
            state.value = Some(value.to_owned());
        }
    }

    fn read(&mut self, event: &Event, value: &str, stat: &Stat) {
        self.be_of(event, stat.czxid, stat.version);
        let Some(state) = self.state.clone() else { return };
        // Require an exact match, with no allowance for unanswered writes. If this read returned the data of such a
        // write, `resolve` has already recognized the write by its unique data, and the expected state includes it.
        let fits = state.version == stat.version
            && state.mzxid.is_none_or(|mzxid| mzxid == stat.mzxid)
            && state.value.as_deref().is_none_or(|written| written == value);
        if !fits {
            self.wrong(event, &format!("at that zxid it is {}", state.text()));
            return;
        }
        if let Some(state) = &mut self.state {
            state.answered = stat.version;
            state.mzxid = Some(stat.mzxid);
            state.value = Some(value.to_owned());
        }
    }

    /// Checks the Stat from a reply that does not contain the node's data. A version higher than expected is accepted
    /// if unanswered `setData` requests can explain it.
    fn see(&mut self, event: &Event, stat: &Stat) {
        self.be_of(event, stat.czxid, stat.version);
        self.advance_to(event, stat.version);
        let Some(state) = &mut self.state else { return };
        if state.version == stat.version && state.mzxid.is_none_or(|mzxid| mzxid == stat.mzxid) {
            state.mzxid = Some(stat.mzxid);
        } else if state.version == stat.version {
            let text = state.text();
            self.wrong(event, &format!("set at {:#x}, and it is {text}", stat.mzxid));
        }
    }

    fn sent_ns(&self, event: &Event) -> u64 {
        self.history.records[event.record].sent_ns
    }

    /// Checks that the node was created at `czxid` and that its version is at most `version`.
    fn be_of(&mut self, event: &Event, czxid: i64, version: i32) {
        let other = self.state.as_ref().is_some_and(|state| match state.czxid {
            Some(known) => known != czxid,
            // Even without a known czxid to compare with, the node must have been deleted and recreated if its
            // version has decreased, or if the reported czxid is later than the node's last known modification.
            None => version < state.version || state.mzxid.is_some_and(|mzxid| mzxid < czxid),
        });
        if other {
            self.vanish(event, "of another creation than what is there");
        }
        if self.state.is_none() && czxid <= self.died {
            self.wrong(event, &format!("it was gone at {:#x}", self.died));
        }
        self.appear(event, "exists but should not");
        if let Some(state) = &mut self.state {
            state.czxid = Some(czxid);
            if state.version == 0 && state.mzxid.is_none() {
                state.mzxid = Some(czxid);
            }
        }
    }

    /// Checks that the node could exist: either it is known to exist, or an unanswered request may have created it.
    fn appear(&mut self, event: &Event, complaint: &str) {
        if self.state.is_some() {
            return;
        }
        if !self.explain(event, Kind::Create, ANY) {
            self.wrong(event, complaint);
        }
        self.state = Some(State::unseen());
    }

    /// Checks a reply that shows the node as missing. If the node was known to exist, something must have removed it: a
    /// delete request that got no reply, the end of the owning session, or automatic deletion by the server.
    fn vanish(&mut self, event: &Event, complaint: &str) {
        let touched_ns = self.state.take().map_or(0, |state| state.touched_ns);
        let returned_ns = self.history.records[event.record].returned_ns;
        if let Some(owner) = self.known.owner.filter(|_| !self.known.is_over) {
            let session = self.history.session(owner);
            let may_be_closed = session.closing_ns.is_some_and(|sent_ns| sent_ns < returned_ns);
            let may_be_over = may_be_closed || returned_ns >= session.lives_until_ns;
            if event.zxid > session.alive_until && may_be_over {
                // If an unanswered delete may have removed the node, its absence does not prove that the session has
                // ended.
                if self.find(event, Kind::Delete, &ANY).is_none()
                    && let Some(session) = self.history.sessions.get_mut(&owner)
                {
                    session.gone_at = Some(session.gone_at.unwrap_or(i64::MAX).min(event.zxid));
                }
                return;
            }
        }
        let deleted_by_server = match self.known.mode {
            Some(Mode::Container) => self.known.child_deleted_ns.is_some_and(|sent_ns| sent_ns < returned_ns),
            mode => has_outlived_ttl(mode, touched_ns, returned_ns),
        };
        if !deleted_by_server && !self.explain(event, Kind::Delete, ANY) {
            self.wrong(event, complaint);
        }
    }

    /// Checks that the node has this version (−1 matches any). Versions normally only increase. A decrease is accepted
    /// if the node may have been deleted and recreated by requests that got no reply.
    fn meet(&mut self, event: &Event, version: i32) {
        let over = self.state.as_ref().is_some_and(|state| state.version > version);
        if version != -1 && over {
            self.be_made_again(event, version + 1);
        }
        self.advance_to(event, version);
    }

    /// Tries to explain a drop in the node's version by assuming that the node was deleted and recreated. This takes
    /// one unanswered delete and one unanswered create, which are then marked as used. Returns `false` if either is
    /// unavailable. `below` is an exclusive upper bound on the new version, so the attempt fails unless it is positive.
    fn be_made_again(&mut self, event: &Event, below: i32) -> bool {
        let explained = below > 0
            && self.find(event, Kind::Delete, &ANY).is_some()
            && self.find(event, Kind::Create, &ANY).is_some()
            && self.explain(event, Kind::Delete, ANY)
            && self.explain(event, Kind::Create, ANY);
        if explained {
            self.state = Some(State::unseen());
        }
        explained
    }

    /// Raises the node's expected version to `version`, or does nothing if `version` is −1. Each increment must be
    /// explained by a different `setData` request that got no reply, so going from 3 to 5 takes two. Reports a
    /// violation if there are too few such requests, or if the expected version is already higher.
    fn advance_to(&mut self, event: &Event, version: i32) {
        let Some((now, answered)) = self.state.as_ref().map(|state| (state.version, state.answered)) else {
            return;
        };
        if version == -1 {
            return;
        }
        if now > version {
            let text = self.state.as_ref().map(State::text).unwrap_or_default();
            self.wrong(event, &format!("version {version} is over, it is {text}"));
            return;
        }
        for missing in now..version {
            if !self.explain(event, Kind::Set, answered..=missing) {
                let text = self.state.as_ref().map(State::text).unwrap_or_default();
                self.wrong(
                    event,
                    &format!("version {} was set by nobody, it is {text}", missing + 1),
                );
                break;
            }
        }
        if let Some(state) = &mut self.state {
            state.answered = version;
            if state.version < version {
                state.version = version;
                state.mzxid = None;
                state.value = None;
            }
        }
    }

    /// Finds an unanswered write that may have caused `event`, and marks it as used so that it cannot also explain
    /// another event. Returns `false` if there is none.
    fn explain(&mut self, event: &Event, kind: Kind, versions: RangeInclusive<i32>) -> bool {
        let found = self.find(event, kind, &versions);
        if let Some(place) = found {
            self.known.unanswered_mut(kind).swap_remove(place);
        }
        found.is_some()
    }

    /// Finds an unanswered write of type `kind` that may have caused `event`. To qualify, a write must have been sent
    /// before the reply that revealed `event` arrived, and its expected version, if any, must be in `versions`. Prefers
    /// writes that have an expected version, and then the newest write, because unconditional and older writes are more
    /// useful for explaining other events.
    fn find(&self, event: &Event, kind: Kind, versions: &RangeInclusive<i32>) -> Option<usize> {
        let records = self.history.records;
        let deadline = records[event.record].returned_ns;
        let fits = |(record, asked): &(usize, i32)| {
            let in_time = records[*record].sent_ns < deadline;
            in_time && (*asked == -1 || versions.contains(asked))
        };
        let writes = self.known.unanswered(kind).iter().enumerate();
        writes
            .filter(|(_, write)| fits(write))
            .max_by_key(|(_, (record, asked))| (*asked != -1, records[*record].sent_ns))
            .map(|(place, _)| place)
    }

    fn wrong(&mut self, event: &Event, complaint: &str) {
        let property = match self.known.owner {
            Some(_) => Property::Ephemerals,
            None => Property::State,
        };
        let text = format!(
            "{}: {complaint}: {}",
            self.path,
            describe(&self.history.records[event.record])
        );
        self.history.violation(property, text);
    }
}

impl State {
    /// Returns the state of a new node whose data and zxids are unknown. Used when the checker infers that a create
    /// request succeeded, although no client got its reply or read its data.
    fn unseen() -> Self {
        Self {
            czxid: None,
            version: 0,
            answered: 0,
            mzxid: None,
            value: None,
            touched_ns: 0,
        }
    }

    fn text(&self) -> String {
        let zxid = |zxid: Option<i64>| zxid.map_or("an unknown zxid".to_owned(), |zxid| format!("{zxid:#x}"));
        format!(
            "version {} of what was made at {}, set at {} to {:?}",
            self.version,
            zxid(self.czxid),
            zxid(self.mzxid),
            self.value
        )
    }
}

/// Returns whether a node with a time to live that was last written at `touched_ns` may have expired by `at_ns`.
const fn has_outlived_ttl(mode: Option<Mode>, touched_ns: u64, at_ns: u64) -> bool {
    matches!(mode, Some(Mode::Ttl(ms) | Mode::TtlSequential(ms)) if at_ns >= touched_ns + ms.unsigned_abs() * 1_000_000)
}
