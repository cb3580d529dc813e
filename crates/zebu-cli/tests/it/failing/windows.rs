//! A command with many requests in flight meets a refusal, a lost connection or Ctrl-C at each place of its window. What it
//! then says must be true.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::{Output, Stdio};
use std::thread;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::Signal;
use zebu_testkit::client::{Acl, Op, Session};

use super::relay::{self, Fault, Strike};
use crate::interference::{start_with, start_without_fsync};
use crate::serving::Serving;
use crate::terminal::Terminal;

const PLACES: u64 = 6;
/// What a command writes in one call arrives within this time.
const QUIET: Timespec = Timespec {
    tv_sec: 0,
    tv_nsec: 5_000_000,
};

const fn loss(is_delivered: bool) -> Fault {
    Fault::Loss {
        is_delivered,
        expires: false,
        meets_writer: false,
    }
}

fn session(server: &Serving) -> Session {
    Session::new(server.address().parse().unwrap(), 30_000)
}

/// One run of a command.
struct Run {
    fault: Fault,
    is_success: bool,
    output: String,
    errors: String,
}

/// Calls `play` for each fault at each place, with a new path and a function that runs a line of bash through the relay.
/// The other client's write is the second argument of that function.
fn at_each_place(server: &Serving, terminal: &Terminal, play: impl Fn(&str, u64, &dyn Fn(&str, Op) -> Run)) {
    let faults = [
        Fault::ReadOnly,
        Fault::Writer,
        loss(false),
        loss(true),
        Fault::Signal(Signal::INT),
    ];
    for (number, fault) in faults.into_iter().enumerate() {
        for at in 0..PLACES {
            let strike = Strike {
                fault,
                at,
                counts_reads: false,
                is_like_java: false,
            };
            play(&format!("/t{number}-{at}"), at, &|line, op| {
                let mut writer = || drop(session(server).must(&op).unwrap());
                let mut command = terminal.command(&format!("exec {line}"));
                let ended = relay::run(&mut command, server.address().parse().unwrap(), strike, &mut writer);
                let [output, errors] = [ended.stdout, ended.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
                println!("{strike:?}: {}\n{output}{errors}", ended.status);
                Run {
                    fault,
                    is_success: ended.status.success(),
                    output,
                    errors,
                }
            });
        }
    }
}

/// Returns a root and its children, in the order of `ls -R`.
fn family(root: &str) -> Vec<String> {
    let children = (1..PLACES).map(|number| format!("{root}/{number}"));
    std::iter::once(root.to_owned()).chain(children).collect()
}

#[test]
fn set_acl_names_what_is_changed_refused_and_unknown() {
    let (server, terminal) = start_without_fsync();
    at_each_place(&server, &terminal, |root, at, run| {
        let paths = family(root);
        let creates = Vec::from_iter(paths.iter().map(|path| Op::create(path, "")));
        session(&server).must(&Op::Multi(creates)).unwrap();
        let lock_out = Op::set_acl(&paths[usize::try_from(at).unwrap()], [Acl::new(1, "world", "anyone")]);
        let run = run(&format!("zebu shell setAcl -R {root} world:anyone:cdra"), lock_out);
        let acls = terminal.ok(&format!("zebu shell find {root} -printacl"));
        for path in &paths {
            let named = run.errors.lines().find_map(|line| {
                let (fate, range) = line.strip_prefix("  ")?.split_once(": /")?;
                let words = Vec::from_iter(range.split(' ').map(|word| word.trim_start_matches('/')));
                (words[0]..=*words.get(2).unwrap_or(&words[0]))
                    .contains(&&path[1..])
                    .then_some(fate)
            });
            let is_changed = acls.lines().any(|line| line == format!("world:anyone:cdra  {path}"));
            match named {
                Some("unknown") => assert!(matches!(run.fault, Fault::Loss { .. }), "{path}"),
                Some(fate) => assert_eq!(is_changed, fate == "changed", "{path}"),
                // Only the first write, which goes alone, needs no list.
                None if at == 0 && path == root => {}
                None if at == 0 && !is_changed => assert!(!run.is_success),
                None => assert!(
                    is_changed && (run.is_success || matches!(run.fault, Fault::Signal(_))),
                    "{path}"
                ),
            }
        }
        if run.fault == Fault::Writer && at == 1 {
            assert!(run.errors.contains("changed 5 of 6"), "the later writes were in flight");
        }
    });
}

#[test]
fn script_names_each_write_that_has_or_may_have_taken_effect() {
    let (server, terminal) = start_without_fsync();
    at_each_place(&server, &terminal, |root, at, run| {
        let paths = Vec::from_iter((0..PLACES).map(|number| format!("{root}-{number}")));
        terminal.write(
            "script",
            paths
                .iter()
                .fold(String::new(), |all, path| all + "create " + path + " own\n"),
        );
        let run = run(
            "zebu shell <script",
            Op::create(&paths[usize::try_from(at).unwrap()], "other"),
        );
        let values = paths
            .iter()
            .map(|path| terminal.run(&format!("zebu get {path}")).stdout);
        let (mut created, mut doubts) = (String::new(), 0);
        let has_stopped = run
            .errors
            .contains(&format!("lines {} to {PLACES} may or may not", at + 1));
        for ((line, path), value) in (1..).zip(&paths).zip(values) {
            match has_stopped && line > at || run.errors.contains(&format!("line {line} may or may not")) {
                true => doubts += 1,
                false if value == b"own" => writeln!(created, "Created {path}").unwrap(),
                false => assert!(
                    run.errors.contains(path) || matches!(run.fault, Fault::Signal(_)),
                    "{path}"
                ),
            }
        }
        // Ctrl-C ends the shell at once while only one command is in flight.
        let is_killed = at == 0 && matches!(run.fault, Fault::Signal(_));
        assert!(is_killed || run.output == created, "created:\n{created}");
        let in_flight = if at == 0 { 1 } else { PLACES - at };
        assert_eq!(
            doubts,
            if matches!(run.fault, Fault::Loss { .. }) {
                in_flight
            } else {
                0
            }
        );
    });
}

#[test]
fn script_goes_on_after_one_write_in_doubt_but_not_after_several() {
    let (server, terminal) = start_without_fsync();
    at_each_place(&server, &terminal, |root, at, run| {
        session(&server).create(root, b"");
        terminal.write(
            "script",
            format!("set {root} v\n").repeat(6) + &format!("deleteall {root}\n"),
        );
        let run = run("zebu shell <script", Op::create(format!("{root}-other"), ""));
        if matches!(run.fault, Fault::Loss { .. }) {
            let is_kept = terminal.run(&format!("zebu get {root}")).status.success();
            assert_eq!((is_kept, run.is_success), (at < PLACES - 1, false));
        }
    });
}

#[test]
fn import_writes_nothing_behind_a_failed_transaction() {
    let (server, terminal) = start_without_fsync();
    // Each znode fills a transaction.
    let creates = family("/source")
        .into_iter()
        .map(|path| Op::create(path, [b'v'; 70_000]));
    session(&server).must(&Op::Multi(creates.collect())).unwrap();
    terminal.ok("zebu shell export /source >export");
    at_each_place(&server, &terminal, |root, at, run| {
        // The first write only tries the size of a znode.
        let (paths, at) = (family(root), usize::try_from(at).unwrap().saturating_sub(1));
        // The other client forbids all further children, or takes the root.
        let obstacle = match at {
            0 => Op::create(root, "other"),
            _ => Op::set_acl(root, [Acl::new(27, "world", "anyone")]),
        };
        let run = run(&format!("zebu shell import {root} export"), obstacle);
        let listed = String::from_utf8(terminal.run(&format!("zebu shell find {root}")).stdout).unwrap();
        let written = listed.lines().count();
        assert_eq!(
            BTreeSet::from_iter(listed.lines()),
            paths[..written].iter().map(String::as_str).collect()
        );
        match run.fault {
            Fault::Loss { .. } => assert!(run.is_success && written == paths.len()),
            Fault::Signal(_) => assert!([0, paths.len()].contains(&written) || run.errors.contains("partly written")),
            Fault::Writer if at == 0 => assert!(run.errors.contains("another client has written it")),
            _ => {
                assert_eq!((written, run.errors.contains("partly written")), (at, at > 0));
                assert!(run.errors.contains(&format!("cannot write {}:", paths[at])));
            }
        }
    });
}

#[test]
fn import_goes_on_without_links_where_it_may_not_read_what_it_creates() {
    let (server, terminal) = start_without_fsync();
    let creates = family("/source")
        .into_iter()
        .map(|path| Op::create(path, [b'v'; 70_000]));
    session(&server).must(&Op::Multi(creates.collect())).unwrap();
    let summary = terminal.ok("zebu shell cp -acl world:anyone:cdwa /source /target");
    assert_eq!(summary, "Nodes: 6 created\n");
}

#[test]
fn script_prints_the_same_as_one_command_at_a_time() {
    let (_server, terminal) = start_without_fsync();
    let lines = "create /a 1\nget /a\nset /a 2\nget /a\ncreate /a\ncreate -s /a/n\nls /a\nnonsense\ngetAllChildrenNumber /a\n\
                 delete /a\nsetAcl /a world:anyone:cdwa\nget /a\nsetAcl /a world:anyone:cdrwa\ngetAcl /a\nsync /a\ndeleteall /a\nstat /a\n";
    terminal.write("script", lines);
    let one_by_one = terminal.run("while read -r line; do zebu shell <<<$line; done <script 2>&1");
    let together = terminal.run("zebu shell <script 2>&1");
    assert_eq!(String::from_utf8(together.stdout), String::from_utf8(one_by_one.stdout));
}

#[test]
fn script_shows_its_results_before_it_waits_for_the_rest_of_a_line() {
    let (_server, terminal) = start_without_fsync();
    let mut command = terminal.command("zebu shell");
    let mut shell = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(shell.stdout.take().unwrap()).lines();
    for (input, output) in [
        ("create /a\ncreate /b 'two\n", "Created /a"),
        ("lines'\nge", "Created /b"),
    ] {
        shell.stdin.as_ref().unwrap().write_all(input.as_bytes()).unwrap();
        assert_eq!(lines.next().unwrap().unwrap(), output);
    }
    shell.stdin.take().unwrap().write_all(b"t /b\n").unwrap();
    assert_eq!(Vec::from_iter(lines.map(Result::unwrap)), ["two", "lines"]);
    assert!(shell.wait().unwrap().success());
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "Linux: /dev/full")]
fn script_whose_output_fails_changes_nothing_further() {
    let (_server, terminal) = start_without_fsync();
    terminal.ok("zebu put /a only");
    for first in ["get /a", "create /b", "create /a\ncreate /c"] {
        terminal.write("script", format!("{first}\ndelete /a\n"));
        terminal.says("zebu shell <script >/dev/full", 1, "cannot write the output");
        assert_eq!(terminal.ok("zebu get /a"), "only");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "Linux: needs `ulimit -d`")]
fn replies_do_not_pile_up_behind_a_slow_reader() {
    let (server, terminal) = start_without_fsync();
    let mut session = session(&server);
    session.create("/large", b"");
    for number in 0..60 {
        session.create(&format!("/large/{number}"), &vec![b'v'; 1_000_000]);
    }
    terminal.write("script", "get /large/0\n".repeat(60));
    for command in ["<script", "export /large", "find /large -data v"] {
        let bytes = terminal.ok(&format!("(ulimit -d 40000; zebu shell {command}) | (sleep 0.3; wc -l)"));
        assert!(bytes.trim().parse::<u32>().unwrap() >= 60, "{command}");
    }
}

/// Runs a line against a relay that answers only when the command has stopped sending, and returns the command's output with
/// the opcodes of each round trip. So a command that waits for each reply shows as many rounds as requests.
fn rounds(server: &Serving, terminal: &Terminal, line: &str) -> (Output, Vec<Vec<i32>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut command = terminal.command(line);
    command.env("ZEBU_SERVER", listener.local_addr().unwrap().to_string());
    thread::scope(|scope| {
        let output = scope.spawn(|| command.output().unwrap());
        let (mut client, mut real) = (
            listener.accept().unwrap().0,
            TcpStream::connect(server.address()).unwrap(),
        );
        let mut rounds = Vec::new();
        while let Ok(first) = relay::frame(&mut client) {
            let mut requests = vec![first];
            while poll(&mut [PollFd::new(&client, PollFlags::IN)], Some(&QUIET)).unwrap() > 0
                && let Ok(request) = relay::frame(&mut client)
            {
                requests.push(request);
            }
            real.write_all(&requests.concat()).unwrap();
            let replies = Vec::from_iter(requests.iter().map_while(|_| relay::frame(&mut real).ok()));
            client.write_all(&replies.concat()).unwrap();
            let op = |request: &Vec<u8>| i32::from_be_bytes(request[8..12].try_into().unwrap());
            rounds.push(Vec::from_iter(requests.iter().map(op)));
        }
        (output.join().unwrap(), rounds)
    })
}

#[test]
fn write_waits_where_the_one_before_it_decides_its_result() {
    const WRITES: [i32; 4] = [1, 2, 5, 7];
    let (server, terminal) = start_without_fsync();
    terminal.ok("zebu put /gone 1 && zebu put /a/b 1 && zebu put /quota/b 1 && zebu shell setquota -N 9 /quota");
    let long = format!("set /a 1\nset /a {0}\nset /a {0}\nset /a {0}", "v".repeat(2000));
    for (script, together) in [
        ("set /a 1\nset /a/b 1\nsetAcl /a world:anyone:cdrwa", &[3][..]),
        ("setAcl /a world:anyone:cdrwa\nset /a 1", &[1, 1]),
        ("setAcl /a world:anyone:cdrwa\ndelete /a/b", &[1, 1]),
        ("delete /gone\ncreate /gone", &[1, 1]),
        ("set /quota 1\nset /quota/b 1", &[1, 1]),
        (&long, &[1, 1, 2]),
    ] {
        terminal.write("script", format!("{script}\n"));
        let (output, rounds) = rounds(&server, &terminal, "zebu shell <script");
        let writes = rounds[1..]
            .iter()
            .map(|ops| ops.iter().filter(|op| WRITES.contains(op)).count());
        assert!(output.status.success(), "{output:?}");
        assert_eq!(Vec::from_iter(writes.filter(|count| *count > 0)), together, "{script}");
    }
}

#[test]
fn copy_exceeds_a_hard_quota_by_one_transaction_at_most() {
    let (server, terminal) = start_without_fsync();
    let creates = family("/source")
        .into_iter()
        .map(|path| Op::create(path, [b'v'; 70_000]));
    session(&server).must(&Op::Multi(creates.collect())).unwrap();
    terminal.ok("zebu put /quota 1 && zebu shell setquota -N 99 /quota");
    let most_in_flight = |target: &str| {
        let (_, rounds) = rounds(&server, &terminal, &format!("zebu shell cp /source {target}"));
        let transactions = rounds[1..].iter().map(|ops| ops.iter().filter(|op| **op == 14).count());
        transactions.max().unwrap()
    };
    assert!(most_in_flight("/free") > 1);
    assert_eq!(most_in_flight("/quota/copy"), 1);
}

#[test]
fn walk_keeps_its_pace_before_a_znode_with_very_many_children() {
    let (server, terminal) = start_without_fsync();
    let mut session = session(&server);
    let narrow = (0..300).map(|number| format!("/a/b/{number}"));
    let wide = (0..17_000).map(|number| format!("/z/{number}"));
    let paths = ["/a", "/a/b", "/z"]
        .map(String::from)
        .into_iter()
        .chain(narrow)
        .chain(wide);
    for creates in Vec::from_iter(paths.map(|path| Op::create(path, ""))).chunks(5000) {
        session.must(&Op::Multi(creates.to_vec())).unwrap();
    }
    let (output, rounds) = rounds(&server, &terminal, "zebu ls -r / | wc -l");
    assert!(output.status.success(), "{output:?}");
    let alone = rounds.iter().filter(|ops| ops.len() == 1).count();
    assert!(alone < 100, "{alone} requests took a round trip each");
}

#[test]
fn reply_above_the_limit_fails_only_its_own_command() {
    let (_server, terminal) = start_without_fsync();
    terminal.ok("head -c 9000 /dev/zero | zebu put /large && zebu put /small 1");
    terminal.write("script", "get /large\nget /small\nget /small\n");
    assert_eq!(terminal.run("zebu shell --max-frame 2000 <script").stdout, b"1\n1\n");
}

#[test]
fn put_stops_at_a_hard_quota() {
    let (_server, terminal) = start_with("enforceQuota=true");
    terminal.ok("zebu put /quota 1 && zebu shell setquota -N 3 /quota");
    assert!(!terminal.run("zebu put /quota/a/b/c/d/e/f 1").status.success());
    assert_eq!(terminal.ok("zebu ls -r /quota | wc -l").trim(), "2");
}

#[test]
fn subtree_is_deleted_in_smaller_transactions_if_the_server_needs_that() {
    let (server, terminal) = start_with("jute.maxbuffer=4096");
    let mut session = session(&server);
    session.create("/a", b"");
    for number in 0..200 {
        session.create(&format!("/a/{number}"), b"");
    }
    terminal.ok("zebu rm -r /a");
    assert!(!terminal.run("zebu get /a").status.success());
}

#[test]
fn session_goes_on_while_nobody_reads_its_events() {
    let (server, terminal) = start_without_fsync();
    let (mut session, watched) = (session(&server), format!("/{}", "w".repeat(1000)));
    session.create(&watched, b"");
    let mut command = terminal.command("zebu shell");
    let mut shell = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let (mut input, mut output) = (
        shell.stdin.take().unwrap(),
        BufReader::new(shell.stdout.take().unwrap()),
    );
    writeln!(input, "addWatch {watched}\ncreate /ready").unwrap();
    output.read_line(&mut String::new()).unwrap();
    // These events do not fit into a pipe. The second of the commands below needs the reply to the first.
    for _ in 0..200 {
        session.must(&Op::set(&watched, "", -1)).unwrap();
    }
    writeln!(input, "set /ready first\nset /ready second").unwrap();
    assert!((0..2000).any(|_| terminal.ok("zebu get /ready") == "second"));
    drop(input);
    assert_eq!(
        output
            .lines()
            .map(Result::unwrap)
            .filter(|line| line.contains(&watched))
            .count(),
        200
    );
    assert!(shell.wait().unwrap().success());
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "Linux: needs `ulimit -d`")]
fn walk_holds_few_of_the_lists_that_it_has_asked_for() {
    let (server, terminal) = start_without_fsync();
    let mut session = session(&server);
    for folder in 0..200 {
        let children = (0..1000).map(|number| format!("/{folder}/{number}"));
        let paths = std::iter::once(format!("/{folder}")).chain(children);
        session
            .must(&Op::Multi(paths.map(|path| Op::create(path, "")).collect()))
            .unwrap();
    }
    let lines = terminal.ok("(ulimit -d 40000; zebu ls -r /) | wc -l");
    assert!(lines.trim().parse::<u32>().unwrap() > 200_000);
}
