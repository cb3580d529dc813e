//! Tests the node, the replica and the watches together, from the clients' point of view.

mod bench;
mod catching_up;
mod create2;
mod ensemble;
mod local;
mod order;
mod restore;
mod sessions;
mod watches;
