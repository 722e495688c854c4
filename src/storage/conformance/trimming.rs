//! Trimming removes ops from the log only, and no ops that are still needed.

use std::time::{Duration, Instant};

use causeway_protocol::causality::Hlc;

use super::{
    ALL, Checkpoint, DiskOptions, DiskStorage, Log, LogSection, LogSize, OnDisk, Storage, StoredOp, VersionVector,
    origin, range, stored,
};

/// Trims until the store has dropped all that it may. It may have to flush keys first, which happens in the background.
pub(super) fn trim(store: &DiskStorage, through: u64, held: u64) -> VersionVector {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let floor = store.trim(through).unwrap();
        if store.log_sections().first().is_none_or(|section| section.last > through.min(held)) {
            return floor;
        }
        assert!(Instant::now() < deadline, "it is not trimmed: {:?}", store.log_sections());
        std::thread::yield_now();
    }
}

/// A store with some commits of two origins, and its expected content.
struct StoreFixture {
    subject: OnDisk,
    log: Log,
    ops: Vec<StoredOp>,
    /// Before the first op, and after each.
    checkpoints: Vec<Checkpoint>,
}

impl StoreFixture {
    fn new(options: DiskOptions) -> Self {
        Self {
            subject: OnDisk::with(options),
            log: Log::default(),
            ops: Vec::new(),
            checkpoints: vec![Checkpoint::default()],
        }
    }

    fn write(&mut self, store: &DiskStorage, commits: usize) {
        for _ in 0..commits {
            let appends = [origin(0, 7), origin(1, 3), origin(0, 7)].map(|origin| {
                let counter = self.log.checkpoint.vector.get(origin) + 1;
                let append = self.log.append(store, origin.dot(counter), &[("k", Some("v")), ("other", Some("v"))]);
                self.checkpoints.push(self.log.checkpoint.clone());
                append
            });
            store.commit(&appends.clone().into(), &self.log.checkpoint).unwrap();
            self.ops.extend(appends.iter().map(stored));
        }
    }

    fn at(&self, position: u64) -> &Checkpoint {
        &self.checkpoints[position as usize]
    }

    /// Checks that the sections match the commits.
    fn check_sections(&self, sections: &[LogSection]) {
        for section in sections {
            assert_eq!((&section.vector, section.ended), (&self.at(section.last).vector, self.at(section.last).hlc));
            assert!(section.bytes > 0 && section.last < self.log.checkpoint.position);
        }
        assert!(sections.is_sorted_by(|left, right| left.last < right.last));
    }

    /// Checks that the store has the ops after a position, and all keys.
    fn check(&self, store: &DiskStorage, start: u64) {
        let rest: Vec<StoredOp> = self.ops.iter().filter(|op| op.position > start).cloned().collect();
        assert_eq!(store.log_start(), start);
        for position in [0, start.saturating_sub(1), start] {
            assert_eq!(store.ops_after(position, ALL).unwrap(), rest);
        }
        assert_eq!(store.ops_after(start + 1, ALL).unwrap(), rest[rest.len().min(1)..]);
        let ranges = [range(origin(0, 7), 1, u64::MAX), range(origin(1, 3), 1, u64::MAX)];
        assert_eq!(store.ops(&ranges, ALL).unwrap(), rest);
        let bytes = rest.iter().map(|op| op.bytes.len() as u64).sum();
        assert_eq!(store.op_bytes(&ranges).unwrap(), bytes);
        assert_eq!(store.log_size().unwrap(), LogSize { ops: rest.len() as u64, bytes });
        assert_eq!(*store.snapshot().unwrap().vector(), self.log.checkpoint.vector);
        assert_eq!(store.snapshot().unwrap().keys("", None, 9).unwrap().len(), 2);
    }
}

pub(super) fn trimmed_log_keeps_later_ops(options: DiskOptions) {
    let mut written = StoreFixture::new(options);
    let (mut store, recovered) = written.subject.open();
    assert!(recovered.floor.is_empty() && store.trim(u64::MAX).unwrap().is_empty());
    assert_eq!(store.log_start(), 0);
    written.write(&store, 8);
    for round in 0..4 {
        let sections = store.log_sections();
        written.check_sections(&sections);
        // Only sections that end at or before `through` are dropped. A store with large files has none.
        let through = sections.get(2).map_or(store.log_start(), |section| section.last);
        let floor = trim(&store, through + u64::from(round % 2 == 1), through);
        assert_eq!(floor, written.at(through).vector);
        assert_eq!(
            store.log_sections(),
            sections.into_iter().filter(|section| section.last > through).collect::<Vec<_>>()
        );
        written.check(&store, through);
        drop(store);
        let reopened = written.subject.open();
        assert_eq!((&reopened.1.floor, reopened.1.checkpoint), (&floor, written.log.checkpoint.clone()));
        store = reopened.0;
        written.check(&store, through);
        written.write(&store, 2);
        written.check(&store, through);
    }
    assert!(store.log_sections().iter().all(|section| section.ended > Hlc(0)));
}

pub(super) fn held_log_is_not_trimmed(options: DiskOptions) {
    let mut written = StoreFixture::new(options);
    let (store, _) = written.subject.open();
    written.write(&store, 3);
    let (hold, held) = (store.hold_log(), written.log.checkpoint.position);
    written.write(&store, 2);
    let (later, later_held) = (store.hold_log(), written.log.checkpoint.position);
    written.write(&store, 2);
    let gone_up_to = |held: u64, sections: &[LogSection]| {
        sections.iter().map(|section| section.last).filter(|last| *last <= held).max().unwrap_or(store.log_start())
    };
    let gone = gone_up_to(held, &store.log_sections());
    trim(&store, u64::MAX, held);
    written.check(&store, gone);
    drop(hold);
    let gone = gone_up_to(later_held, &store.log_sections());
    trim(&store, u64::MAX, later_held);
    written.check(&store, gone);
    drop(later);
    let gone = gone_up_to(u64::MAX, &store.log_sections());
    trim(&store, u64::MAX, u64::MAX);
    written.check(&store, gone);
    assert_eq!(store.log_sections(), []);
}
