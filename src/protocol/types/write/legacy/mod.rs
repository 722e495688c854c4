//! Writes the [forms of earlier releases](crate::types::LegacyValue) while a peer runs one, and continues the values that have them.
//! The current rules use only the names that this file exports.

mod clearing;
mod old_keys;

pub(super) use clearing::{clear, has_deleted, next_beginning};
pub(super) use old_keys::{add, is_needed, kept_expiry, outlasts_write, restart, stamp_over, write_hash};
