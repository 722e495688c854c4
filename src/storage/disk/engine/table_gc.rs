//! Garbage collection of tables: gives back the disk space of replaced and deleted records. Leveled compaction does that only while new
//! writes push the tombstones down.
//!
//! If the [survey](super::survey) finds enough garbage, a small tree gets a full compaction. A large tree, or one whose live records
//! don't fit on the disk twice, is [rewritten](rewrite) one table at a time.

use std::sync::Arc;
use std::time::{Duration, Instant};

use itertools::Itertools;
use lsm_tree::merge::Merger;
use lsm_tree::{AbstractTree, AnyTree, InternalValue, KeyRange, SeqNo, Table, ValueType};

use super::survey::{GarbageSurvey, TableUsage};
use super::table_runs::{TableRuns, first_record, range};
use super::write_buffer::WriteBuffer;

/// The largest tree that gets a full compaction. A full compaction of a larger tree would delay other compactions, until writers have
/// to wait.
pub(super) const MAX_FULL_COMPACTION_BYTES: u64 = 1 << 30;

/// The most bytes that one [`rewrite`] of tables may read and write. The limits are low for two reasons: flushes must wait while a
/// rewrite runs, and the output must fit into one table, which lsm-tree ends at 64 MiB.
const MAX_REWRITE_INPUT_BYTES: u64 = 256 << 20;
const MAX_REWRITE_OUTPUT_BYTES: u64 = 48 << 20;

/// The tables that a [`rewrite`] replaces stay on the disk until all readers release them. That usually takes a second, but a backup
/// holds them until it ends. Further rewrites run meanwhile, but pause once readers hold `MAX_HELD_VERSIONS` old lists of tables, or
/// the free space falls below `MIN_FREE_BYTES_WHILE_HELD`.
const MAX_HELD_VERSIONS: usize = 32;
const MIN_FREE_BYTES_WHILE_HELD: u64 = 512 << 20;

/// The amount of garbage at which garbage collection is worth its cost.
#[derive(Clone, Copy)]
struct GarbageThreshold {
    bytes: u64,
    /// Tables are rewritten if garbage makes up at least `1 / one_in` of their bytes.
    one_in: u64,
    /// How long garbage collection waits after the threshold is reached. Under load, leveled compaction may remove the
    /// garbage meanwhile.
    delay: Duration,
}

const USUAL: GarbageThreshold = GarbageThreshold { bytes: 32 << 20, one_in: 3, delay: Duration::from_secs(5) };
const LOW_DISK: GarbageThreshold = GarbageThreshold { bytes: 1 << 20, one_in: 16, delay: Duration::ZERO };

impl GarbageThreshold {
    fn is_reached(self, garbage: u64, all: u64) -> bool {
        garbage >= self.bytes && garbage * self.one_in >= all
    }
}

#[derive(Clone, Copy)]
pub(super) struct DiskCapacity {
    pub(super) free: u64,
    /// Whether the node rejects writes for lack of space.
    pub(super) is_low: bool,
    /// Whether level 0 has too many sorted runs, or its compaction waits for disk space. Each [`rewrite`] adds a table to level 0, so
    /// only tables that are at least half garbage are then rewritten.
    pub(super) is_level_0_full: bool,
}

impl DiskCapacity {
    /// Whether `bytes` of new tables fit on the disk, with a margin for errors in the estimate of the garbage and for concurrent
    /// writes. The margin is smaller if the disk is low on space, because writers then add little.
    pub(super) fn fits(self, bytes: u64) -> bool {
        bytes + if self.is_low { bytes / 2 } else { bytes } < self.free
    }
}

#[derive(Debug, PartialEq)]
pub(super) enum GcAction {
    /// Flush the write buffer first. It has the newer records that make records in the tables obsolete, and a compaction can't see
    /// them there.
    Flush,
    CompactAll,
    Rewrite(KeyRange),
}

#[derive(Default)]
pub(super) struct TableGc {
    survey: GarbageSurvey,
    /// The usage of all tables, as of the last call of `plan`.
    pub(super) usage: TableUsage,
    due_since: Option<Instant>,
}

impl TableGc {
    /// Returns the next action, if one is due and possible.
    pub(super) fn plan(
        &mut self,
        tree: &AnyTree,
        buffers: &[Arc<WriteBuffer>],
        capacity: DiskCapacity,
    ) -> lsm_tree::Result<Option<GcAction>> {
        let runs = TableRuns::of(tree);
        self.survey.update(&runs)?;
        self.usage = self.survey.usage(runs.all());
        let usage = self.usage;
        let buffered = self.survey.replaced_by(buffers);
        let threshold = if capacity.is_low { LOW_DISK } else { USUAL };
        if !capacity.is_low && !capacity.is_level_0_full && !threshold.is_reached(usage.garbage() + buffered, usage.all)
        {
            self.due_since = None;
            return Ok(None);
        }
        if self.due_since.get_or_insert_with(Instant::now).elapsed() < threshold.delay {
            return Ok(None);
        }
        let held_versions = tree.version_free_list_len();
        let may_hold_more = held_versions < MAX_HELD_VERSIONS && capacity.free >= MIN_FREE_BYTES_WHILE_HELD;
        let can_compact_all = threshold.is_reached(usage.garbage(), usage.all) && capacity.fits(usage.live());
        let is_small = can_compact_all && usage.all <= MAX_FULL_COMPACTION_BYTES;
        // A rewritten table goes to level 0. If that level is full, rewrite only tables that are at least half garbage.
        let one_in = if capacity.is_level_0_full { 2 } else { threshold.one_in };
        Ok(match self.best_range(&runs, one_in, capacity).filter(|_| !is_small) {
            Some(range) => (held_versions == 0 || may_hold_more).then_some(GcAction::Rewrite(range)),
            // Wait until no reader holds older tables, because a compaction would keep the garbage that such a reader can see.
            None if can_compact_all => (held_versions == 0).then_some(GcAction::CompactAll),
            None => (buffered > 0 && usage.garbage() + buffered >= threshold.bytes).then_some(GcAction::Flush),
        })
    }

    /// Returns the key range of the table whose rewrite frees the largest share of its bytes. Tombstones don't count as freed,
    /// because they may have to stay.
    fn best_range(&self, runs: &TableRuns, one_in: u64, capacity: DiskCapacity) -> Option<KeyRange> {
        let worth = runs.all().map(range).filter(|range| key_after(range).is_some()).filter_map(|range| {
            let TableUsage { all, replaced, .. } = self.survey.usage(runs.inside(range));
            let kept = all - replaced;
            let is_short = all <= MAX_REWRITE_INPUT_BYTES && kept <= MAX_REWRITE_OUTPUT_BYTES;
            (replaced * one_in >= all && is_short && capacity.fits(kept)).then(|| (kept * 1_000 / all, range))
        });
        worth.min_by_key(|(kept_share, _)| *kept_share).map(|(_, range)| range.clone())
    }
}

/// Replaces the tables inside a key range by one table with the records that are still needed. No other table may be added or removed
/// meanwhile. The function first adds the new table, and then drops the old ones. A crash in between only leaves duplicate records.
///
/// lsm-tree has no call to compact chosen tables. It can only add a table, and drop all tables that lie inside a range. So the new
/// table also gets the first key after the range, which keeps it from being dropped with the old tables.
pub(super) fn rewrite(tree: &AnyTree, outer: &KeyRange, oldest_needed: SeqNo) -> lsm_tree::Result<()> {
    let runs = TableRuns::of(tree);
    let is_inside = |table: &Table| outer.contains_range(range(table));
    let Some(after) = key_after(outer) else { return Ok(()) };
    let absent = || InternalValue::from_components(&*after, [], 0, ValueType::Tombstone);
    let last = first_record(runs.covering(&after), &after)?.unwrap_or_else(absent);

    let records = Merger::new(runs.inside(outer).map(Table::scan).try_collect()?);
    let newest =
        records.dedup_by(|one, next| matches!((one, next), (Ok(a), Ok(b)) if a.key.user_key == b.key.user_key));
    let if_needed = |record: InternalValue| {
        let key = &record.key.user_key;
        let outside = first_record(runs.covering(key).filter(|table| !is_inside(table)), key)?;
        let is_needed = outside.map_or(!record.key.is_tombstone(), |other| other.key.seqno < record.key.seqno);
        Ok(is_needed.then_some(record))
    };
    let mut needed = newest.filter_map(|record| record.and_then(if_needed).transpose()).peekable();
    if needed.peek().is_some() {
        let tables = tree.flush_to_tables(needed.chain([Ok(last)]))?.map_or_else(Vec::new, |(tables, _)| tables);
        tree.register_tables(&tables, None, None, &[], oldest_needed)?;
        // If there were far more live records than estimated, lsm-tree has split them into two new tables. Only the second ends
        // with the extra key beyond `outer`. The first lies inside `outer`, so `drop_range` would drop it along with the old
        // tables. In that case, drop nothing. The next survey counts the old tables as garbage.
        if tables.iter().any(is_inside) {
            return Ok(());
        }
    }
    tree.drop_range(outer.min().clone()..=outer.max().clone())
}

/// Returns the first key after a range, unless it is too long for the engine.
fn key_after(range: &KeyRange) -> Option<Vec<u8>> {
    (range.max().len() < u16::MAX.into()).then(|| [&range.max()[..], &[0]].concat())
}

#[cfg(test)]
mod tests;
