//! Checks that must hold for arbitrary input.
//!
//! Each target is a function that takes bytes. It panics only if zebu has a bug, never because the bytes are invalid.
//! The fuzzer calls it (`cargo xtask fuzz`). An ordinary test also calls it, with the corpus and with mutations of the
//! corpus, so that every target keeps working between runs of the fuzzer.
//!
//! To add a target, create a module with a function `run`, an entry in [`TARGETS`], a program in `fuzz/fuzz_targets`,
//! and real inputs in `fuzz/corpus`. A test reports missing parts.

pub mod access;
pub mod certificate_chain;
pub mod compressed_block;
pub mod config;
pub mod dialect;
pub mod election_message;
pub mod epoch_files;
pub mod handshake;
pub mod jaas_file;
pub mod kerberos;
pub mod key_store;
pub mod log_file;
pub mod node;
pub mod ocsp_response;
pub mod paths;
pub mod quorum_config;
pub mod quorum_packet;
pub mod quota;
pub mod reply;
pub mod request;
pub mod sasl;
pub mod snapshot_body;
pub mod snapshot_file;
pub mod snapshot_parts;
pub mod txn_record;

mod authority;
mod cursor;
mod data_dir;

/// A fuzz target.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// Name of the program in `fuzz/fuzz_targets` and of the folder in `fuzz/corpus`.
    pub name: &'static str,
    /// The function that checks one input.
    pub run: fn(&[u8]),
}

/// All targets.
pub const TARGETS: &[Target] = &[
    Target {
        name: "access",
        run: access::run,
    },
    Target {
        name: "certificate_chain",
        run: certificate_chain::run,
    },
    Target {
        name: "compressed_block",
        run: compressed_block::run,
    },
    Target {
        name: "config",
        run: config::run,
    },
    Target {
        name: "dialect",
        run: dialect::run,
    },
    Target {
        name: "election_message",
        run: election_message::run,
    },
    Target {
        name: "epoch_files",
        run: epoch_files::run,
    },
    Target {
        name: "handshake",
        run: handshake::run,
    },
    Target {
        name: "jaas_file",
        run: jaas_file::run,
    },
    Target {
        name: "keeper",
        run: node::run_with_keeper,
    },
    Target {
        name: "kerberos",
        run: kerberos::run,
    },
    Target {
        name: "key_store",
        run: key_store::run,
    },
    Target {
        name: "log_file",
        run: log_file::run,
    },
    Target {
        name: "node",
        run: node::run,
    },
    Target {
        name: "ocsp_response",
        run: ocsp_response::run,
    },
    Target {
        name: "paths",
        run: paths::run,
    },
    Target {
        name: "quorum_config",
        run: quorum_config::run,
    },
    Target {
        name: "quorum_packet",
        run: quorum_packet::run,
    },
    Target {
        name: "quota",
        run: quota::run,
    },
    Target {
        name: "reply",
        run: reply::run,
    },
    Target {
        name: "request",
        run: request::run,
    },
    Target {
        name: "sasl",
        run: sasl::run,
    },
    Target {
        name: "snapshot_body",
        run: snapshot_body::run,
    },
    Target {
        name: "snapshot_file",
        run: snapshot_file::run,
    },
    Target {
        name: "snapshot_parts",
        run: snapshot_parts::run,
    },
    Target {
        name: "txn_record",
        run: txn_record::run,
    },
];
