//! The control logic of an ensemble member, independent of any I/O.
//!
//! [`Member`] connects a [`Node`](zebu_node::Node) (clients, transactions) with a [`Peer`](zebu_zab::Peer)
//! (elections, replication), and decides what happens in which order. The host program, which embeds this crate,
//! performs the I/O and reports the results:
//!
//! ```text
//!                 +------------------ Member -------------------+
//!   clients  ---> | connect, requests, disconnected             | ---> Host:    replies, applied state, log
//!   servers  ---> | receive_from_leader, notified, ...          | ---> Outside: links, ports, epochs, files
//!   disk     ---> | logged, log_read                            |
//!   clock    ---> | turn                                        | ---> Event:   for logs, statistics and checkers
//!                 +---------------------------------------------+
//! ```
//!
//! The program reports each event by calling a function, and then calls [`Member::turn`], which does the resulting
//! work. `zebu-server` implements [`Host`](zebu_node::Host) and [`Outside`] with real threads, sockets and files;
//! `zebu-sim` simulates them. So a simulated server does its work in the same order as a real one. This crate builds
//! without `std`.
#![no_std]

extern crate alloc;

mod asked;
mod batches;
mod confirming;
mod contact;
mod early_clients;
mod fault;
mod files;
mod handover;
mod holding;
mod identity;
mod leading;
mod learning;
mod links;
mod member;
mod membership;
mod messages;
mod observers;
mod outside;
mod room;
mod routes;
mod rules;
mod sessions;
mod settling;
mod trees;
mod without_log;

pub use crate::fault::Fault;
pub use crate::handover::{DrainAnswer, DrainWish, MoveRefusal};
pub use crate::member::{Member, MemberConfig};
pub use crate::messages::{ack_includes, decode_leaders, decode_learners};
pub use crate::outside::{Event, LearnerPort, LogLimit, MemberRole, OldFiles, Outside, TreeFinding};
pub use crate::routes::Route;
pub use crate::rules::times::ContactTimes;
