//! The mechanisms of a member. Each is a type that takes the time and facts, and returns a decision.

pub(crate) mod ancestry;
pub(crate) mod digests;
mod disk_time;
pub(crate) mod drains;
pub(crate) mod early_clients;
pub(crate) mod early_election;
pub(crate) mod evictions;
pub(crate) mod failure_detector;
pub(crate) mod grace;
pub(crate) mod handover;
pub(crate) mod handshakes;
pub(crate) mod hold;
pub(crate) mod leases;
mod least;
pub(crate) mod moves;
pub(crate) mod pre_vote;
pub(crate) mod room;
pub(crate) mod routes;
pub(crate) mod times;

#[cfg(test)]
fn three_voters() -> zebu_zab::Members {
    let list = zebu_proto::quorum::QuorumConfig::parse("server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2");
    zebu_zab::Members::new(list.unwrap().into())
}
