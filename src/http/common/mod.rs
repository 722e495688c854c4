//! The modules that all groups of routes use: access control, parsers, limits, errors, metrics and spans. They import no
//! handler.

pub(super) mod access;
pub(super) mod answers;
pub(super) mod body;
pub(super) mod encoding;
pub(super) mod headers;
pub(super) mod hosts;
pub(super) mod json;
pub(super) mod metrics;
pub(super) mod options;
pub(super) mod params;
pub(super) mod problem;
pub(super) mod query;
pub(super) mod refusals;
pub(super) mod routes;
pub(super) mod spans;
pub(super) mod sse;
pub(super) mod ttl;
pub(super) mod values;
pub(super) mod view;

use std::convert::Infallible;

use axum::extract::Request;
use axum::response::Response;
use opentelemetry::Context;
use tower::Service;

use self::problem::{Kind, Problem};

/// A route, wrapped in zero or more layers. An axum route is always ready, so a layer need not call `poll_ready`.
pub(crate) trait RouteService<B>:
    Service<Request, Response = Response<B>, Error = Infallible, Future: Send> + Clone + 'static
{
}

impl<S, B> RouteService<B> for S where
    S: Service<Request, Response = Response<B>, Error = Infallible, Future: Send> + Clone + 'static
{
}

/// Runs `work`, which may read much from the disk, on a blocking thread, as part of the request's trace.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Problem> + Send + 'static,
) -> Result<T, Problem> {
    let context = Context::current();
    let traced = move || {
        let _trace = context.attach();
        work()
    };
    tokio::task::spawn_blocking(traced).await.unwrap_or_else(|_| {
        Err(Problem::new(Kind::Internal, "the request hit a bug in this server; it changed nothing"))
    })
}
