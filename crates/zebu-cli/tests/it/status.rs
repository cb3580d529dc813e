//! Tests `zebu status` against zebu ensembles.

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;

const PATIENCE: Duration = Duration::from_secs(60);

/// A three-server ensemble. Dropping this value kills the servers.
pub(crate) struct Ensemble {
    dir: TempDir,
    pub(crate) clients: Vec<SocketAddr>,
    servers: Vec<Option<Child>>,
}

impl Drop for Ensemble {
    fn drop(&mut self) {
        for number in 0..self.servers.len() {
            self.kill(number);
        }
    }
}

impl Ensemble {
    /// Starts the servers. The `client` callback takes a server's client address, and returns the text to put at the
    /// end of that server's `server.N` configuration line.
    pub(crate) fn start(client: impl Fn(SocketAddr) -> String, more: &str) -> Self {
        // Bind all ports at once so that they are distinct, then release them before the servers start.
        let held: Vec<TcpListener> = (0..9)
            .map(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap())
            .collect();
        let addresses: Vec<SocketAddr> = held.iter().map(|listener| listener.local_addr().unwrap()).collect();
        let clients = addresses[..3].to_vec();
        let lines = (0..3).map(|number| {
            let [quorum, election] = [3, 6].map(|first| addresses[first + number].port());
            let client = client(clients[number]);
            format!("server.{}=127.0.0.1:{quorum}:{election}{client}\n", number + 1)
        });
        let lines: String = lines.collect();
        let ensemble = Self {
            dir: tempfile::tempdir().unwrap(),
            clients,
            servers: vec![None, None, None],
        };
        for number in 0..3 {
            let folder = ensemble.folder(number);
            fs::create_dir(&folder).unwrap();
            fs::write(folder.join("myid"), (number + 1).to_string()).unwrap();
            let text = format!(
                "admin.enableServer=false\ntickTime=200\ninitLimit=100\nsyncLimit=50\ndataDir={}\nclientPort={}\nclientPortAddress=127.0.0.1\n{more}\n{lines}",
                folder.display(),
                ensemble.clients[number].port()
            );
            fs::write(folder.join("zoo.cfg"), text).unwrap();
        }
        drop(held);
        let mut ensemble = ensemble;
        for number in 0..3 {
            ensemble.run(number);
        }
        ensemble
    }

    pub(crate) fn folder(&self, number: usize) -> PathBuf {
        self.dir.path().join((number + 1).to_string())
    }

    pub(crate) fn run(&mut self, number: usize) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_zebu"));
        command.arg("serve").arg(self.folder(number).join("zoo.cfg"));
        let log = fs::File::create(self.folder(number).join("log")).unwrap();
        self.servers[number] = Some(command.stderr(log).spawn().unwrap());
    }

    pub(crate) fn kill(&mut self, number: usize) {
        if let Some(mut server) = self.servers[number].take() {
            let _ = server.kill();
            let _ = server.wait();
        }
    }

    /// Reruns `zebu status` until `wanted` accepts its JSON output.
    pub(crate) fn until(&self, servers: &str, wanted: impl Fn(&Value) -> bool) -> Value {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let output = status(&["--json", servers]);
            let document: Value = serde_json::from_slice(&output.stdout).unwrap();
            assert_eq!(output.status.success(), document["ok"] == true);
            if wanted(&document) {
                return document;
            }
            if Instant::now() > deadline {
                let logs = (0..3).map(|number| fs::read_to_string(self.folder(number).join("log")).unwrap());
                panic!("{document:#}\n{}", logs.collect::<Vec<_>>().join("\n--\n"));
            }
            thread::sleep(Duration::from_millis(50));
        }
    }

    pub(crate) fn all(&self) -> String {
        let names: Vec<String> = self.clients.iter().map(ToString::to_string).collect();
        names.join(",")
    }
}

fn status(arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_zebu"));
    command.arg("status").args(arguments).stdin(Stdio::null());
    command.output().unwrap()
}

fn shell(address: SocketAddr, words: &[&str]) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_zebu"));
    command.args(["shell", "-s", &address.to_string()]).args(words);
    let output = command.stdin(Stdio::null()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

pub(crate) fn problems(document: &Value) -> Vec<&str> {
    document["problems"]
        .as_array()
        .unwrap()
        .iter()
        .filter_map(Value::as_str)
        .collect()
}

#[test]
fn status_of_one_server_finds_the_whole_ensemble() {
    let mut ensemble = Ensemble::start(|client| format!(":participant;{client}"), "4lw.commands.whitelist=*");
    let first = ensemble.clients[0].to_string();
    ensemble.until(&first, |document| document["ok"] == true);
    shell(ensemble.clients[1], &["create", "/a", "x"]);
    // On a busy machine, the leader may change once after startup, so retry the query.
    let has_epoch = |document: &Value| document["servers"][0]["epoch"].as_u64().is_some_and(|epoch| epoch > 0);
    let document = ensemble.until(&first, |document| document["ok"] == true && has_epoch(document));
    let servers = document["servers"].as_array().unwrap();
    assert_eq!(servers.len(), 3, "{document:#}");
    assert!(
        servers
            .iter()
            .all(|server| server["version"].as_str().unwrap().starts_with("zebu "))
    );
    assert_eq!(document["list"]["members"].as_array().unwrap().len(), 3);
    let leader = servers.iter().find(|server| server["mode"] == "leader").unwrap();
    assert_eq!(leader["syncedFollowers"], 2);
    let table = String::from_utf8(status(&[&first]).stdout).unwrap();
    assert!(
        table.starts_with("SERVER") && table.ends_with("all is well\n"),
        "{table}"
    );

    // Kill a follower. The report must contain its name and id.
    let follower = servers.iter().position(|server| server["mode"] == "follower").unwrap();
    let (name, id) = (servers[follower]["server"].as_str().unwrap(), &servers[follower]["id"]);
    let number = usize::try_from(id.as_u64().unwrap()).unwrap() - 1;
    ensemble.kill(number);
    let other = ensemble.clients[(number + 1) % 3].to_string();
    let document = ensemble.until(&other, |document| document["ok"] == false);
    let expected = format!("{name}, server.{id}, does not answer (");
    assert!(problems(&document)[0].starts_with(&expected), "{document:#}");
    ensemble.run(number);
    ensemble.until(&other, |document| document["ok"] == true);

    // Kill all servers but one. The remaining server does not serve clients, but still knows the others.
    for gone in (0..3).filter(|gone| *gone != number) {
        ensemble.kill(gone);
    }
    let name = ensemble.clients[number].to_string();
    let expected = "no quorum: only 1 of 3 voters are reachable; missing: server.";
    let document = ensemble.until(&name, |document| {
        let first = problems(document).first().copied();
        first.is_some_and(|problem| problem.starts_with(expected))
    });
    assert_eq!(document["servers"][0]["state"], "not serving");
    assert_eq!(problems(&document).len(), 4, "{document:#}");
}

#[test]
fn list_is_read_from_its_node_if_only_srvr_is_allowed() {
    let ensemble = Ensemble::start(|_| String::new(), "4lw.commands.whitelist=srvr");
    // `zebu status` cannot match servers to ensemble members here: they share a host, have no listed client ports, and
    // do not report their ids. All it can check is that the number of responding servers equals the number of members.
    let document = ensemble.until(&ensemble.all(), |document| document["ok"] == true);
    assert_eq!(document["list"]["members"].as_array().unwrap().len(), 3, "{document:#}");
    let has_note = |document: &Value, words: &str| {
        let mut notes = document["notes"].as_array().unwrap().iter();
        notes.any(|note| note.as_str().unwrap().contains(words))
    };
    assert!(
        has_note(&document, "do not report their server numbers"),
        "{document:#}"
    );
    assert!(has_note(
        &document,
        "does not answer mntr, conf, hash: for a complete check write 4lw.commands.whitelist="
    ));
    let two = format!("{},{}", ensemble.clients[0], ensemble.clients[1]);
    let document = ensemble.until(&two, |document| document["ok"] == true);
    assert!(
        has_note(&document, "1 servers of the list were not queried"),
        "{document:#}"
    );
}

#[test]
fn members_without_client_ports_are_notes_only() {
    let ensemble = Ensemble::start(|_| String::new(), "4lw.commands.whitelist=*");
    ensemble.until(&ensemble.all(), |document| document["ok"] == true);
    for client in &ensemble.clients {
        // On a busy machine, the leader may change during the test, so repeat the query.
        let document = ensemble.until(&client.to_string(), |document| document["ok"] == true);
        assert_eq!(document["servers"].as_array().unwrap().len(), 1, "{document:#}");
        let notes = document["notes"].to_string();
        assert_eq!(
            notes.matches("was not queried, since the list of servers").count(),
            2,
            "{notes}"
        );
    }
    let output = status(&[&ensemble.clients[0].to_string()]);
    let table = String::from_utf8(output.stdout).unwrap();
    assert!(table.ends_with("all queried servers are well\n"), "{table}");
}

#[test]
fn unreachable_server_and_invalid_addresses_are_errors() {
    let free = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
        .unwrap()
        .local_addr()
        .unwrap();
    let output = status(&[&free.to_string()]);
    assert!(!output.status.success());
    let table = String::from_utf8(output.stdout).unwrap();
    assert!(
        table.contains("no answer") && table.contains("does not answer (Connection refused"),
        "{table}"
    );
    let trust_store = "--trust-store=/no/such";
    for wrong in ["a:b", "127.0.0.1:99999", "127.0.0.1:2181/app", trust_store] {
        let output = status(&[wrong]);
        assert_eq!((output.status.code(), &*output.stdout), (Some(2), &b""[..]), "{wrong}");
        assert!(output.stderr.starts_with(b"error: "), "{output:?}");
    }
    for command in [
        ["word", "srvr", "127.0.0.1:99999"],
        ["word", "srvr", trust_store],
        ["health", "ready", "127.0.0.1:99999"],
        ["health", "ready", trust_store],
    ] {
        let output = Command::new(env!("CARGO_BIN_EXE_zebu")).args(command).output().unwrap();
        assert_eq!(output.status.code(), Some(2), "{command:?}: {output:?}");
    }
}

#[test]
fn status_and_health_name_the_setting_for_a_server_with_another_history() {
    let mut ensemble = Ensemble::start(|client| format!(":participant;{client}"), "4lw.commands.whitelist=*");
    let all = ensemble.all();
    ensemble.until(&all, |document| document["ok"] == true);
    shell(ensemble.clients[0], &["create", "/precious", "x"]);
    (0..3).for_each(|number| ensemble.kill(number));
    for number in [1, 2] {
        fs::remove_dir_all(ensemble.folder(number).join("version-2")).unwrap();
        ensemble.run(number);
    }
    let serving = |document: &Value| (1..3).all(|number| document["servers"][number]["epoch"].is_number());
    ensemble.until(&all, serving);
    shell(ensemble.clients[1], &["create", "/new", "x"]);
    ensemble.run(0);
    let setting = |document: &Value| {
        let mut words = problems(document).into_iter().flat_map(|problem| problem.split(' '));
        words.find(|word| word.starts_with("setAsideData=")).map(str::to_owned)
    };
    let setting = setting(&ensemble.until(&all, |document| setting(document).is_some())).unwrap();
    let mut health = Command::new(env!("CARGO_BIN_EXE_zebu"));
    let health = health.args(["health", "ready", &ensemble.clients[0].to_string()]);
    let health = health.output().unwrap();
    let text = String::from_utf8([health.stdout, health.stderr].concat()).unwrap();
    assert!(!health.status.success() && text.contains(&setting), "{text}");
    ensemble.kill(0);
    let file = ensemble.folder(0).join("zoo.cfg");
    fs::write(&file, format!("{}{setting}\n", fs::read_to_string(&file).unwrap())).unwrap();
    ensemble.run(0);
    ensemble.until(&all, |document| document["ok"] == true);
}
