//! A command with many requests in flight meets a refusal, a lost connection or Ctrl-C at each place of its window. What it
//! then says must be true.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::Stdio;

use rustix::process::Signal;
use zebu_testkit::client::{Acl, Op, Session};

use super::relay::{self, Fault, Strike};
use crate::interference::start_without_fsync;
use crate::serving::Serving;
use crate::terminal::Terminal;

const PLACES: u64 = 6;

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
        for ((line, path), value) in (1..).zip(&paths).zip(values) {
            match run.errors.contains(&format!("line {line} may or may not")) {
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
    for first in ["get /a", "create /b"] {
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
