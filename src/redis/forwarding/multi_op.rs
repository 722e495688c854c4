//! The *multi-op lock* keeps other ordered writes from running between the ops of one command, such as `FLUSHDB`.
//!
//! The node learns only while a command runs that it needs several ops. The executor then drops the attempt, takes the lock,
//! and runs the command again. Other batches only check the lock, on the node's owner thread, where all writes run one after
//! the other. If the lock is taken, the executor drops their attempt and waits. A waiting batch holds no [turn](crate::permit),
//! so it can't block the command that has the lock.
//!
//! After a moment, a waiting batch goes back to its client's node, which sends it again. Its client may have gone by then, or the node
//! may have another primary.

use std::sync::Arc;
use std::time::Duration;

use causeway_protocol::replica::Write;
use causeway_protocol::types::key_name::database_of;
use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard, RwLock};
use tokio::time::timeout;

use super::Forwarding;
use crate::batch::{BatchOrder, CommandBatch};
use crate::commands::CommandSpec;
use crate::retry::RetryReason;

const LOCK_TIMEOUT: Duration = Duration::from_millis(250);

/// How a batch holds the multi-op lock.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum MultiOpRight {
    None,
    /// No command of several ops can run while the batch does.
    Shared,
    /// The batch may run a command of several ops.
    Exclusive,
}

#[derive(Default)]
pub(crate) struct MultiOpLock(Arc<RwLock<()>>);

impl MultiOpLock {
    /// Takes the lock exclusively. Returns `None` after [`LOCK_TIMEOUT`].
    pub(crate) async fn take(&self) -> Option<OwnedRwLockWriteGuard<()>> {
        timeout(LOCK_TIMEOUT, self.0.clone().write_owned()).await.ok()
    }

    /// Takes the lock in shared mode. Returns `None` after [`LOCK_TIMEOUT`]. The next command of several ops waits for the guard,
    /// so a series of such commands can't starve other writes.
    pub(crate) async fn until_free(&self) -> Option<OwnedRwLockReadGuard<()>> {
        timeout(LOCK_TIMEOUT, self.0.clone().read_owned()).await.ok()
    }

    fn is_taken(&self) -> bool {
        self.0.try_read().is_err()
    }
}

impl Forwarding {
    pub(crate) fn multi_op_lock(&self, order: BatchOrder) -> &MultiOpLock {
        if order == BatchOrder::Proposed { &self.proposed_multi_op } else { &self.multi_op }
    }

    /// Fails if a batch that has run on the owner would come between the ops of another command, or would let others come between its own.
    pub(crate) fn check_multi_op(&self, batch: &CommandBatch, write: Option<&Write>) -> Result<(), RetryReason> {
        let is_local = batch.order == BatchOrder::Local;
        if batch.multi_op == MultiOpRight::Exclusive || (is_local && !self.writes_standalone(batch, write)) {
            Ok(())
        } else if batch.result.session.is_partly_written() {
            Err(if is_local { RetryReason::Primary } else { RetryReason::MultiOpLock })
        } else if batch.multi_op == MultiOpRight::None && self.multi_op_lock(batch.order).is_taken() {
            Err(RetryReason::EndOfMultiOp)
        } else {
            Ok(())
        }
    }

    /// Whether a local batch may write to an ordered database of a node without peers.
    fn writes_standalone(&self, batch: &CommandBatch, write: Option<&Write>) -> bool {
        let written = write.iter().flat_map(|write| &write.entries).map(|(key, _)| database_of(key));
        self.standalone.databases != 0
            && batch.steps[batch.range.clone()].iter().any(|step| step.has(CommandSpec::writes_keys))
            && written.chain([batch.result.session.database]).any(|database| self.standalone.has(database))
    }
}
