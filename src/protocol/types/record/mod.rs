//! Records, and how ops change them. A *record* holds the [`Siblings`] of a key or of an element. An [`Entry`] is the part of an op
//! that changes one key. Applying it depends neither on what a value means nor on a clock.

mod address;
mod block_counts;
mod bulk_delete;
mod compact_bytes;
mod counter_shard;
mod creation_dots;
mod data_type;
mod database_set;
mod element_counts;
mod entry;
mod expiry;
mod hyperloglog;
pub mod key_name;
mod legacy;
mod message;
mod meta;
mod number;
mod packed_shards;
mod score;
mod siblings;
mod states;
mod stream;
mod string;
mod value;

pub use address::{Address, End, Key, MAX_KEY_BYTES, Name, NameRange};
pub(crate) use block_counts::MixedMembers;
pub use block_counts::{BlockCounts, BlockCut};
pub use bulk_delete::DeleteMask;
pub use compact_bytes::CompactBytes;
pub use counter_shard::{CounterShard, Reset};
pub use creation_dots::{CreationDotChange, CreationDots};
pub use data_type::{CollectionType, DataType};
pub use database_set::DatabaseSet;
pub use element_counts::{ElementCounts, RecordClass, RecordGroup};
pub use entry::{BulkDelete, Cause, ElementEntry, Entry, Invalidation, KeyCause};
pub(crate) use expiry::MIN_GRACE_MS;
pub use expiry::{Expiry, MAX_TTL_MS, ReapHorizon, ReapKind, ReapTime, Ttl};
pub use hyperloglog::{HyperLogLog, HyperLogLogError, Registers};
pub(crate) use legacy::Field;
pub use legacy::{LegacyValue, Map};
pub use message::Message;
pub use meta::Meta;
pub(crate) use number::Precision;
pub use number::{Decimal, Number, whole_number};
pub use packed_shards::PackedShards;
pub use score::Score;
pub use siblings::{RecordChange, Sibling, Siblings};
pub(crate) use states::join;
pub use states::{
    ElementRecord, ElementRecords, KeyStates, PlainKeyStates, PlainRecord, RecordCursor, ResetNeed, StringChunk,
    Unreadable,
};
pub use stream::{ConsumerGroup, EntryContent, PendingEntry, StreamId, StreamState};
pub(crate) use stream::{Lane, Lanes, NoteKind, decode_note, encode_note, merged_note, name_hash};
pub(super) use string::write_msgpack;
pub use string::{ByteString, StringDigest};
pub use value::Value;
