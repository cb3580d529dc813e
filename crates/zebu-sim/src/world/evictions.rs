//! An operator who ends sessions, as `zebu session end` does. To the checks of the guarantees, such an end is an expiry.

use zebu_node::EndAnswer;
use zebu_proto::SessionId;

use super::*;
use crate::swarm::one_of;

const REPEAT_MS: u64 = 100;

/// The sessions whose end the operator has asked for.
#[derive(Default)]
pub(super) struct Evictions(BTreeSet<SessionId>);

impl Evictions {
    pub(super) fn is_wanted(&self, session: SessionId) -> bool {
        self.0.contains(&session)
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Request {
    pub(super) side: Side,
    session: SessionId,
    /// Whether the server has known the session.
    was_found: bool,
}

impl World {
    pub(super) fn evict_by_chance(&mut self) {
        if self.is_healed {
            return;
        }
        let pause = self.random.between(50, 3000);
        self.at(pause, Event::Evict);
        let sessions = Vec::from_iter(self.clients.iter().map(|client| client.session));
        let server = one_of(&mut self.random, &Vec::from_iter(0..self.servers.len()));
        let request = Request {
            side: self.side(server),
            session: one_of(&mut self.random, &sessions),
            was_found: false,
        };
        self.at(0, Event::EndSession(request));
    }

    /// Repeats a request until it is refused or the session is gone, and checks the latter.
    pub(super) fn pursue_eviction(&mut self, request: Request) -> Outcome<()> {
        if self.is_healed {
            return Ok(());
        }
        let Request {
            side,
            session,
            was_found,
        } = request;
        match self.end_session(side, session)? {
            EndAnswer::Unknown if was_found && self.checker.is_open(session) => {
                return Err(self.violation(format!(
                    "the operator is told that the open session {session} has ended"
                )));
            }
            EndAnswer::Unknown => self.report.evictions += u64::from(was_found),
            EndAnswer::Ending { .. } => self.at(
                REPEAT_MS,
                Event::EndSession(Request {
                    was_found: true,
                    ..request
                }),
            ),
            EndAnswer::NoLeader => self.at(REPEAT_MS, Event::EndSession(request)),
            EndAnswer::JavaLeader | EndAnswer::OutOfReach => {}
        }
        Ok(())
    }

    pub(super) fn end_session(&mut self, side: Side, session: SessionId) -> Outcome<EndAnswer> {
        if !self.servers[side.server].is_zebu() {
            return Ok(EndAnswer::JavaLeader);
        }
        self.evictions.0.insert(session);
        let mut answer = EndAnswer::NoLeader;
        self.act(side, |member, machine| {
            answer = member.end_session(machine, session);
            Ok(())
        })?;
        self.trace(side.server, || format!("an operator ends {session}: {answer:?}"));
        Ok(answer)
    }

    /// Checks and records a leader's decision to end a session.
    pub(super) fn check_eviction(&mut self, epoch: Epoch, session: SessionId) -> Result<(), String> {
        self.checker.session_ends(epoch, session);
        match self.evictions.is_wanted(session) {
            true => Ok(()),
            false => Err(format!("it ends session {session}, for which no operator has asked")),
        }
    }
}
