//! `GET /metrics`: all metrics of the node, for Prometheus.

use axum::extract::{Request, State};
use axum::http::HeaderValue;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use prometheus::TextEncoder;

use super::SharedAdminState;
use crate::common::blocking::blocking;
use crate::common::problem::{Kind, Problem};
use crate::common::query;
use crate::common::refusals::refusals;
use crate::common::view::NO_STORE;

const PROMETHEUS_TEXT: HeaderValue = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");

refusals!(Refusals: query::NONE_KNOWN);

/// Get this node's metrics for Prometheus
#[utoipa::path(
    get, path = "/metrics", operation_id = "metrics", tag = "node",
    responses(
        (status = 200, description = "Prometheus' text format", body = String, content_type = "text/plain; version=0.0.4; charset=utf-8"),
        Refusals,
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
