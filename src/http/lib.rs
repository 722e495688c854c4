//! The client API. `docs/http/api.md` describes it for users.
//!
//! This crate checks each request against all limits, calls the [`NodeHandle`], and builds the response. An error response is a
//! *problem* (RFC 9457) with a stable `type`; [`problem::Kind`] lists them all. A rejected request has changed nothing, unless
//! the problem says otherwise.
//!
//! There are three groups of routes, each with its own state: [`data`], [`cluster`] and [`admin`]. They use [`common`],
//! and never each other. [`openapi`] describes them all.
//!
//! Invariants:
//! - A response's values and causal context are from one snapshot, taken after the node has reached the requested state.
//! - Unknown parameters, fields and conditions could change the meaning of a request, so they are rejected.
//! - Memory is bounded.
//! - This crate does not decide anything about causality, know how anything is stored, or talk to peers.

mod admin;
pub mod bodies;
mod cluster;
mod common;
pub mod console;
mod data;
mod openapi;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use axum::Router;
use axum::http::header::X_CONTENT_TYPE_OPTIONS;
use axum::http::{HeaderValue, Method, Uri};
use axum::response::{IntoResponse, Response};
use causeway_node::NodeHandle;
use causeway_status::Inspector;
use common::answers::AnswerMemory;
pub use common::hosts::AllowedHosts;
pub use common::metrics::HttpMetrics;
pub use common::options::{HttpLimits, HttpOptions};
use common::problem::{self, Kind, Problem};
pub use common::view::Resolve;
use common::{access, metrics, spans};
use tower::ServiceBuilder;
use tower::layer::layer_fn;
use tower_http::catch_panic::CatchPanicLayer;
use tower_http::set_header::SetResponseHeaderLayer;

/// Returns the router of a node's client API.
pub fn router(node: NodeHandle, inspector: Inspector, options: HttpOptions) -> Router {
    let options = Arc::new(options);
    let metrics = options.metrics.clone();
    let answers = Arc::new(AnswerMemory::new(options.answers.clone(), metrics.clone()));
    let scheme = if options.tls { "https" } else { "http" };
    let tracing = options.sampler.clone().map(|sampler| Arc::new(spans::Tracing { sampler, scheme }));
    let routes = data::router(node.clone(), inspector.clone(), options.clone(), answers.clone())
        .merge(cluster::router(node.clone(), inspector.clone(), options.clone(), answers.clone()))
        .merge(admin::router(node.clone(), inspector, options.clone(), answers))
        .merge(openapi::router(options.clone(), node.members().count))
        .method_not_allowed_fallback(wrong_method)
        .fallback(unknown_path)
        // Converts the fallback handlers into services now. Otherwise axum would convert them for each request.
        .with_state(())
        .layer(layer_fn(move |inner| access::guarded(inner, options.clone())));
    with_layers(routes, tracing, metrics)
}

/// Adds the layers that all routes share. A panic becomes an error response inside the request's span, so that the trace shows
/// it.
fn with_layers(routes: Router, tracing: Option<Arc<spans::Tracing>>, metrics: HttpMetrics) -> Router {
    let panics = CatchPanicLayer::custom(|_| {
        tracing::error!("a request hit a bug in this server");
        // The panic's message is on standard error already. It is not for clients.
        Problem::new(Kind::Internal, "the request hit a bug in this server; whether it changed anything is unknown")
            .into_response()
    });
    // Browsers must not run a response as a script. An attacker may have chosen the keys and values in it, and any page can load
    // it.
    let no_sniff = SetResponseHeaderLayer::overriding(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    // The layers are combined into one, because the router allocates a box per request for each layer.
    let around = ServiceBuilder::new().layer(no_sniff);
    match tracing {
        Some(tracing) => {
            let around = around.layer_fn(move |inner| metrics::counted(inner, metrics.clone()));
            routes.layer(around.layer_fn(move |inner| spans::traced(inner, tracing.clone())).layer(panics))
        }
        None => routes.layer(around.layer_fn(move |inner| metrics::counted(inner, metrics.clone())).layer(panics)),
    }
}

async fn unknown_path(uri: Uri) -> Problem {
    let detail = format!("there is nothing at '{}'; /openapi.json lists the routes", problem::shown(uri.path()));
    Problem::new(Kind::NotFound, detail)
}

async fn wrong_method(method: Method, uri: Uri) -> Response {
    // The router adds `Allow`.
    let detail = format!("{} does not take {}", uri.path(), problem::shown(method.as_str()));
    Problem::new(Kind::MethodNotAllowed, detail).into_response()
}
