//! The worker that reaps expired values. The worker only finds the records; the replica checks each record again. Reaping is a
//! write like any other, so it pauses while the node is draining or overloaded. Like every delete, it may use the disk reserve. In
//! an ordered database, only the primary reaps, through its group.
//!
//! If the disk is low, reaping is *forced*: the node no longer waits for all members, so it may reap a value whose expiry an
//! unreachable member has extended. The worker then takes the oldest values first, and only a small share of the keys each second.
//! The store frees their space only a little later, so a faster worker would reap more values than the disk needs.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use causeway_consensus::{ConsensusGroup, Proposal};
use causeway_protocol::replica::{Write, WriteError};
use causeway_protocol::types::{
    Change, DatabaseSet, DueGarbage, Key, KeyStates, Name, NameRange, ReapHorizon, Unreadable,
};
use causeway_util::background::{Worker, WorkerState};
use tokio::task::spawn_blocking;

use crate::admission::SubmitError;
use crate::handle::NodeHandle;
use crate::observer::{NodeIncident, Observer};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The limits of one op that reaps expired values. Client writes wait while the owner reads the op's keys.
const MAX_KEYS: usize = 256;
const MAX_ELEMENTS: usize = 2_048;
const MAX_BYTES: usize = 256 << 10;
/// The most bytes of values that the owner reads for one op.
const MAX_READ_BYTES: usize = 16 << 20;

/// When a low disk forces the node to reap without waiting for all members, the worker reaps about this percentage of the stored
/// keys in one second.
const FORCED_PERCENT: u64 = 2;

/// A search through keys that have expired values to reap. Reaping them may take several ops.
///
/// The search takes a new snapshot for each op. One snapshot for the whole search would keep every table that compaction replaces
/// meanwhile, and writes would wait while the store deletes them all at the end.
struct GarbageSearch {
    node: NodeHandle,
    horizon: ReapHorizon,
    keys: VecDeque<Key>,
    /// Whether the search has hit its limit of keys, so that further keys may be due for reaping.
    is_full: bool,
    /// Set if the first of `keys` has too many elements to reap in one op, so that the next op must continue with it. Holds what
    /// was due for reaping when the search of that key began, and the range of elements that is not searched yet.
    ///
    /// The next op must not compute again what is due. Release 0.3.0 deleted a large collection with a marker record that hides its
    /// elements, and such a marker may have become due meanwhile. It may be reaped only after all these elements, including those
    /// that the search has already passed, so the search would have to restart.
    begun: Option<(DueGarbage, NameRange)>,
}

impl GarbageSearch {
    /// Returns the changes of the next op.
    fn next_changes(&mut self) -> Result<Vec<(Key, Change)>, Unreadable> {
        let storage = self.node.disk();
        let mut changes = Vec::new();
        let mut elements = 0;
        let mut bytes = 0;
        let mut read_bytes = 0;
        while let Some(key) = self.keys.front().filter(|_| bytes < MAX_BYTES && changes.len() < MAX_KEYS).cloned() {
            let (garbage, rest) = match self.begun.take() {
                Some(begun) => begun,
                None => (storage.siblings(&key)?.garbage(self.horizon), NameRange::all()),
            };
            let mut names: Vec<Name> = Vec::new();
            for record in garbage.concerns_elements().then(|| storage.elements(&key, &rest)).into_iter().flatten() {
                let (name, record) = record?;
                if !garbage.has(&name, &record) {
                    continue;
                }
                (elements, bytes) = (elements + 1, bytes + name.as_bytes().len());
                read_bytes += record.size();
                names.push(name.clone());
                if elements >= MAX_ELEMENTS || bytes >= MAX_BYTES || read_bytes >= MAX_READ_BYTES {
                    self.begun = Some((garbage, rest.after(name)));
                    changes.push((key, Change::ReapExpired(names)));
                    return Ok(changes);
                }
            }
            bytes += key.len();
            changes.push((key, Change::ReapExpired(names)));
            self.keys.pop_front();
        }
        Ok(changes)
    }
}

pub(super) struct ExpiryWorker {
    pub(super) node: NodeHandle,
    pub(super) observer: Arc<dyn Observer>,
}

impl Worker for ExpiryWorker {
    const NAME: &str = "the reaping of expired values";

    async fn work(&mut self) -> WorkerState {
        let node = &self.node;
        let mut has_more = false;
        if node.view().reap_horizon.is_some_and(|horizon| horizon.is_forced) {
            force_reaping(node, &*self.observer).await;
        } else {
            has_more |= remove_expired(node, Databases::Unordered).await;
            if let Some(proposal) = node.ordering().group().and_then(ConsensusGroup::proposal) {
                has_more |= remove_expired(node, Databases::Ordered(&proposal)).await;
            }
        }
        if has_more {
            return WorkerState::Busy;
        }
        if !node.peers_that_delay_reaping(&node.view()).is_empty() {
            // Counts the keys, because the finding `expiry-waits` needs the number of live keys. On a node without a Redis port,
            // nothing else counts them.
            let _ = node.key_counter().until_counted().await;
        }
        WorkerState::Idle(CHECK_INTERVAL)
    }
}

async fn force_reaping(node: &NodeHandle, observer: &dyn Observer) {
    let before = node.view();
    for _ in 0..=before.totals.keys * FORCED_PERCENT / 100 / MAX_KEYS as u64 {
        if !remove_expired(node, Databases::All).await {
            break;
        }
    }
    let removed = node.view().expired_keys - before.expired_keys;
    if removed > 0 {
        observer.incident(NodeIncident::ForcedExpiry { keys: removed });
    }
}

/// The databases in which one call of `remove_expired` reaps expired values.
#[derive(Clone, Copy)]
enum Databases<'a> {
    /// The ordered databases. This node is their primary, and proposes the deletes to its Raft group.
    Ordered(&'a Proposal),
    Unordered,
    All,
}

/// Reaps the expired values, tombstones and resets of one batch of keys. Returns whether more may be due.
async fn remove_expired(node: &NodeHandle, databases: Databases<'_>) -> bool {
    let searching = node.clone();
    let ordered = node.ordering().removed_by_primary().databases;
    let (wanted, proposal) = match databases {
        Databases::Ordered(proposal) => (DatabaseSet(ordered), Some(proposal)),
        Databases::Unordered => (DatabaseSet(!ordered), None),
        Databases::All => (DatabaseSet(u16::MAX), None),
    };
    let is_ordered = proposal.is_some();
    // A read error needs no handling here: the store records a damaged record, and the owner logs it.
    let Ok(Ok(Some(mut search))) = spawn_blocking(move || begin_search(&searching, wanted, is_ordered)).await else {
        return false;
    };
    let is_full = search.is_full;
    let mut has_removed = false;
    while !search.keys.is_empty() {
        if node.disk_reads().load_for_delete(search.keys.iter().take(MAX_KEYS).cloned().collect()).await.is_err() {
            return false;
        }
        let found = spawn_blocking(move || search.next_changes().map(|changes| (search, changes))).await;
        let Ok(Ok((continued, entries))) = found else { return false };
        search = continued;
        match remove(node, proposal, Write { may_skip_sync: true, ..Write::new(entries) }).await {
            Ok(()) => has_removed = true,
            Err(SubmitError::Refused(WriteError::NothingExpired)) => {}
            // Aborts the search. Release 0.3.0 deleted a large collection with a marker record that hides its elements. If the
            // search went on, a later op could reap such a marker, and so reveal the elements that this op has failed to reap.
            Err(error) => {
                tracing::debug!(%error, "no expired values were removed");
                return false;
            }
        }
    }
    is_full && has_removed
}

async fn remove(node: &NodeHandle, proposal: Option<&Proposal>, write: Write) -> Result<(), SubmitError> {
    let Some(proposal) = proposal else { return node.write(write).await.map(drop) };
    let written = proposal.run(move |entry| (entry.write(write), None)).await;
    written.ok_or(SubmitError::Stopping)?.map(drop).map_err(SubmitError::from)
}

fn begin_search(node: &NodeHandle, wanted: DatabaseSet, is_ordered: bool) -> Result<Option<GarbageSearch>, Unreadable> {
    let view = node.view();
    let Some(horizon) = view.reap_horizon else {
        return Ok(None);
    };
    let snapshot = node.snapshot()?;
    let mut keys = Vec::new();
    let mut is_full = false;
    // The store indexes the keys to reap by the node that wrote their values. The search takes up to `MAX_KEYS` keys for each of
    // these nodes. So if one node's keys are all deleted sessions that can't be reaped yet, they don't delay the keys of the
    // others.
    for through in if is_ordered { view.all_due_reap_times() } else { view.due_reap_times(node.members().own) } {
        let due = snapshot.keys_to_reap(through, MAX_KEYS, &|key| wanted.has_key(key))?;
        is_full |= due.len() == MAX_KEYS;
        keys.extend(due);
    }
    if horizon.is_forced {
        let with_time =
            |key: Key| Ok((snapshot.records().siblings_in_line(&key)?.summary().reap_time.map(|due| due.at), key));
        let mut timed = keys.into_iter().map(with_time).collect::<Result<Vec<_>, Unreadable>>()?;
        timed.sort_unstable();
        is_full |= timed.len() > MAX_KEYS;
        keys = timed.into_iter().take(MAX_KEYS).map(|(_, key)| key).collect();
    }
    Ok(Some(GarbageSearch { node: node.clone(), horizon, keys: keys.into(), is_full, begun: None }))
}
