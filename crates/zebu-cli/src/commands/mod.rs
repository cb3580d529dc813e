//! One module for each command or group of commands. None imports another: what they share is in `common`.

pub(crate) mod activity;
pub(crate) mod backup;
pub(crate) mod bench;
pub(crate) mod check_config;
pub(crate) mod doctor;
pub(crate) mod ensemble;
pub(crate) mod enter;
pub(crate) mod health;
pub(crate) mod inspect;
pub(crate) mod manual;
pub(crate) mod nodes;
pub(crate) mod past;
pub(crate) mod pod;
pub(crate) mod purge;
pub(crate) mod repair;
pub(crate) mod scripting;
pub(crate) mod serve;
pub(crate) mod shell;
pub(crate) mod status;
pub(crate) mod word;
