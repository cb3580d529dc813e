//! Tests the console's JSON documents against a running server.

use std::net::{Ipv4Addr, SocketAddr};

use serde_json::{Value, json};
use zebu_config::ConsoleNodes;
use zebu_http::{Body, Content, HeaderMap};
use zebu_testkit::client::{Op, Session};

use zebu_testkit::superuser;

use super::*;
use crate::{Config, Server};

mod confirmations;
mod edits;
mod previews;
mod refusals;
mod searches;
mod strangers;
mod transfers;
mod versions;
mod visitors;

const HERE: Ipv4Addr = Ipv4Addr::LOCALHOST;
const ELSEWHERE: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 7);

struct Trial {
    server: Server,
    runtime: tokio::runtime::Runtime,
    dir: tempfile::TempDir,
}

/// The sender of a request.
#[derive(Clone, Copy)]
struct From {
    address: Ipv4Addr,
    login: Option<&'static str>,
    uses_proxy: bool,
}

const NOBODY: From = From {
    address: HERE,
    login: None,
    uses_proxy: false,
};
const ALICE: From = From {
    login: Some("alice:secret"),
    ..NOBODY
};
const ALICE_ELSEWHERE: From = From {
    address: ELSEWHERE,
    ..ALICE
};
const SUPERUSER: From = From {
    login: Some(superuser::LOGIN),
    ..ALICE_ELSEWHERE
};
/// Somebody on another machine, with an invented login.
const STRANGER: From = From {
    login: Some("mallory:invented"),
    ..ALICE_ELSEWHERE
};

/// A caller of the client port without a login.
fn asker(address: Ipv4Addr) -> traffic::Asker {
    traffic::Asker {
        address: address.into(),
        is_local: address == HERE,
        ids: Vec::new(),
    }
}

impl Trial {
    fn start() -> Self {
        Self::with(|_| {})
    }

    fn with_nodes(nodes: ConsoleNodes) -> Self {
        Self::with(|config| config.admin.console_nodes = Some(nodes))
    }

    /// Starts a server that other machines can reach.
    fn public(change: impl FnOnce(&mut Config)) -> Self {
        let trial = Self::with(change);
        *trial.server.shared.clients.open_ports.lock() = [Some(SocketAddr::from((ELSEWHERE, 2181))), None];
        trial
    }

    fn with(change: impl FnOnce(&mut Config)) -> Self {
        Self::start_in(tempfile::tempdir().unwrap(), change)
    }

    fn start_in(dir: tempfile::TempDir, change: impl FnOnce(&mut Config)) -> Self {
        let mut config = Config::for_test(dir.path());
        config.file = Some(dir.path().join("zoo.cfg"));
        config.auth.super_digest = Some(superuser::DIGEST.into());
        // The rules for invented logins matter only if such visitors get in. `strangers` tests the default.
        config.admin.console_nodes = Some(ConsoleNodes::All);
        change(&mut config);
        Self {
            server: Server::start(config).unwrap(),
            runtime: tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .unwrap(),
            dir,
        }
    }

    fn client(&self) -> Session {
        Session::new(self.server.client_address(), 30_000)
    }

    /// Makes a change that must succeed.
    fn must(&self, from: From, method: Method, document: &str, data: &str) -> Value {
        let (status, answer) = self.call(from, method, document, data);
        assert_eq!(status, 200, "{document}: {answer}");
        answer
    }

    fn respond(&self, from: From, method: Method, target: &str, data: &str) -> Response {
        self.send(Self::request(from, method, target, data))
    }

    fn send(&self, request: Request) -> Response {
        self.runtime
            .block_on(answer(&self.server.shared, &self.server.console, request))
    }

    fn request(from: From, method: Method, target: &str, data: &str) -> Request {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
        let mut headers = HeaderMap::new();
        if let Some(login) = from.login {
            headers.insert(header::AUTHORIZATION, format!("digest {login}").parse().unwrap());
        }
        if from.uses_proxy {
            headers.insert("x-forwarded-for", "192.0.2.7".parse().unwrap());
        }
        Request {
            method,
            path: path.to_owned(),
            query: pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
            headers,
            peer: SocketAddr::from((from.address, 4711)),
            local: SocketAddr::from((from.address, 8080)),
            certificates: Vec::new(),
            is_secure: false,
            body: Body::from(bytes::Bytes::copy_from_slice(data.as_bytes())),
        }
    }

    fn call(&self, from: From, method: Method, document: &str, data: &str) -> (u16, Value) {
        let response = self.respond(from, method, &format!("/console/data/{document}"), data);
        let Content::Whole(bytes) = response.content else {
            panic!("the document comes in portions");
        };
        (response.status.as_u16(), serde_json::from_slice(&bytes).unwrap())
    }

    fn read(&self, from: From, document: &str) -> (u16, Value) {
        self.call(from, Method::GET, document, "")
    }

    fn create(&self, target: &str, data: &str) {
        self.must(ALICE, Method::POST, &format!("node?path={target}"), data);
    }

    /// Polls for a document until a background thread has built it.
    fn read_prepared(&self, document: &str, key: &str) -> Value {
        loop {
            let (status, answer) = self.read(NOBODY, document);
            assert_eq!(status, 200, "{answer}");
            if !answer[key].is_null() {
                return answer[key].clone();
            }
            std::thread::yield_now();
        }
    }
}

#[test]
fn page_is_served_below_its_path_with_a_strict_policy() {
    let trial = Trial::start();
    let response = trial.respond(NOBODY, Method::GET, "/console", "");
    assert_eq!(response.headers[header::LOCATION], "console/");
    let response = trial.respond(NOBODY, Method::GET, "/console/", "");
    assert_eq!(response.status, StatusCode::OK);
    let policy = response.headers[header::CONTENT_SECURITY_POLICY].to_str().unwrap();
    assert!(
        policy.contains("default-src 'none'") && !policy.contains("unsafe"),
        "{policy}"
    );
    let response = trial.respond(NOBODY, Method::POST, "/console/", "");
    assert_eq!(response.status, StatusCode::METHOD_NOT_ALLOWED);
}

#[test]
fn status_shows_this_server_and_its_counters() {
    let trial = Trial::start();
    trial.create("/a&access=open", "x");
    let (_, status) = trial.read(NOBODY, "status");
    assert_eq!(status["server"]["role"], "standalone");
    assert_eq!(status["members"][0]["isServing"], true);
    assert_eq!(status["warning"], Value::Null);
    assert!(status["writes"]["count"].as_u64().unwrap() > 0, "{status}");
    assert_eq!(status["nodes"], 5, "the root, /zookeeper with two children, and /a");
}

#[test]
fn nodes_are_changed_only_after_a_login() {
    let trial = Trial::start();
    let create = "node?path=/a&access=open";
    assert_eq!(trial.call(NOBODY, Method::POST, create, "").0, 401);
    assert_eq!(trial.call(ALICE, Method::POST, create, "one").0, 200);
    assert_eq!(trial.call(ALICE, Method::POST, create, "one").1["code"], "NodeExists");
    let set = "node?path=/a&version=0";
    assert_eq!(trial.call(NOBODY, Method::PUT, set, "two").0, 401);
    assert_eq!(trial.call(ALICE, Method::PUT, set, "two").0, 200);
    assert_eq!(trial.call(ALICE, Method::PUT, set, "three").1["code"], "BadVersion");
    let (_, node) = trial.read(NOBODY, "node?path=/a");
    assert_eq!((&node["data"], &node["stat"]["version"]), (&"dHdv".into(), &1.into()));
    assert_eq!(trial.call(ALICE, Method::DELETE, "node?path=/a&version=1", "").0, 200);
    assert_eq!(trial.read(NOBODY, "node?path=/a").1["code"], "NoNode");
}

#[test]
fn invented_user_from_another_machine_changes_nothing() {
    let trial = Trial::start();
    trial.create("/open&access=open", "");
    trial.create("/own&access=own", "");
    let elsewhere = From {
        address: ELSEWHERE,
        ..NOBODY
    };
    let (status, _) = trial.read(elsewhere, "node?path=/open");
    assert_eq!(status, 403, "the client port is not open to other machines either");
    *trial.server.shared.clients.open_ports.lock() = [Some(SocketAddr::from((ELSEWHERE, 2181))), None];
    assert_eq!(trial.read(elsewhere, "node?path=/open").0, 200);
    assert_eq!(
        trial
            .call(ALICE_ELSEWHERE, Method::PUT, "node?path=/open&version=0", "x")
            .0,
        403
    );
    assert_eq!(
        trial
            .call(ALICE_ELSEWHERE, Method::PUT, "node?path=/own&version=0", "x")
            .0,
        200
    );
    let mallory = From {
        login: Some("alice:other"),
        ..ALICE_ELSEWHERE
    };
    assert_eq!(trial.call(mallory, Method::PUT, "node?path=/own&version=1", "x").0, 403);
}

#[test]
fn callers_without_a_certificate_read_only_what_the_plain_port_would_give_them() {
    let trial = Trial::start();
    trial.create("/open&access=open", "");
    let [here, elsewhere] = [HERE, ELSEWHERE].map(|address| From { address, ..NOBODY });
    let port = |address: Ipv4Addr| Some(SocketAddr::from((address, 2181)));
    for (ports, of_here, of_elsewhere) in [
        ([port(HERE), port(ELSEWHERE)], 200, 403),
        ([port(ELSEWHERE), port(ELSEWHERE)], 200, 200),
        ([None, port(ELSEWHERE)], 403, 403),
    ] {
        *trial.server.shared.clients.open_ports.lock() = ports;
        let statuses = [here, elsewhere].map(|from| trial.read(from, "node?path=/open").0);
        assert_eq!(statuses, [of_here, of_elsewhere], "{ports:?}");
    }
}

#[test]
fn callers_behind_a_proxy_are_not_users_of_this_machine() {
    let trial = Trial::start();
    trial.create("/open&access=open", "");
    let behind = From {
        uses_proxy: true,
        ..ALICE
    };
    assert_eq!(trial.read(behind, "node?path=/open").0, 403);
    let port = Some(SocketAddr::from((ELSEWHERE, 2181)));
    *trial.server.shared.clients.open_ports.lock() = [port, None];
    assert_eq!(trial.read(behind, "node?path=/open").0, 200);
    let set = "node?path=/open&version=0";
    assert_eq!(trial.call(behind, Method::PUT, set, "x").0, 403);
    assert_eq!(trial.call(ALICE, Method::PUT, set, "x").0, 200);
}

#[test]
fn setting_closes_every_document_with_paths_and_no_other() {
    let behind = From {
        uses_proxy: true,
        ..ALICE
    };
    for (nodes, expected) in [
        (ConsoleNodes::All, [200, 200, 200]),
        (ConsoleNodes::Known, [200, 403, 403]),
        (ConsoleNodes::Local, [200, 403, 403]),
        (ConsoleNodes::Off, [403, 403, 403]),
    ] {
        let trial = Trial::with_nodes(nodes);
        *trial.server.shared.clients.open_ports.lock() = [Some(SocketAddr::from((ELSEWHERE, 2181))), None];
        let status = |from, document| {
            trial
                .respond(from, Method::GET, &format!("/console/data/{document}"), "")
                .status
        };
        let statuses = |document| [ALICE, ALICE_ELSEWHERE, behind].map(|from| status(from, document).as_u16());
        for document in [
            "node?path=/",
            "children?path=/",
            "export?path=/",
            "ephemerals?id=0x1",
            "value?path=/",
            "search?name=a",
            "search?name=a&values=true",
            "largest",
            "watches",
        ] {
            assert_eq!(statuses(document), expected, "{nodes:?} {document}");
        }
        for document in ["status", "history", "clients"] {
            assert_eq!(statuses(document), [200; 3], "{nodes:?} {document}");
        }
        assert_eq!(trial.call(ALICE, Method::POST, "node?path=/a", "").0, expected[0]);
        let (status, _) = trial.call(ALICE_ELSEWHERE, Method::PUT, "node?path=/a&version=0", "");
        assert_eq!(status, expected[1]);
    }
}

#[test]
fn node_is_read_only_as_its_acl_permits() {
    let trial = Trial::start();
    trial.create("/own&access=own", "secret");
    trial.create("/own/child&access=open", "0123456789");
    for document in ["node?path=/own", "children?path=/own&count=1"] {
        assert_eq!(trial.read(NOBODY, document).1["code"], "NoAuth", "{document}");
        assert_eq!(trial.read(ALICE, document).0, 200, "{document}");
    }
    let (_, list) = trial.read(NOBODY, "children?path=/&count=9");
    assert_eq!(list["children"][0]["isHidden"], true, "{list}");
    // Anyone who knows the path can read `/own/child`, because its ACL is open. Even so, the list of largest subtrees
    // must not reveal it to clients that cannot read its parent.
    assert_eq!(trial.read(NOBODY, "node?path=/own/child").0, 200);
    assert_eq!(trial.read_prepared("largest", "subtrees"), Value::Array(Vec::new()));
    let (_, largest) = trial.read(ALICE, "largest");
    assert_eq!(largest["subtrees"][0]["path"], "/own/child");
}

#[test]
fn search_and_largest_lists_show_only_what_the_caller_could_list() {
    let trial = Trial::start();
    trial.create("/Own-Käse&access=own", "");
    trial.create(
        "/Own-Käse/käse-with-a-name-that-makes-this-list-the-longest-of-all&access=open",
        "",
    );
    let found = |from| trial.read(from, "search?name=KÄS").1["paths"].as_array().unwrap().len();
    assert_eq!([NOBODY, ALICE].map(found), [1, 2]);
    assert!(!trial.read_prepared("largest", "lists").to_string().contains("Own"));
    let longest = &trial.read(ALICE, "largest").1["lists"][0];
    assert_eq!(
        (&longest["path"], &longest["children"]),
        (&json!("/Own-Käse"), &json!(1))
    );
    assert_eq!(trial.read(NOBODY, "search?name=").0, 400);
}

#[test]
fn node_whose_acl_was_missing_in_the_snapshot_is_named() {
    let trial = Trial::start();
    let shared = &trial.server.shared;
    let mut loader = zebu_tree::Loader::new(shared.replica.read().tree().settings().clone());
    for (path, acl_key) in [("", -1), ("/closed", 9)] {
        let record = zebu_proto::snapshot::NodeRecord {
            path: path.into(),
            data: None,
            acl_key,
            stat: zebu_proto::StatPersisted::default(),
        };
        loader.node(&record).unwrap();
    }
    shared
        .replica
        .replace_tree(loader.finish(zebu_proto::Zxid::ZERO).unwrap());
    let found = &trial.read_prepared("largest", "culprits")[0];
    assert_eq!(
        (&found["kind"], &found["path"]),
        (&json!("missing_acl"), &json!("/closed"))
    );
}

#[test]
fn children_are_returned_in_sorted_batches() {
    let trial = Trial::start();
    for name in ["c", "a", "d", "b"] {
        trial.create(&format!("/{name}&access=open"), "");
    }
    let names = |document: &str| {
        let (_, list) = trial.read(NOBODY, document);
        let children = list["children"].as_array().unwrap().iter();
        let names: Vec<String> = children
            .map(|child| child["name"].as_str().unwrap().to_owned())
            .collect();
        (list["from"].as_u64().unwrap(), names.join(" "))
    };
    assert_eq!(names("children?path=/&from=1&count=2"), (1, "b c".to_owned()));
    assert_eq!(names("children?path=/&at=cc&count=9"), (3, "d zookeeper".to_owned()));
    assert_eq!(names("children?path=/&from=99&count=9"), (5, String::new()));
}

#[test]
fn clients_and_watches_are_listed() {
    let trial = Trial::start();
    let _client = std::net::TcpStream::connect(trial.server.client_address()).unwrap();
    while trial.server.shared.clients.conns.lock().is_empty() {
        std::thread::yield_now();
    }
    let (_, clients) = trial.read(NOBODY, "clients");
    assert_eq!(
        (&clients["connections"], &clients["clients"][0]["session"]),
        (&1.into(), &Value::Null)
    );
    assert_eq!(trial.read_prepared("watches", "most"), Value::Array(Vec::new()));
}

fn paths(report: &Value) -> Vec<&str> {
    report["paths"]
        .as_array()
        .unwrap()
        .iter()
        .map(|row| row["path"].as_str().unwrap())
        .collect()
}

#[test]
fn busiest_paths_follow_acls_and_fold_siblings() {
    let trial = Trial::start();
    trial.create("/own&access=own", "");
    trial.create("/wide&access=open", "");
    let mut client = Session::new(trial.server.client_address(), 30_000);
    let wide = (0..40).map(|number| format!("/wide/{number}"));
    for path in wide.chain(["/own/secret", "/gone/secret", "/\x1bsecret"].map(str::to_owned)) {
        client.ask(&Op::Get(path));
    }
    let [open, own] = [NOBODY, ALICE].map(|from| trial.read(from, "activity").1["servers"][0].clone());
    assert_eq!(paths(&open)[0], "/wide/*");
    assert!(paths(&open).contains(&"/gone/*") && paths(&own).contains(&"/own/secret"));
    assert!(
        !paths(&open)
            .iter()
            .any(|path| path.contains("own") || path.contains("secret")),
        "{open}"
    );
}

#[test]
fn busiest_paths_follow_console_nodes_on_both_ports() {
    for (nodes, here, elsewhere) in [
        (ConsoleNodes::All, true, true),
        (ConsoleNodes::Local, true, false),
        (ConsoleNodes::Off, false, false),
    ] {
        let trial = Trial::with_nodes(nodes);
        Session::new(trial.server.client_address(), 30_000).create("/a", b"");
        let asked = |address, request| traffic::answer_activity(&trial.server.shared, &asker(address), &request);
        for (report, has_paths) in [
            (trial.read(NOBODY, "activity").1["servers"][0].clone(), here),
            (asked(HERE, json!({})), here),
            (asked(ELSEWHERE, json!({})), elsewhere),
            (asked(HERE, json!({ "isForwarded": true })), elsewhere),
        ] {
            assert_eq!(paths(&report), ["/a"][..usize::from(has_paths)], "{nodes:?}");
            assert_eq!(report["notes"].to_string().contains("console.nodes"), !has_paths);
            assert!(report["clients"][0]["writes"].as_f64() > Some(0.0));
        }
        let sessions = [HERE, ELSEWHERE].map(|address| asked(address, json!({}))["clients"][0]["session"].is_string());
        assert_eq!(
            sessions,
            [true, trial.server.shared.config.four_letter_words.allows("cons")]
        );
    }
}

#[test]
fn client_port_keeps_its_rules_for_logins_and_lists_of_clients() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("zoo.cfg");
    let lines = "clientPort=1\ndataDir=data\n4lw.commands.whitelist=srvr\nenforce.auth.enabled=true\nenforce.auth.schemes=digest";
    std::fs::write(&file, lines).unwrap();
    let Config {
        auth,
        four_letter_words,
        ..
    } = Config::load(Some(&file), &zebu_config::SystemProperties::default())
        .unwrap()
        .0;
    let server = Server::start(Config {
        auth,
        four_letter_words,
        ..Config::for_test(dir.path())
    })
    .unwrap();
    let mut client = Session::new(server.client_address(), 30_000);
    client.ask(&Op::auth("digest", "alice:secret"));
    client.create("/a", b"");
    let [here, elsewhere] = [HERE, ELSEWHERE];
    let report = traffic::answer_activity(&server.shared, &asker(elsewhere), &json!({}));
    assert_eq!([&report["paths"], &report["clients"]], [&json!([]); 2]);
    let ask = |address, session: Value| {
        traffic::answer_connections(&server.shared, &asker(address), &json!({ "sessions": [session] }))
    };
    let session = json!(format!("{:#x}", client.id()));
    assert_eq!(ask(here, session.clone()).unwrap()["clients"][0]["session"], session);
    assert!(ask(elsewhere, session).is_err() && ask(here, json!(7)).is_err());
}

#[test]
fn invalid_requests_are_explained() {
    let trial = Trial::start();
    for (method, document, status) in [
        (Method::GET, "nothing", 404),
        (Method::GET, "node?path=a", 400),
        (Method::GET, "children?path=/&from=-1", 400),
        (Method::POST, "status", 405),
        (Method::PATCH, "node?path=/a", 405),
        (Method::PUT, "node?path=/a&version=x", 400),
        (Method::POST, "node?path=/a/../b", 400),
        (Method::POST, "node?path=/a&kind=strange", 400),
        (Method::DELETE, "node?path=/zookeeper&version=-1", 400),
    ] {
        let (found, answer) = trial.call(ALICE, method, document, "");
        assert_eq!(found, status, "{document}: {answer}");
        assert!(
            answer["error"].as_str().is_some_and(|text| text.ends_with('.')),
            "{answer}"
        );
    }
    let wrong = From {
        login: Some("no colon"),
        ..NOBODY
    };
    assert_eq!(trial.read(wrong, "user").0, 401);
    assert_eq!(trial.read(NOBODY, "user").0, 401);
    assert_eq!(trial.read(ALICE, "user").1["user"], "alice");
}
