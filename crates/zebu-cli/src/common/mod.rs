//! What several commands share. Nothing here imports a command.

pub(crate) mod arguments;
pub(crate) mod container;
pub(crate) mod date;
pub(crate) mod exit_codes;
pub(crate) mod help;
pub(crate) mod interrupt;
pub(crate) mod json;
pub(crate) mod locale;
pub(crate) mod log;
pub(crate) mod memory;
pub(crate) mod new_acl;
pub(crate) mod options;
pub(crate) mod output;
pub(crate) mod path;
pub(crate) mod plan;
pub(crate) mod processes;
pub(crate) mod protection;
pub(crate) mod rises;
pub(crate) mod servers;
pub(crate) mod snapshot;
pub(crate) mod source;
pub(crate) mod store;
pub(crate) mod temporary;
pub(crate) mod text;
pub(crate) mod value;
pub(crate) mod verdict;

pub(crate) use zebu_client::{acl, size};
