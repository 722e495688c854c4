//! Transactions: writes that depend on present values. The owner runs a function that reads keys and returns
//! changes, and stages these before it takes anything else. So a transaction is atomic on this node, and never retried.

use std::sync::Arc;

use tokio::sync::oneshot;

use super::admission::Permit;
use super::command::Command;
use super::disk_reserve::Spender;
use super::handle::{NodeHandle, SubmitError};
use crate::causality::{Dot, WallMs};
use crate::replica::{StagedState, TraceContext, Write, WriteError};
use crate::storage::{CountedKeys, Snapshot, StorageError};
use crate::types::{Key, KeyStates, OpSettings};

/// Runs on a writer thread, and returns the write to stage, if any.
pub(super) type Transaction = Box<dyn FnOnce(StagedState<'_>, &mut Permit) -> Option<Write> + Send>;

/// The keys of a node at one moment.
pub struct KeyReader<'a> {
    pub snapshot: Arc<dyn Snapshot>,
    /// In a transaction, the writes that wait for the disk.
    staged: Option<StagedState<'a>>,
    /// Cluster time.
    pub now: WallMs,
    /// The number of the snapshot's keys, if the reader was [made with it](NodeHandle::counted_reader).
    pub counted: Option<Arc<CountedKeys>>,
}

impl KeyReader<'_> {
    /// Calls `read` with all records.
    pub fn with_records<T>(&self, read: impl FnOnce(&dyn KeyStates) -> T) -> T {
        match self.staged {
            Some(staged) => read(&staged.over(self.snapshot.records())),
            None => read(self.snapshot.records()),
        }
    }

    /// Returns the settings of a transaction's op. Other readers make no op.
    pub fn op(&self) -> Option<OpSettings> {
        self.staged.map(StagedState::op)
    }

    /// Iterates over the keys that may differ from the snapshot.
    pub fn staged_keys(&self) -> impl Iterator<Item = &Key> {
        self.staged.into_iter().flat_map(StagedState::keys)
    }
}

impl NodeHandle {
    /// Returns the keys as of the last commit.
    pub fn reader(&self) -> Result<KeyReader<'static>, StorageError> {
        Ok(KeyReader { snapshot: self.snapshot()?, staged: None, now: self.cluster_time(), counted: None })
    }

    /// Like [`reader`](Self::reader), with the number of the keys. May [take long](Self::count_keys).
    pub fn counted_reader(&self) -> Result<KeyReader<'static>, StorageError> {
        let now = self.cluster_time();
        let counted = Arc::new(self.count_keys(now)?);
        Ok(KeyReader { snapshot: counted.snapshot.clone(), staged: None, now, counted: Some(counted) })
    }

    /// Runs `decide` and makes its write, with `trace`, as one op; all other writes wait meanwhile. `bytes` is its expected size:
    /// the transaction waits for a permit of that size, and is [`Overloaded`](super::Overloaded) only if it needs more.
    /// Returns once the op, and all that `decide` could read, is durable. An empty write has no op and no dot.
    pub async fn transact<T, E>(
        &self,
        bytes: usize,
        trace: Option<TraceContext>,
        decide: impl FnOnce(&KeyReader<'_>) -> Result<(T, Write), E> + Send + 'static,
    ) -> Result<(T, Option<Dot>), E>
    where
        T: Send + 'static,
        E: From<SubmitError> + From<StorageError> + Send + 'static,
    {
        let (decided, mut decision) = oneshot::channel();
        let node = self.clone();
        let transaction: Transaction = Box::new(move |staged, permit| {
            let mut write = None;
            let prepare = || -> Result<T, E> {
                let (snapshot, now) = (node.snapshot()?, staged.cluster_time);
                let reader = KeyReader { snapshot, staged: Some(staged), now, counted: None };
                let (result, decided) = decide(&reader)?;
                node.admit(&decided, bytes, permit)?;
                write = (!decided.is_empty()).then_some(Write { trace, ..decided });
                Ok(result)
            };
            // If the requester has gone, nobody needs the result.
            let _ = decided.send((prepare(), write.is_some(), staged.position));
            write
        });
        let permit = self.shared.writes.wait_for_permit(bytes).await;
        self.check_writable()?;
        // Without a write, the owner drops the request.
        let written = self.submit(bytes, permit, |request| Command::Transaction(transaction, request))?.await;
        let (result, has_write, position) = decision.try_recv().map_err(|_| SubmitError::Stopping)?;
        let result = result?;
        if !has_write {
            self.durable_through(position).await?;
            return Ok((result, None));
        }
        let accepted = written.map_err(|_| SubmitError::Stopping)?.map_err(SubmitError::from)?;
        Ok((result, Some(accepted.dot)))
    }

    /// Checks a write whose permit was given for `expected` bytes. A short command may rewrite a large value.
    fn admit(&self, write: &Write, expected: usize, permit: &mut Permit) -> Result<(), SubmitError> {
        self.check_peers_can_read(write)?;
        let bytes = write.size();
        if bytes > expected {
            permit.grow(bytes - expected)?;
        }
        Ok(self.take_disk_space(bytes, Spender::of_write(write))?)
    }

    async fn durable_through(&self, position: u64) -> Result<(), SubmitError> {
        let mut view = self.shared.view.clone();
        match view.wait_for(|view| view.position >= position || view.read_only).await {
            Ok(view) if view.position >= position => Ok(()),
            Ok(_) => Err(WriteError::ReadOnly.into()),
            Err(_) => Err(SubmitError::Stopping),
        }
    }
}
