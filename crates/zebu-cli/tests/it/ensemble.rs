//! Tests `zebu move-leader`, `zebu drain` and `zebu member` against zebu ensembles.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::SocketAddr;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fs, thread};

use serde_json::{Value, json};
use tempfile::TempDir;
use zebu_testkit::client::{Acl, Mode, Op, Session};
use zebu_testkit::ensemble::{Ensemble, Place, Setup};
use zebu_testkit::http::Request;
use zebu_testkit::superuser::{self, LOGIN as SUPER};
use zebu_testkit::{ports, socket};

use crate::members::Members;

const ZEBU: &str = env!("CARGO_BIN_EXE_zebu");
const PATIENCE: Duration = Duration::from_secs(60);

/// Three running voters, and a fourth server that has not been started.
struct Servers {
    ensemble: Ensemble,
    dir: TempDir,
    /// The admin port of the first server.
    admin: SocketAddr,
}

impl Servers {
    fn start(more: &str) -> Self {
        Self::start_with(more, |_, config| config)
    }

    /// Like [`Servers::start`], but `edit` gets each server's id and `zoo.cfg`, and returns the file to use.
    fn start_with(more: &str, edit: impl Fn(usize, String) -> String) -> Self {
        let admin = ports::free_ports(1).unwrap();
        let lines = [
            superuser::SETTING,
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
        let mut members = Members::prepare(&setup, &Place::loopback_free(4).unwrap());
        for index in 0..3 {
            members.edit(index, |config| edit(index + 1, config));
            members.run(index);
        }
        let Members { ensemble, dir } = members;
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

    fn post(&self, login: &str, command: &str, body: &str) -> u16 {
        let request = Request::new(self.admin, &format!("POST /commands/{command}")).body(body);
        request
            .header("authorization", &format!("digest {login}"))
            .send()
            .status
    }

    /// Sends a control request as the superuser. `fields` are JSON.
    fn control(&self, sid: usize, fields: &str) -> Value {
        let line = format!("zebu{{\"auth\":\"{SUPER}\",{fields}}}\n");
        serde_json::from_str(&socket::word(self.at(sid), line.as_bytes())).unwrap()
    }

    fn draining(&self) -> [bool; 3] {
        [1, 2, 3].map(|sid| self.control(sid, r#""command":"state""#)["draining"] == true)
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
fn writes_that_die_with_the_leader_are_repeated_and_the_log_counts_the_connections() {
    let mut servers = Servers::start("");
    let leader = servers.ensemble.wait_for_leader(PATIENCE).unwrap();
    let [follower, other] = [1, 2].map(|step| (leader + step) % 3);
    let mut client = Session::new(servers.at(follower + 1), 40_000);
    let left = Session::new(servers.at(follower + 1), 40_000);
    let _moved = left.resume(servers.at(other + 1)).unwrap();
    client.create("/counter", b"");
    servers.ensemble.member(leader).pause().unwrap();
    let xids = client.send_together(&[0, 1, 2].map(|version| Op::set("/counter", b"", version)));
    servers.ensemble.member(leader).kill().unwrap();
    for xid in xids {
        assert_eq!(client.reply().map(|reply| (reply.xid, reply.err)), Some((xid, 0)));
    }
    let log = servers.ensemble.member(follower).log();
    zebu_testkit::wait::until("the log names the outcome", || {
        let log = fs::read_to_string(&log).unwrap();
        log.contains("kept=1 closed=1") && log.contains("1: session may have moved")
    });
}

#[test]
fn leader_that_serves_no_clients_can_be_moved() {
    let servers = Servers::start("leaderServes=no");
    for sid in [1, 2] {
        assert_eq!(servers.done(1, &format!("move-leader {sid}"))["leader"], sid);
    }
    zebu_testkit::wait::until("status knows the leader", || {
        let (code, text) = zebu(SUPER, &format!("status -s {}", servers.at(1)));
        code == 0 && text.contains("leads without serving clients")
    });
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
fn client_that_reaches_no_other_server_keeps_its_session_through_a_drain() {
    let servers = Servers::start("");
    servers.done(1, "move-leader 2");
    let mut client = Session::new(servers.at(1), 40_000);
    client.create_as("/lock", b"", Mode::Ephemeral);
    thread::scope(|scope| {
        scope.spawn(|| servers.refused(SUPER, 1, "drain --over 0s", "keep returning"));
        for _ in 0..3 {
            assert!(client.message().is_none());
            client = (0..2).find_map(|_| client.resume(servers.at(1))).unwrap();
        }
    });
    client.must(&Op::delete("/lock", 0)).unwrap();
    assert!(Session::try_new(servers.at(1), 40_000).is_none());
    assert_eq!(socket::word(servers.at(1), b"ruok"), "imok");
}

#[test]
fn client_that_is_behind_with_its_replies_finds_its_connection_reset_by_a_drain() {
    let servers = Servers::start("");
    servers.done(1, "move-leader 2");
    let [mut far_behind, mut behind] = [(); 2].map(|()| Session::new(servers.at(1), 40_000));
    behind.create("/large", &[0; 500_000]);
    // The kernel takes the replies of the second client, but the client has no room for all of them.
    for (client, replies) in [(&mut far_behind, 100), (&mut behind, 1)] {
        client.send_together(&vec![Op::Get("/large".into()); replies]);
        client.socket().peek(&mut [0]).unwrap();
    }
    servers.done(1, "drain --over 0s");
    for client in [far_behind, behind] {
        // The client would see an orderly close only after reading all replies.
        zebu_testkit::wait::until("the reset arrives", || client.socket().take_error().unwrap().is_some());
        assert!(client.resume(servers.at(2)).is_some());
    }
}

/// Runs `work` for the three servers at the same time.
fn on_all<T: Send>(work: impl Fn(usize) -> T + Sync) -> [T; 3] {
    let work = &work;
    thread::scope(|scope| {
        [1, 2, 3]
            .map(|sid| scope.spawn(move || work(sid)))
            .map(|thread| thread.join().unwrap())
    })
}

#[test]
fn of_drains_at_the_same_time_only_one_is_permitted() {
    let servers = Servers::start("");
    let by_command = |sid| zebu(SUPER, &format!("drain --over 0s -s {}", servers.at(sid))).0 == 0;
    let by_request = |sid| servers.control(sid, r#""command":"drain""#)["error"].is_null();
    for drain in [&by_command as &(dyn Fn(usize) -> bool + Sync), &by_request, &by_request] {
        zebu_testkit::wait::until("one drain is permitted", || {
            let (succeeded, draining) = (on_all(drain), servers.draining());
            assert!(draining.iter().filter(|is| **is).count() <= 1, "{draining:?}");
            assert!(
                (0..3).all(|index| draining[index] || !succeeded[index]),
                "{succeeded:?}"
            );
            on_all(|sid| servers.done(sid, "drain --undo"));
            succeeded.contains(&true)
        });
    }
}

#[test]
fn drains_are_counted_although_the_list_has_no_client_ports() {
    let servers = Servers::start_with("reconfigEnabled=false", |sid, config| {
        let own = config.lines().find(|line| line.starts_with(&format!("server.{sid}=")));
        let port = own.unwrap().rsplit(':').next().unwrap();
        let lines: Vec<_> = config.lines().filter_map(|line| line.split(';').next()).collect();
        format!("{}\nclientPortAddress=127.0.0.1\nclientPort={port}\n", lines.join("\n"))
    });
    let leader = servers.ensemble.wait_for_leader(PATIENCE).unwrap() + 1;
    let others = [1, 2, 3].into_iter().filter(|sid| *sid != leader);
    // This moves the leadership, so the next leader has to learn of the drain.
    servers.done(leader, "drain --over 0s");
    for sid in others.clone() {
        servers.refused(SUPER, sid, "drain", "would cost the quorum");
    }
    assert_eq!(servers.draining(), [1, 2, 3].map(|sid| sid == leader));
    servers.done(leader, "drain --undo");
    servers.done(others.min().unwrap(), "drain --over 0s");
    servers.refused(SUPER, leader, "drain", "would cost the quorum");
}

#[test]
fn handover_that_disconnects_clients_fails() {
    // Servers 2 and 3 record no moves, so server 1 cannot repeat a write that it had sent to one of them.
    let servers = Servers::start_with("", |sid, config| match sid {
        1 => config,
        _ => config.replace("holdClientsMs=15000", "holdClientsMs=0"),
    });
    zebu_testkit::wait::until("a handover meets a write", || {
        let is_over = AtomicBool::new(false);
        let mut client = Session::new(servers.at(1), 40_000);
        client.must(&Op::Exists("/".into())).unwrap();
        let ((code, text), is_kept) = thread::scope(|scope| {
            let writer = scope.spawn(|| {
                let write = Op::create_as("/n", "", Mode::EphemeralSequential);
                let mut turns = std::iter::repeat(()).take_while(|()| !is_over.load(Ordering::Relaxed));
                turns.all(|()| client.must(&write).is_ok())
            });
            let outcome = zebu(SUPER, &format!("move-leader --wait -s {}", servers.at(1)));
            is_over.store(true, Ordering::Relaxed);
            (outcome, writer.join().unwrap())
        });
        let is_reported = text.contains("clients were disconnected: ");
        assert_eq!(code, i32::from(is_reported), "{text}");
        assert!(!(is_reported && is_kept), "{text}");
        is_reported
    });
}

#[test]
fn superuser_of_sasl_may_drain_and_move_the_leader() {
    const ENFORCED: &str = "authProvider.sasl=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\nsessionRequireClientSASLAuth=true";
    let dir = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str| {
        fs::write(dir.path().join(name), text).unwrap();
        dir.path().join(name).display().to_string()
    };
    let users =
        r#"Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_root="pw" user_bob="pw"; };"#;
    let servers = Servers::start(&format!(
        "java.security.auth.login.config={}\nsuperUser=root\n{ENFORCED}\n4lw.commands.whitelist=srvr",
        file("jaas.conf", users)
    ));
    let (right, wrong) = (file("right", "pw"), file("wrong", "other"));
    for words in ["move-leader", "drain --over 0s", "drain --undo"] {
        let as_user = |user, password| format!("{words} --user {user} --password-file {password}");
        let (code, text) = zebu("", &format!("{} --wait -s {}", as_user("root", &right), servers.at(1)));
        assert_eq!(code, 0, "{words}: {text}");
    }
    let undo = |user, password| format!("drain --undo --user {user} --password-file {password}");
    servers.refused("", 1, &undo("bob", &right), "not authorized");
    servers.refused("", 1, &undo("root", &wrong), "the login by SASL has failed");
    let words = format!("{} -s {}", undo("root", &wrong), servers.at(1));
    assert_eq!(zebu(SUPER, &words).0, 0, "the other login is enough");
    let token = |text: &str| format!("zebu{}\n", json!({"command": "sasl", "token": text}));
    let answer = socket::word(servers.at(1), token("not Base64").as_bytes());
    assert!(answer.contains("invalid value"), "{answer}");
    // A login that has only begun proves nothing.
    let mut caller = BufReader::new(socket::connect(servers.at(1)));
    for (line, expected) in [
        (&*token(""), "token"),
        ("zebu{\"command\":\"drain\"}\n", "not authorized"),
    ] {
        caller.get_mut().write_all(line.as_bytes()).unwrap();
        let mut answer = String::new();
        caller.read_line(&mut answer).unwrap();
        assert!(answer.contains(expected), "{answer}");
    }
}

#[test]
fn doctor_names_the_member_with_another_jute_maxbuffer() {
    let servers = Servers::start_with("", |sid, config| match sid {
        2 => config + "jute.maxbuffer=8000000\n",
        _ => config,
    });
    let [one, two, three] = [1, 2, 3].map(|sid| servers.at(sid));
    let (_, text) = zebu("", &format!("doctor --json {one} {two} {three}"));
    let fact = format!("jute.maxbuffer differs: 1048575 at {one}, {three}; 8000000 at {two}");
    assert!(text.contains(&fact) && !text.contains("the same ones"), "{text}");
    let (_, text) = zebu("", &format!("doctor --json {one} {three}"));
    assert!(text.contains("the same ones"), "{text}");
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
        assert_eq!(servers.post("super:wrong", command, ""), 403);
    }
    assert!(servers.is_ready());
    assert_eq!(zebu("", &format!("member -s {} list", servers.at(1))).0, 0);

    let mut client = Session::new(servers.at(1), 40_000);
    client.must(&superuser::auth()).unwrap();
    let acl = [Acl::new(3, "ip", "127.0.0.1")];
    client.must(&Op::set_acl("/zookeeper/config", acl)).unwrap();
    assert_eq!(zebu("", &format!("drain --undo -s {}", servers.at(1))).0, 0);
}

#[test]
#[ignore = "long form: waits for timeouts"]
fn permission_of_an_address_does_not_replace_an_enforced_login() {
    let servers = Servers::start("enforce.auth.enabled=true\nenforce.auth.schemes=digest");
    let mut client = Session::new(servers.at(1), 40_000);
    client.must(&superuser::auth()).unwrap();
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
        assert_eq!(servers.post(SUPER, command, body), 400, "{command} {body}");
    }
    assert!(servers.is_ready());
    zebu_testkit::wait::until("the leader permits the drain", || {
        servers.post(SUPER, "drain", "") == 200
    });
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
