//! Tests what new users type: text that is not ASCII, commands in the wrong place, and wrong ports.

use std::fs;

use zebu_testkit::ports::free_ports;
use zebu_testkit::wait::until;

use crate::nodes::start;
use crate::serving::{Serving, serve};
use crate::terminal::Terminal;

const ZK_SERVER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../bin/zkServer.sh");

#[test]
fn wide_blank_is_a_part_of_a_name() {
    let (_server, terminal) = start();
    terminal.ok("zebu put /订单/a 1 && zebu put '/订单\u{3000}北京' 2");
    terminal.ok("echo 'deleteall /订单\u{3000}北京' | zebu shell");
    assert_eq!(terminal.ok("zebu ls / && zebu get /订单/a"), "zookeeper\n订单\n1");
    terminal.says("echo 'ls\u{a0}/' | zebu shell", 1, "type an ordinary blank");
}

#[test]
fn text_in_gbk_is_converted_or_refused() {
    let (_server, terminal) = start();
    // 订单 and 上海 in GBK, and 上海 in UTF-8, whose bytes are valid GBK too.
    let [name, value, ambiguous] = [r"\xb6\xa9\xb5\xa5", r"\xc9\xcf\xba\xa3", r"\xe4\xb8\x8a\xe6\xb5\xb7"];
    let zebu = "env LC_ALL=zh_CN.GBK zebu";
    terminal.ok(&format!("{zebu} put $'/{name}' $'{value}'"));
    terminal.ok(&format!("{zebu} shell create $'/{name}/a' $'{value}'"));
    terminal.ok(&format!("echo $'create /{name}/b {value}' | {zebu} shell"));
    terminal.ok(&format!("echo '\u{feff}create /订单/c 上海' | {zebu} shell"));
    let stored = terminal.ok("for path in /订单 /订单/{a,b,c}; do LC_ALL=C zebu get $path; done");
    assert_eq!(stored, "上海".repeat(4));
    let shown = terminal.run(&format!("{zebu} shell --zkcli get $'/{name}'")).stdout;
    assert!(shown.ends_with(b"\xc9\xcf\xba\xa3\n"), "{shown:?}");
    for (line, code) in [
        (format!("{zebu} put /c $'{ambiguous}'"), 2),
        (format!("{zebu} put $'/{ambiguous}' 1"), 2),
        (format!("{zebu} shell create /c $'{ambiguous}'"), 1),
        (format!("echo $'create /c {ambiguous}' | {zebu} shell"), 1),
    ] {
        terminal.says(&line, code, "as other characters in UTF-8");
    }
    assert_eq!(terminal.ok("zebu ls /"), "zookeeper\n订单\n");
}

#[test]
fn record_without_data_is_reported_but_not_one_with_null() {
    let (_server, terminal) = start();
    terminal.ok("zebu shell create /a && zebu shell export /a >whole && sed 's/\"data\":null,//' whole >cut");
    assert_eq!(terminal.run("zebu shell import /b whole").stderr, b"");
    terminal.says("zebu shell import /c cut", 0, "records without \"data\"");
    terminal.ok("zebu shell export /c | grep '\"data\":null'");
}

#[test]
fn command_in_the_wrong_place_gets_the_right_line() {
    let (_server, terminal) = start();
    for (line, code, answer) in [
        ("zebu create -s /a 'b c'", 2, "run: zebu shell create -s /a 'b c'\n"),
        ("zebu set /a b -s zk1:2181", 2, "run: zebu shell -s zk1:2181 set /a b\n"),
        ("zebu import /a file", 2, "run: zebu shell import /a file\n"),
        ("zebu shell put /a 'b c'", 1, "write set /a 'b c', or create /a 'b c'"),
    ] {
        terminal.says(line, code, answer);
    }
}

#[test]
fn help_says_what_zebu_is_and_keeps_tls_out_of_the_way() {
    let terminal = Terminal::new("");
    terminal.ok("zebu --help | sed -n 1p | grep 'ZooKeeper-compatible server'");
    let has_section = |name| {
        terminal
            .ok(&format!("zebu {name} --help"))
            .contains("\nTLS and logins:")
    };
    assert_eq!(["get", "shell"].map(has_section), [false, true]);
}

#[test]
fn refusal_names_the_identities_that_the_server_saw() {
    let (_server, terminal) = start();
    terminal.ok("zebu shell create /a b ip:10.0.0.1:r");
    for command in ["get /a", "shell get /a", "session list"] {
        let line = format!("ZEBU_AUTH=ann:secret zebu {command}");
        terminal.says(&line, 1, "the server saw ip:127.0.0.1, digest:ann");
    }
}

fn start_at_the_admin_port() -> (Serving, Terminal) {
    let port = free_ports(1).unwrap();
    let options = format!("-D admin.enableServer=true -D admin.serverAddress=127.0.0.1 -D admin.serverPort={port}");
    let server = Serving::start_with(serve(), &Vec::from_iter(options.split(' ')));
    (server, Terminal::new(format!("127.0.0.1:{port}")))
}

#[test]
fn command_at_the_admin_port_says_so() {
    let (_server, terminal) = start_at_the_admin_port();
    terminal.says("zebu get /", 1, "as the admin port does");
}

#[test]
#[ignore = "long form: waits for a timeout"]
fn status_at_the_admin_port_says_so() {
    let (_server, terminal) = start_at_the_admin_port();
    terminal.ok("! zebu status --timeout 10s >report && grep 'as the admin port does' report");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "Linux: needs `script` of util-linux")]
fn zkcli_gives_hints_to_a_person_but_not_to_a_script() {
    let (_server, terminal) = start();
    let line = "zebu shell --zkcli put /a b";
    let on_terminal = terminal.run(&format!("script -qec '{line}' /dev/null")).stdout;
    let has_hint = |output: &[u8]| String::from_utf8_lossy(output).contains("write set /a b");
    assert!(has_hint(&on_terminal) && !has_hint(&terminal.run(line).stderr));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "Linux: needs `script` of util-linux")]
fn zkcli_announces_its_connection_once_on_a_terminal() {
    let (_server, terminal) = start();
    let text = terminal.ok("printf 'ls /\\nquit\\n' | TERM=dumb script -qec 'zebu shell --zkcli' /dev/null");
    assert_eq!(text.matches("SyncConnected").count(), 1, "{text}");
}

#[test]
fn port_that_is_used_twice_is_reported() {
    let terminal = Terminal::new("");
    terminal.write("myid", "1");
    for (own, by) in [
        ("localhost:2181:3888", "clientPort"),
        ("localhost:2888:3889", "server.2"),
    ] {
        let list = format!("server.1={own}\nserver.2=localhost:2889:3889\nserver.3=localhost:2890:3890\n");
        terminal.write(
            "zoo.cfg",
            format!("dataDir=./\nclientPort=2181\ninitLimit=5\nsyncLimit=5\n{list}"),
        );
        let line = format!("ZEBU=zebu {ZK_SERVER} --config . check-config --strict");
        terminal.ok(&format!("! {line} >report 2>&1 && grep '\"{by}\" has the port' report"));
    }
}

#[test]
fn server_that_waits_for_its_address_is_not_reported_as_stopped() {
    let (port, terminal) = (free_ports(1).unwrap(), Terminal::new(""));
    // The addresses are reserved for documentation. The server opens no connection while it lacks its own.
    let list = String::from_iter((1..=3).map(|sid| format!("server.{sid}=192.0.2.{sid}:1:2\n")));
    terminal.write(
        "zoo.cfg",
        format!("dataDir=./\nclientPort={port}\ninitLimit=5\nsyncLimit=5\n{list}"),
    );
    terminal.write("myid", "1");
    let run = |command| terminal.run(&format!("ZEBU=zebu ZOO_LOG_DIR=. {ZK_SERVER} --config . {command}"));
    run("start");
    until("the server waits", || {
        terminal
            .run("grep 'waiting for the network' zookeeper.out")
            .status
            .success()
    });
    let status = run("status");
    run("stop");
    let text = String::from_utf8_lossy(&status.stderr);
    assert!(
        text.contains("runs, but does not answer") && text.contains("correct myid"),
        "{text}"
    );
    let doctor = format!("zebu doctor zoo.cfg 127.0.0.1:{port} >report 2>&1");
    terminal.ok(&format!("{doctor}; grep 'waits for this address' report"));
}

#[test]
fn start_script_reports_a_no_break_space_in_java_env() {
    let terminal = Terminal::new("");
    terminal.write("zoo.cfg", "dataDir=.\nclientPort=2181\n");
    terminal.write("java.env", "export\u{a0}JVMFLAGS=-Djute.maxbuffer=5000000\n");
    let output = terminal.run(&format!("ZEBU=zebu {ZK_SERVER} --config . check-config 2>&1"));
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(
        text.contains("java.env:1: ") && text.contains("no-break or wide space"),
        "{text}"
    );
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "Linux: needs `timeout` of coreutils")]
fn member_on_a_loopback_address_is_named_by_all_who_are_asked() {
    let (first, terminal) = (free_ports(3).unwrap(), Terminal::new(""));
    let [client, quorum, election] = [first, first + 1, first + 2];
    // No connection to a multicast address leaves the machine.
    terminal.write(
        "zoo.cfg",
        format!(
            "dataDir=.\ninitLimit=5\nsyncLimit=5\nclientPort={client}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n\
             server.1=127.0.0.1:{quorum}:{election}\nserver.2=224.0.0.2:1:2\nserver.3=224.0.0.3:1:2\n"
        ),
    );
    terminal.write("myid", "1");
    let mut server = terminal
        .command("exec timeout 120 zebu serve --config zoo.cfg 2>log")
        .spawn()
        .unwrap();
    let log = || fs::read_to_string(terminal.dir.path().join("log")).unwrap_or_default();
    until("the log names the address", || {
        log().contains("is the loopback address")
    });
    let outputs = [
        format!("zebu status 127.0.0.1:{client}"),
        "zebu doctor zoo.cfg".to_owned(),
        format!("ZEBU=zebu sh {ZK_SERVER} status ./zoo.cfg"),
    ]
    .map(|line| terminal.run(&format!("{line} 2>&1")));
    crate::serving::terminate(&server);
    server.wait().unwrap();
    let texts = outputs.each_ref().map(|output| String::from_utf8_lossy(&output.stdout));
    assert!(
        texts.iter().all(|text| text.contains("quorumListenOnAllIPs=true")),
        "{texts:?}"
    );
    assert!(
        texts[2].contains("It is probably not running.\nIn fact the server runs"),
        "{texts:?}"
    );
    assert_eq!(outputs[2].status.code(), Some(1));
}
