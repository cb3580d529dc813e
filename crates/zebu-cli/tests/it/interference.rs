//! Tests copies, moves and deletes while other clients interfere at chosen requests.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::unix::process::ExitStatusExt as _;
use std::thread;

use zebu_testkit::client::{Mode, Op};
use zebu_testkit::superuser;

use crate::failing::relay::hide_extensions;
use crate::nodes::{session, start};
use crate::serving::{Serving, serve};
use crate::terminal::Terminal;

/// Passes one connection on. Before the request with this number, calls `interfere`, and returns its result.
fn relay(listener: &TcpListener, to: SocketAddr, number: usize, interfere: impl FnOnce() -> bool) -> Option<bool> {
    let (mut interfere, mut result) = (Some(interfere), None);
    relay_each(listener, to, |index, _| {
        result = result.or(interfere.take_if(|_| index == number).map(|interfere| interfere()));
    });
    result
}

/// Passes one connection on, and shows each request with its number to `look` first.
pub(crate) fn relay_each(listener: &TcpListener, to: SocketAddr, mut look: impl FnMut(usize, &mut [u8])) {
    let (mut client, mut server) = (listener.accept().unwrap().0, TcpStream::connect(to).unwrap());
    client.set_nodelay(true).and(server.set_nodelay(true)).unwrap();
    let (mut replies, mut back) = (server.try_clone().unwrap(), client.try_clone().unwrap());
    thread::spawn(move || io::copy(&mut replies, &mut back).and_then(|_| back.shutdown(Shutdown::Both)));
    let mut pass = || -> io::Result<Vec<u8>> {
        let mut frame = vec![0; 4];
        client.read_exact(&mut frame)?;
        frame.resize(4 + u32::from_be_bytes(frame[..].try_into().unwrap()) as usize, 0);
        client.read_exact(&mut frame[4..]).map(|()| frame)
    };
    for (index, mut frame) in std::iter::from_fn(|| pass().ok()).enumerate() {
        look(index, &mut frame);
        server.write_all(&frame).unwrap();
    }
}

#[test]
#[ignore = "long form: starts many processes"]
fn find_spares_a_node_that_is_changed_or_replaced_at_any_moment() {
    let (server, terminal) = start();
    let (listener, mut other) = (TcpListener::bind("127.0.0.1:0").unwrap(), session(&server));
    let at = listener.local_addr().unwrap();
    other.create("/p", b"");
    for (mode, kind) in [(Mode::Persistent, "persistent"), (Mode::Ephemeral, "ephemeral")] {
        for replaces in [false, true] {
            let mut spared = 0;
            for number in 1.. {
                other.create_as("/p/a", b"old", mode);
                let line = format!("zebu shell -s {at} find /p/a -data old -type {kind} -maxdepth 0 -delete");
                let interfere = || match replaces {
                    false => terminal.run("zebu shell set /p/a new").status.success(),
                    true => {
                        let is_deleted = terminal.run("zebu rm -r /p/a").status.success();
                        is_deleted.then(|| other.create_as("/p/a", b"new", mode)).is_some()
                    }
                };
                let is_changed = thread::scope(|scope| {
                    scope.spawn(|| terminal.ok(&line));
                    relay(&listener, server.address().parse().unwrap(), number, interfere)
                });
                let exists = other.ask(&Op::Get("/p/a".into())).err == 0;
                assert_eq!(
                    exists,
                    is_changed == Some(true),
                    "{kind}, {replaces}, before request {number}"
                );
                if !exists {
                    break;
                }
                spared += 1;
                terminal.ok("zebu rm /p/a");
            }
            assert!(spared >= 4, "{kind}, {replaces}: {spared}");
        }
    }
}

#[test]
fn interrupted_find_and_mv_say_what_they_have_done() {
    let (server, terminal) = start();
    let (listener, mut other) = (TcpListener::bind("127.0.0.1:0").unwrap(), session(&server));
    let at = listener.local_addr().unwrap();
    other.create("/p", b"");
    // More than one transaction of `find` takes.
    let creates = (0..1200).map(|number| Op::create(format!("/p/{number}"), ""));
    other.must(&Op::Multi(creates.collect())).unwrap();
    for command in ["find /p -mindepth 1 -delete", "mv /p /q"] {
        let before = terminal.ok("zebu ls /p").lines().count();
        let mut shell = terminal
            .command(&format!("exec zebu shell -s {at} {command} >out 2>said"))
            .spawn()
            .unwrap();
        let (pid, mut is_sent) = (shell.id(), false);
        // Tests may run with SIGINT ignored, and SIGTERM is treated alike.
        relay_each(&listener, server.address().parse().unwrap(), |_, frame| {
            if !is_sent && Leader::Zebu.deletes(frame) {
                terminal.ok(&format!("kill -TERM {pid}"));
                is_sent = true;
            }
        });
        assert_eq!(shell.wait().unwrap().signal(), Some(15), "{command}");
        assert!(terminal.ok("cat said").ends_with("interrupted\n"));
        assert!(!terminal.ok("zebu ls -r /").contains(".zebu-mv"));
        if command.starts_with("find") {
            let [listed, left] = ["cat out", "zebu ls /p"].map(|line| terminal.ok(line).lines().count());
            assert!(listed > 0 && left > 0 && listed + left == before, "{listed} and {left}");
            assert!(
                terminal
                    .ok("cat said")
                    .starts_with(&format!("deleted {listed} of {before} znodes"))
            );
        }
    }
    assert_eq!(terminal.ok("zebu ls"), "q\nzookeeper\n");
}

/// The leader as a relay shows it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Leader {
    Zebu,
    /// Refuses the conditions of deletes.
    Java,
}

impl Leader {
    /// Returns whether a request is a transaction of `mv` or `find -delete`, and changes it as this leader needs.
    fn deletes(self, frame: &mut [u8]) -> bool {
        let sign: &[u8] = match self {
            Self::Zebu => b"zebu:same:",
            Self::Java => {
                hide_extensions(frame);
                b".zebu-mv-0"
            }
        };
        frame.windows(sign.len()).any(|part| part == sign)
    }
}

/// Runs a command of the shell, and calls `interfere` before each transaction that would delete from its source.
pub(crate) fn despite(
    server: &Serving,
    terminal: &Terminal,
    leader: Leader,
    command: &str,
    (code, words): (i32, &str),
    mut interfere: impl FnMut(),
) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let line = format!("zebu shell -s {} {command}", listener.local_addr().unwrap());
    thread::scope(|scope| {
        scope.spawn(|| terminal.says(&line, code, words));
        relay_each(&listener, server.address().parse().unwrap(), |_, frame| {
            if leader.deletes(frame) {
                interfere();
            }
        });
    });
}

/// Starts a server for tests that make many writes.
pub(crate) fn start_without_fsync() -> (Serving, Terminal) {
    start_with(superuser::SETTING)
}

/// Starts a server without fsync, and with one more setting.
pub(crate) fn start_with(setting: &str) -> (Serving, Terminal) {
    let mut command = serve();
    command.args(["-D", "forceSync=no", "-D", setting]);
    let server = Serving::start(command);
    let terminal = Terminal::new(server.address());
    (server, terminal)
}

#[test]
fn under_java_and_a_busy_parent_only_a_node_that_allows_no_child_needs_force() {
    let (server, terminal) = start_without_fsync();
    let mut other = session(&server);
    terminal.ok("zebu put /p/a 1 && zebu put /p/b 2 && zebu shell create -s /p/job");
    terminal.ok("zebu put /p/lock/holder 3 && zebu rm /p/lock/holder && zebu shell create /p/shut 4 world:anyone:r");
    for (command, words) in [
        ("find /p -name '[ajl]*' -delete", ""),
        ("find /p/shut -delete", "-force deletes there too"),
        ("find /p/shut -delete -force", ""),
        ("mv /p/b /b", ""),
    ] {
        despite(
            &server,
            &terminal,
            Leader::Java,
            command,
            (i32::from(!words.is_empty()), words),
            || other.create_as("/p/n", b"", Mode::Sequential),
        );
    }
    assert_eq!(terminal.ok("zebu shell find /p -name '[abjls]*' && zebu get /b"), "2");
}

#[test]
#[ignore = "long form: starts many processes"]
fn under_java_a_replacement_survives_where_the_counter_of_the_parent_cannot_show_it() {
    let (server, terminal) = start_without_fsync();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    for (parent, command) in [
        ("shut", "find /p/a -data old -delete"),
        ("shut", "mv /p/a /q/a"),
        ("busy", "find /p/a -data old -delete"),
        ("busy", "mv /p/a /q/a"),
        ("rebuilt", "find /p -data old -delete"),
    ] {
        let line = format!("zebu shell -s {} {command}", listener.local_addr().unwrap());
        // The replacement comes before one transaction after the other, until the command ends without it.
        for number in 1.. {
            terminal.ok(&format!(
                "export ZEBU_AUTH={}; zebu rm -rf /p; zebu rm -rf /q; zebu put /p/a old",
                superuser::LOGIN
            ));
            if parent == "shut" {
                terminal.ok("zebu shell setAcl /p world:anyone:rd");
            }
            let (mut count, mut other) = (0, session(&server));
            thread::scope(|scope| {
                scope.spawn(|| terminal.ok(&line));
                relay_each(&listener, server.address().parse().unwrap(), |_, frame| {
                    hide_extensions(frame);
                    let has = |text: &[u8]| frame.windows(text.len()).any(|part| part == text);
                    if parent == "busy" && has(b"/p/.zebu-mv-") {
                        return other.create_as("/p/n", b"", Mode::Sequential);
                    }
                    count += usize::from(has(b".zebu-mv-"));
                    if has(b".zebu-mv-") && count == number {
                        let top = if parent == "rebuilt" { "/p" } else { "/p/a" };
                        terminal.ok(&format!(
                            "export ZEBU_AUTH={}; zebu rm -r {top} && zebu put /p/a new",
                            superuser::LOGIN
                        ));
                    }
                });
            });
            let expected = match (command.starts_with("mv"), count >= number) {
                (true, true) => "/q/a\nnew",
                (true, false) => "/q/a\nold",
                (false, true) => "/p/a\nnew",
                (false, false) => "",
            };
            // A pin that has reached the replacement stays there, because that may be a container.
            let left =
                terminal.ok("for path in $(zebu shell find / -name '[a.]*' | grep -v '^/p/a/.*-kept$'); do echo $path; zebu get $path; done");
            assert_eq!(left, expected, "{parent}, {command}, {number}");
            if count < number {
                assert!(count > 0);
                break;
            }
        }
    }
}

#[test]
fn under_java_a_refused_move_places_no_pin() {
    let (server, terminal) = start_without_fsync();
    let mut other = session(&server);
    other.create("/p", b"");
    other.create_as("/p/a", b"", Mode::Container);
    terminal.ok("zebu shell setAcl /p world:anyone:rd && zebu shell create /q '' world:anyone:r");
    let before = terminal.ok("zebu shell stat /p/a");
    despite(&server, &terminal, Leader::Java, "mv /p/a /q/a", (1, ""), || ());
    despite(&server, &terminal, Leader::Java, "mv /p/a /taken", (1, ""), || {
        drop(other.ask(&Op::create("/taken", "")))
    });
    assert_eq!(terminal.ok("zebu shell stat /p/a"), before);
}

#[test]
fn under_java_pins_do_not_fill_the_quota_that_a_move_of_containers_needs() {
    let mut command = serve();
    command.args(["-D", "enforceQuota=true", "-D", "forceSync=no"]);
    let server = Serving::start(command);
    let terminal = Terminal::new(server.address());
    for limit in [6, 8, 9] {
        terminal.ok(&format!(
            "zebu put /{limit}/from '' && printf 'create -c %s precious\\n' /{limit}/from/{{a,b,c}} | zebu shell"
        ));
        terminal.ok(&format!(
            "zebu shell setAcl /{limit}/from world:anyone:rd && zebu shell setquota -N {limit} /{limit}"
        ));
        despite(
            &server,
            &terminal,
            Leader::Java,
            &format!("mv /{limit}/from /{limit}/to"),
            (0, ""),
            || (),
        );
        assert_eq!(terminal.ok(&format!("zebu ls /{limit}/to")), "a\nb\nc\n");
    }
}

#[test]
fn move_and_find_below_a_busy_parent_create_no_other_node() {
    let (server, terminal) = start_without_fsync();
    let mut other = session(&server);
    terminal.ok("zebu put /p/a/x 1 && zebu put /p/b 2 && zebu shell create /p/shut 3 world:anyone:r");
    let mut siblings = 0;
    for command in ["mv /p/a /a", "find /p -name '[bs]*' -delete"] {
        despite(&server, &terminal, Leader::Zebu, command, (0, ""), || {
            other.create_as("/p/n", b"", Mode::Sequential);
            siblings += 1;
        });
    }
    assert_eq!(siblings, 2);
    assert_eq!(terminal.ok("zebu ls /p"), "n0000000003\nn0000000004\n");
}

#[test]
fn recursive_delete_finishes_beside_a_consumer_and_spares_a_tree_that_is_created_again() {
    let (server, terminal) = start_without_fsync();
    let (listener, mut other) = (TcpListener::bind("127.0.0.1:0").unwrap(), session(&server));
    let line = format!("zebu rm -rf -s {} /p", listener.local_addr().unwrap());
    // The consumer deletes an item before every transaction. The second time, it then replaces the whole tree.
    for replaced_at in [usize::MAX, 1] {
        other.create("/p", b"");
        (0..100).for_each(|number| other.create(&format!("/p/{number:02}"), b""));
        let mut consumed = 0;
        thread::scope(|scope| {
            scope.spawn(|| terminal.ok(&line));
            relay_each(&listener, server.address().parse().unwrap(), |index, frame| {
                if index > 0 && frame[8..12] == 14_i32.to_be_bytes() {
                    other.ask(&Op::delete(format!("/p/{consumed:02}"), -1));
                    consumed += 1;
                    if consumed == replaced_at {
                        terminal.ok("zebu rm -r /p && zebu put /p/fresh 1 && zebu put /p 2");
                    }
                }
            });
        });
        let left = if replaced_at == 1 { "/p\n/p/fresh\n" } else { "" };
        assert_eq!(terminal.ok("zebu shell find / -name '[pf]*'"), left);
    }
}

#[test]
fn copy_fails_if_an_ephemeral_node_or_another_client_takes_its_place() {
    let (server, terminal) = start_without_fsync();
    let (listener, mut other) = (TcpListener::bind("127.0.0.1:0").unwrap(), session(&server));
    terminal.ok("zebu put /a/x 1 && zebu shell export /a file && zebu put /live ''");
    other.create_as("/e", b"", Mode::Ephemeral);
    other.create_as("/live/x", b"", Mode::Ephemeral);
    for command in [
        "cp /a /e/a",
        "cp -overwrite /a /e",
        "import -keep /e file",
        "import /live file",
    ] {
        terminal.says(&format!("zebu shell {command}"), 1, "is ephemeral");
    }
    terminal.says("zebu put /p/b/b 1 && zebu shell cp -overwrite /p/b /p", 1, "overlap");
    terminal.says("zebu shell cp -keep /a /live", 0, "or lie below such a znode: /live/x");
    let line = format!("zebu shell -s {} cp /a /b", listener.local_addr().unwrap());
    thread::scope(|scope| {
        scope.spawn(|| terminal.says(&line, 1, "/b; another client has written it meanwhile"));
        relay_each(&listener, server.address().parse().unwrap(), |index, frame| {
            if index > 0 && frame[8..12] == 14_i32.to_be_bytes() {
                other.ask(&Op::create("/b", "theirs"));
            }
        });
    });
}

#[test]
fn under_java_a_spared_container_keeps_its_pin_until_it_is_moved() {
    let (server, terminal) = start_without_fsync();
    let mut other = session(&server);
    terminal.ok("zebu put /p '' && zebu shell create -c /p/box && zebu put /p/plain ''");
    terminal.ok("zebu shell setAcl /p world:anyone:rd");
    for path in ["/p/box", "/p/plain"] {
        let words = format!("{path} may have had a temporary child. A child .zebu-mv-*-kept stays");
        despite(
            &server,
            &terminal,
            Leader::Java,
            &format!("find {path} -delete"),
            (0, &words),
            || {
                if !terminal.ok(&format!("zebu ls {path}")).is_empty() {
                    other.ask(&Op::set(path, "new", -1));
                }
            },
        );
        assert!(terminal.ok(&format!("zebu ls {path}")).ends_with("-kept\n"));
    }
    terminal.ok("zebu shell find /p/plain -name '.zebu-mv-*-kept' -delete");
    assert_eq!(terminal.ok("zebu ls /p/plain && zebu get /p/plain"), "new");
    assert_eq!(
        terminal.ok("zebu shell mv /p/box /box && zebu ls /box && zebu get /box"),
        "Nodes: 1 created\nnew"
    );
}

/// Runs a command of the shell, and calls `interfere` with the body of each of its requests.
fn watched(
    server: &Serving,
    terminal: &Terminal,
    command: &str,
    (code, words): (i32, &str),
    mut interfere: impl FnMut(&mut [u8]),
) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let line = format!("zebu shell -s {} {command}", listener.local_addr().unwrap());
    thread::scope(|scope| {
        scope.spawn(|| terminal.says(&line, code, words));
        relay_each(&listener, server.address().parse().unwrap(), |_, frame| {
            interfere(frame)
        });
    });
}

fn has(frame: &[u8], text: &str) -> bool {
    frame.windows(text.len()).any(|part| part == text.as_bytes())
}

#[test]
fn copy_leaves_the_acl_that_another_client_has_set_meanwhile() {
    let (server, terminal) = start_without_fsync();
    session(&server).create("/a", b"");
    for path in ["/a/1", "/a/2"] {
        session(&server).create(path, &vec![0; 200_000]);
    }
    terminal.ok("zebu shell setAcl /a world:anyone:r");
    for (to, acl, outcome) in [
        ("/b", "ip:127.0.0.1:cdrwa", (0, "")),
        ("/c", "ip:127.0.0.1:cdwa,ip:127.0.0.9:r", (1, "may also grant cdwa")),
    ] {
        let mut theirs = String::new();
        watched(&server, &terminal, &format!("cp /a {to}"), outcome, |frame| {
            if frame.len() > 200_000 && has(frame, &format!("{to}/2")) {
                theirs = terminal.ok(&format!("zebu shell setAcl {to} {acl} && zebu shell getAcl {to}"));
            }
        });
        assert_eq!(terminal.ok(&format!("zebu shell getAcl {to}")), theirs);
    }
    terminal.says(
        "zebu shell cp -keep /a /c",
        0,
        "a cdwa entry that the source lacks: /c.",
    );
}

#[test]
fn rise_of_a_version_spares_a_node_that_was_replaced_since_the_comparison() {
    let (server, terminal) = start_without_fsync();
    let mut other = session(&server);
    other.create("/a", b"");
    other.create("/a/1", &vec![0; 200_000]);
    terminal.ok("zebu put /a/2 old && zebu put /a/2 old && zebu put /b/2 old");
    watched(&server, &terminal, "cp -keep /a /b", (0, ""), |frame| {
        if frame.len() > 200_000 && has(frame, "/b/1") {
            terminal.ok("zebu rm /b/2 && zebu put /b/2 new");
        }
    });
    assert_eq!(terminal.ok("zebu get /b/2"), "new");
}

#[test]
fn write_spares_a_node_that_is_replaced_in_its_last_round_trip() {
    let (server, terminal) = start_without_fsync();
    let mut other = session(&server);
    for (command, outcome, data) in [
        ("cp -keep", (0, ""), "ours"),
        ("cp -overwrite", (1, "NOT written"), "other"),
        ("mv -overwrite", (1, "ephemeral"), "other"),
    ] {
        terminal.ok(&format!("zebu put /a ours && zebu put /a ours && zebu put /b {data}"));
        let mut is_due = true;
        watched(&server, &terminal, &format!("{command} /a /b"), outcome, |frame| {
            if has(frame, "ours") && std::mem::take(&mut is_due) {
                other.ask(&Op::delete("/b", -1));
                other.create_as(
                    "/b",
                    b"live",
                    [Mode::Persistent, Mode::Ephemeral][usize::from(data == "other")],
                );
            }
        });
        assert_eq!(terminal.ok("zebu get /b && zebu get /a"), "liveours", "{command}");
        terminal.ok("zebu rm /a && zebu shell delete /b");
    }
}

#[test]
fn under_java_a_rise_names_the_node_that_was_replaced_in_its_last_round_trip() {
    let (server, terminal) = start_without_fsync();
    // The higher version takes several transactions.
    for version in [1, 5000] {
        terminal.ok("zebu put /a old && zebu put /b old");
        session(&server).ask(&Op::Multi(vec![Op::set("/a", "old", -1); version]));
        let (outcome, mut is_due) = ((1, "has replaced /b meanwhile"), true);
        watched(&server, &terminal, "cp -keep /a /b", outcome, |frame| {
            if has(frame, "old") && !has(frame, "zebu:") && std::mem::take(&mut is_due) {
                terminal.ok("zebu rm /b && zebu put /b new");
            }
            hide_extensions(frame);
        });
        terminal.ok("zebu rm /a && zebu rm /b");
    }
}

#[test]
fn overwrite_spares_a_node_that_has_become_ephemeral_since_the_comparison() {
    let (server, terminal) = start_without_fsync();
    let mut other = session(&server);
    other.create("/a", b"");
    other.create("/a/1", &vec![0; 200_000]);
    terminal.ok("zebu put /a/2 old && zebu put /b/2 other");
    watched(&server, &terminal, "cp -overwrite /a /b", (1, "NOT written"), |frame| {
        if frame.len() > 200_000 && has(frame, "/b/1") {
            other.ask(&Op::delete("/b/2", -1));
            other.create_as("/b/2", b"live", Mode::Ephemeral);
        }
    });
    assert_eq!(terminal.ok("zebu get /b/2"), "live");
}

#[test]
fn overwrite_protects_a_node_that_was_replaced_by_an_open_one() {
    let (server, terminal) = start_without_fsync();
    session(&server).create("/a", b"");
    session(&server).create("/a/1", &vec![0; 200_000]);
    terminal.ok("zebu shell create /a/2 secret ip:127.0.0.1:cdrwa");
    terminal.ok("zebu put /b '' && zebu shell create /b/2 old ip:127.0.0.1:cdrwa");
    watched(&server, &terminal, "cp -overwrite /a /b", (0, ""), |frame| {
        if frame.len() > 200_000 && has(frame, "/b/1") {
            terminal.ok("zebu rm /b/2 && zebu put /b/2 open");
        }
    });
    assert_eq!(terminal.ok("zebu get /b/2"), "secret");
    assert_eq!(
        terminal.ok("zebu shell getAcl /b/2"),
        terminal.ok("zebu shell getAcl /a/2")
    );
}

#[test]
fn overwrite_does_not_open_data_that_was_written_since_the_comparison() {
    let (server, terminal) = start_without_fsync();
    session(&server).create("/a", b"");
    (0..4).for_each(|number| session(&server).create(&format!("/a/{number}"), &vec![0; 300_000]));
    terminal.ok("zebu put /a/z same && zebu put /b/z same && zebu shell setAcl /b/z ip:127.0.0.1:cdrwa");
    let private = terminal.ok("zebu shell getAcl /b/z");
    watched(
        &server,
        &terminal,
        "mv -overwrite /a /b",
        (1, "keeps its ACL"),
        |frame| {
            if frame.len() > 300_000 && has(frame, "/b/0") {
                terminal.ok("zebu put /b/z secret");
            }
        },
    );
    assert_eq!(terminal.ok("zebu shell getAcl /b/z"), private);
}

#[test]
fn overwrite_does_not_open_data_that_was_written_while_it_wrote_other_private_nodes() {
    let (server, terminal) = start_without_fsync();
    terminal.ok("zebu put /a/y ahead && zebu put /b/y old && zebu put /a/z same && zebu put /b/z same");
    terminal.ok("for name in y z; do zebu shell setAcl /b/$name ip:127.0.0.1:cdrwa; done");
    let mut other = session(&server);
    watched(
        &server,
        &terminal,
        "cp -overwrite /a /b",
        (1, "keeps its ACL"),
        |frame| {
            if has(frame, "ahead") {
                other.ask(&Op::set("/b/z", "secret", -1));
            }
        },
    );
    assert!(!terminal.ok("zebu shell getAcl /b/z").contains("world"));
}

#[test]
fn move_deletes_no_node_whose_copy_has_gone() {
    let (server, terminal) = start_without_fsync();
    for (leader, from, to) in [(Leader::Zebu, "/a", "/b"), (Leader::Java, "/c", "/d")] {
        terminal.ok(&format!("zebu put {from}/x precious && zebu shell cp {from} {to}"));
        let mut once = Some(format!("zebu rm -r {to}"));
        despite(
            &server,
            &terminal,
            leader,
            &format!("mv -keep {from} {to}"),
            (0, ""),
            || {
                if let Some(line) = once.take() {
                    terminal.ok(&line);
                }
            },
        );
        assert!(once.is_none());
        assert_eq!(terminal.ok(&format!("zebu get {to}/x")), "precious");
    }
}

#[test]
fn move_waits_for_the_pin_of_a_killed_command() {
    let (server, terminal) = start();
    let mut killed = session(&server);
    killed.create("/p", b"");
    killed.create_as("/p/.zebu-mv-0x1", b"", Mode::Ephemeral);
    terminal.says("zebu shell mv /p /q", 1, "when its session expires: try again then");
    killed.close().unwrap();
    terminal.ok("zebu shell mv /p /q");
}

#[test]
fn finished_move_keeps_the_value_of_a_node_that_a_client_has_created_again() {
    let (server, terminal) = start_without_fsync();
    let mut other = session(&server);
    for (command, advice) in [
        (
            "mv /p /q",
            "with -keep does the rest. Let no client write to the target",
        ),
        (
            "mv -overwrite /p /q",
            "delete the moved znodes that they have created again",
        ),
    ] {
        terminal.ok("zebu rm -rf /q && zebu put /p/a precious");
        for path in ["/p/b", "/p/c"] {
            other.create(path, &vec![0; 300_000]);
        }
        despite(&server, &terminal, Leader::Zebu, command, (1, advice), || {
            drop(other.ask(&Op::create("/p/a", "default")))
        });
        if advice.contains("-keep") {
            terminal.says("zebu shell mv /p /q", 1, "-keep adds only missing znodes, and finishes");
            terminal.says("zebu shell mv -keep /p /q", 1, "give the wrong one the data");
            terminal.ok("zebu get /q/a | zebu put /p/a && zebu shell mv -keep /p /q");
        } else {
            terminal.ok(&format!("zebu rm /p/a && zebu shell {command}"));
        }
        assert_eq!(terminal.ok("zebu ls && zebu get /q/a"), "q\nzookeeper\nprecious");
    }
}

#[test]
fn copy_names_a_target_that_would_vanish_if_it_is_a_container() {
    let (_server, terminal) = start();
    terminal.ok("zebu put /p/a 1 && zebu rm /p/a && zebu shell create -c /q");
    terminal.says("zebu shell cp -keep /p /q", 0, "so that takes --counters raise");
    terminal.says(
        "zebu shell cp -keep --counters raise /p /q",
        0,
        "those that are containers: /q",
    );
    terminal.ok("zebu put /p precious && zebu shell create -c /r own");
    terminal.says("zebu shell cp -keep /p /r", 0, "so that takes --counters raise");
    terminal.says(
        "zebu put /t precious && zebu shell mv -keep /p /t",
        1,
        "would lose counters",
    );
    terminal.ok("zebu put /s own && zebu shell cp -keep --counters raise /p /s");
    assert!(terminal.ok("zebu shell stat /s").contains("cversion = 2\n"));
    terminal.says(
        "zebu shell mv -overwrite /p /t",
        0,
        "not kept: /t (next sequence number 0 instead of 1;",
    );
    assert!(terminal.ok("zebu shell stat /t").contains("cversion = 0\n"));
}

#[test]
fn move_names_the_copy_of_a_node_that_fits_into_no_transaction() {
    let (server, terminal) = start();
    let mut other = session(&server);
    other.create("/p", b"");
    other.create("/p/a", &vec![0; 1_048_490]);
    let words = "if a client deletes it or /q/a, delete the other too";
    despite(&server, &terminal, Leader::Zebu, "mv /p /q", (1, words), || {
        drop(other.ask(&Op::delete("/p/a", -1)))
    });
    assert_eq!(
        terminal.ok("zebu rm /q/a && zebu shell mv -keep /p /q >&2 && zebu ls /q && zebu ls"),
        "q\nzookeeper\n"
    );
}

#[test]
fn move_and_find_make_their_transactions_smaller_until_the_server_accepts_them() {
    let mut command = serve();
    command.args(["-D", "jute.maxbuffer=4096", "-D", "forceSync=no"]);
    let server = Serving::start(command);
    let terminal = Terminal::new(server.address());
    terminal.ok(&format!("zebu put /p{} 1", "/deep".repeat(60)));
    terminal.ok("printf 'create /p/%0100d\\n' {1..100} | zebu shell");
    assert_eq!(terminal.ok("zebu shell mv /p /q"), "Nodes: 161 created\n");
    assert_eq!(terminal.ok("zebu shell find /q -delete").lines().count(), 161);
    assert_eq!(terminal.ok("zebu ls"), "zookeeper\n");
}

#[test]
fn lost_move_does_not_count_as_done_if_another_client_has_taken_the_source() {
    let (server, terminal) = start_without_fsync();
    terminal.ok("zebu put /live old");
    for (command, theirs) in [
        ("mv -overwrite /job /live", "delete /job"),
        ("mv /job /taken/a", "mv /job /taken/b"),
    ] {
        terminal.ok("zebu put /job payload");
        let (listener, to) = (
            TcpListener::bind("127.0.0.1:0").unwrap(),
            server.address().parse().unwrap(),
        );
        let line = format!("zebu shell -s {} {command}", listener.local_addr().unwrap());
        thread::scope(|scope| {
            scope.spawn(|| terminal.says(&line, 1, "1 more may have been"));
            relay_each(&listener, to, |_, frame| {
                if has(frame, "payload") {
                    terminal.ok(&format!("zebu shell {theirs}"));
                    // The server closes the connection at a negative length.
                    frame[0] = 0xff;
                }
            });
            relay_each(&listener, to, |_, _| {});
        });
    }
}
