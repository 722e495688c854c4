//! While [reads of files are slow](causeway_storage::ReadSpeed), clients should not wait for each other's reads.
//!
//! A thread that serves connections then reads only [from memory](Snapshot::limited), and leaves the rest to the *read pool*.
//! The owner can't do that in the middle of a write. So the pool first [loads](DiskReads::load) the records that the write names,
//! and the owner finds them in the caches. A load only warms these caches, and so decides nothing.
//!
//! | limit | value |
//! |---|---|
//! | reads in flight | [`POOL_THREADS`] |
//! | bytes that one of them may read | [`POOL_READ_BYTES`]; each port has its own queue for larger reads |
//! | records that are loaded for one request | [`MAX_LOADED_RECORDS`]; the request reads further ones itself |
//! | requests that load more than [`FEW_RECORDS`] at once | [`LARGE_LOADS`]; the others wait before they list their records |
//! | wait for a thread | until the disk would count as stalled; no wait if it already does |
//!
//! A request that waits still counts against the budget for bodies.

mod pool;
mod wanted;

use std::pin::pin;
use std::sync::Arc;

use causeway_protocol::replica::{Op, Write};
use causeway_protocol::types::Key;
use causeway_storage::{MAX_DISK_WAIT, PARALLEL_READS, ReadSpeed, Snapshot, Storage};
use futures_util::{StreamExt, stream};
use itertools::Itertools;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use self::pool::ReadPool;
pub use self::wanted::{KeyPart, WantedRecord};

const POOL_THREADS: usize = PARALLEL_READS;
pub const POOL_READ_BYTES: usize = 256 << 10;
/// The most records that the pool loads for one request. More might not fit into the caches.
pub const MAX_LOADED_RECORDS: usize = 4_096;

/// At most this many requests at a time may each load more than [`FEW_RECORDS`] records. No budget counts the memory for their
/// lists of records, so the number must be small. Half this number is enough to keep all threads of the pool busy.
const LARGE_LOADS: usize = 8;
const FEW_RECORDS: usize = 64;

/// The most threads of the pool that load records for one client request. Other requests get the rest.
const CLIENT_THREADS: usize = POOL_THREADS / 4;
/// A thread of the pool loads this many records for one request, and then serves the request that has waited longest.
const MAX_JOB_RECORDS: usize = 8;
/// A serving thread first checks whether a request's records are already in memory, but only for this many records. It passes the
/// others to the pool unchecked.
const MAX_CHECKED_RECORDS: usize = 1_024;

/// No thread of the read pool became free in time. Nothing changed.
#[derive(Debug, thiserror::Error)]
#[error("the disk does not complete this node's reads in time")]
pub struct ReadPoolFull;

pub struct DiskReads {
    storage: Arc<dyn Storage>,
    speed: Arc<ReadSpeed>,
    pool: ReadPool,
    /// One permit for each thread of the pool. Requests wait here, where they can time out.
    threads: Arc<Semaphore>,
    large_loads: Semaphore,
}

impl DiskReads {
    pub(crate) fn new(storage: Arc<dyn Storage>) -> Self {
        Self {
            speed: storage.disk().read_speed().clone(),
            storage,
            pool: ReadPool::new(POOL_THREADS),
            threads: Semaphore::new(POOL_THREADS).into(),
            large_loads: Semaphore::new(LARGE_LOADS),
        }
    }

    #[inline]
    pub fn are_slow(&self) -> bool {
        self.speed.is_slow()
    }

    /// Returns how many threads of the pool are busy.
    pub fn under_way(&self) -> usize {
        POOL_THREADS - self.threads.available_permits()
    }

    /// Runs `read` on the pool. `read` must take its own snapshot, so that no snapshot is held during the wait for a thread.
    /// Returns `None` if `read` has panicked.
    pub async fn run<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Result<Option<T>, ReadPoolFull> {
        let thread = self.free_thread().await?;
        let storage = self.storage.clone();
        let reading = self.pool.spawn(move || {
            let _thread = thread;
            storage.disk().waits().during(read)
        });
        Ok(reading.await.ok())
    }

    async fn free_thread(&self) -> Result<OwnedSemaphorePermit, ReadPoolFull> {
        if let Ok(thread) = self.threads.clone().try_acquire_owned() {
            return Ok(thread);
        }
        if self.storage.disk().waits().stall().is_some() {
            return Err(ReadPoolFull);
        }
        timeout(MAX_DISK_WAIT, self.threads.clone().acquire_owned()).await.ok().and_then(Result::ok).ok_or(ReadPoolFull)
    }

    /// Brings the records of a client's request into the caches. Call it only while reads [are slow](Self::are_slow). `list` returns
    /// them, and `count` estimates their number.
    pub async fn load(&self, count: usize, list: impl FnOnce() -> Vec<WantedRecord>) -> Result<(), ReadPoolFull> {
        // This wait needs no timeout, because the loads ahead of it fail if the disk hangs.
        let _permit = if count > FEW_RECORDS { self.large_loads.acquire().await.ok() } else { None };
        self.load_with(CLIENT_THREADS, list().into_iter().take(MAX_LOADED_RECORDS)).await
    }

    pub(crate) async fn load_for_write(&self, write: &Write) -> Result<(), ReadPoolFull> {
        if !self.are_slow() {
            return Ok(());
        }
        let list = || WantedRecord::of_write(write).take(MAX_LOADED_RECORDS).collect();
        Box::pin(self.load(write.entries.len(), list)).await
    }

    /// Loads the keys that the node is about to reap or evict. Like the loads for the ops of peers, these loads may use all threads
    /// of the pool.
    pub(crate) async fn load_for_delete(&self, keys: Vec<Key>) -> Result<(), ReadPoolFull> {
        if !self.are_slow() {
            return Ok(());
        }
        self.load_with(POOL_THREADS, keys.into_iter().map(|key| WantedRecord { key, part: KeyPart::Ends })).await
    }

    /// Loads the records that the ops of other nodes change. These loads may use all threads of the pool. With fewer, this node could
    /// fall behind a peer whose clients use all of that peer's threads.
    pub(crate) async fn load_for_ops(&self, ops: &[Arc<Op>]) -> Result<(), ReadPoolFull> {
        if !self.are_slow() {
            return Ok(());
        }
        let records = Vec::from_iter(WantedRecord::of_ops(ops).take(MAX_LOADED_RECORDS));
        Box::pin(self.load_with(POOL_THREADS, records.into_iter())).await
    }

    async fn load_with(&self, threads: usize, records: impl Iterator<Item = WantedRecord>) -> Result<(), ReadPoolFull> {
        let missing = self.missing(records);
        let job_records = missing.len().div_ceil(threads).clamp(1, MAX_JOB_RECORDS);
        let jobs: Vec<Vec<WantedRecord>> =
            missing.into_iter().chunks(job_records).into_iter().map(Iterator::collect).collect();
        let run = |job: Vec<WantedRecord>| {
            let storage = self.storage.clone();
            self.run(move || job.iter().for_each(|record| record.load(&*storage)))
        };
        let mut outcomes = pin!(stream::iter(jobs).map(run).buffer_unordered(threads));
        while let Some(outcome) = outcomes.next().await {
            outcome?;
        }
        Ok(())
    }

    fn missing(&self, mut records: impl Iterator<Item = WantedRecord>) -> Vec<WantedRecord> {
        // Ignores an error, because the request will get the same error and report it.
        let Ok(snapshot) = self.storage.snapshot() else { return Vec::new() };
        let mut in_memory: Arc<dyn Snapshot> = snapshot.limited(0);
        let mut missing = Vec::new();
        for record in records.by_ref().take(MAX_CHECKED_RECORDS) {
            record.read(&*in_memory);
            if in_memory.is_over_limit() {
                missing.push(record);
                in_memory = snapshot.limited(0);
            }
        }
        missing.extend(records);
        missing
    }
}
