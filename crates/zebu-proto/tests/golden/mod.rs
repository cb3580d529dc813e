//! Checks the codecs against bytes produced by Java programs. `testdata/README.md` describes the recordings.

mod between;
mod config;
mod fixture;
mod snapshot;
mod txn;
mod wire;
