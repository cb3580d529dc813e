//! What happens to ACLs, and what a preview says about it.

use zebu_testkit::client::Acl;

use super::edits::{OPEN, OWN, file};
use super::*;

impl Trial {
    /// Returns the schemes in the ACL of each node.
    pub(super) fn schemes<const N: usize>(&self, paths: [&str; N]) -> [String; N] {
        paths.map(|path| {
            let node = self.must(SUPERUSER, Method::GET, &format!("node?path={path}"), "");
            let entries = node["acl"].as_array().unwrap().iter();
            Vec::from_iter(entries.map(|entry| entry["scheme"].as_str().unwrap())).join(" ")
        })
    }
}

#[test]
fn upload_names_an_opened_acl_first_and_can_leave_it_alone() {
    let trial = Trial::public(|_| {});
    let keys = Vec::from_iter((0..60).map(|number| format!("/app/key{number:02}")));
    let paths = Vec::from_iter(
        ["/app"]
            .into_iter()
            .chain(keys.iter().map(String::as_str))
            .chain(["/app/token"]),
    );
    trial.create("/app&access=open", "/app");
    trial.create("/app/token&access=own", "old");
    let export = file(&paths, OPEN);

    let preview = trial.must(ALICE, Method::POST, "subtree?overwrite=true&dryRun=true", &export);
    assert_eq!(preview["firstNodes"][0]["path"], "/app/token");
    let group = json!({
        "kind": "changed", "opens": true, "nodes": 1, "paths": ["/app/token"],
        "removed": ["digest: alice (everything)"], "added": ["Everybody (everything)"],
    });
    assert_eq!(
        preview["acls"],
        json!({ "changed": 1, "opened": 1, "kept": 0, "created": 0, "groups": [group] })
    );

    let done = trial.must(ALICE, Method::POST, "subtree?overwrite=true&keepAcls=true", &export);
    assert_eq!(
        [&done["updated"], &done["acls"]["changed"], &done["acls"]["kept"]],
        [1, 0, 1]
    );
    let (_, token) = trial.read(ALICE, "node?path=/app/token");
    assert_eq!([&token["stat"]["version"], &token["stat"]["aversion"]], [1, 0]);
    trial.must(ALICE, Method::POST, "subtree?overwrite=true", &export);
    assert_eq!(trial.schemes(["/app/token"]), ["world"], "the default of the route");
}

#[test]
fn preview_counts_all_changes_and_keeps_those_that_open_a_node() {
    let trial = Trial::start();
    let mut client = trial.client();
    client.create("/a", b"");
    for number in 0..70 {
        let (path, own) = (
            format!("/a/{number:02}"),
            Acl::new(1, "ip", &format!("10.0.0.{number}")),
        );
        let everybody = if number == 69 { 17 } else { 31 };
        client.create(&path, b"");
        client
            .must(&Op::set_acl(path, [own, Acl::new(everybody, "world", "anyone")]))
            .unwrap();
    }
    let acls = &trial.must(ALICE, Method::PUT, "subtree?path=/a&dryRun=true", OPEN)["acls"];
    assert_eq!([&acls["changed"], &acls["opened"]], [70, 1]);
    assert_eq!(acls["groups"][0]["paths"], json!(["/a/69"]));
}

#[test]
fn preview_warns_of_an_open_child_of_a_protected_node() {
    let trial = Trial::start();
    trial.create("/own&access=own", "");
    let preview = trial.must(ALICE, Method::POST, "subtree?dryRun=true", &file(&["/own/a"], OPEN));
    assert_eq!(preview["acls"]["groups"][0]["paths"], json!(["/own/a"]));
    let preview = trial.must(ALICE, Method::POST, "subtree?dryRun=true", &file(&["/own/a/b"], OWN));
    assert_eq!(
        preview["warnings"],
        json!(["These missing parents get the ACL of /own: /own/a."])
    );
}

#[test]
fn preview_names_an_overwrite_among_many_new_nodes_and_the_acl_that_a_new_node_brings() {
    let trial = Trial::public(|_| {});
    trial.create("/app/z&access=open&parents=true", "old");
    let keys = Vec::from_iter((0..60).map(|number| format!("/app/key{number:02}")));
    let paths = Vec::from_iter(keys.iter().map(String::as_str).chain(["/app/z"]));
    trial.must(ALICE, Method::PUT, "node?path=/app&version=0", "/app");
    let export = file(&[&["/app"], &paths[..]].concat(), OPEN);
    let preview = trial.must(ALICE, Method::POST, "subtree?overwrite=true&dryRun=true", &export);
    assert_eq!(preview["firstNodes"][0]["path"], "/app/z");

    let foreign = r#"[{"scheme":"ip","id":"10.0.0.0/8","perms":"cdrwa"}]"#;
    let preview = trial.must(ALICE, Method::POST, "subtree?dryRun=true", &file(&["/app/db"], foreign));
    assert_eq!(
        preview["acls"]["groups"][0]["added"],
        json!(["ip: 10.0.0.0/8 (everything)"])
    );
}

#[test]
fn preview_shows_no_more_of_an_acl_than_a_client_would_get() {
    let trial = Trial::start();
    trial.create("/a&access=readable", "");
    trial.create("/a/hidden&access=own", "");
    let bob = From {
        login: Some("bob:pw"),
        ..ALICE
    };
    let preview = |options: &str, export: &str| {
        trial.must(
            bob,
            Method::POST,
            &format!("subtree?dryRun=true&overwrite=true{options}"),
            export,
        )
    };
    let shown = preview("", &file(&["/a/hidden"], OPEN))["acls"].to_string();
    assert!(shown.contains("may not read") && !shown.contains("alice"), "{shown}");
    // The right hash and a wrong one get the same answer.
    let export = trial.download(ALICE, "/a").1;
    assert_eq!(
        preview("&keepAcls=true", &export)["acls"],
        preview("&keepAcls=true", &export.replace("alice:", "alice:x"))["acls"]
    );
}

#[test]
fn new_child_and_its_missing_parents_can_get_the_acl_of_the_nearest_parent() {
    let trial = Trial::public(|_| {});
    trial.create("/app&access=readable", "");
    trial.must(
        ALICE_ELSEWHERE,
        Method::POST,
        "node?path=/app/a/b&access=parent&parents=true",
        "",
    );
    let acl = |path| trial.read(ALICE, &format!("node?path={path}")).1["acl"].clone();
    assert_eq!([acl("/app/a"), acl("/app/a/b")], [acl("/app"), acl("/app")]);
}

#[test]
fn acl_of_a_subtree_replaces_only_the_acls_that_its_preview_has_shown() {
    let trial = Trial::public(|_| {});
    trial.create("/app/a/b&access=open&parents=true", "");
    let confirmed = || {
        let preview = trial.must(ALICE, Method::PUT, "subtree?path=/app&dryRun=true", OWN);
        format!("subtree?path=/app&compared={}", preview["compared"].as_str().unwrap())
    };
    let outdated = confirmed();
    trial.create("/app/other&access=readable", "");
    trial.assert_refused(ALICE, Method::PUT, &outdated, OWN, 409);
    let current = confirmed();
    // More nodes than one group of writes, with an ACL that the preview has shown.
    let late = (0..300).map(|number| Op::create(format!("/app/late{number}"), ""));
    trial.client().must(&Op::Multi(late.collect())).unwrap();
    assert_eq!(trial.must(ALICE, Method::PUT, &current, OWN)["changed"], 304);
    assert_eq!(
        trial.schemes(["/app", "/app/a/b", "/app/other", "/app/late99", "/"]),
        ["digest", "digest", "digest", "digest", "world"]
    );
    assert_eq!(trial.must(ALICE, Method::PUT, "subtree?path=/app", OWN)["changed"], 0);
}

#[test]
fn acl_of_a_subtree_is_refused_as_a_whole_and_names_what_the_caller_loses() {
    let trial = Trial::public(|_| {});
    trial.create("/own/a&access=own&parents=true", "");
    let readable = r#"[{"scheme":"world","id":"anyone","perms":"rwcd"}]"#;
    assert_eq!(
        trial.must(ALICE, Method::PUT, "subtree?path=/own&dryRun=true", readable)["loses"],
        json!(["administer"])
    );
    trial.create("/own/open&access=open", "");
    trial.assert_refused(ALICE_ELSEWHERE, Method::PUT, "subtree?path=/own", OWN, 403);
    trial.must(ALICE, Method::PUT, "acl?path=/own/open&version=0", readable);
    let why = trial.assert_refused(ALICE, Method::PUT, "subtree?path=/own", OPEN, 403);
    assert!(why.contains("/own/open "), "{why}");
    trial.assert_refused(SUPERUSER, Method::PUT, "subtree?path=/zookeeper", OWN, 400);
    trial.assert_refused(SUPERUSER, Method::PUT, "subtree?path=/own", "[]", 400);
}
