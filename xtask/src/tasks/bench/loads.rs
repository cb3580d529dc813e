//! The loads of the benchmark.

use std::fmt;

/// A load pattern to benchmark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Workload {
    /// What the results call the operation.
    label: &'static str,
    /// The load's name for the generator.
    pub op: &'static str,
    /// Size of each znode's data, in bytes.
    pub data_bytes: u32,
    /// Number of connections.
    pub connections: u32,
    /// Number of outstanding requests per connection.
    pub outstanding: u32,
    /// If set, so many requests are due each second, at random times. `outstanding` is then only a limit.
    pub rate: Option<u32>,
}

impl Workload {
    const fn of(label: &'static str, op: &'static str, data_bytes: u32) -> Self {
        Self {
            label,
            op,
            data_bytes,
            connections: 1,
            outstanding: 1,
            rate: None,
        }
    }

    /// Returns this load for other numbers of connections and outstanding requests.
    pub const fn with(self, connections: u32, outstanding: u32) -> Self {
        Self {
            connections,
            outstanding,
            ..self
        }
    }

    /// Returns whether the stand-in or the floor can show a ceiling for this load. They keep neither nodes nor watches.
    pub fn has_ceiling(&self) -> bool {
        ![LOCK.op, WATCHERS.op, INSERTS.op].contains(&self.op) && self.rate.is_none()
    }

    /// Returns whether each request must be made durable, so that the floor is the ceiling.
    pub fn only_writes(&self) -> bool {
        [SET.op, CREATE.op, MULTI.op, SESSIONS.op].contains(&self.op)
    }
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.rate {
            Some(rate) => write!(f, "{}, {rate} arrivals a second", self.label),
            None => write!(f, "{}, {} x {}", self.label, self.connections, self.outstanding),
        }
    }
}

const GET: Workload = Workload::of("get 1 KB", "get", 1024);
/// One client that sets a node and waits for the reply.
pub const SET: Workload = Workload::of("set 100 B", "set", 100);
const CREATE: Workload = Workload::of("create 100 B", "create", 100);
const MULTI: Workload = Workload::of("multi of ten", "multi", 100);
const MIXED: Workload = Workload::of("90 % reads", "mixed", 100);
const LOCK: Workload = Workload::of("one lock", "lock", 0).with(32, 1);
const WATCHERS: Workload = Workload::of("last watcher", "watch", 0).with(10_000, 1);

/// Clients like the replicas of a table in ClickHouse.
pub const INSERTS: Workload = Workload::of("multi of five and list", "inserts", 100).with(32, 1);

/// Writes that do not depend on replies. On a slow disk, those of one connection are two syncs apart on average, at which
/// chance most often makes a client look like one that waits for each reply.
pub const ARRIVALS: Workload = Workload {
    rate: Some(2000),
    ..SET.with(8, 1000)
};

/// Clients that connect, open a session, close it and disconnect, again and again.
pub const SESSIONS: Workload = Workload::of("new sessions", "sessions", 0).with(32, 1);

/// The loads for one server and for three. First come the clients that wait for each reply.
pub const PLAIN: [Workload; 15] = [
    GET,
    SET,
    SET.with(8, 1),
    SET.with(32, 1),
    CREATE.with(32, 1),
    SET.with(256, 1),
    INSERTS,
    LOCK,
    SESSIONS,
    WATCHERS,
    GET.with(32, 100),
    MIXED.with(32, 100),
    SET.with(32, 100),
    CREATE.with(32, 100),
    MULTI.with(32, 100),
];

/// The loads for a slow disk.
pub const SLOW_DISK: [Workload; 6] = [
    SET,
    SET.with(8, 1),
    SET.with(32, 1),
    INSERTS,
    ARRIVALS,
    SET.with(32, 100),
];

/// The loads for connections with TLS.
pub const TLS: [Workload; 2] = [GET.with(32, 100), SET.with(32, 100)];
