//! Queue of lines waiting to be written to the audit log.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::{Condvar, Mutex};

/// Maximum total size of the queued lines, in bytes. This is enough for more than 200,000 lines.
const WAITING_BYTES_MAX: usize = 32 << 20;
/// Capacity of a chunk of lines. The writer takes one chunk at a time, so little memory is in use outside the queue.
const CHUNK_BYTES: usize = 256 << 10;

/// Queue of lines. If it is full because the disk is slow, further lines are dropped and counted.
#[derive(Default)]
pub(super) struct LineQueue {
    waiting: Mutex<Waiting>,
    has_work: Condvar,
}

#[derive(Default)]
struct Waiting {
    /// Chunks of complete lines.
    chunks: VecDeque<Vec<u8>>,
    /// Total capacity of the chunks.
    bytes: usize,
    /// Number of lines dropped since the last call to `take` because the queue was full.
    lost: u64,
    is_over: bool,
}

/// The result of `LineQueue::take`: how many lines were dropped, and whether the queue is closed.
pub(super) struct Taken {
    /// Number of lines that were dropped because the queue was full, counted since the previous call.
    pub(super) lost: u64,
    /// Whether the queue is closed and empty, meaning that no more lines will arrive.
    pub(super) is_last: bool,
}

/// Adds lines to the queue. Dropping the sender closes the queue.
pub(super) struct LineSender(pub(super) Arc<LineQueue>);

impl LineSender {
    /// Moves complete lines into the queue, leaving `text` empty.
    pub(super) fn put(&self, text: &mut Vec<u8>) {
        if text.is_empty() {
            return;
        }
        let mut waiting = self.0.waiting.lock();
        let capacity = text.len().max(CHUNK_BYTES);
        if let Some(last) = waiting.chunks.back_mut()
            && last.len() + text.len() <= last.capacity()
        {
            last.append(text);
        } else if waiting.chunks.is_empty() || waiting.bytes + capacity <= WAITING_BYTES_MAX {
            // An empty queue accepts lines of any length.
            let mut chunk = Vec::with_capacity(capacity);
            chunk.append(text);
            waiting.bytes += chunk.capacity();
            waiting.chunks.push_back(chunk);
        } else {
            waiting.lost += count(text);
            text.clear();
        }
        drop(waiting);
        self.0.has_work.notify_one();
    }
}

impl Drop for LineSender {
    fn drop(&mut self) {
        self.0.waiting.lock().is_over = true;
        self.0.has_work.notify_one();
    }
}

impl LineQueue {
    /// Waits until the queue contains lines or is closed. Then replaces the contents of `text` with the oldest
    /// chunk.
    pub(super) fn take(&self, text: &mut Vec<u8>) -> Taken {
        let mut waiting = self.waiting.lock();
        while waiting.chunks.is_empty() && !waiting.is_over {
            self.has_work.wait(&mut waiting);
        }
        *text = waiting.chunks.pop_front().unwrap_or_default();
        waiting.bytes -= text.capacity();
        Taken {
            lost: std::mem::take(&mut waiting.lost),
            is_last: waiting.is_over && waiting.chunks.is_empty(),
        }
    }
}

/// Returns the number of lines.
pub(super) fn count(text: &[u8]) -> u64 {
    text.iter().filter(|byte| **byte == b'\n').count() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_that_do_not_fit_are_counted() {
        let queue = Arc::new(LineQueue::default());
        let sender = LineSender(queue.clone());
        let line = [vec![b'x'; (1 << 20) - 1], b"\n".to_vec()].concat();
        for _ in 0..35 {
            let mut text = line.clone();
            sender.put(&mut text);
            assert!(text.is_empty());
        }
        let mut text = Vec::new();
        for number in 0..32 {
            assert_eq!(queue.take(&mut text).lost, if number == 0 { 3 } else { 0 });
            assert_eq!(text.len(), line.len());
        }
        sender.put(&mut vec![b'\n'; 2 * WAITING_BYTES_MAX]);
        let taken = queue.take(&mut text);
        assert_eq!((taken.lost, text.len()), (0, 2 * WAITING_BYTES_MAX));
        drop(sender);
        assert!(queue.take(&mut text).is_last);
        assert!(text.is_empty());
    }
}
