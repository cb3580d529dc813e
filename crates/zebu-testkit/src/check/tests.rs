//! Tests that the checker accepts correct histories and finds violations.

mod store;

use std::collections::BTreeSet;

use super::{Property, Report, check};
use crate::client::{Event, Mode, Stat, code};
use crate::history::{Answer, Outcome, Record, Request};
use crate::plant::Plant;
use store::{good, lossy};

fn properties(report: &Report) -> BTreeSet<Property> {
    report.violations.iter().map(|violation| violation.property).collect()
}

#[test]
fn histories_of_a_correct_store_pass() {
    let mut resolved = 0;
    let mut holds = 0;
    let mut syncs = 0;
    let mut events = 0;
    for seed in zebu_seeds::seeds(40) {
        let lost = [40, 10, 4, 2][usize::try_from(seed % 4).unwrap()];
        let report = check(&lossy(seed, 1500, lost));
        let shown: Vec<String> = report.violations.iter().take(5).map(ToString::to_string).collect();
        assert!(report.violations.is_empty(), "seed {seed}: {shown:#?}");
        assert!(report.stale.is_empty(), "seed {seed}: {:?}", report.stale.first());
        resolved += report.resolved;
        holds += report.holds;
        syncs += report.syncs;
        events += report.events;
    }
    if zebu_seeds::is_long_form() {
        assert!(resolved > 0, "no unanswered write was found out");
        assert!(holds > 0, "nobody held the lock");
        assert!(syncs > 0, "nobody read after a sync");
        assert!(events > 0, "no event came");
    }
}

/// Generates correct histories from several seeds, and inserts the violation `plant` into each one where possible.
/// Asserts that the checker finds every inserted violation.
fn is_found(plant: Plant) {
    let mut placed = 0;
    for seed in 100..112 {
        let mut records = good(seed, 1500);
        assert!(
            !plant.is_found(&check(&records)),
            "seed {seed}: found before it is inserted"
        );
        let Ok(what) = plant.put(&mut records) else { continue };
        placed += 1;
        let report = check(&records);
        assert!(
            plant.is_found(&report),
            "seed {seed}: {what}: {:?}",
            properties(&report)
        );
    }
    assert!(placed >= 5, "only {placed} histories had a place for it");
}

#[test]
fn a_lost_write_is_found() {
    is_found(Plant::LostWrite);
}

#[test]
fn stale_read_after_a_sync_is_found() {
    is_found(Plant::StaleSync);
}

#[test]
fn writes_in_the_wrong_order_are_found() {
    is_found(Plant::Reorder);
}

#[test]
fn a_read_of_a_refused_write_is_found() {
    is_found(Plant::DirtyRead);
}

#[test]
fn a_read_older_than_its_zxid_is_found() {
    is_found(Plant::StaleRead);
}

#[test]
fn session_whose_zxids_go_back_is_found() {
    is_found(Plant::SessionBack);
}

#[test]
fn two_writes_with_one_zxid_are_found() {
    is_found(Plant::SameZxid);
}

#[test]
fn an_ephemeral_node_deleted_too_early_is_found() {
    is_found(Plant::LostEphemeral);
}

#[test]
fn an_ephemeral_node_that_outlives_its_session_is_found() {
    is_found(Plant::LeftEphemeral);
}

#[test]
fn two_holders_of_the_lock_are_found() {
    is_found(Plant::TwoHolders);
}

#[test]
fn a_lost_sequential_node_is_found() {
    is_found(Plant::LostNode);
}

#[test]
fn a_lost_acl_is_found() {
    is_found(Plant::LostAcl);
}

#[test]
fn a_missing_event_is_found() {
    is_found(Plant::LostEvent);
}

/// Creates a record for client 1 in session 1.
fn record(sent_ns: u64, request: Request, outcome: Outcome) -> Record {
    Record {
        client: 1,
        connection: 1,
        session: 1,
        lives_ms: 0,
        server: 1,
        sent_ns,
        returned_ns: sent_ns + 5,
        request,
        watch: false,
        events: Vec::new(),
        outcome,
    }
}

fn stat(czxid: i64, mzxid: i64, version: i32) -> Stat {
    Stat {
        czxid,
        mzxid,
        version,
        ..Stat::default()
    }
}

fn create(sent_ns: u64, zxid: i64) -> Record {
    let request = Request::Create {
        path: "/a".to_owned(),
        value: "created".to_owned(),
        mode: Mode::Persistent,
    };
    let answer = Answer::Created {
        path: "/a".to_owned(),
        stat: Some(stat(zxid, zxid, 0)),
    };
    record(sent_ns, request, Outcome::Done { zxid, answer })
}

fn set(sent_ns: u64, value: &str, outcome: Outcome) -> Record {
    let request = Request::Set {
        path: "/a".to_owned(),
        value: value.to_owned(),
        version: -1,
    };
    record(sent_ns, request, outcome)
}

fn get(sent_ns: u64, zxid: i64, value: &str, stat: Stat) -> Record {
    let answer = Answer::Data {
        value: value.to_owned(),
        stat,
    };
    record(sent_ns, Request::Get("/a".to_owned()), Outcome::Done { zxid, answer })
}

#[test]
fn an_unanswered_write_may_have_been_carried_out_or_not() {
    let both = [get(30, 9, "created", stat(7, 7, 0)), get(30, 9, "maybe", stat(7, 8, 1))];
    for read in both {
        let records = [create(10, 7), set(20, "maybe", Outcome::Unknown), read];
        let report = check(&records);
        assert!(report.violations.is_empty(), "{:?}", report.violations);
    }
}

#[test]
fn an_unanswered_write_explains_one_missing_version_and_no_more() {
    let answer = Answer::Stat(stat(7, 9, 2));
    let last = set(30, "known", Outcome::Done { zxid: 9, answer });
    let records = [create(10, 7), set(20, "maybe", Outcome::Unknown), last.clone()];
    assert!(check(&records).violations.is_empty());
    let records = [create(10, 7), last];
    assert_eq!(properties(&check(&records)), BTreeSet::from([Property::State]));
}

#[test]
fn a_write_that_was_only_read_may_have_come_after_one_that_nobody_saw() {
    let records = [
        create(10, 7),
        set(20, "unseen", Outcome::Unknown),
        set(25, "seen", Outcome::Unknown),
        get(30, 9, "seen", stat(7, 9, 2)),
    ];
    let report = check(&records);
    assert!(report.violations.is_empty(), "{:?}", report.violations);
}

#[test]
fn a_write_that_was_sent_too_late_explains_nothing() {
    let answer = Answer::Stat(stat(7, 9, 2));
    let last = set(20, "known", Outcome::Done { zxid: 9, answer });
    let records = [create(10, 7), last, set(40, "maybe", Outcome::Unknown)];
    assert_eq!(properties(&check(&records)), BTreeSet::from([Property::State]));
}

#[test]
fn an_unanswered_write_is_carried_out_once() {
    let records = [
        create(10, 7),
        set(20, "maybe", Outcome::Unknown),
        get(30, 8, "maybe", stat(7, 8, 1)),
        get(40, 9, "maybe", stat(7, 9, 2)),
    ];
    assert!(properties(&check(&records)).contains(&Property::State));
}

#[test]
fn two_writes_that_made_the_same_version_are_found() {
    let made = |zxid| Outcome::Done {
        zxid,
        answer: Answer::Stat(stat(7, zxid, 1)),
    };
    let records = [create(10, 7), set(20, "one", made(8)), set(30, "two", made(9))];
    assert_eq!(properties(&check(&records)), BTreeSet::from([Property::State]));
}

#[test]
fn an_unanswered_delete_and_create_may_have_reset_the_version() {
    let unanswered = |sent_ns, request| record(sent_ns, request, Outcome::Unknown);
    let delete = |version| Request::Delete {
        path: "/a".to_owned(),
        version,
    };
    let second = create(41, 11).request;
    let answer = Answer::Stat(stat(7, 8, 1));
    let deleted = Outcome::Done {
        zxid: 12,
        answer: Answer::Nothing,
    };
    let begun = [
        create(10, 7),
        set(20, "set", Outcome::Done { zxid: 8, answer }),
        unanswered(40, delete(-1)),
        unanswered(41, second),
        record(50, delete(0), deleted),
    ];
    let report = check(&begun);
    assert!(report.violations.is_empty(), "{:?}", report.violations);
    for missing in [2, 3] {
        let mut records = begun.to_vec();
        records.remove(missing);
        assert_eq!(properties(&check(&records)), BTreeSet::from([Property::State]));
    }
}

#[test]
fn a_value_from_nowhere_is_found() {
    let records = [create(10, 7), get(20, 8, "nobody's", stat(7, 8, 1))];
    assert!(properties(&check(&records)).contains(&Property::State));
}

#[test]
fn half_of_a_multi_is_found() {
    let part = |path: &str, value: &str| Request::Set {
        path: path.to_owned(),
        value: value.to_owned(),
        version: -1,
    };
    let multi = Request::Multi(vec![part("/a", "first"), part("/b", "second")]);
    let mut other = create(15, 8);
    other.request = Request::Create {
        path: "/b".to_owned(),
        value: "b".to_owned(),
        mode: Mode::Persistent,
    };
    let mut unchanged = get(50, 9, "b", stat(8, 8, 0));
    unchanged.request = Request::Get("/b".to_owned());
    let records = [
        create(10, 7),
        other,
        record(20, multi, Outcome::Unknown),
        get(40, 9, "first", stat(7, 9, 1)),
        unchanged,
    ];
    assert!(properties(&check(&records)).contains(&Property::State));
}

#[test]
fn an_unjustified_refusal_is_found() {
    let refused = |code| Outcome::Refused {
        zxid: 9,
        code,
        part: Some(0),
    };
    let absent = [create(10, 7), set(20, "x", refused(code::NO_NODE))];
    assert_eq!(properties(&check(&absent)), BTreeSet::from([Property::State]));
    let mut conditional = set(20, "x", refused(code::BAD_VERSION));
    conditional.request = Request::Set {
        path: "/a".to_owned(),
        value: "x".to_owned(),
        version: 0,
    };
    assert_eq!(
        properties(&check(&[create(10, 7), conditional])),
        BTreeSet::from([Property::State])
    );
}

#[test]
fn a_write_that_was_left_out_before_another_is_found() {
    let history = |version| {
        [
            create(10, 7),
            set(20, "first", Outcome::Unknown),
            set(20, "second", Outcome::Unknown),
            get(40, 9, "second", stat(7, 9, version)),
        ]
    };
    let report = check(&history(2));
    assert!(report.violations.is_empty(), "{:?}", report.violations);
    assert_eq!(properties(&check(&history(1))), BTreeSet::from([Property::Skipped]));
}

#[test]
fn write_to_a_node_that_is_created_later_is_not_expected() {
    let mut created = create(20, 7);
    created.outcome = Outcome::Unknown;
    let history = [
        set(20, "refused", Outcome::Unknown),
        created,
        get(40, 9, "created", stat(7, 7, 0)),
    ];
    let report = check(&history);
    assert!(report.violations.is_empty(), "{:?}", report.violations);
}

/// Returns a history in which session 1 creates two nodes with create mode `mode`, at zxids 7 and 8. Another session
/// later reads both nodes. `found` says which of them still exist at that point.
fn fleeting(mode: Mode, lives_ms: u64, found: [bool; 2]) -> Vec<Record> {
    let paths = ["/e/1", "/e/2"];
    let mut folder = create(1, 6);
    folder.request = Request::Create {
        path: "/e".to_owned(),
        value: "folder".to_owned(),
        mode: Mode::Persistent,
    };
    let answer = Answer::Created {
        path: "/e".to_owned(),
        stat: Some(stat(6, 6, 0)),
    };
    folder.outcome = Outcome::Done { zxid: 6, answer };
    let mut records = vec![folder];
    for (zxid, path) in (7..).zip(paths) {
        let mut record = create(10, zxid);
        record.lives_ms = lives_ms;
        record.request = Request::Create {
            path: path.to_owned(),
            value: path.to_owned(),
            mode,
        };
        let made = Stat {
            ephemeral_owner: if mode.is_ephemeral() { 1 } else { 0 },
            ..stat(zxid, zxid, 0)
        };
        let answer = Answer::Created {
            path: path.to_owned(),
            stat: Some(made),
        };
        record.outcome = Outcome::Done { zxid, answer };
        records.push(record);
    }
    for ((made, path), is_there) in (7..).zip(paths).zip(found) {
        let mut record = get(1_000_000_000, made + 10, path, stat(made, made, 0));
        (record.client, record.session) = (2, 2);
        record.request = Request::Get(path.to_owned());
        if !is_there {
            record.outcome = Outcome::Refused {
                zxid: made + 10,
                code: code::NO_NODE,
                part: Some(0),
            };
        }
        records.push(record);
    }
    records
}

#[test]
fn a_session_ends_with_all_its_nodes() {
    assert!(
        check(&fleeting(Mode::Ephemeral, 0, [false, false]))
            .violations
            .is_empty()
    );
    assert!(
        check(&fleeting(Mode::Ephemeral, 0, [true, false]))
            .violations
            .is_empty()
    );
    let half = check(&fleeting(Mode::Ephemeral, 0, [false, true]));
    assert_eq!(properties(&half), BTreeSet::from([Property::Ephemerals]));
}

#[test]
fn a_session_does_not_expire_before_its_timeout() {
    assert!(
        check(&fleeting(Mode::Ephemeral, 900, [false, false]))
            .violations
            .is_empty()
    );
    let early = check(&fleeting(Mode::Ephemeral, 1100, [false, false]));
    assert_eq!(properties(&early), BTreeSet::from([Property::Ephemerals]));
}

#[test]
fn a_ttl_node_may_be_deleted_only_after_its_ttl() {
    assert!(
        check(&fleeting(Mode::Ttl(900), 0, [false, false]))
            .violations
            .is_empty()
    );
    let early = check(&fleeting(Mode::Ttl(1100), 0, [false, true]));
    assert_eq!(properties(&early), BTreeSet::from([Property::State]));
}

#[test]
fn a_container_that_never_had_a_child_stays() {
    assert!(check(&fleeting(Mode::Container, 0, [true, true])).violations.is_empty());
    let gone = check(&fleeting(Mode::Container, 0, [true, false]));
    assert_eq!(properties(&gone), BTreeSet::from([Property::State]));
}

/// If a watched node is deleted while a client is disconnected, the server reports the deletion once for each watch
/// that the client had on the node.
#[test]
fn a_deletion_is_reported_at_most_once_for_each_watch() {
    let (path, stat) = ("/a".to_owned(), Stat::default());
    let record = |request, watch, events, outcome| Record {
        client: 1,
        connection: 1,
        session: 1,
        lives_ms: 0,
        server: 1,
        sent_ns: 0,
        returned_ns: 1,
        request,
        watch,
        events,
        outcome,
    };
    let value = String::new();
    let data = Outcome::Done {
        zxid: 5,
        answer: Answer::Data { value, stat },
    };
    let names = Vec::new();
    let children = Outcome::Done {
        zxid: 5,
        answer: Answer::Children { names, stat },
    };
    for (watches_children, count, is_right) in [(true, 1, true), (true, 2, true), (true, 3, false), (false, 2, false)] {
        let deleted = Event {
            kind: Event::DELETED,
            path: path.clone(),
        };
        let report = check(&[
            record(Request::Get(path.clone()), true, Vec::new(), data.clone()),
            record(
                Request::Children(path.clone()),
                watches_children,
                Vec::new(),
                children.clone(),
            ),
            record(
                Request::Get(path.clone()),
                false,
                vec![deleted; count],
                Outcome::Unknown,
            ),
        ]);
        let is_found = properties(&report).contains(&Property::Watches);
        assert_eq!(is_found, !is_right, "{watches_children} {count}");
    }
}
