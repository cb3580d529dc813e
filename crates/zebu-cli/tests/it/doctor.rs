//! Tests `zebu doctor` against a running server, and against a stopped server's files.

use std::fs;
use std::io::Write as _;
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Output};

use serde_json::Value;

use crate::serving::{Serving, log_with, serve};

fn doctor(arguments: &[&str], directory: &Path) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_zebu"));
    command.arg("doctor").args(arguments);
    command.env_clear().current_dir(directory).output().unwrap()
}

/// Returns the `fact` field of each finding for which `is_wanted` returns `true`.
fn facts(output: &Output, is_wanted: impl Fn(&Value) -> bool) -> Vec<String> {
    let document: Value = serde_json::from_slice(&output.stdout).unwrap();
    let findings = document["findings"].as_array().unwrap().iter();
    let wanted = findings.filter(|finding| is_wanted(finding));
    wanted
        .map(|finding| finding["fact"].as_str().unwrap().to_owned())
        .collect()
}

#[test]
fn running_server_is_examined_without_being_disturbed() {
    let mut command = serve();
    command.args(["-D", "4lw.commands.whitelist=*"]);
    let server = Serving::start(command);
    let dir = tempfile::tempdir().unwrap();
    let output = doctor(&["--json", &server.address()], dir.path());
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    let good = facts(&output, |finding| finding["severity"] == "ok");
    let expected = [
        "1 servers answer".to_owned(),
        format!("{}: each ephemeral znode has a session", server.address()),
    ];
    assert!(expected.iter().all(|fact| good.contains(fact)), "{good:?}");
    assert_eq!(server.terminate().code(), Some(0));
}

#[test]
fn files_of_a_server_are_examined_and_left_as_they_are() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data/version-2");
    fs::create_dir_all(&data).unwrap();
    fs::write(data.join("log.1"), "x").unwrap();
    fs::write(dir.path().join("zoo.cfg"), "dataDir=./data\nclientPort=0\n").unwrap();
    let output = doctor(&["--json", "zoo.cfg"], dir.path());
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    let problems = facts(&output, |finding| {
        finding["severity"] == "problem" && finding["area"] == "data"
    });
    assert_eq!(problems, ["./data/version-2: there are log files, but no snapshot"]);
    assert_eq!(facts(&output, |finding| finding["area"] == "disk").len(), 2);
    assert_eq!(fs::read_dir(dir.path().join("data")).unwrap().count(), 1);
    assert_eq!(fs::read_dir(data).unwrap().count(), 1);

    assert_eq!(doctor(&["missing.cfg"], dir.path()).status.code(), Some(1));
    assert_eq!(doctor(&["zk:port"], dir.path()).status.code(), Some(2));
    assert_eq!(doctor(&[], dir.path()).status.code(), Some(2));
}

#[test]
fn strict_examination_fails_if_no_server_answers() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let text = format!("dataDir=./data\nclientPort={}\n", address.port());
    fs::write(dir.path().join("zoo.cfg"), text).unwrap();
    let output = doctor(&["--json", "--strict", "--timeout=50", "zoo.cfg"], dir.path());
    assert_eq!(output.status.code(), Some(3), "{output:?}");
    let warnings = facts(&output, |finding| finding["severity"] == "warning");
    assert!(
        warnings.contains(&format!("no server answers at {address}")),
        "{warnings:?}"
    );
}

#[test]
fn all_commands_report_a_full_disk_with_srvr_alone() {
    let mut command = serve();
    command.args(["-D", "4lw.commands.whitelist=srvr", "-D", "diskReserveInKb=2147483647"]);
    let server = Serving::start(command);
    for (words, code) in [(&["doctor"][..], 1), (&["status"], 1), (&["health", "ready"], 0)] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_zebu"));
        let output = command
            .args(words)
            .args(["--timeout=30000", &server.address()])
            .output()
            .unwrap();
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert!(
            String::from_utf8_lossy(&output.stdout).contains("zebu purge"),
            "{output:?}"
        );
    }
}

#[test]
fn log_names_a_client_that_has_seen_a_higher_zxid() {
    let log = tempfile::NamedTempFile::new().unwrap();
    let mut command = serve();
    command.stderr(log.reopen().unwrap());
    let server = Serving::start(command);
    // A handshake: its length, the last zxid seen, and the length of its password.
    let mut handshake = [0; 48];
    (handshake[3], handshake[15], handshake[31]) = (44, 0xb3, 16);
    let mut socket = TcpStream::connect(server.address()).unwrap();
    socket.write_all(&handshake).unwrap();
    let text = log_with(log.path(), "restart the client", 1);
    assert!(text.contains("client_zxid=0xb3"), "{text}");
}

#[test]
fn files_on_which_no_server_would_start_are_a_problem() {
    let server = Serving::start(serve());
    let mut client = zebu_testkit::client::Session::new(server.address().parse().unwrap(), 30_000);
    for path in ["/first", "/middle", "/last"] {
        client.create(path, b"");
    }
    for (harm, expected) in [
        ("true", None),
        ("truncate -s 300 log.1", None),
        ("rm log.1", Some("log.1 is missing")),
        ("mv log.1 log.2", Some("log.2")),
        (
            "printf x | dd of=log.1 bs=1 seek=40 conv=notrunc status=none",
            Some("log.1"),
        ),
        ("truncate -s 50 snapshot.0", Some("snapshot.0")),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let shell = |line: &str| {
            let output = Command::new("sh")
                .args(["-ec", line])
                .current_dir(dir.path())
                .output()
                .unwrap();
            assert!(output.status.success(), "{output:?}");
            output.stdout
        };
        shell(&format!(
            "cp -r {}/version-2 .; touch initialize; cd version-2; truncate -s 4096 log.1; {harm}",
            server.data().display()
        ));
        fs::write(dir.path().join("zoo.cfg"), "dataDir=.\nclientPort=0\n").unwrap();
        let before = shell("cksum initialize version-2/*");
        let output = doctor(&["--json", "zoo.cfg"], dir.path());
        let problems = facts(&output, |finding| {
            finding["severity"] == "problem" && finding["area"] == "data"
        });
        let is_right = expected.map_or(problems.is_empty(), |words| problems.concat().contains(words));
        assert!(is_right, "{harm}: {problems:?}");
        assert_eq!(shell("cksum initialize version-2/*"), before, "{harm}");
    }
}

#[test]
fn data_among_temporary_files_is_a_warning() {
    let dir = tempfile::tempdir_in("/tmp").unwrap();
    let text = format!("dataDir={}\nclientPort=0\n", dir.path().display());
    fs::write(dir.path().join("zoo.cfg"), text).unwrap();
    let output = doctor(&["--json", "zoo.cfg"], dir.path());
    let warnings = facts(&output, |finding| finding["severity"] == "warning");
    assert!(
        warnings.iter().any(|fact| fact.starts_with("dataDir is below /tmp")),
        "{output:?}"
    );
}
