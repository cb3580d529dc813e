//! One connection of a load run. It keeps a fixed number of requests outstanding, or sends requests at fixed times.

use std::collections::VecDeque;
use std::io::{ErrorKind, Write as _};
use std::time::Duration;

use fastrand::Rng;

use crate::BenchError;
use crate::channel::ReadBuffers;
use crate::run::{Meter, nanos};
use crate::session::Session;
use crate::wire::{self, ReplyError, Shape};
use crate::workload::Requests;

/// A non-blocking connection and its outstanding requests.
pub(crate) struct Connection {
    pub(crate) session: Session,
    requests: Requests,
    /// Number of requests to keep outstanding. If requests follow a schedule, this is only an upper limit.
    outstanding: usize,
    schedule: Option<Schedule>,
    /// Number of requests that the connection may still send.
    budget: u64,
    in_flight: VecDeque<InFlight>,
    /// Encoded requests. The first `written` bytes have already been sent.
    out: Vec<u8>,
    written: usize,
}

#[derive(Debug)]
struct InFlight {
    xid: i32,
    shape: Shape,
    /// When the request was created (or, with a schedule, when it was due), in nanoseconds since the start of the run.
    /// Latency is measured from this point.
    sent: u64,
}

/// A fixed schedule for sending requests. Latency is measured from a request's scheduled time, even if the request is
/// sent late, so a server pause shows up in the latency of every request it delays.
#[derive(Debug, Clone)]
pub(crate) struct Schedule {
    /// Scheduled time of the next request, in nanoseconds since the start of the run.
    pub(crate) next: u64,
    /// Mean time between two requests in nanoseconds.
    pub(crate) interval: u64,
    /// The source of the intervals, unless they are equal.
    pub(crate) random: Option<Rng>,
}

impl Schedule {
    /// Returns the scheduled time of the next request, and schedules the one after it.
    fn advance(&mut self) -> u64 {
        let interval = self.random.as_mut().map_or(self.interval, |random| {
            // The intervals between independent events have an exponential distribution.
            nanos(Duration::from_nanos(self.interval).mul_f64((1.0 - random.f64()).ln().abs()))
        });
        self.next += interval;
        self.next - interval
    }
}

impl Connection {
    /// Creates a connection from an open session. It will send at most `budget` requests.
    pub(crate) fn new(
        session: Session,
        requests: Requests,
        outstanding: usize,
        schedule: Option<Schedule>,
        budget: u64,
    ) -> Self {
        Self {
            session,
            requests,
            outstanding,
            schedule,
            budget,
            in_flight: VecDeque::with_capacity(outstanding),
            out: Vec::new(),
            written: 0,
        }
    }

    /// Returns the number of requests still awaiting a reply.
    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Returns whether all replies have arrived and no more requests will be sent.
    pub(crate) fn is_done(&self) -> bool {
        self.budget == 0 && self.in_flight.is_empty()
    }

    /// Returns the time when the next request is due. Returns `None` if there is no schedule or no request can be sent
    /// now.
    pub(crate) fn due(&self) -> Option<u64> {
        let can_send = self.in_flight.len() < self.outstanding && self.budget > 0;
        self.schedule
            .as_ref()
            .filter(|_| can_send)
            .map(|schedule| schedule.next)
    }

    /// Creates all requests that are due, up to the limit on outstanding requests, and writes as many as the socket
    /// accepts.
    pub(crate) fn send(&mut self, meter: &mut Meter<'_>) -> Result<(), BenchError> {
        let now = meter.now();
        if meter.is_over(now) {
            self.budget = 0;
        }
        while self.in_flight.len() < self.outstanding && self.budget > 0 {
            let sent = match &mut self.schedule {
                None => now,
                Some(schedule) if schedule.next > now => break,
                Some(schedule) => schedule.advance(),
            };
            let xid = self.session.next_xid();
            let shape = self.requests.push(&mut self.out, xid);
            self.in_flight.push_back(InFlight { xid, shape, sent });
            self.budget -= 1;
        }
        self.flush()
    }

    fn flush(&mut self) -> Result<(), BenchError> {
        while self.written < self.out.len() {
            match self.session.channel.write(&self.out[self.written..]) {
                Ok(bytes) => self.written += bytes,
                Err(e) if e.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(e) if e.kind() == ErrorKind::Interrupted => {}
                Err(e) => return Err(BenchError::Socket(e)),
            }
        }
        self.out.clear();
        self.written = 0;
        loop {
            match self.session.channel.flush() {
                Err(e) if e.kind() == ErrorKind::Interrupted => {}
                Err(e) if e.kind() != ErrorKind::WouldBlock => return Err(BenchError::Socket(e)),
                _ => return Ok(()),
            }
        }
    }

    /// Reads until no more data is available, and checks and counts the replies. Returns their number.
    pub(crate) fn receive(&mut self, buffers: &mut ReadBuffers, meter: &mut Meter<'_>) -> Result<usize, BenchError> {
        let (Session { channel, zxid, .. }, before) = (&mut self.session, self.in_flight.len());
        loop {
            // Read the clock once for all replies that arrive together.
            let mut now = None;
            let has_more = channel.receive(buffers, |payload| {
                if wire::reply_header(payload).0 == wire::XID_EVENT {
                    return Ok(());
                }
                let Some(request) = self.in_flight.pop_front() else {
                    let (got, _) = wire::reply_header(payload);
                    return Err(ReplyError::Xid { expected: 0, got }.into());
                };
                *zxid = wire::check_reply(payload, request.xid, *zxid, request.shape)?;
                let now = *now.get_or_insert_with(|| meter.now());
                meter.count(request.sent, now);
                Ok(())
            })?;
            if has_more != Some(true) {
                return Ok(before - self.in_flight.len());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn random_intervals_keep_the_rate_and_are_exponential() {
        let mut schedule = Schedule {
            next: 0,
            interval: 1000,
            random: Some(Rng::with_seed(1)),
        };
        let times = Vec::from_iter((0..=10_000).map(|_| schedule.advance()));
        assert!((9_700_000..10_300_000).contains(&times[10_000]), "{}", times[10_000]);
        // The share of intervals above the mean is 1/e.
        let long = times.windows(2).filter(|pair| pair[1] - pair[0] > 1000).count();
        assert!((3500..3850).contains(&long), "{long}");
    }
}
