//! Transactions and `WAIT`. The [pipeline](crate::pipeline) queues the commands of a transaction, and the
//! [batch](crate::batch) runs them.

use std::sync::Arc;
use std::time::Duration;

use causeway_node::{NodeHandle, Views};

use super::blocking::timeout_in_millis;
use crate::call::{Call, ClientSession};
use crate::error::{NOT_AN_INTEGER, Result, error, within};
use crate::framing::Words;
use crate::numbers::integer;
use crate::reply::{OK, Reply};

/// The memory of a watched key, without its text and its siblings.
const WATCH_BYTES: usize = 96;
/// Stands for no timeout.
pub(super) const LONGEST_WAIT: Duration = Duration::from_secs(365 * 24 * 60 * 60);

pub(super) fn exec(_: &mut Call) -> Result<Reply> {
    Err(error("EXEC without MULTI"))
}

pub(super) fn watch(call: &mut Call) -> Result<Reply> {
    let keys = call.all_keys()?;
    let watched = Arc::make_mut(call.session.watched.get_or_insert_default());
    for key in keys {
        if !watched.keys.contains_key(&*key) {
            let version = call.keys.version(&key)?.unwrap_or_default();
            watched.memory_bytes += WATCH_BYTES + key.len() + size_of_val(&version[..]);
            watched.keys.insert(key.into(), version);
        }
    }
    let limits = call.server.options.limits;
    within(watched.keys.len(), limits.entries, "watched keys", "CAUSEWAY_MAX_ENTRIES")?;
    within(watched.memory_bytes, limits.request_bytes, "bytes of watched keys", "CAUSEWAY_MAX_REQUEST_BYTES")?;
    watched.lease = Some(Arc::new(call.server.lease(watched.memory_bytes, "for so many watched keys")?));
    Ok(OK)
}

pub(super) fn unwatch(call: &mut Call) -> Result<Reply> {
    call.session.watched = None;
    Ok(OK)
}

/// Answers `WAIT`. Outside a transaction, [`wait_for_peers`] comes first.
pub(super) fn wait(call: &mut Call) -> Result<Reply> {
    wait_arguments(&mut call.args)?;
    let peers = Views::peers_with(&call.server.node.view(), call.session.last_write);
    Ok(if call.keys.is_unchanged() { peers } else { 0 }.into())
}

/// Waits as the words of a `WAIT` command ask, if they are valid.
pub(crate) async fn wait_for_peers(node: &NodeHandle, session: &ClientSession, words: Words<'_>) {
    if session.is_authenticated
        && let Ok((wanted, timeout)) = wait_arguments(words.skip(1))
    {
        node.views().until_peers_have(session.last_write, usize::try_from(wanted).unwrap_or(0), timeout).await;
    }
}

fn wait_arguments<'a>(mut args: impl Iterator<Item = &'a [u8]>) -> Result<(i64, Duration)> {
    let wanted = args.next().and_then(integer).ok_or(NOT_AN_INTEGER)?;
    Ok((wanted, timeout_in_millis(args.next().unwrap_or_default())?))
}
