//! Keeps the bytes that wait in sockets within the memory limit.
//!
//! Requests stay in their sockets while the server has no room for them, and the kernel charges those bytes to the limit
//! too. No buffer is smaller than 128 KiB, so a large enough crowd can exceed any limit. Only closing a socket frees its bytes.

use std::cmp::Reverse;
use std::sync::atomic::Ordering;
use std::sync::{Arc, LazyLock};
use std::thread::JoinHandle;
use std::time::Duration;

use zebu_node::{Close, MemoryShares};

use crate::base::procfs;
use crate::connection::conn::Conn;
use crate::connection::kernel;
use crate::connection::record::Direction;
use crate::state::shared::Shared;
use crate::state::thread::guarded;

const LOG_TARGET: &str = "zebu_server::sweeper";

/// The time between two checks, unless the buffers of all sockets together could take half of the room for unread bytes.
const INTERVAL: Duration = Duration::from_millis(250);
/// The time between two checks otherwise. In this time, a link of 10 Gbit/s carries an eighth of a limit of 256 MiB.
const INTERVAL_IN_A_CROWD: Duration = Duration::from_millis(25);

/// Linux rations the memory of all TCP sockets when they take about a twentieth of the machine's: see `tcp_mem` in tcp(7). A
/// container cannot read that setting.
static UNRATIONED_BYTES: LazyLock<u64> = LazyLock::new(|| procfs::machine_bytes().map_or(u64::MAX, |bytes| bytes / 20));

/// Starts the checks. They have their own thread, because a task would wait for its turn behind the whole crowd.
///
/// # Errors
/// If the thread cannot be started.
pub(crate) fn start(shared: &Arc<Shared>) -> std::io::Result<JoinHandle<()>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    let work = run(shared.clone());
    guarded(shared, "zebu-sockets", move || runtime.block_on(work))
}

/// Follows the send queues, and closes connections whenever their unread bytes do not fit.
async fn run(shared: Arc<Shared>) {
    let (mut interval, mut end) = (INTERVAL, shared.end());
    loop {
        tokio::select! {
            () = tokio::time::sleep(interval) => {}
            _ = end.wait_for(Option::is_some) => return,
        }
        let memory = shared.memory.shares.get();
        let is_crowd = memory.is_limited() && [settle(&shared), check(&shared, memory)].contains(&true);
        interval = if is_crowd { INTERVAL_IN_A_CROWD } else { INTERVAL };
    }
}

/// Stops counting the sent bytes that have left their sockets. Returns whether the next check is due soon.
fn settle(shared: &Shared) -> bool {
    let (limits, conns) = (&shared.clients.limits, shared.clients.conns.lock());
    let unsettled = Vec::from_iter(conns.values().filter(|conn| conn.outbox.is_unsettled()).cloned());
    drop(conns);
    let was_scarce = limits.sent.is_scarce();
    unsettled.iter().for_each(|conn| conn.outbox.settle(limits));
    was_scarce
}

/// Returns whether the next check is due soon.
fn check(shared: &Shared, memory: MemoryShares) -> bool {
    let (mut possible, mut waiting) = (0, Vec::new());
    let conns = shared.clients.conns.lock();
    (shared.clients.limits.windows.connections).store(conns.len(), Ordering::Relaxed);
    for conn in conns.values() {
        let buffer = conn.window.lock().bytes();
        possible += buffer;
        if conn.is_unread.load(Ordering::Relaxed) && conn.closing() != Some(Close::Now) {
            waiting.push((buffer, conn.clone()));
        }
    }
    drop(conns);
    // Each measurement takes system calls, so it is made only if the estimate before it exceeds the smallest room.
    let may_exceed = |sockets: &[(u64, _)]| total(sockets) > memory.unread_bytes(u64::MAX);
    if may_exceed(&waiting) {
        let held = Vec::from_iter(waiting.iter().map(|(_, conn)| held(conn)));
        // Once the kernel drops packets, the buffers stop filling, and their senders stand still for ever longer times. The
        // content then no longer shows what the clients need, so all buffers count as full.
        let is_rationed = held.iter().sum::<u64>() > *UNRATIONED_BYTES;
        for ((bytes, conn), held) in waiting.iter_mut().zip(held) {
            // The rest of a large request may arrive before the next check.
            let announced = (conn.missing.load(Ordering::Relaxed) as u64).min(*bytes);
            *bytes = held.max(if is_rationed { *bytes } else { announced });
        }
    }
    if may_exceed(&waiting) {
        let room =
            memory.unread_bytes(shared.memory.measure().unwrap_or(0) + shared.clients.limits.sent.drawn() as u64);
        for conn in first_to_close(waiting, room, |conn| merit(conn)) {
            conn.close(Close::Now);
            // The socket would go on filling until its task has a turn.
            conn.outbox.with_socket(kernel::reset);
            tracing::warn!(target: LOG_TARGET, peer = %conn.peer, "connection closed: the requests that wait in sockets do not fit into the memory; let fewer clients send much at the same time, or raise the memory limit");
        }
    }
    possible > memory.unread_bytes(shared.memory.used().process) / 2
}

/// Returns the memory that the unread bytes take.
fn held(conn: &Conn) -> u64 {
    let mut memory = None;
    conn.outbox
        .with_socket(|socket| memory = kernel::received_memory(socket));
    memory.unwrap_or_else(|| conn.outbox.unread_bytes())
}

fn total<T>(sockets: &[(u64, T)]) -> u64 {
    sockets.iter().map(|(bytes, _)| bytes).sum()
}

/// Returns how much a client deserves to stay. A healthy one has only just begun to wait, and may have shown its speed.
fn merit(conn: &Conn) -> u64 {
    const CREDIT_MS: u64 = 2000;
    const PRECISION_MS: u64 = 500;
    let is_quick = (conn.record.pace(Direction::Request)).is_some_and(|pace| pace.ms_for(1 << 20) < PRECISION_MS);
    let since = conn.record.waiting_since().map_or(u64::MAX, |since| since.0);
    since.saturating_add(if is_quick { CREDIT_MS } else { 0 }) / PRECISION_MS
}

/// Returns the sockets without which the others fit into `room`: those of least merit, and among these the fullest.
fn first_to_close<T, M: Ord>(
    mut sockets: Vec<(u64, T)>,
    room: u64,
    merit: impl Fn(&T) -> M,
) -> impl Iterator<Item = T> {
    let mut left = total(&sockets);
    let is_small = |bytes| bytes < MemoryShares::SOCKET_BYTES_MIN / 2;
    sockets.sort_by_cached_key(|(bytes, socket)| (is_small(*bytes), merit(socket), Reverse(*bytes)));
    sockets.into_iter().map_while(move |(bytes, socket)| {
        let is_too_much = left > room;
        left -= bytes;
        is_too_much.then_some(socket)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_as_many_sockets_are_closed_as_needed_and_the_healthy_ones_last() {
        let sockets = [(1, 'a'), (500, 'b'), (0, 'c'), (200, 'd'), (900, 'H')].map(|(kib, name)| (kib << 10, name));
        let closed = |kib: u64| String::from_iter(first_to_close(sockets.to_vec(), kib << 10, |name| *name == 'H'));
        assert_eq!([1601, 1600, 1000, 0].map(closed), ["", "b", "bd", "bdHa"]);
    }
}
