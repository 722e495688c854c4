//! What readers see of records.
//!
//! | type | stored | shown |
//! |---|---|---|
//! | string | a sibling for each concurrent write | each sibling |
//! | [`hyperloglog`] | a string for each concurrent write | their union |
//! | [`counter`] | a *counter shard* for each origin that added | the [sum](number), less the resets |
//! | [`collection`] | a [*head*](heads) for each concurrent write, and a record for each element | the elements |
//!
//! [`values`] groups the siblings of a key into values, [`life`] gives each value one expiry, and [`garbage`] says when a value may
//! be reaped. [`key`] has the queries that other modules run on a key.

mod collection;
mod counted;
mod counter;
mod event_flags;
mod garbage;
pub(super) mod heads;
mod hyperloglog;
mod key;
mod key_event;
pub(super) mod legacy;
mod life;
mod number;
mod packing;
mod scores;
mod shown;
mod stable;
mod stream;
pub(super) mod values;

pub(super) use collection::Walk;
pub use collection::{Collection, Element, ElementRef};
pub use event_flags::EventFlags;
pub use garbage::DueGarbage;
pub use key::{KeyCount, KeyCounts, KeySummary, ShownSpan};
pub use key_event::{KeyEvent, KeyTransition, ShownKey};
pub(super) use number::precision_of;
pub(super) use scores::ScoreChange;
pub use scores::score_index_changes;
pub(crate) use scores::score_index_diff;
pub use shown::ShownValue;
pub(super) use shown::{KeyValue, Port};
pub use stable::StableOps;
