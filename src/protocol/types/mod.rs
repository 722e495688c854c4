//! Data types: what a key stores, what readers see of it, and the entries that a change becomes.
//!
//! ```text
//! commands ──transaction──▶ Change ──write──▶ Entry ──record──▶ Siblings<Value> ──view──▶ Siblings<ShownValue>
//!                           (a request)       (in an op)        (in the store)            (in a response)
//! ```
//!
//! Each layer imports only those above it in this table.
//!
//! | layer | job |
//! |---|---|
//! | [`record`] | what nodes store and send. It works with dots alone, so nodes with the same ops store the same siblings |
//! | [`view`] | what readers see: values, their expiries, their elements, and what can be reaped |
//! | [`mod@write`] | turns a change into an entry |
//! | [`transaction`] | runs commands on drafts, and turns these into changes |
//!
//! Only two places in this module deal with earlier releases.
//!
//! - The first three layers have a module `legacy`, with the forms that these releases wrote. Other code carries such a form, but
//!   never looks into it: a rule that the form affects calls `legacy`. Only [`Value`] has a match arm for them.
//! - `versions` says which version of the protocol something needs.
//!
//! `docs/internals/records.md` shows worked records.

mod record;
#[cfg(test)]
mod tests;
mod transaction;
mod versions;
mod view;
mod write;

pub use record::*;
pub use transaction::*;
pub use versions::MinProtocol;
pub use view::*;
pub use write::*;
