//! Tests `Node`, `Replica` and `WatchTable` together, from the clients' point of view.

mod bench;
mod catching_up;
mod closing;
mod create2;
mod ensemble;
mod local;
mod order;
mod records;
mod restore;
mod room;
mod sessions;
mod watches;
