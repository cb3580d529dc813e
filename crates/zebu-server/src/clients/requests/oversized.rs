//! Handles requests above `jute.maxbuffer`.
//!
//! Java ZooKeeper closes the connection, which clients take for a fault of the network: they send the same again for
//! ever. zebu drops the bytes as they arrive, and answers with `BadArguments`. No other thread or server sees the request,
//! so the reply waits until the connection has nothing in flight, and later requests wait for the reply.

use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::atomic::Ordering;
use std::time::Instant;

use zebu_client::subtree::SIZE_PROBE_PATH;
use zebu_node::{Replica, encode_refusal};
use zebu_proto::client::{LostWatches, ReplyHeader, Request, RequestFrame, RequestHeader, path_in_head};
use zebu_proto::jute::Reader;
use zebu_proto::{ErrorCode, OpCode};
use zebu_tree::Tree;

use super::{Flow, Handled, Turn};
use crate::connection::limits::PARTIAL_BYTES_MIN;
use crate::state::gate;
use crate::telemetry::oversized::{Excess, Incident};

const LOG_TARGET: &str = "zebu_server::requests";

/// How much of a request is awaited to find its path. This much is read without a reservation of memory.
const HEAD_BYTES: usize = PARTIAL_BYTES_MIN / 2;
/// Number of paths of a long `setWatches` request that are checked in one turn, in well under a millisecond.
const CHECKED_PER_TURN: usize = 8192;

/// A request that is being dropped, or waits for its error.
#[derive(Clone, Copy)]
pub(super) struct Skipped {
    header: RequestHeader,
    bytes: usize,
    /// Bytes of the frame that have not arrived yet.
    bytes_left: usize,
}

impl Skipped {
    /// Returns how many of the next bytes belong to this request, and counts them as arrived.
    pub(super) fn take(&mut self, bytes: &[u8]) -> usize {
        let used = bytes.len().min(self.bytes_left);
        self.bytes_left -= used;
        used
    }
}

impl Turn<'_> {
    /// Handles the frame at the start of `bytes`, whose length `len` is not that of an ordinary request. Continues with a
    /// long `setWatches` request that is complete and checked, or with a complete long multiRead of ClickHouse.
    #[cold]
    pub(super) fn unusual_length<'b>(&mut self, bytes: &'b [u8], len: i32) -> ControlFlow<Handled, RequestFrame<'b>> {
        self.submit();
        let Some(size) = usize::try_from(len).ok().filter(|size| *size >= RequestHeader::BYTES) else {
            return Break(self.close_for_length(len));
        };
        let clients = &self.shared.clients;
        let head = &bytes[4..bytes.len().min(4 + size.min(HEAD_BYTES))];
        let header = RequestHeader::decode(&mut Reader::new(head));
        if header.is_err() && size <= clients.skipped_bytes_max {
            return Break((0, Flow::Read));
        }
        let known = header
            .ok()
            .and_then(|header| Some((header, OpCode::from_i32(header.op)?)));
        let Some((header, op)) = known.filter(|(_, op)| op.is_client_request() && !self.is_switched_off(op.code()))
        else {
            return Break(self.close_for_length(len));
        };
        if gate::awaits_login(self.shared, &self.ids) {
            return Break(self.close_for_length(len));
        }
        let report = |excess, limit| {
            let path = path_in_head(op, &head[RequestHeader::BYTES..]);
            // `import` tests the limit with a write to this path, which does not exist. It reports the real node itself.
            if (op, path.as_deref()) != (OpCode::SetData, Some(SIZE_PROBE_PATH)) {
                self.report_oversized(excess, header.op, path.map(Into::into), [size, limit]);
            }
        };
        // Clients ignore the reply to `setWatches`. After an error, they would wait for events that never come.
        let bytes_max = match op.sets_watches() {
            true => clients.watches_bytes_max,
            false => clients.skipped_bytes_max,
        };
        if size > bytes_max {
            report(Excess::Closed, bytes_max);
            return Break((0, Flow::Closed));
        }
        if op.sets_watches() {
            return self.long_watches(op, bytes, size);
        }
        let is_split = Replica::may_split(self.conn, header.op);
        if is_split && size <= clients.watches_bytes_max {
            return self.await_long(bytes, size);
        }
        if head.len() < size.min(HEAD_BYTES) {
            return Break((0, Flow::Read));
        }
        let limit = if is_split {
            clients.watches_bytes_max
        } else {
            clients.frame_bytes_max
        };
        report(Excess::Skipped, limit);
        self.state.skipped = Some(Box::new(Skipped {
            header,
            bytes: size,
            bytes_left: size,
        }));
        Break((4, Flow::Read))
    }

    fn close_for_length(&self, len: i32) -> Handled {
        let (clients, peer) = (&self.shared.clients, self.conn.peer);
        let event = "connection closed: invalid length of a request (jute.maxbuffer)";
        if clients.faults.remember(peer.ip(), event, Instant::now()) {
            tracing::warn!(target: LOG_TARGET, %peer, session = %self.session, len, limit = clients.frame_bytes_max, "{event}; repetitions are logged at level debug");
        } else {
            tracing::debug!(target: LOG_TARGET, %peer, session = %self.session, len, "{event}");
        }
        (0, Flow::Closed)
    }

    /// Continues with a request above `jute.maxbuffer` once it has arrived.
    fn await_long<'b>(&self, bytes: &'b [u8], size: usize) -> ControlFlow<Handled, RequestFrame<'b>> {
        if !self.admit_size(size) {
            return Break((0, Flow::Closed));
        }
        // The client's pings wait behind this request.
        self.handle.touch(self.now);
        match RequestFrame::first(bytes, size) {
            Ok(Some(frame)) => Continue(frame),
            _ => Break((0, Flow::Read)),
        }
    }

    /// Awaits a long `setWatches` request, and checks it in portions, without the lock of the tree.
    fn long_watches<'b>(&mut self, op: OpCode, bytes: &'b [u8], size: usize) -> ControlFlow<Handled, RequestFrame<'b>> {
        let frame = self.await_long(bytes, size)?;
        if self.state.watch_position().is_checked() {
            return Continue(frame);
        }
        let lost = LostWatches::from(op, frame.body, self.state.watch_position());
        let Ok(position) = lost.and_then(|lost| lost.check_portion(CHECKED_PER_TURN)) else {
            tracing::debug!(target: LOG_TARGET, peer = %self.conn.peer, "connection closed: a long setWatches request is malformed");
            return Break((0, Flow::Closed));
        };
        self.state.next_watch = Some(Box::new(position));
        self.conn.is_choked.store(true, Ordering::Release);
        Break((0, Flow::Wait))
    }

    /// Drops the bytes that belong to the skipped request, and answers it after its last byte: Java clients expect no
    /// reply to a request that they are still sending. Returns `None` if no request is being skipped.
    #[inline]
    pub(super) fn skip(&mut self, bytes: &[u8]) -> Option<Handled> {
        let skipped = self.state.skipped.as_deref_mut()?;
        let used = skipped.take(bytes);
        let skipped = *skipped;
        // The client's pings wait behind this request.
        let is_alive = self.handle.touch(self.now);
        let flow = match skipped.bytes_left {
            0 if self.pause_if_in_flight() => Flow::Wait,
            // An earlier request may have been dropped, and no reply must follow a missing one.
            0 if !is_alive || self.conn.closing().is_some() => Flow::Closed,
            0 => self.answer_skipped(skipped),
            _ => Flow::Read,
        };
        Some((used, flow))
    }

    /// Like any reply, the error tells the client that its session lives, so it is sent only when a read would be.
    #[cold]
    fn answer_skipped(&mut self, Skipped { header, bytes, .. }: Skipped) -> Flow {
        let mut held = match self.lock_for_answers() {
            Ok(held) => held,
            Err(flow) => return flow,
        };
        let (zxid, error) = (held.replica.tree().last_zxid(), ErrorCode::BadArguments);
        self.count_refusal(&mut held.queue, header, bytes, zxid, 0);
        let reply = ReplyHeader::error(header.xid, zxid, error);
        encode_refusal(self.conn, header.op, reply, &mut held.queue.rope);
        self.state.skipped = None;
        Flow::Read
    }

    #[cold]
    pub(super) fn report_oversized(&self, excess: Excess, op: i32, path: Option<String>, [bytes, limit]: [usize; 2]) {
        let incident = Incident {
            excess,
            op,
            path,
            peer: self.conn.peer,
            session: self.session,
            bytes,
            limit,
            at: self.now,
        };
        self.shared
            .clients
            .oversized
            .report(incident, &self.shared.stats.requests);
    }
}

/// Returns the path that makes the reply to a read long.
#[cold]
pub(super) fn path_of_long_reply(tree: &Tree, request: &RequestFrame<'_>) -> Option<String> {
    /// A typical length of a child's name in a reply. This only chooses among the elements of one request.
    const NAME_BYTES: usize = 32;
    let op = request.client_op()?;
    let Ok(Request::MultiRead(multi)) = Request::decode(op, request.body) else {
        return path_in_head(op, request.body).map(Into::into);
    };
    let sizes = multi.ops.iter().filter_map(|element| {
        let node = tree.node(element.path())?;
        let bytes = match element.op() {
            OpCode::Exists => 0,
            OpCode::GetData => node.data().len(),
            _ => node.children_count() as usize * NAME_BYTES,
        };
        Some((bytes, element.path()))
    });
    sizes.max().map(|(_, path)| path.to_owned())
}
