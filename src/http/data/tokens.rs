//! The token of the current state. All reads until the next commit return the same one, so it is encoded once.

use std::sync::Arc;

use arc_swap::ArcSwap;
use axum::http::HeaderValue;

use crate::causality::{CausalContext, VersionVector};
use crate::format::token;
use crate::http::common::headers::token_value;

/// A token, as text and as a header.
pub(super) struct StateToken {
    vector: VersionVector,
    pub(super) text: String,
    pub(super) header: HeaderValue,
}

impl StateToken {
    fn of(vector: &VersionVector) -> Self {
        let text = token::encode(&CausalContext::of_state(vector.clone()));
        let header = token_value(&text);
        Self { vector: vector.clone(), text, header }
    }
}

/// Caches the last token.
pub(super) struct StateTokens(ArcSwap<StateToken>);

impl StateTokens {
    pub(super) fn new() -> Self {
        Self(ArcSwap::from_pointee(StateToken::of(&VersionVector::new())))
    }

    /// Returns the token of the state at `vector`.
    pub(super) fn of(&self, vector: &VersionVector) -> Arc<StateToken> {
        let last = self.0.load();
        if last.vector == *vector {
            return Arc::clone(&last);
        }
        let token = Arc::new(StateToken::of(vector));
        self.0.store(token.clone());
        token
    }
}
