//! Tracks the requests that this server has sent to the leader and that are still unanswered.

use alloc::collections::{BTreeMap, VecDeque};

use zebu_proto::SessionId;
use zebu_zab::LearnerId;

/// Identifies who is waiting for the leader's reply: a client of this server, or a client of one of its observers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AskedBy {
    /// A client of this server.
    Here,
    /// A client of the given observer. The observer uses this server as its relay to the leader.
    Observer(LearnerId),
}

/// Requests that are awaiting a reply from the leader. They were sent on behalf of clients that are connected to this
/// server or to one of its observers.
#[derive(Debug)]
pub(crate) struct Asked {
    /// Clients with a pending `sync` request, oldest first. The leader replies in the same order.
    syncs: VecDeque<AskedBy>,
    /// Reconnecting clients that are waiting for the leader to confirm that their sessions still exist. Replies for
    /// different sessions can arrive in any order.
    revalidations: BTreeMap<SessionId, VecDeque<AskedBy>>,
}

impl Asked {
    pub(crate) const fn new() -> Self {
        Self {
            syncs: VecDeque::new(),
            revalidations: BTreeMap::new(),
        }
    }

    /// Records that a sync was sent to the leader.
    pub(crate) fn sync(&mut self, by: AskedBy) {
        self.syncs.push_back(by);
    }

    /// Records the leader's reply to the oldest `sync` request. Returns the client that was waiting for it, if any.
    pub(crate) fn synced(&mut self) -> Option<AskedBy> {
        self.syncs.pop_front()
    }

    /// Records that a REVALIDATE request was sent to the leader to ask whether a session exists.
    pub(crate) fn revalidate(&mut self, session: SessionId, by: AskedBy) {
        self.revalidations.entry(session).or_default().push_back(by);
    }

    /// Records the leader's reply to a REVALIDATE request. Returns the client that was waiting for it, if any.
    pub(crate) fn revalidated(&mut self, session: SessionId) -> Option<AskedBy> {
        let waiting = self.revalidations.get_mut(&session)?;
        let by = waiting.pop_front();
        if waiting.is_empty() {
            self.revalidations.remove(&session);
        }
        by
    }

    /// Returns whether a client of this server still has a REVALIDATE request pending for `session`. Call this right
    /// after handling a REVALIDATE reply, to detect that the client has reconnected again in the meantime.
    pub(crate) fn has_asked_again(&self, session: SessionId) -> bool {
        let waiting = self.revalidations.get(&session);
        waiting.is_some_and(|waiting| waiting.contains(&AskedBy::Here))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_go_to_the_servers_that_have_asked() {
        let mut asked = Asked::new();
        let observer = AskedBy::Observer(LearnerId(7));
        let (one, other) = (SessionId(1), SessionId(2));
        for by in [AskedBy::Here, observer, AskedBy::Here] {
            asked.sync(by);
        }
        asked.revalidate(one, observer);
        asked.revalidate(one, AskedBy::Here);
        asked.revalidate(other, AskedBy::Here);
        assert_eq!(asked.revalidated(other), Some(AskedBy::Here));
        assert_eq!(asked.revalidated(one), Some(observer));
        assert!(asked.has_asked_again(one));
        assert_eq!(asked.revalidated(one), Some(AskedBy::Here));
        assert!(!asked.has_asked_again(one));
        assert_eq!(asked.revalidated(one), None);
        assert_eq!(asked.revalidations.len(), 0);
        let order = [asked.synced(), asked.synced(), asked.synced(), asked.synced()];
        assert_eq!(order, [Some(AskedBy::Here), Some(observer), Some(AskedBy::Here), None]);
    }
}
