//! Measures how long one client waits for replies while other clients put the server under heavy load.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::str::FromStr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use serde::Serialize;
use zebu_load::wire::{self, Frame, OP_GET_CHILDREN, Shape, Template};
use zebu_load::{BenchError, joined};

use crate::open;

const OP_SET_WATCHES: i32 = 101;
/// Number of paths per watch registration request. This makes each request about 500 KB.
const WATCHES_PER_REQUEST: u64 = 20_000;
/// Number of threads that open sessions.
const OPENERS: u64 = 8;
/// How many bytes of a getChildren reply to read from one connection before moving to the next.
const READ_BYTES: usize = 256 << 10;
/// Time limit for receiving all getChildren replies.
const LISTS_WITHIN: Duration = Duration::from_secs(120);
/// The znode that the bystander reads and writes.
const KEY: &str = "/bystander";
/// Pause between the bystander's rounds of one read and one write. Without it, the bystander alone would keep the disk
/// fully busy. A stall is underestimated by at most the length of the pause.
const PAUSE: Duration = Duration::from_millis(1);
/// Time limit for the reply to a four-letter word.
const WORD_WITHIN: Duration = Duration::from_secs(10);

/// The load that the other clients put on the server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Work {
    /// Registers this many watches on one connection, and then closes the connection.
    Watches(u64),
    /// Opens this many sessions, and drops each connection without closing its session, so that the sessions expire.
    Sessions(u64),
    /// Has this many clients list the children of the same path concurrently.
    Children(u64, String),
}

impl FromStr for Work {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || format!("\"{text}\" is not watches:N, sessions:N or children:N:/path");
        let (kind, rest) = text.split_once(':').ok_or_else(wrong)?;
        let (count, path) = rest.split_once(':').unwrap_or((rest, ""));
        let count = count.parse().map_err(|_| wrong())?;
        match (kind, path) {
            ("watches", "") => Ok(Self::Watches(count)),
            ("sessions", "") => Ok(Self::Sessions(count)),
            ("children", path) if path.starts_with('/') => Ok(Self::Children(count, path.to_owned())),
            _ => Err(wrong()),
        }
    }
}

/// Response times of the bystander: one client that sends requests while other clients load the server.
#[derive(Debug, Clone, Serialize)]
pub struct Waits {
    /// Number of replies.
    pub replies: usize,
    /// Median in milliseconds.
    pub p50_ms: f64,
    /// 99th percentile in milliseconds.
    pub p99_ms: f64,
    /// Maximum in milliseconds.
    pub max_ms: f64,
}

/// Results of a measurement.
#[derive(Debug, Clone, Serialize)]
pub struct Outcome {
    /// How long the load lasted in seconds, as measured by the clients generating it.
    pub work_seconds: f64,
    /// Response times of reads during the preparation, while watches are registered or sessions are opened.
    pub reads_before: Waits,
    /// Response times of writes during the preparation, while watches are registered or sessions are opened.
    pub writes_before: Waits,
    /// Response times of reads once the preparation is complete.
    pub reads: Waits,
    /// Response times of writes once the preparation is complete.
    pub writes: Waits,
    /// The server's reply to `mntr` at the end of the preparation, if the statistics were reset then.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stats_before: Option<String>,
}

impl Waits {
    fn of(mut ms: Vec<f64>) -> Self {
        ms.sort_unstable_by(f64::total_cmp);
        let at = |share: usize| ms.get((ms.len() * share / 100).min(ms.len().saturating_sub(1)));
        Self {
            replies: ms.len(),
            p50_ms: at(50).copied().unwrap_or(0.0),
            p99_ms: at(99).copied().unwrap_or(0.0),
            max_ms: ms.last().copied().unwrap_or(0.0),
        }
    }
}

/// Runs `work` while a separate client, the bystander, alternately reads and writes one znode, one request at a time.
/// Once the work is done, the bystander keeps running for the duration given by `after`.
///
/// If `resets_stats` is true, the server's statistics are read and reset between the preparation and the work.
///
/// # Errors
/// If a socket fails or the server sends a wrong reply.
pub fn run(server: SocketAddr, work: &Work, after: Duration, resets_stats: bool) -> Result<Outcome, BenchError> {
    let (has_begun, is_over) = (AtomicBool::new(false), AtomicBool::new(false));
    thread::scope(|scope| {
        let bystander = scope.spawn(|| stand_by(server, &has_begun, &is_over));
        let mut stats_before = None;
        let worked = work.run(server, || {
            if resets_stats {
                stats_before = Some(take_stats(server).map_err(BenchError::Socket)?);
            }
            has_begun.store(true, Ordering::Release);
            Ok(())
        });
        if worked.is_ok() {
            thread::sleep(after);
        }
        is_over.store(true, Ordering::Release);
        let [reads_before, writes_before, reads, writes] = joined(bystander)?;
        Ok(Outcome {
            work_seconds: worked?.as_secs_f64(),
            reads_before,
            writes_before,
            reads,
            writes,
            stats_before,
        })
    })
}

/// Returns the server's statistics, and resets them.
fn take_stats(server: SocketAddr) -> io::Result<String> {
    let ask = |word: &[u8]| {
        let mut stream = TcpStream::connect(server)?;
        stream.set_read_timeout(Some(WORD_WITHIN))?;
        stream.write_all(word)?;
        let mut reply = String::new();
        stream.read_to_string(&mut reply).map(|_| reply)
    };
    let stats = ask(b"mntr")?;
    match ask(b"srst")?.starts_with("Server stats reset") {
        true => Ok(stats),
        false => Err(io::Error::other(
            "the server refuses srst; add it to 4lw.commands.whitelist",
        )),
    }
}

fn stand_by(server: SocketAddr, has_begun: &AtomicBool, is_over: &AtomicBool) -> Result<[Waits; 4], BenchError> {
    let mut session = open(server)?;
    let data = [7; 100];
    session.ensure(&format!("{KEY}0"), &data)?;
    let templates = [
        (Template::get(KEY, 1), Shape::Data(data.len())),
        (Template::set(KEY, 1, &data), Shape::Stat),
    ];
    let mut waits = [const { Vec::new() }; 4];
    while !is_over.load(Ordering::Acquire) {
        thread::sleep(PAUSE);
        for (at, (template, shape)) in templates.iter().enumerate() {
            let start = Instant::now();
            let mut is_made = false;
            session.pipeline(1, *shape, None, |out, xid| {
                let is_first = !std::mem::replace(&mut is_made, true);
                is_first.then(|| template.push(out, xid, 0))
            })?;
            // A request that overlaps the start of the work counts toward the work, which may have delayed it.
            let offset = if has_begun.load(Ordering::Acquire) { 2 } else { 0 };
            waits[offset + at].push(start.elapsed().as_secs_f64() * 1000.0);
        }
    }
    session.close()?;
    Ok(waits.map(Waits::of))
}

impl Work {
    /// Performs the work and returns its duration. Calls `begin` once the preparation is complete.
    fn run(&self, server: SocketAddr, begin: impl FnOnce() -> Result<(), BenchError>) -> Result<Duration, BenchError> {
        match self {
            Self::Watches(count) => {
                let mut session = open(server)?;
                let mut next = 0;
                session.pipeline(2, Shape::Empty, None, |out, xid| {
                    let first = next;
                    next = count.min(&(first + WATCHES_PER_REQUEST)).to_owned();
                    (first < next).then(|| out.extend_from_slice(&watches(xid, first..next)))
                })?;
                begin()?;
                let start = Instant::now();
                drop(session);
                Ok(start.elapsed())
            }
            Self::Sessions(count) => {
                let open_some = || -> Result<(), BenchError> {
                    for _ in 0..count / OPENERS {
                        drop(open(server)?);
                    }
                    Ok(())
                };
                let start = Instant::now();
                thread::scope(|scope| {
                    let openers: Vec<_> = (0..OPENERS).map(|_| scope.spawn(open_some)).collect();
                    openers.into_iter().try_for_each(joined)
                })?;
                begin()?;
                Ok(start.elapsed())
            }
            Self::Children(clients, path) => {
                let sessions: Result<Vec<_>, _> = (0..*clients).map(|_| open(server)).collect();
                begin()?;
                let start = Instant::now();
                let sessions = sessions?;
                let streams = sessions.iter().map(|session| session.channel.socket()).collect();
                list(streams, path).map_err(BenchError::Socket)?;
                Ok(start.elapsed())
            }
        }
    }
}

/// Returns a request that registers watches on nonexistent paths.
fn watches(xid: i32, numbers: std::ops::Range<u64>) -> Vec<u8> {
    let count = i32::try_from(numbers.end - numbers.start).unwrap_or(i32::MAX);
    let frame = Frame::request(xid, OP_SET_WATCHES).long(i64::MAX).int(0).int(count);
    let frame = numbers.fold(frame, |frame, number| {
        frame.buffer(format!("/watched/{number:08}").as_bytes())
    });
    frame.int(0).finish()
}

/// Lists the children of a znode on all connections at the same time. Accepts replies of any length.
///
/// A single thread reads the replies round-robin. With one thread per connection, the bystander and the server would
/// spend most of their time waiting for a CPU.
fn list(streams: Vec<&TcpStream>, path: &str) -> io::Result<()> {
    let request = Frame::request(1, OP_GET_CHILDREN).buffer(path.as_bytes()).boolean(true);
    let request = request.finish();
    let mut replies = Vec::new();
    for mut stream in streams {
        stream.write_all(&request)?;
        stream.set_nonblocking(true)?;
        replies.push(ListReply {
            stream,
            length: Vec::new(),
            received: 0,
        });
    }
    let mut buffer = vec![0; READ_BYTES];
    let deadline = Instant::now() + LISTS_WITHIN;
    while !replies.is_empty() {
        // Never block on one connection: the server may hold back its reply until the others have been read.
        let mut received = 0;
        for reply in &mut replies {
            received += reply.receive(&mut buffer)?;
        }
        replies.retain(|reply| reply.expected() != Some(reply.received));
        if Instant::now() > deadline {
            return Err(io::ErrorKind::TimedOut.into());
        }
        if received == 0 {
            thread::sleep(Duration::from_micros(200));
        }
    }
    Ok(())
}

/// A getChildren reply that is being received. Its contents are discarded.
struct ListReply<'a> {
    stream: &'a TcpStream,
    /// The bytes of the length field received so far.
    length: Vec<u8>,
    received: usize,
}

impl ListReply<'_> {
    /// Returns the size of the whole frame, once it is known.
    fn expected(&self) -> Option<usize> {
        let length = u32::from_be_bytes(*self.length.first_chunk()?);
        Some(wire::LENGTH_BYTES + length as usize)
    }

    /// Reads from the socket once. Returns the number of bytes.
    fn receive(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = match self.stream.read(buffer) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => 0,
            read => read?,
        };
        let missing = wire::LENGTH_BYTES - self.length.len();
        self.length.extend(buffer[..count].iter().take(missing));
        self.received += count;
        if self.expected() == Some(wire::LENGTH_BYTES + wire::REPLY_HEADER_BYTES) {
            return Err(io::Error::other("the server refuses to list the children"));
        }
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_is_named_on_the_command_line() {
        assert_eq!("watches:10".parse(), Ok(Work::Watches(10)));
        assert_eq!("sessions:10".parse(), Ok(Work::Sessions(10)));
        assert_eq!("children:3:/a".parse(), Ok(Work::Children(3, "/a".to_owned())));
        for wrong in ["", "watches", "watches:x", "children:3", "sessions:1:/a"] {
            assert!(wrong.parse::<Work>().is_err(), "{wrong}");
        }
    }
}
