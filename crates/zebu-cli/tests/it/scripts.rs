//! Tests the scripts in `bin` that operators and monitoring tools run.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use crate::serving::{Serving, serve};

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
