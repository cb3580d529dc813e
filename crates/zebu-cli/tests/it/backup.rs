//! `zebu backup` with real servers and a folder. `cargo xtask backup` adds load, Java servers and S3.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;
use zebu_testkit::client::{Op, Session};
use zebu_testkit::process::Process;
use zebu_testkit::{ports, wait};

const PATIENCE: Duration = Duration::from_secs(60);
const SAVE: &str = "backup save --config zoo.cfg --to backup";

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Standalone,
    /// An ensemble of one.
    Leader,
}

/// A server, and the folder in which all commands run.
struct Site {
    server: Option<Process>,
    port: u16,
    dir: TempDir,
}

impl Site {
    fn new(kind: Kind) -> Self {
        let port = ports::free_ports(3).unwrap();
        let mut site = Self {
            server: None,
            port,
            dir: TempDir::new().unwrap(),
        };
        let mut config = format!(
            "dataDir=./data\nclientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\ntickTime=500\ninitLimit=40\nsyncLimit=20\npreAllocSize=64\nsnapCount=1000\n4lw.commands.whitelist=*\n"
        );
        if kind == Kind::Leader {
            config += &format!(
                "standaloneEnabled=false\nserver.1=127.0.0.1:{}:{};127.0.0.1:{port}\n",
                port + 1,
                port + 2
            );
        }
        fs::write(site.path("zoo.cfg"), config).unwrap();
        site.restart();
        site
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn restart(&mut self) {
        self.server = None;
        fs::create_dir_all(self.path("data")).unwrap();
        fs::write(self.path("data/myid"), "1").unwrap();
        let mut server = Process::spawn("server", &mut self.zebu("serve zoo.cfg"), &self.path("server.log")).unwrap();
        server.wait_until_serving(ports::loopback(self.port), PATIENCE).unwrap();
        self.server = Some(server);
    }

    fn wipe(&mut self) {
        self.server = None;
        fs::remove_dir_all(self.path("data")).unwrap();
    }

    /// Creates nodes, and returns the last zxid.
    fn write(&self, name: &str, count: usize) -> i64 {
        let mut session = Session::new(ports::loopback(self.port), 10_000);
        let ops: Vec<_> = (0..count)
            .map(|number| Op::create(format!("/{name}{number}"), "value"))
            .collect();
        let zxid = session.call_all(&ops).unwrap().last().unwrap().0.zxid;
        session.close().unwrap();
        zxid + 1
    }

    fn zebu(&self, arguments: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_zebu"));
        command
            .args(arguments.split_whitespace())
            .current_dir(&self.dir)
            .env_clear();
        command
    }

    #[track_caller]
    fn expect(&self, arguments: &str, code: i32, text: &str) {
        let log = tempfile::NamedTempFile::new().unwrap();
        let mut process = Process::spawn("zebu", &mut self.zebu(arguments), log.path()).unwrap();
        let (status, output) = (process.wait(PATIENCE).unwrap(), process.log_tail(100));
        assert!(
            status.code() == Some(code) && output.contains(text),
            "{status}: {output}"
        );
    }

    fn follow(&self, options: &str) -> Process {
        Process::spawn(
            "backup",
            &mut self.zebu(&format!("{SAVE} --follow {options}")),
            &self.path("backup.log"),
        )
        .unwrap()
    }

    fn list(&self) -> Value {
        serde_json::from_slice(&self.zebu("backup list backup --json").output().unwrap().stdout).unwrap_or_default()
    }

    fn await_stored(&self, backup: &mut Process, zxid: i64) {
        let is_stored = || {
            self.list()["restorable"]
                .to_string()
                .contains(&format!("\"{zxid:#x}\""))
        };
        backup.wait_until(PATIENCE, is_stored).unwrap();
    }

    fn count(&self, what: &str) -> usize {
        self.list()[what].as_array().unwrap().len()
    }

    /// Returns the backup's files with their content, and checks that only the owner can read them.
    fn files(&self) -> Vec<(PathBuf, Vec<u8>)> {
        fn walk(path: &Path) -> Vec<(PathBuf, Vec<u8>)> {
            assert_eq!(path.metadata().unwrap().permissions().mode() & 0o077, 0, "{path:?}");
            match fs::read_dir(path) {
                Ok(entries) => entries.flat_map(|entry| walk(&entry.unwrap().path())).collect(),
                Err(_) if path.ends_with("writer.lock") => Vec::new(),
                Err(_) => vec![(path.to_owned(), fs::read(path).unwrap())],
            }
        }
        let mut files = walk(&self.path("backup"));
        files.sort();
        files
    }
}

#[test]
fn single_copies_need_no_myid_and_are_listed_with_the_gap_between_them() {
    let site = Site::new(Kind::Leader);
    fs::remove_file(site.path("data/myid")).unwrap();
    site.expect(SAVE, 0, "saved 4 nodes");
    let zxid = site.write("a", 3);
    site.expect(SAVE, 0, &format!("(zxid {zxid:#x})"));
    site.expect(SAVE, 0, "saved 7 nodes");
    assert_eq!((site.count("parts"), site.count("gaps")), (3, 1));
    site.expect("backup verify backup", 0, "7 nodes");
}

#[test]
fn killed_backup_and_killed_server_leave_no_gap() {
    for kind in [Kind::Standalone, Kind::Leader] {
        let mut site = Site::new(kind);
        site.write("a", 1);
        site.expect(SAVE, 0, "saved");
        for name in ["b", "c"] {
            // More than a leader keeps in memory.
            let zxid = site.write(name, 1500);
            site.await_stored(&mut site.follow(""), zxid);
        }
        let mut backup = site.follow("");
        site.await_stored(&mut backup, site.write("d", 1));
        site.expect(
            SAVE,
            1,
            &format!("another backup is writing to backup (process {}", backup.pid()),
        );
        site.expect(&format!("status 127.0.0.1:{}", site.port), 0, "");
        site.restart();
        site.await_stored(&mut backup, site.write("e", 1500));
        site.write("f", 1);
        assert!(backup.stop(PATIENCE).unwrap().success());
        assert_eq!(site.count("gaps"), 0, "{}", backup.log_tail(30));
        site.expect("backup verify backup", 0, "4507 nodes");
    }
}

#[test]
fn backup_of_other_data_stays_untouched_whatever_the_zxids() {
    for kind in [Kind::Standalone, Kind::Leader] {
        let mut site = Site::new(kind);
        site.write("a", 4);
        site.expect(SAVE, 0, "saved");
        let files = site.files();
        site.wipe();
        site.restart();
        // The new data ends before the backup, at the same zxid, and after it.
        for name in ["a", "b", "c"] {
            site.write(name, 1);
            site.expect(SAVE, 1, "another ensemble");
            site.expect(&format!("{SAVE} --follow --keep 1s"), 1, "another ensemble");
        }
        assert!(files == site.files());
    }
}

#[test]
fn backup_continues_after_a_gap_when_its_server_is_restored() {
    for kind in [Kind::Standalone, Kind::Leader] {
        let mut site = Site::new(kind);
        let good = site.write("a", 1);
        let mut backup = site.follow("");
        site.await_stored(&mut backup, good);
        site.await_stored(&mut backup, site.write("b", 9));
        site.wipe();
        site.expect(
            &format!("restore --from backup --zxid {good:#x} --data-dir data"),
            0,
            "",
        );
        site.restart();
        site.await_stored(&mut backup, site.write("c", 1));
        assert_eq!(site.count("gaps"), 1);
        site.expect("backup verify backup", 0, " 6 nodes");
    }
}

#[test]
fn every_changed_shortened_or_missing_file_is_found() {
    let site = Site::new(Kind::Standalone);
    let mut backup = site.follow("");
    site.await_stored(&mut backup, 0);
    site.await_stored(&mut backup, site.write("a", 9));
    backup.stop(PATIENCE).unwrap();
    assert_eq!(site.files().len(), 3);
    for (path, content) in site.files() {
        for at in [10, content.len() / 2, content.len() - 3] {
            let mut changed = content.clone();
            changed[at] ^= 1;
            fs::write(&path, changed).unwrap();
            site.expect("backup verify backup", 1, "damaged");
        }
        fs::write(&path, &content[..content.len() - 9]).unwrap();
        site.expect("backup list backup", 1, "damaged");
        fs::remove_file(&path).unwrap();
        site.expect("backup verify backup", 1, "damaged");
        if path.ends_with("manifest.json") {
            site.expect(SAVE, 1, "manifest.json is missing");
        }
        fs::write(&path, content).unwrap();
    }
    site.expect("backup verify backup", 0, "11 transactions");
}

#[test]
fn retention_removes_old_parts_and_leftovers_but_no_other_files() {
    let site = Site::new(Kind::Standalone);
    site.write("a", 1);
    site.expect(SAVE, 0, "saved");
    let first = site
        .path("backup")
        .join(site.list()["parts"][0]["name"].as_str().unwrap());
    let (leftover, notes) = (
        site.path("backup/part-00000002-00000000"),
        site.path("backup/part-of-my-notes"),
    );
    fs::create_dir(&leftover).and_then(|()| fs::create_dir(&notes)).unwrap();
    let metrics = ports::loopback(ports::free_port().unwrap());
    let mut backup = site.follow(&format!("--keep 1s --snapshot-every 1s --metrics {metrics}"));
    site.await_stored(&mut backup, site.write("b", 1));
    wait::until("the first part is removed", || !first.exists());
    assert!(!leftover.exists() && notes.exists());
    let page = zebu_testkit::http::page(metrics, "/metrics").unwrap();
    for line in ["lag_seconds ", "connected 1\n", "last_zxid 6\n", "gaps_total 0\n"] {
        assert!(page.contains(&format!("\nzebu_backup_{line}")), "{page}");
    }
    site.expect("backup verify backup", 0, " 6 nodes");
}

#[test]
fn wrong_places_and_periods_are_refused() {
    let mut site = Site::new(Kind::Standalone);
    site.expect("backup save --config zoo.cfg --to data", 1, "not empty");
    assert!(!site.path("data/writer.lock").exists());
    site.expect("backup list nothing", 1, "there is no backup");
    site.expect(&format!("{SAVE} --keep 7"), 2, "such as");
    site.wipe();
    site.expect(SAVE, 1, "must run on its machine");
}
