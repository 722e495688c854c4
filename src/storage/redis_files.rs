//! Recognizes Redis and Valkey files, which users may pass to a command or put into a data directory.

use std::path::Path;

/// The advice that an error message gives after the name of a Redis file.
pub const REDIS_FILE_REMEDY: &str = "holds data of Redis, which Causeway can't read from a file: start redis-server \
    with it, and run `causeway copy redis://REDIS:PORT redis://NODE:PORT` (docs/redis/migration.md)";

/// Whether the path has the usual name of a Redis snapshot, an append-only file, or the directory of append-only files.
pub fn has_redis_name(path: &Path) -> bool {
    let extension = path.extension().unwrap_or_default().to_ascii_lowercase();
    extension == "rdb" || extension == "aof" || path.ends_with("appendonlydir")
}

/// Whether a file that begins with these bytes is a snapshot or an append-only file.
pub(crate) fn has_redis_header(bytes: &[u8]) -> bool {
    ["REDIS0", "VALKEY0", "*2\r\n$6\r\nSELECT\r\n"].iter().any(|header| bytes.starts_with(header.as_bytes()))
}
