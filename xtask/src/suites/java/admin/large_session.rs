//! Ends a session whose ephemeral nodes do not fit into one transaction, through a Java follower of a zebu leader.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use zebu_testkit::client::{Mode, Op, Session};

const TIMEOUT_MS: i32 = 30_000;
const ENDS_WITHIN: Duration = Duration::from_secs(60);

/// Checks that the nodes disappear, and that the follower answers the writes of another client in the meantime.
pub(super) fn end_through(follower: SocketAddr) -> Result<()> {
    let mut owner = Session::open(follower, TIMEOUT_MS)?;
    let mut other = Session::open(follower, TIMEOUT_MS)?;
    owner.must(&Op::create("/large", ""))?;
    // The paths take 5 MB, five times `jute.maxbuffer`.
    for part in 0..20 {
        let create = |number| Op::create_as(format!("/large/{part}-{number:0500}"), "", Mode::Ephemeral);
        owner.must(&Op::Multi((0..500).map(create).collect()))?;
    }
    ensure!(
        other.call(&Op::delete("/large", -1))?.0.err != 0,
        "the ephemeral nodes were not created"
    );
    owner.queue(&Op::Close);
    owner.flush()?;
    let began = Instant::now();
    while other.call(&Op::delete("/large", -1))?.0.err != 0 {
        ensure!(began.elapsed() < ENDS_WITHIN, "the nodes of a closed session stay");
    }
    let err = owner.receive()?.err;
    ensure!(err == 0, "closing a large session failed with {err}");
    Ok(other.close()?)
}
