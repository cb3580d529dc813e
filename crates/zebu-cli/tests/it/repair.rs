//! Tests servers whose files are damaged, and `zebu repair`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use serde_json::Value;
use zebu_testkit::client::Session;
use zebu_testkit::wait;

use crate::members::Members;
use crate::serving::PATIENCE;
use crate::status::{problems, start};

fn zebu(arguments: &[&str], last: &Path) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_zebu"));
    command.args(arguments).arg(last).stdin(Stdio::null()).output().unwrap()
}

fn text(output: &Output) -> String {
    String::from_utf8([&output.stdout[..], &output.stderr].concat()).unwrap()
}

fn files(dir: &Path, prefix: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir.join("version-2"))
        .unwrap()
        .map(|entry| entry.unwrap().path());
    paths
        .filter(|path| path.file_name().unwrap().to_str().unwrap().starts_with(prefix))
        .collect()
}

fn until(what: &str, is_so: impl Fn() -> bool) {
    wait::within(PATIENCE, what, || Ok(is_so().then_some(()))).unwrap();
}

fn is_well(document: &Value) -> bool {
    document["ok"] == true
}

/// Returns stopped servers that all have the nodes `/first`, `/middle` and `/last`.
fn with_data() -> Members {
    let mut ensemble = start(|line| line);
    ensemble.until_status(&ensemble.all(), is_well);
    let mut client = Session::new(ensemble.address(0), 30_000);
    for path in ["/first", "/middle", "/last"] {
        client.create(path, b"");
    }
    until("all have logged it", || {
        let has_last = |log: &PathBuf| position(log, b"/last").is_some();
        (0..3).all(|number| files(&ensemble.data(number), "log.").iter().any(has_last))
    });
    (0..3).for_each(|number| ensemble.kill(number));
    ensemble
}

/// Searches the beginning of a log, whose remainder is preallocated.
fn position(log: &Path, wanted: &[u8]) -> Option<u64> {
    let mut bytes = Vec::new();
    let start = std::io::Read::take(fs::File::open(log).ok()?, 1 << 16);
    std::io::copy(&mut { start }, &mut bytes).ok()?;
    let at = bytes.windows(wanted.len()).position(|window| window == wanted)?;
    Some(at as u64)
}

/// Changes one byte of the transaction that creates `path`.
fn damage_log(dir: &Path, path: &str) {
    let logs = files(dir, "log.").into_iter();
    let mut found = logs.filter_map(|log| Some((position(&log, path.as_bytes())?, log)));
    let (at, log) = found.next().unwrap();
    let file = fs::OpenOptions::new().write(true).open(log).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&file, b"?", at).unwrap();
}

fn has_node(ensemble: &Members, number: usize, path: &str) -> bool {
    let server = ensemble.address(number).to_string();
    zebu(&["shell", "-s", &server, "stat"], Path::new(path))
        .status
        .success()
}

#[test]
fn a_damaged_member_repairs_itself_under_load_although_it_is_killed_meanwhile() {
    let mut ensemble = with_data();
    damage_log(&ensemble.data(2), "/middle");
    ensemble.run(2);
    let marker = ensemble.data(2).join("version-2/zebu.damaged");
    until("it has found the damage", || marker.exists());
    ensemble.kill(2);
    (0..2).for_each(|number| ensemble.run(number));
    ensemble.until_status(&ensemble.all(), |document| {
        (0..2).all(|number| document["servers"][number]["epoch"].is_number())
    });
    let (address, is_over) = (ensemble.address(0), AtomicBool::new(false));
    thread::scope(|scope| {
        // One connection carries all writes, and each must succeed.
        let load = scope.spawn(|| {
            let mut client = Session::new(address, 30_000);
            for number in (0..20_000).take_while(|_| !is_over.load(Ordering::Relaxed)) {
                client.create(&format!("/load-{number}"), b"");
                thread::sleep(Duration::from_millis(2));
            }
        });
        ensemble.run(2);
        until("the copy begins", || !files(&ensemble.data(2), "damaged-").is_empty());
        ensemble.kill(2);
        ensemble.run(2);
        until("the repair ends", || !marker.exists());
        is_over.store(true, Ordering::Relaxed);
        load.join().unwrap();
    });
    ensemble.until_status(&ensemble.all(), is_well);
    let kept = files(&ensemble.data(2), "damaged-1.txns.");
    assert!(kept.iter().any(|log| position(log, b"?middle").is_some()), "{kept:?}");
    // It votes again.
    ensemble.kill(0);
    until("two serve", || has_node(&ensemble, 2, "/middle"));
}

#[test]
fn status_and_doctor_say_what_is_left_until_one_member_accepts_the_loss() {
    let mut ensemble = with_data();
    damage_log(&ensemble.data(1), "/first");
    damage_log(&ensemble.data(2), "/middle");
    (0..3).for_each(|number| ensemble.run(number));
    let waiting = |document: &Value| {
        let says_what_is_left =
            |problem: &&&str| problem.contains("can be read up to") && problem.contains("--accept-loss");
        problems(document).iter().filter(says_what_is_left).count()
    };
    ensemble.until_status(&ensemble.all(), |document| waiting(document) == 2);
    let doctor = text(&zebu(&["doctor"], &ensemble.config(1)));
    assert_eq!(doctor.matches("log.100000001 shows damage").count(), 3, "{doctor}");
    let accepted = zebu(&["repair", "--accept-loss"], &ensemble.data(2));
    assert!(
        accepted.status.success() && text(&accepted).contains("can be read up to"),
        "{accepted:?}"
    );
    ensemble.kill(2);
    ensemble.run(2);
    ensemble.until_status(&ensemble.all(), is_well);
    assert!((0..3).all(|number| has_node(&ensemble, number, "/last")));
}

#[test]
fn a_member_with_a_new_disk_does_not_vote_after_zebu_repair() {
    let mut ensemble = with_data();
    fs::remove_dir_all(ensemble.data(2).join("version-2")).unwrap();
    assert!(zebu(&["repair"], &ensemble.data(2)).status.success());
    [2, 1].into_iter().for_each(|number| ensemble.run(number));
    let is_waiting = |problem: &&str| problem.contains("a repair was requested");
    ensemble.until_status(&ensemble.all(), |document| problems(document).iter().any(is_waiting));
    ensemble.run(0);
    ensemble.until_status(&ensemble.all(), is_well);
    assert!(has_node(&ensemble, 2, "/last"));
    let refused = zebu(&["repair", "--accept-loss"], &ensemble.data(2));
    assert!(text(&refused).contains("has found no damage"), "{refused:?}");
    let refused = zebu(&["repair"], ensemble.dir.path());
    assert!(
        refused.status.code() == Some(1) && text(&refused).contains("myid"),
        "{refused:?}"
    );
}

#[test]
fn without_a_quorum_of_others_damage_ends_the_server_until_the_loss_is_accepted() {
    for voters in [1, 2] {
        let mut ensemble = with_data();
        for number in 0..2 {
            let is_kept = |line: &&str| !line.starts_with("server.3") && (voters == 2 || !line.starts_with("server."));
            ensemble.edit(number, |text| {
                text.lines().filter(is_kept).collect::<Vec<_>>().join("\n")
            });
        }
        damage_log(&ensemble.data(0), "/middle");
        let refused = zebu(&["serve"], &ensemble.config(0));
        let log = text(&refused);
        let last = log.lines().last().unwrap();
        assert_eq!(refused.status.code(), Some(3), "{log}");
        assert!(
            last.contains("log.100000001") && last.contains("zebu repair --accept-loss"),
            "{log}"
        );
        assert!(zebu(&["repair", "--accept-loss"], &ensemble.data(0)).status.success());
        (0..voters).for_each(|number| ensemble.run(number));
        until("it serves", || has_node(&ensemble, 0, "/first"));
        assert_eq!(has_node(&ensemble, 0, "/last"), voters == 2);
        assert!(!files(&ensemble.data(0), "damaged-1.txns.").is_empty());
    }
}

#[test]
fn an_empty_log_directory_ends_a_member_until_its_repair_is_requested() {
    let mut ensemble = with_data();
    let (dir, file) = (ensemble.data(2), ensemble.config(2));
    for log in files(&dir, "log.") {
        fs::remove_file(log).unwrap();
    }
    // The member has noted damage before its disk was exchanged.
    ensemble.run(2);
    until("it has found the damage", || {
        dir.join("version-2/zebu.damaged").exists()
    });
    ensemble.kill(2);
    fs::create_dir_all(dir.join("unmounted/version-2")).unwrap();
    ensemble.edit(2, |settings| {
        format!("{settings}dataLogDir={}\n", dir.join("unmounted").display())
    });
    for _ in 0..2 {
        let refused = zebu(&["serve"], &file);
        assert!(
            refused.status.code() == Some(3) && text(&refused).contains("Mount the volume"),
            "{refused:?}"
        );
    }
    assert!(zebu(&["repair"], &dir).status.success());
    (0..3).for_each(|number| ensemble.run(number));
    ensemble.until_status(&ensemble.all(), is_well);
}
