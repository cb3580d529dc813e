//! Tests ensembles that protect server-to-server connections with TLS and SASL.

use std::io::{Read, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use zebu_server::Config;
use zebu_server::config::QuorumSasl;
use zebu_testkit::certificates::{Authority, Issued};
use zebu_testkit::client::{Op, Session};
use zebu_testkit::ports::free_port;
use zebu_testkit::socket::connect;
use zebu_testkit::wait::until;
use zebu_tls::{ClientAuth, HostNames, Mismatch};

use super::members::{Configure, Members};
use super::{code, exists};

const LONG_MS: i32 = 60_000;

/// Returns a function that configures a member to use TLS on all connections to other members.
pub(super) fn encrypt(files: &Issued) -> impl Fn(&mut Config) + use<> {
    let files = files.clone();
    move |config| {
        files.apply(&mut config.ensemble.tls.settings);
        config.ensemble.tls.enabled = true;
    }
}

/// Creates a node through one member, and waits until it exists on another member.
fn pass_a_write(members: &Members, from: usize, to: usize, node: &str) {
    members.client(from, LONG_MS).create(node, b"x");
    let mut reader = members.client(to, LONG_MS);
    until("the other member shows the node", || {
        exists(&mut reader, node) == code::OK
    });
}

/// Returns whether a server refuses plain-text connections from other servers.
fn refuses_plain_text(address: SocketAddr) -> bool {
    let mut socket = connect(address);
    // Send bytes that are neither TLS nor a valid first message for the election or quorum port.
    let _ = socket.write_all(&[0, 0, 0, 11, 0, 0, 0, 0]);
    matches!(socket.read(&mut [0]), Ok(0) | Err(_))
}

#[test]
#[cfg_attr(
    not(target_os = "linux"),
    ignore = "Linux: needs more loopback addresses than 127.0.0.1"
)]
fn all_ports_between_servers_use_tls() {
    let authority = Authority::new();
    let files = authority.issue("127.0.0.1");
    let configure = encrypt(&files);
    let port = free_port().unwrap();
    let mut members = Members::apart(3, 1, move |config| {
        configure(config);
        config.ensemble.observer_master_port = Some(port);
    });
    members.start_all();
    let leader = members.leader();
    pass_a_write(&members, 4, leader, "/by-observer");
    pass_a_write(&members, members.follower(), 4, "/by-follower");

    let master: usize = members.value(4, "observer_master_id").unwrap().parse().unwrap();
    assert!(refuses_plain_text(members.election_port(leader)));
    assert!(refuses_plain_text(members.quorum_port(leader)));
    assert!(refuses_plain_text((members.host(master), port).into()));

    members.stop(leader);
    members.leader();
    pass_a_write(&members, members.follower(), 4, "/after-its-end");
    members.run(leader);
    members.leader();
    pass_a_write(&members, leader, 4, "/after-its-return");
}

/// A client that keeps creating nodes, connecting to any member that will accept it.
struct Writer {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<Vec<String>>,
}

impl Writer {
    fn start(addresses: Vec<SocketAddr>) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let stopping = stop.clone();
        let thread = std::thread::spawn(move || {
            let mut acknowledged = Vec::new();
            let mut names = 0..;
            while !stopping.load(Ordering::Relaxed) {
                let clients = addresses
                    .iter()
                    .filter_map(|address| Session::try_new(*address, LONG_MS));
                for mut client in clients.filter(|client| client.id() != 0) {
                    while !stopping.load(Ordering::Relaxed) {
                        let name = format!("/w{}", names.next().unwrap());
                        let is_sent = client.try_send(&Op::create(&name, b"")).is_ok();
                        match client.reply().filter(|_| is_sent) {
                            Some(reply) => assert_eq!(reply.err, code::OK, "{name}"),
                            None => break,
                        }
                        acknowledged.push(name);
                    }
                }
            }
            acknowledged
        });
        Self { stop, thread }
    }

    /// Stops the client. Returns the nodes whose creation was acknowledged.
    fn finish(self) -> Vec<String> {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().unwrap()
    }
}

/// Applies each configuration in turn with a rolling restart, while a client is writing. All acknowledged writes must
/// survive.
fn change_under_writes(steps: Vec<Configure>) {
    let mut members = Members::start(3, |_| {});
    let writer = Writer::start(members.all().map(|number| members.address(number)).collect());
    for step in steps {
        members.configure(step);
        for number in members.all() {
            members.stop(number);
            members.run(number);
            members.leader();
        }
    }
    let acknowledged = writer.finish();
    assert!(acknowledged.len() > 100, "{} writes", acknowledged.len());
    for number in members.all() {
        let mut client = members.client(number, LONG_MS);
        client.ask(&Op::Sync("/".into()));
        for node in &acknowledged {
            assert_eq!(exists(&mut client, node), code::OK, "{node} at {number}");
        }
    }
}

#[test]
fn ensemble_changes_to_tls_and_back_one_server_at_a_time_under_writes() {
    let authority = Authority::new();
    let files = authority.issue("127.0.0.1");
    let step = |(is_enabled, is_unified)| {
        let files = files.clone();
        let step = move |config: &mut Config| {
            files.apply(&mut config.ensemble.tls.settings);
            config.ensemble.tls.enabled = is_enabled;
            config.ensemble.tls.port_unification = is_unified;
        };
        Box::new(step) as Configure
    };
    let steps = [(false, true), (true, true), (true, false), (true, true), (false, true)];
    change_under_writes(steps.map(step).into());
}

#[test]
fn change_to_required_certificates_halts_at_the_first_member_if_they_are_only_for_serving() {
    let authority = Authority::new();
    let with = |files: Issued, client_auth| {
        move |config: &mut Config| {
            encrypt(&files)(config);
            config.ensemble.tls.settings.client_auth = client_auth;
        }
    };
    let serving = authority.issue_for_serving("127.0.0.1");
    let mut members = Members::start(3, with(serving.clone(), ClientAuth::None));
    members.stop(3);
    members.configure(with(serving, ClientAuth::Need));
    let refusal = members.try_to_run(3).unwrap_err().to_string();
    assert!(refusal.contains("serverAuth and clientAuth"), "{refusal}");
    let leader = members.leader();
    pass_a_write(&members, leader, 3 - leader, "/halted");
    members.configure(with(authority.issue("127.0.0.1"), ClientAuth::Need));
    members.run(3);
    members.leader();
    pass_a_write(&members, 3, leader, "/resumed");
}

#[test]
fn member_with_a_foreign_certificate_cannot_join_and_the_others_serve() {
    let [own, foreign] = [Authority::new(), Authority::new()];
    let mut stranger = foreign.issue("127.0.0.1");
    // Member 3 gets a certificate from an untrusted authority. Make it trust the other members' certificates, so that
    // its own certificate is the only reason a connection can fail.
    stranger.trust_store = own.trusted();
    let mut members = Members::with_observers(3, 0, encrypt(&own.issue("127.0.0.1")));
    members.run(1);
    members.run(2);
    let leader = members.leader();
    members.configure(encrypt(&stranger));
    members.run(3);
    pass_a_write(&members, leader, 3 - leader, "/without-it");
    assert_eq!(members.mode(3), None);
    members.stop(3);
    members.configure(encrypt(&own.issue("127.0.0.1")));
    members.run(3);
    members.leader();
    pass_a_write(&members, 3, leader, "/with-it");
}

#[test]
fn ensemble_serves_if_no_certificate_names_its_server_or_if_all_do() {
    let authority = Authority::new();
    let mut members = Members::start(2, encrypt(&authority.issue("another-name")));
    pass_a_write(&members, 1, 2, "/with-another-name");
    members.stop(1);
    members.stop(2);
    members.configure(encrypt(&authority.issue("127.0.0.1")));
    members.configure(|config| {
        config.ensemble.tls.settings.host_names = HostNames {
            of_servers: Mismatch::Refused,
            of_clients: Mismatch::Refused,
        };
    });
    members.start_all();
    members.leader();
    pass_a_write(&members, 1, 2, "/with-the-right-name");
}

/// Writes a JAAS file with a single user shared by all members.
fn jaas(dir: &Path, password: &str) -> PathBuf {
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    let path = dir.join(password);
    let text = format!(
        "QuorumServer {{ {module} user_member=\"{password}\"; }};\n\
         QuorumLearner {{ {module} username=\"member\" password=\"{password}\"; }};\n"
    );
    std::fs::write(&path, text).unwrap();
    path
}

/// Returns a function that enables SASL between members. The two flags make authentication mandatory for outgoing
/// connections (`by_learners`) and for incoming connections (`by_servers`).
fn authenticate(file: PathBuf, by_learners: bool, by_servers: bool) -> impl Fn(&mut Config) {
    move |config| {
        config.sasl.jaas_file = Some(file.clone());
        config.ensemble.sasl.enabled = true;
        config.ensemble.sasl.learner_requires = by_learners;
        config.ensemble.sasl.server_requires = by_servers;
    }
}

#[test]
#[cfg_attr(
    not(target_os = "linux"),
    ignore = "Linux: needs more loopback addresses than 127.0.0.1"
)]
fn servers_authenticate_on_all_ports_with_tls_and_without() {
    let dir = tempfile::tempdir().unwrap();
    let authority = Authority::new();
    let files = authority.issue("127.0.0.1");
    for uses_tls in [false, true] {
        let authenticated = authenticate(jaas(dir.path(), "secret"), true, true);
        let encrypted = encrypt(&files);
        let port = free_port().unwrap();
        let mut members = Members::apart(3, 1, move |config| {
            authenticated(config);
            config.ensemble.observer_master_port = Some(port);
            if uses_tls {
                encrypted(config);
            }
        });
        members.start_all();
        let leader = members.leader();
        pass_a_write(&members, 4, leader, "/by-observer");
        pass_a_write(&members, members.follower(), 4, "/by-follower");
        assert!(refuses_plain_text(members.quorum_port(leader)));
    }
}

#[test]
fn ensemble_begins_to_authenticate_one_server_at_a_time_under_writes() {
    let dir = tempfile::tempdir().unwrap();
    let file = jaas(dir.path(), "secret");
    let step = |(by_learners, by_servers)| Box::new(authenticate(file.clone(), by_learners, by_servers)) as Configure;
    let steps = [
        (false, false),
        (true, false),
        (true, true),
        (true, false),
        (false, false),
    ];
    change_under_writes(steps.map(step).into());
}

/// Starts an ensemble that requires SASL between servers. `configure` provides invalid settings for the third member.
/// Checks that this member cannot join at first, but does join after its settings are corrected.
fn refuse_to_join(configure: impl FnOnce(&Path) -> Configure) {
    let dir = tempfile::tempdir().unwrap();
    let mut members = Members::with_observers(3, 0, authenticate(jaas(dir.path(), "secret"), true, true));
    members.run(1);
    members.run(2);
    let leader = members.leader();
    members.configure(configure(dir.path()));
    members.run(3);
    pass_a_write(&members, leader, 3 - leader, "/without-it");
    assert_eq!(members.mode(3), None);
    members.stop(3);
    members.configure(authenticate(jaas(dir.path(), "secret"), true, true));
    members.run(3);
    members.leader();
    pass_a_write(&members, 3, leader, "/with-it");
}

#[test]
fn member_with_the_wrong_password_cannot_join_and_the_others_serve() {
    refuse_to_join(|dir| Box::new(authenticate(jaas(dir, "wrong"), true, true)));
}

#[test]
fn member_without_credentials_cannot_join_and_the_others_serve() {
    refuse_to_join(|_| Box::new(|config| config.ensemble.sasl = QuorumSasl::default()));
}
