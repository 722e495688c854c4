//! Pops from the first of several keys, which may wait for an element. A command that finds none leaves a [`BlockedPop`] in
//! the session. The connection waits for its turn, and calls the command again.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::transactions::LONGEST_WAIT;
use crate::budget::Lease;
use crate::node::Waiter;
use crate::redis::ServerState;
use crate::redis::call::{Call, Unfinished};
use crate::redis::error::{Result, error};
use crate::redis::numbers::double;
use crate::redis::reply::Reply;
use crate::types::{CollectionType, Key, KeyspaceError};

/// The memory of a key that a client waits for, without its text.
const WAITED_KEY_BYTES: usize = 384;

pub(in crate::redis) struct BlockedPop {
    pub(in crate::redis) waiter: Waiter,
    pub(in crate::redis) deadline: Instant,
    _lease: Lease,
}

impl BlockedPop {
    pub(in crate::redis) fn new(
        server: &ServerState,
        keys: &[impl AsRef<str>],
        kind: CollectionType,
        timeout: Duration,
    ) -> Result<Arc<Self>> {
        let keys = || keys.iter().map(AsRef::as_ref);
        let lease = server.lease(keys().map(|key| WAITED_KEY_BYTES + key.len()).sum(), "to wait for so many keys")?;
        let waiter = server.node.waiter(keys().map(Key::from).collect(), kind);
        Ok(Arc::new(Self { waiter, deadline: Instant::now() + timeout, _lease: lease }))
    }
}

/// Parses a timeout in seconds. With 0, a client waits for ever.
pub(super) fn timeout(text: &[u8]) -> Result<Duration> {
    let millis = (double(text).ok_or(error("timeout is not a float or out of range"))? * 1_000.0).ceil();
    match millis {
        ..0.0 => Err(error("timeout is negative")),
        0.0 => Ok(LONGEST_WAIT),
        _ if millis >= i64::MAX as f64 => Err(error("timeout is out of range")),
        _ => Ok(Duration::from_millis(millis as u64).min(LONGEST_WAIT)),
    }
}

/// Calls `take` with the first key that has elements. If none has, it waits if there is a timeout, and returns `None`.
pub(super) fn take_first(
    call: &mut Call,
    keys: &[Cow<'_, str>],
    kind: CollectionType,
    timeout: Option<Duration>,
    take: impl FnOnce(&mut Call, &str) -> Result<Reply>,
) -> Result<Option<Reply>> {
    let timeout = timeout.filter(|_| call.transaction.is_none());
    let blocked = if let Some(Unfinished::Pop(pop)) = call.session.unfinished.take() { Some(pop) } else { None };
    let waiter = blocked.as_ref().map(|pop| &pop.waiter);
    let queues = timeout.is_some() && call.turn.queues_waiters;
    for key in keys {
        let has_elements = match call.keys.collection(key, kind) {
            // A client that waits already goes on waiting if its key gets another type.
            Err(KeyspaceError::WrongType) if waiter.is_some() => false,
            found => found?.is_some(),
        };
        if has_elements && (!queues || call.server.node.has_turn(key, kind, waiter)) {
            // The next waiter need not wait for the disk.
            waiter.into_iter().for_each(Waiter::leave);
            return take(call, key).map(Some);
        }
    }
    if let Some(timeout) = timeout {
        let blocked = blocked.map_or_else(|| BlockedPop::new(call.server, keys, kind, timeout), Ok)?;
        if queues {
            blocked.waiter.enter();
        }
        call.session.unfinished = Some(Unfinished::Pop(blocked));
    }
    Ok(None)
}
