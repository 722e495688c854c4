//! What readers see of the [forms of earlier releases](crate::types::LegacyValue).
//!
//! A key that has only the forms of release 0.2.0 reads as it did there ([`old_keys`]). Beside new forms, they count as heads
//! of the key's first life ([`forms`]). An old map lies beneath the elements of a hash, and a [`clearing`] of release 0.3.0
//! hides elements by time ([`elements`]).

pub(crate) mod clearing;
pub(crate) mod elements;
pub(crate) mod forms;
pub(crate) mod old_keys;
#[cfg(test)]
mod tests;
