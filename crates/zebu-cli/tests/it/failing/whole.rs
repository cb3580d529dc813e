//! Exit code 0 means that the result is whole, and a command deletes only what it was asked to delete.

use zebu_testkit::wait::until;

use crate::nodes::start;
use crate::serving::{Serving, serve};
use crate::terminal::Terminal;

/// Starts a server that looks for empty containers and expired znodes all the time.
fn start_tidy() -> (Serving, Terminal) {
    let mut command = serve();
    command.args(["-Dznode.container.checkIntervalMs=20", "-DextendedTypesEnabled=true"]);
    let server = Serving::start(command);
    let terminal = Terminal::new(server.address());
    (server, terminal)
}

/// Waits until the server has removed a container that was emptied after everything before.
fn wait_for_tidying(terminal: &Terminal) {
    terminal.ok("zebu shell create -c /canary && zebu put /canary/a 1 && zebu rm /canary/a");
    until("the container is gone", || {
        !terminal.run("zebu get /canary").status.success()
    });
}

#[test]
fn values_at_the_path_of_a_lock_and_above_it_stay() {
    let (_server, terminal) = start_tidy();
    terminal.ok("zebu lock /app/counter -- sh -c 'zebu put /app/counter 1 && zebu put /app 2'");
    wait_for_tidying(&terminal);
    assert_eq!(terminal.ok("zebu get /app/counter && zebu get /app"), "12");
}

#[test]
fn failed_command_counts_although_quit_follows() {
    let (_server, terminal) = start();
    terminal.write("script", "create /missing/a\nls /\nquit\n");
    for (options, code) in [("", 1), ("--json", 1), ("--zkcli", 0)] {
        terminal.says(&format!("zebu shell {options} <script"), code, "/missing/a");
    }
}

#[test]
fn every_kind_of_copy_keeps_containers_and_times_to_live() {
    let (server, terminal) = start_tidy();
    terminal.ok("zebu put /plain 1 && zebu shell export /plain | grep -x '{\"zebuExport\":2}'");
    terminal.write(
        "script",
        "create /a\ncreate -c /a/box kept\ncreate /a/box/item\ncreate -t 86400000 /a/lease\n",
    );
    let export = terminal.ok("zebu shell <script >/dev/null && zebu shell export /a | tee a.jsonl");
    let marks = ["{\"zebuExport\":3}\n", "\"container\":true", "\"ttl\":86400000"];
    assert!(marks.iter().all(|mark| export.contains(mark)), "{export}");
    let from_files = format!("--from {} export /a | zebu shell import /b", server.data().display());
    for command in ["cp /a /b", "import /b a.jsonl", &from_files, "mv /a /b"] {
        terminal.ok(&format!("zebu shell {command}"));
        assert_eq!(
            terminal
                .ok("zebu shell export /b && zebu rm -r /b")
                .replace("\"/b", "\"/a"),
            export
        );
    }
}

#[test]
fn copy_of_a_container_with_only_ephemeral_children_stays() {
    let (_server, terminal) = start_tidy();
    terminal.write(
        "script",
        "create -c /box kept\ncreate -e /box/holder\ncp /box /copy\ncp -keep /box /copy\n",
    );
    terminal.ok("zebu shell <script");
    wait_for_tidying(&terminal);
    assert!(terminal.ok("zebu shell export /copy").contains("\"container\":true"));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "Linux: needs `ulimit -d`")]
fn input_that_does_not_fit_is_refused() {
    let (server, terminal) = start();
    terminal.says(
        "zebu shell --max-frame 1048576 </dev/zero",
        1,
        "a line is longer than 2",
    );
    terminal.ok("for n in $(seq 60); do head -c 1000000 /dev/zero | zebu put /large/$n; done");
    let from = format!("--from {}", server.data().display());
    for command in [
        "shell </dev/zero",
        "shell cp /large /copy",
        &format!("shell {from} ls /"),
        &format!("restore {from} --data-dir new"),
        &format!("restore {from} --path /large --json"),
    ] {
        terminal.says(&format!("ulimit -d 40000; zebu {command}"), 1, "out of memory");
    }
    terminal.says("zebu get /copy", 1, "does not exist");
}

#[test]
fn value_is_not_put_into_a_znode_that_expires() {
    let (_server, terminal) = start_tidy();
    terminal.ok("zebu put /only copy && zebu shell create -t 86400000 /lease copy");
    for option in ["-overwrite", "-keep"] {
        terminal.says(&format!("zebu shell mv {option} /only /lease"), 1, "would expire");
    }
    assert_eq!(terminal.ok("zebu get /only"), "copy");
    terminal.says("zebu shell cp -overwrite /only /lease", 1, "would expire");
    terminal.says("zebu shell export /only | zebu shell import /lease", 1, "would expire");
    terminal.says("zebu shell cp -keep /only /lease", 0, "keep their kind");
}

#[test]
fn raised_counter_deletes_no_existing_container() {
    let (_server, terminal) = start_tidy();
    terminal.ok("zebu put /queue/a 1 && zebu rm /queue/a && zebu shell create -c /box");
    for option in ["-overwrite", "-keep"] {
        terminal.ok(&format!("zebu shell cp {option} /queue /box"));
    }
    wait_for_tidying(&terminal);
    terminal.ok("zebu get /box");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "Linux: /dev/full")]
fn result_that_cannot_be_written_is_a_failure() {
    let (_server, terminal) = start();
    terminal.write("zoo.cfg", "dataDir=data\nclientPort=2181\n");
    for command in [
        "status",
        "doctor",
        "check-config zoo.cfg",
        "word srvr",
        "top --once",
        "ls /",
        "bench -d 10ms -c 1 get",
    ] {
        terminal.says(&format!("zebu {command} >/dev/full"), 1, "cannot write the output");
    }
}
