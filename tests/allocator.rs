//! The node's allocator. The test has a process of its own, because it measures the memory of that process.
#![allow(clippy::unwrap_used)]

#[path = "../src/allocator.rs"]
mod allocator;

use std::hint::black_box;

use causeway_observability::usage;
use causeway_testkit::until;

const BLOCK_BYTES: u64 = 128 << 20;

/// mimalloc looks at its timer only when it frees a page. So an idle process stands for one that has lost that timer.
#[tokio::test]
async fn freed_memory_returns_without_the_timer_of_mimalloc() {
    allocator::tune();
    allocator::keep_purging().unwrap();
    let resident = || usage::status().resident_bytes.unwrap();
    for _ in 0..3 {
        let block = black_box(vec![1_u8; BLOCK_BYTES as usize]);
        assert!(resident() > BLOCK_BYTES);
        drop(block);
        let has_returned = async || (resident() < BLOCK_BYTES / 2).then_some(());
        until(has_returned, async || format!("{} bytes stay", resident())).await;
    }
}
