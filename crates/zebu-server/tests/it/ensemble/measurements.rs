//! Tests which latencies the members of an ensemble measure.

use zebu_testkit::client::Op;
use zebu_testkit::wait::until;

use super::code;
use super::members::Members;

#[test]
fn each_member_measures_the_stages_that_its_transactions_pass() {
    const OBSERVER: usize = 4;
    const WRITES: u64 = 20;
    let mut members = Members::with_observers(3, 1, |_| {});
    members.start_all();
    let (leader, follower) = (members.leader(), members.follower());
    let mut client = members.client(follower, 60_000);
    for number in 0..WRITES {
        client.create(&format!("/app-{number}"), b"x");
    }
    let everywhere = [
        "propagation_latency",
        "sync_processor_queue_and_flush_time_ms",
        "fsynctime",
    ];
    for (number, keys) in [
        (leader, &["quorum_ack_latency", "proposal_ack_creation_latency"][..]),
        (
            follower,
            &[
                "proposal_latency",
                "proposal_ack_creation_latency",
                "commit_propagation_latency",
                "updatelatency",
                "follower_sync_time",
                "prep_processor_queue_time_ms",
            ],
        ),
        (OBSERVER, &["commit_propagation_latency", "observer_sync_time"]),
    ] {
        for key in keys.iter().chain(&everywhere) {
            let wanted = if key.ends_with("sync_time") || *key == "fsynctime" {
                1
            } else {
                WRITES
            };
            // Poll, because a server publishes new measurements only when it handles its next event, such as a ping.
            until(&format!("{number} has measured {key}"), || {
                let count = members.value(number, &format!("cnt_{key}"));
                count.is_some_and(|count| count.parse::<u64>().unwrap() >= wanted)
            });
        }
    }
    assert_eq!(members.value(leader, "cnt_proposal_latency").as_deref(), Some("0"));
    let queue = format!("{follower}_learner_queue_bytes");
    until("the leader reports the queue of the follower", || {
        members.value(leader, &queue).as_deref() == Some("0")
    });
    for learner in [follower, OBSERVER] {
        for key in ["learner_handler_qp_size", "learner_handler_qp_time_ms"] {
            until(&format!("the leader has measured {key} of {learner}"), || {
                let count = members.value(leader, &format!("cnt_{learner}_{key}"));
                count.is_some_and(|count| count != "0")
            });
        }
    }
    until(
        "the leader has measured the beginning and the end of three synchronizations",
        || {
            let counts = ["diff", "snap"].map(|kind| {
                let count = members.value(leader, &format!("cnt_inflight_{kind}_count"));
                count.unwrap().parse::<u32>().unwrap()
            });
            counts.iter().sum::<u32>() >= 6
        },
    );
    // The leader measures acknowledgement times only for every thousandth transaction.
    for _ in 0..1000 {
        client.send(&Op::set("/app-0", b"y", -1));
    }
    for _ in 0..1000 {
        assert_eq!(client.reply().unwrap().err, code::OK);
    }
    let acks = format!("cnt_{follower}_ack_latency");
    until("the leader has measured the acknowledgements of the follower", || {
        members.value(leader, &acks).as_deref() == Some("1")
    });
    assert_eq!(members.value(leader, "followers").as_deref(), Some("3"));
    assert_eq!(members.value(follower, "followers"), None);
}
