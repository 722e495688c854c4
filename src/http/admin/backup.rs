//! `GET /backup`: streams a snapshot of this node's whole state.
//!
//! A blocking thread reads the state in chunks, no faster than the client receives them. So memory is bounded, and no other
//! request waits. An interrupted backup lacks its end marker, and the client gets an error. `format::backup` defines the file
//! format.

use std::io;
use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::extract::{Request, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::http::{HeaderValue, Method};
use axum::response::{IntoResponse, Response};
use causeway_node::{CatchUp, NodeHandle};
use causeway_protocol::format::backup::{self, BackupHead, BackupWriter};
use causeway_protocol::types::Address;
use causeway_storage::{BatchLimit, Snapshot};
use futures_util::stream;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tracing::Instrument;

use super::{AdminState, SharedAdminState};
use crate::common::access::KeyAccess;
use crate::common::problem::{self, Kind, Problem};
use crate::common::refusals::refusals;
use crate::common::view::NO_STORE;
use crate::common::{blocking, query, sse};

/// The limit for concurrent backups. Each holds a snapshot, which keeps overwritten data on the disk until the backup ends.
pub(super) const MAX_BACKUPS: usize = 2;

/// The limits on the number of records and bytes in one chunk of a backup.
const CHUNK: BatchLimit = BatchLimit { ops: 1 << 16, bytes: 256 << 10 };

refusals!(Refusals: query::REFUSALS, problem::OF_STORE, &[Kind::BadParameter, Kind::CatchingUp]);

/// Get the whole state as of one instant
///
/// The response is the file that `causeway backup` writes. `causeway restore` makes a data directory from it. An
/// interrupted backup lacks its end. A node rejects if it is behind its peers, or if it is empty and has reached none of
/// them.
#[utoipa::path(
    get, path = "/backup", operation_id = "backup", tag = "data",
    params(("allow_behind" = Option<bool>, Query, nullable = false, description = "`true`: also from a node that is behind")),
    responses(
        (
            status = 200, description = "A backup, in the format of docs/internals/formats.md",
            body = ref("#/components/schemas/Backup"), content_type = "application/vnd.causeway.backup",
        ),
        Refusals,
    ),
)]
pub(super) async fn backup(State(state): SharedAdminState, request: Request) -> Result<Response, Problem> {
    let [allow_behind] = query::params(request.uri().query(), ["allow_behind"])?;
    if !query::flag("allow_behind", allow_behind.as_deref())? {
        check_caught_up(&state.node).await?;
    }
    if request.method() == Method::HEAD {
        return Ok(answer(Body::from_stream(stream::empty::<io::Result<Bytes>>())));
    }
    let permit = state.backups.clone().try_acquire_owned().map_err(|_| {
        let detail = format!("{MAX_BACKUPS} backups are already in progress");
        Problem::new(Kind::Overloaded, detail).with("limit", MAX_BACKUPS)
    })?;
    let (snapshot, head) = snapshot_and_head(&state.node).await?;
    let access = KeyAccess::of(request.extensions());
    let (chunks, from) = mpsc::channel(1);
    let sending = async move {
        let stopping = state.options.stopping.clone();
        tokio::select! {
            biased;
            () = sse::stopped(stopping) => {}
            () = chunks.closed() => {}
            _ = send(&state, &access, snapshot, &head, &chunks) => {}
        }
        drop(permit);
    };
    // The request's span lasts until the backup ends.
    tokio::spawn(sending.in_current_span());
    Ok(answer(body(from)))
}

/// Rejects the request if this node is behind its peers. The backup would look complete although it lacks data of the cluster.
async fn check_caught_up(node: &NodeHandle) -> Result<(), Problem> {
    node.health().wait_for_catch_up().await;
    node.health().check_loaded()?;
    // A removed node can never catch up. Its backup is allowed, because it saves the writes that only this node has.
    let catch_up = if node.health().is_removed() { CatchUp::Partitioned } else { node.health().catch_up() };
    let why = match catch_up {
        _ if node.health().is_receiving_state() => "this node is receiving a state transfer",
        CatchUp::UnderWay => "this node may still lack writes from before its start",
        CatchUp::Stalled(_) => "this node lacks writes of a peer that does not send them",
        CatchUp::Partitioned if node.view().totals.keys == 0 => "this node is empty, and reaches no peer that has data",
        CatchUp::Partitioned | CatchUp::Done => return Ok(()),
    };
    Err(Problem::new(Kind::CatchingUp, format!("{why}: take the backup later, or from another node")))
}

/// Returns a snapshot of the current state, and the header for a backup file of that snapshot.
async fn snapshot_and_head(node: &NodeHandle) -> Result<(Arc<dyn Snapshot>, BackupHead), Problem> {
    let snapshot = node.lasting_snapshot().await?;
    let Some(state) = node.state_head(&*snapshot).await else {
        return Err(Problem::new(Kind::StorageUnreadable, "the newest commit is not published; try again"));
    };
    let members = node.members();
    let head = BackupHead {
        cluster: members.cluster.to_string(),
        node: members.own,
        taken: node.cluster_time(),
        state,
        cluster_id: node.view().cluster_id,
    };
    Ok((snapshot, head))
}

/// A chunk of the response.
struct BackupChunk {
    bytes: Bytes,
    is_last: bool,
}

/// Sends the backup in chunks. Returns `None` if the backup ends early. The cause is then logged, unless the client has closed
/// the connection.
async fn send(
    state: &AdminState,
    access: &KeyAccess,
    snapshot: Arc<dyn Snapshot>,
    head: &BackupHead,
    chunks: &mpsc::Sender<BackupChunk>,
) -> Option<()> {
    let send = async |bytes: Vec<u8>, is_last| {
        if !access.stands(&state.options.clients) {
            tracing::warn!("a backup was aborted: its token was revoked");
            return None;
        }
        let sent = chunks.send(BackupChunk { bytes: bytes.into(), is_last });
        let Ok(sent) = timeout(state.options.backup_timeout, sent).await else {
            tracing::warn!("a backup was aborted: its client read nothing for {:?}", state.options.backup_timeout);
            return None;
        };
        sent.ok()
    };
    let (mut writer, first) = BackupWriter::begin(head);
    send(first, false).await?;
    let mut after: Option<Address> = None;
    loop {
        let snapshot = snapshot.clone();
        let read = blocking(move || {
            let chunk = snapshot.chunk(after.as_ref(), CHUNK)?;
            let bytes = if chunk.keys.is_empty() { Ok(Vec::new()) } else { writer.keys(&chunk.keys) };
            let bytes = bytes.map_err(|error| {
                tracing::error!(%error, "a key is too large for a backup");
                Problem::new(Kind::StorageUnreadable, error.to_string())
            })?;
            Ok((chunk.keys.last().map(|(key, _)| key.clone()), chunk.is_last, writer, bytes))
        });
        let (last, is_last, returned, bytes) = read.await.ok()?;
        (after, writer) = (last, returned);
        if !bytes.is_empty() {
            send(bytes, false).await?;
        }
        if is_last {
            return send(writer.end(), true).await;
        }
    }
}

fn answer(body: Body) -> Response {
    let kind = HeaderValue::from_static(backup::CONTENT_TYPE);
    ([(CONTENT_TYPE, kind), (CACHE_CONTROL, NO_STORE)], body).into_response()
}

/// Returns a response body that streams the chunks. The body ends with an error if the channel closes before the last chunk.
fn body(from: mpsc::Receiver<BackupChunk>) -> Body {
    Body::from_stream(stream::unfold(Some(from), |from| async {
        let mut from = from?;
        Some(match from.recv().await {
            Some(BackupChunk { bytes, is_last }) => (Ok(bytes), (!is_last).then_some(from)),
            None => (Err(io::Error::other("the backup was aborted")), None),
        })
    }))
}
