//! Turns a requested change of one key into an `Entry`, the part of an op that changes that key.

use super::builder::{DeleteNotes, EntryBuilder, PreparedEntry};
use super::change::{Change, ChangeError};
use super::delete::DeleteBudgets;
use super::next_op::NextOp;
use super::seen::ClientKnowledge;
use super::session::SessionWrite;
use super::{collection, counter, garbage, key};
use crate::types::record::{Key, KeyStates, ReapHorizon, Siblings};
use crate::types::view::StableOps;

/// What a node knows of the ops that its peers have. Only reaping needs this knowledge.
pub(crate) trait PeerKnowledge {
    fn reap_horizon(&self) -> Option<ReapHorizon>;

    fn stable_ops(&self) -> Option<StableOps>;
}

/// Makes the entries of one op, one for each changed key. They share the op's limits on how many deleted elements it may list.
pub(crate) struct EntryWriter<'a> {
    pub(crate) next: NextOp,
    /// The records as of the last staged op.
    pub(crate) records: &'a dyn KeyStates,
    pub(crate) seen: ClientKnowledge<'a>,
    pub(crate) budgets: DeleteBudgets,
}

impl EntryWriter<'_> {
    /// Returns the part of the op that makes `change` to `key`; `None` if the change only reaps, and finds nothing to reap.
    pub(crate) fn entry(
        &mut self,
        key: Key,
        change: Change,
        session: SessionWrite,
        siblings: &Siblings,
        peers: &impl PeerKnowledge,
    ) -> Result<Option<PreparedEntry>, ChangeError> {
        let Self { next, records, mut seen, ref mut budgets } = *self;
        // Ignore the causal context for an ended key (a deleted session): no client can have seen all its siblings, and the write
        // must leave no stale sibling behind.
        seen.context.take_if(|_| siblings.is_ended());
        let siblings = &*match change {
            Change::Add(_) if seen.context.is_none() => next.with_own_shard(siblings),
            _ => siblings.unpacked(),
        };
        let entry = EntryBuilder {
            next,
            records,
            seen,
            budgets,
            session,
            key,
            siblings,
            elements: Vec::new(),
            before: Vec::new(),
            bulk_deletes: Vec::new(),
            notes: DeleteNotes::default(),
        };
        Ok(Some(match change {
            Change::Set(value, expiry) => key::set(entry, value, expiry)?,
            Change::HyperLogLog(write) => key::set_hyperloglog(entry, write)?,
            Change::Delete => key::delete(entry)?,
            Change::Touch(ttl) => key::touch(entry, ttl)?,
            Change::Add(add) => counter::add(entry, add)?,
            Change::Restart(restart, expiry) => counter::restart(entry, restart, expiry)?,
            Change::Elements(changes, Some(expiry)) => collection::write(entry, *changes, expiry)?,
            Change::Elements(changes, None) => collection::empty(entry, *changes)?,
            Change::Caused(..) | Change::Invalidating(..) | Change::OfSession(..) => {
                unreachable!("the caller has taken the marks")
            }
            Change::ReapExpired(names) => {
                let Some(horizon) = peers.reap_horizon() else { return Ok(None) };
                return Ok(garbage::remove(entry, names, horizon)?);
            }
            Change::ReapSpent(names) => {
                let Some(stable) = peers.stable_ops() else { return Ok(None) };
                return Ok(garbage::remove_spent(entry, names, &stable)?);
            }
        }))
    }
}
