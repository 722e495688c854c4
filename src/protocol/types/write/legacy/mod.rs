//! Writes the [forms of earlier releases](crate::types::LegacyValue), while a peer runs one.

pub(super) mod clearing;
pub(super) mod old_keys;
