//! What readers see of the [forms of earlier releases](crate::types::LegacyValue).
//!
//! A key that has only the forms of release 0.2.0 reads as it did there ([`old_keys`]). Beside new forms, they count as heads of
//! the key's first life ([`forms`]). The element records of a hash override the fields of an old map, and a [`clearing`] of release
//! 0.3.0 hides elements by time ([`elements`]).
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
