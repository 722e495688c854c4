//! Transactions: writes that depend on current values. The owner runs a function that reads keys and returns changes, and stages
//! these changes before it takes another command. So a transaction is atomic on this node, and never retried. At the primary of an
//! ordered database, the same function runs on the tentative entry, which the primary computes for its group.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Instant;

use causeway_protocol::causality::{Dot, VersionVector, WallMs};
use causeway_protocol::replica::{StagedState, TentativeEntry, TraceContext, Write, WriteError};
use causeway_protocol::types::{Key, KeyStates, OpSettings};
use causeway_storage::{CountedKeys, Snapshot, StorageError};
use tokio::sync::oneshot;

use super::NodeHandle;
use crate::admission::{Demand, RequestKind, SubmitError};
use crate::channels::command::{Command, Transaction};
use crate::limits::disk_reserve::Growth;
use crate::owner::key_warnings::warn_of_resets;

/// What a transaction has decided to write.
pub struct TransactionWrite {
    pub write: Write,
    pub growth: Growth,
}

impl From<Write> for TransactionWrite {
    fn from(write: Write) -> Self {
        Self { write, growth: Growth::Any }
    }
}

#[derive(Clone, Copy, Debug)]
pub struct TransactionOp {
    pub dot: Dot,
    /// When the op was staged. Until then, other writes waited for the transaction.
    pub staged: Instant,
}

/// The keys of a node at one moment.
pub struct KeyReader<'a> {
    pub snapshot: Arc<dyn Snapshot>,
    /// In a transaction, the writes that wait for the disk.
    staged: Option<StagedState<'a>>,
    /// In a batch that runs at the primary: the ops that were already added to the *tentative entry*, the Raft entry that
    /// the primary is still computing.
    tentative: Option<StagedState<'a>>,
    /// The sorted keys of `staged` and `tentative`. They are computed only once, because a script may begin thousands of scans over
    /// the keys.
    staged_keys: OnceCell<BTreeSet<Key>>,
    /// The time that decides which values have expired: [`NodeHandle::cluster_time`].
    pub now: WallMs,
    /// The number of keys in the snapshot. Set only if the reader comes from [`NodeHandle::counted_reader`].
    pub counted: Option<Arc<CountedKeys>>,
}

impl KeyReader<'_> {
    fn new(snapshot: Arc<dyn Snapshot>, now: WallMs) -> Self {
        Self { snapshot, staged: None, tentative: None, staged_keys: OnceCell::new(), now, counted: None }
    }

    /// Calls `read` with the snapshot's records, overlaid with the staged and tentative writes.
    pub fn with_records<T>(&self, read: impl FnOnce(&dyn KeyStates) -> T) -> T {
        match (self.staged, self.tentative) {
            (Some(staged), Some(tentative)) => read(&tentative.over(&staged.over(self.snapshot.records()))),
            (Some(staged), None) => read(&staged.over(self.snapshot.records())),
            (None, _) => read(self.snapshot.records()),
        }
    }

    /// Returns what a transaction needs to know about the op that its changes will become, such as its unique id. Returns `None`
    /// for a reader outside a transaction.
    pub fn op(&self) -> Option<OpSettings> {
        self.tentative.or(self.staged).map(StagedState::op)
    }

    /// Iterates over the keys that may differ from the snapshot, in order.
    pub fn staged_keys(&self, from: Bound<&str>) -> impl Iterator<Item = &Key> {
        let sort = || self.staged.into_iter().chain(self.tentative).flat_map(StagedState::keys).cloned().collect();
        self.staged_keys.get_or_init(sort).range::<str, _>((from, Bound::Unbounded))
    }
}

impl NodeHandle {
    /// Whether a key that has no value for `reader` may have had one at some time after the version vector `seen`. `WATCH` needs
    /// this to detect a key that was written and then deleted.
    pub fn may_have_had_value(
        &self,
        reader: &KeyReader<'_>,
        key: &str,
        seen: &VersionVector,
    ) -> Result<bool, StorageError> {
        let ancestry = self.view().ancestry.clone();
        let is_staged = reader.staged_keys(Bound::Included(key)).next().is_some_and(|staged| **staged == *key);
        let has_expired = reader.snapshot.siblings(key)?.deletable().any(|dot| !ancestry.covers(seen, dot));
        Ok(is_staged || has_expired || self.shared.recent_deletes.may_have(key, seen, &ancestry))
    }

    /// Returns the keys as of the last commit.
    pub fn reader(&self) -> Result<KeyReader<'static>, StorageError> {
        Ok(KeyReader::new(self.snapshot()?, self.cluster_time()))
    }

    /// Like [`reader`](Self::reader), with a [limit](Snapshot::limited) on the bytes that it reads from files.
    pub fn limited_reader(&self, file_bytes: usize) -> Result<KeyReader<'static>, StorageError> {
        Ok(KeyReader::new(self.snapshot()?.limited(file_bytes), self.cluster_time()))
    }

    /// Like [`reader`](Self::reader), but also counts the keys. That may read all keys, unless they [were just
    /// counted](super::key_counts::KeyCounter::until_counted).
    pub fn counted_reader(&self) -> Result<KeyReader<'static>, StorageError> {
        let now = self.cluster_time();
        let counted = Arc::new(self.disk().count_keys(now)?);
        Ok(KeyReader { counted: Some(counted.clone()), ..KeyReader::new(counted.snapshot.clone(), now) })
    }

    /// Runs `decide`, and stages its write as one op with `trace`. All other writes wait meanwhile. `bytes` is the expected size of
    /// the write: the transaction waits for a permit of that size, and fails with
    /// [`Overloaded`](crate::limits::permits::Overloaded) only if the write needs more. Returns once the op, and all that `decide`
    /// could read, is durable. An empty write makes no op.
    pub async fn transact<T, W, E>(
        &self,
        bytes: usize,
        trace: Option<TraceContext>,
        decide: impl FnOnce(&KeyReader<'_>) -> Result<(T, W), E> + Send + 'static,
    ) -> Result<(T, Option<TransactionOp>), E>
    where
        T: Send + 'static,
        W: Into<TransactionWrite>,
        E: From<SubmitError> + From<StorageError> + Send + 'static,
    {
        let (decided, mut decision) = oneshot::channel();
        let (report_staged, staged) = oneshot::channel();
        let node = self.clone();
        let transaction: Transaction = Box::new(move |staged, permit| {
            let mut write = None;
            let prepare = || -> Result<T, E> {
                let reader =
                    KeyReader { staged: Some(staged), ..KeyReader::new(node.snapshot()?, staged.cluster_time) };
                let (result, decided) = decide(&reader)?;
                let TransactionWrite { write: decided, growth } = decided.into();
                let kind = RequestKind::Decided { write: &decided, growth, expected: bytes };
                node.shared.admission.grant(Demand { kind, bytes: decided.size() }, permit)?;
                write = (!decided.is_empty()).then_some(Write { trace, ..decided });
                Ok(result)
            };
            // If the requester has gone, nobody needs the result.
            let _ = decided.send((prepare(), write.is_some(), staged.position));
            Some((write?, report_staged))
        });
        let permit = self.shared.admission.admit(Demand { kind: RequestKind::Transaction, bytes }).await?;
        // If the transaction writes nothing, the owner drops the request without a reply, and `written` is an error. So the code
        // below looks at `written` only if the transaction has produced a write.
        let written = self.submit(bytes, permit, |request| Command::Transaction(transaction, request))?.await;
        let (result, has_write, position) = decision.try_recv().map_err(|_| SubmitError::Stopping)?;
        let result = result?;
        if !has_write {
            self.durable_through(position).await?;
            return Ok((result, None));
        }
        let accepted = written.map_err(|_| SubmitError::Stopping)?.map_err(SubmitError::from)?;
        let staged = staged.await.map_err(|_| SubmitError::Stopping)?;
        Ok((result, Some(TransactionOp { dot: accepted.dot, staged })))
    }

    /// Call this after adding another client's write to a queued transaction, so that both share one op. For [group
    /// commit](crate::channels::group_commit), the added write counts like any other write.
    pub fn record_joined_write(&self) {
        self.shared.inbox.record_join();
    }

    /// Like [`transact`](Self::transact), but adds the op to the *tentative entry*: the Raft entry that the primary is computing.
    pub fn transact_on<T, W, E>(
        &self,
        entry: &mut TentativeEntry<'_>,
        trace: Option<TraceContext>,
        decide: impl FnOnce(&KeyReader<'_>) -> Result<(T, W), E>,
    ) -> Result<(T, Option<TransactionOp>), E>
    where
        W: Into<TransactionWrite>,
        E: From<SubmitError> + From<StorageError>,
    {
        let [staged, tentative] = entry.layers();
        let reader = KeyReader::new(self.snapshot()?, staged.cluster_time);
        let (result, decided) = decide(&KeyReader { staged: Some(staged), tentative: Some(tentative), ..reader })?;
        let TransactionWrite { write, growth } = decided.into();
        if write.is_empty() {
            return Ok((result, None));
        }
        let demand = Demand { kind: RequestKind::Proposed { write: &write, growth }, bytes: write.size() };
        self.shared.admission.admit_now(demand)?;
        let op = entry.write(Write { trace, ..write }).map_err(SubmitError::from)?;
        op.keys_without_resets.iter().for_each(|key| warn_of_resets(key));
        Ok((result, Some(TransactionOp { dot: op.dot, staged: Instant::now() })))
    }

    async fn durable_through(&self, position: u64) -> Result<(), SubmitError> {
        let mut view = self.views().subscribe();
        match view.wait_for(|view| view.position >= position || view.read_only).await {
            Ok(view) if view.position >= position => Ok(()),
            Ok(_) => Err(WriteError::ReadOnly.into()),
            Err(_) => Err(SubmitError::Stopping),
        }
    }
}
