//! Keeps the kernel from enlarging the receive buffers of too many sockets. [`MemoryShares`] has the rule.
//!
//! `SO_RCVBUF` ends the kernel's tuning for good. On Linux 6.1, it also leaves the window as small as it is, which is
//! 64 KiB after `accept`. So the option is set only once a buffer has outgrown its share.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use socket2::Socket;
use zebu_node::MemoryShares;

/// What all receive buffers share.
#[derive(Default)]
pub(crate) struct WindowPool {
    /// The bytes by which the buffers exceed their own size.
    drawn: AtomicU64,
    /// The number of connections at the last periodic check. A read must not wait for the table of connections.
    pub(crate) connections: AtomicUsize,
}

/// The receive buffer of one socket.
#[derive(Default)]
pub(crate) struct Window {
    /// The size at the last look.
    bytes: u32,
    /// The buffer's part of the pool. An offered window cannot be taken back, so the part is kept while the socket is open.
    drawn: u32,
    is_fixed: bool,
}

impl WindowPool {
    fn draw(&self, bytes: u32, max: u64) -> bool {
        let add = |drawn: u64| Some(drawn + u64::from(bytes)).filter(|sum| bytes == 0 || *sum <= max);
        self.drawn.try_update(Ordering::Relaxed, Ordering::Relaxed, add).is_ok()
    }
}

impl Window {
    /// Returns the most that can wait in the socket.
    pub(crate) fn bytes(&self) -> u64 {
        u64::from(self.bytes).max(MemoryShares::SOCKET_BYTES_MIN)
    }

    /// Pays for what the buffer has grown, or else ends its growth.
    pub(crate) fn bound(&mut self, socket: &Socket, pool: &WindowPool, memory: MemoryShares) {
        if self.is_fixed {
            return;
        }
        let (before, bytes) = (self.bytes(), size_of_buffer(socket));
        if u64::from(bytes) <= before {
            return;
        }
        let own = memory.socket_bytes(pool.connections.load(Ordering::Relaxed));
        let own = u32::try_from(own).unwrap_or(u32::MAX);
        let more = bytes.saturating_sub(own).saturating_sub(self.drawn);
        if pool.draw(more, memory.window_bytes()) {
            (self.bytes, self.drawn) = (bytes, self.drawn + more);
            return;
        }
        // Linux doubles the value, after it has cut it to `net.core.rmem_max`: see socket(7). If a sandbox lacks the
        // option, the bound on unread bytes still holds.
        let _ = socket.set_recv_buffer_size((own + self.drawn) as usize / 2);
        (self.bytes, self.is_fixed) = (size_of_buffer(socket), true);
        self.keep_only(self.bytes.saturating_sub(own), pool);
    }

    /// Returns the buffer's part of the pool, because the socket is closed.
    pub(crate) fn release(&mut self, pool: &WindowPool) {
        self.is_fixed = true;
        self.keep_only(0, pool);
    }

    fn keep_only(&mut self, bytes: u32, pool: &WindowPool) {
        let spare = self.drawn.saturating_sub(bytes);
        self.drawn -= spare;
        let before = pool.drawn.fetch_sub(spare.into(), Ordering::Relaxed);
        assert!(before >= spare.into(), "the pool holds the part of each buffer");
    }
}

fn size_of_buffer(socket: &Socket) -> u32 {
    (socket.recv_buffer_size()).map_or(0, |bytes| bytes.try_into().unwrap_or(u32::MAX))
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use socket2::{Domain, Type};

    use super::*;

    /// The pool has 256 KiB, and each socket 128 KiB of its own.
    const MEMORY: MemoryShares = MemoryShares::of(4 << 20);

    #[test]
    fn buffers_grow_until_the_pool_is_used_up_and_a_closed_socket_returns_its_part() {
        let pool = WindowPool::default();
        let grown = || {
            let (socket, mut window) = (
                Socket::new(Domain::IPV4, Type::STREAM, None).unwrap(),
                Window::default(),
            );
            socket.set_recv_buffer_size(160 << 10).unwrap();
            window.bound(&socket, &pool, MEMORY);
            assert_eq!(window.bytes(), u64::from(size_of_buffer(&socket)));
            window
        };
        let (mut first, second) = (grown(), grown());
        assert_eq!((first.bytes() >> 10, first.is_fixed), (320, false));
        assert_eq!((second.bytes() >> 10, second.is_fixed), (128, true));
        assert_eq!(pool.drawn.load(Ordering::Relaxed) >> 10, 192);
        first.release(&pool);
        assert_eq!(grown().bytes() >> 10, 320);
    }
}
