//! Tests in which hostile clients send many requests and never read the replies.

use std::io;

use libtest_mimic::Failed;
use tokio::io::AsyncWriteExt;
use zebu_testkit::client::Op;

use crate::attack::{self, Attack};
use crate::witness::{self, LARGE, SMALL};

/// How much the server's memory may grow because of unread replies and events. The server caps these at 384 MiB in
/// total, plus about 16 KiB per connection. The test's limit is higher because buffers and allocator overhead roughly
/// triple the actual memory use.
pub(crate) const UNSENT_BYTES_MAX: u64 = 1500 << 20;
/// Number of requests that each connection sends without waiting for replies.
const REQUESTS: i32 = 64;
/// Number of reads in each attacker's multiRead request, which makes the request 3 KB and its reply 220 KB. All
/// attackers send at once, so building larger replies would by itself delay the well-behaved client.
const ELEMENTS: usize = 200;

pub(crate) fn large_values() -> Result<(), Failed> {
    attack::run(UNSENT_BYTES_MAX, ask_for_large_values)
}

pub(crate) fn many_small_values() -> Result<(), Failed> {
    attack::run(UNSENT_BYTES_MAX, ask_for_many_small_values)
}

pub(crate) fn events() -> Result<(), Failed> {
    attack::run(UNSENT_BYTES_MAX, watch)
}

/// Requests large values. Half of the attackers send a write first, so that their reads go through the node thread.
pub(crate) async fn ask_for_large_values(attack: Attack, number: usize) {
    let mut requests = Vec::new();
    if number.is_multiple_of(2) {
        requests.extend(Op::set(SMALL, [7; 1024], -1).frame(0));
    }
    for xid in 1..=REQUESTS {
        requests.extend(Op::Get(LARGE.into()).frame(xid));
    }
    ask(&attack, &requests).await;
}

pub(crate) async fn ask_for_many_small_values(attack: Attack, _: usize) {
    let read = Op::MultiRead(vec![Op::Get(SMALL.into()); ELEMENTS]);
    let requests = [read.frame(1), read.frame(2)].concat();
    // Thousands of attackers wait at the same time.
    drop(read);
    ask(&attack, &requests).await;
}

pub(crate) async fn watch(attack: Attack, _: usize) {
    let watch = Op::AddWatch {
        path: witness::hot(),
        is_recursive: false,
    };
    ask(&attack, &watch.frame(1)).await;
}

async fn ask(attack: &Attack, requests: &[u8]) {
    let asked = || async {
        let mut stream = attack.connect_with_session().await?;
        // This write may never complete: the server stops reading once this client's unread replies use too much
        // memory.
        let written = tokio::time::timeout(std::time::Duration::from_secs(5), stream.write_all(requests)).await;
        if let Ok(written) = written {
            written?;
        }
        attack.wait_for_all_with(&stream).await;
        Ok::<(), io::Error>(())
    };
    if asked().await.is_err() {
        attack.wait_for_all().await;
    }
}
