//! Tests requests and replies above `jute.maxbuffer`.

use std::io::Write;

use zebu_testkit::client::{Event, Op, Session};
use zebu_testkit::wait::until;

use crate::tls::secured;
use crate::{Running, start};

pub(crate) const BAD_ARGUMENTS: i32 = -8;
const LONG_MS: i32 = 60_000;

fn with_limit(bytes: u32) -> (Running, Session) {
    let running = start(|config| config.limits.jute_max_buffer_bytes = bytes);
    let client = Session::new(running.address, LONG_MS);
    (running, client)
}

/// Pipelines writes and reads around requests that are too large by default, and checks the order of replies and effects.
pub(crate) fn assert_order_holds(client: &mut Session, path: &str) {
    client.create(path, b"");
    // A server that took the skipped bytes for requests would delete the node.
    let trap = Op::delete(path, -1).frame(1);
    let value = trap.repeat((1 << 20) / trap.len() + 1);
    let large = Op::set(path, value, -1);
    let mut requests = Vec::new();
    for version in 0..3 {
        requests.extend([
            (Op::set(path, "small", version), 0),
            (large.clone(), BAD_ARGUMENTS),
            (Op::Get(path.into()), 0),
            (Op::Sync(path.into()), 0),
            (Op::Multi(vec![Op::delete(path, -1), large.clone()]), BAD_ARGUMENTS),
            (large.clone(), BAD_ARGUMENTS),
        ]);
    }
    let ops: Vec<Op> = requests.iter().map(|(op, _)| op.clone()).collect();
    let mut zxid = 0;
    for (xid, (_, err)) in client.send_together(&ops).into_iter().zip(requests) {
        let reply = client.reply().expect("the connection stays open");
        assert_eq!((reply.xid, reply.err), (xid, err));
        assert!(reply.zxid >= zxid);
        zxid = reply.zxid;
    }
    assert_eq!(client.ask(&Op::delete(path, 3)).err, 0);
}

#[test]
fn order_holds_around_skipped_requests_also_over_tls() {
    let server = secured(|_| {});
    assert_order_holds(&mut Session::new(server.running.address, LONG_MS), "/plain");
    assert_order_holds(&mut server.tunnel("alice").client(), "/secure");
    let counted = "zk_zebu_oversized_requests_total\t18\n";
    assert!(server.running.word("mntr").contains(counted));
}

#[test]
fn limit_is_exact_for_every_kind_of_request_however_it_is_cut() {
    let (_running, mut client) = with_limit(100);
    let filled = |bytes: usize| Op::set("/", vec![0; bytes + 4 - Op::set("/", "", -1).frame(0).len()], -1);
    assert_eq!(client.ask(&filled(100)).err, 0);
    let long = format!("/{}", "x".repeat(20_000));
    for op in [
        filled(101),
        Op::create(&long, ""),
        Op::Exists(long.clone()),
        Op::Sync(long.clone()),
        Op::MultiRead(vec![Op::Get(long.clone())]),
        Op::auth("digest", &long),
    ] {
        assert_eq!(client.ask(&op).err, BAD_ARGUMENTS);
    }
    client.socket().set_nodelay(true).unwrap();
    for byte in [filled(101).frame(77), filled(100).frame(78)].concat() {
        client.socket().write_all(&[byte]).unwrap();
    }
    let replies = [(); 2].map(|()| client.reply().map(|reply| (reply.xid, reply.err)));
    assert_eq!(replies, [Some((77, BAD_ARGUMENTS)), Some((78, 0))]);
}

/// The C client reads the results of a multi whatever the header says.
#[test]
fn refused_multi_has_a_failed_result() {
    let (_running, mut client) = with_limit(100);
    let reply = client.ask(&Op::Multi(vec![Op::delete("/a", -1); 100]));
    let header = |done: u8, err: i32| [&[0xff; 4][..], &[done], &err.to_be_bytes()].concat();
    let results = [
        header(0, BAD_ARGUMENTS),
        BAD_ARGUMENTS.to_be_bytes().to_vec(),
        header(1, -1),
    ];
    assert_eq!((reply.err, reply.body), (BAD_ARGUMENTS, results.concat()));
}

#[test]
fn connection_is_closed_beyond_the_bounds_and_for_what_is_no_request() {
    let (running, mut other) = with_limit(1000);
    let (set_data, set_watches, unknown) = (5, 101, 99);
    for (len, op) in [
        ((256 << 20) + 1, set_data),
        ((64 << 20) + 1, set_watches),
        (1001, unknown),
        (-1, set_data),
    ] {
        let mut client = Session::new(running.address, LONG_MS);
        let header = [len, 1, op].map(i32::to_be_bytes).concat();
        client.socket().write_all(&header).unwrap();
        assert_eq!(client.reply(), None, "{len} {op}");
    }
    other.create("/still-there", b"");
}

#[test]
fn client_without_a_required_login_gets_no_larger_limits() {
    let running = start(|config| config.auth.enforced_schemes = Some(vec!["digest".into()]));
    let mut client = Session::new(running.address, LONG_MS);
    let header = [2 << 20, -8, 101].map(i32::to_be_bytes).concat();
    client.socket().write_all(&header).unwrap();
    assert_eq!(client.reply(), None);
}

#[test]
fn watches_are_set_again_by_one_request_above_the_limit() {
    // The node thread would answer the short request, and the long one is checked in several turns.
    for (limit, count) in [(1000, 30), (0xf_ffff, 20_000)] {
        let (running, mut client) = with_limit(limit);
        client.create("/kept", b"");
        let zxid = client.ask(&Op::Ping).zxid;
        let gone = (0..count).map(|number| format!("/gone-{number:060}"));
        let data: Vec<String> = gone.chain(["/kept".to_owned()]).collect();
        let children = Vec::new();
        let ops = [
            Op::create("/before", ""),
            Op::SetWatches { zxid, data, children },
            Op::set("/kept", "", -1),
        ];
        let xids = client.send_together(&ops);
        let expected = [vec![xids[0]], vec![-1; count], vec![xids[1]]].concat();
        for xid in expected {
            assert_eq!(client.message().map(|reply| (reply.xid, reply.err)), Some((xid, 0)));
        }
        assert_eq!(Event::of(&client.message().unwrap()).unwrap().unwrap().path, "/kept");
        assert_eq!(client.reply().unwrap().xid, xids[2]);
        assert!(running.word("mntr").contains("zk_zebu_near_limits\t0\n"));
    }
}

#[test]
fn long_replies_are_counted_on_every_thread_that_makes_them() {
    let (running, mut client) = with_limit(1000);
    client.create("/large", &[0; 940]);
    let (read, write) = (Op::Get("/large".into()), Op::set("/", "", -1));
    client.ask(&read);
    client.call_all(&[write.clone(), read]).unwrap();
    client.must(&Op::Multi(vec![write; 20])).unwrap();
    until("three replies are counted", || {
        running.word("mntr").contains("zk_zebu_oversized_replies_total\t3\n")
    });
}
