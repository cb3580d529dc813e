//! Tests `zebu bench`.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Output, Stdio};

use serde_json::Value;
use zebu_testkit::wait;

use crate::scripting::{code, output, zebu};
use crate::serving::{PATIENCE, Serving, end_of, serve, signal};

const BRIEFLY: &str = "--duration 0.2s --warm-up 0 --connections 3 --keys 20";

fn complaint(output: &Output) -> (Option<i32>, String) {
    (
        output.status.code(),
        String::from_utf8_lossy(&output.stderr).into_owned(),
    )
}

#[test]
fn every_load_is_measured_and_leaves_nothing_behind() {
    let server = Serving::start(serve());
    let loads = [
        "get",
        "set",
        "create",
        "multi",
        "mixed:0.5",
        "list",
        "inserts",
        "lock",
        "sessions",
        "watch",
    ];
    let line = format!("bench --json {BRIEFLY} {}", loads.join(" "));
    let report: Value = serde_json::from_str(&output(&server, &line)).unwrap();
    assert_eq!(report["complete"], true);
    let results = report["results"].as_array().unwrap();
    assert_eq!(Vec::from_iter(results.iter().map(|result| &result["load"])), loads);
    for result in results {
        let latency = |name: &str| result["latency_us"][name].as_f64().unwrap();
        assert!(
            latency("p50") <= latency("p99") && latency("p99") <= latency("max"),
            "{result}"
        );
        assert_eq!(result["connections"], 3);
    }
    assert_eq!(output(&server, "shell ls /"), "[zookeeper]");
}

#[test]
fn create_ends_at_its_limit_and_the_table_has_a_row_for_it() {
    let server = Serving::start(serve());
    let limited = "bench create --duration 1h --connections 2 --in-flight 8 --max-nodes 50";
    let report: Value = serde_json::from_str(&output(&server, &format!("{limited} --json"))).unwrap();
    assert_eq!(report["results"][0]["ops"], 50);
    let table = output(&server, limited);
    let rows: Vec<Vec<&str>> = table.lines().map(|row| row.split_whitespace().collect()).collect();
    assert_eq!((rows.len(), &rows[0][..3]), (2, &["load", "clients", "ops/s"][..]));
    assert_eq!(rows[1][..4], ["create", "2", "x", "8"]);
}

#[test]
fn ctrl_c_removes_the_node() {
    let server = Serving::start(serve());
    let mut bench = zebu(
        &server,
        "bench create --json --duration 1h --rate 500 --max-nodes 10000000",
    )
    .stdout(Stdio::piped())
    .spawn()
    .unwrap();
    let nodes = || output(&server, "shell getAllChildrenNumber /").parse::<u32>().unwrap();
    let created = wait::within(PATIENCE, "nodes are created", || Ok((nodes() >= 200).then_some(())));
    signal(bench.id(), "INT");
    created.unwrap();
    assert_eq!(end_of(&mut bench).code(), Some(130));
    let line = BufReader::new(bench.stdout.take().unwrap()).lines().next();
    let report: Value = serde_json::from_str(&line.unwrap().unwrap()).unwrap();
    assert_eq!(report["complete"], false);
    assert_eq!(output(&server, "shell ls /"), "[zookeeper]");
}

#[test]
fn it_works_below_a_protected_node_once_logged_in() {
    let server = Serving::start(serve());
    let below = |node: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_zebu"));
        command.args(["bench", "set", "sessions", "-s", &format!("{}{node}", server.address())]);
        command.args(BRIEFLY.split(' '));
        command
    };
    let mut create = zebu(&server, "shell create /mine x auth::cdrwa");
    assert!(create.env("ZEBU_AUTH", "ann:secret").output().unwrap().status.success());
    for (node, hint) in [("/missing", "must exist"), ("/mine", "log in")] {
        let (code, text) = complaint(&below(node).output().unwrap());
        assert!(code == Some(1) && text.contains(hint), "{code:?} {text}");
    }
    let (code, text) = complaint(&below("/mine").env("ZEBU_AUTH", "ann:secret").output().unwrap());
    assert_eq!(code, Some(0), "{text}");
    let mut list = zebu(&server, "shell ls /mine");
    assert_eq!(list.env("ZEBU_AUTH", "ann:secret").output().unwrap().stdout, b"[]\n");
}

#[test]
fn a_failed_load_names_its_cause_and_removes_the_node() {
    let mut command = serve();
    command.args(["-D", "maxClientCnxns=10"]);
    let server = Serving::start(command);
    let (exit_code, text) = complaint(&zebu(&server, "bench get --timeout 4000").output().unwrap());
    assert!(
        exit_code == Some(1) && text.contains("maxClientCnxns"),
        "{exit_code:?} {text}"
    );
    for wrong in [
        "sit",
        "mixed:2",
        "-c 0",
        "-i 0",
        "--keys 0",
        "--rate 0",
        "--rate NaN",
        "-d 0",
    ] {
        assert_eq!(code(&server, &format!("bench {wrong}")), 2, "{wrong}");
    }
    assert_eq!(output(&server, "shell ls /"), "[zookeeper]");
}
