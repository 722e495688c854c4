//! Admission: all that a batch waits for before it runs.
//!
//! A batch acquires its resources in the order of this table, which prevents deadlocks. It holds none between two attempts,
//! except for an exclusive multi-op lock.
//!
//! | a batch waits for | if | limit | beyond the limit |
//! |---|---|---|---|
//! | memory for replies | its replies did not fit | the budget for responses | it waits; the node closes slow readers |
//! | earlier batches to return from the primary | it goes there, and has over 16 KiB | this node's share of the primary's memory | it waits |
//! | the read pool, to load its records | reads of files are slow | the queue of the pool | `ERR` |
//! | space in the caches | eviction lags behind its write | the wait for eviction | `OOM` |
//! | the multi-op lock | it has a multi-op command, or found one running | 250 ms | the forwarder sends it again |
//! | the key count | it has `DBSIZE` | 4 scans at a time | it waits |
//! | the large permit | an op, a reply or a script needs much memory | 1 at a time | it waits |
//! | a thread of its own | it scans keys, or is a long read | 4 of each at a time | it waits |
//! | the permit for a long script | a script needs more than 2 ms | 1 at a time, and 1 for proposed batches | `BUSY` after 10 × the time limit |
//! | the pub/sub dispatcher | it writes while messages queue up | 256 KiB | it waits |
//!
//! The first two waits are at the client's node, even if the batch runs at the primary. So the [requester](super::Requester) calls
//! [`wait_for_reply_memory`] and [`wait_to_forward`]. [`Executor::admit`] does the rest. A write then passes the node's own admission.

use causeway_node::{MAX_LOADED_RECORDS, SubmitError, WantedRecord};
use causeway_protocol::types::Key;
use causeway_protocol::types::key_name::stored_key;
use causeway_util::budget::Reservation;
use tokio::sync::OwnedRwLockReadGuard;

use super::batch::{BatchOrder, CommandBatch};
use super::{Executor, Place};
use crate::commands::{CommandSpec, Flag, Step};
use crate::error::Result;
use crate::limits::memory::{ALLOWANCE_BYTES, ReplyMemory};
use crate::limits::permit::{BatchPermit, large_permit_bytes};
use crate::retry::{MultiOpMode, RetryReason};
use crate::server::ServerState;

/// Waits until replies of this size fit the memory budget.
pub(crate) async fn wait_for_reply_memory(server: &ServerState, bytes: usize) -> ReplyMemory {
    let mut reservation = server.options.answers.new_reservation(ALLOWANCE_BYTES);
    if !reservation.try_take(bytes) {
        server.options.metrics.shared.delayed_answers.inc();
        tokio::select! {
            biased;
            () = reservation.take(bytes) => {}
            () = server.slow_readers.keep_closing_for(bytes, &server.clients) => {}
        }
    }
    ReplyMemory::reserved(reservation, bytes)
}

/// Reserves memory for these steps from this node's share of the primary's memory, and waits if that share is used up. The caller
/// must keep the reservation until the steps have an outcome.
pub(crate) async fn wait_to_forward(server: &ServerState, steps: &[Step]) -> Reservation {
    let mut reservation = server.forwarding.in_flight.new_reservation(ALLOWANCE_BYTES);
    reservation.take(steps.iter().map(Step::memory_bytes).sum()).await;
    reservation
}

impl Executor<'_> {
    /// Waits for all that the planned batch demands, and returns the batch with its [`BatchPermit`], or a refusal.
    ///
    /// Most batches wait for nothing. Each wait is boxed, so that it does not enlarge the future of every connection.
    pub(super) async fn admit(&mut self, mut batch: Box<CommandBatch>, place: Place) -> Result<Box<CommandBatch>> {
        let server = &**self.server;
        let ServerState { node, permits, broker, options, .. } = server;
        let demand = self.plan.demand;
        let permit = &mut batch.permit;
        permit.is_long = demand.is_long;

        if place != Place::Inline && node.disk_reads().are_slow() {
            Box::pin(self.preload(place, batch.result.session.database)).await?;
        }
        if demand.needs_cache_space {
            Box::pin(node.caches().until_capacity()).await.map_err(SubmitError::from)?;
        }
        if demand.multi_op != MultiOpMode::None && self.multi_op_lock.is_none() {
            permit.shared_lock = Box::pin(self.lock_multi_op(demand.multi_op)).await?;
        }
        permit.multi_op = if self.multi_op_lock.is_some() { MultiOpMode::Exclusive } else { demand.multi_op };
        if place != Place::Inline && self.has(|spec| spec.has(Flag::CountsKeys)) {
            Box::pin(count_keys(server)).await?;
            permit.has_key_count = true;
        }
        if demand.is_large {
            let bytes = large_permit_bytes(&options.limits, place == Place::Writer);
            Box::pin(permits.wait_for_large(permit, bytes)).await;
        }
        if place == Place::Pool && self.may_read_long() && !self.has(CommandSpec::is_about_scripts) {
            Box::pin(permits.wait_for_reader(permit)).await;
        } else if demand.is_long {
            let is_proposed = place == Place::Writer && self.order() == BatchOrder::Proposed;
            Box::pin(permits.wait_for_long_script(permit, options.limits.scripts.time, is_proposed)).await?;
            // The script may call `DBSIZE`, which needs the count. If counting fails, that command reports the error.
            let _ = Box::pin(node.key_counter().until_counted()).await;
        }
        if place == Place::Writer && !broker.has_capacity() {
            Box::pin(broker.until_capacity()).await;
        }
        Ok(batch)
    }

    /// Lets the read pool load the records that the batch names, unless an earlier batch of these steps has done so. Skips a
    /// plain read of a single record, which gains nothing from a separate load.
    async fn preload(&mut self, place: Place, database: usize) -> Result<()> {
        let steps = self.plan.take_unloaded(&self.steps, database);
        let delays_others = place == Place::Writer || self.has(CommandSpec::is_about_scripts);
        let commands = || self.steps[steps.clone()].iter().flat_map(Step::commands);
        let list = || {
            let mut records = Vec::new();
            for command in commands() {
                let parts = command.spec.wanted_parts(command.args());
                let keys = command.keys().map(|name| Key::from(stored_key(database, name)));
                let wanted = keys.flat_map(|key| {
                    parts.iter().map(move |part| WantedRecord { key: key.clone(), part: part.clone() })
                });
                records.extend(wanted.take(MAX_LOADED_RECORDS - records.len()));
            }
            if records.len() > 1 || delays_others { records } else { Vec::new() }
        };
        let arguments = commands().map(|command| command.args().len()).sum();
        let loaded = self.server.node.disk_reads().load(arguments, list).await;
        Ok(loaded.inspect_err(|_| self.plan.forget_loaded()).map_err(SubmitError::from)?)
    }

    /// Takes the [multi-op lock](crate::limits::multi_op), which keeps other ordered writes from running between the ops of one
    /// command. In shared mode, returns the guard. In exclusive mode, stores the guard in the executor and returns `None`.
    async fn lock_multi_op(&mut self, mode: MultiOpMode) -> Result<Option<OwnedRwLockReadGuard<()>>> {
        // If the wait for the multi-op lock times out, the batch is retried as a forwarded batch, because the forwarder notices if the
        // client disconnects. A batch that was not forwarded and has several steps is split first, because its first step might be one
        // that can't be forwarded.
        let must_split = self.mode.is_none() && self.plan.range.len() > 1;
        let timed_out = if must_split { RetryReason::Split(None) } else { RetryReason::Primary };
        let lock = self.order().multi_op_lock(self.server);
        if mode == MultiOpMode::Shared {
            return Ok(Some(lock.lock_shared().await.ok_or(timed_out)?));
        }
        self.multi_op_lock = Some(lock.lock_exclusive().await.ok_or(timed_out)?);
        Ok(None)
    }
}

/// Waits until the node knows its number of keys. Counting may have to read all keys, so it happens before the batch runs, where
/// other writes don't wait for it.
async fn count_keys(server: &ServerState) -> Result<()> {
    let mut scan = BatchPermit::default();
    server.permits.wait_for_reader(&mut scan).await;
    Ok(server.node.key_counter().until_counted().await?)
}
