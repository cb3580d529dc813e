//! Selects the server to sync from. Followers connect to the leader. Observers connect to a follower if configured to
//! do so.
//!
//! Source: `QuorumPeer.findLearnerMaster`, `Observer.findLearnerMaster`. Unlike a zebu observer, a Java observer tries
//! only one follower per election and never falls back to the leader.

use alloc::vec::Vec;

use zebu_proto::quorum::{HostPort, QuorumConfig};
use zebu_proto::{Millis, Sid};
use zebu_zab::Members;

/// A server to sync from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// Server id.
    pub sid: Sid,
    /// Addresses on which the server accepts learners.
    pub addresses: Vec<HostPort>,
}

/// The server that an observer syncs from.
#[derive(Debug, Default)]
pub(crate) struct Master {
    /// The server to which the observer is connected, or was last connected.
    last: Option<Sid>,
    /// Time at which the observer started looking for a leader or follower to replicate from.
    absent_since: Option<Millis>,
}

impl Master {
    pub(crate) const fn connected(&mut self, sid: Sid) {
        self.last = Some(sid);
    }

    /// Stops the timer that makes an observer give up on the followers.
    pub(crate) const fn synchronized(&mut self) {
        self.absent_since = None;
    }

    pub(crate) const fn is_first_attempt(&self) -> bool {
        self.absent_since.is_none()
    }

    /// Returns the servers from which this server can receive `leader`'s transactions, in the order in which to try
    /// them.
    pub(crate) fn routes(
        &mut self,
        members: &Members,
        leader: Sid,
        port: u16,
        timeout_ms: u64,
        now: Millis,
        random_below: impl FnMut(u64) -> u64,
    ) -> Vec<Route> {
        let since = *self.absent_since.get_or_insert(now);
        let mut routes = masters(members.committed(), leader, port, self.last, random_below);
        // Fall back to the leader if there are no followers to try, or if this observer has been trying them for too
        // long. Falling back sooner would add load to the leader whenever the followers are briefly unavailable.
        if routes.is_empty() || now.since(since) >= timeout_ms {
            routes.extend(leader_route(members, leader));
        }
        routes
    }
}

/// Returns the route to the leader. The leader's addresses are collected from all known ensemble configurations,
/// whether committed or not.
pub(crate) fn leader_route(members: &Members, leader: Sid) -> Option<Route> {
    let mut addresses: Vec<HostPort> = Vec::new();
    for config in members.known() {
        let known = config.members.get(&leader);
        for address in known.into_iter().flat_map(|member| &member.addresses) {
            let address = address.quorum();
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
    }
    (!addresses.is_empty()).then_some(Route { sid: leader, addresses })
}

/// Returns routes to all voters except the leader. The order is random, except that the voter this observer was
/// previously connected to (`last`) goes at the end.
fn masters(
    config: &QuorumConfig,
    leader: Sid,
    port: u16,
    last: Option<Sid>,
    mut random_below: impl FnMut(u64) -> u64,
) -> Vec<Route> {
    let voters = config.participants().filter(|(sid, _)| *sid != leader);
    let mut left: Vec<_> = voters.collect();
    let mut routes = Vec::new();
    while !left.is_empty() {
        let at = usize::try_from(random_below(left.len() as u64)).unwrap_or(0);
        let (sid, member) = left.swap_remove(at);
        let hosts = member.addresses.iter();
        routes.push(Route {
            sid,
            addresses: hosts.map(|address| HostPort::new(&address.host, port)).collect(),
        });
    }
    routes.sort_by_key(|route| Some(route.sid) == last);
    routes
}

#[cfg(test)]
mod tests {
    use alloc::format;
    use alloc::sync::Arc;
    use alloc::vec;

    use super::*;

    #[test]
    fn an_observer_tries_every_follower_and_its_previous_one_last() {
        let mut config = QuorumConfig::default();
        for sid in 1..=5 {
            let role = if sid == 5 { ":observer" } else { "" };
            config
                .add(&format!("server.{sid}"), &format!("host{sid}:1:2{role}"))
                .unwrap();
        }
        let mut firsts = [0; 5];
        for draw in 0..100 {
            let routes = masters(&config, Sid(2), 2191, Some(Sid(4)), |end| draw % end);
            let mut sids: Vec<i64> = routes.iter().map(|route| route.sid.0).collect();
            assert_eq!(sids.last(), Some(&4));
            firsts[usize::try_from(sids[0]).unwrap()] += 1;
            sids.sort_unstable();
            assert_eq!(sids, [1, 3, 4]);
            let third = routes.iter().find(|route| route.sid == Sid(3)).unwrap();
            assert_eq!(third.addresses, [HostPort::new("host3", 2191)]);
        }
        assert!(firsts[1] > 20 && firsts[3] > 20, "{firsts:?}");
        let members = Members::new(Arc::new(config));
        let route = leader_route(&members, Sid(2)).unwrap();
        assert_eq!((route.sid, route.addresses), (Sid(2), vec![HostPort::new("host2", 1)]));
        assert_eq!(leader_route(&members, Sid(9)), None);
    }
}
