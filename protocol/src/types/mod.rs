//! Data types: what a key stores, what readers see of it, and the entries that a change becomes.
//!
//! ```text
//! commands ──Keyspace──▶ Change ──Rewrite──▶ Entry ──apply──▶ Siblings<Value> ──show──▶ Siblings<ShownValue>
//!                        (a request)         (in an op)       (in the store)            (in an answer)
//! ```
//!
//! A *record* holds the [`Siblings`] of a key or of an element. Records work with dots alone, and applying an [`Entry`]
//! depends neither on a type nor on a clock. So nodes with the same ops store the same siblings. All meaning is in the two
//! ends:
//!
//! | type | stored | shown |
//! |---|---|---|
//! | [`string`] | a sibling for each concurrent write | each sibling |
//! | [`counter`] | a *part* for each origin that added | the sum, less the [`resets`] |
//! | [`collection`] | a *head* for each concurrent write, and a record for each element | the elements |
//!
//! [`key_state`] sorts the siblings of a key into values, [`lifetime`] gives each one end, and [`cleanup`] says when it may be
//! removed. [`rewrite`] makes entries. [`legacy`] has the forms of release 0.2.0.

mod address;
mod change;
mod cleanup;
mod collection;
pub(crate) mod counter;
mod entry;
mod event_flags;
mod expiry;
mod key_count;
mod key_event;
pub mod key_name;
mod key_state;
mod keyspace;
mod legacy;
mod lifetime;
mod message;
mod meta;
mod records;
mod resets;
mod rewrite;
mod siblings;
mod string;
mod tally;
mod value;

pub use address::{Address, End, Name, NameRange};
pub(crate) use change::NextOp;
pub use change::{Change, Life};
pub use cleanup::DueGarbage;
pub use collection::draft::ElementChanges;
pub use collection::sorted_set::{Score, score_index_changes};
pub use collection::span::Span;
pub(crate) use collection::write::RemovalBudget;
pub use collection::{Collection, Element};
pub use counter::{Add, Part, Restart, whole_number};
pub use entry::{Cause, ElementEntry, Entry, Key, MAX_KEY_BYTES};
pub use event_flags::EventFlags;
pub use expiry::{Expiry, Horizon, MAX_TTL_MS, Removal, Ttl};
pub use key_count::{KeyCount, KeyCounts, ShownSpan};
pub use key_event::{KeyEvent, KeyTransition, ShownKey};
pub use key_state::KeySummary;
pub use keyspace::{Item, KeyVersion, Keyspace, KeyspaceError, KeyspaceLimits, Limit, Lookups, Outline};
pub use legacy::{Field, MARK_TTL_MS, Map};
pub use message::Message;
pub use meta::Meta;
pub(crate) use records::join;
pub use records::{ElementRecords, KeyStates, Unreadable};
pub use resets::Reset;
pub(crate) use rewrite::{ChangeError, EntryWriter, PreparedEntry};
pub use siblings::{Sibling, Siblings};
pub use string::{ByteString, StringDigest};
pub use tally::{RecordClass, RecordGroup, Tally};
pub use value::{CollectionType, DataType, MinProtocol, ShownValue, Value};
