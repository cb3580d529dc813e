//! A healthy client with large requests, beside a crowd that is slow with the same requests.
//!
//! The healthy client must get each answer in time, on a connection that has been used before and on new ones.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use socket2::{Domain, Socket, Type};
use zebu_testkit::client::extensions::create_if_not_exists;
use zebu_testkit::client::{Handshake, Mode, Op, Session};

use super::shapes::{LARGEST, LONGEST, patiently};
use super::site::{LONG_TIMEOUT_MS, PATIENCE, Site, at_once, exchange};
use super::{Entry, events};

/// The healthy client's library would give up after two thirds of this.
const SESSION_TIMEOUT_MS: i32 = 12_000;
/// The crowd is alone for this time.
const HEAD_START: Duration = Duration::from_secs(2);
const ROUNDS: usize = 2;
const BATCH_READS: usize = 1000;
const BATCHED_BYTES: usize = 6000;
const VALUE_BYTES: usize = 500_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Work {
    /// A write, which needs room for its frame.
    Upload,
    /// A multiRead of small values, which its reply copies.
    Batch,
    /// A read of a large value, which needs room only in the socket.
    Value,
}

const FULL_SPEED: u64 = u32::MAX as u64;
/// Bytes per second of each client in the crowd.
const SPEEDS: [(&str, u64); 4] = [
    ("standing still", 0),
    ("at 60 KB/s", 60_000),
    ("at 2 MB/s", 2_000_000),
    ("at full speed", FULL_SPEED),
];

pub(super) fn entries() -> Vec<Entry> {
    let mut entries = Vec::new();
    for work in [Work::Upload, Work::Batch, Work::Value] {
        for (count, (speed, rate)) in [10, 1000]
            .into_iter()
            .flat_map(|count| SPEEDS.map(|speed| (count, speed)))
        {
            let name = format!("neighbours {work:?}, {count} {speed}");
            entries.push(Entry::new(name, move |site| beside_a_crowd(site, work, count, rate)));
        }
    }
    entries
}

impl Work {
    fn op(self) -> Op {
        match self {
            Self::Upload => Op::set(LARGEST, vec![1; LONGEST], -1),
            Self::Batch => Op::MultiRead(vec![Op::Get("/batched".into()); BATCH_READS]),
            Self::Value => Op::Get("/value".into()),
        }
    }

    /// Returns at least how many bytes go over the link for one request.
    const fn bytes(self) -> usize {
        match self {
            Self::Upload => LONGEST,
            Self::Batch => BATCH_READS * BATCHED_BYTES,
            Self::Value => VALUE_BYTES,
        }
    }

    /// Returns whether the waiting requests of a thousand clients can exceed what a filled server has left.
    const fn overfills(self, limit_mib: u64) -> bool {
        match self {
            Self::Upload => true,
            // They take about 35 MiB, in the process and in its sockets.
            Self::Batch => limit_mib <= 128,
            Self::Value => false,
        }
    }

    /// A crowd that moves takes its part of the processors and of the link.
    const fn wait_max(self, rate: u64) -> Duration {
        match (self, rate) {
            (Self::Value, 0) => Duration::from_millis(500),
            // Such a crowd is healthy too. The gigabytes of its requests take as long as the machine needs.
            (_, FULL_SPEED) => PATIENCE,
            _ => Duration::from_secs(4),
        }
    }
}

fn beside_a_crowd(site: &Site, work: Work, count: usize, rate: u64) -> Result<()> {
    let timeout_ms = if rate == FULL_SPEED {
        LONG_TIMEOUT_MS
    } else {
        SESSION_TIMEOUT_MS
    };
    let mut regular = site.session_with(site.leader, timeout_ms)?;
    for (path, bytes) in [("/batched", BATCHED_BYTES), ("/value", VALUE_BYTES)] {
        patiently(
            site,
            &mut regular,
            &create_if_not_exists(path, &vec![1; bytes], Mode::Persistent),
        )?;
    }
    let connections = site.metric("num_alive_connections")?;
    let open_some = |_| (0..count / 10).map(|_| join_crowd(site)).collect::<Result<Vec<_>>>();
    let crowd = Vec::from_iter(at_once(0..10, open_some)?.into_iter().flatten());
    let ask = |session: &mut Session, who: &str| {
        let began = Instant::now();
        let codes = exchange(session, &[work.op()]).with_context(|| format!("{who} gets no answer"))?;
        let took = began.elapsed();
        ensure!(codes == [0], "{who} is answered with {codes:?}");
        ensure!(took < work.wait_max(rate), "{who} has waited for {took:.1?}");
        Ok(())
    };
    ask(&mut regular, "a client without neighbours")?;
    let (is_over, lost) = (AtomicBool::new(false), AtomicUsize::new(0));
    let served = thread::scope(|scope| {
        scope.spawn(|| dawdle(crowd, work, rate, &is_over, &lost));
        thread::sleep(HEAD_START);
        let lost_alone = lost.load(Ordering::Relaxed);
        let served = (0..ROUNDS).try_for_each(|_| {
            let mut newcomer = site.session_with(site.leader, timeout_ms)?;
            ask(&mut newcomer, "a new client")?;
            ask(&mut regular, "a regular client")?;
            Ok(newcomer.close()?)
        });
        is_over.store(true, Ordering::Relaxed);
        let may_lose = count > 100 && work.overfills(site.limit_mib);
        ensure!(
            lost_alone == 0 || may_lose,
            "{lost_alone} equally slow clients were closed"
        );
        served
    });
    let served = served.and_then(|()| Ok(regular.close()?));
    events::until_at_most(site, "num_alive_connections", connections)?;
    served
}

/// Opens a session from an address that no long link delays. A crowd would fill that link for the healthy client too.
fn join_crowd(site: &Site) -> Result<TcpStream> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    socket.bind(&SocketAddr::from(([127, 0, 0, 9], 0)).into())?;
    socket.connect(&site.address(site.leader).into())?;
    // The end of an entry discards what the socket has yet to send.
    socket.set_linger(Some(Duration::ZERO))?;
    let (mut socket, mut length) = (TcpStream::from(socket), [0; 4]);
    socket.set_read_timeout(Some(PATIENCE))?;
    socket.write_all(&Handshake::new(LONG_TIMEOUT_MS).frame())?;
    socket.read_exact(&mut length)?;
    socket.read_exact(&mut vec![0; u32::from_be_bytes(length) as usize])?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// Lets each client repeat its request, at `rate` bytes a second in the direction that has the bulk.
fn dawdle(crowd: Vec<TcpStream>, work: Work, rate: u64, is_over: &AtomicBool, lost: &AtomicUsize) {
    let (frame, mut scratch) = (work.op().frame(1), vec![0; 1 << 20]);
    let mut clients = Vec::from_iter(crowd.into_iter().map(|socket| Dawdler {
        socket,
        sent: 0,
        received: 0,
    }));
    let (count, mut before) = (clients.len(), Instant::now());
    while !is_over.load(Ordering::Relaxed) {
        thread::sleep(Duration::from_millis(20));
        let elapsed = std::mem::replace(&mut before, Instant::now()).elapsed();
        let portion = usize::try_from(u128::from(rate) * elapsed.as_millis() / 1000).unwrap_or(usize::MAX);
        clients.retain_mut(|client| client.step(work, &frame, &mut scratch, portion).is_ok());
        lost.store(count - clients.len(), Ordering::Relaxed);
    }
}

struct Dawdler {
    socket: TcpStream,
    sent: usize,
    received: usize,
}

impl Dawdler {
    /// Sends and reads what the socket takes at once. An error means that the connection has ended.
    fn step(&mut self, work: Work, frame: &[u8], scratch: &mut [u8], portion: usize) -> io::Result<()> {
        /// Even a client that stands still sends enough of its request to need room.
        const HEAD_BYTES: usize = 20_000;
        let (to_send, to_read) = match work {
            Work::Upload => (portion.max(HEAD_BYTES.saturating_sub(self.sent)), scratch.len()),
            _ => {
                let requests = self.received / work.bytes() + 1;
                (requests * frame.len() - self.sent, portion.min(scratch.len()))
            }
        };
        let unless_blocked = |error: io::Error| match error.kind() {
            io::ErrorKind::WouldBlock => Ok(0),
            _ => Err(error),
        };
        let (mut socket, rest) = (&self.socket, &frame[self.sent % frame.len()..]);
        if to_send > 0 {
            self.sent += socket.write(&rest[..to_send.min(rest.len())]).or_else(unless_blocked)?;
        }
        if to_read > 0 {
            self.received += match socket.read(&mut scratch[..to_read]) {
                Ok(0) => Err(io::ErrorKind::UnexpectedEof.into()),
                read => read.or_else(unless_blocked),
            }?;
        }
        Ok(())
    }
}
