//! Exchanges *role reports*, from which the nodes decide which one is the primary for Sentinel clients. These calls have their own
//! connection and thread, and don't wait for the disk. So load from clients does not cause a failover.

use std::time::{Duration, Instant};

use axum::extract::{Request, State};
use axum::response::Response;
use causeway_node::NodeHandle;
use causeway_protocol::format::report::{self, ReportRequest};
use causeway_protocol::format::role;
use causeway_protocol::replica::LinkId;
use tokio::time::sleep;

use super::receiver::{CallRefusal, respond};
use super::reports::read_request;
use super::transport::Transport;

const PAUSE: Duration = Duration::from_millis(250);
const ROLE_TIMEOUT: Duration = Duration::from_secs(1);

/// Polls one peer for its role report, until the node stops. The peer counts as unreachable only after two failures in a row,
/// because a stale connection may cause the first. A peer of an incompatible release or of another cluster also counts as
/// unreachable, because its clients don't get this node's writes.
pub(super) async fn keep_asking(link: LinkId, transport: Transport, node: NodeHandle) {
    let cluster = node.members().cluster.to_string();
    let from = node.members().own.0;
    let mut has_failed = false;
    loop {
        let to = node.view().links[link.0].node.map(|node| node.0);
        let began = Instant::now();
        let cluster_id = node.view().cluster_id;
        let request =
            report::encode_request(&ReportRequest { cluster: cluster.clone(), to, about: None, from, cluster_id });
        let answer = transport.role(request, ROLE_TIMEOUT).await.ok();
        let is_first_failure = answer.is_none() && !has_failed;
        has_failed = answer.is_none();
        if is_first_failure {
            continue;
        }
        let answer =
            answer.filter(|_| !node.contacts().is_incompatible(link) && node.view().links[link.0].foreign.is_none());
        node.roles().hear(link, answer.map(|report| (report, began.elapsed())));
        tokio::select! {
            () = node.ended() => return,
            () = sleep(PAUSE) => {}
        }
    }
}

pub(super) async fn answer(State(node): State<NodeHandle>, request: Request) -> Result<Response, CallRefusal> {
    read_request(&node, request).await?;
    Ok(respond(role::encode(&node.roles().report())))
}
