//! Trimming removes ops from the log only, and no ops that are still needed.

use causeway_protocol::causality::Hlc;

use super::{
    ALL, Checkpoint, DiskOptions, DiskStorage, LogSection, LogSize, OWN, Storage, StoredOp, TestStore, VersionVector,
    origin, range, until,
};

/// Trims until the store has dropped all that it may. It may have to flush keys first, which happens in the background.
pub(super) fn trim(store: &DiskStorage, through: u64, held: u64) -> VersionVector {
    let mut log_start_vector = VersionVector::default();
    until("the log is not trimmed", || {
        log_start_vector = store.trim(through).unwrap();
        store.log_sections().first().is_none_or(|section| section.last > through.min(held))
    });
    log_start_vector
}

/// A store with some commits of two origins, and its expected content.
struct StoreFixture {
    store: TestStore,
    ops: Vec<StoredOp>,
    /// Before the first op, and after each.
    checkpoints: Vec<Checkpoint>,
}

impl StoreFixture {
    fn new(options: DiskOptions) -> Self {
        Self { store: TestStore::new(options), ops: Vec::new(), checkpoints: vec![Checkpoint::default()] }
    }

    fn write(&mut self, commits: usize) {
        for _ in 0..commits {
            let appends = [OWN, origin(1, 3), OWN].map(|origin| {
                let append = self.store.append(origin, &[("k", Some("v")), ("other", Some("v"))]);
                self.checkpoints.push(self.store.checkpoint.clone());
                append
            });
            self.store.commit_ops(&appends);
            self.ops.extend(appends.iter().map(StoredOp::from));
        }
    }

    fn at(&self, position: u64) -> &Checkpoint {
        &self.checkpoints[position as usize]
    }

    /// Checks that the sections match the commits.
    fn check_sections(&self, sections: &[LogSection]) {
        for section in sections {
            assert_eq!((&section.vector, section.ended), (&self.at(section.last).vector, self.at(section.last).hlc));
            assert!(section.bytes > 0 && section.last < self.store.checkpoint.position);
        }
        assert!(sections.is_sorted_by(|left, right| left.last < right.last));
    }

    /// Checks that the store has the ops after a position, and all keys.
    fn check(&self, start: u64) {
        let store = &self.store;
        let rest: Vec<StoredOp> = self.ops.iter().filter(|op| op.position > start).cloned().collect();
        assert_eq!(store.log_start(), start);
        for position in [0, start.saturating_sub(1), start] {
            assert_eq!(store.ops_after(position, ALL).unwrap(), rest);
        }
        assert_eq!(store.ops_after(start + 1, ALL).unwrap(), rest[rest.len().min(1)..]);
        let ranges = [range(OWN, 1, u64::MAX), range(origin(1, 3), 1, u64::MAX)];
        assert_eq!(store.ops(&ranges, ALL).unwrap(), rest);
        let bytes = rest.iter().map(|op| op.bytes.len() as u64).sum();
        assert_eq!(store.op_bytes(&ranges).unwrap(), bytes);
        assert_eq!(store.log_size().unwrap(), LogSize { ops: rest.len() as u64, bytes });
        assert_eq!(*store.snapshot().unwrap().vector(), self.store.checkpoint.vector);
        assert_eq!(store.all_keys().len(), 2);
    }
}

pub(super) fn trimmed_log_keeps_later_ops(options: DiskOptions) {
    let mut written = StoreFixture::new(options);
    assert!(written.store.recovered.log_start_vector.is_empty() && written.store.trim(u64::MAX).unwrap().is_empty());
    assert_eq!(written.store.log_start(), 0);
    written.write(8);
    for round in 0..4 {
        let mut sections = written.store.log_sections();
        written.check_sections(&sections);
        // Only sections that end at or before `through` are dropped. A store with large files has none.
        let through = sections.get(2).map_or(written.store.log_start(), |section| section.last);
        let log_start_vector = trim(&written.store, through + u64::from(round % 2 == 1), through);
        assert_eq!(log_start_vector, written.at(through).vector);
        sections.retain(|section| section.last > through);
        assert_eq!(written.store.log_sections(), sections);
        written.check(through);
        written.store.reopen();
        let recovered = &written.store.recovered;
        assert_eq!(
            (&recovered.log_start_vector, &recovered.checkpoint),
            (&log_start_vector, &written.store.checkpoint)
        );
        written.check(through);
        written.write(2);
        written.check(through);
    }
    assert!(written.store.log_sections().iter().all(|section| section.ended > Hlc(0)));
}

pub(super) fn held_log_is_not_trimmed(options: DiskOptions) {
    let mut written = StoreFixture::new(options);
    written.write(3);
    let pin = written.store.pin_log();
    let held = written.store.checkpoint.position;
    written.write(2);
    let later = written.store.pin_log();
    let later_held = written.store.checkpoint.position;
    written.write(2);
    let check_trim = |held: u64| {
        let ends = written.store.log_sections().into_iter().map(|section| section.last);
        let gone = ends.filter(|last| *last <= held).max().unwrap_or(written.store.log_start());
        trim(&written.store, u64::MAX, held);
        written.check(gone);
    };
    check_trim(held);
    drop(pin);
    check_trim(later_held);
    drop(later);
    check_trim(u64::MAX);
    assert_eq!(written.store.log_sections(), []);
}
