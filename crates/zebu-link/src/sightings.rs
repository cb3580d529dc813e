//! Remembers the addresses from which other members have connected, for the time in which DNS still has their old ones.
//!
//! A pod gets a new address at each restart, and caches hand out the old one for a while. The pod can join at once,
//! but the others could neither call it back nor follow it. The next pod of a rolling upgrade has the same problem
//! after its own restart, so sightings are kept in a file.
//!
//! Addresses are given to other machines, so a sighting is used only while it is *shown*: from the member's own call, or
//! a check by the election port, until the connection to the member ends. Its address is tried after those from DNS, and
//! the server there must pass the checks of TLS and SASL for the configured host name: see [`crate::dial::connect_or`].

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Instant, SystemTime};

use parking_lot::Mutex;
use tokio::sync::watch;
use zebu_proto::quorum::HostPort;

const LOG_TARGET: &str = "zebu_server::ensemble::sightings";

/// How long a sighting is used: longer than usual DNS caches keep an answer, but not forever, because addresses are
/// given to other machines.
const LIFE_S: u64 = 300;
/// Enough for 255 members with the longest host names.
const FILE_BYTES_MAX: u64 = 128 << 10;

/// The latest address of each member that has connected, by its host name in the list of servers.
#[derive(Default)]
pub struct Sightings {
    seen: watch::Sender<BTreeMap<String, Sighting>>,
    /// Locked while the file is written.
    file: Mutex<Option<PathBuf>>,
    /// Held by the one task that waits to write the file.
    queue: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Clone, Copy)]
struct Sighting {
    address: IpAddr,
    /// Seconds since 1970.
    at_s: u64,
    /// Whether the address belongs to a proxy that leads back to this server.
    is_mirror: bool,
    /// When the member was shown to have the address. `None` if another server may have it by now.
    shown_at: Option<Instant>,
}

impl Sighting {
    fn is_usable(&self) -> bool {
        !self.is_mirror && now_s().abs_diff(self.at_s) < LIFE_S
    }
}

impl Sightings {
    /// Loads the sightings of an earlier run from `path`, and saves new ones there. Ignores what is missing or damaged,
    /// because DNS catches up in any case.
    pub fn keep_in(&self, path: PathBuf) {
        let text = File::open(&path).and_then(|file| io::read_to_string(file.take(FILE_BYTES_MAX)));
        self.seen
            .send_replace(text.unwrap_or_default().lines().filter_map(parse).collect());
        *self.file.lock() = Some(path);
    }

    /// Records that the member with this configured host has connected from `address`. Needs a Tokio runtime.
    pub fn record(self: &Arc<Self>, host: &str, address: IpAddr) {
        if host.parse::<IpAddr>().is_ok() {
            return;
        }
        self.seen.send_modify(|seen| {
            let is_mirror = seen.values().any(|old| old.is_mirror && old.address == address);
            // The member may have inherited the address of another one.
            seen.retain(|_, old| old.address != address);
            let at_s = now_s();
            seen.insert(
                host.to_owned(),
                Sighting {
                    address,
                    at_s,
                    is_mirror,
                    shown_at: Some(Instant::now()),
                },
            );
        });
        self.save();
    }

    /// Forgets the sighting of `host` unless it has the `address` at which the host was just reached.
    pub fn reached(self: &Arc<Self>, host: &str, address: IpAddr) {
        self.remove_if(host, |old| old.address != address && !old.is_mirror);
    }

    /// Forgets that `host` was seen at `address`, which belongs to another server now.
    pub fn forget(self: &Arc<Self>, host: &str, address: IpAddr) {
        self.remove_if(host, |old| old.address == address);
    }

    /// Records that `host` was shown to have the remembered `address` still.
    pub fn confirm(&self, host: &str, address: IpAddr) {
        self.seen.send_modify(|seen| {
            if let Some(sighting) = seen.get_mut(host).filter(|sighting| sighting.address == address) {
                sighting.shown_at = Some(Instant::now());
            }
        });
    }

    /// Records that a connection or an attempt that began at `since` has failed. What was shown before is in doubt.
    pub fn doubt(&self, places: &[HostPort], since: Instant) {
        self.seen.send_modify(|seen| {
            for place in places {
                if let Some(sighting) = seen.get_mut(&place.host) {
                    sighting.shown_at.take_if(|at| *at <= since);
                }
            }
        });
    }

    fn remove_if(self: &Arc<Self>, host: &str, is_outdated: impl Fn(&Sighting) -> bool) {
        let is_outdated = self
            .seen
            .send_if_modified(|seen| seen.get(host).is_some_and(&is_outdated) && seen.remove(host).is_some());
        if is_outdated {
            self.save();
        }
    }

    fn save(self: &Arc<Self>) {
        let Ok(waiting) = self.queue.clone().try_lock_owned() else {
            return;
        };
        let this = self.clone();
        tokio::task::spawn_blocking(move || {
            let file = this.file.lock();
            drop(waiting);
            if let Some(Err(error)) = file.as_ref().map(|path| fs::write(path, this.text())) {
                tracing::debug!(target: LOG_TARGET, %error, "cannot save the addresses of other members");
            }
        });
    }

    /// Stops using `address`, through which this server has reached itself.
    pub fn mark_mirror(&self, address: IpAddr) {
        self.seen.send_modify(|seen| {
            for sighting in seen.values_mut() {
                sighting.is_mirror |= sighting.address == address;
            }
        });
    }

    /// Returns those of `places` whose hosts were seen recently and are shown to be there still, with their addresses.
    pub fn of(&self, places: &[HostPort]) -> Vec<(HostPort, SocketAddr)> {
        self.select(places, |sighting| sighting.shown_at.is_some())
    }

    /// Like [`Sightings::of`], for the addresses that are only remembered.
    pub fn doubted(&self, places: &[HostPort]) -> Vec<(HostPort, SocketAddr)> {
        self.select(places, |sighting| sighting.shown_at.is_none())
    }

    fn select(&self, places: &[HostPort], is_wanted: fn(&Sighting) -> bool) -> Vec<(HostPort, SocketAddr)> {
        let seen = self.seen.borrow();
        let found = places.iter().filter_map(|place| {
            let sighting = seen
                .get(&place.host)
                .filter(|seen| seen.is_usable() && is_wanted(seen))?;
            Some((place.clone(), (sighting.address, place.port).into()))
        });
        found.collect()
    }

    /// Waits until one of `places` is seen at an address that is not among the `known` ones.
    pub async fn moved(&self, places: &[HostPort], known: &[SocketAddr]) {
        let mut changes = self.seen.subscribe();
        while self.of(places).iter().all(|(_, address)| known.contains(address)) {
            // The sender is a part of `self`, so this cannot fail.
            let _ = changes.changed().await;
        }
    }

    fn text(&self) -> String {
        let seen = self.seen.borrow();
        let usable = seen.iter().filter(|(_, sighting)| sighting.is_usable());
        usable
            .map(|(host, sighting)| format!("{host} {} {}\n", sighting.address, sighting.at_s))
            .collect()
    }
}

/// The time comes last, so that a line which was cut short has expired.
fn parse(line: &str) -> Option<(String, Sighting)> {
    let mut words = line.split(' ');
    let host = words.next()?.to_owned();
    let sighting = Sighting {
        address: words.next()?.parse().ok()?,
        at_s: words.next()?.parse().ok()?,
        is_mirror: false,
        shown_at: None,
    };
    Some((host, sighting))
}

fn now_s() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

#[cfg(test)]
mod tests {
    use zebu_testkit::wait::until;

    use super::*;

    fn addresses(sightings: &Sightings) -> Vec<String> {
        let places = ["zk1", "zk2", "zk3", "127.0.0.9"].map(|host| HostPort::new(host, 7));
        sightings.of(&places).iter().map(|(_, at)| at.to_string()).collect()
    }

    #[tokio::test]
    async fn recent_sightings_of_host_names_survive_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let start = || {
            let sightings = Arc::new(Sightings::default());
            sightings.keep_in(dir.path().join("seen"));
            sightings
        };
        let expired_and_torn = format!("zk2 127.0.0.2 {}\nzk3 127.0.", now_s() - LIFE_S);
        fs::write(dir.path().join("seen"), expired_and_torn).unwrap();
        let sightings = start();
        sightings.record("127.0.0.9", [127, 0, 0, 3].into());
        sightings.record("zk1", [127, 0, 0, 4].into());
        sightings.record("zk1", [127, 0, 0, 5].into());
        assert_eq!(addresses(&sightings), ["127.0.0.5:7"]);
        let restarted = || {
            let sightings = start();
            assert!(addresses(&sightings).is_empty(), "only remembered");
            sightings.confirm("zk1", [127, 0, 0, 5].into());
            addresses(&sightings)
        };
        until("the file is written", || restarted() == ["127.0.0.5:7"]);
    }

    #[tokio::test]
    async fn a_sighting_ends_when_the_address_or_the_member_turns_up_elsewhere() {
        let (sightings, address) = (Arc::new(Sightings::default()), [127, 0, 0, 4].into());
        sightings.record("zk1", address);
        sightings.record("zk2", address);
        sightings.reached("zk2", address);
        assert_eq!(addresses(&sightings), ["127.0.0.4:7"]);
        sightings.reached("zk2", [127, 0, 0, 5].into());
        assert!(addresses(&sightings).is_empty());
    }

    #[tokio::test]
    async fn an_address_that_leads_back_to_this_server_stays_unused() {
        let (sightings, proxy) = (Arc::new(Sightings::default()), [127, 0, 0, 6].into());
        sightings.record("zk1", proxy);
        sightings.mark_mirror(proxy);
        sightings.record("zk1", proxy);
        assert!(addresses(&sightings).is_empty());
    }
}
