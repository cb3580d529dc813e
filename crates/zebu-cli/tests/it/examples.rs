//! Runs every example of every help page. Only hosts, ports and folders are replaced, by those of the test.

use std::fs;
use std::os::unix::process::CommandExt as _;
use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustix::process::{Pid, Signal, kill_process_group};
use zebu_testkit::client::{Mode, Session};
use zebu_testkit::ensemble::{Ensemble, Place, Setup};
use zebu_testkit::server::Product;
use zebu_testkit::workspace::Workspace;
use zebu_testkit::{ports, superuser, wait};

use crate::serving::{PATIENCE, Serving, end_of, serve};
use crate::terminal::{Terminal, pages, section};

/// The files and programs that examples mention. `server` is the folder of a server that is not running.
const FILES: &str = r#"
    for program in migrate.sh make writer systemctl ncdu; do
        printf '#!/bin/sh\ncat >/dev/null; echo ran $0\n' >$program; chmod +x $program
    done
    command -v jq >/dev/null || { printf '#!/bin/sh\ncat\n' >jq; chmod +x jq; }
    echo '{"limits": 1}' >app.conf; echo 'ls /' >commands.txt; mkdir -p .config/fish/completions server
    printf '%s\n' dataDir=$PWD/server clientPort=0 clientPortAddress=127.0.0.1 admin.enableServer=false >stopped.cfg"#;
const TREE: &str = "zebu rm -rf /app; zebu put /app/config <app.conf; zebu put /app/greeting hi";

/// Examples that run until they are stopped, and what they print when they work.
const ENDLESS: [(&str, &str); 6] = [
    ("--ensemble", "Ctrl-C stops"),
    ("zebu serve", "binding to port"),
    ("watch --initial", "ran "),
    ("zebu watch", "1"),
    ("shell addWatch", "/app/config"),
    ("--follow", "INFO"),
];

/// Returns the examples of the commands whose names pass the filter.
fn examples(is_wanted: impl Fn(&str) -> bool) -> Vec<(String, String)> {
    let mut examples = Vec::new();
    for (name, page) in pages() {
        let lines = Vec::from_iter(section(&page, "Examples:"));
        assert!(!lines.is_empty(), "{name} has no example");
        assert!(
            lines
                .iter()
                .all(|line| line.starts_with("  ") && line.contains("zebu ")),
            "{page}"
        );
        examples.extend(
            lines
                .iter()
                .filter(|_| is_wanted(&name))
                .map(|line| (name.clone(), line.trim().to_owned())),
        );
    }
    examples
}

/// Replaces in one pass, so that no replacement is replaced again. The first entry that fits wins.
fn localized(mut line: &str, places: &[(&str, String)]) -> String {
    let mut local = String::new();
    while let Some(next) = line.chars().next() {
        let place = places.iter().find(|(name, _)| line.starts_with(name));
        local += &place.map_or(next.to_string(), |(_, place)| place.clone());
        line = &line[place.map_or(next.len_utf8(), |(name, _)| name.len())..];
    }
    // An example that is not localized must not touch the network or this machine's files.
    let foreign = [
        "zk1", "zk2", "zk3", "zk4", "zk5", ":2181 ", "://", " /var/", " /etc/", " /srv/", " /backup",
    ];
    let command = local.split(" # ").next().unwrap();
    assert!(!foreign.iter().any(|word| command.contains(word)), "{local}");
    local
}

fn run(terminal: &Terminal, line: &str) {
    let Some((_, sign)) = ENDLESS.iter().find(|(words, _)| line.contains(words)) else {
        return drop(terminal.ok(line));
    };
    terminal.write("out", "");
    let mut command = terminal.command(&format!("exec >out 2>&1; {line}"));
    let mut process = command.process_group(0).spawn().unwrap();
    let (start, mut out) = (std::time::Instant::now(), String::new());
    while !out.contains(sign) && process.try_wait().unwrap().is_none() && start.elapsed() < PATIENCE {
        terminal.ok("zebu put /app/config <app.conf");
        out = fs::read_to_string(terminal.dir.path().join("out")).unwrap();
    }
    let is_running = kill_process_group(Pid::from_child(&process), Signal::TERM).is_ok();
    end_of(&mut process);
    assert!(is_running && out.contains(sign), "{line}: {}", terminal.ok("cat out"));
}

fn needs_an_ensemble(name: &str) -> bool {
    ["member", "drain", "move-leader", "session", "status", "doctor"]
        .iter()
        .any(|command| name.starts_with(command))
}

/// Starts a server with a port for TLS and an admin port. Returns their addresses too.
fn single_server() -> (Serving, Terminal, [String; 2]) {
    let (mut terminal, first) = (Terminal::new(""), ports::free_ports(2).unwrap());
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, "authority");
    let authority = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    let (key, own) = (
        KeyPair::generate().unwrap(),
        CertificateParams::new(["127.0.0.1".to_owned()]).unwrap(),
    );
    terminal.write(
        "me.pem",
        key.serialize_pem() + &own.signed_by(&key, &authority).unwrap().pem(),
    );
    terminal.write("ca.pem", authority.pem());
    let (dir, admin) = (terminal.dir.path().display(), first + 1);
    terminal.write(
        "single.cfg",
        format!(
            "secureClientPort={first}\nsecureClientPortAddress=127.0.0.1\nssl.keyStore.location={dir}/me.pem\n\
             ssl.trustStore.location={dir}/ca.pem\n4lw.commands.whitelist=*\npreAllocSize=64\n\
             admin.serverAddress=127.0.0.1\nadmin.serverPort={admin}\n{}\n",
            superuser::SETTING
        ),
    );
    let mut command = serve();
    command.arg(terminal.dir.path().join("single.cfg"));
    let server = Serving::start_with(command, &["-D", "admin.enableServer=true"]);
    terminal.server = server.address();
    terminal.ok(FILES);
    (server, terminal, [first, admin].map(|port| format!("127.0.0.1:{port}")))
}

#[test]
#[ignore = "long form: starts many processes"]
fn examples_for_a_single_server_run() {
    let (server, terminal, [secure, admin]) = single_server();
    let (at, data) = (server.address(), server.data().display().to_string());
    // `check-config --strict` would fail for an absolute path below /tmp.
    terminal.ok(&format!(
        "{TREE}; zebu put /locks/old ''; zebu put /test ''; ln -s {data} own; echo dataDir=./own >zoo.cfg"
    ));
    let zxid = terminal.ok("echo clientPort=2181 >>zoo.cfg; zebu backup save --json --config zoo.cfg --to saved");
    let zxid: serde_json::Value = serde_json::from_str(&zxid).unwrap();
    let zxid = zxid["zxid"].as_str().unwrap().to_owned();
    let hold = || {
        terminal.ok("zebu put /locks/nightly ''");
        let mut holder = Session::new(at.parse().unwrap(), 40_000);
        for path in ["/controller", "/locks/nightly/holder"] {
            terminal.ok(&format!("zebu rm -f {path}"));
            holder.create_as(path, b"", Mode::Ephemeral);
        }
        holder
    };
    let here = " -D clientPort=0 -D clientPortAddress=127.0.0.1 -D admin.serverAddress=127.0.0.1 -D admin.serverPort=0";
    let snapshot = format!("{data}/version-2/snapshot.0");
    let mut places = vec![
        (
            "zebu serve -D clientPort=0 -D dataDir=/tmp/t",
            format!("zebu serve{here} -D dataDir=t"),
        ),
        ("zebu serve zoo.cfg", "zebu serve stopped.cfg".into()),
        ("zebu serve", format!("zebu serve{here}")),
        ("zebu bench", "zebu bench --duration 20ms --warm-up 0 --keys 10".into()),
        ("zebu health", "zebu health --timeout 1m".into()),
        ("zebu word", "zebu word --timeout 1m".into()),
        ("zk1:2281", secure),
        ("zk1:8080", admin),
        ("127.0.0.1:7001", "127.0.0.1:0".into()),
        ("/etc/zookeeper/conf/zoo.cfg", "stopped.cfg".into()),
        (
            "/var/lib/zookeeper/version-2/log.100000001",
            format!("{data}/version-2/log.1"),
        ),
        ("/var/lib/zookeeper/version-2/snapshot.100000a3", snapshot.clone()),
        ("snapshot.100000a3", snapshot),
        ("--from /var/lib/zookeeper", format!("--from {data}")),
        ("/var/lib/zookeeper", "stopped".into()),
        ("/var/log/zookeeper", "stopped".into()),
        ("/srv/", String::new()),
        ("--to /backup/zk", "--to again".into()),
        ("--to s3://backups/zk", "--to followed".into()),
        ("0x1000000a3", zxid),
        ("'10m ago'", "'0s ago'".into()),
        ("'2026-01-31 14:05'", "'0s ago'".into()),
        ("/backup/zk", "saved".into()),
        ("s3://backups/zk", "saved".into()),
        ("/backup", data.clone()),
    ];
    let hosts = ["zk1:2181", "zk2:2181", "old:2181", "new:2181", "zk1", "zk2", "zk3"];
    places.extend(hosts.map(|host| (host, at.clone())));
    let mut page = String::new();
    for (name, line) in examples(|name| !needs_an_ensemble(name)) {
        if std::mem::replace(&mut page, name.clone()) != name {
            terminal.ok(&format!(
                "{TREE}; rm -rf stopped; mkdir stopped; echo 1 >stopped/myid; cp -r {data}/version-2 stopped"
            ));
        }
        let _holder = (name == "who").then(hold);
        if line.contains("shell create /app ") {
            terminal.ok("zebu rm -r /app");
        } else if line.contains("rm --version 1") {
            terminal.ok("zebu put /app/owner ann; zebu put /app/owner bob");
        } else if let Some((_, rest)) = line.split_once("--set-aside ") {
            terminal.write(
                "stopped/version-2/zebu.set-aside-offer",
                rest.split(' ').next().unwrap(),
            );
        }
        run(&terminal, &localized(&line, &places));
    }
}

#[test]
#[ignore = "long form: starts many processes"]
fn examples_of_the_shell_run() {
    let (_server, terminal, _) = single_server();
    let at = &terminal.server;
    let places = ["localhost:2181", "zk1:2181", "zk2:2181"].map(|host| (host, at.clone()));
    let names = terminal.ok("zebu shell help");
    // `reconfig` runs with the ensemble.
    for name in names
        .lines()
        .filter_map(|line| line.strip_prefix("  ")?.split(' ').next())
        .filter(|name| *name != "reconfig")
    {
        for line in shell_examples(&terminal, name) {
            let before = match name {
                "create" if line == "create /app" => "deleteall /app",
                "create" => "delete /app/greeting",
                "cp" | "mv" => "create /app/old\ncreate /staging\ncreate /staging/config",
                "delete" | "set" => &"set /app/greeting a\n".repeat(3),
                "delquota" | "listquota" => "setquota -N 100 /app",
                "import" => "export /app app.jsonl",
                _ => "",
            };
            let in_session = match name {
                "redo" => "ls /\nls /\nls /\nls /",
                "removewatches" => "get -w /app",
                _ => "",
            };
            let tree = "deleteall /app\ncreate /app\ncreate /app/greeting\ncreate /app/config\ncreate /locks";
            let line = localized(&line, &places);
            let login = format!("addauth digest {}", superuser::LOGIN);
            terminal.write("before", format!("{login}\n{tree}\n{before}\n"));
            terminal.write("script", format!("{login}\n{in_session}\n{line}\nquit\n"));
            // This example shows that a watch is left on a missing node.
            let code = line.contains("not-there-yet").into();
            terminal.says(
                "rm -f app.jsonl; zebu shell <before >/dev/null 2>&1; zebu shell <script || { cat script >&2; exit 1; }",
                code,
                "",
            );
        }
    }
}

fn shell_examples(terminal: &Terminal, name: &str) -> Vec<String> {
    let page = terminal.ok(&format!("zebu shell help {name}"));
    page.lines()
        .filter_map(|line| line.strip_prefix("  > "))
        .map(str::to_owned)
        .collect()
}

#[test]
#[ignore = "long form: starts many processes"]
fn examples_for_an_ensemble_run() {
    let (_single, mut terminal, [secure, _]) = single_server();
    let lines = [
        superuser::SETTING,
        "reconfigEnabled=true\nstandaloneEnabled=false\npreAllocSize=64\nsilenceLimitMs=10000\nholdClientsMs=15000",
    ];
    let setup = Setup {
        founders: Some(3),
        lines: lines.map(str::to_owned).into(),
        ..Setup::default()
    };
    let workspace = Workspace::locate().with_zebu_binary(env!("CARGO_BIN_EXE_zebu").into());
    let (folder, places) = (terminal.dir.path(), Place::loopback_free(5).unwrap());
    let mut ensemble = Ensemble::prepare(&workspace, folder, &setup, &[Product::Zebu; 5], &places).unwrap();
    (0..3).for_each(|index| ensemble.member(index).start().unwrap());
    ensemble.wait_for_leader(Duration::from_secs(60)).unwrap();
    let client = |index: usize| places[index].client().to_string();
    let addresses = |sid: u8| {
        places[usize::from(sid) - 1]
            .line(sid, false)
            .split_once('=')
            .unwrap()
            .1
            .replace(":participant", "")
    };
    terminal.server = client(0);
    terminal.write("super.txt", superuser::LOGIN);
    terminal.write(
        "members.cfg",
        String::from_iter([1, 2, 3].map(|sid| format!("server.{sid}={}\n", addresses(sid)))),
    );
    wait::until("all is well", || terminal.run("zebu status").status.success());
    let places = [
        ("zk4:2888:3888;2181", addresses(4)),
        ("zk5:2888:3888;2181", addresses(5)),
        ("/etc/zookeeper/conf/zoo.cfg", "1/zoo.cfg".into()),
        ("zoo.cfg", "1/zoo.cfg".into()),
        ("zebu status", "zebu status --timeout 1m".into()),
        ("zk1:2281", secure),
        ("zk1:2181", client(0)),
        ("zk1", client(0)),
        ("zk2:2181", client(1)),
        ("zk2:2182", client(1)),
        ("zk3:2181", client(2)),
        ("zk3:2183", client(2)),
    ];
    let as_super = |line: &str| terminal.ok(&format!("export ZEBU_AUTH={}; {line}", superuser::LOGIN));
    let add = |sid, options| as_super(&format!("zebu member add --wait {options} {sid} '{}'", addresses(sid)));
    let mut has_joiners = false;
    for (name, line) in examples(needs_an_ensemble) {
        if name == "member" && !std::mem::replace(&mut has_joiners, true) {
            (3..5).for_each(|index| ensemble.member(index).start().unwrap());
        }
        match &*name {
            "member add" if line.contains("--wait") => as_super("zebu member remove 5"),
            "member promote" => add(4, "--observer"),
            _ => String::new(),
        };
        let line = match line.contains("session end") {
            true => {
                let session = Session::new(client(0).parse().unwrap(), 40_000).id();
                line.replace("0x100007a3c2e0001", &format!("{session:#x}"))
            }
            false => line,
        };
        // What `doctor` finds depends on this machine's disk and clock.
        let allowed = if name == "doctor" { "\n(($? < 2))" } else { "" };
        as_super(&(localized(&line, &places) + allowed));
        match &*name {
            "drain" => as_super("zebu drain --undo"),
            "member" if line.contains("remove") => add(2, ""),
            _ => String::new(),
        };
    }
    as_super("zebu member remove 4");
    for line in shell_examples(&terminal, "reconfig") {
        terminal.write("script", localized(&line, &places));
        // A change needs all its voters in contact with the leader, which takes a moment after the last one.
        let line = "zebu shell --auth-file super.txt <script";
        wait::until(line, || terminal.run(line).status.success());
    }
}
