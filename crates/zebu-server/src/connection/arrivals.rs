//! Finds out whether a client still sends, while its socket is not read.

use std::sync::atomic::{AtomicU64, Ordering};

use zebu_proto::Millis;

/// The bytes that a connection has received. Only its own thread notes reads.
#[derive(Default)]
pub(crate) struct Arrivals {
    read_bytes: AtomicU64,
    /// The bytes that had arrived at the last look, read or not, and the first look that found so many.
    seen_bytes: AtomicU64,
    seen_at: AtomicU64,
}

impl Arrivals {
    /// Returns whether it is time for a look at the socket's buffer: at the first read, and then after every 32 KiB.
    pub(crate) fn note_read(&self, bytes: usize) -> bool {
        const LOOK_BYTES: u64 = 32 << 10;
        let before = self.read_bytes.load(Ordering::Relaxed);
        let after = before + bytes as u64;
        self.read_bytes.store(after, Ordering::Relaxed);
        before.div_ceil(LOOK_BYTES) != after.div_ceil(LOOK_BYTES)
    }

    pub(crate) fn read_bytes(&self) -> u64 {
        self.read_bytes.load(Ordering::Relaxed)
    }

    /// Notes a sign of life other than bytes.
    pub(crate) fn note_alive(&self, now: Millis) {
        self.seen_at.store(now.0, Ordering::Relaxed);
    }

    /// Returns since when nothing has arrived, if the socket now has at least so many unread bytes.
    pub(crate) fn quiet_since(&self, unread_bytes: u64, now: Millis) -> Millis {
        // The first look must find something new, even if the TLS handshake has read all that the client has sent.
        let bytes = 1 + self.read_bytes.load(Ordering::Relaxed) + unread_bytes;
        if self.seen_bytes.fetch_max(bytes, Ordering::Relaxed) < bytes {
            self.seen_at.store(now.0, Ordering::Relaxed);
        }
        Millis(self.seen_at.load(Ordering::Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quiet_begins_at_the_first_look_even_without_a_read() {
        let arrivals = Arrivals::default();
        assert_eq!(arrivals.quiet_since(0, Millis(50_000)), Millis(50_000));
        assert_eq!(arrivals.quiet_since(0, Millis(60_000)), Millis(50_000));
    }

    #[test]
    fn only_new_bytes_end_the_quiet() {
        let arrivals = Arrivals::default();
        assert_eq!(arrivals.quiet_since(900, Millis(1)), Millis(1));
        // One thread looks while the other has taken bytes from the socket, and has not noted them yet.
        assert_eq!(arrivals.quiet_since(600, Millis(2)), Millis(1));
        arrivals.note_read(300);
        assert_eq!(arrivals.quiet_since(600, Millis(3)), Millis(1));
        assert_eq!(arrivals.quiet_since(601, Millis(4)), Millis(4));
    }
}
