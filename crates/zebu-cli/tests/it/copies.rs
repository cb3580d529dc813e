//! Tests that every way of copying keeps sequence counters and data versions, or says that it does not.

use std::collections::BTreeMap;
use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{fs, thread};

use serde_json::json;
use zebu_testkit::client::{Acl, Answer, Mode, Op, Session};
use zebu_testkit::random::Random;
use zebu_testkit::server::{Product, Server, ServerConfig};
use zebu_testkit::workspace::Workspace;

use crate::past::Scene;

const LOGIN: &str = "ann:secret";
const OPEN: &str = r#""acl":[{"scheme":"world","id":"anyone","perms":"cdrwa"}]"#;

/// Data, ACL, version and next sequence number, by the path below a root.
type Content = BTreeMap<String, (Option<Vec<u8>>, Vec<Acl>, i32, u32)>;

fn logged_in(scene: &Scene) -> Session {
    log_in(scene.session())
}

fn log_in(mut session: Session) -> Session {
    assert_eq!(session.ask(&Op::auth("digest", LOGIN)).err, 0);
    session
}

/// Reads the persistent nodes of a subtree.
fn content(session: &mut Session, root: &str) -> Content {
    let (mut content, mut pending) = (Content::new(), vec![String::new()]);
    while let Some(below) = pending.pop() {
        let path = format!("{root}{below}");
        let answers = [Op::Get, Op::GetAcl, Op::Children].map(|op| session.must(&op(path.clone())).unwrap());
        let [
            Answer::Data(data, stat),
            Answer::Acl(acl, _),
            Answer::Children(names, _),
        ] = answers
        else {
            panic!("{path}")
        };
        pending.extend(names.iter().map(|name| format!("{below}/{name}")));
        let counter = stat.cversion.wrapping_add(stat.num_children).cast_unsigned() / 2;
        content.extend((stat.ephemeral_owner == 0).then_some((below, (data, acl, stat.version, counter))));
    }
    content
}

/// Returns the version and the next sequence number of a node.
fn numbers(scene: &Scene, path: &str) -> (i32, u32) {
    let (.., version, counter) = content(&mut logged_in(scene), path)[""];
    (version, counter)
}

/// Grows a subtree by random requests, as an application would.
fn grow(session: &mut Session, root: &str, random: &mut Random) {
    let acls = [
        Acl::open(),
        vec![Acl::new(31, "auth", "")],
        vec![Acl::new(15, "world", "anyone")],
        vec![Acl::new(31, "auth", ""), Acl::new(1, "world", "anyone")],
    ];
    session.create(root, b"");
    let mut paths = vec![root.to_owned()];
    for turn in 0..random.below(60) {
        let (path, acl) = (random.pick(&paths).clone(), random.pick(&acls).clone());
        let data = [None, Some(vec![]), Some(vec![0xff, 0]), Some(vec![b'x'; 5000])];
        let data = random.pick(&data).clone();
        let times = *random.pick(&[1, 1, 2, 7, 90]);
        let mut create = |name: &str, mode| {
            let (path, data, acl) = (format!("{path}/{name}"), data.clone(), acl.clone());
            let Ok(Answer::Created { path: made, .. }) = session.must(&Op::Create { path, data, acl, mode }) else {
                panic!("{name}")
            };
            made
        };
        let ops = match random.below(6) {
            0 => {
                paths.push(create("n-", Mode::Sequential));
                continue;
            }
            // The name looks sequential, and is not.
            1 => {
                paths.push(create(&format!("own-{:010}", 500 + turn), Mode::Persistent));
                continue;
            }
            2 => vec![Op::delete(create("lock-", Mode::EphemeralSequential), -1)],
            3 => {
                let child = format!("{path}/gone");
                vec![[Op::create(&child, ""), Op::delete(&child, -1)]; times].concat()
            }
            _ => vec![
                Op::Set {
                    path,
                    data,
                    version: -1
                };
                times
            ],
        };
        assert_eq!(session.must(&Op::Multi(ops)).unwrap().multi_failure(), None);
    }
}

/// How a [`relay`] differs from a direct connection.
#[derive(Clone, Copy)]
struct Detour {
    /// How many requests may have floors. Later ones are refused, as by a Java leader.
    floors: usize,
    /// Whether every third transaction, up to six times, loses its reply with the connection.
    loses_replies: bool,
}

const DIRECT: Detour = Detour {
    floors: usize::MAX,
    loses_replies: false,
};
const LIKE_JAVA: Detour = Detour { floors: 0, ..DIRECT };

/// Starts a relay to the scene's server.
fn relay(scene: &Scene, detour: Detour) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (own, server) = (listener.local_addr().unwrap(), scene.server.address());
    let counts = Arc::new([0, 0].map(AtomicUsize::new));
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let counts = counts.clone();
            thread::spawn(move || forward(client, TcpStream::connect(server)?, detour, &counts));
        }
    });
    own
}

fn forward(mut client: TcpStream, mut server: TcpStream, detour: Detour, counts: &[AtomicUsize; 2]) -> io::Result<()> {
    let [floors, transactions] = counts;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (mut from, mut to) = (server.try_clone()?, client.try_clone()?);
    thread::spawn(move || io::copy(&mut from, &mut to));
    loop {
        let mut length = [0; 4];
        client.read_exact(&mut length)?;
        let mut body = vec![0; u32::from_be_bytes(length) as usize];
        client.read_exact(&mut body)?;
        let find = |body: &[u8]| body.windows(10).position(|word| word == b"zebu:raise");
        if let Some(at) = find(&body).filter(|_| floors.fetch_add(1, Ordering::Relaxed) >= detour.floors) {
            body[at] = b'Z';
        }
        let is_multi = body[4..8] == 14_i32.to_be_bytes();
        if detour.loses_replies
            && is_multi
            && [1, 4, 7, 10, 13, 16].contains(&transactions.fetch_add(1, Ordering::Relaxed))
        {
            client.shutdown(Shutdown::Both)?;
        }
        server.write_all(&[&length[..], &body].concat())?;
    }
}

fn write_export(scene: &Scene, format: u8, nodes: &[&str]) {
    let lines: Vec<String> = nodes.iter().map(|fields| format!("{{{fields},{OPEN}}}\n")).collect();
    let text = format!("{{\"zebuExport\":{format}}}\n{}{{\"end\":true}}\n", lines.concat());
    fs::write(scene.dir.path().join("export"), text).unwrap();
}

#[test]
fn every_way_of_copying_a_random_tree_gives_the_same_data_acls_versions_and_counters() {
    let (source, other) = (Scene::new(""), Scene::new(""));
    fs::write(source.dir.path().join("login"), LOGIN).unwrap();
    let (mut here, mut there) = (logged_in(&source), logged_in(&other));
    let mut trees = Vec::new();
    for seed in zebu_seeds::seeds(12) {
        let detour = if seed % 2 == 0 { DIRECT } else { LIKE_JAVA };
        let [near, far] = [&source, &other].map(|scene| format!("--auth-file login -s {}", relay(scene, detour)));
        let root = format!("/tree{seed}");
        grow(&mut here, &root, &mut Random::new(seed));
        // `mv` copies and then deletes a tree that is too large for one transaction.
        for name in ["large", "larger"].iter().filter(|_| seed % 3 == 0) {
            here.create(&format!("{root}/{name}"), &vec![b'x'; 300_000]);
        }
        let expected = content(&mut here, &root);
        for line in [
            format!("zebu shell {near} cp {root} /cp{seed}"),
            format!("zebu shell {near} export {root} | zebu shell {far} import /piped{seed}"),
            format!("zebu shell --from data export {root} | zebu shell {far} import /past{seed}"),
            format!("zebu restore --from data --path {root} {far}"),
            format!("zebu shell {near} mv {root} /mv{seed}"),
        ] {
            source.run(&line, 0);
        }
        for (session, names) in [(&mut here, &["cp", "mv"][..]), (&mut there, &["piped", "past", "tree"])] {
            for name in names {
                assert_eq!(
                    content(session, &format!("/{name}{seed}")),
                    expected,
                    "{name}, seed {seed}"
                );
            }
        }
        // What a server shows is what it hands out.
        let next = format!("Created {root}/n-{:010}", expected[""].3);
        source.says(&format!("zebu shell {far} create -s {root}/n-"), 0, &next);
        trees.push((format!("/mv{seed}"), expected));
    }

    let empty = Scene::new("");
    let far = format!("--auth-file login -s {}", empty.server.address());
    source.run("zebu backup save --config zoo.cfg --to backup", 0);
    source.run(&format!("zebu restore --from backup --path / {far}"), 0);
    source.run("zebu restore --from backup --data-dir new/data", 0);
    let workspace = Workspace::locate().with_zebu_binary(env!("CARGO_BIN_EXE_zebu").into());
    let config = ServerConfig::new().unwrap();
    let whole = Server::start(&workspace, Product::Zebu, &source.dir.path().join("new"), &config).unwrap();
    for (name, server) in [("--path", &empty.server), ("--data-dir", &whole)] {
        let mut session = log_in(Session::new(server.address(), 600_000));
        for (root, expected) in &trees {
            assert!(content(&mut session, root) == *expected, "{name}: {root}");
        }
    }
}

#[test]
#[ignore = "long form: starts many processes"]
fn lost_replies_raise_no_number_twice() {
    let scene = Scene::new("");
    let node = |n| {
        format!(
            r#""path":"/a/{n}","data":"{}","version":{},"counter":{}"#,
            "x".repeat(30_000),
            1 + n % 9,
            40 * n
        )
    };
    let nodes: Vec<String> = (0..40).map(node).collect();
    let root = r#""path":"/a","version":3000,"counter":4000"#;
    write_export(
        &scene,
        2,
        &[&[root][..], &Vec::from_iter(nodes.iter().map(String::as_str))].concat(),
    );
    scene.run("zebu shell -s $S import export", 0);
    let expected = content(&mut scene.session(), "/a");
    for (name, detour) in [("/at-once", DIRECT), ("/in-steps", LIKE_JAVA)] {
        let server = relay(
            &scene,
            Detour {
                loses_replies: true,
                ..detour
            },
        );
        scene.run(&format!("zebu shell -s {server} import {name} export"), 0);
        assert!(content(&mut scene.session(), name) == expected, "{name}");
    }
}

#[test]
fn numbers_of_existing_nodes_only_rise() {
    let scene = Scene::new("");
    for (data, [version, counter], option, expected) in [
        ("one", [5, 9], "", (5, 9)),
        ("one", [2, 3], "", (5, 9)),
        ("one", [7, 3], "", (7, 9)),
        ("two", [20, 30], "-keep", (7, 30)),
        ("two", [3, 3], "-overwrite", (8, 30)),
        ("one", [50, i32::MAX], "-overwrite", (50, i32::MAX.cast_unsigned())),
        ("one", [-7, 1], "", (-7, i32::MAX.cast_unsigned())),
    ] {
        write_export(
            &scene,
            2,
            &[&format!(
                r#""path":"/a","data":"{data}","version":{version},"counter":{counter}"#
            )],
        );
        scene.run(&format!("zebu shell -s $S import {option} export"), 0);
        assert_eq!(numbers(&scene, "/a"), expected, "{data} {version} {counter}");
    }
    scene.run("zebu shell -s $S mv /a /b", 0);
    assert_eq!(numbers(&scene, "/b"), (-7, i32::MAX.cast_unsigned()));
}

#[test]
fn numbers_that_take_too_long_are_named_and_need_consent() {
    let scene = Scene::new("");
    write_export(
        &scene,
        2,
        &[
            r#""path":"/a","counter":70"#,
            r#""path":"/a/q","version":4,"counter":2000000000"#,
        ],
    );
    let shell = format!("zebu shell -s {}", relay(&scene, LIKE_JAVA));
    let named = "/a/q (next sequence number 0 instead of 2000000000)";
    scene.says(&format!("{shell} import export"), 1, named);
    scene.run(&format!("{shell} stat /a"), 1);
    scene.says(&format!("{shell} import -counters try export"), 0, named);
    assert_eq!([numbers(&scene, "/a"), numbers(&scene, "/a/q")], [(0, 70), (4, 0)]);
    scene.says(
        &format!("{shell} import -counters leave /b export"),
        0,
        "2 with a lower counter or version",
    );
    assert_eq!([numbers(&scene, "/b"), numbers(&scene, "/b/q")], [(0, 1), (0, 0)]);

    scene.run("zebu shell -s $S import /c export", 0);
    scene.says(&format!("{shell} mv /c /d"), 1, "nothing was changed");
    let other = Scene::new("");
    let restore = format!("zebu restore --from data --path /c -s {}", relay(&other, LIKE_JAVA));
    scene.says(&restore, 1, "Nothing was changed. Choose --counters raise");
    let report = scene.json(&format!("{restore} --counters try"));
    assert_eq!(
        report["notKept"],
        json!([{ "path": "/c/q", "number": "counter", "is": 0, "was": 2_000_000_000 }])
    );

    // The leader changes after the plan was made.
    let server = relay(&scene, Detour { floors: 1, ..DIRECT });
    scene.says(
        &format!("zebu shell -s {server} import /e export"),
        1,
        "the new leader cannot raise",
    );
}

#[test]
fn acl_of_an_existing_node_decides_how_its_numbers_rise() {
    let scene = Scene::new("");
    write_export(&scene, 2, &[r#""path":"/a","version":4,"counter":70"#]);
    for (path, perms) in [("/shared", "cdrw"), ("/fixed", "rw")] {
        scene.run(
            &format!("zebu shell -s $S import -counters leave -acl world:anyone:{perms} {path} export"),
            0,
        );
    }
    scene.run("zebu shell -s $S import -acl world:anyone:cdrw /shared export", 0);
    assert_eq!(numbers(&scene, "/shared"), (4, 70));
    let import = "zebu shell -s $S import -acl world:anyone:rw";
    scene.says(
        &format!("{import} /fixed export"),
        1,
        "0 instead of 70; its ACL forbids the writes",
    );
    assert_eq!(numbers(&scene, "/fixed"), (0, 0));
    scene.run(&format!("{import} -counters try /fixed export"), 0);
    assert_eq!(numbers(&scene, "/fixed"), (4, 0));
}

#[test]
fn export_from_a_keeper_needs_consent_to_inexact_counters() {
    let scene = Scene::new("");
    let mut session = scene.session();
    for path in ["/keeper", "/keeper/config", "/keepers"] {
        session.create(path, b"");
    }
    scene.says("zebu shell -s $S export /keepers file", 1, "-counters try");
    scene.says("zebu shell -s $S/keepers export /", 1, "ClickHouse Keeper");
    scene.says("zebu shell -s $S export -counters try / file", 0, "not exact");
    let file = scene.run("cat file", 0);
    assert!(
        file.contains("/keepers") && file.matches("/keeper").count() == 1,
        "{file}"
    );
}

#[test]
fn export_of_format_1_imports_as_before_and_can_still_be_written() {
    let scene = Scene::new("");
    let item = r#""path":"/q/n-0000012000","data":"","sequential":true"#;
    write_export(&scene, 1, &[r#""path":"/q""#, r#""path":"/q/at-1700000000""#, item]);
    for (path, detour) in [("/q", DIRECT), ("/slow", LIKE_JAVA)] {
        scene.run(
            &format!("zebu shell -s {} import {path} export", relay(&scene, detour)),
            0,
        );
        assert_eq!(numbers(&scene, path), (0, 12003));
    }
    scene.run("zebu shell -s $S set /q new", 0);
    let old = scene.run("zebu shell -s $S export -counters leave /q", 0);
    assert!(
        old.starts_with("{\"zebuExport\":1}\n") && old.contains("\"sequential\":true"),
        "{old}"
    );
    assert!(!old.contains("version") && !old.contains("counter"), "{old}");
    scene.says("zebu shell -s $S export /q", 0, "{\"zebuExport\":2}\n");
}
