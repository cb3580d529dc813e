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
}

impl Workload {
    const fn of(label: &'static str, op: &'static str, data_bytes: u32) -> Self {
        Self {
            label,
            op,
            data_bytes,
            connections: 1,
            outstanding: 1,
        }
    }

    const fn with(self, connections: u32, outstanding: u32) -> Self {
        Self {
            connections,
            outstanding,
            ..self
        }
    }

    /// Returns whether the stand-in can serve this load. It keeps neither nodes nor watches.
    pub fn has_ceiling(&self) -> bool {
        ![LOCK.op, WATCHERS.op].contains(&self.op)
    }
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, {} x {}", self.label, self.connections, self.outstanding)
    }
}

const GET: Workload = Workload::of("get 1 KB", "get", 1024);
const SET: Workload = Workload::of("set 100 B", "set", 100);
const CREATE: Workload = Workload::of("create 100 B", "create", 100);
const MULTI: Workload = Workload::of("multi of ten", "multi", 100);
const MIXED: Workload = Workload::of("90 % reads", "mixed", 100);
const LOCK: Workload = Workload::of("one lock", "lock", 0).with(32, 1);
const WATCHERS: Workload = Workload::of("last watcher", "watch", 0).with(10_000, 1);

/// Clients that connect, open a session, close it and disconnect, again and again.
pub const SESSIONS: Workload = Workload::of("new sessions", "sessions", 0).with(32, 1);

/// The loads for one server and for three. First come the clients that wait for each reply.
pub const PLAIN: [Workload; 13] = [
    GET,
    SET,
    SET.with(32, 1),
    CREATE.with(32, 1),
    SET.with(256, 1),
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
pub const SLOW_DISK: [Workload; 3] = [SET, SET.with(32, 1), SET.with(32, 100)];

/// The loads for connections with TLS.
pub const TLS: [Workload; 2] = [GET.with(32, 100), SET.with(32, 100)];
