//! Chooses ports before any server listens on them, because the servers must know each other's ports in advance.

use std::net::{Ipv4Addr, TcpListener};
use std::process;
use std::sync::atomic::{AtomicU32, Ordering};

/// The first port to try. The range lies below the ports that the kernel assigns to outgoing connections, so a port
/// stays free even while its server is stopped.
const FIRST: u32 = 11_000;
const COUNT: u32 = 20_000;

static NEXT: AtomicU32 = AtomicU32::new(0);

/// Returns a loopback port that nothing is listening on. The search starts at a port derived from the process id, so
/// that concurrent test processes are unlikely to collide.
pub(crate) fn free_port() -> u16 {
    let start = process::id().wrapping_mul(97);
    for _ in 0..COUNT {
        let turn = NEXT.fetch_add(1, Ordering::Relaxed);
        let port = u16::try_from(FIRST + start.wrapping_add(turn) % COUNT).unwrap();
        if TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok() {
            return port;
        }
    }
    panic!("there is no free port");
}
