//! Finds the members of an ensemble of zebu and Java servers, and what each of them does.
//!
//! [`Ask`] sends four-letter words and control requests. A [`Survey`] has the answers of all members.

mod ask;
mod call;
mod members;
mod survey;

pub use self::ask::{Ask, in_parallel};
pub use self::call::{CallError, printable};
pub use self::members::{Known, client_of, is_wildcard, likely_client, likely_clients};
pub use self::survey::{Seen, Survey, newest_list};
