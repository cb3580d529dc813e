//! Encodes a tree on one thread while another compresses and writes the pieces.

use std::sync::mpsc;

/// Length at which a piece ends.
pub(crate) const PIECE_BYTES: usize = 256 << 10;
/// Pieces that wait between the threads. A few hide the pauses of the disk.
const WAITING_MAX: usize = 16;

/// Passes `pieces` to `consume`, and makes the next ones meanwhile.
pub(crate) fn run<T>(
    mut pieces: impl Iterator<Item = Vec<u8>> + Send,
    consume: impl FnOnce(mpsc::IntoIter<Vec<u8>>) -> T,
) -> T {
    std::thread::scope(|scope| {
        let (sender, receiver) = mpsc::sync_channel(WAITING_MAX);
        scope.spawn(move || pieces.all(|piece| sender.send(piece).is_ok()));
        consume(receiver.into_iter())
    })
}
