//! An attack that opens more connections than the server's open-file limit allows.

use std::net::TcpStream;

use libtest_mimic::Failed;
use zebu_testkit::client::{Op, Session};

use crate::server::{FILES_VARIABLE, Target};

/// Maximum number of files that the server may open.
const FILES: usize = 150;
/// Number of writes in the test. The server is configured to open a new log file for each one.
const WRITES: i32 = 50;

/// Checks that connections do not use up all file descriptors. A server that cannot open its next log file has to stop.
pub(crate) fn run() -> Result<(), Failed> {
    let target = Target::start_with(&[(FILES_VARIABLE, &FILES.to_string())]);
    let mut client = Session::open(target.address(), 60_000)?;
    let mut others = Vec::new();
    for _ in 0..2 * FILES {
        others.push(TcpStream::connect(target.address())?);
    }
    // The server has accepted as many connections as possible. All further connections are waiting in the
    // listener's queue.
    for _ in 0..WRITES {
        client.must(&Op::set("/", b"", -1))?;
    }
    drop(others);
    target.stop();
    Ok(())
}
