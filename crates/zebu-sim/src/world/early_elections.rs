//! Checks "Early elections take nothing away" of `docs/guarantees.md` (I24).

use zebu_proto::SessionId;
use zebu_zab::RoleEnd;

use super::*;

#[derive(Default)]
pub(super) struct EarlyElections {
    /// The servers that have given up on a silent one and have not served since, each with its epoch.
    impatient: BTreeMap<usize, Epoch>,
    /// The newest epoch if its election was early, until a fault occurs for which Java would elect too.
    epoch: Option<Epoch>,
    /// The sessions that have outlived a leader whom Java would have kept: that leader's epoch, and the session's timeout.
    inherited: BTreeMap<SessionId, (Epoch, u64)>,
}

impl EarlyElections {
    pub(super) const fn note_noticed_fault(&mut self) {
        self.epoch = None;
    }

    /// Records that a server serves again, or has lost its memory.
    pub(super) fn forget(&mut self, index: usize) {
        self.impatient.remove(&index);
    }
}

impl World {
    /// Records the reason that a server logs for the end of its role or of a link. A limit for silence can be as long as
    /// `syncLimit`, and a server can leave with those that have reached `syncLimit`. Neither is early.
    pub(super) fn note_reason(&mut self, index: usize, link: Option<LearnerId>, why: &str) {
        if link.is_none() && why == RoleEnd::Retired.text() {
            self.note_resignation(index);
        }
        if why.contains("silenceLimitMs")
            && let Some(link) = link.and_then(|id| self.conns.get(&id))
            && link.heard_at[usize::from(link.leader.server == index)] + self.sync_limit_ms() > self.now + TICK_MS
            && let Some(epoch) = self.servers[index].source.epoch
        {
            self.early.impatient.insert(index, epoch);
        }
    }

    /// Records that `leader` has established `epoch`, and checks that no dead session outlives two early elections.
    pub(super) fn check_election(&mut self, leader: usize, epoch: Epoch) -> Result<(), String> {
        let Some((&before, &predecessor)) = self.reigns.range(..epoch).next_back() else {
            return Ok(());
        };
        let sessions = self.checker.open_sessions();
        if predecessor.kept_by_java_until > self.now {
            let inherited = sessions
                .iter()
                .map(|(session, open)| (*session, (before, open.timeout_ms)));
            self.early.inherited.extend(inherited);
        }
        let has_elected = |index: usize| {
            let link = self.servers[index].leader_link.and_then(|id| self.conns.get(&id));
            index == leader || link.is_some_and(|link| link.leader.server == leader && link.is_whole())
        };
        let mut impatient = self.early.impatient.iter();
        let is_early =
            self.servers[leader].is_zebu() && impatient.any(|(index, left)| *left == before && has_elected(*index));
        let was_early = std::mem::replace(&mut self.early.epoch, is_early.then_some(epoch)) == Some(before);
        let dead = sessions.iter().find(|(session, open)| {
            let last_packet = self.lifetimes.last_packet(**session);
            last_packet.is_some_and(|at| at.max(open.written_at) < predecessor.since)
        });
        match dead.filter(|_| is_early && was_early) {
            Some((session, _)) => Err(format!(
                "a dead session outlives two early elections (I24): {session} has had no packet since before {} ms",
                predecessor.since
            )),
            None => Ok(()),
        }
    }

    /// Checks that a session which the leader of `epoch` has expired would not still live under a Java leader.
    pub(super) fn check_not_sooner(&self, session: SessionId, epoch: Epoch) -> Result<(), String> {
        let Some((replaced, timeout_ms)) = self.early.inherited.get(&session) else {
            return Ok(());
        };
        let lives_until = self.reigns[replaced].kept_by_java_until + timeout_ms;
        let is_promised = *replaced < epoch
            && self.has_zebu_leader(Some(epoch))
            && !self.evictions.is_wanted(session)
            && !self.may_have_jumped_over(epoch, session, self.now);
        match is_promised && self.now < lives_until {
            true => Err(format!(
                "an early election ends a session sooner than Java would (I24): {session}, by {} ms",
                lives_until - self.now
            )),
            false => Ok(()),
        }
    }
}
