//! Tests `zebu doctor` against a running server, and against a stopped server's files.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use serde_json::Value;

use crate::serving::{Serving, serve};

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
        format!("{}: each ephemeral node has a session", server.address()),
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
