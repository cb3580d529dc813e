//! Tests what all commands have in common: the server, the file of options, and JSON.

use serde_json::Value;
use zebu_testkit::ports;

use crate::serving::{Serving, serve};
use crate::terminal::{Terminal, pages};

/// Returns a command line with the arguments that the command needs.
fn line(name: &str) -> String {
    let arguments = match name {
        "get" | "rm" | "who" => "/no",
        "put" => "/a b",
        "shell" => "get /no",
        "lock" | "watch" => "/a -- true",
        "word" => "srvr",
        "member add" => "'4=127.0.0.1:1:2;3'",
        "member remove" | "member promote" | "member demote" | "session end" => "4",
        "restore" => "--from no --path /a",
        "history" => "--from no /a",
        "backup save" => "--config no --to no",
        "backup list" | "backup verify" | "inspect" | "check-config" => "no",
        _ => "",
    };
    format!("zebu {name} OPTIONS {arguments}")
}

/// Returns the lines of the commands that have this option.
fn lines_with(option: &str) -> Vec<String> {
    let has_it = |page: &str| page.lines().any(|line| line.trim_start().starts_with(option));
    let pages = pages()
        .into_iter()
        .filter(|(_, page)| has_it(page) && !page.contains("\nCommands:\n"));
    pages.map(|(name, _)| line(&name)).collect()
}

#[test]
#[ignore = "long form: starts many processes"]
fn every_command_takes_its_server_from_option_file_or_variable_in_this_order() {
    let terminal = Terminal::new("127.0.0.1:variable");
    terminal.write("options", "server=127.0.0.1:file");
    let lines = lines_with("-s, --server");
    assert!(lines.len() > 20, "{lines:?}");
    for line in lines {
        for (variables, options, expected) in [
            ("", "", "ZEBU_SERVER: \"variable\""),
            ("", "--options-file options", "options: \"file\""),
            (
                "",
                "--options-file options -s 127.0.0.1:option",
                "\"option\" is not a port",
            ),
            ("ZEBU_OPTIONS_FILE=options", "--options-file options", "\"file\""),
            ("", "--options-file ''", "the name of the file is empty"),
            ("ZEBU_OPTIONS_FILE=", "", "\"variable\""),
            ("ZEBU_OPTIONS_FILE=options", "", "\"variable\""),
            ("ZEBU_OPTIONS_FILE=options ZEBU_SERVER=", "", "\"file\""),
        ] {
            terminal.says(
                &format!("{variables} {} >&2", line.replace("OPTIONS", options)),
                2,
                expected,
            );
        }
    }
}

#[test]
fn chroot_in_the_variable_applies_to_nodes_and_disturbs_no_other_command() {
    let server = Serving::start(serve());
    let terminal = Terminal::new(server.address() + "/app");
    terminal.ok("zebu put /a 1 && zebu status && zebu top --once && zebu health && zebu word srvr && zebu doctor");
    assert_eq!(terminal.ok(&format!("zebu get /app/a -s {}", server.address())), "1");
    terminal.ok(&format!("zebu health {}", server.address()));
    terminal.says("zebu health redy", 2, "ready");
    terminal.says("ZEBU_SERVER=$ZEBU_SERVER/a/ zebu ls", 2, "ZEBU_SERVER");
    terminal.says(
        "ZEBU_SERVER=127.0.0.1:1,127.0.0.1:2 zebu drain",
        2,
        "(from ZEBU_SERVER): name exactly one",
    );
}

#[test]
fn options_file_holds_a_login() {
    let server = Serving::start(serve());
    let terminal = Terminal::new(server.address());
    terminal.ok("mkdir prod && echo ann:secret >prod/login && echo 'auth-file = login' >prod/options");
    terminal.ok("zebu shell --options-file prod/options create /private 1 auth::cdrwa");
    terminal.says("zebu get /private", 1, "no permission for /private");
    assert_eq!(terminal.ok("ZEBU_OPTIONS_FILE=prod/options zebu get /private"), "1");
    terminal.says(
        "ZEBU_OPTIONS_FILE= ZEBU_AUTH=ann:secret zebu get /private",
        2,
        "would be sent without TLS",
    );
    terminal.write("other", format!("server = {}", server.address()));
    terminal.says(
        "ZEBU_OPTIONS_FILE=prod/options zebu get --options-file other /private",
        1,
        "no permission",
    );
    terminal.says(
        "zebu get /private --options-file prod/login",
        2,
        "line 1: expected one of",
    );
}

#[test]
#[ignore = "long form: starts many processes"]
fn with_json_every_failure_is_one_document() {
    let terminal = Terminal::new(ports::refusing());
    let lines = lines_with("--json");
    assert!(lines.len() > 20, "{lines:?}");
    std::thread::scope(|scope| {
        for line in &lines {
            let terminal = &terminal;
            scope.spawn(move || {
                for options in ["--json", "--json --timeout never", "--json -s 127.0.0.1:x"] {
                    let output = terminal.run(&line.replace("OPTIONS", options));
                    // A diagnosis that finds problems is a result.
                    let is_report = output.stderr.is_empty();
                    let document =
                        serde_json::from_slice::<Value>(if is_report { &output.stdout } else { &output.stderr });
                    let is_json = document.is_ok_and(|document| is_report || !document["error"].is_null());
                    assert!(is_json && !output.status.success(), "{line}, {options}: {output:?}");
                }
            });
        }
    });
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "Linux: needs `script` of util-linux")]
fn json_on_a_terminal_is_valid_and_has_no_control_characters() {
    let server = Serving::start(serve());
    let terminal = Terminal::new(server.address());
    terminal.ok("zebu put /a $'a\\xc2\\x9b31m\\x7f\\e'");
    let history = format!("history --json --from {} /a", server.data().display());
    for line in ["get --json /a", "shell --json get /a", &history, "shell du / --json"] {
        let text = terminal
            .ok(&format!("TERM=xterm script -qec 'zebu {line}' /dev/null"))
            .replace("\r\n", " ");
        assert!(!text.contains(char::is_control), "{line}: {text:?}");
        let document = serde_json::from_str::<Value>(&text).unwrap().to_string();
        assert_eq!(
            document.contains("a\u{9b}31m\u{7f}\\u001b"),
            line.ends_with("/a"),
            "{line}: {text}"
        );
    }
    let typed = terminal.ok("echo 'get /a' | TERM=xterm script -qec 'zebu shell --json >/dev/tty' /dev/null");
    let shown = typed.replace("get /a\r\n", "").replace("\r\n", "");
    assert!(
        serde_json::from_str::<Value>(&shown).is_ok() && !shown.contains(char::is_control),
        "{typed:?}"
    );
    terminal.says("zebu shell get --json /no", 1, r#"{"error":{"code":"NoNode""#);
    assert_eq!(terminal.ok("zebu shell find /a -data --json"), "");
    let log = format!("{}/version-2/log.1", server.data().display());
    terminal.says(
        &format!("zebu inspect --json {log} >out && grep -q EOF out"),
        0,
        "printed as text",
    );
    let failure = terminal.run(&format!("zebu shell --json --from {} get /no", server.data().display()));
    let document: Value = serde_json::from_slice(&failure.stderr).unwrap();
    assert_eq!(document["error"]["code"], "NoNode");
    assert!(document["notes"].to_string().contains("Moment: "), "{document}");
}

#[test]
fn backup_says_what_takes_the_place_of_a_server() {
    let terminal = Terminal::new(ports::refusing());
    terminal.says(
        "zebu backup save -s $ZEBU_SERVER --to backup",
        2,
        "zoo.cfg of a server with --config",
    );
}

#[test]
fn missing_chroot_is_named_by_every_command_that_would_succeed_without_it() {
    let server = Serving::start(serve());
    let (root, terminal) = (
        Terminal::new(server.address()),
        Terminal::new(server.address() + "/app"),
    );
    root.ok("zebu put /app/a 1");
    terminal.ok(&format!(
        "zebu shell export /a >export && cp -R {} data",
        server.data().display()
    ));
    for line in [
        "put /a 1",
        "lock /a -- true",
        "shell import /a export",
        r#"shell <<<'"import" /a export'"#,
        "restore --from data --path /a",
        "rm -f /a",
    ] {
        let usual = terminal.run(&format!("zebu put /b 1 2>err && zebu {line}"));
        assert!(!String::from_utf8_lossy(&usual.stderr).contains("chroot"), "{usual:?}");
        root.ok("zebu rm -r /app");
        terminal.says(&format!("zebu {line}"), 0, "the chroot /app does not exist");
    }
}

#[test]
fn history_and_its_advice_follow_the_chroot() {
    let server = Serving::start(serve());
    let terminal = Terminal::new(server.address() + "/app");
    terminal.ok("zebu put /a 1 && zebu rm /a");
    let text = terminal.ok(&format!("zebu history --from {} /a 2>&1", server.data().display()));
    assert!(text.contains("delete  /a\n"), "{text}");
    terminal.ok(text.split_once("last deletion: ").unwrap().1);
    assert_eq!(terminal.ok("zebu get /a"), "1");
    let line = format!("zebu history --json --from {} /app/a", server.data().display());
    for (variable, warning) in [
        ("", "so it means /app/app/a"),
        ("ZEBU_SERVER=$ZEBU_SERVER/", "no chroot applies"),
        ("ZEBU_OPTIONS_FILE=missing", "no chroot applies"),
    ] {
        let text = terminal.ok(&format!("{variable} {line} 2>err"));
        assert!(text.contains(warning), "{text}");
    }
}

#[test]
#[ignore = "long form: starts many processes"]
fn second_server_is_refused_wherever_it_stands() {
    let terminal = Terminal::new(ports::refusing());
    let lines = lines_with("-s, --server")
        .into_iter()
        .map(|line| line.replace("OPTIONS", "-s HOST -s HOST"));
    for line in lines.chain(["zebu member -s HOST list -s HOST".to_owned()]) {
        terminal.says(&line.replace("HOST", "$ZEBU_SERVER"), 2, "multiple times");
    }
    terminal.says("zebu shell -s $ZEBU_SERVER -server $ZEBU_SERVER ls /", 2, "twice");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "Linux: needs `script` of util-linux")]
fn shell_answers_and_shows_events_on_a_dumb_terminal() {
    let server = Serving::start(serve());
    let terminal = Terminal::new(server.address());
    terminal.write("typed", "ls -w /\ncreate /a\nset /a 'one\ndelete /a\n'\nls /\nquit\n");
    let text = terminal.ok("TERM=dumb script -qec 'zebu shell' /dev/null <typed");
    assert!(
        text.contains("[a, zookeeper]") && text.contains("NodeChildrenChanged"),
        "{text}"
    );
}
