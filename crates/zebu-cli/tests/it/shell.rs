//! Tests `zebu shell` with command lines written for zkCli.sh. The expected output and exit codes were recorded with
//! ZooKeeper 3.8. Events include zxids, as in release 3.9.

use std::ffi::OsStr;
use std::fs;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::ffi::OsStrExt;
use std::process::{Command, Output, Stdio};

use crate::serving::{Serving, serve};

/// What zkCli prints after connecting.
const CONNECTED: &str = "\nWATCHER::\n\nWatchedEvent state:SyncConnected type:None path:null zxid: -1\n";
const CLOSED: &str = "\nWATCHER::\n\nWatchedEvent state:Closed type:None path:null zxid: -1\n";

fn shell(arguments: &[&str], input: &[u8]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_zebu"));
    command.arg("shell").args(arguments);
    command.env_remove("JVMFLAGS").env_remove("CLIENT_JVMFLAGS");
    run(command, input)
}

fn run(mut command: Command, input: &[u8]) -> Output {
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    // Ignore errors: the shell may exit without reading its input.
    let _ = child.stdin.take().unwrap().write_all(input);
    child.wait_with_output().unwrap()
}

fn text(bytes: &[u8]) -> &str {
    str::from_utf8(bytes).unwrap()
}

#[test]
fn one_command_prints_what_zk_cli_prints() {
    let server = Serving::start(serve());
    let at = server.address();
    let check = |words: &[&str], answer: &str, error: &str, code| {
        let output = shell(&[&["--zkcli", "-server", &at], words].concat(), b"");
        let expected = format!("Connecting to {at}\n{CONNECTED}{answer}");
        assert_eq!(text(&output.stdout), expected, "{words:?}");
        assert_eq!(text(&output.stderr), error, "{words:?}");
        assert_eq!(output.status.code(), Some(code), "{words:?}");
    };
    check(&["ls", "/"], "[zookeeper]\n", "", 0);
    check(&["create", "/a", "b"], "", "Created /a\n", 0);
    check(&["create", "/a", "b"], "", "Node already exists: /a\n", 1);
    check(&["get", "/a", "watch"], "b\n", "", 0);
    check(&["get", "/nope"], "", "Node does not exist: /nope\n", 1);
    // Without `--zkcli`, this command would print events until it is interrupted.
    check(&["addWatch", "/a"], "", "", 0);
    let output = shell(&["--zkcli", "-server", &at, "nosuch"], b"");
    assert_eq!(output.status.code(), Some(127));
}

#[test]
fn the_exit_code_of_a_script_is_that_of_its_last_command() {
    let server = Serving::start(serve());
    let at = server.address();
    let head = format!("Connecting to {at}\nWelcome to ZooKeeper!\nJLine support is disabled\n{CONNECTED}");
    let check = |lines: &str, answer: &str, code| {
        let output = shell(&["--zkcli", "-server", &at], lines.as_bytes());
        assert_eq!(text(&output.stdout), format!("{head}{answer}"), "{lines:?}");
        assert_eq!(output.status.code(), Some(code), "{lines:?}");
    };
    let create_twice = "create /app\ncreate /app\n";
    check(create_twice, "", 1);
    check(&format!("{create_twice}\n"), "", 1);
    check(&format!("{create_twice}ls /app\nquit\n"), &format!("[]\n{CLOSED}"), 0);
    check("ls /\nnosuch\n", "[app, zookeeper]\n", 127);
    // If both output streams go to the same file, the lines must still be in the right order.
    let mut command = Command::new("sh");
    command.args([
        "-c",
        "\"$0\" shell --zkcli -server \"$1\" create /both 2>&1",
        env!("CARGO_BIN_EXE_zebu"),
        &at,
    ]);
    let expected = format!("Connecting to {at}\n{CONNECTED}Created /both\n");
    assert_eq!(text(&run(command, b"").stdout), expected);
    // Without `--zkcli`, the exit code is 1 if any line failed.
    let output = shell(&["-s", &at], b"create /app\nls /app\n");
    assert_eq!((text(&output.stdout), output.status.code()), ("[]\n", Some(1)));
}

#[test]
fn commands_run_after_the_output_was_closed() {
    let server = Serving::start(serve());
    let at = server.address();
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut command = Command::new(env!("CARGO_BIN_EXE_zebu"));
    command.args(["shell", "--zkcli", "-server", &at]);
    command.stdin(Stdio::piped()).stdout(writer);
    let mut child = command.spawn().unwrap();
    child
        .stdin
        .take()
        .unwrap()
        .write_all(b"ls /\nls /\ncreate /late\n")
        .unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(0));
    assert_eq!(text(&shell(&["-s", &at, "ls", "/"], b"").stdout), "[late, zookeeper]\n");
}

#[test]
fn options_of_zk_cli_are_taken_in_any_order() {
    let server = Serving::start(serve());
    let at = server.address();
    let dir = tempfile::tempdir().unwrap();
    let [plain, secure, wrong] = ["plain", "secure", "wrong"].map(|name| dir.path().join(name).display().to_string());
    fs::write(
        &plain,
        "# ours\nzookeeper.client.secure = false\njute.maxbuffer=4194304\n",
    )
    .unwrap();
    fs::write(&secure, "zookeeper.client.secure=true\n").unwrap();
    fs::write(&wrong, "\nzookeeper.client.secure=yes\n").unwrap();
    let comma = format!("{at},");
    for options in [
        &["-waitforconnection", "-timeout", "3000", "-server", &at][..],
        &["-client-configuration", &plain, "-server", &at],
        &["-server", &comma],
        &["-r", "-server", &at, "-timeout", "3000"],
        &["--zkcli", "-secure-not", "-server", &at],
    ] {
        let output = shell(&[options, &["ls", "/"]].concat(), b"");
        assert!(
            text(&output.stdout).ends_with("[zookeeper]\n"),
            "{options:?}: {output:?}"
        );
        assert_eq!(output.status.code(), Some(0), "{options:?}");
    }
    for (options, error) in [
        (&["-server"][..], "zebu shell -server needs a value: HOST:PORT"),
        (
            &["-timeout", "soon", "ls", "/"],
            "timeout must be a number from 1 to 2147483647, not \"soon\"",
        ),
        (
            &["-client-configuration", "/no/such", "ls", "/"],
            "/no/such: cannot be read: ",
        ),
        (
            &["-client-configuration", &secure, "ls", "/"],
            "TLS needs the certificates of trusted authorities",
        ),
        (
            &["-client-configuration", &wrong, "ls", "/"],
            &format!("{wrong}:2: zookeeper.client.secure=yes: allowed: true or false"),
        ),
        (&["-s", "localhost:99999", "ls", "/"], "\"99999\" is not a port"),
    ] {
        for (mode, code) in [(&[][..], 2), (&["--zkcli"], 1)] {
            let output = shell(&[mode, options].concat(), b"");
            assert!(text(&output.stderr).starts_with(error), "{options:?}: {output:?}");
            assert_eq!(output.status.code(), Some(code), "{mode:?} {options:?}");
        }
    }
    let output = shell(&["-unknown", "ls", "/"], b"");
    assert!(
        text(&output.stderr).starts_with("Command not found: -unknown"),
        "{output:?}"
    );
    assert_eq!(output.status.code(), Some(1));
}

#[test]
fn waitforconnection_gives_up_after_the_timeout() {
    let free = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
        .unwrap()
        .local_addr()
        .unwrap();
    let at = free.to_string();
    let output = shell(
        &["-waitforconnection", "-timeout", "300", "-server", &at, "ls", "/"],
        b"",
    );
    assert_eq!(output.status.code(), Some(1));
    assert!(text(&output.stderr).contains("Connection refused"), "{output:?}");
}

#[test]
fn data_may_be_any_bytes() {
    let server = Serving::start(serve());
    let at = server.address();
    let output = shell(&["-s", &at], b"create /a caf\xe9\r\nget /a\nls /caf\xe9\nls /\n");
    assert_eq!(output.stdout, b"Created /a\ncaf\xe9\n[a, zookeeper]\n");
    assert!(
        text(&output.stderr).starts_with("\"/caf\u{fffd}\" is not UTF-8"),
        "{output:?}"
    );
    let mut command = Command::new(env!("CARGO_BIN_EXE_zebu"));
    command
        .args(["shell", "-s", &at, "set", "/a"])
        .arg(OsStr::from_bytes(b"\xff"));
    assert!(run(command, b"").status.success());
    assert_eq!(shell(&["-s", &at, "get", "/a"], b"").stdout, b"\xff\n");
}

#[test]
fn word_prints_answers_and_fails_on_refusals() {
    let mut command = serve();
    command.args(["-D", "4lw.commands.whitelist=ruok"]);
    let server = Serving::start(command);
    let at = server.address();
    let word = |word: &str, at: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_zebu"));
        command.args(["word", word, at]);
        let output = run(command, b"");
        (text(&output.stdout).to_owned(), output.status.code())
    };
    assert_eq!(word("ruok", &at), ("imok".to_owned(), Some(0)));
    let (refusal, code) = word("mntr", &at);
    assert!(refusal.contains("not in the whitelist") && code == Some(1), "{refusal}");
    assert_eq!(word("help!", &at), (String::new(), Some(2)));
    assert_eq!(server.terminate().code(), Some(0));
    assert_eq!(word("ruok", &at), (String::new(), Some(1)));
}

#[test]
fn word_fails_if_the_connection_is_closed_without_an_answer() {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let at = listener.local_addr().unwrap().to_string();
    let server = std::thread::spawn(move || {
        for _ in 0..2 {
            let (mut socket, _) = listener.accept().unwrap();
            socket.read_exact(&mut [0; 4]).unwrap();
        }
    });
    // An empty response to `hash` is valid: the digest list is empty until the server records its first digest.
    for (word, code, error) in [
        (
            "srvr",
            1,
            "closed the connection without an answer to srvr. A port for TLS needs --trust-store\n",
        ),
        ("hash", 0, ""),
    ] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_zebu"));
        command.args(["word", word, &at]);
        let output = run(command, b"");
        assert!(text(&output.stderr).ends_with(error), "{word}: {output:?}");
        assert_eq!(output.status.code(), Some(code), "{word}");
    }
    server.join().unwrap();
}
