//! The node's side of continuous backups: the node reads the ops that a backup agent lacks, and restores deleted keys. It keeps no
//! state for a backup agent, and never waits for one.

use std::collections::BTreeSet;
use std::ops::Bound;

use causeway_protocol::causality::{Dot, NodeId, VersionVector};
use causeway_protocol::format::fetched_ops::{EncodedOps, FetchedOps, OpSupply};
use causeway_protocol::format::op;
use causeway_protocol::format::undo::{self, UndoRequest};
use causeway_protocol::replica::{Horizon, LinkView, OpRange, View, Write};
use causeway_protocol::types::key_name::DATABASES;
use causeway_protocol::types::{Key, Keyspace, KeyspaceError, KeyspaceLimits, SavedKey};
use causeway_storage::{BatchLimit, DiskStorage, StorageError, StoredOp};
use tokio::task::spawn_blocking;

use super::NodeHandle;
use super::transaction::KeyReader;
use crate::admission::SubmitError;

const BATCH: BatchLimit = BatchLimit { ops: 1 << 16, bytes: 4 << 20 };

/// The result of an [`UndoRequest`], with which `causeway undo` restores deleted keys. A key that is in neither `present` nor
/// `unchecked` was restored, or has expired.
#[derive(Default)]
pub struct UndoOutcome {
    pub dot: Option<Dot>,
    /// The keys that were not restored, because they have another value by now.
    pub present: Vec<Key>,
    /// The keys that were not restored, because an op outside [`UndoRequest::checked`] may have changed them. `causeway undo` must
    /// first check whether these newer ops write to the keys.
    pub unchecked: Vec<Key>,
}

impl NodeHandle {
    /// Returns the next synced ops for a backup agent that already has the ops in `after`. Returns no ops if `after` is `None`. May
    /// wait for the disk.
    pub fn fetch_ops(&self, after: Option<VersionVector>) -> Result<FetchedOps, StorageError> {
        let asked = self.cluster_time();
        let view = self.view();
        let mut vector = view.synced_vector().clone();
        // The horizon below covers the ordered writes that this node has applied early, so the agent must get these, too.
        if view.vector.entries_of(NodeId::GROUP).any(|last| !view.has_synced(last)) {
            self.disk().sync_log()?;
            vector.clone_from(&view.vector);
        }
        let mut ops = EncodedOps::default();
        let mut supply = OpSupply::All;
        if let Some(mut after) = after {
            supply = read_lacking(self.disk(), &view, &vector, &mut after, |stored| ops.push(&stored.bytes))?;
            if supply.continues() {
                vector = after;
            }
        }
        // The backup agent needs the *horizon*: the time up to which this node has all ops of the cluster. A node without peers
        // always has all ops, so it reports the time of this request. The horizon in its view could be a second old if the node is
        // idle.
        let horizon = if view.links.is_empty() { Some(Horizon { majority: asked, all: asked }) } else { view.horizon };
        let peers = self.members().addresses.iter().zip(&view.links);
        let with_quorum = self.ordering().settings().filter(|ordered| ordered.needs_majority).unwrap_or_default();
        Ok(FetchedOps {
            cluster: self.members().cluster.to_string(),
            node: self.members().own,
            time: self.cluster_time(),
            supply,
            vector,
            ops,
            horizon: horizon.map(|horizon| horizon.majority).unwrap_or_default(),
            horizon_of_all: horizon.map(|horizon| horizon.all).unwrap_or_default(),
            unreachable: peers
                .filter(|(_, link)| link.unreachable_since.is_some())
                .map(|(address, _)| address.clone())
                .collect(),
            cache_databases: view.caches.numbers().collect(),
            ordered_databases: (0..DATABASES.len()).filter(|database| with_quorum.has(*database)).collect(),
        })
    }

    /// Restores deleted keys for `causeway undo`, in one op. `checked` has the ops that the command has already examined. Skips a
    /// key that has a value, or that an op outside `checked` has changed.
    pub async fn put_back<E>(&self, UndoRequest { checked, keys }: UndoRequest) -> Result<UndoOutcome, E>
    where
        E: From<SubmitError> + From<StorageError> + From<KeyspaceError> + Send + 'static,
    {
        let weight = keys.iter().map(SavedKey::weight).sum();
        let _large_reservation = self.memory_pool().reserve_for_write(weight, weight).await;
        let names = keys.iter().map(|saved| saved.key.clone()).collect();
        let node = self.clone();
        // Searches the log for ops that have changed the keys. Most of the search runs here, before the transaction, because a
        // transaction blocks other writes. The transaction then searches only the newest ops.
        let searching = spawn_blocking(move || UnchangedKeys::since(node, checked, names));
        let unchanged = searching.await.map_err(|_| SubmitError::Stopping)??;
        let decide = move |reader: &KeyReader<'_>| -> Result<_, E> {
            let unchanged = unchanged.until(reader)?;
            Ok(write_saved(reader, keys, &unchanged)?)
        };
        let (outcome, op) = self.transact(weight, Some(undo::TRACE), decide).await?;
        Ok(UndoOutcome { dot: op.map(|op| op.dot), ..outcome })
    }
}

fn write_saved(
    reader: &KeyReader<'_>,
    keys: Vec<SavedKey>,
    unchanged: &BTreeSet<Key>,
) -> Result<(UndoOutcome, Write), KeyspaceError> {
    reader.with_records(|records| {
        let mut keyspace =
            Keyspace::new(records, KeyspaceLimits::NONE, reader.now).for_op(reader.op().unwrap_or_default());
        let mut outcome = UndoOutcome::default();
        for saved in keys {
            let key = saved.key.clone();
            if saved.begins_key() && !unchanged.contains(&key) {
                outcome.unchecked.push(key);
            } else if !keyspace.put_back(saved)? {
                outcome.present.push(key);
            }
        }
        Ok((outcome, Write::new(keyspace.into_changes()?)))
    })
}

/// Reads the next batch of ops that `through` includes and `vector` lacks. Passes each op to `take`, and adds it to `vector`.
fn read_lacking(
    disk: &DiskStorage,
    view: &View,
    through: &VersionVector,
    vector: &mut VersionVector,
    mut take: impl FnMut(&StoredOp),
) -> Result<OpSupply, StorageError> {
    if !view.ancestry.includes(through, vector) {
        return Ok(OpSupply::Behind);
    }
    if !view.ancestry.includes(vector, &view.log_start_vector) {
        return Ok(OpSupply::Trimmed);
    }
    let ranges = view.lacks_of(&LinkView { vector: Some(vector.clone()), ..LinkView::default() }, through);
    let ops = disk.ops(&ranges, BATCH)?;
    // The log may have been trimmed since `view` was published. `ops` skips trimmed ops without an error, so check after the read.
    if !disk.has_ops(&ranges) {
        return Ok(OpSupply::Trimmed);
    }
    for stored in &ops {
        view.ancestry.advance(vector, stored.dot);
        take(stored);
    }
    let lacking: u64 = ranges.iter().map(OpRange::count).sum();
    Ok(if ops.len() as u64 == lacking { OpSupply::All } else { OpSupply::Partial })
}

/// The keys that `causeway undo` may still restore. That command has examined the ops up to some version vector, and no later op
/// has changed these keys. The search for such changes has read the log up to `position`. If one of the later ops was trimmed from
/// the log, any key may have changed, so the set is empty.
struct UnchangedKeys {
    node: NodeHandle,
    keys: BTreeSet<Key>,
    position: u64,
}

impl UnchangedKeys {
    fn since(node: NodeHandle, mut checked: VersionVector, keys: BTreeSet<Key>) -> Result<Self, StorageError> {
        let view = node.view();
        let mut unchanged = Self { node: node.clone(), keys, position: view.position };
        let mut supply = OpSupply::Partial;
        while supply == OpSupply::Partial {
            supply = read_lacking(node.disk(), &view, &view.vector, &mut checked, |stored| unchanged.record(stored))?;
        }
        if !supply.continues() {
            unchanged.keys.clear();
        }
        Ok(unchanged)
    }

    /// Continues the search through all ops that the transaction of `reader` sees, including staged ops. Returns the unchanged keys.
    fn until(mut self, reader: &KeyReader<'_>) -> Result<BTreeSet<Key>, StorageError> {
        while self.position < reader.snapshot.position() {
            let ops = self.node.disk().ops_after(self.position, BATCH)?;
            if ops.first().is_none_or(|first| first.position != self.position + 1) {
                return Ok(BTreeSet::new());
            }
            self.position += ops.len() as u64;
            ops.iter().for_each(|stored| self.record(stored));
        }
        reader.staged_keys(Bound::Unbounded).for_each(|key| _ = self.keys.remove(key));
        Ok(self.keys)
    }

    fn record(&mut self, stored: &StoredOp) {
        match op::outline(&stored.bytes) {
            Ok(outline) => outline.keys().for_each(|key| _ = self.keys.remove(key)),
            Err(_) => self.keys.clear(),
        }
    }
}
