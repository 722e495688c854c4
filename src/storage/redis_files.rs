//! Recognizes the files of Redis and Valkey, which people give to a command or put into a data directory.

use std::path::Path;

/// Follows the name of such a file in a message.
pub const REDIS_FILE_REMEDY: &str = "holds data of Redis, which Causeway can't read from a file: start redis-server \
    with it, and run `causeway copy redis://REDIS:PORT redis://NODE:PORT` (docs/redis/moving.md)";

/// Whether this is the usual name of a snapshot, of an append-only file, or of the directory of these.
pub fn has_redis_name(path: &Path) -> bool {
    let extension = path.extension().unwrap_or_default().to_ascii_lowercase();
    extension == "rdb" || extension == "aof" || path.ends_with("appendonlydir")
}

/// Whether a file that begins with these bytes is a snapshot or an append-only file.
pub(crate) fn has_redis_header(bytes: &[u8]) -> bool {
    ["REDIS0", "VALKEY0", "*2\r\n$6\r\nSELECT\r\n"].iter().any(|header| bytes.starts_with(header.as_bytes()))
}
