//! A *permit* allows a batch to use a certain amount of time and memory.
//!
//! A batch begins with a *short* permit, which never waits and delays no other client. If the batch needs more, the
//! executor drops the attempt, waits in [admission](crate::exec::admission) for a long or a large permit, and runs the
//! batch again:
//!
//! | permit | allows | at a time |
//! |---|---|---|
//! | long, for a read | any amount of work and bytes, on a snapshot and a thread of its own | 4 |
//! | long, for a script | the whole time limit | 1, and 1 more at the primary, for Raft entries |
//! | large | a write, a reply and a script's memory up to their limits | 1 |
//!
//! A permit can be both long and large. It becomes large without a retry if no other batch has the large permit, and
//! the [memory pool](MemoryPool) has enough memory. Large pushes from peers take the large permit, too.
//!
//! The keyspace counts the *work* of a read in units, such as one lookup.

use std::cell::{Cell, OnceCell};
use std::sync::Arc;
use std::time::{Duration, Instant};

use causeway_node::{ConsensusGroup, Growth, OrderedSettings};
use causeway_protocol::types::{Interruption, KeyspaceError, Limit, OpSize, Supervisor};
use causeway_util::budget::{LargeReservation, MemoryPool, ORDINARY_BYTES, WRITE_FACTOR};
use tokio::sync::{Mutex, OwnedMutexGuard, OwnedRwLockReadGuard, OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep_until, timeout};

use super::RedisLimits;
use crate::error::{CommandError, RESULT_SETTING, Result, refusal, within};
use crate::retry::{BatchDemand, MultiOpMode, RetryReason};

/// How many units of work, such as lookups, a read with a short permit may do. The limit is low, because each long read first does
/// this much work on a serving thread, and many can begin at once.
pub(crate) const SHORT_WORK: u64 = 1_024;
/// A read whose reply exceeds this size needs a long permit to continue.
const SHORT_REPLY_BYTES: usize = 2 << 20;
/// The time limit of a script with a short permit. A typical rate limiter needs a hundredth of it.
const SHORT_SCRIPT: Duration = Duration::from_millis(2);
/// The memory limit of a script without the large permit.
const ORDINARY_SCRIPT_BYTES: usize = 12 << 20;

/// How many reads with a long permit may run at once. The same number of scans with a short permit may run in addition.
const READERS: usize = 4;
/// A script that runs for longer than this is followed by a pause: after a script of 300 ms, the next long script waits 200 ms. The
/// pause lets other work use the owner thread. For example, a peer's push needs that thread twice, before and after its commit.
/// Without the pause, the push could wait behind a slow script both times.
const MAX_RUN_WITHOUT_PAUSE: Duration = Duration::from_millis(100);
/// A script waits for its long permit for at most this multiple of the time limit.
const WAIT_FACTOR: u32 = 10;

/// The queues in which batches wait for long and large permits.
pub(crate) struct PermitQueues {
    scans: Arc<Semaphore>,
    long_reads: Arc<Semaphore>,
    /// The queue of long scripts. Holds the time at which the next script may begin.
    long_script: Arc<Mutex<Option<Instant>>>,
    /// A separate queue for the long scripts that the primary runs for a Raft entry. These scripts wait while the primary is
    /// partitioned, and must not block scripts in other databases.
    long_proposed_script: Arc<Mutex<Option<Instant>>>,
    memory_pool: Arc<MemoryPool>,
}

/// All that admission has granted to a batch. The batch keeps it until its write is durable. The default is a short
/// permit.
#[derive(Default)]
pub(crate) struct BatchPermit {
    pub(crate) is_long: bool,
    /// Whether admission has counted the node's keys, because a command of the batch reports the number of keys.
    pub(crate) has_key_count: bool,
    pub(crate) multi_op: MultiOpMode,
    /// The guard of the multi-op lock for [`MultiOpMode::Shared`]. An exclusive guard is kept by the executor instead, because it
    /// must last for several batches.
    pub(crate) shared_lock: Option<OwnedRwLockReadGuard<()>>,
    /// The batch's slot among the scans or long reads that may run at once, each on a thread of its own.
    pub(crate) reader: Option<OwnedSemaphorePermit>,
    script: Option<LongScriptPermit>,
    pub(crate) large: LargePermit,
}

pub(crate) type LargePermit = OnceCell<(OwnedMutexGuard<()>, LargeReservation)>;

struct LongScriptPermit {
    next: OwnedMutexGuard<Option<Instant>>,
    limit: Duration,
    ran_for: Cell<Duration>,
}

impl BatchPermit {
    /// Records how long a script has run, which decides the pause before the next long script. The time excludes waits for the disk
    /// or for a quorum. It is capped at the script's time limit, in case the process was frozen.
    pub(crate) fn record_run(&self, began: Instant) {
        if let Some(script) = &self.script {
            script.ran_for.set(began.elapsed().min(script.limit));
        }
    }
}

impl Drop for LongScriptPermit {
    fn drop(&mut self) {
        *self.next = self.ran_for.get().checked_sub(MAX_RUN_WITHOUT_PAUSE).map(|pause| Instant::now() + pause);
    }
}

impl PermitQueues {
    pub(crate) fn new(memory_pool: Arc<MemoryPool>) -> Self {
        let [scans, long_reads] = [(); 2].map(|()| Semaphore::new(READERS).into());
        Self { scans, long_reads, long_script: Arc::default(), long_proposed_script: Arc::default(), memory_pool }
    }

    pub(crate) fn runs_long_script(&self) -> bool {
        self.long_script.try_lock().is_err() || self.long_proposed_script.try_lock().is_err()
    }

    /// Waits for the large permit and its memory. Call it before the other `wait_for_` methods: a fixed order prevents
    /// deadlocks.
    pub(crate) async fn wait_for_large(&self, permit: &mut BatchPermit, bytes: usize) {
        permit.large =
            (self.memory_pool.large_work_lock().lock_owned().await, self.memory_pool.reserve_large(bytes).await).into();
    }

    fn take_large(&self, bytes: usize) -> Option<(OwnedMutexGuard<()>, LargeReservation)> {
        Some((self.memory_pool.large_work_lock().try_lock_owned().ok()?, self.memory_pool.try_reserve_large(bytes)?))
    }

    pub(crate) async fn wait_for_reader(&self, permit: &mut BatchPermit) {
        let readers = if permit.is_long { &self.long_reads } else { &self.scans };
        permit.reader = readers.clone().acquire_owned().await.ok();
    }

    pub(crate) async fn wait_for_long_script(
        &self,
        permit: &mut BatchPermit,
        limit: Duration,
        is_proposed: bool,
    ) -> Result<()> {
        let queue = if is_proposed { &self.long_proposed_script } else { &self.long_script };
        let Ok(next) = timeout(WAIT_FACTOR * limit, queue.clone().lock_owned()).await else {
            let busy = refusal("BUSY", "too many slow scripts wait for their turn; this one wrote nothing");
            return Err(busy.by_limit("CAUSEWAY_MAX_SCRIPT_MS"));
        };
        if let Some(next) = *next {
            sleep_until(next.into()).await;
        }
        permit.script = Some(LongScriptPermit { next, limit, ran_for: Cell::default() });
        Ok(())
    }
}

/// Returns the memory that the large permit reserves. A read needs twice the size limit of a reply, because the reply is in memory
/// both as values and encoded.
pub(crate) fn large_permit_bytes(limits: &RedisLimits, may_write: bool) -> usize {
    (limits.result_bytes * if may_write { WRITE_FACTOR } else { 2 }).max(limits.scripts.memory_bytes)
}

/// Keeps a running batch within its permit and the limits. Commands and the keyspace ask it before they use more time
/// or memory.
pub(crate) struct BatchSupervisor<'a> {
    permits: &'a PermitQueues,
    limits: &'a RedisLimits,
    permit: &'a BatchPermit,
    may_write: bool,
    /// The Raft group, if the batch runs at the primary. The op must then fit the memory of every member.
    pub(crate) group: Option<&'a ConsensusGroup>,
    largest_of_members: OnceCell<usize>,
    /// Set if the batch's scripts run on a snapshot because the node rejects writes: the error with which it rejects them.
    pub(crate) write_refusal: Option<&'a CommandError>,
    /// Once the keyspace has counted more units of work than this, the running read needs a long permit.
    pub(crate) max_work: Cell<Option<u64>>,
    /// Set if the running step is a single write command. Holds the units of work, such as lookups, that the keyspace had counted
    /// when the step began. The step delays the node's other writes, so it may add at most [`RedisLimits::write_work`] units.
    pub(crate) work_before_write: Cell<Option<u64>>,
    /// When the running script or transaction must end.
    pub(crate) deadline: Cell<Option<Instant>>,
    /// Whether a script is running. If so, the replies to its commands count towards the script's memory limit.
    pub(crate) runs_script: Cell<bool>,
    /// Whether the commands that have run so far can add data, or only delete, move or publish. This decides whether the write may
    /// use the disk reserve.
    pub(crate) growth: Cell<Growth>,
    /// If the running step uses one of these ordered databases, it must run at the primary instead of in this batch.
    pub(crate) primary_only: Cell<OrderedSettings>,
    /// The databases in which the batch is ordered with all other Redis writes.
    pub(crate) ordered: OrderedSettings,
    /// Whether a blocking command that finds nothing joins this node's queue of blocked commands for its keys. A forwarded command
    /// waits at its client's node instead.
    pub(crate) queues_waiters: bool,
    /// Whether the node was still loading its data before the batch took its snapshot.
    pub(crate) is_loading: bool,
}

impl<'a> BatchSupervisor<'a> {
    pub(crate) fn new(
        permits: &'a PermitQueues,
        limits: &'a RedisLimits,
        permit: &'a BatchPermit,
        may_write: bool,
    ) -> Self {
        Self {
            permits,
            limits,
            permit,
            may_write,
            group: None,
            largest_of_members: OnceCell::new(),
            write_refusal: None,
            max_work: Cell::default(),
            work_before_write: Cell::default(),
            deadline: Cell::default(),
            runs_script: Cell::default(),
            growth: Cell::default(),
            primary_only: Cell::default(),
            ordered: OrderedSettings::default(),
            queues_waiters: true,
            is_loading: false,
        }
    }

    /// Fails with [`RetryReason::Primary`] if the running step may use this database only at the primary.
    pub(crate) fn check_database(&self, database: usize) -> Result<()> {
        if self.primary_only.get().has(database) { Err(RetryReason::Primary.into()) } else { Ok(()) }
    }

    pub(crate) fn record_growth(&self, growth: Growth) {
        self.growth.set(self.growth.get().max(growth));
    }

    pub(crate) fn is_long(&self) -> bool {
        self.permit.is_long
    }

    pub(crate) fn require_long(&self) -> Result<()> {
        if self.is_long() { Ok(()) } else { Err(BatchDemand::LONG.into()) }
    }

    /// Tries to take the large permit without waiting. Returns whether the batch has it afterwards.
    fn become_large(&self) -> bool {
        let own = &self.permit.large;
        let take = || self.permits.take_large(large_permit_bytes(self.limits, self.may_write));
        own.get().is_some() || take().is_some_and(|permit| own.set(permit).is_ok())
    }

    pub(crate) fn script_time(&self) -> Duration {
        if self.is_long() { self.limits.scripts.time } else { SHORT_SCRIPT }
    }

    /// Returns the memory limit for a script that is about to begin. The limit can't grow while the script runs, so a batch with a
    /// long permit tries to take the large permit now.
    pub(crate) fn take_script_memory(&self) -> usize {
        let limit = self.limits.scripts.memory_bytes;
        if self.is_long() && self.become_large() { limit } else { limit.min(ORDINARY_SCRIPT_BYTES) }
    }

    /// Fails if a reply that already has `bytes` must not grow, because of a limit or because the permit is too small.
    pub(crate) fn check_reply(&self, bytes: usize) -> Result<()> {
        let RedisLimits { result_bytes, scripts, .. } = *self.limits;
        if self.runs_script.get() && scripts.memory_bytes > result_bytes {
            within(bytes, scripts.memory_bytes, "bytes of memory for a script", "CAUSEWAY_MAX_SCRIPT_BYTES")?;
        } else {
            within(bytes, result_bytes, "bytes in a reply", RESULT_SETTING)?;
        }
        if bytes > SHORT_REPLY_BYTES && self.max_work.get().is_some() {
            return Err(BatchDemand::LONG.into());
        }
        self.check_memory(bytes)
    }

    /// Fails if a command needs the large permit to use `bytes` of memory, and can't get it now. The caller must
    /// enforce an upper limit.
    pub(crate) fn check_memory(&self, bytes: usize) -> Result<()> {
        if bytes <= ORDINARY_BYTES || self.become_large() { Ok(()) } else { Err(BatchDemand::LARGE.into()) }
    }
}

impl Supervisor for BatchSupervisor<'_> {
    fn check_work(&self, work: u64) -> Result<(), KeyspaceError> {
        if self.max_work.get().is_some_and(|max| work > max) {
            Err(KeyspaceError::Interrupted(Interruption::Work))
        } else if self.work_before_write.get().is_some_and(|before| work - before > self.limits.write_work() as u64) {
            Err(KeyspaceError::TooMuchWork(self.limits.write_work()))
        } else if self.deadline.get().is_some_and(|deadline| Instant::now() > deadline) {
            Err(KeyspaceError::Interrupted(Interruption::Time))
        } else {
            Ok(())
        }
    }

    fn check_op(&self, size: OpSize) -> Result<(), KeyspaceError> {
        let weight = size.weight();
        let ask_group = |group: &ConsensusGroup| *self.largest_of_members.get_or_init(|| group.largest_write());
        let of_members = self.group.filter(|_| weight > ORDINARY_BYTES).map_or(usize::MAX, ask_group);
        if weight > self.limits.result_bytes {
            Err(KeyspaceError::OverLimit(Limit::OpBytes, self.limits.result_bytes))
        } else if weight > of_members {
            Err(KeyspaceError::TooLargeForMember(of_members))
        } else if weight <= ORDINARY_BYTES || self.become_large() {
            Ok(())
        } else {
            Err(KeyspaceError::Interrupted(Interruption::Memory))
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    const LIMIT: Duration = Duration::from_secs(1);

    #[tokio::test]
    async fn only_the_run_of_a_script_makes_a_pause_and_only_up_to_the_limit() {
        let permits = PermitQueues::new(MemoryPool::unlimited());
        let [mut waiting, mut frozen] = [(); 2].map(|()| BatchPermit::default());
        permits.wait_for_long_script(&mut waiting, LIMIT, true).await.unwrap();
        permits.wait_for_long_script(&mut frozen, LIMIT, false).await.unwrap();
        frozen.record_run(Instant::now().checked_sub(5 * LIMIT).unwrap());
        drop((waiting, frozen));
        assert_eq!(*permits.long_proposed_script.lock().await, None);
        assert!(permits.long_script.lock().await.unwrap() < Instant::now() + LIMIT);
    }
}
