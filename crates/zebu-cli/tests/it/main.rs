//! Tests the `zebu` program by starting it as a user would.

#![allow(clippy::unwrap_used, reason = "a test that fails says where")]

mod activity;
mod alike;
mod backup;
mod bench;
mod check_config;
mod copies;
mod crowds;
mod culprits;
mod debug_log;
mod descriptors;
mod doctor;
mod ensemble;
mod examples;
mod failing;
mod first_hour;
mod interference;
mod known_users;
mod local;
mod log;
mod manual;
mod members;
mod new_acls;
mod nodes;
mod operators;
mod outages;
mod past;
mod private_files;
mod repair;
mod restore_advice;
mod round_trips;
mod scripting;
mod scripts;
mod secrets;
mod serving;
mod session;
mod shell;
mod signals;
mod status;
mod teams;
mod terminal;
mod tls;
mod ttl;
mod version;
