//! Copies, moves, and values as plain files.

use std::sync::atomic::{AtomicBool, Ordering};

use zebu_testkit::client::{Acl, Mode};

use super::*;

/// Starts a server with a subtree that has null data, a version, a sequence counter and a protected node.
fn with_subtree() -> Trial {
    let trial = Trial::public(|_| {});
    trial.create("/app/queue/item-&access=open&parents=true&kind=sequential", "1");
    trial.create("/app/queue/item-&access=open&kind=sequential", "\0\r\n");
    trial.must(
        ALICE,
        Method::DELETE,
        "node?path=/app/queue/item-0000000000&version=0",
        "",
    );
    trial.create("/app/db&access=own", "secret");
    trial.must(ALICE, Method::PUT, "node?path=/app/db&version=0&null=true", "");
    trial
}

#[test]
fn copy_and_move_keep_data_acls_versions_and_counters() {
    let trial = with_subtree();
    let export = trial.download(ALICE, "/app").1;
    for route in ["copy?path=/app&to=/copy", "move?path=/copy&to=/deep/moved"] {
        let nodes = trial.read(ALICE, "status").1["nodes"].clone();
        let preview = trial.must(ALICE, Method::POST, &format!("{route}&dryRun=true"), "");
        assert_eq!(trial.read(ALICE, "status").1["nodes"], nodes);
        assert_eq!(
            trial.must(ALICE, Method::POST, route, "")["created"],
            preview["created"]
        );
    }
    assert_eq!(
        trial.download(ALICE, "/deep/moved").1.replace("/deep/moved", "/app"),
        export
    );
    assert_eq!(
        (trial.download(ALICE, "/app").1, trial.download(ALICE, "/copy").0),
        (export, 404)
    );
}

#[test]
fn existing_target_needs_a_choice_and_a_move_overwrites_nothing() {
    let trial = with_subtree();
    trial.create("/other/db&access=readable&parents=true", "theirs");
    let before = trial.download(ALICE, "/").1;
    for route in [
        "copy?path=/app&to=/other",
        "move?path=/app&to=/other",
        "move?path=/app&to=/other&merge=true",
    ] {
        assert_eq!(trial.call(ALICE, Method::POST, route, "").0, 409, "{route}");
    }
    trial.assert_refused(ALICE, Method::POST, "move?path=/app&to=/other&overwrite=true", "", 400);
    assert_eq!(trial.download(ALICE, "/").1, before);

    let merged = trial.must(ALICE, Method::POST, "copy?path=/app&to=/other&merge=true", "");
    assert_eq!([&merged["created"], &merged["kept"]], [2, 2]);
    let overwrite = "copy?path=/app&to=/other&overwrite=true&keepAcls=true";
    let preview = trial.must(ALICE, Method::POST, &format!("{overwrite}&dryRun=true"), "");
    trial.must(
        ALICE,
        Method::PUT,
        "node?path=/app/db&version=-1",
        "changed since the preview",
    );
    let outdated = format!("{overwrite}&compared={}", preview["compared"].as_str().unwrap());
    assert_eq!(trial.call(ALICE, Method::POST, &outdated, "").0, 409);
    assert_eq!(trial.must(ALICE, Method::POST, overwrite, "")["updated"], 1);
    assert_eq!(trial.schemes(["/other/db"]), ["digest world"]);
}

#[test]
fn what_the_commands_refuse_is_refused_before_anything_changes() {
    let trial = with_subtree();
    let mut owner = trial.client();
    owner.create_as("/app/queue/holder", b"", Mode::Ephemeral);
    trial.create("/masked&access=readable", "");
    trial.create("/fixed/child&access=open&parents=true", "");
    owner
        .must(&Op::set_acl("/fixed", [Acl::new(1, "world", "anyone")]))
        .unwrap();
    trial.create("/a/b/b&access=open&parents=true", "");
    let bob = From {
        login: Some("bob:pw"),
        ..ALICE
    };
    for (from, route, status) in [
        (ALICE, "copy?path=/app&to=/app/below", 400),
        (ALICE, "copy?path=/a/b&to=/a&overwrite=true", 400),
        (ALICE, "move?path=/a/b&to=/a&merge=true", 400),
        (ALICE, "move?path=/a&to=/a", 400),
        (ALICE, "move?path=/zookeeper/quota&to=/new", 400),
        (ALICE, "move?path=/a&to=/zookeeper/new", 400),
        (ALICE, "copy?path=/a&to=new", 400),
        (ALICE, "copy?path=/missing&to=/new", 404),
        (ALICE, "move?path=/app&to=/new", 409),
        (ALICE, "copy?path=/app/queue/holder&to=/new", 409),
        (ALICE, "move?path=/fixed&to=/new", 403),
        (bob, "copy?path=/app&to=/new", 403),
        (bob, "copy?path=/masked&to=/new", 403),
    ] {
        trial.assert_refused(from, Method::POST, route, "", status);
    }
    assert_eq!(
        trial.must(ALICE, Method::POST, "copy?path=/app&to=/new", "")["ephemeral"],
        1
    );
}

#[test]
fn remote_user_must_be_named_at_the_source_and_at_the_target_of_a_move() {
    let trial = Trial::public(|_| {});
    trial.create("/own/a/b&access=own&parents=true", "");
    trial.create("/open/a&access=open&parents=true", "");
    for route in ["move?path=/own/a&to=/open/b", "move?path=/open/a&to=/own/b"] {
        trial.assert_refused(ALICE_ELSEWHERE, Method::POST, route, "", 403);
    }
    trial.must(ALICE_ELSEWHERE, Method::POST, "move?path=/own/a&to=/own/b", "");
}

#[test]
fn copy_move_and_upload_keep_a_container() {
    let trial = Trial::start();
    trial.create("/a/box&access=open&parents=true&kind=container", "");
    let export = trial.download(ALICE, "/a").1;
    assert!(export.starts_with("{\"zebuExport\":3}\n"), "{export}");
    for (route, target) in [
        ("copy?path=/a&to=", "/b"),
        ("subtree?path=", "/c"),
        ("move?path=/a&to=", "/d"),
    ] {
        trial.must(ALICE, Method::POST, &format!("{route}{target}"), &export);
        assert_eq!(
            trial.download(ALICE, target).1.replace(&format!("\"{target}"), "\"/a"),
            export
        );
    }
}

#[test]
fn download_beside_a_writer_has_one_moment_unless_a_mixed_state_is_accepted() {
    let trial = Trial::start();
    let mut writer = trial.client();
    let paths = ["/app".to_owned()]
        .into_iter()
        .chain((1000..3000).map(|number| format!("/app/{number}")));
    writer
        .must(&Op::Multi(paths.map(|path| Op::create(path, "")).collect()))
        .unwrap();
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for number in (0..1_000_000).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                let sets = ["/app/1000", "/app/2999"].map(|path| Op::set(path, number.to_string(), -1));
                writer.must(&Op::Multi(sets.into())).unwrap();
            }
        });
        let (mut status, mut is_torn) = (200, false);
        while status == 200 && !is_torn {
            let export;
            (status, export) = trial.download(ALICE, "/app");
            let data = |path: &str| {
                export
                    .lines()
                    .find_map(|line| line.split_once(path))
                    .map(|(_, rest)| rest)
            };
            is_torn = status == 200 && data("/app/1000") != data("/app/2999");
        }
        let accepted = trial.download(ALICE, "/app&mixed=true").0;
        is_done.store(true, Ordering::Relaxed);
        assert_eq!((is_torn, status, accepted), (false, 409, 200));
    });
}

#[test]
fn preview_names_the_open_parents_that_will_be_created() {
    let trial = Trial::start();
    trial.create("/a&access=own", "");
    for kind in ["copy", "move"] {
        let warnings = |to| {
            trial.must(ALICE, Method::POST, &format!("{kind}?path=/a&to={to}&dryRun=true"), "")["warnings"].clone()
        };
        let expected = "These missing parents get an ACL that lets everybody do everything: /x, /x/y.";
        assert_eq!([warnings("/x/y/a"), warnings("/b")], [json!([expected]), json!([])]);
    }
}

#[test]
fn preview_of_a_move_names_the_acl_that_forbids_it() {
    let trial = Trial::start();
    trial.create("/open/a&access=open&parents=true", "");
    trial.create("/readable&access=readable", "");
    trial.create("/readable/a&access=open", "");
    trial.create("/other&access=open", "");
    trial.create("/other/a&access=own", "secret");
    let bob = From {
        login: Some("bob:pw"),
        ..ALICE
    };
    for (route, cause) in [
        ("path=/readable/a&to=/new", "The ACL of /readable "),
        ("path=/open&to=/readable/new/deep", "The ACL of /readable "),
        ("path=/other&to=/new", "The ACL of /other/a "),
        ("path=/open&to=/other&merge=true", "/other/a has an ACL "),
    ] {
        let (_, answer) = trial.call(bob, Method::POST, &format!("move?{route}&dryRun=true"), "");
        assert!(
            answer["error"].as_str().is_some_and(|why| why.starts_with(cause)),
            "{route}: {answer}"
        );
    }
}

#[test]
fn value_is_downloaded_whole_by_those_who_may_read_it() {
    let trial = Trial::with(|config| config.limits.jute_max_buffer_bytes = 4 << 20);
    let data = "<script>\0\r\n".repeat(200_000);
    trial.create("/a&access=own", &data);
    assert_eq!(trial.read(NOBODY, "value?path=/a").0, 403);
    let response = trial.respond(ALICE, Method::GET, "/console/data/value?path=/a", "");
    assert_eq!(response.headers[header::CONTENT_DISPOSITION], "attachment");
    assert!(matches!(response.content, Content::Whole(bytes) if bytes == data));
}

#[test]
fn missing_parents_of_a_copy_a_move_and_an_upload_take_the_acl_of_the_nearest_ancestor() {
    let trial = with_subtree();
    trial.create("/vault&access=own", "");
    let export = trial.download(ALICE, "/app").1;
    let acl = |path: &str| trial.read(ALICE, &format!("node?path={path}")).1["acl"].clone();
    for (route, parent) in [
        ("copy?path=/app&to=/vault/a/b/app", "/vault/a"),
        ("subtree?path=/vault/c/b/app", "/vault/c"),
        ("move?path=/app&to=/vault/d/b/app", "/vault/d"),
    ] {
        trial.must(ALICE, Method::POST, route, &export);
        assert_eq!(
            [acl(parent), acl(&format!("{parent}/b"))],
            [acl("/vault"), acl("/vault")],
            "{route}"
        );
    }
    assert_ne!(acl("/vault"), acl("/"));
}
