//! Damage: which components of a store (the keys, the log) are known to have unreadable records.
//!
//! Promises: each read that finds damage records it, so that the node can report and repair it. The damage is forgotten when the
//! damaged data is replaced or dropped. An I/O error is not damage: it says nothing about what the disk holds.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use super::StorageError;

/// The damage found so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Damage {
    /// Whether records of keys are damaged.
    pub keys: bool,
    /// Whether ops of the log are damaged.
    pub log: bool,
    /// How often a read found a damaged record since the store was opened. A record can count more than once.
    pub found: u64,
}

/// Counts the reads that found a damaged record.
#[derive(Clone, Debug, Default)]
pub(super) struct DamageCount(Arc<AtomicU64>);

/// Records the damage of one component of a store.
#[derive(Clone, Debug, Default)]
pub(super) struct DamageTracker {
    is_damaged: Arc<AtomicBool>,
    /// The first key that was found damaged. The operator must know this key if no peer can repair the damage.
    first_key: Arc<OnceLock<String>>,
    found: DamageCount,
}

impl DamageCount {
    pub(super) fn count(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl DamageTracker {
    /// Returns a tracker for a component without known damage.
    pub(super) fn new(found: DamageCount) -> Self {
        Self { is_damaged: Arc::default(), first_key: Arc::default(), found }
    }

    /// Returns the outcome of a read unchanged. If the outcome is a damage error, first records the damage.
    pub(super) fn track_damage<T>(&self, outcome: Result<T, StorageError>) -> Result<T, StorageError> {
        outcome.map_err(|error| self.record(error))
    }

    /// Like [`track_damage`](Self::track_damage), for a read that has failed.
    #[cold]
    pub(super) fn record(&self, error: StorageError) -> StorageError {
        if let StorageError::Damaged { key, .. } = &error {
            if let Some(key) = key {
                self.first_key.get_or_init(|| key.clone());
            }
            if !self.is_damaged.swap(true, Ordering::SeqCst) {
                tracing::error!(error = error.to_string(), "found a damaged record");
            }
            self.found.count();
        }
        error
    }

    pub(super) fn first_key(&self) -> Option<String> {
        self.first_key.get().cloned()
    }

    pub(super) fn is_damaged(&self) -> bool {
        self.is_damaged.load(Ordering::SeqCst)
    }
}
