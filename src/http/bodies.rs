//! Parses request bodies exactly as the calls do, but without a server: the entry point for fuzzing.
//!
//! No body causes a panic, and none over the limits is accepted.

use causeway_protocol::types::{Change, Key};

use crate::common::body::decode;
use crate::common::json;
use crate::common::options::HttpLimits;
use crate::common::problem::Problem;

/// Why a body is refused, for people.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct BodyRefusal(String);

impl From<Problem> for BodyRefusal {
    fn from(problem: Problem) -> Self {
        Self(problem.detail().to_owned())
    }
}

/// The entries of a body of `PATCH /set`.
pub fn values(body: &[u8], limits: &HttpLimits) -> Result<Vec<(Key, Change)>, BodyRefusal> {
    Ok(json::changes(&decode(body)?, limits)?)
}

/// The keys of a body of `POST /read`.
pub fn keys(body: &[u8], limits: &HttpLimits) -> Result<Vec<Key>, BodyRefusal> {
    Ok(json::keys(&decode(body)?, limits)?)
}
