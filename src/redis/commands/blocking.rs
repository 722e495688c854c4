//! Pops from the first of several keys, which may wait for an element. A command that finds none leaves a
//! [`BlockedPop`] in the session. The connection waits until the waiter is woken, and calls the command again.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use causeway_node::{WaitTarget, Waiter};
use causeway_protocol::types::{CollectionType, Key, KeyspaceError, StreamId};
use tokio::time::Instant;

use super::Call;
use super::key_positions::after_read_option;
use crate::clients::session::{BlockedPop, UnfinishedCommand};
use crate::error::{Result, error};
use crate::server::ServerState;
use crate::wire::framing::Words;
use crate::wire::numbers::{double, integer};
use crate::wire::reply::Reply;

/// The memory overhead of a key that a client waits for.
const WAITED_KEY_BYTES: usize = 1_024;
/// The timeout of a client that waits without a limit.
const LONGEST_WAIT: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// Where the arguments of a blocking command have its timeout.
#[derive(Clone, Copy)]
pub(super) enum TimeoutPosition {
    AtStart,
    AtEnd,
    /// In milliseconds, after the option `BLOCK`.
    AfterBlock,
}

impl TimeoutPosition {
    /// Returns the command's timeout; `None` if it is absent or invalid. The words begin with the command's name.
    pub(super) fn find(self, mut words: Words) -> Option<Duration> {
        match self {
            Self::AtStart => timeout(words.nth(1)?).ok(),
            Self::AtEnd => timeout(words.last()?).ok(),
            Self::AfterBlock => timeout_in_millis(after_read_option(words, "block")?.next()?).ok(),
        }
    }
}

impl BlockedPop {
    pub(crate) fn new(
        server: &ServerState,
        keys: &[impl AsRef<str>],
        awaited: WaitTarget,
        timeout: Duration,
    ) -> Result<Self> {
        let keys = || keys.iter().map(AsRef::as_ref);
        let reservation =
            server.reserve(keys().map(|key| WAITED_KEY_BYTES + key.len()).sum(), "to wait for so many keys")?;
        let waiter = server.node.waiters().waiter(keys().map(Key::from).collect(), awaited);
        Ok(Self { waiter, deadline: Instant::now() + timeout, last_ids: Vec::new(), _reservation: reservation })
    }

    /// Returns the blocked state for an `XREAD`. The command has read only a snapshot, so entries may have arrived before its
    /// waiter joined the keys' queues. To find those entries, the waiter starts out as woken, and the command runs again at once.
    pub(super) fn of_reader(
        server: &ServerState,
        keys: &[impl AsRef<str>],
        last_ids: Vec<StreamId>,
        timeout: Duration,
    ) -> Result<Arc<Self>> {
        let blocked = Self { last_ids, ..Self::new(server, keys, WaitTarget::Entry, timeout)? };
        blocked.waiter.enter();
        blocked.waiter.wake();
        Ok(blocked.into())
    }
}

/// Parses a timeout in seconds. With 0, a client waits forever.
pub(super) fn timeout(text: &[u8]) -> Result<Duration> {
    let millis = (double(text).ok_or(error("timeout is not a float or out of range"))? * 1_000.0).ceil();
    match millis {
        ..0.0 => Err(error("timeout is negative")),
        0.0 => Ok(LONGEST_WAIT),
        _ if millis >= i64::MAX as f64 => Err(error("timeout is out of range")),
        _ => Ok(Duration::from_millis(millis as u64).min(LONGEST_WAIT)),
    }
}

/// Like [`timeout`], for an integer of milliseconds.
pub(super) fn timeout_in_millis(text: &[u8]) -> Result<Duration> {
    match integer(text).ok_or(error("timeout is not an integer or out of range"))? {
        ..0 => Err(error("timeout is negative")),
        0 => Ok(LONGEST_WAIT),
        millis => Ok(Duration::from_millis(millis.cast_unsigned()).min(LONGEST_WAIT)),
    }
}

/// Marks the command as blocked. `earlier` is set if the command has already waited; it then keeps its place in the keys' queues of
/// waiters.
pub(super) fn wait(
    call: &mut Call,
    earlier: Option<Arc<BlockedPop>>,
    keys: &[Cow<'_, str>],
    awaited: WaitTarget,
    timeout: Duration,
) -> Result<()> {
    let blocked = earlier.map_or_else(|| BlockedPop::new(call.server, keys, awaited, timeout).map(Arc::new), Ok)?;
    if call.supervisor.queues_waiters {
        blocked.waiter.set_alarm(call.keys)?;
        blocked.waiter.enter();
    }
    call.session.unfinished = Some(UnfinishedCommand::Pop(blocked));
    Ok(())
}

/// Calls `take` with the first key that has elements. If there is no such key, returns `None`, and with a `timeout` also marks the
/// command as blocked.
pub(super) fn take_first(
    call: &mut Call,
    keys: &[Cow<'_, str>],
    kind: CollectionType,
    timeout: Option<Duration>,
    take: impl FnOnce(&mut Call, &str) -> Result<Reply>,
) -> Result<Option<Reply>> {
    let timeout = timeout.filter(|_| call.transaction.is_none());
    let blocked = call.session.take_blocked();
    let awaited = WaitTarget::Element(kind);
    let waiter = blocked.as_ref().map(|pop| &pop.waiter);
    let queues = timeout.is_some() && call.supervisor.queues_waiters;
    for key in keys {
        let has_elements = match call.keys.collection(key, kind) {
            // A client that is already blocked keeps waiting if its key changes type.
            Err(KeyspaceError::WrongType) if waiter.is_some() => false,
            found => found?.is_some(),
        };
        if has_elements && (!queues || call.server.node.waiters().has_turn(key, &awaited, waiter)) {
            // Leave the queue now, so that the next waiter need not wait until this pop is durable.
            waiter.into_iter().for_each(Waiter::leave);
            return take(call, key).map(Some);
        }
    }
    if let Some(timeout) = timeout {
        wait(call, blocked, keys, awaited, timeout)?;
    }
    Ok(None)
}
