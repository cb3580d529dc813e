//! Tests `zebu session`.

use std::net::SocketAddr;

use serde_json::{Value, json};
use tempfile::NamedTempFile;
use zebu_testkit::client::{Mode, Op, Session};
use zebu_testkit::ensemble::{Place, Setup};
use zebu_testkit::ports;
use zebu_testkit::superuser::{LOGIN, SETTING};

use crate::members::Members;
use crate::serving::{PATIENCE, Serving, log_with, serve};
use crate::terminal::Terminal;

const OBSERVER: usize = 3;
/// Longer than a test waits, so that no expiry can stand in for the command.
const LONG_MS: i32 = 600_000;

fn start(more: &str) -> (Members, usize) {
    let lines = [
        SETTING,
        "preAllocSize=64\nmaxSessionTimeout=600000\nsilenceLimitMs=10000",
        more,
    ];
    let setup = Setup {
        lines: lines.map(str::to_owned).into(),
        observers: [OBSERVER].into(),
        ..Setup::default()
    };
    let mut members = Members::prepare(&setup, &Place::loopback_free(4).unwrap());
    (0..4).for_each(|index| members.run(index));
    let leader = members.ensemble.wait_until_all_serve(PATIENCE).unwrap();
    (members, leader)
}

fn holder(server: SocketAddr, timeout_ms: i32) -> Session {
    let mut holder = Session::new(server, timeout_ms);
    holder.must(&Op::create_as("/lock", [], Mode::Ephemeral)).unwrap();
    holder
}

fn session(server: SocketAddr, words: &str) -> Value {
    let limit = if cfg!(target_os = "linux") { "timeout 60" } else { "" };
    let line = format!("ZEBU_AUTH={LOGIN} {limit} zebu session {words} --wait --json");
    serde_json::from_str(&Terminal::new(server).ok(&line)).unwrap()
}

fn end(server: SocketAddr, client: &Session) {
    let id = format!("{:#x}", client.id());
    assert_eq!(
        session(server, &format!("end {id}")),
        json!({"session": id, "ended": true})
    );
}

#[test]
fn a_standalone_server_lists_and_ends_sessions_for_the_superuser_and_audits_it() {
    let (log, mut command) = (NamedTempFile::new().unwrap(), serve());
    command.args([&format!("-Dzookeeper.{SETTING}"), "-Dzookeeper.audit.enable=true"]);
    command.stderr(log.reopen().unwrap());
    let server = Serving::start(command);
    let (address, terminal) = (server.address().parse().unwrap(), Terminal::new(server.address()));
    let mut first = holder(address, 40_000);
    let id = format!("{:#x}", first.id());
    for words in ["list", &format!("end {id}")] {
        terminal.says(
            &format!("ZEBU_AUTH=super:wrong zebu session {words}"),
            1,
            "not authorized",
        );
    }
    terminal.says("zebu session end 0xg", 2, "expected a session id");
    let client = first.socket().local_addr().unwrap().to_string();
    assert_eq!(
        session(address, "list")["sessions"],
        json!([{"session": id, "local": false, "timeout_ms": 40_000, "ephemerals": 1, "client": client, "user": null, "server": server.address()}])
    );
    end(address, &first);
    assert!(first.reply().is_none() && first.resume(address).unwrap().id() == 0);
    holder(address, 40_000);
    terminal.says(
        &format!("ZEBU_AUTH={LOGIN} zebu session end {id}"),
        1,
        "there is no session",
    );
    for result in ["failure", "invoked", "success"] {
        let line = format!("session={id}\tuser=super,127.0.0.1\tip=127.0.0.1\toperation=endSession\tresult={result}");
        log_with(log.path(), &line, 1);
    }
}

#[test]
fn any_member_ends_the_sessions_of_any_other() {
    let (members, _) = start(&format!(
        "observerMasterPort={}\nlocalSessionsEnabled=true\nlocalSessionsUpgradingEnabled=true",
        ports::free_ports(1).unwrap()
    ));
    for index in 0..4 {
        let (own, asked) = (members.address(index), members.address((index + 1) % 4));
        for (mut client, is_local) in [(holder(own, LONG_MS), false), (Session::new(own, LONG_MS), true)] {
            let (list, id) = (session(asked, "list"), format!("{:#x}", client.id()));
            let row = list["sessions"]
                .as_array()
                .unwrap()
                .iter()
                .find(|row| row["session"] == id)
                .unwrap();
            assert_eq!(
                (&row["local"], &row["server"]),
                (&json!(is_local), &json!(own.to_string()))
            );
            end(asked, &client);
            assert!(client.reply().is_none() && client.resume(own).unwrap().id() == 0);
        }
    }
}

#[test]
#[ignore = "long form: waits for timeouts"]
fn the_end_waits_for_a_paused_server_and_outlasts_the_leader() {
    let (mut members, leader) = start("");
    let (asked, log) = (members.address((leader + 1) % 3), members.ensemble.member(leader).log());
    let mut first = holder(members.address(OBSERVER), 15_000);
    Session::new(asked, LONG_MS).must(&Op::Sync("/".into())).unwrap();
    members.ensemble.member(OBSERVER).pause().unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            log_with(&log, "ending a session for an operator", 1);
            members.kill(leader);
        });
        end(asked, &first);
    });
    holder(asked, LONG_MS);
    first.try_send(&Op::Get("/lock".into())).unwrap();
    members.ensemble.member(OBSERVER).resume().unwrap();
    assert!(first.reply().is_none());
}
