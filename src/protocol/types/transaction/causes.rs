//! The information that an op keeps about its commands, besides their effects: the order of their keys and the command that changed
//! each key (its [cause](KeyCause)), for keyspace notifications; [whether a delete](Invalidation) in a cache also removes
//! concurrent values; and [whether a write](SessionMarks) may begin or end a session.

use std::collections::BTreeMap;

use super::draft::{Draft, Edit, Item};
use super::keyspace::Keyspace;
use super::limits::Result;
use crate::types::record::key_name::stored_key;
use crate::types::record::{Invalidation, Key, KeyCause, MAX_KEY_BYTES};
use crate::types::write::{Change, SessionMarks};

/// Describes the commands that made a draft.
#[derive(Clone, Copy)]
pub(super) struct DraftSource {
    /// How many other keys the transaction had changed before it first changed this key.
    order: usize,
    /// The kind of the commands that have changed the key, such as `Append`; `None` if they were of different kinds.
    ///
    /// There are two exceptions for a [replacement](KeyCause::is_replacement), such as `SUNIONSTORE`. It stays the cause if the key
    /// was deleted before it, and if the collection that it wrote gets a new expiry after it. Peers need this cause to notice that
    /// two concurrent replacements have mixed their elements.
    cause: Option<KeyCause>,
    /// Set if a command has deleted the key in a cache database, so that other nodes also delete their concurrent values. It stays
    /// set if later commands write the key.
    invalidation: Option<Invalidation>,
}

impl Keyspace<'_> {
    /// Sets the command that the op records as the [cause](KeyCause) of the following changes.
    pub fn set_cause(&mut self, cause: Option<KeyCause>) {
        self.cause = cause;
    }

    /// Like [`delete`](Self::delete). In a cache, the delete also removes the values that other nodes write to the key concurrently.
    pub fn invalidate(&mut self, key: &str) -> Result<bool> {
        let had_value = self.delete(key)?;
        // A key above `MAX_KEY_BYTES` needs no mark that deletes concurrent values, because no node can store such a key.
        if self.op.invalidated.has_key(key) && key.len() <= MAX_KEY_BYTES {
            self.mark(key, Invalidation::Key)?;
        }
        Ok(had_value)
    }

    /// Marks the end of a flush (such as `FLUSHDB`), which has deleted all keys of the database. The mark is an
    /// [`Invalidation::Database`] on the key with the empty name. Returns whether the mark was set, which happens only in a cache.
    ///
    /// If the flush took several ops, no write may follow in its last op. A peer's value may arrive between these ops, for a key
    /// that the flush has already deleted. That value is stale. If a write in the last op, such as an `APPEND`, built on it, the
    /// nodes would not see that the result is stale, too.
    pub fn invalidate_database(&mut self, database: usize) -> Result<bool> {
        let is_cache = self.op.invalidated.has(database);
        if is_cache {
            // The key with the empty name only carries the mark that tells peers of the flush. It is not one of the client's keys,
            // so it must not count against the op's limit on keys.
            self.limits.op_keys = self.limits.op_keys.saturating_add(1);
            self.mark(&stored_key(database, b""), Invalidation::Database)?;
        }
        Ok(is_cache)
    }

    fn mark(&mut self, key: &str, scope: Invalidation) -> Result<()> {
        if !self.drafts.contains_key(key) {
            self.delete_stored(key)?;
        }
        let source = &mut self.drafts.get_mut(key).expect("the key has a draft").source;
        source.invalidation = source.invalidation.max(Some(scope));
        Ok(())
    }

    /// Returns the description ([`DraftSource`]) of the transaction's commands that have changed the key, including the current one.
    pub(super) fn source_of(&self, key: &str) -> DraftSource {
        match self.drafts.get(key) {
            None => DraftSource { order: self.drafts.len(), cause: self.cause, invalidation: None },
            Some(earlier) if earlier.source.cause == self.cause => earlier.source,
            Some(deleted @ Draft { item: None, .. }) if self.cause.is_some_and(KeyCause::is_replacement) => {
                DraftSource { cause: self.cause, ..deleted.source }
            }
            Some(earlier) => DraftSource { cause: None, ..earlier.source },
        }
    }

    /// Returns the key's value, if it is a collection that the last command on the key has written whole.
    pub(super) fn replaced_collection(&mut self, key: &str) -> Option<&mut Item> {
        let Draft { item, source, .. } = self.drafts.get_mut(key)?;
        item.as_mut().filter(|item| !item.is_string() && source.cause.is_some_and(KeyCause::is_replacement))
    }

    pub(super) fn change_with_cause(&self, key: &str, draft: Draft) -> Result<Change> {
        // The op names the command that changed the key (the *cause*). It names a read-modify-write of a string even if other
        // commands have changed the key, too, because peers need that to detect a lost update.
        let of_commands = if let Edit::Update(cause) = draft.edit { cause } else { draft.source.cause };
        let is_set = matches!(draft.edit, Edit::Set);
        let of_hyperloglog = match draft.edit {
            Edit::HyperLogLog { has_changed, .. } => has_changed.then_some(KeyCause::PfAdd),
            _ => Some(KeyCause::Set),
        };
        let invalidation = draft.source.invalidation;
        let marks = SessionMarks { follows_delete: draft.follows_delete, may_begin: self.op.sessions.has_key(key) };
        let is_marked = draft.item.is_some() && marks != SessionMarks::default();
        let change = self.change(key, draft)?;
        let of_effect = match &change {
            Change::Touch(_) if is_set => Some(KeyCause::Set),
            Change::HyperLogLog(_) => of_hyperloglog,
            Change::Elements(changes, None) if changes.continued.is_some() => Some(KeyCause::LastElement),
            _ => None,
        };
        let change = match of_commands.or(of_effect) {
            Some(cause) => Change::Caused(cause, change.into()),
            None => change,
        };
        let change = match invalidation {
            Some(scope) => Change::Invalidating(scope, change.into()),
            None => change,
        };
        Ok(if is_marked && !change.is_touch() { Change::OfSession(marks, change.into()) } else { change })
    }
}

/// Sorts drafts by their first change.
pub(super) fn in_order_of_commands(drafts: BTreeMap<Key, Draft>) -> Vec<(Key, Draft)> {
    let mut drafts = Vec::from_iter(drafts);
    drafts.sort_by_cached_key(|(_, Draft { source, item, .. })| match (source.cause, item) {
        // A rename deletes the old key right after it has written the new one, but Redis announces the old key first.
        (Some(KeyCause::Rename | KeyCause::Move), None) => (source.order.saturating_sub(1), 0),
        _ => (source.order, 1),
    });
    drafts
}
