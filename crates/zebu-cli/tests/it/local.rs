//! Tests `zebu serve --ensemble`, and with it what `status` and `doctor` say without a quorum.

use std::fs;
use std::net::TcpStream;
use std::process::Child;

use zebu_testkit::wait::until;

use crate::serving::end_of;
use crate::terminal::Terminal;

const SERVE: &str =
    "exec zebu serve -D clientPort=0 -D admin.serverPort=0 -D preAllocSize=64 --ready-file ready --ensemble";

/// The supervising process. Dropping this value kills it, and so the servers.
struct Local(Child);

impl Drop for Local {
    fn drop(&mut self) {
        // On other systems, a killed supervisor would leave its servers running.
        if cfg!(target_os = "linux") {
            let _ = self.0.kill();
        } else if matches!(self.0.try_wait(), Ok(None)) {
            crate::serving::terminate(&self.0);
        }
        let _ = self.0.wait();
    }
}

/// Starts three servers, and names them in `ZEBU_SERVER`. Returns them, and the cells of their rows.
fn start(terminal: &mut Terminal, more: &str) -> (Local, Vec<Vec<String>>) {
    terminal.ok("rm -f ready");
    let local = Local(
        terminal
            .command(&format!("{SERVE} 3 {more} >out 2>&1"))
            .spawn()
            .unwrap(),
    );
    let read = |name| fs::read_to_string(terminal.dir.path().join(name)).unwrap_or_default();
    until("the ensemble is ready", || read("ready").ends_with('\n'));
    let out = read("out");
    let rows = out
        .lines()
        .skip_while(|line| line.starts_with("warning: "))
        .skip(1)
        .take(3)
        .map(|row| row.split_whitespace().map(str::to_owned).collect());
    terminal.server = read("ready").trim().to_owned();
    (local, rows.collect())
}

#[test]
#[cfg_attr(
    not(target_os = "linux"),
    ignore = "Linux: only there do servers end with a killed supervisor"
)]
fn local_ensemble_keeps_its_data_and_ends_with_its_supervisor() {
    let mut terminal = Terminal::new("");
    let (mut local, rows) = start(&mut terminal, "");
    let is_gone = |rows: &[Vec<String>]| rows.iter().all(|row| TcpStream::connect(&row[3]).is_err());
    terminal.ok("zebu put /a 1");
    terminal.ok("zebu move-leader && zebu session list");
    terminal.ok(&format!("grep -F 'the console is at {}' {}", rows[0][4], rows[0][5]));
    let port = rows[0][3].rsplit(':').next().unwrap();
    terminal.says(&format!("{SERVE} 3 -D clientPort={port}"), 1, "are not all free");
    terminal.ok("cat zebu-data/*/zoo.cfg >before");
    terminal.says(&format!("{SERVE} 3"), 1, "in use by another zebu serve");
    terminal.ok(&format!("kill {}", local.0.id()));
    assert!(end_of(&mut local.0).success() && is_gone(&rows));

    terminal.says(
        &format!("flock -F zebu-data/server-2/version-2/zebu.lock sh -c '{SERVE} 3'"),
        1,
        "in use by server 2",
    );
    terminal.ok("cat zebu-data/*/zoo.cfg | cmp before");
    terminal.says(&format!("{SERVE} 5"), 2, "has 3 servers");
    terminal.says(&format!("{SERVE} 3 -D dataLogDir=logs"), 2, "takes no dataLogDir");
    let (local, rows) = start(&mut terminal, "");
    assert_eq!(terminal.ok("zebu get /a"), "1");
    drop(local);
    until("the servers have stopped", || is_gone(&rows));
}

#[test]
fn lost_quorum_comes_first_with_the_missing_servers() {
    for (whitelist, shows_list) in [("*", true), ("srvr", false)] {
        let mut terminal = Terminal::new("");
        let (_local, rows) = start(
            &mut terminal,
            &format!("-D '4lw.commands.whitelist={whitelist}' -D trustLocalOperators=false"),
        );
        terminal.ok(&format!("kill -9 {} {}", rows[1][2], rows[2][2]));
        let missing = match shows_list {
            true => format!("missing: server.2 at {}, server.3 at {}.", rows[1][3], rows[2][3]),
            false => "missing: server.2, server.3 ".to_owned(),
        };
        let survivor = &rows[0][3];
        for line in [
            "status",
            &format!("status {survivor}"),
            "doctor",
            &format!("doctor zebu-data/server-1/zoo.cfg -s {survivor}"),
        ] {
            let mut text = String::new();
            until(line, || {
                let output = terminal.run(&format!("zebu {line}"));
                text = String::from_utf8(output.stdout).unwrap();
                let first = text.lines().next().unwrap_or_default();
                let has_names = first.contains(&missing) || (line.contains("zoo.cfg") && first.contains(&rows[2][3]));
                first.contains("no quorum: only 1 of 3 voters") && has_names && output.status.code() == Some(1)
            });
            assert!(!text.contains("ask again") && !text.contains("remove it"), "{text}");
        }
        terminal.says(
            "zebu shell get /",
            1,
            &format!("{survivor} is up but does not serve clients"),
        );
        until("the supervisor reports", || {
            terminal.ok("cat out").contains("server 3 has ended")
        });
    }
}

#[test]
#[ignore = "long form: waits for timeouts"]
fn local_ensemble_names_the_members_that_do_not_serve() {
    let terminal = Terminal::new("");
    let line = format!("{SERVE} 3 -D db.autocreate=false >out 2>&1");
    let _local = Local(terminal.command(&line).spawn().unwrap());
    until("the supervisor reports", || {
        let out = fs::read_to_string(terminal.dir.path().join("out")).unwrap_or_default();
        out.contains("server 3 does not serve yet; see ") && out.contains("server-3/log")
    });
}

#[test]
fn local_ensemble_shows_warnings_and_starts_again_until_it_is_reconfigured() {
    let mut terminal = Terminal::new("");
    // The removal can cost the connection, so the list shows when it is done.
    for (line, size) in [
        ("zebu put /a 1", b"3\n"),
        ("zebu get /a && (zebu shell reconfig -remove 3; true)", b"2\n"),
    ] {
        let (mut local, _) = start(&mut terminal, "-D reconfigEnabled=true -D skipACL=yes -D tickTme=1");
        assert_eq!(terminal.ok("grep -c tickTme out"), "1\n");
        terminal.ok(line);
        let count = "grep -c ^server $(sed -n s/^dynamicConfigFile=//p zebu-data/server-1/zoo.cfg)";
        until("the list is in a file of its own", || {
            terminal.run(count).stdout == size
        });
        terminal.ok(&format!("kill {}", local.0.id()));
        assert!(end_of(&mut local.0).success());
    }
    terminal.says(&format!("{SERVE} 3"), 2, "was reconfigured");
}
