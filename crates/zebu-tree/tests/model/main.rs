//! Checks the tree against a slow, simple reference implementation, using random request sequences.
//!
//! * [`agree`]: the tree produces the same transactions, results, events and states as the [`twin`], with any number of
//!   transactions in flight.
//! * [`replay`]: replaying transactions onto any later state produces the same final state.
//! * [`capture`]: a snapshot equals the state at its zxid, whatever changes while the snapshot is read.
//! * [`restore`]: restoring a snapshot over any other tree reproduces the snapshot's tree.
//!
//! A failure prints its seed. `ZEBU_TEST_SEEDS=<seed>` runs only that seed.
#![allow(clippy::unwrap_used, reason = "a test")]
#![allow(
    clippy::cast_possible_truncation,
    clippy::cast_possible_wrap,
    clippy::cast_sign_loss,
    reason = "small numbers throughout"
)]

mod agree;
mod capture;
mod dump;
mod random;
mod replay;
mod restore;
mod state;
mod twin;
