//! Compares the replies to four-letter words with replies recorded from a Java server.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::net::TcpStream;
use std::net::{Shutdown, SocketAddr};

use zebu_server::config::FourLetterWords;
use zebu_testkit::client::{Handshake, Mode, Op, Session};
use zebu_testkit::socket::{connect, read_all, word};
use zebu_testkit::wait::until;

use crate::{Running, start, template};

/// A recorded reply from Java ZooKeeper 3.9.5, with placeholders for the variable parts.
macro_rules! java {
    ($name:literal) => {
        include_str!(concat!("testdata/java-3.9.5/", $name, ".txt"))
    };
}

/// Starts a server configured like the Java server whose replies were recorded.
fn start_as_recorded() -> Running {
    start(|config| {
        config.tick_time_ms = 2000;
        config.sessions.min_timeout_ms = 4000;
        config.sessions.max_timeout_ms = 40_000;
        config.limits.max_client_cnxns = std::num::NonZeroU32::new(60);
        config.limits.sessionless_cnxn_timeout_ms = 600_000;
    })
}

/// The clients that were connected when the Java server's replies were recorded: two with sessions, and one that sends
/// nothing.
struct Scenario {
    a: Session,
    b: Session,
    silent: TcpStream,
    names: BTreeMap<&'static str, String>,
}

fn scenario(running: &Running) -> Scenario {
    let mut a = Session::new(running.address, 30_000);
    let mut b = Session::new(running.address, 20_000);
    a.create("/p", b"hello");
    a.create("/p/c1", b"");
    a.create_as("/eph", b"e", Mode::Ephemeral);
    a.create_as("/p/e2", b"", Mode::Ephemeral);
    b.create_as("/ephb", b"", Mode::Ephemeral);
    a.ask(&Op::GetAndWatch("/p".into()));
    a.ask(&Op::ExistsAndWatch("/missing".into()));
    a.ask(&Op::ChildrenAndWatch("/".into()).without_stat());
    b.ask(&Op::GetAndWatch("/p".into()));
    b.ask(&Op::AddWatch {
        path: "/p".into(),
        is_recursive: true,
    });
    b.ask(&Op::Ping);
    let silent = connect(running.address);
    let names = BTreeMap::from([
        ("session A", format!("0x{:x}", a.id())),
        ("session B", format!("0x{:x}", b.id())),
    ]);
    Scenario { a, b, silent, names }
}

impl Scenario {
    /// Repeats a four-letter word until the reply matches `expected`, because connections from earlier commands may
    /// still be listed for a moment.
    fn expect(&self, running: &Running, word: &str, expected: &str) -> String {
        let mut answer = String::new();
        let mut difference = String::new();
        let deadline = std::time::Instant::now() + std::time::Duration::from_secs(10);
        while std::time::Instant::now() < deadline {
            answer = running.word(word);
            match template::check(expected, &answer, &self.names) {
                Ok(()) => return answer,
                Err(found) => difference = found,
            }
        }
        panic!("{word}: {difference}\n{answer}");
    }
}

#[test]
fn replies_without_clients_match_java() {
    let running = start_as_recorded();
    let nobody = BTreeMap::new();
    for (word, expected) in [
        ("wchs", java!("wchs-empty")),
        ("wchc", java!("wchc-empty")),
        ("wchp", java!("wchc-empty")),
        ("ruok", java!("ruok")),
        ("isro", java!("isro")),
        ("hash", ""),
    ] {
        assert_eq!(
            template::check(expected, &running.word(word), &nobody),
            Ok(()),
            "{word}"
        );
    }
    until("dump shows only its own connection", || {
        template::check(java!("dump-empty"), &running.word("dump"), &nobody).is_ok()
    });
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "Linux: reads /proc")]
fn replies_with_clients_match_java() {
    let running = start_as_recorded();
    let scenario = scenario(&running);
    for (word, expected) in [
        ("srvr", java!("srvr")),
        ("stat", java!("stat")),
        ("cons", java!("cons")),
        ("dump", java!("dump")),
        ("conf", java!("conf")),
        ("envi", java!("envi")),
        ("dirs", java!("dirs")),
        ("wchs", java!("wchs")),
        ("wchc", java!("wchc")),
        ("wchp", java!("wchp")),
        ("crst", java!("crst")),
        ("cons", java!("cons-after-crst")),
        ("srst", java!("srst")),
    ] {
        scenario.expect(&running, word, expected);
    }
}

#[test]
fn hash_lists_the_digest_of_every_128th_transaction() {
    let running = start_as_recorded();
    let mut client = Session::new(running.address, 30_000);
    for _ in 0..400 {
        client.send(&Op::set("/", b"x", -1));
    }
    for _ in 0..400 {
        assert_eq!(client.reply().unwrap().err, 0);
    }
    let answer = running.word("hash");
    assert_eq!(template::check(java!("hash"), &answer, &BTreeMap::new()), Ok(()));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "Linux: reads /proc")]
fn mntr_has_the_keys_of_java() {
    let running = start_as_recorded();
    let scenario = scenario(&running);
    let answer = running.word("mntr");
    let java: BTreeMap<&str, &str> = java!("mntr")
        .lines()
        .map(|line| line.split_once('\t').unwrap())
        .collect();
    let mut seen = BTreeSet::new();
    for line in answer.lines() {
        let (key, value) = line.split_once('\t').unwrap();
        assert!(seen.insert(key), "{key} is repeated");
        // Skip per-namespace metrics, because the reply recorded from Java ZooKeeper has none.
        if key.ends_with("_per_namespace") {
            continue;
        }
        // Keys that are not in the reply recorded from Java ZooKeeper must still have numeric values. Such keys come
        // from other Java releases or exist only in zebu.
        let number = if key.starts_with("zk_avg_") { "<decimal>" } else { "<n>" };
        let kind = java.get(key).copied().unwrap_or(number);
        assert_eq!(template::check(kind, value, &scenario.names), Ok(()), "{key}");
    }
    for key in java.keys() {
        assert!(seen.contains(key), "{key} is missing");
    }
    let mut first = answer.lines().map(|line| line.split_once('\t').unwrap().0);
    assert_eq!(first.next(), Some("zk_version"));
    assert_eq!(first.next(), Some("zk_server_state"));
}

/// Repeats the requests that were sent to the Java server when its replies were recorded. Then checks the values that
/// monitoring tools read.
#[test]
fn mntr_reports_the_values_of_the_scenario() {
    let running = start_as_recorded();
    let Scenario {
        mut a,
        b,
        silent: _silent,
        ..
    } = scenario(&running);
    let monitor = || -> BTreeMap<String, String> {
        let lines = running.word("mntr");
        let pair = |line: &str| {
            line.split_once('\t')
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .unwrap()
        };
        lines.lines().map(pair).collect()
    };
    let values = monitor();
    for (key, value) in [
        ("znode_count", "10"),
        ("ephemerals_count", "3"),
        ("watch_count", "4"),
        ("approximate_data_size", "71"),
        ("global_sessions", "2"),
        ("connection_request_count", "2"),
        ("connection_revalidate_count", "0"),
        ("outstanding_requests", "0"),
        ("max_client_response_size", "93"),
        ("min_client_response_size", "16"),
        ("last_client_response_size", "16"),
        ("op_count_total", "13"),
        ("op_count_create", "5"),
        ("op_count_create_session", "2"),
        ("op_count_get_data", "2"),
        ("cnt_updatelatency", "7"),
        ("cnt_readlatency", "6"),
        ("cnt_fsynctime", "7"),
        ("cnt_dbinittime", "1"),
        ("cnt_snapshottime", "1"),
    ] {
        assert_eq!(values[&format!("zk_{key}")], value, "{key}");
    }
    // Java ZooKeeper reports exactly this byte count after receiving the same requests and the same four-letter word.
    assert_eq!(values["zk_bytes_received_count"], "499");
    a.ask(&Op::set("/p", b"x", -1));
    let ticket = b.ticket();
    drop(b);
    until("the closed connection is counted", || {
        monitor()["zk_connection_drop_count"] == "1"
    });
    let renewed = Session::shake_hands(running.address, &Handshake::resume(ticket));
    assert!(renewed.is_some());
    let values = monitor();
    for (key, value) in [
        ("connection_revalidate_count", "1"),
        ("op_count_create_session", "2"),
        ("cnt_node_changed_watch_count", "1"),
        ("sum_node_changed_watch_count", "2"),
        ("max_node_changed_watch_count", "2"),
        ("watch_count", "2"),
    ] {
        assert_eq!(values[&format!("zk_{key}")], value, "{key}");
    }
    running.word("srst");
    let values = monitor();
    for (key, value) in [
        ("op_count_total", "0"),
        ("cnt_updatelatency", "0"),
        ("sum_node_changed_watch_count", "0"),
        ("max_client_response_size", "-1"),
        ("packets_received", "1"),
        ("packets_sent", "1"),
        ("znode_count", "10"),
        ("global_sessions", "2"),
    ] {
        assert_eq!(values[&format!("zk_{key}")], value, "{key}");
    }
}

#[test]
fn received_and_sent_packets_are_counted() {
    let running = start(|_| {});
    let mut client = Session::new(running.address, 30_000);
    client.create("/a", b"");
    client.ask(&Op::GetAndWatch("/a".into()));
    // For this request, the server sends two packets: the reply and the watch event.
    client.ask(&Op::set("/a", b"x", -1));
    let answer = running.word("srvr");
    assert!(answer.contains("\nReceived: 5\nSent: 5\n"), "{answer}");
    assert!(running.word("cons").contains("recved=4,sent=5,"));
}

/// A reconnecting client receives the events it missed. They are counted as ordinary events, not as part of the reply.
#[test]
fn missed_events_are_counted() {
    const MISSED: i32 = 300;
    let running = start(|_| {});
    let mut client = Session::new(running.address, 30_000);
    let watches = Op::SetWatches {
        zxid: 0,
        data: (0..MISSED).map(|number| format!("/missing-{number:03}")).collect(),
        children: Vec::new(),
    };
    running.word("srst");
    let monitor = || -> BTreeMap<String, i64> {
        let lines = running.word("mntr");
        let numbers = lines.lines().filter_map(|line| line.split_once('\t'));
        numbers
            .filter_map(|(key, value)| Some((key.to_owned(), value.parse().ok()?)))
            .collect()
    };
    let before = monitor();
    client.send(&watches);
    for _ in 0..=MISSED {
        client.message().expect("an event or the reply");
    }
    let after = monitor();
    let growth = |key: &str| after[key] - before[key];
    // The server has sent the events and two more packets: the reply to `setWatches`, and the reply to the first `mntr`
    // command above.
    assert_eq!(growth("zk_packets_sent"), i64::from(MISSED) + 2);
    // Each event consists of a header, type, state and path.
    assert_eq!(growth("zk_watch_bytes"), i64::from(MISSED) * (16 + 8 + 4 + 12));
    assert_eq!(after["zk_max_client_response_size"], 16);
}

#[test]
fn a_word_outside_the_whitelist_is_refused() {
    let running = start(|config| config.four_letter_words = FourLetterWords::harmless());
    for name in ["cons", "crst", "dump", "gtmk", "srst", "stmk", "wchc", "wchp"] {
        let expected = format!("{name} is not executed because it is not in the whitelist.\n");
        assert_eq!(running.word(name), expected);
    }
    for name in ["conf", "dirs", "envi", "isro", "mntr", "ruok", "srvr", "stat", "wchs"] {
        assert!(!running.word(name).contains("whitelist"), "{name}");
    }
    assert_eq!(
        word(running.address, b"\xff\xf4\xff\xfd"),
        "telnet close is not executed because it is not in the whitelist.\n"
    );
}

#[test]
fn an_unknown_word_gets_no_reply() {
    let running = start(|_| {});
    for bytes in [&b"RUOK"[..], b"abcd", b"ruo\n", b"\xff\xf4\xff\xfd"] {
        assert_eq!(word(running.address, bytes), "", "{bytes:?}");
    }
}

#[test]
fn bytes_after_a_word_are_ignored() {
    let running = start(|_| {});
    for bytes in [&b"ruok\n"[..], b"ruok\r\n", b"ruokruok", b"ruok and more"] {
        assert_eq!(word(running.address, bytes), "imok", "{bytes:?}");
    }
}

#[test]
fn a_half_closed_connection_receives_its_reply() {
    let running = start(|_| {});
    for name in ["ruok", "srvr", "mntr", "cons", "dump", "wchp"] {
        assert!(!half_closed_word(running.address, name.as_bytes()).is_empty(), "{name}");
    }
    assert_eq!(half_closed_word(running.address, b"ruo"), "");
    assert_eq!(
        half_closed_word(running.address, b"stmk\0\0"),
        "",
        "the trace mask is missing"
    );
}

#[test]
fn a_word_may_arrive_in_pieces() {
    let running = start(|_| {});
    let mut socket = connect(running.address);
    for byte in b"srvr" {
        socket.write_all(&[*byte]).unwrap();
    }
    assert!(read_all(&mut socket).starts_with("Zookeeper version: 3.9."));
}

#[test]
fn the_trace_mask_is_stored() {
    let running = start(|_| {});
    assert_eq!(running.word("gtmk"), "306");
    assert_eq!(word(running.address, b"stmk\0\0\0\0\0\0\x01\x36"), "310");
    assert_eq!(running.word("gtmk"), "310");
    assert_eq!(word(running.address, b"stmk\xff\xff\xff\xff\xff\xff\xff\xfb"), "-5");
}

#[test]
fn a_long_unread_reply_does_not_delay_other_words() {
    let running = start(|_| {});
    let mut client = Session::new(running.address, 30_000);
    let long = "x".repeat(1000);
    for number in 0..8000 {
        client.send(&Op::ExistsAndWatch(format!("/{number:04}{long}")));
        assert_eq!(client.reply().unwrap().err, -101);
    }
    // Request an 8 MB reply and leave it unread. It does not fit in the socket buffers, so the server cannot finish
    // sending it.
    let mut lazy = connect(running.address);
    lazy.write_all(b"wchc").unwrap();
    for name in ["ruok", "srvr", "mntr", "stat", "cons"] {
        assert!(!running.word(name).is_empty(), "{name}");
    }
    client.create("/a", b"");
    let answer = read_all(&mut lazy);
    assert_eq!(answer.lines().filter(|line| line.starts_with('\t')).count(), 8000);
    assert!(answer.ends_with("\n\n"));
}

#[test]
fn dirs_reports_the_sizes_of_the_directories() {
    let running = start(|_| {});
    let conf = running.word("conf");
    let data_dir = running.dir.path().join("version-2");
    assert!(conf.contains(&format!("\ndataDir={}\n", data_dir.display())));
    assert!(conf.contains(&format!("clientPort={}\n", running.address.port())));
    let bytes: u64 = std::fs::read_dir(&data_dir)
        .unwrap()
        .map(|entry| entry.unwrap().metadata().unwrap().len())
        .sum();
    let expected = format!("datadir_size: {bytes}\nlogdir_size: {bytes}\n");
    assert_eq!(running.word("dirs"), expected);
    drop(running.server);
}

#[test]
fn paths_cannot_forge_lines_or_control_a_terminal() {
    let running = start(|_| {});
    let mut client = Session::new(running.address, 30_000);
    client.ask(&Op::ExistsAndWatch("/ä\n\t0x1\u{1b}[2J".into()));
    for name in ["wchc", "wchp"] {
        let answer = running.word(name);
        assert!(answer.contains("/ä\\u000a\\u00090x1\\u001b[2J\n"), "{answer:?}");
    }
    client.create_as("/a\u{2028}b", b"", Mode::Ephemeral);
    assert!(running.word("dump").contains("\t/a\\u2028b\n"));
}

/// Like [`word`], but shuts down the write half of the socket immediately, as netcat does.
fn half_closed_word(address: SocketAddr, word: &[u8]) -> String {
    let mut socket = connect(address);
    socket.write_all(word).unwrap();
    socket.shutdown(Shutdown::Write).unwrap();
    read_all(&mut socket)
}
