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

use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard, RwLock};
use tokio::time::timeout;

const PATIENCE: Duration = Duration::from_millis(250);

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

    pub(crate) fn is_taken(&self) -> bool {
        self.0.try_read().is_err()
    }
}
