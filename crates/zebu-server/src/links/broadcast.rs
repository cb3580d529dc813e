//! Packets sent to several learners. Each packet is encoded once, and the links' queues share the encoded bytes.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use zebu_proto::Zxid;
use zebu_proto::quorum::{LeaderMessage, PacketType};

use super::packets::Packets;

/// Target size of a chunk of shared packets, in bytes.
///
/// Chunks should not be too small, because a stalled connection stores one reference (a [`Section`]) per unsent chunk,
/// and that overhead must be negligible. But they should stay far below a connection's limit on unsent bytes.
pub(crate) const CHUNK_BYTES: usize = 64 << 10;

/// Maximum number of separate buffers in a full chunk of packets. If there are more, they are merged into one.
const PARTS_KEPT_MAX: usize = 16;

/// A stream of packets that several links share. The stream is stored in chunks. Each chunk is freed once no queue
/// refers to it.
pub(crate) struct Broadcast {
    chunk: Arc<Chunk>,
    /// Buffer for newly encoded packets. Connections cannot send these packets until `seal` has moved them to the end
    /// of `chunk`. The next field, `open_at`, is the current length of `chunk` in bytes.
    open: BytesMut,
    open_at: usize,
    /// Type and zxid of the last packet. If another learner receives the same packet, the encoded bytes are reused.
    last: Option<(PacketType, Zxid)>,
    /// Position of the last packet in the chunk.
    last_range: Range<usize>,
    /// Total size of all live chunks.
    held: Arc<AtomicUsize>,
}

struct Chunk {
    /// The chunk's contents, split into consecutive pieces. Each piece is paired with the offset at which it ends. For
    /// example, pieces of 100 and 50 bytes have the offsets 100 and 150.
    parts: Mutex<Vec<(usize, Bytes)>>,
    held: Arc<AtomicUsize>,
}

impl Drop for Chunk {
    fn drop(&mut self) {
        let len = self.parts.get_mut().last().map_or(0, |(end, _)| *end);
        self.held.fetch_sub(len, Ordering::Relaxed);
    }
}

/// A reference to one or more consecutive packets in a buffer that several learners share (a `Chunk`).
pub(crate) struct Section {
    chunk: Arc<Chunk>,
    range: Range<usize>,
    packets: Packets,
}

impl Default for Broadcast {
    fn default() -> Self {
        let held = Arc::default();
        Self {
            chunk: Chunk::new(&held),
            open: BytesMut::new(),
            open_at: 0,
            last: None,
            last_range: 0..0,
            held,
        }
    }
}

impl Broadcast {
    /// Returns the number of bytes that at least one link has yet to send. This may overestimate by up to one chunk.
    pub(crate) fn held(&self) -> usize {
        self.held.load(Ordering::Relaxed)
    }

    /// Appends a packet to the stream, unless it is identical to the last one.
    pub(crate) fn append(&mut self, message: &LeaderMessage<Bytes>, zxid: Zxid) {
        let packet = Some((message.packet_type(), zxid));
        if self.last == packet {
            return;
        }
        if self.open_at + self.open.len() >= CHUNK_BYTES {
            self.seal();
            self.chunk.compact();
            self.chunk = Chunk::new(&self.held);
            self.open_at = 0;
        }
        if self.open.capacity() == 0 {
            self.open.reserve(CHUNK_BYTES);
        }
        let start = self.open_at + self.open.len();
        message.encode(&mut Appended(&mut self.open));
        self.last = packet;
        self.last_range = start..self.open_at + self.open.len();
    }

    /// Adds the most recently encoded packet to `section`, the contiguous range of packets pending for one learner. If
    /// the packet does not directly follow that range in the same chunk, starts a new section and returns the old one.
    /// Call [`Broadcast::seal_for`] before reading from a section.
    pub(crate) fn add_last_to(&self, section: &mut Option<Section>) -> Option<Section> {
        let (_, zxid) = self.last?;
        if let Some(section) = section
            && section.range.end == self.last_range.start
            && Arc::ptr_eq(&section.chunk, &self.chunk)
        {
            section.range.end = self.last_range.end;
            section.packets.extend(Packets::one(zxid));
            return None;
        }
        section.replace(Section {
            chunk: self.chunk.clone(),
            range: self.last_range.clone(),
            packets: Packets::one(zxid),
        })
    }

    /// Makes the packets in `section` ready to send. If any of them are still in the encoding buffer, moves that
    /// buffer's contents to the shared chunk, where connections can read them. Does nothing if `section` belongs to
    /// another `Broadcast`.
    pub(crate) fn seal_for(&mut self, section: &Section) {
        if Arc::ptr_eq(&section.chunk, &self.chunk) && section.range.end > self.open_at {
            self.seal();
        }
    }

    /// Moves all newly encoded packets from the private buffer to the shared one, so that connections can send them.
    fn seal(&mut self) {
        if self.open.is_empty() {
            return;
        }
        let part = self.open.split().freeze();
        self.open_at += part.len();
        self.held.fetch_add(part.len(), Ordering::Relaxed);
        self.chunk.parts.lock().push((self.open_at, part));
    }
}

impl Chunk {
    fn new(held: &Arc<AtomicUsize>) -> Arc<Self> {
        Arc::new(Self {
            parts: Mutex::default(),
            held: held.clone(),
        })
    }

    /// Saves memory by merging this chunk's many small buffers into one. Called when the chunk is full. Each flush adds
    /// a buffer, and under steady load the overhead of these buffers adds about a third to the chunk's size. This
    /// matters because a stalled connection can keep the chunk in memory for a long time.
    fn compact(&self) {
        let mut parts = self.parts.lock();
        if parts.len() > PARTS_KEPT_MAX {
            let slices: Vec<&[u8]> = parts.iter().map(|(_, part)| &part[..]).collect();
            let joined = Bytes::from(slices.concat());
            *parts = vec![(joined.len(), joined)];
        }
    }
}

impl Section {
    pub(crate) const fn len(&self) -> usize {
        self.range.end - self.range.start
    }

    pub(crate) const fn packets(&self) -> Packets {
        self.packets
    }

    /// Returns whether the packet range `next` directly follows this one in the same chunk of the stream.
    pub(crate) fn is_right_before(&self, next: &Self) -> bool {
        self.range.end == next.range.start && Arc::ptr_eq(&self.chunk, &next.chunk)
    }

    /// Extends this packet range to include `next`, which must directly follow it.
    pub(crate) const fn extend(&mut self, next: &Self) {
        self.range.end = next.range.end;
        self.packets.extend(next.packets);
    }

    /// Appends the encoded packets in this range to `out` without copying them.
    pub(crate) fn read(&self, out: &mut impl Extend<Bytes>) {
        let parts = self.chunk.parts.lock();
        let first = parts.partition_point(|(end, _)| *end <= self.range.start);
        let wanted = parts[first..].iter().map_while(|(end, part)| {
            let start = end - part.len();
            let from = self.range.start.saturating_sub(start);
            let to = self.range.end.checked_sub(start)?.min(part.len());
            (from < to).then(|| part.slice(from..to))
        });
        out.extend(wanted);
    }
}

/// Encodes packets into a [`BytesMut`].
struct Appended<'a>(&'a mut BytesMut);

impl zebu_proto::jute::Write for Appended<'_> {
    fn put(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_chunk_of_many_flushes_is_one_buffer_with_the_same_bytes() {
        let mut broadcast = Broadcast::default();
        let (mut section, mut expected) = (None, Vec::new());
        let full = (1..).map(Zxid).find_map(|zxid| {
            let message = LeaderMessage::Commit { zxid };
            broadcast.append(&message, zxid);
            let full = broadcast.add_last_to(&mut section);
            broadcast.seal();
            if full.is_none() {
                message.encode(&mut expected);
            }
            full
        });
        let mut parts: Vec<Bytes> = Vec::new();
        full.unwrap().read(&mut parts);
        assert_eq!(parts, [expected]);
    }
}
