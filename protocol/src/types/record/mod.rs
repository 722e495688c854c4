//! Records, and the entries that change them. A *record* holds the [`Siblings`] of a key or of an element. Applying an
//! [`Entry`] depends neither on what a value means nor on a clock.

mod address;
mod block_counts;
mod bulk_removal;
mod data_type;
mod entry;
mod expiry;
mod key_cause;
pub mod key_name;
mod legacy;
mod message;
mod meta;
mod number;
mod part;
mod score;
mod siblings;
mod states;
mod stream;
mod string;
mod tally;
mod value;

pub use address::{Address, End, Key, MAX_KEY_BYTES, Name, NameRange};
pub(crate) use block_counts::MixedMembers;
pub use block_counts::{BlockCounts, BlockCut};
pub use bulk_removal::RemovalMask;
pub use data_type::{CollectionType, DataType, MinProtocol};
pub use entry::{BulkRemoval, Cause, ElementEntry, Entry};
pub(super) use expiry::MIN_GRACE_MS;
pub use expiry::{Expiry, Horizon, MAX_TTL_MS, Removal, Ttl};
pub use key_cause::KeyCause;
pub use legacy::{Field, LegacyValue, MARK_TTL_MS, Map};
pub use message::Message;
pub use meta::Meta;
pub(crate) use number::Precision;
pub use number::{Decimal, Number, whole_number};
pub use part::{Part, Reset};
pub use score::Score;
pub use siblings::{Sibling, Siblings};
pub(crate) use states::join;
pub use states::{ElementRecords, KeyStates, ResetNeed, Unreadable};
pub use stream::{ConsumerGroup, EntryContent, PendingEntry, StreamId, StreamState};
pub(crate) use stream::{Lane, Lanes, NoteKind, decode_note, encode_note, merged_note, name_hash};
pub(super) use string::write_msgpack;
pub use string::{ByteString, StringDigest};
pub use tally::{RecordClass, RecordGroup, Tally};
pub use value::Value;
