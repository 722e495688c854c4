#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;

use lsm_tree::compaction::Leveled;
use lsm_tree::config::CompressionPolicy;
use lsm_tree::{Config, Guard, SequenceNumberCounter};
use tempfile::TempDir;

use super::*;

const MIB: u64 = 1 << 20;

/// A tree, and the values that it must show.
struct CheckedTree {
    tree: AnyTree,
    seqno: SequenceNumberCounter,
    expected: BTreeMap<Vec<u8>, Vec<u8>>,
    table_gc: TableGc,
    _directory: TempDir,
}

impl CheckedTree {
    fn new() -> Self {
        let directory = TempDir::new().unwrap();
        let seqno = SequenceNumberCounter::new(1);
        let config = Config::new(directory.path(), seqno.clone(), SequenceNumberCounter::default());
        let tree = config.data_block_compression_policy(CompressionPolicy::disabled()).open().unwrap();
        Self { tree, seqno, expected: BTreeMap::new(), table_gc: TableGc::default(), _directory: directory }
    }

    /// Adds a table with values of these sizes; `None` deletes the key.
    fn flush(&mut self, records: impl IntoIterator<Item = (u32, Option<usize>)>) {
        let buffer = WriteBuffer::default();
        let seqno = self.seqno.next();
        for (number, bytes) in records {
            // Each key is the first one after the key before it, or after a gap.
            let key = [&(number / 2).to_be_bytes()[..], &[0][..number as usize % 2]].concat();
            let value = bytes.map(|bytes| vec![seqno as u8; bytes]);
            buffer.put(&key, value.as_deref(), seqno);
            match value {
                Some(value) => self.expected.insert(key, value),
                None => self.expected.remove(&key),
            };
        }
        let (tables, _) = self.tree.flush_to_tables(buffer.for_table().map(Ok)).unwrap().unwrap();
        self.tree.register_tables(&tables, None, None, &[], 0).unwrap();
    }

    /// Returns the plan for a low disk with so much free space, once no reader has old tables.
    fn plan(&mut self, free: u64) -> Option<GcAction> {
        self.tree.get_version_history_lock().maintenance(&self.tree.tree_config().path, SeqNo::MAX).unwrap();
        self.table_gc.plan(&self.tree, &[], DiskCapacity { free, is_low: true, is_level_0_full: false }).unwrap()
    }

    fn check(&self) {
        let listed = self.tree.iter(SeqNo::MAX, None).map(|record| record.into_inner().unwrap());
        assert!(listed.map(|(key, value)| (key.to_vec(), value.to_vec())).eq(self.expected.clone()));
        let stored = TableRuns::of(&self.tree).all().flat_map(Table::iter).collect::<Vec<_>>();
        for key in stored.into_iter().map(|record| record.unwrap().key.user_key) {
            assert_eq!(self.tree.get(&key, SeqNo::MAX).unwrap().as_deref(), self.expected.get(&*key).map(|it| &**it));
        }
    }
}

#[test]
fn rewrites_change_nothing_that_readers_see() {
    for seed in 0..8 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut subject = CheckedTree::new();
        for _ in 0..25 {
            let first = random.u32(..60);
            let keys = (first..first + random.u32(1..30)).step_by(random.usize(1..4));
            subject.flush(keys.map(|key| (key, random.bool().then_some(200))));
            if random.u8(..3) == 0 {
                let leveled = Leveled::default().with_l0_threshold(2).with_table_target_size(1 << 10);
                subject.tree.compact(Arc::new(leveled), random.u64(..subject.seqno.get())).unwrap();
            }
            let ranges = TableRuns::of(&subject.tree).all().map(range).cloned().collect::<Vec<_>>();
            if let Some(range) = random.choice(ranges).filter(|_| random.bool()) {
                rewrite(&subject.tree, &range, 0).unwrap();
            }
            subject.check();
        }
    }
}

#[test]
fn garbage_counts_by_bytes() {
    let mut subject = CheckedTree::new();
    subject.flush((0..4_000).map(|key| (key, Some(if key % 1_000 == 0 { MIB as usize } else { 100 }))));
    subject.flush((1..4_000).step_by(40).map(|key| (key, None)));
    assert_eq!(subject.plan(u64::MAX), None, "100 small values are gone");
    subject.flush((0..4_000).step_by(1_000).map(|key| (key, Some(1))));
    assert_eq!(subject.plan(u64::MAX), Some(GcAction::CompactAll), "4 large values are replaced");
}

#[test]
fn tables_are_rewritten_one_by_one_if_a_copy_of_all_does_not_fit() {
    let mut subject = CheckedTree::new();
    for table in 0..4 {
        subject.flush((table * 512..(table + 1) * 512).map(|key| (key, Some(8_000))));
    }
    subject.flush((0..2_048).filter(|key| key % 4 != 0).map(|key| (key, None)));
    assert_eq!(subject.plan(0), None);
    let mut rewrites = 0;
    while let Some(GcAction::Rewrite(range)) = subject.plan(subject.table_gc.usage.live().min(4 * MIB)) {
        rewrite(&subject.tree, &range, 0).unwrap();
        rewrites += 1;
        assert!(rewrites <= 4);
    }
    assert!(rewrites >= 3 && subject.tree.disk_space() < 8 * MIB, "{rewrites}: {}", subject.tree.disk_space());
    subject.check();
}

#[test]
fn versions_that_a_compaction_kept_for_a_reader_are_garbage() {
    let mut subject = CheckedTree::new();
    subject.flush((0..4).map(|key| (key, Some(MIB as usize))));
    subject.flush((0..4).map(|key| (key, None)));
    subject.tree.major_compact(64 * MIB, 0).unwrap();
    assert_eq!(subject.plan(u64::MAX), Some(GcAction::CompactAll));
}
