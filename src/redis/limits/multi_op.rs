//! The *multi-op lock* keeps other ordered writes from running between the ops of one command, such as `FLUSHDB`.
//!
//! The node learns only while a command runs that it needs several ops. The executor then drops the attempt, takes the
//! lock, and runs the command again. Other batches only check the lock, on the node's owner thread, where all writes
//! run one after the other. If the lock is taken, the executor drops their attempt and waits. A waiting batch holds no
//! [permit](super::permit), so it can't block the command that has the lock.
//!
//! After a timeout, a waiting batch goes back to its client's node, which sends it again. That node then notices if the
//! client has disconnected, or if another node has become the primary.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard, RwLock};
use tokio::time::timeout;

const LOCK_TIMEOUT: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(crate) struct MultiOpLock(Arc<RwLock<()>>);

impl MultiOpLock {
    /// Takes the lock exclusively. Returns `None` after [`LOCK_TIMEOUT`].
    pub(crate) async fn lock_exclusive(&self) -> Option<OwnedRwLockWriteGuard<()>> {
        timeout(LOCK_TIMEOUT, self.0.clone().write_owned()).await.ok()
    }

    /// Takes the lock in shared mode. Returns `None` after [`LOCK_TIMEOUT`]. The next multi-op command waits for the
    /// guard, so a series of such commands can't starve other writes.
    pub(crate) async fn lock_shared(&self) -> Option<OwnedRwLockReadGuard<()>> {
        timeout(LOCK_TIMEOUT, self.0.clone().read_owned()).await.ok()
    }

    pub(crate) fn is_taken(&self) -> bool {
        self.0.try_read().is_err()
    }
}
