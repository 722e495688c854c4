//! Why an attempt to reach a peer failed.

use std::error::Error;
use std::time::Duration;

use axum::http::StatusCode;
use causeway_net::security::auth::UnverifiedAnswer;
use causeway_net::security::tls;
use causeway_protocol::format::{FormatError, UPGRADE_ADVICE};
use causeway_protocol::replica::Rejection;

/// A failed attempt. The peer may still have accepted the push, if only its response was lost.
#[derive(Debug, thiserror::Error)]
pub(super) enum PushFailure {
    #[error("the data to send can't be read: {0}")]
    Unreadable(String),
    #[error("its host name can't be resolved: {0}")]
    Lookup(String),
    #[error("no connection: {0}")]
    Connect(String),
    #[error("no connection within {} ms", .0.as_millis())]
    ConnectTimeout(Duration),
    #[error("no progress for {} ms", .0.as_millis())]
    Stalled(Duration),
    #[error("the connection was lost: {0}")]
    Lost(String),
    #[error("{0}")]
    Rejected(Rejection),
    #[error("it is unavailable: {0}")]
    Unavailable(String),
    #[error("it did not accept the next chunk of the state transfer")]
    NotTaken,
    #[error("it responded with {0}: {1}")]
    Unexpected(StatusCode, String),
    #[error("it speaks TLS, but this node calls it by http://: write https:// in CAUSEWAY_PEERS")]
    TlsNeeded,
    #[error("its release is incompatible with this node's. {UPGRADE_ADVICE}")]
    Incompatible,
    #[error("{0}")]
    NotAdmitted(String),
    #[error("its response {0}: the sender lacks the cluster's secret, or the response was altered on the way")]
    NotProven(UnverifiedAnswer),
    #[error("its response can't be read: {0}")]
    Undecodable(#[from] FormatError),
    #[error("its response has more than {0} bytes")]
    AnswerTooLarge(usize),
}

impl PushFailure {
    pub(super) fn unreadable(error: impl ToString) -> Self {
        Self::Unreadable(error.to_string())
    }

    /// Classifies the error of a request that got no response.
    pub(super) fn of_request(error: reqwest::Error, connect_timeout: Duration) -> Self {
        if error.is_dns() {
            Self::Lookup(root_cause(&error))
        } else if error.is_connect() && error.is_timeout() {
            Self::ConnectTimeout(connect_timeout)
        } else if error.is_connect() {
            Self::Connect(root_cause(&error))
        } else {
            Self::Lost(root_cause(&error))
        }
    }

    /// Returns the failure for a response whose body was interrupted.
    pub(super) fn of_answer(error: reqwest::Error) -> Self {
        Self::Lost(root_cause(&error))
    }

    /// Classifies a response that does not follow the protocol. `body` is the beginning of its body.
    pub(super) fn of_status(status: StatusCode, body: String) -> Self {
        match status {
            StatusCode::SERVICE_UNAVAILABLE => Self::Unavailable(body),
            StatusCode::BAD_REQUEST if body.contains("/problems/tls-needed") => Self::TlsNeeded,
            StatusCode::BAD_REQUEST if FormatError::is_text_of_protocol_error(&body) => Self::Incompatible,
            _ => Self::Unexpected(status, body),
        }
    }

    /// Returns the `error.type` attribute for spans: a short, stable identifier.
    pub(super) fn error_type(&self) -> &'static str {
        match self {
            Self::Unreadable(_) => "unreadable",
            Self::Lookup(_) => "lookup",
            Self::Connect(_) => "connect",
            Self::ConnectTimeout(_) => "connect-timeout",
            Self::Stalled(_) => "timeout",
            Self::Lost(_) => "connection-lost",
            Self::Rejected(Rejection::Misdirected { .. }) => "misdirected",
            Self::Rejected(Rejection::WrongCluster { .. } | Rejection::OtherCluster(_)) => "wrong-cluster",
            Self::Rejected(Rejection::Removed { .. }) => "removed",
            Self::Rejected(Rejection::ReadOnly) => "peer-read-only",
            Self::Rejected(Rejection::Malformed { .. }) => "malformed",
            Self::Rejected(Rejection::Unreadable(_)) => "peer-unreadable",
            Self::Unavailable(_) | Self::NotTaken => "unavailable",
            Self::Incompatible => "incompatible-release",
            Self::NotAdmitted(_) => "not-authenticated",
            Self::NotProven(_) => "answer-not-authenticated",
            Self::Unexpected(..) | Self::TlsNeeded | Self::Undecodable(_) | Self::AnswerTooLarge(_) => {
                "unexpected-answer"
            }
        }
    }

    /// Whether the request has certainly not reached the peer. A proxy may respond with any status after it has forwarded a
    /// request. So the only response that proves this is the one with which an overloaded node rejects a connection.
    pub(super) fn has_not_arrived(&self) -> bool {
        match self {
            Self::Lookup(_) | Self::Connect(_) | Self::ConnectTimeout(_) => true,
            Self::Unavailable(body) => body.contains("/problems/overloaded"),
            _ => false,
        }
    }

    /// Returns the peer's reason for rejecting the request, if it gave one.
    pub(super) fn rejection(&self) -> Option<Rejection> {
        match self {
            Self::Rejected(rejection) => Some(rejection.clone()),
            _ => None,
        }
    }
}

/// Returns the text of the innermost error, or an explanation of a TLS error. The outer errors only say where the error happened.
fn root_cause(error: &(dyn Error + 'static)) -> String {
    if let Some(explanation) = tls::explain(error, tls::CA_SETTING) {
        return explanation;
    }
    let mut cause = error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.to_string()
}
