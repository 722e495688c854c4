//! Transactions. Their commands see each key with at most one value, the newest that is shown. The [`Keyspace`] keeps a
//! [`draft`] of each changed key, and at the end turns each draft into the one change that has its net effect.
//!
//! [`keyspace`] has the commands that work on all types, and [`elements`] those for all collections. The file of each type has
//! its own.

mod collection_draft;
mod counter;
mod draft;
mod elements;
mod keyspace;
mod limits;
mod list;
mod sorted_set;
mod span;
mod string;

pub use draft::{Item, Outline};
pub use keyspace::{KeyVersion, Keyspace, Lookups};
pub use limits::{KeyspaceError, KeyspaceLimits, Limit, OpSettings};
pub use span::Span;
