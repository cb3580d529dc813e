//! Sends a marked password through every field that carries one, and searches all output for it.

use std::fs;

use tempfile::NamedTempFile;

use crate::serving::{Serving, log_with, serve};
use crate::terminal::{Terminal, pages};

const MARK: &str = "Sesame";

/// Valid commands of the shell, and the usual slips.
const SHELL_LINES: &[&str] = &[
    "addauth digest ann:Sesame",
    "addauth digest ann Sesame",
    "addauth digest ann:open Sesame",
    "addauth digest -Sesame",
    "addauth ann:Sesame",
    "addauht digest ann:Sesame",
    "create /app '' auth:ann:Sesame:cdrwa",
    "create /other two words auth:ann:Sesame:cdrwa",
    "create /hash '' digest:ann:Sesame:cdrwa",
    "setAcl /app auth:ann:Sesame:cdrwa",
    "setAcl -R /app world:anyone:r,auth:ann:Sesame:cdrwa",
    "setAcl /app auth:ann:Sesame",
    "setAcl /app auth:ann:a,Sesame:cdrwa",
    "setAcl /app auth:ann:open Sesame:cdrwa",
    "setAcl /app ann:Sesame:cdrwa",
    "create /data auth:ann:Sesame:cdrwa",
    "setAcl /app sasl:ann:Sesame:cdrwa",
    "setAcl /app auht:ann:Sesame:cdrwa",
    "setAcl /missing digest:ann:Sesame:cdrwa",
    "setAcl auth:ann:Sesame:cdrwa /app",
    "cp -acl auth:ann:Sesame:cdrwa /app /copy",
    "cp -acl auth:ann:Sesame /app /copy",
    "export -acl auth:ann:Sesame /app",
    "import -acl auth:ann:Sesame:cdrwa /app missing-file",
    "put --acl auth:ann:Sesame:cdrwa /app 1",
    "connect zookeeper://ann:Sesame@127.0.0.1:1",
    "connect ann:Sesame@127.0.0.1:1",
];

const ADDRESSES: [&str; 4] = [
    "zookeeper://ann:Sesame@127.0.0.1:1/app",
    "ann:Sesame@127.0.0.1:1",
    "ann:Sesame/2@127.0.0.1:1",
    "127.0.0.1:1?password=Sesame",
];

#[track_caller]
fn assert_unmarked(terminal: &Terminal, line: &str) {
    let output = terminal.run(line);
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(!text.contains(MARK), "{line}: {text}");
}

#[test]
fn password_in_a_login_or_an_acl_reaches_no_message_and_no_log() {
    let (log, mut command) = (NamedTempFile::new().unwrap(), serve());
    command.args([
        "-Daudit.enable=true",
        "-DDigestAuthenticationProvider.superDigest=super:Sesame",
    ]);
    command.env("RUST_LOG", "trace").stderr(log.reopen().unwrap());
    let server = Serving::start(command);
    let terminal = Terminal::new(server.address());
    for line in SHELL_LINES {
        terminal.write("script", format!("addauth digest ann:Sesame\n{line}\nhistory\n"));
        for command in [
            "shell <script",
            "shell --zkcli <script",
            "shell --json <script",
            &format!("shell {line}"),
            line,
        ] {
            assert_unmarked(&terminal, &format!("ZEBU_AUTH=ann:Sesame zebu {command}"));
        }
    }
    for acl in ["auth:ann:Sesame:cdrwa", "auth:ann:Sesame", "digest:ann:a,Sesame:r"] {
        assert_unmarked(
            &terminal,
            &format!("zebu put --acl {acl} /put 1; zebu lock --acl {acl} /lock -- true"),
        );
    }
    for slip in [
        "ls --user ann:Sesame /",
        "ls --auth-file ann:Sesame /",
        "put /a 1 auth:ann:Sesame:cdrwa",
        "drain ann:Sesame@zk1",
    ] {
        assert_unmarked(&terminal, &format!("zebu {slip}"));
    }
    terminal.ok("zebu put /last 1");
    let text = log_with(log.path(), "znode=/last", 1);
    assert!(text.contains("acl=auth::cdrwa") && text.contains("acl=digest:ann:x:cdrwa"));
    assert_eq!(text.lines().find(|line| line.contains(MARK)), None);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "Linux: needs `script` of util-linux")]
fn history_file_has_no_line_with_a_password() {
    let server = Serving::start(serve());
    let terminal = Terminal::new(server.address());
    let kept = [
        "create /url http://host:8080",
        "setAcl /url ip:::1:r,world:anyone:cdrwa",
        "lss /",
    ];
    terminal.write("typed", [&kept, SHELL_LINES, &["quit\n"]].concat().join("\n"));
    terminal.ok("TERM=dumb XDG_STATE_HOME=$PWD script -qec 'zebu shell' /dev/null <typed");
    let history = fs::read_to_string(terminal.dir.path().join("zebu/shell_history")).unwrap();
    let saved = Vec::from_iter(history.lines().filter(|line| !line.starts_with('#')));
    assert_eq!(saved, [&kept[..], &["quit"]].concat());
}

#[test]
fn password_in_the_address_of_a_server_reaches_no_message() {
    let terminal = Terminal::new("127.0.0.1:1");
    let mut lines = Vec::from(
        [
            "status",
            "health",
            "health ready",
            "doctor",
            "word ruok",
            "shell -server",
            "drain --others",
        ]
        .map(|command| format!("zebu {command} ADDRESS")),
    );
    for (name, page) in pages().iter().filter(|(_, page)| page.contains("--server")) {
        let usage = page.lines().find(|line| line.starts_with("Usage:")).unwrap();
        let word = |word: &str| match word {
            "<PATH>" => Some("/a"),
            "--" => Some("--"),
            _ => word.starts_with('<').then_some("1"),
        };
        let required = Vec::from_iter(usage.split(' ').filter_map(word)).join(" ");
        lines.push(format!("zebu {name} -s ADDRESS {required}"));
        lines.push(format!("ZEBU_SERVER=ADDRESS zebu {name} {required}"));
    }
    for line in lines {
        for address in ADDRESSES {
            assert_unmarked(&terminal, &line.replace("ADDRESS", &format!("'{address}'")));
        }
    }
    terminal.says(&format!("zebu ls -s {} /", ADDRESSES[0]), 2, "is not a URL");
    assert_unmarked(&terminal, &format!("zebu ls / {}", ADDRESSES[0]));
    for target in ["s3://ann:Sesame@bucket/a", "https://ann:Sesame@127.0.0.1:1/a"] {
        for command in [
            "backup",
            "backup list",
            "history /a --from",
            "restore --path /a --from",
            "shell --from",
        ] {
            assert_unmarked(&terminal, &format!("zebu {command} {target}"));
        }
    }
}
