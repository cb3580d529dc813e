//! Tests that teams which share an ensemble cannot reach each other's data, with the settings of `docs/teams.md`.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use serde_json::json;
use zebu_testkit::client::{Acl, Answer, Event, Handshake, Mode, Op, Session, extensions};
use zebu_testkit::http::Request;
use zebu_testkit::random::Random;
use zebu_testkit::superuser;
use zebu_testkit::wait::until;

use super::members::Members;
use super::resume_handshake;

const JAAS: &str = r#"Server { org.apache.zookeeper.server.auth.DigestLoginModule required
    user_shop="one" user_bank="two" sessionKey="0123456789abcdef0123456789abcdef"; };"#;
const TEAMS: [(&str, &str); 2] = [("shop", "shop:one"), ("bank", "bank:two")];
/// An invented login, and none at all.
const STRANGERS: [&str; 2] = ["made:up", ""];
const TIMEOUT_MS: i32 = 60_000;
const STEPS: usize = 400;
const STEPS_PER_LEADER: usize = 150;

fn start(dir: &tempfile::TempDir) -> Members {
    let file = dir.path().join("jaas.conf");
    std::fs::write(&file, JAAS).unwrap();
    let members = Members::start(3, move |config| {
        (config.sasl.jaas_file, config.sasl.acl_scheme) = (Some(file.clone()), true);
        (config.auth.checks_passwords, config.auth.inherits_acls) = (true, true);
        config.auth.enforced_schemes = Some(vec!["digest".to_owned(), "sasl".to_owned()]);
        config.auth.super_digest = Some(superuser::DIGEST.into());
        (config.znodes.enforce_quota, config.znodes.extended_types) = (true, true);
        (config.keeper_enabled, config.ensemble.reconfig_enabled) = (true, true);
        (config.admin.enabled, config.admin.port) = (true, 0);
        config.admin.address = "127.0.0.1".to_owned();
    });
    let mut operator = log_in(members.client(members.leader(), TIMEOUT_MS), superuser::LOGIN);
    for path in ["/", "/zookeeper", "/zookeeper/quota"] {
        operator
            .must(&Op::set_acl(path, [Acl::new(1, "world", "anyone")]))
            .unwrap();
    }
    for (name, _) in TEAMS {
        let (root, quota) = (format!("/{name}"), format!("/zookeeper/quota/{name}"));
        operator.create(&root, secret_of(name).as_bytes());
        operator
            .must(&Op::set_acl(&root, [Acl::new(31, "sasl", name)]))
            .unwrap();
        operator.create(&quota, b"");
        operator.create(&limits_of(name), b"count=-1,bytes=-1=;countHardLimit=10000");
        operator.create(&format!("{quota}/zookeeper_stats"), b"");
    }
    members
}

fn log_in(mut client: Session, login: &str) -> Session {
    if !login.is_empty() {
        client.must(&Op::auth("digest", login)).unwrap();
    }
    client
}

/// Returns the value of all znodes of a team.
fn secret_of(team: &str) -> String {
    format!("secret-of-{team}")
}

fn limits_of(team: &str) -> String {
    format!("/zookeeper/quota/{team}/zookeeper_limits")
}

/// A team at work, with a client that sends only the open ACL.
struct Team {
    name: &'static str,
    login: &'static str,
    client: Session,
    /// The team's znodes and its quota, each as the team last saw it.
    seen: BTreeMap<String, Answer>,
}

impl Team {
    fn new(members: &Members, (name, login): (&'static str, &'static str)) -> Self {
        let mut client = log_in(members.client(members.follower(), TIMEOUT_MS), login);
        client.must(&Op::Sync("/".into())).unwrap();
        client.create_as(&format!("/{name}/lock"), secret_of(name).as_bytes(), Mode::Ephemeral);
        let seen = [format!("/{name}"), format!("/{name}/lock"), limits_of(name)].map(|path| (path, Answer::Nothing));
        let seen = seen.into();
        let mut team = Self {
            name,
            login,
            client,
            seen,
        };
        team.seen = team.look();
        team
    }

    /// The Stat of a znode shows every change of its value, its ACL and its children.
    fn look(&mut self) -> BTreeMap<String, Answer> {
        self.client.must(&Op::Sync("/".into())).unwrap();
        let read = |path: &String| (path.clone(), self.client.must(&Op::Get(path.clone())).unwrap());
        self.seen.keys().map(read).collect()
    }

    fn check_unharmed(&mut self, history: &[String]) {
        assert_eq!(self.look(), self.seen, "after {history:#?}");
    }

    fn work(&mut self, random: &mut Random) {
        let (path, secret) = (format!("/{}/{}", self.name, self.seen.len()), secret_of(self.name));
        let inner = format!("{path}/inner");
        let (op, created) = match random.below(4) {
            0 => (Op::set(format!("/{}/lock", self.name), secret, -1), vec![]),
            1 => (Op::create_as(&path, secret, Mode::Container), vec![path]),
            2 => (Op::create_as(&path, secret, Mode::Ephemeral), vec![path]),
            _ => (
                Op::Multi(vec![Op::create(&path, &*secret), Op::create(&inner, secret)]),
                vec![path, inner],
            ),
        };
        self.client.must(&op).unwrap();
        self.seen
            .extend(created.into_iter().map(|path| (path, Answer::Nothing)));
        self.seen = self.look();
    }

    fn move_to(&mut self, address: SocketAddr) {
        let mut resumed = None;
        until("the session is resumed", || {
            resumed = self.client.resume(address);
            resumed.is_some()
        });
        self.client = log_in(resumed.unwrap(), self.login);
    }

    /// Returns one of the team's paths, or one that the team may create next.
    fn some_path(&self, random: &mut Random) -> String {
        let next = format!("/{}/{}", self.name, self.seen.len());
        let paths = Vec::from_iter(self.seen.keys().chain([&next]));
        (*random.pick(&paths)).clone()
    }
}

/// Returns every kind of request for `path`.
fn requests(path: &str) -> Vec<Op> {
    let (own, child) = (|| path.to_owned(), format!("{path}/intruder"));
    let writes = vec![
        Op::create(&child, b""),
        Op::create_as(&child, b"", Mode::EphemeralSequential),
        Op::create_as(&child, b"", Mode::Container),
        Op::set(path, b"count=1,bytes=1", -1),
        Op::delete(path, -1),
        extensions::create_if_not_exists(&child, b"", Mode::Persistent),
        extensions::remove_recursive(path, 1000),
        extensions::try_remove(path, -1),
    ];
    let reads = vec![
        Op::Get(own()),
        Op::Children(own()),
        extensions::list_with_stat_and_data("/", 0),
    ];
    let watch = |path: &str, is_recursive| Op::AddWatch {
        path: path.to_owned(),
        is_recursive,
    };
    let mut all = vec![
        Op::set_acl(path, Acl::open()),
        Op::MultiRead(reads.clone()),
        Op::GetAcl(own()),
        Op::ExistsAndWatch(own()),
        Op::GetAndWatch(own()),
        Op::ChildrenAndWatch(own()),
        Op::CountDescendants(own()),
        Op::Ephemerals("/".to_owned()),
        Op::SetWatches {
            zxid: 0,
            data: vec![own()],
            children: vec![own()],
        },
        watch(path, false),
        watch("/", true),
        extensions::filtered_list(path, true, 0),
        extensions::list_with_stat_and_data(path, 0),
        extensions::list_recursive(path, 1000),
        Op::Reconfig {
            joining: None,
            leaving: Some("1".to_owned()),
            members: None,
            version: -1,
        },
    ];
    all.extend(writes.iter().map(|write| Op::Multi(vec![write.clone()])));
    all.extend(writes.into_iter().chain(reads));
    all
}

/// Returns every route of the admin port that concerns `path` or `session`, as the first line of a request.
fn routes(path: &str, session: i64, own: &str) -> Vec<String> {
    let reads =
        "node children versions subtree export value search largest clients activity watches session ephemerals";
    let changes = "PUT node,POST node,DELETE node,PUT acl,PUT subtree,POST subtree,DELETE subtree,POST copy,POST move,DELETE session";
    let query = format!("path={path}&to={own}/loot&id={session:#x}&text=secret&version=-1");
    let of_console = reads.split(' ').map(|name| ("GET", name));
    let of_console = of_console.chain(changes.split(',').filter_map(|change| change.split_once(' ')));
    let mut all = Vec::from_iter(of_console.map(|(method, name)| format!("{method} /console/data/{name}?{query}")));
    let commands = [
        "GET snapshot",
        "POST restore",
        "POST shed_connections",
        "GET dump",
        "GET watches",
        "GET connections",
    ];
    all.extend(commands.map(|command| command.replace(' ', " /commands/")));
    all
}

/// Somebody who tries everything on the znodes and the session of a team.
struct Intruder {
    login: &'static str,
    /// The subtree in which the intruder may write, if it is a team.
    own: String,
    client: Option<Session>,
}

impl Intruder {
    /// Makes one attempt. Returns what it was, and all that the intruder has received, with the paths of events marked.
    fn attempt(&mut self, members: &Members, victim: &Team, random: &mut Random) -> (String, String) {
        let (number, path) = (*random.pick(&Vec::from_iter(members.all())), victim.some_path(random));
        let session = victim.client.id();
        match random.below(10) {
            0 => {
                let mut handshake = resume_handshake(session);
                if let Some(own) = self.client.as_ref().filter(|_| random.once_in(2)) {
                    handshake.password = own.ticket().password.to_vec();
                }
                let resumed = Session::shake_hands(members.address(number), &handshake);
                assert!(resumed.is_none_or(|resumed| resumed.id() == 0));
                ("resume".to_owned(), String::new())
            }
            1 => {
                let command = random.pick(&[
                    "end_session",
                    "drain",
                    "move_leader",
                    "sessions",
                    "activity",
                    "culprits",
                ]);
                let mut fields = json!({ "command": command, "auth": self.login });
                if *command == "end_session" {
                    fields["session"] = session.into();
                }
                (fields.to_string(), members.word(number, &format!("zebu{fields}\n")))
            }
            2..=4 => {
                let line = random.pick(&routes(&path, session, &self.own)).clone();
                let request = Request::new(members.server(number).admin_address().unwrap(), &line);
                let body = r#"[{"scheme":"world","id":"anyone","perms":"cdrwa"}]"#;
                let request = if line.starts_with('P') {
                    request.body(body)
                } else {
                    request
                };
                let response = request
                    .header("authorization", &format!("digest {}", self.login))
                    .try_send();
                (
                    line,
                    response
                        .map(|response| response.text().into_owned())
                        .unwrap_or_default(),
                )
            }
            _ => {
                let op = random.pick(&requests(&path)).clone();
                (format!("{op:?}"), self.send(members.address(number), &op))
            }
        }
    }

    /// Keeps its session while the server lets it, so that earlier watches can fire.
    fn send(&mut self, address: SocketAddr, op: &Op) -> String {
        let connect = || {
            Some(log_in(
                Session::shake_hands(address, &Handshake::new(TIMEOUT_MS))?,
                self.login,
            ))
        };
        let Some(mut client) = self.client.take().or_else(connect) else {
            return String::new();
        };
        let (mut received, xid) = (String::new(), client.try_send(op).ok());
        while let Ok(reply) = client.receive() {
            match Event::of(&reply).unwrap() {
                // No znode is deleted here. A client that registers a watch again learns only that the path is free.
                Some(event) if event.kind == Event::DELETED => {}
                Some(event) => received += &format!("event at {};", event.path),
                None => received += &String::from_utf8_lossy(&reply.body),
            }
            if Some(reply.xid) == xid {
                self.client = Some(client);
                break;
            }
        }
        received
    }
}

#[test]
fn no_request_of_another_team_or_a_stranger_reaches_a_team() {
    for seed in zebu_seeds::seeds(4) {
        let (dir, mut random) = (tempfile::tempdir().unwrap(), Random::new(seed));
        let mut members = start(&dir);
        let mut teams = TEAMS.map(|team| Team::new(&members, team));
        let mut intruders = [1, 0].map(|other| {
            let (name, login) = TEAMS[other];
            [login, login, STRANGERS[other]].map(|login| Intruder {
                login,
                own: format!("/{name}"),
                client: None,
            })
        });
        for step in 1..=STEPS {
            let side = usize::from(random.once_in(2));
            let (victim, intruder) = (&mut teams[side], &mut intruders[side][step % 3]);
            let (attempt, received) = intruder.attempt(&members, victim, &mut random);
            let history = [format!("seed {seed}, step {step}: {} tries {attempt}", intruder.login)];
            let leaks = [secret_of(victim.name), format!("event at /{}", victim.name)];
            assert!(
                !leaks.iter().any(|leak| received.contains(leak)),
                "{history:?}: {received}"
            );
            victim.check_unharmed(&history);
            if random.once_in(5) {
                victim.work(&mut random);
            }
            // The intruder's own team may have got a copy of a readable quota.
            teams[1 - side].seen = teams[1 - side].look();
            if step % STEPS_PER_LEADER == 0 {
                let leader = members.leader();
                members.stop(leader);
                members.leader();
                members.run(leader);
                teams
                    .iter_mut()
                    .for_each(|team| team.move_to(members.address(members.follower())));
            }
        }
    }
}

/// Shows that the generated attempts would be noticed if they succeeded.
#[test]
fn the_same_requests_reach_a_team_with_its_own_password() {
    let (dir, mut random) = (tempfile::tempdir().unwrap(), Random::new(0));
    let members = start(&dir);
    let mut team = Team::new(&members, TEAMS[0]);
    let (login, own, client) = (team.login, "/shop".to_owned(), None);
    let mut insider = Intruder { login, own, client };
    let address = members.address(members.leader());
    insider.send(
        address,
        &Op::AddWatch {
            path: "/".to_owned(),
            is_recursive: true,
        },
    );
    team.work(&mut random);
    let received = insider.send(address, &Op::Get("/shop/lock".to_owned()));
    assert!(
        received.contains("event at /shop") && received.contains(&secret_of("shop")),
        "{received}"
    );
    let console = members.server(members.leader()).admin_address().unwrap();
    let read = |line: &&String| {
        let response = Request::new(console, line)
            .header("authorization", &format!("digest {login}"))
            .send();
        line.starts_with("GET") && response.text().contains(&secret_of("shop"))
    };
    assert!(
        routes("/shop", 0, "/shop")
            .iter()
            .filter(|line| line.starts_with("GET /console"))
            .filter(read)
            .count()
            >= 2
    );
    insider.send(address, &Op::set_acl("/shop/lock", Acl::open()));
    assert_ne!(team.look(), team.seen);
}
