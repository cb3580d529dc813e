//! Tests servers with hundreds of connections.
//!
//! All tests must pass with 1,024 descriptors. So these servers are processes, which have descriptors of their own, and
//! only one of these tests runs at a time.

use std::io::Write as _;
use std::net::{SocketAddr, TcpStream};

use parking_lot::Mutex;
use zebu_testkit::client::{Mode, Op, Session};
use zebu_testkit::ensemble::{Place, Setup};
use zebu_testkit::ports::loopback;
use zebu_testkit::socket::{connect, read_all, word};

use crate::members::Members;
use crate::serving::{PATIENCE, Serving, log_with, serve};

static TURN: Mutex<()> = Mutex::new(());

fn start() -> (Serving, SocketAddr) {
    let mut command = serve();
    command.args(["-DmaxClientCnxns=0", "-D4lw.commands.whitelist=*", "-DforceSync=no"]);
    let server = Serving::start(command);
    let address = server.address().parse().unwrap();
    (server, address)
}

#[test]
fn long_listings_are_complete() {
    const MANY: usize = 5000;
    let _turn = TURN.lock();
    let (_server, address) = start();
    let mut owner = Session::new(address, 30_000);
    for number in 0..1000 {
        owner.send(&Op::create_as(format!("/e{number:04}"), b"", Mode::Ephemeral));
    }
    for _ in 0..1000 {
        assert_eq!(owner.reply().unwrap().err, 0);
    }
    for number in 0..MANY {
        owner.send(&Op::ExistsAndWatch(format!("/watched/{number:05}")));
    }
    for _ in 0..MANY {
        assert_eq!(owner.reply().unwrap().err, -101);
    }
    // The server lists sessions and connections in pages of 512.
    let others: Vec<Session> = (0..600).map(|_| Session::new(address, 30_000)).collect();
    let by_session = word(address, b"wchc");
    let paths: Vec<&str> = by_session
        .lines()
        .filter(|line| line.starts_with("\t/watched/"))
        .collect();
    assert_eq!(paths.len(), MANY);
    assert!(paths.is_sorted());
    assert_eq!(
        word(address, b"wchp")
            .lines()
            .filter(|line| line.starts_with("/watched/"))
            .count(),
        MANY
    );
    assert_eq!(
        word(address, b"wchs"),
        format!("1 connections watching {MANY} paths\nTotal watches:{MANY}\n")
    );
    let dump = word(address, b"dump");
    assert_eq!(dump.lines().filter(|line| line.starts_with("\t/e")).count(), 1000);
    for client in others.iter().chain([&owner]) {
        let session = format!("0x{:x}", client.id());
        assert_eq!(dump.matches(&format!("\t{session}\n")).count(), 1, "as a session");
        assert_eq!(
            dump.matches(&format!("sessionId: {session}\n")).count(),
            1,
            "as a connection"
        );
    }
    let cons = word(address, b"cons");
    assert_eq!(cons.matches(",sid=0x").count(), 601);
}

#[test]
fn clients_are_served_during_a_flood_of_words() {
    let _turn = TURN.lock();
    let (_server, address) = start();
    let mut client = Session::new(address, 30_000);
    let mut sockets: Vec<(&[u8], TcpStream)> = Vec::new();
    for number in 0..400 {
        let words: [&[u8]; 8] = [b"mntr", b"cons", b"stat", b"dump", b"wchp", b"ruok", b"conf", b"crst"];
        let mut socket = connect(address);
        let word = words[number % words.len()];
        socket.write_all(word).unwrap();
        sockets.push((word, socket));
    }
    client.create("/a", b"");
    for (word, socket) in &mut sockets {
        assert!(!read_all(socket).is_empty(), "{word:?}");
    }
}

/// Silent connections must not prevent real learners from connecting.
#[test]
fn the_oldest_silent_connection_to_the_quorum_port_is_closed_at_the_limit() {
    let _turn = TURN.lock();
    // Only the limit can close a connection while the test waits: `initLimit` is 200 seconds.
    let setup = Setup {
        init_limit_ticks: 100,
        ..Setup::default()
    };
    let places = Place::loopback_free(3).unwrap();
    let mut members = Members::prepare(&setup, &places);
    (0..3).for_each(|index| members.run(index));
    let leader = members.ensemble.wait_until_all_serve(PATIENCE).unwrap();
    let (port, follower) = (loopback(places[leader].quorum_port), (leader + 1) % 3);
    members.kill(follower);
    let mut oldest = connect(port);
    let _silent: Vec<TcpStream> = (0..256).map(|_| connect(port)).collect();
    assert_eq!(read_all(&mut oldest), "");
    members.run(follower);
    members.ensemble.member(follower).wait_until_serving(PATIENCE).unwrap();
    Session::new(members.address(follower), 30_000);
}

/// Starts a server with these settings. Its log is in the file that is returned.
fn start_logged(settings: &[&str]) -> (Serving, SocketAddr, tempfile::NamedTempFile) {
    let (mut command, log) = (serve(), tempfile::NamedTempFile::new().unwrap());
    command
        .arg("-DforceSync=no")
        .args(settings)
        .stderr(log.reopen().unwrap());
    let server = Serving::start(command);
    let address = server.address().parse().unwrap();
    (server, address, log)
}

#[test]
fn refused_connections_do_not_flood_the_log() {
    let (server, address, log) = start_logged(&["-DmaxClientCnxns=1"]);
    let _first = Session::new(address, 300_000);
    for _ in 0..1000 {
        assert_eq!(read_all(&mut connect(address)), "");
    }
    server.terminate();
    let log = log_with(log.path(), "maxClientCnxns;", 20);
    assert!(log.lines().count() < 200, "{log}");
}

/// Pulsar sends such batches, and cannot split them.
#[test]
fn thousand_reads_in_one_batch_are_answered_and_a_refusal_is_logged() {
    for limit in ["-DmemoryLimitInKb=0", "-DmemoryLimitInKb=262144"] {
        let (_server, address, log) = start_logged(&[limit]);
        let mut client = Session::new(address, 30_000);
        client.create("/topic", &[7; 8000]);
        let mut read = |count| client.ask(&Op::MultiRead(vec![Op::Get("/topic".into()); count])).err;
        assert_eq!([read(1000), read(2000), read(2200)], [0, 0, -8]);
        log_with(log.path(), "read refused with BadArguments", 1);
    }
}

/// The replies of the clients that pause exceed the memory for replies, unless they share their list.
#[test]
#[ignore = "long form: waits until clients count as stalled"]
fn clients_that_pause_in_a_herd_keep_their_connections() {
    let _turn = TURN.lock();
    let (_server, address, _log) = start_logged(&["-DmaxClientCnxns=0", "-DmemoryLimitInKb=131072"]);
    let mut owner = Session::new(address, 60_000);
    owner.create("/providers", b"");
    (0..2000).for_each(|number| owner.create(&format!("/providers/{number:0500}"), b""));
    let list = Op::Children("/providers".into());
    let mut herd = Vec::from_iter((0..50).map(|_| Session::new(address, 60_000)));
    for client in &mut herd {
        assert_eq!(owner.ask(&list).err, 0);
        client.send(&list);
    }
    let began = std::time::Instant::now();
    while began.elapsed().as_secs() < 3 {
        assert_eq!(owner.ask(&list).err, 0);
    }
    for client in &mut herd {
        assert_eq!(client.reply().expect("the connection stays open").err, 0);
    }
}
