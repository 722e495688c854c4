//! The connections that have sent `MONITOR`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::RwLock;

use super::ClientEntry;

#[derive(Default)]
pub(crate) struct Monitors {
    is_any: AtomicBool,
    clients: RwLock<Vec<Arc<ClientEntry>>>,
}

/// Keeps a connection among the monitors until it is dropped.
pub(crate) struct Monitoring<'a> {
    monitors: &'a Monitors,
    id: u64,
}

impl Monitors {
    pub(crate) fn add(&self, client: &Arc<ClientEntry>) -> Monitoring<'_> {
        self.change(|clients| clients.push(client.clone()));
        Monitoring { monitors: self, id: client.id }
    }

    pub(crate) fn remove(&self, id: u64) {
        self.change(|clients| clients.retain(|client| client.id != id));
    }

    pub(crate) fn all(&self) -> Vec<Arc<ClientEntry>> {
        self.clients.read().clone()
    }

    fn change(&self, change: impl FnOnce(&mut Vec<Arc<ClientEntry>>)) {
        let mut clients = self.clients.write();
        change(&mut clients);
        self.is_any.store(!clients.is_empty(), Ordering::Release);
    }

    pub(crate) fn is_any(&self) -> bool {
        self.is_any.load(Ordering::Acquire)
    }
}

impl Drop for Monitoring<'_> {
    fn drop(&mut self) {
        self.monitors.remove(self.id);
    }
}
