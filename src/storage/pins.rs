//! Pins tell garbage collection which old data is still in use. The op log has pins on positions, and the engine has pins on sequence
//! numbers. Both drop only data below the lowest pin.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

/// The pinned positions, each with its number of pins. All clones share the same state.
#[derive(Clone, Debug, Default)]
pub(super) struct GcPins(Arc<Mutex<BTreeMap<u64, usize>>>);

/// Protects the data from a log position (or, in the engine, a sequence number) onwards against garbage collection, until this pin is
/// dropped.
#[derive(Debug)]
pub struct GcPin {
    pub(super) position: u64,
    pins: GcPins,
}

impl GcPins {
    /// Protects the data from `position()` onwards against garbage collection. Calls `position` under the lock, so that a concurrent
    /// [`lowest`](Self::lowest) can't return a higher position.
    pub(super) fn pin(&self, position: impl FnOnce() -> u64) -> GcPin {
        let mut pinned = self.0.lock();
        let position = position();
        *pinned.entry(position).or_default() += 1;
        GcPin { position, pins: self.clone() }
    }

    /// Returns the lowest pinned position, but at most `limit`. Calls `limit` under the lock.
    pub(super) fn lowest(&self, limit: impl FnOnce() -> u64) -> u64 {
        let pinned = self.0.lock();
        let limit = limit();
        pinned.keys().next().map_or(limit, |lowest| limit.min(*lowest))
    }
}

impl Clone for GcPin {
    fn clone(&self) -> Self {
        self.pins.pin(|| self.position)
    }
}

impl Drop for GcPin {
    fn drop(&mut self) {
        let mut pinned = self.pins.0.lock();
        if let Some(count) = pinned.get_mut(&self.position) {
            *count -= 1;
            if *count == 0 {
                pinned.remove(&self.position);
            }
        }
    }
}
