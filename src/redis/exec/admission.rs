//! The waits of a batch for resources.

use causeway_protocol::replica::Write;
use causeway_protocol::types::key_name::database_of;

use super::batch::{BatchOrder, CommandBatch};
use crate::commands::CommandSpec;
use crate::limits::memory::{ALLOWANCE_BYTES, ReplyMemory};
use crate::limits::multi_op::{MultiOpLock, MultiOpRight};
use crate::retry::RetryReason;
use crate::server::ServerState;
use crate::server::forwarding::Forwarding;

/// Waits until replies of this size fit the memory budget.
pub(crate) async fn wait_for_reply_memory(server: &ServerState, bytes: usize) -> ReplyMemory {
    let mut lease = server.options.answers.lease(ALLOWANCE_BYTES);
    if !lease.try_take(bytes) {
        server.options.metrics.shared.delayed_answers.inc();
        tokio::select! {
            biased;
            () = lease.take(bytes) => {}
            () = server.slow_readers.keep_closing_for(bytes, &server.clients) => {}
        }
    }
    ReplyMemory::reserved(lease, bytes)
}

impl Forwarding {
    pub(crate) fn multi_op_lock(&self, order: BatchOrder) -> &MultiOpLock {
        if order == BatchOrder::Proposed { &self.proposed_multi_op } else { &self.multi_op }
    }

    /// Fails if a batch that has run on the owner would come between the ops of another command, or would let others come between its own.
    pub(crate) fn check_multi_op(&self, batch: &CommandBatch, write: Option<&Write>) -> Result<(), RetryReason> {
        let is_local = batch.order == BatchOrder::Local;
        if batch.multi_op == MultiOpRight::Exclusive || (is_local && !self.writes_standalone(batch, write)) {
            Ok(())
        } else if batch.result.session.is_partly_written() {
            Err(if is_local { RetryReason::Primary } else { RetryReason::MultiOpLock })
        } else if batch.multi_op == MultiOpRight::None && self.multi_op_lock(batch.order).is_taken() {
            Err(RetryReason::EndOfMultiOp)
        } else {
            Ok(())
        }
    }

    /// Whether a local batch may write to an ordered database of a node without peers.
    fn writes_standalone(&self, batch: &CommandBatch, write: Option<&Write>) -> bool {
        let written = write.iter().flat_map(|write| &write.entries).map(|(key, _)| database_of(key));
        self.standalone.databases != 0
            && batch.steps[batch.range.clone()].iter().any(|step| step.has(CommandSpec::writes_keys))
            && written.chain([batch.result.session.database]).any(|database| self.standalone.has(database))
    }
}
