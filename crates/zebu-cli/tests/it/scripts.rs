//! Tests the scripts in `bin` that operators and monitoring tools run.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use crate::serving::{Serving, log_with, serve};

/// Runs a script with `program` in place of `zebu`. `flags` is the value of JVMFLAGS.
fn script(name: &str, arguments: &[&str], program: &Path, flags: &str) -> Output {
    let dir = tempfile::tempdir().unwrap();
    let path: PathBuf = [env!("CARGO_MANIFEST_DIR"), "../../bin", name].iter().collect();
    let mut command = Command::new(path);
    command.args(arguments).env("ZEBU", program).env("JVMFLAGS", flags);
    command.env_remove("CLIENT_JVMFLAGS").env_remove("SERVER_JVMFLAGS");
    command.env("ZOO_LOG_DIR", dir.path()).output().unwrap()
}

fn text(bytes: &[u8]) -> &str {
    str::from_utf8(bytes).unwrap()
}

/// The test replaces `zebu` with a program that only prints its arguments, so the machine does not need IPv6.
#[test]
fn status_asks_at_an_ipv6_address_with_and_without_brackets() {
    let dir = tempfile::tempdir().unwrap();
    let program = dir.path().join("zebu");
    fs::write(&program, "#!/bin/sh\necho \"Mode: $*\"\n").unwrap();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    let config = dir.path().join("zoo.cfg");
    for (key, address, asked) in [
        ("client", "[::1]", "[::1]:2181"),
        ("client", "::1", "[::1]:2181"),
        ("client", "127.0.0.1", "127.0.0.1:2181"),
        ("secureClient", "[::1]", "[::1]:2181 --tls"),
    ] {
        fs::write(&config, format!("{key}Port=2181\n{key}PortAddress={address}\n")).unwrap();
        let output = script("zkServer.sh", &["status", config.to_str().unwrap()], &program, "");
        assert!(
            text(&output.stdout).contains(&format!("Mode: word srvr {asked}")),
            "{output:?}"
        );
        assert!(
            text(&output.stdout).contains(&format!("Client address: {address}.")),
            "{output:?}"
        );
    }
}

/// Under dash, a sourced file gets no arguments, and most of these scripts are not even valid.
#[test]
fn every_script_does_the_same_when_it_is_called_through_sh() {
    let dir = tempfile::tempdir().unwrap();
    let [program, config] = ["zebu", "zoo2.cfg"].map(|name| dir.path().join(name));
    fs::write(&program, "#!/bin/sh\necho \"$*\"\n").unwrap();
    fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    fs::write(&config, format!("dataDir={}\n", dir.path().display())).unwrap();
    for file in fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../bin")).unwrap() {
        let path = file.unwrap().path();
        // The scripts that stop would find the servers of other tests.
        if path.ends_with("zebu-env.sh") || path.to_string_lossy().contains("server-stop") {
            continue;
        }
        let [by_sh, by_bash] = ["sh", "bash"].map(|shell| {
            let mut command = Command::new(shell);
            command.arg(&path).args(["print-cmd", "zoo2.cfg"]).env("ZEBU", &program);
            let output = command.env("ZOOCFGDIR", dir.path()).output().unwrap();
            (output.status.code(), output.stdout, output.stderr)
        });
        assert_eq!(by_sh, by_bash, "{}", path.display());
    }
}

/// A JVM option that names an unreadable JAAS file. This is common in practice: `java.env` and `zookeeper-env.sh` often
/// name the server's JAAS file, which only the server's user can read.
const OF_THE_SERVER: &str = "-Djava.security.auth.login.config=/no/such/jaas.conf";

#[test]
fn version_needs_no_file_of_the_server() {
    let program = Path::new(env!("CARGO_BIN_EXE_zebu"));
    let output = script("zkServer.sh", &["version"], program, OF_THE_SERVER);
    assert!(
        text(&output.stdout).starts_with("Apache ZooKeeper, version 3.9."),
        "{output:?}"
    );
}

#[test]
fn client_runs_without_the_login_of_the_server() {
    let server = Serving::start(serve());
    let at = server.address();
    let program = Path::new(env!("CARGO_BIN_EXE_zebu"));
    let output = script("zkCli.sh", &["-server", &at, "ls", "/"], program, OF_THE_SERVER);
    assert!(output.status.success(), "{output:?}");
    assert!(text(&output.stdout).ends_with("\n[zookeeper]\n"), "{output:?}");
    let error = text(&output.stderr);
    assert!(error.starts_with("cannot authenticate: /no/such/jaas.conf"), "{error}");
    assert!(error.ends_with("; the commands run without a login\n"), "{error}");
    // The user explicitly requested this JAAS file with `--jaas`, so a missing file is an error.
    let output = script("zkCli.sh", &["--jaas", "/no/such/jaas.conf", "ls", "/"], program, "");
    assert_eq!(output.status.code(), Some(1), "{output:?}");
}

#[test]
fn scripts_read_their_files_as_editors_save_them() {
    let saves: [fn(&str) -> Vec<u8>; 5] = [
        |text| text.into(),
        |text| format!("\u{feff}{}", text.replace('\n', "\r\n")).into(),
        |text| text.replace('\n', "\r").into(),
        |text| text.chars().map(|c| u8::try_from(c).unwrap()).collect(),
        |text| {
            format!("\u{feff}{text}")
                .encode_utf16()
                .flat_map(u16::to_le_bytes)
                .collect()
        },
    ];
    for save in saves {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().to_str().unwrap();
        fs::create_dir(dir.path().join("grün")).unwrap();
        for (name, text) in [
            (
                "java.env",
                "if true; then\n declare -x JVMFLAGS=-Da=$ZOOKEEPER_PREFIX\nfi\n",
            ),
            ("zoo.cfg", &format!("dataDir={folder}/grün\nserver.7=a:1:2;2345\n")),
            ("grün/myid", "7\n"),
        ] {
            fs::write(dir.path().join(name), save(text)).unwrap();
        }
        for (command, expected) in [("print-cmd", "/bin/..\" "), ("status", "Client port found: 2345.")] {
            let output = script("zkServer.sh", &["--config", folder, command], Path::new("true"), "");
            assert!(text(&output.stdout).contains(expected), "{output:?}");
        }
    }
}

/// A configuration directory for `zkServer.sh`. Dropping this value stops the server.
struct Installation(tempfile::TempDir);

impl Installation {
    fn run(&self, command: &str) -> Output {
        let arguments = ["--config", self.0.path().to_str().unwrap(), command];
        script("zkServer.sh", &arguments, Path::new(env!("CARGO_BIN_EXE_zebu")), "")
    }
}

impl Drop for Installation {
    fn drop(&mut self) {
        self.run("stop");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "Linux: reads /proc")]
fn started_server_is_found_by_its_arguments_and_log_and_keeps_its_audit_trail() {
    let installation = Installation(tempfile::tempdir().unwrap());
    let file = |name| installation.0.path().join(name);
    let settings = "clientPort=0\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n";
    fs::write(file("zoo.cfg"), format!("{settings}dataDir={}", file("data").display())).unwrap();
    fs::write(
        file("java.env"),
        "ZOO_LOG_DIR=$ZOOCFGDIR\ntrue && JVMFLAGS=-Dzookeeper.audit.enable=true",
    )
    .unwrap();
    assert!(installation.run("check-config").status.success());
    for (starts, command) in [(1, "start"), (2, "restart")] {
        let output = installation.run(command);
        assert!(output.status.success(), "{output:?}");
        log_with(&file("zookeeper.out"), "operation=serverStart", starts);
        let log = log_with(&file("zookeeper.out"), "binding to port /127.0.0.1:", starts);
        assert!(!log.contains("QuorumPeerMain"), "{log}");
    }
    let pid = fs::read_to_string(file("data/zookeeper_server.pid")).unwrap();
    let arguments = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap();
    let end = format!(
        "\0org.apache.zookeeper.server.quorum.QuorumPeerMain\0{}\0",
        file("zoo.cfg").display()
    );
    assert!(arguments.ends_with(&end), "{arguments:?}");
}
