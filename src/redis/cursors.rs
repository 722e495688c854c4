//! The cursors of scans. A scan continues after a key or an element, but libraries need a number, so the node remembers its bytes for each
//! number that it gave out. Connections share the numbers, because a pool may continue a scan on another one.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Beyond this, the oldest cursors are forgotten.
const MAX_BYTES: usize = 8 << 20;
const CURSOR_BYTES: usize = 48;

pub(super) struct ScanCursors(Mutex<CursorQueue>);

struct CursorQueue {
    /// The cursor of the first key.
    first: u64,
    keys: VecDeque<Arc<[u8]>>,
    bytes: usize,
}

impl ScanCursors {
    pub(super) fn new() -> Self {
        // A cursor of another node or process must not be valid here. JavaScript's numbers are exact up to 2⁵³.
        let first = fastrand::u64(1 << 32..1 << 48);
        Self(Mutex::new(CursorQueue { first, keys: VecDeque::new(), bytes: 0 }))
    }

    pub(super) fn remember(&self, key: Arc<[u8]>) -> u64 {
        let mut queue = self.lock();
        queue.bytes += CURSOR_BYTES + key.len();
        while queue.bytes > MAX_BYTES
            && let Some(oldest) = queue.keys.pop_front()
        {
            queue.bytes -= CURSOR_BYTES + oldest.len();
            queue.first += 1;
        }
        queue.keys.push_back(key);
        queue.first + queue.keys.len() as u64 - 1
    }

    pub(super) fn find(&self, cursor: u64) -> Option<Arc<[u8]>> {
        let queue = self.lock();
        queue.keys.get(usize::try_from(cursor.checked_sub(queue.first)?).ok()?).cloned()
    }

    fn lock(&self) -> MutexGuard<'_, CursorQueue> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
