//! Tests clients that begin with one of ClickHouse Keeper's handshakes.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::thread;

use zebu_proto::client::dialect::Block;
use zebu_testkit::client::{Answer, Event, Handshake, Mode, Op, Session};
use zebu_testkit::socket::connect;
use zebu_testkit::wait::until;

use crate::oversized::assert_order_holds;
use crate::tls::secured;
use crate::{Running, start};

const LONG_MS: i32 = 60_000;
/// Added to ordinary xids, so that they need all 64 bits.
const UPPER_XID: i64 = 0x1234_5678_8000_0000;
const TRACE: &[u8] = b"\x015c9e4a1b-0000-4000-8000-00000000abcd\n123\na=b\\n\n1\n";

/// The version, and whether xids have 64 bits and bytes are compressed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Dialect(u8, bool, bool);

pub(crate) const ALL_OPTIONS: Dialect = Dialect(12, true, true);
const DIALECTS: [Dialect; 5] = [
    Dialect(10, false, true),
    Dialect(11, true, false),
    Dialect(11, true, true),
    Dialect(12, false, false),
    ALL_OPTIONS,
];

impl Dialect {
    /// Opens a session through a relay that speaks this dialect to the server.
    pub(crate) fn client(self, server: SocketAddr) -> Session {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        thread::spawn(move || {
            let (client, server) = (listener.accept().unwrap().0, TcpStream::connect(server).unwrap());
            let (client, server) = (&client, &server);
            thread::scope(|scope| {
                scope.spawn(|| (self.relay_requests(client, server), server.shutdown(Shutdown::Write)));
                let _ = (self.relay_replies(server, client), client.shutdown(Shutdown::Both));
            });
        });
        Session::new(address, LONG_MS)
    }

    fn handshake(self, ordinary: &[u8]) -> Vec<u8> {
        let Self(version, is_long, is_compressed) = self;
        let options = [is_long.into(), is_compressed.into()];
        let options = &options[usize::from(12 - version)..];
        [&ordinary[..7], &[version], options, &ordinary[8..]].concat()
    }

    fn request(self, ordinary: &[u8]) -> Vec<u8> {
        let (Self(version, is_long, is_compressed), xid) = (self, int(&ordinary[4..]));
        let mut plain = ordinary.to_vec();
        if is_long {
            let long = i64::from(xid) + if xid < 0 { 0 } else { UPPER_XID };
            plain = [
                &(int(ordinary) + 4).to_be_bytes()[..],
                &long.to_be_bytes(),
                &ordinary[8..],
            ]
            .concat();
        }
        if version == 12 {
            plain.extend(if xid % 2 == 0 { TRACE } else { &[0] });
        }
        if !is_compressed {
            return plain;
        }
        let mut packed = Vec::new();
        plain.chunks(1 << 20).for_each(|piece| Block::pack(piece, &mut packed));
        packed
    }

    fn relay_requests(self, client: &TcpStream, mut server: &TcpStream) -> io::Result<()> {
        server.set_nodelay(true)?;
        server.write_all(&self.handshake(&frame(client)?))?;
        loop {
            server.write_all(&self.request(&frame(client)?))?;
        }
    }

    fn relay_replies(self, server: &TcpStream, mut client: &TcpStream) -> io::Result<()> {
        client.set_nodelay(true)?;
        let response = frame(server)?;
        assert_eq!(int(&response[4..]), i32::from(self.0));
        client.write_all(&response)?;
        loop {
            client.write_all(&self.reply(server)?)?;
        }
    }

    /// Reads a reply, and returns its ordinary form.
    fn reply(self, mut server: &TcpStream) -> io::Result<Vec<u8>> {
        let Self(_, is_long, is_compressed) = self;
        let mut reply = if is_compressed { Vec::new() } else { frame(server)? };
        while reply.len() < 4 || reply.len() < frame_bytes(&reply) {
            let mut block = vec![0; 25];
            server.read_exact(&mut block)?;
            block.resize(16 + u32::from_le_bytes(block[17..21].try_into().unwrap()) as usize, 0);
            server.read_exact(&mut block[25..])?;
            Block::first(&block).unwrap().unwrap().unpack(&mut reply).unwrap();
        }
        assert_eq!(
            reply.len(),
            frame_bytes(&reply),
            "ClickHouse overlooks a second frame in a block"
        );
        if !is_long {
            return Ok(reply);
        }
        let long = i64::from_be_bytes(reply[4..12].try_into().unwrap());
        let xid = i32::try_from(long - if long < 0 { 0 } else { UPPER_XID }).unwrap();
        Ok([&(int(&reply) - 4).to_be_bytes(), &xid.to_be_bytes(), &reply[12..]].concat())
    }
}

fn int(bytes: &[u8]) -> i32 {
    i32::from_be_bytes(*bytes.first_chunk().unwrap())
}

fn frame_bytes(bytes: &[u8]) -> usize {
    4 + usize::try_from(int(bytes)).unwrap()
}

fn frame(mut socket: &TcpStream) -> io::Result<Vec<u8>> {
    let mut frame = vec![0; 4];
    socket.read_exact(&mut frame)?;
    frame.resize(frame_bytes(&frame), 0);
    socket.read_exact(&mut frame[4..])?;
    Ok(frame)
}

fn keeper() -> Running {
    start(|config| config.keeper_enabled = true)
}

/// Returns bytes that cannot be compressed.
fn noise(len: usize) -> Vec<u8> {
    let mut random = fastrand::Rng::with_seed(1);
    std::iter::repeat_with(|| random.u8(..)).take(len).collect()
}

fn data(client: &mut Session, path: &str) -> Vec<u8> {
    match client.must(&Op::Get(path.into())).unwrap() {
        Answer::Data(data, _) => data.unwrap(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn each_dialect_has_logins_pings_events_large_values_and_an_end_also_over_tls() {
    let server = secured(|config| config.keeper_enabled = true);
    let (tunnel, value) = (server.tunnel("alice"), noise(300_000));
    let mut other = Session::new(server.running.address, LONG_MS);
    for address in [server.running.address, tunnel.address] {
        for dialect in DIALECTS {
            let mut client = dialect.client(address);
            client.must(&Op::auth("digest", "user:secret")).unwrap();
            client.must(&Op::Ping).unwrap();
            client.create_as("/mine", &value, Mode::Ephemeral);
            assert!(data(&mut client, "/mine") == value && data(&mut other, "/mine") == value);
            client.must(&Op::ExistsAndWatch("/mine".into())).unwrap();
            other.must(&Op::set("/mine", "", -1)).unwrap();
            assert_eq!(Event::of(&client.message().unwrap()).unwrap().unwrap().path, "/mine");
            client.must(&Op::Close).unwrap();
            assert_eq!(client.reply(), None);
            assert_eq!(other.ask(&Op::Exists("/mine".into())).err, -101, "{dialect:?}");
        }
    }
}

#[test]
fn order_holds_around_skipped_requests_in_a_dialect() {
    let running = keeper();
    for dialect in [Dialect(11, true, false), ALL_OPTIONS] {
        assert_order_holds(&mut dialect.client(running.address), "/node");
    }
}

#[test]
fn requests_may_follow_the_handshake_at_once_or_byte_by_byte() {
    let running = keeper();
    for (dialect, cut) in DIALECTS
        .into_iter()
        .flat_map(|dialect| [(dialect, 1), (dialect, usize::MAX)])
    {
        let mut socket = connect(running.address);
        socket.set_nodelay(true).unwrap();
        let mut bytes = dialect.handshake(&Handshake::new(LONG_MS).frame());
        bytes.extend((1..=3).flat_map(|xid| dialect.request(&Op::set("/", "", -1).frame(xid))));
        bytes.chunks(cut).for_each(|piece| socket.write_all(piece).unwrap());
        frame(&socket).unwrap();
        for xid in 1..=3 {
            let reply = dialect.reply(&socket).unwrap();
            assert_eq!((int(&reply[4..]), int(&reply[16..])), (xid, 0), "{dialect:?}");
        }
    }
}

/// One small block asks for 40 MB of replies, far more than a connection may queue.
#[test]
fn client_that_reads_late_gets_all_replies_and_holds_up_nobody() {
    let (running, dialect) = (keeper(), Dialect(10, false, true));
    let (mut other, value) = (Session::new(running.address, LONG_MS), noise(4000));
    other.create("/a", &value);
    let mut socket = connect(running.address);
    let mut bytes = dialect.handshake(&Handshake::new(LONG_MS).frame());
    let requests = (1..=10_000).flat_map(|xid| Op::Get("/a".into()).frame(xid));
    Block::pack(&Vec::from_iter(requests), &mut bytes);
    socket.write_all(&bytes).unwrap();
    frame(&socket).unwrap();
    let received = || {
        let values = running.word("mntr");
        let value = values
            .lines()
            .find_map(|line| line.strip_prefix("zk_packets_received\t"));
        value.unwrap().parse::<usize>().unwrap()
    };
    until("the server has begun", || running.word("cons").contains("lop=GETD"));
    assert!(received() < 9000, "the server has not paused");
    assert!(data(&mut other, "/a") == value);
    for xid in 1..=10_000 {
        let reply = dialect.reply(&socket).unwrap();
        assert!(int(&reply[4..]) == xid && reply[24..][..4000] == value);
    }
    assert!(received() > 10_000);
}

#[test]
fn large_compressed_requests_take_turns_when_memory_suffices_for_one() {
    let running = start(|config| (config.keeper_enabled, config.memory_limit_bytes) = (true, Some(64 << 20)));
    let large = Op::Multi(vec![Op::set("/none", noise(1_000_000), -1)]);
    let (address, ops) = (running.address, &[large.clone(), large]);
    thread::scope(|scope| {
        for dialect in [ALL_OPTIONS, Dialect(11, true, false)].repeat(3) {
            scope.spawn(move || assert_eq!(dialect.client(address).call_all(ops).unwrap().len(), 2));
        }
    });
}

#[test]
fn wrong_bytes_close_the_connection_and_nothing_after_them_takes_effect() {
    let running = keeper();
    let create = |dialect: Dialect, path: &str| dialect.request(&Op::create(path, "").frame(1));
    let mut damaged = create(ALL_OPTIONS, "/no");
    damaged[0] ^= 1;
    let huge = [&[0; 16][..], &[0x82], &[0xff; 8]].concat();
    let mut other = Session::new(running.address, LONG_MS);
    for (dialect, wrong) in [
        (ALL_OPTIONS, damaged),
        (ALL_OPTIONS, huge),
        (ALL_OPTIONS, Op::create("/no", "").frame(1)),
        (Dialect(11, true, false), Op::Ping.frame(-2)),
        (Dialect(12, false, false), [Op::Ping.frame(-2), vec![2]].concat()),
    ] {
        let mut socket = connect(running.address);
        let handshake = dialect.handshake(&Handshake::new(LONG_MS).frame());
        socket
            .write_all(&[handshake, create(dialect, "/yes")].concat())
            .unwrap();
        frame(&socket).unwrap();
        dialect.reply(&socket).unwrap();
        socket.write_all(&[wrong, create(dialect, "/no")].concat()).unwrap();
        socket.read_to_end(&mut Vec::new()).unwrap();
        other.must(&Op::delete("/yes", -1)).unwrap();
        assert_eq!(other.ask(&Op::Exists("/no".into())).err, -101);
    }
}

/// Java ZooKeeper ignores the version.
#[test]
fn ordinary_handshake_with_another_version_gets_an_ordinary_session() {
    for (is_enabled, versions) in [(false, [1, 10, 11, 12]), (true, [1, 13, 11, 12])] {
        let running = start(|config| config.keeper_enabled = is_enabled);
        for version in versions {
            let (mut socket, mut bytes) = (connect(running.address), Handshake::new(LONG_MS).frame());
            bytes[7] = version;
            socket.write_all(&[bytes, Op::Ping.frame(-2)].concat()).unwrap();
            let [response, reply] = [(); 2].map(|()| frame(&socket).unwrap());
            assert_eq!((int(&response[4..]), int(&reply[4..])), (0, -2), "{version}");
        }
    }
}

#[test]
fn handshake_with_options_gets_no_session_while_the_setting_is_off() {
    let running = start(|_| {});
    for dialect in &DIALECTS[1..] {
        let mut socket = connect(running.address);
        socket
            .write_all(&dialect.handshake(&Handshake::new(LONG_MS).frame()))
            .unwrap();
        // The version, the timeout and the session.
        assert_eq!(frame(&socket).unwrap()[4..20], [0; 16]);
        assert_eq!(socket.read(&mut [0]).unwrap(), 0);
    }
}

#[test]
fn large_block_needs_the_required_login_before_it() {
    let running = start(|config| {
        (config.keeper_enabled, config.auth.enforced_schemes) = (true, Some(vec!["digest".into()]));
    });
    let write = Op::set("/", vec![0; 500_000], -1);
    let mut stranger = ALL_OPTIONS.client(running.address);
    // The server may close the connection while the request is still being sent.
    assert!(stranger.must(&write).is_err());
    let mut known = ALL_OPTIONS.client(running.address);
    let replies = known.call_all(&[Op::auth("digest", "user:password"), write]).unwrap();
    assert!(replies.iter().all(|(reply, _)| reply.err == 0));
}
