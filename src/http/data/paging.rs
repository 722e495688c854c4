//! The parameters of a page of keys.

use std::borrow::Cow;

use axum::http::HeaderMap;

use super::DataState;
use super::session::RequestSession;
use crate::common::access::KeyAccess;
use crate::common::problem::Problem;
use crate::common::query::bad_value;

/// The keys that a client asks for.
pub(super) struct KeyRange {
    pub(super) prefix: String,
    /// Only keys after this one.
    pub(super) after: Option<String>,
    /// The most keys on the page.
    pub(super) limit: usize,
}

impl KeyRange {
    /// Parses the parameters, and waits for the state that the request asks for.
    pub(super) async fn of(
        state: &DataState,
        [prefix, after, limit]: [Option<Cow<'_, str>>; 3],
        headers: &HeaderMap,
        access: KeyAccess,
    ) -> Result<Self, Problem> {
        access.to_prefix(prefix.as_deref().unwrap_or_default())?;
        let limit = page_limit(limit.as_deref(), state.options.limits.page_keys)?;
        RequestSession::of(headers, &state.options)?.reached(&state.node).await?;
        let (prefix, after) = (prefix.unwrap_or_default().into_owned(), after.map(|after| after.into_owned()));
        Ok(Self { prefix, after, limit })
    }
}

pub(super) fn page_limit(parameter: Option<&str>, max: usize) -> Result<usize, Problem> {
    let Some(text) = parameter else { return Ok(max.min(100)) };
    let limit = text.parse().ok().filter(|limit| (1..=max).contains(limit));
    limit.ok_or_else(|| bad_value("limit", text, &format!("a number from 1 to {max}")).with("limit", max))
}
