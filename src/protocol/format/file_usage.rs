//! How many bytes of each log file the key records [point to](super::siblings::ValuePointer).

use std::collections::BTreeMap;

use super::{FormatError, dto};

const WHAT: &str = "file usage";
const VERSION: u8 = 1;

pub fn encode(usage: &BTreeMap<u64, u64>) -> Vec<u8> {
    dto::seal(VERSION, usage)
}

pub fn decode(bytes: &[u8]) -> Result<BTreeMap<u64, u64>, FormatError> {
    dto::open(WHAT, VERSION, bytes)
}
