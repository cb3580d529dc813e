//! Turns the bytes of a client that speaks a dialect into ordinary frames, in portions no larger than a socket read.
//!
//! A few compressed bytes can stand for a megabyte. So a block is unpacked only when all earlier requests are handled,
//! and a large one only with a reservation of memory.

use std::time::Instant;

use zebu_proto::client::dialect::{Block, Dialect, DialectError};

use super::{Incoming, MUCH_BYTES, Reservation, forget_front};
use crate::clients::requests::{Flow, Handled};
use crate::connection::limits::PARTIAL_BYTES_MIN;

const LOG_TARGET: &str = "zebu_server::client";

/// Size of a reservation. It suffices for any block and its content, so that a connection that has one, and perhaps also
/// one for a frame, never waits for a larger one.
const ROOM_BYTES: usize = Block::WIRE_BYTES_MAX + Block::PLAIN_BYTES_MAX;

/// Received bytes that have not reached the input buffer yet.
pub(super) struct Untranslated {
    is_compressed: bool,
    /// Compressed blocks. The socket is read only while the first one is incomplete.
    packed: Vec<u8>,
    /// Bytes in the dialect, as received or unpacked.
    plain: Vec<u8>,
    /// Number of bytes at the start of `plain` that are translated.
    plain_used: usize,
    /// The reservation for blocks. It exists before the input buffer is long enough to need its own, and as long.
    pub(super) room: Option<Box<Reservation>>,
}

impl Untranslated {
    pub(super) fn new(dialect: Dialect) -> Box<Self> {
        Box::new(Self {
            is_compressed: dialect.is_compressed(),
            packed: Vec::new(),
            plain: Vec::new(),
            plain_used: 0,
            room: None,
        })
    }

    /// Adds bytes from the socket.
    pub(super) fn push(&mut self, bytes: &[u8]) {
        match self.is_compressed {
            true => self.packed.extend_from_slice(bytes),
            false => self.plain.extend_from_slice(bytes),
        }
    }

    /// Returns the number of bytes held.
    pub(super) const fn len(&self) -> usize {
        self.packed.len() + self.plain.len()
    }

    /// Returns whether [`Incoming::translate`] has work without new bytes.
    pub(super) fn has_more(&self) -> bool {
        !self.plain.is_empty() || !matches!(Block::first(&self.packed), Ok(None))
    }

    /// Gives the reservation up when it is no longer needed, and returns whether the next block needs a new one. `kept` is
    /// the length of the input buffer.
    fn settle(&mut self, kept: usize, (used, flow): Handled) -> bool {
        if !self.is_compressed {
            return false;
        }
        let unpacked = kept + self.plain.len();
        let next = match Block::first(&self.packed) {
            Ok(Some(block)) => block.plain_bytes(),
            Ok(None) | Err(_) => self.packed.len(),
        };
        let is_needed = unpacked + next >= PARTIAL_BYTES_MIN;
        // Between two requests the connection queues again, so that a busy client cannot keep the others waiting.
        if !is_needed || (used > 0 && unpacked < PARTIAL_BYTES_MIN) {
            self.room = None;
        }
        is_needed && flow == Flow::Read && self.room.is_none()
    }

    /// Unpacks as many blocks as the reservation allows, unless earlier content is left.
    fn unpack(&mut self, kept: usize) -> Result<(), DialectError> {
        if !self.plain.is_empty() {
            return Ok(());
        }
        let bytes_max = match self.room.as_deref().and_then(Reservation::granted_bytes) {
            Some(_) => Block::PLAIN_BYTES_MAX,
            None => (PARTIAL_BYTES_MIN - 1).saturating_sub(kept),
        };
        let mut used = 0;
        let result = loop {
            let block = match Block::first(&self.packed[used..]) {
                Ok(Some(block)) if self.plain.len() + block.plain_bytes() <= bytes_max => block,
                other => break other.map(drop),
            };
            if let Err(error) = block.unpack(&mut self.plain) {
                break Err(error);
            }
            used += block.wire_bytes();
        };
        forget_front(&mut self.packed, used);
        // The requests before a faulty block are handled first. The next call finds the fault again.
        if self.plain.is_empty() { result } else { Ok(()) }
    }
}

impl Incoming {
    /// Reserves memory for the next compressed block if it is large. Returns what the connection does next.
    pub(super) fn settle_blocks(&mut self, (used, flow): Handled) -> Flow {
        let Some(bytes) = &mut self.untranslated else {
            return flow;
        };
        let is_needed = bytes.settle(self.kept.len(), (used, flow));
        let may_have_login = !bytes.plain.is_empty();
        if is_needed && self.awaits_login() {
            if may_have_login {
                return flow;
            }
            let cause = "the client sent a large compressed block before its login";
            self.shared.clients.faults.refused(self.conn.peer, cause);
            return Flow::Closed;
        }
        let room = is_needed.then(|| self.reserve(&self.shared.clients.limits.rooms.blocks, ROOM_BYTES));
        if let (Some(bytes), Some(_)) = (&mut self.untranslated, &room) {
            bytes.room = room;
        }
        flow
    }

    /// Translates and handles the next portion of the received bytes.
    pub(super) fn translate(&mut self) -> Flow {
        let mut frames = Vec::new();
        let result = self.next_portion(&mut frames);
        let has_more = self.untranslated.as_ref().is_some_and(|bytes| bytes.has_more());
        self.has_received_much |= has_more || frames.len() >= MUCH_BYTES;
        let flow = match frames.is_empty() {
            true => self.settle(0, Flow::Read),
            false => self.take(&frames),
        };
        let Err(error) = result else { return flow };
        let (peer, event) = (
            self.conn.peer,
            "connection closed: the bytes do not fit the client's handshake",
        );
        if self.shared.clients.faults.remember(peer.ip(), event, Instant::now()) {
            tracing::warn!(target: LOG_TARGET, %peer, %error, "{event}; if this is ClickHouse, turn off use_compression, use_xid_64 and pass_opentelemetry_tracing_context; repetitions are logged at level debug");
        } else {
            tracing::debug!(target: LOG_TARGET, %peer, %error, "{event}");
        }
        Flow::Closed
    }

    fn next_portion(&mut self, frames: &mut Vec<u8>) -> Result<(), DialectError> {
        let portion_max = self.read_bytes_max();
        let (Some(bytes), Some(mut translation)) = (&mut self.untranslated, self.conn.outbox.translation()) else {
            return Ok(());
        };
        bytes.unpack(self.kept.len())?;
        let rest = &bytes.plain[bytes.plain_used..];
        // Without compression, the size of the read has limited the portion already.
        let portion = match bytes.is_compressed {
            true => &rest[..rest.len().min(portion_max)],
            false => rest,
        };
        frames.reserve(portion.len());
        translation.translator.requests(portion, frames)?;
        bytes.plain_used += portion.len();
        if bytes.plain_used == bytes.plain.len() {
            (bytes.plain, bytes.plain_used) = (Vec::new(), 0);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use zebu_node::{MemoryShares, Wish};
    use zebu_proto::Millis;

    use super::*;
    use crate::connection::limits::Limits;
    use crate::connection::room::Work;

    fn compressed(contents: &[&[u8]]) -> Box<Untranslated> {
        let mut handshake = [0; 45];
        (handshake[3], handshake[27]) = (10, 16);
        let mut bytes = Untranslated::new(Dialect::of_handshake(&handshake).unwrap());
        contents.iter().for_each(|plain| Block::pack(plain, &mut bytes.packed));
        bytes
    }

    /// Asks for room, and returns how many bytes are then unpacked.
    fn unpacked(bytes: &mut Untranslated, limits: &Limits, used: usize) -> usize {
        if bytes.settle(0, (used, Flow::Read)) {
            let ticket = limits
                .rooms
                .blocks
                .ask(Work::default(), Wish::new(ROOM_BYTES, Millis(0)), 0);
            bytes.room = Some(Box::new(Reservation {
                ticket,
                bytes: ROOM_BYTES,
            }));
        }
        bytes.unpack(0).unwrap();
        std::mem::take(&mut bytes.plain).len()
    }

    #[test]
    fn large_blocks_are_unpacked_one_at_a_time_and_in_turns() {
        let limits = Limits::default().within(MemoryShares::of(64 << 20));
        let large = &vec![0; Block::PLAIN_BYTES_MAX][..];
        let (mut first, mut second) = (compressed(&[large; 3]), compressed(&[large]));
        assert_eq!(unpacked(&mut first, &limits, 0), large.len());
        assert_eq!(unpacked(&mut second, &limits, 0), 0);
        let mut small = compressed(&[&[0; 1000][..]; 100]);
        assert_eq!(
            unpacked(&mut small, &limits, 0),
            16_000,
            "small blocks need no reservation"
        );
        assert_eq!(
            unpacked(&mut first, &limits, 1),
            0,
            "after a request, the other is next"
        );
        assert_eq!(unpacked(&mut second, &limits, 0), large.len());
        assert_eq!(unpacked(&mut second, &limits, 1), 0);
        assert_eq!(unpacked(&mut first, &limits, 0), large.len());
    }
}
