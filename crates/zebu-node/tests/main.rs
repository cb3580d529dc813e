//! Tests for the crate's public interface.
#![allow(clippy::unwrap_used, reason = "a test may")]

mod golden;
