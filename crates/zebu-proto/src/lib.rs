//! The records used in ZooKeeper's protocols and files, as pure data types.
//!
//! Everything that a ZooKeeper server reads or writes, on a socket or in a file, is a *jute* record: big-endian fields
//! in a fixed order, without tags or padding. This crate contains the identifiers ([`Zxid`], [`SessionId`], ...), the
//! codec ([`jute`]), the client protocol ([`client`]), the transactions ([`txn`]), the parts of a snapshot
//! ([`snapshot`]), and the messages between servers ([`quorum`]).
//!
//! The crate has no tree, does not use sockets, files or clocks, and builds without `std`. Start reading at
//! [`jute::Reader`], [`client::Request`] and [`quorum::LeaderMessage`].
#![no_std]

extern crate alloc;

pub mod acl;
pub mod client;
mod digest_algorithm;
mod error_code;
mod ids;
pub mod jute;
mod op;
pub mod path;
pub mod properties;
pub mod quorum;
mod secret;
pub mod session;
pub mod snapshot;
mod stat;
pub mod text;
pub mod txn;
mod value;

pub use acl::{Acl, AclList, Id, Perms, RequestedAcl};
pub use digest_algorithm::DigestAlgorithm;
pub use error_code::ErrorCode;
pub use ids::{Epoch, Millis, SessionId, Sid, WallMillis, Xid, Zxid};
pub use op::{CreateMode, OpCode};
pub use secret::{Secret, without_password};
pub use stat::{Owner, OwnerRules, Stat, StatPersisted};
pub use value::{Value, ValueRef};
