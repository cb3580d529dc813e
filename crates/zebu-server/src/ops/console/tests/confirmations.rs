//! A confirmed delete or move covers only the znodes of its preview.

use zebu_client::subtree::{self, Extent, Scope, SubtreeError};
use zebu_testkit::client::Mode;

use super::own_client::OwnClient;
use super::*;

const DELETE: &str = "subtree?path=/old&version=-1";
const CLEAR: &str = "subtree?path=/old&version=-1&onlyBelow=true";
const MOVE: &str = "move?path=/old&to=/new";

fn with_old_jobs() -> (Trial, Session) {
    let trial = Trial::start();
    let mut client = trial.client();
    for path in ["/old", "/old/jobs", "/old/jobs/a", "/old/jobs/b"] {
        client.create(path, b"");
    }
    (trial, client)
}

/// Previews a route, and returns the request that confirms it.
fn previewed(trial: &Trial, route: &str) -> (Method, String) {
    let (method, preview) = match route {
        MOVE => (
            Method::POST,
            trial.must(ALICE, Method::POST, &format!("{route}&dryRun=true"), ""),
        ),
        _ => (Method::DELETE, trial.must(ALICE, Method::GET, route, "")),
    };
    (
        method,
        format!("{route}&compared={}", preview["compared"].as_str().unwrap()),
    )
}

fn exists(trial: &Trial, path: &str) -> bool {
    trial.read(ALICE, &format!("node?path={path}")).0 == 200
}

#[test]
fn new_and_replaced_znodes_are_named_and_stop_everything() {
    for route in [DELETE, CLEAR, MOVE] {
        let (trial, mut client) = with_old_jobs();
        let (method, confirmation) = previewed(&trial, route);
        client.must(&Op::delete("/old/jobs/a", -1)).unwrap();
        client.create("/old/jobs/a", b"");
        client.create("/old/more", b"");
        assert_eq!(
            trial.assert_refused(ALICE, method.clone(), &confirmation, "", 409),
            "Another client has created /old/jobs/a, /old/more since the preview. Nothing was changed."
        );
        trial.must(ALICE, method, route, "");
        assert!(!exists(&trial, "/old/more"), "{route}");
    }
}

#[test]
fn vanished_znodes_changed_values_and_new_znodes_elsewhere_are_no_conflict() {
    for route in [DELETE, CLEAR, MOVE] {
        let (trial, mut client) = with_old_jobs();
        let (method, confirmation) = previewed(&trial, route);
        client.must(&Op::delete("/old/jobs/a", -1)).unwrap();
        for path in ["/old", "/old/jobs/b"] {
            client.must(&Op::set(path, "changed", -1)).unwrap();
        }
        client.create("/elsewhere", b"");
        trial.must(ALICE, method, &confirmation, "");
        assert_eq!(
            [exists(&trial, "/old"), exists(&trial, "/old/jobs")],
            [route == CLEAR, false]
        );
    }
}

/// Does `work` with a client of the kind that the console uses.
fn in_own_session(trial: &Trial, work: impl FnOnce(&zebu_client::Client)) {
    let (shared, request) = (&trial.server.shared, Trial::request(ALICE, Method::GET, "/", ""));
    let caller = trial.runtime.block_on(Caller::admit(shared, &request)).unwrap();
    let own = OwnClient::new(shared, &trial.server.console, caller).unwrap();
    let work = |client: &_| {
        work(client);
        Ok(Value::Null)
    };
    own.in_session(work).unwrap();
}

#[test]
fn lock_that_is_taken_between_the_walk_and_the_delete_survives_the_retries() {
    // The first lock replaces a znode, and the second keeps the number of znodes as it was.
    for lock in ["/old/jobs/a", "/old/jobs/lock"] {
        let (trial, mut other) = with_old_jobs();
        let scope = Scope::new(Extent::Whole, Some(trial.last_zxid()));
        let mut is_taken = false;
        let mut interfere = |path: &str| {
            if path == "/old/jobs/b" && !std::mem::replace(&mut is_taken, true) {
                other.must(&Op::delete("/old/jobs/a", -1)).unwrap();
                other.create_as(lock, b"", Mode::Ephemeral);
            }
            Ok(())
        };
        in_own_session(&trial, |client| {
            let mut deleted = 0;
            let outcome = subtree::remove(client, "/old", scope, -1, &mut interfere, &mut deleted);
            assert!(
                matches!(&outcome, Err(SubtreeError::New(path)) if path == lock),
                "{outcome:?}"
            );
            assert_eq!(deleted, u64::from(!exists(&trial, "/old/jobs/b")));
        });
        assert!(exists(&trial, lock));
    }
}

#[test]
fn leader_spares_a_single_znode_that_has_replaced_the_one_that_was_seen() {
    let (trial, mut other) = with_old_jobs();
    let seen = trial.last_zxid();
    other.must(&Op::delete("/old/jobs/b", -1)).unwrap();
    other.create("/old/jobs/b", b"");
    in_own_session(&trial, |client| {
        let error = subtree::remove_original(client, "/old/jobs/b", -1, seen).unwrap_err();
        assert_eq!(error.code(), Some(zebu_proto::ErrorCode::BadVersion));
    });
    assert!(exists(&trial, "/old/jobs/b"));
}
