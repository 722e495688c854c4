//! Transactions. Their commands see at most one value for each key: the newest visible one. The [`Keyspace`] keeps a
//! [`draft`] of each changed key, and at the end turns each draft into the one change that has its net effect.
//!
//! [`keyspace`] has the commands that work on all types, and [`elements`] those for all collections. The commands of a single
//! type are in the file of that type.

mod causes;
mod changed_runs;
mod collection_draft;
mod counter;
mod draft;
mod dump;
mod elements;
mod fill;
mod key_version;
mod keyspace;
mod limits;
mod list;
mod list_search;
mod meter;
mod ranks;
mod redis_order;
mod saved;
mod sorted_set;
mod span;
mod stream;
mod string;
mod ties;
mod walk;

pub use draft::{Item, Outline};
pub use dump::{DumpItem, InvalidDump};
pub use key_version::KeyVersion;
pub use keyspace::{Keyspace, Lookups};
pub use limits::{Interruption, KeyspaceError, KeyspaceLimits, Limit, OpSettings};
pub use meter::{OpSize, Supervisor};
pub use redis_order::{MAX_SORTED_ELEMENTS, RedisOrder, sort_in_redis_order};
pub use saved::{KeyPresence, SavedKey, SavedValue, SavingProgress};
pub use span::Span;
pub use stream::{DeliveryLimits, GroupDelivery, GroupLag, GroupName, GroupStart, NewId, StreamSummary};
pub use string::StringReader;
pub use walk::Elements;
