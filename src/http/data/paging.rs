//! The parameters of a page of keys, and the walk over its keys.

use std::borrow::Cow;

use axum::http::HeaderMap;

use super::DataState;
use super::session::RequestSession;
use crate::http::common::access::KeyAccess;
use crate::http::common::problem::Problem;
use crate::http::common::query::bad_value;
use crate::storage::{FetchSize, MAX_STEP, Snapshot, StorageError};
use crate::types::Siblings;

/// The most conflicts that are fetched at once. A key with many siblings of a megabyte can fill an answer alone.
const MAX_CONFLICTS_STEP: usize = 16;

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

/// A key with its stored siblings, which may have expired.
type StoredKey = (String, Siblings);

/// Iterates over the keys of the range. It continues after the limit, because the caller may skip keys.
pub(super) fn keys(snapshot: &dyn Snapshot, range: KeyRange) -> impl Iterator<Item = Result<StoredKey, StorageError>> {
    walk(range, FetchSize(MAX_STEP), MAX_STEP, |prefix, after, count| snapshot.keys(prefix, after, count))
}

/// Like [`keys`], but only for keys with several stored values.
pub(super) fn conflicts(
    snapshot: &dyn Snapshot,
    range: KeyRange,
) -> impl Iterator<Item = Result<StoredKey, StorageError>> {
    walk(range, FetchSize(1), MAX_CONFLICTS_STEP, |prefix, after, count| snapshot.conflicts(prefix, after, count))
}

fn walk(
    KeyRange { prefix, mut after, limit }: KeyRange,
    mut step: FetchSize,
    max_step: usize,
    fetch: impl Fn(&str, Option<&str>, usize) -> Result<Vec<StoredKey>, StorageError>,
) -> impl Iterator<Item = Result<StoredKey, StorageError>> {
    // A caller that skips nothing takes one key more than its page shows, to know whether another page follows.
    let mut expected = limit + 1;
    let (mut fetched, mut is_last) = (Vec::new().into_iter(), false);
    std::iter::from_fn(move || {
        if fetched.as_slice().is_empty() && !is_last {
            let count = step.0.min(if expected > 0 { expected.min(max_step) } else { max_step });
            let found = match fetch(&prefix, after.as_deref(), count) {
                Ok(found) => found,
                Err(error) => return Some(Err(error)),
            };
            step.adapt(&found);
            expected = expected.saturating_sub(count);
            is_last = found.len() < count;
            after = found.last().map(|(key, _)| key.clone());
            fetched = found.into_iter();
        }
        fetched.next().map(Ok)
    })
}
