//! Simulates the other two voters' election ports. These voters either already have a leader or vote for the member
//! under test.
//!
//! The member under test has the highest server id, so it opens the connections to both voters. Its first message is
//! its own vote, with the epoch and zxid that decide the election.
//!
//! Source: `org.apache.zookeeper.server.quorum.QuorumCnxManager` (initial message) and `FastLeaderElection`
//! (notification).

use std::io::{self, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context as _, Result};

use super::wire;
use zebu_testkit::ports;

/// The simulated leader's server id.
const LEADER: i64 = 1;
/// Server id of the member under test.
pub(super) const MEMBER: i64 = 3;

/// Server states, as encoded in election notifications.
const LOOKING: i32 = 0;
const FOLLOWING: i32 = 1;
const LEADING: i32 = 2;

/// The candidate that the other two voters support.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Candidate {
    /// Simulated servers 1 and 2 both report that server 1 is the leader, so the server under test follows it.
    Other,
    /// The voters echo the vote of the member under test, so the member becomes the leader if it votes for itself.
    Member,
}

/// Interval for polling a listener.
const POLL: Duration = Duration::from_millis(2);

/// The epoch and zxid in a server's vote for itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Vote {
    pub(super) epoch: u32,
    pub(super) zxid: i64,
}

/// The election ports of servers 1 and 2. They are closed when this value is dropped.
#[derive(Debug)]
pub(super) struct Voters {
    /// Ports of servers 1 and 2.
    pub(super) ports: [u16; 2],
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct Shared {
    has_ended: AtomicBool,
    vote: Mutex<Option<Vote>>,
    /// Accepted election connections, kept so that they can be shut down when `Voters` is dropped.
    connections: Mutex<Vec<TcpStream>>,
}

impl Voters {
    pub(super) fn open(candidate: Candidate) -> Result<Self> {
        let states = match candidate {
            Candidate::Other => [LEADING, FOLLOWING],
            Candidate::Member => [LOOKING; 2],
        };
        let shared = Arc::new(Shared::default());
        let mut opened = Self {
            ports: [0; 2],
            shared,
            threads: Vec::new(),
        };
        for (port, state) in opened.ports.iter_mut().zip(states) {
            let listener = TcpListener::bind(ports::loopback(0)).context("no port for an election")?;
            listener.set_nonblocking(true)?;
            *port = listener.local_addr()?.port();
            let shared = Arc::clone(&opened.shared);
            opened
                .threads
                .push(thread::spawn(move || shared.listen(&listener, state)));
        }
        Ok(opened)
    }

    /// Returns the first vote in which the member proposed itself as leader, or `None` if there is none yet.
    pub(super) fn vote(&self) -> Option<Vote> {
        *self.shared.vote.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Voters {
    fn drop(&mut self) {
        self.shared.has_ended.store(true, Ordering::Release);
        for thread in self.threads.drain(..) {
            // Ignore a panic in the thread. The panic message has already been printed, and the test fails anyway
            // because the member finds no leader.
            let _ = thread.join();
        }
        let connections = self.shared.connections.lock().unwrap_or_else(PoisonError::into_inner);
        for connection in connections.iter() {
            // Ignore errors, which mean that the member has already closed the connection.
            let _ = connection.shutdown(std::net::Shutdown::Both);
        }
    }
}

impl Shared {
    fn listen(self: &Arc<Self>, listener: &TcpListener, state: i32) {
        while !self.has_ended.load(Ordering::Acquire) {
            let Ok((stream, _)) = listener.accept() else {
                thread::sleep(POLL);
                continue;
            };
            let shared = Arc::clone(self);
            // The thread exits when the connection closes.
            thread::spawn(move || shared.answer(stream, state));
        }
    }

    /// Replies to each notification from a server that is looking for a leader, until the connection closes.
    fn answer(&self, mut stream: TcpStream, state: i32) -> io::Result<()> {
        stream.set_nonblocking(false)?;
        let mut connections = self.connections.lock().unwrap_or_else(PoisonError::into_inner);
        connections.push(stream.try_clone()?);
        drop(connections);
        let (_version, _sid) = (wire::read_long(&mut stream)?, wire::read_long(&mut stream)?);
        let _address = wire::read_buffer(&mut stream)?;
        loop {
            let frame = wire::read_buffer(&mut stream)?;
            let mut rest = &frame[..];
            let their_state = wire::read_int(&mut rest)?;
            let (leader, zxid) = (wire::read_long(&mut rest)?, wire::read_long(&mut rest)?);
            let (round, epoch) = (wire::read_long(&mut rest)?, wire::read_long(&mut rest)?);
            if their_state != LOOKING {
                continue;
            }
            if leader == MEMBER {
                let epoch = u32::try_from(epoch).unwrap_or(u32::MAX);
                let mut vote = self.vote.lock().unwrap_or_else(PoisonError::into_inner);
                vote.get_or_insert(Vote { epoch, zxid });
            }
            // If the simulated voter is in the LOOKING state, echo the received vote. Otherwise, report server 1 as the
            // leader, with 0 as the zxid and epoch because these no longer matter after an election.
            let answer = if state == LOOKING {
                [leader, zxid, round, epoch]
            } else {
                [LEADER, 0, round, 0]
            };
            stream.write_all(&notification(state, answer))?;
        }
    }
}

/// Encodes a notification in the ZooKeeper 3.4 format, which carries no configuration.
fn notification(state: i32, vote: [i64; 4]) -> Vec<u8> {
    const FORM: i32 = 1;
    let mut body = Vec::new();
    wire::int(&mut body, state);
    for field in vote {
        wire::long(&mut body, field);
    }
    wire::int(&mut body, FORM);
    let mut frame = Vec::new();
    wire::buffer(&mut frame, &body);
    frame
}
