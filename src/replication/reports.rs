//! Node reports between peers: asks peers for theirs, and answers their requests. Report requests have connections of
//! their own, so that they never delay a push.

use std::sync::Arc;
use std::time::Duration;

use axum::body::to_bytes;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use causeway_node::{NodeHandle, PendingReport};
use causeway_protocol::causality::NodeId;
use causeway_protocol::format::report::{self, NodeReport, ReportRequest};
use causeway_protocol::replica::Rejection;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};

use super::REPORT_CALL;
use super::calls::PeerCalls;
use super::connection::{LastProgress, PeerConnection};
use super::connector::Connector;
use super::receiver::{CallRefusal, check_content_type, respond};

/// The largest request. Report requests are a name and a few numbers.
const MAX_REQUEST_BYTES: usize = 4 << 10;

/// How long an answer may take altogether. Requesters wait less.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// How many requests to one peer are under way at a time.
const MAX_ASKING: usize = 4;

/// Sends the requests for one peer until the node has ended.
pub(super) async fn ask(
    url: String,
    mut report_requests: mpsc::Receiver<PendingReport>,
    calls: PeerCalls,
    connector: Connector,
) {
    let url: Arc<str> = url.into();
    let calls = Arc::new(calls);
    let mut asking = JoinSet::new();
    while let Some(asked) = report_requests.recv().await {
        while asking.len() >= MAX_ASKING {
            asking.join_next().await;
        }
        // While the peer did not answer, requesters may have given up.
        if !asked.is_wanted() {
            continue;
        }
        let (url, calls, connector) = (url.clone(), calls.clone(), connector.clone());
        asking.spawn(async move {
            // The cause of a failure is not reported here: pushes report what is wrong with the connection.
            if let Some(report) = fetch(&url, &calls, &asked.request, &connector).await {
                asked.answer(report);
            }
        });
    }
}

async fn fetch(url: &str, calls: &PeerCalls, request: &ReportRequest, connector: &Connector) -> Option<NodeReport> {
    // Each request uses a new connection, because another node may have the address by then.
    let client = connector.client(url, &connector.tls()).timeout(REPORT_TIMEOUT).build().ok()?;
    let connect_timeout = connector.timeout(url);
    let wire = PeerConnection { client: &client, url, connect_timeout, progress: Arc::new(LastProgress::new()) };
    let reply = calls.call(&wire, REPORT_CALL, report::encode_request(request).into()).await.ok()?;
    let report = report::decode_report(&reply.accepted().ok()?).ok()?;
    request.to.is_none_or(|to| to == report.node).then_some(report)
}

/// How often the node asks its peers even if nobody looks at reports, and how soon for the first time.
const REFRESH_INTERVAL: Duration = Duration::from_secs(15);
const FIRST_REFRESH_DELAY: Duration = Duration::from_secs(1);

/// Asks all peers regularly until the node has ended. So people can see during a network cut what was true shortly
/// before.
pub(super) async fn refresh_regularly(node: NodeHandle) {
    let mut pause = FIRST_REFRESH_DELAY;
    loop {
        tokio::select! {
            () = node.ended() => return,
            () = sleep(pause) => {}
        }
        node.inspector().ask(None, REPORT_TIMEOUT).await;
        pause = REFRESH_INTERVAL;
    }
}

/// How many requests of all peers are answered at a time.
const MAX_ANSWERING: usize = 32;

#[derive(Clone)]
pub(super) struct ReportEndpoint {
    node: NodeHandle,
    room: Arc<Semaphore>,
}

impl ReportEndpoint {
    pub(super) fn new(node: NodeHandle) -> Self {
        Self { node, room: Arc::new(Semaphore::new(MAX_ANSWERING)) }
    }
}

pub(super) async fn answer(State(endpoint): State<ReportEndpoint>, request: Request) -> Result<Response, CallRefusal> {
    let ReportEndpoint { node, room } = endpoint;
    let Ok(_place) = room.try_acquire() else {
        return Ok((StatusCode::SERVICE_UNAVAILABLE, "too many report requests at once").into_response());
    };
    let about = read_request(&node, request).await?.about;
    let report = spawn_blocking(move || node.inspector().report(about)).await.map_err(CallRefusal::internal)?;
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
    let (own, cluster) = (node.members().own, node.members().cluster.clone());
    if request.cluster != *cluster {
        return Err(CallRefusal::Bad(StatusCode::FORBIDDEN, Rejection::WrongCluster { actual: cluster }.to_string()));
    }
    if request.from.is_some_and(|from| node.members().removed.contains(&NodeId(from))) {
        return Err(CallRefusal::Bad(StatusCode::FORBIDDEN, Rejection::Removed { by: own }.to_string()));
    }
    if request.to.is_some_and(|to| NodeId(to) != own) {
        return Err(CallRefusal::Bad(
            StatusCode::MISDIRECTED_REQUEST,
            Rejection::Misdirected { actual: own }.to_string(),
        ));
    }
    Ok(request)
}
