//! The survey estimates how many bytes of each table are garbage. It samples the records at random offsets of the table, and checks
//! whether they were replaced or deleted. So each record is weighted by its size, and the estimate needs no help from writers and no
//! state from before a restart.

use std::collections::{HashMap, HashSet};
use std::fs::File;
use std::iter::Sum;
use std::sync::Arc;

use lsm_tree::table::block::decoder::ParsedItem;
use lsm_tree::table::{Block, BlockHandle, IndexBlock};
use lsm_tree::{SeqNo, Table, TableId, UserKey};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::table_runs::{TableRuns, first_record};
use super::write_buffer::WriteBuffer;

/// To estimate a table's garbage, one record is sampled for each this many bytes of the table. A smaller table has no sample, and
/// counts as live.
const BYTES_PER_SAMPLE: u64 = 512 << 10;

/// The size of some tables, and the estimated garbage in them, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TableUsage {
    pub(super) all: u64,
    /// The bytes of records for which some table has a newer version or a tombstone.
    pub(super) replaced: u64,
    /// The total size of the tombstones. If a tombstone's key has a newer record, the tombstone counts as `replaced` instead.
    pub(super) tombstones: u64,
}

impl TableUsage {
    pub(super) fn garbage(self) -> u64 {
        self.replaced + self.tombstones
    }

    pub(super) fn live(self) -> u64 {
        self.all - self.garbage()
    }
}

impl Sum for TableUsage {
    fn sum<I: Iterator<Item = Self>>(tables: I) -> Self {
        tables.fold(Self::default(), |sum, table| Self {
            all: sum.all + table.all,
            replaced: sum.replaced + table.replaced,
            tombstones: sum.tombstones + table.tombstones,
        })
    }
}

#[derive(Default)]
pub(super) struct GarbageSurvey(HashMap<TableId, SurveyedTable>);

struct SurveyedTable {
    usage: TableUsage,
    /// The sampled records that are not known to be garbage.
    live: Vec<RecordSample>,
}

struct RecordSample {
    key: UserKey,
    seqno: SeqNo,
    /// How many bytes of the table this sample represents.
    bytes: u64,
}

impl GarbageSurvey {
    /// Updates the estimates of garbage for the tree's current tables. Reads only the tables that were added since the last call, and
    /// the tables that may have newer versions of their records.
    pub(super) fn update(&mut self, runs: &TableRuns) -> lsm_tree::Result<()> {
        let mut known = std::mem::take(&mut self.0);
        let new: HashSet<TableId> = runs.all().map(Table::id).filter(|id| !known.contains_key(id)).collect();
        for table in runs.all() {
            let id = table.id();
            let usage = TableUsage { all: table.metadata.file_size, ..TableUsage::default() };
            let mut surveyed = match known.remove(&id) {
                Some(surveyed) => surveyed,
                None => SurveyedTable { usage, live: samples(table)? },
            };
            if !new.is_empty() {
                surveyed.check(table, runs, |other| new.contains(&id) || new.contains(&other.id()))?;
            }
            self.0.insert(id, surveyed);
        }
        Ok(())
    }

    /// Returns the total usage of `tables`. The last [`update`](Self::update) must have seen each of them.
    pub(super) fn usage<'a>(&self, tables: impl Iterator<Item = &'a Table>) -> TableUsage {
        tables.map(|table| self.0[&table.id()].usage).sum()
    }

    /// Returns the bytes of live records that a flush of these buffers would turn into garbage.
    pub(super) fn replaced_by(&self, buffers: &[Arc<WriteBuffer>]) -> u64 {
        let is_replaced = |key: &[u8]| buffers.iter().any(|buffer| buffer.has_key(key));
        let samples = self.0.values().flat_map(|table| &table.live);
        samples.filter(|sample| is_replaced(&sample.key)).map(|sample| sample.bytes).sum()
    }
}

impl SurveyedTable {
    /// Checks whether the sampled records of `table` that were live so far have been replaced or deleted. Looks for newer versions
    /// only in the tables for which `is_news` returns `true`, because earlier calls have searched the others.
    fn check(&mut self, table: &Table, runs: &TableRuns, is_news: impl Fn(&Table) -> bool) -> lsm_tree::Result<()> {
        for sample in std::mem::take(&mut self.live) {
            let above = runs.covering(&sample.key).take_while(|other| other.id() != table.id());
            let is_replaced = first_record(above.filter(|other| is_news(other)), &sample.key)?.is_some();
            let own = (!is_replaced && is_news(table)).then_some(table);
            let own = first_record(own.into_iter(), &sample.key)?.map(|record| record.key);
            // The sample may also be replaced within its own table, because a compaction keeps several versions of a key while an old
            // snapshot is in use.
            if is_replaced || own.as_ref().is_some_and(|newest| newest.seqno != sample.seqno) {
                self.usage.replaced += sample.bytes;
            } else if own.is_some_and(|newest| newest.is_tombstone()) {
                self.usage.tombstones += sample.bytes;
            } else {
                self.live.push(sample);
            }
        }
        Ok(())
    }
}

/// Takes samples from a table's block index, which has the key of the last record in each block. A large record is
/// always the last in its block.
fn samples(table: &Table) -> lsm_tree::Result<Vec<RecordSample>> {
    let segments = table.metadata.file_size / BYTES_PER_SAMPLE;
    if segments == 0 {
        return Ok(Vec::new());
    }
    let partitions = index_partitions(table)?;
    let index = || partitions.iter().flat_map(|partition| partition.iter().map(move |block| (partition, block)));
    // Divides the size of the whole file among the samples, including the table's index and Bloom filter, because dropping records
    // shrinks these, too.
    let bytes_each = table.metadata.file_size / segments;
    let segment = (index().map(|(_, block)| u64::from(block.size)).sum::<u64>() / segments).max(1);
    // Divides the table's data into equal segments, and takes one sample at a pseudo-random offset in each. Evenly spaced samples
    // could coincide with a regular pattern of deletes.
    let offset = |number: u64| number * segment + xxh3_64_with_seed(&number.to_le_bytes(), table.id()) % segment;
    let mut offsets = (0..segments).map(offset).peekable();
    let mut end = 0;
    let samples = index().filter_map(|(partition, block)| {
        end += u64::from(block.size);
        let hits = std::iter::from_fn(|| offsets.next_if(|offset| *offset < end)).count() as u64;
        // Copies the key, so that the sample does not keep the index block in memory.
        let key = (hits > 0).then(|| UserKey::new(block.materialize(partition.as_slice()).end_key()))?;
        Some(RecordSample { key, seqno: block.seqno, bytes: hits * bytes_each })
    });
    Ok(samples.collect())
}

/// Reads the index of a table, bypassing the block cache. In the tables of releases up to 0.4.0, the index is a single block.
fn index_partitions(table: &Table) -> lsm_tree::Result<Vec<IndexBlock>> {
    let file = File::open(&*table.path)?;
    let read = |place| Block::from_file(&file, place, table.metadata.index_block_compression).map(IndexBlock::new);
    let top = read(table.regions.tli)?;
    if table.regions.index.is_none() {
        return Ok(vec![top]);
    }
    top.iter().map(|partition| read(BlockHandle::new(partition.offset, partition.size))).collect()
}
