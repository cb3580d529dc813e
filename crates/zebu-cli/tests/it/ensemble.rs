//! Tests `zebu move-leader`, `zebu drain` and `zebu member` against zebu ensembles.

use std::fs;
use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;
use zebu_testkit::client::{Acl, Mode, Op, Session};
use zebu_testkit::ensemble::{Ensemble, Place, Setup};
use zebu_testkit::server::Product;
use zebu_testkit::workspace::Workspace;
use zebu_testkit::{ports, socket};

const ZEBU: &str = env!("CARGO_BIN_EXE_zebu");
const PATIENCE: Duration = Duration::from_secs(60);
const SUPER: &str = "super:secret";

/// Three running voters, and a fourth server that has not been started.
struct Servers {
    ensemble: Ensemble,
    dir: TempDir,
    /// The admin port of the first server.
    admin: SocketAddr,
}

impl Servers {
    fn start(more: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let admin = ports::free_ports(1).unwrap();
        let lines = [
            "DigestAuthenticationProvider.superDigest=super:lK75jTNcA+U9vtVEw5vB51mj/w4=",
            "preAllocSize=64\nstandaloneEnabled=false\nsilenceLimitMs=10000\nholdClientsMs=15000",
            more,
        ];
        let with_admin = format!("admin.enableServer=true\nadmin.serverAddress=127.0.0.1\nadmin.serverPort={admin}");
        let setup = Setup {
            founders: Some(3),
            lines: lines.map(str::to_owned).into(),
            lines_of: [(0, vec![with_admin])].into(),
            ..Setup::default()
        };
        let (workspace, places) = (
            Workspace::locate().with_zebu_binary(ZEBU.into()),
            Place::loopback_free(4).unwrap(),
        );
        let mut ensemble = Ensemble::prepare(&workspace, dir.path(), &setup, &[Product::Zebu; 4], &places).unwrap();
        (0..3).for_each(|index| ensemble.member(index).start().unwrap());
        let admin = ([127, 0, 0, 1], admin).into();
        let servers = Self { ensemble, dir, admin };
        zebu_testkit::wait::until("three servers work", || {
            let mut members = servers.ensemble.members()[..3].iter();
            members.all(|member| {
                let state = zebu_testkit::process::four_letter_word(member.client(), "zebu{\"command\":\"state\"}\n");
                state.is_ok_and(|state| state.contains("\"mode\"") && !state.contains("looking"))
            })
        });
        servers
    }

    fn at(&self, sid: usize) -> SocketAddr {
        self.ensemble.clients()[sid - 1]
    }

    /// Runs a command that has to succeed, and returns its JSON.
    #[track_caller]
    fn done(&self, sid: usize, words: &str) -> Value {
        let (code, text) = zebu(SUPER, &format!("{words} --json --wait -s {}", self.at(sid)));
        assert_eq!(code, 0, "{words}: {text}");
        serde_json::from_str(&text).unwrap()
    }

    #[track_caller]
    fn refused(&self, login: &str, sid: usize, words: &str, why: &str) {
        let (code, text) = zebu(login, &format!("{words} -s {}", self.at(sid)));
        assert!(code == 1 && text.contains(why), "{words}: {code}: {text}");
    }

    fn post(&self, login: &str, command: &str, body: &str) -> String {
        let head = format!("Authorization: digest {login}\r\nContent-Length: {}", body.len());
        socket::word(
            self.admin,
            format!("POST /commands/{command} HTTP/1.0\r\n{head}\r\n\r\n{body}").as_bytes(),
        )
    }

    fn is_ready(&self) -> bool {
        zebu("", &format!("health ready --timeout 60000 {}", self.admin)).0 == 0
    }
}

fn zebu(login: &str, words: &str) -> (i32, String) {
    let mut command = Command::new(ZEBU);
    command.args(words.split(' ')).env_remove("ZEBU_AUTH");
    let output = command
        .envs((!login.is_empty()).then_some(("ZEBU_AUTH", login)))
        .output()
        .unwrap();
    (
        output.status.code().unwrap(),
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
    )
}

#[test]
fn leadership_moves_to_the_named_server_and_connections_stay() {
    let mut servers = Servers::start("4lw.commands.whitelist=srvr");
    let mut clients = [1, 2, 3].map(|sid| Session::new(servers.at(sid), 40_000));
    for sid in [1, 3, 2] {
        assert_eq!(servers.done(1, &format!("move-leader {sid}"))["leader"], sid);
        assert_eq!(servers.ensemble.wait_for_leader(PATIENCE).unwrap(), sid - 1);
        for client in &mut clients {
            client.must(&Op::set("/", "", -1)).unwrap();
        }
    }
    assert_eq!(servers.done(3, "move-leader 2")["changed"], false);
    servers.refused(SUPER, 1, "move-leader 9", "server 9 is not a member");
    servers.ensemble.member(2).kill().unwrap();
    servers.refused(SUPER, 1, "move-leader 3", "server 3 is down");
    assert_eq!(
        servers.done(1, "move-leader"),
        json!({"changed": true, "leader": 1, "previous_leader": 2})
    );
}

#[test]
fn leader_that_serves_no_clients_can_be_moved() {
    let servers = Servers::start("leaderServes=no");
    for sid in [1, 2] {
        assert_eq!(servers.done(1, &format!("move-leader {sid}"))["leader"], sid);
    }
}

#[test]
fn drained_server_gives_up_leadership_and_clients_until_that_is_undone() {
    let servers = Servers::start("");
    servers.done(1, "move-leader 1");
    let mut client = Session::new(servers.at(1), 40_000);
    client.create_as("/lock", b"", Mode::Ephemeral);
    let drained = servers.done(1, "drain --over 200ms");
    assert!(
        drained["clients_moved"] == 1 && drained["leader"].as_i64() > Some(1),
        "{drained}"
    );
    assert!(client.message().is_none() && client.resume(servers.at(1)).is_none());
    client
        .resume(servers.at(2))
        .unwrap()
        .must(&Op::delete("/lock", 0))
        .unwrap();
    assert!(!servers.is_ready());
    assert_eq!(servers.done(1, "drain")["changed"], false);
    assert_eq!(servers.done(1, "member list")["members"][0]["draining"], true);
    servers.refused(SUPER, 2, "drain", "server 1 is draining");
    servers.refused(SUPER, 2, "move-leader 1", "draining");
    assert_ne!(servers.done(2, "move-leader")["leader"], 1);
    servers.done(2, "drain --force");
    assert_eq!(servers.done(1, "drain --undo")["changed"], true);
    assert!(servers.is_ready());
    Session::new(servers.at(1), 40_000).create("/back", b"");
}

#[test]
fn members_are_added_promoted_demoted_and_removed() {
    let mut servers = Servers::start("");
    let add = format!("member add {}", servers.ensemble.member(3).line(false));
    servers.refused(SUPER, 1, &add, "start it first");
    servers.refused(SUPER, 1, "member add 4 127.0.0.1:1:2", "needs quotes");
    servers.refused(SUPER, 1, "member add 3=127.0.0.1:1:2;3", "already a member");
    servers.refused(SUPER, 1, "member promote 4", "not a member");
    servers.ensemble.start().unwrap();
    for (words, state) in [
        (&*add, "follower"),
        ("member demote 4", "observer"),
        ("member promote 4", "follower"),
    ] {
        servers.done(1, "move-leader 2");
        let done = servers.done(1, words);
        assert!(
            done["changed"] == true && done["members"][3]["state"] == state,
            "{words}: {done}"
        );
        assert_eq!(servers.done(1, words)["changed"], false);
    }
    assert_eq!(servers.done(2, "member remove 2")["members"][1]["id"], 3);
    servers.done(1, "move-leader 1");
    servers.ensemble.member(3).kill().unwrap();
    for words in ["member remove 3", "member demote 3", "drain"] {
        servers.refused(SUPER, 1, words, "server 4 is down");
    }
    assert_eq!(
        servers.done(1, "member remove 4 3 2")["members"]
            .as_array()
            .unwrap()
            .len(),
        1
    );
    servers.refused(SUPER, 1, "member remove 1", "the last voter");
}

#[test]
fn changes_need_permission() {
    let servers = Servers::start("");
    for words in ["move-leader", "drain", "drain --undo", "member remove 3"] {
        servers.refused("", 1, words, "--auth-file");
        servers.refused("super:wrong", 1, words, "not authorized");
    }
    for command in ["drain", "move_leader"] {
        assert!(servers.post("super:wrong", command, "").contains(" 403 "));
    }
    assert!(servers.is_ready());
    assert_eq!(zebu("", &format!("member -s {} list", servers.at(1))).0, 0);

    let mut client = Session::new(servers.at(1), 40_000);
    client.must(&Op::auth("digest", SUPER)).unwrap();
    let acl = [Acl::new(3, "ip", "127.0.0.1")];
    client.must(&Op::set_acl("/zookeeper/config", acl)).unwrap();
    assert_eq!(zebu("", &format!("drain --undo -s {}", servers.at(1))).0, 0);
}

#[test]
fn permission_of_an_address_does_not_replace_an_enforced_login() {
    let servers = Servers::start("enforce.auth.enabled=true\nenforce.auth.schemes=digest");
    let mut client = Session::new(servers.at(1), 40_000);
    client.must(&Op::auth("digest", SUPER)).unwrap();
    client
        .must(&Op::set_acl("/", [Acl::new(31, "ip", "127.0.0.1")]))
        .unwrap();
    servers.refused("", 1, "drain --force", "not authorized");
    assert_eq!(zebu("any:body", &format!("drain --force -s {}", servers.at(1))).0, 0);
}

#[test]
fn fixed_list_is_named_as_the_reason_and_grants_no_permission() {
    let servers = Servers::start("reconfigEnabled=false\nskipACL=yes");
    servers.refused(SUPER, 1, "member remove 3", "reconfigEnabled=true");
    servers.refused("", 1, "drain", "not authorized");
    let file = servers.dir.path().join("login");
    fs::write(&file, format!("\u{feff}{SUPER}\r\n")).unwrap();
    let (code, text) = zebu(
        "",
        &format!("drain --undo -s {} --auth-file {}", servers.at(1), file.display()),
    );
    assert_eq!(code, 0, "{text}");
}

#[test]
fn invalid_requests_change_nothing() {
    let servers = Servers::start("");
    for request in [
        "\n",
        "[]\n",
        "{\"command\":7}\n",
        "{\"command\":\"halt\"}\n",
        &"[".repeat(9000),
    ] {
        let answer = socket::word(servers.at(1), format!("zebu{request}").as_bytes());
        assert!(answer.contains("\"error\""), "{answer}");
    }
    for (command, body) in [
        ("drain", "{\"udno\":true}"),
        ("drain", "{\"over_ms\":-1}"),
        ("drain?undo=true", ""),
    ] {
        assert!(servers.post(SUPER, command, body).contains(" 400 "), "{command} {body}");
    }
    assert!(servers.is_ready());
    assert!(servers.post(SUPER, "drain", "").contains(" 200 "));
    assert!(!servers.is_ready());
}

#[test]
fn invalid_arguments_end_with_code_2() {
    for words in [
        "move-leader x",
        "drain --over soon",
        "drain -s a,b",
        "member add 4",
        "member add a:1:2",
        "member remove",
    ] {
        assert_eq!(zebu(SUPER, words).0, 2, "{words}");
    }
}
