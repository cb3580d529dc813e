//! Tests per-client and server-wide limits.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::num::{NonZeroU32, NonZeroU64};

use zebu_proto::ErrorCode;
use zebu_testkit::client::{Handshake, Op, Session};
use zebu_testkit::socket::connect;
use zebu_testkit::wait::until;

use crate::{Running, start};

/// Returns whether the server has closed a connection without sending anything.
fn is_closed(socket: &mut TcpStream) -> bool {
    let mut byte = [0];
    match socket.read(&mut byte) {
        Ok(0) => true,
        Ok(_) => panic!("the server sent data"),
        Err(error) => error.kind() == std::io::ErrorKind::ConnectionReset,
    }
}

fn client(running: &Running) -> Option<Session> {
    Session::shake_hands(running.address, &Handshake::new(10_000))
}

fn monitor(running: &Running, key: &str) -> String {
    let answer = running.word("mntr");
    let line = answer
        .lines()
        .find_map(|line| line.strip_prefix(&format!("zk_{key}\t")));
    line.unwrap().to_owned()
}

#[test]
fn connections_above_the_limit_per_address_are_closed() {
    let running = start(|config| config.limits.max_client_cnxns = NonZeroU32::new(2));
    let (first, second) = (client(&running).unwrap(), client(&running).unwrap());
    assert!(is_closed(&mut connect(running.address)));
    drop(first);
    until("a connection is accepted again", || client(&running).is_some());
    drop(second);
}

#[test]
fn connections_above_the_total_limit_are_closed() {
    let running = start(|config| config.limits.max_cnxns = NonZeroU32::new(1));
    let first = client(&running).unwrap();
    assert!(is_closed(&mut connect(running.address)));
    drop(first);
    until("a connection is accepted again", || client(&running).is_some());
}

#[test]
fn connections_above_the_rate_limit_are_closed_at_the_handshake() {
    let running = start(|config| {
        config.connection_throttle.tokens = NonZeroU32::new(2);
        config.connection_throttle.fill_time_ms = 3_600_000;
    });
    let clients = [client(&running), client(&running)];
    assert!(clients.iter().all(Option::is_some));
    assert!(client(&running).is_none());
    assert_eq!(monitor(&running, "connection_rejected"), "1");
    assert_eq!(monitor(&running, "connection_request_count"), "2");
    assert_eq!(monitor(&running, "max_connection_token_deficit"), "2");
    assert_eq!(monitor(&running, "connection_drop_probability"), "0.0");
}

#[test]
fn resuming_a_session_takes_fewer_tokens_than_creating_one() {
    let running = start(|config| {
        let throttle = &mut config.connection_throttle;
        throttle.tokens = NonZeroU32::new(2);
        throttle.fill_time_ms = 3_600_000;
        throttle.weight_enabled = true;
    });
    // The throttle starts with six tokens. Creating a session takes three, and resuming it takes two. That leaves one
    // token, which is too few for a second resume or another new session.
    let first = client(&running).unwrap();
    let resume = || first.resume(running.address);
    assert!(resume().is_some());
    assert!(resume().is_none());
    assert!(client(&running).is_none());
    assert_eq!(monitor(&running, "connection_rejected"), "2");
}

#[test]
fn a_connection_without_a_session_is_closed_after_a_timeout() {
    let running = start(|config| config.limits.sessionless_cnxn_timeout_ms = 1);
    let mut silent = connect(running.address);
    let mut slow = connect(running.address);
    slow.write_all(&[0, 0]).unwrap();
    assert!(is_closed(&mut silent));
    assert!(is_closed(&mut slow));
}

#[test]
fn a_large_request_above_the_bound_closes_its_connection() {
    let running = start(|config| {
        config.limits.large_requests.threshold_bytes = NonZeroU32::new(100);
        config.limits.large_requests.max_bytes = 500;
    });
    let (mut one, mut other) = (client(&running).unwrap(), client(&running).unwrap());
    other.create("/small", b"");
    other.create("/large", &[0; 300]);
    one.send(&Op::create("/too-large", [0; 600]));
    assert_eq!(one.reply(), None);
    // The size limit must also apply to large read requests, even though the server answers them immediately.
    let mut reader = client(&running).unwrap();
    reader.send(&Op::Exists(format!("/{}", "x".repeat(600))));
    assert_eq!(reader.reply(), None);
    assert_eq!(monitor(&running, "large_requests_rejected"), "2");
    other.create("/large/again", &[0; 300]);
}

#[test]
fn requests_before_a_too_large_one_are_applied() {
    let running = start(|config| {
        config.limits.large_requests.threshold_bytes = NonZeroU32::new(100);
        config.limits.large_requests.max_bytes = 500;
    });
    let (mut one, mut other) = (client(&running).unwrap(), client(&running).unwrap());
    one.send_together(&[
        Op::create("/first", b""),
        Op::create("/second", b""),
        Op::create("/too-large", [0; 600]),
    ]);
    while one.reply().is_some() {}
    // Poll until the nodes exist, because the server may close the connection before it has applied the first two
    // requests.
    let mut exists = |path: &str| other.ask(&Op::Exists(path.into())).err == 0;
    until("the last request is applied", || exists("/second"));
    assert!(exists("/first"));
}

#[test]
fn a_client_without_the_required_identity_receives_an_error_and_is_closed() {
    let running = start(|config| config.auth.enforced_schemes = Some(vec!["digest".into()]));
    let mut stranger = client(&running).unwrap();
    let xid = stranger.send(&Op::Exists("/".into()));
    let reply = stranger.reply().unwrap();
    assert_eq!((reply.xid, reply.err), (xid, -124));
    assert_eq!(stranger.reply(), None);

    let mut known = client(&running).unwrap();
    assert_eq!(known.ask(&Op::auth("digest", "user:password")).err, 0);
    assert_eq!(known.ask(&Op::set("/", b"x", -1)).err, 0);
    assert_eq!(known.ask(&Op::Close).err, 0);
}

/// Only the first bytes of each request are sent, so the server cannot have waited for the rest.
#[test]
fn a_large_request_before_a_required_login_is_refused_by_its_header() {
    let running = start(|config| config.auth.enforced_schemes = Some(vec!["digest".into()]));
    let login = |bytes| Op::auth("digest", &format!("user:{}", "p".repeat(bytes)));
    let token = |bytes| Op::Sasl(Some(vec![0; bytes]));
    for op in [Op::set("/", vec![0; 20_000], -1), login(100_000), token(100_000)] {
        let mut stranger = client(&running).unwrap();
        stranger.socket().write_all(&op.frame(7)[..100]).unwrap();
        let reply = stranger.reply().unwrap();
        assert_eq!((reply.xid, reply.err, stranger.reply()), (7, -124, None));
    }
    let mut known = client(&running).unwrap();
    for op in [token(65_535), login(65_535), Op::set("/", vec![0; 500_000], -1)] {
        assert_eq!(known.ask(&op).err, 0);
    }
}

/// A client that pipelines many large reads must get every reply. The queued replies take hardly any memory, because
/// they reference the values in the tree instead of copying them.
#[test]
fn pipelined_large_reads_after_a_write_are_answered() {
    let running = start(|_| {});
    let mut client = client(&running).unwrap();
    client.create("/large", &[7; 1_000_000]);
    let mut requests = vec![Op::set("/", b"x", -1)];
    requests.extend(std::iter::repeat_n(Op::Get("/large".into()), 100));
    for xid in client.send_together(&requests) {
        let reply = client.reply().expect("the connection stays open");
        assert_eq!((reply.xid, reply.err), (xid, 0));
    }
}

/// The client reads so little in one timeout that the kernel does not report the socket as writable.
#[test]
#[ignore = "long form: depends on the machine's load"]
fn a_slow_reader_keeps_its_session() {
    let running = start(|_| {});
    let mut client = Session::new(running.address, 8000);
    client.create("/large", &[7; 30_000]);
    let xids = client.send_together(&vec![Op::Get("/large".into()); 500]);
    for (count, xid) in xids.into_iter().enumerate() {
        assert_eq!(client.reply().expect("the connection stays open").xid, xid);
        if count < 40 {
            client.send(&Op::Ping);
            std::thread::sleep(std::time::Duration::from_millis(250));
        }
    }
}

/// A client pipelines a write and thousands of `getChildren` requests, and must receive every reply. The node thread
/// must not build all the replies at once: each holds a copy of the child list, so they would use too much memory.
#[test]
fn pipelined_lists_after_a_write_are_answered() {
    const READS: usize = 2900;
    let running = start(|_| {});
    let mut client = client(&running).unwrap();
    client.create("/list", b"");
    for child in 0..700 {
        client.create(&format!("/list/{child:040}"), b"");
    }
    let mut requests = vec![Op::set("/", b"x", -1)];
    requests.extend(std::iter::repeat_n(Op::Children("/list".into()).without_stat(), READS));
    for xid in client.send_together(&requests) {
        let reply = client.reply().expect("the connection stays open");
        assert_eq!((reply.xid, reply.err), (xid, 0));
    }
}

/// A multiRead reply has a size limit that bounds its memory use. The limit must allow one long child list, as
/// getChildren does, and 16 MiB beside it. Node data does not count toward the limit, because it is shared with the tree rather
/// than copied.
#[test]
fn multi_reads_of_large_nodes_are_answered_in_any_order() {
    let running = start(|config| config.limits.jute_max_buffer_bytes = 100_000);
    let mut client = client(&running).unwrap();
    client.create("/large", &[7; 90_000]);
    client.create("/list", b"");
    for child in 0..5000 {
        client.create(&format!("/list/{child:0100}"), b"");
    }
    let data = || Op::Get("/large".into());
    let list = || Op::Children("/list".into());
    let mut read = |ops| client.ask(&Op::MultiRead(ops)).err;
    assert_eq!(read(vec![data(), data(), data(), data(), data(), data(), data()]), 0);
    assert_eq!(read(vec![data(), list()]), 0);
    assert_eq!(read(vec![list(), data()]), 0);
    assert_eq!(read(vec![list(); 33]), 0);
    assert_eq!(read(vec![list(); 34]), ErrorCode::BadArguments.code());
}

#[test]
fn multi_read_follows_the_limits_of_java_only_where_they_are_set() {
    let get = |path: &str, count| vec![Op::Get(path.into()); count];
    let list = || vec![Op::Children("/a".into()).without_stat()];
    // A name counts four bytes and its characters, and a failed read nothing.
    let cases = [
        (get("/missing", 5), true),
        (get("/missing", 1001), false),
        (get("/missing", 6), false),
        ([get("/a", 2), list()].concat(), true),
        ([get("/a", 2), list(), get("/a/äö", 1)].concat(), false),
    ];
    for is_limited in [true, false] {
        let running = start(|config| {
            config.limits.multi_read_max_ops = NonZeroU32::new(5).filter(|_| is_limited);
            config.limits.multi_read_max_response_bytes = NonZeroU64::new(206).filter(|_| is_limited);
        });
        let mut client = client(&running).unwrap();
        client.create("/a", &[7; 100]);
        client.create("/a/äö", b"7");
        for (reads, fits) in &cases {
            let expected = if is_limited && !fits {
                ErrorCode::BadArguments.code()
            } else {
                0
            };
            assert_eq!(
                client.ask(&Op::MultiRead(reads.clone())).err,
                expected,
                "{}",
                reads.len()
            );
        }
    }
}

#[test]
fn limit_on_a_multi_read_may_be_above_the_usual_bound() {
    for (limit, expected) in [(0, ErrorCode::BadArguments.code()), (24_000_000, 0)] {
        let running = start(|config| config.limits.multi_read_max_response_bytes = NonZeroU64::new(limit));
        let mut client = client(&running).unwrap();
        client.create("/a", &[7; 8000]);
        assert_eq!(
            client.ask(&Op::MultiRead(vec![Op::Get("/a".into()); 3000])).err,
            expected
        );
    }
}

#[test]
fn the_number_of_identities_of_a_client_is_limited() {
    let running = start(|_| {});
    let mut client = client(&running).unwrap();
    let refused = (0..100).find(|number| {
        // Send every identity twice, to check that duplicates are counted only once.
        let auth = Op::auth("digest", &format!("{}:{}", "u".repeat(5000), number / 2));
        let xid = client.send(&auth);
        let reply = client.reply().unwrap();
        assert_eq!(reply.xid, xid);
        reply.err != 0
    });
    assert_eq!(refused, Some(24));
    assert_eq!(client.reply(), None);
    let mut many = Session::new(running.address, 10_000);
    for number in 0..200 {
        assert_eq!(many.ask(&Op::auth("digest", &format!("user-{number}:password"))).err, 0);
    }
}
