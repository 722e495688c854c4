//! Brings the keys of one database up to date at the target. Most changed keys are copied at once. Three kinds are *postponed*,
//! that is, scheduled for a later copy: large keys, streams, and keys that an earlier attempt could not copy.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use itertools::Itertools;

use super::compare::{ComparedKey, ask_each, differences, stream_states};
use crate::copy::field_expiries;
use crate::copy::transfer::{CopiedKey, FIRST_BATCH_KEYS, MAX_SCAN_COUNT, Transfer, first_error, resized};
use crate::failure::CliError;
use crate::output;

/// Delays the next copy of a large key that has changed. If its last copy took 1 s, the key must stay unchanged for 20 s before it
/// is copied again. So a key that keeps changing waits for the command's final pass, which must copy it in any case.
const REST_FACTOR: u32 = 20;
const MIN_REST: Duration = Duration::from_secs(1);
/// A key that could not be copied is tried again after this time, because the target may have rejected it only for a moment.
const RETRY_PAUSE: Duration = Duration::from_secs(10);

const SAMPLES: usize = 100;

/// The state of the copy of one database. Before calling a method that takes a [`Transfer`], select this database at both sides.
#[derive(Default)]
pub(super) struct FollowedDatabase {
    /// How long the last copy of each large key took.
    large: BTreeMap<Vec<u8>, Duration>,
    /// The keys that wait for a later copy, each with the time of that copy: large keys and streams that have changed, and keys
    /// that an earlier attempt could not copy.
    postponed: BTreeMap<Vec<u8>, Instant>,
    /// The [state hash](stream_states) of each stream at the source, as of its last check. The target's copy matches that state,
    /// unless the stream is in `postponed`.
    streams: BTreeMap<Vec<u8>, Option<u128>>,
    /// For each key that was not copied completely: a description of each missing part, with the reason.
    pub(super) omissions: BTreeMap<Vec<u8>, Vec<(String, String)>>,
    /// Whether the source counts any hash with a field that expires.
    pub(super) has_field_expiries: bool,
    /// The copied hashes that had such a field at their last check.
    pub(super) expiring_hashes: BTreeSet<Vec<u8>>,
    /// Whether the source has ever had a key to copy in this database.
    pub(super) has_met_keys: bool,
    /// The first small keys that were copied. The final check compares them again, to detect other writers at the target.
    pub(super) samples: Vec<Vec<u8>>,
    batch_keys: Option<usize>,
}

impl FollowedDatabase {
    /// Returns the number of postponed keys, and an estimate of the time to copy them.
    pub(super) fn backlog(&self) -> (usize, Duration) {
        (self.postponed.len(), self.postponed.keys().filter_map(|key| self.large.get(key)).sum())
    }

    /// Compares and copies the keys that the source has reported as changed. Large keys and streams are only scheduled for a later
    /// copy.
    pub(super) async fn update(&mut self, transfer: &mut Transfer, mut keys: Vec<Vec<u8>>) -> Result<(), CliError> {
        // Schedule a new copy of each stream that the source reports as changed, even if the stream's state hash is the same as at
        // its last check. That hash does not always include the expiry, so it can miss a change.
        for key in
            Vec::from_iter(keys.extract_if(.., |key| self.large.contains_key(key) || self.streams.contains_key(key)))
        {
            self.postpone(&key, MIN_REST);
        }
        self.equalize(transfer, &keys).await
    }

    /// Copies the postponed keys that are due, but begins no batch after `deadline`.
    pub(super) async fn copy_due(&mut self, transfer: &mut Transfer, deadline: Instant) -> Result<(), CliError> {
        let now = Instant::now();
        let due = self.postponed.iter().filter(|(_, due)| **due <= now).sorted_by_key(|(_, due)| **due);
        for keys in Vec::from_iter(due.map(|(key, _)| key.clone())).chunks(FIRST_BATCH_KEYS) {
            self.equalize(transfer, keys).await?;
            if deadline <= Instant::now() {
                break;
            }
        }
        Ok(())
    }

    pub(super) async fn copy_postponed(&mut self, transfer: &mut Transfer) -> Result<(), CliError> {
        self.equalize(transfer, &Vec::from_iter(self.postponed.keys().cloned())).await
    }

    /// Compares keys that a scan has found, and copies or deletes those that differ. Skips postponed keys.
    pub(super) async fn check(&mut self, transfer: &mut Transfer, mut keys: Vec<Vec<u8>>) -> Result<(), CliError> {
        keys.retain(|key| !self.postponed.contains_key(key));
        self.equalize(transfer, &keys).await
    }

    /// Returns the streams that have changed at the source since the last check, and schedules them to be copied later. This
    /// polling is needed because Redis does not announce changes of consumer groups.
    pub(super) async fn find_changed_streams(&mut self, transfer: &mut Transfer) -> Result<Vec<Vec<u8>>, CliError> {
        let mut changed = Vec::new();
        for keys in Vec::from_iter(self.streams.keys()).chunks(MAX_SCAN_COUNT) {
            let states = keys.iter().zip(stream_states(&mut transfer.source, keys).await?);
            changed.extend(
                states.filter(|(key, state)| self.streams[**key] != *state).map(|(key, state)| (key.to_vec(), state)),
            );
        }
        for (key, state) in &changed {
            self.streams.insert(key.clone(), *state);
            self.postpone(key, MIN_REST);
        }
        Ok(changed.into_iter().map(|(key, _)| key).collect())
    }

    fn postpone(&mut self, key: &[u8], least: Duration) {
        let now = Instant::now();
        let due = self.postponed.entry(key.to_vec()).or_insert(now + least);
        if let Some(took) = self.large.get(key) {
            *due = now + least.max(REST_FACTOR * *took);
        }
    }

    /// Whether the target needs a copy of a key.
    pub(super) fn lacks(&self, key: &[u8], difference: ComparedKey) -> bool {
        match difference {
            ComparedKey::Nowhere | ComparedKey::OnlyAtTarget | ComparedKey::Equal => false,
            ComparedKey::Stream { state: state @ Some(_), is_at_target: true } => {
                self.postponed.contains_key(key) || self.streams.get(key) != Some(&state)
            }
            ComparedKey::Different | ComparedKey::Stream { .. } => true,
        }
    }

    async fn equalize(&mut self, transfer: &mut Transfer, mut keys: &[Vec<u8>]) -> Result<(), CliError> {
        while !keys.is_empty() {
            let most = self.batch_keys.unwrap_or(FIRST_BATCH_KEYS);
            let (batch, rest) = keys.split_at(most.min(keys.len()));
            self.check_field_expiries(transfer, batch).await?;
            let bytes = self.equalize_batch(transfer, batch).await?;
            self.batch_keys = Some(resized(most, bytes * most / batch.len()).min(MAX_SCAN_COUNT));
            keys = rest;
        }
        Ok(())
    }

    /// Names each such hash at once, so that the user can change it before the applications stop.
    async fn check_field_expiries(&mut self, transfer: &mut Transfer, keys: &[Vec<u8>]) -> Result<(), CliError> {
        if !self.has_field_expiries {
            self.expiring_hashes.clear();
            return Ok(());
        }
        let found = BTreeSet::from_iter(field_expiries::find(&mut transfer.source, keys).await?);
        for key in keys {
            if !found.contains(key) {
                self.expiring_hashes.remove(key);
            } else if self.expiring_hashes.insert(key.clone()) {
                let (what, why) = field_expiries::omission(key, transfer.source.database());
                output::note(format_args!("the copy will be incomplete without {what}: {why}"));
            }
        }
        Ok(())
    }

    /// Copies or deletes the keys that differ. Returns the size of the replies, from which the caller chooses the next batch size.
    async fn equalize_batch(&mut self, transfer: &mut Transfer, keys: &[Vec<u8>]) -> Result<usize, CliError> {
        let (found, compared_bytes) = differences(transfer, keys, |key| !self.postponed.contains_key(key)).await?;
        let mut lacking = Vec::new();
        let mut surplus = Vec::new();
        for (key, difference) in keys.iter().zip(found) {
            let lacks = self.lacks(key, difference);
            let is_gone = matches!(difference, ComparedKey::Nowhere | ComparedKey::OnlyAtTarget);
            if lacks || is_gone {
                self.forget(key);
            }
            // Remember the stream's state hash from before the copy. If the stream changes during the copy, a later check finds
            // another hash.
            if let ComparedKey::Stream { state, .. } = difference {
                self.streams.insert(key.clone(), state);
            }
            lacking.extend(lacks.then(|| key.clone()));
            surplus.extend((difference == ComparedKey::OnlyAtTarget).then_some(&**key));
            self.has_met_keys |= !is_gone;
        }
        let mut copied = Vec::new();
        let bytes = transfer.copy_batch(&lacking, &mut copied).await?;
        surplus.extend(copied.iter().filter(|copied| copied.outcome == Ok(false)).map(|copied| copied.key));
        copied.iter().for_each(|copied| self.record(copied, transfer.source.database()));
        let deleted = first_error(ask_each(&mut transfer.target, b"DEL", &surplus).await?.into_iter());
        deleted.map_err(|why| CliError::Failed(format!("DEL failed at TO: {why}")))?;
        Ok(bytes.max(compared_bytes))
    }

    fn forget(&mut self, key: &[u8]) {
        self.large.remove(key);
        self.postponed.remove(key);
        self.streams.remove(key);
        self.omissions.remove(key);
    }

    fn record(&mut self, copied: &CopiedKey<'_>, database: u64) {
        self.large.extend(copied.took.filter(|_| copied.outcome != Ok(false)).map(|took| (copied.key.to_vec(), took)));
        if self.samples.len() < SAMPLES && copied.took.is_none() && copied.outcome == Ok(true) {
            self.samples.push(copied.key.to_vec());
        }
        let omissions = copied.omissions(database);
        if !omissions.is_empty() {
            self.omissions.insert(copied.key.to_vec(), omissions);
            self.postpone(copied.key, RETRY_PAUSE);
        }
    }
}
