//! Keeps slow work away from the threads that serve requests.

use opentelemetry::Context;

use super::problem::{Kind, Problem};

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
