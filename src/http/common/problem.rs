//! The error responses of the client API, called *problems*: `application/problem+json` (RFC 9457).
//!
//! A [`Kind`] is a stable `type` with its title and status; `/openapi.json` lists them all. The only error response that is not a
//! problem is the plain `404` for a key without a value.

mod kind;

use axum::http::header::{
    ACCEPT_ENCODING, CACHE_CONTROL, CONNECTION, CONTENT_TYPE, HeaderName, RETRY_AFTER, WWW_AUTHENTICATE,
};
use axum::http::{HeaderValue, Uri};
use axum::response::{IntoResponse, Response};
use causeway_node::{ContextNotReached, DiskReserveReached, Draining, Loading, ReadPoolFull, SubmitError};
use causeway_protocol::replica::WriteError;
use causeway_protocol::types::Unreadable;
use causeway_protocol::types::key_name::counted_bytes;
use causeway_storage::StorageError;
pub(crate) use kind::Kind;
use problem_details::ProblemDetails;
use serde_json::{Map, Value};

use super::{spans, view};

impl Kind {
    /// Returns the setting that controls this kind of error. Returns `None` if there is no such setting, or if the setting
    /// differs from case to case.
    pub(crate) fn setting(self) -> Option<&'static str> {
        match self {
            Self::CrossOrigin | Self::WrongHost => Some("CAUSEWAY_HOSTS"),
            Self::RequestTooLarge => Some("CAUSEWAY_MAX_REQUEST_BYTES"),
            Self::KeyTooLong => Some("CAUSEWAY_MAX_KEY_BYTES"),
            Self::ValueTooLong => Some("CAUSEWAY_MAX_VALUE_BYTES"),
            Self::TooManyEntries => Some("CAUSEWAY_MAX_ENTRIES"),
            Self::TooManySiblings => Some("CAUSEWAY_MAX_SIBLINGS"),
            Self::InsufficientStorage => Some("CAUSEWAY_MIN_FREE_BYTES"),
            _ => None,
        }
    }

    /// Returns the header that every response with this kind of problem has, if any.
    pub(crate) fn header(self) -> Option<(HeaderName, HeaderValue)> {
        match self {
            Self::ContextNotReached | Self::Overloaded | Self::CatchingUp | Self::Draining | Self::Stopping => {
                Some((RETRY_AFTER, HeaderValue::from_static("1")))
            }
            // The client should wait longer here, because somebody has to free space first.
            Self::InsufficientStorage => Some((RETRY_AFTER, HeaderValue::from_static("10"))),
            Self::NotAuthenticated => Some((WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"))),
            Self::BodyTooSlow => Some((CONNECTION, HeaderValue::from_static("close"))),
            Self::UnsupportedContentEncoding => Some((ACCEPT_ENCODING, HeaderValue::from_static("identity"))),
            _ => None,
        }
    }
}

/// An error response: its kind, a human-readable message, and machine-readable JSON members.
#[derive(Debug)]
pub struct Problem(Box<ProblemFields>);

#[derive(Debug)]
struct ProblemFields {
    kind: Kind,
    detail: String,
    members: Map<String, Value>,
    setting: Option<&'static str>,
    header: Option<(HeaderName, HeaderValue)>,
}

impl Problem {
    pub(crate) fn new(kind: Kind, detail: impl Into<String>) -> Self {
        let detail = detail.into();
        let members = Map::new();
        Self(Box::new(ProblemFields { kind, detail, members, setting: kind.setting(), header: None }))
    }

    pub(crate) fn kind(&self) -> Kind {
        self.0.kind
    }

    /// Adds a JSON field, such as `key` or `limit`, to the error response.
    pub(crate) fn with(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.0.members.insert(name.to_owned(), value.into());
        self
    }

    /// Adds the name of the setting that causes the rejection, such as a limit, to the error response.
    pub(crate) fn set_by(mut self, setting: &'static str) -> Self {
        self.0.setting = Some(setting);
        self
    }

    /// Omits the setting that this kind of problem usually names.
    pub(crate) fn without_setting(mut self) -> Self {
        self.0.setting = None;
        self
    }

    /// Adds a header to the response.
    pub(crate) fn with_header(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.0.header = Some((name, value));
        self
    }

    /// Closes the connection after the response, because the rest of the request is not wanted.
    pub(crate) fn closing(self) -> Self {
        self.with_header(CONNECTION, HeaderValue::from_static("close"))
    }

    /// Names the key that the rejection is about.
    pub(crate) fn about(self, key: &str) -> Self {
        self.with("key", shown(key))
    }
}

pub(crate) fn key_too_long(key: &str, limit: usize) -> Problem {
    let detail = format!("the key has {} bytes, the limit is {limit}", counted_bytes(key));
    Problem::new(Kind::KeyTooLong, detail).about(key).with("limit", limit)
}

/// Truncates a client's text to a length that an error message can quote.
pub(crate) fn shown(text: &str) -> String {
    const MAX_BYTES: usize = 1024;
    if text.len() <= MAX_BYTES {
        text.to_owned()
    } else {
        format!("{}…", &text[..text.floor_char_boundary(MAX_BYTES)])
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let ProblemFields { kind, mut detail, mut members, setting, header } = *self.0;
        let (status, uri, title) = kind.fields();
        if let Some(setting) = setting {
            if !detail.contains(setting) {
                detail.push_str(&format!(" ({setting})"));
            }
            members.insert("setting".to_owned(), setting.into());
        }
        if status.is_server_error()
            && let Some(trace) = spans::trace_id()
        {
            members.insert("trace_id".to_owned(), trace.into());
        }
        let details = ProblemDetails::new()
            .with_type(Uri::from_static(uri))
            .with_title(title)
            .with_status(status)
            .with_detail(detail)
            .with_extensions(members);
        let mut response =
            (status, [(CONTENT_TYPE, "application/problem+json")], view::json_line(&details)).into_response();
        let headers = response.headers_mut();
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        headers.extend(kind.header());
        headers.extend(header);
        response
    }
}

/// Why a read of the store can fail.
pub(crate) const OF_STORE: &[Kind] = &[Kind::StorageUnreadable];

impl From<StorageError> for Problem {
    fn from(error: StorageError) -> Self {
        tracing::error!(%error, "a read of the store failed");
        let detail = match &error {
            StorageError::Damaged { .. } => {
                format!("{error}; it is being repaired by a state transfer, if another node is reachable")
            }
            _ => error.to_string(),
        };
        Self::new(Kind::StorageUnreadable, detail)
    }
}

impl From<Unreadable> for Problem {
    fn from(error: Unreadable) -> Self {
        tracing::error!(%error, "a read of the store failed");
        Self::new(Kind::StorageUnreadable, error.to_string())
    }
}

impl From<ReadPoolFull> for Problem {
    fn from(error: ReadPoolFull) -> Self {
        Self::new(Kind::Overloaded, error.to_string())
    }
}

/// Why a valid write can fail.
pub(crate) const OF_WRITE: &[Kind] = &[
    Kind::Overloaded,
    Kind::Draining,
    Kind::Stopping,
    Kind::InsufficientStorage,
    Kind::ReadOnly,
    Kind::TooManyIncarnations,
    Kind::OutcomeUnknown,
    Kind::StorageUnreadable,
    Kind::TooManySiblings,
    Kind::IdempotencyKeyReused,
];

impl From<SubmitError> for Problem {
    fn from(error: SubmitError) -> Self {
        let detail = error.to_string();
        match error {
            SubmitError::Draining(draining) => draining.into(),
            SubmitError::DiskFull(no_capacity) => no_capacity.into(),
            SubmitError::CacheFull(_) => Self::new(Kind::Overloaded, detail).set_by("CAUSEWAY_REDIS_CACHE_MAX_BYTES"),
            SubmitError::Overloaded(_) => Self::new(Kind::Overloaded, detail).set_by("CAUSEWAY_MAX_WAITING"),
            SubmitError::ReadPoolFull(full) => full.into(),
            SubmitError::Stopping => {
                Self::new(Kind::Stopping, "this node is stopping; the outcome of the write is unknown")
            }
            SubmitError::Refused(WriteError::KeyReused { dot }) => {
                Self::new(Kind::IdempotencyKeyReused, detail).with("dot", dot.to_string())
            }
            SubmitError::Refused(WriteError::TooManyIncarnations { limit }) => {
                Self::new(Kind::TooManyIncarnations, detail).with("limit", limit)
            }
            SubmitError::OlderPeer(peer) => Self::new(Kind::NotSupportedYet, detail)
                .with("node", peer.node.map(|node| node.0))
                .with("address", peer.address),
            SubmitError::Refused(WriteError::NotACounter { key }) => Self::new(Kind::NotACounter, detail).about(&key),
            SubmitError::Refused(WriteError::OpTooLarge { key, limit } | WriteError::ContextTooOld { key, limit }) => {
                Self::new(Kind::CollectionTooLarge, detail).about(&key).with("limit", limit)
            }
            // This error occurs only when the node deletes expired values by itself, never for an HTTP request.
            SubmitError::Refused(WriteError::NothingExpired) => Self::new(Kind::Internal, detail),
            // A node that was removed from the cluster also returns `ReadOnly`. The released client libraries already know that
            // kind of error, and react by writing to another node.
            SubmitError::Refused(WriteError::ReadOnly) | SubmitError::Removed(_) | SubmitError::Blocked(_) => {
                Self::new(Kind::ReadOnly, detail)
            }
            SubmitError::Refused(WriteError::OutcomeUnknown) => Self::new(Kind::OutcomeUnknown, detail),
            SubmitError::Refused(WriteError::Unreadable(_)) => {
                tracing::error!(%detail, "a write could not read what it replaces");
                Self::new(Kind::StorageUnreadable, detail)
            }
            SubmitError::Refused(WriteError::TooManySiblings { key, siblings, limit }) => {
                Self::new(Kind::TooManySiblings, detail).about(&key).with("siblings", siblings).with("limit", limit)
            }
        }
    }
}

impl From<Loading> for Problem {
    fn from(error: Loading) -> Self {
        Self::new(Kind::CatchingUp, error.to_string())
    }
}

impl From<Draining> for Problem {
    fn from(error: Draining) -> Self {
        Self::new(Kind::Draining, error.to_string())
    }
}

impl From<DiskReserveReached> for Problem {
    fn from(error: DiskReserveReached) -> Self {
        let DiskReserveReached { free, min_free } = error;
        Self::new(Kind::InsufficientStorage, error.to_string()).with("free", free).with("limit", min_free)
    }
}

impl From<ContextNotReached> for Problem {
    fn from(error: ContextNotReached) -> Self {
        let lost = error.lacking.iter().filter(|lacking| !lacking.obtainable).count();
        let detail = match lost {
            0 => "this node still lacks writes that the context includes; try again, or omit the context to get an immediate response"
                .to_owned(),
            _ => format!(
                "no node can supply the ops of {lost} of these origins any more; read without the context and continue \
                 with the context of that response"
            ),
        };
        let lacking = error.lacking.iter().map(|lacking| {
            serde_json::json!({
                "origin": lacking.wanted.origin.to_string(),
                "wanted": lacking.wanted.counter,
                "have": lacking.have,
                "obtainable": lacking.obtainable,
            })
        });
        Self::new(Kind::ContextNotReached, detail).with("lacking", lacking.collect::<Vec<_>>())
    }
}
