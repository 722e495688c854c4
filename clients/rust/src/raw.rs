//! Single requests to single nodes, for routes that sessions don't cover, such as `/cluster` and `/backup`.

use std::time::{Duration, Instant};

use bytes::Bytes;
use reqwest::{Response, Url};
use serde_json::Value;

use crate::logic::calls::{Call, problem_of};
use crate::logic::events::{EventParser, RawEvent};
use crate::logic::io::{Answer, Failure, Io};
use crate::{Client, Problem, http};

/// A stream that is silent for this long counts as lost. Nodes send something every 15 seconds.
const SILENCE: Duration = Duration::from_secs(60);

/// A request for [`Client::send`].
#[derive(Clone, Debug)]
#[must_use]
pub struct RawRequest {
    call: Call,
    /// Holds the path and the query. Its host is a placeholder.
    url: Url,
    timeout: Option<Duration>,
    is_stream: bool,
}

impl RawRequest {
    /// Creates a `GET` request for a path such as `/cluster`.
    pub fn get(path: &str) -> Self {
        let mut url = Url::parse("http://node").expect("the URL is valid");
        url.set_path(path);
        Self { call: Call::get(String::new()), url, timeout: None, is_stream: false }
    }

    /// Creates a `DELETE` request.
    pub fn delete(path: &str) -> Self {
        let get = Self::get(path);
        Self { call: Call { method: "DELETE", ..get.call }, ..get }
    }

    /// Creates a request with a method such as `PUT`, and a JSON body.
    pub fn json(method: &'static str, path: &str, body: &Value) -> Self {
        let get = Self::get(path);
        Self { call: Call { method, body: body.to_string().into(), ..get.call }, ..get }
    }

    /// Creates a request with a method such as `POST`, and a binary body.
    pub fn bytes(method: &'static str, path: &str, body: Vec<u8>) -> Self {
        let get = Self::get(path).header("content-type", "application/octet-stream");
        Self { call: Call { method, body, ..get.call }, ..get }
    }

    /// Appends a segment to the path, and encodes it.
    pub fn segment(mut self, segment: &str) -> Self {
        self.url.path_segments_mut().expect("an HTTP URL has a path").push(segment);
        self
    }

    /// Adds a query parameter, unless `value` is `None`.
    pub fn query<'a>(mut self, name: &str, value: impl Into<Option<&'a str>>) -> Self {
        if let Some(value) = value.into() {
            self.url.query_pairs_mut().append_pair(name, value);
        }
        self
    }

    /// Adds a header.
    pub fn header(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.call.headers.push((name, value.into()));
        self
    }

    /// Limits the time for the whole response, or for the start of a stream (default: the client's `timeout`).
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout: Some(timeout), ..self }
    }

    /// Leaves the body of a successful response to [`RawResponse::chunk`] or [`RawResponse::event`].
    pub fn stream(self) -> Self {
        Self { is_stream: true, ..self }
    }
}

impl Client {
    /// Sends a request once to the node at this URL, with the client's token. Returns the response, whatever its status.
    pub async fn send(&self, node: &str, raw: &RawRequest) -> Result<RawResponse, Failure> {
        let url = format!("{}{}", node.trim_end_matches('/'), raw.url.path());
        let with_query = raw.url.query().map_or_else(|| url.clone(), |query| format!("{url}?{query}"));
        // `Duration::MAX` would overflow the deadline.
        let timeout = raw.timeout.unwrap_or(self.settings.timeout).min(Duration::from_secs(u32::MAX.into()));
        let request = raw.call.request_to(&self.settings, with_query, timeout, Instant::now() + timeout);
        let outcome = match raw.is_stream {
            true => self.wire.open(request).await,
            false => self.wire.send(request).await.map(|answer| (answer, None)),
        };
        let (answer, stream) = outcome.map_err(|failure| match failure {
            Failure { silent: true, sent: true, .. } => Failure::timeout(timeout),
            other => other,
        })?;
        Ok(RawResponse { node: node.to_owned(), url, answer, stream, parser: EventParser::default() })
    }
}

/// The response to a [`RawRequest`].
#[derive(Debug)]
pub struct RawResponse {
    /// The URL of the node.
    pub node: String,
    /// The URL of the request, without its query.
    pub url: String,
    answer: Answer,
    stream: Option<Response>,
    parser: EventParser,
}

impl RawResponse {
    /// Returns the HTTP status.
    pub fn status(&self) -> u16 {
        self.answer.status
    }

    /// Returns a header. `name` must be in lower case.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.answer.header(name)
    }

    /// Returns the body; empty for a successful [stream](RawRequest::stream).
    pub fn body(&self) -> &[u8] {
        &self.answer.body
    }

    /// Returns the refusal, unless the status is 2xx.
    pub fn problem(&self) -> Option<Problem> {
        (!(200..300).contains(&self.status())).then(|| problem_of(&self.node, &self.answer))
    }

    /// Returns the next bytes of a stream, or `None` at its end. A minute of silence is a failure.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, Failure> {
        let Some(stream) = &mut self.stream else { return Ok(None) };
        let chunk = tokio::time::timeout(SILENCE, stream.chunk()).await.map_err(|_| Failure::timeout(SILENCE))?;
        chunk.map_err(http::failure)
    }

    /// Returns the next server-sent event of a stream, or `None` at its end.
    pub async fn event(&mut self) -> Result<Option<RawEvent>, Failure> {
        loop {
            if let Some(event) = self.parser.next().map_err(Failure::bad_answer)? {
                return Ok(Some(event));
            }
            let Some(chunk) = self.chunk().await? else { return Ok(None) };
            self.parser.feed(&chunk);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_and_parameters_are_encoded() {
        let request = RawRequest::get("/writes").segment("a/b?").query("key", "a b&c=d+é%").query("after", None);
        assert_eq!(request.url.as_str(), "http://node/writes/a%2Fb%3F?key=a+b%26c%3Dd%2B%C3%A9%25");
    }
}
