//! A blocking command in an ordered database. Its first attempt runs at the primary. If that finds nothing, the command
//! waits at its client's node, and makes the next attempt when an element for it has arrived there.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::format::forwarding::AwaitedKeys;
use crate::redis::ServerState;
use crate::redis::batch::{BatchResult, bug};
use crate::redis::call::Unfinished;
use crate::redis::commands::BlockedPop;
use crate::redis::error::{CommandError, Result};
use crate::replica::Write;
use crate::types::{CollectionType, Keyspace, KeyspaceError};

pub(super) fn awaited_keys(pop: &BlockedPop) -> AwaitedKeys {
    AwaitedKeys {
        keys: pop.waiter.keys().iter().map(ToString::to_string).collect(),
        kind: pop.waiter.kind() as u8,
        timeout_ms: pop.deadline.saturating_duration_since(Instant::now()).as_millis() as u64,
    }
}

/// Returns whether this node has an element for a waiter that was woken. If so, the next waiter gets its turn.
pub(super) async fn may_fetch(server: &ServerState, pop: &Arc<BlockedPop>) -> bool {
    let limits = server.options.limits.of_keyspace();
    let asked = pop.clone();
    // Only a transaction sees the staged op that has woken the waiter.
    let found = server.node.transact(0, None, move |reader| {
        let found = reader.with_records(|records| has_element(&Keyspace::new(records, limits, reader.now), &asked))?;
        Ok::<_, CommandError>((found, Write::new(Vec::new())))
    });
    // After an error, the attempt gets a reply for the client.
    let may_fetch = !matches!(found.await, Ok((false, _)));
    if may_fetch {
        pop.waiter.set_fetching(true);
    }
    may_fetch
}

fn has_element(keys: &Keyspace, pop: &BlockedPop) -> Result<bool> {
    let kind = pop.waiter.kind();
    for key in pop.waiter.keys() {
        let Some(fetchers) = pop.waiter.fetchers_before(key) else { continue };
        let exists = match keys.collection(key, kind) {
            Err(KeyspaceError::WrongType) => false,
            found => found?.is_some(),
        };
        if exists && !keys.is_at_most(key, kind, fetchers)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Lets the next step wait if it has found nothing. A command that has waited before keeps its place and its deadline.
pub(super) fn after_attempt(server: &ServerState, result: &mut BatchResult, awaited: Option<AwaitedKeys>) {
    let mut earlier = if let Some(Unfinished::Pop(pop)) = result.session.unfinished.take() { Some(pop) } else { None };
    if let Some(served) = earlier.take_if(|_| result.finished > 0) {
        served.waiter.leave();
    }
    let Some(awaited) = awaited else { return };
    match earlier.map_or_else(|| block(server, awaited), Ok) {
        Ok(pop) => {
            // This also wakes it if it has the turn, because an element may have arrived since the attempt.
            pop.waiter.set_fetching(false);
            result.session.unfinished = Some(Unfinished::Pop(pop));
        }
        Err(refusal) => {
            result.replies.push_error(&refusal);
            result.finished += 1;
        }
    }
}

fn block(server: &ServerState, AwaitedKeys { keys, kind, timeout_ms }: AwaitedKeys) -> Result<Arc<BlockedPop>> {
    let kind = CollectionType::of_number(kind).ok_or_else(bug)?;
    BlockedPop::new(server, &keys, kind, Duration::from_millis(timeout_ms))
}
