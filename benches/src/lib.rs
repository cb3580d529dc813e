//! A load generator for ZooKeeper servers.
//!
//! The generator measures how many operations a server completes per second, and how long each one takes. It must not
//! become the bottleneck, and on a two-core machine it competes with the server for CPU time. To keep CPU use low, one
//! thread drives all connections with epoll, copies requests from a template, sends them in batches, and checks replies
//! directly in the read buffer. Nothing is allocated per operation.
//!
//! The generator shares no code with zebu: [`wire`] encodes the few records it needs straight from the protocol
//! description. This lets the generator catch bugs in `zebu-proto`.
//!
//! Start reading at [`load`], which keeps a number of requests outstanding. [`arrivals`] continuously opens new
//! connections, [`fill`] creates a tree of a given size, [`probe`] waits for a server to start, and [`cpu`] reads the
//! CPU time of a process. [`bystander`] and [`observers`] show whether some clients or servers hold up the others.

pub mod arrivals;
pub mod bystander;
pub mod cpu;
pub mod fill;
pub mod load;
pub mod observers;
pub mod probe;
pub mod session;
pub mod tls;
pub mod wire;
pub mod workload;

mod connection;
mod error;

pub use error::BenchError;
