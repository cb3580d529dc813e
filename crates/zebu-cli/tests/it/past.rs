//! Tests `zebu history`, `zebu restore` and `zebu shell --from` on running servers.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::mpsc::{self, TryRecvError};
use std::thread;

use regex_lite::Regex;
use serde_json::{Value, json};
use tempfile::TempDir;
use zebu_testkit::client::{Acl, Mode, Op, Session};
use zebu_testkit::server::{Product, Server, ServerConfig};
use zebu_testkit::tree;
use zebu_testkit::workspace::Workspace;

const ZEBU: &str = env!("CARGO_BIN_EXE_zebu");

/// A server whose data directory is `data` in the folder in which commands run.
pub(crate) struct Scene {
    pub(crate) server: Server,
    pub(crate) dir: TempDir,
}

impl Scene {
    pub(crate) fn new(setting: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self {
            server: start(dir.path(), setting),
            dir,
        }
    }

    pub(crate) fn session(&self) -> Session {
        Session::new(self.server.address(), 600_000)
    }

    /// Runs a line of the shell, in which `$S` is the server. Returns the output and the errors.
    #[track_caller]
    pub(crate) fn run(&self, line: &str, code: i32) -> String {
        let mut shell = Command::new("sh");
        shell
            .arg("-c")
            .arg(format!("zebu() {{ \"$ZEBU\" \"$@\"; }}; exec 2>&1; {line}"));
        shell.env("ZEBU", ZEBU).env("S", self.server.address().to_string());
        let output = shell.current_dir(&self.dir).output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        assert_eq!(output.status.code(), Some(code), "{line}: {text}");
        text
    }

    #[track_caller]
    pub(crate) fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.run(&format!("{line} --json"), 0)).unwrap()
    }

    #[track_caller]
    pub(crate) fn says(&self, line: &str, code: i32, words: &str) {
        let text = self.run(line, code);
        assert!(text.contains(words), "{line}: {text}");
    }
}

fn start(dir: &Path, setting: &str) -> Server {
    let workspace = Workspace::locate().with_zebu_binary(ZEBU.into());
    let config = ServerConfig::new()
        .unwrap()
        .line("maxSessionTimeout=600000")
        .line(setting);
    Server::start(&workspace, Product::Zebu, dir, &config).unwrap()
}

#[test]
fn walk_through_of_the_manual_undoes_a_deletion_while_another_client_writes() {
    let page = fs::read_to_string(Workspace::locate().root().join("docs/history.md")).unwrap();
    let page = page.replace("/var/lib/zookeeper", "data").replace("zk1:2181", "$S");
    let blocks = page
        .split("```console\n")
        .skip(1)
        .filter_map(|rest| rest.split("```").next());
    let steps: Vec<&str> = blocks.flat_map(|block| block.split("$ ").skip(1)).collect();
    assert!(steps.iter().any(|step| step.starts_with("zebu restore")));
    let varying = Regex::new(r"0x[0-9a-f]+|\d{4}-\d\d-\d\d [\d:.]+ [+-]\d\d:\d\d").unwrap();
    let option = Regex::new("--zxid 0x[0-9a-f]+").unwrap();

    let scene = Scene::new("");
    let mut other = scene.session();
    other.create_as("/other", b"", Mode::Ephemeral);
    let (running, stopped) = mpsc::channel::<()>();
    let writer = thread::spawn(move || {
        let versions = (0..).take_while(|_| stopped.try_recv() == Err(TryRecvError::Empty));
        versions
            .inspect(|version| assert_eq!(other.ask(&Op::set("/other", "x", *version)).err, 0))
            .count()
    });
    let mut found = String::new();
    for step in steps {
        let (line, expected) = step.split_once('\n').unwrap();
        let output = scene.run(&option.replace(line, &found), 0);
        assert_eq!(
            varying.replace_all(&output, "_"),
            varying.replace_all(expected, "_"),
            "{line}"
        );
        found = option.find(&output).map_or(found, |zxid| zxid.as_str().into());
    }
    drop(running);
    assert!(writer.join().unwrap() > 0);
}

#[test]
fn subtree_returns_with_acls_and_counters_and_existing_nodes_need_overwrite() {
    let scene = Scene::new("");
    let mut client = scene.session();
    for path in ["/a", "/a/q", "/a/q/changed", "/a/q/taken", "/a/beside"] {
        client.create(path, b"\xff\0");
    }
    client.create_as("/a/q/lock", b"", Mode::Ephemeral);
    for _ in 0..5 {
        client.create_as("/a/q/n-", b"", Mode::Sequential);
    }
    let acl = [Acl::new(1, "world", "anyone")];
    let zxid = client.ask(&Op::set_acl("/a/q/n-0000000007", acl.clone())).zxid;
    scene.run("zebu shell -s $S deleteall /a", 0);
    let restore = format!("zebu restore --from data --zxid {zxid} --path /q/ -s $S/a");
    assert_eq!(scene.json(&format!("{restore} --dry-run"))["nodes"]["created"], 9);
    for path in ["/a", "/a/q", "/a/q/changed", "/a/q/newer"] {
        client.create(path, b"new");
    }
    client.create_as("/a/q/taken", b"new", Mode::Ephemeral);

    let read = || tree::read(scene.server.address()).unwrap();
    let before = read();
    scene.says(&restore, 1, "/a/q, /a/q/changed. Nothing was changed");
    scene.says(&format!("{restore} --overwrite"), 1, "are ephemeral now");
    assert!(read().keys().eq(before.keys()));
    scene.says(&format!("{restore} --keep"), 0, "keep    /a/q/changed");
    assert_eq!(read()["/a/q/changed"].data.as_deref().unwrap(), b"new");
    assert_eq!(read()["/a/q/taken"].data.as_deref().unwrap(), b"new");
    client.must(&Op::delete("/a/q/taken", -1)).unwrap();
    scene.run(&format!("{restore} --overwrite"), 0);
    let nodes = read();
    assert_eq!(nodes["/a/q/changed"].data.as_deref().unwrap(), b"\xff\0");
    assert_eq!(nodes["/a/q/n-0000000007"].acl, acl);
    for path in ["/a", "/a/q/newer"] {
        assert_eq!(nodes[path].data.as_deref().unwrap(), b"new", "{path}");
    }
    assert!(!nodes.contains_key("/a/q/lock") && !nodes.contains_key("/a/beside"));

    scene.run("zebu shell -s $S deleteall /a", 0);
    let restore = restore.replace("/q/", "/q/n-0000000007");
    assert_eq!(
        scene.json(&format!("{restore} --dry-run"))["counters"][0]["path"],
        "/a/q"
    );
    assert_eq!(
        scene.json(&format!("{restore} --dry-run --counters leave"))["counters"],
        json!([])
    );
    scene.run(&restore, 0);
    assert!(scene.run("zebu shell -s $S create -s /a/q/n-", 0).trim() > "Created /a/q/n-0000000007");
}

#[test]
fn restored_directory_tells_clients_from_later_epochs_that_their_session_is_over() {
    let scene = Scene::new("dataLogDir=logs");
    let mut client = scene.session();
    client.create("/kept", b"old");
    client.create_as("/lock", b"", Mode::Ephemeral);
    let before = tree::read(scene.server.address()).unwrap();
    let zxid = client.ask(&Op::set("/kept", "new", -1)).zxid - 1;
    scene.says("zebu restore --from data --data-dir new/data", 1, "--from-log-dir");
    scene.says("zebu history --from logs /", 1, "--from-log-dir");
    let restore = format!("zebu restore --from data --from-log-dir logs --zxid {zxid:#x} --data-dir");
    scene.run(&format!("{restore} new/data --dry-run && test ! -e new"), 0);
    assert_eq!(scene.json(&format!("{restore} new/data"))["removedEphemerals"], 1);
    scene.run(
        &format!("mkdir two && echo 2 >two/myid && {restore} two && diff -r -x myid two new/data"),
        0,
    );

    let restored = start(&scene.dir.path().join("new"), "");
    assert!(
        Session::renew(restored.address(), client.ticket(), 5000 << 32)
            .unwrap()
            .is_none()
    );
    let after = tree::read(restored.address()).unwrap();
    assert_eq!((after.get("/kept"), after.get("/lock")), (before.get("/kept"), None));
}

#[test]
fn history_shows_values_as_text_and_its_times_name_moments() {
    let scene = Scene::new("");
    let mut client = scene.session();
    client.create("/a", b"\x1b[2J\n\xff");
    client.create_as("/a/b", &[b'x'; 300], Mode::Ephemeral);
    let session = format!("{:#x}", client.id());
    client.close().unwrap();
    for words in [
        r"/a  '\u{1b}[2J\n\xff'",
        "x'... (300 bytes) (ephemeral)",
        "delete  /a/b  (session ended)",
    ] {
        scene.says("zebu history --from data /a", 0, words);
    }
    let changes = &scene.json("zebu history --from data /a")["changes"];
    assert_eq!(
        (&changes[0]["dataBase64"], &changes[0]["session"]),
        (&json!("G1sySgr/"), &json!(session))
    );
    assert_eq!(
        scene.json("zebu history --from data --node-only /a")["changes"],
        json!([changes[0]])
    );
    assert_eq!(
        scene.json("zebu history --from data --until '1 day ago' /a")["changes"],
        json!([])
    );
    scene.says(
        &format!("zebu shell --from data --time {} ls /", changes[0]["time"]),
        0,
        "[a, zookeeper]",
    );
    scene.run("zebu shell --from data delete /a", 1);
}

#[test]
fn backup_restores_only_the_moments_that_it_covers() {
    let scene = Scene::new("");
    let mut client = scene.session();
    let first = client.ask(&Op::create("/a", "first")).zxid;
    scene.run("zebu backup save --config zoo.cfg --to backup", 0);
    let last = client.ask(&Op::set("/a", "second", -1)).zxid;
    scene.says(
        &format!("zebu restore --from backup --zxid {last} --data-dir new"),
        1,
        "ends before",
    );
    scene.says(
        "zebu restore --from backup --time '1 day ago' --data-dir new",
        1,
        "begins after",
    );
    scene.run("zebu backup save --config zoo.cfg --to backup", 0);
    scene.says(&format!("zebu shell --from backup --zxid {first} get /a"), 0, "first");
    scene.says("zebu shell --from backup get /a", 0, "second");
}

#[test]
fn bad_input_is_explained_and_nothing_is_written() {
    let scene = Scene::new("");
    scene.session().create("/a", b"");
    scene.run("mkdir empty && head -c 90 data/version-2/snapshot.0 >half", 0);
    scene.says(
        "export TZ=Europe/Nowhere; zebu history --from data --since 14:05 /",
        2,
        "TZ is unknown",
    );
    for (arguments, code, words) in [
        ("data --data-dir data", 1, "is not empty"),
        ("data --data-dir zoo.cfg", 1, "cannot list zoo.cfg"),
        ("missing --data-dir new", 1, "cannot read missing"),
        ("empty --data-dir new", 1, "is not a backup"),
        ("zoo.cfg --data-dir new", 1, "is not a backup"),
        ("half --data-dir new", 1, "ends early"),
        ("data --data-dir new --zxid 0x99", 1, "ends at zxid 0x2"),
        ("data --data-dir new --time 2001-01-01", 1, "does not cover"),
        ("data --data-dir new --time 2999-01-01", 1, "future"),
        ("data --data-dir new --time soon", 2, "10m ago"),
        ("data --data-dir new --zxid a3", 2, "with 0x"),
        ("data --data-dir new --zxid 1 --time now", 2, "cannot be used"),
        ("data --data-dir new --overwrite", 2, "cannot be used"),
        ("data --path a -s $S", 2, "full path"),
        ("data --path /b -s $S", 1, "did not exist"),
        ("data --path /a", 2, "--server"),
        ("data", 2, "--data-dir"),
    ] {
        scene.says(&format!("zebu restore --from {arguments}"), code, words);
        assert!(!scene.dir.path().join("new").exists(), "{arguments}");
    }
}

#[test]
fn restored_parent_without_children_gives_out_no_number_again() {
    let scene = Scene::new("");
    let mut client = scene.session();
    client.create("/app", b"");
    client.create("/app/numbers", b"");
    for number in 0..50 {
        client.create_as("/app/numbers/n-", b"", Mode::EphemeralSequential);
        client
            .must(&Op::delete(format!("/app/numbers/n-{number:010}"), -1))
            .unwrap();
    }
    let zxid = client.ask(&Op::delete("/app/numbers", -1)).zxid - 1;
    // First the parent is missing; then the application has created it again.
    for (meanwhile, next) in [("true", 50), ("zebu shell -s $S create /app/numbers new", 51)] {
        scene.run(
            &format!("{meanwhile} && zebu restore --keep --from data --zxid {zxid} --path /app -s $S"),
            0,
        );
        scene.says(
            "zebu shell -s $S create -s -e /app/numbers/n-",
            0,
            &format!("n-{next:010}"),
        );
        scene.run("zebu shell -s $S deleteall /app/numbers", 0);
    }
}

#[test]
fn restore_ends_with_what_is_not_as_it_was() {
    let scene = Scene::new("");
    let mut client = scene.session();
    for path in ["/app", "/app/changed", "/app/secret"] {
        client.create(path, b"old");
    }
    client.create_as("/app/held", b"", Mode::Ephemeral);
    client.create_as("/app/lost", b"", Mode::Ephemeral);
    let zxid = client
        .ask(&Op::set_acl("/app/secret", [Acl::new(31, "ip", "192.0.2.1")]))
        .zxid;
    client.must(&Op::set("/app/changed", "new", -1)).unwrap();
    client.must(&Op::delete("/app/lost", -1)).unwrap();
    let restore = format!("zebu restore --keep --from data --zxid {zxid} --path /app -s $S");
    let text = scene.run(&restore, 0);
    let lines: Vec<&str> = text.lines().collect();
    let [.., counts, lost, unreadable, kept] = lines[..] else {
        panic!("{text}")
    };
    assert!(counts.contains("1 different and kept, 1 unreadable"), "{text}");
    let session = format!("{:#x}", client.id());
    assert!(
        lost.contains(": /app/lost. ") && lost.contains("restart") && lost.ends_with(&session),
        "{text}"
    );
    assert!(
        unreadable.contains("cannot be read") && unreadable.contains(": /app/secret. "),
        "{text}"
    );
    assert!(
        kept.contains(": /app/changed. ") && kept.contains("with --overwrite instead of --keep. First stop"),
        "{text}"
    );
    let report = scene.json(&restore);
    assert_eq!(
        report["lostEphemerals"],
        json!([{ "path": "/app/lost", "session": session }])
    );
    assert_eq!(report["warnings"].as_array().unwrap().len(), 3);
    scene.says(
        "zebu shell --from data export /app/secret | zebu shell -s $S import",
        1,
        "cannot be read for a comparison",
    );
}

#[test]
fn advised_commands_undo_a_deletion_that_was_repeated() {
    let scene = Scene::new("");
    let (mut application, mut first) = (scene.session(), scene.session());
    first.create("/app", b"");
    let names = ["/app/a", "/app/b", "/app/c"];
    names.iter().for_each(|name| first.create(name, b"data"));
    names
        .iter()
        .for_each(|name| drop(first.must(&Op::delete(*name, -1)).unwrap()));
    application.create("/app/late", b"data");
    assert_ne!(first.ask(&Op::delete("/app", -1)).err, 0);
    scene.run("zebu shell -s $S deleteall /app", 0);
    application.create("/app", b"");
    scene.run("zebu shell -s $S deleteall /app", 0);

    let report = scene.json("zebu history --from data /app");
    let last = &report["changes"].as_array().unwrap().last().unwrap()["time"];
    let narrowed = scene.json(&format!("zebu history --from data --since {last} /app"));
    assert_eq!(narrowed["beforeDeletion"], report["beforeDeletion"]);
    let text = scene.run("zebu history --from data /app", 0);
    let advised: Vec<_> = text.lines().filter_map(|line| line.split_once(": zebu ")).collect();
    assert_eq!(advised.len(), 2, "{text}");
    for ((_, command), expected) in advised.into_iter().zip(["[a, b, c]", "[a, b, c, late]"]) {
        scene.run(&format!("zebu {}", command.replace("SERVER", "$S")), 0);
        scene.says("zebu shell -s $S ls /app", 0, expected);
    }
}

#[test]
fn numbers_that_were_given_out_after_the_moment_are_not_given_out_again() {
    let scene = Scene::new("");
    let mut client = scene.session();
    let zxid = client.ask(&Op::create("/numbers", "")).zxid;
    scene.run("zebu backup save --config zoo.cfg --to backup", 0);
    for _ in 0..9 {
        client.create_as("/numbers/n-", b"", Mode::Sequential);
    }
    scene.run("zebu backup save --config zoo.cfg --to backup", 0);
    // The log shows the numbers; of the single copies, only the later snapshot does.
    for source in ["data", "backup"] {
        scene.run("zebu shell -s $S deleteall /numbers", 0);
        scene.run(
            &format!("zebu restore --from {source} --zxid {zxid} --path /numbers -s $S"),
            0,
        );
        scene.says("zebu shell -s $S create -s /numbers/n-", 0, "n-0000000009");
    }
}
