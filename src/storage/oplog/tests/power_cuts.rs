//! What a power cut leaves of commits that have skipped their sync.

use super::*;

/// Makes six commits without a sync between them, except after the first and after this one. Returns where each begins.
fn with_unsynced_commits(sync_after: usize) -> (Subject, Vec<u64>) {
    let mut subject = Subject::new(0);
    let mut starts = Vec::new();
    for number in 0..6 {
        starts.push(subject.appender.end);
        subject.commit_with(&[(origins()[0], 100)], number > 0);
        if number == sync_after {
            subject.appender.syncs.sync().unwrap();
        }
    }
    (subject, starts)
}

#[test]
fn a_hole_ends_the_log_unless_a_later_commit_knows_that_it_was_synced() {
    for (sync_after, broken) in (0..5).flat_map(|sync_after| (0..6).map(move |broken| (sync_after, broken))) {
        let (mut subject, starts) = with_unsynced_commits(sync_after);
        let file = fs::File::options().write(true).open(subject.files("ops").pop().unwrap()).unwrap();
        file.write_all_at(&[0; 32], starts[broken]).unwrap();
        if broken <= sync_after {
            assert!(matches!(subject.refusal(), StorageError::Damaged { .. }), "{sync_after} {broken}");
            continue;
        }
        subject.all.truncate(broken);
        subject.checkpoint.position = broken as u64;
        subject.counters.insert(origins()[0], broken as u64);
        subject.reopen();
        // The new commit is as long as the lost one, so an old commit behind it would seem to follow.
        subject.commit_with(&[(origins()[0], 100)], true);
        subject.reopen();
        subject.check_after(0, ALL);
    }
}
