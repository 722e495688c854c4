//! Receives the chunks of a peer's state. After the last chunk, asks the owner to install the state.

use causeway_protocol::format::state_transfer::{ChunkAnswer, ChunkOutcome, TransferChunk};
use causeway_protocol::replica::Rejection;
use causeway_storage::{StateBuilder, StorageError};
use tokio::sync::oneshot;

use super::{NodeHandle, PushError};
use crate::admission::{Demand, RequestKind, SubmitError};
use crate::channels::command::Command;
use crate::clock::wall_now;
use crate::peers::state_transfer::{ChunkSpace, ReceiveAction, ReceivingNode, TransferProgress};

impl NodeHandle {
    /// Processes a chunk of a peer's state; `bytes` is its encoded size. Returns when the peer may send the next chunk, or after
    /// the last chunk when the state is installed. Continues even if the caller stops waiting.
    pub async fn receive_chunk(&self, chunk: TransferChunk, bytes: usize) -> Result<ChunkAnswer, PushError> {
        let node = self.clone();
        tokio::spawn(async move { node.take_chunk(chunk, bytes).await }).await.map_err(|_| PushError::Stopping)?
    }

    async fn take_chunk(self, chunk: TransferChunk, bytes: usize) -> Result<ChunkAnswer, PushError> {
        let push = chunk.push.clone();
        let answer = self.push(push.clone()).await?;
        let kind = RequestKind::Chunk { is_last: chunk.is_last };
        let (space, _permit) = match self.shared.admission.admit(Demand { kind, bytes }).await {
            Ok(permit) if self.health().has_capacity().is_ok() => (ChunkSpace::Ample, Some(permit)),
            Ok(permit) => (ChunkSpace::InReserve, Some(permit)),
            Err(SubmitError::DiskFull(_)) => (ChunkSpace::Lacking, None),
            Err(refusal) => return Err(refusal.into()),
        };
        let shared = self.shared.clone();
        let receiving = tokio::task::spawn_blocking(move || {
            let view = shared.views.latest().clone();
            let own = shared.members.own;
            let storage = &*shared.storage;
            if shared.transfer_receiver.declines(&chunk, space, &view, storage) {
                // Responds with `Busy`, which makes the peer end the transfer. If this returned an error, the peer would keep its
                // snapshot, and the disk space that the snapshot pins.
                return Ok(ReceiveAction::Answer(ChunkOutcome::Busy { with: own }));
            }
            let node = ReceivingNode { own, storage, inbox: &shared.inbox, memory_pool: &shared.admission.memory_pool };
            shared.transfer_receiver.take(chunk, bytes as u64, &view, &node)
        });
        match receiving.await.map_err(|_| PushError::Stopping)?.map_err(failed)? {
            ReceiveAction::Answer(outcome) => Ok(ChunkAnswer { answer, outcome }),
            ReceiveAction::Complete(builder, progress) => {
                self.install(builder, progress).await?;
                Ok(ChunkAnswer { answer: self.push(push).await?, outcome: ChunkOutcome::All })
            }
        }
    }

    async fn install(&self, builder: Box<StateBuilder>, progress: TransferProgress) -> Result<(), PushError> {
        // Takes the lock for large work. The installation replays this node's newest ops onto the keys that the state transfer has
        // delivered, and these ops may be large.
        let _guard = self.memory_pool().large_work_lock().lock_owned().await;
        let (reply, outcome) = oneshot::channel();
        self.shared.inbox.send(Command::Install { builder, reply }).map_err(|_| PushError::Stopping)?;
        let outcome = outcome.await;
        let TransferProgress { peer, began, keys, bytes, .. } = progress;
        let took_ms = wall_now().0.saturating_sub(began.0);
        match &outcome {
            Ok(Ok(())) => tracing::info!(%peer, keys, bytes, took_ms, "a peer's state was merged into this node's"),
            Ok(Err(error)) => tracing::error!(%peer, %error, "a peer's state could not be installed"),
            Err(_) => {}
        }
        self.shared.transfer_receiver.installed();
        outcome.map_err(|_| PushError::Stopping)?.map_err(failed)
    }
}

fn failed(error: StorageError) -> PushError {
    PushError::Rejected(Rejection::Unreadable(error.to_string()))
}
