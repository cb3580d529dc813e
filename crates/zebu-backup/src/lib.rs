//! Backups, restores and the history of nodes.

pub mod archive;
pub mod past;
mod pipeline;
pub mod save;
pub mod verify;
