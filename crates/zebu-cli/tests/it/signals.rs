//! Tests signal handling during and after server startup.

use std::fs;
use std::os::unix::net::UnixDatagram;
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use zebu_testkit::client::{Mode, Op, Session, code};

use crate::serving::{PATIENCE, Serving, end_of, log_with, serve, serve_to_be_paused, signal, terminate};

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
fn pause_of_a_busy_server_is_logged() {
    let dir = tempfile::tempdir().unwrap();
    let log = dir.path().join("log");
    let mut command = serve_to_be_paused();
    command
        .args(["-D", "forceSync=no"])
        .stderr(fs::File::create(&log).unwrap());
    let server = Serving::start(command);
    let mut client = Session::new(server.address().parse().unwrap(), 40_000);
    let writes = vec![Op::set("/", "", -1); 2000];
    for _ in 0..2 {
        let before = fs::read_to_string(&log).unwrap().matches("did not run").count();
        client.send_together(&writes);
        client.reply().unwrap();
        signal(server.id(), "STOP");
        // The pause is the fault under test. A longer one would do as well.
        thread::sleep(Duration::from_millis(1100));
        signal(server.id(), "CONT");
        log_with(&log, "did not run", before + 1);
        (1..writes.len()).for_each(|_| drop(client.reply().unwrap()));
    }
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
fn sighup_changes_limits_and_names_what_needs_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let (config, log) = (dir.path().join("zoo.cfg"), dir.path().join("log"));
    let write = |lines: &str| fs::write(&config, lines.replace(' ', "\n")).unwrap();
    write("maxClientCnxns=1 memoryLimitInKb=0 diskReserveInKb=0");
    let mut command = serve();
    command.arg(&config).stderr(fs::File::create(&log).unwrap());
    let server = Serving::start(command);
    let reload = |lines: &str, awaited: &str| {
        let before = fs::read_to_string(&log).unwrap();
        write(lines);
        signal(server.id(), "HUP");
        log_with(&log, awaited, before.matches(awaited).count() + 1).split_off(before.len())
    };
    let address = server.address().parse().unwrap();
    let mut client = Session::new(address, 40_000);
    reload("maxClientCnxns=9 tickTime=x", "keeping the current ones");
    reload("maxClientCnxns=9 memoryLimitInKb=2g", "keeping the current ones");
    reload("maxClientCnxn=1", "keeping the current ones");
    assert!(Session::try_new(address, 40_000).is_none());

    let lines =
        "maxClientCnxns=9 minSessionTimeout=3000 maxSessionTimeout=90000 4lw.commands.whitelist=conf,cons snapCount=77";
    let text = reload(lines, "were read again");
    assert!(
        text.contains("maxClientCnxns=9") && text.contains("need a restart keys=snapCount\n"),
        "{text}"
    );
    let timeouts = [1, 100_000].map(|asked| Session::new(address, asked).ticket().timeout_ms);
    assert_eq!(timeouts, [3000, 90_000]);
    let word = |word: &str| zebu_testkit::socket::word(address, word.as_bytes());
    assert!(word("conf").contains("maxSessionTimeout=90000") && word("cons").contains("sid="));
    assert_ne!(word("ruok"), "imok");

    let large = Op::create_as("/n", [0; 10_000], Mode::EphemeralSequential);
    for (line, err) in [
        ("memoryLimitInKb=1", code::NOT_READ_ONLY),
        ("memoryLimitInKb=0", code::OK),
        ("diskReserveInKb=2147483647", code::NOT_READ_ONLY),
        ("diskReserveInKb=0", code::OK),
    ] {
        let text = reload(line, "were read again");
        assert!(text.contains(line) && !text.contains("need a restart"), "{text}");
        zebu_testkit::wait::until(line, || client.ask(&large).err == err);
    }
    reload("maxCnxns=1", "were read again");
    assert!(Session::try_new(address, 40_000).is_none());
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

/// Waits for a message to the service manager that has `field`. Fails if the server reports to be ready before that.
fn notified(socket: &UnixDatagram, field: &str) {
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    let mut bytes = [0; 4096];
    loop {
        let count = match socket.recv(&mut bytes) {
            Err(error) if error.kind() == std::io::ErrorKind::Interrupted => continue,
            received => received.expect(field),
        };
        let message = String::from_utf8_lossy(&bytes[..count]);
        if message.contains(field) {
            return;
        }
        assert!(!message.contains("READY=1"), "ready before {field}");
    }
}

#[test]
fn systemd_is_told_of_load_start_reload_and_stop() {
    let dir = tempfile::tempdir().unwrap();
    let (config, address) = (dir.path().join("zoo.cfg"), dir.path().join("notify"));
    let socket = UnixDatagram::bind(&address).unwrap();
    assert!(Command::new("mkfifo").arg(&config).status().unwrap().success());
    let mut command = serve();
    command.arg(&config).env("NOTIFY_SOCKET", address).stderr(Stdio::null());
    let starting = thread::spawn(|| Serving::start(command));
    notified(&socket, "EXTEND_TIMEOUT_USEC=");
    notified(&socket, "EXTEND_TIMEOUT_USEC=");
    fs::write(&config, "").unwrap();
    notified(&socket, "READY=1");
    notified(&socket, "STATUS=standalone");
    let server = starting.join().unwrap();

    // A reload also ends if it fails.
    fs::remove_file(&config).unwrap();
    signal(server.id(), "HUP");
    notified(&socket, "RELOADING=1\nMONOTONIC_USEC=");
    notified(&socket, "READY=1");
    assert_eq!(server.terminate().code(), Some(0));
    notified(&socket, "STOPPING=1");
}

#[cfg(target_os = "linux")]
#[test]
fn systemd_is_reached_at_an_abstract_socket() {
    use std::os::linux::net::SocketAddrExt;

    let name = format!("zebu-test/{}", std::process::id());
    let address = std::os::unix::net::SocketAddr::from_abstract_name(&name).unwrap();
    let socket = UnixDatagram::bind_addr(&address).unwrap();
    let mut command = serve();
    command.env("NOTIFY_SOCKET", format!("@{name}")).stderr(Stdio::null());
    let starting = thread::spawn(|| Serving::start(command));
    notified(&socket, "READY=1");
    assert_eq!(starting.join().unwrap().terminate().code(), Some(0));
    notified(&socket, "STOPPING=1");
}
