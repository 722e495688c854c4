//! Converts the result of a forwarded batch into the response that the primary sends to the client's node.

use causeway_node::WaitTarget;
use causeway_protocol::format::forwarding::{AwaitedKeys, BatchOutcome, BatchReplies};
use causeway_protocol::types::CollectionType;
use tokio::time::Instant;

use super::batch::BatchResult;
use crate::clients::session::BlockedPop;
use crate::server::ServerState;

pub(crate) fn outcome_of(server: &ServerState, result: BatchResult) -> BatchOutcome {
    let BatchResult { finished, replies, mut session, dot, .. } = result;
    server.options.metrics.record_refusals(&replies, server.inspector.incidents());
    BatchOutcome::Ran(BatchReplies {
        finished,
        bytes: replies.bytes.into(),
        errors: replies.errors.into_iter().map(Into::into).collect(),
        dot,
        database: session.database as u8,
        watches: session.watched.is_some(),
        awaited: session.take_blocked().map(|pop| awaited_keys(&pop)),
    })
}

fn awaited_keys(pop: &BlockedPop) -> AwaitedKeys {
    let (kind, group) = match pop.waiter.awaited() {
        WaitTarget::Element(kind) => (*kind, None),
        WaitTarget::Delivery(group) => (CollectionType::Stream, Some(group.to_vec().into())),
        WaitTarget::Entry => (CollectionType::Stream, None),
    };
    AwaitedKeys {
        keys: pop.waiter.keys().iter().map(ToString::to_string).collect(),
        kind: kind as u8,
        group,
        timeout_ms: pop.deadline.saturating_duration_since(Instant::now()).as_millis() as u64,
    }
}
