//! An HTTP client for one node.

use std::collections::BTreeSet;

use reqwest::header::HeaderMap;
use reqwest::{Client, ClientBuilder, Method, RequestBuilder};
use serde::Serialize;
use serde_json::{Value, json};

use crate::sse::Events;
use crate::{HANG_TIMEOUT, until, until_done};

#[derive(Clone, Debug)]
pub struct Answer {
    pub status: u16,
    pub headers: HeaderMap,
    pub body: String,
}

impl Answer {
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {}", self.body))
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().unwrap())
    }

    pub fn context(&self) -> String {
        self.header("causal-context").unwrap().to_owned()
    }

    /// Returns the dot of a write.
    pub fn dot(&self) -> String {
        self.json()["dot"].as_str().unwrap_or_else(|| panic!("no dot: {}", self.body)).to_owned()
    }

    /// Returns the last segment of the problem's type.
    pub fn problem(&self) -> String {
        assert_eq!(self.header("content-type"), Some("application/problem+json"), "{}", self.body);
        let kind = self.json()["type"].as_str().unwrap().to_owned();
        kind.strip_prefix("/problems/").unwrap().to_owned()
    }

    #[track_caller]
    pub fn assert_problem(&self, status: u16, kind: &str) {
        assert_eq!((self.status, &*self.problem()), (status, kind), "{}", self.body);
    }

    /// Expects a `503` that asks the client to try again after a second.
    #[track_caller]
    pub fn assert_unavailable(&self, kind: &str) {
        self.assert_problem(503, kind);
        assert_eq!(self.header("retry-after"), Some("1"));
    }
}

/// Configures an HTTP client. Over TLS, it trusts only certificates that one of these authorities issued.
pub fn client(authorities: &[String]) -> ClientBuilder {
    // This fails if another call installed the provider already.
    let _ = rustls::crypto::ring::default_provider().install_default();
    trusting(Client::builder().no_proxy().timeout(HANG_TIMEOUT), authorities)
}

#[cfg(feature = "tls")]
fn trusting(client: ClientBuilder, authorities: &[String]) -> ClientBuilder {
    client.tls_certs_only(authorities.iter().map(|pem| reqwest::Certificate::from_pem(pem.as_bytes()).unwrap()))
}

#[cfg(not(feature = "tls"))]
fn trusting(client: ClientBuilder, authorities: &[String]) -> ClientBuilder {
    assert!(authorities.is_empty(), "the kit is built without its feature `tls`");
    client
}

#[derive(Clone, Debug)]
pub struct Api {
    base: String,
    client: Client,
}

impl Api {
    /// Creates a client for the node at this port of this machine.
    pub fn new(port: u16) -> Self {
        Self::at(format!("http://127.0.0.1:{port}"), client(&[]))
    }

    /// Creates a client for a node that uses TLS with a certificate of one of these authorities.
    pub fn over_tls(port: u16, authorities: &[String]) -> Self {
        Self::at(format!("https://127.0.0.1:{port}"), client(authorities))
    }

    /// Creates a client for a base URL.
    pub fn at(base: String, client: ClientBuilder) -> Self {
        Self { base, client: client.build().unwrap() }
    }

    pub fn url(&self, path: &str) -> String {
        format!("{}{path}", self.base)
    }

    pub fn request(&self, method: Method, path: &str) -> RequestBuilder {
        self.client.request(method, self.url(path))
    }

    /// Prepares `PATCH /set` with these values. `query` starts with `?` or is empty.
    pub fn patch(&self, query: &str, values: &Value) -> RequestBuilder {
        self.patch_body(query, &json!({ "values": values }))
    }

    /// Sends `PATCH /set` with this body and expects `200`.
    pub async fn write(&self, body: Value) -> Answer {
        send_ok(self.patch_body("", &body)).await
    }

    /// Prepares `PATCH /set` with any body.
    pub fn patch_body(&self, query: &str, body: &Value) -> RequestBuilder {
        self.json_request(Method::PATCH, &format!("/set{query}"), body)
    }

    /// Prepares `POST /read` with these keys.
    pub fn read_many(&self, query: &str, keys: impl Serialize) -> RequestBuilder {
        self.json_request(Method::POST, &format!("/read{query}"), &json!({ "keys": keys }))
    }

    pub fn json_request(&self, method: Method, path: &str, body: &Value) -> RequestBuilder {
        self.request(method, path).header("content-type", "application/json").body(body.to_string())
    }

    /// Sends a `GET` request and accepts any status.
    pub async fn get(&self, path: &str) -> Answer {
        send(self.request(Method::GET, path)).await.unwrap()
    }

    /// Sends a `GET` request to a server that may not run yet. Gives up early enough for [`until`] to try again.
    ///
    /// Docker's port of a starting container accepts a connection and closes it at once. In a race with that, hyper can lose the
    /// request without an error: <https://github.com/hyperium/hyper/issues/4122>.
    pub async fn probe(&self, path: &str) -> Option<Answer> {
        send(self.request(Method::GET, path).timeout(HANG_TIMEOUT / 3)).await.ok()
    }

    /// Opens a stream of server-sent events.
    pub async fn events(&self, path: &str) -> Events {
        Events::open(self.request(Method::GET, path)).await.unwrap().unwrap()
    }

    /// Returns the value of a metric series: a metric's name with its labels, as `/metrics` prints them.
    pub async fn metric(&self, series: &str) -> Option<f64> {
        reading(&self.get("/metrics").await.body, series)
    }

    pub async fn until_metric(&self, series: &str, wanted: impl Fn(f64) -> bool) {
        let shows = async || self.metric(series).await.filter(|value| wanted(*value));
        until(shows, async || format!("{series} on {} is {:?}", self.base, self.metric(series).await)).await;
    }

    /// Waits until a state transfer to this node has completed, for as long as more bytes arrive.
    pub async fn until_state_received(&self) {
        let progress = async || {
            let metrics = self.get("/metrics").await.body;
            ["causeway_state_transfer_adoptions_total", "causeway_state_transfer_received_bytes_total"]
                .map(|series| reading(&metrics, series))
        };
        until_done(progress, |[transfers, _]| *transfers > Some(0.0)).await;
    }

    /// Waits until the node has trimmed its log to about `max_bytes`, so that the log no longer has old writes.
    pub async fn until_trimmed(&self, max_bytes: u64) {
        /// The last commit may pass the end of its file. It has a push of 1 MiB, and one more value.
        const COMMIT_BYTES: u64 = 3 << 19;
        let log_bytes = async || self.metric("causeway_log_bytes").await.unwrap();
        let trimmed = async || (log_bytes().await <= (max_bytes + COMMIT_BYTES) as f64).then_some(());
        until(trimmed, async || format!("the log has {} bytes", log_bytes().await)).await;
    }

    /// Writes one key and expects `200`.
    pub async fn set(&self, key: &str, value: &str) -> Answer {
        send_ok(self.patch("", &json!({ key: value }))).await
    }

    /// Writes one key within a trace of the client.
    pub async fn set_traced(&self, key: &str, value: &str, trace_id: &str) -> Answer {
        let parent = format!("00-{trace_id}-00000000000000c1-01");
        send_ok(self.patch("", &json!({ key: value })).header("traceparent", parent)).await
    }

    pub async fn delete(&self, key: &str) {
        send_ok(self.patch("", &json!({ key: null }))).await;
    }

    pub async fn set_draining(&self, draining: bool) -> Answer {
        send_ok(self.json_request(Method::PUT, "/draining", &json!({ "draining": draining }))).await
    }

    /// Reads a key: returns the body of a `200`, or `None` for a `404`.
    pub async fn read(&self, key: &str) -> Option<String> {
        let answer = self.get(&format!("/read?key={key}")).await;
        match answer.status {
            200 => Some(answer.body),
            404 => None,
            other => panic!("GET /read?key={key} on {}: {other} {}", self.base, answer.body),
        }
    }

    /// Returns all siblings of a key as (value, dot).
    pub async fn siblings(&self, key: &str) -> BTreeSet<(String, String)> {
        let body = self.get(&format!("/read?key={key}&resolve=all")).await.json();
        let text = |value: &Value| value.as_str().unwrap().to_owned();
        let siblings = body["siblings"].as_array().into_iter().flatten();
        siblings.map(|sibling| (text(&sibling["value"]), text(&sibling["dot"]))).collect()
    }

    /// Returns the values of all siblings of a key, sorted.
    pub async fn values(&self, key: &str) -> Vec<String> {
        self.siblings(key).await.into_iter().map(|(value, _)| value).collect()
    }

    pub async fn status(&self) -> Value {
        self.get("/status").await.json()
    }

    /// Waits until a path answers with the wanted JSON, and returns that.
    pub async fn until_shows(&self, path: &str, wanted: impl Fn(&Value) -> bool) -> Value {
        let shows = async || {
            let answer = self.get(path).await;
            (answer.status == 200).then(|| answer.json()).filter(&wanted)
        };
        until(shows, async || self.get(path).await.body).await
    }

    pub async fn until_status(&self, wanted: impl Fn(&Value) -> bool) -> Value {
        self.until_shows("/status", wanted).await
    }

    /// Returns what `/status` says about the peer with this id, or null.
    pub async fn peer(&self, id: u32) -> Value {
        let status = self.status().await;
        status["peers"].as_array().unwrap().iter().find(|peer| peer["node"] == id).cloned().unwrap_or_default()
    }

    pub async fn until_peer(&self, id: u32, wanted: impl Fn(&Value) -> bool) -> Value {
        until(async || Some(self.peer(id).await).filter(&wanted), async || self.status().await.to_string()).await
    }

    pub async fn until_ready(&self) {
        until(async || self.is_ready().await.then_some(()), async || format!("{} is not ready", self.base)).await;
    }

    /// Waits until the node is not loading. Needs no token.
    pub async fn until_loaded(&self) {
        let refusal = async || self.get("/readyz/strict").await.body;
        until(async || (!refusal().await.contains("causeway bootstrap")).then_some(()), refusal).await;
    }

    /// Ends the loading of a new node that lacks a peer.
    pub async fn bootstrap(&self) {
        send_ok(self.request(Method::POST, "/bootstrap")).await;
    }

    /// Returns whether the node is ready for requests.
    pub async fn is_ready(&self) -> bool {
        self.probe("/readyz").await.is_some_and(|answer| answer.status == 200)
    }

    pub async fn until_reads(&self, key: &str, value: &str) {
        let path = format!("/read?key={key}");
        let reads = async || Some(self.get(&path).await).filter(|answer| answer.status == 200 && answer.body == value);
        let describe = async || format!("{key} on {} reads {:?}, not {value}", self.base, self.get(&path).await.body);
        until(reads, describe).await;
    }
}

/// Finds the value of a series in the text of `/metrics`.
pub fn reading(shown: &str, series: &str) -> Option<f64> {
    let value = shown.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    value.map(|value| value.parse().unwrap())
}

/// Sends a request and reads the whole answer.
pub async fn send(request: RequestBuilder) -> Result<Answer, reqwest::Error> {
    let response = request.send().await?;
    let (status, headers) = (response.status().as_u16(), response.headers().clone());
    Ok(Answer { status, headers, body: response.text().await? })
}

/// Sends a request and expects `200`.
pub async fn send_ok(request: RequestBuilder) -> Answer {
    let (client, request) = request.build_split();
    let request = request.unwrap();
    let (method, url) = (request.method().clone(), request.url().clone());
    let answer = send(RequestBuilder::from_parts(client, request)).await.unwrap();
    assert_eq!(answer.status, 200, "{method} {url}: {}", answer.body);
    answer
}

/// Repeats a request until its answer has this status, and returns that answer.
pub async fn until_answers(status: u16, request: impl AsyncFn() -> Answer) -> Answer {
    let has_status = async || Some(request().await).filter(|answer| answer.status == status);
    until(has_status, async || format!("not {status}: {:.500}", request().await.body)).await
}

/// Waits until these nodes have the same version vector, with at least `ops` ops in it.
pub async fn until_equal(apis: &[&Api], ops: u64) {
    let are_equal = |vectors: &Vec<Value>| {
        let count = vectors[0].as_object().map(|vector| vector.values().filter_map(Value::as_u64).sum());
        count >= Some(ops) && vectors.iter().all(|vector| *vector == vectors[0])
    };
    until_done(async || vectors(apis).await, are_equal).await;
}

async fn vectors(apis: &[&Api]) -> Vec<Value> {
    let mut vectors = Vec::new();
    for api in apis {
        vectors.push(api.status().await["vector"].take());
    }
    vectors
}
