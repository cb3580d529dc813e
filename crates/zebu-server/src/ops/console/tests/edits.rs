//! Changes of nodes, ACLs, subtrees and sessions.

use zebu_testkit::client::{Acl, Mode};

use super::*;

pub(super) const OPEN: &str = r#"[{"scheme":"world","id":"anyone","perms":"cdrwa"}]"#;
pub(super) const OWN: &str = r#"[{"scheme":"auth","id":"","perms":"cdrwa"}]"#;

/// Returns an export whose nodes have their paths as data.
pub(super) fn file(paths: &[&str], acl: &str) -> String {
    let line = |path: &&str| format!("{{\"path\":\"{path}\",\"data\":\"{path}\",\"acl\":{acl}}}\n");
    format!(
        "{{\"zebuExport\":2}}\n{}{{\"end\":true}}\n",
        String::from_iter(paths.iter().map(line))
    )
}

impl Trial {
    pub(super) fn download(&self, from: From, path: &str) -> (u16, String) {
        let response = self.respond(from, Method::GET, &format!("/console/data/export?path={path}"), "");
        let Content::Whole(bytes) = response.content else {
            panic!("the file comes in portions");
        };
        (response.status.as_u16(), String::from_utf8(bytes.to_vec()).unwrap())
    }

    pub(super) fn last_zxid(&self) -> zebu_proto::Zxid {
        self.server.shared.replica.read().tree().last_zxid()
    }

    /// Asserts that a request is refused, and that not even a session was opened for it.
    pub(super) fn assert_refused(&self, from: From, method: Method, document: &str, data: &str, status: u16) -> String {
        let before = self.last_zxid();
        let (found, answer) = self.call(from, method, document, data);
        assert_eq!((found, self.last_zxid()), (status, before), "{document}: {answer}");
        answer["error"].as_str().unwrap().to_owned()
    }
}

#[test]
fn stranger_changes_nothing_by_any_route() {
    let trial = Trial::public(|_| {});
    trial.create("/open/child&access=open&parents=true", "");
    let owner = trial.client();
    let nameless = From {
        login: None,
        ..STRANGER
    };
    for (method, document, data) in [
        (Method::POST, "node?path=/open/a/b&parents=true", ""),
        (Method::PUT, "node?path=/open&version=-1", "x"),
        (Method::DELETE, "node?path=/open/child&version=-1", ""),
        (Method::PUT, "acl?path=/open&version=-1", OWN),
        (Method::DELETE, "subtree?path=/open&version=-1", ""),
        (Method::DELETE, "subtree?path=/open&version=-1&onlyBelow=true", ""),
        (Method::PUT, "subtree?path=/open", OWN),
        (Method::POST, "copy?path=/open&to=/new", ""),
        (Method::POST, "copy?path=/open/child&to=/open&overwrite=true", ""),
        (Method::POST, "move?path=/open&to=/new", ""),
        (Method::POST, "node?path=/open/a&access=parent", ""),
        (Method::POST, "subtree", &file(&["/new"], OWN)),
        (Method::POST, "subtree?path=/deep/new", &file(&["/new"], OWN)),
        (Method::POST, "subtree?overwrite=true", &file(&["/open"], OWN)),
        (Method::POST, "subtree?dryRun=true", &file(&["/"], OWN)),
        (Method::DELETE, &format!("session?id={:#x}", owner.id()), ""),
    ] {
        trial.assert_refused(STRANGER, method.clone(), document, data, 403);
        trial.assert_refused(nameless, method.clone(), document, data, 401);
        trial.assert_refused(NOBODY, method, document, data, 401);
    }
}

#[test]
fn remote_user_must_be_named_for_every_node_of_a_subtree() {
    let trial = Trial::public(|_| {});
    trial.create("/own/app/deep&access=own&parents=true", "");
    trial.create("/own/app/deep/open/child&access=open&parents=true", "");
    let (delete, upload) = ("subtree?path=/own/app&version=0", "subtree?overwrite=true");
    let why = trial.assert_refused(ALICE_ELSEWHERE, Method::DELETE, delete, "", 403);
    assert!(why.contains("/own/app/deep/open "), "{why}");
    for refused in [
        file(&["/own/app/deep", "/own/app/deep/open"], OWN),
        file(&["/own/app/deep/open/new"], OWN),
        file(&["/own/new", "/own/new/child"], OPEN),
        file(&["/own/app/deep/open/missing/new"], OWN),
    ] {
        trial.assert_refused(ALICE_ELSEWHERE, Method::POST, upload, &refused, 403);
    }
    let create = "node?path=/own/a/b&access=open&parents=true";
    trial.assert_refused(ALICE_ELSEWHERE, Method::POST, create, "", 403);

    let permitted = file(&["/own/app", "/own/app/new", "/own/app/new/child"], OWN);
    assert_eq!(
        trial.must(ALICE_ELSEWHERE, Method::POST, upload, &permitted)["created"],
        2
    );
    trial.must(
        ALICE,
        Method::DELETE,
        "node?path=/own/app/deep/open/child&version=0",
        "",
    );
    let delete = "subtree?path=/own/app&version=1";
    assert_eq!(trial.must(ALICE_ELSEWHERE, Method::DELETE, delete, "")["deleted"], 5);
}

#[test]
fn local_visitor_of_a_server_without_a_file_needs_no_login() {
    let trial = Trial::public(|config| config.file = None);
    let create = "node?path=/a/b&access=open&parents=true";
    let behind = From {
        uses_proxy: true,
        ..NOBODY
    };
    trial.assert_refused(behind, Method::POST, create, "", 401);
    trial.must(NOBODY, Method::POST, create, "");
    let needs_login = [NOBODY, behind].map(|from| trial.read(from, "status").1["needsLogin"].clone());
    assert_eq!(needs_login, [false, true]);
}

#[test]
fn wrong_password_of_the_superuser_is_no_login() {
    let trial = Trial::public(|_| {});
    let wrong = From {
        login: Some("super:wrong"),
        ..NOBODY
    };
    assert_eq!(trial.read(wrong, "user").1["code"], "AuthFailed");
    assert_eq!(trial.read(SUPERUSER, "user").1["isSuper"], true);
}

#[test]
fn node_that_was_created_again_is_not_taken_for_the_one_that_was_seen() {
    let trial = Trial::start();
    trial.create("/a&access=open", "first");
    let (_, seen) = trial.read(NOBODY, "node?path=/a");
    let expected = format!("path=/a&version=0&czxid={}", seen["stat"]["czxid"].as_str().unwrap());
    trial.must(ALICE, Method::DELETE, &format!("node?{expected}"), "");
    trial.create("/a&access=open", "second");
    for (method, name) in [
        (Method::PUT, "node"),
        (Method::PUT, "acl"),
        (Method::DELETE, "node"),
        (Method::DELETE, "subtree"),
    ] {
        let (_, answer) = trial.call(ALICE, method, &format!("{name}?{expected}"), OPEN);
        assert_eq!(answer["code"], "Outdated", "{name}");
    }
}

#[test]
fn acl_is_set_with_hashed_passwords_and_names_what_the_caller_loses() {
    let trial = Trial::start();
    trial.create("/a&access=open", "");
    let for_bob = r#"[{"scheme":"digest","id":"bob","password":"pw","perms":"cdrwa"},
        {"scheme":"world","id":"anyone","perms":"rw"}]"#;
    let loses = |acl| trial.must(ALICE, Method::PUT, "acl?path=/a&version=0&dryRun=true", acl)["loses"].clone();
    assert_eq!(
        [loses(OWN), loses(for_bob)],
        [json!([]), json!(["create", "delete", "administer"])]
    );
    for invalid in ["[]", "{", &OPEN.replace("world", "ip"), &OPEN.replace("cdrwa", "x")] {
        trial.assert_refused(ALICE, Method::PUT, "acl?path=/a&version=0", invalid, 400);
    }
    trial.must(ALICE, Method::PUT, "acl?path=/a&version=0", for_bob);
    let bob = From {
        login: Some("bob:pw"),
        ..ALICE
    };
    trial.assert_refused(ALICE, Method::PUT, "acl?path=/a&version=1", OPEN, 403);
    trial.must(bob, Method::PUT, "acl?path=/a&version=1", OPEN);
}

#[test]
fn subtree_is_previewed_downloaded_deleted_and_uploaded_again() {
    let trial = Trial::start();
    trial.create("/app/db&access=own&parents=true", "line\r\n\0");
    trial.create("/app/queue/item-&access=open&parents=true&kind=sequential", "1");
    trial.must(ALICE, Method::PUT, "node?path=/app/db&version=0&null=true", "");
    let mut owner = trial.client();
    owner.create_as("/app/queue/holder", b"12", Mode::Ephemeral);
    let (_, preview) = trial.read(ALICE, "subtree?path=/app");
    let ephemeral = json!({ "path": "/app/queue/holder", "session": format!("{:#x}", owner.id()) });
    let moment = trial.last_zxid().to_string();
    assert_eq!(
        preview,
        json!({ "nodes": 5, "bytes": 3, "ephemerals": 1, "firstEphemerals": [ephemeral], "compared": moment })
    );
    assert_eq!(
        [
            trial.download(NOBODY, "/app").0,
            trial.read(NOBODY, "subtree?path=/app").0
        ],
        [403; 2]
    );

    let (_, export) = trial.download(ALICE, "/app");
    assert_eq!(export.lines().count(), 6, "{export}");
    assert_eq!(
        trial.must(ALICE, Method::DELETE, "subtree?path=/app&version=0", "")["deleted"],
        5
    );
    assert_eq!(
        trial.must(ALICE, Method::POST, "subtree?dryRun=true", &export)["created"],
        4
    );
    assert_eq!(trial.read(ALICE, "node?path=/app").0, 404);
    trial.must(
        ALICE,
        Method::POST,
        "subtree",
        &format!("\u{feff}{}", export.replace('\n', "\r\n")),
    );
    assert_eq!(trial.download(ALICE, "/app").1, export);
    assert_eq!(
        trial.must(ALICE, Method::POST, "subtree?path=/x/copy", &export)["created"],
        5
    );
}

#[test]
fn children_are_deleted_without_their_parent_and_without_the_right_to_delete_it() {
    let trial = Trial::public(|_| {});
    trial.create("/queue/item-&access=own&parents=true&kind=sequential", "1");
    trial.create("/queue/a/b&access=own&parents=true", "23");
    trial.must(ALICE, Method::PUT, "node?path=/queue&version=0", "kept");
    trial.assert_refused(
        ALICE_ELSEWHERE,
        Method::DELETE,
        "subtree?path=/queue&version=1",
        "",
        403,
    );
    trial.assert_refused(
        SUPERUSER,
        Method::DELETE,
        "subtree?path=/&version=-1&onlyBelow=true",
        "",
        400,
    );

    let route = "subtree?path=/queue&onlyBelow=true";
    let preview = trial.must(ALICE_ELSEWHERE, Method::GET, route, "");
    assert_eq!([&preview["nodes"], &preview["bytes"]], [3, 3]);
    let delete = |version| {
        trial.call(
            ALICE_ELSEWHERE,
            Method::DELETE,
            &format!("{route}&version={version}"),
            "",
        )
    };
    assert_eq!(delete(0).0, 409);
    assert_eq!([&delete(1).1["deleted"], &delete(1).1["deleted"]], [3, 0]);
    assert_eq!(trial.read(ALICE, "node?path=/queue").1["stat"]["dataLength"], 4);
    let next = trial.must(ALICE, Method::POST, "node?path=/queue/item-&kind=sequential", "");
    assert_eq!(next["path"], "/queue/item-0000000002");
}

#[test]
fn upload_overwrites_no_change_that_its_preview_did_not_show() {
    let trial = Trial::start();
    let export = file(&["/a", "/a/b"], OPEN);
    trial.must(ALICE, Method::POST, "subtree", &export);
    let confirmed = || {
        let preview = trial.must(ALICE, Method::POST, "subtree?overwrite=true&dryRun=true", &export);
        format!(
            "subtree?overwrite=true&compared={}",
            preview["compared"].as_str().unwrap()
        )
    };
    let outdated = confirmed();
    trial.must(ALICE, Method::PUT, "node?path=/a/b&version=0", "newer");
    assert_eq!(trial.call(ALICE, Method::POST, &outdated, &export).0, 409);
    assert_eq!(trial.must(ALICE, Method::POST, &confirmed(), &export)["updated"], 1);
}

#[test]
fn download_does_not_reveal_or_lose_password_hashes() {
    let trial = Trial::start();
    trial.create("/a&access=readable", "");
    assert_eq!(trial.download(NOBODY, "/a").0, 403);
    assert!(trial.download(ALICE, "/a").1.contains("alice:"));
}

#[test]
fn what_cannot_be_done_is_refused_before_anything_changes() {
    let trial = Trial::with(|config| config.limits.jute_max_buffer_bytes = 4096);
    trial.create("/a/b/c&access=open&parents=true", "");
    trial
        .client()
        .ask(&Op::set_acl("/a/b", vec![Acl::new(1, "world", "anyone")]));
    let (whole, long) = (file(&["/n", "/n/child"], OPEN), "x".repeat(17 << 20));
    for (method, document, data, status) in [
        (Method::DELETE, "subtree?path=/a&version=0", "", 403),
        (Method::DELETE, "subtree?path=/&version=-1", "", 400),
        (Method::DELETE, "subtree?path=/zookeeper/quota&version=-1", "", 400),
        (Method::POST, "subtree?path=/zookeeper/n", &whole, 400),
        (Method::POST, "subtree", &whole[..whole.len() - 13], 400),
        (Method::POST, "subtree", &file(&["/n", "/n/a/b"], OPEN), 400),
        (Method::POST, "subtree", &file(&[], OPEN), 400),
        (Method::POST, "subtree", &long, 413),
    ] {
        trial.assert_refused(ALICE, method, document, data, status);
    }
    let oversized = whole.replace("\"data\":\"/n/child", &format!("\"data\":\"{}", &long[..5000]));
    assert_eq!(trial.call(ALICE, Method::POST, "subtree", &oversized).0, 413);
    assert_eq!(trial.read(ALICE, "node?path=/n").0, 404);
}

#[test]
fn action_that_stops_halfway_says_what_was_done() {
    let trial = Trial::with(|config| config.limits.jute_max_buffer_bytes = 4096);
    let create = "node?path=/a/b/c&access=open&parents=true";
    let (_, answer) = trial.call(ALICE, Method::POST, create, &"x".repeat(4090));
    let text = answer["error"].as_str().unwrap();
    assert!(text.ends_with("These parents were created: /a, /a/b."), "{text}");

    // The server refuses the last node, whose scheme it does not know, in a later transaction than the first.
    let paths = Vec::from_iter((0..200).map(|number| format!("/a/n{number:03}")));
    let paths = Vec::from_iter(["/a"].into_iter().chain(paths.iter().map(String::as_str)));
    let last = "\"data\":\"/a/n199\",\"acl\":[{\"scheme\":\"";
    let export = file(&paths, OPEN).replace(last, &format!("{last}other"));
    let (_, answer) = trial.call(ALICE, Method::POST, "subtree", &export);
    assert!(
        answer["error"].as_str().unwrap().ends_with("Nothing was changed."),
        "{answer}"
    );
    let (_, answer) = trial.call(ALICE, Method::POST, "subtree?merge=true", &export);
    let text = answer["error"].as_str().unwrap();
    assert!(text.contains("/a/n199") && text.contains("is partly written"), "{text}");
    let created = trial.read(ALICE, "children?path=/a").1["total"].as_u64().unwrap() - 1;
    assert!(
        text.contains(&format!(" {created} of the 200 missing znodes")),
        "{text}"
    );
}

#[test]
fn sequential_children_follow_their_numbers_and_name_their_owners() {
    let trial = Trial::start();
    trial.create("/lock/at-1700000009123&access=open&parents=true", "");
    let mut owners = [(); 3].map(|()| trial.client());
    for (owner, name) in owners.iter_mut().zip(["/lock/z-", "/lock/a-", "/lock/m-"]) {
        owner.create_as(name, b"", Mode::EphemeralSequential);
    }
    let (_, list) = trial.read(NOBODY, "children?path=/lock&bySequence=true&from=1");
    let children = list["children"].as_array().unwrap().iter();
    let found = Vec::from_iter(children.map(|child| json!([child["number"], child["session"]])));
    let expected = (1..)
        .zip(&owners)
        .map(|(number, owner)| json!([number, format!("{:#x}", owner.id())]));
    assert_eq!(found, Vec::from_iter(expected));
    assert_eq!(
        trial
            .read(NOBODY, "children?path=/lock&bySequence=true&at=a-0000000002")
            .1["from"],
        2
    );
}

#[test]
fn pages_of_a_long_list_are_sorted() {
    let trial = Trial::start();
    let mut client = trial.client();
    client.create("/long", b"");
    let creates = (0..9000).map(|number| Op::create(format!("/long/{:04}", number * 7 % 9000), ""));
    assert_eq!(client.ask(&Op::Multi(creates.collect())).err, 0);
    let (_, list) = trial.read(NOBODY, "children?path=/long&from=4321&count=2");
    let names = [0, 1].map(|at| list["children"][at]["name"].clone());
    assert_eq!(
        (&list["total"], names),
        (&json!(9000), ["4321", "4322"].map(Value::from))
    );
}

#[test]
fn session_leads_to_the_nodes_that_the_caller_could_list_and_the_superuser_ends_it() {
    let trial = Trial::public(|_| {});
    trial.create("/own&access=own", "");
    let mut owner = Session::new(trial.server.client_address(), 2000);
    owner.ask(&Op::auth("digest", "alice:secret"));
    owner.create_as("/own/hidden", b"", Mode::Ephemeral);
    owner.create_as("/shown", b"", Mode::Ephemeral);
    let id = format!("id={:#x}", owner.id());
    let paths = |from| trial.read(from, &format!("ephemerals?{id}")).1["paths"].clone();
    assert_eq!(
        [NOBODY, ALICE].map(paths),
        [json!(["/shown"]), json!(["/own/hidden", "/shown"])]
    );
    assert_eq!(trial.call(ALICE, Method::DELETE, &format!("session?{id}"), "").0, 403);
    assert_eq!(
        trial.must(SUPERUSER, Method::DELETE, &format!("session?{id}"), "")["timeoutMs"],
        2000
    );
    assert_eq!(trial.call(SUPERUSER, Method::DELETE, "session?id=0x1", "").0, 404);
}
