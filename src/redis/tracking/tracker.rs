//! Delivers the invalidations of one connection.

use std::sync::Arc;

use causeway_net::security::auth::{Grant, Scope};
use causeway_protocol::causality::Dot;
use causeway_util::budget::Budget;
use parking_lot::Mutex;

use crate::clients::ClientEntry;
use crate::clients::notices::Notice;
use crate::clients::tracking_options::{KeyName, TrackingMode, TrackingOptions};

/// The most bytes of names that a tracker defers during one batch. Above that, it invalidates all keys instead. Each
/// name counts as its length plus 64 bytes.
const MAX_DEFERRED_BYTES: usize = 512 << 10;

/// Turns changes of keys into invalidations for one connection. The [tracking table](super::table) calls it, on any thread.
pub(crate) struct Tracker {
    pub(crate) client: Arc<ClientEntry>,
    pub(crate) options: Arc<TrackingOptions>,
    pub(crate) grant: Option<Arc<Grant>>,
    pub(crate) budget: Arc<Budget>,
    /// The invalidations that are deferred while the connection runs a batch; `None` between batches.
    pub(crate) deferred: Mutex<Option<DeferredInvalidations>>,
}

#[derive(Default)]
pub(crate) struct DeferredInvalidations {
    /// The names of changed keys, with the op that has changed them, if any.
    pub(crate) of_keys: Vec<(Vec<KeyName>, Option<Dot>)>,
    bytes: usize,
    pub(crate) is_for_all: bool,
}

impl Tracker {
    pub(crate) fn id(&self) -> u64 {
        self.client.id
    }

    /// Whether the client's token may read the key. `key` is given as the store has it: escaped, and with the prefix of its
    /// database.
    pub(super) fn may_read(&self, key: &str) -> bool {
        self.grant.as_ref().is_none_or(|grant| grant.has(Scope::Read) && grant.is_for(key))
    }

    /// Whether the client must stay in the tracking table as a reader of the keys that are written during its own batch. Normally,
    /// a write invalidates a key and removes all its readers. But a `NOLOOP` client gets no invalidation for its own write. If its
    /// batch writes a key and then reads it, the client may cache that value, and needs an invalidation for the next write.
    pub(crate) fn stays_reader(&self) -> bool {
        self.options.skips_own_writes && self.options.mode != TrackingMode::Broadcast
    }

    /// Sends an invalidation for these key names, or defers it during a batch. Returns the names for which the tracking table must
    /// [keep the client as a reader](Self::stays_reader).
    pub(super) fn invalidate(&self, names: Vec<KeyName>, writer: Option<Dot>) -> Vec<KeyName> {
        let mut deferred = self.deferred.lock();
        let Some(deferred) = &mut *deferred else {
            self.send(names);
            return Vec::new();
        };
        deferred.bytes += names.iter().map(|name| 64 + name.len()).sum::<usize>();
        if deferred.bytes > MAX_DEFERRED_BYTES {
            deferred.is_for_all = true;
            return Vec::new();
        }
        let still_read = if self.stays_reader() { names.clone() } else { Vec::new() };
        deferred.of_keys.push((names, writer));
        still_read
    }

    pub(super) fn invalidate_all(&self) {
        match &mut *self.deferred.lock() {
            Some(deferred) => deferred.is_for_all = true,
            None => self.send_for_all(),
        }
    }

    pub(crate) fn send(&self, names: Vec<KeyName>) {
        let notice = |names| Notice::Invalidation(names, self.grant.clone());
        // Like Redis, send one message for each key. Only in `BCAST` mode does a message list several keys.
        let fits = match self.options.mode {
            TrackingMode::Broadcast => names.is_empty() || self.notify(notice(names)),
            _ => names.into_iter().all(|name| self.notify(notice(vec![name]))),
        };
        if !fits {
            self.send_for_all();
        }
    }

    pub(crate) fn send_for_all(&self) {
        self.notify(Notice::InvalidationOfAll);
    }

    /// Queues an invalidation for the client, or for the connection that the client has named with `REDIRECT`. Returns `false` if
    /// that queue overflowed and lost its content.
    fn notify(&self, notice: Notice) -> bool {
        let target = self.options.redirect.as_ref().unwrap_or(&self.client);
        if target.has_ended() {
            self.client.notify(Notice::BrokenRedirect(target.id), &self.budget);
            return true;
        }
        target.notify(notice, &self.budget)
    }
}
