//! Detects a *mass deletion*, such as the flush of a database. The work that frees space waits until the mass deletion ends.
//! Otherwise that work would repeatedly copy records that are about to be deleted.
//!
//! That wait has a limit. A client that keeps deleting missing keys writes tombstones, too, and may never stop.

use std::time::{Duration, Instant};

use super::write_buffer::WriteBuffer;

/// To count as a mass deletion, deletes must remove at least `1 / RECORDS_PER_LOST` of the tree's records each second.
const RECORDS_PER_LOST: u64 = 1_000;
/// To count as a mass deletion, deletes must also remove at least this many records each second. This excludes small trees, which are
/// quickly compacted.
const MIN_LOST_PER_SECOND: u64 = 5_000;
/// The period over which the rate of deletions is measured.
const PERIOD: Duration = Duration::from_secs(1);
/// The work that frees space waits for the end of a mass deletion for at most `MAX_WAIT`, plus `MAX_WAIT_PER_GIB` for each GiB of
/// tables. That is half of the time within which docs/operating/limits.md promises to free the space of deleted data.
const MAX_WAIT: Duration = Duration::from_secs(30);
const MAX_WAIT_PER_GIB: Duration = Duration::from_secs(60);

/// The size of all tables, including tombstones.
#[derive(Clone, Copy)]
pub(super) struct TreeSize {
    pub(super) records: u64,
    pub(super) bytes: u64,
}

pub(super) struct MassDeletion {
    /// The total [loss](loss_of) (the net number of deletions) of all write buffers that were sealed (closed to writes) so far.
    sealed_loss: i64,
    period_began: Instant,
    loss_before_period: i64,
    /// Whether a mass deletion was in progress in the previous period.
    was_under_way: bool,
    /// The deadline of the wait for the current mass deletion. `None` if there is no mass deletion.
    awaited_until: Option<Instant>,
}

/// Returns the number of tombstones in a buffer, minus the number of its other records.
fn loss_of(buffer: &WriteBuffer) -> i64 {
    2 * buffer.tombstone_count().cast_signed() - buffer.record_count() as i64
}

impl MassDeletion {
    pub(super) fn new(now: Instant) -> Self {
        Self { sealed_loss: 0, period_began: now, loss_before_period: 0, was_under_way: false, awaited_until: None }
    }

    pub(super) fn record_sealed(&mut self, buffer: &WriteBuffer) {
        self.sealed_loss += loss_of(buffer);
    }

    /// Whether a mass deletion is in progress, and the wait for its end has not timed out. Call about once a second.
    pub(super) fn is_awaited(&mut self, newest: &WriteBuffer, size: TreeSize, now: Instant) -> bool {
        if !self.is_under_way(newest, size.records, now) {
            self.awaited_until = None;
            return false;
        }
        let max_wait = MAX_WAIT + MAX_WAIT_PER_GIB.mul_f64(size.bytes as f64 / f64::from(1 << 30));
        now < *self.awaited_until.get_or_insert(now + max_wait)
    }

    fn is_under_way(&mut self, newest: &WriteBuffer, records: u64, now: Instant) -> bool {
        let loss = self.sealed_loss + loss_of(newest);
        let period = now.saturating_duration_since(self.period_began);
        let lost_per_second = (loss - self.loss_before_period) as f64 / period.max(PERIOD).as_secs_f64();
        let is_under_way = lost_per_second >= MIN_LOST_PER_SECOND.max(records / RECORDS_PER_LOST) as f64;
        if period >= PERIOD {
            *self = Self { period_began: now, loss_before_period: loss, was_under_way: is_under_way, ..*self };
        }
        is_under_way || self.was_under_way
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn buffer_with(tombstones: u64, values: u64) -> WriteBuffer {
        let buffer = WriteBuffer::with_capacity(1 << 20);
        (0..tombstones + values).for_each(|key| buffer.put(&key.to_be_bytes(), (key < values).then_some(b"v"), 1));
        buffer
    }

    #[test]
    fn mass_deletion_loses_a_thousandth_of_the_records_each_second() {
        for (tombstones, values, records, is_expected) in [
            (5_000, 0, 0, true),
            (4_999, 0, 0, false),
            (6_000, 0, 6_000_000, true),
            (6_000, 0, 6_001_000, false),
            // A busy queue.
            (20_000, 20_000, 0, false),
        ] {
            let start = Instant::now();
            let is_found =
                MassDeletion::new(start).is_under_way(&buffer_with(tombstones, values), records, start + PERIOD);
            assert_eq!(is_found, is_expected, "{tombstones} tombstones, {values} values, {records} records");
        }
    }

    #[test]
    fn endless_deletion_is_awaited_for_half_a_minute_and_a_minute_per_gib() {
        let tombstones = buffer_with(5_000, 0);
        for (bytes, awaited_seconds) in [(0, 30), (1 << 30, 90)] {
            let start = Instant::now();
            let mut deletion = MassDeletion::new(start);
            let is_awaited = |second: &u32| {
                deletion.record_sealed(&tombstones);
                deletion.is_awaited(&WriteBuffer::default(), TreeSize { records: 0, bytes }, start + *second * PERIOD)
            };
            assert_eq!(Vec::from_iter((1..200).filter(is_awaited)), Vec::from_iter(1..=awaited_seconds));
        }
    }

    #[test]
    fn mass_deletion_ends_after_a_second_without_losses() {
        let start = Instant::now();
        let mut deletion = MassDeletion::new(start);
        deletion.record_sealed(&buffer_with(5_000, 0));
        let empty = WriteBuffer::default();
        let verdicts = [2, 3, 4].map(|halves| deletion.is_under_way(&empty, 0, start + halves * PERIOD / 2));
        assert_eq!(verdicts, [true, true, false]);
    }
}
