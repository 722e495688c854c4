//! Keeps other ordered writes out from between the ops of a command that takes several, such as `FLUSHDB`.
//!
//! Such a command shows only while it runs. It is then dropped, takes the lock, and runs again. Other batches take nothing: they look at
//! the lock on the owner's thread, where all writes run one after the other. If it is taken, they are dropped, and wait for it. A batch
//! that waits has no [turn](crate::turn), so the command can get any.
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
use crate::need::Need;

const PATIENCE: Duration = Duration::from_millis(250);

/// What a batch holds of the lock.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum PartsRight {
    None,
    /// No command of several ops runs.
    Shared,
    /// It may be such a command.
    Exclusive,
}

#[derive(Default)]
pub(crate) struct PartsLock(Arc<RwLock<()>>);

impl PartsLock {
    /// Returns `None` if that takes more than a moment.
    pub(crate) async fn take(&self) -> Option<OwnedRwLockWriteGuard<()>> {
        timeout(PATIENCE, self.0.clone().write_owned()).await.ok()
    }

    /// Returns `None` if that takes more than a moment. The next such command waits for the guard, so a row of them starves nobody.
    pub(crate) async fn until_free(&self) -> Option<OwnedRwLockReadGuard<()>> {
        timeout(PATIENCE, self.0.clone().read_owned()).await.ok()
    }

    fn is_taken(&self) -> bool {
        self.0.try_read().is_err()
    }
}

impl Forwarding {
    pub(crate) fn parts_lock(&self, order: BatchOrder) -> &PartsLock {
        if order == BatchOrder::Drafted { &self.drafted_parts } else { &self.parts }
    }

    /// Fails if a batch that has run on the owner would come between the ops of another command, or would let others come between its own.
    pub(crate) fn check_parts(&self, batch: &CommandBatch, write: Option<&Write>) -> Result<(), Need> {
        let is_local = batch.order == BatchOrder::Local;
        if batch.parts == PartsRight::Exclusive || (is_local && !self.writes_unshared(batch, write)) {
            Ok(())
        } else if batch.result.session.is_half_done() {
            Err(if is_local { Need::Primary } else { Need::PartsLock })
        } else if batch.parts == PartsRight::None && self.parts_lock(batch.order).is_taken() {
            Err(Need::EndOfParts)
        } else {
            Ok(())
        }
    }

    /// Whether a local batch may write to an ordered database of a node without peers.
    fn writes_unshared(&self, batch: &CommandBatch, write: Option<&Write>) -> bool {
        let written = write.iter().flat_map(|write| &write.entries).map(|(key, _)| database_of(key));
        self.unshared.databases != 0
            && batch.steps[batch.range.clone()].iter().any(|step| step.has(CommandSpec::writes_keys))
            && written.chain([batch.result.session.database]).any(|database| self.unshared.has(database))
    }
}
