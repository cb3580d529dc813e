//! Tests `zebu lock`, `zebu watch`, and a pipe from `export` to `import`. `cargo xtask lock` adds ensembles and Curator.

use std::io::{BufRead as _, BufReader};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread;

use crate::serving::{PATIENCE, Serving, end_of, serve, signal, terminate};

/// Prints the guard's process id, ignores SIGTERM, and has a child whose parent has ended.
#[cfg(target_os = "linux")]
const STUBBORN: &str = "trap '' TERM; (sleep 100 &); echo $PPID; sleep 100";

/// Builds a command for the server from words that are separated by spaces.
pub(crate) fn zebu(server: &Serving, line: &str) -> Command {
    let mut words = line.split(' ');
    let mut command = Command::new(env!("CARGO_BIN_EXE_zebu"));
    command.args(words.next()).args(["-s", &server.address()]).args(words);
    command
}

pub(crate) fn code(server: &Serving, line: &str) -> i32 {
    zebu(server, line).output().unwrap().status.code().unwrap()
}

pub(crate) fn output(server: &Serving, line: &str) -> String {
    let output = zebu(server, line).output().unwrap();
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

/// A `zebu lock` or `zebu watch` that runs a shell script.
struct Script {
    process: Child,
    lines: Receiver<String>,
}

impl Script {
    fn start(server: &Serving, line: &str, script: &str) -> Self {
        let mut process = zebu(server, line)
            .args(["--", "sh", "-c", script])
            // In an orphaned process group, as under `setsid`, the kernel may send SIGHUP to a stopped process.
            .process_group(0)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let out = BufReader::new(process.stdout.take().unwrap());
        let (sender, lines) = channel();
        thread::spawn(move || out.lines().try_for_each(|line| sender.send(line.unwrap())));
        Self { process, lines }
    }

    fn line(&self) -> String {
        self.lines.recv_timeout(PATIENCE).unwrap()
    }

    /// Waits until no process has the output open, and returns the exit code.
    fn end(&mut self) -> Option<i32> {
        assert_eq!(self.lines.recv_timeout(PATIENCE), Err(RecvTimeoutError::Disconnected));
        end_of(&mut self.process).code()
    }
}

impl Drop for Script {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
fn lock_excludes_others_and_passes_on_signals_and_exit_codes() {
    let server = Serving::start(serve());
    let script = "trap 'exit 7' TERM; echo $ZEBU_FENCING_TOKEN; while :; do sleep 1; done";
    let mut holder = Script::start(&server, "lock /locks/a", script);
    let first: i64 = holder.line().parse().unwrap();
    let mut waiter = Script::start(&server, "lock /locks/a", "sleep 100 & echo $ZEBU_FENCING_TOKEN");
    assert_eq!(code(&server, "lock --wait 0 /locks/a -- true"), 75);
    assert_eq!(code(&server, "lock --wait 0.3s /locks/a -- true"), 75);
    assert!(waiter.lines.try_recv().is_err());
    terminate(&holder.process);
    assert_eq!(holder.end(), Some(7));
    assert!(waiter.line().parse::<i64>().unwrap() > first);
    assert_eq!(waiter.end(), Some(0));
    assert_eq!(code(&server, "lock /locks/a -- /no/such/program"), 127);
    assert_eq!(code(&server, "lock locks -- true"), 2);
    assert_eq!(output(&server, "lock --wait 0 /locks/a -- echo $HOME; --"), "$HOME; --");
}

#[test]
fn lock_has_a_name_for_curator_and_one_for_kazoo_and_waits_for_theirs() {
    let server = Serving::start(serve());
    let mut holder = Script::start(&server, "lock /a", "echo held; sleep 100");
    holder.line();
    let listed = output(&server, "ls /a");
    let [twin, node] = Vec::from_iter(listed.lines())[..] else {
        panic!("{listed}")
    };
    assert!(node.ends_with("-lock-0000000000") && twin.ends_with("__lock__0000000001"));
    // Curator sorts by what follows `lock-`, or else by the whole name.
    assert!(!twin.contains("lock-") && twin > "9999999999");
    assert_eq!(output(&server, "who /a").matches("/a/").count(), 1);
    output(&server, &format!("rm /a/{twin}"));
    assert_eq!(holder.end(), Some(76));
    for (number, start) in ["_c_1-lock-", "5f__lock__", "5f__rlock__"].iter().enumerate() {
        output(&server, &format!("put /{number}/{start}0000000000 other"));
        assert_eq!(code(&server, &format!("lock --wait 0 /{number} -- true")), 75);
    }
}

#[test]
#[cfg(target_os = "linux")]
fn guard_starts_before_the_lock_is_free_and_is_replaced_if_it_dies_meanwhile() {
    let server = Serving::start(serve());
    let mut holder = Script::start(&server, "lock /a", "echo held; sleep 100");
    holder.line();
    let [mut killed, mut unguarded] = [(); 2].map(|()| Script::start(&server, "lock --timeout 4000 /a", "echo $PPID"));
    zebu_testkit::wait::until("all contenders are in the queue", || {
        output(&server, "ls /a").lines().count() == 6
    });
    let parent = format!("PPid:\t{}\n", unguarded.process.id());
    let mut processes = std::fs::read_dir("/proc").unwrap().flatten();
    let is_child = |entry: &std::fs::DirEntry| {
        std::fs::read_to_string(entry.path().join("status")).is_ok_and(|text| text.contains(&parent))
    };
    let guard = processes.find(is_child).unwrap().file_name().into_string().unwrap();
    signal(guard.parse().unwrap(), "KILL");
    // The guard of a killed contender ends, and runs nothing.
    signal(killed.process.id(), "KILL");
    assert_eq!(killed.end(), None);
    terminate(&holder.process);
    holder.end();
    assert_ne!(unguarded.line(), guard);
    assert_eq!(unguarded.end(), Some(0));
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "long form: waits for timeouts"]
fn all_processes_of_the_command_end_when_the_lock_is_in_doubt() {
    let server = Serving::start(crate::serving::serve_to_be_paused());
    let [mut killed, mut unguarded, mut deleted, mut cut_off] =
        ["a", "b", "c", "d"].map(|name| Script::start(&server, &format!("lock --timeout 10000 /{name}"), STUBBORN));
    let guards = [&killed, &unguarded, &deleted, &cut_off].map(Script::line);
    signal(killed.process.id(), "KILL");
    signal(guards[1].parse().unwrap(), "KILL");
    output(&server, "shell deleteall /c");
    assert_eq!(
        [killed.end(), unguarded.end(), deleted.end()],
        [None, Some(76), Some(76)]
    );
    signal(server.id(), "STOP");
    assert_eq!(cut_off.end(), Some(76));
}

#[test]
fn watch_runs_the_command_for_each_change_even_after_its_session_has_expired() {
    let mut command = serve();
    command.args(["-D", "tickTime=500"]);
    let server = Serving::start(command);
    output(&server, "shell create /a one");
    let mut watch = Script::start(
        &server,
        "watch --initial --timeout 3000 /a",
        r#"echo "$ZEBU_EVENT $ZEBU_VERSION $(cat)"; false"#,
    );
    assert_eq!(watch.line(), "initial 0 one");
    for (change, line) in [
        ("set /a $(id)", "changed 1 $(id)"),
        ("delete /a", "deleted  "),
        ("create /a two", "created 0 two"),
    ] {
        output(&server, &format!("shell {change}"));
        assert_eq!(watch.line(), line);
    }
    signal(watch.process.id(), "STOP");
    // This outlasts the watch's session, and also shows that a lock is renewed.
    output(&server, "lock --timeout 6000 /pause -- sleep 6");
    output(&server, "shell set /a three");
    signal(watch.process.id(), "CONT");
    assert_eq!(watch.line(), "changed 1 three");
    terminate(&watch.process);
    assert_eq!(watch.end(), Some(0));
    assert_eq!(code(&server, "watch --initial /a -- /no/such/program"), 127);
    let mut busy = Script::start(&server, "watch --initial /a", "echo; exec sleep 100");
    busy.line();
    terminate(&busy.process);
    assert_eq!(busy.end(), Some(0));
}

#[test]
fn export_is_piped_to_another_server() {
    let [old, new] = [serve(), serve()].map(Serving::start);
    let as_ann = |server, line| {
        zebu(server, line)
            .env("ZEBU_AUTH", "ann:secret")
            .stdout(Stdio::piped())
            .spawn()
            .unwrap()
    };
    assert!(
        as_ann(&old, "shell create /app hello auth::ra")
            .wait()
            .unwrap()
            .success()
    );
    let mut export = as_ann(&old, "shell export /app");
    let import = zebu(&new, "shell import").stdin(export.stdout.take().unwrap()).output();
    assert!(export.wait().unwrap().success());
    assert_eq!(import.unwrap().stdout, b"Nodes: 1 created\n");
    assert_eq!(code(&new, "shell get /app"), 1);
    assert_eq!(
        as_ann(&new, "shell get /app").wait_with_output().unwrap().stdout,
        b"hello\n"
    );
}
