//! The global allocator: mimalloc, or the C library's under `ulimit -d` or `ulimit -v`.
//!
//! mimalloc is fast and keeps little memory resident when several threads make many long-lived allocations, as they do
//! in a server. Transparent huge pages are switched off, because a single block would keep 2 MiB resident. In measurements,
//! they raised idle memory use from 1 MB to 10 MB and gave no speedup under load. The feature `no_thp` only keeps mimalloc
//! from asking for them, which is not enough where the kernel's setting is `always`.
//!
//! But mimalloc maps much more than it touches, and these two limits count what is mapped. With values of mixed sizes,
//! allocations failed under `ulimit -d` of 256 MiB while less than 128 MiB were resident.
#![allow(unsafe_code, reason = "an allocator cannot be written without it")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::ffi::{c_int, c_long};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use libmimalloc_sys as _;
use mimalloc::MiMalloc;
use rlimit::Resource;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

/// `mi_option_page_reclaim_on_free` in `mimalloc.h`, which the crate does not export. The numbers differ between
/// versions, so `Cargo.toml` names one version of `libmimalloc-sys`.
const PAGE_RECLAIM_ON_FREE: c_int = 35;

/// Larger blocks can stay resident for good after they are freed. Up to 512 KiB, they share pages of 4 MiB that a single
/// block keeps alive. Beyond that, their memory is reused for new pages, which may never fill it.
const KEPT_BYTES_MAX: usize = 80 << 10;

/// The line for standard error. Without one, a failed allocation aborts the process.
pub(crate) static LAST_WORDS: OnceLock<&str> = OnceLock::new();
static IS_TIGHT: AtomicBool = AtomicBool::new(false);
/// Whether the process was started with huge pages.
#[cfg(target_os = "linux")]
static HAD_HUGE_PAGES: AtomicBool = AtomicBool::new(false);

unsafe extern "C" {
    safe fn mi_collect(force: bool);
    fn mi_option_set_default(option: c_int, value: c_long);
}

/// The result of [`prepare`]. It is no `LazyLock`, because a release build would not inline the atomic load in this crate.
static mut IS_LIMITED: Option<bool> = None;

/// Returns whether the C library's allocator is used.
#[inline(always)]
fn is_limited() -> bool {
    // SAFETY: only the first call writes, and no other thread exists before the first allocation.
    unsafe {
        if let Some(is_limited) = IS_LIMITED {
            return is_limited;
        }
        let is_limited = prepare();
        IS_LIMITED = Some(is_limited);
        is_limited
    }
}

/// Runs at the first allocation, and must not allocate. Returns whether `ulimit` limits the memory.
#[cold]
fn prepare() -> bool {
    // The first allocation would already take a huge page, long before the command is known.
    #[cfg(target_os = "linux")]
    if rustix::thread::transparent_huge_pages_are_disabled() == Ok(false) {
        let is_disabled = rustix::thread::disable_transparent_huge_pages(true).is_ok();
        HAD_HUGE_PAGES.store(is_disabled, Ordering::Relaxed);
    }
    let is_limited = |resource: &Resource| resource.get_soft().is_ok_and(|bytes| bytes != rlimit::INFINITY);
    let is_limited = [Resource::DATA, Resource::AS].iter().any(is_limited);
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    if is_limited {
        // With one heap, each thread can reuse what another has freed. With a fixed threshold, large buffers are
        // unmapped when they are freed.
        //
        // SAFETY: `mallopt` takes no pointers, and no other thread exists before the first allocation.
        unsafe {
            libc::mallopt(libc::M_ARENA_MAX, 1);
            libc::mallopt(libc::M_MMAP_THRESHOLD, 256 << 10);
        }
    }
    // By default, a thread takes a full page back when it frees a block there. No other thread can then fill the gaps or
    // return the page, so defragmenting the tree would make the process larger.
    //
    // SAFETY: the function takes no pointers, and no other thread exists before the first allocation.
    unsafe { mi_option_set_default(PAGE_RECLAIM_ON_FREE, -1) };
    is_limited
}

/// Takes back the change of the setting, which the programs that this process starts would inherit.
pub(crate) fn allow_huge_pages() {
    #[cfg(target_os = "linux")]
    if HAD_HUGE_PAGES.load(Ordering::Relaxed) {
        // After a failure, those programs only run without them.
        let _ = rustix::thread::disable_transparent_huge_pages(false);
    }
}

/// See [`zebu_server::set_memory_relief`]. By itself, mimalloc keeps empty pages for a second.
pub(crate) fn relieve(is_tight: bool) {
    let is_tight = is_tight && !is_limited();
    IS_TIGHT.store(is_tight, Ordering::Relaxed);
    if is_tight {
        mi_collect(true);
    }
}

#[inline(always)]
fn must_discard(layout: Layout) -> bool {
    layout.size() > KEPT_BYTES_MAX && IS_TIGHT.load(Ordering::Relaxed)
}

/// Returns the system's pages that lie wholly within a block.
///
/// # Safety
/// The caller must own the block, and not need its content.
#[cold]
unsafe fn discard(block: *mut u8, size: usize) {
    // SAFETY: `sysconf` takes no pointers.
    let Ok(page) = usize::try_from(unsafe { libc::sysconf(libc::_SC_PAGESIZE) }) else {
        return;
    };
    let skipped = block.addr().next_multiple_of(page) - block.addr();
    let length = size.saturating_sub(skipped) / page * page;
    // SAFETY: the range is empty or within the block, and stays mapped. After a failure, it only stays resident.
    unsafe { libc::madvise(block.wrapping_add(skipped).cast(), length, libc::MADV_DONTNEED) };
}

/// Returns the result of an allocation, unless it has failed and that ends the command.
#[inline(always)]
fn granted(block: *mut u8) -> *mut u8 {
    if block.is_null() {
        exhausted();
    }
    block
}

/// Ends the process if it has [`LAST_WORDS`], and otherwise returns. Allocates nothing.
#[cold]
pub(crate) fn exhausted() {
    if let Some(message) = LAST_WORDS.get() {
        // Another thread may hold the lock of standard error. If the write fails, the exit code remains.
        let _ = rustix::io::write(std::io::stderr(), message.as_bytes());
        signal_hook::low_level::exit(1);
    }
}

struct Allocator;

// SAFETY: every block is made and freed by a forwarded call. `is_limited` never changes, so a block always returns to the
// allocator that made it.
unsafe impl GlobalAlloc for Allocator {
    #[inline(always)]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        granted(match is_limited() {
            true => unsafe { System.alloc(layout) },
            false => unsafe { MiMalloc.alloc(layout) },
        })
    }

    #[inline(always)]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        granted(match is_limited() {
            true => unsafe { System.alloc_zeroed(layout) },
            false => unsafe { MiMalloc.alloc_zeroed(layout) },
        })
    }

    #[inline(always)]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        if must_discard(layout) {
            // SAFETY: the caller gives the block up, and nobody can reuse it before it is freed below.
            unsafe { discard(block, layout.size()) };
        }
        match is_limited() {
            true => unsafe { System.dealloc(block, layout) },
            false => unsafe { MiMalloc.dealloc(block, layout) },
        }
    }

    #[inline(always)]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        if must_discard(layout) {
            // SAFETY: the caller guarantees that the new layout is valid. Both blocks hold the bytes that are copied.
            unsafe {
                let moved = self.alloc(Layout::from_size_align_unchecked(size, layout.align()));
                if !moved.is_null() {
                    moved.copy_from_nonoverlapping(block, size.min(layout.size()));
                    self.dealloc(block, layout);
                }
                return moved;
            }
        }
        granted(match is_limited() {
            true => unsafe { System.realloc(block, layout, size) },
            false => unsafe { MiMalloc.realloc(block, layout, size) },
        })
    }
}

#[cfg(test)]
mod tests {
    unsafe extern "C" {
        safe fn mi_version() -> std::ffi::c_int;
    }

    #[test]
    fn number_of_the_option_was_looked_up_in_this_version() {
        assert_eq!(
            mi_version(),
            30302,
            "look PAGE_RECLAIM_ON_FREE up in the new mimalloc.h"
        );
    }
}
