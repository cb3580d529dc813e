//! Tests two-server ensembles, in which an oracle can allow one server to continue without the other (`oraclePath`).

use std::fs;

use tempfile::TempDir;

use super::members::Members;
use super::{code, exists};

/// Starts two servers. Returns them along with the directory holding their oracle files, each of which contains
/// `answer`.
fn two(answer: &str) -> (Members, TempDir) {
    let oracles = tempfile::tempdir().unwrap();
    for number in 1..=2 {
        permit(&oracles, number, answer);
    }
    let folder = oracles.path().to_owned();
    let members = Members::start(2, move |config| {
        let sid = config.server_id.unwrap();
        config.ensemble.oracle_path = Some(folder.join(sid.to_string()));
    });
    (members, oracles)
}

fn permit(oracles: &TempDir, number: usize, answer: &str) {
    fs::write(oracles.path().join(number.to_string()), answer).unwrap();
}

#[test]
fn a_follower_takes_over_when_its_oracle_permits_it() {
    let (mut members, oracles) = two("0");
    let (old, new) = (members.leader(), members.follower());
    members.client(new, 30_000).create("/by-both", b"");
    members.stop(old);
    permit(&oracles, new, "1\n");
    members.until_mode(new, "leader");
    let mut client = members.client(new, 30_000);
    assert_eq!(exists(&mut client, "/by-both"), code::OK);
    client.create("/alone", b"");
    members.run(old);
    members.until_mode(old, "follower");
    assert_eq!(exists(&mut members.client(old, 30_000), "/alone"), code::OK);
    // Withdraw the oracle's permission. Writes must still succeed, because the two servers together form a quorum.
    permit(&oracles, new, "0\n");
    client.create("/by-both-again", b"");
}

#[test]
fn a_leader_continues_without_its_follower_when_its_oracle_permits_it() {
    let (mut members, _oracles) = two("1");
    let (leader, follower) = (members.leader(), members.follower());
    let mut client = members.client(leader, 30_000);
    members.stop(follower);
    client.create("/alone", b"");
    assert_eq!(members.mode(leader).as_deref(), Some("leader"));
}
