//! Tests that only concern the log.
#![allow(clippy::unwrap_used)]

mod power_cuts;

use std::fs;

use causeway_protocol::causality::{Hlc, Origin};
use causeway_protocol::format;
use causeway_protocol::replica::{Op, OpRange};
use causeway_protocol::types::Entry;
use proptest::prelude::*;
use tempfile::TempDir;

use super::*;
use crate::BatchLimit;
use crate::conformance::{ALL, files_with_ending, flip_bit, origin, range};
use crate::damage::DamageCount;

/// A log in a directory, and all ops that were appended to it.
struct Subject {
    directory: TempDir,
    appender: Appender,
    log: Arc<OpLog>,
    all: Vec<StoredOp>,
    counters: BTreeMap<Origin, u64>,
    checkpoint: Checkpoint,
    committed: Checkpoint,
}

const SEGMENT_BYTES: u64 = 4_000;

impl Subject {
    fn new(tail_bytes: usize) -> Self {
        let directory = tempfile::tempdir().unwrap();
        create(directory.path()).unwrap();
        let (appender, log) =
            open(directory.path(), SEGMENT_BYTES, tail_bytes, DamageCount::default(), Arc::default()).unwrap();
        let (all, counters, checkpoint, committed) = Default::default();
        Self { directory, appender, log, all, counters, checkpoint, committed }
    }

    /// Makes one commit. Each op has an origin and the length of its value.
    fn commit(&mut self, ops: &[(Origin, usize)]) {
        self.commit_with(ops, false);
    }

    fn commit_with(&mut self, ops: &[(Origin, usize)], skips_sync: bool) {
        let before = self.base();
        let appends = self.append(ops);
        let durable = self.appender.append(&appends, &self.checkpoint, skips_sync, || before).unwrap();
        self.appender.publish(durable).unwrap();
        self.committed = self.checkpoint.clone();
    }

    /// Returns the next ops, without writing them.
    fn append(&mut self, ops: &[(Origin, usize)]) -> Vec<StoredOp> {
        let first = self.all.len();
        for (origin, bytes) in ops {
            let counter = self.counters.entry(*origin).or_default();
            *counter += 1;
            let entry = Entry::new("k".into(), Some("v".repeat(*bytes).into()), vec![]);
            let dot = origin.dot(*counter);
            let hlc = self.checkpoint.hlc;
            let entries = vec![entry];
            let op = Op::new(dot, hlc, entries);
            self.checkpoint.position += 1;
            let position = self.checkpoint.position;
            self.checkpoint.vector.raise(dot);
            self.all.push(StoredOp { position, dot, bytes: format::op::encode(&op).into(), notes: Vec::new() });
        }
        self.all[first..].to_vec()
    }

    /// Fills a segment with commits that have this clock reading. Returns the last position.
    fn fill_segment(&mut self, hlc: u64) -> u64 {
        self.checkpoint.hlc = Hlc(hlc);
        let [own, ..] = origins();
        for _ in 0..2 {
            self.commit(&[(own, SEGMENT_BYTES as usize / 2)]);
        }
        self.checkpoint.position
    }

    /// The base for the next commit.
    fn base(&self) -> Base {
        let Checkpoint { vector, hlc, .. } = self.committed.clone();
        Base { vector, hlc, ..Base::default() }
    }

    fn reopen(&mut self) {
        (self.appender, self.log) =
            open(self.directory.path(), SEGMENT_BYTES, 0, DamageCount::default(), Arc::default()).unwrap();
        assert_eq!(self.appender.last_position(), self.checkpoint.position);
    }

    fn refusal(&self) -> StorageError {
        open(self.directory.path(), SEGMENT_BYTES, 0, DamageCount::default(), Arc::default()).map(drop).unwrap_err()
    }

    /// The next commit of the origin reports the gap to this process, and the scan of the log reports it to a later start.
    fn check_gap(&mut self, missing: Dot) {
        let append = self.append(&[(missing.origin, 10)]);
        let durable = self.appender.append(&append, &self.checkpoint, false, Base::default).unwrap();
        let expected = format!("op {missing} is damaged: it is missing from the log");
        assert_eq!(self.appender.publish(durable).unwrap_err().to_string(), expected);
        assert_eq!(self.refusal().to_string(), expected);
    }

    fn trim(&mut self, through: u64) {
        let before = self.log.start();
        self.log.trim(through).unwrap();
        let start = self.log.start();
        self.all.retain(|op| op.position > start);
        let next = self.log.sections().first().map_or(self.checkpoint.position, |section| section.last);
        assert!(start == before || start <= through.min(next), "too much is gone");
        assert!(self.log.sections().is_empty() || next > through, "there is more to drop");
        let bytes = self.all.iter().map(|op| op.bytes.len() as u64).sum();
        assert_eq!(self.log.size(), LogSize { ops: self.all.len() as u64, bytes });
    }

    /// Continues after an installed state, which includes these ops.
    fn leap(&mut self, position: u64, ops: &[(Origin, u64)]) {
        self.checkpoint.vector = ops.iter().map(|(origin, counter)| origin.dot(*counter)).collect();
        (self.checkpoint.position, self.committed) = (position, self.checkpoint.clone());
        let base = Base { leaped: true, ..self.base() };
        self.appender.rotate(position, base).unwrap();
    }

    fn files(&self, ending: &str) -> Vec<PathBuf> {
        files_with_ending(self.directory.path(), ending)
    }

    fn check_after(&self, position: u64, limit: BatchLimit) {
        let expected: Vec<&StoredOp> = self.all.iter().filter(|op| op.position > position).collect();
        self.check_batch(&self.log.ops_after(position, limit).unwrap(), &expected, limit);
    }

    fn check(&self, ranges: &[OpRange], limit: BatchLimit) {
        let in_range = |op: &&StoredOp| {
            ranges
                .iter()
                .any(|range| range.origin == op.dot.origin && (range.first..=range.last).contains(&op.dot.counter))
        };
        let expected: Vec<&StoredOp> = self.all.iter().filter(in_range).collect();
        let bytes: usize = expected.iter().map(|op| op.bytes.len()).sum();
        assert_eq!(self.log.op_bytes(ranges).unwrap(), bytes as u64);
        self.check_batch(&self.log.ops(ranges, limit).unwrap(), &expected, limit);
    }

    /// Checks that `found` begins the expected ops, and that the limit allows no more.
    fn check_batch(&self, found: &[StoredOp], expected: &[&StoredOp], limit: BatchLimit) {
        assert!(found.iter().eq(expected.iter().take(found.len()).copied()));
        let length = |ops: &[&StoredOp]| ops.iter().map(|op| op.bytes.len()).sum::<usize>();
        if found.len() < expected.len() {
            let one_more = &expected[..=found.len()];
            assert!(!found.is_empty() && (found.len() >= limit.ops || length(one_more) > limit.bytes));
        }
    }
}

fn origins() -> [Origin; 3] {
    [origin(0, 7), origin(1, 3), origin(2, 9)]
}

/// Commits with ops of a few origins, some of them long.
fn commits() -> impl Strategy<Value = Vec<Vec<(Origin, usize)>>> {
    let bytes = prop_oneof![4 => 0..200usize, 1 => Just(70_000)];
    let op = (prop::sample::select(origins().to_vec()), bytes);
    prop::collection::vec(prop::collection::vec(op, 1..12), 1..30)
}

fn ranges() -> impl Strategy<Value = Vec<OpRange>> {
    let one = |origin: Origin| (0..60u64, 0..60u64).prop_map(move |(first, count)| range(origin, first, first + count));
    let [first, second, third] = origins();
    (prop::bool::ANY, one(first), one(second), one(third))
        .prop_map(|(few, first, second, third)| if few { vec![second] } else { vec![third, first, second] })
}

#[test]
fn recent_op_search_is_bounded_by_time_and_bytes() {
    let mut subject = Subject::new(0);
    let before = |subject: &Subject, recent: u64| subject.log.position_before(Hlc(recent), u64::MAX).unwrap();
    assert_eq!(before(&subject, 1), 0, "nothing is there");
    let first = subject.fill_segment(10);
    assert_eq!(before(&subject, 20), 0);
    let second = subject.fill_segment(20);
    for reopened in [false, true] {
        for (recent, expected) in [(30, first), (20, first), (10, first), (9, 0), (1, 0)] {
            assert_eq!(before(&subject, recent), expected, "{recent}, reopened: {reopened}");
        }
        subject.reopen();
    }
    subject.fill_segment(30);
    for (recent, expected) in [(30, second), (20, second), (19, first), (10, first), (9, 0)] {
        assert_eq!(before(&subject, recent), expected, "{recent}");
    }
    for (bytes, expected) in [(0, second), (1, second), (SEGMENT_BYTES + 1_000, first), (3 * SEGMENT_BYTES, 0)] {
        assert_eq!(subject.log.position_before(Hlc(1), bytes).unwrap(), expected, "{bytes} bytes");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    #[test]
    #[ignore = "takes long"]
    fn ranges_are_read_as_they_were_appended(
        commits in commits(),
        ranges in prop::collection::vec(ranges(), 10),
        positions in prop::collection::vec(0..400u64, 10),
        tail_bytes in prop_oneof![Just(0), Just(3_000), Just(1 << 20)],
        ops in 0..20usize,
        trims in prop::collection::vec(0..400u64, 2),
    ) {
        let mut subject = Subject::new(tail_bytes);
        for commit in &commits {
            subject.commit(commit);
        }
        for through in [0].into_iter().chain(trims) {
            subject.trim(through);
            for ranges in &ranges {
                subject.check(ranges, ALL);
                subject.check(ranges, BatchLimit { ops, bytes: 1_000 });
            }
            for position in &positions {
                subject.check_after(*position, ALL);
                subject.check_after(*position, BatchLimit { ops, bytes: 1_000 });
            }
            subject.reopen();
        }
    }
}

/// Some commits in several files, the last of them not full.
fn several_files() -> Subject {
    let mut subject = Subject::new(0);
    let [first, second, _] = origins();
    for _ in 0..5 {
        subject.commit(&[(first, 2_000), (second, 1_000), (first, 2_000)]);
    }
    subject.commit(&[(second, 10)]);
    assert_eq!((subject.files("ops").len(), subject.files("index").len()), (6, 5));
    subject
}

#[test]
fn summary_matches_a_scan_of_its_file() {
    let mut subject = several_files();
    subject.reopen();
    let with = subject.log.committed.read().index.clone();
    let summaries = subject.files("index");
    for (file, bytes) in [(0, None), (1, Some(vec![])), (2, Some(b"no summary".to_vec())), (3, Some(vec![7; 999]))] {
        match bytes {
            None => fs::remove_file(&summaries[file]).unwrap(),
            Some(bytes) => fs::write(&summaries[file], bytes).unwrap(),
        }
    }
    // This summary belongs to another file.
    fs::copy(&summaries[3], &summaries[4]).unwrap();
    subject.reopen();
    assert_eq!(subject.log.committed.read().index, with);
}

#[test]
fn without_summaries_a_damaged_file_stops_opening() {
    let subject = several_files();
    for summary in subject.files("index") {
        fs::remove_file(summary).unwrap();
    }
    for file in subject.files("ops").into_iter().take(5) {
        let whole = fs::read(&file).unwrap();
        let mut altered = whole.clone();
        altered[3_000] ^= 1;
        for bytes in [&altered[..], &whole[..whole.len() - 1]] {
            fs::write(&file, bytes).unwrap();
            let error = subject.refusal();
            assert!(matches!(error, StorageError::Damaged { .. }), "{error}");
        }
        fs::write(&file, whole).unwrap();
    }
}

#[test]
fn an_op_missing_between_others_is_an_error() {
    for at_once in [true, false] {
        let mut subject = Subject::new(0);
        let [first, second, _] = origins();
        subject.commit(&[(first, 10), (second, if at_once { 10 } else { 5_000 })]);
        subject.counters.insert(first, 2);
        subject.check_gap(first.dot(2));
        assert_eq!(subject.log.ops(&[range(first, 1, 3)], ALL).unwrap().len(), 1);
    }
}

/// A process was killed after it created the next file. Later, all files before that are trimmed.
#[test]
fn empty_last_file_continues_the_log() {
    let mut subject = several_files();
    let base = subject.base();
    subject.appender.begin_segment(subject.checkpoint.position + 1, Some(base)).unwrap();
    subject.reopen();
    subject.check(&[range(origins()[0], 1, 99), range(origins()[1], 1, 99)], ALL);
    let files = subject.files("ops");
    for file in &files[..files.len() - 1] {
        fs::remove_file(file).unwrap();
    }
    subject.all.clear();
    subject.reopen();
    assert_eq!(subject.log.start(), subject.checkpoint.position);
    subject.commit(&[(origins()[1], 10)]);
    subject.check(&[range(origins()[1], 1, 99)], ALL);
    // The log no longer has these ops, so reading begins with its first.
    subject.check_after(0, ALL);
}

/// After a failed sync, the system may take data for written that only its memory has. Another sync would then do
/// nothing.
#[test]
fn last_commit_is_rewritten_at_start() {
    let mut subject = Subject::new(0);
    subject.commit(&[(origins()[0], 10), (origins()[1], 10)]);
    let log = subject.files("ops").pop().unwrap();
    let before = fs::read(&log).unwrap();
    let long_ago = std::time::SystemTime::UNIX_EPOCH;
    fs::File::options().write(true).open(&log).unwrap().set_modified(long_ago).unwrap();
    subject.reopen();
    assert!(fs::metadata(&log).unwrap().modified().unwrap() > long_ago);
    assert_eq!(fs::read(&log).unwrap(), before);
    subject.check(&[range(origins()[0], 1, 1), range(origins()[1], 1, 1)], ALL);
}

#[test]
fn range_read_skips_unrelated_damaged_ops() {
    let mut subject = Subject::new(0);
    let [first, second, _] = origins();
    // The distance is larger than one read.
    subject.commit(&[(first, 10), (second, 10)]);
    for _ in 0..9 {
        subject.commit(&[(second, 300_000)]);
    }
    subject.commit(&[(first, 10)]);
    flip_bit(&subject.files("ops")[4], 100_000);
    subject.check(&[range(first, 1, 2)], ALL);
    let error = subject.log.ops(&[range(second, 1, 9)], ALL).unwrap_err();
    assert!(matches!(error, StorageError::Damaged { .. }), "{error}");
}

/// A value contains the end of a commit from another file. That must not make an interrupted commit look like damage.
#[test]
fn a_value_can_not_pass_for_a_commit() {
    let mut subject = Subject::new(0);
    subject.commit(&[(origins()[0], 10)]);
    let mut forged = Vec::new();
    let commit = CommitRecord { start: 1 << 40, synced: 1 << 40, position: 9, hlc: Hlc(1), totals: Default::default() };
    record::write_commit(&mut forged, subject.appender.segment.salt ^ 1, &commit);
    assert!(!record::has_commit_synced_beyond(0, &forged, subject.appender.segment.salt));
    assert!(record::has_commit_synced_beyond(0, &forged, subject.appender.segment.salt ^ 1));
    assert!(!record::has_commit_synced_beyond(1 << 40, &forged, subject.appender.segment.salt ^ 1));
}

/// Directories of format 3 have such files.
#[test]
fn files_without_bases_are_trimmed_as_one_section() {
    let directory = tempfile::tempdir().unwrap();
    Segment::create(directory.path(), 1, None).unwrap();
    let mut subject = Subject { directory, ..Subject::new(0) };
    subject.reopen();
    for counter in 0..4 {
        subject.fill_segment(10 + counter);
        if counter < 3 {
            let next = subject.checkpoint.position + 1;
            subject.appender.begin_segment(next, (counter == 2).then(|| subject.base())).unwrap();
        }
    }
    assert!(subject.log.first_vector().is_empty());
    let [section] = &subject.log.sections()[..] else { panic!("{:?}", subject.log.sections()) };
    assert_eq!((section.last, section.ended, section.vector.get(origins()[0])), (6, Hlc(12), 6));
    assert_eq!(subject.log.position_before(Hlc(12), u64::MAX).unwrap(), 6);
    assert_eq!(subject.log.position_before(Hlc(11), u64::MAX).unwrap(), 2);
    subject.trim(5);
    assert_eq!(subject.log.start(), 0);
    // The trim is interrupted.
    let files = subject.files("ops");
    for file in &files[..2] {
        fs::remove_file(file).unwrap();
    }
    subject.reopen();
    assert_eq!((subject.log.start(), subject.log.first_vector().get(origins()[0])), (6, 6));
    assert_eq!(subject.files("ops"), files[3..]);
    // Without the other files, the state before this one is unknown.
    Segment::create(subject.directory.path(), 7, None).unwrap();
    let error = subject.refusal();
    assert!(error.to_string().starts_with("the op log is damaged: its beginning is missing before /"), "{error}");
}

#[test]
fn origin_continues_from_the_state_after_a_leap() {
    let [own, jumps, folded] = origins();
    for reopens in [false, true] {
        let mut subject = Subject::new(1 << 20);
        subject.commit(&[(own, 10), (jumps, 10), (jumps, 3_000), (folded, 10)]);
        subject.leap(1_000, &[(own, 1), (jumps, 7)]);
        assert_eq!((subject.log.start(), subject.log.size().ops), (1_000, 4));
        subject.check_after(1_000, ALL);
        subject.counters.insert(jumps, 7);
        subject.counters.insert(folded, 20);
        subject.commit(&[(own, 10), (jumps, 10)]);
        subject.commit(&[(folded, 10), (jumps, 10)]);
        if reopens {
            subject.reopen();
        }
        // An origin's ops before a gap are of no use any more.
        subject.all.retain(|op| op.dot.origin == own || op.position > 1_000);
        subject.check(&[range(own, 1, 9), range(jumps, 1, 99), range(folded, 1, 99)], ALL);
        assert_eq!((subject.log.size().ops, subject.log.start()), (5, 1_000));
        let since: Vec<u64> = subject.log.ops_after(0, ALL).unwrap().iter().map(|op| op.position).collect();
        assert_eq!(since, [1_001, 1_002, 1_003, 1_004]);
        subject.trim(1_000);
        assert_eq!(subject.log.sections(), []);
        subject.reopen();
        subject.check(&[range(own, 1, 9), range(jumps, 1, 99), range(folded, 1, 99)], ALL);
    }
}

#[test]
fn a_gap_behind_a_leap_is_noticed() {
    let [own, jumps, _] = origins();
    let mut subject = Subject::new(0);
    subject.commit(&[(own, 10), (jumps, 10)]);
    subject.leap(1_000, &[(jumps, 7)]);
    subject.counters.insert(jumps, 8);
    subject.check_gap(jumps.dot(2));
}
