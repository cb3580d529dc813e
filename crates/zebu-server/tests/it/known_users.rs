//! Tests `digest.checkPasswords` on the client port, in control requests and on the admin port. `doors.rs` has the table of
//! who gets in.

use std::net::SocketAddr;
use std::path::PathBuf;

use serde_json::{Value, json};
use zebu_sasl::{ClientLogin, ClientStep, Service};
use zebu_server::{Config, Server};
use zebu_testkit::client::{Acl, Handshake, Mode, Op, Session};
use zebu_testkit::http::{Request, Response};
use zebu_testkit::superuser;
use zebu_testkit::wait::until;

use crate::sasl::log_in;
use crate::{Running, config_in, start};

const NO_AUTH: i32 = -102;
const AUTH_FAILED: i32 = -115;
const SHOP: &str = "shop:two words";
const USERS: &str = r#"user_shop="two words" user_boss="b" user_blank="""#;

fn jaas(users: &str) -> String {
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    format!("Server {{ {module} {users}; }};\nQuorumServer {{ {module} user_member=\"m\"; }};\n")
}

fn check_passwords(config: &mut Config, text: &str) {
    let file = config.data_dir.join("jaas.conf");
    std::fs::write(&file, text).unwrap();
    config.sasl.jaas_file = Some(file);
    config.sasl.acl_scheme = true;
    config.auth.checks_passwords = true;
}

/// A server that admits only known users.
struct Closed {
    running: Running,
    admin: SocketAddr,
    file: PathBuf,
}

impl Closed {
    fn start() -> Self {
        Self::with(|_| {})
    }

    fn with(change: impl FnOnce(&mut Config)) -> Self {
        let running = start(|config| {
            check_passwords(config, &jaas(USERS));
            config.auth.enforced_schemes = Some(vec!["digest".to_owned(), "sasl".to_owned()]);
            config.auth.super_digest = Some(superuser::DIGEST.into());
            config.auth.super_users = vec!["boss".to_owned()];
            config.admin.enabled = true;
            config.admin.address = "127.0.0.1".to_owned();
            config.admin.port = 0;
            change(config);
        });
        Self {
            admin: running.server.admin_address().unwrap(),
            file: running.dir.path().join("jaas.conf"),
            running,
        }
    }

    fn client(&self, logins: &[&str]) -> Result<Session, i32> {
        let mut client = Session::new(self.running.address, 30_000);
        let mut codes = logins.iter().map(|login| client.ask(&Op::auth("digest", login)).err);
        codes.find(|code| *code != 0).map_or(Ok(client), Err)
    }

    /// Returns the first error of a client that logs in and reads.
    fn read(&self, logins: &[&str]) -> i32 {
        let read = |mut client: Session| client.ask(&Op::Get("/".into())).err;
        self.client(logins).map_or_else(|code| code, read)
    }

    fn get(&self, target: &str, login: &str) -> Response {
        let credentials = if login.is_empty() {
            ""
        } else {
            &format!("digest {login}")
        };
        let request = Request::new(self.admin, &format!("GET {target}"));
        request.header("authorization", credentials).send()
    }

    fn control(&self, command: &str, login: Option<&str>) -> Value {
        let line = format!("zebu{}\n", json!({ "command": command, "auth": login }));
        serde_json::from_str(&self.running.word(&line)).unwrap()
    }

    fn failed_logins(&self) -> u64 {
        self.get("/commands/monitor", "").json()["auth_failed_count"]
            .as_u64()
            .unwrap()
    }

    /// Changes the file, and reloads as SIGHUP does.
    fn reload(&self, text: &str) {
        std::fs::write(&self.file, text).unwrap();
        self.running.server.reload(&config_in(self.running.dir.path())).unwrap();
    }
}

#[test]
fn only_known_users_and_the_superuser_get_in() {
    let server = Closed::start();
    for (logins, expected) in [
        (&[SHOP][..], 0),
        (&[superuser::LOGIN], 0),
        (&[SHOP, "fence:8d1f"], 0),
        (&["fence:8d1f", SHOP], 0),
        (&[], NO_AUTH),
        (&["made:up"], NO_AUTH),
        (&["member:m"], NO_AUTH),
        (&["blank:"], NO_AUTH),
        (&["Shop:two words"], NO_AUTH),
        (&["shop:guess"], AUTH_FAILED),
        (&["shop"], AUTH_FAILED),
        (&["shop:b"], AUTH_FAILED),
        (&["super:guess"], AUTH_FAILED),
        (&[SHOP, "boss:guess"], AUTH_FAILED),
    ] {
        assert_eq!(server.read(logins), expected, "{logins:?}");
    }
    assert_eq!(server.failed_logins(), 9);
}

#[test]
fn wrong_password_fails_even_while_logins_are_optional() {
    let server = Closed::with(|config| config.auth.enforced_schemes = None);
    let logins = [&[][..], &["made:up"], &[SHOP], &["shop:guess"]];
    assert_eq!(logins.map(|logins| server.read(logins)), [0, 0, 0, AUTH_FAILED]);
    assert_eq!(server.get("/commands/dump", "").status, 200);
}

#[test]
fn digest_login_counts_as_the_sasl_user_in_acls_and_nowhere_else() {
    let server = Closed::start();
    let mut fenced = server.client(&[SHOP, "fence:8d1f"]).unwrap();
    let digest = |login| zebu_server::digest_of_login(Default::default(), login);
    for (path, scheme, id) in [
        ("/fence", "digest", &*digest("fence:8d1f")),
        ("/digest", "digest", &digest("boss:b")),
        ("/sasl", "sasl", "boss"),
    ] {
        fenced.create(path, b"");
        assert_eq!(fenced.ask(&Op::set_acl(path, [Acl::new(31, scheme, id)])).err, 0);
    }
    let reads =
        |client: &mut Session| ["/fence", "/digest", "/sasl"].map(|path| client.ask(&Op::Get(path.into())).err == 0);
    assert_eq!(reads(&mut fenced), [true, false, false]);
    assert_eq!(reads(&mut server.client(&["boss:b"]).unwrap()), [false, true, true]);
    let mut by_sasl = server.client(&[]).unwrap();
    assert_eq!(log_in(&mut by_sasl, "boss", "b").err, 0);
    assert_eq!(reads(&mut by_sasl), [true; 3]);

    let only_sasl = Closed::with(|config| config.auth.enforced_schemes = Some(vec!["sasl".to_owned()]));
    assert_ne!(only_sasl.read(&[SHOP]), 0);
}

#[test]
fn previous_password_works_until_its_removal_closes_only_the_connections_that_used_it() {
    let server = Closed::start();
    let by_sasl = |password| {
        let mut client = server.client(&[]).unwrap();
        assert_eq!(log_in(&mut client, "shop", password).err, 0);
        client
    };
    let mut old = [server.client(&[SHOP]).unwrap(), by_sasl("two words")];
    old[0].create("/shop", b"");
    old[0].must(&Op::set_acl("/shop", [Acl::new(31, "auth", "")])).unwrap();
    server.reload(&jaas(r#"user_shop="new" previous_shop="two words""#));
    let mut new = [
        server.client(&["shop:new"]).unwrap(),
        by_sasl("new"),
        server.client(&["shop:new", SHOP]).unwrap(),
    ];
    for client in old.iter_mut().chain(&mut new).chain([&mut by_sasl("two words")]) {
        client.must(&Op::Get("/shop".into())).unwrap();
    }
    let sharing = |login| server.control("logins", Some(login))["sharing"].clone();
    let users = || sharing(superuser::LOGIN)["previous"]["shop"]["clients"].as_u64();
    until("three clients are left with the previous password", || {
        users() == Some(3)
    });
    assert!(sharing("shop:new").is_null());

    server.reload(&jaas(r#"user_shop="new""#));
    let [digest, sasl, with_both] = &mut new;
    assert!(
        old.iter_mut()
            .chain([with_both])
            .all(|client| client.message().is_none())
    );
    for client in [digest, sasl] {
        client.must(&Op::Get("/shop".into())).unwrap();
    }
    assert_eq!(server.read(&["shop:new", SHOP]), AUTH_FAILED);
}

#[test]
fn sessions_survive_each_step_to_secret_passwords_and_back() {
    let server = Closed::start();
    let with = |stage: &str| match stage {
        "" => jaas(USERS),
        stage => jaas(&format!(
            "{USERS} sessionKey=\"{}\" sessionPasswords={stage}",
            "k".repeat(32)
        )),
    };
    let mut client = server.client(&[SHOP]).unwrap();
    let public = client.ticket();
    let holders = || {
        let sharing = &server.control("logins", Some(superuser::LOGIN))["sharing"];
        ["publicSessions", "secretSessions"].map(|kind| sharing[kind].as_u64().unwrap())
    };
    // A step that would end all sessions is refused.
    let steps = [
        ("require", false),
        ("accept", false),
        ("require", false),
        ("issue", true),
        ("", true),
        ("require", true),
        ("issue", true),
        ("accept", false),
        ("", false),
    ];
    for (stage, is_secret) in steps {
        server.reload(&with(stage));
        client = client.resume(server.running.address).unwrap();
        assert_eq!(
            (client.id(), client.ticket() != public),
            (public.id, is_secret),
            "{stage}"
        );
        until("the server counts the client", || {
            holders() == [!is_secret, is_secret].map(u64::from)
        });
        if stage == "require" && is_secret {
            let intruder = Session::shake_hands(server.running.address, &Handshake::resume(public));
            assert_eq!(intruder.unwrap().id(), 0);
            client.must(&Op::auth("digest", SHOP)).unwrap();
        }
    }
}

#[test]
fn server_does_not_start_without_a_password_for_clients() {
    let only_members = jaas(USERS)
        .replace("Server {", "Other {")
        .replace("QuorumOther", "QuorumServer");
    for text in [
        jaas(r#"user_blank="""#),
        jaas(r#"username="a" password="b""#),
        jaas("user_shop=“secret”"),
        only_members,
    ] {
        let dir = tempfile::tempdir().unwrap();
        let mut config = config_in(dir.path());
        check_passwords(&mut config, &text);
        let error = Server::start(config).map(drop).unwrap_err().to_string();
        assert!(
            error.contains("digest.checkPasswords") && error.contains("jaas.conf"),
            "{error}"
        );
    }
}

#[test]
fn users_follow_the_file_and_removed_ones_lose_their_connections() {
    let server = Closed::start();
    let (mut stays, mut removed) = (server.client(&[SHOP]).unwrap(), server.client(&["boss:b"]).unwrap());
    let mut by_sasl = server.client(&[]).unwrap();
    assert_eq!(log_in(&mut by_sasl, "boss", "b").err, 0);
    std::fs::write(&server.file, jaas(r#"user_shop="two words" user_new="n""#)).unwrap();
    until("the server has read the file", || server.read(&["new:n"]) == 0);
    assert!(removed.message().is_none() && by_sasl.message().is_none());
    assert_eq!(stays.ask(&Op::Get("/".into())).err, 0);
    assert_eq!(server.read(&["boss:b"]), NO_AUTH);
    for (user, password, is_accepted) in [("new", "n", true), ("boss", "b", false)] {
        assert_eq!(
            log_in(&mut server.client(&[]).unwrap(), user, password).err == 0,
            is_accepted
        );
    }
    server.reload(&jaas(r#"user_shop="other""#));
    assert!(stays.message().is_none());
    assert_eq!([server.read(&[SHOP]), server.read(&["shop:other"])], [AUTH_FAILED, 0]);
}

#[test]
fn broken_file_keeps_the_users() {
    let server = Closed::start();
    let is_reported = || server.control("logins", Some(superuser::LOGIN))["sharing"]["hasRefusedFile"] == true;
    let whole = jaas(r#"user_new="n""#);
    for text in [
        "",
        &whole[..whole.find(';').unwrap()],
        &jaas(""),
        &jaas(r#"user_new="n" user_shop=“other”"#),
        &whole.replace("Server {", "Other {"),
    ] {
        server.reload(text);
        assert_eq!([server.read(&[SHOP]), server.read(&["new:n"])], [0, NO_AUTH], "{text}");
        assert!(is_reported(), "{text}");
    }
    server.reload(&format!("\u{feff}{}", whole.replace('\n', "\r\n")));
    assert_eq!([server.read(&[SHOP]), server.read(&["new:n"])], [NO_AUTH, 0]);
    until("the server no longer reports the file", || !is_reported());
}

#[test]
fn user_who_is_removed_during_a_sasl_exchange_does_not_get_in() {
    let server = Closed::start();
    let begun = [("shop", "two words"), ("boss", "b")].map(|(user, password)| {
        let mut client = server.client(&[]).unwrap();
        let login = ClientLogin::with_password(Service::Clients, user, password.into());
        let mut exchange = login.exchange("").unwrap();
        let mut next = |received: &[u8]| match exchange.step(received).unwrap() {
            ClientStep::Send(token) => Op::Sasl(Some(token)),
            ClientStep::Done => panic!("the exchange has two steps"),
        };
        let challenge = client.ask(&next(&[])).body;
        (client, next(&challenge[4..]))
    });
    server.reload(&jaas(r#"user_shop="two words""#));
    let errors = begun.map(|(mut client, response)| {
        client.send(&response);
        client.message().map(|reply| reply.err)
    });
    assert_eq!(errors, [Some(0), None]);
}

#[test]
fn no_route_of_the_admin_port_tells_a_stranger_a_path_or_a_session() {
    let server = Closed::start();
    let mut client = server.client(&[SHOP]).unwrap();
    client.create_as("/hidden", b"data", Mode::Ephemeral);
    client.must(&Op::GetAndWatch("/hidden".into())).unwrap();
    let session = client.id();
    let secrets = ["hidden".to_owned(), session.to_string(), format!("{session:#x}")];
    let list = server.get("/commands", "").text().into_owned();
    let commands = list
        .split('"')
        .filter(|part| part.starts_with("/commands/"))
        .map(str::to_owned);
    let documents = "status history clients activity watches largest children?path=/ search?text=hid";
    let of_session = ["session", "ephemerals"].map(|name| format!("{name}?id={session:#x}"));
    let documents = documents.split(' ').chain(of_session.iter().map(String::as_str));
    let mut telling = Vec::new();
    for route in commands.chain(documents.map(|name| format!("/console/data/{name}"))) {
        let tells = |login| {
            let text = server.get(&route, login).text().into_owned();
            secrets.iter().any(|secret| text.contains(secret))
        };
        assert!(!["", "made:up", "shop:guess"].into_iter().any(tells), "{route}");
        // A reset would remove what later routes are to show.
        if !route.ends_with("reset") && tells(SHOP) {
            telling.push(route);
        }
    }
    for route in [
        "connections",
        "dump",
        "monitor",
        "watches",
        "watches_by_path",
        "data/clients",
        "data/session",
    ] {
        assert!(
            telling.iter().any(|found| found.contains(route)),
            "{route}: {telling:?}"
        );
    }
}

#[test]
fn strangers_change_nothing_on_the_admin_port_and_probes_need_no_login() {
    let server = Closed::start();
    let acl = [Acl::new(31, "auth", ""), Acl::new(31, "ip", "127.0.0.1")];
    let mut client = server.client(&[SHOP, "made:up"]).unwrap();
    assert_eq!(client.ask(&Op::set_acl("/", acl)).err, 0);
    for command in ["stmk?traceMask=1", "srst", "crst", "orst", "snapshot?streaming=false"] {
        let target = format!("/commands/{command}");
        let statuses = ["", "made:up", "shop:guess", SHOP].map(|login| server.get(&target, login).status);
        assert_eq!(statuses, [401, 403, 401, 200], "{command}");
        let by_address = Request::new(server.admin, &format!("GET {target}")).header("authorization", "ip");
        assert_eq!(by_address.send().status, 403, "{command}");
    }
    for probe in [
        "/livez",
        "/readyz",
        "/startupz",
        "/commands/ruok",
        "/commands/mntr",
        "/commands/srvr",
    ] {
        assert_eq!(server.get(probe, "").status, 200, "{probe}");
    }
}

#[test]
fn header_of_the_console_does_not_open_admin_commands_to_other_sites() {
    let server = Closed::with(|config| config.auth.enforced_schemes = None);
    let reset = || Request::new(server.admin, "GET /commands/srst").header("x-console-page", "http://localhost");
    assert_eq!(reset().send().status, 200);
    assert_eq!(reset().header("origin", "http://evil.example").send().status, 403);
}

#[test]
fn control_requests_follow_the_same_rule() {
    let server = Closed::with(|config| config.auth.trusts_local_operators = true);
    let status = |login| server.control("sessions", login)["status"].as_u64();
    let logins = [
        None,
        Some("made:up"),
        Some("shop:guess"),
        Some(SHOP),
        Some(superuser::LOGIN),
    ];
    assert_eq!(logins.map(status), [Some(401), Some(403), Some(403), None, None]);
    assert_eq!(server.failed_logins(), 2);
    server.client(&[SHOP]).unwrap().create("/hidden", b"");
    let shows_path = |login| server.control("activity", login).to_string().contains("hidden");
    assert_eq!(logins.map(shows_path), [false, false, false, true, true]);
    assert_eq!(server.control("state", None)["mode"], "standalone");
}
