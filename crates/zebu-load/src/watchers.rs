//! Many clients that watch one node, while another client changes it.

use std::time::Duration;

use mio::{Events, Interest, Poll};

use crate::channel::ReadBuffers;
use crate::load::close_all;
use crate::pipelines::{still_open, wait};
use crate::run::{self, Control, Measured, Meter};
use crate::session::Session;
use crate::wire::{self, Frame, ReplyError, Shape};
use crate::{BenchError, Load};

/// The watching clients.
struct Watchers {
    sessions: Vec<Session>,
    poll: Poll,
    events: Events,
    buffers: ReadBuffers,
}

/// An operation is one change. Its latency lasts from sending it until the last watcher has its event. The time in which
/// the clients set their watches again counts only towards the CPU time.
pub(crate) fn measure(load: &Load, control: &Control, sessions: Vec<Session>) -> Result<Measured, BenchError> {
    let poll = Poll::new().map_err(BenchError::Setup)?;
    for (index, session) in sessions.iter().enumerate() {
        session.channel.register(&poll, index, Interest::READABLE)?;
    }
    let mut watchers = Watchers {
        events: Events::with_capacity(sessions.len()),
        sessions,
        poll,
        buffers: ReadBuffers::new(ReadBuffers::LARGE_BYTES),
    };
    let writer = Session::open(&load.connector, 0)?;
    let mut measured = run::measure(load, control, [(writer, &mut watchers)], |(writer, watchers), meter| {
        watchers.follow(load, writer, meter)
    })?;
    close_all(watchers.sessions)?;
    measured.time = Duration::from_secs_f64(measured.latencies.mean() * measured.latencies.len() as f64 / 1e9);
    Ok(measured)
}

impl Watchers {
    fn follow(&mut self, load: &Load, mut writer: Session, meter: &mut Meter<'_>) -> Result<(), BenchError> {
        let path = load.root.as_bytes();
        for _ in 0..load.extent.ops_max {
            if meter.is_over(meter.now()) {
                break;
            }
            for session in &mut self.sessions {
                let watch = Frame::request(session.next_xid(), wire::OP_EXISTS).buffer(path);
                session.send(&watch.boolean(true).finish())?;
            }
            self.receive_from_all(|payload, xid| wire::check_reply(payload, xid, 0, Shape::Stat).map(drop))?;
            let (began, xid) = (meter.now(), writer.next_xid());
            let set = Frame::request(xid, wire::OP_SET_DATA).buffer(path).buffer(b"").int(-1);
            writer.send(&set.finish())?;
            self.receive_from_all(|payload, _| match wire::reply_header(payload) {
                (wire::XID_EVENT, _) => Ok(()),
                (got, _) => Err(ReplyError::Xid {
                    expected: wire::XID_EVENT,
                    got,
                }),
            })?;
            meter.count(began, meter.now());
            writer.reply(xid, Shape::Stat, None)?;
        }
        writer.close()
    }

    /// Waits for one frame on each connection. `check` receives its payload and the connection's last xid.
    fn receive_from_all(&mut self, check: impl Fn(&[u8], i32) -> Result<(), ReplyError>) -> Result<(), BenchError> {
        let mut received = 0;
        while received < self.sessions.len() {
            wait(&mut self.poll, &mut self.events, None)?;
            for event in &self.events {
                let session = &mut self.sessions[event.token().0];
                let mut take = |payload: &[u8]| {
                    received += 1;
                    Ok(check(payload, session.xid)?)
                };
                while session.channel.receive(&mut self.buffers, &mut take)? == Some(true) {}
                still_open(event)?;
            }
        }
        Ok(())
    }
}
