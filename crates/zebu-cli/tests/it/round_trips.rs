//! Tests that commands send requests together instead of waiting for each reply.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::Command;
use std::thread;

use zebu_testkit::client::{Mode, Op};
use zebu_testkit::process::four_letter_word;
use zebu_testkit::wait;

use crate::nodes::{session, start};
use crate::serving::{PATIENCE, Serving, end_of, serve};

const CREATE: i32 = 1;
const EXISTS: i32 = 3;
const SET_DATA: i32 = 5;
const GET_ACL: i32 = 6;
const SYNC: i32 = 9;
const PING: i32 = 11;
const CHILDREN: i32 = 12;
const MULTI: i32 = 14;
const CLOSE: i32 = -11;

/// Runs a command through a relay, and checks that it sends these flights of requests. The server gets a flight only
/// when the flight is complete, so a command that waits for a reply in between fails the test. `before` is called with
/// the number of each flight, before the relay waits for that flight.
fn expect_flights(server: &Serving, line: &str, flights: &[&[i32]], mut before: impl FnMut(usize)) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_zebu"))
        .args(line.split(' '))
        .env("ZEBU_SERVER", listener.local_addr().unwrap().to_string())
        .spawn()
        .unwrap();
    let mut client = listener.accept().unwrap().0;
    let mut server = TcpStream::connect(server.address()).unwrap();
    client.set_read_timeout(Some(PATIENCE)).unwrap();
    let (mut replies, mut receiver) = (server.try_clone().unwrap(), client.try_clone().unwrap());
    thread::spawn(move || io::copy(&mut replies, &mut receiver));
    server.write_all(&frame(&mut client)).unwrap();
    for (number, flight) in flights.iter().enumerate() {
        before(number);
        let (mut ops, mut held) = (Vec::new(), Vec::new());
        while ops.len() < flight.len() {
            let request = frame(&mut client);
            let op = i32::from_be_bytes(request[8..12].try_into().unwrap());
            ops.extend((op != PING).then_some(op));
            held.extend(request);
        }
        assert_eq!(ops, *flight, "flight {number}");
        server.write_all(&held).unwrap();
    }
    // A lock may be renewed before its session is closed.
    let _ = io::copy(&mut client, &mut server);
    let _ = server.shutdown(Shutdown::Both);
    assert!(end_of(&mut command).success());
}

/// Reads a frame, with its length.
fn frame(stream: &mut TcpStream) -> Vec<u8> {
    let mut frame = vec![0; 4];
    stream.read_exact(&mut frame).expect("the flight is incomplete");
    frame.resize(4 + u32::from_be_bytes(frame[..].try_into().unwrap()) as usize, 0);
    stream.read_exact(&mut frame[4..]).unwrap();
    frame
}

#[test]
fn put_needs_no_more_round_trips_for_more_parents() {
    let (server, terminal) = start();
    for parents in [2, 30] {
        let path = format!("/{parents}").repeat(parents + 1);
        let above = vec![GET_ACL; parents - 1];
        let flights = [
            &[SYNC][..],
            &[SET_DATA],
            &[GET_ACL],
            &above,
            &[CREATE],
            &[CHILDREN],
            &[MULTI],
            &[CREATE],
            &[CLOSE],
        ];
        expect_flights(&server, &format!("put {path} v"), &flights, |_| {});
        assert_eq!(terminal.ok(&format!("zebu get {path}")), "v");
    }
}

#[test]
fn put_inherits_from_a_parent_that_another_client_creates_meanwhile() {
    let (server, terminal) = start();
    let flights = [
        &[SYNC][..],
        &[SET_DATA],
        &[GET_ACL],
        &[GET_ACL; 2],
        &[CREATE],
        &[CHILDREN],
        &[MULTI],
    ];
    expect_flights(&server, "put /a/b/c/d v", &flights, |number| {
        if flights[number] == [MULTI] {
            terminal.ok("zebu shell create /a '' ip:127.0.0.1:cdrwa");
        }
    });
    let acl = |path| terminal.ok(&format!("zebu shell getAcl {path}"));
    assert_eq!(["/a/b", "/a/b/c", "/a/b/c/d"].map(acl), ["/a"; 3].map(acl));
}

#[test]
fn free_lock_is_taken_in_one_round_trip_after_joining_the_queue() {
    let (server, terminal) = start();
    terminal.ok("zebu put /a ''");
    let flights = [
        &[SYNC][..],
        &[CHILDREN],
        &[GET_ACL],
        &[MULTI],
        &[CHILDREN],
        &[CHILDREN, EXISTS, EXISTS, MULTI],
    ];
    expect_flights(&server, "lock /a -- true", &flights, |_| {});
}

#[test]
fn released_lock_is_taken_in_one_round_trip() {
    let mut command = serve();
    // With a long timeout, a contender renews nothing by itself.
    command.args(["-D", "maxSessionTimeout=3600000", "-D", "4lw.commands.whitelist=wchp"]);
    let server = Serving::start(command);
    session(&server).create("/a", b"");
    let mut holder = Some(session(&server));
    let watches = || four_letter_word(server.address().parse().unwrap(), "wchp").unwrap();
    let first = Op::create_as("/a/first__lock__", "", Mode::EphemeralSequential);
    holder.as_mut().unwrap().must(&first).unwrap();
    let flights = [
        &[SYNC][..],
        &[CHILDREN],
        &[GET_ACL],
        &[MULTI],
        &[CHILDREN],
        &[EXISTS],
        &[CHILDREN, EXISTS, EXISTS, MULTI],
    ];
    expect_flights(&server, "lock --timeout 1h /a -- true", &flights, |number| {
        if number == flights.len() - 1 {
            wait::until("the contender watches the holder", || watches().contains("/a/first"));
            holder.take().unwrap().close().unwrap();
        }
    });
}
