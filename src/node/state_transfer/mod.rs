//! The node's part of a state transfer: it receives a peer's chunks, and records the progress in both directions.
//! `replication::state_transfer` sends the chunks.

mod progress;
mod receiver;

use causeway_protocol::format::state_transfer::{ChunkAnswer, ChunkOutcome, TransferChunk};
use causeway_protocol::replica::{Input, LinkId, PushAnswer, Rejection};
use causeway_storage::StorageError;
pub(super) use progress::Transfers;
pub use progress::{TransferProgress, TransferTotals};
pub(super) use receiver::TransferReceiver;
use receiver::{ChunkSpace, ReceiveStep};
use tokio::sync::oneshot;

use super::command::Command;
use super::disk_reserve::Spender;
use super::handle::{NodeHandle, PushError};

impl NodeHandle {
    /// Passes on a peer's answer to a chunk of this node's state.
    pub fn chunk_answered(&self, link: LinkId, answer: PushAnswer, accepted: bool) {
        self.feed(Input::ChunkAnswered { link, answer, accepted });
    }

    /// Sets the progress of this node's state transfer to a peer; `None` if there is none.
    pub fn set_transfer_progress(&self, link: LinkId, progress: Option<TransferProgress>) {
        self.shared.transfers.set_sending(link.0, progress);
    }

    /// Counts a chunk of this node's state that a peer took.
    pub fn chunk_sent(&self, keys: u64, bytes: u64) {
        self.shared.transfers.note_sent(keys, bytes);
    }

    /// Whether a state transfer to this node is under way. Costs nothing.
    pub fn is_receiving_state(&self) -> bool {
        self.shared.transfers.is_receiving_state()
    }

    /// Takes a chunk of a peer's state, encoded in `bytes`. Returns when the peer may send the next chunk; after the
    /// last one, when the state is installed. Continues even if the caller stops waiting.
    pub async fn receive_chunk(&self, chunk: TransferChunk, bytes: usize) -> Result<ChunkAnswer, PushError> {
        let node = self.clone();
        tokio::spawn(async move { node.take_chunk(chunk, bytes).await }).await.map_err(|_| PushError::Stopping)?
    }

    async fn take_chunk(self, chunk: TransferChunk, bytes: usize) -> Result<ChunkAnswer, PushError> {
        let push = chunk.push.clone();
        let answer = self.push(push.clone()).await?;
        if self.view().read_only {
            return Err(Rejection::ReadOnly.into());
        }
        let space = match self.take_disk_space(bytes, Spender::PeerState) {
            Ok(()) if self.has_room().is_ok() => ChunkSpace::Ample,
            Ok(()) => ChunkSpace::InReserve,
            Err(_) => ChunkSpace::Lacking,
        };
        let shared = self.shared.clone();
        let step = tokio::task::spawn_blocking(move || {
            let view = shared.view.borrow().clone();
            let (own, storage) = (shared.members.own, &*shared.storage);
            if shared.transfer_receiver.declines(&chunk, space, &view, storage) {
                // This answer ends the transfer. After a failure the peer would keep its snapshot, and the space of that.
                return Ok(ReceiveStep::Answer(ChunkOutcome::Busy { with: own }));
            }
            shared.transfer_receiver.take(chunk, bytes as u64, own, &view, storage)
        });
        let failed = |error: StorageError| PushError::Rejected(Rejection::Unreadable(error.to_string()));
        match step.await.map_err(|_| PushError::Stopping)?.map_err(failed)? {
            ReceiveStep::Answer(outcome) => Ok(ChunkAnswer { answer, outcome }),
            ReceiveStep::Complete(builder, progress) => {
                let (reply, outcome) = oneshot::channel();
                let install = Command::Install { builder, progress, reply };
                self.shared.commands.send(install).map_err(|_| PushError::Stopping)?;
                let outcome = outcome.await;
                self.shared.transfer_receiver.installed();
                outcome.map_err(|_| PushError::Stopping)?.map_err(failed)?;
                Ok(ChunkAnswer { answer: self.push(push).await?, outcome: ChunkOutcome::All })
            }
        }
    }
}
