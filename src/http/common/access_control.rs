//! Checks the host name, origin and token of every request before its body is read.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::sync::Arc;
use std::task::{self, Poll};

use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use futures_util::future::Either;
use tower::layer::layer_fn;
use tower::{Layer, Service};

use super::access;
use super::options::HttpOptions;

pub(crate) fn layer<S>(options: Arc<HttpOptions>) -> impl Layer<S, Service = AccessControl<S>> + Clone {
    layer_fn(move |inner| AccessControl { inner, options: options.clone() })
}

/// Passes admitted requests on, and refuses the others.
#[derive(Clone)]
pub(crate) struct AccessControl<S> {
    inner: S,
    options: Arc<HttpOptions>,
}

impl<S> Service<Request> for AccessControl<S>
where
    S: Service<Request, Response = Response, Error = Infallible>,
{
    type Response = Response;
    type Error = Infallible;
    type Future = Either<Ready<Result<Response, Infallible>>, S::Future>;

    fn poll_ready(&mut self, context: &mut task::Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: Request) -> Self::Future {
        let HttpOptions { hosts, clients, metrics, .. } = &*self.options;
        match hosts.check(&request).and_then(|()| access::admit(clients, metrics, &mut request)) {
            Ok(()) => Either::Right(self.inner.call(request)),
            Err(problem) => {
                metrics.access_denied(problem.kind());
                Either::Left(ready(Ok(problem.into_response())))
            }
        }
    }
}
