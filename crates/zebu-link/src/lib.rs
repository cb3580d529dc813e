//! Opens and accepts connections between the servers of an ensemble, with TLS and SASL.
//!
//! [`names`] finds the addresses of a server, and [`dial`] connects to one of them. [`protection`] encrypts and
//! authenticates the connection, which is then a [`transport::Transport`]. [`callers`] distinguishes servers from port
//! probes and other programs. [`sightings`] knows the addresses that DNS does not have yet.
//!
//! This crate is internal. It knows neither the messages that servers exchange, nor a running server. It logs with
//! targets below `zebu_server`, so that one filter covers a whole server.

pub mod authentication;
pub mod background;
pub mod callers;
pub mod dial;
pub mod known_faults;
pub mod names;
pub mod protection;
pub mod sightings;
pub mod transport;
