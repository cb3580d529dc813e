//! Tests the diagnosis of an outage, and the start of containers that have lost their log.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use zebu_testkit::client::{Op, Session};
use zebu_testkit::ensemble::{Place, Setup};
use zebu_testkit::ports::free_port;
use zebu_testkit::socket::word;

use crate::members::Members;
use crate::serving::PATIENCE;
use crate::status::problems;
use crate::terminal::Terminal;

/// Starts servers as the images do, and creates `/kept`.
fn containers(count: u16) -> Members {
    let setup = Setup {
        environment: vec![
            ("ZEBU_IN_IMAGE".into(), "1".into()),
            // The volumes of the machine that runs the tests are not to be searched.
            ("ZEBU_IGNORE_OTHER_DATA".into(), "yes".into()),
        ],
        ..Setup::default()
    };
    let mut members = Members::prepare(&setup, &Place::loopback_free(count).unwrap());
    for index in 0..count.into() {
        members.edit(index, |text| {
            format!("{text}dataLogDir={}\n", log_dir(&members, index).display())
        });
        members.run(index);
    }
    session(&members, 0).create("/kept", b"");
    for index in 0..count.into() {
        let marker = members.data(index).join("version-2/zebu.expected");
        members.until(|| {
            session(&members, index);
            fs::metadata(&marker).map_err(|error| error.to_string())
        });
    }
    members
}

fn log_dir(members: &Members, index: usize) -> PathBuf {
    members.data(index).with_file_name("datalog")
}

fn session(members: &Members, index: usize) -> Session {
    members.until(|| Session::open(members.address(index), 30_000).map_err(|error| error.to_string()))
}

fn assert_kept(members: &Members, index: usize) {
    session(members, index).must(&Op::Get("/kept".into())).unwrap();
}

fn assert_is_not_filled(members: &mut Members, index: usize) {
    let member = members.ensemble.member(index);
    member.wait_until_serving(Duration::from_secs(3)).unwrap_err();
}

fn accept_loss(members: &mut Members, index: usize) {
    repair(members, index, &["--accept-loss"]);
}

/// Runs the command with the value that the member has logged last.
fn set_aside(members: &mut Members, index: usize) {
    let value = members.until(|| {
        let log = fs::read_to_string(members.ensemble.members()[index].log()).unwrap();
        let (_, rest) = log
            .rsplit_once("run zebu repair --set-aside ")
            .ok_or("no value is named")?;
        Ok(rest.split(' ').next().unwrap().to_owned())
    });
    repair(members, index, &["--set-aside", &value]);
}

fn repair(members: &mut Members, index: usize, options: &[&str]) {
    members.kill(index);
    let mut command = Command::new(env!("CARGO_BIN_EXE_zebu"));
    let output = command
        .arg("repair")
        .args(options)
        .arg(members.data(index))
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    members.run(index);
}

fn wipe(members: &mut Members, index: usize) {
    members.kill(index);
    fs::remove_dir_all(members.data(index).join("version-2")).unwrap();
    fs::remove_dir_all(log_dir(members, index)).unwrap();
}

fn first_problem(members: &Members, with: &str) -> String {
    // Like an operator, the test asks again while `status` says so.
    let is_final = |problem: &str| problem.contains(with) && !problem.contains("ask again in some seconds");
    let document = members.until_status(&members.all(), |it| problems(it).first().is_some_and(|it| is_final(it)));
    problems(&document)[0].to_owned()
}

#[test]
fn containers_without_their_logs_are_repaired_one_by_one() {
    let mut members = containers(3);
    for index in 0..3 {
        members.kill(index);
        fs::remove_dir_all(log_dir(&members, index)).unwrap();
        members.run(index);
        assert_kept(&members, index);
    }
}

#[test]
fn lone_container_without_its_log_is_refused_until_the_log_returns_or_the_loss_is_accepted() {
    let mut members = containers(1);
    let (log, detached) = (log_dir(&members, 0), members.dir.path().join("detached"));
    let detach = |members: &mut Members| {
        members.kill(0);
        fs::rename(&log, &detached).unwrap();
        let mut doctor = Command::new(env!("CARGO_BIN_EXE_zebu"));
        doctor.arg("doctor").arg(members.config(0)).env("ZEBU_IN_IMAGE", "1");
        let report = String::from_utf8(doctor.output().unwrap().stdout).unwrap();
        assert!(report.contains("attach the volume that has the log"), "{report}");
        members.run(0);
        let member = members.ensemble.member(0);
        member.wait_until_serving(PATIENCE).unwrap_err();
        assert_eq!(member.ended().unwrap().unwrap().code(), Some(3));
        let last = member.log_tail(1);
        assert!(
            last.contains("empty dataLogDir") && last.contains("--accept-loss"),
            "{last}"
        );
        fs::remove_dir_all(&log).unwrap();
    };
    detach(&mut members);
    fs::rename(&detached, &log).unwrap();
    members.run(0);
    assert_kept(&members, 0);
    detach(&mut members);
    accept_loss(&mut members, 0);
    members.ensemble.member(0).wait_until_serving(PATIENCE).unwrap();
    // An epoch that no leader has given would later be taken for damage.
    assert!(!members.data(0).join("version-2/acceptedEpoch").exists());
    // There is still no log, but none is missing now.
    members.kill(0);
    members.run(0);
    session(&members, 0);
}

#[test]
fn status_names_damage_and_the_step_that_ends_the_outage() {
    let mut members = containers(3);
    (0..3).for_each(|index| members.kill(index));
    for index in [1, 2] {
        fs::remove_dir_all(log_dir(&members, index)).unwrap();
        members.run(index);
    }
    let first = first_problem(&members, "Next step: start server.1 ");
    assert!(
        !first.contains("--accept-loss") && !first.contains("network"),
        "{first}"
    );
    members.run(0);
    let first = first_problem(&members, "--accept-loss");
    let srvr = word(members.address(1), b"srvr");
    assert!(srvr.contains("Not ready: ") && !srvr.contains("leader"), "{srvr}");
    let named = (0..3).find(|index| first.contains(&format!("go to {},", members.address(*index))));
    accept_loss(&mut members, named.unwrap());
    (0..3).for_each(|index| assert_kept(&members, index));
}

#[test]
#[ignore = "long form: waits for timeouts"]
fn empty_voter_serves_no_reads_once_it_has_heard_of_data() {
    ["true", "false"].into_iter().for_each(check_no_empty_reads);
}

fn check_no_empty_reads(autocreate: &str) {
    let mut members = containers(3);
    for index in 0..3 {
        members.kill(index);
        members.edit(index, |text| {
            format!("{text}readonlymode.enabled=true\ndb.autocreate={autocreate}\n")
        });
        fs::remove_dir_all(log_dir(&members, index)).unwrap();
    }
    (0..2).for_each(|index| fs::remove_dir_all(members.data(index).join("version-2")).unwrap());
    members.run(0);
    let serves_reads = autocreate == "true";
    let awaited = if serves_reads { "read-only" } else { "lacks data" };
    members.until_status(&members.all(), |it| it.to_string().contains(awaited));
    members.run(2);
    members.until_status(&members.all(), |it| !it.to_string().contains("read-only"));
    members.run(1);
    first_problem(&members, "--accept-loss");
}

#[test]
fn empty_voters_wait_for_a_former_standalone_server_that_misses_its_only_log() {
    let mut members = Members::prepare(&Setup::default(), &Place::loopback_free(3).unwrap());
    let whole = fs::read_to_string(members.config(0)).unwrap();
    let line = format!("dataLogDir={}\n", log_dir(&members, 0).display());
    members.edit(0, |text| text.replace("server.", "#server.") + &line);
    members.run(0);
    session(&members, 0).create("/kept", b"");
    members.until(|| fs::metadata(members.data(0).join("version-2/zebu.expected")).map_err(|error| error.to_string()));
    members.kill(0);
    members.edit(0, |_| whole);
    members.run(0);
    members.until_status(&members.all(), |it| it.to_string().contains("can be read up to"));
    members.run(1);
    first_problem(&members, "damaged data");
    members.run(2);
    first_problem(&members, "all voters that can vote are empty");
    members.kill(0);
    members.edit(0, |text| text + &line);
    members.run(0);
    assert_kept(&members, 1);
}

#[test]
fn machines_with_test_writes_take_the_data_of_the_running_survivor() {
    let mut members = containers(3);
    for index in [1, 2] {
        wipe(&mut members, index);
        members.edit(index, |text| text.replace("server.", "#server."));
        members.run(index);
        let test = [Op::create("/zk_test", ""), Op::delete("/zk_test", -1)];
        session(&members, index).call_all(&test).unwrap();
        members.kill(index);
        members.edit(index, |text| {
            text.replace("#server.", "server.") + "readonlymode.enabled=true\n"
        });
    }
    (1..3).for_each(|index| members.run(index));
    assert_kept(&members, 1);
}

#[test]
#[ignore = "long form: waits for timeouts"]
fn empty_voter_makes_no_quorum_for_an_old_member_against_standalone_writes() {
    let mut members = containers(3);
    (0..3).for_each(|index| members.kill(index));
    write_and_snapshot(&mut members, &[1, 2], "/later");
    let whole = fs::read_to_string(members.config(0)).unwrap();
    members.edit(0, |text| text.replace("server.", "#server."));
    write_and_snapshot(&mut members, &[0], "/alone");
    members.edit(0, |_| whole);
    wipe(&mut members, 2);
    (0..2).for_each(|index| members.run(index));
    first_problem(&members, "different histories");
    members.run(2);
    assert_is_not_filled(&mut members, 2);
    first_problem(&members, "different histories");
    wipe(&mut members, 1);
    members.run(1);
    session(&members, 2).must(&Op::Get("/alone".into())).unwrap();
}

#[test]
#[ignore = "long form: waits for timeouts"]
fn empty_voter_makes_no_quorum_for_an_old_member_against_a_damaged_one() {
    let mut members = containers(3);
    (0..3).for_each(|index| members.kill(index));
    write_and_snapshot(&mut members, &[0, 2], "/later");
    fs::remove_dir_all(log_dir(&members, 0)).unwrap();
    wipe(&mut members, 2);
    (0..2).for_each(|index| members.run(index));
    first_problem(&members, "damaged data");
    members.run(2);
    first_problem(&members, &format!("go to {},", members.address(0)));
    accept_loss(&mut members, 0);
    session(&members, 2).must(&Op::Get("/later".into())).unwrap();
}

#[test]
fn refusing_member_fills_an_emptied_voter_without_the_third_only_after_its_loss_is_accepted() {
    let mut members = containers(3);
    members.kill(0);
    (1..3).for_each(|index| wipe(&mut members, index));
    (1..3).for_each(|index| members.run(index));
    session(&members, 1).create("/other", b"");
    members.run(0);
    members.until_status(&members.all(), |it| it.to_string().contains("setAsideData="));
    members.kill(2);
    wipe(&mut members, 1);
    members.run(1);
    // The stopped voter may as well be the one with the right data.
    assert_is_not_filled(&mut members, 1);
    let first = first_problem(&members, "if it is gone for good, restart the others");
    assert!(
        !first.contains("--set-aside"),
        "the only data in sight is offered up: {first}"
    );
    members.kill(0);
    members.run(0);
    first_problem(&members, "--accept-loss");
    accept_loss(&mut members, 0);
    assert_kept(&members, 1);
}

#[test]
#[ignore = "long form: waits for timeouts"]
fn status_names_different_histories_if_a_survivor_has_run_standalone() {
    let mut members = Members::prepare(&Setup::default(), &Place::loopback_free(3).unwrap());
    (0..3).for_each(|index| members.run(index));
    // A member that has never joined is empty, and makes no quorum.
    members.ensemble.wait_until_all_serve(PATIENCE).unwrap();
    session(&members, 0).create("/kept", b"");
    members.kill(0);
    // Only the other two get a later epoch.
    members.kill(2);
    members.run(2);
    (1..3).for_each(|index| assert_kept(&members, index));
    (1..3).for_each(|index| members.kill(index));
    let whole = fs::read_to_string(members.config(0)).unwrap();
    members.edit(0, |text| text.replace("server.", "#server."));
    members.run(0);
    session(&members, 0).create("/alone", b"");
    members.kill(0);
    members.edit(0, |_| whole);
    (0..2).for_each(|index| members.run(index));
    let first = first_problem(&members, "the voters have different histories");
    assert!(first.contains("zebu repair --set-aside"), "{first}");
    set_aside(&mut members, 1);
    members.run(2);
    set_aside(&mut members, 2);
    session(&members, 1).must(&Op::Get("/alone".into())).unwrap();
}

#[test]
#[ignore = "long form: waits for timeouts"]
fn damaged_members_of_another_ensemble_need_one_command_each() {
    let (mut members, mut other) = (containers(3), containers(3));
    session(&other, 0).create("/other", b"");
    for index in 0..3 {
        members.kill(index);
        other.kill(index);
        fs::remove_dir_all(log_dir(&members, index)).unwrap();
    }
    fs::remove_dir_all(members.data(0)).unwrap();
    fs::rename(other.data(0), members.data(0)).unwrap();
    fs::rename(log_dir(&other, 0), log_dir(&members, 0)).unwrap();
    (0..3).for_each(|index| members.run(index));
    first_problem(
        &members,
        &format!("on {}, zebu repair --set-aside ", members.address(2)),
    );
    (1..3).for_each(|index| set_aside(&mut members, index));
    session(&members, 2).must(&Op::Get("/other".into())).unwrap();
}

/// Returns the snapshots and logs of a member with their zxids.
fn history_files(members: &Members, index: usize) -> Vec<(u64, PathBuf)> {
    let folders = [members.data(index), log_dir(members, index)].map(|it| it.join("version-2"));
    let paths = folders
        .iter()
        .flat_map(|it| fs::read_dir(it).unwrap().map(|entry| entry.unwrap().path()));
    let with_zxid = |path: PathBuf| Some((u64::from_str_radix(path.extension()?.to_str()?, 16).ok()?, path));
    paths.filter_map(with_zxid).collect()
}

/// Creates a znode, and restarts the members until their snapshots have it. Returns its zxid.
fn write_and_snapshot(members: &mut Members, indexes: &[usize], path: &str) -> u64 {
    indexes.iter().for_each(|index| members.run(*index));
    let mut client = session(members, indexes[0]);
    client.create(path, b"");
    let zxid = client.ask(&Op::Get(path.into())).zxid.cast_unsigned();
    indexes.iter().for_each(|index| members.kill(*index));
    indexes.iter().for_each(|index| members.run(*index));
    for index in indexes {
        let is_new = |(at, path): &(u64, PathBuf)| *at >= zxid && path.file_stem().unwrap() == "snapshot";
        members.until(|| {
            history_files(members, *index)
                .into_iter()
                .find(is_new)
                .ok_or("no snapshot".to_owned())
        });
    }
    indexes.iter().for_each(|index| members.kill(*index));
    zxid
}

#[test]
fn damaged_member_keeps_its_standalone_writes_from_a_leader_with_a_purged_log() {
    let mut members = containers(3);
    (0..3).for_each(|index| members.kill(index));
    let whole = fs::read_to_string(members.config(0)).unwrap();
    members.edit(0, |text| text.replace("server.", "#server."));
    write_and_snapshot(&mut members, &[0], "/alone");
    members.edit(0, |_| whole);
    fs::remove_dir_all(log_dir(&members, 0)).unwrap();
    // A member that has lagged begins its next log with what it has missed, so that file would count as old.
    write_and_snapshot(&mut members, &[1, 2], "/level");
    let later = write_and_snapshot(&mut members, &[1, 2], "/later");
    for index in [1, 2] {
        let old = history_files(&members, index)
            .into_iter()
            .filter(|(zxid, _)| zxid >> 32 < later >> 32);
        old.for_each(|(_, path)| fs::remove_file(path).unwrap());
        members.run(index);
    }
    assert_kept(&members, 1);
    members.run(0);
    members.until_status(&members.all(), |it| {
        problems(it).iter().any(|it| it.contains("setAsideData"))
    });
}

#[test]
fn standalone_writes_that_were_set_aside_and_put_back_are_kept_again() {
    let mut members = containers(3);
    (0..3).for_each(|index| members.kill(index));
    let whole = fs::read_to_string(members.config(0)).unwrap();
    members.edit(0, |text| text.replace("server.", "#server."));
    write_and_snapshot(&mut members, &[0], "/alone");
    (1..3).for_each(|index| members.run(index));
    assert_kept(&members, 1);
    members.edit(0, |_| whole);
    let refused = |members: &mut Members| {
        members.run(0);
        let document = members.until_status(&members.all(), |it| it.to_string().contains("setAsideData="));
        members.kill(0);
        let text = document.to_string();
        let value = text.split_once("setAsideData=").unwrap().1.chars();
        String::from_iter(value.take_while(|c| c.is_ascii_hexdigit() || *c == '-'))
    };
    let value = refused(&mut members);
    members.edit(0, |text| format!("{text}setAsideData={value}\n"));
    members.run(0);
    assert_kept(&members, 0);
    members.kill(0);
    for folder in [members.data(0), log_dir(&members, 0)] {
        fs::rename(folder.join("version-2"), folder.join("taken")).unwrap();
        fs::rename(
            folder.join(format!("taken/set-aside-{value}")),
            folder.join("version-2"),
        )
        .unwrap();
    }
    assert_ne!(refused(&mut members), value);
}

#[test]
fn sessions_of_a_standalone_try_keep_no_damaged_member_from_its_repair() {
    let mut members = containers(3);
    members.kill(0);
    fs::remove_dir_all(members.data(0).join("version-2")).unwrap();
    fs::remove_dir_all(log_dir(&members, 0)).unwrap();
    let whole = fs::read_to_string(members.config(0)).unwrap();
    members.edit(0, |text| text.replace("server.", "#server."));
    members.run(0);
    session(&members, 0);
    members.kill(0);
    members.edit(0, |_| whole);
    let mut repair = Command::new(env!("CARGO_BIN_EXE_zebu"));
    assert!(
        repair
            .arg("repair")
            .arg(members.data(0))
            .output()
            .unwrap()
            .status
            .success()
    );
    members.run(0);
    assert_kept(&members, 0);
}

#[test]
fn status_blames_the_network_if_running_voters_do_not_reach_each_other() {
    let places = Place::loopback_free(3).unwrap();
    let mut members = Members::prepare(&Setup::default(), &places);
    for (index, place) in places.iter().enumerate() {
        let [expected, other] = [place.election_port, free_port().unwrap()].map(|port| format!(":{port}:"));
        members.edit(index, |text| text.replace(&expected, &other));
        members.run(index);
    }
    assert!(
        first_problem(&members, "the voters run but are not connected")
            .contains("firewalls between the election ports")
    );
}

#[test]
fn status_names_servers_with_the_same_id() {
    let mut members = Members::prepare(&Setup::default(), &Place::loopback_free(3).unwrap());
    for index in 0..3 {
        // Each keeps its own ports, as it would on a machine of its own.
        let own = format!("server.{}=", index + 1);
        members.edit(index, |text| {
            let text = text.replace(&own, "server.own=").replace("server.1=", &own);
            text.replace("server.own=", "server.1=")
        });
        fs::write(members.data(index).join("myid"), "1").unwrap();
        members.run(index);
    }
    let problem = first_problem(&members, "have the same id, 1");
    assert!(problem.contains("myid") && !problem.contains("network"), "{problem}");
}

#[test]
fn repeated_restore_undoes_the_writes_in_a_log_that_it_cannot_see() {
    let mut members = containers(1);
    members.kill(0);
    let (log, detached) = (log_dir(&members, 0), members.dir.path().join("detached"));
    let terminal = Terminal::new(members.address(0));
    let config = format!("--config {}", members.config(0).display());
    terminal.ok(&format!(
        "cp -R {} data; cp -R {} log",
        members.data(0).display(),
        log.display()
    ));
    for _ in 0..2 {
        fs::rename(&log, &detached).unwrap();
        terminal.ok(&format!("zebu restore --from data --from-log-dir log {config} 2>&1"));
        fs::rename(&detached, &log).unwrap();
        members.run(0);
        session(&members, 0).create("/mistake", b"");
        members.ensemble.member(0).stop(PATIENCE).unwrap();
    }
}
