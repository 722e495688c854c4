//! Hands the pub/sub messages of visible ops to this node's subscribers.
//!
//! An op becomes visible once, after its dependencies, so its messages are delivered once and in causal order. The ops that a node
//! replays at its start, or that a state transfer covers, deliver nothing.

use std::sync::{Arc, OnceLock};

use causeway_protocol::causality::Dot;
use causeway_protocol::types::{Key, Message};

/// Delivers pub/sub messages and invalidations to a node's clients. The owner and the committer call it, so its methods must return
/// at once.
pub trait MessageSink: Send + Sync + 'static {
    /// Delivers the pub/sub messages of an op. At this point the op is visible to readers, but the client that wrote it has not got
    /// its response yet.
    fn deliver(&self, messages: &[Message]);

    /// Reports messages that have arrived too late to be delivered. The sink must let their subscribers know that they missed
    /// messages.
    fn skip(&self, messages: &[Message]);

    /// Signals that subscribers may have missed messages, because the node has installed a state transfer or a commit has failed.
    fn lose(&self);

    /// Whether a subscription may match a keyspace notification.
    fn has_event_subscribers(&self) -> bool;

    /// Whether a client tracks keys for client-side caching, and so needs invalidations.
    fn has_trackers(&self) -> bool;

    /// Reports changed keys, so that client-side caches can drop them. For a commit, this call returns before the published view
    /// includes the commit's ops.
    fn invalidate(&self, changes: KeyChanges<'_>);
}

pub enum KeyChanges<'a> {
    Written(Dot, &'a [Key]),
    Expired(&'a [Key]),
    /// Any key may have changed, as after the flush of a database.
    All,
}

/// Holds the sink for the node's subscribers. There is no sink if the node has no Redis port.
#[derive(Default)]
pub struct MessageOutlet(OnceLock<Arc<dyn MessageSink>>);

impl MessageOutlet {
    /// Sends all later messages to `sink`. A node has one sink; further calls have no effect.
    pub fn set_sink(&self, sink: Arc<dyn MessageSink>) {
        self.0.get_or_init(|| sink);
    }

    pub(crate) fn sink(&self) -> Option<&dyn MessageSink> {
        self.0.get().map(Arc::as_ref)
    }
}
