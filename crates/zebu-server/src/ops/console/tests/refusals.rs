//! A refusal names its own cause.

use zebu_testkit::client::Mode;

use super::visitors::with_users;
use super::*;

#[test]
fn bad_entry_of_an_acl_is_named_without_its_secret() {
    let trial = with_users(|_| {});
    for (entry, cause) in [
        (json!({ "scheme": "ip", "id": "10.0.0" }), "“10.0.0” is not an address"),
        (json!({ "scheme": "world", "id": "all" }), "“all” is not anyone"),
        (
            json!({ "scheme": "other", "id": "a" }),
            "the scheme other is not turned on",
        ),
        (
            json!({ "scheme": "digest", "id": "bob:a:mistyped" }),
            "the user bob needs a password",
        ),
        (
            json!({ "scheme": "digest", "id": "alice", "password": "mistyped" }),
            "the known user alice has another password",
        ),
    ] {
        let mut acl = json!([{ "scheme": "world", "id": "anyone", "perms": "cdrwa" }, entry]);
        acl[1]["perms"] = "r".into();
        for route in ["acl?path=/&version=0", "subtree?path=/"] {
            let text = trial.assert_refused(ALICE, Method::PUT, route, &acl.to_string(), 400);
            assert!(text.starts_with(&format!("Entry 2: {cause}")), "{text}");
            assert!(!text.contains("mistyped"), "{text}");
        }
    }
}

#[test]
fn path_value_and_znode_of_the_servers_each_have_their_own_message() {
    let trial = Trial::start();
    let large = "x".repeat(3_000_000);
    let emoji_in_a_file = [json!({ "zebuExport": 2 }), json!({ "path": "/b😀", "acl": [] })]
        .map(|line| format!("{line}\n"))
        .concat();
    for (method, route, data, cause) in [
        (Method::POST, "node?path=/a😀", "", "no emoji"),
        (Method::POST, "copy?path=/a&to=/b😀", "", "“😀” is U+1F600"),
        (Method::POST, "subtree?path=/a", &emoji_in_a_file, "“😀” is U+1F600"),
        (Method::GET, "node?path=/a\u{e000}", "", "the character U+E000"),
        (Method::POST, "node?path=/a/../b", "", "a name cannot be"),
        (Method::POST, "move?path=/a&to=b", "", "begins with a slash"),
        (
            Method::PUT,
            "node?path=/&version=0",
            &large,
            "jute.maxbuffer allows 1048575 bytes",
        ),
        (
            Method::PUT,
            "node?path=/&version=0",
            &large[..1_048_570],
            "with its path",
        ),
        (
            Method::POST,
            "node?path=/a&access=open",
            &large[..1_048_570],
            "with its path",
        ),
        (
            Method::DELETE,
            "node?path=/zookeeper/quota&version=0",
            "",
            "The servers need /zookeeper/quota",
        ),
        (Method::PUT, "acl?path=/&version=0", "[]", "at least one entry"),
    ] {
        let (status, answer) = trial.call(ALICE, method, route, data);
        assert_eq!(status, 400, "{route}");
        assert!(answer["error"].as_str().unwrap().contains(cause), "{route}: {answer}");
    }
}

#[test]
fn ephemeral_parent_of_the_target_is_named() {
    let trial = Trial::public(|_| {});
    trial.create("/app&access=open", "");
    let mut owner = trial.client();
    owner.create_as("/holder", b"", Mode::Ephemeral);
    for route in ["copy?path=/app&to=/holder/app", "move?path=/app&to=/holder/a/app"] {
        let text = trial.assert_refused(ALICE, Method::POST, route, "", 409);
        assert!(
            text.starts_with("/holder is ephemeral, so it cannot have children"),
            "{text}"
        );
    }
}
