//! The slow log: the last commands that ran for long. As in Redis, the wait for the disk or for a permit does not
//! count.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::time::Duration;

use causeway_net::security::auth::Grant;
use parking_lot::Mutex;

use super::ServerState;
use crate::clients::session::ClientSession;

/// The length of the slow log, and the run time above which a command enters it. Both are the defaults of Redis.
pub(crate) const MAX_ENTRIES: usize = 128;
const THRESHOLD_MICROS: i64 = 10_000;

pub(crate) struct SlowLog {
    /// A negative threshold turns the log off.
    pub(crate) threshold_micros: AtomicI64,
    next_id: AtomicI64,
    /// The newest first.
    entries: Mutex<VecDeque<Arc<SlowEntry>>>,
}

pub(crate) struct SlowEntry {
    pub(crate) id: i64,
    pub(crate) unix_seconds: i64,
    pub(crate) micros: i64,
    pub(crate) words: Vec<Vec<u8>>,
    pub(crate) address: String,
    pub(crate) client_name: Option<Arc<str>>,
    pub(crate) grant: Option<Arc<Grant>>,
}

impl SlowLog {
    pub(crate) fn new() -> Self {
        Self { threshold_micros: THRESHOLD_MICROS.into(), next_id: 0.into(), entries: Mutex::default() }
    }

    pub(crate) fn is_slow(&self, took: Duration) -> bool {
        (0..=took.as_micros() as i64).contains(&self.threshold_micros.load(Relaxed))
    }

    pub(crate) fn push(server: &ServerState, session: &ClientSession, words: Vec<Vec<u8>>, took: Duration) {
        let log = &server.slow_log;
        let address = server.clients.find(session.id).map(|client| client.endpoints.remote.to_string());
        let mut entries = log.entries.lock();
        entries.truncate(MAX_ENTRIES - 1);
        entries.push_front(Arc::new(SlowEntry {
            id: log.next_id.fetch_add(1, Relaxed),
            unix_seconds: (server.node.cluster_time().0 / 1_000).cast_signed(),
            micros: took.as_micros() as i64,
            words,
            address: address.unwrap_or_default(),
            client_name: session.name.clone(),
            grant: session.grant.clone(),
        }));
    }

    /// Returns the entries, newest first.
    pub(crate) fn entries(&self) -> Vec<Arc<SlowEntry>> {
        self.entries.lock().iter().cloned().collect()
    }

    pub(crate) fn clear(&self) {
        self.entries.lock().clear();
    }
}
