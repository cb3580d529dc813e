//! Tests the `zebu` program by starting it as a user would.

#![allow(clippy::unwrap_used, reason = "a test that fails says where")]

mod check_config;
mod descriptors;
mod doctor;
mod log;
mod operators;
mod scripts;
mod serving;
mod shell;
mod signals;
mod status;
mod tls;
mod version;
