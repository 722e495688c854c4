//! Node reports between peers: requests the peers' reports, and serves this node's report. Report requests have connections of
//! their own, so that they never delay a push.

use std::sync::Arc;
use std::time::Duration;

use axum::body::to_bytes;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use causeway_node::NodeHandle;
use causeway_protocol::causality::NodeId;
use causeway_protocol::format::report::{self, ReportRequest};
use causeway_protocol::replica::{ForeignCluster, Rejection};
use causeway_status::{Inspector, PendingReport};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};

use super::receiver::{CallRefusal, check_content_type, respond};
use super::transport::Transport;

/// The size limit of a report request. A request contains only the cluster's name and a few numbers.
const MAX_REQUEST_BYTES: usize = 4 << 10;

/// The total timeout of a report request. The callers that want the report wait for a shorter time.
pub(super) const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// How many requests to one peer are in flight at a time.
const MAX_ASKING: usize = 4;

/// Sends the report requests for one peer until the node stops.
pub(super) async fn ask(mut report_requests: mpsc::Receiver<PendingReport>, transport: Transport) {
    let transport = Arc::new(transport);
    let mut asking = JoinSet::new();
    while let Some(asked) = report_requests.recv().await {
        while asking.len() >= MAX_ASKING {
            asking.join_next().await;
        }
        // The caller may have given up while this request waited behind slow ones.
        if !asked.is_wanted() {
            continue;
        }
        let transport = transport.clone();
        asking.spawn(async move {
            // The cause of a failure is not reported here: pushes report what is wrong with the connection.
            if let Some(report) = transport.report(&asked.request, REPORT_TIMEOUT).await {
                asked.answer(report);
            }
        });
    }
}

/// The interval at which the node requests its peers' reports even if no client wants them, and the delay before the first
/// request.
const REFRESH_INTERVAL: Duration = Duration::from_secs(15);
const FIRST_REFRESH_DELAY: Duration = Duration::from_secs(1);

/// Requests the reports of all peers at intervals, until the node stops. So during a network partition, an operator can see the
/// peers' state from shortly before it.
pub(super) async fn refresh_regularly(inspector: Inspector) {
    let mut pause = FIRST_REFRESH_DELAY;
    loop {
        tokio::select! {
            () = inspector.node().ended() => return,
            () = sleep(pause) => {}
        }
        inspector.ask(None, REPORT_TIMEOUT).await;
        pause = REFRESH_INTERVAL;
    }
}

/// The maximum number of report requests that this node serves at a time, for all peers together.
const MAX_ANSWERING: usize = 32;

#[derive(Clone)]
pub(super) struct ReportEndpoint {
    inspector: Inspector,
    permits: Arc<Semaphore>,
}

impl ReportEndpoint {
    pub(super) fn new(inspector: Inspector) -> Self {
        Self { inspector, permits: Arc::new(Semaphore::new(MAX_ANSWERING)) }
    }
}

pub(super) async fn answer(State(endpoint): State<ReportEndpoint>, request: Request) -> Result<Response, CallRefusal> {
    let ReportEndpoint { inspector, permits } = endpoint;
    let Ok(_place) = permits.try_acquire() else {
        return Ok((StatusCode::SERVICE_UNAVAILABLE, "too many report requests at once").into_response());
    };
    let about = read_request(inspector.node(), request).await?.about;
    let report = spawn_blocking(move || inspector.report(about)).await.map_err(CallRefusal::internal)?;
    Ok(respond(report::encode_report(&report.map_err(CallRefusal::internal)?)))
}

/// Reads a request for a report, and checks that a member has sent it to this node.
pub(super) async fn read_request(node: &NodeHandle, request: Request) -> Result<ReportRequest, CallRefusal> {
    let bad = |why: String| CallRefusal::Bad(StatusCode::BAD_REQUEST, why);
    check_content_type(request.headers())?;
    let bytes =
        timeout(REPORT_TIMEOUT, to_bytes(request.into_body(), MAX_REQUEST_BYTES)).await.map_err(CallRefusal::late)?;
    let bytes = bytes.map_err(|error| bad(format!("the request is incomplete or too long: {error}")))?;
    let request = report::decode_request(&bytes).map_err(|error| bad(error.to_string()))?;
    let own = node.members().own;
    let cluster = node.members().cluster.clone();
    let refused = |status, why: Rejection| Err(CallRefusal::Bad(status, why.to_string()));
    if request.cluster != *cluster {
        return refused(StatusCode::FORBIDDEN, Rejection::WrongCluster { actual: cluster });
    }
    let id = node.view().cluster_id;
    if request.cluster_id.zip(id).is_some_and(|(theirs, own)| theirs != own) {
        return refused(StatusCode::FORBIDDEN, Rejection::OtherCluster(ForeignCluster { id }));
    }
    if node.members().removed.contains(&NodeId(request.from)) {
        // `is_agreed` is always `false` here: a removed node learns only from the response to a push that its removal is agreed.
        return refused(StatusCode::FORBIDDEN, Rejection::Removed { by: own, is_agreed: false });
    }
    if request.to.is_some_and(|to| NodeId(to) != own) {
        return refused(StatusCode::MISDIRECTED_REQUEST, Rejection::Misdirected { actual: own });
    }
    Ok(request)
}
