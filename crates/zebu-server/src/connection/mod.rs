//! A connection of a client as all threads see it, and the limits that apply to connections.

pub(crate) mod accepted;
pub(crate) mod admission;
mod arrivals;
pub(crate) mod backlog;
pub(crate) mod conn;
pub(crate) mod connection_throttle;
pub(crate) mod denials;
pub(crate) mod dialect;
pub(crate) mod kernel;
pub(crate) mod limits;
pub(crate) mod outbox;
pub(crate) mod record;
pub(crate) mod room;
pub(crate) mod sasl;
pub(crate) mod send_queue;
mod shared_lists;
mod sink;
pub(crate) mod transfer;
pub(crate) mod turns;
pub(crate) mod users;
pub(crate) mod window;
