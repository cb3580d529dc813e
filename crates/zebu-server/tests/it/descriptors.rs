//! Lets the tests that need many descriptors take turns, so that all tests together stay within the limit of this process.
//!
//! A server has descriptors for each of its connection threads. On a machine with eight cores, the ensembles of four tests
//! would need more than 1,024.

use std::cell::RefCell;
use std::thread;

use parking_lot::{Condvar, Mutex};

/// Descriptors that are left to clients, and to tests with a single server.
const UNRESERVED: usize = 300;

/// Descriptors that the running tests have reserved.
static RESERVED: Mutex<usize> = Mutex::new(0);
static TEST_ENDED: Condvar = Condvar::new();

thread_local! {
    /// Each test has its own thread, so this is dropped when the test ends.
    static OWN: RefCell<Share> = const { RefCell::new(Share(0)) };
}

/// The descriptors that one test has reserved.
struct Share(usize);

impl Drop for Share {
    fn drop(&mut self) {
        *RESERVED.lock() -= self.0;
        TEST_ENDED.notify_all();
    }
}

/// Waits until `count` descriptors are free, and keeps them until the test ends. A test that already has a share does not
/// wait, because two such tests could wait for each other.
pub(crate) fn reserve(count: usize) {
    let limit = rlimit::Resource::NOFILE.get_soft().unwrap();
    let max = usize::try_from(limit).unwrap_or(usize::MAX).saturating_sub(UNRESERVED);
    OWN.with_borrow_mut(|own| {
        let mut reserved = RESERVED.lock();
        TEST_ENDED.wait_while(&mut reserved, |all| own.0 == 0 && *all > 0 && *all + count > max);
        *reserved += count;
        own.0 += count;
    });
}

/// Returns the descriptors of one member of an ensemble, as measured and rounded up.
pub(crate) fn of_a_member() -> usize {
    // A server has a connection thread for each core, up to eight.
    let threads = thread::available_parallelism().map_or(1, |cores| cores.get().min(8));
    44 + 4 * threads
}
