//! Counts the bytes of all calls between this node and each peer, including the HTTP headers. The counts exclude the overhead of
//! TCP and TLS.

use axum::body::HttpBody;
use axum::extract::{Request, State};
use axum::http::HeaderMap;
use axum::middleware::Next;
use axum::response::Response;
use causeway_net::security::auth;
use causeway_node::NodeHandle;
use causeway_protocol::causality::NodeId;
use causeway_protocol::replica::LinkId;
use reqwest::StatusCode;

/// The approximate size of the first line of an HTTP head, plus the empty line that ends the head.
pub(super) const REQUEST_LINE_BYTES: usize = 38;
pub(super) const STATUS_LINE_BYTES: usize = 19;
/// The approximate size of the headers that the HTTP library adds to a request or a response, such as `host` and `date`.
pub(super) const ADDED_HEADER_BYTES: usize = 40;

pub(super) fn header_bytes(headers: &HeaderMap) -> usize {
    headers.iter().map(|(name, value)| name.as_str().len() + ": \r\n".len() + value.len()).sum()
}

/// Counts a peer's call, unless its signature is rejected.
pub(super) async fn count_call(State(node): State<NodeHandle>, request: Request, next: Next) -> Response {
    let sender = request.headers().get(auth::HEADER).and_then(|header| auth::claimed_sender(header.to_str().ok()?));
    let received = REQUEST_LINE_BYTES + header_bytes(request.headers());
    let body = request.body().size_hint().lower() as usize;
    let response = next.run(request).await;
    if let Some(sender) = sender.filter(|_| response.status() != StatusCode::UNAUTHORIZED)
        && let Some(link) = node.view().links.iter().position(|link| link.node == Some(NodeId(sender)))
    {
        let head = STATUS_LINE_BYTES + ADDED_HEADER_BYTES + header_bytes(response.headers());
        // The node usually rejects an oversized body by its `Content-Length`, without reading it. So that length is not counted.
        let body = if response.status() == StatusCode::PAYLOAD_TOO_LARGE { 0 } else { body };
        node.contacts()
            .traffic(LinkId(link))
            .add(head + response.body().size_hint().lower() as usize, received.saturating_add(body));
    }
    response
}
