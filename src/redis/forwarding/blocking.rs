//! A blocking command in an ordered database. Its first attempt runs at the primary. If that finds nothing, the command
//! waits at its client's node, and makes the next attempt when an element for it has arrived there.

use std::sync::Arc;
use std::time::Duration;

use causeway_node::WaitTarget;
use causeway_protocol::format::forwarding::AwaitedKeys;
use causeway_protocol::replica::Write;
use causeway_protocol::types::{CollectionType, GroupName, Keyspace, KeyspaceError};

use crate::clients::session::{BlockedPop, UnfinishedCommand};
use crate::error::{CommandError, Result};
use crate::exec::batch::{BatchResult, bug};
use crate::server::ServerState;

/// Returns whether a woken blocking command should try again at the primary, because this node now has an element for it. If so,
/// marks the command as *fetching* (asking the primary for an element). The next blocked command in the key's queue may then look
/// for an element, too.
pub(super) async fn may_fetch(server: &ServerState, pop: &Arc<BlockedPop>) -> bool {
    let limits = server.options.limits.of_keyspace();
    let asked = pop.clone();
    // Look for the element in a transaction: the op that has woken this command may only be staged, so a snapshot would lack it.
    let found = server.node.transact(0, None, move |reader| {
        let found = reader.with_records(|records| has_element(&Keyspace::new(records, limits, reader.now), &asked))?;
        Ok::<_, CommandError>((found, Write::new(Vec::new())))
    });
    // After an error, make the attempt anyway: it produces the reply for the client.
    let may_fetch = !matches!(found.await, Ok((false, _)));
    if may_fetch {
        pop.waiter.set_fetching(true);
    }
    may_fetch
}

fn has_element(keys: &Keyspace, pop: &BlockedPop) -> Result<bool> {
    pop.waiter.set_alarm(keys)?;
    for key in pop.waiter.keys() {
        if let Some(fetchers) = pop.waiter.fetchers_before(key)
            && has_more_than(keys, key, pop.waiter.awaited(), fetchers)?
        {
            return Ok(true);
        }
    }
    Ok(false)
}

fn has_more_than(keys: &Keyspace, key: &str, awaited: &WaitTarget, count: usize) -> Result<bool, KeyspaceError> {
    match awaited {
        WaitTarget::Element(kind) => match keys.is_at_most(key, *kind, count) {
            Err(KeyspaceError::WrongType) => Ok(false),
            is_short => Ok(!is_short?),
        },
        WaitTarget::Delivery(name) => {
            let at = GroupName { key, name };
            // If the consumer group is gone, the client must ask the primary, which returns the error.
            let Some(group) = keys.group(at)? else { return Ok(true) };
            Ok(keys.most_undelivered(at, &group)? > count as u64)
        }
        WaitTarget::Entry => Ok(true),
    }
}

/// Makes the client wait if the next step is a blocking command for which the primary found no element. A command that has waited
/// before keeps its place in the queue of blocked commands, and its deadline.
pub(super) fn after_attempt(server: &ServerState, result: &mut BatchResult, awaited: Option<AwaitedKeys>) {
    let mut earlier = result.session.take_blocked();
    if let Some(served) = earlier.take_if(|_| result.finished > 0) {
        served.waiter.leave();
    }
    let Some(awaited) = awaited else { return };
    match earlier.map_or_else(|| block(server, awaited), Ok) {
        Ok(pop) => {
            // The command no longer asks the primary, and waits again. If it is the first waiting command in its queue, this call
            // also wakes it, because an element may have arrived since the attempt.
            pop.waiter.set_fetching(false);
            result.session.unfinished = Some(UnfinishedCommand::Pop(pop));
        }
        Err(refusal) => {
            result.replies.push_error(&refusal);
            result.finished += 1;
        }
    }
}

fn block(server: &ServerState, AwaitedKeys { keys, kind, timeout_ms, group }: AwaitedKeys) -> Result<Arc<BlockedPop>> {
    let kind = CollectionType::of_number(kind).ok_or_else(bug)?;
    let awaited = group.map_or(WaitTarget::Element(kind), |group| WaitTarget::Delivery(group[..].into()));
    BlockedPop::new(server, &keys, awaited, Duration::from_millis(timeout_ms)).map(Arc::new)
}
