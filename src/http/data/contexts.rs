//! The context of the current state. All reads until the next commit return the same one, so it is encoded once.

use std::sync::Arc;

use arc_swap::ArcSwap;
use axum::http::HeaderValue;
use causeway_protocol::causality::{CausalContext, VersionVector};
use causeway_protocol::format::context;

use crate::common::headers::context_value;

/// A context, as text and as a header.
pub(super) struct StateContext {
    vector: VersionVector,
    pub(super) text: String,
    pub(super) header: HeaderValue,
}

impl StateContext {
    fn of(vector: &VersionVector) -> Self {
        let text = context::encode(&CausalContext::of_state(vector.clone()));
        let header = context_value(&text);
        Self { vector: vector.clone(), text, header }
    }
}

/// Caches the last context.
pub(super) struct StateContexts(ArcSwap<StateContext>);

impl StateContexts {
    pub(super) fn new() -> Self {
        Self(ArcSwap::from_pointee(StateContext::of(&VersionVector::new())))
    }

    /// Returns the context of the state at `vector`.
    pub(super) fn of(&self, vector: &VersionVector) -> Arc<StateContext> {
        let last = self.0.load();
        if last.vector == *vector {
            return Arc::clone(&last);
        }
        let context = Arc::new(StateContext::of(vector));
        self.0.store(context.clone());
        context
    }
}
