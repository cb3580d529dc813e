//! Serves clients: accepts their connections, reads their requests, and answers reads.
//!
//! Start reading at [`client`], the task of one connection, and at [`requests`].

pub(crate) mod acceptor;
pub(crate) mod client;
pub(crate) mod client_port;
pub(crate) mod greeting;
pub(crate) mod handshake;
pub(crate) mod requests;
pub(crate) mod sweeper;
pub(crate) mod worker;
