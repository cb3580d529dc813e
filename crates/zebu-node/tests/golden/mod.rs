//! Replays recorded requests from Java clients against zebu. The replies and the log must match those of the recorded
//! Java server byte for byte, apart from the exceptions listed in [`difference`].
//!
//! An exact comparison is possible because the test reuses the recorded server's start time and transaction timestamps.
//! The start time determines the session ids, which in turn determine the session passwords.
//!
//! The recording is in `crates/zebu-proto/testdata`; see the README there.

mod difference;
mod fixture;
mod server;

use hex::encode as hex;

use self::difference::Differences;
use self::fixture::{Direction, Run};
use self::server::{Reads, Server};

#[test]
fn replies_and_log_match_java_3_9() {
    replay(&Run::v395(), Reads::ByNode);
}

#[test]
fn immediate_reads_match_java_3_9() {
    replay(&Run::v395(), Reads::ByReplica);
}

#[test]
fn replies_and_log_match_java_3_8_except_for_changes_in_3_9() {
    replay(&Run::v380(), Reads::ByNode);
}

fn replay(run: &Run, reads: Reads) {
    let mut server = Server::new(run, reads);
    let mut differences = Differences::new(run);
    for frame in &run.frames {
        match frame.direction {
            Direction::Request => server.request(frame.connection, &frame.payload),
            Direction::Reply => {
                if let Some(expected) = differences.expected(frame) {
                    let sent = differences.sent(frame, &server.next_sent(frame.connection));
                    assert_eq!(hex(&sent), hex(&expected), "{} (right: expected)", frame.name);
                }
            }
            Direction::ClosedByServer => assert!(server.has_closed(frame.connection), "{}", frame.name),
            Direction::ClosedByClient => server.disconnect(frame.connection),
        }
    }
    server.assert_nothing_more_was_sent();
    let mut ours = server.log().iter();
    for record in &run.log {
        if let Some(expected) = differences.expected_record(record) {
            let ours = difference::record_in_order(ours.next().unwrap());
            assert_eq!(hex(&ours), hex(&expected), "{} (right: expected)", record.name);
        }
    }
    assert_eq!(ours.next(), None);
    differences.assert_all_were_used();
}
