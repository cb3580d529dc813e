//! Sessions, watches and request ordering.
//!
//! The state is split into two parts, so that reads can run concurrently with other work:
//!
//! * [`Replica`] is the applied state: the tree after the last applied transaction. Readers share a reference to it
//!   ([`Replica::read`]); only [`Node::commit`] changes it.
//! * [`Node`] is everything in flight: sessions, prepared transactions and waiting requests. It has a single owner,
//!   which passes events in ([`Node::connect`], [`Node::requests`], [`Node::committed`], [`Node::tick`], ...). The
//!   results are log records and calls to [`Outputs`].
//!
//! Watches ([`WatchTable`]) have their own small lock, because a read registers its watch while it holds the shared
//! reference to the replica.
//!
//! This crate builds without `std`. The host program (the server or the simulator) provides connections, locks and
//! clocks.
#![no_std]

extern crate alloc;

mod admission;
mod arena;
pub mod auth;
mod connection;
mod container;
mod deadlines;
mod expiry;
mod fresh_snapshot;
mod gathering;
mod host;
mod lease;
mod log_batch;
mod node;
mod output;
mod punctuality;
mod read;
mod read_gate;
mod room;
mod session;
mod standalone;
mod watch;

pub use admission::{Admission, Admit, Answers, Demand, cost_of, has_waited_too_quietly};
pub use arena::Arena;
pub use connection::{Answered, Close, ConnId, Connection, KeeperOffer, Outputs};
pub use container::ContainerConfig;
pub use deadlines::{Deadlines, HoldLimits, HoldStage};
pub use expiry::{Expiry, RECONNECT_MS};
pub use fresh_snapshot::FreshSnapshot;
pub use gathering::Shortest;
pub use host::{Host, Progress, Stopped};
pub use lease::{Confirmation, Leases, SessionLease};
pub use log_batch::LogBatch;
pub use node::activity::ActiveSession;
pub use node::confirming::ConfirmBy;
pub use node::digests::FirstDigest;
pub use node::eviction::EndAnswer;
pub use node::forwarded::{for_any_leader, has_keeper_write};
pub use node::hold::{HoldFault, NextLeader};
pub use node::hold_report::{HoldReport, Loss};
pub use node::learn::AppendError;
pub use node::reconfig::{Membership, ReconfigRefusal};
pub use node::requests::{Abandoned, ClientRequests, SessionRequest, needs_node};
pub use node::restore::RestoreStep;
pub use node::resuming::Revalidation;
pub use node::{LearnerKey, Node, NodeConfig, NodeRole, Now, PendingConnect};
pub use output::{Charged, Chunk, Mark, Rope, SHARED_BYTES_MIN};
pub use punctuality::Punctuality;
pub use read::limits::{Exceeded, MultiReadLimits};
pub use read::lists::{LIST_PORTION, Listed};
pub use read::many::{LongRead, may_copy_much};
pub use read::split::{SplitRead, SplitRefusal};
pub use read::{After, Reader, Replica, WatchAccess, WatchesResumed, encode_multi_error, encode_refusal};
pub use read_gate::ReadGate;
pub use room::{
    Advance, Buffer, DiskState, MemoryShares, MemoryUse, Pace, Pool, Room, Shortage, SinceSnapshot, TicketId, Volume,
    Wish,
};
pub use session::{Expired, SessionHandle, SessionTracker, bucket_end};
pub use standalone::Standalone;
pub use watch::{Fired, Swept, WatchCounts, WatchCursor, WatchMode, WatchTable, WatchTotals, WatchesFired};
pub use zebu_tree::Divergence;

#[cfg(test)]
mod tests;
