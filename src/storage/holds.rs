//! Holds tell garbage collection which old data is still in use. The op log has holds on positions, and the engine on sequence
//! numbers. Both drop only data below the lowest hold.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

/// The held positions, each with the number of its holds. Clones share them.
#[derive(Clone, Debug, Default)]
pub(super) struct Holds(Arc<Mutex<BTreeMap<u64, usize>>>);

/// Keeps the data from a position on, until it is dropped.
#[derive(Debug)]
pub struct Hold {
    pub(super) position: u64,
    holds: Holds,
}

impl Holds {
    /// Holds a position. Reads it under the lock, so that [`lowest`](Self::lowest) can't pass it meanwhile.
    pub(super) fn hold(&self, position: impl FnOnce() -> u64) -> Hold {
        let mut held = self.0.lock();
        let position = position();
        *held.entry(position).or_default() += 1;
        Hold { position, holds: self.clone() }
    }

    /// Returns the lowest held position, but at most `limit`. Reads the limit under the lock.
    pub(super) fn lowest(&self, limit: impl FnOnce() -> u64) -> u64 {
        let held = self.0.lock();
        let limit = limit();
        held.keys().next().map_or(limit, |lowest| limit.min(*lowest))
    }
}

impl Clone for Hold {
    fn clone(&self) -> Self {
        self.holds.hold(|| self.position)
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        let mut held = self.holds.0.lock();
        if let Some(holders) = held.get_mut(&self.position) {
            *holders -= 1;
            if *holders == 0 {
                held.remove(&self.position);
            }
        }
    }
}
