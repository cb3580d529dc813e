//! The ZooKeeper client behind zebu's commands and its console. It is internal and may change: applications use `zookeeper-client`.
//!
//! A [`Client`] is a blocking client with one session, on which any thread can send requests. It handles the protocol,
//! the session and its watches. [`words`] sends four-letter words, which need no session, and parses the responses.
//! [`ensemble`] finds the members with them, and sends the requests of [`control`].
//! On top of the client, [`subtree`] copies and moves trees, [`lock`] takes locks, and [`Changes`] follows a node.
//! [`inherit`] chooses the ACLs of the znodes that they add.
//!
//! The crate does not know about command lines or the server's code, and it does not apply chroots: every
//! path is a full path on the server. Start reading at [`Client`]. The `session` module contains the background thread
//! that keeps the session alive.

pub mod acl;
mod changes;
mod channel;
mod client;
mod connector;
pub mod control;
pub mod ensemble;
mod error;
mod frame;
mod frozen;
pub mod inherit;
pub mod json;
pub mod lock;
mod protection;
mod quotas;
mod servers;
mod session;
pub mod size;
pub mod subtree;
mod txn;
mod watches;
pub mod words;

pub use changes::{Changes, NodeValue};
pub use client::{Client, Pipeline, child_path, create_request};
pub use connector::Connector;
pub use error::{ClientError, Loss};
pub use frozen::FrozenTree;
pub use protection::{Login, Protection, ServerPrincipals};
pub use quotas::QuotaTops;
pub use servers::{Server, Servers, ServersError};
pub use session::{BareSession, ClientConfig, Dial, End, Event, SessionState, Ticket};
pub use watches::Removed;
