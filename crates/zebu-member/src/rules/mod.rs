//! The mechanisms of a member. Each is a type that takes the time and facts, and returns a decision.

mod disk_time;
pub(crate) mod failure_detector;
pub(crate) mod grace;
pub(crate) mod handshakes;
pub(crate) mod hold;
pub(crate) mod leases;
mod least;
pub(crate) mod moves;
pub(crate) mod pre_vote;
pub(crate) mod times;
