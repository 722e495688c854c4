//! Sends the calls of the consensus group. They run on a thread that serves no clients, so that load from clients does not delay
//! heartbeats and cause an election. The polls for [Sentinel roles](super::roles) share that thread.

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

/// Limits the cached transports, so that those of former members don't pile up. This is twice the largest number of nodes in a cluster.
const MAX_TRANSPORTS: usize = 200;

pub(super) struct GroupCalls {
    node: NodeHandle,
    options: SenderOptions,
    runtime: Handle,
    /// The transports by URL. They are made on demand, because the group may have members that this node's list of peers lacks.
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
    fn call(
        &self,
        url: &str,
        request: Vec<Bytes>,
        timeout: Duration,
    ) -> BoxFuture<'static, Result<Vec<u8>, CallFailure>> {
        let transport = self.transport(url);
        let calling = async move {
            transport.group(request, timeout).await.map_err(|failure| {
                tracing::debug!(address = &*transport.url, "a call of the group has failed: {failure}");
                if failure.has_not_arrived() { CallFailure::NotDelivered } else { CallFailure::Unanswered }
            })
        };
        // The call runs on the group's runtime, because a connection stays on the thread that opened it. If the caller drops the
        // future, the `JoinSet` aborts the call.
        let mut task = JoinSet::new();
        task.spawn_on(calling, &self.runtime);
        async move { task.join_next().await.and_then(Result::ok).unwrap_or(Err(CallFailure::Unanswered)) }.boxed()
    }
}
