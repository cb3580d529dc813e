//! Shared code for the test suites that run real servers. Each suite only has to describe the faults it injects.
//!
//! | Module | Contents |
//! |---|---|
//! | [`client`] | a ZooKeeper client, written from the protocol's record definitions; shares no code with zebu |
//! | [`load`] | clients that send requests and record each request and its outcome in a history |
//! | [`history`] | requests and their outcomes, stored as lines of JSON |
//! | [`check`] | the checker, which decides whether a history satisfies ZooKeeper's guarantees |
//! | [`plant`] | inserts violations into a correct history, to prove that the checker finds them |
//! | [`tree`] | reads the complete tree of a server, and compares the trees of two servers |
//! | [`server`], [`ensemble`] | run zebu and Java ZooKeeper as processes, standalone or as an ensemble |
//! | [`http`], [`superuser`] | an HTTP client; the login that suites give to their servers |
//! | [`random`] | random choices from a seed |
//! | [`socket`], [`wait`] | plain sockets and waits that fail a `#[test]` instead of letting it hang |
//! | [`captured_log`], [`generated_page`] | what a unit test has logged; checks of the generated tables in `docs/` |
//! | `certificates` | a certificate authority for tests; needs the feature of the same name |

pub mod captured_log;
#[cfg(feature = "certificates")]
pub mod certificates;
pub mod check;
pub mod client;
pub mod ensemble;
pub mod generated_page;
pub mod history;
pub mod http;
pub mod java;
pub mod load;
pub mod plant;
pub mod ports;
pub mod process;
pub mod random;
pub mod server;
pub mod socket;
pub mod superuser;
pub mod tree;
pub mod wait;
pub mod workspace;
pub mod zebu;
