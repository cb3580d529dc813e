//! Tests that the server keeps running if its log cannot be written, and that `zkServer.sh` puts the audit log in the
//! right place.

use std::fs;
use std::io::{ErrorKind, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};

use zebu_testkit::wait;

use crate::serving::{PATIENCE, Serving, end_of, log_with, serve, terminate};
use crate::terminal::Terminal;

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "Linux: needs /dev/full")]
fn server_runs_when_its_log_cannot_be_written() {
    let mut command = serve();
    command.stderr(fs::File::create("/dev/full").unwrap());
    let server = Serving::start(command);
    assert_eq!(server.terminate().code(), Some(0));
}

#[test]
fn server_runs_when_its_log_pipe_is_closed() {
    let mut command = serve();
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    command.stderr(writer);
    let server = Serving::start(command);
    assert_eq!(server.terminate().code(), Some(0));
}

#[test]
fn server_does_not_wait_for_a_slow_reader_of_its_log() {
    let (_reader, mut writer) = UnixStream::pair().unwrap();
    writer.set_nonblocking(true).unwrap();
    let error = loop {
        if let Err(error) = writer.write(&[b'x'; 1 << 10]) {
            break error;
        }
    };
    assert_eq!(error.kind(), ErrorKind::WouldBlock);
    writer.set_nonblocking(false).unwrap();
    let mut command = serve();
    command.stderr(OwnedFd::from(writer));
    let server = Serving::start(command);
    assert_eq!(server.terminate().code(), Some(0));
}

#[test]
fn last_log_lines_are_written_before_the_process_exits() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("log");
    let mut command = serve();
    command.stderr(fs::File::create(&path).unwrap());
    assert_eq!(Serving::start(command).terminate().code(), Some(0));
    let log = fs::read_to_string(&path).unwrap();
    assert!(log.lines().last().unwrap().contains("stopped"), "{log}");

    let output = serve().args(["-D", "clientPort=no"]).output().unwrap();
    assert_eq!(output.status.code(), Some(2));
    let log = String::from_utf8(output.stderr).unwrap();
    assert!(log.contains("ERROR") && log.contains("clientPort"), "{log}");
}

#[test]
fn start_script_puts_the_audit_log_into_the_log_directory() {
    let dir = tempfile::tempdir().unwrap();
    let [here, logs] = ["here", "server's logs"].map(|name| dir.path().join(name));
    fs::create_dir(&here).unwrap();
    let config = dir.path().join("zoo.cfg");
    let settings = "clientPort=0\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\naudit.enable=true\n\
                    auditlog.file=audit.log\n";
    let data = dir.path().join("data");
    fs::write(&config, format!("{settings}dataDir={}\n", data.display())).unwrap();
    let mut command = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../bin/zkServer.sh"));
    command.arg("start-foreground").arg(&config).current_dir(&here);
    command
        .env("ZEBU", env!("CARGO_BIN_EXE_zebu"))
        .env("ZOO_LOG_DIR", &logs);
    command.env_remove("SERVER_JVMFLAGS").env_remove("JVMFLAGS");
    let mut server = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let names = |folder| fs::read_dir(folder).map_or(0, Iterator::count);
    let file = || Ok((names(&logs) + names(&here) > 0).then_some(()));
    let written = wait::within(PATIENCE, "a file is written", file);
    terminate(&server);
    end_of(&mut server);
    written.unwrap();
    assert!(logs.join("audit.log").exists());
    assert_eq!(names(&here), 0);
}

#[test]
fn log_names_an_exceeded_soft_quota_and_a_missing_scheme() {
    let log = tempfile::NamedTempFile::new().unwrap();
    let mut command = serve();
    command.args(["-D", "enforceQuota=true"]).stderr(log.reopen().unwrap());
    let server = Serving::start(command);
    let terminal = Terminal::new(server.address());
    terminal.ok("zebu put /app 1 && zebu shell setquota -n 1 /app && zebu put /app/a 1 && zebu put /app/b 1");
    terminal.says("zebu shell create /c 1 sasl:ann:r", 1, "authProvider");
    let text = log_with(log.path(), "authProvider.sasl=", 1);
    let lines = Vec::from_iter(text.lines().filter(|line| line.contains("exceeds its soft quota")));
    assert!(lines.len() == 1 && lines[0].contains("/app"), "{text}");
}
