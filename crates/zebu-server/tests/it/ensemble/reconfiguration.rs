//! Tests ensembles whose configuration changes while they serve clients.

use std::fs;
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use zebu_testkit::client::{Op, Reply, Session};
use zebu_testkit::wait::until;

use super::members::Members;
use super::{code, exists};

const NEW_CONFIG_NO_QUORUM: i32 = -13;
const RECONFIG_DISABLED: i32 = -123;
const BAD_VERSION: i32 = -103;
const BAD_ARGUMENTS: i32 = -8;
const NO_AUTH: i32 = -102;

/// Returns a reconfig request: joining members, leaving members, the complete new member list, and the
/// configuration version that the change is based on.
fn change(joining: Option<&str>, leaving: Option<&str>, members: Option<&str>, version: i64) -> Op {
    Op::Reconfig {
        joining: joining.map(str::to_owned),
        leaving: leaving.map(str::to_owned),
        members: members.map(str::to_owned),
        version,
    }
}

fn reconfig(client: &mut Session, joining: Option<&str>, leaving: Option<&str>) -> Reply {
    client.ask(&change(joining, leaving, None, -1))
}

/// Returns the string at the start of a reply.
fn text(reply: &Reply) -> String {
    let len = usize::try_from(i32::from_be_bytes(reply.body[..4].try_into().unwrap())).unwrap();
    String::from_utf8(reply.body[4..4 + len].to_vec()).unwrap()
}

fn config_of(client: &mut Session) -> String {
    text(&client.ask(&Op::Get("/zookeeper/config".into())))
}

/// Stops the writer when dropped, so that a failing test does not hang.
struct End<'a>(&'a AtomicBool);

impl Drop for End<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Starts an ensemble made up of the first three of `count` servers. The rest are not members yet.
fn three_of(count: usize) -> Members {
    let mut members = Members::changing(count, 3, |config| {
        config.auth.skip_acl = true;
    });
    for number in 1..=3 {
        members.run(number);
    }
    members.leader();
    members
}

#[test]
fn an_ensemble_grows_and_replaces_its_leader_under_load() {
    let mut members = three_of(5);
    let leader = members.leader();
    let (is_over, acknowledged) = (AtomicBool::new(false), Mutex::new(Vec::new()));
    let count = || acknowledged.lock().unwrap().len();
    let addresses: Vec<_> = members.all().map(|number| members.address(number)).collect();
    std::thread::scope(|threads| {
        let _end = End(&is_over);
        threads.spawn(|| {
            // Write with a client that switches to another server when its own server stops.
            let mut client: Option<Session> = None;
            for number in 0.. {
                if is_over.load(Ordering::Relaxed) {
                    break;
                }
                let Some(connected) = &mut client else {
                    client = Session::try_new(addresses[number % addresses.len()], 30_000);
                    continue;
                };
                let request = Op::create(format!("/n{number}"), b"");
                let sent = connected.try_send(&request);
                match sent.ok().and_then(|_| connected.reply()) {
                    Some(reply) => {
                        assert_eq!(reply.err, code::OK);
                        acknowledged.lock().unwrap().push(number);
                    }
                    // The write may have been applied even without a reply, so give the next node a different name.
                    None => client = None,
                }
            }
        });
        let mut client = members.client(members.other_than(leader), 30_000);
        let joining = format!("{},{}", members.line(4), members.line(5));
        // The change must be refused, because only two of the four members in the new configuration are running.
        let one_less = reconfig(&mut client, Some(&joining), Some("1"));
        assert_eq!(one_less.err, NEW_CONFIG_NO_QUORUM);
        for number in [4, 5] {
            members.run(number);
            members.until_mode(number, "follower");
        }
        let reply = reconfig(&mut client, Some(&joining), None);
        assert_eq!(reply.err, code::OK);
        assert_eq!(text(&reply).lines().count(), 6, "{}", text(&reply));
        drop(client);

        // The leader and one other member leave.
        let other = members.all().find(|number| *number != leader && *number <= 3).unwrap();
        let mut client = members.client(5, 30_000);
        let leaving = format!("{leader},{other}");
        assert_eq!(reconfig(&mut client, None, Some(&leaving)).err, code::OK);
        until("another member leads", || {
            members.mode(leader).as_deref() == Some("follower")
        });
        assert_ne!(members.leader(), leader);
        members.stop(leader);
        members.stop(other);
        let before = count();
        until("writes continue", || count() > before);
    });
    let mut configs = Vec::new();
    for number in members
        .all()
        .filter(|number| members.is_running(*number))
        .collect::<Vec<_>>()
    {
        let mut client = members.client(number, 30_000);
        client.ask(&Op::Sync("/".into()));
        for number in acknowledged.lock().unwrap().iter() {
            assert_eq!(exists(&mut client, &format!("/n{number}")), code::OK, "{number}");
        }
        configs.push(config_of(&mut client));
    }
    assert_eq!(configs.len(), 3);
    assert!(configs.iter().all(|config| *config == configs[0]), "{configs:?}");
    assert_eq!(configs[0].lines().count(), 4);
}

#[test]
fn changed_roles_of_a_member_survive_a_restart() {
    let mut members = three_of(3);
    let (leader, follower) = (members.leader(), members.follower());
    let mut client = members.client(leader, 30_000);
    let observer = members.line(follower).replace(":participant", ":observer");
    assert_eq!(reconfig(&mut client, Some(&observer), None).err, code::OK);
    members.until_mode(follower, "observer");
    members.stop(follower);
    members.run(follower);
    members.until_mode(follower, "observer");
    let voter = members.line(follower);
    assert_eq!(reconfig(&mut client, Some(&voter), None).err, code::OK);
    members.until_mode(follower, "follower");
    client.create("/a", b"");
}

#[test]
fn a_joining_member_may_restart_before_it_is_added() {
    let mut members = three_of(4);
    let mut client = members.client(members.leader(), 30_000);
    client.create("/a", b"");
    for _ in 0..2 {
        // Member 4 connects as a follower, although the ensemble's configuration does not include it yet.
        members.run(4);
        members.until_mode(4, "follower");
        members.stop(4);
    }
    members.run(4);
    members.until_mode(4, "follower");
    assert_eq!(reconfig(&mut client, Some(&members.line(4)), None).err, code::OK);
    until("the member knows that it has joined", || {
        config_of(&mut members.client(4, 30_000)).contains("server.4=")
    });
    members.stop(4);
    members.run(4);
    members.until_mode(4, "follower");
    assert_eq!(config_of(&mut members.client(4, 30_000)), config_of(&mut client));
}

#[test]
fn all_members_are_replaced_at_once() {
    let mut members = three_of(6);
    for number in 4..=6 {
        members.run(number);
        members.until_mode(number, "follower");
    }
    let mut client = members.client(1, 30_000);
    client.create("/a", b"");
    let whole: Vec<_> = (4..=6).map(|number| members.line(number)).collect();
    let request = change(None, None, Some(&whole.join(",")), -1);
    // Accept a missing reply, because the leader may stop before it sends one.
    client.send(&request);
    assert!(client.reply().is_none_or(|reply| reply.err == code::OK));
    until("one of the new members leads", || {
        (4..=6).any(|number| members.mode(number).as_deref() == Some("leader"))
    });
    for number in 1..=3 {
        members.stop(number);
    }
    members.leader();
    for number in 4..=6 {
        let mut client = members.client(number, 30_000);
        client.create(&format!("/by{number}"), b"");
        assert_eq!(exists(&mut client, "/a"), code::OK);
    }
}

#[test]
fn a_server_moves_to_other_ports() {
    let mut members = three_of(4);
    let follower = members.follower();
    // The follower keeps its id but switches to the ports reserved for server 4, which is not running.
    let (old, new) = (members.address(follower), members.address(4));
    let line = members.line(4).replace("server.4", &format!("server.{follower}"));
    let mut client = members.client(members.leader(), 30_000);
    assert_eq!(reconfig(&mut client, Some(&line), None).err, code::OK);
    until("clients are served at the new port", || {
        Session::try_new(new, 30_000).is_some()
    });
    until("the old port is closed", || std::net::TcpStream::connect(old).is_err());
    members.stop(follower);
    members.run(follower);
    let mut moved = None;
    until("the restarted server uses the new port", || {
        moved = Session::try_new(new, 30_000);
        moved.is_some()
    });
    moved.unwrap().create("/a", b"");
}

#[test]
fn a_server_opens_its_new_client_port_once_the_port_is_free() {
    let members = three_of(4);
    let follower = members.follower();
    let (old, new) = (members.address(follower), members.address(4));
    let taken = std::net::TcpListener::bind(new).unwrap();
    let line = members.line(4).replace("server.4", &format!("server.{follower}"));
    let mut client = members.client(members.leader(), 30_000);
    assert_eq!(reconfig(&mut client, Some(&line), None).err, code::OK);
    until("the old port is free", || std::net::TcpListener::bind(old).is_ok());
    drop(taken);
    until("clients are served at the new port", || {
        Session::try_new(new, 30_000).is_some()
    });
}

#[test]
fn one_server_grows_into_an_ensemble_and_shrinks_back() {
    let mut members = Members::changing(3, 1, |config| {
        config.auth.skip_acl = true;
        config.ensemble.standalone_enabled = false;
    });
    members.run(1);
    members.until_mode(1, "leader");
    let mut client = members.client(1, 30_000);
    for number in [2, 3] {
        members.run(number);
        members.until_mode(number, "follower");
        let line = members.line(number);
        assert_eq!(reconfig(&mut client, Some(&line), None).err, code::OK);
    }
    assert_eq!(reconfig(&mut client, None, Some("2,3")).err, code::OK);
    for number in [2, 3] {
        members.stop(number);
    }
    client.create("/alone-again", b"");
    assert_eq!(reconfig(&mut client, None, Some("1")).err, BAD_ARGUMENTS);
}

/// An observer must find the ensemble even if its configuration lists none of the current voters. A Java observer in
/// this situation never finds the ensemble.
#[test]
fn an_observer_that_knows_only_former_voters_receives_the_current_list() {
    let mut members = three_of(6);
    for number in 4..=6 {
        members.run(number);
        members.until_mode(number, "follower");
    }
    let mut client = members.client(members.leader(), 30_000);
    let observer = members.line(4).replace(":participant", ":observer");
    assert_eq!(reconfig(&mut client, Some(&observer), None).err, code::OK);
    members.until_mode(4, "observer");
    members.stop(4);
    let whole = [observer, members.line(5), members.line(6)].join(",");
    // Accept a missing reply, because the leader may stop before it sends one.
    client.send(&change(None, None, Some(&whole), -1));
    assert!(client.reply().is_none_or(|reply| reply.err == code::OK));
    until("one of the new members leads", || {
        [5, 6]
            .iter()
            .any(|number| members.mode(*number).as_deref() == Some("leader"))
    });
    for number in 1..=3 {
        members.stop(number);
    }
    members.run(4);
    members.until_mode(4, "observer");
}

#[test]
fn invalid_changes_are_refused() {
    let members = Members::start(3, |_| {});
    let mut client = members.client(1, 30_000);
    assert_eq!(reconfig(&mut client, None, Some("3")).err, RECONFIG_DISABLED);
    drop(members);

    let mut members = Members::changing(3, 3, |_| {});
    members.start_all();
    let mut client = members.client(members.follower(), 30_000);
    assert_eq!(reconfig(&mut client, None, Some("3")).err, NO_AUTH);
    assert_eq!(reconfig(&mut client, None, Some("2,3")).err, BAD_ARGUMENTS);
    let wrong_version = change(None, Some("3"), None, 7);
    assert_eq!(client.ask(&wrong_version).err, BAD_VERSION);
    assert_eq!(
        reconfig(&mut client, Some("server.4=127.0.0.1:1:2"), None).err,
        BAD_ARGUMENTS
    );
    assert_eq!(reconfig(&mut client, Some("nonsense"), None).err, BAD_ARGUMENTS);
    let two_addresses = "server.4=127.0.0.1:1:2|127.0.0.1:3:4:observer;5";
    assert_eq!(reconfig(&mut client, Some(two_addresses), None).err, BAD_ARGUMENTS);
    // A refused configuration change must not be treated as still in progress, which would block later requests.
    client.create("/a", b"");
    assert_eq!(client.ask(&Op::WhoAmI).err, code::OK);
}

/// Starts four members. The last one is an observer that keeps new transactions only in memory (`syncEnabled=false`).
fn with_an_observer_that_writes_no_log() -> Members {
    let mut members = Members::changing(4, 3, |config| {
        config.auth.skip_acl = true;
        config.ensemble.sync_enabled = false;
    });
    for number in 1..=3 {
        members.run(number);
    }
    let leader = members.leader();
    members.run(4);
    members.until_mode(4, "follower");
    let mut client = members.client(leader, 30_000);
    let observer = members.line(4).replace(":participant", ":observer");
    assert_eq!(reconfig(&mut client, Some(&observer), None).err, code::OK);
    members.until_mode(4, "observer");
    client.create("/in-memory", b"");
    let has_it = |members: &Members| exists(&mut members.client(4, 30_000), "/in-memory") == code::OK;
    until("the observer has the node", || has_it(&members));
    members
}

/// Edits a stopped member's files so that they hold a newer configuration in which all observers are voters.
fn make_observers_vote(dir: &Path) {
    let file = dir.join("zoo.cfg");
    let text = fs::read_to_string(&file).unwrap();
    let before = text
        .lines()
        .find_map(|line| line.strip_prefix("dynamicConfigFile="))
        .unwrap();
    let (name, version) = before.rsplit_once('.').unwrap();
    let after = format!("{name}.{:x}", i64::from_str_radix(version, 16).unwrap() + 1);
    let members = fs::read_to_string(before).unwrap();
    fs::write(&after, members.replace(":observer", ":participant")).unwrap();
    fs::write(&file, text.replace(before, &after)).unwrap();
}

/// Restarts the members in `numbers`, and checks that member 4 has lost no transactions. Member 4 used to be an
/// observer without a log, so some of its transactions were once only in memory.
fn has_all_on_disk(members: &mut Members, numbers: &[usize]) {
    for number in numbers {
        members.stop(*number);
    }
    for number in numbers {
        members.run(*number);
    }
    members.leader();
    members.until_votes(4);
    let mut client = members.client(4, 30_000);
    assert_eq!(exists(&mut client, "/after"), code::OK);
    assert_eq!(
        exists(&mut client, "/in-memory"),
        code::OK,
        "an acknowledged write is lost"
    );
}

#[test]
fn an_observer_without_a_log_saves_its_tree_before_it_votes() {
    let mut members = with_an_observer_that_writes_no_log();
    let mut client = members.client(members.leader(), 30_000);
    assert_eq!(reconfig(&mut client, Some(&members.line(4)), None).err, code::OK);
    members.until_votes(4);
    members.client(4, 30_000).create("/after", b"");
    has_all_on_disk(&mut members, &[1, 2, 3, 4]);
}

#[test]
fn an_observer_without_a_log_that_was_made_a_voter_offline_does_not_lead_with_unsaved_data() {
    let mut members = with_an_observer_that_writes_no_log();
    // Make the observer a voter without its knowledge: stop the other three members, edit their configurations, and
    // restart two of them.
    for number in 1..=3 {
        members.stop(number);
        make_observers_vote(members.path(number));
    }
    members.run(1);
    members.run(2);
    members.leader();
    members.until_votes(4);
    members.client(4, 30_000).create("/after", b"");
    has_all_on_disk(&mut members, &[1, 2, 4]);
}
