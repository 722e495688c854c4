//! The worker that reaps the tombstones of counters as soon as they are *spent*: no increment that needs their resets can still
//! arrive (see [`StableOps`]). If this worker does not reap a tombstone, [`expiry`](super::expiry) reaps it after a week.
//!
//! Each node [queues](crate::events::tombstone_queue) the tombstones that it writes. If the queue has overflowed, for example while
//! a member is unreachable, the node walks over all keys once the peers have caught up. The replica checks each tombstone again, so
//! a mistake here can't make a counter wrong.

use std::time::Duration;

use causeway_protocol::replica::{Write, WriteError};
use causeway_protocol::types::key_name::database_of;
use causeway_protocol::types::{Address, Change, Name, NameRange, RecordClass, Siblings, StableOps, Unreadable};
use causeway_util::background::{Worker, WorkerState};
use tokio::task::spawn_blocking;

use crate::admission::SubmitError;
use crate::events::tombstone_queue::TombstoneBatch;
use crate::handle::NodeHandle;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The most records that one call of [`walk`] reads. Each call takes a new snapshot.
const MAX_VISITS: usize = 4_096;

pub(super) struct TombstoneWorker {
    pub(super) node: NodeHandle,
}

impl Worker for TombstoneWorker {
    const NAME: &str = "the reaping of tombstones";

    async fn work(&mut self) -> WorkerState {
        let node = &self.node;
        let queue = &node.shared.tombstones;
        let view = node.view();
        let Some(stable) = view.stable_ops.as_ref().filter(|_| node.health().check_writable().is_ok()) else {
            return WorkerState::Idle(CHECK_INTERVAL);
        };
        while let Some((op, addresses)) = queue.take(stable) {
            if remove_spent(node, addresses).await.is_err() {
                queue.record_missed(op);
                break;
            }
        }
        if let Some(op) = queue.take_missed(stable)
            && remove_all_spent(node, stable).await.is_err()
        {
            queue.record_missed(op);
        }
        WorkerState::Idle(CHECK_INTERVAL)
    }
}

async fn remove_all_spent(node: &NodeHandle, stable: &StableOps) -> Result<(), SubmitError> {
    let mut after = None;
    loop {
        let walking = node.clone();
        let stable = stable.clone();
        // A read error needs no handling here: the store records a damaged record, and the owner logs it.
        let Ok(Ok((found, passed))) = spawn_blocking(move || walk(&walking, &stable, after)).await else {
            return Ok(());
        };
        remove_spent(node, found).await?;
        after = passed;
        if after.is_none() {
            return Ok(());
        }
    }
}

/// Scans the records that follow `after` for tombstones that no node needs any more. Returns their addresses, and the value of
/// `after` for the next call, which is `None` at the end of the store.
fn walk(
    node: &NodeHandle,
    stable: &StableOps,
    after: Option<Address>,
) -> Result<(Vec<Address>, Option<Address>), Unreadable> {
    let snapshot = node.snapshot()?;
    let mut batch = TombstoneBatch::default();
    let mut visits = 0;
    let mut is_last = |address: &Address, record: &Siblings| {
        if record.iter().any(|sibling| stable.is_spent(record, sibling)) {
            batch.push(address.clone());
        }
        visits += 1;
        visits == MAX_VISITS || batch.is_full()
    };
    let (last_key, mut last_element) = after.map_or((None, None), |after| (Some(after.key), after.element));
    let unfinished = last_key.clone().filter(|_| last_element.is_some());
    let unfinished = unfinished.map(|key| snapshot.siblings(&key).map(|siblings| (key, siblings)));
    for stored in unfinished.into_iter().chain(snapshot.walk("", last_key.as_deref())) {
        let (key, siblings) = stored?;
        let range = last_element.take().into_iter().fold(NameRange::all(), NameRange::after);
        let has_dead = siblings.element_counts.groups().iter().any(|group| matches!(group.class, RecordClass::Dead(_)));
        for element in has_dead.then(|| snapshot.records().elements(&key, &range)).into_iter().flatten() {
            let (name, record) = element?;
            let address = Address { key: key.clone(), element: Some(name) };
            if is_last(&address, &record) {
                return Ok((batch.addresses, Some(address)));
            }
        }
        // Visits the key's own record after its elements. If this call ends at that record, the whole key is done, and the next
        // call can begin with the next key.
        let address = Address::from(key);
        if is_last(&address, &siblings) {
            return Ok((batch.addresses, Some(address)));
        }
    }
    Ok((batch.addresses, None))
}

/// Reaps the tombstones at these addresses, if no node needs them any more. Skips ordered databases, where only the primary reaps.
async fn remove_spent(node: &NodeHandle, mut addresses: Vec<Address>) -> Result<(), SubmitError> {
    addresses.sort_unstable();
    addresses.dedup();
    let of_key = |addresses: &[Address]| {
        let names: Vec<Name> = addresses.iter().filter_map(|address| address.element.clone()).collect();
        (addresses[0].key.clone(), Change::ReapSpent(names))
    };
    let changes = addresses.chunk_by(|one, other| one.key == other.key).map(of_key);
    let ordered = node.ordering().removed_by_primary();
    let entries = Vec::from_iter(changes.filter(|(key, _)| !ordered.has(database_of(key))));
    if entries.is_empty() {
        return Ok(());
    }
    match node.write(Write { may_skip_sync: true, ..Write::new(entries) }).await {
        Ok(_) | Err(SubmitError::Refused(WriteError::NothingExpired)) => Ok(()),
        Err(error) => Err(error),
    }
}
