//! Tests signal handling during and after server startup.

use std::fs;
use std::process::{Command, Stdio};

use crate::serving::{Serving, end_of, log_with, serve, signal, terminate};

#[test]
fn signal_ends_a_server_that_is_still_starting() {
    let dir = tempfile::tempdir().unwrap();
    let config = dir.path().join("zoo.cfg");
    assert!(Command::new("mkfifo").arg(&config).status().unwrap().success());
    let mut process = serve().arg(&config).stderr(Stdio::null()).spawn().unwrap();
    // Stall the server during startup by using a named pipe as its configuration file. Opening the pipe for writing
    // blocks until the server has opened it for reading. The server then waits for its configuration, which never
    // arrives.
    let _writer = fs::File::options().write(true).open(&config).unwrap();
    terminate(&process);
    assert_eq!(end_of(&mut process).code(), Some(0));
}

#[test]
fn server_logs_its_state_on_sigquit_and_continues() {
    let dir = tempfile::tempdir().unwrap();
    let log = dir.path().join("log");
    let mut command = serve();
    // The SIGQUIT report must be logged at every log level.
    command.env("RUST_LOG", "error").stderr(fs::File::create(&log).unwrap());
    let server = Serving::start(command);
    for count in 1..=3 {
        signal(server.id(), "QUIT");
        log_with(&log, "name=zebu-signals", count);
    }
    let text = log_with(&log, "state of this server role=standalone", 3);
    for thread in ["main", "zebu-node", "zebu-log", "zebu-snapshots", "zebu-conn-0"] {
        assert!(text.contains(&format!("thread name={thread} ")), "{thread}: {text}");
    }
    assert_eq!(server.terminate().code(), Some(0));
}

#[test]
fn server_reads_level_and_format_of_its_log_again_on_sighup() {
    let dir = tempfile::tempdir().unwrap();
    let (config, log) = (dir.path().join("zoo.cfg"), dir.path().join("log"));
    fs::write(&config, "log.level=error\nlog.format=json\n").unwrap();
    let mut command = serve();
    command.arg(&config).stderr(fs::File::create(&log).unwrap());
    let server = Serving::start(command);
    assert_eq!(fs::read_to_string(&log).unwrap(), "");
    fs::write(&config, "log.level=info\nlog.format=json\n").unwrap();
    signal(server.id(), "HUP");
    let text = log_with(&log, "were read again", 1);
    let line: serde_json::Value = serde_json::from_str(&text).unwrap();
    assert_eq!(
        (&line["level"], &line["log_level"]),
        (&"INFO".into(), &"info".into()),
        "{text}"
    );
    // Reloading an invalid configuration changes nothing.
    fs::write(&config, "log.level=off\ntickTime=x\n").unwrap();
    signal(server.id(), "HUP");
    log_with(&log, "keeping the current ones", 1);
    assert_eq!(server.terminate().code(), Some(0));
}

#[test]
fn starting_server_logs_its_threads_on_sigquit() {
    let dir = tempfile::tempdir().unwrap();
    let (config, log) = (dir.path().join("zoo.cfg"), dir.path().join("log"));
    assert!(Command::new("mkfifo").arg(&config).status().unwrap().success());
    let mut process = serve()
        .arg(&config)
        .stderr(fs::File::create(&log).unwrap())
        .spawn()
        .unwrap();
    let _writer = fs::File::options().write(true).open(&config).unwrap();
    signal(process.id(), "QUIT");
    log_with(&log, "name=zebu-signals", 1);
    assert_eq!(process.try_wait().unwrap(), None);
    terminate(&process);
    assert_eq!(end_of(&mut process).code(), Some(0));
}
