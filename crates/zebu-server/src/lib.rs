//! A ZooKeeper server that can be embedded in a program or run on its own.
//!
//! ```
//! use zebu_server::{Config, Server};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let dir = tempfile::tempdir()?;
//! let server = Server::start(Config::for_test(dir.path()))?;
//! println!("clients may connect to {}", server.client_address());
//! server.stop();
//! # Ok(())
//! # }
//! ```
//!
//! The crate is not published. Add it to your `Cargo.toml` with `path` pointing to a copy of the repository, or with
//! `git` and the repository URL. The example also uses the `tempfile` crate:
//!
//! ```toml
//! [dev-dependencies]
//! tempfile = "3"
//! zebu-server = { path = "../zebu/crates/zebu-server" }
//! ```
//!
//! [`Server::start`] returns once clients can connect. A process can run several servers; each depends only on its
//! [`Config`].
//!
//! # Threads
//!
//! | thread | module | owns |
//! |---|---|---|
//! | connection workers | `worker` | client sockets; the workers answer reads themselves, from the applied state |
//! | node | `node_thread` | sessions and requests in flight; only this thread changes the applied state |
//! | log | `log_thread` | the transaction log, while the node thread has other work |
//! | snapshots | `snapshots` | snapshot files; deletes old ones |
//!
//! The `shared` module holds the state used by all threads.

pub mod config;

mod accepted;
mod acceptor;
mod account;
mod activity;
mod admin;
mod admission;
mod alone;
mod applied;
mod audit;
#[cfg(test)]
mod captured_log;
mod client;
mod client_port;
mod clock;
mod conn;
mod connection_throttle;
mod console;
mod disk_room;
mod ensemble;
mod events;
mod exit;
mod gate;
#[cfg(test)]
mod generated_page;
mod greeting;
mod handshake;
mod heartbeat;
mod host;
mod java_text;
mod known_faults;
mod leftovers;
mod limits;
mod links;
mod listeners;
mod log_thread;
mod long_lists;
mod memory_limit;
mod metrics;
mod node_start;
mod node_thread;
mod node_times;
mod outbox;
mod procfs;
mod random;
mod recovery;
mod replies;
mod report;
mod requests;
mod restore;
mod room_thread;
mod sasl;
mod server;
mod shared;
mod slow;
mod snapshot_requests;
mod snapshots;
mod start_error;
mod stats;
mod sweeper;
mod thread;
mod word_turns;
mod words;
mod worker;

#[cfg(test)]
mod stalled_tests;

pub use config::Config;
pub use disk_room::disk_reserve_bytes;
pub use exit::{ExitCode, Fatal};
pub use java_text::version;
pub use report::log_threads;
pub use server::{Server, check_files};
pub use start_error::StartError;
