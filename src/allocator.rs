//! The allocator, with the options that the node's memory limits assume.
//!
//! By default, mimalloc keeps freed memory for a second, and asks for huge pages, which it can't give back in part. A large write
//! would then need a quarter more memory. The environment variables of mimalloc override these options.
#![allow(unsafe_code)]

use std::alloc::{GlobalAlloc, Layout};
use std::ffi::{c_int, c_long};
use std::time::Duration;
use std::{io, thread};

use mimalloc::MiMalloc;

/// The node uses mimalloc because one thread often frees memory that another thread has allocated. With the system's allocator, this
/// costs a sixth of all CPU time.
#[global_allocator]
static ALLOCATOR: NodeAllocator = NodeAllocator;

/// Wraps [`MiMalloc`], which uses mimalloc's aligned allocation for every request. An aligned allocation takes several times the
/// instructions of a plain one, and often a larger block. So this allocator uses the plain one where word alignment is enough.
struct NodeAllocator;

// SAFETY: mimalloc aligns every block to at least a word. Its functions that free and resize a block accept blocks from both its
// plain and its aligned allocation functions.
unsafe impl GlobalAlloc for NodeAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        if layout.align() <= align_of::<usize>() { mi_malloc(layout.size()) } else { unsafe { MiMalloc.alloc(layout) } }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        unsafe { MiMalloc.realloc(block, layout, new_size) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        unsafe { MiMalloc.dealloc(block, layout) }
    }
}

/// The numeric value of `mi_option_purge_delay` in mimalloc.h. If an update of mimalloc renumbers the options, the test
/// `allocator_frees_soon_…` fails. It sets the option by name, and checks the value in the node's log, which the node has read by
/// this number.
const PURGE_DELAY: c_int = 15;
const PURGE_DELAY_MS: c_long = 10;
const DELAYS_PER_FORCED_PURGE: u32 = 10;

// SAFETY: these are the signatures of mimalloc.h. The functions take no pointers, and check the number of an option.
unsafe extern "C" {
    safe fn mi_option_set_default(option: c_int, value: c_long);
    safe fn mi_option_get(option: c_int) -> c_long;
    safe fn mi_malloc(size: usize) -> *mut u8;
    safe fn mi_thread_init();
    safe fn mi_collect(force: bool);
}

/// Sets mimalloc's options. Call this before any thread starts, because mimalloc has no lock for its options.
pub(super) fn tune() {
    mi_option_set_default(PURGE_DELAY, PURGE_DELAY_MS);
    if std::env::var_os("MIMALLOC_ALLOW_THP").is_none() {
        // Ignore a failure. If a sandbox forbids the call, the node still works, but needs more memory.
        let _ = rustix::thread::disable_transparent_huge_pages(true);
    }
}

/// Starts a thread that regularly gives freed memory back to the kernel.
///
/// mimalloc calls this a *purge*, and normally starts it by a timer. Version 3.3 loses that timer if one thread frees memory while
/// another ends a purge (`mi_arenas_try_purge`). From then on it keeps all freed memory, and a busy node outgrows its limit. A
/// forced purge needs no timer, and restarts the lost one.
pub(super) fn keep_purging() -> io::Result<()> {
    // With a delay of 0, mimalloc purges at once. With a negative delay, it never purges. Neither case needs this thread.
    let Ok(delay_ms @ 1..) = u64::try_from(purge_delay_ms()) else { return Ok(()) };
    let purge = move || {
        // Without this, `mi_collect` does nothing on a thread that has not allocated.
        mi_thread_init();
        loop {
            thread::sleep(DELAYS_PER_FORCED_PURGE * Duration::from_millis(delay_ms));
            mi_collect(true);
        }
    };
    thread::Builder::new().name("purger".to_owned()).spawn(purge).map(drop)
}

pub(super) fn purge_delay_ms() -> c_long {
    mi_option_get(PURGE_DELAY)
}
