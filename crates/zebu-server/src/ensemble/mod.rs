//! A server in an ensemble: the election port, the quorum port, and the member that uses them.
//!
//! [`zebu_member::Member`] runs on the node thread and makes all decisions. [`driver`] passes events to it, [`outside`]
//! carries out its decisions, and [`journal`] logs and counts events. [`start()`] creates all of them.
//!
//! Sockets belong to tasks. [`election_port`] and [`quorum_port`] share a runtime, and [`leader_connection`] has its
//! own thread. These tasks send events to the node thread, which sends messages through [`crate::links`] and the
//! election port. [`dial`] connects to other servers, [`protection`] encrypts and authenticates connections, and
//! [`callers`] distinguishes servers from port probes and other programs.

mod authentication;
mod background;
mod callers;
mod dial;
mod driver;
mod election_port;
mod journal;
mod leader_connection;
mod learners;
mod listening;
mod log_feed;
mod membership;
mod oracle;
mod outside;
mod protection;
#[cfg(test)]
mod protection_tests;
mod quorum_port;
#[cfg(test)]
mod stalled_disk;
#[cfg(test)]
mod stalled_tests;
mod start;
mod unserved;

pub(crate) use self::protection::check_files;
pub(crate) use self::start::{own_data, start};
