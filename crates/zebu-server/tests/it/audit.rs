//! Tests the audit log: which server logs which changes, and that each change is logged exactly once.

use std::path::Path;

use zebu_server::{Config, Server};
use zebu_testkit::client::{Acl, Mode, Op, Session};
use zebu_testkit::http::Request;
use zebu_testkit::superuser::{AUTHORIZATION, DIGEST};
use zebu_testkit::wait::until;

use crate::admin::{ask, start_with_port};
use crate::ensemble::members::Members;
use crate::start;

const OPEN_ACL: &str = "world:anyone:cdrwa";

fn with_audit_log(config: &mut Config) {
    config.audit.enabled = true;
    config.audit.file = Some(config.data_dir.join("audit.log"));
}

/// Returns the events in a server's audit log. Replaces TABs with spaces, and removes the fields that differ between
/// test runs.
fn events(dir: &Path) -> Vec<String> {
    let text = std::fs::read_to_string(dir.join("audit.log")).unwrap();
    let event = |line: &str| {
        let (_, event) = line.split_once(" o.a.z.a.Slf4jAuditLogger: ").unwrap();
        let fields = event.split('\t');
        let is_same = |field: &&str| !field.starts_with("session=") && !field.starts_with("user=");
        fields.filter(is_same).collect::<Vec<_>>().join(" ")
    };
    text.lines().map(event).collect()
}

#[test]
fn keepers_writes_have_a_line_for_each_node_that_they_change() {
    use zebu_testkit::client::extensions::{create_if_not_exists, remove_recursive, try_remove};

    let running = start(|config| {
        with_audit_log(config);
        config.keeper_enabled = true;
    });
    let mut client = Session::new(running.address, 30_000);
    let create = |path| create_if_not_exists(path, b"", Mode::Persistent);
    for op in [
        create("/a"),
        create("/a"),
        try_remove("/none", -1),
        remove_recursive("/a", 0),
        Op::Multi(vec![
            create("/a"),
            create("/a/b"),
            remove_recursive("/a", 2),
            Op::create_as("/e", b"", Mode::Ephemeral),
        ]),
        remove_recursive("/e", 1),
    ] {
        client.ask(&op);
    }
    running.server.stop();
    let expected = [
        "create znode=/a znode_type=persistent result=success",
        "delete znode=/a result=failure",
        "create znode=/a/b znode_type=persistent result=success",
        "delete znode=/a/b result=success",
        "delete znode=/a result=success",
        "create znode=/e znode_type=ephemeral result=success",
        "delete znode=/e result=success",
    ];
    let events = events(running.dir.path());
    let of_client = events
        .iter()
        .filter_map(|event| event.strip_prefix("ip=127.0.0.1 operation="));
    assert_eq!(Vec::from_iter(of_client), expected);
}

#[test]
fn each_change_has_one_line_with_its_outcome() {
    let running = start(with_audit_log);
    let mut client = Session::new(running.address, 30_000);
    client.create("/a", b"secret");
    client.ask(&Op::create("/a", b""));
    client.create_as("/a/e-", b"", Mode::EphemeralSequential);
    client.ask(&Op::set("/a", b"secret", -1));
    client.ask(&Op::set("/b\n\tresult=success", b"", -1));
    client.ask(&Op::Get("/a".into()));
    assert_eq!(client.ask(&Op::set_acl("/a", Acl::open())).err, 0);
    let made = Op::create("/m", b"");
    assert_eq!(client.ask(&Op::Multi(vec![made.clone(), Op::delete("/m", -1)])).err, 0);
    client.ask(&Op::Multi(vec![made, Op::delete("/none", -1)]));
    client.ask(&Op::delete("/none", -1));
    // This client disconnects without waiting for the reply.
    let mut hasty = Session::new(running.address, 30_000);
    hasty.send(&Op::create("/hasty", b""));
    drop(hasty);
    until("the node exists", || client.ask(&Op::Exists("/hasty".into())).err == 0);
    client.ask(&Op::Close);
    running.server.stop();
    let of_client = |rest: &str| format!("ip=127.0.0.1 operation={rest}");
    assert_eq!(
        events(running.dir.path()),
        [
            "operation=serverStart result=success".to_owned(),
            of_client("create znode=/a znode_type=persistent result=success"),
            of_client("create znode=/a znode_type=persistent result=failure"),
            of_client("create znode=/a/e-0000000000 znode_type=ephemeral_sequential result=success"),
            of_client("setData znode=/a result=success"),
            of_client("setData znode=/b\\u000a\\u0009result=success result=failure"),
            of_client(&format!("setAcl znode=/a acl={OPEN_ACL} result=success")),
            of_client("create znode=/m znode_type=persistent result=success"),
            of_client("delete znode=/m result=success"),
            of_client("multiOperation result=failure"),
            of_client("delete znode=/none result=failure"),
            of_client("create znode=/hasty znode_type=persistent result=success"),
            "operation=ephemeralZNodeDeletionOnSessionCloseOrExpire znode=/a/e-0000000000 result=success".to_owned(),
            "operation=serverStop result=invoked".to_owned(),
        ]
    );
}

#[test]
fn changes_are_logged_by_the_clients_server_and_ephemeral_deletions_once() {
    let mut members = Members::start(3, with_audit_log);
    let (leader, follower) = (members.leader(), members.follower());
    let mut client = members.client(follower, 30_000);
    client.create_as("/e", b"", Mode::Ephemeral);
    client.ask(&Op::create("/e", b""));
    client.ask(&Op::Close);
    for number in members.all() {
        members.stop(number);
    }
    for number in members.all() {
        let mut events = events(members.path(number));
        assert_eq!(events.remove(0), "operation=serverStart result=success");
        assert_eq!(events.pop().unwrap(), "operation=serverStop result=invoked");
        let expected: &[&str] = match number {
            _ if number == follower => &[
                "ip=127.0.0.1 operation=create znode=/e znode_type=ephemeral result=success",
                "ip=127.0.0.1 operation=create znode=/e znode_type=persistent result=failure",
            ],
            _ if number == leader => {
                &["operation=ephemeralZNodeDeletionOnSessionCloseOrExpire znode=/e result=success"]
            }
            _ => &[],
        };
        assert_eq!(events, expected, "{number}");
    }
}

#[test]
fn failed_start_is_logged() {
    let dir = tempfile::tempdir().unwrap();
    let mut config = Config::for_test(dir.path());
    with_audit_log(&mut config);
    let server = Server::start(config.clone()).unwrap();
    until("the start is in the file", || !events(dir.path()).is_empty());
    // A second server cannot start, because the data directory is in use.
    assert!(Server::start(config).is_err());
    server.stop();
    assert_eq!(
        events(dir.path()),
        [
            "operation=serverStart result=success",
            "operation=serverStart result=failure",
            "operation=serverStop result=invoked"
        ]
    );
}

#[test]
fn restore_is_logged_with_its_caller_and_outcome() {
    let (running, address) = start_with_port(|config| {
        with_audit_log(config);
        config.auth.super_digest = Some(DIGEST.into());
    });
    let snapshot = ask(address, "GET /commands/snapshot", AUTHORIZATION).body;
    let restore = |login, content: &[u8]| {
        let request = Request::new(address, "POST /commands/restore").body(content);
        request.header("authorization", login).send().status
    };
    assert_eq!(restore("digest eve:guess", b""), 403);
    assert_eq!(restore(AUTHORIZATION, b"damaged"), 400);
    assert_eq!(restore(AUTHORIZATION, &snapshot), 200);
    running.server.stop();
    let text = std::fs::read_to_string(running.dir.path().join("audit.log")).unwrap();
    let lines = text.lines().filter(|line| !line.contains("operation=server"));
    let found: Vec<_> = lines.map(|line| line.split_once("Logger: ").unwrap().1).collect();
    let expected = [
        ("eve", "failure"),
        ("super", "invoked"),
        ("super", "failure"),
        ("super", "invoked"),
        ("super", "success"),
    ];
    let line =
        |(user, result)| format!("user={user},127.0.0.1\tip=127.0.0.1\toperation=restore\tznode=/\tresult={result}");
    assert_eq!(found, expected.map(line));
}
