//! Tests several servers in one process, from their clients' point of view.

mod catching_up;
mod copies;
mod extensions;
mod full_disk;
mod holding;
mod hostile;
mod identity;
mod linearizable;
mod lists;
mod local;
mod measurements;
pub(crate) mod members;
// Each member needs a loopback address of its own.
#[cfg(target_os = "linux")]
mod observer_masters;
mod oracle;
mod protected;
mod reading;
mod reconfiguration;
mod sessions;
mod settings;
mod teams;

use zebu_testkit::client::{Handshake, Op, Session};
use zebu_testkit::wait::until;

use self::members::Members;

/// Error codes.
mod code {
    pub(super) const OK: i32 = 0;
    pub(super) const NO_NODE: i32 = -101;
    pub(super) const NOT_READ_ONLY: i32 = -119;
    pub(super) const EPHEMERAL_ON_LOCAL_SESSION: i32 = -120;
}

/// Sends an exists request for a node, and returns the error code.
fn exists(client: &mut Session, node: &str) -> i32 {
    client.ask(&Op::Exists(node.into())).err
}

/// Connects a client to a member, and waits until a node exists there.
fn until_shown(members: &Members, number: usize, node: &str) -> Session {
    let mut client = members.client(number, 60_000);
    until("the member shows the node", || exists(&mut client, node) == code::OK);
    client
}

/// Returns a handshake that resumes a session. The password is computed from the session id.
fn resume_handshake(session: i64) -> Handshake {
    Handshake {
        session,
        password: zebu_proto::session::password(zebu_proto::SessionId(session)).to_vec(),
        ..Handshake::new(30_000)
    }
}
