//! What a loaded configuration consists of, and the errors and notices about it.

pub mod account;
pub(crate) mod address;
pub(crate) mod admin;
pub(crate) mod error;
pub mod jaas;
pub(crate) mod metrics;
pub(crate) mod notice;
pub(crate) mod observing;
pub(crate) mod one_line;
pub(crate) mod sections;
pub(crate) mod security;
pub(crate) mod server;
pub(crate) mod words;
