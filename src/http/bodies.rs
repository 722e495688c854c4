//! The entry points for fuzzing. They parse request bodies exactly as the handlers do, but without a server.
//!
//! No body may cause a panic, and no body over the limits may be accepted.

use causeway_protocol::types::{Change, Key};

use crate::common::body::decode;
use crate::common::json;
use crate::common::options::HttpLimits;
use crate::common::problem::Problem;

/// Parses a body of `PATCH /set`, and returns its entries.
pub fn values(body: &[u8], limits: &HttpLimits) -> Result<Vec<(Key, Change)>, Problem> {
    json::changes(&decode(body)?, limits)
}

/// Parses a body of `POST /read`, and returns its keys.
pub fn keys(body: &[u8], limits: &HttpLimits) -> Result<Vec<Key>, Problem> {
    json::keys(&decode(body)?, limits)
}
