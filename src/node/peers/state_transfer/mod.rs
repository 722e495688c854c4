//! The node's side of a state transfer: it receives a peer's chunks, and records the progress in both directions.
//! `replication::state_transfer` sends the chunks.

mod progress;
mod receiver;

pub use progress::{TransferProgress, TransferTotals, Transfers};
pub(crate) use receiver::{ChunkSpace, ReceiveAction, ReceivingNode, TransferReceiver};
