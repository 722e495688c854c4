//! `GET /openapi.json`: the machine-readable description of the client API, as OpenAPI 3.1.
//!
//! An attribute on each handler describes its parameters and responses, and [`Api`] lists all handlers. This module adds what
//! attributes can't express: error responses ([`refusals`]), the limits of this node ([`bounds`]), the headers that all responses
//! share, and adaptations for client generators ([`generators`]). Anything specific to one handler is described only at that
//! handler.
//!
//! A new route needs an attribute and a line in [`Api`]; the tests report what is missing. The node builds the document once, for
//! the first request. The API tests check all their responses against the document.

mod bounds;
mod generators;
#[cfg(test)]
mod tests;

use std::sync::{Arc, LazyLock};

use axum::Router;
use axum::body::Bytes;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG};
use axum::http::{HeaderMap, HeaderValue, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use serde_json::{Map, Value, json};
use utoipa::OpenApi;

use self::generators::TextFirst;
use crate::admin::{archive, backup, fingerprint, lookup, monitoring};
use crate::cluster::{bootstrap, draining, fence, findings, latency, overview, pending, status, writes};
use crate::common::headers::{self, JSON};
use crate::common::options::HttpOptions;
use crate::common::params::IfNoneMatch;
use crate::common::problem::Problem;
use crate::common::view::{NO_STORE, json_line};
use crate::common::{query, refusals, routes};
use crate::data::{delete_prefix, elements, groups, key, keys, read, read_many, set, watch};

/// The description of the whole API.
const ABOUT: &str = "A leaderless, causally consistent key-value store that stays writable in network partitions. Concurrent writes are kept as \
    siblings. Every node serves every request from its own data.\n\n\
    Every error response except the `404` of a missing key is a problem (RFC 9457) whose `type` is stable. A path that is not here is `404` \
    (`/problems/not-found`); a method that a path does not take is `405` (`/problems/method-not-allowed`) with `Allow`. `HEAD` works wherever \
    `GET` does. A request that is not valid HTTP gets a bare `400` or `431`, and the connection is closed.\n\n\
    Limits are those of this node's settings. Where a length is limited it counts bytes of UTF-8; `maxLength`, which counts characters, is then \
    only an upper bound. Responses may gain fields.";

#[derive(OpenApi)]
#[openapi(
    info(title = "Causeway", description = ABOUT),
    servers((url = "/", description = "The node that served this document")),
    tags(
        (name = "data", description = "Keys and their values"),
        (name = "node", description = "This node's view of itself and its peers"),
        (name = "cluster", description = "This node's view of all nodes and of replication"),
        (name = "document", description = "This document"),
    ),
    paths(
        read::read,
        read_many::read_many,
        set::set,
        key::get,
        key::put,
        key::delete,
        keys::keys,
        delete_prefix::delete_prefix,
        elements::elements,
        groups::groups,
        watch::watch,
        keys::conflicts,
        fingerprint::fingerprint,
        backup::backup,
        archive::fetch_ops,
        archive::return_keys,
        lookup::look_up,
        writes::receipt,
        pending::pending,
        findings::findings,
        latency::latency,
        overview::cluster,
        overview::events,
        monitoring::metrics,
        status::status,
        draining::shown,
        draining::set,
        fence::set,
        bootstrap::bootstrap,
        monitoring::live,
        monitoring::ready,
        monitoring::strictly_ready,
        monitoring::ready_for_redis,
        document,
    ),
)]
struct Api;

pub(super) fn router(options: Arc<HttpOptions>, members: usize) -> Router {
    let made = Arc::new(LazyLock::new(move || Document::new(&options, members)));
    Router::new().route(routes::OPENAPI, get(async move |uri: Uri, headers: HeaderMap| document(&made, &uri, &headers)))
}

/// The serialized OpenAPI document of a node.
struct Document {
    bytes: Bytes,
    etag: HeaderValue,
}

impl Document {
    /// Makes the document of a node with these limits, in a cluster of `members` nodes.
    fn new(options: &HttpOptions, members: usize) -> Self {
        let document = whole(bounds::schemas(&options.limits, members));
        let bytes = Bytes::from(json_line(&TextFirst(&document)));
        Self { etag: headers::etag(&bytes), bytes }
    }
}

/// Builds the OpenAPI document from the handlers' `utoipa` attributes, and adds what these attributes can't express.
fn whole(bounds: Map<String, Value>) -> Value {
    let mut document = serde_json::to_value(Api::openapi()).expect("a document has text as keys");
    for path in document["paths"].as_object_mut().into_iter().flat_map(Map::values_mut) {
        path.as_object_mut().into_iter().flat_map(Map::values_mut).for_each(complete);
    }
    complete_key_route(&mut document["paths"]);
    let components = &mut document["components"];
    let schemas = components["schemas"].as_object_mut().expect("answers have schemas");
    schemas.values_mut().for_each(generators::join_inline);
    schemas.extend(bounds);
    schemas.extend(refusals::schemas());
    components["links"] = links();
    components["securitySchemes"] = json!({"token": {
        "type": "http",
        "scheme": "bearer",
        "description": "Required if the node has a tokens file",
    }});
    document["security"] = json!([{}, {"token": []}]);
    generators::widen(&mut document);
    document
}

/// Copies the responses of `GET /read` and `PATCH /set` to `/keys/{key}`, except for the error responses.
fn complete_key_route(paths: &mut Value) {
    let read = paths[routes::READ]["get"]["responses"].clone();
    let set = paths[routes::SET]["patch"]["responses"].clone();
    for (method, answers) in [("get", &read), ("put", &set), ("delete", &set)] {
        for (status, answer) in answers.as_object().into_iter().flatten() {
            if answer["content"].get("application/problem+json").is_none() {
                paths[routes::KEY][method]["responses"][status] = answer.clone();
            }
        }
    }
    // A request without a body writes the empty value.
    paths[routes::KEY]["put"]["requestBody"]["required"] = false.into();
}

/// Headers that only some responses have.
const OPTIONAL_HEADERS: [&str; 3] = ["Causeway-Catching-Up", "Causeway-Expires", "Idempotency-Replayed"];

/// Adds the common headers and links to the responses of one OpenAPI operation. Marks each header as required, unless it already
/// has a `required` flag or is in [`OPTIONAL_HEADERS`].
fn complete(operation: &mut Value) {
    if let Some(body) = operation.get_mut("requestBody") {
        body["required"] = true.into();
    }
    let reads = ["read", "read_many", "keys", "elements", "groups", "conflicts"]
        .iter()
        .any(|read| operation["operationId"] == *read);
    for answer in operation["responses"].as_object_mut().into_iter().flat_map(Map::values_mut) {
        if answer["headers"].get("Causal-Context").is_some() {
            if reads {
                answer["headers"]["Causeway-Catching-Up"] = json!({
                    "description": "Present while the node catches up after its start, or receives a state transfer; the response may lack older writes",
                    "schema": {"type": "string", "const": "1"},
                });
            }
            for call in ["read", "read_many", "set", "keys"] {
                answer["links"][call] = json!({"$ref": format!("#/components/links/{call}")});
            }
        }
        let no_store = json!({"schema": {"type": "string", "const": "no-store"}});
        answer["headers"]["Cache-Control"] = no_store;
        for (name, header) in answer["headers"].as_object_mut().into_iter().flatten() {
            if header.get("required").is_none() {
                header["required"] = (!OPTIONAL_HEADERS.contains(&name.as_str())).into();
            }
        }
    }
}

/// Returns the OpenAPI `links` of a response. They tell clients which operations accept the response's `Causal-Context` header in
/// the next request.
fn links() -> Value {
    let to = |call: &str| {
        json!({
            "operationId": call,
            "description": "Continues the causal session: the response includes all that the client has seen",
            "parameters": {"Causal-Context": "$response.header.Causal-Context"},
        })
    };
    json!({"read": to("read"), "read_many": to("read_many"), "set": to("set"), "keys": to("keys")})
}

refusals::refusals!(DocumentRefusals: query::NONE_KNOWN);

/// Get this document
///
/// It contains the limits of this node.
#[utoipa::path(
    get, path = "/openapi.json", operation_id = "openapi", tag = "document",
    params(IfNoneMatch),
    responses(
        (status = 200, description = "OpenAPI 3.1", body = Object, content_type = "application/json", headers(
            ("ETag" = String, description = "A hash of the document"),
        )),
        (status = 304, description = "The `ETag` matches `If-None-Match`", headers(
            ("ETag" = String, description = "A hash of the document"),
        )),
        DocumentRefusals,
    ),
)]
fn document(document: &Document, uri: &Uri, request: &HeaderMap) -> Result<Response, Problem> {
    let [] = query::params(uri.query(), [])?;
    let Document { bytes, etag } = document;
    let (status, body) = headers::revalidate(request, etag, bytes.clone());
    Ok((status, [(CONTENT_TYPE, JSON), (CACHE_CONTROL, NO_STORE), (ETAG, etag.clone())], body).into_response())
}
