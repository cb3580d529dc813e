//! Selects the server to sync from. Followers connect to the leader. Observers connect to a follower if configured to
//! do so.
//!
//! Source: `QuorumPeer.findLearnerMaster`, `Observer.findLearnerMaster`. Unlike a zebu observer, a Java observer tries
//! only one follower per election and never falls back to the leader.

use alloc::vec::Vec;

use zebu_node::Host as _;
use zebu_proto::quorum::{HostPort, Member as ConfiguredMember, QuorumConfig};
use zebu_proto::{Millis, Sid};
use zebu_zab::Members;

use crate::member::Member;
use crate::outside::Outside;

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
    pub(crate) last: Option<Sid>,
    /// Time at which the observer started looking for a leader or follower to replicate from.
    pub(crate) absent_since: Option<Millis>,
}

impl<O: Outside> Member<O> {
    /// Returns how long to wait before connecting, in milliseconds. The delay is random, so that a large number of
    /// observers do not connect at the same moment. The first attempt to connect to a follower is not delayed.
    ///
    /// Source: `Observer.waitForReconnectDelay`.
    pub(crate) fn reconnect_delay_ms(&self, out: &mut O) -> u64 {
        let has_masters = self.config.observer_master_port.is_some();
        if !self.peer.is_observer() || has_masters && self.master.absent_since.is_none() {
            return 0;
        }
        out.random_below(self.config.observer_reconnect_delay_ms)
    }

    /// Returns the servers from which this server can receive `leader`'s transactions, in the order in which to try
    /// them.
    pub(crate) fn routes(&mut self, out: &mut O, leader: Sid) -> Vec<Route> {
        let members = self.peer.members();
        let Some(port) = self.config.observer_master_port.filter(|_| self.peer.is_observer()) else {
            return leader_route(members, leader).into_iter().collect();
        };
        let now = out.host().mono();
        let since = *self.master.absent_since.get_or_insert(now);
        let mut routes = masters(members.committed(), leader, port, self.master.last, |end| {
            out.random_below(end)
        });
        // Fall back to the leader if there are no followers to try, or if this observer has been trying them for too
        // long. Falling back sooner would add load to the leader whenever the followers are briefly unavailable.
        if routes.is_empty() || now.since(since) >= self.config.master_timeout_ms {
            routes.extend(leader_route(members, leader));
        }
        routes
    }
}

/// Returns the route to the leader. The leader's addresses are collected from all known ensemble configurations,
/// whether committed or not.
fn leader_route(members: &Members, leader: Sid) -> Option<Route> {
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
    let mut left: Vec<(Sid, &ConfiguredMember)> = voters.collect();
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
