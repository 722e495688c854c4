//! The slow log: the last commands that ran for long. As in Redis, the wait for the disk or for a turn does not count.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::time::Duration;

use causeway_net::security::auth::Grant;
use parking_lot::Mutex;

use super::ServerState;
use super::call::ClientSession;
use super::commands::Access;
use super::pipeline::{Invocation, Step};

/// These four are the defaults of Redis.
pub(super) const MAX_ENTRIES: usize = 128;
const MAX_WORDS: usize = 32;
const MAX_WORD_BYTES: usize = 128;
const THRESHOLD_MICROS: i64 = 10_000;

pub(super) struct SlowLog {
    /// If it is negative, nothing is logged.
    pub(super) threshold_micros: AtomicI64,
    next_id: AtomicI64,
    /// The newest first.
    entries: Mutex<VecDeque<Arc<SlowEntry>>>,
}

pub(super) struct SlowEntry {
    pub(super) id: i64,
    pub(super) unix_seconds: i64,
    pub(super) micros: i64,
    pub(super) words: Vec<Vec<u8>>,
    pub(super) address: String,
    pub(super) client_name: Option<Arc<str>>,
    pub(super) grant: Option<Arc<Grant>>,
}

impl SlowLog {
    pub(super) fn new() -> Self {
        Self { threshold_micros: THRESHOLD_MICROS.into(), next_id: 0.into(), entries: Mutex::default() }
    }

    /// Adds a step to the server's log if it was slow.
    pub(super) fn record(server: &ServerState, session: &ClientSession, step: &Step, took: Duration) {
        let log = &server.slow_log;
        let micros = took.as_micros() as i64;
        if !(0..=micros).contains(&log.threshold_micros.load(Relaxed)) || step.commands().is_empty() {
            return;
        }
        let words = shortened_words(step);
        let address = server.clients.find(session.id).map(|client| client.endpoints.remote.to_string());
        let mut entries = log.entries.lock();
        entries.truncate(MAX_ENTRIES - 1);
        entries.push_front(Arc::new(SlowEntry {
            id: log.next_id.fetch_add(1, Relaxed),
            unix_seconds: (server.node.cluster_time().0 / 1_000).cast_signed(),
            micros,
            words,
            address: address.unwrap_or_default(),
            client_name: session.name.clone(),
            grant: session.grant.clone(),
        }));
    }

    /// Returns the newest first.
    pub(super) fn entries(&self) -> Vec<Arc<SlowEntry>> {
        self.entries.lock().iter().cloned().collect()
    }

    pub(super) fn clear(&self) {
        self.entries.lock().clear();
    }
}

/// Leaves out the arguments of the commands that may have a password.
fn public_words(command: &Invocation) -> impl Iterator<Item = &[u8]> {
    command.raw.words().take(if command.spec.access == Access::Open { 1 } else { usize::MAX })
}

/// The words of a transaction are `EXEC` and those of its commands.
fn shortened_words(step: &Step) -> Vec<Vec<u8>> {
    let exec = matches!(step, Step::Exec(_)).then_some(&b"EXEC"[..]);
    let mut all = exec.into_iter().chain(step.commands().iter().flat_map(public_words));
    let shorten = |word: &[u8]| match word.split_at_checked(MAX_WORD_BYTES) {
        Some((start, rest @ [_, ..])) => [start, format!("... ({} more bytes)", rest.len()).as_bytes()].concat(),
        _ => word.to_vec(),
    };
    let mut words: Vec<_> = all.by_ref().take(MAX_WORDS).map(shorten).collect();
    if let more @ 1.. = all.count() {
        words[MAX_WORDS - 1] = format!("... ({} more arguments)", more + 1).into_bytes();
    }
    words
}
