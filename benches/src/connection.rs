//! One connection of a load run. It keeps a fixed number of requests outstanding, or sends requests at fixed times.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Write};
use std::net::SocketAddr;

use mio::net::TcpStream;

use crate::BenchError;
use crate::session::Session;
use crate::tls::{Channel, WIRE_BYTES};
use crate::wire::{self, FRAME_BYTES_MAX, LENGTH_BYTES};
use crate::workload::{Op, Requests};

/// Size of the reply buffer. It fits a partial reply plus one reply of maximum length.
const REPLIES_BYTES: usize = LENGTH_BYTES + 2 * FRAME_BYTES_MAX;

/// Read buffers shared by all connections of a thread. Most reads fill only a small part of a buffer, so that part
/// stays in the CPU cache.
#[derive(Debug)]
pub(crate) struct ReadBuffers {
    replies: Vec<u8>,
    /// Encrypted bytes, if the connections use TLS.
    wire: Vec<u8>,
}

impl ReadBuffers {
    pub(crate) fn new() -> Self {
        Self {
            replies: vec![0; REPLIES_BYTES],
            wire: vec![0; WIRE_BYTES],
        }
    }
}

/// A non-blocking connection and its outstanding requests.
#[derive(Debug)]
pub(crate) struct Connection {
    index: usize,
    channel: Channel,
    server: SocketAddr,
    session_id: i64,
    xid: i32,
    zxid: i64,
    requests: Requests,
    /// Number of requests to keep outstanding. If requests follow a schedule, this is only an upper limit.
    outstanding: usize,
    schedule: Option<Schedule>,
    /// Number of requests that the connection may still send.
    budget: u64,
    in_flight: VecDeque<InFlight>,
    /// The bytes of an incomplete reply.
    partial: Vec<u8>,
    /// Encoded requests. The first `written` bytes have already been sent.
    out: Vec<u8>,
    written: usize,
}

#[derive(Debug)]
struct InFlight {
    xid: i32,
    op: Op,
    /// When the request was created (or, with a schedule, when it was due), in nanoseconds since the start of the run.
    /// Latency is measured from this point.
    sent: u64,
}

/// A fixed schedule for sending requests. Latency is measured from a request's scheduled time, even if the request is
/// sent late, so a server pause shows up in the latency of every request it delays.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Schedule {
    /// Scheduled time of the next request, in nanoseconds since the start of the run.
    pub(crate) next: u64,
    /// Time between two requests in nanoseconds.
    pub(crate) interval: u64,
}

impl Connection {
    /// Creates a connection from an open session. It will send at most `budget` requests.
    pub(crate) fn new(
        index: usize,
        session: Session,
        requests: Requests,
        outstanding: usize,
        schedule: Option<Schedule>,
        budget: u64,
    ) -> Result<Self, BenchError> {
        let (stream, server, session_id, xid, zxid) = session.into_parts();
        let channel = Channel::new(stream).map_err(|source| BenchError::Socket {
            connection: index,
            source,
        })?;
        Ok(Self {
            index,
            channel,
            server,
            session_id,
            xid,
            zxid,
            requests,
            outstanding,
            schedule,
            budget,
            in_flight: VecDeque::with_capacity(outstanding),
            partial: Vec::new(),
            out: Vec::new(),
            written: 0,
        })
    }

    /// Returns the socket, for registration with a poller.
    pub(crate) fn source(&mut self) -> &mut TcpStream {
        self.channel.socket()
    }

    /// Returns the number of requests still awaiting a reply.
    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Returns whether all replies have arrived and no more requests will be sent.
    pub(crate) fn is_done(&self) -> bool {
        self.budget == 0 && self.in_flight.is_empty()
    }

    /// Stops sending new requests.
    pub(crate) fn stop(&mut self) {
        self.budget = 0;
    }

    /// Returns the time when the next request is due. Returns `None` if there is no schedule or no request can be sent
    /// now.
    pub(crate) fn due(&self) -> Option<u64> {
        let can_send = self.in_flight.len() < self.outstanding && self.budget > 0;
        self.schedule.filter(|_| can_send).map(|schedule| schedule.next)
    }

    /// Creates all requests that are due, up to the limit on outstanding requests, and writes as many as the socket
    /// accepts.
    pub(crate) fn send(&mut self, now: u64) -> Result<(), BenchError> {
        while self.in_flight.len() < self.outstanding && self.budget > 0 {
            let sent = match &mut self.schedule {
                None => now,
                Some(schedule) if schedule.next > now => break,
                Some(schedule) => {
                    schedule.next += schedule.interval;
                    schedule.next - schedule.interval
                }
            };
            // Use only positive xids. They have no special meaning to the server, which returns them unchanged.
            self.xid = if self.xid == i32::MAX { 1 } else { self.xid + 1 };
            let op = self.requests.push(&mut self.out, self.xid);
            self.in_flight.push_back(InFlight {
                xid: self.xid,
                op,
                sent,
            });
            self.budget -= 1;
        }
        self.flush()
    }

    fn flush(&mut self) -> Result<(), BenchError> {
        while self.written < self.out.len() {
            match self.channel.write(&self.out[self.written..]) {
                Ok(bytes) => self.written += bytes,
                Err(e) if e.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(e) if e.kind() == ErrorKind::Interrupted => {}
                Err(e) => return Err(self.broken(e)),
            }
        }
        self.out.clear();
        self.written = 0;
        loop {
            match self.channel.flush() {
                Err(e) if e.kind() == ErrorKind::Interrupted => {}
                Err(e) if e.kind() != ErrorKind::WouldBlock => return Err(self.broken(e)),
                _ => return Ok(()),
            }
        }
    }

    /// Reads until no more data is available. Calls `clock` once per batch of replies, and `done` once per reply,
    /// passing the request's start time and the batch's arrival time.
    pub(crate) fn receive(
        &mut self,
        buffers: &mut ReadBuffers,
        clock: impl Fn() -> u64,
        mut done: impl FnMut(u64, u64),
    ) -> Result<(), BenchError> {
        let ReadBuffers { replies: buffer, wire } = buffers;
        loop {
            let kept = self.partial.len();
            buffer[..kept].copy_from_slice(&self.partial);
            let received = match self.channel.read(&mut buffer[kept..], wire) {
                Ok(received) => received,
                Err(e) if e.kind() == ErrorKind::UnexpectedEof => {
                    return Err(BenchError::Closed {
                        connection: self.index,
                        outstanding: self.in_flight.len(),
                    });
                }
                Err(e) if e.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(e) if e.kind() == ErrorKind::Interrupted => continue,
                Err(e) => return Err(self.broken(e)),
            };
            let filled = kept + received.bytes;
            let now = clock();
            let used = self.take_replies(&buffer[..filled], |sent| done(sent, now))?;
            self.partial.clear();
            self.partial.extend_from_slice(&buffer[used..filled]);
            if !received.has_more {
                return Ok(());
            }
        }
    }

    /// Checks every complete reply in `bytes`. Returns the total length of these replies.
    fn take_replies(&mut self, bytes: &[u8], mut done: impl FnMut(u64)) -> Result<usize, BenchError> {
        let mut used = 0;
        while let Some(length) = wire::payload_length(&bytes[used..])? {
            let start = used + LENGTH_BYTES;
            let Some(payload) = bytes.get(start..start + length) else {
                break;
            };
            let Some(request) = self.in_flight.pop_front() else {
                let (got, _) = wire::reply_header(payload);
                return Err(wire::ReplyError::Xid { expected: 0, got }.into());
            };
            self.zxid = wire::check_reply(payload, request.xid, self.zxid, self.requests.shape(request.op))?;
            done(request.sent);
            used = start + length;
        }
        Ok(used)
    }

    /// Closes the session. There must be no outstanding requests.
    pub(crate) fn close(self) -> Result<(), BenchError> {
        let index = self.index;
        let stream = self.channel.into_blocking().map_err(|source| BenchError::Socket {
            connection: index,
            source,
        })?;
        Session::from_parts(stream, self.server, self.session_id, self.xid, self.zxid).close()
    }

    fn broken(&self, source: io::Error) -> BenchError {
        BenchError::Socket {
            connection: self.index,
            source,
        }
    }
}
