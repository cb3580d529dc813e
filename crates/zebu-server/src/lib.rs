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
//! # Folders
//!
//! Each folder imports only those after it: `clients`, `ensemble`, `ops`, `node`, `storage`, `state`, `connection`,
//! `telemetry`, `base`. `server.rs` starts and stops them, and `state/shared.rs` holds what all threads use.
//!
//! Log targets begin with `zebu_server`. Operators use them in filters, so a file names its target (`LOG_TARGET`), and
//! keeps it when it moves.

pub mod config;

mod base;
mod clients;
mod connection;
mod ensemble;
mod node;
mod ops;
mod server;
mod state;
mod storage;
mod telemetry;
#[cfg(test)]
mod testing;

pub use zebu_store::StoreError;

pub use self::base::exit::{ExitCode, Fatal};
pub use self::base::java_text::version;
pub use self::base::start_error::StartError;
pub use self::config::Config;
pub use self::server::Server;
// Helpers of the command `zebu`.
#[doc(hidden)]
pub use self::{
    base::listeners::bind as open_port,
    base::own_address::{loopback_only, missing_address},
    base::procfs::{free_in_control_group, free_memory_bytes},
    connection::users::known_logins,
    ops::report::log_threads,
    server::check_data,
    server::check_files,
    state::disk_room::disk_reserve_bytes,
    state::memory_limit::set_memory_relief,
    state::reload::Reloaded,
    telemetry::oversized::LineBudget,
};
#[doc(hidden)]
pub use zebu_node::auth::digest as digest_of_login;
