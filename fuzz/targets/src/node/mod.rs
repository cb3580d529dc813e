//! Fuzz target for `zebu_node::Node`, which processes requests. Simulated clients open and close connections, and send
//! requests of any kind in any order.
//!
//! The target plays the role of the server: it keeps the connections, makes the log durable at points chosen by the
//! input, advances the clock, and checks all frames sent to clients.

mod driver;
mod keeper;
mod requests;
mod results;

use zebu_proto::{SessionId, Zxid};
use zebu_tree::Settings;

use self::driver::{Driver, SentAs};
use crate::cursor::Cursor;
use crate::data_dir::{DataDir, contents, settings};
use crate::request::encode;

/// Maximum number of steps in one run.
const STEPS_MAX: usize = 200;

/// Lets several clients send requests to a `Node`. Replies must arrive in the order of the requests, and zxids must
/// never decrease. Both the log and a snapshot must restore the tree.
pub fn run(bytes: &[u8]) {
    run_steps(bytes, false, step);
}

/// Like [`run`], with ClickHouse Keeper's extensions. Also checks that each reply to one has the form that its request asks for.
pub fn run_with_keeper(bytes: &[u8]) {
    run_steps(bytes, true, |driver, cursor| match cursor.byte() & 1 {
        0 => keeper::batch(driver, cursor),
        _ => step(driver, cursor),
    });
}

fn run_steps(bytes: &[u8], has_keeper: bool, step: fn(&mut Driver, &mut Cursor<'_>)) {
    let mut cursor = Cursor::new(bytes);
    let mut driver = Driver::new(tree_settings(cursor.byte()), has_keeper);
    for _ in 0..STEPS_MAX {
        if cursor.is_at_end() {
            break;
        }
        step(&mut driver, &mut cursor);
    }
    driver.settle();
    driver.check_clients();
    driver.check_log();
    driver.check_sessions();
    check_snapshot(driver);
}

fn tree_settings(choice: u8) -> Settings {
    Settings {
        skip_acl: choice & 1 != 0,
        digest: choice & 2 == 0,
        close_session_txn: choice & 4 == 0,
        txn_bytes_max: if choice & 8 == 0 { 1 << 20 } else { 60 },
        ..settings()
    }
}

fn step(driver: &mut Driver, cursor: &mut Cursor<'_>) {
    match cursor.below(16) {
        0 => {
            let timeout_ms = cursor.choose(&[10_000, 0, -1, i32::MAX]);
            driver.connect(SessionId::NONE, timeout_ms, Zxid::ZERO);
        }
        1 => {
            let session = driver.session(cursor.byte().into());
            let last_zxid_seen = cursor.choose(&[Zxid::ZERO, Zxid(5), Zxid(i64::MAX)]);
            driver.connect(session, 10_000, last_zxid_seen);
        }
        2 => driver.disconnect(cursor.byte().into()),
        3 => driver.flush(cursor.byte().into()),
        4 => driver.commit(cursor.byte().into()),
        5 => driver.pass_time(cursor.choose(&[1, 100, 3000, 20_000])),
        6 => driver.identify(cursor.byte().into(), cursor.below(4)),
        7 => raw_request(driver, cursor),
        _ => batch(driver, cursor),
    }
}

/// Sends several requests without waiting for replies.
fn batch(driver: &mut Driver, cursor: &mut Cursor<'_>) {
    let conn = cursor.byte().into();
    let mut frames = Vec::new();
    for _ in 0..=cursor.below(4) {
        let (op, request) = if cursor.byte() & 1 == 0 {
            requests::write(cursor)
        } else {
            requests::read(cursor)
        };
        frames.push((op.code(), encode(&request, op)));
    }
    let sent_as = if cursor.byte() & 1 == 0 {
        SentAs::Batch
    } else {
        SentAs::ReadsAtOnce
    };
    driver.send(conn, &frames, sent_as);
}

/// Sends a request with arbitrary contents.
fn raw_request(driver: &mut Driver, cursor: &mut Cursor<'_>) {
    let conn = cursor.byte().into();
    let op = i32::from(cursor.byte().cast_signed());
    let len = cursor.below(64);
    let body = cursor.bytes(len).to_vec();
    driver.send(conn, &[(op, body)], SentAs::Batch);
}

fn check_snapshot(driver: Driver) {
    let mut replica = driver.into_replica();
    let tree = replica.tree_mut();
    if tree.settings().digest {
        let dir = DataDir::new();
        let expected = contents(tree);
        dir.write_snapshot(tree, zebu_store::Compression::None);
        let found = dir.recover().expect("a snapshot written by zebu is valid");
        // Ignore quota usage, because it may differ. Loading a snapshot recounts the usage, as in Java ZooKeeper. A
        // live tree instead continues from the usage that was stored when the node with the limits was created.
        assert_eq!(found.contents().without_counts(), expected.without_counts());
    }
}
