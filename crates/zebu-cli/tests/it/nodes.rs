//! Tests the commands with which scripts read, write and clear out nodes.

use std::io;

use zebu_testkit::client::{Mode, Session};

use crate::interference::{Leader, despite, start_without_fsync};
use crate::serving::{Serving, serve};
use crate::terminal::Terminal;

pub(crate) fn start() -> (Serving, Terminal) {
    let server = Serving::start(serve());
    let terminal = Terminal::new(server.address());
    (server, terminal)
}

pub(crate) fn session(server: &Serving) -> Session {
    Session::new(server.address().parse().unwrap(), 40_000)
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "Linux: needs /dev/full")]
fn files_become_values_byte_for_byte_and_come_back() {
    let (_server, terminal) = start();
    for content in [
        Vec::from_iter(0..=255),
        b"\xef\xbb\xbfa\r\n\n".repeat(100_000),
        Vec::new(),
    ] {
        terminal.write("in", content);
        terminal.ok("zebu put /a/b/c <in && zebu get /a/b/c | cmp in");
        terminal.ok("zebu shell set -f in /a && zebu shell get -f out /a && cmp in out");
    }
    assert_eq!(
        terminal.ok("zebu put '/a/two words' -5 && zebu get '/a/two words'"),
        "-5"
    );
    assert_eq!(terminal.ok("zebu ls /a"), "b\ntwo words\n");
    assert_eq!(terminal.ok("zebu ls -r /a"), "/a/b\n/a/b/c\n/a/two words\n");
    terminal.says("zebu get '/a/two words' >/dev/full", 1, "cannot write the output");
    terminal.says("echo kept >out; zebu shell get -f out /no; cat out >&2", 0, "kept");
    terminal.says("zebu shell set -f in /a more", 1, "without other data");
    terminal.says("head -c 2000000 /dev/zero | zebu put /large/a", 1, "jute.maxbuffer");
    terminal.says("zebu put /large/a </dev/zero", 1, "too large");
    terminal.says(&format!("zebu put {} 1", "/large".repeat(1001)), 1, "levels deep");
    terminal.says("zebu get /large", 1, "/large does not exist");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "Linux: needs `stat` of coreutils")]
fn values_pass_through_streams_and_links_and_a_failure_keeps_the_old_one() {
    let (_server, terminal) = start();
    assert_eq!(
        terminal.ok(": | zebu put /a && printf new | zebu shell set -f - /a && zebu shell get -f - /a"),
        "new"
    );
    terminal.says("echo 'set -f - /a' | zebu shell", 1, "it has the commands");
    for line in ["put /a", "put /a <&-", "shell set -f - /a"] {
        terminal.says(&format!("zebu {line}"), 1, "pass ''");
    }
    for (line, expected) in [
        ("zebu shell get -f /dev/stdout /a", "new"),
        (
            "printf old >log; zebu shell get -f /dev/stdout /a >>log; cat log",
            "oldnew",
        ),
        ("mkfifo pipe; zebu shell get -f pipe /a & cat pipe", "new"),
        ("ln -s file link; zebu shell get -f link /a; cat file", "new"),
        (
            "echo longer >file; chmod 640 file; zebu shell get -f link /a; cat file; stat -c %a file",
            "new640\n",
        ),
        (
            "echo old >file; trap '' XFSZ; ulimit -f 0; zebu shell get -f file /a || cat file",
            "old\n",
        ),
        ("ls -A", "file\nlink\nlog\npipe\n"),
    ] {
        assert_eq!(terminal.ok(line), expected, "{line}");
    }
    terminal.says(
        "head -c 2000000 /dev/zero | zebu shell set -f - /a",
        1,
        "jute.maxbuffer",
    );
}

#[test]
fn condition_that_does_not_hold_changes_nothing() {
    let (_server, terminal) = start();
    terminal.ok("zebu put --new /a 1 && zebu put -v 0 /a 2 && zebu put /a/b 3");
    for (line, code, words) in [
        ("put --new /a 9", 1, "already exists"),
        ("put -v 0 /a 9", 1, "another version"),
        ("put -v 0 /no/a 9", 1, "does not exist"),
        ("put -v -1 /a 9", 2, "data version"),
        ("rm /a", 1, "-r deletes them too"),
        ("rm -r -v 0 /a", 1, "another version"),
        ("rm -f -v 1 /a/b", 1, "another version"),
        ("rm -r /no", 1, "does not exist"),
        ("rm -r /", 1, "cannot be deleted"),
    ] {
        terminal.says(&format!("zebu {line}"), code, words);
    }
    assert_eq!(
        terminal.ok("zebu get /a && zebu get /a/b && zebu ls"),
        "23a\nzookeeper\n"
    );
    assert_eq!(
        terminal.ok("zebu rm -r -v 1 /a && zebu rm -rf /a && zebu ls"),
        "zookeeper\n"
    );
}

#[test]
fn unreadable_node_fails_a_listing_and_keeps_a_subtree_whole() {
    let (_server, terminal) = start();
    terminal.ok("zebu put /a/open 1 && zebu shell create /a/closed 1 digest:ann:x:cdrwa");
    terminal.says("zebu ls -r /a", 1, "no permission for /a/closed");
    terminal.says("zebu rm -r /a", 1, "no permission for /a/closed");
    assert_eq!(terminal.ok("zebu ls /a"), "closed\nopen\n");
}

#[test]
fn word_after_a_command_of_the_shell_is_not_ignored() {
    let (_server, terminal) = start();
    terminal.ok("zebu put /a 1 && zebu shell get /a watch && zebu shell ls /a true");
    for command in ["get", "ls", "getAcl"] {
        terminal.says(
            &format!("zebu shell {command} /a -s 127.0.0.1:1"),
            1,
            "put -s before the command",
        );
    }
    terminal.says("zebu shell get /a -s localhost", 1, "unexpected argument");
    terminal.says("zebu shell get /a /b", 1, "unexpected argument");
    terminal.says(
        "zebu shell --zkcli get /a -s 127.0.0.1:1",
        0,
        "put -s before the command",
    );
    terminal.says("zebu shell create /b -s 127.0.0.1:1", 1, "put -s before the command");
    terminal.says("zebu shell set /a -s localhost", 1, "write set -s PATH localhost");
    terminal.says("zebu shell create /n- -s data", 0, "for the data");
    terminal.says("zebu shell get /a -s other", 1, "unexpected argument");
    terminal.says("zebu shell get /a watcher && zebu shell stat /a no", 0, "for -w");
    assert_eq!(terminal.ok("zebu get /a"), "1");
}

#[test]
fn lines_of_a_quoted_value_never_run_as_commands() {
    let (_server, terminal) = start();
    terminal.ok("zebu put /kept 1");
    for shell in ["zebu shell <script", "zebu shell --zkcli <script"] {
        terminal.write(
            "script",
            "set /kept \"a \\\" it's\r\n\r\ndeleteall /kept\r\n\"\r\nls /\r\n",
        );
        assert!(terminal.ok(shell).ends_with("[kept, zookeeper]\n"));
        for wrong in [
            "set /kept 'a\ndeleteall /kept\n",
            "set /kept 'a\nthe users' list\ndeleteall /kept\nend'\n",
            "set /kept 'a\nit's\ndeleteall /kept\n'\n",
        ] {
            terminal.write("script", wrong);
            terminal.says(shell, 1, "is not closed");
        }
        assert_eq!(terminal.ok("zebu get /kept"), "a \" it's\n\ndeleteall /kept\n");
    }
}

#[test]
fn watch_can_leave_out_deletes() {
    let (_server, terminal) = start();
    let line = "zebu put /a 1; zebu watch --initial --ignore-delete /a -- sh -c 'cat >>seen' 2>said &
        soon() { until grep -qs $1 $2; do ((SECONDS < 60)) || break; sleep 0.02; done; }
        soon 1 seen; zebu rm /a; soon deleted said; zebu put /a 2; soon 2 seen; kill $!; cat seen said";
    assert_eq!(
        terminal.ok(line),
        "12zebu watch: /a was deleted; the command does not run\n"
    );
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "Linux: needs `ulimit -v`")]
fn import_refuses_before_it_writes() {
    let (_server, terminal) = start();
    let export = |nodes: &[(String, usize)]| {
        let line = |(path, bytes): &(String, usize)| {
            let acl = r#""acl":[{"scheme":"world","id":"anyone","perms":"cdrwa"}]"#;
            format!("{{\"path\":\"{path}\",\"data\":\"{}\",{acl}}}\n", "x".repeat(*bytes))
        };
        let lines = String::from_iter(nodes.iter().map(line));
        terminal.write("export", format!("{{\"zebuExport\":2}}\n{lines}{{\"end\":true}}\n"));
    };
    export(&Vec::from_iter((1..=1000).map(|levels| ("/a".repeat(levels), 0))));
    terminal.says("zebu shell import /new/a export", 1, "1000 levels deep");
    // The request for /new/b has 71 bytes besides the data, and `jute.maxbuffer` is 1,048,575.
    export(&[("/new".into(), 200_000), ("/new/b".into(), 1_048_505)]);
    terminal.says("zebu shell import <export", 1, "/new/b is too large for the server");
    terminal.says("ulimit -v 600000; zebu shell import </dev/zero", 1, "not an export");
    terminal.says(
        "ulimit -v 600000; truncate -s 2G export; zebu shell import export",
        1,
        "too large",
    );
    assert_eq!(terminal.ok("zebu ls"), "zookeeper\n");
    assert!(terminal.ok("zebu doctor; true").contains("limits: no znode"));
    export(&[("/new".into(), 0), ("/new/b".into(), 1_048_504)]);
    terminal.ok("cat export | zebu shell import");
}

#[test]
fn find_deletes_old_and_empty_nodes_but_no_held_lock() {
    let (server, terminal) = start();
    let mut holder = session(&server);
    holder.create("/locks", b"");
    (0..300).for_each(|number| holder.create(&format!("/locks/old-{number}"), b"data"));
    holder.create_as("/locks/old-7/holder", b"", Mode::Ephemeral);
    let count = |conditions: &str| {
        terminal
            .ok(&format!("zebu shell find /locks {conditions}"))
            .lines()
            .count()
    };
    let conditions = [
        "-older 1ms",
        "-older 1d",
        "-newer 1d",
        "-newer 1ms",
        "-empty",
        "-mindepth 2",
    ];
    assert_eq!(conditions.map(count), [302, 0, 302, 0, 300, 1]);
    terminal.says("zebu shell find /locks -older 7 -delete", 1, "with a unit");
    terminal.says("zebu shell find /locks -data '' -delete", 1, "no empty pattern");
    terminal.says("zebu shell find -delete", 1, "needs a path");
    terminal.says(
        "zebu shell --zkcli find /locks ! -name old-1 -delete",
        1,
        "unexpected argument",
    );
    terminal.says(
        "zebu shell find /locks -empty -older 1ms -delete",
        0,
        "spared /locks/old-7/holder: ephemeral",
    );
    terminal.says(
        "zebu shell find / -delete",
        0,
        "spared /locks/old-7 and 1 more: children are left",
    );
    assert_eq!(terminal.ok("zebu ls -r /locks"), "/locks/old-7\n/locks/old-7/holder\n");
    assert_eq!(["-type ephemeral -delete", "-delete"].map(count), [1, 2]);
    terminal.ok("zebu shell create /kept '' world:anyone:cr && zebu shell create /kept/a 1");
    terminal.says(
        "zebu shell find /kept/a -delete",
        1,
        "Insufficient permission : /kept/a",
    );
    terminal
        .ok("zebu put /shut ''; zebu shell create /shut/a '' world:anyone:r; zebu shell setAcl /shut world:anyone:rd");
    despite(
        &server,
        &terminal,
        Leader::Java,
        "find /shut/a -delete",
        (1, "-force deletes without it"),
        || (),
    );
    despite(
        &server,
        &terminal,
        Leader::Java,
        "find /shut/a -delete -force",
        (0, ""),
        || (),
    );
    terminal.ok("zebu shell create /shut2 && zebu shell create /shut2/a '' world:anyone:r");
    terminal.ok("zebu shell setAcl /shut2 world:anyone:rd");
    assert_eq!(
        terminal.ok("zebu ls /shut && zebu shell find /shut2/a -delete"),
        "/shut2/a\n"
    );
}

#[test]
fn failed_deleteall_names_its_node_below_a_chroot_of_the_same_name() {
    let (server, terminal) = start_without_fsync();
    terminal.ok("zebu put /app/app/jobs x && zebu shell setAcl /app/app world:anyone:r");
    let line = format!("zebu shell -s {}/app deleteall /app/jobs", server.address());
    terminal.says(&line, 1, " /app/jobs");
}

#[test]
fn closed_output_neither_stops_a_script_nor_hides_a_failure() {
    let (_server, terminal) = start_without_fsync();
    let code = |line: &str| {
        let (reader, writer) = io::pipe().unwrap();
        drop(reader);
        terminal.command(line).stdout(writer).status().unwrap().code()
    };
    assert_eq!(code("printf 'create /a\\ncreate /a/b\\n' | zebu shell"), Some(0));
    assert_eq!(terminal.ok("zebu ls /a"), "b\n");
    assert_eq!(code("printf 'delete /none\\nls /\\n' | zebu shell"), Some(1));
    // The list is longer than the buffer of the output.
    terminal.ok("printf 'create /a/%0200d\\n' {1..100} | zebu shell && zebu put /a/b/c 1");
    terminal.ok("zebu shell setAcl /a/b world:anyone:r");
    assert_eq!(code("zebu shell find /a -delete"), Some(1));
}

#[test]
fn words_that_would_send_a_command_elsewhere_change_nothing() {
    let (_server, terminal) = start();
    terminal.ok("zebu put /a 1");
    assert!(!terminal.run("zebu shell --zkcli mv /a /b /c").status.success());
    terminal.says(
        "printf 'connect other:x\\ndelete /a\\n' | zebu shell",
        1,
        "Not connected",
    );
    assert_eq!(terminal.ok("zebu get /a"), "1");
}

#[test]
fn chroot_after_each_server_is_explained() {
    let (_server, terminal) = start();
    terminal.ok("zebu put /kafka/a 1");
    for command in ["zebu ls", "zebu shell ls"] {
        let line = format!("ZEBU_SERVER=$ZEBU_SERVER/kafka,$ZEBU_SERVER/kafka {command} /a");
        terminal.says(&line, 1, "write it only once, after the last server");
    }
}

#[test]
fn put_says_why_a_full_server_refuses_it() {
    let server = Serving::start_with(serve(), &["-D", "diskReserveInKb=2147483647"]);
    Terminal::new(server.address()).says(
        "head -c 500000 /dev/zero | zebu put /a",
        1,
        "lacks disk space or memory",
    );
}
