//! Admin commands that report on the ensemble.

use std::sync::atomic::Ordering;

use zebu_proto::Sid;
use zebu_proto::quorum::{HostPort, Member, MemberAddress};

use super::super::json::{Fields, Json};
use super::fields;
use crate::state::shared::{ServerRole, Shared};

/// Returns the server id that admin commands report as the leader's id. On a learner, this is the server from which the
/// learner receives transactions. For an observer, that server may actually be a follower.
fn leader_id(shared: &Shared) -> Sid {
    match shared.role() {
        ServerRole::Leader => shared.config.server_id.unwrap_or_default(),
        _ => Sid(shared.ensemble.leader_stats.master.load(Ordering::Relaxed)),
    }
}

/// Source: `Commands.LeaderCommand`, `QuorumPeer.setLeaderAddressAndId`.
pub(super) fn leader(shared: &Shared) -> Fields {
    if !shared.config.is_distributed() {
        return fields([("error", "server is not initialized".into())]);
    }
    let id = leader_id(shared);
    let membership = shared.ensemble.membership.read().config.clone();
    // If this server is an observer and `observerMasterPort` is set, report only the leader's first address. This
    // matches Java ZooKeeper, where such an observer knows only one address per server.
    let addresses_max = match shared.role() {
        ServerRole::Observer if shared.config.ensemble.observer_master_port.is_some() => 1,
        _ => usize::MAX,
    };
    let mut hosts: Vec<&str> = Vec::new();
    for address in membership.members.get(&id).iter().flat_map(|member| &member.addresses) {
        if hosts.len() < addresses_max && !hosts.contains(&&*address.host) {
            hosts.push(&address.host);
        }
    }
    fields([
        ("is_leader", (shared.role() == ServerRole::Leader).into()),
        ("leader_id", id.0.into()),
        ("leader_ip", hosts.join("|").into()),
    ])
}

/// Lists the observers that are connected to this server.
///
/// Source: `Commands.SyncedObserverConsCommand`, `LearnerHandler.getLearnerHandlerInfo`.
pub(super) fn observers(shared: &Shared) -> Fields {
    let has_observers = matches!(shared.role(), ServerRole::Leader | ServerRole::Follower);
    let observers = shared.ensemble.leader_stats.observers.lock().clone();
    let links = observers.iter().filter(|_| has_observers);
    let links: Vec<_> = links.filter_map(|(sid, link)| Some((sid, link.upgrade()?))).collect();
    let described = links.iter().map(|(sid, link)| {
        let traffic = link.traffic();
        Json::object([
            (
                "remote_socket_address",
                crate::base::java_text::Address(link.peer).to_string().into(),
            ),
            ("sid", sid.0.into()),
            ("established", link.established.0.into()),
            ("queued_packets", traffic.waiting.into()),
            ("queued_packets_size", link.waiting_bytes().into()),
            ("packets_received", traffic.received.into()),
            ("packets_sent", traffic.sent.into()),
            ("requests", traffic.requests.into()),
            ("last_zxid", traffic.last_zxid.into()),
        ])
    });
    fields([
        ("synced_observers", links.len().into()),
        ("observers", Json::List(described.collect())),
    ])
}

/// Resets the packet counters that are shown in the list of observers.
pub(super) fn reset_observers(shared: &Shared) -> Fields {
    let observers = shared.ensemble.leader_stats.observers.lock().clone();
    for link in observers.iter().filter_map(|(_, link)| link.upgrade()) {
        link.reset_traffic();
    }
    Vec::new()
}

/// Source: `Commands.VotingViewCommand`.
pub(super) fn voting_view(shared: &Shared) -> Fields {
    let view = |member: &Member| {
        Json::object([
            ("server_addresses", texts(&member.addresses, quorum_address)),
            ("election_addresses", texts(&member.addresses, election_address)),
            (
                "client_address",
                member
                    .client
                    .as_ref()
                    .map(HostPort::to_string)
                    .unwrap_or_default()
                    .into(),
            ),
            ("learner_type", member.role.name().into()),
        ])
    };
    let membership = shared.ensemble.membership.read().config.clone();
    let voters = membership.participants().filter(|_| shared.config.is_distributed());
    let voters = voters.map(|(sid, member)| (sid.to_string(), view(member)));
    fields([("current_config", Json::Object(voters.collect()))])
}

/// Source: `Commands.ZabStateCommand`.
pub(super) fn zab_state(shared: &Shared) -> Fields {
    // As in Java ZooKeeper, a server that is looking for a leader reports an empty state.
    if !shared.config.is_distributed() || !shared.role().is_serving() {
        return fields([("voting", false.into()), ("zabstate", "".into())]);
    }
    let sid = shared.config.server_id.unwrap_or_default();
    let membership = shared.ensemble.membership.read().config.clone();
    let own = membership.members.get(&sid);
    let addresses = own.map(|member| &member.addresses[..]).unwrap_or_default();
    let client = shared.clients.addresses.get().copied().unwrap_or_default();
    let client = client[0].or(client[1]).map(|address| address.to_string());
    let zxid = shared.replica.read().reported_zxid();
    fields([
        ("myid", sid.0.into()),
        ("is_leader", (shared.role() == ServerRole::Leader).into()),
        ("quorum_address", described(addresses, quorum_address)),
        ("election_address", described(addresses, election_address)),
        ("client_address", client.unwrap_or_default().into()),
        ("voting", membership.is_participant(sid).into()),
        ("last_zxid", zxid.to_string().into()),
        ("zab_epoch", zxid.epoch().0.into()),
        ("zab_counter", zxid.counter().into()),
        ("zabstate", "broadcast".into()),
    ])
}

fn quorum_address(address: &MemberAddress) -> HostPort {
    HostPort::new(&address.host, address.quorum_port)
}

fn election_address(address: &MemberAddress) -> HostPort {
    HostPort::new(&address.host, address.election_port)
}

fn texts(addresses: &[MemberAddress], select: fn(&MemberAddress) -> HostPort) -> Json {
    let texts: Vec<String> = addresses.iter().map(|address| select(address).to_string()).collect();
    texts.into()
}

/// Describes this server's addresses as JSON. Java ZooKeeper first connects to each address to check that it is
/// reachable. zebu skips this check, because the server is itself listening on these addresses.
///
/// Source: the getters of `MultipleAddresses`.
fn described(addresses: &[MemberAddress], select: fn(&MemberAddress) -> HostPort) -> Json {
    let all: Vec<HostPort> = addresses.iter().map(select).collect();
    let texts = texts(addresses, select);
    let one = all.first().map(HostPort::to_string).unwrap_or_default();
    let wildcards: Vec<String> = all.iter().map(|address| format!("0.0.0.0:{}", address.port)).collect();
    let ports: Vec<u16> = all.iter().map(|address| address.port).collect();
    let hosts: Vec<&str> = all.iter().map(|address| &*address.host).collect();
    Json::object([
        ("empty", all.is_empty().into()),
        ("all_addresses", texts.clone()),
        ("wildcard_addresses", wildcards.into()),
        ("all_ports", ports.into()),
        ("all_host_strings", hosts.into()),
        ("reachable_address", one.clone().into()),
        ("all_reachable_addresses", texts.clone()),
        ("all_reachable_addresses_or_all", texts),
        ("reachable_or_one", one.clone().into()),
        ("one", one.into()),
    ])
}
