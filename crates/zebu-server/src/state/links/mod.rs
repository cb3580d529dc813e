//! The parts of server-to-server connections that other threads see: incoming events, outgoing queues and statistics.
//! The `ensemble` module opens and uses the connections.
//!
//! [`events`] and [`election_event`] define the events sent to the node thread. The node thread sends packets through a
//! [`link::Link`], whose socket is a `Transport`. Packets for several links are encoded only once
//! ([`broadcast`]).

pub(crate) mod beats;
pub(crate) mod broadcast;
pub(crate) mod busy;
pub(crate) mod election_event;
pub(crate) mod events;
pub(crate) mod leader_stats;
pub(crate) mod link;
pub(crate) mod packets;
pub(crate) mod setbacks;
pub(crate) mod writer;
