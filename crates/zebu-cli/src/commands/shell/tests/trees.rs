//! Tests `tree`, `find`, `du`, `cp`, `mv`, `export` and `import`, and with them `zebu_client::subtree`.

use std::cell::{Cell, RefCell};
use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt as _;
use std::{fs, thread};

use serde_json::json;
use zebu_client::subtree::{self, Existing, Node, Plan, Subtree, SubtreeError};
use zebu_proto::Owner;

use super::*;

impl TestShell {
    fn all(&mut self, lines: &str) {
        lines.split("; ").for_each(|line| drop(self.ok(line)));
    }

    #[track_caller]
    fn refuses(&mut self, line: &str, words: &str) {
        let error = self.fails(line);
        assert!(error.contains(words), "{line}: {error}");
    }

    /// Returns the export of a subtree, without the name of its root.
    fn content(&mut self, root: &str) -> String {
        self.ok(&format!("export {root}")).replace(&format!("\"{root}"), "\"")
    }

    fn plan(&self, nodes: Vec<Node>) -> Plan {
        Plan::new(
            self.context.client().unwrap(),
            Subtree::new(nodes),
            Existing::Keep,
            &|_| {},
        )
        .unwrap()
    }

    /// Creates `/big`, which is wide, deep, and too large for one transaction.
    fn plant_big(&self) {
        let wide = (0..600).flat_map(|n| [format!("/big/{n}"), format!("/big/{n}/leaf")]);
        let paths = (0..300).map(|depth| format!("/big{}", "/d".repeat(depth))).chain(wide);
        let nodes = paths.map(|path| Node {
            data: Some(format!("{:300}", path.len()).into()),
            ..Node::open(&path)
        });
        self.plan(nodes.collect())
            .apply(self.context.client().unwrap(), &|_| {}, &|| false)
            .unwrap();
    }
}

fn sample() -> (TestServer, TestShell) {
    let server = TestServer::start();
    let mut shell = server.shell();
    shell.all("create /app top; create /app/a ''; create /app/a/x.1 db1:5432; create /app/b; create /app/c; set -b /app/c /wAb");
    (server, shell)
}

#[test]
fn tree_find_and_du_describe_a_subtree() {
    let (server, mut shell) = sample();
    shell.ok("create -e /app/c/e 1");
    assert_eq!(
        shell.ok("tree /app"),
        "/app\n├── a\n│   └── x.1\n├── b\n└── c\n    └── e (ephemeral)\n"
    );
    assert_eq!(server.shell_below("/app").ok("tree -d 1"), "/\n├── a\n├── b\n└── c\n");
    assert_eq!(shell.json("tree /app")["nodes"][2]["dataLength"], 8);
    assert_eq!(shell.ok("find /app -name *.?"), "/app/a/x.1\n");
    assert_eq!(shell.ok("find /app --name [!a-b] -maxdepth 1"), "/app/c\n");
    assert_eq!(shell.ok("find -data db[12]:"), "/app/a/x.1\n");
    assert_eq!(shell.ok("find / -type e"), "/app/c/e\n");
    assert_eq!(shell.json("find /app -name z"), json!({ "paths": [] }));
    shell.refuses("find -name [a", "not a valid pattern");
    shell.refuses("du /nope", "Node does not exist: /nope");
    let usage = shell.ok("du /app").split_whitespace().collect::<Vec<_>>().join(" ");
    assert_eq!(usage, "BYTES NODES PATH 8 2 /app/a 0 1 /app/b 4 2 /app/c 15 6 /app");
    assert_eq!(
        shell.json("du -d 0 /app"),
        json!({ "path": "/app", "nodes": 6, "bytes": 15, "subtrees": [] })
    );
    shell.ok("setAcl /app/a world:anyone:c");
    let (out, result) = shell.run("tree /app", Format::Text);
    assert!(out.contains("a (no permission)\n├── b") && result.is_err(), "{out}");
    shell.refuses("export /app", "Insufficient permission : /app/a");
}

#[test]
fn existing_nodes_change_only_with_overwrite_and_ephemeral_ones_never() {
    let (_server, mut shell) = sample();
    shell.ok("create -e /app/e");
    assert_eq!(
        shell.ok("cp /app /new/copy"),
        "Nodes: 6 created, 1 ephemeral and left out\n"
    );
    assert_eq!(shell.content("/new/copy"), shell.content("/app"));
    shell.all("set /new/copy mine; deleteall /new/copy/a; create -e /new/copy/a live; delete /new/copy/b");
    shell.refuses("cp /app /new/copy", "Node already exists: /new/copy");
    let counts = json!({ "created": 1, "updated": 0, "same": 1, "kept": 1, "ephemeral": 3 });
    assert_eq!(shell.json("cp -keep /app /new/copy"), counts);
    assert_eq!(shell.ok("get /new/copy"), "mine\n");
    shell.refuses("cp --overwrite /app /new/copy", "/new/copy/a is ephemeral");
    assert_eq!(shell.ok("get /new/copy") + &shell.ok("get /new/copy/a"), "mine\nlive\n");
    shell.all("delete /new/copy/a; setAcl /new/copy world:anyone:a; cp --overwrite /app /new/copy");
    assert_eq!(shell.ok("get /new/copy"), "top\n");
    shell.refuses("mv /app /moved", "/app/e is ephemeral");
    shell.refuses("mv /app /app/a/in", "overlap");
    shell.refuses("cp /app /app/in", "overlap");
    shell.refuses("cp /app /zookeeper/app", "belongs to the servers");
    shell.ok("create /app/zookeeper");
    shell.refuses("cp -keep /app /", "/zookeeper belongs to the servers");
    shell.refuses("mv /zookeeper/quota /moved", "belongs to the servers");
    assert_eq!(shell.ok("ls /"), "[app, new, zookeeper]\n");
}

#[test]
fn import_keeps_acls_that_lock_the_importer_out() {
    let (server, mut shell) = sample();
    shell.all("addauth digest ann:secret; setAcl -R /app auth::cdrwa,world:anyone:r; setAcl /app/a world:anyone:r");
    server.shell().refuses("export /app", "hides the ACL of /app");
    server
        .shell()
        .all("cp -acl world:anyone:rd /app /public; mv /public /moved");
    assert_eq!(shell.ok("getAcl /moved"), "'world,'anyone\n: dr\n");
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("all").display().to_string();
    shell.ok(&format!("export / {file}"));
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    shell.refuses(&format!("export /app {file}"), "exists");
    let other = TestServer::start();
    let mut importer = other.shell();
    assert_eq!(importer.json(&format!("import / {file}"))["created"], 10);
    assert_eq!(importer.json(&format!("import / {file}"))["same"], 11);
    importer.ok("addauth digest ann:secret");
    assert_eq!(importer.ok("export /"), shell.ok("export /"));
    assert_eq!(
        importer.ok("get -b /app/c") + &importer.ok("get /app/b"),
        "/wAb\nnull\n"
    );
}

#[test]
fn damaged_export_changes_nothing() {
    let (_server, mut shell) = sample();
    let good = shell.ok("export /app");
    let file = tempfile::NamedTempFile::new().unwrap();
    let import = format!("import /new {}", file.path().display());
    for (text, words) in [
        (String::new(), "it is empty"),
        ("create /a".into(), "not an export"),
        (good.replacen(":2}", ":4}", 1), "newer zebu"),
        (good.replace("{\"end\":true}", ""), "incomplete"),
        (good[..good.len() / 2].into(), "incomplete"),
        (good.repeat(2), "line 7: more text"),
        (good.replace("/app/b", "/apple"), "line 5: /apple is not below /app"),
        (good.replace("/app/b", "/app/../b"), "not a valid path"),
        (good.replace("/app/b", "/app/a"), "listed twice"),
        (good.replace("/app/b", "/app/no/b"), "not after its parent"),
        (good.replace("/wAb", "?"), "line 6: dataBase64"),
        (
            good.replace("\"counter\":3", "\"counter\":-3"),
            "line 2: the counter is negative",
        ),
    ] {
        fs::write(&file, text).unwrap();
        shell.refuses(&import, words);
        shell.fails("stat /new");
    }
    shell.refuses("import /new", "needs a file");
    let saved = format!("\u{feff}{}", good.replace('\n', "\r\n"));
    fs::write(
        &file,
        saved.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>(),
    )
    .unwrap();
    shell.ok(&import);
    assert_eq!(shell.content("/new"), shell.content("/app"));
    shell.all("delete /new/b; set /new/c mine");
    shell.refuses(&import, "Node already exists: /new/c");
    shell.fails("stat /new/b");
}

#[test]
fn new_sequential_nodes_come_after_the_written_ones() {
    let (_server, mut shell) = sample();
    let container = Node {
        owner: Owner::Container,
        ..Node::open("/q")
    };
    let item = Node {
        is_sequential: true,
        owner: Owner::Ttl(600_000),
        ..Node::open("/q/n-0000012000")
    };
    let mut plan = shell.plan(vec![container, item, Node::open("/q/at-1700000000")]);
    plan.apply(shell.context.client().unwrap(), &|_| {}, &|| false).unwrap();
    shell.all("cp /q /copy; cp /q/n-0000012000 /app/n-0000012000");
    assert_eq!(shell.ok("ls /copy"), "[at-1700000000, n-0000012000]\n");
    for (parent, number) in [("/q", 12003), ("/copy", 12003), ("/app", 12002)] {
        assert_eq!(
            shell.ok(&format!("create -s {parent}/n-")),
            format!("Created {parent}/n-{number:010}\n")
        );
    }
}

#[test]
fn node_that_appears_after_the_plan_is_kept() {
    let (_server, mut shell) = sample();
    let mut plan = shell.plan(["/n", "/n/a", "/n/e", "/n/e/x"].map(Node::open).into());
    shell.all("create /n theirs; create -e /n/e");
    let summary = plan.apply(shell.context.client().unwrap(), &|_| {}, &|| false).unwrap();
    assert_eq!((summary.created, summary.kept, summary.ephemeral), (1, 1, 2));
    assert_eq!(shell.ok("get /n"), "theirs\n");
}

#[test]
fn interrupted_copy_is_finished_by_the_next_one() {
    let (_server, mut shell) = sample();
    shell.all("setAcl /app world:anyone:r; create /copy top world:anyone:r,ip:127.0.0.1:cdwa; cp -keep /app /copy");
    assert_eq!(shell.content("/copy"), shell.content("/app"));
}

#[test]
fn move_never_loses_a_concurrent_change() {
    let (server, mut shell) = sample();
    shell.plant_big();
    let (mover, other) = (server.shell(), RefCell::new(server.shell()));
    let move_despite = |paths, change: &str| {
        let change = Cell::new(Some(change));
        let interfere = |_: &mut Plan| {
            other.borrow_mut().all(change.take().unwrap_or_default());
            Ok::<_, SubtreeError>(())
        };
        subtree::relocate(
            mover.context.client().unwrap(),
            paths,
            Existing::Keep,
            &interfere,
            &|_| {},
            &|| false,
        )
    };
    for (change, read, expected) in [
        ("set /app/c new", "get /to/c", "new\n"),
        ("create /app/c/child new", "get /to/c/child", "new\n"),
        ("delete /app/b; create /app/b new", "get /to/b", "new\n"),
        ("setAcl /app/b world:anyone:r", "getAcl /to/b", "'world,'anyone\n: r\n"),
        (
            "create /app/a/gone; delete /app/a/gone",
            "create -s /to/a/n",
            "Created /to/a/n0000000002\n",
        ),
        ("delete /app/b", "ls /to", "[a, c]\n"),
    ] {
        move_despite(["/app", "/to"], change).unwrap();
        assert_eq!(shell.ok(read), expected);
        shell.ok("mv /to /app");
    }
    move_despite(["/big", "/to"], "set /big/7 new").unwrap();
    assert_eq!(shell.json("du /to")["nodes"], 1500);
    assert_eq!(shell.ok("get /to/7") + &shell.ok("ls /"), "new\n[app, to, zookeeper]\n");
}

#[test]
fn copy_and_move_continue_after_lost_replies() {
    let (server, mut shell) = sample();
    shell.plant_big();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut relayed = TestShell::open(&listener.local_addr().unwrap().to_string());
    let address = server.server.client_address();
    thread::spawn(move || {
        for client in listener.incoming() {
            let _ = TcpStream::connect(address).and_then(|server| relay(client?, server));
        }
    });
    assert_eq!(relayed.ok("cp /big /copy"), "Nodes: 1500 created\n");
    assert_eq!(relayed.ok("mv /copy /moved"), "Nodes: 1500 created\n");
    assert_eq!(shell.content("/moved"), shell.content("/big"));
    shell.fails("stat /copy");
}

/// Forwards frames, and drops the connection in place of the third long reply.
fn relay(mut client: TcpStream, mut server: TcpStream) -> io::Result<()> {
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let (mut from, mut to) = (client.try_clone()?, server.try_clone()?);
    thread::spawn(move || io::copy(&mut from, &mut to));
    let mut long_replies = 0;
    loop {
        let mut length = [0; 4];
        server.read_exact(&mut length)?;
        let mut body = vec![0; u32::from_be_bytes(length) as usize];
        server.read_exact(&mut body)?;
        long_replies += u32::from(body.len() > 2000);
        if long_replies == 3 {
            return client.shutdown(Shutdown::Both);
        }
        client.write_all(&[&length[..], &body].concat())?;
    }
}
