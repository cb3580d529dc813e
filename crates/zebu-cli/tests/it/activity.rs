//! Tests `zebu top` and `zebu who` on one server. The step `activity` of xtask has an ensemble with Java servers.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

use serde_json::Value;
use tempfile::TempDir;
use zebu_server::{Config, Server};
use zebu_testkit::client::{Acl, Mode, Op, Session};
use zebu_testkit::wait::until;

fn start() -> (TempDir, Server, Session) {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(Config::for_test(dir.path())).unwrap();
    let mut client = Session::new(server.client_address(), 30_000);
    client.create("/app", b"");
    client.create_as("/app/leader", b"", Mode::Ephemeral);
    (dir, server, client)
}

fn zebu(server: impl std::fmt::Display + Copy, line: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_zebu"));
    command
        .args(line.split(' '))
        .args(["--timeout", "30000", "-s", &server.to_string()])
        .env_remove("ZEBU_AUTH");
    command
}

/// Returns everything that the command prints.
fn text(command: &mut Command, code: i32) -> String {
    let output = command.output().unwrap();
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

fn json(command: &mut Command) -> Value {
    serde_json::from_str(&text(command.arg("--json"), 0)).unwrap()
}

#[test]
fn top_sorts_paths_and_shows_protected_ones_only_after_a_login() {
    let (_dir, server, mut client) = start();
    let address = server.client_address();
    client.ask(&Op::auth("digest", "alice:secret"));
    client.create("/own", b"");
    client.must(&Op::set_acl("/own", [Acl::new(31, "auth", "")])).unwrap();
    let load = [
        vec![Op::Get("/own".into()); 90],
        vec![Op::Get("/app".into()); 30],
        vec![Op::set("/app/leader", "", -1); 10],
    ]
    .concat();
    for (line, login, first) in [
        ("top", "", "/app"),
        ("top", "alice:secret", "/own"),
        ("top --sort writes", "", "/app/leader"),
    ] {
        client.call_all(&load).unwrap();
        let report = json(zebu(address, line).env("ZEBU_AUTH", login));
        assert_eq!(report["paths"][0]["path"], first, "{report}");
        assert_eq!(report["clients"][0]["session"], format!("{:#x}", client.id()));
    }
    client.call_all(&load).unwrap();
    let shown = text(&mut zebu(address, "top"), 0);
    assert!(
        shown.contains("  /app/leader\n") && !shown.contains("/own") && !shown.contains('\x1b'),
        "{shown}"
    );
}

#[test]
fn endless_top_ends_when_its_output_is_closed() {
    let (_dir, server, _client) = start();
    let mut command = zebu(server.client_address(), "top --json --count 0 --interval 100ms");
    let mut top = command.stdout(Stdio::piped()).spawn().unwrap();
    assert_eq!(BufReader::new(top.stdout.take().unwrap()).lines().take(2).count(), 2);
    assert!(top.wait().unwrap().success());
}

#[test]
fn who_names_the_client_and_then_only_the_session_that_it_has_left() {
    let (_dir, server, client) = start();
    let (address, session) = (server.client_address(), format!("{:#x}", client.id()));
    let own = client.socket().local_addr().unwrap().to_string();
    for mut command in [
        zebu(address, "who /app/leader"),
        zebu(address, "who /app"),
        zebu(format!("{address}/app").as_str(), "who /leader"),
    ] {
        let shown = text(&mut command, 0);
        assert!(shown.contains(&own) && shown.contains(&session), "{shown}");
    }
    drop(client);
    until("the client is gone", || {
        let owner = &json(&mut zebu(address, "who /app/leader"))["owners"][0];
        owner["address"].is_null() && owner["session"] == session
    });
}

#[test]
fn failures_are_explained() {
    let (_dir, server, _client) = start();
    for (line, code, why) in [
        ("who /none", 1, "does not exist"),
        ("who /", 1, "is not ephemeral"),
        ("who app", 2, "/"),
        ("top --interval soon", 2, "500ms"),
    ] {
        let shown = text(&mut zebu(server.client_address(), line), code);
        assert!(shown.contains(why), "{shown}");
    }
}
