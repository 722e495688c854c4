//! What readers see of the [forms of earlier releases](crate::types::LegacyValue).
//!
//! Release 0.2.0 stored strings, its own kind of counter shards, and *old maps* (a whole hash in one sibling). A key that has only
//! these reads as it did in that release ([`old_keys`]). If the key also has newer siblings, the old shards and maps belong to the
//! key's first [life](super::life) ([`forms`]). The element records of a hash override the fields of an old map, and a [`clearing`]
//! (a delete by release 0.3.0) hides elements by time ([`elements`]).
//!
//! The current rules use only the names that this file exports. Most return `None` or `false` unless they meet an old form.

pub(crate) mod clearing;
mod elements;
pub(crate) mod forms;
pub(crate) mod old_keys;
#[cfg(test)]
mod tests;

pub(super) use clearing::{Clearing, cleared_through};
pub(super) use elements::{LegacyLayer, score_index};
pub(crate) use forms::needs_tombstones;
pub(super) use forms::{corrected_life, has_marks_of, is_garbage, is_whole_collection, old_shard, with_old_shards};
pub(super) use old_keys::{removable, value_count, values};
