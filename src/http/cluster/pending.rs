//! `GET /pending?peer=N`: the ops in this node's log that a peer lacks, and their keys. When these ops arrive at the peer, they
//! can create siblings only for these keys.

use std::collections::BTreeMap;

use axum::extract::{Request, State};
use axum::response::Response;
use causeway_protocol::causality::{Dot, NodeId};
use causeway_protocol::format;
use causeway_protocol::replica::OpRange;
use causeway_storage::BatchLimit;
use serde::Serialize;
use utoipa::ToSchema;

use super::{ClusterState, SharedClusterState};
use crate::common::problem::{self, Kind, Problem};
use crate::common::query::{bad_value, missing};
use crate::common::refusals::refusals;
use crate::common::view::{self, time};
use crate::common::{params, query};

/// A request reads only the first pending ops, up to this limit.
const SCAN_LIMIT: BatchLimit = BatchLimit { ops: 10_000, bytes: 8 << 20 };

/// The response names at most this many keys.
const MAX_KEYS: usize = 1_000;

/// The writes that a peer lacks.
#[derive(Serialize, ToSchema)]
#[schema(as = Pending)]
struct PendingView {
    peer: u32,
    ops: u64,
    bytes: u64,
    /// When the oldest of these writes was accepted.
    #[schema(required, format = DateTime)]
    oldest: Option<String>,
    keys: Vec<PendingKeyView>,
    keys_left_out: usize,
    /// How many pub/sub messages the writes publish, of those that were looked at.
    messages: usize,
    ops_looked_at: usize,
}

#[derive(Serialize, ToSchema)]
#[schema(as = PendingKey)]
struct PendingKeyView {
    key: String,
    /// The last of these writes that contains the key.
    dot: String,
}

refusals!(Refusals: query::REFUSALS, problem::OF_STORE, &[Kind::BadParameter, Kind::UnknownPeer]);

/// Show the writes that a peer lacks
///
/// Compares this node's log with what the peer last reported. Only the keys in the response can get siblings there.
#[utoipa::path(
    get, path = "/pending", operation_id = "pending", tag = "cluster",
    params(params::PeerParam),
    responses((status = 200, description = "The writes that the peer lacks", body = PendingView), Refusals),
)]
pub(super) async fn pending(State(state): SharedClusterState, request: Request) -> Result<Response, Problem> {
    let [peer] = query::params(request.uri().query(), ["peer"])?;
    let text = peer.ok_or_else(|| missing("peer", "the id of a peer"))?;
    let peer = text.parse().map_err(|_| bad_value("peer", &text, "the id of a peer"))?;
    state.answers.clone().make(0, move || Ok(view::json(&report(&state, NodeId(peer))?))).await
}

fn report(state: &ClusterState, peer: NodeId) -> Result<PendingView, Problem> {
    let view = state.node.view();
    let link = view.links.iter().find(|link| link.node == Some(peer)).ok_or_else(|| {
        let detail = format!("this node knows no peer {}; GET /status lists its peers", peer.0);
        Problem::new(Kind::UnknownPeer, detail).with("peer", peer.0)
    })?;
    let lacks = view.lacks(link);
    let stored = state.node.disk().ops(&lacks, SCAN_LIMIT)?;
    let mut keys: BTreeMap<&str, Dot> = BTreeMap::new();
    let mut messages = 0;
    for op in &stored {
        let outline = format::op::outline(&op.bytes);
        let outline =
            outline.map_err(|error| Problem::new(Kind::StorageUnreadable, format!("op {}: {error}", op.dot)))?;
        messages += outline.message_count();
        keys.extend(outline.keys().map(|key| (key, op.dot)));
    }
    let keys_left_out = keys.len().saturating_sub(MAX_KEYS);
    let shown = keys.into_iter().take(MAX_KEYS);
    Ok(PendingView {
        peer: peer.0,
        ops: lacks.iter().map(OpRange::count).sum(),
        bytes: state.node.disk().op_bytes(&lacks)?,
        oldest: state.inspector.oldest(&lacks)?.map(time),
        keys: shown.map(|(key, dot)| PendingKeyView { key: key.to_string(), dot: dot.to_string() }).collect(),
        keys_left_out,
        messages,
        ops_looked_at: stored.len(),
    })
}
