//! A load generator for ZooKeeper servers.
//!
//! It measures how many operations a server completes per second, and how long each operation takes. The generator must
//! not become the bottleneck. On a machine with two cores, it also takes CPU time from the server. To keep its own CPU
//! use low, one thread drives all connections with epoll, copies requests from a template, sends many at a time, and
//! checks replies in the read buffer. It allocates no memory per operation.
//!
//! The generator shares no code with zebu. [`wire`] encodes the few records that it needs according to the protocol's
//! description. Because it does not use `zebu-proto`, the generator notices mistakes in that crate.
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
