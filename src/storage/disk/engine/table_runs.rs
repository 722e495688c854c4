//! The tables of the tree at one moment, and which of them may have a key.

use lsm_tree::table::filter::standard_bloom;
use lsm_tree::{AbstractTree, AnyTree, InternalValue, KeyRange, SeqNo, Table};

use crate::disk::record;

/// The sorted runs of tables, the newest run first. The tables of a run are in key order, and don't overlap.
pub(super) struct TableRuns(Vec<Vec<Table>>);

impl TableRuns {
    pub(super) fn of(tree: &AnyTree) -> Self {
        let version = tree.current_version();
        Self(version.iter_levels().flat_map(|level| level.iter()).map(|run| run.to_vec()).collect())
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Table> {
        self.0.iter().flatten()
    }

    /// Returns the number of runs that may have records of elements.
    pub(super) fn with_elements(&self) -> usize {
        let elements = record::elements_range();
        let overlaps = |table: &Table| **range(table).min() < *elements.end && **range(table).max() >= *elements.start;
        self.0.iter().filter(|run| run.iter().any(overlaps)).count()
    }

    /// Iterates over the tables whose key range contains `key`, the newest first.
    pub(super) fn covering(&self, key: &[u8]) -> impl Iterator<Item = &Table> {
        let next = self.0.iter().filter_map(move |run| run.get(run.partition_point(|it| **range(it).max() < *key)));
        next.filter(move |table| range(table).contains_key(key))
    }

    /// Iterates over the tables that lie wholly in a range.
    pub(super) fn inside(&self, outer: &KeyRange) -> impl Iterator<Item = &Table> {
        self.0.iter().flat_map(move |run| {
            let first = run.partition_point(|table| range(table).min() < outer.min());
            run[first..].iter().take_while(move |table| range(table).max() <= outer.max())
        })
    }
}

pub(super) fn range(table: &Table) -> &KeyRange {
    &table.metadata.key_range
}

/// Returns the record of `key` from the first of these tables that has one. The record may be a tombstone.
pub(super) fn first_record<'a>(
    mut tables: impl Iterator<Item = &'a Table>,
    key: &[u8],
) -> lsm_tree::Result<Option<InternalValue>> {
    let hash = standard_bloom::Builder::get_hash(key);
    tables.find_map(|table| table.get(key, SeqNo::MAX, hash).transpose()).transpose()
}
