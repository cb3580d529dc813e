//! Tests whom the console trusts: known users, and visitors behind a mesh, a proxy or a foreign name.

use zebu_testkit::client::Acl;

use super::*;

const EDIT: &str = "/console/data/node?path=/a&version=-1";
const READ: &str = "/console/data/node?path=/a";

/// Starts a server with the open node `/a`, on which Alice is a known user.
pub(super) fn with_users(change: impl FnOnce(&mut Config)) -> Trial {
    let trial = Trial::public(|config| {
        let file = config.data_dir.join("jaas.conf");
        let text = r#"Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_alice="secret"; };"#;
        std::fs::write(&file, text).unwrap();
        config.sasl.jaas_file = Some(file);
        config.auth.checks_passwords = true;
        config.admin.console_host_names = vec!["zk.example.org".to_owned()];
        change(config);
    });
    trial.client().create("/a", b"");
    trial
}

/// Sends a request that `change` has adapted, and returns the status and the text.
fn ask(trial: &Trial, from: From, target: &str, change: impl FnOnce(&mut Request)) -> (u16, String) {
    let method = if target == EDIT { Method::PUT } else { Method::GET };
    let mut request = Trial::request(from, method, target, "");
    change(&mut request);
    let response = trial.send(request);
    let Content::Whole(bytes) = response.content else {
        panic!("the document comes in portions");
    };
    (response.status.as_u16(), String::from_utf8_lossy(&bytes).into_owned())
}

fn with(fields: &[(&'static str, &'static str)]) -> impl Fn(&mut Request) {
    move |request| {
        for (name, value) in fields {
            request.headers.insert(*name, HeaderValue::from_static(value));
        }
    }
}

#[test]
fn known_user_changes_what_a_client_could_and_others_are_told_in_advance() {
    let trial = with_users(|_| {});
    let proxied = From {
        uses_proxy: true,
        ..ALICE
    };
    let readable = |scheme, id| vec![Acl::new(31, scheme, id), Acl::new(1, "world", "anyone")];
    let mut owner = trial.client();
    owner.must(&Op::auth("digest", superuser::LOGIN)).unwrap();
    for (acl, expected) in [
        (Acl::open(), [true, true, false]),
        (readable("ip", "192.0.2.7"), [true, false, false]),
        // The address of the proxy.
        (readable("ip", "127.0.0.1"), [false, false, false]),
        (readable("digest", "bob:x"), [false, false, false]),
    ] {
        owner.must(&Op::set_acl("/a", acl.clone())).unwrap();
        for (from, may_edit) in [ALICE_ELSEWHERE, proxied, STRANGER].into_iter().zip(expected) {
            let foreseen = trial.read(from, "node?path=/a").1["refusals"]["write"].clone();
            assert_eq!(ask(&trial, from, EDIT, |_| {}).0 == 200, may_edit, "{acl:?}");
            assert_eq!(
                foreseen.as_str().map(|why| why.contains("Log in as")),
                (!may_edit).then_some(true)
            );
        }
    }
    let wrong = From {
        login: Some("alice:guess"),
        ..ALICE
    };
    assert_eq!(trial.read(wrong, "user").1["code"], "AuthFailed");
    assert_eq!(
        [ALICE, STRANGER].map(|from| trial.read(from, "user").1["isKnown"] == true),
        [true, false]
    );
}

#[test]
fn visitor_whom_a_sidecar_hands_on_is_not_local() {
    let trial = with_users(|config| config.admin.console_nodes = Some(ConsoleNodes::Local));
    let here = From {
        address: HERE,
        ..STRANGER
    };
    for target in [READ, EDIT] {
        assert_eq!(ask(&trial, here, target, |_| {}).0, 200);
        assert_eq!(
            ask(&trial, here, target, |request| request.local.set_ip(ELSEWHERE.into())).0,
            403
        );
    }
}

#[test]
fn foreign_name_gets_nothing_over_plain_http() {
    let trial = with_users(|_| {});
    for target in ["/console/", "/console/data/status", READ, EDIT] {
        let foreign = with(&[("host", "evil.example:8080")]);
        let (status, text) = ask(&trial, ALICE_ELSEWHERE, target, &foreign);
        assert!(status == 403 && text.contains("console.hostNames"), "{target}: {text}");
        let over_tls = |request: &mut Request| {
            foreign(request);
            request.is_secure = true;
        };
        assert_eq!(ask(&trial, ALICE_ELSEWHERE, target, over_tls).0, 200);
        assert_eq!(
            ask(
                &trial,
                ALICE_ELSEWHERE,
                target,
                with(&[("host", "zk.example.org:8080")])
            )
            .0,
            200
        );
    }
}

#[test]
fn local_rights_need_a_name_of_this_machine() {
    let trial = with_users(|_| {});
    let here = From {
        address: HERE,
        ..STRANGER
    };
    let hosts = ["localhost:8080", "zk.example.org", "no-dot"];
    let statuses = |target| hosts.map(|host| ask(&trial, here, target, with(&[("host", host)])).0);
    assert_eq!([statuses(READ), statuses(EDIT)], [[200; 3], [200, 403, 403]]);
    trial
        .client()
        .must(&Op::set_acl("/a", [Acl::new(31, "ip", "127.0.0.1")]))
        .unwrap();
    assert_eq!(statuses(READ), [200, 403, 403]);
}

#[test]
fn page_works_behind_a_proxy_that_replaces_the_host_and_has_its_own_login() {
    let trial = with_users(|_| {});
    let edit = |origin, login, sends_page: bool| {
        let fields = [
            ("host", "127.0.0.1:8080"),
            ("authorization", "Basic YTpi"),
            ("x-console-login", login),
            ("origin", origin),
            ("x-console-page", origin),
        ];
        ask(&trial, NOBODY, EDIT, with(&fields[..4 + usize::from(sends_page)]))
    };
    assert_eq!(edit("http://zk.example.org", "digest made:up", true).0, 200);
    assert_eq!(edit("http://other.example", "digest alice:secret", true).0, 200);
    assert_eq!(edit("http://zk.example.org", "digest alice:guess", true).0, 403);
    let (status, text) = edit("http://other.example", "digest made:up", true);
    assert!(status == 403 && text.contains("console.hostNames"), "{text}");
    let (status, text) = edit("http://zk.example.org", "digest alice:secret", false);
    assert!(status == 403 && text.contains("another site"), "{text}");
    assert_eq!(
        ask(&trial, NOBODY, READ, with(&[("authorization", "Basic YTpi")])).0,
        200
    );
}

#[test]
fn header_of_the_page_does_not_excuse_a_hidden_origin_or_another_site() {
    let trial = with_users(|config| config.auth.trusts_local_operators = true);
    let status = |field| {
        let page = "http://localhost";
        let fields = [
            ("host", "127.0.0.1:8080"),
            ("x-console-page", page),
            ("origin", page),
            field,
        ];
        ask(&trial, NOBODY, EDIT, with(&fields)).0
    };
    let fields = [
        ("origin", "http://localhost"),
        ("origin", "null"),
        ("origin", "http://evil.example"),
        ("sec-fetch-site", "cross-site"),
    ];
    assert_eq!(fields.map(status), [200, 403, 403, 403]);
}
