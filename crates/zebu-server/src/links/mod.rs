//! Connections to other servers, as far as other threads know them: what arrives on them, what waits to be sent, and
//! their statistics. The module `ensemble` opens the connections and uses them.
//!
//! [`events`] and [`election_event`] go to the node thread. It sends packets through a [`link::Link`], whose socket is a
//! [`transport::Transport`]; packets for several links are encoded once ([`broadcast`]). [`names`] resolves the
//! addresses of other servers.

pub(crate) mod broadcast;
pub(crate) mod election_event;
pub(crate) mod events;
pub(crate) mod leader_stats;
pub(crate) mod link;
pub(crate) mod names;
pub(crate) mod packets;
pub(crate) mod transport;
