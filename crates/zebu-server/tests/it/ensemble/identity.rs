//! Tests a member whose data the other servers do not have.

use std::fs;

use zebu_config::Config;
use zebu_server::Server;
use zebu_testkit::client::{Handshake, Session};
use zebu_testkit::wait::until;

use super::members::Members;
use super::{code, exists};

/// Returns a stopped ensemble in which all members have the node `/precious`.
pub(super) fn with_data(observers: usize) -> Members {
    let mut members = Members::with_observers(3, observers, |_| {});
    members.start_all();
    members.client(members.leader(), 30_000).create("/precious", b"x");
    for number in members.all() {
        let mut client = members.client(number, 30_000);
        assert_eq!(exists(&mut client, "/precious"), code::OK);
        until("the identity is firm", || {
            identity(&members, number).contains("founded")
        });
    }
    members.all().for_each(|number| members.stop(number));
    members
}

fn identity(members: &Members, number: usize) -> String {
    fs::read_to_string(members.path(number).join("version-2/zebu.ensemble")).unwrap_or_default()
}

/// Starts members 2 and 3 without data, and creates this many nodes there.
fn begin_anew(members: &mut Members, nodes: usize) {
    for number in [2, 3] {
        if members.path(number).join("version-2").exists() {
            members.wipe(number);
        }
        members.run(number);
    }
    let leader = members.leader();
    if nodes > 0 {
        let mut client = members.client(leader, 30_000);
        (0..nodes).for_each(|node| client.create(&format!("/new{node}"), b""));
    }
}

/// Starts a member, and waits until it refuses the others. Returns the value of `setAsideData` that it names.
pub(super) fn is_refused(members: &mut Members, number: usize) -> String {
    let data = |members: &Members| {
        let mut names = members.files(number);
        names.retain(|name| name.starts_with("log.") || name.starts_with("snapshot."));
        names.sort();
        let read = |name: &String| fs::read(members.path(number).join("version-2").join(name)).unwrap();
        names.iter().map(read).collect::<Vec<_>>()
    };
    let before = data(members);
    members.run(number);
    let mut value = None;
    until("the member names the setting", || {
        let answer = members.word(number, "srvr");
        let line = answer
            .lines()
            .find(|line| line.starts_with("Not ready: this server keeps its data"));
        value = line.and_then(|line| Some(line.split_once("setAsideData=")?.1.split(' ').next()?.to_owned()));
        value.is_some()
    });
    assert_eq!(members.mode(number), None);
    assert!(data(members) == before, "the files have changed");
    value.unwrap()
}

#[test]
fn a_survivor_keeps_its_data_until_the_setting_puts_it_aside() {
    let mut members = with_data(0);
    begin_anew(&mut members, 20);
    let value = is_refused(&mut members, 1);
    members.stop(1);
    let folder = format!("set-aside-{value}");
    members.configure(move |config| config.set_aside_data = Some(value.clone()));
    // The setting does no harm to the other members, or at the next start.
    for number in [1, 2, 1] {
        if members.is_running(number) {
            members.stop(number);
        }
        members.run(number);
        let mut client = members.client(number, 30_000);
        assert_eq!(exists(&mut client, "/new19"), code::OK);
        assert_eq!(exists(&mut client, "/precious"), code::NO_NODE);
        assert!(!members.word(number, "srvr").contains("setAsideData"));
        let mut aside = members.files(number);
        aside.retain(|name| name.starts_with("set-aside") || name.starts_with("replaced"));
        assert_eq!(aside, Vec::from_iter((number == 1).then(|| folder.clone())));
    }
    let kept = fs::read_dir(members.path(1).join("version-2").join(folder)).unwrap();
    let mut contents = kept.map(|entry| fs::read(entry.unwrap().path()).unwrap());
    assert!(contents.any(|bytes| bytes.windows(9).any(|window| window == b"/precious")));
}

#[test]
fn the_setting_spares_data_that_was_put_back() {
    let mut members = with_data(0);
    begin_anew(&mut members, 1);
    let value = is_refused(&mut members, 1);
    members.stop(1);
    let folder = format!("version-2/set-aside-{value}");
    let setting = value.clone();
    members.configure(move |config| config.set_aside_data = Some(setting.clone()));
    members.run(1);
    assert_eq!(exists(&mut members.client(1, 30_000), "/precious"), code::NO_NODE);
    members.stop(1);
    let [kept, saved, files] = [&folder, "saved", "version-2"].map(|name| members.path(1).join(name));
    fs::rename(kept, &saved).unwrap();
    fs::remove_dir_all(&files).unwrap();
    fs::rename(saved, files).unwrap();
    assert_ne!(is_refused(&mut members, 1), value);
}

#[test]
fn empty_voters_that_have_never_written_lock_out_an_observer_and_give_way_to_a_voter() {
    let mut members = with_data(1);
    begin_anew(&mut members, 0);
    // The others get ahead by their epoch.
    members.stop(2);
    members.run(2);
    members.leader();
    is_refused(&mut members, 4);
    members.run(1);
    for number in members.all() {
        // A session would make the empty servers an ensemble of their own.
        until("the survivor leads", || {
            members.word(1, "srvr").contains("Mode: leader")
        });
        assert_eq!(exists(&mut members.client(number, 30_000), "/precious"), code::OK);
    }
}

#[test]
fn a_survivor_without_identity_stays_out_whether_it_is_ahead_or_behind() {
    for nodes in [1, 20] {
        let mut members = with_data(0);
        fs::remove_file(members.path(1).join("version-2/zebu.ensemble")).unwrap();
        begin_anew(&mut members, nodes);
        is_refused(&mut members, 1);
    }
}

#[test]
fn a_standalone_server_grows_into_an_ensemble_only_if_it_comes_first() {
    let mut members = Members::with_observers(3, 0, |_| {});
    let alone = Server::start(Config::for_test(members.path(1))).unwrap();
    let mut client = Session::shake_hands(alone.client_address(), &Handshake::new(30_000)).unwrap();
    client.create("/precious", b"x");
    alone.stop();
    begin_anew(&mut members, 1);
    is_refused(&mut members, 1);
    // The operator decides for the data of the first server.
    for number in [2, 3] {
        members.stop(number);
        members.wipe(number);
    }
    members.stop(1);
    (1..=3).for_each(|number| members.run(number));
    for number in [2, 3] {
        assert_eq!(exists(&mut members.client(number, 30_000), "/precious"), code::OK);
    }
    assert!(!members.word(1, "srvr").contains("setAsideData"));
}

#[test]
fn members_that_have_lost_the_identity_lock_nobody_out() {
    let mut members = with_data(1);
    for number in [2, 3] {
        fs::remove_file(members.path(number).join("version-2/zebu.ensemble")).unwrap();
        members.run(number);
    }
    members.client(members.leader(), 30_000).create("/later", b"x");
    assert_ne!(
        identity(&members, 1).lines().next(),
        identity(&members, 2).lines().next()
    );
    members.run(1);
    until("all voters agree", || identity(&members, 1).contains("agreed"));
    members.run(4);
    assert_eq!(exists(&mut members.client(4, 30_000), "/later"), code::OK);
    assert_eq!(
        identity(&members, 4).lines().next(),
        identity(&members, 2).lines().next()
    );
}
