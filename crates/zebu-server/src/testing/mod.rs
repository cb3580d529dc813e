//! Helpers that the unit tests of several modules share. `zebu-testkit` has those that other crates need too.

pub(crate) mod stalled_disk;

use std::sync::mpsc::channel;
use std::time::Duration;

use crate::{Fatal, Server};

/// Waits until a server stops on its own, and returns its result. Panics if this takes too long.
pub(crate) fn end_of(server: Server) -> Result<(), Fatal> {
    let (ended, has_ended) = channel();
    std::thread::spawn(move || ended.send(server.wait()));
    let end = has_ended.recv_timeout(Duration::from_secs(20));
    end.expect("the server ends")
}
