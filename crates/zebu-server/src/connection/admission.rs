//! Limits the number of connections to each port, both in total and per client address. Also keeps connections from
//! using up all file descriptors.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd;
use std::sync::Arc;

use parking_lot::Mutex;
use zebu_config::Limits;

const LOG_TARGET: &str = "zebu_server::admission";

/// Number of file descriptors reserved for files. The server needs about a dozen for the current and next transaction
/// log files, a snapshot, the data and log directories, and the small files in those directories. In addition, each
/// four-letter command may have one file open at a time.
const DESCRIPTORS_OF_FILES: u64 = 16;
/// Number of file descriptors reserved for connections from other servers. The same number is also reserved for HTTP
/// connections. See [`User`] for which connections take priority.
const DESCRIPTORS_OF_CONNECTIONS: u64 = 16;

/// Number of connections from each client address, for `maxClientCnxns`.
type PerAddress = Arc<Mutex<HashMap<IpAddr, u32>>>;

/// Admission control for one client port. As in Java ZooKeeper, the limits apply to each port separately. A connection
/// counts as soon as it is accepted, even if the client never sends anything.
///
/// Source: `ServerCnxnFactory` (each port has its own instance).
#[derive(Clone, Default)]
pub(crate) struct Admission {
    per_address: PerAddress,
}

/// Guard that counts one connection toward the limits until dropped.
pub(crate) struct Place {
    per_address: PerAddress,
    address: IpAddr,
}

/// The connection limit that has been reached.
#[derive(Debug, PartialEq, Eq)]
enum OverLimit {
    /// The limit for all connections to the port.
    All(u32),
    /// The limit for connections from one address.
    Address(u32),
}

impl Admission {
    /// Counts a new connection toward the connection limits. Returns `None` if a limit would be exceeded. The caller
    /// then closes the connection immediately, as Java ZooKeeper does.
    pub(crate) fn admit(&self, limits: &Limits, peer: SocketAddr) -> Option<Place> {
        match self.count_in(limits, peer.ip()) {
            Ok(place) => return Some(place),
            Err(OverLimit::All(limit)) => {
                tracing::warn!(target: LOG_TARGET, %peer, limit, "connection closed: too many connections (maxCnxns)");
            }
            Err(OverLimit::Address(limit)) => {
                tracing::warn!(target: LOG_TARGET, %peer, limit, "connection closed: too many connections from this address (maxClientCnxns; 0 means no limit)");
            }
        }
        None
    }

    fn count_in(&self, limits: &Limits, address: IpAddr) -> Result<Place, OverLimit> {
        let mut per_address = self.per_address.lock();
        if let Some(max) = limits.max_cnxns
            && per_address.values().sum::<u32>() >= max.get()
        {
            return Err(OverLimit::All(max.get()));
        }
        let count = per_address.entry(address).or_default();
        if let Some(max) = limits.max_client_cnxns
            && *count >= max.get()
        {
            return Err(OverLimit::Address(max.get()));
        }
        *count += 1;
        Ok(Place {
            per_address: self.per_address.clone(),
            address,
        })
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut per_address = self.per_address.lock();
        if let Some(count) = per_address.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                per_address.remove(&self.address);
            }
        }
    }
}

/// The kinds of peer that connect to this server, in order of priority. As file descriptors run out, the server refuses
/// ZooKeeper clients first, then HTTP clients, and other servers last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum User {
    /// Another ensemble member. These connections have the highest priority, because the ensemble needs them to elect
    /// and keep a leader.
    Server,
    /// An HTTP client, such as a health probe. HTTP clients take priority over ZooKeeper clients, because an
    /// orchestrator such as Kubernetes may restart the server if a probe fails.
    Http,
    /// A ZooKeeper client.
    Client,
}

/// Reserves some file descriptors for files, so that connections cannot use them.
pub(crate) struct Descriptors {
    /// A connection is accepted only if its file descriptor number is below this limit. That leaves some descriptors
    /// free for higher-priority connections and for files. Without a free descriptor, the server could not open its
    /// next transaction log file and would have to stop.
    max: u64,
}

impl Descriptors {
    pub(crate) fn of(user: User) -> Self {
        // If the open-file limit cannot be read, assume there is none.
        let limit = rlimit::getrlimit(rlimit::Resource::NOFILE).map_or(u64::MAX, |(limit, _)| limit);
        Self::below(limit, user)
    }

    /// Computes how many file descriptors may be in use before the server refuses the given kind of connection (server,
    /// HTTP or client). `limit` is the process's open-file limit.
    fn below(limit: u64, user: User) -> Self {
        // Reserve at most a quarter of all file descriptors in total, in case the open-file limit is very low.
        let [files, connections] =
            [DESCRIPTORS_OF_FILES, DESCRIPTORS_OF_CONNECTIONS].map(|count| count.min(limit / 12));
        let reserved = match user {
            User::Server => files,
            User::Http => files + connections,
            User::Client => files + 2 * connections,
        };
        Self { max: limit - reserved }
    }

    /// Returns whether too few file descriptors are left to accept this socket. The kernel always assigns the lowest
    /// free descriptor, so if the socket has descriptor N, at least N others are in use.
    pub(crate) fn are_short(&self, socket: &impl AsRawFd) -> bool {
        u64::try_from(socket.as_raw_fd()).is_ok_and(|number| number >= self.max)
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU32;

    use super::*;

    #[test]
    fn descriptors_are_reserved_for_files_then_servers_then_http() {
        let max = |limit| [User::Server, User::Http, User::Client].map(|user| Descriptors::below(limit, user).max);
        assert_eq!(max(1024), [1008, 992, 976]);
        assert_eq!(max(120), [110, 100, 90]);
        let clients = Descriptors::below(1024, User::Client);
        assert!(clients.are_short(&976) && !clients.are_short(&975));
    }

    #[test]
    fn slot_is_released_when_the_connection_ends() {
        let limits = Limits {
            max_client_cnxns: NonZeroU32::new(1),
            max_cnxns: NonZeroU32::new(2),
            ..Limits::default()
        };
        let [one, two, three] = [1, 2, 3].map(|last| IpAddr::from([10, 0, 0, last]));
        let admission = Admission::default();
        let first = admission.count_in(&limits, one).ok();
        assert_eq!(admission.count_in(&limits, one).err(), Some(OverLimit::Address(1)));
        let _second = admission.count_in(&limits, two).ok();
        assert_eq!(admission.count_in(&limits, three).err(), Some(OverLimit::All(2)));
        drop(first);
        assert!(admission.count_in(&limits, one).is_ok());
    }
}
