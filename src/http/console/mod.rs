//! The console: the page at `/` of every node and its files, which are built into the binary.
//!
//! The page is an ordinary client: it calls the client API from the browser. So this module only serves files, and must not
//! depend on the node or its data. docs/operating/console.md describes the console for users.
//!
//! The bytes and the `ETag` of a file never change while the process runs. The Content-Security-Policy lets the browser load and
//! run only these files, whatever keys and values contain.

#[cfg(test)]
mod tests;

use axum::Router;
use axum::http::header::{
    ALLOW, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::get;

use crate::common::headers::{etag, unchanged};

/// A file of the page.
struct Asset {
    path: &'static str,
    content_type: &'static str,
    bytes: &'static [u8],
}

macro_rules! assets {
    ($($path:literal is $file:literal as $content_type:ident,)*) => {
        &[$(Asset {
            path: $path,
            content_type: $content_type,
            bytes: include_bytes!(concat!("assets/", $file)),
        },)*]
    };
}

const HTML: &str = "text/html; charset=utf-8";
const CSS: &str = "text/css; charset=utf-8";
const JAVASCRIPT: &str = "text/javascript; charset=utf-8";
const SVG: &str = "image/svg+xml";

const ASSETS: &[Asset] = assets! {
    "/" is "index.html" as HTML,
    "/console/console.css" is "console.css" as CSS,
    "/console/icon.svg" is "icon.svg" as SVG,
    "/console/api.js" is "api.js" as JAVASCRIPT,
    "/console/ask.js" is "ask.js" as JAVASCRIPT,
    "/console/bytes.js" is "bytes.js" as JAVASCRIPT,
    "/console/clock.js" is "clock.js" as JAVASCRIPT,
    "/console/cluster.js" is "cluster.js" as JAVASCRIPT,
    "/console/conflicts.js" is "conflicts.js" as JAVASCRIPT,
    "/console/databases.js" is "databases.js" as JAVASCRIPT,
    "/console/dom.js" is "dom.js" as JAVASCRIPT,
    "/console/elements.js" is "elements.js" as JAVASCRIPT,
    "/console/feed.js" is "feed.js" as JAVASCRIPT,
    "/console/findings.js" is "findings.js" as JAVASCRIPT,
    "/console/graph.js" is "graph.js" as JAVASCRIPT,
    "/console/groups.js" is "groups.js" as JAVASCRIPT,
    "/console/history.js" is "history.js" as JAVASCRIPT,
    "/console/json.js" is "json.js" as JAVASCRIPT,
    "/console/key.js" is "key.js" as JAVASCRIPT,
    "/console/keys.js" is "keys.js" as JAVASCRIPT,
    "/console/latency.js" is "latency.js" as JAVASCRIPT,
    "/console/live.js" is "live.js" as JAVASCRIPT,
    "/console/main.js" is "main.js" as JAVASCRIPT,
    "/console/names.js" is "names.js" as JAVASCRIPT,
    "/console/nodes.js" is "nodes.js" as JAVASCRIPT,
    "/console/ordering.js" is "ordering.js" as JAVASCRIPT,
    "/console/overview.js" is "overview.js" as JAVASCRIPT,
    "/console/rates.js" is "rates.js" as JAVASCRIPT,
    "/console/receipt.js" is "receipt.js" as JAVASCRIPT,
    "/console/story.js" is "story.js" as JAVASCRIPT,
    "/console/theme.js" is "theme.js" as JAVASCRIPT,
    "/console/throughput.js" is "throughput.js" as JAVASCRIPT,
    "/console/tiles.js" is "tiles.js" as JAVASCRIPT,
    "/console/token.js" is "token.js" as JAVASCRIPT,
    "/console/values.js" is "values.js" as JAVASCRIPT,
    "/console/words.js" is "words.js" as JAVASCRIPT,
};

/// The Content-Security-Policy. It allows scripts and styles only from this node's files, and none inline. Scripts can't turn
/// text into markup (Trusted Types). Other pages can't embed the console in a frame.
const POLICY: HeaderValue = HeaderValue::from_static(
    "default-src 'self'; object-src 'none'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
     require-trusted-types-for 'script'; trusted-types 'none'",
);

const WRONG_METHOD: &str = r#"{"type":"/problems/method-not-allowed","title":"Wrong method","status":405,"detail":"the files of the console are only read"}"#;

/// Serves the page and its files. Other paths below `/console/` are left to the router that this one is merged with.
pub fn router() -> Router {
    let files = ASSETS.iter().map(|asset| (asset, etag(asset.bytes)));
    let routes = files.fold(Router::new(), |routes, (asset, tag)| {
        routes.route(asset.path, get(async move |headers: HeaderMap| answer(asset, &tag, &headers)))
    });
    routes.method_not_allowed_fallback(async || {
        let headers = [(CONTENT_TYPE, "application/problem+json"), (CACHE_CONTROL, "no-store"), (ALLOW, "GET,HEAD")];
        (StatusCode::METHOD_NOT_ALLOWED, headers, format!("{WRONG_METHOD}\n"))
    })
}

fn answer(asset: &'static Asset, tag: &HeaderValue, request: &HeaderMap) -> Response {
    let mut response = match unchanged(request, tag) {
        true => StatusCode::NOT_MODIFIED.into_response(),
        false => ([(CONTENT_TYPE, HeaderValue::from_static(asset.content_type))], asset.bytes).into_response(),
    };
    let headers = response.headers_mut();
    headers.insert(ETAG, tag.clone());
    // Browsers cache the file but revalidate it each time. So after an upgrade, the page and its scripts have the same version.
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    headers.insert(CONTENT_SECURITY_POLICY, POLICY);
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    response
}
