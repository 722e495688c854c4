//! The routes that monitoring systems poll.
//!
//! - `/livez`: whether the process runs.
//! - `/readyz`: whether the node accepts reads and writes. Like `/livez`, it needs no peer.
//! - `/readyz/strict`: whether the node has also caught up, and its disk responds.
//! - `/readyz/redis`: whether a load balancer should send Redis clients here.
//! - `/metrics`: all metrics of the node, for Prometheus.
//!
//! With ordered databases, `/readyz/strict` fails after a start until the node is a Raft voter and has caught up. So a rolling
//! restart keeps a quorum. But a node must stay in service for HTTP without a quorum. So the check also passes if the node
//! reaches no node that has a primary, if the group can't admit the node yet, or if Raft has stopped on the node. A later loss of
//! the quorum does not fail the check.

use axum::extract::{RawQuery, Request, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderName, HeaderValue};
use axum::response::{IntoResponse, Response};
use causeway_node::{CatchUp, Draining, NodeRemoved, ServiceState, WriteBlock};
use causeway_protocol::causality::MAX_INCARNATIONS;
use prometheus::TextEncoder;

use super::SharedAdminState;
use crate::common::problem::{Kind, Problem};
use crate::common::refusals::refusals;
use crate::common::view::NO_STORE;
use crate::common::{blocking, query};

/// The response to a health check that passes.
type Healthy = ([(HeaderName, HeaderValue); 1], &'static str);

const HEALTHY: Healthy = ([(CACHE_CONTROL, NO_STORE)], "ok");

refusals!(LiveRefusals: &[]);

/// Check whether the process runs
///
/// The response is `200` as long as the process can respond. A query is ignored.
#[utoipa::path(
    get, path = "/livez", operation_id = "livez", tag = "node",
    responses(
        (status = 200, description = "`ok`", body = String, content_type = "text/plain; charset=utf-8"),
        LiveRefusals,
    ),
)]
pub(super) async fn live() -> Healthy {
    HEALTHY
}

const NOT_READY: &[Kind] =
    &[Kind::ReadOnly, Kind::TooManyIncarnations, Kind::Draining, Kind::InsufficientStorage, Kind::CatchingUp];

refusals!(ReadyRefusals: NOT_READY);

/// Check whether the node accepts reads and writes
///
/// Fails after a failed commit, if the node's id was started too often, while it is being drained, while the disk has too little space for
/// writes, or once the other nodes have removed it. Also fails at a node that has never caught up, if a peer belongs to another cluster.
/// Needs no peer, so a loading node passes. A query is ignored.
#[utoipa::path(
    get, path = "/readyz", operation_id = "readyz", tag = "node",
    responses(
        (status = 200, description = "`ok`", body = String, content_type = "text/plain; charset=utf-8"),
        ReadyRefusals,
    ),
)]
pub(super) async fn ready(State(state): SharedAdminState) -> Result<Healthy, Problem> {
    let view = state.node.view();
    if view.read_only {
        let detail = "a commit failed, or the data directory is gone: the log has the cause. This node still serves reads, \
                      and accepts writes again after a restart";
        return Err(Problem::new(Kind::ReadOnly, detail));
    }
    if view.out_of_incarnations {
        let detail = "this node's id has used all its incarnations; this node still serves reads, and a node with \
                      another id must replace it";
        return Err(Problem::new(Kind::TooManyIncarnations, detail).with("limit", MAX_INCARNATIONS));
    }
    if state.node.health().is_removed() {
        return Err(Problem::new(Kind::ReadOnly, NodeRemoved.to_string()));
    }
    if state.node.health().slots_differ() {
        return Err(Problem::new(Kind::ReadOnly, WriteBlock::SlotsDiffer.to_string()));
    }
    if state.node.health().is_foreign() {
        let detail =
            "this node has never caught up, and its data is not that of its peers' cluster: see 'causeway status'";
        return Err(Problem::new(Kind::CatchingUp, detail));
    }
    if state.node.health().is_draining() {
        return Err(Draining.into());
    }
    state.node.health().has_capacity()?;
    Ok(HEALTHY)
}

refusals!(StrictRefusals: NOT_READY, &[Kind::DiskStalled]);

/// Check whether the node is ready and has caught up
///
/// Fails like `/readyz`, and also until the node has caught up, since its start, with the peers that it reaches. A node that is
/// partitioned passes, unless it is loading. A node that has never caught up also fails while a peer responds but sends nothing. A
/// node with ordered databases also fails after its start until it votes and has caught up with their primary, or has found that no
/// primary admits it.
///
/// It also fails while the node has been waiting for its disk for over 10 s.
///
/// With the query `stand_in=1`, a node that can serve reads passes as long as no peer is serving. That applies if its disk is full,
/// broken or stalled, or if it catches up with a peer that has responded late. Any other query is ignored.
#[utoipa::path(
    get, path = "/readyz/strict", operation_id = "readyz_strict", tag = "node",
    responses(
        (status = 200, description = "`ok`", body = String, content_type = "text/plain; charset=utf-8"),
        StrictRefusals,
    ),
)]
pub(super) async fn strictly_ready(state: SharedAdminState, RawQuery(query): RawQuery) -> Result<Healthy, Problem> {
    if query.as_deref() == Some("stand_in=1") && state.inspector.availability().without_quorum {
        return Ok(HEALTHY);
    }
    let healthy = ready(state.clone()).await?;
    let health = state.node.health();
    if let Some(waited) = health.disk_stall() {
        let detail = format!("the disk has not responded for {} s: writes wait, and reads continue", waited.as_secs());
        return Err(Problem::new(Kind::DiskStalled, detail));
    }
    health.check_join().map_err(|stalled| Problem::new(Kind::CatchingUp, stalled.to_string()))?;
    health.check_loaded()?;
    // The error message says whether the node is waiting for its peers' writes or for its Raft group. Choose the message before
    // checking whether the node is waiting at all. In the other order, the wait could end between the two steps, and the message
    // could then give the wrong reason.
    let detail = if health.catch_up() != CatchUp::UnderWay && health.awaits_group() {
        "this node waits for the Raft group of its ordered databases: it has no primary yet, does not vote yet, or lags"
    } else {
        "this node may still lack writes from before its start"
    };
    if health.state() == ServiceState::CatchingUp {
        return Err(Problem::new(Kind::CatchingUp, detail));
    }
    Ok(healthy)
}

/// Check whether Redis clients should use this node
///
/// Passes like `/readyz/strict?stand_in=1`, but fails while the node rejects the writes of ordered databases, because it has no
/// quorum or is far behind. Sentinel and the role in `INFO` follow the same rule. A query is ignored.
#[utoipa::path(
    get, path = "/readyz/redis", operation_id = "readyz_redis", tag = "node",
    responses(
        (status = 200, description = "`ok`", body = String, content_type = "text/plain; charset=utf-8"),
        StrictRefusals,
    ),
)]
pub(super) async fn ready_for_redis(state: SharedAdminState) -> Result<Healthy, Problem> {
    if state.inspector.availability().for_redis {
        return Ok(HEALTHY);
    }
    let _ = strictly_ready(state, RawQuery(None)).await?;
    let detail = "this node rejects the writes of ordered databases: it has no quorum, is far behind, or is stopping";
    Err(Problem::new(Kind::ReadOnly, detail))
}

const PROMETHEUS_TEXT: HeaderValue = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");

refusals!(MetricsRefusals: query::NONE_KNOWN);

/// Get this node's metrics for Prometheus
#[utoipa::path(
    get, path = "/metrics", operation_id = "metrics", tag = "node",
    responses(
        (status = 200, description = "Prometheus' text format", body = String, content_type = "text/plain; version=0.0.4; charset=utf-8"),
        MetricsRefusals,
    ),
)]
pub(super) async fn metrics(State(state): SharedAdminState, request: Request) -> Result<Response, Problem> {
    let [] = query::params(request.uri().query(), [])?;
    let headers = [(CONTENT_TYPE, PROMETHEUS_TEXT), (CACHE_CONTROL, NO_STORE)];
    // Some metrics are computed now, and may read from the disk.
    let text = blocking(move || {
        let families = state.options.metrics.registry().gather();
        TextEncoder::new().encode_to_string(&families).map_err(|error| Problem::new(Kind::Internal, error.to_string()))
    });
    Ok((headers, text.await?).into_response())
}
