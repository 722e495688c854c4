//! The calls of the consensus group. Like role reports, they have a thread of their own, so that load does not move the primary.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use causeway_consensus::{CallFailure, GroupNetwork};
use causeway_node::NodeHandle;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::task::JoinSet;

use super::transport::Transport;
use super::{ROLE_MARK, SenderOptions};

/// Twice the most nodes of a list. Members come and go, and their addresses must not add up.
const MAX_TRANSPORTS: usize = 200;

pub(super) struct GroupCalls {
    node: NodeHandle,
    options: SenderOptions,
    runtime: Handle,
    /// By URL. A member may be one that this node does not list.
    transports: Mutex<BTreeMap<String, Arc<Transport>>>,
}

impl GroupCalls {
    pub(super) fn new(node: NodeHandle, options: SenderOptions, runtime: Handle) -> Self {
        Self { node, options, runtime, transports: Mutex::default() }
    }

    fn transport(&self, url: &str) -> Arc<Transport> {
        let mut transports = self.transports.lock();
        if let Some(known) = transports.get(url) {
            return known.clone();
        }
        if transports.len() >= MAX_TRANSPORTS {
            transports.clear();
        }
        let transport = Arc::new(Transport::of(&self.node, url, &self.options).marking(ROLE_MARK));
        transports.entry(url.to_owned()).or_insert(transport).clone()
    }
}

impl GroupNetwork for GroupCalls {
    fn call(&self, url: &str, request: Bytes, timeout: Duration) -> BoxFuture<'static, Result<Vec<u8>, CallFailure>> {
        let transport = self.transport(url);
        let calling = async move {
            transport.group(request, timeout).await.map_err(|failure| {
                tracing::debug!(address = &*transport.url, "a call of the group has failed: {failure}");
                if failure.has_not_arrived() { CallFailure::NotDelivered } else { CallFailure::Unanswered }
            })
        };
        // A connection stays on the thread that has made it. Dropping the set ends the call.
        let mut task = JoinSet::new();
        task.spawn_on(calling, &self.runtime);
        async move { task.join_next().await.and_then(Result::ok).unwrap_or(Err(CallFailure::Unanswered)) }.boxed()
    }
}
