//! The cursors of scans. A scan continues after a key or an element, but libraries need a number, so the node maps each
//! number that it gives out to that key or element. Connections share the numbers, because a connection pool may
//! continue a scan on another connection.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;

/// The memory limit of all cursors. Beyond it, the node drops the oldest ones.
const MAX_BYTES: usize = 8 << 20;
const CURSOR_BYTES: usize = 48;

/// Cursors are consecutive numbers in this range, and wrap around. They have at most 14 digits, because a Lua script would print a
/// longer number with an exponent.
const NUMBERS: Range<u64> = 1 << 32..10_u64.pow(14);
const NUMBER_COUNT: u64 = NUMBERS.end - NUMBERS.start;

pub(crate) struct ScanCursors(Mutex<CursorQueue>);

struct CursorQueue {
    /// The cursor that stands for the first item of `keys`, as an offset from the start of [`NUMBERS`]. The following items have
    /// consecutive cursors.
    first: u64,
    keys: VecDeque<Arc<[u8]>>,
    bytes: usize,
}

impl ScanCursors {
    pub(crate) fn new() -> Self {
        // Begin at a random number. Then a cursor of another node or process is valid here with a chance of less than 1 in 500
        // million.
        Self::beginning_at(fastrand::u64(..NUMBER_COUNT))
    }

    fn beginning_at(first: u64) -> Self {
        Self(Mutex::new(CursorQueue { first, keys: VecDeque::new(), bytes: 0 }))
    }

    pub(crate) fn remember(&self, key: Arc<[u8]>) -> u64 {
        let mut queue = self.0.lock();
        queue.bytes += CURSOR_BYTES + key.len();
        while queue.bytes > MAX_BYTES
            && let Some(oldest) = queue.keys.pop_front()
        {
            queue.bytes -= CURSOR_BYTES + oldest.len();
            queue.first = (queue.first + 1) % NUMBER_COUNT;
        }
        queue.keys.push_back(key);
        NUMBERS.start + (queue.first + queue.keys.len() as u64 - 1) % NUMBER_COUNT
    }

    pub(crate) fn find(&self, cursor: u64) -> Option<Arc<[u8]>> {
        let place = NUMBERS.contains(&cursor).then(|| cursor - NUMBERS.start)?;
        let queue = self.0.lock();
        queue.keys.get(usize::try_from((place + NUMBER_COUNT - queue.first) % NUMBER_COUNT).ok()?).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursors_have_at_most_14_digits_from_any_start() {
        let near_the_end = ScanCursors::beginning_at(NUMBER_COUNT - 2);
        for cursors in std::iter::repeat_with(ScanCursors::new).take(100).chain([near_the_end]) {
            let given = [0, 1, 2, 3].map(|key| (cursors.remember([key].into()), key));
            for (cursor, key) in given {
                assert!((1..100_000_000_000_000).contains(&cursor), "{cursor}");
                assert_eq!(cursors.find(cursor).as_deref(), Some(&[key][..]));
                assert_eq!([cursors.find(cursor + NUMBER_COUNT), ScanCursors::new().find(cursor)], [None, None]);
            }
        }
    }

    #[test]
    fn the_oldest_cursors_are_forgotten_and_never_name_another_key() {
        let cursors = ScanCursors::new();
        let key = |number: usize| format!("{number:01000}").into_bytes();
        let given: Vec<_> = (0..10_000).map(|number| cursors.remember(key(number).into())).collect();
        let forgotten = given.iter().take_while(|cursor| cursors.find(**cursor).is_none()).count();
        assert!((1_000..3_000).contains(&forgotten), "{forgotten}");
        for (number, cursor) in given.iter().enumerate().skip(forgotten) {
            assert!(*cursor < 1 << 53 && cursors.find(*cursor) == Some(key(number).into()));
        }
        assert!([0, given[9_999] + 1, u64::MAX].iter().all(|cursor| cursors.find(*cursor).is_none()));
    }
}
