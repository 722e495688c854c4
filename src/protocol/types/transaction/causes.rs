//! What an op keeps of its commands for keyspace notifications: the order of their keys, and [causes](KeyCause).

use std::collections::BTreeMap;

use super::draft::{Draft, Edit};
use super::keyspace::Keyspace;
use super::limits::Result;
use crate::types::record::{Key, KeyCause};
use crate::types::write::Change;

/// Describes the commands that made a draft.
#[derive(Clone, Copy)]
pub(super) struct DraftSource {
    /// How many other keys were changed before.
    order: usize,
    /// `None` unless all commands that changed the key have this cause.
    cause: Option<KeyCause>,
}

impl Keyspace<'_> {
    /// Names the cause of the following changes.
    pub fn set_cause(&mut self, cause: Option<KeyCause>) {
        self.cause = cause;
    }

    /// Returns the source of a key's draft after a change by the present command.
    pub(super) fn source_of(&self, key: &str) -> DraftSource {
        match self.drafts.get(key) {
            None => DraftSource { order: self.drafts.len(), cause: self.cause },
            Some(earlier) if earlier.source.cause == self.cause => earlier.source,
            Some(earlier) => DraftSource { cause: None, ..earlier.source },
        }
    }

    pub(super) fn change_with_cause(&self, key: &str, draft: Draft) -> Result<Change> {
        // Peers must notice a lost update, also if other commands of the op have changed its key.
        let of_commands = if let Edit::Update(cause) = draft.edit { cause } else { draft.source.cause };
        let is_set = matches!(draft.edit, Edit::Set);
        let of_hyperloglog = match draft.edit {
            Edit::HyperLogLog { has_changed, .. } => has_changed.then_some(KeyCause::PfAdd),
            _ => Some(KeyCause::Set),
        };
        let change = self.change(key, draft)?;
        let of_effect = match &change {
            Change::Touch(_) if is_set => Some(KeyCause::Set),
            Change::HyperLogLog(_) => of_hyperloglog,
            Change::Elements(changes, None) if changes.continued.is_some() => Some(KeyCause::LastRemoval),
            _ => None,
        };
        Ok(match of_commands.or(of_effect) {
            Some(cause) => Change::Caused(cause, change.into()),
            None => change,
        })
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
