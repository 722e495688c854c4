//! The key counts: how many keys the Redis port shows in each database.
//!
//! The store reads all keys once, and from then on each commit updates the counts. A [timeline](super::timeline) tracks how many keys
//! expire in each millisecond. The store reads the keys again only after a state transfer, or if the clock goes back by more than a
//! minute. The counts are only in memory, and the store begins to count only when a caller first asks for them.

use std::collections::BTreeMap;
use std::sync::Arc;

use causeway_protocol::causality::WallMs;
use causeway_protocol::replica::KeyUpdate;
use causeway_protocol::types::key_name::database_of;
use causeway_protocol::types::{KeyCounts, ShownSpan, Siblings, Unreadable};
use parking_lot::Mutex;

use super::timeline::Timeline;
use crate::disk::DiskStorage;
use crate::disk::snapshot::DiskSnapshot;
use crate::read_speed::KEYS_READ_AT_ONCE;
use crate::{CommitBatch, Snapshot, StorageError};

/// How many keys a scan of all keys adds to the [`Timeline`] under one lock. Commits wait while that lock is held.
const KEYS_PER_LOCK: usize = 1_024;

/// A snapshot, and its number of keys in each database at a given time.
pub struct CountedKeys {
    pub snapshot: Arc<dyn Snapshot>,
    pub databases: KeyCounts,
}

#[derive(Default)]
pub(crate) struct KeyCountIndex {
    /// A commit is published under this lock, so the key counts always describe the published snapshot.
    state: Mutex<KeyCountState>,
    /// Held during a full count, which reads all keys, so that only one such count runs at a time.
    counting: Mutex<()>,
}

#[derive(Default)]
struct KeyCountState {
    /// The key counts as a function of time. While a scan of all keys builds the timeline, it has the changes of all commits since
    /// the scan began, but only those keys that the scan has read so far.
    timeline: Option<Timeline>,
    is_complete: bool,
    last: Option<KeyCounts>,
}

/// Changes that are yet to be applied to a [`Timeline`]. Each has a database, the time span in which one key is visible, and a sign:
/// 1 adds that key to the counts, and -1 subtracts it.
#[derive(Default)]
struct KeyCountChanges(Vec<(usize, ShownSpan, i64)>);

impl KeyCountChanges {
    fn of_commit(batch: &CommitBatch, before: &DiskSnapshot, after: &DiskSnapshot) -> Result<Self, Unreadable> {
        let updates = batch.appends.iter().flat_map(|append| &append.states);
        let ends = |update: &KeyUpdate| update.before.shown_until.zip(update.after.shown_until);
        let mut intricate: BTreeMap<_, _> =
            updates.clone().filter(|update| ends(update).is_none()).map(|it| (&*it.key, &it.siblings)).collect();
        let mut changes = Self::default();
        for update in updates {
            if let Some(last) = intricate.get_mut(&*update.key) {
                *last = &update.siblings;
            } else if let Some((old, new)) = ends(update).filter(|(old, new)| old != new) {
                let database = database_of(&update.key);
                changes.0.extend([(database, ShownSpan::until(old), -1), (database, ShownSpan::until(new), 1)]);
            }
        }
        for keys in Vec::from_iter(intricate).chunks(KEYS_READ_AT_ONCE) {
            let stored = before.engine().directory.read_speed.read_all(keys, |(key, _)| before.uncached_in_line(key));
            for ((key, siblings), stored) in keys.iter().zip(stored) {
                changes.record(key, &stored?, before, -1)?;
                changes.record(key, siblings, after, 1)?;
            }
        }
        Ok(changes)
    }

    fn record(&mut self, key: &str, siblings: &Siblings, state: &DiskSnapshot, sign: i64) -> Result<(), Unreadable> {
        siblings.each_shown_span(key, state, |span| self.0.push((database_of(key), span, sign)))
    }

    fn apply(self, timeline: &mut Timeline) {
        self.0.into_iter().for_each(|(database, span, sign)| timeline.add(database, span, sign));
    }
}

impl KeyCountIndex {
    /// Drops the key counts, because a state transfer has replaced the keys. Call between commits.
    pub(crate) fn reset(&self) {
        self.state.lock().timeline = None;
    }
}

impl KeyCountState {
    fn at(&mut self, now: WallMs) -> Option<KeyCounts> {
        let counts = self.timeline.as_mut().filter(|_| self.is_complete)?.at(now)?;
        Some(*self.last.insert(counts))
    }
}

impl DiskStorage {
    /// Makes the state after a commit visible, and counts its changes.
    pub(crate) fn publish_commit(&self, batch: &CommitBatch, after: DiskSnapshot) {
        let published = &self.shared.published;
        let is_counted = self.key_counts.state.lock().timeline.is_some();
        let changes = is_counted.then(|| KeyCountChanges::of_commit(batch, &published.load(), &after));
        let mut state = self.key_counts.state.lock();
        match (changes, &mut state.timeline) {
            (Some(Ok(changes)), Some(timeline)) => changes.apply(timeline),
            // Without this commit's changes, the key counts are wrong, so drop them. If the cause was an unreadable record, the scan
            // that recomputes the counts reports it.
            (_, timeline) => *timeline = None,
        }
        let _before = published.swap(Arc::new(after));
        // Releases the lock before the old snapshot is dropped, because that may delete tables.
        drop(state);
    }

    /// Returns the key counts at the [cluster time](causeway_protocol::replica::ClusterTime) `now`. If the counts must first be
    /// recomputed by a scan of all keys, returns the last known counts instead. Never waits for the disk.
    pub fn recent_key_counts(&self, now: WallMs) -> Option<KeyCounts> {
        let mut state = self.key_counts.state.lock();
        state.at(now).or(state.last)
    }

    /// Returns the last commit's snapshot with its key counts at the [cluster time](causeway_protocol::replica::ClusterTime) `now`.
    /// Returns `None` if that would require reading all keys.
    pub fn counted_keys(&self, now: WallMs) -> Option<CountedKeys> {
        let mut state = self.key_counts.state.lock();
        state.at(now).map(|databases| CountedKeys { snapshot: self.shared.published.load_full(), databases })
    }

    /// Like [`counted_keys`](Self::counted_keys), but reads all keys if necessary. Commits go on meanwhile.
    pub fn count_keys(&self, now: WallMs) -> Result<CountedKeys, StorageError> {
        let _counting = self.key_counts.counting.lock();
        loop {
            if let Some(counted) = self.counted_keys(now) {
                return Ok(counted);
            }
            self.read_all_keys(now).inspect_err(|_| self.key_counts.reset())?;
        }
    }

    /// Recomputes the key counts by a scan of all keys. Gives up if a state transfer replaces the keys meanwhile.
    fn read_all_keys(&self, now: WallMs) -> Result<(), StorageError> {
        let snapshot = {
            let _between_commits = self.commits.lock();
            let mut state = self.key_counts.state.lock();
            (state.timeline, state.is_complete) = (Some(Timeline::new(now)), false);
            self.shared.published.load_full()
        };
        let mut keys = snapshot.walk("", None).peekable();
        while keys.peek().is_some() {
            let mut changes = KeyCountChanges::default();
            for record in keys.by_ref().take(KEYS_PER_LOCK) {
                let (key, siblings) = record?;
                changes.record(&key, &siblings, &snapshot, 1).map_err(|Unreadable(why)| StorageError::Engine(why))?;
            }
            match &mut self.key_counts.state.lock().timeline {
                Some(timeline) => changes.apply(timeline),
                None => return Ok(()),
            }
        }
        self.key_counts.state.lock().is_complete = true;
        Ok(())
    }
}
