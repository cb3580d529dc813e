//! Reacts to changes in the list of ensemble members: moves the client port, and collects the members' election
//! addresses.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use zebu_config::Listen;
use zebu_proto::Sid;
use zebu_proto::quorum::{HostPort, MemberAddress};
use zebu_zab::Members;

use crate::state::shared::Shared;

const LOG_TARGET: &str = "zebu_server::ensemble::membership";

/// Timeout for resolving the client port's host name. The lookup is retried on timeout.
const LOOK_UP: Duration = Duration::from_secs(12);
/// Pause before retrying a failed host name lookup.
const LOOK_UP_AGAIN: Duration = Duration::from_secs(1);

/// Client port state.
pub(super) struct ClientPort {
    listen: Listen,
    /// This server's client address according to the latest ensemble configuration.
    address: Option<HostPort>,
}

impl ClientPort {
    pub(super) fn new(listen: Listen) -> Arc<Mutex<Self>> {
        Arc::new(Mutex::new(Self { listen, address: None }))
    }
}

/// Starts a task to move the client port if its address in the ensemble configuration has changed.
pub(super) fn follow_client_address(
    runtime: &Handle,
    shared: &Arc<Shared>,
    port: &Arc<Mutex<ClientPort>>,
    wanted: HostPort,
) {
    let before = port.lock().address.replace(wanted.clone());
    if before.as_ref() != Some(&wanted) {
        runtime.spawn(move_clients(shared.clone(), port.clone(), wanted));
    }
}

/// Moves the client port to `address`, unless it is already open there. This is a separate task, because resolving a
/// host name would block the node thread for too long.
async fn move_clients(shared: Arc<Shared>, port: Arc<Mutex<ClientPort>>, address: HostPort) {
    let mut is_logged = false;
    loop {
        let found = shared
            .ensemble
            .names
            .find(std::slice::from_ref(&address), LOOK_UP)
            .await;
        let error = {
            let mut port = port.lock();
            if port.address.as_ref() != Some(&address) {
                return;
            }
            match found.into_iter().next() {
                Some((_, Ok(addresses))) => {
                    let listen = listen_at(&addresses, address.port);
                    let there = port.listen;
                    // Reopen the port only if clients cannot already reach it at the new address. A port that is open
                    // on all interfaces needs reopening only if the port number has changed.
                    if listen.port != there.port || (there.host.is_some() && there.host != listen.host) {
                        shared.clients.new_port.put(listen);
                        port.listen = listen;
                    }
                    return;
                }
                Some((_, Err(error))) => Some(error),
                None => None,
            }
        };
        if let Some(error) = error.filter(|_| !is_logged) {
            tracing::error!(target: LOG_TARGET, %error, %address, "cannot resolve the new address of the client port; keeping the old address and retrying every second");
            is_logged = true;
        }
        tokio::time::sleep(LOOK_UP_AGAIN).await;
    }
}

/// Chooses which of a host name's IP addresses to listen on. The choice is the same as when the configuration file is
/// loaded.
fn listen_at(addresses: &[SocketAddr], port: u16) -> Listen {
    let addresses: Vec<IpAddr> = addresses.iter().map(SocketAddr::ip).collect();
    Listen {
        host: zebu_config::preferred(&addresses).filter(|ip| !ip.is_unspecified()),
        port,
    }
}

/// Returns each member's election addresses, collected from all ensemble configurations that this server knows about.
pub(super) fn election_addresses(members: &Members) -> BTreeMap<Sid, Vec<HostPort>> {
    let mut known: BTreeMap<Sid, Vec<HostPort>> = BTreeMap::new();
    for (sid, member) in members.known().flat_map(|config| &config.members) {
        let addresses = known.entry(*sid).or_default();
        for address in member.addresses.iter().map(MemberAddress::election) {
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
    }
    known
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_host_name_resolves_as_it_does_in_the_configuration_file() {
        let [six, four] = ["[::1]:0", "127.0.0.1:0"].map(|address| address.parse::<SocketAddr>().unwrap());
        let at = |host| Listen { host, port: 2181 };
        assert_eq!(listen_at(&[six, four], 2181), at(Some(four.ip())));
        assert_eq!(listen_at(&[six], 2181), at(Some(six.ip())));
        assert_eq!(listen_at(&["0.0.0.0:0".parse().unwrap()], 2181), at(None));
    }
}
