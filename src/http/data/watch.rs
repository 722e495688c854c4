//! `GET /watch`: every change of a prefix or a key, exactly once and in causal order, as server-sent events.
//!
//! A watch reads this node's op log. In the log, each op comes after all its dependencies, and keeps its position across
//! restarts. So a client can resume with a [`Cursor`]: a log, a position in it, and the op at that position. The node stores
//! nothing for the client.
//!
//! A watch reads a small batch when the [`dispatcher`] has found new ops for it, and the client has received the previous batch. So
//! a slow client costs no more than a fast one.

mod change;
mod collections;
mod cursor;
mod dispatcher;
mod log;

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::{Request, State};
use axum::response::Response;
use causeway_node::NodeHandle;
use causeway_protocol::causality::Dot;
use causeway_protocol::replica::{LEAP, View};
use causeway_storage::BatchLimit;
use serde::Serialize;
use serde_json::json;
use tokio::time::{Instant, timeout_at};

use self::change::{LoggedChange, WatchedKeys};
use self::collections::{CollectionDetail, CollectionReader};
use self::cursor::Cursor;
pub(super) use self::cursor::ProcessId;
pub(super) use self::dispatcher::WatchDispatcher;
use self::dispatcher::{UnreadOps, WatchRegistration};
use self::log::ChangeBatch;
pub(super) use self::log::WatchedLog;
use super::session::ReadScope;
use super::{DataState, SharedDataState};
use crate::common::access::KeyAccess;
use crate::common::params::Cursors;
use crate::common::problem::{self, Kind, Problem};
use crate::common::refusals::refusals;
use crate::common::sse::{self, EventName, EventSender, StreamEnd};
use crate::common::{blocking, query};

/// Events are sent together in pieces of about this size.
const PIECE_BYTES: usize = 64 << 10;

/// How many watches may read collections at once.
pub(super) const COLLECTION_READERS: usize = 4;

refusals!(
    Refusals: query::REFUSALS, problem::OF_STORE,
    &[Kind::BadParameter, Kind::BadCursor, Kind::CursorGone, Kind::CatchingUp, Kind::Stopping]
);

/// Watch the changes of a prefix or a key
///
/// Reports every change exactly once and in causal order, as server-sent events: `start`, then `change` for each write,
/// `cursor` when nothing has changed for long, and `closed` or `reset` as the last. A client can resume after any event
/// but the last by its `id`.
#[utoipa::path(
    get, path = "/watch", operation_id = "watch", tag = "data",
    params(
        ("prefix" = Option<String>, Query, description = "Only keys with this prefix"),
        Cursors,
        ("key" = Option<String>, Query, description = "Only this key; not together with `prefix`", min_length = 1),
        ("collections" = Option<String>, Query, pattern = "^(whole|count)$",
            description = "`count`: an event has the number of a collection's elements, and not its contents. The default is `whole`"),
        ("latest" = Option<u16>, Query, maximum = 65535,
            description = "Without a cursor, begin so many writes back, as far as the log has them. Writes to other keys count, too"),
    ),
    responses((status = 200, description = "Events", body = sse::ServerSentEvent, content_type = "text/event-stream"), Refusals),
)]
pub(super) async fn watch(State(state): SharedDataState, request: Request) -> Result<Response, Problem> {
    state.node.health().until_recovered().await;
    let [prefix, key, after, collections, latest] =
        query::params(request.uri().query(), ["prefix", "key", "after", "collections", "latest"])?;
    let latest = latest.as_deref().map_or(Ok(0), |text| {
        text.parse::<u16>().map_err(|_| query::bad_value("latest", text, "a number from 0 to 65535"))
    })?;
    let detail = CollectionDetail::parse(collections.as_deref())?;
    let keys = watched_keys(prefix.as_deref(), key.as_deref(), &KeyAccess::of(request.extensions()))?;
    ReadScope::Prefix(&keys.prefix).check_loaded(&state.node).await?;
    let given = Cursor::given(request.headers(), after.as_deref())?;
    let admitted = state.watchers.clone().try_acquire_owned().map_err(|_| {
        let detail = "this node has reached its limit of watches";
        Problem::new(Kind::Overloaded, detail).with("limit", state.options.limits.watchers)
    })?;
    let view = current(&state.node).await?;
    let cursor = match given {
        Some(given) => resumed(&state, given).await?.ok_or_else(gone)?,
        None => {
            let logged = view.position.saturating_sub(state.node.disk().log_start());
            cursor_at(&state, view.position - logged.min(latest.into())).await?
        }
    };

    state.node.views().until_synced(view.position).await;
    let context = state.contexts.of(&view.vector).text.clone();
    let first = sse::event(EventName::Start, Some(&cursor), &WatchStart { node: state.node.members().own.0, context });
    let watch = WatchStream {
        state: state.clone(),
        registration: state.dispatcher.register(&state.node, &state.watched_log, &keys.prefix),
        keys,
        detail,
        cursor,
        installations: view.installations,
        last_sent: Instant::now(),
    };
    Ok(sse::answer(&request, &state.options, &state.answers, first, admitted, |events| watch.run(events)))
}

fn watched_keys(prefix: Option<&str>, key: Option<&str>, access: &KeyAccess) -> Result<WatchedKeys, Problem> {
    match (prefix, key) {
        (Some(_), Some(_)) => {
            let detail = "a watch takes either 'key' or 'prefix', not both";
            return Err(Problem::new(Kind::BadParameter, detail).with("parameter", "key"));
        }
        (None, Some("")) => return Err(query::bad_value("key", "", "at least one character")),
        (None, Some(key)) => access.to_key(key)?,
        (prefix, None) => access.to_prefix(prefix.unwrap_or_default())?,
    }
    Ok(WatchedKeys {
        prefix: key.or(prefix).unwrap_or_default().into(),
        is_exact: key.is_some(),
        access: access.clone(),
    })
}

#[derive(Serialize)]
struct WatchStart {
    node: u32,
    context: String,
}

fn gone() -> Problem {
    let detail = "the cursor does not match this node's log: it is from another node, or its op was trimmed, or this \
                  node has since had a state transfer or a restored or wiped volume; watch without a cursor, and read \
                  the current keys with the context of the event 'start'";
    Problem::new(Kind::CursorGone, detail)
}

/// Returns the published view. A state transfer replaces the log before the owner publishes the matching view; in that gap, this
/// function waits for the new view.
async fn current(node: &NodeHandle) -> Result<Arc<View>, Problem> {
    let view = node.view();
    match node.disk().log_start() {
        start if view.position < start => {
            let stopping = || Problem::new(Kind::Stopping, "this node is stopping");
            node.views().advanced(start - 1).await.ok_or_else(stopping)
        }
        _ => Ok(view),
    }
}

/// Returns the cursor for a position in the log. The ops up to that position must already be visible to readers.
async fn cursor_at(state: &DataState, position: u64) -> Result<Cursor, Problem> {
    let log = state.node.disk().log_id();
    Ok(match op_at(&state.node, position).await? {
        Some(dot) => Cursor::AfterOp { position, dot, log },
        None if position == 0 => Cursor::Start,
        None => Cursor::AfterPosition { position, process: state.process, log },
    })
}

/// Returns the client's cursor if a watch can resume from it: it belongs to this log, and the log still has all ops after it.
/// Otherwise returns `None`.
async fn resumed(state: &DataState, given: Cursor) -> Result<Option<Cursor>, Problem> {
    let Some(has_start) = given.position().checked_sub(state.node.disk().log_start()) else { return Ok(None) };
    let log_id = state.node.disk().log_id();
    let is_good = match given {
        Cursor::Start => has_start == 0,
        Cursor::AfterOp { position, dot, log } => log == log_id && op_at(&state.node, position).await? == Some(dot),
        Cursor::AfterPosition { position, process, log } => {
            log == log_id && process == state.process && position <= state.node.view().position
        }
    };
    Ok(is_good.then_some(given))
}

/// Returns the op at a position of the log.
async fn op_at(node: &NodeHandle, position: u64) -> Result<Option<Dot>, Problem> {
    let Some(before) = position.checked_sub(1) else { return Ok(None) };
    let node = node.clone();
    let one = BatchLimit { ops: 1, bytes: 1 };
    let found = blocking(move || Ok(node.disk().ops_after(before, one)?.pop())).await?;
    Ok(found.filter(|op| op.position == position).map(|op| op.dot))
}

struct WatchStream {
    state: Arc<DataState>,
    registration: WatchRegistration,
    keys: WatchedKeys,
    detail: CollectionDetail,
    /// How far the watch has read the log.
    cursor: Cursor,
    /// How many state transfers the node had installed when the watch began. If the node installs another, the watch ends with the
    /// event `reset`.
    installations: u64,
    /// When the last event was sent.
    last_sent: Instant,
}

impl WatchStream {
    async fn run(mut self, events: EventSender) -> Result<Infallible, StreamEnd> {
        loop {
            let UnreadOps { after, through } = self.registration.take_unread();
            self.cursor = after.filter(|after| after.position() > self.cursor.position()).unwrap_or(self.cursor);
            while self.cursor.position() < through {
                self.send_batch(through, &events).await?;
                self.keep_alive(&events).await?;
            }
            self.keep_alive(&events).await?;
            if self.state.node.views().has_ended() {
                return Err(StreamEnd::Stopping);
            }
            // A timeout only means that a keep-alive is due.
            let _ = timeout_at(self.last_sent + self.state.options.watch_keep_alive, self.registration.woken()).await;
        }
    }

    /// Sends the cursor if the watch has been idle for too long.
    async fn keep_alive(&mut self, events: &EventSender) -> Result<(), StreamEnd> {
        if self.last_sent + self.state.options.watch_keep_alive <= Instant::now() {
            self.send(sse::event(EventName::Cursor, Some(&self.cursor), &json!({})), events).await?;
        }
        Ok(())
    }

    /// Reads the next ops up to the position `through`, and sends their events.
    async fn send_batch(&mut self, through: u64, events: &EventSender) -> Result<(), StreamEnd> {
        let DataState { node, watched_log, .. } = &*self.state;
        if node.view().installations != self.installations {
            return Err(StreamEnd::Reset);
        }
        let read = watched_log.after(node, self.cursor.position(), through, &self.keys.prefix).await;
        // The error was logged already.
        let ChangeBatch { changes, end } = read.map_err(|_| StreamEnd::Failed)?.ok_or_else(|| self.lost())?;
        let mut changes = VecDeque::from(changes);
        while !changes.is_empty() {
            let piece = self.next_piece(&mut changes).await.map_err(|_| StreamEnd::Failed)?;
            if !piece.is_empty() {
                self.send(piece.into(), events).await?;
            }
        }
        self.cursor = end;
        Ok(())
    }

    /// Removes changes from the front of the queue, and returns their encoded events, up to about [`PIECE_BYTES`]. Collections are
    /// read on a blocking thread.
    async fn next_piece(&self, changes: &mut VecDeque<Arc<LoggedChange>>) -> Result<Vec<u8>, Problem> {
        if !changes.iter().any(|change| change.needs_store(&self.keys)) {
            return piece(changes, |change| Ok(change.event(&self.keys)));
        }
        let permit = self.state.collection_readers.clone().acquire_owned().await;
        let state = self.state.clone();
        let keys = self.keys.clone();
        let mut rest = std::mem::take(changes);
        let detail = self.detail;
        let read = blocking(move || {
            let _permit = permit;
            let snapshot = state.node.snapshot()?;
            let mut reader =
                CollectionReader::new(&*snapshot, state.node.cluster_time(), &state.options.limits, detail);
            Ok((piece(&mut rest, |change| change.event_with(&keys, &mut reader))?, rest))
        });
        let (events, rest) = read.await?;
        *changes = rest;
        Ok(events)
    }

    /// Returns the reason for ending a watch whose next op is no longer in the log: either a state transfer has replaced the log,
    /// or the client was so slow that the log was trimmed.
    fn lost(&self) -> StreamEnd {
        // A state transfer advances the log's positions by `LEAP`, so a gap that large means that a transfer has replaced the log.
        // The view's count of transfers can't tell this reliably, because the new view may not be published yet.
        match self.state.node.disk().log_start().saturating_sub(self.cursor.position()) {
            LEAP.. => StreamEnd::Reset,
            _ => StreamEnd::TooSlow,
        }
    }

    async fn send(&mut self, piece: Bytes, events: &EventSender) -> Result<(), StreamEnd> {
        events.send(piece).await?;
        self.last_sent = Instant::now();
        Ok(())
    }
}

/// Removes changes from the front of the queue, and returns their encoded events, up to about [`PIECE_BYTES`].
fn piece(
    changes: &mut VecDeque<Arc<LoggedChange>>,
    mut event: impl FnMut(&LoggedChange) -> Result<Option<Bytes>, Problem>,
) -> Result<Vec<u8>, Problem> {
    let mut piece = Vec::new();
    while piece.len() < PIECE_BYTES
        && let Some(change) = changes.pop_front()
    {
        piece.extend_from_slice(&event(&change)?.unwrap_or_default());
    }
    Ok(piece)
}
