//! Transactions. The connection's pipeline queues the commands of a transaction, and the [batch](crate::exec::batch)
//! runs them.

use std::sync::Arc;

use causeway_protocol::causality::Dot;
use causeway_protocol::format::forwarding::AbsentKeys;
use causeway_protocol::types::KeyVersion;

use super::Call;
use crate::error::{Result, error, within};
use crate::wire::reply::{OK, Reply};

/// The memory overhead of a watched key, in addition to its name and its version.
const WATCH_BYTES: usize = 96;

pub(super) fn exec(_: &mut Call) -> Result<Reply> {
    Err(error("EXEC without MULTI"))
}

pub(super) fn watch(call: &mut Call) -> Result<Reply> {
    let keys = call.all_keys()?;
    let watched = Arc::make_mut(call.session.watched.get_or_insert_default());
    let mut absent = Vec::new();
    for key in keys {
        if !watched.keys.contains_key(&*key) {
            let version = call.keys.version(&key)?.unwrap_or_default();
            watched.memory_bytes += WATCH_BYTES + key.len() + version.memory_bytes();
            if version == KeyVersion::default() {
                watched.memory_bytes += key.len();
                absent.push(key.to_string());
            }
            watched.keys.insert(key.into(), version);
        }
    }
    if !absent.is_empty() {
        let seen = call.reader.snapshot.vector().clone();
        watched.memory_bytes += size_of::<Dot>() * seen.entries().count();
        watched.absent.push(AbsentKeys { keys: absent, seen });
    }
    let limits = call.server.options.limits;
    within(watched.keys.len(), limits.entries, "watched keys", "CAUSEWAY_MAX_ENTRIES")?;
    within(watched.memory_bytes, limits.request_bytes, "bytes of watched keys", "CAUSEWAY_MAX_REQUEST_BYTES")?;
    watched.reservation = Some(Arc::new(call.server.reserve(watched.memory_bytes, "for so many watched keys")?));
    Ok(OK)
}

pub(super) fn unwatch(call: &mut Call) -> Result<Reply> {
    call.session.watched = None;
    Ok(OK)
}
