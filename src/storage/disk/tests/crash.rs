//! Power cuts: all files are intact, but any part of the last commit may be missing.

use std::io::Write;

use causeway_protocol::replica::{self, CacheSettings, DatabaseSet, Input, ReplicaOptions, RequestId};
use causeway_protocol::types::{Change, Invalidation};
use proptest::prelude::*;

use super::node::{StoredNode, options};
use super::*;

/// A store with a few commits, its log file, and where each commit ends.
struct LogFixture {
    directory: OnDisk,
    file: PathBuf,
    /// The file up to the end of the last commit.
    bytes: Vec<u8>,
    /// Where the first commit begins, and where each ends.
    ends: Vec<usize>,
}

const OP_BYTES: [usize; 5] = [10, 3_000, 30_000, 100, 20_000];

impl LogFixture {
    fn new() -> Self {
        let mut store = TestStore::default();
        let end = |store: &DiskStorage| store.commits.lock().appender.end() as usize;
        let mut ends = vec![end(&store)];
        for (counter, bytes) in (1..).zip(OP_BYTES) {
            store.write(OWN, &[("k", Some(&"v".repeat(bytes))), (&format!("k{counter}"), Some("v"))]);
            ends.push(end(&store));
        }
        let directory = store.closed();
        let file = path(&directory).join("store/log/00000000000000000001.ops");
        let bytes = fs::read(&file).unwrap()[..ends[OP_BYTES.len()]].to_vec();
        Self { directory, file, bytes, ends }
    }

    /// Opens the store with this log file. Returns the number of commits, after checking that they are complete.
    fn commits_after(&self, left: &[u8], file_bytes: u64) -> u64 {
        let mut file = fs::File::create(&self.file).unwrap();
        file.write_all(left).unwrap();
        file.set_len(file_bytes).unwrap();
        let (store, recovered) = self.directory.open();
        let position = recovered.checkpoint.position;
        assert_eq!(recovered.checkpoint.vector.get(OWN), position);
        assert_eq!(store.ops(&[range(OWN, 1, 99)], ALL).unwrap().len() as u64, position);
        let length = position.checked_sub(1).map(|last| OP_BYTES[last as usize]);
        let held = store.snapshot().unwrap().siblings("k").unwrap();
        assert_eq!(values(&held).first().map(|value| value.len()), length);
        for counter in 1..=OP_BYTES.len() as u64 {
            assert_eq!(store.siblings(&format!("k{counter}")).unwrap().is_empty(), counter > position);
        }
        position
    }
}

const PAGE_BYTES: usize = 4096;
const PREALLOCATED_BYTES: u64 = 2 << 20;

#[test]
#[ignore = "takes long"]
fn a_log_cut_anywhere_gives_the_commits_before() {
    let written = LogFixture::new();
    let mut runner = proptest::test_runner::TestRunner::new(ProptestConfig::with_cases(100));
    let result = runner.run(&(written.ends[0]..=written.bytes.len(), any::<bool>()), |(cut, zeros_follow)| {
        let left = &written.bytes[..cut];
        let file_bytes = if zeros_follow { PREALLOCATED_BYTES } else { cut as u64 };
        // If a commit ends in zeros (its checksum has a random salt), the zeros after the cut complete it.
        let whole = |end: usize| end <= cut || zeros_follow && written.bytes[cut..end].iter().all(|byte| *byte == 0);
        let whole = written.ends.iter().filter(|end| whole(**end)).count() as u64;
        prop_assert_eq!(written.commits_after(left, file_bytes), whole - 1);
        Ok(())
    });
    result.unwrap();
}

/// The pages of the last commit reach the disk in any order: the missing ones are zeros.
#[test]
fn torn_last_commit_alone_is_dropped() {
    let written = LogFixture::new();
    let start = written.ends[OP_BYTES.len() - 1];
    let pages = start / PAGE_BYTES..=written.bytes.len() / PAGE_BYTES;
    for missing in pages.clone() {
        let mut left = written.bytes.clone();
        let page = (missing * PAGE_BYTES).max(start)..((missing + 1) * PAGE_BYTES).min(left.len());
        left[page].fill(0);
        let commits = written.commits_after(&left, PREALLOCATED_BYTES);
        assert_eq!(commits, OP_BYTES.len() as u64 - 1, "page {missing} of {pages:?}");
    }
    assert_eq!(written.commits_after(&written.bytes, PREALLOCATED_BYTES), OP_BYTES.len() as u64);
}

/// Damage to acknowledged commits is never taken for the end of the log.
#[test]
fn damage_before_last_commit_is_refused_without_changes() {
    let written = LogFixture::new();
    let mut runner = proptest::test_runner::TestRunner::new(ProptestConfig::with_cases(200));
    let before_last = written.ends[OP_BYTES.len() - 1];
    // Includes the length fields at both ends of a commit.
    let at_an_end =
        (0..OP_BYTES.len() - 1, 0..80usize).prop_map(|(commit, at)| (written.ends[commit] + at).max(60) - 60);
    let result = runner.run(&(prop_oneof![0..before_last, at_an_end], 1..=255u8), |(at, change)| {
        let mut altered = written.bytes.clone();
        altered[at] ^= change;
        fs::write(&written.file, &altered).unwrap();
        let refused = matches!(refusal(&written.directory), OpenError::Damaged { .. });
        prop_assert!(refused);
        prop_assert_eq!(&fs::read(&written.file).unwrap(), &altered);
        Ok(())
    });
    result.unwrap();
}

/// A power cut can leave an unfinished new log file.
#[test]
fn unfinished_log_file_does_not_prevent_opening() {
    let directory = written();
    fs::write(path(&directory).join("store/log/ops.new"), "cause").unwrap();
    assert_eq!(values(&directory.open().0.siblings("k").unwrap()), ["v"]);
}

/// A commit's record in the log does not list the *suspects*, the cache values that may be stale. A start finds them in the ops.
#[test]
fn search_after_a_flush_is_still_due_after_a_crash() {
    let caches = CacheSettings { databases: DatabaseSet(0b10), max_bytes: 1 << 20 };
    let mut node = StoredNode::open(OnDisk::new(), ReplicaOptions { caches, ..options(0) }, 0);
    let flush = Change::Invalidating(Invalidation::Database, Change::Delete.into());
    for (key, change) in [("db1/page", Change::Delete), ("db1/", flush)] {
        node.feed(Input::Write { request: RequestId(1), write: replica::Write::new(vec![(key.into(), change)]) });
        node.settle();
    }
    let due = node.replica.checkpoint().suspects;
    assert_eq!(due.flushed[&1].len(), 1);
    let crashed = copy(&path(&node.directory));
    let (_store, recovered) = crashed.open();
    assert_eq!(recovered.checkpoint.suspects, due);
}
