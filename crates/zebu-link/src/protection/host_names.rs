//! The names that the certificates of servers are compared with.

use std::collections::BTreeMap;
use std::net::{IpAddr, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::runtime::Handle;
use zebu_config::Config;

/// Maximum number of addresses whose names are kept or being looked up.
const ADDRESSES_MAX: usize = 64;
/// How long a name is used. A joining server tries again at least once a minute.
const NAME_LIFE: Duration = Duration::from_secs(120);

/// Returns the hosts in this server's own `server.N` line. Returns none if the line has a placeholder, such as `0.0.0.0`,
/// or `localhost` among servers on other machines: the others then know this server by another name.
pub(super) fn own_hosts(config: &Config) -> Vec<String> {
    let members = &config.ensemble.membership.members;
    let own = config.server_id.and_then(|sid| members.get(&sid));
    let hosts: Vec<_> = own
        .iter()
        .flat_map(|own| &own.addresses)
        .map(|address| address.host.clone())
        .collect();
    let is_local = |host: &str| host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback());
    let are_all_local = members
        .values()
        .flat_map(|member| &member.addresses)
        .all(|address| is_local(&address.host));
    let is_placeholder = |host: &String| {
        host.parse().is_ok_and(|address: IpAddr| address.is_unspecified()) || is_local(host) && !are_all_local
    };
    match hosts.iter().any(is_placeholder) {
        true => Vec::new(),
        false => hosts,
    }
}

/// The DNS names of servers that want to join, and have no `server.N` line here yet.
#[derive(Default)]
pub(super) struct Newcomers(Arc<Mutex<BTreeMap<IpAddr, Lookup>>>);

#[derive(Default)]
struct Lookup {
    name: Option<String>,
    /// `None` while the lookup runs.
    finished: Option<Instant>,
}

impl Newcomers {
    /// Returns the last known name of `address`, and looks it up for the next call. The threads that serve the ports
    /// must not wait for DNS, so a newcomer is admitted at its second attempt.
    pub(super) fn name(&self, address: IpAddr, runtime: &Handle) -> Option<String> {
        let mut lookups = self.0.lock();
        lookups.retain(|_, lookup| lookup.finished.is_none_or(|at| at.elapsed() < NAME_LIFE));
        let is_new = !lookups.contains_key(&address);
        if is_new && lookups.len() >= ADDRESSES_MAX {
            return None;
        }
        let lookup = lookups.entry(address).or_default();
        if is_new || lookup.finished.take().is_some() {
            let lookups = self.0.clone();
            runtime.spawn_blocking(move || {
                let (name, finished) = (confirmed_name(address), Some(Instant::now()));
                lookups.lock().insert(address, Lookup { name, finished });
            });
        }
        lookup.name.clone()
    }
}

/// Returns the name of an address, if that name leads back to the address. The owner of an address can give it any name.
fn confirmed_name(address: IpAddr) -> Option<String> {
    let name = dns_lookup::lookup_addr(&address).ok()?;
    let mut addresses = (name.as_str(), 0).to_socket_addrs().ok()?;
    addresses.any(|found| found.ip() == address).then_some(name)
}
