//! Parses request bodies exactly as the calls do, but without a server: the entry point for fuzzing.
//!
//! No body causes a panic, and none over the limits is accepted.

use causeway_protocol::types::{Change, Key};

use crate::common::body::decode;
use crate::common::json;
use crate::common::options::HttpLimits;
use crate::common::problem::Problem;

/// The entries of a body of `PATCH /set`.
pub fn values(body: &[u8], limits: &HttpLimits) -> Result<Vec<(Key, Change)>, Problem> {
    json::changes(&decode(body)?, limits)
}

/// The keys of a body of `POST /read`.
pub fn keys(body: &[u8], limits: &HttpLimits) -> Result<Vec<Key>, Problem> {
    json::keys(&decode(body)?, limits)
}
