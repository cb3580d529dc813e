//! Tests the `zebu` program by starting it as a user would.

#![allow(clippy::unwrap_used, reason = "a test that fails says where")]

mod activity;
mod backup;
mod bench;
mod check_config;
mod copies;
mod descriptors;
mod doctor;
mod ensemble;
mod log;
mod manual;
mod members;
mod operators;
mod past;
mod repair;
mod scripting;
mod scripts;
mod serving;
mod shell;
mod signals;
mod status;
mod tls;
mod version;
