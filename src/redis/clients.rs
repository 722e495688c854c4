//! The open connections, for `CLIENT LIST` and `INFO`. Each connection keeps its own entry up to date, under a lock that
//! only these commands contend for.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use tokio::sync::Notify;

use super::call::ClientSession;
use crate::listen::Endpoints;

#[derive(Default)]
pub(super) struct ClientRegistry {
    last_id: AtomicU64,
    open: Mutex<BTreeMap<u64, Arc<ClientEntry>>>,
}

pub(super) struct ClientEntry {
    pub(super) id: u64,
    pub(super) endpoints: Endpoints,
    pub(super) opened: Instant,
    /// Makes the connection close, as at a stop of the node.
    pub(super) dismissal: Notify,
    activity: Mutex<ClientActivity>,
}

#[derive(Clone)]
pub(super) struct ClientActivity {
    /// As of the last batch.
    pub(super) session: ClientSession,
    /// The name of the last command, and when it arrived.
    pub(super) command: Option<&'static str>,
    pub(super) active: Instant,
    /// Whether the connection is in `WAIT`.
    pub(super) is_blocked: bool,
    /// The commands after `MULTI`.
    pub(super) queued: Option<usize>,
    pub(super) buffers: ClientBuffers,
}

/// The memory of a connection, in bytes.
#[derive(Clone, Copy, Default)]
pub(super) struct ClientBuffers {
    /// Received, and not parsed yet.
    pub(super) input: usize,
    /// The beginning of a command.
    pub(super) incomplete: usize,
    pub(super) running: usize,
    pub(super) queued: usize,
    pub(super) output: usize,
    /// The number of pieces of the output.
    pub(super) output_chunks: usize,
}

/// Keeps a connection in the registry until it is dropped.
pub(super) struct Registration<'a> {
    registry: &'a ClientRegistry,
    pub(super) entry: Arc<ClientEntry>,
}

impl ClientRegistry {
    pub(super) fn register(&self, endpoints: Endpoints) -> Registration<'_> {
        let (id, opened) = (self.last_id.fetch_add(1, Ordering::Relaxed) + 1, Instant::now());
        let (session, buffers) = Default::default();
        let activity =
            ClientActivity { session, command: None, active: opened, is_blocked: false, queued: None, buffers };
        let entry =
            Arc::new(ClientEntry { id, endpoints, opened, dismissal: Notify::new(), activity: Mutex::new(activity) });
        lock(&self.open).insert(id, entry.clone());
        Registration { registry: self, entry }
    }

    /// Returns the number of connections since the start.
    pub(super) fn total(&self) -> u64 {
        self.last_id.load(Ordering::Relaxed)
    }

    pub(super) fn find(&self, id: u64) -> Option<Arc<ClientEntry>> {
        lock(&self.open).get(&id).cloned()
    }

    /// Returns the open connections, oldest first.
    pub(super) fn all(&self) -> Vec<Arc<ClientEntry>> {
        lock(&self.open).values().cloned().collect()
    }

    /// Closes the connections, and returns their number. Mere subscribers stay, because messages reach every node.
    pub(super) fn dismiss(&self) -> usize {
        let mut clients = self.all();
        clients.retain(|client| {
            let session = &client.activity().session;
            !session.is_subscribed() || session.last_write.is_some()
        });
        clients.iter().for_each(|client| client.dismissal.notify_one());
        clients.len()
    }
}

impl ClientEntry {
    pub(super) fn activity(&self) -> MutexGuard<'_, ClientActivity> {
        lock(&self.activity)
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        lock(&self.registry.open).remove(&self.entry.id);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
