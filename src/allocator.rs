//! The allocator, with the options that the node's memory limits assume.
//!
//! By default, mimalloc keeps freed memory for a second, and asks for huge pages, which it can't give back in part. A large write
//! would then need a quarter more memory. The environment variables of mimalloc override these options.
#![allow(unsafe_code)]

use std::ffi::{c_int, c_long};

/// One thread often frees memory that another thread allocated. With the system's allocator, this costs a sixth of all
/// CPU time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The number of `mi_option_purge_delay` in mimalloc.h.
const PURGE_DELAY: c_int = 15;
const PURGE_DELAY_MS: c_long = 10;

// SAFETY: these are the signatures of mimalloc.h. Both functions check the number of the option, and take no pointers.
unsafe extern "C" {
    safe fn mi_option_set_default(option: c_int, value: c_long);
    safe fn mi_option_get(option: c_int) -> c_long;
}

/// Call this before any thread starts, because mimalloc has no lock for its options.
pub(super) fn tune() {
    mi_option_set_default(PURGE_DELAY, PURGE_DELAY_MS);
    if std::env::var_os("MIMALLOC_ALLOW_THP").is_none() {
        // If a sandbox forbids the call, the node only needs more memory.
        let _ = rustix::thread::disable_transparent_huge_pages(true);
    }
}

pub(super) fn purge_delay_ms() -> c_long {
    mi_option_get(PURGE_DELAY)
}
