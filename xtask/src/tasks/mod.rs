//! Commands that build, measure or start something, and are no part of `cargo xtask test`.

pub mod bench;
pub mod dist;
pub mod ensemble;
pub mod fuzz;
pub mod publish;
