//! Tracks the entries that the primary has proposed and not applied yet, and decides when the primary computes the next one.
//!
//! An entry costs several calls and a sync at each node, whatever its size. So small entries lower the latency, but waste CPU time.
//! The primary begins the next entry when all of these hold:
//!
//! - Its journal has the last entry. It could not begin to write another one earlier.
//! - A fraction of the time of a commit has passed. On a high-latency link, that spaces the entries evenly.
//! - If the group is busy, most of the usual batches have arrived, or a short time has passed. This is a form of group commit.

use std::collections::VecDeque;
use std::pin::pin;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::proposal::{EntryJob, JobCompletion};
use crate::reports::MAX_ROUND_TRIP;

/// The primary computes no further entry while this many entries, or this many bytes of entries, are in flight. The bytes are
/// limited because the records of these entries stay in memory, where they can take thirty times as much.
const MAX_ENTRIES_IN_FLIGHT: usize = 16;
pub(crate) const MAX_BYTES_IN_FLIGHT: usize = 256 << 10;
/// While entries are in flight, the primary proposes at most this many in the time of one commit.
const ENTRIES_PER_COMMIT_TIME: u32 = 8;
/// Neither the primary nor a client's node waits for more batches if it expects fewer than this many.
pub(crate) const MIN_AWAITED_BATCHES: usize = 4;
/// The share of the recent load for which the primary waits, in percent. The *load* is the number of waiting jobs, and of those in
/// flight. If three nodes have equal loads, the clients of two nodes reach this share.
const AWAITED_PERCENT: usize = 60;
/// The primary waits for more batches until this long after its last proposal.
const MAX_GATHERING: Duration = Duration::from_micros(2_500);

/// Resolves when this node has applied an entry, or with `None` if the term has ended.
pub(crate) type AppliedFuture = BoxFuture<'static, Option<()>>;

pub(crate) struct EntryPipeline {
    /// One task for each entry in flight. It returns `None` if the term has ended.
    entries: JoinSet<Option<AppliedEntry>>,
    bytes: usize,
    jobs: usize,
    last_proposed: Instant,
    last_commit_time: Duration,
    /// The load at the beginning of each of the last entries.
    loads: [usize; 8],
}

struct AppliedEntry {
    bytes: usize,
    jobs: usize,
    commit_time: Duration,
}

impl EntryPipeline {
    pub(crate) fn new() -> Self {
        let (entries, bytes, jobs, last_commit_time, loads) = Default::default();
        Self { entries, bytes, jobs, last_proposed: Instant::now(), last_commit_time, loads }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds an entry that was just proposed. Runs its `completions` as soon as it is applied.
    pub(crate) fn push(&mut self, bytes: usize, applied: AppliedFuture, completions: Vec<JobCompletion>) {
        let (jobs, proposed) = (completions.len(), Instant::now());
        (self.bytes, self.jobs, self.last_proposed) = (self.bytes + bytes, self.jobs + jobs, proposed);
        self.entries.spawn(async move {
            applied.await?;
            completions.into_iter().for_each(|complete| complete());
            Some(AppliedEntry { bytes, jobs, commit_time: proposed.elapsed() })
        });
    }

    /// Returns `None` if the term has ended, or if no entry is in flight.
    pub(crate) async fn until_one_applied(&mut self) -> Option<()> {
        let AppliedEntry { bytes, jobs, commit_time } = self.entries.join_next().await?.ok()??;
        (self.bytes, self.jobs, self.last_commit_time) = (self.bytes - bytes, self.jobs - jobs, commit_time);
        Some(())
    }

    /// Waits until all entries are applied, or until a further one may be in flight. `written` resolves when the primary's journal
    /// has the last entry.
    pub(crate) async fn pause(&mut self, written: impl Future<Output = ()>) -> Option<()> {
        let due = self.last_proposed + self.last_commit_time.min(MAX_ROUND_TRIP) / ENTRIES_PER_COMMIT_TIME;
        let mut is_due = pin!(async {
            written.await;
            // A sleep lasts until the timer's next millisecond, even if its deadline has passed.
            if Instant::now() < due {
                sleep_until(due).await;
            }
        });
        while !self.is_empty() {
            let has_capacity = self.entries.len() < MAX_ENTRIES_IN_FLIGHT && self.bytes < MAX_BYTES_IN_FLIGHT;
            tokio::select! {
                biased;
                applied = self.until_one_applied() => applied?,
                () = &mut is_due, if has_capacity => break,
            }
        }
        Some(())
    }

    /// Moves the jobs from `queue` to `jobs`. If the group is busy, first waits briefly for more.
    pub(crate) async fn gather(
        &mut self,
        jobs: &mut VecDeque<EntryJob>,
        queue: &mut mpsc::UnboundedReceiver<EntryJob>,
    ) -> Option<()> {
        let awaited = self.loads.into_iter().max()? * AWAITED_PERCENT / 100;
        let deadline = self.last_proposed + MAX_GATHERING;
        loop {
            jobs.extend(std::iter::from_fn(|| queue.try_recv().ok()));
            if awaited < MIN_AWAITED_BATCHES || jobs.len() >= awaited || deadline <= Instant::now() {
                break;
            }
            tokio::select! {
                biased;
                applied = self.until_one_applied(), if !self.is_empty() => applied?,
                job = queue.recv() => jobs.push_back(job?),
                () = sleep_until(deadline) => {}
            }
        }
        self.loads.rotate_right(1);
        self.loads[0] = jobs.len() + self.jobs;
        Some(())
    }
}
